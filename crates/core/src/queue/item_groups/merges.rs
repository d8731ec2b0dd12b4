//! Makes a map and its merge one thing.
//!
//! ```text
//!  the merge is cancelled ◄──► the group is cancelled         the group is retried ──► the merge comes back, with its id
//! ```
//! A cancelled merge therefore stays among the finished items as long as its group, like a member.

use willow_model::{
    Id,
    bugs::{self, Bug},
    reserved::RESULT_ERROR,
    words::ItemGroupState,
};

use super::{
    rows::{Canceller, ItemGroup, ItemGroups, Stop, Task},
    tasks::{continue_group_task, plan_redrives, redrive_dependents},
};
use crate::{
    Context, Feature,
    access::Reach,
    limiter::Limiter,
    limits,
    queue::{
        Death, Enqueued, How, JobState, NewItem, Other, Queues, WorkResult,
        admin::return_dead_letter::return_dead_letter,
        state::{
            cancellation::stop_work,
            rows::{DeadLetter, Item, Membership, State},
        },
    },
    table::Slot,
};

/// The queue and the id of a group's merge. That of a released task layer is the item that waits for the group.
pub(in crate::queue) fn merge_of(queues: &Queues, slot: Slot<ItemGroup>) -> Option<(Box<str>, Id)> {
    let group = queues.item_groups.get(slot);
    group.merge.clone().or_else(|| {
        let item = queues.ties.readers_of(group.id).next().filter(|_| group.is_sealed)?;
        Some((queues.queue_row(queues.find_anywhere(item)?.0).name.clone(), item))
    })
}

/// The merge that a released task layer has added to a group before it could seal it.
pub(in crate::queue) fn unsealed_merge(
    queues: &Queues,
    slot: Slot<ItemGroup>,
    like: &NewItem,
) -> Option<(Box<str>, Id)> {
    let item = queues.ties.readers_of(queues.item_groups.get(slot).id).next()?;
    let (queue, ..) = queues.find_anywhere(item).filter(|(_, keys, _)| **keys == like.key_values)?;
    Some((queues.queue_row(queue).name.clone(), item))
}

/// The reply if such a layer repeats the merge of a map that has one. It sends an item with the idempotency key `map:FIRST_MEMBER`.
pub(in crate::queue) fn same_merge(queues: &Queues, channel: Id, new: &NewItem, cx: &Context) -> Option<Enqueued> {
    let [Other::Group(group)] = new.dependencies() else { return None };
    // The key may follow the number of its identity.
    new.idempotency_key
        .as_deref()?
        .rsplit(' ')
        .next()
        .filter(|key| key.starts_with("map:") && cx.has(Feature::CurrentJobs))?;
    let (_, id) = *queues.item_groups.find(group).ok()?.1.merge.as_ref()?;
    let known = queues.find_anywhere(id);
    let revision = known.map_or_else(|| cx.revision(), |(.., item)| item.revision);
    known
        .is_none_or(|(_, keys, _)| *keys == new.key_values)
        .then(|| Enqueued::new(id, channel, revision, How::Duplicate))
}

pub(in crate::queue) fn set_merge(
    queues: &mut Queues,
    slot: Slot<ItemGroup>,
    queue: Box<str>,
    item: Id,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if queues.item_groups.get(slot).merge.is_some() {
        return;
    }
    queues.item_groups.get_mut(slot).merge = Some((queue, item));
    queues.items.slot(&item).into_iter().for_each(|item| queues.item_mut(item).notes_mut().is_merge = true);
    // The map was cancelled before its last members came.
    if queues.item_groups.get(slot).state() == ItemGroupState::Cancelled {
        cancel_merge(queues, slot, limiter, cx);
    }
}

pub(super) fn cancel_merge(queues: &mut Queues, group: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
    let Some(slot) = queues.item_groups.get(group).merge.as_ref().and_then(|(_, id)| queues.items.slot(id)) else {
        return;
    };
    if matches!(queues.item_row(slot).state, State::InFlight(_)) {
        return stop_work(queues, slot);
    }
    queues.remember_cancelled(slot, JobState::Cancelled, cx);
    if let Some(item) = queues.remove_item(slot, cx) {
        queues.update_channel(item.channel, limiter, cx);
    }
}

/// Whether a retry would run the members of a map for a merge that no longer exists.
pub(super) fn has_lost_merge(queues: &Queues, group: &ItemGroup) -> bool {
    let has_not_run = matches!(group.state(), ItemGroupState::Failed | ItemGroupState::Cancelled);
    group.merge.as_ref().filter(|_| has_not_run).is_some_and(|(_, id)| {
        let is_cancelled =
            queues.finished.rows().by_key(id).is_some_and(|it| it.ending.result == WorkResult::Cancelled);
        !is_cancelled && queues.items.slot(id).is_none() && queues.dead_letters.slot(id).is_none()
    })
}

