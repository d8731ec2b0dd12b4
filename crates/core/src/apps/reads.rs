//! Reads apps and workers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, reserved::QUEUE_NAME};
use willow_query::{Filter, Op};

use super::{
    admission::unauthorized,
    apply::ApplyDeclaration,
    declaration::TaskName,
    desired::tasks_in_force,
    plan::World,
    state::{App, Apps, TaskAdvice, Worker},
};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    queue::{Data, TASK_KEY},
    types::app::{DeclarationChange, DeclarationProblem, Declared, Error},
};

macro_rules! at_home {
    ($($read:ty),+) => {$(
        declare_read! {
            $read as it;
            since: Feature::Declarations.since(),
            queue: None,
            with_isolated: false,
            route: ReadRoute::Home,
        }
    )+};
}

at_home!(GetAppSource, GetWorkers, GetWorkerAdvice, IsReconciled);

/// Finds out what a declaration would change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlanDeclaration(pub ApplyDeclaration);

declare_read! {
    PlanDeclaration as it;
    since: Feature::Declarations.since(),
    queue: it.0.only_queue.as_deref().map(queue_id),
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for PlanDeclaration {
    type Input<'a> = (&'a Apps, World<'a>);
    type Reply = Declared;
    type Progress = ();

    fn answer(&self, (): &mut (), (apps, world): Self::Input<'_>, lookup: Lookup<'_>) -> Answered<Declared> {
        self.0.only_queue.iter().try_for_each(|queue| world.queues.check_not_moved(queue))?;
        Ok(Step::Done(self.0.prepare(apps, false, world, (lookup.revision.0, lookup.now_ms))?.declared))
    }
}

/// Reads all apps of a space, or those of one of its isolated queues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetApps {
    /// The name of that queue.
    pub only_queue: Option<Box<str>>,
}

declare_read! {
    GetApps as it;
    since: Feature::Declarations.since(),
    queue: it.only_queue.as_deref().map(queue_id),
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`GetApps`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppsView {
    /// By name.
    pub apps: Vec<AppView>,
    /// What is not as they declare, and stays so.
    pub problems: Vec<DeclarationProblem>,
    /// What the next plan changes.
    pub pending: Vec<DeclarationChange>,
    /// Those of their queues that are isolated.
    pub isolated: BTreeSet<Box<str>>,
}

/// An app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppView {
    /// Its name.
    pub name: Box<str>,
    /// The newest first.
    pub versions: Vec<VersionView>,
    /// Its tasks, each with the version whose declaration of it is in force.
    pub tasks: Vec<(TaskName, Box<str>)>,
    /// Each of its isolated queues.
    #[serde(rename = "+23 isolated")]
    pub isolated: Vec<Box<str>>,
    /// The digests of the declarations that decide.
    #[serde(rename = "+23 digests")]
    pub digests: BTreeSet<u128>,
}

/// A version of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionView {
    /// Its name.
    pub name: Box<str>,
    /// The number of its live workers.
    pub workers: u32,
    /// Whether it is the one that decides.
    pub is_in_force: bool,
    /// The time since its introduction, in ms.
    pub age_ms: u64,
    /// The name of its pool.
    #[serde(rename = "+23 pool")]
    pub pool: Option<Box<str>>,
}

fn decides(app: &App, version: &(Box<str>, u128)) -> bool {
    app.summary().current.contains(version)
}

fn app_view(app: &App, world: World<'_>, now_ms: u64) -> AppView {
    let versions = app.versions.iter().rev().map(|it| VersionView {
        name: it.name.clone(),
        pool: it.pool_name.clone(),
        workers: it.workers,
        is_in_force: decides(app, &(it.name.clone(), it.digest)),
        age_ms: now_ms.saturating_sub(it.introduced_ms),
    });
    let tasks = tasks_in_force(app).into_values().map(|(version, task)| (task.name.clone(), version.name.clone()));
    let mut view = AppView {
        name: app.name.clone(),
        versions: versions.collect(),
        tasks: tasks.collect(),
        isolated: Vec::new(),
        digests: BTreeSet::new(),
    };
    if world.version.has(crate::Feature::WorkerPools) {
        view.isolated = Apps::isolated_queues(app, world);
        // An isolated queue may still have the empty declaration that has removed a pool.
        let current = app
            .in_force()
            .filter(|(it, declared)| decides(app, &it.key()) && (it.pool_name.is_none() || declared.size() > 0));
        view.digests = current.map(|(it, _)| it.digest).collect();
    }
    view
}

impl Answer for GetApps {
    type Input<'a> = (&'a Apps, World<'a>);
    type Reply = AppsView;
    type Progress = ();

