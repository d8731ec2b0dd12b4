//! Registers workers, renews their leases, and ends them.

mod by_profile;

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::{
    apply::ApplyDeclaration,
    authority::Rights,
    declaration::{AppDeclaration, TaskName},
    plan::World,
    state::{Apps, Worker},
};
use crate::{
    Context, Feature, Reply,
    context::timer::Timer,
    limits,
    table::Slot,
    types::app::{Declared, Error, Outcome, VersionKey},
};

/// Registers a worker, or renews its lease.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegisterWorker {
    /// Chosen by the worker.
    pub worker: Id,
    /// Its name as a consumer.
    pub name: Box<str>,
    /// How many jobs it can run at once.
    pub slots: u32,
    /// The tasks that it runs, each with the number of its running jobs.
    pub tasks: Vec<(TaskName, u32)>,
    /// The length of its lease, in ms.
    pub lease_ms: u64,
    /// Needed unless it is registered, and ignored if it is.
    pub declaration: Option<(std::sync::Arc<AppDeclaration>, Rights)>,
    /// See [`ApplyDeclaration::only_queue`].
    pub only_queue: Option<Box<str>>,
    /// For an isolated queue: [`Declared::order`] of its space. A first registration may have reached only the space, so the queue cannot
    /// tell by itself which version is the newest.
    #[serde(rename = "+22 order")]
    pub order: Vec<VersionKey>,
    /// Stands for its declaration, its tasks and its grants. Without the declaration, `tasks` has only those with running jobs.
    #[serde(rename = "+23 profile")]
    pub profile: Option<Id>,
    /// Whether it may store more than [`limits::REGISTRATION_RESERVE_BYTES`]. Then a full node refuses it.
    #[serde(rename = "+23 may_grow")]
    pub may_grow: bool,
}

declare! {
    RegisterWorker as it;
    since: Feature::Declarations.since(),
    cost: it.declaration.as_ref().map_or_else(|| ApplyCost::units(1 + it.tasks.len() / 16), |(it, _)| it.apply_cost()),
    new_keys: it.declaration.iter().flat_map(|(declaration, _)| declaration.new_keys()),
    // A full disk needs workers most.
    growth: if it.may_grow { Growth::Grows } else { Growth::Frees },
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: it.only_queue.as_deref().map(queue_id),
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

/// Ends the lease of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnregisterWorker {
    /// The worker.
    pub worker: Id,
    /// See [`ApplyDeclaration::only_queue`].
    pub only_queue: Option<Box<str>>,
}

