//! Registrations since [`crate::Feature::WorkerPools`]. One more worker of a running version needs no plan.

use willow_model::Id;

use super::{NO_WORKER, RegisterWorker};
use crate::{
    Context, Reply,
    access::Reach,
    apps::{
        admission::{Submission, unauthorized},
        declaration::TaskName,
        plan::World,
        state::{App, Apps, Profile, Worker},
    },
    context::timer::Timer,
    limits,
    table::Slot,
    types::app::{Declared, Error, Outcome, VersionKey},
};

/// The home does not see an operator delete a schedule in a partition. So a worker that starts plans again after this time, in ms.
const SCHEDULES_TRUSTED_MS: u64 = 10_000;

impl RegisterWorker {
    pub(super) fn register_by_profile(self, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        if let Some(slot) = apps.own_worker(self.worker, cx)? {
            return self.renew(slot, apps, world, cx);
        }
        let Some((declaration, rights)) = &self.declaration else {
            let profile = apps.profile(self.profile).filter(|it| it.identity == cx.identity);
            let known = profile.and_then(|it| reply_without_plan(apps, apps.apps.by_key(&it.app)?, it, world));
            let Some((id, declared)) = self.profile.zip(known) else { return NO_WORKER };
            apps.check_worker_count()?;
            apps.use_profile(id, None);
            return self.add_to_version(id, declared, apps, cx);
        };
        apps.check_worker_count()?;
        let submission = Submission { declaration, rights, only_queue: self.only_queue.as_deref(), by_worker: true };
        let app = apps.app_for(declaration, cx.revision + 1)?;
        let profile = self.profile(
            app.number,
            (declaration.version.clone(), declaration.digest),
            rights.authority().map(|it| &it.takes),
            cx,
        );
        let version = app.versions.iter().find(|it| it.is(&profile.version) && it.declaration.is_some());
        let is_running = version.is_some_and(|it| it.is_authorized && it.workers > it.guests);
        let stored = apps.apps.by_key(&app.number).filter(|it| (&it.name, it.is_named) == (&app.name, app.is_named));
        let stored = stored.filter(|app| is_running && submission.is_trusted(app));
        if let Some(declared) = stored.and_then(|app| reply_without_plan(apps, app, &profile, world)) {
            let id = self.join(profile, 0, apps, cx)?;
            return self.add_to_version(id, declared, apps, cx);
        }
        declaration.check(world.key)?;
        let mut prepared = submission.admit(apps, &app, world)?;
        let new_bytes = if version.is_some() { 0 } else { declaration.source.len() as u64 };
        let id = self.join(Profile { is_guest: prepared.is_guest, ..profile }, new_bytes, apps, cx)?;
        self.insert(id, apps, cx);
        prepared.declared.is_pending = apps.due_ms().is_some();
        prepared.store(apps, cx)
    }

    fn profile(&self, app: u64, version: VersionKey, takes: Option<&Reach>, cx: &Context) -> Profile {
        let tasks = self.tasks.iter().map(|(name, _)| name.clone()).collect();
        let takes = takes.filter(|it| !self.tasks.iter().all(|(name, _)| it.has_whole(&name.queue))).cloned();
        Profile { app, version, identity: cx.identity, is_guest: false, tasks, takes }
    }

    /// Only tasks with running jobs are stored for each worker.
    fn running(&self) -> Vec<(TaskName, u32)> {
        let mut running: Vec<_> = self.tasks.iter().filter(|(_, jobs)| *jobs > 0).collect();
        let rest = running.split_off(running.len().min(limits::RUNNING_TASKS));
        let rest = rest.into_iter().map(|(_, jobs)| *jobs).reduce(u32::saturating_add);
        let unnamed = rest.map(|jobs| (TaskName { queue: "".into(), task: "".into() }, jobs));
        running.into_iter().cloned().chain(unnamed).collect()
    }

    fn join(&self, profile: Profile, new_bytes: u64, apps: &mut Apps, cx: &mut Context) -> Result<Id, Error> {
        let id = apps.id_for(&profile, self.profile);
        let new_bytes = new_bytes + if apps.profile(Some(id)).is_some() { 0 } else { profile.bytes() };
        if new_bytes > 0 && !self.may_grow {
            cx.work.spend(apps.profiles.len());
            if apps.registered_bytes() + new_bytes > limits::REGISTRATION_RESERVE_BYTES {
                return Err(Error::ReserveUsed);
            }
        }
        apps.use_profile(id, Some(profile));
        Ok(id)
    }

