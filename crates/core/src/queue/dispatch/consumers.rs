//! Starts and ends the waits of consumers.

use std::sync::Arc;

use super::ended_waits::note_end_of_wait;
use crate::{
    Context, Reply, WaiterId,
    context::{jobs::Job, timer::Timer},
    queue::{
        Queues, ROW_CHANGED,
        state::{
            rows::{Consumer, LostDeliveries, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
    types::queue_outcome::Delivered,
};

/// Sets up what is derived from a waiting consumer.
pub(in crate::queue) fn link_consumer(
    consumers: &Table<Consumer>,
    states: &mut QueueStates,
    slot: Slot<Consumer>,
    cx: &mut Context,
) {
    let consumer = consumers.get(slot).expect("the caller's consumer is stored");
    let state = &mut states[consumer.queue];
    if cx.callers.is_away(consumer.waiter) {
        state.groups.away.insert(consumer.waiter);
    } else {
        state.groups.insert(consumer.waiter, &consumer.dequeue, &state.index);
        state.consumer_copies += usize::from(consumer.is_copy);
    }
    cx.timers.set(consumer.deadline_ms, Timer::ConsumerWait(slot.tag()));
}

/// Sets a consumer aside whose caller has gone away. Does nothing if it is not a waiter of the Queue.
pub(in crate::queue) fn caller_leaves(queues: &mut Queues, waiter: WaiterId) {
    let Some(Consumer { queue, dequeue, is_copy, .. }) = queues.consumers.by_key(&waiter) else { return };
    let dequeue = Arc::clone(dequeue);
    let state = &mut queues.queue_states[*queue];
    state.groups.remove(waiter, &dequeue);
    state.groups.away.insert(waiter);
    state.consumer_copies -= usize::from(*is_copy);
    queues.background_searches.hand_on(&mut queues.queue_states, waiter, &dequeue);
}

/// Its caller has gone by itself, and may come back with a new request. Does nothing if it is not a waiter of the Queue.
pub(in crate::queue) fn note_cut_wait(queues: &mut Queues, waiter: WaiterId, cx: &mut Context) {
    let Some(Consumer { queue, dequeue, deadline_ms, .. }) = queues.consumers.by_key(&waiter) else { return };
    let (queue, dequeue, deadline_ms) = (*queue, Arc::clone(dequeue), *deadline_ms);
    note_end_of_wait(queues, (queue, &dequeue), deadline_ms, cx);
}

/// Removes a waiting consumer.
pub(in crate::queue) fn remove_consumer(
    queues: &mut Queues,
    slot: Slot<Consumer>,
    cx: &mut Context,
) -> Option<Consumer> {
    let consumer = queues.consumers.remove(slot)?;
    let state = queues.state_mut(consumer.queue);
    state.consumer_copies -= usize::from(consumer.is_copy && !state.groups.away.contains(&consumer.waiter));
    state.groups.remove(consumer.waiter, &consumer.dequeue);
    queues.background_searches.hand_on(&mut queues.queue_states, consumer.waiter, &consumer.dequeue);
    if !cx.callers.is_away(consumer.waiter) {
        note_end_of_wait(queues, (consumer.queue, &consumer.dequeue), consumer.deadline_ms, cx);
    }
    Some(consumer)
}

/// Ends a wait with a reply.
pub(in crate::queue) fn end_wait(queues: &mut Queues, waiter: WaiterId, reply: Reply, cx: &mut Context) {
    let Some(slot) = queues.consumers.slot(&waiter) else { return };
    if let Some(consumer) = remove_consumer(queues, slot, cx) {
        cx.timers.clear(consumer.deadline_ms, Timer::ConsumerWait(slot.tag()));
        return_batch(queues, consumer.queue, consumer.batch, cx);
        cx.resolve(waiter, reply);
    }
}

/// Leaves collected items to a job. Their leases start anew: after an outage, they would expire first, and cost an attempt.
pub(super) fn return_batch(queues: &mut Queues, queue: Slot<QueueRow>, batch: Vec<Delivered>, cx: &mut Context) {
    for delivered in &batch {
        cx.work.spend(ROW_CHANGED);
        if let Ok(slot) = queues.delivery(queue, delivered, cx.now_ms) {
            queues.start_clocks(slot, cx.after(0), cx);
        }
    }
    return_later(&mut queues.lost_deliveries, batch, cx);
}

/// Leaves such items to a job.
pub(in crate::queue) fn return_later(
    lost_deliveries: &mut Table<LostDeliveries>,
    deliveries: Vec<Delivered>,
    cx: &mut Context,
) {
    if !deliveries.is_empty() {
        let slot = lost_deliveries.insert(LostDeliveries { since: cx.next_revision(), deliveries });
        cx.jobs.add(Job::LostDeliveries(slot.tag()));
    }
}
