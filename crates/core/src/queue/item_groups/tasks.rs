//! Goes through the members of a group in steps, to cancel them, to retry them, or to delete the group.

use std::collections::{BTreeSet, VecDeque};

use willow_model::Id;

use super::rows::{ItemGroup, Task};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        CHANNEL_REMOVED, Death, Queues, ROW_CHANGED, WorkResult,
        admin::return_dead_letter::{is_queue_full, return_dead_letter},
        state::{
            finished_items::FinishedItem,
            rows::{DeadLetter, QueueRow, State},
        },
    },
    table::Slot,
};

/// The cost of looking at a member, in rows.
const MEMBER_READ: usize = 4;

impl Queues {
    pub(crate) fn continue_group_task(&mut self, slot: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
        while let Some(task) = self.item_groups.get(slot).task.filter(|_| !cx.work.is_spent()) {
            cx.work.spend(MEMBER_READ);
            if let Some(letter) = self.item_groups.get_mut(slot).dead_dependents.pop() {
                let running = self.dead_letters.slot(&letter).map(|letter| self.redrive_dependent(letter, limiter, cx));
                running.into_iter().flatten().for_each(|id| self.plan_redrives(slot, id, cx));
                continue;
            }
            let from = match task {
                Task::Cancel(next) | Task::Retry { next, .. } => next,
                Task::Delete => 0,
            };
            let next = self.item_groups.members_from(slot, from).next();
            match (task, next) {
                (Task::Cancel(_), Some((index, item))) => {
                    self.item_groups.get_mut(slot).task = Some(Task::Cancel(index + 1));
                    self.cancel_member(item, limiter, cx);
                }
                (Task::Retry { has_skipped, has_returned, .. }, Some((index, item))) => {
                    let is_back = self.retry_member(item, limiter, cx);
                    let (has_skipped, has_returned) =
                        (has_skipped || is_back == Some(false), has_returned || is_back == Some(true));
                    self.item_groups.get_mut(slot).task =
                        Some(Task::Retry { next: index + 1, has_skipped, has_returned });
                }
                (Task::Delete, Some((index, item))) => {
                    self.item_groups.members.remove(&(slot, index));
                    self.leave_group(item, cx);
                }
                (Task::Retry { has_skipped: true, has_returned: true, .. }, None) => {
                    self.item_groups.set_task(slot, Some(Task::RETRY), cx)
                }
                (Task::Cancel(_) | Task::Retry { .. }, None) => {
                    self.item_groups.set_task(slot, None, cx);
                    self.end_group_if_complete(slot, cx);
                }
                (Task::Delete, None) => {
                    self.item_groups.set_task(slot, None, cx);
                    self.item_groups.rows.remove(slot);
                    return;
                }
            }
        }
    }

    fn cancel_member(&mut self, item: Id, limiter: &mut Limiter, cx: &mut Context) {
        let Some(slot) = self.items.slot(&item) else { return };
        cx.work.spend(CHANNEL_REMOVED);
        if matches!(self.item_row(slot).state, State::InFlight(_)) {
            return self.stop_work(slot);
        }
        self.note_cancelled(slot, cx);
        if let Some(item) = self.remove_item(slot, cx) {
            self.update_channel(item.channel, limiter, cx);
        }
    }

    /// Returns whether the member is back in its queue. `None` if it needs no retry.
    fn retry_member(&mut self, id: Id, limiter: &mut Limiter, cx: &mut Context) -> Option<bool> {
        let row = self.finished.rows().by_key(&id).filter(|row| row.ending.result != WorkResult::Done)?;
        let &FinishedItem { queue, channel, added_by, ref key_values, .. } = row;
        // A dead letter knows which dependencies have succeeded since.
        let letter = self.dead_letters.slot(&id);
        let item = letter.map_or(&row.item, |letter| &self.dead_letter(letter).item);
        if !self.takes_back(queue) || self.check_dependencies_again(queue, item, key_values, cx).is_err() {
            return Some(false);
        }
        cx.work.spend(CHANNEL_REMOVED);
        let (mut item, key_values) = (item.clone(), key_values.clone());
        if let State::Delayed { due_ms } = item.state
            && due_ms > cx.now_ms
        {
            item.after.get_or_insert_default().due_ms = Some(due_ms);
        }
        letter.and_then(|letter| self.remove_dead_letter(letter));
        let letter = DeadLetter { queue, channel, key_values, item, death: Death::GivenUp, died: cx.revision() };
        return_dead_letter(self, letter, added_by, false, limiter, cx);
        Some(true)
    }

