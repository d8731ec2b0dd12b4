//! The stored apps and workers, and which versions are in force.

mod departures;
mod kinship;
mod profiles;
mod rollback;
mod summary;
mod versions;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id,
    bugs::{self, Bug},
    check_name,
};

use super::{
    declaration::{AppDeclaration, TaskName},
    lineage::{self, Lineage},
};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    context::timer::Timer,
    limits,
    table::{self, EncodedRow, Row, Slot, Snapshot, Table, tag::tagged},
    types::app::{DeclarationProblem, Error, VersionKey},
};

pub(super) use profiles::Profile;
pub use summary::TaskAdvice;
pub(super) use versions::Sender;

/// The name of an app that has neither a name nor tasks.
const WITHOUT_TASKS: &str = "config";
/// The snapshot tags of the tables.
const APPS: u8 = 100;
const WORKERS: u8 = 101;
const UPKEEP: u8 = 102;
const PROFILES: u8 = 103;

/// An app.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct App {
    /// The revision of its creation.
    pub(super) number: u64,
    pub(super) name: Box<str>,
    /// Whether a declaration has given this name.
    pub(super) is_named: bool,
    /// The name that it had before that. Its resources may still show it.
    pub(super) former_name: Option<Box<str>>,
    /// In the order of their introduction. Empty while it is being deleted.
    pub(super) versions: Vec<Version>,
    pub(super) lineages: Arc<Vec<Lineage>>,
    /// The isolated queues that have had one of its declarations. They also need the next one, even if that no longer names them.
    #[serde(rename = "+23 isolated")]
    pub(super) isolated: Vec<Box<str>>,
    #[serde(skip, rename = "+23 summary")]
    pub(super) summary: OnceLock<Arc<summary::Summary>>,
}

/// A version of an app. It is remembered after its last worker, so that one which restarts does not introduce it again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) name: Box<str>,
    pub(super) digest: u128,
    pub(super) introduced_ms: u64,
    pub(super) workers: u32,
    /// It was applied, and stands for workers that have yet to come.
    pub(super) is_applied: bool,
    /// Whether a caller who may manage what it declares has sent it.
    pub(super) is_authorized: bool,
    pub(super) is_in_force: bool,
    /// Kept while it is in force or has workers.
    pub(super) declaration: Option<Arc<AppDeclaration>>,
    /// Those of its workers that may take only some jobs of the app.
    #[serde(rename = "+23 guests")]
    pub(super) guests: u32,
    /// The versions of one pool have the same number.
    #[serde(rename = "+23 pool")]
    pub(super) pool: Option<u32>,
    /// Whether it was not live when another version last was.
    #[serde(rename = "+23 is_idle")]
    pub(super) is_idle: bool,
    /// Its declaration, if it is the one that its pool had in force before. See [`rollback`].
    #[serde(rename = "+23 standby")]
    pub(super) standby: Option<Arc<AppDeclaration>>,
    /// See [`AppDeclaration::pool`].
    #[serde(rename = "+23 pool_name")]
    pub(super) pool_name: Option<Box<str>>,
}

/// A registered worker.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Worker {
    pub(super) id: Id,
    pub(super) name: Box<str>,
    pub(super) app: u64,
    /// The name and the digest of its version.
    pub(super) version: (Box<str>, u128),
    /// With the number of its running jobs.
    pub(super) tasks: Vec<(TaskName, u32)>,
    pub(super) slots: u32,
    pub(super) registered_ms: u64,
    pub(super) seen_ms: u64,
    pub(super) expires_ms: u64,
    pub(super) identity: Option<IdentityNumber>,
    /// With a profile, `tasks` has only those with running jobs.
    #[serde(rename = "+23 profile")]
    pub(super) profile: Option<Id>,
}

