//! After each command or deadline: channels that became available go to waiting consumers.
//!
//! ```text
//!  a channel became ready     ──► offered to the consumers, the longest waiting first    rest: a row (`Offer`)
//!  a set of channels opened   ──► searched for each consumer, the longest waiting first  rest: see `background_search`
//!  a pause of the queue ended ──►  "                                                      "
//! ```
//! Mostly this is done at once. If the entry has no time left, the rest is stored, and the queue's job continues it. So
//! no wake-up is lost: after each entry, a channel that a waiting consumer could have is in an offer that has not
//! reached this consumer yet, or the consumer is still to be searched for.

use std::{collections::VecDeque, sync::Arc};

use willow_model::Id;

use super::{consumer_groups::Taker, take_items::TakeRequest};
use crate::{
    Context, Feature, WaiterId,
    limiter::Limiter,
    limits,
    paging::draw::mix,
    queue::{
        PauseKind, QueueState, Queues,
        state::{
            queues::add_job,
            rows::{BlockedBy, Channel, ChannelScan, Offer, QueueRow},
        },
    },
    table::{Slot, Table},
};

/// The oldest consumers among which a partition draws.
const DRAWN_FROM: usize = 16;

/// What a search brought a waiting consumer.
#[derive(Debug)]
pub(in crate::queue) enum Served {
    /// Items, which ended its wait or joined its batch.
    Items,
    /// There is nothing for it.
    Nothing,
    /// The search is not done, and continues from here.
    Later(Option<Box<ChannelScan>>),
}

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

impl Queues {
    /// Gives what became available to waiting consumers: each channel to the one that waits longest of those whose
    /// query and tolerations match.
    pub(crate) fn serve_consumers(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        self.idempotency_keys.forget_old(cx.now_ms);
        self.fair_keys.free_old_orders();
        self.release_dependents(limiter, cx);
        if limiter.take_has_changed_limits() {
            self.start_oversized_rechecks(limiter, cx);
        }
        let aside = cx.work.set_aside();
        loop {
            let mut is_done = true;
            for claim in self.waiting_claims.take_cancelled() {
                limiter.cancel_claim(claim, cx);
                is_done = false;
            }
            for (bucket, weight) in limiter.take_buckets_with_capacity(cx) {
                self.open_sets_of_bucket((bucket, weight), Slot::MIN, limiter, cx);
                is_done = false;
            }
            for overtaken in limiter.take_overtaken_watches() {
                self.reserve_after_request(overtaken, limiter, cx);
                is_done = false;
            }
            for claim in limiter.take_ready_claims() {
                self.serve_ready_claim(claim, limiter, cx);
                is_done = false;
            }
            if let Some(channel) = self.offers.channels.pop_front() {
                if self.has_stored_offers(channel) {
                    self.offer_later(channel, WaiterId(0), cx);
                } else {
                    self.offer(channel, WaiterId(0), limiter, cx);
                }
            } else if let Some((blocked_by, queues)) = self.blocked_sets.take_newly_open() {
                self.serve_all_waiting(queues, Some(blocked_by), limiter, cx);
            } else if let Some(queue) = self.offers.queues.pop_front() {
                self.serve_all_waiting(vec![queue], None, limiter, cx);
            } else if is_done {
                break;
            }
        }
        cx.work.give_back(aside);
    }

    /// Whether the queue's job is offering channels: then new offers come after them.
    fn has_stored_offers(&self, channel: Slot<Channel>) -> bool {
        self.channels.get(channel).is_some_and(|channel| !self.state(channel.queue).offers.is_empty())
    }

    /// A bucket has capacity for items of this weight: opens the sets that it blocks, in all queues from `from` on. If the
    /// entry has no time left, the job of the next queue continues.
    fn open_sets_of_bucket(
        &mut self,
        (bucket, weight): (Id, u64),
        from: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let mut is_first = true;
        loop {
            let Some(queue) = self.blocked_sets.next_watcher((bucket, weight), from) else { return };
            if !std::mem::take(&mut is_first) && cx.work.is_spent() {
                self.queue_mut(queue).buckets_with_room.push((bucket, weight));
                return add_job(&mut self.queues, queue, cx);
            }
            cx.work.spend(crate::queue::ROW_CHANGED);
            self.open_set(queue, BlockedBy::Limit { bucket, weight }, limiter, cx);
        }
    }

