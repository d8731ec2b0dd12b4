//! Which versions of an app are in force, since [`crate::Feature::WorkerPools`].
//!
//! Workers that import different modules send different declarations. These *pools* add up, and one stays in force without workers.
//! A pool with a name is replaced only by a declaration with that name. For the others, see [`super::kinship`].

use std::{collections::BTreeSet, sync::Arc};

use willow_model::bugs::{self, Bug};

use super::{App, Version};
use crate::{
    apps::{
        declaration::{AppDeclaration, DeclaredSchedule},
        renamed_limits,
    },
    queue::task_of,
};

/// See [`crate::apps::admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::apps) enum Sender {
    Manager,
    Worker,
    Guest,
}

impl Version {
    pub(super) fn is_live(&self) -> bool {
        self.is_authorized && (self.workers > self.guests || self.is_applied)
    }

    /// Whether the `others` also declare its rules, its schedules and its queues with settings.
    fn is_part_of(&self, others: &[&Self]) -> bool {
        let Some(own) = &self.declaration else { return true };
        let others = || others.iter().flat_map(|it| &it.declaration);
        let rules: BTreeSet<_> = others().flat_map(|it| &it.rules).map(|it| &it.name).collect();
        let queues: BTreeSet<_> = others().flat_map(|it| it.queue_names()).collect();
        let schedules: BTreeSet<_> =
            others().flat_map(|it| &it.schedules).map(|it| (&it.queue, it.item.key_values.as_bytes())).collect();
        // Whoever has taken over a task decides on its schedules.
        let tasks: BTreeSet<_> = own.tasks.iter().map(|it| &*it.name.task).collect();
        let has_schedule = |it: &DeclaredSchedule| {
            let keys = &it.item.key_values;
            task_of(keys).is_some_and(|task| tasks.contains(task)) || schedules.contains(&(&it.queue, keys.as_bytes()))
        };
        own.rules.iter().all(|it| rules.contains(&it.name))
            && (self.has_tasks() || own.queues.iter().all(|it| queues.contains(&it.name)))
            && own.schedules.iter().all(has_schedule)
    }
}

impl App {
    pub(in crate::apps) fn stored_versions(&self) -> usize {
        self.versions.iter().filter(|version| version.declaration.is_some()).count()
    }

    pub(in crate::apps) fn has_in_force(&self, digest: u128) -> bool {
        self.in_force().any(|(version, _)| version.digest == digest)
    }

    /// Adds a version, or one more worker to it. Only a manager makes a declaration the newest.
    pub(in crate::apps) fn add_version(
        &mut self,
        declaration: &Arc<AppDeclaration>,
        sender: Sender,
        by_worker: bool,
        now_ms: u64,
    ) {
        let before: Vec<_> =
            self.versions.iter().filter(|it| it.is_in_force).flat_map(|it| it.declaration.clone()).collect();
        let key = (declaration.version.clone(), declaration.digest);
        let known = self.versions.iter().position(|version| version.is(&key));
        let mut version = known.map_or_else(|| Version::new(&key, now_ms), |at| self.versions.remove(at));
        version.pool_name.clone_from(&declaration.pool);
        let twin = self.versions.iter().rposition(|it| it.is_authorized && it.digest == key.1);
        let keeps_place = by_worker && version.is_authorized && !bugs::is_on(Bug::LastStartDecides);
        let is_introduced = sender == Sender::Manager && !keeps_place;
        let at = known.filter(|_| version.is_authorized).or_else(|| Some(twin? + 1)).filter(|_| !is_introduced);
        let at = at.unwrap_or(self.versions.len());
        version.is_authorized |= is_introduced || sender == Sender::Worker && twin.is_some();
        let counts = version.is_authorized && sender != Sender::Guest;
        if is_introduced || counts && !version.is_in_force {
            let mut lineages = self.lineages_with(declaration);
            renamed_limits::note(&mut lineages, &before, &declaration.tasks);
            self.lineages = Arc::new(lineages);
            // So far, it may have had only the part of a guest.
            version.declaration = None;
        }
        version.workers += u32::from(by_worker);
        version.guests += u32::from(sender == Sender::Guest);
        version.declaration.get_or_insert_with(|| Arc::clone(declaration));
        if counts {
            version.is_applied = version.workers == version.guests;
            self.versions.iter_mut().filter(|it| it.digest == key.1).for_each(|it| it.is_applied = false);
        }
        self.versions.insert(at, version);
        if is_introduced {
            self.introduce_last(declaration, by_worker, now_ms);
        }
        self.update_versions_and_pools();
    }

