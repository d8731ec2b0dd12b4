//! What ties items to groups and to other queues. A tie keeps a group from expiring, and a queue from being isolated.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Id;

use super::rows::{Item, ItemNotes, Membership};
use crate::{
    Context,
    queue::{Queues, WorkResult},
    types::{
        attempt::ItemDetails,
        item_group::{GroupTies, Member},
    },
};

impl Item {
    pub(in crate::queue) fn notes_mut(&mut self) -> &mut ItemNotes {
        self.rare.to_mut().notes.get_or_insert_default()
    }

    pub(in crate::queue) fn membership(&self) -> Option<Membership> {
        self.rare.notes.as_ref()?.membership
    }

    pub(in crate::queue) fn is_outdated(&self) -> bool {
        self.rare.notes.as_ref().is_some_and(|notes| notes.is_outdated)
    }

    /// Whether its id alone does not identify its data.
    pub(in crate::queue) fn is_versioned(&self) -> bool {
        self.options.updatable || self.rare.notes.as_ref().is_some_and(|notes| notes.is_revised)
    }

    /// Gives an item that expires a reason, unless an attempt has.
    pub(in crate::queue) fn note_expiry(&mut self, cx: &Context) {
        if self.rare.reason.is_none() && cx.has(crate::Feature::CurrentJobs) {
            self.rare.to_mut().reason = Some("expired".into());
        }
    }

    /// The group whose merge it is.
    pub(in crate::queue) fn merged_group(&self) -> Option<Id> {
        Some(self.rare.notes.as_ref().filter(|notes| notes.is_merge)?.awaited_groups.first()?.0)
    }

    pub(in crate::queue) fn group_ties(&self) -> Option<Box<GroupTies>> {
        let after = self.rare.notes.as_ref()?.awaited_groups.iter().map(|(group, _)| *group).collect();
        let ties = GroupTies { member_of: self.membership().map(|of| of.group), after };
        (ties != GroupTies::default()).then(|| ties.into())
    }

    /// The work starts afresh.
    pub(in crate::queue) fn forget_attempts(&mut self) {
        self.rare.change(|rare| {
            rare.notes.iter_mut().for_each(|notes| notes.past = Default::default());
            rare.notes.take_if(|notes| **notes == ItemNotes::default());
        });
    }
}

/// The ties of all items and dead letters. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct Ties {
    by_queue: BTreeMap<Id, u64>,
    /// Groups, each with an item that waits for it or has waited for it.
    readers: BTreeSet<(Id, Id)>,
}

impl Ties {
    /// `queue` is only called for an item with ties.
    pub(in crate::queue) fn insert(&mut self, item: &Item, queue: impl FnOnce() -> Id) {
        let Some(notes) = &item.rare.notes else { return };
        tied_queues(notes, queue).for_each(|queue| *self.by_queue.entry(queue).or_default() += 1);
        self.readers.extend(notes.awaited_groups.iter().map(|(group, _)| (*group, item.id)));
    }

    pub(in crate::queue) fn remove(&mut self, item: &Item, queue: impl FnOnce() -> Id) {
        let Some(notes) = &item.rare.notes else { return };
        for queue in tied_queues(notes, queue) {
            let count =
                self.by_queue.get_mut(&queue).expect("the ties of an item do not change while they are counted");
            *count -= 1;
            if *count == 0 {
                self.by_queue.remove(&queue);
            }
        }
        for (group, _) in &notes.awaited_groups {
            self.readers.remove(&(*group, item.id));
        }
    }

    pub(in crate::queue) fn of_queue(&self, queue: Id) -> u64 {
        self.by_queue.get(&queue).copied().unwrap_or(0)
    }

    /// The items and dead letters that may still need the results of a group.
    pub(in crate::queue) fn readers_of(&self, group: Id) -> impl Iterator<Item = Id> {
        self.readers.range((group, Id::from_u128(0))..=(group, Id::from_u128(u128::MAX))).map(|(_, item)| *item)
    }
}

fn tied_queues(notes: &ItemNotes, own: impl FnOnce() -> Id) -> impl Iterator<Item = Id> {
    let is_tied = notes.membership.is_some() || !notes.awaited_groups.is_empty() || !notes.awaited_queues.is_empty();
    is_tied.then(own).into_iter().chain(notes.awaited_queues.iter().copied())
}

impl Queues {
    pub(in crate::queue) fn details_of(&self, item: &Item) -> Option<Box<ItemDetails>> {
        let notes = item.rare.notes.as_deref()?;
        let member = notes.membership.and_then(|Membership { group, index }| {
            Some(Member { group: self.item_groups.by_id(group)?.key_values.clone(), index: Some(index) })
        });
        let after_groups = notes.awaited_groups.iter().map(|(_, key_values)| key_values.clone()).collect();
        let (past, failure) = (notes.past.clone(), notes.failure.clone());
        Some(Box::new(ItemDetails { member, after_groups, past, failure, copy_of: notes.copy_of }))
    }

    pub(super) fn member_ended(&mut self, membership: Membership, result: WorkResult, cx: &mut Context) {
        if let Some((group, result)) = self.item_groups.end_member(membership, result, cx) {
            self.end_dependency(group, result, cx);
        }
    }

    /// An item is removed with its queue. It counts as cancelled, even if it had `ended` otherwise.
    pub(in crate::queue) fn member_lost(
        &mut self,
        membership: Option<Membership>,
        ended: Option<WorkResult>,
        cx: &mut Context,
    ) {
        let Some(membership) = membership else { return };
        self.item_groups.lose_member(membership, ended);
        self.member_ended(membership, WorkResult::Cancelled, cx);
    }
}
