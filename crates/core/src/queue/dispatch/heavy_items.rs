//! Reserves capacity for an item that others would keep overtaking: increments that wait, or lighter items if it is *heavy*, with a
//! weight or a cost above 1.
//!
//! ```text
//!  a light item is about to get capacity ──► does the same limit block a heavier one that is ahead of it?
//!                                                 └─ yes ─► its claim joins the wait queue, so free capacity adds up for it
//! ```
//! [`super::overtaken`] says which one is ahead. [`super::waiting_claims`] has the other reasons for a reservation.

use std::collections::BTreeSet;

use willow_model::Id;

use super::{
    channel_order::{ChannelOrder, Rank},
    limit_turns::{next_of_each_weight, stop_under_limit, take_turn, turn_after},
    overtaken::{next_in_turn, overtaken_by},
    picker::Picker,
    sides::takers_of,
    waiting_claims::{entry_without_claim, join_wait_queue, join_wait_queue_at, note_blocking_limit, note_denial},
};
use crate::{
    Context, Feature,
    limiter::{Limiter, PassedWatch},
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{BlockedBy, Channel, PoolEntry},
    },
    table::Slot,
    types::dequeue::{Dequeue, Order},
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

    pub(super) fn blocked_by(&self, bucket: Id) -> impl Iterator<Item = Slot<Channel>> {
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
        let overtaken = if cx.has(Feature::BestItemFirst) {
            overtaken_by(queues, slot, (*bucket, *amount), picker, limiter, cx)
        } else {
            overtaken_in_own_order(queues, (slot, light), (*bucket, *amount), picker, cx).map(|heavy| (heavy, None))
        };
        if let Some((heavy, request)) = overtaken.filter(|_| !queues.waiting_claims.is_full()) {
            let other = picker_for(queues, heavy, request.as_deref(), cx);
            reserve(queues, (heavy, *bucket), other.as_ref().unwrap_or(picker), limiter, cx);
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
    let Some(heavy) = overtaken.filter(|_| !queues.waiting_claims.is_full()) else { return };
    let takers = if cx.has(Feature::BestItemFirst) { takers_of(queues, heavy, cx) } else { Vec::new() };
    match picker_for(queues, heavy, takers.first().map(|(_, request)| &**request), cx) {
        Some(picker) => reserve(queues, (heavy, bucket), &picker, limiter, cx),
        None => join_wait_queue(queues, heavy, bucket, limiter, cx),
    }
}

/// An increment has begun to wait. The next item for which a worker waits goes ahead of it, unless an item is in that wait queue already.
pub(super) fn reserve_before_increment(
    queues: &mut Queues,
    passed: &PassedWatch,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let bucket = passed.bucket;
    let has_position =
        queues.waiting_claims.caused_by(bucket).take(COMPARED).any(|claim| limiter.waits_for(claim, bucket));
    if has_position || queues.waiting_claims.is_full() || queues.consumers.is_empty() {
        return;
    }
    let Some((request, channels)) = next_in_turn(queues, (bucket, passed.most), cx) else { return };
    for slot in channels {
        cx.work.spend(ROW_CHANGED);
        let picker = Picker::with_cursor(queues, queues.channel_row(slot).queue, &request, cx);
        take_turn(queues, slot, bucket, &picker, cx);
        let demand = queues.demand_of(slot);
        let Some(denied) = limiter.denial_beside(passed, &queues.counter_of(slot), &demand, cx) else {
            return join_wait_queue_at(queues, slot, (bucket, passed.ahead), limiter, cx);
        };
        // Its claim would be of no use, and the channel must not hide those behind it.
        let other = denied.bucket;
        let blocked_by = note_denial(queues, slot, &demand, denied);
        if note_blocking_limit(queues, slot, other, false) {
            join_wait_queue(queues, slot, other, limiter, cx);
        }
        queues.block_channel(slot, blocked_by, limiter);
    }
}

/// Lets a channel that `bucket` blocks join the wait queues of its limits, which is its turn under each. It may overtake a channel there
/// itself, which then joins first. Otherwise, one reservation could follow another, and that channel would never be tried again.
pub(super) fn reserve(
    queues: &mut Queues,
    (slot, bucket): (Slot<Channel>, Id),
    picker: &Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if cx.has(Feature::BestItemFirst) {
        let watched = limiter.watched_for(&queues.counter_of(slot), &queues.demand_of(slot), cx);
        for shared in watched.into_iter().map(|(shared, _)| shared).filter(|shared| *shared != bucket).chain([bucket]) {
            let overtaken = overtaken_by(queues, slot, (shared, 0), picker, limiter, cx);
            let overtaken = overtaken.filter(|(rival, _)| *rival != slot && queues.waiting_claims.has_room_for(2));
            if let Some((rival, request)) = &overtaken {
                let other = picker_for(queues, *rival, request.as_deref(), cx);
                take_turn(queues, *rival, shared, other.as_ref().unwrap_or(picker), cx);
                join_wait_queue(queues, *rival, shared, limiter, cx);
            }
            // The cursor stays at a rival of the same side, because others may be between the two.
            if overtaken.is_none_or(|(_, request)| request.is_some()) {
                take_turn(queues, slot, shared, picker, cx);
            }
        }
    }
    join_wait_queue(queues, slot, bucket, limiter, cx);
}

fn picker_for<'a>(
    queues: &Queues,
    slot: Slot<Channel>,
    request: Option<&'a Dequeue>,
    cx: &mut Context,
) -> Option<Picker<'a>> {
    request.map(|request| Picker::with_cursor(queues, queues.channel_row(slot).queue, request, cx))
}

/// [`overtaken_by`] before [`Feature::BestItemFirst`]: the order of this consumer decides, whoever wants the heavier channel.
fn overtaken_in_own_order(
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
            matches!(row.blocked_by, Some(BlockedBy::Limit { weight, .. }) if weight > amount)
                && by_turn.unwrap_or_else(|| order.rank(&heavy, *other) < order.rank(&light, slot))
        });
        // In an open set, it has capacity, and waits for a consumer.
        let is_blocked = row.blocked_by.is_some_and(|by| queues.state(row.queue).pools.is_closed(by));
        is_ahead && is_blocked && entry_without_claim(queues, *other, cx).is_some()
    })
}
