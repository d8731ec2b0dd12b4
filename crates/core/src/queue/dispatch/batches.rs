//! Dequeues that collect a batch.
//!
//! ```text
//!  waits as usual ─► first item ─► goes on waiting, now for the same value of the key ─► full, or `fill_ms` is over ─► reply
//! ```
//! The consumer keeps its place before younger ones, so one batch fills before the next one starts. Collected items are in flight, and
//! count under limits. Their leases and maximum runtimes start with the reply. If there is no reply, they go back unstarted.

use std::sync::Arc;

use willow_model::KeyValues;
use willow_query::{Filter, Op};

use super::{
    background_search::search_in_background,
    consumers::{link_consumer, remove_consumer, return_batch},
    take_items::{DEQUEUE_BYTES, TakeRequest, Taken, delivery_view, take_items},
};
use crate::{
    Context, WaiterId,
    context::timer::Timer,
    limiter::Limiter,
    queue::{Queues, ROW_CHANGED, state::rows::Consumer},
    types::{
        dequeue::Dequeue,
        queue_outcome::{Delivered, Delivery, Outcome},
    },
};

impl Dequeue {
    /// The most items that one search takes. The first item of a batch decides which others belong to it.
    pub(super) fn items_at_once(&self) -> usize {
        if self.batch.as_ref().is_some_and(|batch| batch.key.is_some()) { 1 } else { self.max_items as usize }
    }

    /// From now on, it wants what belongs into a batch with this item.
    fn start_batch(&mut self, first: &KeyValues) {
        let Self { batch: Some(batch), query, wait_ms, .. } = self else { return };
        *wait_ms = batch.fill_ms.max(1);
        if let Some(key) = batch.key.take() {
            let same = first.get(&key).map_or(Op::Exists(false), |value| Op::Eq(value.to_value()));
            query.filter = Filter::and([Filter::term(key, same), query.filter.clone()]);
        }
    }
}

/// What the retry of a consumer's request still wants, after what it has collected. `None` if that is not known, because these items are gone.
pub(in crate::queue) fn rest_of(queues: &Queues, consumer: &Consumer, mut retry: Dequeue) -> Option<Dequeue> {
    if !consumer.batch.is_empty() {
        let item = consumer.batch.iter().find_map(|delivered| queues.items.by_key(&delivered.item))?;
        retry.start_batch(&queues.channel_row(item.channel).key_values);
        retry.max_items = consumer.dequeue.max_items;
    }
    Some(retry)
}

/// Gives at least one item to a waiting consumer. This ends its wait, unless its batch has capacity for more.
pub(in crate::queue) fn give_items(
    queues: &mut Queues,
    waiter: WaiterId,
    items: Vec<Delivery>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let Some(slot) = queues.consumers.slot(&waiter) else { return };
    let mut consumer = remove_consumer(queues, slot, cx).expect("its slot was just found");
    cx.timers.clear(consumer.deadline_ms, Timer::ConsumerWait(slot.tag()));
    let Some(fill_ms) = consumer.dequeue.batch.as_ref().map(|batch| batch.fill_ms) else {
        return cx.resolve(waiter, Ok(Outcome::Dequeued(items).into()));
    };
    if consumer.batch.is_empty() {
        consumer.deadline_ms = cx.after(fill_ms);
        Arc::make_mut(&mut consumer.dequeue).start_batch(&items[0].key_values);
    }
    let mut taken = Taken { items, ..Taken::default() };
    while !taken.items.is_empty() {
        add_to_batch(queues, &mut consumer, &taken.items, cx);
        if consumer.dequeue.max_items == 0 || consumer.batch_bytes >= DEQUEUE_BYTES {
            return reply_with_batch(queues, consumer, cx);
        }
        let request = TakeRequest::of_newcomer(&consumer.dequeue, consumer.entropy);
        taken = if cx.work.is_spent() {
            Taken::default()
        } else {
            take_items(queues, consumer.queue, request, limiter, cx)
        };
    }
    if consumer.deadline_ms <= cx.after(0) {
        return reply_with_batch(queues, consumer, cx);
    }
    let slot = queues.consumers.insert(consumer);
    link_consumer(&queues.consumers, &mut queues.queue_states, slot, cx);
    if !taken.is_done {
        search_in_background(queues, waiter, taken.scan, None, cx);
    }
}

fn add_to_batch(queues: &mut Queues, consumer: &mut Consumer, items: &[Delivery], cx: &mut Context) {
    Arc::make_mut(&mut consumer.dequeue).max_items -= items.len() as u32;
    for delivery in items {
        let slot = queues.items.slot(&delivery.item).expect("it was just delivered");
        queues.start_clocks(slot, consumer.deadline_ms, cx);
        consumer.batch.push(Delivered { item: delivery.item, token: delivery.token });
        consumer.batch_bytes += delivery.bytes();
    }
}

/// Ends the wait of a removed consumer with what it has collected, which may be nothing.
pub(in crate::queue) fn reply_with_batch(queues: &mut Queues, consumer: Consumer, cx: &mut Context) {
    let (mut items, mut unwanted) = (Vec::new(), Vec::new());
    for delivered in consumer.batch {
        cx.work.spend(ROW_CHANGED);
        let Ok(slot) = queues.delivery(consumer.queue, &delivered, cx.now_ms) else { continue };
        if queues.extra(slot).is_cancelled
            || !cx.callers.is_here(consumer.waiter)
            || queues.queue_row(consumer.queue).deleting
        {
            unwanted.push(delivered);
        } else {
            queues.start_clocks(slot, cx.after(0), cx);
            items.extend(delivery_view(queues, slot, cx));
        }
    }
    return_batch(queues, consumer.queue, unwanted, cx);
    cx.resolve(consumer.waiter, Ok(Outcome::Dequeued(items).into()));
}
