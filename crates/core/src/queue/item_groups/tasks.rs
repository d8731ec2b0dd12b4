//! Goes through the members of a group in steps, to cancel them, to retry them, or to delete the group.

use std::collections::{BTreeSet, VecDeque};

use willow_model::Id;

use super::{
    members::end_group_if_complete,
    rows::{ItemGroup, Task},
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        CHANNEL_REMOVED, Death, JobState, QueueState, Queues, ROW_CHANGED, WorkResult,
        admin::return_dead_letter::{is_queue_full, return_dead_letter},
        state::{
            cancellation::stop_work,
            dependencies::ended::{check_dependencies_again, check_dependencies_of_dead_letter},
            finished_items::FinishedItem,
            rows::{DeadLetter, QueueRow, State},
        },
    },
    table::Slot,
};

/// The cost of looking at a member, in rows.
const MEMBER_READ: usize = 4;

pub(in crate::queue) fn continue_group_task(
    queues: &mut Queues,
    slot: Slot<ItemGroup>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    check_canceller(queues, slot, cx);
    while let Some(task) = queues.item_groups.get(slot).task.filter(|_| !cx.work.is_spent()) {
        cx.work.spend(MEMBER_READ);
        if let Some(letter) = queues.item_groups.get_mut(slot).dead_dependents.pop() {
            let running =
                queues.dead_letters.slot(&letter).map(|letter| redrive_dependent(queues, letter, limiter, cx));
            running.into_iter().flatten().for_each(|id| plan_redrives(queues, slot, id, cx));
            continue;
        }
        let from = match task {
            Task::Cancel(next) | Task::Retry { next, .. } => next,
            Task::Delete => 0,
        };
        let next = queues.item_groups.members_from(slot, from).next();
        match (task, next) {
            (Task::Cancel(_), Some((index, item))) => {
                queues.item_groups.get_mut(slot).task = Some(Task::Cancel(index + 1));
                cancel_member(queues, item, limiter, cx);
            }
            (Task::Retry { has_skipped, has_returned, .. }, Some((index, item))) => {
                let is_stopping = queues.items.slot(&item).is_some_and(|item| queues.extra(item).is_cancelled);
                if is_stopping && cx.has(Feature::Declarations) {
                    queues.item_groups.get_mut(slot).returning.insert(index);
                }
                let is_back = retry_member(queues, item, limiter, cx);
                let (has_skipped, has_returned) =
                    (has_skipped || is_back == Some(false), has_returned || is_back == Some(true));
                queues.item_groups.get_mut(slot).task =
                    Some(Task::Retry { next: index + 1, has_skipped, has_returned });
            }
            (Task::Delete, Some((index, item))) => {
                queues.item_groups.members.remove(&(slot, index));
                leave_group(queues, item, cx);
            }
            (Task::Retry { has_skipped: true, has_returned: true, .. }, None) => {
                queues.item_groups.set_task(slot, Some(Task::RETRY), cx)
            }
            (Task::Cancel(_) | Task::Retry { .. }, None) => {
                queues.item_groups.set_task(slot, None, cx);
                end_group_if_complete(queues, slot, cx);
            }
            (Task::Delete, None) => {
                let readers: Vec<Id> = queues.ties.readers_of(queues.item_groups.get(slot).id).collect();
                readers.into_iter().for_each(|reader| queues.unpin_dead_letter(reader, cx));
                release_merge(queues, slot, cx);
                queues.item_groups.set_task(slot, None, cx);
                queues.item_groups.rows.remove(slot);
                return;
            }
        }
    }
}

