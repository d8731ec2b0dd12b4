//! Decides what a declaration may change, by the grants of its sender. Each one passes here.
//!
//! | Sender | May | Its version |
//! |---|---|---|
//! | manager | manage all that the app declares, before and after | becomes the newest |
//! | worker | take all jobs of the app | is live if a manager has sent the same declaration |
//! | guest | take some of them | stays in force behind a newer one, but displaces none |

use std::{collections::BTreeSet, sync::Arc};

use willow_model::{
    bugs::{self, Bug},
    words::{DeclarationAction as Action, DeclarationProblemKind as Problem, DeclaredKind as Kind},
};

use super::{
    authority::Rights,
    declaration::AppDeclaration,
    desired::problem,
    plan::{Plan, World},
    state::{App, Apps, Sender, Upkeep},
};
use crate::{
    Context, Feature, Reply, limits,
    types::app::{DeclarationProblem, Declared, Error, Outcome},
};

/// A change of one app that is checked, but not stored yet.
pub(super) struct Prepared {
    pub(super) app: App,
    upkeep: Upkeep,
    pub(super) declared: Declared,
    pub(super) is_guest: bool,
}

impl Prepared {
    fn of(plan: Plan, app: App, upkeep: Upkeep, version: &str, world: World<'_>) -> Self {
        let declared = plan.declared(&app, version, Apps::isolated_queues(&app, world));
        Self { app, upkeep, declared, is_guest: false }
    }

    pub(super) fn store(self, apps: &mut Apps, cx: &mut Context) -> Reply {
        cx.next_revision();
        let isolated = if cx.has(Feature::WorkerPools) { self.declared.isolated.clone() } else { Vec::new() };
        apps.store(App { isolated, summary: Default::default(), ..self.app });
        apps.change_upkeep(|upkeep| *upkeep = Upkeep { due_ms: upkeep.due_ms, last_plan: None, ..self.upkeep });
        apps.plan_at(cx.now_ms, cx);
        Ok(crate::Outcome::App(Outcome::Declared(Box::new(self.declared))))
    }

    /// Refuses a worker that may change nothing, and would run without its queue or its limit.
    pub(super) fn check_needs_nothing(&self) -> Result<(), Error> {
        let needed = self.declared.changes.iter().find(|it| {
            matches!((it.kind, it.action), (Kind::Queue | Kind::Rule, Action::Create) | (Kind::Rule, Action::Update))
        });
        let Some(change) = needed else { return Ok(()) };
        let (action, kind) = (change.action.as_str(), change.kind.as_str());
        Err(Error::Unauthorized(format!("the worker must {action} the {kind} {}", change.name).into()))
    }
}

impl Apps {
    /// Those of the queues of an app that are isolated.
    pub(super) fn isolated_queues(app: &App, world: World<'_>) -> Vec<Box<str>> {
        if !world.queues.has_isolated() {
            return Vec::new();
        }
        let has_pools = world.version.has(Feature::WorkerPools);
        if has_pools && app.summary().limits_all_queues {
            return world.queues.isolated_names().cloned().collect();
        }
        let queues: BTreeSet<_> =
            if has_pools { app.summary().queues.iter().collect() } else { app.queues().collect() };
        queues.into_iter().filter(|queue| world.queues.is_isolated(queue)).cloned().collect()
    }

    pub(super) fn prepare(&self, app: App, mut upkeep: Upkeep, version: &str, world: World<'_>) -> Prepared {
        if world.version.has(Feature::WorkerPools) {
            upkeep.restrict_repairs(Some(app.number));
        }
        Prepared::of(self.plan_with(&app, &upkeep, world), app, upkeep, version, world)
    }

    /// Planning takes time by the size of all declarations.
    pub(super) fn check_total(&self, app: &App, most_versions: usize) -> Result<(), Error> {
        let apps = self.all().filter(|other| other.number != app.number).chain([app]);
        let size = |app: &App| {
            let mut pools = BTreeSet::new();
            app.in_force().filter(|(it, _)| pools.insert(&it.pool_name)).map(|(_, it)| it.size()).sum::<usize>()
        };
        let total: usize = apps.map(size).sum();
        let most = limits::DECLARED_IN_SPACE;
        if total > most {
            let why = format!(
                "all apps would declare {total} queues, tasks, limits and schedules, and a space has at most {most}"
            );
            return Err(Error::invalid("declaration", why));
        }
        if app.stored_versions() > most_versions {
            let why = format!(
                "the app has {most_versions} pools and versions with workers; stop those of an old version, or remove a pool"
            );
            return Err(Error::invalid("version", why));
        }
        Ok(())
    }
}

/// A declaration that was applied, or that a worker has sent.
#[derive(Clone, Copy)]
pub(super) struct Submission<'a> {
    pub(super) declaration: &'a Arc<AppDeclaration>,
    pub(super) rights: &'a Rights,
    pub(super) only_queue: Option<&'a str>,
    pub(super) by_worker: bool,
}

