//! Decides who gets capacity when consumers with different queries compete for it.
//!
//! ```text
//!  available channels   FIX ─ a ─ b ─ c     by priority and age
//!  wanted by            w2    w1  w2  w1    a limit of 2 admits FIX and a, although w1 has waited longer
//! ```
//! So items start in the same order, however workers divide them. Two things take turns instead, and the consumer that has waited longest
//! goes first: queues, whose priorities are unrelated, and consumers with another order, such as a fair one.
//!
//! This only puts deliveries in order, and its work is bounded. [`super::serve`] delivers whatever it leaves.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use willow_model::bugs::{self, Bug};

use super::{
    batches::give_items,
    channel_order::{ChannelOrder, Rank},
    consumer_groups::Taker,
    picker::{Pick, Picker},
    pool_search::first_in_order,
    take_items::{DEQUEUE_BYTES, Scope, TakeRequest, take_items},
    takers::{Served, find_taker, receiver, serve_consumer},
};
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    paging::draw::mix,
    queue::{
        PauseKind, Queues,
        state::rows::{Channel, QueueRow},
    },
    table::Slot,
    types::{
        dequeue::{Dequeue, Order},
        queue_outcome::Delivery,
    },
};

/// The most groups of consumers that are compared, and the most channels in a row that nobody wants.
const COMPARED_MAX: usize = 256;

/// How far the channels and the consumers of one queue have been served.
#[derive(Debug)]
struct Progress {
    queue: Slot<QueueRow>,
    /// No waiting consumer wants a channel before this one.
    from: Rank,
    /// Nothing is available for consumers before this one.
    from_consumer: WaiterId,
}

/// A channel, and the longest-waiting consumer that wants it.
type Pair = (Slot<Channel>, WaiterId);

/// The items that each consumer has got so far, and their bytes. It keeps waiting until its reply is full, or nothing is left.
type Replies = BTreeMap<WaiterId, (Vec<Delivery>, usize)>;

/// Serves the consumers of these queues, one item at a time.
pub(super) fn serve_in_order(
    queues: &mut Queues,
    slots: &BTreeSet<Slot<QueueRow>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let groups: usize = slots.iter().map(|queue| queues.state(*queue).groups.count()).sum();
    if groups < 2 || bugs::is_on(Bug::OldestWorkerTakesCapacity) {
        return;
    }
    let start = |queue| Progress { queue, from: (0, 0, Slot::MIN), from_consumer: WaiterId(0) };
    // By the consumer that is next in each queue, once that is known.
    let mut by_age: BTreeMap<_, _> = slots.iter().map(|queue| ((None, *queue), start(*queue))).collect();
    let mut replies = Replies::new();
    while !cx.work.is_spent()
        && let Some((_, mut progress)) = by_age.pop_first()
    {
        let Some((channel, oldest)) = progress.next(queues, cx) else { continue };
        let place = (Some(oldest), progress.queue);
        let is_next = by_age.first_key_value().is_none_or(|(other, _)| place < *other);
        if !is_next || serve(queues, (channel, oldest), &mut replies, limiter, cx) {
            by_age.insert(place, progress);
        }
    }
    for (waiter, (items, _)) in replies {
        give_items(queues, waiter, items, limiter, cx);
    }
}

/// Tries to deliver from a channel. False if another try would come to the same.
fn serve(
    queues: &mut Queues,
    (channel, oldest): Pair,
    replies: &mut Replies,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let waiter = receiver(queues, channel, oldest, limiter, cx);
    let Some(consumer) = queues.consumers.by_key(&waiter).filter(|_| cx.callers.is_here(waiter)) else { return false };
    if !is_ranked(&consumer.dequeue) || consumer.dequeue.batch.is_some() {
        return match serve_consumer(queues, waiter, Scope::Offered(channel), None, limiter, cx) {
            Served::Items => true,
            Served::Nothing => find_taker(queues, channel, false, WaiterId(0), cx) == Taker::Nobody,
            Served::Later(_) => false,
        };
    }
    let (queue, dequeue) = (consumer.queue, Arc::clone(&consumer.dequeue));
    let (mut items, mut bytes) = replies.remove(&waiter).unwrap_or_default();
    let seed = mix(consumer.entropy.into(), items.len() as u64);
    let request = TakeRequest { dequeue: &dequeue, seed, scope: Scope::Best(channel), scan: None };
    let taken = take_items(queues, queue, request, limiter, cx);
    let has_tried = !taken.is_done || !taken.items.is_empty();
    bytes += taken.items.iter().map(Delivery::bytes).sum::<usize>();
    items.extend(taken.items);
    if items.len() >= dequeue.items_at_once() || bytes >= DEQUEUE_BYTES {
        give_items(queues, waiter, items, limiter, cx);
    } else if !items.is_empty() {
        replies.insert(waiter, (items, bytes));
    }
    has_tried
}