/// Cancels a map once the grants of whoever has cancelled its merge have turned out to cover all members.
fn check_canceller(queues: &mut Queues, slot: Slot<ItemGroup>, cx: &mut Context) {
    let group = queues.item_groups.get(slot);
    let Some((reach, from)) = group.canceller.as_ref().and_then(|it| Some((&it.reach, it.next?))) else { return };
    let (mut is_covered, mut next) = (true, None);
    for (index, item) in queues.item_groups.members_from(slot, from) {
        if !is_covered || cx.work.is_spent() {
            next = is_covered.then_some(index);
            break;
        }
        cx.work.spend(MEMBER_READ + reach.rows_per_test());
        let member = queues.find_anywhere(item);
        is_covered = member.is_none_or(|(queue, keys, _)| reach.contains(Some(&queues.queue_row(queue).name), keys));
    }
    if next.is_some() {
        return queues.item_groups.get_mut(slot).canceller.iter_mut().for_each(|it| it.next = next);
    }
    queues.item_groups.end_check_of_canceller(slot, cx);
    if is_covered {
        queues.item_groups.stop_members(slot, cx);
    }
}

fn cancel_member(queues: &mut Queues, item: Id, limiter: &mut Limiter, cx: &mut Context) {
    let Some(slot) = queues.items.slot(&item) else { return };
    cx.work.spend(CHANNEL_REMOVED);
    if matches!(queues.item_row(slot).state, State::InFlight(_)) {
        return stop_work(queues, slot);
    }
    queues.note_cancelled(slot, JobState::Cancelled, cx);
    if let Some(item) = queues.remove_item(slot, cx) {
        queues.update_channel(item.channel, limiter, cx);
    }
}

/// Returns whether the member is back in its queue. `None` if it needs no retry.
fn retry_member(queues: &mut Queues, id: Id, limiter: &mut Limiter, cx: &mut Context) -> Option<bool> {
    let row = queues.finished.rows().by_key(&id).filter(|row| row.ending.result != WorkResult::Done)?;
    let &FinishedItem { queue, channel, added_by, ref key_values, .. } = row;
    // A dead letter knows which dependencies have succeeded since.
    let letter = queues.dead_letters.slot(&id);
    let item = letter.map_or(&row.item, |letter| &queues.dead_letter(letter).item);
    if !takes_back(queues.queue_row(queue), queues.state(queue))
        || check_dependencies_again(queues, queue, item, key_values, cx).is_err()
    {
        return Some(false);
    }
    cx.work.spend(CHANNEL_REMOVED);
    let (mut item, key_values) = (item.clone(), key_values.clone());
    if let State::Delayed { due_ms } = item.state
        && due_ms > cx.now_ms
    {
        item.rare.to_mut().after.get_or_insert_default().due_ms = Some(due_ms);
    }
    letter.and_then(|letter| queues.remove_dead_letter(letter));
    let (death, died) = (Death::GivenUp, cx.revision());
    let letter =
        DeadLetter { queue, channel, key_values, item, death, died, died_ms: None, waited_ms: 0, is_pinned: false };
    return_dead_letter(queues, letter, added_by, false, limiter, cx);
    Some(true)
}

fn takes_back(row: &QueueRow, state: &QueueState) -> bool {
    !row.deleting && !is_queue_full(row, state)
}

/// Redrives the dead letters that have failed because of a group which runs again, and then those that failed because of them.
pub(super) fn redrive_dependents(queues: &mut Queues, group: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
    let id = queues.item_groups.get(group).id;
    if cx.has(Feature::DependentsReturnInSteps) {
        return plan_redrives(queues, group, id, cx);
    }
    let (mut running, mut left) = (VecDeque::from([id]), limits::WAITING_FOR_ONE);
    while let Some(id) = running.pop_front() {
        for slot in dead_dependents(queues, id).into_iter().take(left) {
            left -= 1;
            running.extend(redrive_dependent(queues, slot, limiter, cx));
        }
    }
}

pub(super) fn plan_redrives(queues: &mut Queues, group: Slot<ItemGroup>, running: Id, cx: &mut Context) {
    let letters: Vec<Id> =
        dead_dependents(queues, running).into_iter().rev().map(|slot| queues.dead_letter(slot).item.id).collect();
    cx.work.spend(letters.len());
    queues.item_groups.get_mut(group).dead_dependents.extend(letters);
}

