//! Adaptive limits in front of a real nginx whose capacity changes, compared with the best fixed limit.
//!
//! ```text
//!                   ┌─ worker ─► first host    steady │ halved │ doubled │     gone      │ back │ leader killed
//!  adaptive rule ───┤
//!                   └─ worker ─► second host   always has capacity ─────────────────────────────────────────────
//!  fixed rule ───────── worker ─► third host                             │ 6 candidates  │      │ the best one
//! ```
//! All this exists twice in one cluster of three nodes, and runs at the same time: for `limit_conn` and for `limit_req`.

mod figures;
mod plot;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread::{scope, sleep},
    time::Duration,
};

use anyhow::{anyhow, ensure};
use serde_json::{Value, json};
use xshell::Shell;

use super::rig::{Admission, CALL_SECONDS, Nginx, Nodes, Tools, Worker, call, now, wait_until};
use figures::{Candidate, Event, Phase, Run, Span, Traffic};

/// The ceiling of the adaptive rule and the slots of the workers, as a multiple of the full capacity.
const HEADROOM: u32 = 3;
/// The slots of the second host's worker.
const SECOND_SLOTS: u32 = 5;
/// The fixed limits that are tried, in percent of the capacity.
const CANDIDATES: [u32; 3] = [100, 110, 150];
/// The part of a candidate's time that is not measured. In it, `limit_req` still has some of its burst.
const WARM_UP: f64 = 0.3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The full capacity of nginx, in calls per 250 ms
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(2..=200))]
    capacity: u32,
    /// Duration of each phase in seconds. The outage takes twice as long
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(3..=300))]
    seconds: u32,
    /// The folder for the plot and the series
    #[arg(long, default_value = "target/bench-adaptive")]
    out: PathBuf,
    /// Use this `willow` program instead of building one
    #[arg(long, value_name = "PROGRAM")]
    willow: Option<PathBuf>,
}

#[expect(clippy::print_stdout, reason = "the tables are the result")]
pub(super) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let tools = Tools::get(sh, "adaptive", arguments.willow.as_deref())?;
    let mut nodes = tools.nodes(3)?;
    let [concurrency, rate] = Kind::ALL.map(|kind| Hosts::new(&tools, &nodes, kind, arguments));
    let mut all = [concurrency?, rate?];
    let (addresses, (stop, stopped)) = (nodes.addresses(), mpsc::channel());
    let (phases, samples) = scope(|scope| {
        let sampler = scope.spawn(move || sample_buckets(&addresses, &stopped));
        let phases = play(&mut nodes, &mut all, arguments);
        drop(stop);
        anyhow::Ok((phases?, sampler.join().map_err(|_| anyhow!("the sampler has panicked"))?))
    })?;
    let runs = all.into_iter().map(|hosts| hosts.finish(&nodes, &phases, &samples));
    let runs = runs.collect::<anyhow::Result<Vec<_>>>()?;
    write_files(sh, &arguments.out, &runs)?;
    print!("{}", figures::tables(&runs));
    let missed = runs.iter().flat_map(Run::goals).filter(|goal| !goal.is_met).count();
    ensure!(missed == 0, "goals missed: {missed}");
    Ok(())
}

fn write_files(sh: &Shell, folder: &Path, runs: &[Run]) -> anyhow::Result<()> {
    let folder = sh.create_dir(folder)?;
    sh.write_file(folder.join("adaptive.csv"), figures::csv(runs))?;
    plot::draw(&folder.join("adaptive.svg"), runs)?;
    eprintln!("wrote adaptive.svg and adaptive.csv in {}", folder.display());
    Ok(())
}

