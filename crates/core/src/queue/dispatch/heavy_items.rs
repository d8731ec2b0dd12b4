//! Items with a weight or a cost above 1. Lighter ones do not starve them.
//!
//! ```text
//!  a light item is about to get capacity ──► does the same limit block a heavier one that is ahead of it?
//!                                                 └─ yes ─► its claim joins the wait queue, so free capacity adds up for it
//! ```
//! It is ahead by priority if that is the consumer's order. In an order with turns, it is ahead if its turn comes
//! first (see [`super::limit_turns`]), and otherwise if it is older. If its consumer [takes turns](super::contention) with that of the light
//! item, it is ahead once that one has waited longer.
//! Only being overtaken causes a reservation. So items of equal weight are always delivered in the order of their consumers.

use std::collections::BTreeSet;

use willow_model::Id;

use super::{
    channel_order::{ChannelOrder, Rank},
    limit_turns::{next_of_each_weight, stop_under_limit, turn_after},
    picker::Picker,
    waiting_claims::join_wait_queue,
};
use crate::{
    Context, Feature, WaiterId,
    limiter::Limiter,
    queue::{
        PauseKind, Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, PoolEntry},
        },
    },
    table::Slot,
    types::dequeue::Order,
};

/// The most urgent heavy channels of a bucket that are compared with a lighter one.
const COMPARED: usize = 16;

/// The channels whose next item is heavy and blocked by a limit: by the bucket, and then by priority. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct HeavyChannels(BTreeSet<(Id, Rank)>);

impl HeavyChannels {
    fn key(slot: Slot<Channel>, entry: &PoolEntry, blocked_by: Option<BlockedBy>) -> Option<(Id, Rank)> {
        let Some(BlockedBy::Limit { bucket, weight: 2.. }) = blocked_by else { return None };
        (!entry.is_oversized).then(|| (bucket, ChannelOrder::Priority.rank(entry, slot)))
    }

    pub(in crate::queue) fn insert(&mut self, slot: Slot<Channel>, entry: &PoolEntry, blocked_by: Option<BlockedBy>) {
        self.0.extend(Self::key(slot, entry, blocked_by));
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Channel>, entry: &PoolEntry, blocked_by: Option<BlockedBy>) {
        if let Some(key) = Self::key(slot, entry, blocked_by) {
            self.0.remove(&key);
        }
    }

    pub(super) fn has_any(&self, bucket: Id) -> bool {
        self.blocked_by(bucket).next().is_some()
    }

    fn blocked_by(&self, bucket: Id) -> impl Iterator<Item = Slot<Channel>> {
        let from = self.0.range((bucket, (0, 0, Slot::MIN))..);
        from.take_while(move |(of, _)| *of == bucket).map(|(_, (.., slot))| *slot)
    }
}