    /// Continues to open the sets of buckets that have capacity.
    pub(in crate::queue) fn continue_opening(
        &mut self,
        queue: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        if self.queue_row(queue).buckets_with_room.is_empty() {
            return;
        }
        for bucket in std::mem::take(&mut self.queue_mut(queue).buckets_with_room) {
            self.open_sets_of_bucket(bucket, queue, limiter, cx);
        }
    }

    /// Offers a channel, item by item, to the consumers that wait, starting at `from`. It stops when no consumer wants the
    /// channel or something blocks it.
    pub(in crate::queue) fn offer(
        &mut self,
        slot: Slot<Channel>,
        mut from: WaiterId,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        loop {
            let taker = if cx.work.is_spent() { Taker::AskFrom(from) } else { self.find_taker(slot, false, from, cx) };
            match taker {
                Taker::Nobody => return,
                Taker::AskFrom(next) => return self.offer_later(slot, next, cx),
                Taker::Consumer(oldest) => {
                    let drawn = self.draw_like(oldest, limiter, cx);
                    let consumer = self.consumer_for(slot, drawn, cx);
                    match self.serve_consumer(consumer, Some(slot), None, limiter, cx) {
                        Served::Items => from = oldest,
                        Served::Nothing => return,
                        Served::Later(_) => return self.offer_later(slot, oldest, cx),
                    }
                }
            }
        }
    }

    /// Finds the consumer that waits longest for a channel, starting at `from`. If the channel is blocked, there is
    /// none, unless its waiting claim is ready.
    pub(in crate::queue) fn find_taker(
        &self,
        slot: Slot<Channel>,
        is_claim_ready: bool,
        from: WaiterId,
        cx: &mut Context,
    ) -> Taker {
        let Some(channel) = self.channels.get(slot).filter(|channel| channel.state.pool_entry.is_some()) else {
            return Taker::Nobody;
        };
        let (row, state) = (self.queue_row(channel.queue), self.state(channel.queue));
        let is_searched = channel.blocked_by.is_none_or(|blocked_by| state.pools.is_open(blocked_by));
        if !(is_claim_ready || is_searched) || row.deleting || row.paused_whole(PauseKind::Dequeue) {
            return Taker::Nobody;
        }
        cx.work.spend(state.rows_of_query_taints());
        let taints = state.taints_of(slot, channel);
        state.groups.first_taker(slot, (channel, &taints), &state.index, from, &mut cx.work)
    }

    /// Leaves an offer to the queue's job, which starts at the consumer `next`.
    fn offer_later(&mut self, channel: Slot<Channel>, next: WaiterId, cx: &mut Context) {
        let Some(queue) = self.channels.get(channel).map(|channel| channel.queue) else { return };
        if let Some(offer) = self.offers.stored.slot(&channel).and_then(|slot| self.offers.stored.get_mut(slot)) {
            offer.next = offer.next.min(next);
        } else if self.state(queue).groups.waiting() > 0 {
            self.offers.stored.insert(Offer { channel, next });
            self.state_mut(queue).offers.insert(channel);
        }
        add_job(&mut self.queues, queue, cx);
    }

    /// Searches for all consumers that wait on these queues, the longest waiting first. If it is only because of an
    /// open set, it stops when the set is closed again.
    fn serve_all_waiting(
        &mut self,
        mut queues: Vec<Slot<QueueRow>>,
        open_set: Option<BlockedBy>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        // If a queue's job is doing this already, it starts once more for all.
        queues.retain(|queue| {
            let is_under_way = self.queue_row(*queue).sweep.is_some();
            if is_under_way {
                self.start_sweep(*queue, WaiterId(0), open_set, cx);
            }
            !is_under_way
        });
        let mut next = WaiterId(0);
        loop {
            let is_open =
                |queue: &Slot<QueueRow>| open_set.is_none_or(|blocked_by| self.state(*queue).pools.is_open(blocked_by));
            let firsts = queues.iter().filter(|queue| is_open(queue));
            let consumer = firsts.filter_map(|queue| self.state(*queue).groups.next(next)).min();
            let Some(consumer) = consumer else { return };
            cx.work.spend(queues.len());
            if cx.work.is_spent() {
                for queue in queues {
                    if self.state(queue).groups.next(consumer).is_some() {
                        self.start_sweep(queue, consumer, open_set, cx);
                    }
                }
                return;
            }
            let drawn = self.draw_like(consumer, limiter, cx);
            match self.serve_consumer(drawn, None, None, limiter, cx) {
                Served::Items if drawn != consumer => continue,
                Served::Later(scan) => {
                    self.search_in_background(consumer, scan.filter(|_| drawn == consumer), open_set, cx)
                }
                Served::Items | Served::Nothing => {}
            }
            next = WaiterId(consumer.0 + 1);
        }
    }

