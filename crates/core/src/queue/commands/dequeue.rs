//! Takes items from a queue, and ends waits.

use std::sync::Arc;

use willow_model::{
    bugs::{self, Bug},
    limits as model_limits,
};

use super::release::release_unstarted;
use crate::{
    Context, Feature, LogVersion, Refusal, Reply, WaiterId,
    context::{jobs::Job, timer::Timer},
    limiter::Limiter,
    limits,
    paging::draw::mix,
    queue::{
        Error, Queues,
        dispatch::{
            background_search::{SEARCH_MS, extend_sweep, is_searching, search_in_background},
            batches::{give_items, reply_with_batch, rest_of},
            consumers::{link_consumer, remove_consumer, return_later},
            lapsed_claims::keep_wanted_claims,
            serve::{serve_consumers, serve_returned},
            take_items::{TakeRequest, Taken, take_items},
        },
        state::rows::{Consumer, LostDeliveries, QueueRow},
        validate,
    },
    table::{Slot, Table},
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

/// The cost of returning an item to its channel, in rows: some 10 µs.
const ITEM_RETURNED: usize = 100;

impl Dequeue {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        check(&self, cx.version)?;
        queues.recent_requests.note(queues.queue_row(queue).created, &self, cx.now_ms);
        if self.is_prefetch {
            validate::range("wait_ms", self.wait_ms, 0, 0)?;
            return Ok(Outcome::Dequeued(take_next(queues, queue, &self, limiter, cx)).into());
        }
        keep_wanted_claims(queues, queue, &self, limiter, cx);
        let seed = mix(cx.entropy, 0);
        let mut taken = Taken::default();
        let is_searched_for_equals = |queues: &Queues| {
            queues.background_searches.is_searched_for_equals(queues.queue_row(queue), queues.state(queue), &self)
        };
        let is_behind_offers = is_offering(queues, queue, cx);
        // If the search for others that want exactly the same is not complete, a new consumer waits behind them.
        if !is_behind_offers
            && (!is_searching(queues.queue_row(queue), queues.state(queue))
                || is_searched_for_equals(queues) != Some(false))
        {
            taken = take_items(queues, queue, TakeRequest::of_newcomer(&self, seed), limiter, cx);
        }
        // If that search is complete, there is nothing. Otherwise the others would have got it.
        let is_done = !is_behind_offers && (taken.is_done || is_searched_for_equals(queues) == Some(true));
        let collects = self.batch.is_some() && !cx.callers.is_full();
        let is_answered = if taken.items.is_empty() { self.wait_ms == 0 && is_done } else { !collects };
        if is_answered {
            return Ok(Outcome::Dequeued(taken.items).into());
        }
        let waiter = cx.new_waiter().ok_or(Refusal::TooManyWaiters)?;
        let deadline_ms = cx.after(if self.wait_ms == 0 { SEARCH_MS } else { self.wait_ms });
        let first_equal = is_behind_offers.then(|| queues.state(queue).groups.first_like(&self)).flatten();
        let must_be_answered = self.wait_ms == 0 && cx.has(Feature::BestItemFirst);
        let slot = queues.consumers.insert(Consumer {
            waiter,
            queue,
            dequeue: Arc::new(self),
            deadline_ms,
            entropy: seed,
            batch: vec![],
            batch_bytes: 0,
            is_copy: cx.is_copy,
        });
        link_consumer(&queues.consumers, &mut queues.queue_states, slot, cx);
        if !taken.items.is_empty() {
            give_items(queues, waiter, taken.items, limiter, cx);
        } else if !is_done && queues.state(queue).groups.group_of(waiter).is_some() {
            search_in_background(queues, waiter, taken.scan, None, cx);
        } else if let Some(first) = first_equal {
            search_in_background(queues, first, None, None, cx);
        } else if !is_done {
            extend_sweep(&mut queues.queues, queue, waiter, must_be_answered);
        }
        Ok(crate::Outcome::Waiting(waiter))
    }
}

/// Whether the queue's job has yet to offer new channels to those who wait. The job does that before any search, so a new
/// request has its search done by the job.
fn is_offering(queues: &Queues, queue: Slot<QueueRow>, cx: &Context) -> bool {
    !queues.state(queue).offers.is_empty() && cx.has(Feature::BestItemFirst) && !bugs::is_on(Bug::NewcomerTakesOffers)
}

/// Searches again for a consumer whose caller is back. It waits at its old position. Does nothing if it is not a
/// waiter of the Queue.
pub(in crate::queue) fn caller_is_back(queues: &mut Queues, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
    let Some(Consumer { queue, dequeue, is_copy, .. }) = queues.consumers.by_key(&waiter) else { return };
    let state = &mut queues.queue_states[*queue];
    state.groups.away.remove(&waiter);
    state.consumer_copies += usize::from(*is_copy);
    state.groups.insert(waiter, dequeue, &state.index);
    serve_returned(queues, waiter, limiter, cx);
}