/// What the next plan must know besides the apps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Upkeep {
    /// When to plan. `None` if the last plan was completed.
    pub(super) due_ms: Option<u64>,
    pub(super) resets: Vec<Reset>,
    /// Queues whose declared schedules an operator may have deleted. In a partitioned space, the plan cannot see them.
    pub(super) unchecked_queues: BTreeSet<Box<str>>,
    /// Set in the space of an isolated queue: its name.
    pub(super) only_queue: Option<Box<str>>,
    /// The commands of the last plan that were refused.
    pub(super) failures: Vec<DeclarationProblem>,
    /// The time and the problems of the last plan, unless a setting has changed since.
    #[serde(rename = "+23 last_plan")]
    pub(super) last_plan: Option<(u64, Arc<Vec<DeclarationProblem>>)>,
    /// The apps whose deleted queues and rules the plan creates again, by their numbers. `None` means all.
    #[serde(rename = "+23 repairs_only")]
    pub(super) repairs_only: Option<BTreeSet<u64>>,
}

/// The changes of operators that an app drops. Without a rule and a queue, these are all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reset {
    pub(super) app: Box<str>,
    pub(super) rule: Option<Box<str>>,
    pub(super) queue: Option<Box<str>>,
}

impl Row for App {
    type Key = u64;
    fn key(&self) -> u64 {
        self.number
    }
}

impl Row for Worker {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl Row for Upkeep {
    type Key = ();
    fn key(&self) {}
}

tagged!(Worker: Worker);

impl Upkeep {
    /// Before a plan is made for a caller who is authorized for this app at most. A plan that is due keeps its scope.
    pub(super) fn restrict_repairs(&mut self, app: Option<u64>) {
        if self.due_ms.is_none() && self.failures.is_empty() {
            self.repairs_only = Some(BTreeSet::new());
        }
        self.repairs_only.iter_mut().for_each(|apps| apps.extend(app));
    }

    pub(super) fn repairs(&self, app: &App) -> bool {
        self.repairs_only.as_ref().is_none_or(|apps| apps.contains(&app.number))
    }

    pub(super) fn resets_rule(&self, app: &str, rule: &str) -> bool {
        self.resets
            .iter()
            .any(|it| *it.app == *app && it.rule.as_deref().map_or_else(|| it.queue.is_none(), |it| it == rule))
    }

    pub(super) fn resets_queue(&self, app: &str, queue: &str) -> bool {
        self.resets
            .iter()
            .any(|it| *it.app == *app && it.queue.as_deref().map_or_else(|| it.rule.is_none(), |it| it == queue))
    }
}

impl Version {
    fn new((name, digest): &VersionKey, now_ms: u64) -> Self {
        Self {
            name: name.clone(),
            digest: *digest,
            introduced_ms: now_ms,
            workers: 0,
            is_applied: false,
            is_authorized: false,
            is_in_force: false,
            declaration: None,
            guests: 0,
            pool: None,
            is_idle: false,
            standby: None,
            pool_name: None,
        }
    }

    pub(super) fn key(&self) -> VersionKey {
        (self.name.clone(), self.digest)
    }

    pub(super) fn is(&self, (name, digest): &VersionKey) -> bool {
        self.name == *name && self.digest == *digest
    }
}

impl App {
    /// The versions in force, the newest first.
    pub(super) fn in_force(&self) -> impl Iterator<Item = (&Version, &AppDeclaration)> {
        let versions = self.versions.iter().rev().filter(|version| version.is_in_force);
        versions.filter_map(|version| Some((version, version.declaration.as_deref()?)))
    }

    /// The same, but a stopped pool never overrules live workers.
    pub(super) fn by_precedence(&self) -> impl Iterator<Item = (&Version, &AppDeclaration)> {
        [false, true].into_iter().flat_map(|is_idle| self.in_force().filter(move |(it, _)| it.is_idle == is_idle))
    }

    /// The queues that its versions name, and those in which its tasks were before.
    pub(super) fn queues(&self) -> impl Iterator<Item = &Box<str>> {
        let declared = self.versions.iter().flat_map(|it| &it.declaration).flat_map(|it| it.queue_names());
        declared.chain(self.lineages.iter().flat_map(|it| &it.names).map(|name| &name.queue))
    }

    /// About how many names [`App::queues`] has.
    pub(super) fn queue_count(&self) -> usize {
        self.lineages.len() + self.versions.iter().flat_map(|it| &it.declaration).map(|it| it.size()).sum::<usize>()
    }