    /// The consumer to serve: `oldest`, or any that wants the same if they wait in other partitions, too. If all partitions served the
    /// oldest, those that do so at the same time would take their items back, and their loans would be idle meanwhile.
    fn draw_like(&self, oldest: WaiterId, limiter: &Limiter, cx: &mut Context) -> WaiterId {
        if !limiter.has_loans() || !cx.has(Feature::SpreadWaiters) {
            return oldest;
        }
        let copy = |waiter| self.consumers.by_key(&waiter).filter(|it| it.is_copy && it.dequeue.batch.is_none());
        let Some(first) = copy(oldest) else { return oldest };
        let alike = self.state(first.queue).groups.all_like(&first.dequeue).take(DRAWN_FROM);
        let alike: Vec<_> = alike.filter(|waiter| copy(*waiter).is_some()).collect();
        cx.work.spend(alike.len());
        alike.into_iter().min_by_key(|waiter| mix(cx.entropy, waiter.0)).unwrap_or(oldest)
    }

    /// Gives a consumer this channel and no other; true if that ended its wait.
    pub(in crate::queue) fn serve_only(
        &mut self,
        waiter: WaiterId,
        slot: Slot<Channel>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> bool {
        let consumer = self.consumers.by_key(&waiter).filter(|_| cx.callers.is_here(waiter));
        let Some((queue, seed, dequeue)) =
            consumer.map(|consumer| (consumer.queue, consumer.entropy, Arc::clone(&consumer.dequeue)))
        else {
            return false;
        };
        let request = TakeRequest { dequeue: &dequeue, seed, offered: None, only: Some(slot), scan: None };
        let taken = self.take_items(queue, request, limiter, cx);
        let is_taken = !taken.items.is_empty();
        if is_taken {
            self.give_items(waiter, taken.items, limiter, cx);
        }
        is_taken
    }

    /// Searches for a consumer whose caller is back: it may have missed something.
    pub(in crate::queue) fn serve_returned(&mut self, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        if let Served::Later(scan) = self.serve_consumer(waiter, None, None, limiter, cx) {
            self.search_in_background(waiter, scan, None, cx);
        }
    }

    /// Searches for a waiting consumer, and ends its wait if there are items for it.
    pub(in crate::queue) fn serve_consumer(
        &mut self,
        waiter: WaiterId,
        offered: Option<Slot<Channel>>,
        scan: Option<Box<ChannelScan>>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Served {
        let slot = self.consumers.slot(&waiter).filter(|_| cx.callers.is_here(waiter));
        let Some(slot) = slot else { return Served::Nothing };
        let consumer = self.consumers.get(slot).expect("its slot was just found");
        let (queue, seed, dequeue) = (consumer.queue, consumer.entropy, Arc::clone(&consumer.dequeue));
        let request = TakeRequest { dequeue: &dequeue, seed, offered, only: None, scan };
        let taken = self.take_items(queue, request, limiter, cx);
        if !taken.items.is_empty() {
            self.give_items(waiter, taken.items, limiter, cx);
            return Served::Items;
        }
        if taken.is_done { Served::Nothing } else { Served::Later(taken.scan) }
    }

    /// Nothing blocks this waiting claim any more: gives its channel to the consumer that waits longest for it.
    pub(in crate::queue) fn serve_ready_claim(&mut self, claim: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        let Some(slot) = self.waiting_claims.channel_of(claim) else { return limiter.cancel_claim(claim, cx) };
        cx.work.allow_at_least(limits::COMMAND_ROWS_MIN);
        let is_taken = match self.find_taker(slot, true, WaiterId(0), cx) {
            Taker::Consumer(consumer) => self.serve_only(consumer, slot, limiter, cx),
            Taker::Nobody | Taker::AskFrom(_) => false,
        };
        if !is_taken {
            let history = self.channel_row(slot).limit_history.as_deref().copied();
            self.waiting_claims.cancel(&mut self.channels, slot);
            if let Some(history) = history.filter(|_| cx.has(Feature::TurnsUnderLimits)) {
                self.change_limit_history(slot, history.bucket, |history| history.is_owed = true);
            }
        }
    }
}
