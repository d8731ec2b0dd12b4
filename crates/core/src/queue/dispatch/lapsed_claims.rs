//! A reservation lasts only as long as workers ask for its channel, shares leave room for it, and no other limit begins to block it.
//!
//! ```text
//!  wanted ── a check finds no waiting worker ──► unwanted ── the next check finds none ──► lapsed: the capacity is free for others
//!     ▲                                             │                                         │
//!     └─────────── a worker asks for it ◄───────────┴─────────────────────────────────────────┘
//! ```
//! It cannot end as soon as no worker waits, because none does between two polls, or while a long poll is renewed. Once its capacity is
//! [kept for a poll](super::polls), asking is not enough: a worker has to take the item.

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    blocked_lists::awaited_by,
    blocked_sets::open_blocked_set,
    consumer_groups::Taker,
    overtaking::move_if_blocked_beside,
    polls::{is_kept, is_polled, wanted_of},
    regular_polls::{note_absence, note_poll},
    returning_workers::has_expected_worker,
    sides::find_taker,
    waiting_claims::{CHECK_EVERY_MS, LIMIT_CHANGES_MIN, claim_of, is_crowded_out},
};
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
    types::dequeue::Dequeue,
};

/// The number of polls that are ignored after a lapse doubles so often. A worker may poll regularly for a while each time, and then stay away.
const DOUBLINGS_MAX: u32 = 6;

/// Checks the reservations that are due, as long as the entry has time.
pub(in crate::queue) fn check_claims(queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
    queues.waiting_claims.timer_has_fired();
    while let Some((slot, was_unwanted)) = queues.waiting_claims.due(&queues.channels, cx.now_ms) {
        cx.work.spend(ROW_CHANGED);
        if is_kept(queues, slot, limiter) && !is_polled(queues, slot) {
            check_expected(queues, slot, cx);
        } else {
            check_claim(queues, (slot, was_unwanted), limiter, cx);
        }
        if cx.work.is_spent() {
            return;
        }
    }
}

/// Its capacity is kept for a [worker that reconnects](super::returning_workers).
fn check_expected(queues: &mut Queues, slot: Slot<Channel>, cx: &mut Context) {
    if has_expected_worker(queues, slot, cx) {
        queues.waiting_claims.check_soon(&mut queues.channels, slot, cx);
    } else {
        queues.waiting_claims.give_up(&mut queues.channels, slot, false, cx);
    }
}

fn check_claim(
    queues: &mut Queues,
    (slot, was_unwanted): (Slot<Channel>, bool),
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let is_kept = is_kept(queues, slot, limiter);
    let taker = if is_kept { Taker::Nobody } else { find_taker(queues, slot, true, WaiterId(0), cx) };
    let is_unwanted = is_kept || taker == Taker::Nobody && !awaits_borrowers(queues, slot, limiter, cx);
    if has_waited_long(queues, taker, cx) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = false);
    }
    if is_unwanted && was_unwanted || is_crowded_out(queues, slot, limiter, cx) {
        let has_stayed_away = is_unwanted && was_unwanted && is_polled(queues, slot);
        // Under a global limit, the capacity may have been idle for it without ever arriving here.
        let is_borrowed = awaited_by(queues.channel_row(slot)).is_some_and(|bucket| limiter.is_borrowed(bucket));
        // A poll may try the channel only once in each window, and seconds of a long one are no loss.
        let is_forgiven = claim_of(queues, slot).is_some_and(|claim| limiter.needs_only_long_windows(claim, cx.now_ms));
        let lapses = queues.channel_row(slot).limit_history.as_ref().map_or(0, |history| history.lapses);
        lapse(queues, slot, limiter, cx);
        let was_idle = is_kept || has_stayed_away && is_borrowed && !bugs::is_on(Bug::SlowPollsReserveAgain);
        if has_stayed_away {
            queues.waiting_claims.update(&mut queues.channels, slot, |it| note_absence(it, was_idle, cx.now_ms));
        }
        if was_idle && !is_forgiven {
            queues.waiting_claims.update(&mut queues.channels, slot, |it| {
                (it.is_unwanted, it.ignored_polls) = (false, LIMIT_CHANGES_MIN << lapses);
                it.lapses = (lapses + 1).min(DOUBLINGS_MAX);
            });
        }
    } else {
        queues.waiting_claims.check_again(&mut queues.channels, slot, is_unwanted, cx);
        check_other_limits(queues, slot, limiter, cx);
    }
}

