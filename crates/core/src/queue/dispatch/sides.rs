//! Who wants a channel. A *side* is a group of consumers, or all [ranked](Dequeue::is_ranked) consumers of a queue.
//!
//! Within a side, its order says which channel is next. Each side has a fixed *seat*, and sides take turns under a bucket in the order of
//! their seats. The age of their consumers would not do, because any other delivery renews that.

use std::sync::Arc;

use super::{
    blocked_lists::{members, next_queue, released},
    channel_order::{ChannelOrder, Rank},
    consumer_groups::{self, Taker},
    match_cache::END,
    picker::{Pick, Picker},
    pool_search::first_in_order,
};
use crate::{
    Context, WaiterId,
    limiter::WholeBucket,
    queue::{
        PauseKind, Queues,
        state::rows::{Channel, QueueRow},
    },
    table::Slot,
    types::dequeue::Dequeue,
};

/// The most groups of consumers that are compared with a channel, the most channels that are compared with a request, and the most
/// channels in a row that nobody wants.
pub(super) const COMPARED_MAX: usize = 256;
/// The rows for one comparison, however few the entry has left. Otherwise, a busy space would have no turns.
pub(super) const COMPARISON_ROWS: usize = 1000;
/// For a list of so many channels, it is cheaper to ask who wants each than to search for each group.
const SHORT_LIST: usize = 16;

pub(super) const FIRST: Rank = (0, 0, Slot::MIN);

/// A channel, and the longest-waiting consumer that wants it.
pub(super) type Candidate = (Slot<Channel>, WaiterId);

/// The queue of a side, and then 0 if it is ranked, or else [`consumer_groups::seat`].
pub(super) type Seat = u128;

#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Ranked(Slot<QueueRow>),
    /// The group of this consumer, which is its oldest.
    Group(WaiterId),
}

fn seat(queue: Slot<QueueRow>, within: u64) -> Seat {
    Seat::from(queue.doc()) << 64 | Seat::from(within)
}

pub(super) fn queue_of(seat: Seat) -> Slot<QueueRow> {
    Slot::of_doc((seat >> 64) as u32)
}

pub(super) fn seat_of(queue: Slot<QueueRow>, dequeue: &Dequeue) -> Seat {
    seat(queue, if dequeue.is_ranked() { 0 } else { consumer_groups::seat(&consumer_groups::key(dequeue)) })
}

/// The first seat from `from` on, in the queues that have channels in the list of a bucket. Its side may want none, or be missing.
pub(super) fn next_seat(
    queues: &Queues,
    bucket: &WholeBucket,
    from: Seat,
    cx: &mut Context,
) -> Option<(Seat, Option<Side>)> {
    cx.work.spend(bucket.parts.len());
    let first = queue_of(from);
    let queue = next_queue(queues, bucket, first)?;
    let (groups, from) = (&queues.state(queue).groups, if queue == first { from as u64 } else { 0 });
    if is_served(queues, queue) && from == 0 && groups.ranked() > 0 {
        return Some((seat(queue, 0), Some(Side::Ranked(queue))));
    }
    let has_groups = is_served(queues, queue) && groups.ranked() < groups.waiting();
    Some(match has_groups.then(|| next_group(queues, queue, bucket, from, cx)).flatten() {
        Some((within, oldest)) => (seat(queue, within), (!is_ranked(queues, oldest)).then_some(Side::Group(oldest))),
        None => (seat(queue, u64::MAX), None),
    })
}

fn next_group(
    queues: &Queues,
    queue: Slot<QueueRow>,
    bucket: &WholeBucket,
    from: u64,
    cx: &mut Context,
) -> Option<(u64, WaiterId)> {
    let groups = &queues.state(queue).groups;
    let channels: Vec<_> = members(queues, queue, bucket).take(SHORT_LIST + 1).collect();
    if channels.len() > SHORT_LIST || channels.len() >= groups.count() {
        return groups.next_seat(from);
    }
    let most = cx.work.left() / channels.len().max(1) / 2;
    let takers = channels.into_iter().flat_map(|channel| takers_of(queues, channel, most.max(1), cx));
    let seated = takers.filter_map(|oldest| Some((groups.seat_of(oldest)?, oldest)));
    seated.filter(|(within, _)| *within >= from).min()
}

/// The oldest consumer of each group that waits for a channel, even if that is blocked. So many groups are asked at most.
pub(super) fn takers_of(queues: &Queues, slot: Slot<Channel>, most: usize, cx: &mut Context) -> Vec<WaiterId> {
    let channel = queues.channel_row(slot);
    let state = queues.state(channel.queue);
    let wanted = (channel, &*state.taints_of(slot, channel));
    let groups = state.groups.that_wait_for(slot, wanted, &state.index, most, &mut cx.work);
    groups.into_iter().map(|(oldest, _)| oldest).collect()
}

/// Finds the consumer that waits longest for a channel, starting at `from`. If the channel is blocked, there is
/// none, unless that is to be ignored.
pub(super) fn find_taker(
    queues: &Queues,
    slot: Slot<Channel>,
    ignores_block: bool,
    from: WaiterId,
    cx: &mut Context,
) -> Taker {
    let Some(channel) = queues.channels.get(slot).filter(|channel| channel.state.pool_entry.is_some()) else {
        return Taker::Nobody;
    };
    if !(ignores_block || is_available(queues, slot)) || !is_served(queues, channel.queue) {
        return Taker::Nobody;
    }
    let state = queues.state(channel.queue);
    cx.work.spend(state.rows_of_query_taints());
    let taints = state.taints_of(slot, channel);
    state.groups.first_taker(slot, (channel, &taints), &state.index, from, &mut cx.work)
}

