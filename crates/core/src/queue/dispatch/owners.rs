//! Work of a share goes before other work, if a limit has no more capacity than it has guaranteed to the share.
//!
//! ```text
//!  a consumer is about to get borrowed work ──► is there more capacity than others are guaranteed? ──► yes: it gets this work
//!                                                           │ no
//!                                                           └──► has one of them work for this consumer? ──► it gets that instead
//! ```
//! If the capacity is in use, the claim of this work waits in the wait queue of the Limiter. Borrowed work hears of it when its
//! lease is renewed. A claim waits only for a worker: one that has just tried to take the item, or the one that would have to stop.
//!
//! Workers are often as many as a limit allows. Then no claim waits in its wait queue, and only this decides who gets a free slot.

use std::sync::Arc;

use willow_model::{
    Key, KeyValues,
    bugs::{self, Bug},
    reserved,
};
use willow_query::{Filter, Op, Query};

use super::{
    channel_order::ChannelOrder,
    pick_channel::pick_channel,
    picker::{Pick, Picker, wants},
    sides::{COMPARED_MAX, Candidate, is_served},
    waiting_claims::{claim_of, join_wait_queue},
};
use crate::{
    Context, Feature, WaiterId,
    ids::Selector,
    limiter::Limiter,
    limits,
    queue::{
        PauseKind, Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, QueueRow},
        },
    },
    table::Slot,
    types::dequeue::{Dequeue, Order},
};

/// What it costs to look for the work of a share, in rows.
const COST_OF_OWNER: usize = 4;

/// The most that a lease stores of a request, in bytes.
const REQUEST_BYTES_MAX: usize = 2048;

/// What the leases of this request keep of it: see [`crate::queue::state::rows::Lease::request`].
pub(super) fn request_for_lease(dequeue: &Dequeue, limiter: &Limiter, cx: &Context) -> Option<Arc<Dequeue>> {
    if !limiter.has_shares() || !cx.has(Feature::PreemptionForWorkers) {
        return None;
    }
    let anything = anything(dequeue.queue.clone());
    let request =
        Dequeue { query: dequeue.query.clone(), tolerations: dequeue.tolerations.clone(), ..anything.clone() };
    if request == anything {
        return None;
    }
    let bytes = willow_encoding::to_vec(cx.version.layout(), &request).len();
    // Then nothing is preempted for this worker while it is busy.
    let nothing = || Dequeue { query: Query { ids: Some(vec![]), ..Query::default() }, ..anything };
    Some(Arc::new(if bytes <= REQUEST_BYTES_MAX { request } else { nothing() }))
}

/// The request of a worker that takes every item without taints.
pub(super) fn anything(queue: Selector) -> Dequeue {
    Dequeue {
        queue,
        query: Query::default(),
        order: Order::Priority,
        tolerations: Vec::new(),
        max_items: 1,
        lease_ms: None,
        wait_ms: 0,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    }
}

/// The best channel for the consumer among those that go before this one.
pub(super) fn owner_before(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    channel: Slot<Channel>,
    dequeue: &Dequeue,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    if !limiter.has_shares() {
        return None;
    }
    let owners = limiter.owners_before(&queues.counter_of(channel), &queues.demand_of(channel), cx);
    owner_among(queues, queue, &owners, dequeue, limiter, cx)
}

