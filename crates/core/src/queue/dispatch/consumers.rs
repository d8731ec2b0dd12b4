//! Starts and ends the waits of consumers.

use std::sync::Arc;

use crate::{
    Context, Reply, WaiterId,
    context::{jobs::Job, timer::Timer},
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{Consumer, LostDeliveries, QueueRow},
    },
    table::Slot,
    types::queue_outcome::Delivered,
};

impl Queues {
    /// Sets up what is derived from a waiting consumer.
    pub(in crate::queue) fn link_consumer(&mut self, slot: Slot<Consumer>, cx: &mut Context) {
        let consumer = self.consumers.get(slot).expect("the caller's consumer is stored");
        let state = &mut self.queue_states[consumer.queue];
        if cx.callers.is_away(consumer.waiter) {
            state.groups.away.insert(consumer.waiter);
        } else {
            state.groups.insert(consumer.waiter, &consumer.dequeue, &state.index);
            state.consumer_copies += usize::from(consumer.is_copy);
        }
        cx.timers.set(consumer.deadline_ms, Timer::ConsumerWait(slot.tag()));
    }

    /// Sets a consumer aside whose caller has gone away. Does nothing if it is not a waiter of the Queue.
    pub(crate) fn caller_leaves(&mut self, waiter: WaiterId) {
        let Some(Consumer { queue, dequeue, is_copy, .. }) = self.consumers.by_key(&waiter) else { return };
        let dequeue = Arc::clone(dequeue);
        let state = &mut self.queue_states[*queue];
        state.groups.remove(waiter, &dequeue);
        state.groups.away.insert(waiter);
        state.consumer_copies -= usize::from(*is_copy);
        self.hand_on_search(waiter, &dequeue);
    }

    /// Removes a waiting consumer.
    pub(in crate::queue) fn remove_consumer(&mut self, slot: Slot<Consumer>) -> Option<Consumer> {
        let consumer = self.consumers.remove(slot)?;
        let state = self.state_mut(consumer.queue);
        state.consumer_copies -= usize::from(consumer.is_copy && !state.groups.away.contains(&consumer.waiter));
        state.groups.remove(consumer.waiter, &consumer.dequeue);
        self.hand_on_search(consumer.waiter, &consumer.dequeue);
        Some(consumer)
    }

    /// Ends a wait with a reply.
    pub(crate) fn end_wait(&mut self, waiter: WaiterId, reply: Reply, cx: &mut Context) {
        let Some(slot) = self.consumers.slot(&waiter) else { return };
        if let Some(consumer) = self.remove_consumer(slot) {
            cx.timers.clear(consumer.deadline_ms, Timer::ConsumerWait(slot.tag()));
            self.return_batch(consumer.queue, consumer.batch, cx);
            cx.resolve(waiter, reply);
        }
    }

    /// Leaves collected items to a job. Their leases start anew: after an outage, they would expire first, and cost an attempt.
    pub(in crate::queue) fn return_batch(&mut self, queue: Slot<QueueRow>, batch: Vec<Delivered>, cx: &mut Context) {
        for delivered in &batch {
            cx.work.spend(ROW_CHANGED);
            if let Ok(slot) = self.delivery(queue, delivered, cx.now_ms) {
                self.start_clocks(slot, cx.after(0), cx);
            }
        }
        self.return_later(batch, cx);
    }

    /// Leaves such items to a job.
    pub(in crate::queue) fn return_later(&mut self, deliveries: Vec<Delivered>, cx: &mut Context) {
        if !deliveries.is_empty() {
            let slot = self.lost_deliveries.insert(LostDeliveries { since: cx.next_revision(), deliveries });
            cx.jobs.add(Job::LostDeliveries(slot.tag()));
        }
    }
}