/// Whether dequeues find a channel that is in a pool.
pub(super) fn is_available(queues: &Queues, slot: Slot<Channel>) -> bool {
    let channel = queues.channel_row(slot);
    channel.blocked_by.is_none_or(|blocked_by| queues.state(channel.queue).pools.is_open(blocked_by))
}

pub(super) fn is_served(queues: &Queues, queue: Slot<QueueRow>) -> bool {
    let row = queues.queue_row(queue);
    !(row.deleting || row.paused_whole(PauseKind::Dequeue))
}

pub(super) fn is_ranked(queues: &Queues, waiter: WaiterId) -> bool {
    queues.consumers.by_key(&waiter).is_some_and(|consumer| consumer.dequeue.is_ranked())
}

/// The most urgent available channel that a side wants.
pub(super) fn first_available(queues: &mut Queues, side: Side, cx: &mut Context) -> Option<Candidate> {
    match side {
        Side::Ranked(queue) => best_ranked(queues, (queue, None), (&mut FIRST.clone(), END), cx),
        Side::Group(oldest) => best_for(queues, oldest, None, cx).map(|(.., channel)| (channel, oldest)),
    }
}

/// The best channel before this rank that a ranked consumer wants: one of the list, or the one `beside` it.
pub(super) fn first_ranked(
    queues: &mut Queues,
    (queue, bucket): (Slot<QueueRow>, &WholeBucket),
    beside: Option<Slot<Channel>>,
    before: Rank,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let others = released(queues, queue, bucket).chain(beside).filter(|slot| queues.channel_row(*slot).queue == queue);
    let mut others: Vec<_> = others.filter_map(|slot| rank_of(queues, slot)).filter(|rank| *rank < before).collect();
    others.sort_unstable();
    let other = others.into_iter().find(|rank| matches!(ranked_taker(queues, rank.2, true, cx), Taker::Consumer(_)));
    let blocked = best_ranked(queues, (queue, Some(bucket)), (&mut FIRST.clone(), other.unwrap_or(before)), cx);
    blocked.map(|(channel, _)| channel).or_else(|| other.map(|rank| rank.2))
}

pub(super) fn rank_of(queues: &Queues, slot: Slot<Channel>) -> Option<Rank> {
    Some(ChannelOrder::Priority.rank(&queues.channel_row(slot).state.pool_entry?, slot))
}

/// The best channel between these ranks that a ranked consumer wants: of the blocked ones in a list, or else of the available ones.
/// Mostly, it is one of the first. Otherwise, it is cheaper to ask each group, because the match cache skips what a group does not want.
pub(super) fn best_ranked(
    queues: &mut Queues,
    (queue, list): (Slot<QueueRow>, Option<&WholeBucket>),
    (from, before): (&mut Rank, Rank),
    cx: &mut Context,
) -> Option<Candidate> {
    let groups = queues.state(queue).groups.count();
    for _ in 0..groups.min(COMPARED_MAX) {
        let pools = queues.state(queue).pools.searched_in(list.map(|it| &*it.parts), true);
        let pools = pools.inspect(|_| cx.work.spend(1));
        let firsts = pools.filter_map(|(_, pool)| pool.in_order(ChannelOrder::Priority).range(*from..).next());
        *from = *firsts.min().filter(|first| **first < before)?;
        match ranked_taker(queues, from.2, list.is_some(), cx) {
            Taker::Consumer(taker) => return Some((from.2, taker)),
            Taker::Nobody => from.2 = Slot::of_doc(from.2.doc() + 1),
            Taker::AskFrom(_) => return None,
        }
    }
    let (mut next, mut best) = (WaiterId(0), None);
    while let Some(oldest) = queues.state(queue).groups.next(next) {
        if cx.work.is_spent() || groups > COMPARED_MAX {
            return None;
        }
        if is_ranked(queues, oldest) {
            best = best.into_iter().chain(best_for(queues, oldest, list, cx).map(|rank| (rank, oldest))).min();
        }
        next = WaiterId(oldest.0 + 1);
    }
    let (rank, taker) = best.filter(|(rank, _)| *rank < before)?;
    *from = rank;
    Some((rank.2, taker))
}

/// The longest-waiting ranked consumer that wants a channel. An older one with another order may want it too, but take another.
fn ranked_taker(queues: &Queues, channel: Slot<Channel>, ignores_block: bool, cx: &mut Context) -> Taker {
    let mut from = WaiterId(0);
    loop {
        match find_taker(queues, channel, ignores_block, from, cx) {
            Taker::Consumer(taker) if !is_ranked(queues, taker) => from = WaiterId(taker.0 + 1),
            taker => return taker,
        }
    }
}

/// The most urgent channel that a consumer wants, if it is found in time: of the blocked ones in a list, or else of the available ones.
pub(super) fn best_for(
    queues: &mut Queues,
    waiter: WaiterId,
    list: Option<&WholeBucket>,
    cx: &mut Context,
) -> Option<Rank> {
    let (queue, dequeue) = queues.consumers.by_key(&waiter).map(|it| (it.queue, Arc::clone(&it.dequeue)))?;
    let mut picker = Picker::new(queue, &dequeue, queues.state(queue), &mut cx.work);
    picker.list = list.cloned();
    let most = cx.work.left() / picker.row_cost / 2;
    let Pick::Channel(channel) = first_in_order(queues, &picker, ChannelOrder::Priority, most, cx)? else {
        return None;
    };
    rank_of(queues, channel)
}
