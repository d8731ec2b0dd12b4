//! Takes items from a queue, and ends waits.

use std::sync::Arc;

use willow_model::limits as model_limits;

use crate::{
    Context, LogVersion, Refusal, Reply, WaiterId,
    context::jobs::Job,
    limiter::Limiter,
    limits,
    paging::draw::mix,
    queue::{
        Error, Queues,
        dispatch::take_items::{TakeRequest, Taken},
        state::rows::{Consumer, LostDeliveries, QueueRow},
        validate,
    },
    table::Slot,
    types::{
        dequeue::{Dequeue, Order, TolerationOperator},
        queue_outcome::{Delivered, Delivery, Outcome},
    },
};

declare! {
    Dequeue as it;
    since: since_query(Some(&it.query)).max(Feature::FairOrder.since_if(matches!(it.order, Order::Fair(_)))),
    cost: it.apply_cost(),
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: true,
    may_wait: it.wait_ms > 0 || it.batch.is_some(),
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
}

/// How long the queue is searched for a dequeue that does not want to wait, in ms.
pub(in crate::queue) const SEARCH_MS: u64 = 5000;
/// The cost of returning an item to its channel, in rows: some 10 µs.
const ITEM_RETURNED: usize = 100;

impl Queues {
    pub(in crate::queue) fn dequeue(&mut self, dequeue: Dequeue, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = self.active_queue(&dequeue.queue)?;
        check(&dequeue, cx.version)?;
        self.recent_requests.note(self.queue_row(queue).created, &dequeue, cx.now_ms);
        if dequeue.is_prefetch {
            validate::range("wait_ms", dequeue.wait_ms, 0, 0)?;
            return Ok(Outcome::Dequeued(self.take_next(queue, &dequeue, limiter, cx)).into());
        }
        let seed = mix(cx.entropy, 0);
        let mut taken = Taken::default();
        // If the search for others that want exactly the same is not complete, a new consumer waits behind them.
        if !self.is_searching(queue) || self.is_searched_for_equals(queue, &dequeue) != Some(false) {
            taken = self.take_items(
                queue,
                TakeRequest { dequeue: &dequeue, seed, offered: None, only: None, scan: None },
                limiter,
                cx,
            );
        }
        // If that search is complete, there is nothing. Otherwise the others would have got it.
        let is_done = taken.is_done || self.is_searched_for_equals(queue, &dequeue) == Some(true);
        let collects = dequeue.batch.is_some() && !cx.callers.is_full();
        let is_answered = if taken.items.is_empty() { dequeue.wait_ms == 0 && is_done } else { !collects };
        if is_answered {
            return Ok(Outcome::Dequeued(taken.items).into());
        }
        let waiter = cx.new_waiter().ok_or(Refusal::TooManyWaiters)?;
        let deadline_ms = cx.after(if dequeue.wait_ms == 0 { SEARCH_MS } else { dequeue.wait_ms });
        let dequeue = Arc::new(dequeue);
        let slot = self.consumers.insert(Consumer {
            waiter,
            queue,
            dequeue,
            deadline_ms,
            entropy: seed,
            batch: vec![],
            batch_bytes: 0,
            is_copy: cx.is_copy,
        });
        self.link_consumer(slot, cx);
        if !taken.items.is_empty() {
            self.give_items(waiter, taken.items, limiter, cx);
        } else if !is_done && self.state(queue).groups.group_of(waiter).is_some() {
            self.search_in_background(waiter, taken.scan, None, cx);
        } else if !is_done {
            self.extend_sweep(queue, waiter);
        }
        Ok(crate::Outcome::Waiting(waiter))
    }

    /// Searches again for a consumer whose caller is back. It waits at its old position. Does nothing if it is not a
    /// waiter of the Queue.
    pub(crate) fn caller_is_back(&mut self, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        let Some(Consumer { queue, dequeue, is_copy, .. }) = self.consumers.by_key(&waiter) else { return };
        let state = &mut self.queue_states[*queue];
        state.groups.away.remove(&waiter);
        state.consumer_copies += usize::from(*is_copy);
        state.groups.insert(waiter, dequeue, &state.index);
        self.serve_returned(waiter, limiter, cx);
    }

    /// Ends the wait of a consumer whose deadline has come.
    pub(crate) fn wait_expired(&mut self, slot: Slot<Consumer>, cx: &mut Context) {
        if let Some(consumer) = self.remove_consumer(slot) {
            self.reply_with_batch(consumer, cx);
        }
    }

