//! Whose turn it is under one limit, in a fair order or a round robin.
//!
//! ```text
//!  turns:   a ─► b ─► free ─► a ─► …        `a` and `b` share a limit, and `free` is under none
//! ```
//! While the limit is full, only `free` is served, so the cursor of the order rests there. `a` would then get all capacity that becomes
//! free. So a bucket for which channels compete has a cursor of its own, which only the deliveries under this bucket move. It says
//! which of them is next, and whether a light item overtakes a heavy one.

use std::collections::BTreeSet;

use willow_model::Id;

use super::{
    channel_order::{ChannelOrder, Rank},
    consumer_groups,
    fair_search::{self, START, first_turn},
    picker::{Picker, may_take},
    pool::Pool,
    turns::{SortedPools, TurnPlace, turn_of},
};
use crate::{
    Context, Feature,
    cursor::{CursorName, Cursors, Stop},
    queue::{
        QueueState, Queues,
        state::rows::{BlockedBy, Channel, PoolKey, QueueRow},
    },
    table::{Slot, Table},
    types::dequeue::{Dequeue, Order},
};

/// The most weights whose next turn is looked up.
const WEIGHTS: usize = 16;
/// The most channels of one weight that are compared with the query of a consumer.
const RIVALS: usize = 16;

/// The cursors that the order moves. The first one that is known says where to start.
pub(super) fn cursor_names(
    queue_rows: &Table<QueueRow>,
    queue: Slot<QueueRow>,
    dequeue: &Dequeue,
    cx: &Context,
) -> Vec<CursorName> {
    // A new queue with the same name has its own cursors.
    let queue = queue_rows[queue].created.0.to_be_bytes();
    match &dequeue.order {
        Order::RoundRobin { cursor } if cx.has(Feature::CursorsByQuery) => {
            let wanted = blake3::hash(&consumer_groups::key(dequeue));
            let shared = CursorName::new(&queue, cursor);
            vec![shared.for_conditions(&wanted.as_bytes()[..16]), shared]
        }
        Order::RoundRobin { cursor } => vec![CursorName::new(&queue, cursor)],
        Order::Fair(fair) => fair_search::cursor_names(queue, &fair.key, dequeue, cx.version).into(),
        Order::Oldest | Order::Priority | Order::Random | Order::LongestIdle | Order::By(_) => vec![],
    }
}

/// How the cursor of a bucket moves if the next item of a channel starts. `None` if the order has no turns.
pub(super) fn cursor_after(
    queues: &Queues,
    slot: Slot<Channel>,
    bucket: Id,
    picker: &Picker<'_>,
) -> Option<(CursorName, Stop)> {
    let name = picker.cursor_of_limit(bucket)?;
    Some((name, picker.stop_from(stop_under_limit(&queues.cursors, picker, bucket), queues.channel_row(slot))))
}

/// Where the turns under this bucket stand. `None` if they have not begun, or if the order has none.
pub(super) fn stop_under_limit(cursors: &Cursors, picker: &Picker<'_>, bucket: Id) -> Option<Stop> {
    cursors.last(&picker.cursor_of_limit(bucket)?).or(picker.cursor)
}

/// The pools of the channels of a queue that this bucket has blocked, the lightest first.
fn pools_of_limit(state: &QueueState, bucket: Id) -> impl Iterator<Item = (PoolKey, &Pool)> {
    let last = pool_key(bucket, u64::MAX, true);
    let pools = state.pools.from(pool_key(bucket, 0, false)).take_while(move |(key, _)| *key <= last);
    pools.filter(|(_, pool)| !pool.channels.is_empty())
}

/// Whether several channels of the queue wait for this bucket.
fn is_contested(state: &QueueState, bucket: Id) -> bool {
    pools_of_limit(state, bucket).take(2).map(|(_, pool)| pool.channels.len()).sum::<u64>() > 1
}

/// A cursor whose existence says that consumers of the queue take turns under limits.
fn turns_marker(row: &QueueRow) -> CursorName {
    CursorName::new(&row.created.0.to_be_bytes(), "").for_conditions(b"turns under limits")
}

