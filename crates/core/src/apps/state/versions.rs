//! Which versions of an app are in force, since [`crate::Feature::WorkerPools`].
//!
//! Workers that import different modules send different declarations. These *pools* add up, and one stays in force without workers.

use std::{collections::BTreeSet, sync::Arc};

use willow_model::bugs::{self, Bug};

use super::{App, Version};
use crate::apps::{declaration::AppDeclaration, lineage};

/// See [`crate::apps::admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::apps) enum Sender {
    Manager,
    Worker,
    Guest,
}

/// Tasks, by the positions of their lineages.
type Tasks = BTreeSet<usize>;

impl Version {
    fn is_live(&self) -> bool {
        self.is_authorized && (self.workers > self.guests || self.is_applied)
    }

    /// Without a label, a version is named after its digest.
    fn is_unlabelled(&self) -> bool {
        *self.name == format!("{:032x}", self.digest.swap_bytes())[..12]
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
        let key = (declaration.version.clone(), declaration.digest);
        let known = self.versions.iter().position(|version| version.is(&key));
        let mut version = known.map_or_else(|| Version::new(&key, now_ms), |at| self.versions.remove(at));
        let twin = self.versions.iter().rposition(|it| it.is_authorized && it.digest == key.1);
        let keeps_place = by_worker && version.is_authorized && !bugs::is_on(Bug::LastStartDecides);
        let is_introduced = sender == Sender::Manager && !keeps_place;
        let at = known.filter(|_| version.is_authorized).or_else(|| Some(twin? + 1)).filter(|_| !is_introduced);
        let at = at.unwrap_or(self.versions.len());
        version.is_authorized |= is_introduced || sender == Sender::Worker && twin.is_some();
        let counts = version.is_authorized && sender != Sender::Guest;
        if is_introduced || counts && !version.is_in_force {
            self.lineages = Arc::new(lineage::with_version(&self.lineages, &declaration.tasks, self.is_named));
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

    /// Applying replaces all versions without workers, except for other pools with the same label.
    fn introduce_last(&mut self, declaration: &Arc<AppDeclaration>, by_worker: bool, now_ms: u64) {
        let mut tasks = self.tasks_of_versions();
        let (Some(own), Some((new, others))) = (tasks.pop(), self.versions.split_last_mut()) else { return };
        new.introduced_ms = now_ms;
        for (other, tasks) in others.iter_mut().zip(tasks) {
            if other.digest == new.digest && !other.is_authorized {
                // Workers that could not declare it themselves run it under another label.
                (other.is_authorized, other.declaration) = (true, Some(Arc::clone(declaration)));
            }
            let stays = if by_worker {
                other.name == new.name || !other.is_applied
            } else {
                other.name == new.name && !own.is_empty() && !tasks.is_empty() && own.is_disjoint(&tasks)
            };
            other.is_in_force &= stays || other.workers > 0;
            other.is_applied = false;
        }
    }

    fn tasks_of_versions(&self) -> Vec<Tasks> {
        let index = lineage::index(&self.lineages);
        let of = |version: &Version| {
            let tasks = version.declaration.iter().flat_map(|it| &it.tasks);
            tasks.filter_map(|task| index.get(&task.name).copied()).collect()
        };
        self.versions.iter().map(of).collect()
    }

    /// Adds those candidates to the `chosen` versions that are other pools, and not earlier states of them. The newest goes first.
    fn add_pools(&self, chosen: &mut Vec<usize>) {
        let tasks = self.tasks_of_versions();
        let mut covered: Tasks = chosen.iter().flat_map(|at| &tasks[*at]).copied().collect();
        let labels: BTreeSet<_> = chosen.iter().map(|at| &*self.versions[*at].name).collect();
        let has_pools =
            |label: &str| self.versions.iter().filter(|it| it.is_authorized && *it.name == *label).count() > 1;
        let is_among_pools = labels.iter().any(|label| has_pools(label));
        for (at, version) in self.versions.iter().enumerate().rev().filter(|(_, it)| it.is_in_force) {
            let own = &tasks[at];
            let is_pool = if labels.contains(&*version.name) {
                !own.is_subset(&covered) || own.is_empty() && chosen.iter().all(|at| !tasks[*at].is_empty())
            } else {
                (is_among_pools || has_pools(&version.name) || version.is_unlabelled())
                    && !own.is_empty()
                    && own.is_disjoint(&covered)
            };
            if is_pool && !bugs::is_on(Bug::StoppedPoolDropped) {
                chosen.push(at);
                covered.extend(own);
            }
        }
    }

    /// The positions of the newest version in force, and of the other pools beside it.
    pub(super) fn current_pools(&self) -> Vec<usize> {
        let mut current = Vec::from_iter(self.versions.iter().rposition(|version| version.is_in_force));
        self.add_pools(&mut current);
        current
    }

    /// Without a live version, those in force stay. So limits and schedules outlast an outage of all workers.
    pub(in crate::apps) fn update_versions_and_pools(&mut self) {
        let mut kept: Vec<_> = (0..self.versions.len()).filter(|at| self.versions[*at].is_live()).collect();
        if let Some(newest) = kept.last().copied() {
            self.add_pools(&mut kept);
            for (at, version) in self.versions.iter_mut().enumerate() {
                version.is_in_force = kept.contains(&at) || version.is_in_force && version.guests > 0 && at < newest;
            }
        }
        self.forget_versions();
    }
}
