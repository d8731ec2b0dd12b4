//! When a poll that limits have denied reserves capacity. [`super::polls`] explains why, and what becomes of it.

use super::{
    blocked_lists::{awaited_by, first_wanted},
    overtaking::{COMPARISON_ROWS, move_if_blocked_beside},
    picker::{DeniedChannel, Picker},
    polls::{has_waiting_worker, is_ignored},
    sides::{first_ranked, rank_of},
    waiting_claims::{claim_of, join_wait_queue, note_lost_turn},
};
use crate::{
    Context, Feature,
    limiter::{Limiter, WholeBucket},
    queue::{Queues, ROW_CHANGED, state::rows::Channel},
    table::Slot,
    types::dequeue::Order,
};

/// A limit has denied a channel to a request, which may be a poll. A worker that prefetches is busy, and would not come for the capacity.
pub(super) fn note_denied(
    queues: &Queues,
    (slot, amount): (Slot<Channel>, u64),
    picker: &mut Picker<'_>,
    cx: &Context,
) {
    if picker.dequeue.wait_ms == 0 && !picker.dequeue.is_prefetch && cx.has(Feature::BestItemFirst) {
        let passed_by = queues.channel_row(slot).limit_history.as_ref().and_then(|history| history.passed_by);
        picker.denied.push(DeniedChannel { slot, passed_by, amount });
    }
}

/// A request has got so many items. A poll can reserve in one bucket for each item that is missing. If none is, its worker is busy now.
pub(super) fn reserve_for_poll(
    queues: &mut Queues,
    taken: usize,
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let mut denied = std::mem::take(&mut picker.denied);
    if denied.is_empty() {
        return;
    }
    let missing = picker.dequeue.items_at_once().saturating_sub(taken);
    denied.retain(|it| queues.channels.get(it.slot).is_some());
    let outer = cx.work.start_own(COMPARISON_ROWS);
    if missing == 0 {
        show_again(queues, &denied, limiter, cx);
    } else {
        denied.sort_by_key(|it| !it.is_passed_by_lighter());
        reserve_for_denied(queues, (&denied, missing), picker, limiter, cx);
    }
    cx.work.end_own(outer);
}

/// Lets a later poll find the best of the denied channels, and those that are about to reserve.
fn show_again(queues: &mut Queues, denied: &[DeniedChannel], limiter: &mut Limiter, cx: &mut Context) {
    for (at, DeniedChannel { slot, passed_by, .. }) in denied.iter().copied().enumerate() {
        if cx.work.is_spent() {
            return;
        }
        if (at == 0 || passed_by.is_some() || claim_of(queues, slot).is_some()) && !has_waiting_worker(queues, slot, cx)
        {
            cx.work.spend(ROW_CHANGED);
            // Unless it was passed, it stays in the list, or the worker's own items would take its turns.
            queues.waiting_claims.update(&mut queues.channels, slot, |history| history.passed_by = passed_by);
            queues.unblock_channel(slot, limiter);
        }
    }
}

fn reserve_for_denied(
    queues: &mut Queues,
    (denied, most_buckets): (&[DeniedChannel], usize),
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let (with_claim, others): (Vec<DeniedChannel>, Vec<_>) =
        denied.iter().partition(|it| claim_of(queues, it.slot).is_some());
    for channel in with_claim {
        note_polled(queues, channel.slot, cx);
    }
    // Under other orders, the first channel stays the same as long as no item of the worker starts in its turn.
    let is_sorted = matches!(picker.dequeue.order, Order::Priority | Order::Oldest | Order::By(_));
    let mut buckets = Vec::new();
    for channel in others {
        cx.work.spend(1);
        let bucket =
            awaited_by(queues.channel_row(channel.slot)).and_then(|part| limiter.whole_bucket_around(part, 0, cx));
        let Some(bucket) = bucket else { continue };
        let is_first = !buckets.contains(&bucket.id);
        buckets.extend(is_first.then_some(bucket.id));
        if cx.work.is_spent() || buckets.len() > most_buckets {
            return;
        }
        if (is_first || !is_sorted && channel.passed_by.is_some()) && !has_waiting_worker(queues, channel.slot, cx) {
            let first = is_sorted.then(|| first_wanted(queues, picker, &bucket, None, cx)).flatten();
            let slot = first.filter(|first| !has_waiting_worker(queues, *first, cx)).unwrap_or(channel.slot);
            lose_turn(queues, (slot, &bucket), is_first && channel.is_passed_by_lighter(), picker, limiter, cx);
        }
    }
}

/// A poll has missed the capacity for a channel. It reserves after ten times, or at once, unless a waiting worker has a more urgent item.
fn lose_turn(
    queues: &mut Queues,
    (slot, bucket): (Slot<Channel>, &WholeBucket),
    is_at_once: bool,
    picker: &Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let (Some(part), Some(rank)) = (awaited_by(queues.channel_row(slot)), rank_of(queues, slot)) else { return };
    if is_ignored(queues, slot, picker) {
        return queues.waiting_claims.update(&mut queues.channels, slot, |history| history.ignored_polls -= 1);
    }
    if picker.dequeue.is_ranked() && first_ranked(queues, (picker.queue, bucket), None, rank, cx).is_some() {
        return;
    }
    let may_reserve = is_at_once && claim_of(queues, slot).is_none() && queues.waiting_claims.has_room_in_turn();
    if note_lost_turn(queues, slot, part)
        || may_reserve && !move_if_blocked_beside(queues, slot, std::slice::from_ref(bucket), limiter, cx)
    {
        join_wait_queue(queues, slot, part, limiter, cx);
    }
    note_polled(queues, slot, cx);
}

fn note_polled(queues: &mut Queues, slot: Slot<Channel>, cx: &mut Context) {
    let history = queues.channel_row(slot).limit_history.as_deref();
    if history.is_some_and(|it| it.waiter.is_some() && it.ignored_polls == 0) && !has_waiting_worker(queues, slot, cx) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = true);
    }
}
