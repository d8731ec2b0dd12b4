//! Deletes a queue. Callers no longer see it at once; its rows are removed in steps.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use crate::{
    Context, Refusal, Reply,
    context::{jobs::Job, timer::Timer},
    ids::Selector,
    limiter::Limiter,
    queue::{
        CHANNEL_REMOVED, Error, Queues, ROW_CHANGED, WorkResult,
        state::{
            queues::add_job,
            rows::{Channel, QueueRow, State},
        },
    },
    table::Slot,
    types::queue_outcome::Outcome,
};

/// Deletes a queue and everything in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteQueue {
    /// The queue.
    pub queue: Selector,
    /// If given, the queue must have this revision.
    pub if_match: Option<Revision>,
}

declare! {
    DeleteQueue as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Deleted, Target::Queue(it.queue.clone()))),
}

/// Items of a channel that are removed before the entry's budget is checked again.
const AT_ONCE: usize = 64;

impl Queues {
    pub(in crate::queue) fn delete_queue(
        &mut self,
        command: &DeleteQueue,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Reply {
        let slot = self.active_queue(&command.queue)?;
        self.check_revision(slot, command.if_match)?;
        self.begin_deletion(slot, limiter, cx);
        Ok(Outcome::Deleting.into())
    }

    /// Removes the contents of a queue, at once or in steps.
    pub(in crate::queue) fn begin_deletion(&mut self, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        let revision = cx.next_revision();
        let row = self.queue_mut(slot);
        cx.timers.reset(Timer::PauseEnd(slot.tag()), row.next_pause_end_ms(), None);
        cx.timers.reset(Timer::FinishedItems(slot.tag()), row.finished_check_ms.take(), None);
        row.deleting = true;
        row.revision = revision;
        row.purges.clear();
        row.sweep = None;
        row.sources.clear();
        row.receipts.clear();
        self.forget_fair_keys(slot, cx);
        self.query_taints.set(&mut self.queue_states[slot], slot, vec![]);
        self.continue_opening(slot, limiter, cx);
        if self.delete_rows(slot, limiter, cx) {
            self.end_deletion(slot, cx);
        } else {
            add_job(&mut self.queues, slot, cx);
        }
    }

    /// Ends waits and removes rows of a queue, as far as the entry's budget allows. Returns true when none are left.
    pub(in crate::queue) fn delete_rows(
        &mut self,
        queue: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> bool {
        while !cx.work.is_spent()
            && let Some(schedule) = self.schedules.any_of(queue)
        {
            cx.work.spend(ROW_CHANGED);
            self.schedules.remove(schedule);
        }
        while !cx.work.is_spent()
            && let Some(waiter) = self.state(queue).groups.anyone()
        {
            cx.work.spend(ROW_CHANGED);
            self.end_wait(waiter, Err(self.why_gone(queue)), cx);
        }
        while !cx.work.is_spent() {
            let Some(channel) = self.state(queue).index.by_id(None).next().map(Slot::of_doc) else { break };
            cx.work.spend(CHANNEL_REMOVED);
            self.delete_items(channel, limiter, cx);
        }
        while !cx.work.is_spent()
            && let Some(&(_, letter)) = self.state(queue).dead_letters_by_age.first()
        {
            cx.work.spend(ROW_CHANGED);
            self.remove_dead_letter(letter);
        }
        while !cx.work.is_spent()
            && let Some(finished) = self.finished.take_any(queue)
        {
            cx.work.spend(ROW_CHANGED);
            self.member_lost(finished.item.membership(), Some(finished.ending.result), cx);
        }
        let state = self.state(queue);
        let is_empty = self.finished.counts(&self.queues, queue).items == 0
            && self.schedules.count_of(queue) == 0
            && state.groups.anyone().is_none()
            && state.index.is_empty()
            && state.dead_letters_by_age.is_empty();
        is_empty && self.histories.delete(queue, cx)
    }

    /// Removes some items of a channel. Removes the channel with its last item.
    fn delete_items(&mut self, channel: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
        let state = &self.channel_row(channel).state;
        let lines = state.in_flight.iter().chain(state.waiting.iter()).chain(state.delayed.iter());
        let items: Vec<_> = lines.take(AT_ONCE).map(|entry| entry.item).collect();
        for item in items {
            cx.work.spend(ROW_CHANGED);
            if self.ties.of_queue(self.queue_of(self.item_row(item)).id) > 0 {
                self.end_dependency(self.item_row(item).id, WorkResult::Cancelled, cx);
                self.member_lost(self.item_row(item).membership(), None, cx);
            }
            if matches!(self.item_row(item).state, State::InFlight(_)) {
                self.end_delivery(item, false, limiter, cx);
                self.remove_ended_item(item, cx);
            } else {
                self.remove_item(item, cx);
            }
        }
        if self.channel_row(channel).items() == 0 {
            self.leave_pool(channel, limiter);
            self.channel_mut(channel).meta = None;
        }
        self.update_channel(channel, limiter, cx);
    }

    /// The queue is empty now.
    pub(in crate::queue) fn end_deletion(&mut self, slot: Slot<QueueRow>, cx: &mut Context) {
        if self.queue_row(slot).moved_to.is_none() {
            return self.remove_queue(slot, cx);
        }
        self.queue_mut(slot).has_job = false;
        cx.jobs.remove(Job::Queue(slot.tag()));
    }

    pub(in crate::queue) fn remove_queue(&mut self, slot: Slot<QueueRow>, cx: &mut Context) {
        let Some(row) = self.queues.remove(slot) else { return };
        cx.jobs.remove(Job::Queue(slot.tag()));
        self.directory.remove(slot, &row);
        self.queue_states.remove(slot);
    }

    /// What the waiting consumers of a queue hear when its contents are removed.
    pub(in crate::queue) fn why_gone(&self, queue: Slot<QueueRow>) -> Refusal {
        let moved_to = self.queue_row(queue).moved_to;
        moved_to.map_or_else(|| Error::QueueDeleting.into(), |space| Refusal::QueueMoved { space })
    }
}
