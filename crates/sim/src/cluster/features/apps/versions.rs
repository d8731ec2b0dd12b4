//! The versions of the simulated app, numbered in the order of their introduction.
//!
//! | Version | `images` | `mails` | The queue of the reports | Fields |
//! |---|---|---|---|---|
//! | 0 | `resize` | `notify` | `daily` | `a` |
//! | 1 | `resize` | `notify` | `daily`, `weekly` | `a`, `b` |
//! | 2 | `scale`, formerly `resize` | `notify` | `weekly` | `a`, `b`, `c` |
//!
//! The tasks of the first two queues share a limit, which version 1 renames, and each report has a schedule. No two limits or schedules are equal.

use std::collections::BTreeSet;

use willow_core::apps::{AppDeclaration, DeclaredLimit, DeclaredSchedule, DeclaredTask, TaskName};
use willow_core::queue::{Data, IfMissed, NewItem, TaskSettings, Timetable};
use willow_model::Key;
use willow_model::words::IfOverlapping;

use crate::cluster::client;
use crate::cluster::features::worker;
use crate::workload::{TENANT, TENANTS};

pub(super) const APP: &str = "studio";
pub(super) const VERSIONS: usize = 3;
/// Their order is not that of the versions.
pub(super) const LABELS: [&str; VERSIONS] = ["m", "z", "a"];
/// The queues whose tasks share a limit, and that limit in each version.
pub(super) const QUEUES: [&str; 2] = ["images", "mails"];
pub(super) const SHARED_LIMITS: [u64; VERSIONS] = [2, 3, 1];
/// With the versions that declare them.
const REPORTS: [(&str, [usize; 2]); 2] = [("daily", [0, 1]), ("weekly", [1, 2])];

/// Limits and schedules, each sorted.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InForce {
    pub(super) limits: Vec<u64>,
    /// Key values and cron expressions.
    pub(super) schedules: Vec<(String, Vec<Box<str>>)>,
}

impl InForce {
    /// Each task is as the newest of the `live` versions that have it declares it.
    pub(super) fn expected(live: &BTreeSet<usize>) -> Self {
        let mut all = Self::default();
        all.limits.extend(live.last().into_iter().flat_map(|newest| [SHARED_LIMITS[*newest], own_limit(0, *newest)]));
        for (report, (_, versions)) in REPORTS.iter().enumerate() {
            let Some(version) = versions.iter().copied().rfind(|version| live.contains(version)) else { continue };
            let DeclaredSchedule { item, timetable, .. } = schedule("", report, version);
            all.limits.push(own_limit(1 + report, version));
            all.schedules.push((item.key_values.to_string(), timetable.cron));
        }
        all.sorted()
    }

    pub(super) fn sorted(mut self) -> Self {
        self.limits.sort_unstable();
        self.schedules.sort_unstable();
        self
    }
}

/// The name of the task in one of the [`QUEUES`].
pub(super) fn task_in(queue: &str, version: usize) -> &'static str {
    match (queue == QUEUES[0], version) {
        (true, 2) => "scale",
        (true, _) => "resize",
        (false, _) => "notify",
    }
}

pub(super) fn fields(version: usize) -> Vec<Box<str>> {
    ["a", "b", "c"][..=version].iter().map(|field| (*field).into()).collect()
}

pub(super) fn schema(version: usize) -> Box<str> {
    format!("py:{version}").into()
}

/// `reports` is the name of the queue of the reports.
pub(super) fn declaration(version: usize, reports: &str) -> AppDeclaration {
    let task = |queue: &str, task: &str, limits| DeclaredTask {
        name: TaskName { queue: queue.into(), task: task.into() },
        aliases: Vec::from_iter((task == "scale").then(|| "resize".into())),
        fields: Some(fields(version)),
        schema: Some(schema(version)),
        settings: TaskSettings::default(),
        limits,
    };
    let shared = DeclaredLimit {
        limit: SHARED_LIMITS[version],
        per_ms: None,
        per: Vec::new(),
        unit: None,
        name: Some(["vendor", "supplier"][version % 2].into()),
        flow: Default::default(),
    };
    let per = vec![Key::new(TENANT).expect("a short word is a key")];
    let own = |task| DeclaredLimit { limit: own_limit(task, version), per: per.clone(), name: None, ..shared.clone() };
    let [images, mails] = QUEUES;
    let mut tasks = vec![
        task(images, task_in(images, version), vec![shared.clone(), own(0)]),
        task(mails, task_in(mails, version), vec![shared.clone()]),
    ];
    let mut schedules = Vec::new();
    for (report, (name, _)) in REPORTS.iter().enumerate().filter(|(_, (_, versions))| versions.contains(&version)) {
        tasks.push(task(reports, name, vec![own(1 + report)]));
        schedules.push(schedule(reports, report, version));
    }
    AppDeclaration {
        app: Some(APP.into()),
        version: LABELS[version].into(),
        digest: version as u128,
        source: Data::default(),
        pool: None,
        new_queue: client::create_queue().config,
        queues: Vec::new(),
        tasks,
        rules: Vec::new(),
        schedules,
    }
}

const fn own_limit(task: usize, version: usize) -> u64 {
    (10 * (task + 1) + version) as u64
}

/// It is not due during a run. That of the second report changes its tenant, and so perhaps its partition.
fn schedule(queue: &str, report: usize, version: usize) -> DeclaredSchedule {
    let key_values = worker::key_values(TENANTS[report * version], APP, REPORTS[report].0);
    let timetable = Timetable {
        cron: vec![format!("{version} 0 29 2 *").into()],
        time_zone: "UTC".into(),
        if_missed: IfMissed::AddOne,
        if_overlapping: IfOverlapping::Skip,
    };
    DeclaredSchedule { queue: queue.into(), item: NewItem::new(key_values, Data::default(), ""), timetable }
}