/// Returns what runs again now: the item and its group, unless it has to stay a dead letter.
fn redrive_dependent(queues: &mut Queues, slot: Slot<DeadLetter>, limiter: &mut Limiter, cx: &mut Context) -> Vec<Id> {
    cx.work.spend(CHANNEL_REMOVED);
    let DeadLetter { queue, item, .. } = queues.dead_letter(slot);
    if !item.has_failed_dependency()
        || !takes_back(queues.queue_row(*queue), queues.state(*queue))
        || check_dependencies_of_dead_letter(queues, slot, cx).is_err()
    {
        return Vec::new();
    }
    let running = item.membership().map(|of| of.group).into_iter().chain([item.id]).collect();
    let added_by = queues.extras.get(item.id).added_by;
    if let Some(letter) = queues.remove_dead_letter(slot) {
        return_dead_letter(queues, letter, added_by, false, limiter, cx);
    }
    running
}

/// A dead letter no longer depends on a group that has succeeded since, but it is still one of its readers.
fn dead_dependents(queues: &Queues, id: Id) -> BTreeSet<Slot<DeadLetter>> {
    let readers =
        queues.ties.readers_of(id).take(limits::WAITING_FOR_ONE).filter_map(|it| queues.dead_letters.slot(&it));
    let cause = |slot| queues.dead_letter(slot).item.rare.after.as_ref().and_then(|held| held.failed);
    readers.filter(|slot| cause(*slot) == Some(id)).chain(queues.dependents.dead_letters_of(id)).collect()
}

/// A cancelled merge stays among the finished items only as long as its group.
fn release_merge(queues: &mut Queues, group: Slot<ItemGroup>, cx: &mut Context) {
    let merge = queues.item_groups.get(group).merge.as_ref().and_then(|(_, id)| queues.finished.rows().by_key(id));
    if let Some(id) = merge.filter(|row| row.ending.result == WorkResult::Cancelled).map(|row| row.item.id) {
        queues.unpin_finished(id, cx);
    }
}

/// The item goes on without its group, in whichever state it is.
fn leave_group(queues: &mut Queues, id: Id, cx: &mut Context) {
    cx.work.spend(2 * ROW_CHANGED);
    let Some(queue) = queues.find_anywhere(id).map(|(queue, ..)| queues.queue_row(queue).id) else { return };
    let letter =
        queues.dead_letters.slot(&id).and_then(|slot| queues.dead_letters.get_mut(slot)).map(|letter| &mut letter.item);
    if let Some(item) = queues.items.slot(&id).and_then(|slot| queues.items.get_mut(slot)).or(letter) {
        queues.ties.remove(item, || queue);
        item.notes_mut().membership = None;
        queues.ties.insert(item, || queue);
    }
    queues.unpin_finished(id, cx);
    queues.unpin_dead_letter(id, cx);
}

/// Items that still wait for the group fail.
pub(in crate::queue) fn begin_group_deletion(queues: &mut Queues, slot: Slot<ItemGroup>, cx: &mut Context) {
    queues.item_groups.set_check(slot, None, cx);
    queues.item_groups.get_mut(slot).canceller = None;
    queues.item_groups.set_task(slot, Some(Task::Delete), cx);
    queues.end_dependency(queues.item_groups.get(slot).id, WorkResult::Cancelled, cx);
}

/// In the copy of a space for one of its queues: the groups stay with the original.
pub(in crate::queue) fn delete_groups(queues: &mut Queues, cx: &mut Context) {
    for slot in queues.item_groups.rows.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
        begin_group_deletion(queues, slot, cx);
    }
}

/// Deletes a group that has not been in use for its `keep_ms`.
pub(in crate::queue) fn expire_group(queues: &mut Queues, slot: Slot<ItemGroup>, cx: &mut Context) {
    // A pinned dead letter stays because of the group, so the group must not stay because of it.
    let is_read = queues.ties.readers_of(queues.item_groups.get(slot).id).any(|reader| !queues.is_pinned(reader));
    let group = queues.item_groups.get_mut(slot);
    if group.counts.pending() > 0 || group.task.is_some() || is_read {
        group.used_ms = cx.now_ms;
    }
    let expires_ms = group.used_ms.saturating_add(group.keep_ms);
    if expires_ms > cx.now_ms {
        queues.item_groups.set_check(slot, Some(expires_ms), cx)
    } else {
        begin_group_deletion(queues, slot, cx)
    }
}