    fn answer(&self, (): &mut (), (apps, world): Self::Input<'_>, lookup: Lookup<'_>) -> Answered<AppsView> {
        self.only_queue.iter().try_for_each(|queue| world.queues.check_not_moved(queue))?;
        let plan = apps.plan(world);
        let mut view = AppsView { problems: plan.problems, pending: plan.changes, ..AppsView::default() };
        view.problems.extend(apps.upkeep().failures);
        for app in apps.all().filter(|app| !app.versions.is_empty()) {
            let versions = app.versions.iter().filter(|it| it.workers > 0 && !app.has_in_force(it.digest));
            view.problems.extend(versions.map(|version| unauthorized(app, &version.name)));
            view.isolated.extend(Apps::isolated_queues(app, world));
            view.apps.push(app_view(app, world, lookup.now_ms));
        }
        view.apps.iter_mut().for_each(|app| app.tasks.retain(|(name, _)| apps.shows(&name.queue)));
        view.apps.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(Step::Done(view))
    }
}

/// Reads the newest declaration of an app that is in force, as it was sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetAppSource {
    /// The name of the app.
    pub app: Box<str>,
}

impl Answer for GetAppSource {
    type Input<'a> = (&'a Apps, World<'a>);
    type Reply = Data;
    type Progress = ();

    fn answer(&self, (): &mut (), (apps, _): Self::Input<'_>, _: Lookup<'_>) -> Answered<Data> {
        let app = apps.named(&self.app)?;
        let declaration = app.in_force().map(|(_, declaration)| declaration).chain(app.live()).next();
        let declaration = declaration.ok_or_else(|| Error::NoSuchApp(self.app.clone()))?;
        let of_rules = declaration.rules.iter().filter_map(|rule| rule.key_values.get(QUEUE_NAME)?.as_str());
        if !declaration.queue_names().map(|name| &**name).chain(of_rules).all(|queue| apps.shows(queue)) {
            let why = "it also declares other queues than this isolated one; read it in the original space";
            return Err(Error::invalid("app", why).into());
        }
        Ok(Step::Done(declaration.source.clone()))
    }
}

/// Asks whether the last plan is in force everywhere. If it is, the answer has the commands that were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsReconciled;

impl Answer for IsReconciled {
    /// With whether a partition may still lack a definition.
    type Input<'a> = (&'a Apps, World<'a>, bool);
    type Reply = Option<Vec<DeclarationProblem>>;
    type Progress = ();

    fn answer(&self, (): &mut (), (apps, world, is_pushing): Self::Input<'_>, _: Lookup<'_>) -> Answered<Self::Reply> {
        let is_done = apps.due_ms().is_none() && !world.is_counting() && !is_pushing;
        Ok(Step::Done(is_done.then(|| apps.upkeep().failures)))
    }
}

/// Reads what a worker must know of the other versions of its tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetWorkerAdvice {
    /// The worker.
    pub worker: Id,
}

fn advice(apps: &Apps, worker: &Worker) -> Option<Vec<TaskAdvice>> {
    let all = apps.apps.by_key(&worker.app)?.summary().advice.get(&worker.version).filter(|all| !all.is_empty())?;
    let runs: BTreeSet<_> = apps.tasks_of(worker).collect();
    Some(all.iter().filter(|it| runs.contains(&it.task)).cloned().collect())
}

/// Each task of a worker, with the number of its running jobs.
fn tasks_with_jobs(apps: &Apps, worker: &Worker) -> Vec<(TaskName, u32)> {
    let mut running: BTreeMap<_, _> = worker.tasks.iter().map(|(name, jobs)| (name, *jobs)).collect();
    let mut tasks: Vec<_> = apps.tasks_of(worker).map(|it| (it.clone(), running.remove(it).unwrap_or(0))).collect();
    tasks.extend(running.into_iter().map(|(name, jobs)| (name.clone(), jobs)));
    tasks.retain(|(name, _)| name.queue.is_empty() || apps.shows(&name.queue));
    tasks
}

impl Answer for GetWorkerAdvice {
    type Input<'a> = (&'a Apps, World<'a>);
    /// Only for the tasks that have any.
    type Reply = Vec<TaskAdvice>;
    type Progress = ();

    fn answer(&self, (): &mut (), (apps, _): Self::Input<'_>, _: Lookup<'_>) -> Answered<Self::Reply> {
        let worker = apps.workers.by_key(&self.worker);
        Ok(Step::Done(worker.and_then(|it| advice(apps, it)).unwrap_or_default()))
    }
}

/// Reads the registered workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetWorkers;

