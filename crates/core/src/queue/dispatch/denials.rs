//! Where a channel waits after its next item was denied.
//!
//! ```text
//!  the queue has sets for few weights under this bucket ──► in the set of its weight, until that fits
//!  for many, and the bucket has no capacity at all      ──► in the set of weight 1
//!  for many, and the bucket has too little              ──► its claim joins the wait queue, which leaves no capacity: as before
//! ```
//! So a release opens a few sets, however many different weights or costs wait. With few, a heavy item reserves only if another would
//! overtake it, and until then an urgent item that comes later still goes first.

use willow_model::{Id, visits};

use super::{
    alike_channels::follows_alike,
    blocked_lists::awaited_by,
    limit_turns::note_blocked,
    oversized_items::set_aside_next_item,
    owners::{try_next_owner, want_back},
    picker::Picker,
    waiting_claims::{claim_of, join_wait_queue, note_blocking_limit},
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

/// The cost of a denied claim, in rows: the channel moves to another pool.
const DENIED: usize = 32;

/// Whether a channel that needs so much of a bucket gets a set for just this weight.
pub(super) fn may_wait_by_weight(queues: &Queues, slot: Slot<Channel>, (bucket, weight): (Id, u64)) -> bool {
    let (channel, most) = (queues.channel_row(slot), visits::bound(2, 8));
    let weights: Vec<_> = queues.state(channel.queue).pools.heavy_weights(bucket).take(most).collect();
    weight <= 1
        || weights.len() < most
        || weights.contains(&weight)
        || channel.state.pool_entry.is_some_and(|entry| entry.is_oversized)
}

/// How it was found that a channel is blocked.
#[derive(Clone, Copy)]
pub(super) enum Found<'a> {
    /// This consumer has tried it.
    Tried(&'a Picker<'a>),
    /// It was next in a list. There is a picker if a consumer's request has led to that.
    InList(Option<&'a Picker<'a>>),
}

/// Blocks a channel that a consumer wants. False if its next item was set aside instead,
/// so that the channel must be tried again.
pub(super) fn hold_back(
    queues: &mut Queues,
    slot: Slot<Channel>,
    mut blocked_by: BlockedBy,
    found: Found<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let (picker, is_tried) = match found {
        Found::Tried(picker) => (Some(picker), true),
        Found::InList(picker) => (picker, false),
    };
    cx.work.spend(DENIED);
    queues.blocked_sets.count_denial();
    let mut begins_to_reclaim = false;
    if let BlockedBy::Limit { bucket, weight } = &mut blocked_by {
        if set_aside_next_item(queues, slot, limiter, cx) {
            return false;
        }
        // It is too heavy to take turns there, and only its own set shows that.
        let keeps_weight = !is_tried && awaited_by(queues.channel_row(slot)) == Some(*bucket);
        if let Found::Tried(picker) = found {
            note_blocked(queues, *bucket, *weight, picker, cx);
        }
        note_limit(queues, (slot, (*bucket, *weight)), picker, limiter, cx);
        let had_claim = claim_of(queues, slot).is_some();
        want_back(queues, slot, limiter, cx);
        begins_to_reclaim = !had_claim && claim_of(queues, slot).is_some();
        if cx.has(Feature::BestItemFirst) && !keeps_weight && !may_wait_by_weight(queues, slot, (*bucket, *weight)) {
            let is_full = |limiter: &Limiter, cx: &Context| !limiter.has_capacity(*bucket, 1, cx.now_ms);
            if !is_full(limiter, cx) && claim_of(queues, slot).is_none() && queues.waiting_claims.has_room_in_turn() {
                join_wait_queue(queues, slot, *bucket, limiter, cx);
            }
            if is_full(limiter, cx) {
                (queues.channel_mut(slot).waits_for_any, *weight) = (true, 1);
            }
        }
    }
    queues.block_channel(slot, blocked_by, limiter);
    if let Some(picker) = picker.filter(|_| begins_to_reclaim) {
        try_next_owner(queues, (slot, blocked_by), picker, limiter, cx);
    }
    if queues.channel_row(slot).limit_history.as_ref().is_some_and(|history| history.passed_by.is_some()) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.passed_by = None);
    }
    true
}

/// Lets a channel reserve if its blocking limit has changed often enough. Behind others that are alike, it starts to count again.
fn note_limit(
    queues: &mut Queues,
    (slot, now): (Slot<Channel>, (Id, u64)),
    picker: Option<&Picker<'_>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let channel = queues.channel_row(slot);
    let weight_before = if let Some(BlockedBy::Limit { weight, .. }) = channel.blocked_by { weight } else { 1 };
    let before = awaited_by(channel).filter(|before| *before != now.0).map(|before| (before, weight_before));
    if !note_blocking_limit(queues, slot, now.0, limiter) {
        return;
    }
    if before.is_some_and(|before| follows_alike(queues, (slot, [before, now]), picker, limiter, cx)) {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.changes = 0);
    } else {
        join_wait_queue(queues, slot, now.0, limiter, cx);
    }
}