/// Runs the phases, and returns when each began and ended.
fn play(nodes: &mut Nodes, all: &mut [Hosts], arguments: &Arguments) -> anyhow::Result<Vec<Phase>> {
    let (full, seconds) = (arguments.capacity, f64::from(arguments.seconds));
    let mut phases = Vec::new();
    for event in Event::ALL {
        eprintln!("phase: {}", event.name());
        let capacity = match event {
            Event::Halved => full / 2,
            Event::Gone => 0,
            Event::Start | Event::Doubled | Event::Back | Event::LeaderKilled => full,
        };
        if event == Event::LeaderKilled {
            // A fixed limit loses the time of the election, too.
            all.iter_mut().try_for_each(|hosts| hosts.start_best_candidate(nodes, full))?;
            sleep(Duration::from_secs_f64(seconds / 10.0));
            nodes.kill_leader()?;
        }
        let start = now();
        for hosts in all.iter_mut() {
            hosts.begin(nodes, event, capacity)?;
        }
        if event == Event::Gone {
            try_candidates(nodes, all, full, 2.0 * seconds)?;
        } else {
            sleep(Duration::from_secs_f64(seconds));
        }
        all.iter_mut().flat_map(|hosts| &mut hosts.workers).try_for_each(Worker::ensure_it_runs)?;
        phases.push(Phase { event, capacity, span: Span { start, end: now() } });
    }
    // Each phase lasts until the next one begins.
    for index in 1..phases.len() {
        phases[index - 1].span.end = phases[index].span.start;
    }
    Ok(phases)
}

/// Runs while the first hosts are gone, so that the machine has the same load as in the other phases.
fn try_candidates(nodes: &Nodes, all: &mut [Hosts], full: u32, seconds: f64) -> anyhow::Result<()> {
    let (capacities, begin) = ([full / 2, full], now());
    let each = seconds / (capacities.len() * CANDIDATES.len()) as f64;
    let trials = capacities.into_iter().flat_map(|capacity| CANDIDATES.map(|percent| (capacity, percent)));
    for (number, (capacity, percent)) in (1_u32..).zip(trials) {
        let limit = |hosts: &Hosts| (hosts.kind.limit(capacity) * percent).div_ceil(100);
        all.iter_mut().try_for_each(|hosts| hosts.fix(nodes, capacity, limit(hosts)))?;
        let start = now() + each * WARM_UP;
        // On a busy machine, the outage becomes longer, and no trial much shorter.
        let end = (begin + each * f64::from(number)).max(start + each / 2.0);
        sleep(Duration::from_secs_f64((end - now()).max(0.0)));
        for hosts in all.iter_mut() {
            let traffic = Traffic::of(&hosts.third.requests()?, Span { start, end });
            hosts.candidates.push(Candidate { capacity, limit: limit(hosts), traffic });
        }
    }
    for hosts in all {
        if let Some(mut worker) = hosts.fixed_worker.take() {
            worker.process.stop();
        }
    }
    Ok(())
}

/// Reads all buckets from any node that answers, until `stopped` is disconnected.
fn sample_buckets(nodes: &[SocketAddr], stopped: &Receiver<()>) -> Vec<(f64, Value)> {
    let query = |node: &SocketAddr| call(*node, "POST", "/v1/limiter/buckets/query", Some(&json!({})), SAMPLE_TIMEOUT);
    let mut samples = Vec::new();
    while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        samples.extend(nodes.iter().find_map(|node| query(node).ok()).map(|page| (now(), page)));
    }
    samples
}

/// How nginx limits its requests, and so which kind of rule Willow has.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Concurrency,
    Rate,
}

impl Kind {
    const ALL: [Self; 2] = [Self::Concurrency, Self::Rate];

    /// Also the name of its queue and of its adaptive rule.
    fn name(self) -> &'static str {
        match self {
            Self::Concurrency => "limit_conn",
            Self::Rate => "limit_req",
        }
    }

    fn admission(self, capacity: u32) -> Admission {
        match self {
            Self::Concurrency => Admission::Concurrent(capacity),
            Self::Rate => Admission::Rate(capacity),
        }
    }

    /// The limit of a rule that matches this capacity.
    fn limit(self, capacity: u32) -> u32 {
        match self {
            Self::Concurrency => capacity,
            Self::Rate => (f64::from(capacity) / CALL_SECONDS) as u32,
        }
    }
}

/// The receivers and workers of one [`Kind`].
struct Hosts {
    kind: Kind,
    slots: u32,
    first: Nginx,
    second: Nginx,
    third: Nginx,
    /// Those of the first and the second host.
    workers: Vec<Worker>,
    fixed_worker: Option<Worker>,
    candidates: Vec<Candidate>,
}

