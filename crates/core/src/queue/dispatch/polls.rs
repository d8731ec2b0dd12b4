//! Workers that poll never wait, so nothing shows that they want a channel, and capacity is gone again when they come back.
//!
//! ```text
//!  work passes a blocked channel for which no worker waits         ──► it becomes ready, so that a poll tries it
//!  polls are denied it ten times, or once if that work was lighter ──► its claim joins the wait queue
//!  the claim of a polled channel is ready                          ──► the Limiter keeps its capacity for the next poll
//! ```
//! So a single poll reserves nothing. If no poll comes in time, the claim [lapses](super::lapsed_claims), and the next ten are ignored.
//! Otherwise, a slow worker would keep the capacity idle after each of its polls, and never get it.

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    blocked_lists::{awaited_by, first_wanted},
    channel_order::ChannelOrder,
    overtaking::{COMPARISON_ROWS, move_if_blocked_beside},
    picker::{DeniedChannel, Picker, may_take, wants},
    sides::{COMPARED_MAX, first_ranked, is_served, rank_of, takers_of},
    waiting_claims::{claim_of, entry_without_claim, join_wait_queue, note_lost_turn},
};
use crate::{
    Context, Feature, WaiterId,
    limiter::{Limiter, WholeBucket},
    paging::draw::mix,
    queue::{
        Queues, ROW_CHANGED,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel},
        },
    },
    table::Slot,
    types::dequeue::Order,
};

/// The most sets of a bucket that are looked at, and the most channels of each.
const LOOKED_AT: usize = 16;

fn has_waiting_worker(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> bool {
    !takers_of(queues, slot, COMPARED_MAX, cx).is_empty()
}

/// The oldest blocked channel for which no worker waits, and that an increment passes, or else the item that a consumer is about to take. It might be
/// its turn, unless that consumer wants it too, or priorities decide.
pub(super) fn passed_channel(
    queues: &Queues,
    parts: &[(Id, u64)],
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let draw = mix(cx.entropy, cx.revision().0);
    let of_part = |(bucket, most): &(Id, u64)| {
        let (bucket, most, sets) = (*bucket, *most, queues.blocked_sets.sets_under(*bucket, draw).take(LOOKED_AT));
        sets.filter(move |(_, weight)| *weight <= most)
            .map(move |(queue, weight)| (queue, BlockedBy::Limit { bucket, weight }))
    };
    let ahead = |(queue, set)| {
        let ranked = item.filter(|(_, picker)| queue == picker.queue && picker.dequeue.is_ranked());
        let before = ranked.and_then(|(slot, _)| rank_of(queues, slot));
        let order = if before.is_some() { ChannelOrder::Priority } else { ChannelOrder::Oldest };
        let channels = queues.state(queue).pools.blocked_set(set)?.in_order(order).take(LOOKED_AT);
        Some(channels.take_while(move |other| before.is_none() || rank_of(queues, *other) < before).enumerate())
    };
    let mut others: Vec<_> = parts.iter().flat_map(of_part).take(LOOKED_AT).filter_map(ahead).flatten().collect();
    cx.work.spend(others.len());
    others.retain(|(_, other)| {
        item.is_none_or(|(_, picker)| !wants(&queues.channels, queues.state(picker.queue), picker, *other))
    });
    let age = |slot| queues.channel_row(slot).state.pool_entry.map(|entry| ChannelOrder::Oldest.rank(&entry, slot));
    others.sort_by_cached_key(|(position, other)| (*position, age(*other)));
    let mut others = others.into_iter().map(|(_, other)| other).take(LOOKED_AT);
    others.find(|other| entry_without_claim(queues, *other, cx).is_some() && !has_waiting_worker(queues, *other, cx))
}

/// Lets the next poll that wants a channel try it, because work of this amount has passed it.
pub(super) fn show_to_polls(queues: &mut Queues, slot: Slot<Channel>, amount: u64, limiter: &mut Limiter) {
    if matches!(queues.channel_row(slot).blocked_by, Some(BlockedBy::Limit { .. })) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.passed_by = Some(amount));
        queues.unblock_channel(slot, limiter);
    }
}

/// Whether a request only polls, and has missed the capacity that was kept for this channel not long ago.
pub(super) fn is_ignored(queues: &Queues, slot: Slot<Channel>, picker: &Picker<'_>) -> bool {
    picker.dequeue.wait_ms == 0
        && queues.channel_row(slot).limit_history.as_ref().is_some_and(|it| it.ignored_polls > 0)
}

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

/// No worker waits for a claim that is ready. True if its capacity is kept for a poll.
pub(super) fn keep_for_poll(
    queues: &mut Queues,
    (slot, claim): (Slot<Channel>, WaiterId),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let channel = queues.channel_row(slot);
    let is_kept = channel.limit_history.as_ref().is_some_and(|history| history.is_polled)
        && !bugs::is_on(Bug::NothingKeptForPolls)
        && is_served(queues, channel.queue)
        && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_none()
        && limiter.keep_claim(claim, cx);
    if is_kept {
        queues.unblock_channel(slot, limiter);
    }
    is_kept
}

/// A channel that this consumer can take, and whose capacity would otherwise stay idle.
pub(super) fn kept_channel(
    queues: &Queues,
    picker: &Picker<'_>,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let polled = queues.waiting_claims.polled(picker.queue).take(LOOKED_AT).inspect(|_| cx.work.spend(picker.row_cost));
    polled
        .filter(|slot| is_kept(queues, *slot, limiter))
        .find(|slot| may_take(&queues.channels, queues.state(picker.queue), picker, *slot))
}

/// Whether the Limiter keeps capacity for the next item of a channel.
pub(super) fn is_kept(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter) -> bool {
    claim_of(queues, slot).is_some_and(|claim| limiter.is_kept(claim))
}
