//! Heavy items, with a weight or a cost above 1, beside checks and increments that do not wait.
//!
//! This also has the rule for lighter items before [`Feature::BestItemFirst`]. Since then, [`super::overtaking`] compares all items alike.

use std::collections::BTreeSet;

use willow_model::Id;

use super::{
    channel_order::{ChannelOrder, Rank},
    limit_turns::{next_of_each_weight, stop_under_limit, turn_after},
    overtaking::{move_if_blocked_beside, next_to_reserve},
    picker::Picker,
    polls::{has_waiting_worker, passed_channels, show_to_polls},
    waiting_claims::{entry_without_claim, join_wait_queue},
};
use crate::{
    Context, Feature,
    limiter::{Limiter, OvertakenWatch},
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel, PoolEntry},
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
            join_wait_queue(queues, heavy, *bucket, limiter, cx);
        }
    }
    buckets.into_iter().map(|(bucket, _)| bucket).collect()
}

/// An increment or a check has taken `amount` of a bucket. If that blocks a heavier item, the channel whose turn it is reserves capacity.
/// One for which no worker waits needs a poll first.
pub(super) fn reserve_after_request(
    queues: &mut Queues,
    OvertakenWatch { bucket, amount }: OvertakenWatch,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if cx.has(Feature::BestItemFirst) {
        for passed in passed_channels(queues, &[(bucket, u64::MAX)], None, cx) {
            show_to_polls(queues, passed, amount, limiter);
        }
    }
    let overtaken = queues.heavy_channels.blocked_by(bucket).take(COMPARED).find(|slot| {
        cx.work.spend(1);
        let row = queues.channel_row(*slot);
        let Some(by @ BlockedBy::Limit { weight, .. }) = row.blocked_by else { return false };
        weight > amount
            && queues.state(row.queue).pools.is_closed(by)
            && entry_without_claim(queues, *slot, cx).is_some()
    });
    let Some(heavy) = overtaken else { return };
    let next = if cx.has(Feature::BestItemFirst) {
        let whole = limiter.whole_bucket_around(bucket, amount, cx);
        whole.and_then(|whole| next_to_reserve(queues, (&whole, std::slice::from_ref(&whole)), limiter, cx))
    } else {
        (!queues.waiting_claims.is_full()).then_some((heavy, bucket))
    };
    if let Some((slot, bucket)) = next {
        join_wait_queue(queues, slot, bucket, limiter, cx);
    }
}

/// Other partitions want the capacity that heavy items wait for. Those that another limit blocks move there, as if an item had passed them here.
/// If it is global, they mostly just get its loan, and come back. If they are in the way there, too, they soon have moved often enough to reserve.
pub(super) fn move_blocked_beside_loan(queues: &mut Queues, bucket: Id, limiter: &mut Limiter, cx: &mut Context) {
    let Some(whole) = limiter.whole_bucket_around(bucket, 0, cx) else { return };
    for slot in queues.heavy_channels.blocked_by(bucket).take(COMPARED).collect::<Vec<_>>() {
        if !cx.work.is_spent()
            && entry_without_claim(queues, slot, cx).is_some()
            && has_waiting_worker(queues, slot, cx)
        {
            move_if_blocked_beside(queues, slot, std::slice::from_ref(&whole), None, limiter, cx);
        }
    }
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
            matches!(row.blocked_by, Some(BlockedBy::Limit { weight, .. }) if weight > amount)
                && by_turn.unwrap_or_else(|| order.rank(&heavy, *other) < order.rank(&light, slot))
        });
        // In an open set, it has capacity, and waits for a consumer.
        let is_blocked = row.blocked_by.is_some_and(|by| queues.state(row.queue).pools.is_closed(by));
        is_ahead && is_blocked && entry_without_claim(queues, *other, cx).is_some()
    })
}