    /// Puts these versions into this order, the oldest first. Returns whether they had another one.
    pub(super) fn order_versions(&mut self, order: &[VersionKey]) -> bool {
        let wanted: Vec<_> = order.iter().filter_map(|key| self.versions.iter().position(|it| it.is(key))).collect();
        let places: BTreeSet<_> = wanted.iter().copied().collect();
        if places.len() < wanted.len() || wanted.is_sorted() {
            return false;
        }
        let versions: Vec<_> = wanted.iter().map(|at| self.versions[*at].clone()).collect();
        places.into_iter().zip(versions).for_each(|(at, version)| self.versions[at] = version);
        self.summary.take();
        true
    }

    pub(super) fn workers(&self) -> u32 {
        self.versions.iter().map(|version| version.workers).sum()
    }

    /// The declarations of the versions that have workers.
    pub(super) fn live(&self) -> impl Iterator<Item = &AppDeclaration> {
        self.versions.iter().filter(|version| version.workers > 0).filter_map(|version| version.declaration.as_deref())
    }

    /// [`App::add_version`] before [`Feature::WorkerPools`].
    pub(super) fn add(&mut self, declaration: &Arc<AppDeclaration>, is_authorized: bool, by_worker: bool, now_ms: u64) {
        let key = (declaration.version.clone(), declaration.digest);
        let known = self.versions.iter().position(|version| version.is(&key));
        let mut version = known.map_or_else(|| Version::new(&key, now_ms), |at| self.versions.remove(at));
        let keeps_place = by_worker && !bugs::is_on(Bug::LastStartDecides);
        let at = known.filter(|_| keeps_place && (version.is_authorized || !is_authorized));
        if is_authorized {
            // Workers that could not declare it themselves may run it under another name.
            self.versions.iter_mut().filter(|it| it.digest == key.1).for_each(|it| it.is_authorized = true);
            if at.is_none() {
                self.versions.iter_mut().for_each(|version| version.is_applied = false);
                version.introduced_ms = now_ms;
            }
            if at.is_none() || version.declaration.is_none() {
                self.lineages =
                    Arc::new(lineage::with_version(&self.lineages, &declaration.tasks, self.is_named, None));
            }
        }
        version.workers += u32::from(by_worker);
        version.is_applied = version.workers == 0;
        version.is_authorized |= is_authorized;
        version.declaration.get_or_insert_with(|| Arc::clone(declaration));
        self.versions.insert(at.unwrap_or(self.versions.len()), version);
        self.update_versions();
    }

    /// [`App::update_versions_and_pools`] before [`Feature::WorkerPools`].
    pub(super) fn update_versions(&mut self) {
        let is_live = |version: &Version| version.is_authorized && (version.workers > 0 || version.is_applied);
        if self.versions.iter().any(is_live) {
            self.versions.iter_mut().for_each(|version| version.is_in_force = is_live(version));
        }
        self.forget_versions();
    }

    fn forget_versions(&mut self) {
        self.summary.take();
        let mut surplus = self.versions.len().saturating_sub(limits::APP_VERSIONS);
        self.versions.retain_mut(|version| {
            if version.is_in_force || version.workers > 0 {
                return true;
            }
            version.declaration = None;
            let is_kept = version.is_authorized && surplus == 0;
            surplus = surplus.saturating_sub(1);
            is_kept
        });
    }
}

/// The apps and workers of a space. In a partitioned space, only the home has any.
#[derive(Debug, Default)]
pub struct Apps {
    pub(super) apps: Table<App>,
    pub(super) workers: Table<Worker>,
    upkeep: Table<Upkeep>,
    pub(super) profiles: Table<profiles::StoredProfile>,
}

impl Apps {
    /// Tables with their snapshot tags.
    pub(crate) fn tables(&mut self) -> [(u8, &mut dyn Snapshot); 4] {
        [
            (APPS, &mut self.apps),
            (WORKERS, &mut self.workers),
            (UPKEEP, &mut self.upkeep),
            (PROFILES, &mut self.profiles),
        ]
    }

