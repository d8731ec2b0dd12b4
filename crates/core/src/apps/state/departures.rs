//! Ends the registrations of workers, and lets the versions in force follow.

use super::{App, Apps, Worker};
use crate::{Context, Feature, table::Slot};

impl Apps {
    /// Its lease has ended. If the server was down or cut off, those of all workers end, in any order, and that is no rollback.
    pub(crate) fn expire_worker(&mut self, slot: Slot<Worker>, cx: &mut Context) {
        // Workers renew four times in a lease, so the leases of an outage end within a quarter of one.
        let margin_ms = self.workers.get(slot).map_or(0, |it| it.expires_ms.saturating_sub(it.seen_ms) / 3);
        self.remove_worker(slot, Some(cx.clock_ms + margin_ms), cx);
    }

    /// Its timer has fired, or was cleared. With `outlives_ms`, the versions change only if another worker has a lease beyond that.
    pub(in crate::apps) fn remove_worker(&mut self, slot: Slot<Worker>, outlives_ms: Option<u64>, cx: &mut Context) {
        let Some(worker) = self.workers.remove(slot) else { return };
        let is_guest = self.profile(worker.profile).is_some_and(|it| it.is_guest);
        self.release_profile(worker.profile);
        let Some(app) = self.apps.slot(&worker.app).and_then(|slot| self.apps.get_mut(slot)) else { return };
        let Some(version) = app.versions.iter_mut().find(|version| version.is(&worker.version)) else { return };
        version.workers -= 1;
        version.guests -= u32::from(is_guest);
        if version.workers > 0 && (is_guest || version.workers > version.guests) {
            return;
        }
        if cx.has(Feature::WorkerPools) {
            let own = (!is_guest && version.is_authorized).then_some(worker.app);
            cx.work.spend(self.workers.len());
            let last_ms = self.workers.iter().filter(|(_, it)| it.app == worker.app).map(|(_, it)| it.expires_ms).max();
            let is_outage = last_ms.zip(outlives_ms).is_some_and(|(last_ms, outlives_ms)| last_ms <= outlives_ms);
            own.into_iter().for_each(|_| app.end_applied_pools(&worker.version.0));
            if is_outage {
                app.forget_versions()
            } else {
                app.update_versions_and_pools()
            }
            self.change_upkeep(|upkeep| upkeep.restrict_repairs(own));
        } else {
            app.update_versions();
        }
        self.plan_at(cx.now_ms, cx);
    }

    /// A worker has renewed its lease. So the versions whose workers seemed to be in an outage have really stopped.
    pub(in crate::apps) fn note_survivor(&mut self, slot: Slot<Worker>, cx: &mut Context) {
        let worker = self.worker(slot);
        let is_live = |app: &App| app.versions.iter().any(|it| it.is(&worker.version) && it.is_live());
        let is_undecided = |app: &App| app.versions.iter().any(|it| it.is_in_force && !it.is_idle && !it.is_live());
        let undecided = self.apps.by_key(&worker.app).filter(|app| is_undecided(app) && is_live(app));
        let Some(app) = undecided.and_then(|app| self.apps.slot(&app.number)).and_then(|it| self.apps.get_mut(it))
        else {
            return;
        };
        app.update_versions_and_pools();
        self.change_upkeep(|upkeep| upkeep.restrict_repairs(None));
        self.plan_at(cx.now_ms, cx);
    }
}
