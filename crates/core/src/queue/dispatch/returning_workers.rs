//! A worker whose connection is lost, as in a failover, blocks no other request. Its item still keeps its position among waiting increments.
//!
//! ```text
//!  its claim is ready while the worker is away ──┐
//!                                                ├──► the channel notes the position ── the worker is back ──► its claim waits there
//!  an increment begins to wait meanwhile ────────┘
//! ```

use std::sync::Arc;

use willow_model::bugs::{self, Bug};

use super::{
    blocked_lists::awaited_by,
    picker::{Picker, wants},
    polls::passed_channels,
    waiting_claims::{entry_without_claim, join_wait_queue},
};
use crate::{
    Context, WaiterId,
    limiter::{Limiter, PassedWatch},
    queue::{Queues, ROW_CHANGED},
};

/// The most channels that are compared with a worker.
const COMPARED_MAX: usize = 256;

/// An increment has begun to wait, and no item goes ahead of it. One would, if its worker were not away.
pub(super) fn note_position(queues: &mut Queues, PassedWatch { bucket, ahead, .. }: &PassedWatch, cx: &mut Context) {
    if cx.callers.away.is_empty() {
        return;
    }
    let Some(&slot) = passed_channels(queues, &bucket.parts, None, cx).first() else { return };
    let channel = queues.channel_row(slot);
    if let Some(part) = awaited_by(channel).filter(|_| !queues.state(channel.queue).groups.away.is_empty()) {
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
    let with_bucket = |slot| {
        let history = queues.channel_row(slot).limit_history.as_ref()?;
        history.position.and(Some((slot, history.bucket)))
    };
    let owed: Vec<_> = queues.waiting_claims.owed(queue).take(COMPARED_MAX).filter_map(with_bucket).collect();
    if owed.is_empty() {
        return;
    }
    let picker = Picker::new(queue, &dequeue, queues.state(queue), &mut cx.work);
    for (slot, bucket) in owed {
        if cx.work.is_spent() || !queues.waiting_claims.has_room_in_turn() {
            return;
        }
        cx.work.spend(picker.row_cost);
        if wants(&queues.channels, queues.state(queue), &picker, slot)
            && entry_without_claim(queues, slot, cx).is_some()
        {
            cx.work.spend(ROW_CHANGED);
            join_wait_queue(queues, slot, bucket, limiter, cx);
        }
    }
}
