//! The stored groups, and the index of their members.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, KeyValues, Kind,
    words::{ItemGroupState, OnFailure},
};

use crate::{
    Context,
    access::Reach,
    context::{jobs::Job, timer::Timer},
    queue::{
        Error, GroupConflict,
        state::{
            dependencies::ended::short_name,
            rows::{Item, Membership},
        },
    },
    table::{Row, Slot, Table, tag::tagged},
    time_shift::{shift_fields, timeless},
    types::item_group::MemberCounts,
};

/// An item group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ItemGroup {
    pub(in crate::queue) id: Id,
    pub(in crate::queue) key_values: KeyValues,
    pub(super) on_failure: OnFailure,
    pub(super) keep_ms: u64,
    pub(super) is_sealed: bool,
    pub(super) counts: MemberCounts,
    /// Those of the cancelled members that are gone with their queue.
    pub(super) lost: u32,
    /// One more than the highest index.
    pub(super) next_index: u32,
    /// Set while no member may run.
    pub(super) stop: Option<Stop>,
    pub(super) task: Option<Task>,
    pub(super) created_ms: u64,
    pub(super) ended_ms: Option<u64>,
    /// When it last changed, or was found in use.
    pub(super) used_ms: u64,
    /// When to check whether it has expired. `None` while it is being deleted.
    pub(super) check_ms: Option<u64>,
    /// The dead letters that a retry has yet to look at, the next one last.
    #[serde(rename = "+15 dead_dependents")]
    pub(super) dead_dependents: Vec<Id>,
    /// It was created as a map.
    #[serde(rename = "+21 is_map")]
    pub(super) is_map: bool,
    /// The merge of a map, and the name of its queue.
    #[serde(rename = "+21 merge")]
    pub(super) merge: Option<(Box<str>, Id)>,
    /// A hash of the queue, the key values and the data of the merge, which may be gone when the map is repeated.
    #[serde(rename = "+21 merge_digest")]
    pub(super) merge_digest: Option<u64>,
    /// The indexes of the members whose workers were still stopping when the map was resumed. They are retried when they have ended.
    #[serde(rename = "+21 returning")]
    pub(super) returning: BTreeSet<u32>,
    /// Set from the cancellation of its merge by a restricted caller until it is known whether the members follow.
    #[serde(rename = "+23 canceller")]
    pub(super) canceller: Option<Box<Canceller>>,
}

/// A caller who has cancelled a merge, and may lack the grants for the members.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Canceller {
    pub(super) reach: Reach,
    /// The index of the next member to check. `None` until the merge has ended.
    pub(super) next: Option<u32>,
}

/// Why the members of a group are cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stop {
    Requested,
    MemberFailed,
}

/// Work that goes through all members, in steps. It has the index of the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Task {
    Cancel(u32),
    /// A member can only return after those that it depends on. So another pass follows one that has both skipped and returned some.
    Retry {
        next: u32,
        has_skipped: bool,
        has_returned: bool,
    },
    Delete,
}

impl Task {
    pub(super) const RETRY: Self = Self::Retry { next: 0, has_skipped: false, has_returned: false };
}

tagged!(ItemGroup: ItemGroup);

timeless!(Stop, Task, Canceller);
shift_fields! {
    ItemGroup {
        id, key_values, on_failure, keep_ms: duration, is_sealed, counts, lost, next_index, stop, task, created_ms: log_time,
        ended_ms: log_time, used_ms: log_time, check_ms: log_time, dead_dependents, is_map, merge: not_moved,
        merge_digest: not_moved, returning: not_moved, canceller,
    }
}

impl Row for ItemGroup {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl ItemGroup {
    pub(super) fn id_of(key_values: &KeyValues) -> Id {
        Id::derive(Kind::ItemGroup, None, key_values.as_bytes())
    }

    pub(in crate::queue) fn state(&self) -> ItemGroupState {
        match self.ended_ms {
            _ if self.task == Some(Task::Delete) => ItemGroupState::Deleting,
            None if self.stop.is_some() && self.counts.pending() > 0 => ItemGroupState::Cancelling,
            None if self.is_sealed => ItemGroupState::Running,
            None => ItemGroupState::Open,
            Some(_) if self.stop == Some(Stop::Requested) => ItemGroupState::Cancelled,
            Some(_) if self.counts.done == self.counts.total || self.on_failure == OnFailure::Continue => {
                ItemGroupState::Done
            }
            Some(_) => ItemGroupState::Failed,
        }
    }

    pub(super) fn is_checking_canceller(&self) -> bool {
        self.canceller.as_ref().is_some_and(|it| it.next.is_some())
    }

    fn has_job(&self) -> bool {
        self.task.is_some() || self.is_checking_canceller()
    }

    /// A released task layer makes its maps of ordinary groups.
    pub(super) fn is_map(&self) -> bool {
        self.is_map || ["task", "map"].iter().all(|key| self.key_values.get(key).is_some())
    }

    pub(in crate::queue) const fn merge_digest(&self) -> Option<u64> {
        self.merge_digest
    }

    /// Refuses a repeated map with another number of members, or with another merge.
    pub(in crate::queue) fn check_same_map(&self, total: u32, merge_digest: Option<u64>) -> Result<(), Error> {
        let known = self.counts.total;
        if known > total || known < total && self.is_sealed {
            return Err(self.refuse(GroupConflict::OtherTotal(known)));
        }
        if self.merge_digest.zip(merge_digest).is_some_and(|(first, again)| first != again) {
            return Err(self.refuse(GroupConflict::OtherMerge));
        }
        Ok(())
    }

