//! Follows each task of an app through its versions. Jobs outlive the version that has enqueued them, so this outlives it, too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::declaration::{DeclaredLimit, DeclaredTask, TaskName};
use crate::{limiter::Unit, limits};

/// What all versions of one task have declared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Lineage {
    /// Its names and queues, in the order in which they were first declared.
    pub(super) names: Vec<TaskName>,
    /// The fields that any version has known.
    pub(super) fields: BTreeSet<Box<str>>,
    /// Those that all typed versions have known.
    pub(super) common_fields: Option<BTreeSet<Box<str>>>,
    /// For each limit that was renamed: whether it is a rate limit, and its names.
    #[serde(rename = "+23 limit_names")]
    pub(super) limit_names: Vec<(bool, Vec<LimitName>)>,
    /// The limits of its last versions, the newest first.
    #[serde(rename = "+23 limits")]
    pub(super) limits: Vec<DeclaredLimit>,
}

/// One name of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LimitName {
    pub(super) name: Option<Box<str>>,
    pub(super) unit: Option<Unit>,
}

impl Lineage {
    fn of(task: &DeclaredTask) -> Self {
        let common_fields = task.fields.as_ref().map(|fields| fields.iter().cloned().collect::<BTreeSet<_>>());
        let mut names: Vec<_> = task.names().collect();
        // Aliases are earlier names.
        names.reverse();
        Self { names, fields: common_fields.clone().unwrap_or_default(), common_fields, ..Self::default() }
    }

    fn add(&mut self, newer: Self) {
        for name in newer.names {
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
        // The first name stays, because the unit of its limits is named after it.
        while self.names.len() > 2 * limits::TASK_NAMES {
            self.names.remove(1);
        }
        let capacity = (4 * limits::TASK_FIELDS).saturating_sub(self.fields.len());
        let new: Vec<_> = newer.fields.difference(&self.fields).take(capacity).cloned().collect();
        self.fields.extend(new);
        self.limit_names.extend(newer.limit_names);
        self.limits.extend(newer.limits);
        self.common_fields = match (self.common_fields.take(), newer.common_fields) {
            (Some(old), Some(new)) => Some(&old & &new),
            (old, new) => old.or(new),
        };
    }
}

/// The lineages after a version with these tasks. Those of removed tasks come last, and the oldest of them are forgotten.
///
/// Without `follows_queues`, a task in another queue is another task. Two deployments of one code base may differ only in their
/// queues, and must not take each other's jobs.
///
/// `of_other_pools` has the tasks that the same release declares elsewhere, which therefore have not moved. It is `None` before
/// [`crate::Feature::WorkerPools`].
pub(super) fn with_version(
    old: &[Lineage],
    tasks: &[DeclaredTask],
    follows_queues: bool,
    of_other_pools: Option<&BTreeSet<&TaskName>>,
) -> Vec<Lineage> {
    let claimed: BTreeMap<TaskName, usize> =
        tasks.iter().enumerate().flat_map(|(at, task)| task.names().map(move |name| (name, at))).collect();
    let in_any_queue: BTreeMap<&str, usize> =
        claimed.iter().filter(|_| follows_queues).map(|(name, at)| (&*name.task, *at)).collect();
    let with_lineage: BTreeSet<_> = old.iter().flat_map(|it| &it.names).filter_map(|name| claimed.get(name)).collect();
    let (mut current, mut removed) = (vec![Lineage::default(); tasks.len()], Vec::new());
    for mut lineage in old.iter().cloned() {
        let (newest_first, moved) = (|| lineage.names.iter().rev(), |name: &TaskName| in_any_queue.get(&*name.task));
        let stays =
            |name: &TaskName| of_other_pools.is_some_and(|all| all.contains(name)) && !claimed.contains_key(name);
        let heir = if of_other_pools.is_some() {
            let may_move = |at: &&usize| !with_lineage.contains(at) && !lineage.names.iter().any(stays);
            newest_first().find_map(|name| claimed.get(name).or_else(|| moved(name).filter(may_move)))
        } else {
            newest_first().find_map(|name| claimed.get(name)).or_else(|| newest_first().find_map(moved))
        };
        match heir.copied() {
            Some(heir) => {
                let others: Vec<_> = lineage.names.extract_if(.., |name| stays(name)).collect();
                if !others.is_empty() {
                    removed.push(Lineage { names: others, ..lineage.clone() });
                }
                // An earlier name may be that of a new task now.
                lineage.names.retain(|name| claimed.get(name).is_none_or(|at| *at == heir));
                current[heir].add(lineage);
            }
            None => removed.push(lineage),
        }
    }
    current.iter_mut().zip(tasks).for_each(|(lineage, task)| lineage.add(Lineage::of(task)));
    current.extend(removed.into_iter().take(limits::DECLARED_TASKS));
    current
}

/// The position of the lineage with each name.
pub(super) fn index(lineages: &[Lineage]) -> BTreeMap<&TaskName, usize> {
    lineages.iter().enumerate().flat_map(|(at, it)| it.names.iter().map(move |name| (name, at))).collect()
}
