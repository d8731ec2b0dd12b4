//! Applies a declaration, resets an app, or deletes it. The space then executes the plan.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    admission::{Prepared, Submission, unauthorized},
    authority::Rights,
    declaration::AppDeclaration,
    plan::World,
    state::{App, Apps, Reset, Upkeep},
};
use crate::{Context, Feature, Reply, limits, types::app::Error};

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
        if world.version.has(Feature::DeclarationGrants) {
            let submission = Submission { declaration, rights, only_queue: only_queue.as_deref(), by_worker };
            return submission.admit(apps, &before, world);
        }
        let rights = &rights.without_grants(declaration);
        let is_known = before.versions.iter().any(|it| it.is_authorized && it.digest == declaration.digest);
        let is_authorized = match rights {
            Rights::All => true,
            Rights::Declared if covers(declaration, &before) => true,
            Rights::Declared | Rights::None | Rights::Waived | Rights::Limited(_) => by_worker && is_known,
        };
        let mut upkeep = Upkeep { only_queue: only_queue.clone(), ..apps.upkeep() };
        upkeep.unchecked_queues.extend(declaration.schedules.iter().map(|schedule| schedule.queue.clone()));
        let mut app = before.clone();
        app.add(declaration, true, by_worker, now_ms);
        apps.check_total(&app, limits::LIVE_VERSIONS)?;
        let prepared = apps.prepare(app, upkeep, &declaration.version, world);
        if is_authorized {
            return Ok(prepared);
        }
        if !by_worker {
            return Err(Error::Unauthorized(format!("this changes the app {}", before.name).into()));
        }
        if *rights != Rights::Waived {
            prepared.check_needs_nothing()?;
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
        let authorized = app.versions.iter().filter(|it| it.is_authorized).map(|it| it.workers - it.guests);
        let workers = if cx.has(Feature::DeclarationGrants) { authorized.sum() } else { app.workers() };
        if workers > 0 {
            let why = format!("its workers ({workers} alive) would declare it again; stop them first");
            return Err(Error::invalid("app", why).into());
        }
        let empty = App { versions: Vec::new(), lineages: Arc::default(), summary: Default::default(), ..app.clone() };
        let mut prepared = apps.prepare(empty, apps.upkeep(), &newest_version(app), world);
        prepared.declared.isolated = Apps::isolated_queues(app, world);
        if app.workers() > 0 {
            cx.work.spend(apps.workers.len());
            apps.keep_workers(|app| app != prepared.app.number, cx);
        }
        prepared.store(apps, cx)
    }
}
