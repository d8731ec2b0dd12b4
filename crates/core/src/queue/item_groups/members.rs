//! Members join a group, end, and may come back. The group ends with the last one.

use std::collections::BTreeSet;

use willow_model::{
    Id,
    bugs::{self, Bug},
    limits::GROUP_ITEMS,
    words::{ItemGroupState, OnFailure},
};

use super::rows::{ItemGroup, ItemGroups, Stop, Task};
use crate::{
    Context,
    payload::PayloadRef,
    queue::{
        Enqueued, Error, GroupConflict, How, JobState, NewItem, Other, Queues, WorkResult,
        state::{
            idempotency_keys::fingerprint,
            rows::{Held, Item, ItemNotes, Membership, QueueRow},
        },
        validate,
    },
    table::Slot,
    types::item_group::{Member, MemberCounts},
};

impl MemberCounts {
    const fn of(&mut self, result: WorkResult) -> &mut u32 {
        match result {
            WorkResult::Done => &mut self.done,
            WorkResult::Failed | WorkResult::Dead => &mut self.failed,
            WorkResult::Cancelled => &mut self.cancelled,
        }
    }
}

/// The reply for an item that its group has at this index already. So a producer can repeat a whole fan-out after a crash.
pub(in crate::queue) fn same_member(
    queues: &Queues,
    queue: Slot<QueueRow>,
    channel: Id,
    new: &NewItem,
) -> Result<Option<Enqueued>, Error> {
    let Some(Member { group, index: Some(index) }) = new.member.as_deref() else { return Ok(None) };
    let (slot, group) = queues.item_groups.find(group)?;
    let known = queues.item_groups.members.get(&(slot, *index)).and_then(|item| queues.find_anywhere(*item));
    let Some((its_queue, key_values, item)) = known else { return Ok(None) };
    let has_data =
        item.payload.as_deref().map_or_else(|| item.data == new.data, |payload| *payload == PayloadRef::of(&new.data));
    let equivalent = item.rare.notes.as_ref().and_then(|notes| notes.equivalent);
    let has_data = has_data || equivalent.is_some_and(|it| it == fingerprint(group.id, &new.data));
    let is_its_channel = |other: Slot<QueueRow>, keys: &_| its_queue == other && key_values == keys;
    let has_channel = is_its_channel(queue, &new.key_values)
        || queues.other_channels(queue, &new.key_values).any(|(other, keys)| is_its_channel(other, &keys));
    if has_channel && has_data {
        return Ok(Some(Enqueued::new(item.id, channel, item.revision, How::Duplicate)));
    }
    Err(group.refuse(GroupConflict::IndexTaken(*index)))
}

/// Refuses a member whose idempotency key belongs to an item outside of its place in the group, which would then miss it.
pub(in crate::queue) fn check_duplicate_is_member(queues: &Queues, new: &NewItem, first: Id) -> Result<(), Error> {
    let Some(Member { group, index }) = new.member.as_deref() else { return Ok(()) };
    let (_, group) = queues.item_groups.find(group)?;
    let membership = queues.find_anywhere(first).and_then(|(.., item)| item.membership());
    if membership.is_some_and(|of| of.group == group.id && index.is_none_or(|index| index == of.index)) {
        return Ok(());
    }
    Err(validate::out_of_bounds(
        "idempotency_key",
        format!("an unused one, because item {first} has it, which is not this member of the group"),
    ))
}

/// What ties a new item to groups and to other queues.
pub(in crate::queue) fn notes_for(
    queues: &Queues,
    queue: Slot<QueueRow>,
    new: &NewItem,
    held: Option<&Held>,
) -> Result<Option<Box<ItemNotes>>, Error> {
    if new.member.is_none() && new.dependencies().is_empty() && new.copy_of.is_none() {
        return Ok(None);
    }
    let group = |other: &Other| {
        if let Other::Group(group) = other { Some((ItemGroup::id_of(group), group.clone())) } else { None }
    };
    let items = held.iter().flat_map(|held| &held.others).filter_map(|id| queues.items.by_key(id));
    let other_queues: BTreeSet<Id> =
        items.map(|item| queues.queue_of(item).id).filter(|id| *id != queues.queue_row(queue).id).collect();
    let notes = ItemNotes {
        membership: new.member.as_deref().map(|member| queues.item_groups.place_for(member)).transpose()?,
        awaited_groups: new.dependencies().iter().filter_map(group).collect(),
        awaited_queues: other_queues.into_iter().collect(),
        equivalent: new.member.as_ref().and_then(|it| Some(fingerprint(ItemGroup::id_of(&it.group), new.forms()[1]?))),
        copy_of: new.copy_of.as_deref().copied(),
        ..ItemNotes::default()
    };
    Ok((notes != ItemNotes::default()).then(|| notes.into()))
}

