//! Decides whether a new declaration is the next state of a pool, or another pool. If it does not name its pool, its tasks must tell.

use std::collections::{BTreeMap, BTreeSet};

use super::{App, Version};
use crate::apps::{
    declaration::{AppDeclaration, DeclaredTask},
    lineage::{self, Lineage},
};

/// The tasks of a version, by the positions of their lineages.
pub(super) type Tasks<'a> = BTreeMap<usize, &'a DeclaredTask>;

impl Version {
    /// Without a label, a version is named after its digest.
    pub(in crate::apps) fn is_unlabelled(&self) -> bool {
        is_digest(&self.name, self.digest)
    }

    pub(super) fn has_tasks(&self) -> bool {
        self.declaration.as_ref().is_some_and(|it| !it.tasks.is_empty())
    }
}

fn is_digest(label: &str, digest: u128) -> bool {
    *label == format!("{:032x}", digest.swap_bytes())[..12]
}

/// The numbers of the tasks that both have, only the first, and only the second.
fn overlap(one: &Tasks<'_>, other: &Tasks<'_>) -> [usize; 3] {
    let shared = one.keys().filter(|task| other.contains_key(task)).count();
    [shared, one.len() - shared, other.len() - shared]
}

/// Whether both declarations use this task as a failure handler. Every pool imports those that it needs.
fn is_handler(at: usize, both: [&Tasks<'_>; 2]) -> bool {
    both.into_iter().all(|tasks| {
        let mut handlers = tasks.values().filter_map(|it| it.settings.on_failure.as_ref()?.task.as_ref());
        tasks.get(&at).is_some_and(|task| handlers.any(|name| *name == task.name.task))
    })
}

pub(super) fn share_task(one: &Tasks<'_>, other: &Tasks<'_>) -> bool {
    one.keys().any(|task| other.contains_key(task) && !is_handler(*task, [one, other]))
}

/// Whether two declarations are pools of one release. These have different tasks, and agree on those that they share.
fn are_siblings((new, own): (&Version, &Tasks<'_>), (old, other): (&Version, &Tasks<'_>)) -> bool {
    let [shared, added, removed] = overlap(own, other);
    let may_be_edit = if new.name == old.name { new.is_applied } else { new.is_unlabelled() && old.is_unlabelled() };
    let differs = if may_be_edit {
        added.min(removed) > 0 && added.max(removed) >= shared
    } else {
        new.name == old.name && added + removed > 0
    };
    differs && own.iter().all(|(at, task)| other.get(at).is_none_or(|it| it == task))
}

impl App {
    pub(super) fn tasks_of_versions(&self) -> Vec<Tasks<'_>> {
        let index = lineage::index(&self.lineages);
        let tasks = self.versions.iter().map(|version| version.declaration.iter().flat_map(|it| &it.tasks));
        tasks.map(|tasks| tasks.filter_map(|task| Some((*index.get(&task.name)?, task))).collect()).collect()
    }

    /// Whether a version is known to be one of several pools, because its pool has shared a label with another one.
    pub(in crate::apps) fn is_proven_pool(&self, version: &Version) -> bool {
        let (own, others): (Vec<_>, Vec<_>) =
            self.versions.iter().filter(|it| it.pool.is_some()).partition(|it| it.pool == version.pool);
        let tasks: BTreeSet<_> = version.declaration.iter().flat_map(|it| &it.tasks).map(|it| &it.name).collect();
        let is_part =
            |other: &Version| other.declaration.iter().any(|it| it.tasks.iter().all(|it| tasks.contains(&it.name)));
        // Under a label that never changes, a version with fewer tasks looks like a pool.
        others.iter().any(|other| own.iter().any(|own| other.name == own.name) && !is_part(other))
    }

    /// The lineages after a declaration has come into force.
    pub(super) fn lineages_with(&self, new: &AppDeclaration) -> Vec<Lineage> {
        let is_other_pool = |it: &Version| {
            let is_same_release = it.name == new.version || it.is_unlabelled() && is_digest(&new.version, new.digest);
            new.pool.is_some() && it.pool_name.is_some() && it.pool_name != new.pool && is_same_release
        };
        let mut pools = BTreeSet::new();
        let newest = self.in_force().filter(|(it, _)| pools.insert(&it.pool_name) && is_other_pool(it));
        let tasks = newest.flat_map(|(_, it)| &it.tasks).map(|task| &task.name).collect();
        lineage::with_version(&self.lineages, &new.tasks, self.is_named, Some(&tasks))
    }

    pub(super) fn assign_pools(&mut self) {
        while let Some(at) =
            self.versions.iter().position(|it| it.pool.is_none() && it.is_authorized && it.declaration.is_some())
        {
            let unused = || (0..).find(|pool| self.versions.iter().all(|it| it.pool != Some(*pool)));
            self.versions[at].pool = self.continued_pool(at).or_else(unused);
        }
    }

    /// The pool with its name, or else the most similar one without a name. A task that several pools have is no sign of one of them.
    fn continued_pool(&self, at: usize) -> Option<u32> {
        let new = &self.versions[at];
        if new.pool_name.is_some() {
            return self.versions.iter().filter(|it| it.pool_name == new.pool_name).find_map(|it| it.pool);
        }
        if let Some(pool) = self.versions.iter().filter(|it| it.digest == new.digest).find_map(|it| it.pool) {
            return Some(pool);
        }
        let tasks = self.tasks_of_versions();
        let own = &tasks[at];
        let is_known = |it: &Version| it.pool.is_some() && it.pool_name.is_none() && it.declaration.is_some();
        let known = || self.versions.iter().zip(&tasks).filter(|(it, _)| is_known(it));
        let siblings: BTreeSet<_> =
            known().filter(|old| are_siblings((new, own), *old)).map(|(it, _)| it.pool).collect();
        let mut pools_of = BTreeMap::<usize, BTreeSet<_>>::new();
        known().for_each(|(it, tasks)| {
            tasks.keys().for_each(|task| _ = pools_of.entry(*task).or_default().insert(it.pool))
        });
        // Another pool has had this release, and has gone on to the next.
        let is_late = self.versions.iter().any(|it| it.name == new.name && it.pool.is_some())
            && known().all(|(it, _)| it.name != new.name);
        let is_related = |(old, tasks): &(&Version, &Tasks<'_>)| {
            let typical = || tasks.keys().filter(|task| pools_of[task].len() == 1);
            let may_be_edit = new.is_applied || own.is_empty() || tasks.is_empty();
            known().all(|(it, _)| it.pool == old.pool) && !is_late && may_be_edit
                || typical().any(|task| own.contains_key(task) && !is_handler(*task, [own, tasks]))
                || tasks.keys().eq(own.keys())
                || typical().next().is_none() && overlap(own, tasks)[0] > 0
        };
        let similarity = |(_, tasks): &(&Version, &Tasks<'_>)| {
            let [shared, added, removed] = overlap(own, tasks);
            // A pool that keeps all its tasks stays itself, however many it takes over from another.
            let is_kept = removed == 0 && tasks.keys().any(|task| pools_of[task].len() == 1);
            (is_kept, (shared << 16) / (shared + added + removed).max(1))
        };
        known().filter(|(it, _)| !siblings.contains(&it.pool)).filter(is_related).max_by_key(similarity)?.0.pool
    }
}