/// Whether the order of a dequeue says how its items compare with those of other dequeues.
const fn is_ranked(dequeue: &Dequeue) -> bool {
    matches!(dequeue.order, Order::Priority | Order::Oldest)
}

impl Progress {
    /// Who is served next, and from which channel.
    fn next(&mut self, queues: &mut Queues, cx: &mut Context) -> Option<Pair> {
        let row = queues.queue_row(self.queue);
        if row.deleting || row.paused_whole(PauseKind::Dequeue) {
            return None;
        }
        let (channel, taker) = self.best_wanted(queues, cx)?;
        if is_ranked(&queues.consumers.by_key(&taker)?.dequeue) {
            return Some((channel, taker));
        }
        while let Some(older) = queues.state(self.queue).groups.next(self.from_consumer).filter(|older| *older < taker)
        {
            if cx.work.is_spent() || queues.state(self.queue).groups.count() > COMPARED_MAX {
                return None;
            }
            if let Some((.., other)) = best_for(queues, older, cx) {
                return Some((other, older));
            }
            self.from_consumer = WaiterId(older.0 + 1);
        }
        Some((channel, taker))
    }

    /// The best channel that a waiting consumer wants. Mostly, it is one of the first. Otherwise, it is cheaper to ask each group,
    /// because the match cache skips what a group does not want.
    fn best_wanted(&mut self, queues: &mut Queues, cx: &mut Context) -> Option<Pair> {
        let groups = queues.state(self.queue).groups.count();
        for _ in 0..groups.min(COMPARED_MAX) {
            let pools = queues.state(self.queue).pools.searched(true).inspect(|_| cx.work.spend(1));
            self.from =
                *pools.filter_map(|(_, pool)| pool.in_order(ChannelOrder::Priority).range(self.from..).next()).min()?;
            match find_taker(queues, self.from.2, false, WaiterId(0), cx) {
                Taker::Consumer(taker) => return Some((self.from.2, taker)),
                Taker::Nobody => self.from.2 = Slot::of_doc(self.from.2.doc() + 1),
                Taker::AskFrom(_) => return None,
            }
        }
        let (mut next, mut best) = (WaiterId(0), None);
        while let Some(oldest) = queues.state(self.queue).groups.next(next) {
            if cx.work.is_spent() || groups > COMPARED_MAX {
                return None;
            }
            best = best.into_iter().chain(best_for(queues, oldest, cx).map(|rank| (rank, oldest))).min();
            next = WaiterId(oldest.0 + 1);
        }
        let (rank, taker) = best?;
        self.from = rank;
        Some((rank.2, taker))
    }
}

/// The best available channel that a consumer wants, if it is found in time.
fn best_for(queues: &mut Queues, waiter: WaiterId, cx: &mut Context) -> Option<Rank> {
    let (queue, dequeue) = queues.consumers.by_key(&waiter).map(|it| (it.queue, Arc::clone(&it.dequeue)))?;
    let picker = Picker::new(queue, &dequeue, queues.state(queue), &mut cx.work);
    let most = cx.work.left() / picker.row_cost / 2;
    let Pick::Channel(channel) = first_in_order(queues, &picker, ChannelOrder::Priority, most, cx)? else {
        return None;
    };
    Some(ChannelOrder::Priority.rank(&queues.channel_row(channel).state.pool_entry?, channel))
}