    pub(crate) fn rebuild(&self, cx: &mut Context) {
        self.workers.iter().for_each(|(slot, worker)| cx.timers.set(worker.expires_ms, Timer::Worker(slot.tag())));
        cx.timers.reset(Timer::Apps, None, self.due_ms());
    }

    /// Stores a row of another space, by the tag of its table.
    pub(crate) fn add_copy(&mut self, table: u8, row: EncodedRow<'_>) -> Result<(), table::Error> {
        match table {
            APPS => self.apps.add_copy(row, Some).map(drop),
            WORKERS => self.workers.add_copy(row, Some).map(drop),
            UPKEEP => self.upkeep.add_copy(row, Some).map(drop),
            PROFILES => self.profiles.add_copy(row, Some).map(drop),
            _ => Ok(()),
        }
    }

    /// In the copy of a space for one of its queues. The apps of that queue stay, because their workers would register again in any
    /// order, and an old version could then count as the newest.
    pub(crate) fn keep_only_apps_of(&mut self, queue: &str, cx: &mut Context) {
        if self.upkeep.is_empty() {
            return;
        }
        let has_rule = |app: &App| {
            cx.has(Feature::WorkerPools) && (app.summary().limits_all_queues || app.summary().queues.contains(queue))
        };
        self.apps.retain(|app| has_rule(app) || app.queues().any(|name| **name == *queue));
        let kept: BTreeSet<_> = self.all().map(|app| app.number).collect();
        self.keep_workers(|app| kept.contains(&app), cx);
        self.change_upkeep(|upkeep| upkeep.only_queue = Some(queue.into()));
        self.plan_at(cx.now_ms, cx);
    }

    /// Removes the workers of all other apps.
    pub(super) fn keep_workers(&mut self, of_app: impl Fn(u64) -> bool, cx: &mut Context) {
        for (slot, worker) in self.workers.iter().filter(|(_, worker)| !of_app(worker.app)) {
            cx.timers.reset(Timer::Worker(slot.tag()), Some(worker.expires_ms), None);
        }
        self.workers.retain(|worker| of_app(worker.app));
        self.profiles.retain(|it| of_app(it.profile.app));
    }

    /// See [`Upkeep::last_plan`].
    pub(super) fn last_plan(&self) -> Option<(u64, &[DeclarationProblem])> {
        self.upkeep.only()?.last_plan.as_ref().map(|(at_ms, problems)| (*at_ms, &problems[..]))
    }

    pub(crate) fn remember_plan(&mut self, problems: Vec<DeclarationProblem>, omits_repairs: bool, cx: &Context) {
        if cx.has(Feature::WorkerPools) {
            self.change_upkeep(|it| {
                it.last_plan = (it.failures.is_empty() && !omits_repairs).then(|| (cx.now_ms, problems.into()))
            });
        }
    }

    /// A setting has changed, so the next worker that starts plans again.
    pub(crate) fn forget_plan(&mut self) {
        if self.last_plan().is_some() {
            self.change_upkeep(|upkeep| upkeep.last_plan = None);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.apps.is_empty()
    }

    /// Whether readers of this space may know of a queue. That of an isolated queue has grants of its own.
    pub(super) fn shows(&self, queue: &str) -> bool {
        self.upkeep.only().and_then(|it| it.only_queue.as_deref()).is_none_or(|only| only == queue)
    }

    pub(super) fn upkeep(&self) -> Upkeep {
        self.upkeep.only().cloned().unwrap_or_default()
    }

    pub(super) fn change_upkeep(&mut self, change: impl FnOnce(&mut Upkeep)) {
        let mut upkeep = self.upkeep();
        change(&mut upkeep);
        self.upkeep.replace(upkeep);
    }

    /// When the next plan is due.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.upkeep.only()?.due_ms
    }

    /// Sets the time of the next plan.
    pub(crate) fn plan_at(&mut self, due_ms: u64, cx: &mut Context) {
        cx.timers.reset(Timer::Apps, self.due_ms(), Some(due_ms));
        self.change_upkeep(|upkeep| upkeep.due_ms = Some(due_ms));
    }