/// What a waiting consumer wants by its retry, if that has another query or cursor.
pub(in crate::queue) fn changed_wait(
    queues: &Queues,
    waiter: WaiterId,
    retry: Dequeue,
    version: LogVersion,
) -> Result<Option<Dequeue>, Error> {
    let Some(consumer) = queues.consumers.by_key(&waiter) else { return Ok(None) };
    check(&retry, version)?;
    let differs = |wanted: &Dequeue| wanted.query != consumer.dequeue.query || wanted.order != consumer.dequeue.order;
    Ok(rest_of(queues, consumer, retry).filter(differs))
}

/// Lets a consumer wait for what [`changed_wait`] has returned. It keeps its position and its deadline. Its caller must be away, so that it is in no group.
pub(in crate::queue) fn change_wait(consumers: &mut Table<Consumer>, waiter: WaiterId, wanted: Dequeue) {
    if let Some(consumer) = consumers.slot(&waiter).and_then(|slot| consumers.get_mut(slot)) {
        consumer.dequeue = Arc::new(wanted);
    }
}

/// When the `wait_ms` of a consumer ends, and its timer. `None` if it only waits for a search, or for the rest of its batch.
pub(in crate::queue) fn deadline_of(consumers: &mut Table<Consumer>, waiter: WaiterId) -> Option<(&mut u64, Timer)> {
    let slot = consumers.slot(&waiter)?;
    let consumer = consumers.get_mut(slot).filter(|it| it.dequeue.wait_ms > 0 && it.batch.is_empty())?;
    Some((&mut consumer.deadline_ms, Timer::ConsumerWait(slot.tag())))
}

/// Ends the wait of a consumer whose deadline has come.
pub(in crate::queue) fn wait_expired(queues: &mut Queues, slot: Slot<Consumer>, cx: &mut Context) {
    if let Some(consumer) = remove_consumer(queues, slot, cx) {
        reply_with_batch(queues, consumer, cx);
    }
}

/// Returns items whose delivery did not reach the consumer: as many as the entry has time for, and the rest in a
/// job. The result is whether any of them was still in flight.
pub(in crate::queue) fn return_lost_deliveries(
    queues: &mut Queues,
    deliveries: &[Delivered],
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let is_running = deliveries.iter().any(|delivered| queues.running_item(delivered, cx.now_ms).is_some());
    let left = return_items(queues, deliveries, limiter, cx);
    return_later(&mut queues.lost_deliveries, deliveries[..left].to_vec(), cx);
    is_running
}

/// Continues to return such items.
pub(in crate::queue) fn continue_returning(
    queues: &mut Queues,
    slot: Slot<LostDeliveries>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let lost = queues.lost_deliveries.get_mut(slot).map(|lost| std::mem::take(&mut lost.deliveries));
    let mut deliveries = lost.unwrap_or_default();
    let left = return_items(queues, &deliveries, limiter, cx);
    deliveries.truncate(left);
    if deliveries.is_empty() {
        queues.lost_deliveries.remove(slot);
        cx.jobs.remove(Job::LostDeliveries(slot.tag()));
    } else if let Some(lost) = queues.lost_deliveries.get_mut(slot) {
        lost.deliveries = deliveries;
    }
}

/// Returns items from the last to the first, and says how many are left.
fn return_items(queues: &mut Queues, deliveries: &[Delivered], limiter: &mut Limiter, cx: &mut Context) -> usize {
    for (left, delivered) in deliveries.iter().enumerate().rev() {
        if cx.work.is_spent() {
            return left + 1;
        }
        cx.work.spend(ITEM_RETURNED);
        if let Some(slot) = queues.running_item(delivered, cx.now_ms) {
            release_unstarted(queues, slot, limiter, cx);
        }
    }
    0
}

/// Takes the next items, after consumers that were waiting for them.
pub(super) fn take_next(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    dequeue: &Dequeue,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Vec<Delivery> {
    keep_wanted_claims(queues, queue, dequeue, limiter, cx);
    serve_consumers(queues, limiter, cx);
    if is_offering(queues, queue, cx) {
        return Vec::new();
    }
    if is_searching(queues.queue_row(queue), queues.state(queue))
        && queues.background_searches.is_searched_for_equals(queues.queue_row(queue), queues.state(queue), dequeue)
            != Some(false)
    {
        return Vec::new();
    }
    take_items(queues, queue, TakeRequest::of_newcomer(dequeue, mix(cx.entropy, 0)), limiter, cx).items
}

pub(in crate::queue) fn check(dequeue: &Dequeue, version: LogVersion) -> Result<(), Error> {
    validate::batch("max_items", dequeue.max_items as usize)?;
    if let Some(lease_ms) = dequeue.lease_ms {
        validate::lease(lease_ms, version)?;
    }
    validate::range("wait_ms", dequeue.wait_ms, 0, limits::wait_max_ms(version))?;
    validate::label("consumer", dequeue.consumer.as_deref())?;
    validate::length("version", dequeue.version.as_deref().map_or(0, str::len), limits::VERSION_BYTES)?;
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
