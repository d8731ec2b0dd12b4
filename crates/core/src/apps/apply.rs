//! Applies a declaration, resets an app, or deletes it. The space then executes the plan.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_model::words::{DeclarationAction as Action, DeclarationProblemKind as Problem, DeclaredKind as Kind};

use super::{
    declaration::{AppDeclaration, Rights},
    desired::problem,
    plan::World,
    state::{App, Apps, Reset, Upkeep},
};
use crate::{
    Context, Reply, limits,
    types::app::{Declared, Error, Outcome},
};

/// Stores a declaration, and makes it the newest version of its app.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApplyDeclaration {
    /// The declaration.
    pub declaration: Arc<AppDeclaration>,
    /// What the caller may manage.
    pub rights: Rights,
    /// Set in the copy of the command for an isolated queue: the name of that queue.
    pub only_queue: Option<Box<str>>,
}

declare! {
    ApplyDeclaration as it;
    since: Feature::Declarations.since(),
    cost: it.declaration.apply_cost(),
    new_keys: it.declaration.new_keys(),
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: it.only_queue.as_deref().map(queue_id),
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

/// Drops what operators have changed of an app's rules, queues and schedules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetApp {
    /// The name of the app.
    pub app: Box<str>,
    /// Only of the rule with this name.
    pub rule: Option<Box<str>>,
    /// Only of the queue with this name, and of its schedules.
    pub queue: Option<Box<str>>,
    /// See [`ApplyDeclaration::only_queue`].
    pub only_queue: Option<Box<str>>,
}

declare! {
    ResetApp as it;
    since: Feature::Declarations.since(),
    cost: ApplyCost { units: limits::BATCH_ITEMS, reserved_rows: limits::COMMAND_ROWS },
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: it.only_queue.as_deref().map(queue_id),
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

/// Deletes an app that has no workers, with its rules and schedules. Its queues and their jobs stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteApp {
    /// Its name.
    pub app: Box<str>,
    /// See [`ApplyDeclaration::only_queue`].
    pub only_queue: Option<Box<str>>,
}