    /// Applying replaces the versions without workers that have the same pool name, or likewise none. Other pools with its label stay.
    fn introduce_last(&mut self, declaration: &Arc<AppDeclaration>, by_worker: bool, now_ms: u64) {
        self.assign_pools();
        let Some((new, others)) = self.versions.split_last_mut() else { return };
        new.introduced_ms = now_ms;
        for other in others {
            if other.digest == new.digest && !other.is_authorized {
                // Workers that could not declare it themselves run it under another label.
                (other.is_authorized, other.declaration) = (true, Some(Arc::clone(declaration)));
            }
            if other.pool_name != new.pool_name {
                // The pools may be about to get names. The old declaration then stays only until they have taken over all of it.
                other.is_applied &= other.pool_name.is_some();
                continue;
            }
            let stays = if by_worker {
                other.name == new.name || !other.is_applied || other.pool != new.pool && !other.is_unlabelled()
            } else {
                other.name == new.name && other.pool != new.pool && other.has_tasks() && new.has_tasks()
            };
            other.is_applied &= stays && !by_worker;
            // The earlier version of a named pool goes on standby, for a rollback.
            if new.pool_name.is_none() {
                other.is_in_force &= stays || other.workers > 0;
                other.standby.take_if(|_| !by_worker);
            }
        }
    }

    /// Adds the newest version in force of each other pool to the `chosen` ones, unless it has no name and they have taken it over.
    fn add_pools(&self, chosen: &mut Vec<usize>) {
        let tasks = self.tasks_of_versions();
        for (at, version) in self.versions.iter().enumerate().rev().filter(|(_, it)| it.is_in_force) {
            let others = || chosen.iter().map(|at| &self.versions[*at]);
            let is_covered = |task| chosen.iter().any(|at| tasks[*at].contains_key(task));
            let is_merged = version.pool_name.is_none()
                && tasks[at].keys().all(is_covered)
                && others().all(|it| it.name != version.name || it.pool_name.is_some())
                && (others().any(|it| it.pool_name.is_none()) || version.is_part_of(&Vec::from_iter(others())));
            let has_left = is_merged || self.has_lost_its_name(version, &tasks);
            if others().all(|it| it.pool != version.pool) && !has_left && !bugs::is_on(Bug::StoppedPoolDropped) {
                chosen.push(at);
            }
        }
    }

    /// The positions of the newest version in force, and of the other pools beside it.
    pub(super) fn current_pools(&self) -> Vec<usize> {
        let mut current = Vec::from_iter(self.versions.iter().rposition(|version| version.is_in_force));
        self.add_pools(&mut current);
        current
    }

    /// An empty declaration only removes its pool, so it leaves with the last other version of that pool.
    fn end_empty_pools(&mut self) {
        let is_empty = |it: &Version| it.is_applied && it.declaration.as_ref().is_some_and(|it| it.size() == 0);
        while let Some(name) =
            self.versions.iter().filter(|it| is_empty(it)).map(|it| it.pool_name.clone()).find(|name| {
                self.versions.iter().all(|it| it.pool_name != *name || it.workers == 0)
                    && self.versions.iter().any(|it| it.pool_name != *name && (it.is_in_force || it.is_live()))
            })
        {
            self.versions.retain(|it| it.pool_name != name);
        }
    }

    /// Without a live version, those in force stay. So limits and schedules outlast an outage of all workers.
    pub(in crate::apps) fn update_versions_and_pools(&mut self) {
        self.assign_pools();
        self.end_empty_pools();
        let mut kept: Vec<_> = (0..self.versions.len()).filter(|at| self.versions[*at].is_live()).collect();
        if let Some(newest) = kept.last().copied() {
            self.follow_live_releases();
            self.add_pools(&mut kept);
            for at in 0..self.versions.len() {
                let has_own_rollback =
                    kept.iter().any(|old| *old < at && self.versions[*old].pool == self.versions[at].pool);
                let version = &mut self.versions[at];
                version.is_idle = !version.is_live();
                if kept.contains(&at) || version.is_in_force && version.guests > 0 && at < newest {
                    (version.is_in_force, version.standby) = (true, None);
                } else if std::mem::take(&mut version.is_in_force) && !has_own_rollback {
                    self.put_on_standby(at);
                }
            }
        }
        self.forget_versions();
    }
}