    /// Returns items whose delivery did not reach the consumer: as many as the entry has time for, and the rest in a
    /// job.
    pub(crate) fn return_lost_deliveries(&mut self, deliveries: &[Delivered], limiter: &mut Limiter, cx: &mut Context) {
        let left = self.return_items(deliveries, limiter, cx);
        self.return_later(deliveries[..left].to_vec(), cx);
    }

    /// Continues to return such items.
    pub(crate) fn continue_returning(&mut self, slot: Slot<LostDeliveries>, limiter: &mut Limiter, cx: &mut Context) {
        let lost = self.lost_deliveries.get_mut(slot).map(|lost| std::mem::take(&mut lost.deliveries));
        let mut deliveries = lost.unwrap_or_default();
        let left = self.return_items(&deliveries, limiter, cx);
        deliveries.truncate(left);
        if deliveries.is_empty() {
            self.lost_deliveries.remove(slot);
            cx.jobs.remove(Job::LostDeliveries(slot.tag()));
        } else if let Some(lost) = self.lost_deliveries.get_mut(slot) {
            lost.deliveries = deliveries;
        }
    }

    /// Returns items from the last to the first, and says how many are left.
    fn return_items(&mut self, deliveries: &[Delivered], limiter: &mut Limiter, cx: &mut Context) -> usize {
        for (left, delivered) in deliveries.iter().enumerate().rev() {
            if cx.work.is_spent() {
                return left + 1;
            }
            cx.work.spend(ITEM_RETURNED);
            let Some(slot) = self.items.slot(&delivered.item) else { continue };
            let queue = self.channel_row(self.item_row(slot).channel).queue;
            if let Ok(slot) = self.delivery(queue, delivered, cx.now_ms) {
                self.release_unstarted(slot, limiter, cx);
            }
        }
        0
    }

    /// Takes the next items, after consumers that were waiting for them.
    pub(in crate::queue) fn take_next(
        &mut self,
        queue: Slot<QueueRow>,
        dequeue: &Dequeue,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Vec<Delivery> {
        self.serve_consumers(limiter, cx);
        if self.is_searching(queue) && self.is_searched_for_equals(queue, dequeue) != Some(false) {
            return Vec::new();
        }
        let request = TakeRequest { dequeue, seed: mix(cx.entropy, 0), offered: None, only: None, scan: None };
        self.take_items(queue, request, limiter, cx).items
    }
}

pub(in crate::queue) fn check(dequeue: &Dequeue, version: LogVersion) -> Result<(), Error> {
    validate::batch("max_items", dequeue.max_items as usize)?;
    if let Some(lease_ms) = dequeue.lease_ms {
        validate::lease(lease_ms, version)?;
    }
    validate::range("wait_ms", dequeue.wait_ms, 0, limits::wait_max_ms(version))?;
    validate::label("consumer", dequeue.consumer.as_deref())?;
    validate::length("tolerations", dequeue.tolerations.len(), limits::TOLERATIONS)?;
    validate::query(&dequeue.query)?;
    if let Some(batch) = &dequeue.batch {
        validate::range("batch_wait_ms", batch.fill_ms, 0, limits::BATCH_FILL_MAX_MS)?;
        if batch
            .key
            .as_ref()
            .is_some_and(|key| key.metadata_key().is_some() || willow_model::fields::field(key).is_some())
        {
            return Err(validate::out_of_bounds("batch_key", "a key of the items, and no metadata or field"));
        }
    }
    for toleration in &dequeue.tolerations {
        validate::label("tolerations.key", toleration.key.as_deref())?;
        if let TolerationOperator::Equal(value) = &toleration.operator {
            validate::label("tolerations.value", Some(value))?;
            if toleration.key.is_none() {
                return Err(validate::out_of_bounds("tolerations.key", "given, unless the operator is Exists"));
            }
        }
    }
    match &dequeue.order {
        Order::RoundRobin { cursor } => {
            validate::chosen_name("order.cursor", cursor, model_limits::CURSOR_NAME_BYTES, version)
        }
        Order::By(keys) => {
            validate::range("order_by", keys.len() as u64, 1, model_limits::QUERY_ORDER_KEYS as u64)?;
            validate::query(&crate::queue::dispatch::consumer_groups::channel_query(dequeue))
        }
        Order::Fair(fair) => {
            validate::length("order.fair.weights", fair.weights.len(), limits::FAIR_WEIGHTS)?;
            fair.weights.iter().try_for_each(|(value, weight)| {
                let value = value.as_ref().check();
                value.map_err(|error| validate::out_of_bounds("order.fair.weights.value", error.to_string()))?;
                validate::range("order.fair.weights.weight", (*weight).into(), 1, limits::FAIR_WEIGHT_MAX.into())
            })
        }
        Order::Oldest | Order::Priority | Order::Random | Order::LongestIdle => Ok(()),
    }
}