declare! {
    UnregisterWorker as it;
    since: Feature::Declarations.since(),
    cost: ApplyCost { units: 1, reserved_rows: limits::COMMAND_ROWS },
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: it.only_queue.as_deref().map(queue_id),
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

const NO_WORKER: Reply = Ok(crate::Outcome::App(Outcome::NoWorker));

impl Apps {
    /// The ids of workers are listed, so only its own identity finds one.
    fn own_worker(&self, id: Id, cx: &Context) -> Result<Option<Slot<Worker>>, Error> {
        match self.workers.slot(&id) {
            Some(slot) if self.worker(slot).identity != cx.identity => {
                Err(Error::invalid("worker", "another identity has registered this id; choose a random one"))
            }
            slot => Ok(slot),
        }
    }

    fn check_worker_count(&self) -> Result<(), Error> {
        if self.workers.len() >= limits::WORKERS {
            return Err(Error::invalid("worker", format!("the space has {} workers", limits::WORKERS)));
        }
        Ok(())
    }

    fn reply_for(&self, worker: &Worker, world: World<'_>, cx: &mut Context) -> Reply {
        let Some(app) = self.apps.by_key(&worker.app) else { return NO_WORKER };
        if world.queues.has_isolated() && cx.has(Feature::AppUpkeep) {
            cx.work.spend(if cx.has(Feature::WorkerPools) { app.summary().queues.len() } else { app.queue_count() });
        }
        let (version, isolated) = (worker.version.0.clone(), Self::isolated_queues(app, world));
        let declared = Declared { app: app.name.clone(), version, isolated, ..Declared::default() };
        Ok(crate::Outcome::App(Outcome::Declared(Box::new(declared))))
    }
}

impl RegisterWorker {
    fn check(&self) -> Result<(), Error> {
        let (least_ms, most_ms) = limits::WORKER_LEASE_MS;
        if !(least_ms..=most_ms).contains(&self.lease_ms) {
            return Err(Error::invalid("lease_ms", format!("give {least_ms} to {most_ms}")));
        }
        if self.tasks.len() > 2 * limits::DECLARED_TASKS {
            return Err(Error::invalid("tasks", format!("give at most {}", 2 * limits::DECLARED_TASKS)));
        }
        let names = self.tasks.iter().flat_map(|(name, _)| [&name.queue, &name.task]);
        if names.chain([&self.name]).any(|name| name.len() > limits::LABEL_BYTES) {
            return Err(Error::invalid("name", format!("names have at most {} bytes", limits::LABEL_BYTES)));
        }
        Ok(())
    }

    pub(super) fn apply(mut self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        self.check()?;
        let (id, profile, order) = (self.worker, self.profile, std::mem::take(&mut self.order));
        let mut outcome = if cx.has(Feature::WorkerPools) {
            self.register_by_profile(apps, world, cx)
        } else {
            self.register(apps, world, cx)
        }?;
        if let crate::Outcome::App(Outcome::Declared(declared)) = &mut outcome
            && let Some(slot) = apps.workers.by_key(&id).and_then(|worker| apps.apps.slot(&worker.app))
            && let Some(app) = apps.apps.get_mut(slot)
        {
            declared.has_profile =
                profile.is_some() && apps.workers.by_key(&id).is_some_and(|it| it.profile == profile);
            if !declared.isolated.is_empty() && cx.has(Feature::AppUpkeep) {
                declared.order = app.in_force().map(|(version, _)| (version.name.clone(), version.digest)).collect();
                declared.order.reverse();
            }
            if app.order_versions(&order) {
                apps.plan_at(cx.now_ms, cx);
            }
        }
        Ok(outcome)
    }

    /// Before [`Feature::WorkerPools`].
    fn register(self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        let Self { worker: id, name, slots, tasks, lease_ms, declaration, only_queue, .. } = self;
        let (seen_ms, expires_ms) = (cx.now_ms, cx.after(lease_ms));
        if let Some(slot) = apps.own_worker(id, cx)? {
            let worker = apps.workers.get_mut(slot).expect("its slot was just found");
            cx.timers.reset(Timer::Worker(slot.tag()), Some(worker.expires_ms), Some(expires_ms));
            (worker.name, worker.slots, worker.tasks) = (name, slots, tasks);
            (worker.seen_ms, worker.expires_ms) = (seen_ms, expires_ms);
            return apps.reply_for(apps.worker(slot), world, cx);
        }
        let Some((declaration, rights)) = declaration else { return NO_WORKER };
        apps.check_worker_count()?;
        let version = (declaration.version.clone(), declaration.digest);
        let prepared = ApplyDeclaration { declaration, rights, only_queue }.prepare(
            apps,
            true,
            world,
            (cx.revision, cx.now_ms),
        )?;
        let (app, identity) = (prepared.app.number, cx.identity);
        let worker = Worker {
            id,
            name,
            app,
            version,
            tasks,
            slots,
            registered_ms: seen_ms,
            seen_ms,
            expires_ms,
            identity,
            profile: None,
        };
        let slot = apps.workers.insert(worker);
        cx.timers.set(expires_ms, Timer::Worker(slot.tag()));
        prepared.store(apps, cx)
    }
}

impl UnregisterWorker {
    pub(super) fn apply(&self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        let Some(slot) = apps.own_worker(self.worker, cx)? else { return NO_WORKER };
        let reply = apps.reply_for(apps.worker(slot), world, cx);
        cx.timers.reset(Timer::Worker(slot.tag()), Some(apps.worker(slot).expires_ms), None);
        apps.remove_worker(slot, None, cx);
        reply
    }
}