/// The answer to [`GetWorkers`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkersView {
    /// In no particular order.
    pub workers: Vec<WorkerView>,
    /// Each queue in which a task was declared, with the names of the tasks that live workers run there.
    pub served: BTreeMap<Box<str>, BTreeSet<Box<str>>>,
    /// By queue, the further jobs that workers with a grant for only some of them run.
    #[serde(rename = "+23 served_in_part")]
    pub served_in_part: BTreeMap<Box<str>, Vec<Filter>>,
}

/// A registered worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerView {
    /// Its id.
    pub id: Id,
    /// Its name.
    pub name: Box<str>,
    /// The name of its app.
    pub app: Box<str>,
    /// The name of its version.
    pub version: Box<str>,
    /// Whether that is the one that decides.
    pub is_in_force: bool,
    /// How many jobs it can run at once.
    pub slots: u32,
    /// Its tasks, each with the number of its running jobs.
    pub tasks: Vec<(TaskName, u32)>,
    /// The time since its registration, in ms.
    pub age_ms: u64,
    /// The time since its last heartbeat, in ms.
    pub seen_ago_ms: u64,
}

impl Answer for GetWorkers {
    type Input<'a> = (&'a Apps, World<'a>);
    type Reply = WorkersView;
    /// The next slot, and the workers so far with the numbers of their apps.
    type Progress = (u64, Vec<(u64, WorkerView)>);

    fn answer(
        &self,
        (next, found): &mut Self::Progress,
        (apps, _): Self::Input<'_>,
        lookup: Lookup<'_>,
    ) -> Answered<WorkersView> {
        let mut rows = 0;
        while let Some(row) = apps.workers.next_used(*next) {
            if rows > lookup.rows {
                return Ok(Step::Continue);
            }
            let worker = apps.workers.at(row);
            let tasks = tasks_with_jobs(apps, worker);
            (*next, rows) = (row + 1, rows + 4 + tasks.len());
            let Some(app) = apps.apps.by_key(&worker.app) else { continue };
            let view = WorkerView {
                id: worker.id,
                name: worker.name.clone(),
                app: app.name.clone(),
                version: worker.version.0.clone(),
                is_in_force: decides(app, &worker.version),
                slots: worker.slots,
                tasks,
                age_ms: lookup.now_ms.saturating_sub(worker.registered_ms),
                seen_ago_ms: lookup.now_ms.saturating_sub(worker.seen_ms),
            };
            found.push((app.number, view));
        }
        let mut view = WorkersView::default();
        let mut running = BTreeMap::<u64, BTreeSet<&TaskName>>::new();
        let may_take_all =
            |id| apps.workers.by_key(id).and_then(|it| apps.profile(it.profile)).is_none_or(|it| it.takes.is_none());
        for (app, worker) in found.iter().filter(|(_, it)| may_take_all(&it.id)) {
            running.entry(*app).or_default().extend(worker.tasks.iter().map(|(name, _)| name));
        }
        for (app, tasks) in apps.all().map(|app| (app, running.remove(&app.number).unwrap_or_default())) {
            let declared = app.lineages.iter().flat_map(|it| &it.names).filter(|name| apps.shows(&name.queue));
            declared.for_each(|name| _ = view.served.entry(name.queue.clone()).or_default());
            for (queue, names) in with_other_names(app, &tasks) {
                view.served.entry(queue.into()).or_default().extend(names.into_iter().map(Into::into));
            }
        }
        for profile in apps.profiles.iter().map(|(_, it)| &it.profile) {
            let Some((takes, app)) = profile.takes.as_ref().zip(apps.apps.by_key(&profile.app)) else { continue };
            for (queue, names) in with_other_names(app, &profile.tasks.iter().collect()) {
                let tasks = Filter::term(
                    Key::new(TASK_KEY).expect("it is a constant"),
                    Op::In(names.into_iter().map(Into::into).collect()),
                );
                view.served.entry(queue.into()).or_default();
                view.served_in_part.entry(queue.into()).or_default().push(Filter::and([tasks, takes.within(queue)]));
            }
        }
        view.workers = std::mem::take(found).into_iter().map(|(_, it)| it).collect();
        Ok(Step::Done(view))
    }
}

/// The names that a worker of these tasks runs, by queue.
fn with_other_names<'a>(app: &'a App, tasks: &BTreeSet<&'a TaskName>) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let lineages = app.lineages.iter().filter(|it| it.names.iter().any(|name| tasks.contains(name)));
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for name in lineages.flat_map(|it| &it.names).chain(tasks.iter().copied()).filter(|name| !name.queue.is_empty()) {
        all.entry(&*name.queue).or_default().insert(&*name.task);
    }
    all
}
