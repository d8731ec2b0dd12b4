//! Of the channels of a queue that move between the same two limits, only the first few [reserve](super::waiting_claims).
//!
//! All of them move whenever the blocking limit changes, even if no other work gets any capacity. If each had a claim, thousands would
//! stand in the wait queues, ahead of other queues, more urgent items and holds.

use std::collections::BTreeSet;

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    channel_order::ChannelOrder,
    picker::{Picker, wants},
    polls::has_waiting_worker,
    sides::takers_of,
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel},
    },
    table::Slot,
};

/// The most pools, channels of a pool, and claims of a bucket that are looked at.
const LOOKED_AT: usize = 16;
/// So many reserve at the same time. A claim may have to wait for each limit three times, and one after the other would take much longer.
const RESERVING_MAX: usize = 4;

/// The bucket that a channel has waited for, and the one that blocks it now, each with the amount that it needs there.
pub(super) type Move = [(Id, u64); 2];

/// Whether enough channels come before this one that wait for one of the two buckets, count in both, and are no heavier. No third limit
/// blocks them that does not block this one. So they are served sooner or later, and each channel becomes the first. The consumer is that of the `picker`, or else a waiting one that wants the channel.
pub(super) fn follows_alike(
    queues: &Queues,
    (slot, buckets): (Slot<Channel>, Move),
    picker: Option<&Picker<'_>>,
    limiter: &Limiter,
    cx: &mut Context,
) -> bool {
    if !cx.has(Feature::BestItemFirst) || bugs::is_on(Bug::EachChannelReserves) {
        return false;
    }
    if let Some(picker) = picker.filter(|picker| wants(&queues.channels, queues.state(picker.queue), picker, slot)) {
        return follows_alike_for(queues, (slot, buckets), picker, limiter, cx);
    }
    takers_of(queues, slot, 1, cx).first().and_then(|taker| queues.consumers.by_key(taker)).is_some_and(|taker| {
        let picker = Picker::new(taker.queue, &taker.dequeue, queues.state(taker.queue), &mut cx.work);
        follows_alike_for(queues, (slot, buckets), &picker, limiter, cx)
    })
}

fn follows_alike_for(
    queues: &Queues,
    (slot, buckets): (Slot<Channel>, Move),
    picker: &Picker<'_>,
    limiter: &Limiter,
    cx: &mut Context,
) -> bool {
    // In the other orders, new channels could go first for ever.
    let order = if picker.dequeue.is_ranked() { ChannelOrder::Priority } else { ChannelOrder::Oldest };
    let rank = |slot| Some(order.rank(&queues.channel_row(slot).state.pool_entry?, slot));
    let (Some(own), state) = (rank(slot), queues.state(picker.queue)) else { return false };
    let pools = state.pools.searched_in(Some(&buckets), true).take(LOOKED_AT);
    let listed = pools.flat_map(|(_, pool)| pool.in_order(order).range(..own).take(LOOKED_AT)).map(|rank| rank.2);
    // Those with a claim may stand behind many that need only one of the buckets.
    let claims = buckets.iter().flat_map(|(bucket, _)| queues.waiting_claims.caused_by(*bucket).take(LOOKED_AT));
    let claiming = claims.filter_map(|claim| queues.waiting_claims.channel_of(claim));
    let is_ahead = |other: &Slot<Channel>| {
        let channel = queues.channel_row(*other);
        let Some(BlockedBy::Limit { bucket, weight }) = channel.blocked_by else { return false };
        let is_no_heavier = buckets.iter().any(|(of, most)| *of == bucket && weight <= *most);
        channel.queue == picker.queue && is_no_heavier && rank(*other).is_some_and(|it| it < own)
    };
    let blocking =
        |slot, cx: &mut Context| limiter.blocking_buckets(&queues.counter_of(slot), &queues.demand_of(slot), cx);
    let mut in_common = blocking(slot, cx);
    in_common.extend(buckets.map(|(bucket, _)| bucket));
    let mut seen = BTreeSet::new();
    let mut alike = claiming.filter(is_ahead).chain(listed).filter(|other| seen.insert(*other)).filter(|&other| {
        cx.work.spend(picker.row_cost);
        let is_wanted = wants(&queues.channels, state, picker, other)
            || picker.dequeue.is_ranked() && has_waiting_worker(queues, other, cx);
        is_wanted && {
            let watched = limiter.buckets_to_watch(&queues.counter_of(other), &queues.demand_of(other), cx);
            buckets.iter().all(|(bucket, _)| watched.contains(bucket))
                && (watched.len() == buckets.len()
                    || blocking(other, cx).iter().all(|bucket| in_common.contains(bucket))
                    || bugs::is_on(Bug::BlockedChannelsGoFirst))
        }
    });
    alike.nth(RESERVING_MAX - 1).is_some()
}
