//! When a request that limits have denied reserves capacity. [`super::polls`] explains why, and what becomes of it.

use std::{cmp::Reverse, collections::BTreeMap};

use willow_model::Id;

use super::{
    blocked_lists::{awaited_by, first_wanted},
    channel_order::ChannelOrder,
    overtaking::move_if_blocked_beside,
    picker::{DeniedChannel, Picker, wants},
    polls::{has_waiting_worker, is_ignored},
    regular_polls::{note_poll, polls_for},
    sides::{COMPARED_MAX, COMPARISON_ROWS, first_ranked, rank_of},
    waiting_claims::{LIMIT_CHANGES_MIN, claim_of, join_wait_queue, note_lost_turn},
};
use crate::{
    Context,
    limiter::{Limiter, WholeBucket},
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel},
    },
    table::Slot,
};

/// The most claims that a request takes over.
const TAKEN_OVER_MAX: usize = 16;

/// A limit has denied a channel to a request that has just come.
pub(super) fn note_denied(queues: &Queues, slot: Slot<Channel>, (bucket, amount): (Id, u64), picker: &mut Picker<'_>) {
    let passed_by =
        queues.channel_row(slot).limit_history.as_ref().filter(|it| it.bucket == bucket).and_then(|it| it.passed_by);
    let has_waited = awaited_by(queues.channel_row(slot)) == Some(bucket);
    picker.denied.push(DeniedChannel { slot, passed_by, has_waited, amount });
}

/// A request that has just come has got nothing. It has not tried the channels whose claims wait already, for a worker that has left
/// or for a background search. They count as denied to it, too. It begins at a drawn one, so that other workers' claims hide none for ever.
pub(super) fn note_waiting_claims(queues: &Queues, picker: &mut Picker<'_>, cx: &mut Context) {
    let mut claims: Vec<_> = queues.waiting_claims.unpolled(picker.queue).collect();
    let Some(first) = picker.entropy.checked_rem(claims.len() as u64) else { return };
    claims.rotate_left(first as usize);
    claims.truncate(COMPARED_MAX);
    cx.work.spend(claims.len() * picker.row_cost);
    claims.retain(|slot| wants(&queues.channels, queues.state(picker.queue), picker, *slot));
    for slot in claims.into_iter().take(TAKEN_OVER_MAX) {
        if picker.denied.iter().all(|it| it.slot != slot) {
            picker.denied.push(DeniedChannel { slot, passed_by: None, has_waited: true, amount: 0 });
        }
    }
}

/// A request has got so many items. It can reserve in one bucket for each item that is missing, and at least in one.
pub(super) fn reserve_for_poll(
    queues: &mut Queues,
    taken: usize,
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let (mut denied, dequeue) = (std::mem::take(&mut picker.denied), picker.dequeue);
    let missing = dequeue.items_at_once().saturating_sub(taken);
    if denied.is_empty() {
        return;
    }
    let goes_on_to_wait = dequeue.wait_ms > 0 && taken == 0;
    denied.retain(|it| queues.channels.get(it.slot).is_some());
    denied.sort_by_key(|it| (!it.is_passed_by_lighter(), it.passed_by.is_none(), !it.has_waited));
    // Many channels may have to move to other limits first, and the next poll is far off.
    let outer = cx.work.start_own(COMPARISON_ROWS.max(cx.work.left() / 2));
    if goes_on_to_wait {
        // Its polls are ignored, but its claim must not be withdrawn, because it is about to wait for it.
        let (ignored, rest): (Vec<_>, _) =
            denied.into_iter().partition(|it| claim_of(queues, it.slot).is_some() && is_ignored(queues, it.slot));
        ignored.into_iter().for_each(|channel| count_ignored_poll(queues, channel.slot));
        denied = rest;
    }
    reserve_for_denied(queues, (&denied, missing.max(1)), picker, limiter, cx);
    cx.work.end_own(outer);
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
        if cx.work.is_spent() {
            return;
        }
        note_polled(queues, channel.slot, limiter, cx);
    }
    // Under other orders, each passed channel counts its own lost turns.
    let is_sorted = picker.is_sorted();
    let counting = if is_sorted { counting_channels(queues, &others) } else { BTreeMap::new() };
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
        if (is_first || !is_sorted && channel.passed_by.is_some())
            && !has_waiting_worker(queues, channel.slot, cx)
            && let Some(slot) = first_passed(queues, (channel, &bucket), picker, limiter, cx)
        {
            let earlier = bucket.parts.iter().find_map(|(part, _)| counting.get(part)).filter(|it| **it != slot);
            if let Some(earlier) = earlier {
                note_poll(queues, *earlier, limiter, cx.now_ms);
            }
            let has_lost_enough = earlier.is_some_and(|earlier| count_missed_poll(queues, *earlier, slot, cx.now_ms));
            let is_at_once = has_lost_enough || is_first && channel.reserves_at_once(&bucket);
            lose_turn(queues, (slot, &bucket), is_at_once, picker, limiter, cx);
        }
    }
}

