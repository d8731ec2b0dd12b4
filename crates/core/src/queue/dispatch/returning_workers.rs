//! A worker whose connection is lost, as in a failover, gets no items, but its items keep their turns under limits.
//!
//! ```text
//!  it is away, and *expected*, as long as a waiter keeps its position ──► capacity is reserved and kept as if it waited
//!  it stays away ──► the claim is given up, and the channel notes the position ── the worker is back ──► its claim waits there
//! ```

use std::sync::Arc;

use willow_model::bugs::{self, Bug};

use super::{
    blocked_lists::awaited_by,
    picker::{Picker, wants},
    polls::{keep_capacity, passed_channels, wanted_of},
    sides::COMPARED_MAX,
    waiting_claims::{entry_without_claim, join_wait_queue, join_wait_queue_at},
};
use crate::{
    Context, Feature, WaiterId,
    context::callers::Callers,
    limiter::{Limiter, PassedWatch},
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{Channel, QueueRow},
    },
    table::Slot,
    types::dequeue::Dequeue,
};

/// The requests of some expected workers of a queue.
pub(in crate::queue) fn expected_requests<'a>(
    queues: &'a Queues,
    queue: Slot<QueueRow>,
    callers: &Callers,
) -> Vec<&'a Dequeue> {
    let away = queues.state(queue).groups.away.iter().rev().take(COMPARED_MAX);
    // A wait that another partition has answered is away in the first one, which is much like a poll.
    let forgets = bugs::is_on(Bug::AbsentWorkerLosesTurn) || bugs::is_on(Bug::NothingKeptForPolls);
    let expected = away.filter(|waiter| callers.is_in_line(**waiter) && !forgets);
    let mut requests: Vec<_> = expected.filter_map(|it| Some(&*queues.consumers.by_key(it)?.dequeue)).collect();
    requests.dedup();
    requests
}

pub(super) fn has_expected_worker(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> bool {
    let queue = queues.channel_row(slot).queue;
    cx.work.spend(queues.state(queue).groups.away.len().min(COMPARED_MAX));
    for dequeue in expected_requests(queues, queue, &cx.callers) {
        let picker = Picker::new(queue, dequeue, queues.state(queue), &mut cx.work);
        cx.work.spend(picker.row_cost);
        if wants(&queues.channels, queues.state(queue), &picker, slot) {
            return true;
        } else if cx.work.is_spent() {
            break;
        }
    }
    false
}

/// No worker waits for a claim that is ready. True if its capacity is kept for an expected one.
pub(super) fn keep_for_expected(
    queues: &mut Queues,
    (slot, claim): (Slot<Channel>, WaiterId),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let is_kept = cx.has(Feature::BestItemFirst)
        && has_expected_worker(queues, slot, cx)
        && keep_capacity(queues, (slot, claim), limiter, cx);
    if is_kept {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = false);
        queues.waiting_claims.check_soon(&mut queues.channels, slot, cx);
    }
    is_kept
}

/// An increment has begun to wait, and no item goes ahead of it. One would, if its worker were not away.
pub(super) fn reserve_for_absent(
    queues: &mut Queues,
    PassedWatch { bucket, ahead, .. }: &PassedWatch,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if cx.callers.away.is_empty() {
        return;
    }
    let Some(&slot) = passed_channels(queues, &bucket.parts, None, cx).first() else { return };
    let channel = queues.channel_row(slot);
    let Some(part) = awaited_by(channel).filter(|_| !queues.state(channel.queue).groups.away.is_empty()) else {
        return;
    };
    if queues.waiting_claims.has_room_in_turn() && has_expected_worker(queues, slot, cx) {
        join_wait_queue_at(queues, slot, (part, *ahead), limiter, cx);
    } else {
        queues.waiting_claims.change_limit_history(&mut queues.channels, slot, part, |it| {
            (it.is_owed, it.position) = (true, it.position.or(Some(*ahead)));
        });
    }
}

/// A worker is back, and still waits. The channels that it wants return to their positions.
pub(super) fn regain_positions(queues: &mut Queues, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
    let Some(consumer) = queues.consumers.by_key(&waiter).filter(|_| !bugs::is_on(Bug::ItemLosesPosition)) else {
        return;
    };
    let (queue, dequeue) = (consumer.queue, Arc::clone(&consumer.dequeue));
    let bucket_of = |queues: &Queues, slot| {
        let history = queues.channel_row(slot).limit_history.as_ref()?;
        history.position.and(Some(history.bucket))
    };
    let owed = queues.waiting_claims.owed(queue).take(COMPARED_MAX).filter(|slot| bucket_of(queues, *slot).is_some());
    for slot in wanted_of(queues, owed.collect(), (queue, &dequeue), limiter, cx) {
        if cx.work.is_spent() || !queues.waiting_claims.has_room_in_turn() {
            return;
        }
        if let Some(bucket) = bucket_of(queues, slot).filter(|_| entry_without_claim(queues, slot, cx).is_some()) {
            cx.work.spend(ROW_CHANGED);
            join_wait_queue(queues, slot, bucket, limiter, cx);
        }
    }
}