    fn insert(&self, id: Id, apps: &mut Apps, cx: &mut Context) -> Slot<Worker> {
        let profile = apps.profile(Some(id)).expect("it uses the profile");
        let worker = Worker {
            id: self.worker,
            name: self.name.clone(),
            app: profile.app,
            version: profile.version.clone(),
            tasks: self.running(),
            slots: self.slots,
            registered_ms: cx.now_ms,
            seen_ms: cx.now_ms,
            expires_ms: cx.after(self.lease_ms),
            identity: cx.identity,
            profile: Some(id),
        };
        cx.timers.set(worker.expires_ms, Timer::Worker(apps.workers.vacant().tag()));
        apps.workers.insert(worker)
    }

    /// Its version has a worker like it already, so nothing else changes.
    fn add_to_version(&self, id: Id, declared: Declared, apps: &mut Apps, cx: &mut Context) -> Reply {
        let slot = self.insert(id, apps, cx);
        let (app, key) = (apps.worker(slot).app, apps.worker(slot).version.clone());
        let is_guest = apps.profile(Some(id)).is_some_and(|it| it.is_guest);
        let app = apps.apps.slot(&app).and_then(|slot| apps.apps.get_mut(slot));
        if let Some(version) = app.and_then(|app| app.versions.iter_mut().find(|it| it.is(&key))) {
            version.workers += 1;
            version.guests += u32::from(is_guest);
        }
        Ok(crate::Outcome::App(Outcome::Declared(Box::new(declared))))
    }

    fn renew(self, slot: Slot<Worker>, apps: &mut Apps, world: World<'_>, cx: &mut Context) -> Reply {
        let worker = apps.worker(slot);
        let (mut id, is_short) = (worker.profile, self.profile.is_some() && self.declaration.is_none());
        if is_short && id != self.profile {
            return NO_WORKER;
        }
        let has_same_tasks = || apps.tasks_of(worker).eq(self.tasks.iter().map(|(name, _)| name));
        if !is_short && (self.profile.is_some() || id.is_none() || !has_same_tasks()) {
            let old = apps.profile(id);
            let new = self.profile(worker.app, worker.version.clone(), old.and_then(|it| it.takes.as_ref()), cx);
            let new = self.join(Profile { is_guest: old.is_some_and(|it| it.is_guest), ..new }, 0, apps, cx)?;
            apps.release_profile(id.replace(new));
        }
        let worker = apps.workers.get_mut(slot).expect("its slot was just found");
        let expires_ms = cx.after(self.lease_ms);
        cx.timers.reset(Timer::Worker(slot.tag()), Some(worker.expires_ms), Some(expires_ms));
        (worker.tasks, worker.profile, worker.seen_ms, worker.expires_ms) = (self.running(), id, cx.now_ms, expires_ms);
        (worker.name, worker.slots) = (self.name, self.slots);
        apps.note_survivor(slot, cx);
        apps.reply_for(apps.worker(slot), world, cx)
    }
}

/// `None` if an operator may have changed something since the last plan.
fn reply_without_plan(apps: &Apps, app: &App, profile: &Profile, world: World<'_>) -> Option<Declared> {
    let (planned_ms, problems) = apps.last_plan()?;
    let has_unseen_schedules = world.key.is_some() && app.in_force().any(|(_, it)| !it.schedules.is_empty());
    if has_unseen_schedules && planned_ms + SCHEDULES_TRUSTED_MS <= world.now_ms {
        return None;
    }
    let (version, digest) = profile.version.clone();
    let problems = problems.iter().filter(|it| !profile.is_guest && it.apps.contains(&app.name)).cloned();
    let problems = problems.chain((!app.has_in_force(digest)).then(|| unauthorized(app, &version))).collect();
    let (isolated, is_pending) = (Apps::isolated_queues(app, world), apps.due_ms().is_some());
    Some(Declared { app: app.name.clone(), version, problems, isolated, is_pending, ..Declared::default() })
}