/// Whether a set must stay together when it opens, however small it is, so that its channels can take turns.
pub(super) fn takes_turns(queues: &Queues, queue: Slot<QueueRow>, blocked_by: BlockedBy) -> bool {
    let BlockedBy::Limit { bucket, .. } = blocked_by else { return false };
    is_contested(queues.state(queue), bucket) && queues.cursors.last(&turns_marker(queues.queue_row(queue))).is_some()
}

/// This bucket is about to block a channel that needs `amount` of it.
pub(super) fn note_blocked(queues: &mut Queues, bucket: Id, amount: u64, picker: &Picker<'_>, cx: &mut Context) {
    let Some(name) = picker.cursor_of_limit(bucket) else { return };
    if pools_of_limit(queues.state(picker.queue), bucket).next().is_some() {
        let marker = turns_marker(queues.queue_row(picker.queue));
        if queues.cursors.last(&marker).is_none() {
            queues.cursors.advance(marker, Stop::at(bucket), cx);
        }
    } else if let Some(stop) = picker.cursor.filter(|_| amount > 1 && !has_waited(queues, bucket, picker, cx)) {
        // Its turn has come, but the cursor of the bucket has not followed the deliveries while nothing waited.
        queues.cursors.advance(name, stop, cx);
    }
}

fn has_waited(queues: &Queues, bucket: Id, picker: &Picker<'_>, cx: &Context) -> bool {
    let first = queues.waiting_claims.released(bucket, picker.queue).next();
    cx.has(Feature::BestItemFirst) && first.is_some_and(|(queue, _)| queue == picker.queue)
}

/// Before [`Feature::BestItemFirst`]: the next item of this channel was claimed. It has had its turn in these buckets, and in the one that it has waited for.
pub(super) fn note_turn(
    queues: &mut Queues,
    slot: Slot<Channel>,
    mut buckets: Vec<Id>,
    picker: &Picker<'_>,
    cx: &mut Context,
) {
    if picker.own_cursor.is_none() {
        return;
    }
    let channel = queues.channel_row(slot);
    let awaited = match channel.blocked_by {
        Some(BlockedBy::Limit { bucket, .. }) => Some(bucket),
        _ => channel.limit_history.as_ref().map(|history| history.bucket),
    };
    let has_rivals =
        |bucket: &Id| queues.heavy_channels.has_any(*bucket) || is_contested(queues.state(picker.queue), *bucket);
    buckets.extend(awaited.filter(|bucket| !buckets.contains(bucket) && has_rivals(bucket)));
    for bucket in buckets {
        if let Some((name, stop)) = cursor_after(queues, slot, bucket, picker) {
            queues.cursors.advance(name, stop, cx);
        }
    }
}

/// Before [`Feature::BestItemFirst`]: the picked channel has waited for a bucket. Returns another one that has, too, and whose turn comes first.
pub(super) fn rival_before(
    queues: &Queues,
    slot: Slot<Channel>,
    picker: &Picker<'_>,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let Some(BlockedBy::Limit { bucket, .. }) = queues.channel_row(slot).blocked_by else { return None };
    if picker.own_cursor.is_none() || !is_contested(queues.state(picker.queue), bucket) {
        return None;
    }
    let stop = stop_under_limit(&queues.cursors, picker, bucket);
    let mut may_take = |other: &Slot<Channel>| {
        cx.work.spend(picker.row_cost);
        may_take(&queues.channels, queues.state(picker.queue), picker, *other)
    };
    let pools = &queues.state(picker.queue).pools;
    let is_open = |(key, _): &(PoolKey, &Pool)| key.blocked_by.is_some_and(|by| pools.is_open(by));
    let open = pools_of_limit(queues.state(picker.queue), bucket).take(WEIGHTS).filter(is_open);
    let firsts = open.filter_map(|(key, pool)| {
        match sorted_by_turn(queues.state(picker.queue), picker).and_then(|pools| pools.get(&key)) {
            Some(sorted) => in_turn(sorted, stop).take(RIVALS).find(&mut may_take),
            // In a round robin, the channel that was served longest ago is next.
            None => pool.in_order(ChannelOrder::LongestIdle).iter().map(|rank| rank.2).take(RIVALS).find(&mut may_take),
        }
    });
    firsts
        .chain([slot])
        .min_by_key(|other| turn_after(&queues.channels, picker, stop, *other))
        .filter(|first| *first != slot)
}

