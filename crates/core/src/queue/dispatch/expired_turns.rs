//! Lost turns are counted for each channel, and a channel goes with its last item. If items expire faster than they start, the first one
//! is always about to expire, so none would ever get a reservation, or live to use it. So a similar item that can expire takes over.

use std::cmp::Reverse;

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    channel_order::ChannelOrder,
    polls::has_waiting_worker,
    sides::rank_of,
    waiting_claims::{entry_without_claim, is_crowded_out},
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{Channel, Item, LimitHistory, QueueRow, State},
    },
    table::Slot,
};

/// The most pools of a bucket that are looked at, and the most channels of each.
const LOOKED_AT: usize = 16;

/// An item is about to expire. If it is the last one of its channel, that passes on its lost turns, and its claim.
pub(in crate::queue) fn pass_on_turns(queues: &mut Queues, item: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let waiting = queues.items.get(item).filter(|item| !matches!(item.state, State::InFlight(_)));
    let Some(slot) = waiting.map(|item| item.channel) else { return };
    let channel = queues.channel_row(slot);
    let (Some(&old), Some(_)) = (channel.limit_history.as_deref(), channel.state.pool_entry) else { return };
    let has_turns = old.changes > 0 || old.missed_polls > 0 || old.waiter.is_some();
    if !has_turns || channel.items() > 1 || !cx.has(Feature::BestItemFirst) || bugs::is_on(Bug::TurnsExpire) {
        return;
    }
    let Some((next, bucket)) = successor(queues, slot, limiter, cx) else { return };
    queues.waiting_claims.forget_limits(&mut queues.channels, slot);
    queues.waiting_claims.change_limit_history(&mut queues.channels, next, bucket, |it| {
        let (changes, missed_polls) = (it.changes.max(old.changes), it.missed_polls.max(old.missed_polls));
        let polls = it.polls.or(old.polls, cx.now_ms);
        // Its claim lapses when the old one would have. Otherwise, a worker that has left could keep capacity idle for ever.
        *it = LimitHistory { bucket, changes, missed_polls, polls, passed_by: None, stays_listed: false, ..old };
    });
    if let Some(claim) = old.waiter {
        limiter.move_claim(claim, &queues.counter_of(next), &queues.demand_of(next), cx);
    }
}

/// The most similar channel of the same queue that needs one of the same buckets, and that bucket. A lighter one, or one under fewer limits,
/// would use up the turns without needing them. A worker waits for both channels, or for neither.
fn successor(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &mut Context) -> Option<(Slot<Channel>, Id)> {
    let buckets_of =
        |slot, cx: &mut Context| limiter.buckets_to_watch(&queues.counter_of(slot), &queues.demand_of(slot), cx);
    let (channel, buckets) = (queues.channel_row(slot), buckets_of(slot, cx));
    let mut others = candidates(queues, channel.queue, &buckets);
    cx.work.spend(others.len());
    others.retain(|(other, _)| *other != slot && can_expire(queues, *other));
    let amount_of = |slot| queues.demand_of(slot).of(channel.blocking_unit.as_deref());
    let amount = amount_of(slot);
    others.sort_by_cached_key(|&(other, bucket)| {
        // They probably have the same workers.
        let theirs = &queues.channel_row(other).key_values;
        let other_values = channel.key_values.iter().filter(|(key, value)| theirs.get(key) != Some(*value)).count();
        (amount.abs_diff(amount_of(other)), other_values, bucket.is_none(), rank_of(queues, other))
    });
    let is_awaited = has_waiting_worker(queues, slot, cx);
    let possible = others.into_iter().take(LOOKED_AT).filter_map(|(other, bucket)| {
        let can_take_over = entry_without_claim(queues, other, cx).is_some_and(|entry| !entry.is_oversized)
            && has_waiting_worker(queues, other, cx) == is_awaited
            && !is_crowded_out(queues, other, limiter, cx);
        let mut shared = can_take_over.then(|| buckets_of(other, cx))?;
        shared.retain(|it| buckets.contains(it));
        let is_far_off = amount.abs_diff(amount_of(other)) >= amount.min(amount_of(other)).max(1);
        Some(((is_far_off, Reverse(shared.len())), (other, bucket.or_else(|| shared.first().copied())?)))
    });
    possible.min_by_key(|(difference, _)| *difference).map(|(_, successor)| successor)
}

/// The most urgent channels that wait for these buckets, each with its bucket, and the newest ones that no worker has tried yet.
fn candidates(queues: &Queues, queue: Slot<QueueRow>, buckets: &[Id]) -> Vec<(Slot<Channel>, Option<Id>)> {
    let (pools, mut found) = (&queues.state(queue).pools, Vec::new());
    for &bucket in buckets {
        let list = [(bucket, u64::MAX)];
        let listed = pools.searched_in(Some(&list), true).take(LOOKED_AT);
        let blocked = listed.flat_map(|(_, pool)| pool.in_order(ChannelOrder::Priority).iter().take(LOOKED_AT));
        let released = queues.waiting_claims.released(bucket, queue).take_while(|(of, _)| *of == queue).take(LOOKED_AT);
        let waiting = blocked.map(|rank| rank.2).chain(released.map(|(_, it)| it));
        found.extend(waiting.map(|other| (other, Some(bucket))));
    }
    let ready = pools.searched(true).take_while(|(key, _)| key.blocked_by.is_none());
    let newest = ready.flat_map(|(_, pool)| pool.in_order(ChannelOrder::Oldest).iter().rev().take(LOOKED_AT));
    found.extend(newest.map(|rank| (rank.2, None)));
    found
}

/// Any other item lives long enough to count its own turns.
fn can_expire(queues: &Queues, slot: Slot<Channel>) -> bool {
    let next = queues.channel_row(slot).next_item(&queues.items);
    next.is_some_and(|item| queues.item_row(item).rare.expires_ms.is_some())
}