/// For each bucket, the channel that counts the missed polls: that with the highest count, or else the oldest.
fn counting_channels(queues: &Queues, denied: &[DeniedChannel]) -> BTreeMap<Id, Slot<Channel>> {
    let ranked = |it: &DeniedChannel| {
        let channel = queues.channel_row(it.slot);
        let age = Reverse(ChannelOrder::Oldest.rank(&channel.state.pool_entry?, it.slot));
        Some((missed_polls(channel), age, awaited_by(channel)?, it.slot))
    };
    let mut passed: Vec<_> = denied.iter().filter(|it| it.has_waited).filter_map(ranked).collect();
    passed.sort_unstable();
    passed.into_iter().map(|(.., bucket, slot)| (bucket, slot)).collect()
}

fn missed_polls(channel: &Channel) -> u32 {
    channel.limit_history.as_ref().map_or(0, |history| history.missed_polls)
}

/// The `first` channel of an order may be a new one at each poll, and then loses only one turn. So the count is handed on, and since
/// when it is polled. True at every tenth.
fn count_missed_poll(queues: &mut Queues, earlier: Slot<Channel>, first: Slot<Channel>, now_ms: u64) -> bool {
    let missed = (missed_polls(queues.channel_row(earlier)) + 1) % LIMIT_CHANGES_MIN;
    for slot in [earlier, first] {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.missed_polls = missed);
    }
    let polls = polls_for(queues.channel_row(earlier));
    queues
        .waiting_claims
        .update(&mut queues.channels, first, |history| history.polls = history.polls.or(polls, now_ms));
    missed == 0
}

/// The `denied` channel, or the first one in a sorted order. Those that another limit blocks move to its list, so that they neither
/// reserve nor hide the others.
fn first_passed(
    queues: &mut Queues,
    (denied, bucket): (DeniedChannel, &WholeBucket),
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    if !denied.has_waited {
        return Some(denied.slot);
    }
    // Its partition may have no loan for any limit yet. If it moved now, it would not ask for them in the order of its limits.
    let awaits_loan = denied.passed_by.is_none() && limiter.is_borrowed(bucket.id);
    let mut denied = rank_of(queues, denied.slot).map(|_| denied.slot);
    while !cx.work.is_spent() {
        let first = picker.is_sorted().then(|| first_wanted(queues, picker, bucket, None, cx)).flatten();
        let slot = first.filter(|first| !has_waiting_worker(queues, *first, cx)).or(denied)?;
        if awaits_loan || !move_if_blocked_beside(queues, slot, std::slice::from_ref(bucket), Some(picker), limiter, cx)
        {
            return Some(slot);
        }
        denied.take_if(|denied| *denied == slot);
        note_polled(queues, slot, limiter, cx);
    }
    None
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
    if is_ignored(queues, slot) {
        return count_ignored_poll(queues, slot);
    }
    if picker.dequeue.is_ranked() && first_ranked(queues, (picker.queue, bucket), None, rank, cx).is_some() {
        return;
    }
    // A partition does not know how heavy the work was that has passed it since an earlier request.
    let channel = queues.channel_row(slot);
    let may_be_heavier = limiter.is_borrowed(part)
        && matches!(channel.blocked_by, Some(BlockedBy::Limit { weight: 2.., .. }))
        && (channel.limit_history.as_ref().is_some_and(|history| history.changes > 0) || missed_polls(channel) > 1);
    // Its claim from a wait was ready while the worker was away, or another limit has blocked it for a while.
    let has_position = channel.limit_history.as_ref().is_some_and(|history| history.position.is_some());
    let may_reserve = (is_at_once || may_be_heavier || has_position)
        && claim_of(queues, slot).is_none()
        && queues.waiting_claims.has_room_in_turn();
    let would_reserve = note_lost_turn(queues, slot, part) || may_reserve;
    if note_poll(queues, slot, limiter, cx.now_ms) && would_reserve {
        join_wait_queue(queues, slot, part, limiter, cx);
    }
    note_polled(queues, slot, limiter, cx);
}

/// Keeps the capacity of a channel's claim for the next poll, or takes the claim back if polls are ignored.
fn note_polled(queues: &mut Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &mut Context) {
    let Some(history) = queues.channel_row(slot).limit_history.as_deref().copied() else { return };
    cx.work.spend(1);
    if history.waiter.is_none() || has_waiting_worker(queues, slot, cx) {
        return;
    }
    if is_ignored(queues, slot) {
        queues.waiting_claims.withdraw(&mut queues.channels, slot, history.bucket);
        count_ignored_poll(queues, slot);
    } else if note_poll(queues, slot, limiter, cx.now_ms) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = true);
    }
}

fn count_ignored_poll(queues: &mut Queues, slot: Slot<Channel>) {
    queues
        .waiting_claims
        .update(&mut queues.channels, slot, |it| it.ignored_polls = it.ignored_polls.saturating_sub(1));
}