    /// About how many names of queues all apps have.
    pub(crate) fn queue_count(&self) -> usize {
        self.all().map(App::queue_count).sum()
    }

    /// Lets the next plan look at the schedules of a queue, if an app with live workers has that queue. Returns whether it will.
    pub(crate) fn check_schedules_of(&mut self, queue: &str) -> bool {
        let is_declared = self.all().any(|app| app.workers() > 0 && app.queues().any(|name| **name == *queue));
        if is_declared {
            self.change_upkeep(|upkeep| _ = upkeep.unchecked_queues.insert(queue.into()));
        }
        is_declared
    }

    /// The declaration of a queue was stored again.
    pub(crate) fn note_checked(&mut self, queue: &str) {
        self.change_upkeep(|upkeep| _ = upkeep.unchecked_queues.remove(queue));
    }

    /// A plan was executed to its end.
    pub(crate) fn complete_plan(&mut self, failures: Vec<DeclarationProblem>, cx: &mut Context) {
        cx.timers.reset(Timer::Apps, self.due_ms(), None);
        self.change_upkeep(|it| *it = Upkeep { only_queue: it.only_queue.take(), failures, ..Upkeep::default() });
        self.apps.retain(|app| !app.versions.is_empty());
    }

    pub(super) fn worker(&self, slot: Slot<Worker>) -> &Worker {
        self.workers.get(slot).expect("the caller's worker is stored")
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &App> {
        self.apps.iter().map(|(_, app)| app)
    }

    pub(super) fn named(&self, name: &str) -> Result<&App, Error> {
        self.all().find(|app| *app.name == *name).ok_or_else(|| Error::NoSuchApp(name.into()))
    }

    pub(super) fn store(&mut self, app: App) {
        match self.apps.slot(&app.number) {
            Some(slot) => *self.apps.get_mut(slot).expect("its slot was just found") = app,
            None => _ = self.apps.insert(app),
        }
    }

    /// A copy of the app to which a declaration belongs. A new one gets this number.
    pub(super) fn app_for(&self, declaration: &AppDeclaration, number: u64) -> Result<App, Error> {
        let names: BTreeSet<_> = declaration.tasks.iter().flat_map(|task| task.names()).collect();
        // An app that has always had a name is not replaced by another program with a task of the same name.
        let shares_task = |app: &&App| {
            (!app.is_named || app.former_name.is_some())
                && app.lineages.iter().flat_map(|it| &it.names).any(|name| names.contains(name))
                || app.versions.iter().any(|version| version.digest == declaration.digest && !names.is_empty())
        };
        let found = match &declaration.app {
            Some(name) => self.named(name).ok().or_else(|| self.all().filter(|app| !app.is_named).find(shares_task)),
            None if names.is_empty() => self.named(WITHOUT_TASKS).ok(),
            None => self.all().find(shares_task),
        };
        let mut app = match found {
            Some(app) => app.clone(),
            None if self.apps.len() >= limits::APPS => {
                return Err(Error::invalid("app", format!("the space has {} apps; delete one", limits::APPS)));
            }
            None => {
                let (name, versions, lineages) = (self.free_name(declaration), Vec::new(), Arc::default());
                App {
                    number,
                    name,
                    is_named: false,
                    former_name: None,
                    versions,
                    lineages,
                    isolated: Vec::new(),
                    summary: OnceLock::new(),
                }
            }
        };
        if let Some(name) = &declaration.app {
            let old = std::mem::replace(&mut app.name, name.clone());
            (app.is_named, app.former_name) =
                (true, (old != *name && found.is_some()).then_some(old).or(app.former_name));
        }
        Ok(app)
    }

    fn free_name(&self, declaration: &AppDeclaration) -> Box<str> {
        let first = declaration.tasks.first().map_or(WITHOUT_TASKS, |task| &task.name.task);
        let stem = Some(first).filter(|name| name.len() <= 100 && check_name(name).is_ok()).unwrap_or("app");
        let mut names = (1..).map(|number| if number == 1 { stem.into() } else { format!("{stem}-{number}") });
        names.find(|name: &String| self.named(name).is_err()).expect("there are few apps").into()
    }
}