    fn takes_back(&self, queue: Slot<QueueRow>) -> bool {
        !self.queue_row(queue).deleting && !is_queue_full(self.queue_row(queue), self.state(queue))
    }

    /// Redrives the dead letters that have failed because of a group which runs again, and then those that failed because of them.
    pub(super) fn redrive_dependents(&mut self, group: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
        let id = self.item_groups.get(group).id;
        if cx.has(Feature::DependentsReturnInSteps) {
            return self.plan_redrives(group, id, cx);
        }
        let (mut running, mut left) = (VecDeque::from([id]), limits::WAITING_FOR_ONE);
        while let Some(id) = running.pop_front() {
            for slot in self.dead_dependents(id).into_iter().take(left) {
                left -= 1;
                running.extend(self.redrive_dependent(slot, limiter, cx));
            }
        }
    }

    fn plan_redrives(&mut self, group: Slot<ItemGroup>, running: Id, cx: &mut Context) {
        let letters: Vec<Id> =
            self.dead_dependents(running).into_iter().rev().map(|slot| self.dead_letter(slot).item.id).collect();
        cx.work.spend(letters.len());
        self.item_groups.get_mut(group).dead_dependents.extend(letters);
    }

    /// Returns what runs again now: the item and its group, unless it has to stay a dead letter.
    fn redrive_dependent(&mut self, slot: Slot<DeadLetter>, limiter: &mut Limiter, cx: &mut Context) -> Vec<Id> {
        cx.work.spend(CHANNEL_REMOVED);
        let DeadLetter { queue, item, .. } = self.dead_letter(slot);
        if !item.has_failed_dependency()
            || !self.takes_back(*queue)
            || self.check_dependencies_of_dead_letter(slot, cx).is_err()
        {
            return Vec::new();
        }
        let running = item.membership().map(|of| of.group).into_iter().chain([item.id]).collect();
        let added_by = self.extras.get(item.id).added_by;
        if let Some(letter) = self.remove_dead_letter(slot) {
            return_dead_letter(self, letter, added_by, false, limiter, cx);
        }
        running
    }

    /// A dead letter no longer depends on a group that has succeeded since, but it is still one of its readers.
    fn dead_dependents(&self, id: Id) -> BTreeSet<Slot<DeadLetter>> {
        let readers =
            self.ties.readers_of(id).take(limits::WAITING_FOR_ONE).filter_map(|it| self.dead_letters.slot(&it));
        let cause = |slot| self.dead_letter(slot).item.after.as_ref().and_then(|held| held.failed);
        readers.filter(|slot| cause(*slot) == Some(id)).chain(self.dependents.dead_letters_of(id)).collect()
    }

    /// The item goes on without its group, in whichever state it is.
    fn leave_group(&mut self, id: Id, cx: &mut Context) {
        cx.work.spend(2 * ROW_CHANGED);
        let Some(queue) = self.find_anywhere(id).map(|(queue, ..)| self.queue_row(queue).id) else { return };
        let letter =
            self.dead_letters.slot(&id).and_then(|slot| self.dead_letters.get_mut(slot)).map(|letter| &mut letter.item);
        if let Some(item) = self.items.slot(&id).and_then(|slot| self.items.get_mut(slot)).or(letter) {
            self.ties.remove(item, || queue);
            item.notes_mut().membership = None;
            self.ties.insert(item, || queue);
        }
        self.unpin_finished(id, cx);
    }

    /// Items that still wait for the group fail.
    pub(super) fn begin_group_deletion(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        self.item_groups.set_check(slot, None, cx);
        self.item_groups.set_task(slot, Some(Task::Delete), cx);
        self.end_dependency(self.item_groups.get(slot).id, WorkResult::Cancelled, cx);
    }

    /// In the copy of a space for one of its queues: the groups stay with the original.
    pub(crate) fn delete_groups(&mut self, cx: &mut Context) {
        for slot in self.item_groups.rows.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.begin_group_deletion(slot, cx);
        }
    }

    /// Deletes a group that has not been in use for its `keep_ms`.
    pub(crate) fn expire_group(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        let group = self.item_groups.get_mut(slot);
        if group.counts.pending() > 0 || group.task.is_some() || self.ties.readers_of(group.id).next().is_some() {
            group.used_ms = cx.now_ms;
        }
        let expires_ms = group.used_ms.saturating_add(group.keep_ms);
        if expires_ms > cx.now_ms {
            self.item_groups.set_check(slot, Some(expires_ms), cx)
        } else {
            self.begin_group_deletion(slot, cx)
        }
    }
}