/// A channel that has been passed often enough keeps its claim, or it might never find capacity under all its limits at once.
fn check_other_limits(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
    let Some(history) = queues.channel_row(slot).limit_history.as_deref().copied() else { return };
    let stays = history.changes >= LIMIT_CHANGES_MIN
        || history.waiter.is_some_and(|claim| limiter.is_reclaiming(claim, cx.now_ms));
    let before = awaited_by(queues.channel_row(slot)).unwrap_or(history.bucket);
    let own = limiter
        .whole_bucket_around(history.bucket, 0, cx)
        .or_else(|| limiter.whole_bucket_around(before, 0, cx))
        .filter(|_| !stays);
    let has_long_window = own.as_ref().is_some_and(|own| own.limit.has_long_window());
    if own.is_some_and(|own| move_if_blocked_beside(queues, slot, &[own], None, limiter, cx)) {
        let bucket = awaited_by(queues.channel_row(slot)).unwrap_or(history.bucket);
        queues.waiting_claims.withdraw(&mut queues.channels, slot, bucket);
        // Whoever has got the last window may need the other limit, too, and then blocks it after each one.
        if has_long_window && !bugs::is_on(Bug::BlockedClaimLosesPosition) {
            queues.waiting_claims.update(&mut queues.channels, slot, |it| it.position = history.waiter);
        }
        if may_preempt(queues, slot, limiter, cx) {
            open_sets_from(queues, (before, 1), limiter, cx);
        }
    } else if let Some(claim) = history.waiter {
        limiter.recheck_claim(claim, cx);
    }
}

/// The worker for the work of a share may be the one that has to give the capacity back, and asks for nothing until then.
fn awaits_borrowers(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &Context) -> bool {
    may_preempt(queues, slot, limiter, cx)
        && claim_of(queues, slot).is_some_and(|claim| limiter.awaits_preempted(claim, cx.now_ms))
}

/// Such a worker is not busy, so its request no longer counts as a poll. [Its end](super::ended_waits) will.
fn has_waited_long(queues: &Queues, taker: Taker, cx: &Context) -> bool {
    let Taker::Consumer(waiter) = taker else { return false };
    let since_ms = queues.consumers.by_key(&waiter).map(|it| it.deadline_ms.saturating_sub(it.dequeue.wait_ms));
    since_ms.is_some_and(|since_ms| cx.now_ms.saturating_sub(since_ms) >= CHECK_EVERY_MS)
}

fn may_preempt(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &Context) -> bool {
    limiter.has_shares() && limiter.may_preempt(&queues.counter_of(slot), &queues.demand_of(slot), cx.now_ms)
}

/// Cancels a claim, and opens the sets of the heavy channels that its bucket blocks. Otherwise, the worker's next channel would get a
/// reservation. Those for which a worker is left are tried, and close again.
fn lapse(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
    queues.waiting_claims.give_up(&mut queues.channels, slot, true, cx);
    let Some(BlockedBy::Limit { bucket, .. }) = queues.channel_row(slot).blocked_by else { return };
    queues.unblock_channel(slot, limiter);
    // A share has only as many claims as its guarantee covers, so any other channel may be next.
    let lightest = if may_preempt(queues, slot, limiter, cx) { 1 } else { 2 };
    open_sets_from(queues, (bucket, lightest), limiter, cx);
}

fn open_sets_from(queues: &mut Queues, (bucket, lightest): (Id, u64), limiter: &mut Limiter, cx: &mut Context) {
    let closed = queues.blocked_sets.closed_by(bucket, lightest).take(cx.work.left() / ROW_CHANGED);
    for (queue, set) in closed.collect::<Vec<_>>() {
        if cx.work.is_spent() {
            return;
        }
        cx.work.spend(ROW_CHANGED);
        open_blocked_set(queues, queue, set, limiter, cx);
    }
}

/// A worker asks for items, which keeps the reservations of the channels that it wants, and may make its polls [regular](super::regular_polls).
pub(in crate::queue) fn keep_wanted_claims(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    dequeue: &Dequeue,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let unwanted = queues.waiting_claims.unwanted(queue);
    for slot in wanted_of(queues, unwanted, (queue, dequeue), limiter, cx) {
        queues.waiting_claims.check_again(&mut queues.channels, slot, false, cx);
    }
    let awaited = queues.waiting_claims.polled_channels().awaited(queue, cx.now_ms).collect();
    for slot in wanted_of(queues, awaited, (queue, dequeue), limiter, cx) {
        // Other work shows a channel to polls by passing it, which borrowers with long jobs do not.
        if note_poll(queues, slot, limiter, cx.now_ms) && may_preempt(queues, slot, limiter, cx) {
            queues.unblock_channel(slot, limiter);
        }
    }
}

/// A worker has got all that it has asked for, by a claim. Nobody else is preempted for it until it polls again.
pub(super) fn withdraw_polled_owners(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    dequeue: &Dequeue,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    for slot in wanted_of(queues, queues.waiting_claims.polled(queue).collect(), (queue, dequeue), limiter, cx) {
        if !cx.work.is_spent() && may_preempt(queues, slot, limiter, cx) {
            cx.work.spend(ROW_CHANGED);
            queues.waiting_claims.cancel(&mut queues.channels, slot);
            queues.unblock_channel(slot, limiter);
        }
    }
}
