//! Lets a pool without workers follow the rollback of its release, and the next attempt to deploy it.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    App, Version,
    kinship::{Tasks, share_task},
};

impl App {
    fn has_live_release(&self, of: &Version) -> bool {
        self.versions.iter().any(|it| it.is_live() && it.name == of.name)
    }

    fn newest_live_in_pool(&self, of: &Version) -> Option<usize> {
        self.versions.iter().rposition(|it| it.is_live() && it.pool == of.pool)
    }

    /// Whether its release has no workers, and a pool that has had it runs an older one.
    fn is_rolled_back(&self, version: &Version) -> bool {
        let mut release = self.versions.iter().enumerate().filter(|(_, it)| it.name == version.name);
        !self.has_live_release(version)
            && release.any(|(at, it)| self.newest_live_in_pool(it).is_some_and(|live| live < at))
    }

    /// A release has had workers. So its named pools that were only applied no longer stand for workers that have yet to come.
    pub(super) fn end_applied_pools(&mut self, label: &str) {
        let running: BTreeSet<_> = self.versions.iter().filter(|it| it.workers > 0).map(|it| it.pool).collect();
        let of_release = self.versions.iter_mut().filter(|it| *it.name == *label && it.pool_name.is_some());
        of_release.filter(|it| it.has_tasks() && !running.contains(&it.pool)).for_each(|it| it.is_applied = false);
    }

    /// Whether a named pool is of a release that was rolled back to one from before the pools had names.
    pub(super) fn has_lost_its_name(&self, version: &Version, tasks: &[Tasks<'_>]) -> bool {
        let first_named = self.versions.iter().position(|it| it.pool_name.is_some()).unwrap_or(0);
        let all = || self.versions.iter().zip(tasks);
        let is_replaced = |named| all().take(first_named).any(|(it, own)| it.is_live() && share_task(own, named));
        version.pool_name.is_some()
            && !self.has_live_release(version)
            && all().any(|(it, tasks)| it.name == version.name && it.pool_name.is_some() && is_replaced(tasks))
    }

    pub(super) fn follow_live_releases(&mut self) {
        let stopped = self.versions.iter().filter(|it| self.newest_live_in_pool(it).is_none());
        for pool in stopped.filter_map(|it| it.pool).collect::<BTreeSet<_>>() {
            let of_pool = || (0..self.versions.len()).filter(|at| self.versions[*at].pool == Some(pool));
            let current = of_pool().rfind(|at| self.versions[*at].is_in_force);
            let is_rolled_back = current.is_some_and(|at| self.is_rolled_back(&self.versions[at]));
            let next = of_pool().find(|at| self.versions[*at].standby.is_some());
            let next =
                next.filter(|at| self.has_live_release(&self.versions[*at]) && (is_rolled_back || Some(*at) > current));
            let came_with_release = current == of_pool().next();
            if let Some(at) = next
                && let Some(declaration) = self.versions[at].standby.take()
            {
                self.lineages = Arc::new(self.lineages_with(&declaration));
                let version = &mut self.versions[at];
                (version.declaration, version.is_in_force) = (Some(declaration), true);
            }
            if let Some(at) = current.filter(|_| next.is_some() || is_rolled_back && came_with_release) {
                self.put_on_standby(at);
            }
        }
    }

    /// Takes a version out of force. An app with one pool needs no standby, because the workers of a rollback bring their declaration.
    pub(super) fn put_on_standby(&mut self, at: usize) {
        let pool = self.versions[at].pool;
        let has_pools = self.versions.iter().any(|it| it.pool.is_some() && it.pool != pool);
        self.versions.iter_mut().filter(|it| it.pool == pool).for_each(|it| it.standby = None);
        let version = &mut self.versions[at];
        (version.is_in_force, version.standby) = (false, version.declaration.clone().filter(|_| has_pools));
    }
}
