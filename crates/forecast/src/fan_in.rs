//! Item groups in a replay of the past: an item that has waited for a group is due when the members end in the simulation.
//!
//! The groups of the machine cannot do this, because a replay knows attempts, and not when a group was sealed or retried.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Id;

use crate::workload::Attempt;

/// An item that became due at most so long after the last member has ended was waiting for nothing else.
const RELEASE_MS: u64 = 250;

/// When the last known attempt of each group has actually ended.
#[derive(Debug, Default)]
pub(crate) struct GroupEnds(BTreeMap<Id, u64>);

impl GroupEnds {
    pub(crate) fn new<'a>(attempts: impl Iterator<Item = Attempt<'a>>) -> Self {
        let mut ends = BTreeMap::<Id, u64>::new();
        for (group, ended_ms) in attempts.filter_map(|attempt| group_of(&attempt).zip(attempt.ended_ms)) {
            ends.entry(group).and_modify(|last_ms| *last_ms = ended_ms.max(*last_ms)).or_insert(ended_ms);
        }
        Self(ends)
    }

    /// The groups that the attempt has waited for, each with its end. One that has run again afterwards is left out.
    fn before(&self, attempt: &Attempt<'_>) -> Vec<(Id, u64)> {
        let awaited = attempt.groups.iter().flat_map(|(ties, _)| &ties.after);
        awaited.filter_map(|group| Some((*group, *self.0.get(group).filter(|ms| **ms <= attempt.due_ms)?))).collect()
    }

    /// When the attempt would have been due without its groups.
    pub(crate) fn earliest_ms(&self, attempt: &Attempt<'_>) -> u64 {
        let is_released =
            !attempt.is_retry && self.before(attempt).iter().any(|(_, ms)| attempt.due_ms - ms <= RELEASE_MS);
        attempt.groups.filter(|_| is_released).map_or(attempt.due_ms, |(_, enqueued_ms)| enqueued_ms)
    }
}

/// The groups during one simulation.
#[derive(Debug, Default)]
pub(crate) struct FanIns {
    ends: GroupEnds,
    /// For each unfinished group: its unfinished attempts, and the tasks that it holds back.
    running: BTreeMap<Id, (usize, BTreeSet<usize>)>,
}

impl FanIns {
    pub(crate) fn new<'a>(attempts: impl Iterator<Item = Attempt<'a>> + Clone) -> Self {
        let mut this = Self { ends: GroupEnds::new(attempts.clone()), running: BTreeMap::new() };
        attempts
            .filter_map(|attempt| group_of(&attempt))
            .for_each(|group| this.running.entry(group).or_default().0 += 1);
        this
    }

    /// Whether the task has to wait. If so, [`Self::end`] returns it later.
    pub(crate) fn holds_back(&mut self, task: usize, attempt: &Attempt<'_>) -> bool {
        self.ends
            .before(attempt)
            .iter()
            .any(|(group, _)| self.running.get_mut(group).is_some_and(|(_, held)| held.insert(task)))
    }

    /// An attempt has ended. Returns the tasks that its group no longer holds back.
    pub(crate) fn end(&mut self, attempt: &Attempt<'_>) -> BTreeSet<usize> {
        let Some((group, (left, held))) = group_of(attempt).and_then(|group| self.running.remove_entry(&group)) else {
            return BTreeSet::new();
        };
        if left == 1 {
            return held;
        }
        self.running.insert(group, (left - 1, held));
        BTreeSet::new()
    }
}

fn group_of(attempt: &Attempt<'_>) -> Option<Id> {
    attempt.groups?.0.member_of
}