declare! {
    DeleteApp as it;
    since: Feature::Declarations.since(),
    cost: ApplyCost { units: limits::BATCH_ITEMS, reserved_rows: limits::COMMAND_ROWS },
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: it.only_queue.as_deref().map(queue_id),
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

impl AppDeclaration {
    pub(super) fn apply_cost(&self) -> crate::declaration::ApplyCost {
        crate::declaration::ApplyCost { units: 1 + 4 * self.size(), reserved_rows: limits::COMMAND_ROWS }
    }

    pub(super) fn new_keys(&self) -> impl Iterator<Item = &willow_model::KeyValues> {
        let labels = self.queues.iter().flat_map(|queue| &queue.key_values);
        labels.chain(self.schedules.iter().map(|schedule| &schedule.item.key_values))
    }
}

/// A change of one app that is checked, but not stored yet.
pub(super) struct Prepared {
    pub(super) app: App,
    upkeep: Upkeep,
    pub(super) declared: Declared,
}

impl Prepared {
    pub(super) fn store(self, apps: &mut Apps, cx: &mut Context) -> Reply {
        cx.next_revision();
        apps.store(self.app);
        apps.change_upkeep(|upkeep| *upkeep = Upkeep { due_ms: upkeep.due_ms, ..self.upkeep });
        apps.plan_at(cx.now_ms, cx);
        Ok(crate::Outcome::App(Outcome::Declared(Box::new(self.declared))))
    }
}

impl Apps {
    /// Those of the queues of an app that are isolated.
    pub(super) fn isolated_queues(app: &App, world: World<'_>) -> Vec<Box<str>> {
        if !world.queues.has_isolated() {
            return Vec::new();
        }
        let queues: BTreeSet<_> = app.queues().collect();
        queues.into_iter().filter(|queue| world.queues.is_isolated(queue)).cloned().collect()
    }

    fn prepare(&self, app: App, upkeep: Upkeep, version: &str, world: World<'_>) -> Prepared {
        let declared = self.plan_with(&app, &upkeep, world).declared(&app, version, Self::isolated_queues(&app, world));
        Prepared { app, upkeep, declared }
    }

    /// Planning takes time by the size of all declarations.
    fn check_total(&self, app: &App) -> Result<(), Error> {
        let apps = self.all().filter(|other| other.number != app.number).chain([app]);
        let total: usize = apps.filter_map(|app| app.in_force().next()).map(|(_, it)| it.size()).sum();
        let most = limits::DECLARED_IN_SPACE;
        if total > most {
            let why = format!(
                "all apps would declare {total} queues, tasks, limits and schedules, and a space has at most {most}"
            );
            return Err(Error::invalid("declaration", why));
        }
        if app.versions.iter().filter(|version| version.declaration.is_some()).count() > limits::LIVE_VERSIONS {
            let why = format!("the app has {} versions with workers; stop those of an old one", limits::LIVE_VERSIONS);
            return Err(Error::invalid("version", why));
        }
        Ok(())
    }
}

impl ApplyDeclaration {
    /// A worker without rights may run a version that was authorized before, or one that needs no new queue and no other limit.
    pub(super) fn prepare(
        &self,
        apps: &Apps,
        by_worker: bool,
        world: World<'_>,
        (revision, now_ms): (u64, u64),
    ) -> Result<Prepared, Error> {
        let Self { declaration, rights, only_queue } = self;
        declaration.check(world.key)?;
        let before = apps.app_for(declaration, revision + 1)?;
        let is_known = before.versions.iter().any(|it| it.is_authorized && it.digest == declaration.digest);
        let is_authorized = match rights {
            Rights::All => true,
            Rights::Declared if covers(declaration, &before) => true,
            Rights::Declared | Rights::None | Rights::Waived => by_worker && is_known,
        };
        let mut upkeep = Upkeep { only_queue: only_queue.clone(), ..apps.upkeep() };
        upkeep.unchecked_queues.extend(declaration.schedules.iter().map(|schedule| schedule.queue.clone()));
        let mut app = before.clone();
        app.add(declaration, true, by_worker, now_ms);
        apps.check_total(&app)?;
        let prepared = apps.prepare(app, upkeep, &declaration.version, world);
        if is_authorized {
            return Ok(prepared);
        }
        if !by_worker {
            return Err(Error::Unauthorized(format!("this changes the app {}", before.name).into()));
        }
        let mut changes = prepared.declared.changes.iter();
        let needed = changes.find(|it| {
            matches!((it.kind, it.action), (Kind::Queue | Kind::Rule, Action::Create) | (Kind::Rule, Action::Update))
        });
        if let Some(change) = needed.filter(|_| *rights != Rights::Waived) {
            let (action, kind) = (change.action.as_str(), change.kind.as_str());
            return Err(Error::Unauthorized(format!("the worker must {action} the {kind} {}", change.name).into()));
        }
        // It must not rename the app either.
        let mut app = apps.apps.by_key(&before.number).cloned().unwrap_or(before);
        app.add(declaration, false, true, now_ms);
        let mut prepared =
            apps.prepare(app, Upkeep { only_queue: only_queue.clone(), ..apps.upkeep() }, &declaration.version, world);
        prepared.declared.problems.push(unauthorized(&prepared.app, &declaration.version));
        Ok(prepared)
    }

    pub(super) fn apply(&self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        self.prepare(apps, false, world, (cx.revision, cx.now_ms))?.store(apps, cx)
    }
}

pub(super) fn unauthorized(app: &App, version: &str) -> crate::types::app::DeclarationProblem {
    let detail = format!(
        "the declaration of version {version} of the app {} is not in force, because its workers lack queues.manage or \
         limits.manage, or were told not to apply it; apply it with a token that has both",
        app.name
    );
    problem(&[&app.name], Problem::Unauthorized, detail)
}

/// Whether a caller who may manage what it declares may also manage what this would replace.
fn covers(declaration: &AppDeclaration, app: &App) -> bool {
    let queues: BTreeSet<_> = declaration.queue_names().collect();
    let has_shared = |it: &AppDeclaration| it.tasks.iter().flat_map(|it| &it.limits).any(|limit| limit.name.is_some());
    app.in_force().all(|(_, old)| {
        old.queue_names().all(|queue| queues.contains(queue))
            && old.rules.iter().all(|old| declaration.rules.iter().any(|new| new.key_values == old.key_values))
            && (old.limit_count() == 0 || declaration.limit_count() > 0)
            && (!has_shared(old) || has_shared(declaration))
    })
}

fn newest_version(app: &App) -> Box<str> {
    app.in_force().next().map(|(version, _)| version.name.clone()).unwrap_or_default()
}

impl ResetApp {
    pub(super) fn apply(self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        let (app, mut upkeep) = (apps.named(&self.app)?.clone(), apps.upkeep());
        let queues = || app.in_force().flat_map(|(_, declaration)| declaration.queue_names());
        if let Some(queue) = self.queue.as_ref().filter(|queue| !queues().any(|name| name == *queue)) {
            return Err(Error::invalid("queue", format!("the app declares nothing of the queue {queue:?}")).into());
        }
        let is_elsewhere = self.only_queue.is_some() || !Apps::isolated_queues(&app, world).is_empty();
        if let Some(rule) = self.rule.as_ref().filter(|rule| !is_elsewhere && world.limiter.rule_named(rule).is_none())
        {
            return Err(
                Error::invalid("rule", format!("there is no rule {rule:?}; `willow rule list` has the names")).into()
            );
        }
        let owner = self.rule.as_ref().and_then(|rule| world.limiter.rule_named(rule)?.owner);
        if let Some(other) = owner.filter(|it| it.app != app.name && Some(&it.app) != app.former_name.as_ref()) {
            return Err(Error::invalid("rule", format!("it belongs to the app {}; reset that one", other.app)).into());
        }
        upkeep.unchecked_queues.extend(queues().cloned());
        let reset = Reset { app: self.app, rule: self.rule, queue: self.queue };
        upkeep.resets.retain(|other| *other != reset);
        upkeep.resets.push(reset);
        let version = newest_version(&app);
        apps.prepare(app, upkeep, &version, world).store(apps, cx)
    }
}

impl DeleteApp {
    pub(super) fn apply(&self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        let app = apps.named(&self.app)?;
        if app.workers() > 0 {
            let why = format!("its workers ({} alive) would declare it again; stop them first", app.workers());
            return Err(Error::invalid("app", why).into());
        }
        let empty = App { versions: Vec::new(), lineages: Arc::default(), ..app.clone() };
        let mut prepared = apps.prepare(empty, apps.upkeep(), &newest_version(app), world);
        prepared.declared.isolated = Apps::isolated_queues(app, world);
        prepared.store(apps, cx)
    }
}