/// Brings back the merge of a group that runs again, unless it has succeeded, or waits for the group anyway.
pub(super) fn return_merge(queues: &mut Queues, group: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
    let Some((_, id)) = queues.item_groups.get(group).merge else { return };
    let cancelled = queues.finished.rows().by_key(&id).filter(|row| row.ending.result == WorkResult::Cancelled);
    let (mut letter, added_by) = if let Some(row) = cancelled {
        let (queue, channel, key_values, item) = (row.queue, row.channel, row.key_values.clone(), row.item.clone());
        let (death, died) = (Death::GivenUp, cx.revision());
        let letter =
            DeadLetter { queue, channel, key_values, item, death, died, died_ms: None, waited_ms: 0, is_pinned: false };
        (letter, row.added_by)
    } else {
        let added_by = queues.extras.get(id).added_by;
        let slot =
            queues.dead_letters.slot(&id).filter(|slot| !queues.queue_row(queues.dead_letter(*slot).queue).deleting);
        let Some(letter) = slot.and_then(|slot| queues.remove_dead_letter(slot)) else { return };
        (letter, added_by)
    };
    if !queues.queue_row(letter.queue).deleting {
        // It may have started before, when the group had ended.
        letter.item.rare.to_mut().after.get_or_insert_default().others = vec![queues.item_groups.get(group).id];
        return_dead_letter(queues, letter, added_by, false, limiter, cx);
        plan_redrives(queues, group, id, cx);
    }
}

impl ItemGroups {
    /// What the merge of a map shows while it waits.
    pub(in crate::queue) fn progress_of_map(&self, item: &Item) -> Option<Box<str>> {
        let counts = self.by_id(item.merged_group().filter(|_| !item.waits_for().is_empty())?)?.counts;
        let failed = if counts.failed > 0 { format!(", {} failed", counts.failed) } else { String::new() };
        Some(format!("{} of {} done{failed}", counts.done, counts.total).into())
    }

    /// Whether an item that ends in this way stays in memory, because a retry of its group may bring it back.
    pub(in crate::queue) fn keeps(&self, item: &Item, result: WorkResult) -> bool {
        let group = item.merged_group().filter(|_| result == WorkResult::Cancelled).and_then(|id| self.by_id(id));
        item.membership().is_some() || group.is_some_and(|group| group.state() != ItemGroupState::Deleting)
    }

    /// The merge of this group is about to be cancelled by a caller with these grants. `None` is all.
    pub(in crate::queue) fn set_canceller(&mut self, id: Id, reach: Option<&Reach>) {
        let Some(slot) = self.rows.slot(&id).filter(|slot| self.get(*slot).task != Some(Task::Delete)) else { return };
        let reach = reach.filter(|_| !bugs::is_on(Bug::MergeExceedsGrant));
        self.get_mut(slot).canceller = reach.map(|reach| Box::new(Canceller { reach: reach.clone(), next: None }));
    }

    /// The merge of this group was cancelled.
    pub(in crate::queue) fn cancel_map(&mut self, id: Id, cx: &mut Context) {
        let Some(slot) = self.rows.slot(&id) else { return };
        let group = self.get_mut(slot);
        group.used_ms = cx.now_ms;
        if let Some(canceller) = &mut group.canceller {
            canceller.next = Some(0);
            self.update_job(slot, cx);
            self.started.push(slot);
        } else if self.stop_members(slot, cx) {
            self.started.push(slot);
        }
    }

    /// A member was redriven. If it was the last failed one of a map, the merge returns, with the members that were cancelled because of
    /// the failure. This happens after the command, which may be going through the dead letters.
    pub(in crate::queue) fn resume_map(&mut self, membership: Option<Membership>, cx: &mut Context) {
        let Some(slot) = membership.filter(|_| cx.has(Feature::Declarations)).map(|it| self.slot_of(it)) else {
            return;
        };
        let group = self.get_mut(slot);
        if !group.is_map() || !matches!(group.task, None | Some(Task::Cancel(_))) || group.counts.failed > 0 {
            return;
        }
        let next = match group.stop {
            Some(Stop::MemberFailed) => 0,
            None if group.counts.cancelled == 0 => u32::MAX,
            Some(Stop::Requested) | None => return,
        };
        group.stop = None;
        self.end_check_of_canceller(slot, cx);
        self.set_task(slot, Some(Task::Retry { next, has_skipped: false, has_returned: false }), cx);
        self.started.push(slot);
    }
}

/// Begins the tasks that maps have just got. So the next request sees the whole map cancelled, or its merge waiting.
pub(in crate::queue) fn continue_maps(queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
    while let Some(slot) = queues.item_groups.started.pop() {
        let Some(task) = queues.item_groups.rows.get(slot).map(|group| group.task) else { continue };
        if matches!(task, Some(Task::Retry { .. })) && !queues.item_groups.get(slot).is_checking_canceller() {
            return_merge(queues, slot, limiter, cx);
            redrive_dependents(queues, slot, limiter, cx);
        }
        continue_group_task(queues, slot, limiter, cx);
    }
}

/// If a member of a group reports that its result could not be stored, returns the reason of its failure. The merge could not run
/// without that result, and a retry would skip a member that counts as done.
pub(in crate::queue) fn lost_result(
    queues: &Queues,
    slot: Slot<Item>,
    output: &[u8],
    cx: &Context,
) -> Option<Box<str>> {
    let member = queues.item_row(slot).membership().filter(|_| cx.has(Feature::Declarations))?;
    queues.item_groups.by_id(member.group).filter(|group| group.is_map() || cx.has(Feature::CurrentJobs))?;
    let fields = output.strip_prefix(b"{")?.trim_ascii_start().strip_prefix(b"\"")?;
    let value = fields.strip_prefix(RESULT_ERROR.as_bytes())?.strip_prefix(b"\"")?;
    let why = String::from_utf8_lossy(value);
    let mut reason = format!("its result was lost: {}", why.trim_matches([':', ' ', '"', '}']));
    reason.truncate(reason.floor_char_boundary(limits::LABEL_BYTES));
    Some(reason.into())
}