impl Submission<'_> {
    pub(super) fn admit(self, apps: &Apps, before: &App, world: World<'_>) -> Result<Prepared, Error> {
        let (declaration, authority) = (self.declaration, self.rights.authority());
        // A worker still starts, for the jobs that exist. Its plan reports the problem.
        world.key.filter(|_| !self.by_worker).map_or(Ok(()), |key| declaration.check_handlers(key))?;
        let is_unchecked = bugs::is_on(Bug::DeclarationExceedsGrant);
        if self.may_manage(before) || is_unchecked && authority.is_some_and(|it| it.may_declare(declaration)) {
            let app = self.added_to(before, Sender::Manager, world);
            // Workers that manage nothing cannot use up the capacity for a deployment.
            apps.check_total(&app, 2 * limits::LIVE_VERSIONS)?;
            let (plan, upkeep) = self.plan(apps, &app, true, world);
            if is_unchecked || authority.is_none_or(|it| it.may_execute(&plan, &app, world)) {
                return Ok(Prepared::of(plan, app, upkeep, &declaration.version, world));
            }
        }
        if !self.by_worker || authority.is_some_and(|it| !it.may_join(before)) {
            return Err(Error::Unauthorized(format!("this changes the app {}", before.name).into()));
        }
        self.admit_worker(apps, before, world)
    }

    fn may_manage(self, app: &App) -> bool {
        *self.rights == Rights::All || self.rights.authority().is_some_and(|it| it.may_manage(self.declaration, app))
    }

    /// Whether its sender is more than a guest of the app.
    pub(super) fn is_trusted(self, app: &App) -> bool {
        self.rights.authority().is_none_or(|it| it.may_run_all(self.declaration, app)) || self.may_manage(app)
    }

    fn admit_worker(self, apps: &Apps, before: &App, world: World<'_>) -> Result<Prepared, Error> {
        let (label, digest, authority) = (&*self.declaration.version, self.declaration.digest, self.rights.authority());
        let is_guest = authority.is_some_and(|it| !it.may_run_all(self.declaration, before));
        let is_known = before.versions.iter().any(|it| it.is_authorized && it.digest == digest);
        let part = authority.filter(|_| !is_known).map(|it| Arc::new(it.own_part(self.declaration)));
        let own = Submission { declaration: part.as_ref().unwrap_or(self.declaration), ..self };
        if !is_known && !self.rights.is_waived() {
            let app = own.added_to(before, Sender::Manager, world);
            apps.check_total(&app, usize::MAX)?;
            let (plan, upkeep) = own.plan(apps, &app, true, world);
            Prepared::of(plan, app, upkeep, label, world).check_needs_nothing()?;
        }
        // It must not rename the app either.
        let stored = apps.apps.by_key(&before.number);
        if stored.is_none() && apps.all().filter(|it| it.in_force().next().is_none()).count() >= limits::APPS / 2 {
            return Err(Error::Unauthorized("this adds one more app that nobody has applied".into()));
        }
        let app = own.added_to(stored.unwrap_or(before), if is_guest { Sender::Guest } else { Sender::Worker }, world);
        apps.check_total(&app, limits::LIVE_VERSIONS.max(before.stored_versions()))?;
        let (plan, upkeep) = own.plan(apps, &app, is_known && !is_guest, world);
        let mut prepared = Prepared { is_guest, ..Prepared::of(plan, app, upkeep, label, world) };
        if is_guest {
            (prepared.declared.changes, prepared.declared.problems) = Default::default();
        }
        prepared
            .declared
            .problems
            .extend((!prepared.app.has_in_force(digest)).then(|| unauthorized(&prepared.app, label)));
        Ok(prepared)
    }

    fn added_to(self, before: &App, sender: Sender, world: World<'_>) -> App {
        let mut app = App { isolated: Apps::isolated_queues(before, world), ..before.clone() };
        app.add_version(self.declaration, sender, self.by_worker, world.now_ms);
        app
    }

    fn plan(self, apps: &Apps, app: &App, is_authorized: bool, world: World<'_>) -> (Plan, Upkeep) {
        let mut upkeep = Upkeep { only_queue: self.only_queue.map(Into::into), ..apps.upkeep() };
        let schedules = self.declaration.schedules.iter().filter(|_| is_authorized);
        upkeep.unchecked_queues.extend(schedules.map(|schedule| schedule.queue.clone()));
        if *self.rights == Rights::All {
            upkeep.repairs_only = None;
        } else {
            upkeep.restrict_repairs(is_authorized.then_some(app.number));
        }
        let mut plan = apps.plan_with(app, &upkeep, world);
        if *self.rights != Rights::All {
            plan.keep_changes_of(app);
        }
        (plan, upkeep)
    }
}

pub(super) fn unauthorized(app: &App, version: &str) -> DeclarationProblem {
    let detail = format!(
        "the declaration of version {version} of the app {} is not in force, because its workers lack queues.manage or \
         limits.manage, or were told not to apply it; apply it with a token that has both",
        app.name
    );
    problem(&[&app.name], Problem::Unauthorized, detail)
}