fn sorted_by_turn<'a>(state: &'a QueueState, picker: &Picker<'_>) -> Option<&'a SortedPools> {
    let Order::Fair(fair) = &picker.dequeue.order else { return None };
    state.fair_orders.values().find(|order| order.key == fair.key).map(|order| &order.pools)
}

/// How soon a channel has its turn after `stop`, if the order has turns and the channel is one of this queue.
pub(super) fn turn_after(
    channels: &Table<Channel>,
    picker: &Picker<'_>,
    stop: Option<Stop>,
    slot: Slot<Channel>,
) -> Option<(u128, Rank)> {
    let row = &channels[slot];
    let entry = row.state.pool_entry.filter(|_| row.queue == picker.queue)?;
    let distance = match &picker.dequeue.order {
        Order::Fair(fair) => turn_of(row, &fair.key).wrapping_sub(first_turn(stop)).into(),
        Order::RoundRobin { .. } => {
            row.id.to_u128().wrapping_sub(stop.map_or(0, |last| last.id.to_u128().wrapping_add(1)))
        }
        // A random order has no turns either, but no channel should wait for the whole backlog of another.
        Order::LongestIdle | Order::Random => return Some((0, ChannelOrder::LongestIdle.rank(&entry, slot))),
        Order::Oldest | Order::Priority | Order::By(_) => return None,
    };
    Some((distance, ChannelOrder::Priority.rank(&entry, slot)))
}

/// In a fair order: for each weight that the bucket blocks, the channel whose turn is next. It may be far from the oldest.
pub(super) fn next_of_each_weight(
    state: &QueueState,
    picker: &Picker<'_>,
    bucket: Id,
    stop: Option<Stop>,
) -> Vec<Slot<Channel>> {
    let heavy = pool_key(bucket, 2, false)..=pool_key(bucket, u64::MAX, true);
    let pools = sorted_by_turn(state, picker).into_iter().flat_map(|pools| pools.range(heavy.clone()).rev());
    pools.take(WEIGHTS).filter_map(|(_, sorted)| in_turn(sorted, stop).next()).collect()
}

impl<'a> Picker<'a> {
    /// A picker that stands where the last dequeue of this kind has stopped.
    pub(super) fn with_cursor(queues: &Queues, queue: Slot<QueueRow>, dequeue: &'a Dequeue, cx: &mut Context) -> Self {
        let mut picker = Self::new(queue, dequeue, queues.state(queue), &mut cx.work);
        picker.start_at(&cursor_names(&queues.queues, queue, dequeue, cx), &queues.cursors, cx);
        picker
    }

    /// `names` is the result of [`cursor_names`].
    pub(super) fn start_at(&mut self, names: &[CursorName], cursors: &Cursors, cx: &Context) {
        self.cursor = names.iter().find_map(|name| cursors.last(name));
        self.own_cursor = names.first().filter(|_| cx.has(Feature::TurnsUnderLimits)).cloned();
    }

    fn cursor_of_limit(&self, bucket: Id) -> Option<CursorName> {
        self.own_cursor.as_ref().map(|own| own.for_conditions(bucket.as_bytes()))
    }
}

const fn pool_key(bucket: Id, weight: u64, tainted: bool) -> PoolKey {
    PoolKey { blocked_by: Some(BlockedBy::Limit { bucket, weight }), tainted }
}

/// The channels of a pool from the turn after `stop`, all the way round.
fn in_turn(sorted: &BTreeSet<TurnPlace>, stop: Option<Stop>) -> impl Iterator<Item = Slot<Channel>> {
    let start = (first_turn(stop), START);
    sorted.range(start..).chain(sorted.range(..start)).map(|(_, rank)| rank.2)
}