    pub(in crate::queue) fn refuse(&self, conflict: GroupConflict) -> Error {
        Error::ItemGroupConflict { name: short_name(&self.key_values).into(), conflict }
    }
}

/// The item groups of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct ItemGroups {
    pub(super) rows: Table<ItemGroup>,
    /// Derived: the item with each index of each group.
    pub(super) members: BTreeMap<(Slot<ItemGroup>, u32), Id>,
    /// Maps that have got a task from their merge or from a member. Empty between applies.
    pub(super) started: Vec<Slot<ItemGroup>>,
}

impl ItemGroups {
    pub(in crate::queue) fn mark_as_map(&mut self, slot: Slot<ItemGroup>, merge_digest: Option<u64>) {
        let group = self.get_mut(slot);
        (group.is_map, group.merge_digest) = (true, group.merge_digest.or(merge_digest));
    }

    pub(in crate::queue) fn by_id(&self, id: Id) -> Option<&ItemGroup> {
        self.rows.by_key(&id)
    }

    /// A group that is not being deleted.
    pub(in crate::queue) fn find(&self, key_values: &KeyValues) -> Result<(Slot<ItemGroup>, &ItemGroup), Error> {
        let found = self.rows.slot(&ItemGroup::id_of(key_values)).map(|slot| (slot, self.get(slot)));
        found
            .filter(|(_, group)| group.task != Some(Task::Delete))
            .ok_or_else(|| Error::NoSuchItemGroup { name: short_name(key_values).into() })
    }

    pub(super) fn get(&self, slot: Slot<ItemGroup>) -> &ItemGroup {
        self.rows.get(slot).expect("the caller's group is stored")
    }

    pub(super) fn get_mut(&mut self, slot: Slot<ItemGroup>) -> &mut ItemGroup {
        self.rows.get_mut(slot).expect("the caller's group is stored")
    }

    pub(super) fn slot_of(&self, membership: Membership) -> Slot<ItemGroup> {
        self.rows.slot(&membership.group).expect("a group outlives its members")
    }

    /// The indexes and the items, from this index on.
    pub(super) fn members_from(&self, slot: Slot<ItemGroup>, from: u32) -> impl Iterator<Item = (u32, Id)> {
        self.members.range((slot, from)..=(slot, u32::MAX)).map(|((_, index), item)| (*index, *item))
    }

    /// Replaces the task of a group.
    pub(super) fn set_task(&mut self, slot: Slot<ItemGroup>, task: Option<Task>, cx: &mut Context) {
        let group = self.get_mut(slot);
        (group.task, group.dead_dependents) = (task, Vec::new());
        self.update_job(slot, cx);
    }

    pub(super) fn end_check_of_canceller(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        if self.get_mut(slot).canceller.take_if(|it| it.next.is_some()).is_some() {
            self.update_job(slot, cx);
        }
    }

    pub(super) fn update_job(&self, slot: Slot<ItemGroup>, cx: &mut Context) {
        if self.get(slot).has_job() {
            cx.jobs.add(Job::ItemGroup(slot.tag()))
        } else {
            cx.jobs.remove(Job::ItemGroup(slot.tag()))
        }
    }

    /// Begins to cancel all members, unless the group has ended, or that has begun. Returns whether it does.
    pub(super) fn stop_members(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) -> bool {
        let group = self.get_mut(slot);
        if group.state().has_ended() || group.stop == Some(Stop::Requested) {
            return false;
        }
        group.stop = Some(Stop::Requested);
        self.set_task(slot, Some(Task::Cancel(0)), cx);
        true
    }

    pub(super) fn set_check(&mut self, slot: Slot<ItemGroup>, at_ms: Option<u64>, cx: &mut Context) {
        cx.timers.reset(
            Timer::ItemGroup(slot.tag()),
            std::mem::replace(&mut self.get_mut(slot).check_ms, at_ms),
            at_ms,
        );
    }

    /// For snapshots.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<ItemGroup> {
        &mut self.rows
    }

    /// `items` are all items and finished items.
    pub(in crate::queue) fn rebuild<'a>(&mut self, items: impl Iterator<Item = &'a Item>, cx: &mut Context) {
        if self.rows.is_empty() {
            return;
        }
        for (slot, group) in self.rows.iter() {
            cx.timers.reset(Timer::ItemGroup(slot.tag()), None, group.check_ms);
            if group.has_job() {
                cx.jobs.add(Job::ItemGroup(slot.tag()));
            }
        }
        self.members = items
            .filter_map(|item| item.membership().map(|member| ((self.slot_of(member), member.index), item.id)))
            .collect();
    }

    pub(in crate::queue) const fn rows(&self) -> &Table<ItemGroup> {
        &self.rows
    }

    /// Adds a group of another partition. It has no task.
    pub(in crate::queue) fn import(&mut self, group: ItemGroup, cx: &mut Context) {
        cx.timers.reset(Timer::ItemGroup(self.rows.vacant().tag()), None, group.check_ms);
        self.rows.insert(group);
    }

    /// Removes a group that has moved to another partition, after its members.
    pub(in crate::queue) fn remove_moved(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        self.set_check(slot, None, cx);
        self.rows.remove(slot);
    }

    /// Notes that an item has arrived or left. The counts of its group do not change.
    pub(in crate::queue) fn member_moved(&mut self, item: &Item, is_here: bool) {
        if let Some(member) = item.membership().map(|member| (self.slot_of(member), member.index)) {
            if is_here {
                self.members.insert(member, item.id)
            } else {
                self.members.remove(&member)
            };
        }
    }
}