/// The next item of this channel is about to be claimed. Reserves capacity for the heavier items that it would overtake.
/// Returns the buckets in which it competes with heavy items.
pub(super) fn reserve_for_heavier(
    queues: &mut Queues,
    slot: Slot<Channel>,
    picker: &Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Vec<Id> {
    if queues.heavy_channels.0.is_empty() || !cx.has(Feature::HeavyItems) {
        return Vec::new();
    }
    let Some(light) = entry_without_claim(queues, slot, cx) else { return Vec::new() };
    let mut buckets = limiter.watched_if_admitted(&queues.counter_of(slot), &queues.demand_of(slot), cx);
    buckets.retain(|(bucket, _)| queues.heavy_channels.has_any(*bucket));
    for (bucket, amount) in &buckets {
        let overtaken = overtaken_by(queues, (slot, light), (*bucket, *amount), picker, cx);
        if let Some(heavy) = overtaken.filter(|_| !queues.waiting_claims.is_full()) {
            reserve(queues, heavy, *bucket, limiter, cx);
        }
    }
    buckets.into_iter().map(|(bucket, _)| bucket).collect()
}

/// An increment or a check has taken `amount` of a bucket. Reserves capacity for the most urgent heavier item that it blocks.
pub(super) fn reserve_after_request(
    queues: &mut Queues,
    (bucket, amount): (Id, u64),
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let overtaken = queues.heavy_channels.blocked_by(bucket).take(COMPARED).find(|slot| {
    cx.work.spend(1);
    let row = queues.channel_row(*slot);
    matches!(row.blocked_by, Some(by @ BlockedBy::Limit { weight, .. }) if weight > amount && queues.state(row.queue).pools.is_closed(by))
        && entry_without_claim(queues, *slot, cx).is_some()
});
    if let Some(heavy) = overtaken.filter(|_| !queues.waiting_claims.is_full()) {
        reserve(queues, heavy, bucket, limiter, cx);
    }
}

/// Lets a heavy channel join the wait queues of its limits. A channel that is ahead of it under one of them joins first. Otherwise, one
/// reservation could follow another, and that channel would never be tried again.
fn reserve(queues: &mut Queues, heavy: Slot<Channel>, bucket: Id, limiter: &mut Limiter, cx: &mut Context) {
    if cx.has(Feature::BestItemFirst) {
        for (shared, _) in limiter.watched_for(&queues.counter_of(heavy), &queues.demand_of(heavy), cx) {
            if let Some(rival) =
                rival_of(queues, heavy, shared, cx).filter(|_| shared != bucket && !queues.waiting_claims.is_full())
            {
                join_wait_queue(queues, rival, shared, limiter, cx);
            }
        }
    }
    join_wait_queue(queues, heavy, bucket, limiter, cx);
}

/// A channel that this bucket blocks, that a consumer waits for, and that is ahead of the heavy one: by priority in its queue, or else by age.
fn rival_of(queues: &Queues, heavy: Slot<Channel>, bucket: Id, cx: &mut Context) -> Option<Slot<Channel>> {
    let (own_queue, entry) = (queues.channel_row(heavy).queue, queues.channel_row(heavy).state.pool_entry?);
    queues.blocked_sets.closed_by(bucket).take(COMPARED).find_map(|(queue, blocked_by)| {
        cx.work.spend(1);
        let order = if queue == own_queue { ChannelOrder::Priority } else { ChannelOrder::Oldest };
        let first = queues.state(queue).pools.blocked_set(blocked_by)?.in_order(order).next()?;
        let other = entry_without_claim(queues, first, cx).filter(|other| !other.is_oversized)?;
        let is_ahead = order.rank(&other, first) < order.rank(&entry, heavy);
        (is_ahead && oldest_taker(queues, first, cx).is_some()).then_some(first)
    })
}

/// The consumer that has waited longest for a channel, even if that is blocked.
fn oldest_taker(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> Option<WaiterId> {
    let channel = queues.channel_row(slot);
    let state = queues.state(channel.queue);
    let wanted = (channel, &*state.taints_of(slot, channel));
    state.groups.that_wait_for(slot, wanted, &state.index, COMPARED, &mut cx.work).first().map(|(oldest, _)| *oldest)
}

/// The first of the heavier channels that the bucket blocks, and that are ahead of this one.
fn overtaken_by(
    queues: &Queues,
    (slot, light): (Slot<Channel>, PoolEntry),
    (bucket, amount): (Id, u64),
    picker: &Picker<'_>,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let mut compared: Vec<_> = queues.heavy_channels.blocked_by(bucket).take(COMPARED).collect();
    let stop = stop_under_limit(&queues.cursors, picker, bucket);
    let own_turn = turn_after(&queues.channels, picker, stop, slot).filter(|_| cx.has(Feature::TurnsUnderLimits));
    if own_turn.is_some() {
        compared.extend(next_of_each_weight(queues.state(picker.queue), picker, bucket, stop));
        cx.work.spend(compared.len());
        compared.sort_by_cached_key(|other| turn_after(&queues.channels, picker, stop, *other));
    }
    // Without turns, only age or priority says who is overtaken.
    let order = if picker.dequeue.order == Order::Priority { ChannelOrder::Priority } else { ChannelOrder::Oldest };
    compared.into_iter().find(|other| {
        cx.work.spend(1);
        let row = queues.channel_row(*other);
        let is_ahead = row.state.pool_entry.is_some_and(|heavy| {
            let by_turn = own_turn.and_then(|own| Some(turn_after(&queues.channels, picker, stop, *other)? < own));
            let is_older = ChannelOrder::Oldest.rank(&heavy, *other) < ChannelOrder::Oldest.rank(&light, slot);
            let by_turn = is_turn_of_other(queues, *other, is_older, picker, cx).or(by_turn);
            matches!(row.blocked_by, Some(BlockedBy::Limit { weight, .. }) if weight > amount)
                && by_turn.unwrap_or_else(|| order.rank(&heavy, *other) < order.rank(&light, slot))
        });
        // In an open set, it has capacity, and waits for a consumer.
        let is_blocked = row.blocked_by.is_some_and(|by| queues.state(row.queue).pools.is_closed(by));
        is_ahead && is_blocked && entry_without_claim(queues, *other, cx).is_some()
    })
}

/// Whether a heavy channel is ahead because its consumer takes turns with this one. `None` if this consumer's own order decides. If no
/// consumer waits for the channel, `is_older` stands in for the turn.
fn is_turn_of_other(
    queues: &Queues,
    slot: Slot<Channel>,
    is_older: bool,
    picker: &Picker<'_>,
    cx: &mut Context,
) -> Option<bool> {
    if !cx.has(Feature::BestItemFirst) {
        return None;
    }
    let (state, taker) = (queues.state(picker.queue), oldest_taker(queues, slot, cx));
    let has_waited_longer = taker.map(|other| state.groups.first_like(picker.dequeue).is_none_or(|own| other < own));
    if queues.channel_row(slot).queue == picker.queue {
        let is_ranked = |other| queues.consumers.by_key(&other).is_some_and(|it| it.dequeue.is_ranked());
        if picker.dequeue.is_ranked() && taker.is_none_or(is_ranked) {
            return None;
        }
        if state.index.matches(slot.doc(), &picker.compiled) {
            return has_waited_longer.filter(|has| *has && picker.own_cursor.is_none());
        }
    }
    Some(has_waited_longer.unwrap_or(is_older))
}

/// The pool entry of a channel that is not paused, and whose claim is in no wait queue.
fn entry_without_claim(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> Option<PoolEntry> {
    let channel = queues.channel_row(slot);
    let has_claim = channel.limit_history.as_ref().is_some_and(|history| history.waiter.is_some());
    let is_paused = queues.queue_row(channel.queue).paused_whole(PauseKind::Dequeue);
    channel
        .state
        .pool_entry
        .filter(|_| !has_claim && !is_paused && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_none())
}
