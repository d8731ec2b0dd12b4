//! After each command or deadline: channels that became available go to waiting consumers.
//!
//! ```text
//!  a channel became ready     ──► offered to the consumers, the longest waiting first    rest: a row (`Offer`)
//!  a set of channels opened   ──► searched for each consumer, the longest waiting first  rest: see `background_search`
//!  a pause of the queue ended ──►  "                                                      "
//! ```
//! Before that, [`super::contention`] serves consumers that compete for capacity in the order of their items.
//!
//! Mostly this is done at once. If the entry has no time left, the rest is stored, and the queue's job continues it. So
//! no wake-up is lost: after each entry, a channel that a waiting consumer could have is in an offer that has not
//! reached this consumer yet, or the consumer is still to be searched for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    background_search::{search_in_background, start_sweep},
    blocked_sets::open_blocked_set,
    consumer_groups::Taker,
    contention::{Opening, serve_in_order},
    heavy_items::{move_blocked_beside_loan, reserve_after_request},
    open_sets::open_sets,
    oversized_items::start_oversized_rechecks,
    overtaking::reserve_before_increment,
    polls::{keep_for_poll, show_passed_in_window},
    returning_workers::{keep_for_expected, regain_positions},
    sides::find_taker,
    take_items::Scope,
    takers::{Served, draw_like, receiver, serve_consumer},
};
use crate::{
    Context, Feature, WaiterId,
    limiter::Limiter,
    limits,
    queue::{
        QueueState, Queues,
        state::{
            queues::add_job,
            rows::{BlockedBy, Channel, Offer, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
};

/// What has become available while consumers wait.
#[derive(Debug, Default)]
pub(in crate::queue) struct Offers {
    /// Offers that the job of their queue continues.
    stored: Table<Offer>,
    /// Channels that have become available. Empty between applies, like the next field.
    channels: VecDeque<Slot<Channel>>,
    /// Queues in which any channel may have become available.
    queues: VecDeque<Slot<QueueRow>>,
}

impl Offers {
    pub(in crate::queue) fn add_channel(&mut self, channel: Slot<Channel>) {
        self.channels.push_back(channel);
    }

    pub(in crate::queue) fn add_queue(&mut self, queue: Slot<QueueRow>) {
        self.queues.push_back(queue);
    }

    /// Restored channels were offered before the snapshot.
    pub(in crate::queue) fn forget_channels(&mut self) {
        self.channels.clear();
    }

    pub(in crate::queue) fn has_stored(&self) -> bool {
        !self.stored.is_empty()
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<Offer> {
        &mut self.stored
    }

    pub(in crate::queue) fn remove(&mut self, state: &mut QueueState, channel: Slot<Channel>) -> Option<Offer> {
        state.offers.remove(&channel);
        self.stored.remove(self.stored.slot(&channel)?)
    }
}

/// Gives what became available to waiting consumers: each channel to the one that waits longest of those whose
/// query and tolerations match.
pub(in crate::queue) fn serve_consumers(queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
    queues.idempotency_keys.forget_old(cx.now_ms);
    queues.fair_keys.free_old_orders();
    queues.release_dependents(limiter, cx);
    if limiter.take_has_changed_limits() {
        start_oversized_rechecks(queues, limiter, cx);
    }
    let aside = cx.work.set_aside();
    let (mut has_new_capacity, mut partly_open) = (true, BTreeSet::new());
    loop {
        let mut is_done = true;
        for claim in queues.waiting_claims.take_cancelled() {
            limiter.cancel_claim(claim, cx);
            is_done = false;
        }
        while let Some((queue, blocked_by)) = queues.blocked_sets.take_stranded(cx) {
            open_blocked_set(queues, queue, blocked_by, limiter, cx);
        }
        // Before their sets open, which makes them forget what has blocked them.
        for bucket in limiter.passed_elsewhere() {
            move_blocked_beside_loan(queues, bucket, limiter, cx);
        }
        for watches in limiter.take_buckets_with_capacity(cx).chunk_by(|one, other| one.0 == other.0) {
            partly_open.extend(open_sets(queues, watches, limiter, cx));
            (is_done, has_new_capacity) = (false, true);
        }
        for overtaken in limiter.take_overtaken_watches() {
            reserve_after_request(queues, overtaken, limiter, cx);
            is_done = false;
        }
        for bucket in limiter.take_used_long_windows() {
            show_passed_in_window(queues, &bucket, limiter, cx);
            is_done = false;
        }
        for passed in limiter.take_passed_watches() {
            reserve_before_increment(queues, &passed, limiter, cx);
            is_done = false;
        }
        for claim in limiter.take_ready_claims() {
            serve_ready_claim(queues, claim, limiter, cx);
            is_done = false;
        }
        if std::mem::take(&mut has_new_capacity) && limiter.has_limits() && cx.has(Feature::BestItemFirst) {
            serve_in_order(queues, openings(queues, cx), limiter, cx);
            continue;
        }
        if let Some(channel) = queues.offers.channels.pop_front() {
            if has_stored_offers(&queues.channels, &queues.queue_states, channel) {
                offer_later(queues, channel, WaiterId(0), cx);
            } else {
                offer_channel(queues, channel, WaiterId(0), limiter, cx);
            }
        } else if let Some((blocked_by, slots)) = queues.blocked_sets.take_newly_open() {
            serve_all_waiting(queues, slots, Some(blocked_by), limiter, cx);
        } else if let Some(queue) = queues.offers.queues.pop_front() {
            serve_all_waiting(queues, vec![queue], None, limiter, cx);
        } else if is_done {
            let Some(bucket) = partly_open.pop_first() else { break };
            limiter.report_again(bucket, cx);
        }
    }
    queues.waiting_claims.plan_checks(&mut queues.channels, cx);
    cx.work.give_back(aside);
}

/// What has just become available in each queue. Empty if that is only one channel, or if nobody competes for it.
fn openings(queues: &Queues, cx: &mut Context) -> BTreeMap<Slot<QueueRow>, Vec<Opening>> {
    if queues.consumers.len() < 2 {
        return BTreeMap::new();
    }
    let Offers { channels, queues: whole, .. } = &queues.offers;
    let mut openings: BTreeMap<_, Vec<_>> = whole.iter().map(|queue| (*queue, vec![Opening::All])).collect();
    for (queue, blocked_by) in queues.blocked_sets.newly_open() {
        openings.entry(queue).or_default().push(Opening::Set(blocked_by));
    }
    if !openings.is_empty() || channels.len() > 1 {
        for (slot, channel) in channels.iter().filter_map(|slot| Some((*slot, queues.channels.get(*slot)?))) {
            openings.entry(channel.queue).or_default().push(Opening::Channel(slot));
        }
    }
    cx.work.spend(openings.values().map(Vec::len).sum());
    openings
}

/// Whether the queue's job is offering channels: then new offers come after them.
fn has_stored_offers(channels: &Table<Channel>, states: &QueueStates, channel: Slot<Channel>) -> bool {
    channels.get(channel).is_some_and(|channel| !states[channel.queue].offers.is_empty())
}

/// Offers a channel, item by item, to the consumers that wait, starting at `from`. It stops when no consumer wants the
/// channel or something blocks it.
pub(super) fn offer_channel(
    queues: &mut Queues,
    slot: Slot<Channel>,
    mut from: WaiterId,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    loop {
        let taker = if cx.work.is_spent() { Taker::AskFrom(from) } else { find_taker(queues, slot, false, from, cx) };
        match taker {
            Taker::Nobody => return,
            Taker::AskFrom(next) => return offer_later(queues, slot, next, cx),
            Taker::Consumer(oldest) => {
                let consumer = receiver(queues, slot, oldest, limiter, cx);
                match serve_consumer(queues, consumer, Scope::Offered(slot), None, limiter, cx) {
                    Served::Items => from = oldest,
                    Served::Nothing => return,
                    Served::Later(_) => return offer_later(queues, slot, oldest, cx),
                }
            }
        }
    }
}

/// Leaves an offer to the queue's job, which starts at the consumer `next`.
fn offer_later(queues: &mut Queues, channel: Slot<Channel>, next: WaiterId, cx: &mut Context) {
    let Some(queue) = queues.channels.get(channel).map(|channel| channel.queue) else { return };
    if let Some(offer) = queues.offers.stored.slot(&channel).and_then(|slot| queues.offers.stored.get_mut(slot)) {
        offer.next = offer.next.min(next);
    } else if queues.state(queue).groups.waiting() > 0 {
        queues.offers.stored.insert(Offer { channel, next });
        queues.state_mut(queue).offers.insert(channel);
    }
    add_job(&mut queues.queues, queue, cx);
}

/// Searches for all consumers that wait on these queues, the longest waiting first. If it is only because of an
/// open set, it stops when the set is closed again.
fn serve_all_waiting(
    queues: &mut Queues,
    mut slots: Vec<Slot<QueueRow>>,
    open_set: Option<BlockedBy>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    // If a queue's job is doing this already, it starts once more for all.
    slots.retain(|queue| {
        let is_under_way = queues.queue_row(*queue).sweep.is_some();
        if is_under_way {
            start_sweep(&mut queues.queues, *queue, WaiterId(0), open_set, cx);
        }
        !is_under_way
    });
    let mut next = WaiterId(0);
    loop {
        let is_open =
            |queue: &Slot<QueueRow>| open_set.is_none_or(|blocked_by| queues.state(*queue).pools.is_open(blocked_by));
        let firsts = slots.iter().filter(|queue| is_open(queue));
        let consumer = firsts.filter_map(|queue| queues.state(*queue).groups.next(next)).min();
        let Some(consumer) = consumer else { return };
        cx.work.spend(slots.len());
        if cx.work.is_spent() {
            for queue in slots {
                if queues.state(queue).groups.next(consumer).is_some() {
                    start_sweep(&mut queues.queues, queue, consumer, open_set, cx);
                }
            }
            return;
        }
        let is_global = matches!(open_set, Some(BlockedBy::Limit { bucket, .. }) if limiter.is_borrowed(bucket));
        let drawn = draw_like(queues, consumer, |_| is_global, limiter, cx);
        match serve_consumer(queues, drawn, Scope::All, None, limiter, cx) {
            Served::Items if drawn != consumer => continue,
            Served::Later(scan) => {
                search_in_background(queues, consumer, scan.filter(|_| drawn == consumer), open_set, cx)
            }
            Served::Items | Served::Nothing => {}
        }
        next = WaiterId(consumer.0 + 1);
    }
}

/// Searches for a consumer whose caller is back: it may have missed something.
pub(in crate::queue) fn serve_returned(queues: &mut Queues, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
    if let Served::Later(scan) = serve_consumer(queues, waiter, Scope::All, None, limiter, cx) {
        search_in_background(queues, waiter, scan, None, cx);
    }
    regain_positions(queues, waiter, limiter, cx);
}

/// Nothing blocks this waiting claim any more: gives its channel to the consumer that waits longest for it, or keeps it for one that is away.
fn serve_ready_claim(queues: &mut Queues, claim: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
    let Some(slot) = queues.waiting_claims.channel_of(claim) else { return limiter.cancel_claim(claim, cx) };
    cx.work.allow_at_least(limits::COMMAND_ROWS_MIN);
    let is_taken = match find_taker(queues, slot, true, WaiterId(0), cx) {
        Taker::Consumer(consumer) => {
            matches!(serve_consumer(queues, consumer, Scope::Only(slot), None, limiter, cx), Served::Items)
        }
        Taker::Nobody => {
            keep_for_poll(queues, (slot, claim), limiter, cx) || keep_for_expected(queues, (slot, claim), limiter, cx)
        }
        Taker::AskFrom(_) => false,
    };
    if !is_taken && cx.has(Feature::TurnsUnderLimits) {
        queues.waiting_claims.give_up(&mut queues.channels, slot, false, cx);
    } else if !is_taken {
        queues.waiting_claims.cancel(&mut queues.channels, slot);
    }
}