/// Counts a new member. If the others were cancelled, it is, too. The caller then calls [`Queues::update_channel`].
pub(in crate::queue) fn member_added(queues: &mut Queues, item: Slot<Item>, membership: Membership, cx: &mut Context) {
    let (slot, id) = (queues.item_groups.slot_of(membership), queues.item_row(item).id);
    queues.item_groups.members.insert((slot, membership.index), id);
    let group = queues.item_groups.get_mut(slot);
    group.counts.total += 1;
    group.next_index = group.next_index.max(membership.index + 1);
    if group.stop.is_some() {
        queues.note_cancelled(item, JobState::Cancelled, cx);
        queues.remove_item(item, cx);
    }
}

pub(super) fn end_group_if_complete(queues: &mut Queues, slot: Slot<ItemGroup>, cx: &mut Context) {
    if let Some((group, result)) = queues.item_groups.end_if_complete(slot, cx) {
        queues.end_dependency(group, result, cx);
    }
}

impl ItemGroups {
    /// Counts the end of a member. Returns the group and its result, if it has ended now.
    pub(in crate::queue) fn end_member(
        &mut self,
        membership: Membership,
        result: WorkResult,
        cx: &mut Context,
    ) -> Option<(Id, WorkResult)> {
        let slot = self.slot_of(membership);
        let group = self.get_mut(slot);
        *group.counts.of(result) += 1;
        group.used_ms = cx.now_ms;
        let returns = group.returning.remove(&membership.index) && result == WorkResult::Cancelled;
        if returns && group.stop.is_none() {
            match &mut group.task {
                Some(Task::Retry { next, .. }) => *next = membership.index.min(*next),
                Some(Task::Cancel(_) | Task::Delete) => {}
                None => {
                    let retry = Task::Retry { next: membership.index, has_skipped: false, has_returned: false };
                    self.set_task(slot, Some(retry), cx);
                }
            }
        } else if result != WorkResult::Done
            && group.on_failure == OnFailure::Cancel
            && group.stop.is_none()
            && !group.state().has_ended()
        {
            group.stop = Some(Stop::MemberFailed);
            self.set_task(slot, Some(Task::Cancel(0)), cx);
        }
        self.end_if_complete(slot, cx)
    }

    /// Takes a member out of its group and its counts. The caller then ends it.
    pub(in crate::queue) fn lose_member(&mut self, membership: Membership, ended: Option<WorkResult>) {
        let slot = self.slot_of(membership);
        self.members.remove(&(slot, membership.index));
        let group = self.get_mut(slot);
        group.lost += 1;
        if let Some(result) = ended {
            *group.counts.of(result) -= 1;
        }
    }

    /// Returns the group and its result, if it has ended now.
    pub(super) fn end_if_complete(&mut self, slot: Slot<ItemGroup>, cx: &Context) -> Option<(Id, WorkResult)> {
        let group = self.get_mut(slot);
        let has_all = group.is_sealed || group.stop == Some(Stop::Requested) || bugs::is_on(Bug::GroupEndsUnsealed);
        let is_retrying = matches!(group.task, Some(Task::Retry { .. }));
        if !has_all || is_retrying || group.counts.pending() > 0 || group.state().has_ended() {
            return None;
        }
        group.ended_ms = Some(cx.now_ms);
        Some((group.id, if group.state() == ItemGroupState::Done { WorkResult::Done } else { WorkResult::Dead }))
    }

    /// An item that had ended in this way runs again.
    pub(in crate::queue) fn return_member(&mut self, membership: Option<Membership>, result: WorkResult) {
        let Some(membership) = membership else { return };
        let group = self.get_mut(self.slot_of(membership));
        *group.counts.of(result) -= 1;
        group.ended_ms = None;
    }

    fn place_for(&self, member: &Member) -> Result<Membership, Error> {
        let (_, group) = self.find(&member.group)?;
        if group.is_sealed {
            return Err(group.refuse(GroupConflict::Sealed));
        }
        let index = member.index.unwrap_or(group.next_index);
        // Indexes may start at 0 or at 1.
        if index > GROUP_ITEMS || group.counts.total >= GROUP_ITEMS {
            return Err(validate::out_of_bounds(
                "group",
                format!("at most {GROUP_ITEMS} items, with indexes up to that number"),
            ));
        }
        Ok(Membership { group: group.id, index })
    }
}
