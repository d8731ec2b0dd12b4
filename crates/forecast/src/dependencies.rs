//! Decides which dependencies a simulation can follow: those whose work is all in the copy.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::queue::{ItemGroupView, ItemView, OnFailure, WorkResult};
use willow_model::{Id, KeyValues};

use crate::workload::{Workload, awaited_groups};

/// The dependencies of the items of a workload.
#[derive(Debug)]
pub(crate) struct Dependencies<'a> {
    items: BTreeSet<Id>,
    /// Whether each awaited group ends, and releases its dependents, when its copied members have succeeded.
    groups: BTreeMap<&'a KeyValues, bool>,
}

impl<'a> Dependencies<'a> {
    pub(crate) fn new(workload: &'a Workload) -> Self {
        let live = || workload.queues.iter().flat_map(|queue| queue.waiting.iter().chain(&queue.in_flight));
        let entries = workload.queues.iter().flat_map(|queue| &queue.history);
        let ended = entries.filter(|entry| entry.result != WorkResult::Failed).map(|entry| entry.item);
        let mut members: BTreeMap<&KeyValues, usize> = BTreeMap::new();
        live().filter_map(group_of).for_each(|group| *members.entry(group).or_default() += 1);
        let is_predictable = |group: &ItemGroupView| {
            let copied = members.get(&group.key_values).copied().unwrap_or(0);
            let can_succeed =
                group.counts.failed + group.counts.cancelled == 0 || group.on_failure == OnFailure::Continue;
            group.state.has_ended() || (group.is_sealed && can_succeed && copied >= group.counts.pending() as usize)
        };
        Self {
            items: live().map(|item| item.id).chain(ended).collect(),
            groups: workload.groups.iter().map(|group| (&group.key_values, is_predictable(group))).collect(),
        }
    }

    /// Whether the item waits for something whose end cannot be simulated.
    pub(crate) fn are_unknown(&self, item: &ItemView) -> bool {
        item.after.iter().any(|other| !self.items.contains(other))
            || awaited_groups(item).iter().any(|group| self.groups.get(group) != Some(&true))
    }

    /// The group of the item, if another item waits for it.
    pub(crate) fn awaited_group_of(&self, item: &'a ItemView) -> Option<&'a KeyValues> {
        group_of(item).filter(|group| self.groups.contains_key(group))
    }
}

fn group_of(item: &ItemView) -> Option<&KeyValues> {
    Some(&item.details.as_ref()?.member.as_ref()?.group)
}