/// Work of these owners in one of the queues, and the longest-waiting consumer there that wants it.
pub(super) fn awaited_owner(
    queues: &mut Queues,
    owners: &[KeyValues],
    among: &[Slot<QueueRow>],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Candidate> {
    for queue in among.iter().copied().take(if owners.is_empty() { 0 } else { COMPARED_MAX }) {
        let mut next = WaiterId(0);
        for _ in 0..COMPARED_MAX {
            let Some(other) =
                queues.state(queue).groups.next(next).filter(|_| is_served(queues, queue) && !cx.work.is_spent())
            else {
                break;
            };
            let dequeue = Arc::clone(&queues.consumers.by_key(&other)?.dequeue);
            if let Some(owner) = owner_among(queues, queue, owners, &dequeue, limiter, cx) {
                return Some((owner, other));
            }
            next = WaiterId(other.0 + 1);
        }
    }
    None
}

/// The best channel for the consumer among the work of these owners.
pub(super) fn owner_among(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    owners: &[KeyValues],
    dequeue: &Dequeue,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    if owners.is_empty() {
        return None;
    }
    cx.work.spend(owners.len() * COST_OF_OWNER);
    let of_channel = |(key, value): (&str, willow_model::ValueRef<'_>)| {
        (key != reserved::QUEUE_NAME).then_some(())?;
        Some(Filter::term(Key::new(key).ok()?, Op::Eq(value.to_value())))
    };
    let of_owners = Filter::or(owners.iter().map(|owner| Filter::and(owner.iter().filter_map(of_channel))));
    let filter = Filter::and([dequeue.query.filter.clone(), of_owners]);
    // They have no turns: this is about one item.
    let order = match &dequeue.order {
        Order::Fair(_) | Order::RoundRobin { .. } => Order::Priority,
        order => order.clone(),
    };
    let dequeue = Dequeue { query: Query { filter, ..dequeue.query.clone() }, order, max_items: 1, ..dequeue.clone() };
    let mut picker = Picker::new(queue, &dequeue, queues.state(queue), &mut cx.work);
    let Pick::Channel(owner) = pick_channel(queues, &mut picker, cx) else { return None };
    limiter.is_guaranteed(&queues.counter_of(owner), &queues.demand_of(owner), cx.now_ms).then_some(owner)
}

/// A channel has a new next item, which no worker has asked for yet. If others use the capacity that is guaranteed to it, the
/// first worker that does ask must find it, although a limit blocks the channel.
pub(in crate::queue) fn want_back_if_wanted(
    queues: &mut Queues,
    slot: Slot<Channel>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if !cx.has(Feature::PreemptionForWorkers) {
        return want_back(queues, slot, limiter, cx);
    }
    if limiter.has_shares()
        && queues.channels.get(slot).is_some_and(|channel| channel.blocked_by.is_some())
        && limiter.is_lent_out(&queues.counter_of(slot), &queues.demand_of(slot), cx).is_some()
    {
        queues.unblock_channel(slot, limiter);
    }
}

/// A worker wants the next item of a channel. If others use the capacity that is guaranteed to it, its claim waits in the wait
/// queue. So they are asked to give the capacity back.
pub(super) fn want_back(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
    if !limiter.has_shares() || queues.waiting_claims.is_full() {
        return;
    }
    let Some(channel) = queues.channels.get(slot).filter(|channel| channel.state.pool_entry.is_some()) else {
        return;
    };
    let (history, state) = (channel.limit_history.as_deref().copied(), queues.state(channel.queue));
    // Without a worker, or while the queue is paused, it would stay unused. An older log overlooks a worker whose wait has yet to begin.
    let has_workers = cx.has(Feature::BestItemFirst) || state.counts.in_flight > 0 || state.groups.waiting() > 0;
    let is_paused = queues.queue_row(channel.queue).paused_whole(PauseKind::Dequeue);
    if !has_workers || is_paused || history.is_some_and(|history| history.waiter.is_some()) {
        return;
    }
    if cx.has(Feature::PreemptionForWorkers) && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_some() {
        return;
    }
    if let Some(bucket) = limiter.is_lent_out(&queues.counter_of(slot), &queues.demand_of(slot), cx) {
        join_wait_queue(queues, slot, bucket, limiter, cx);
    }
}

/// A channel has begun to wait for borrowers, and has closed its set. That hides the others in it, which the same worker may wait for. So
/// the next one is tried, too, until enough have a claim.
pub(super) fn try_next_owner(
    queues: &mut Queues,
    (slot, set): (Slot<Channel>, BlockedBy),
    picker: &Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if !cx.has(Feature::BestItemFirst)
        || picker.dequeue.wait_ms == 0
        || picker.queue != queues.channel_row(slot).queue
        || !limiter.may_preempt(&queues.counter_of(slot), &queues.demand_of(slot), cx.now_ms)
        || bugs::is_on(Bug::ClosedSetHidesOwners)
    {
        return;
    }
    let state = queues.state(picker.queue);
    let members = state.pools.blocked_set(set).into_iter().flat_map(|set| set.in_order(ChannelOrder::Oldest));
    let next = members.take(limits::RECLAIMED_AT_ONCE).find(|other| {
        let has_claim = claim_of(queues, *other).is_some();
        cx.work.spend(if has_claim { 1 } else { picker.row_cost });
        !has_claim && wants(&queues.channels, state, picker, *other)
    });
    next.into_iter().for_each(|next| queues.unblock_channel(next, limiter));
}