impl Hosts {
    fn new(tools: &Tools, nodes: &Nodes, kind: Kind, arguments: &Arguments) -> anyhow::Result<Self> {
        let (name, full, slots) = (kind.name(), arguments.capacity, HEADROOM * arguments.capacity);
        let per_ms = matches!(kind, Kind::Rate).then_some(1000);
        nodes.command(&format!("queue create {name}"))?;
        nodes.create_rule(&json!({
            "name": name, "key_values": {"nginx": name, "host": {"any": true}},
            "limit": kind.limit(slots), "per_ms": per_ms, "adaptive": true,
        }))?;
        nodes.create_rule(&json!({
            "name": format!("fixed_{name}"), "key_values": {"nginx": name, "fixed": "yes"},
            "limit": 1, "per_ms": per_ms, "pace": per_ms.is_some(),
        }))?;
        // More than each host can serve in the phases in which it is used, so that none runs out of work.
        for (key, value, calls, phases) in
            [("host", "first", full, 5.5), ("host", "second", SECOND_SLOTS, 9.0), ("fixed", "yes", full, 4.0)]
        {
            let count = f64::from(calls) / CALL_SECONDS * phases * f64::from(arguments.seconds + 2);
            nodes.enqueue(name, &json!({"nginx": name, key: value}), count as usize)?;
        }
        Ok(Self {
            kind,
            slots,
            first: tools.nginx(kind.admission(full))?,
            second: tools.nginx(Admission::All)?,
            third: tools.nginx(kind.admission(full))?,
            workers: Vec::new(),
            fixed_worker: None,
            candidates: Vec::new(),
        })
    }

    fn begin(&mut self, nodes: &Nodes, event: Event, capacity: u32) -> anyhow::Result<()> {
        match event {
            Event::Start => {
                self.workers = vec![
                    self.worker(nodes, r#"host="first""#, self.slots, &self.first)?,
                    self.worker(nodes, r#"host="second""#, SECOND_SLOTS, &self.second)?,
                ];
            }
            Event::Halved | Event::Doubled | Event::Back => self.first.admit(self.kind.admission(capacity))?,
            Event::Gone => self.first.stop(),
            Event::LeaderKilled => {}
        }
        Ok(())
    }

    /// Lets the third host have this capacity, behind this fixed limit.
    fn fix(&mut self, nodes: &Nodes, capacity: u32, limit: u32) -> anyhow::Result<()> {
        self.third.admit(self.kind.admission(capacity))?;
        nodes.command(&format!("rule update fixed_{} --limit {limit}", self.kind.name()))?;
        if self.fixed_worker.is_none() {
            self.fixed_worker = Some(self.worker(nodes, r#"fixed="yes""#, self.slots, &self.third)?);
        }
        Ok(())
    }

    fn start_best_candidate(&mut self, nodes: &Nodes, capacity: u32) -> anyhow::Result<()> {
        let limit = figures::best(&self.candidates, capacity).map_or(1, |candidate| candidate.limit);
        self.fix(nodes, capacity, limit)
    }

    fn worker(&self, nodes: &Nodes, query: &str, slots: u32, receiver: &Nginx) -> anyhow::Result<Worker> {
        nodes.worker(&format!("{} --query {query} --concurrency {slots}", self.kind.name()), receiver)
    }

    fn finish(self, nodes: &Nodes, phases: &[Phase], samples: &[(f64, Value)]) -> anyhow::Result<Run> {
        let name = self.kind.name();
        wait_until("a leader answers", || Ok(nodes.counts(name).is_ok()))?;
        // In calls per second, for both kinds.
        let ceiling = f64::from(self.slots) / CALL_SECONDS;
        let scale = ceiling / f64::from(self.kind.limit(self.slots));
        let limit = |page: &Value, host: &str| {
            let is_it = |bucket: &&Value| bucket["rule_name"] == name && bucket["key_values"]["host"] == host;
            let bucket = page["items"].as_array().and_then(|buckets| buckets.iter().find(is_it));
            bucket.and_then(|bucket| bucket["adaptive"]["limit"].as_f64()).map_or(ceiling, |limit| limit * scale)
        };
        Ok(Run {
            name,
            phases: phases.to_vec(),
            first: self.first.requests()?,
            second: self.second.requests()?,
            third: self.third.requests()?,
            limits: samples.iter().map(|(time, page)| (*time, limit(page, "first"))).collect(),
            was_second_lowered: samples.iter().any(|(_, page)| limit(page, "second") < ceiling),
            dead_letters: nodes.counts(name)?.dead_letters,
            candidates: self.candidates,
        })
    }
}
