//! Who waits for a bucket. A *side* is a group of consumers, or all [ranked](Dequeue::is_ranked) consumers of a queue.
//!
//! Within a side, its order says which channel is next. Sides take turns under each bucket, and cursors remember them. The age of their
//! consumers would not do, because any other delivery renews that. Only the first few channels of a bucket are looked at.

use std::sync::Arc;

use willow_model::Id;

use super::{channel_order::ChannelOrder, limit_turns::cursor_of_side, waiting_claims::entry_without_claim};
use crate::{
    Context, WaiterId,
    cursor::{CursorName, Stop},
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
    types::dequeue::Dequeue,
};

/// The most urgent channels of a bucket that are looked at, and the oldest ones. Also the most groups that are asked for each, and the
/// most sides and buckets.
pub(super) const COMPARED: usize = 16;
/// What it costs to encode and hash a request, in rows.
const NAMED_SIDE: usize = 4;

/// A channel that a bucket blocks.
pub(super) struct Blocked {
    pub(super) channel: Slot<Channel>,
    /// See [`takers_of`].
    pub(super) takers: Vec<(WaiterId, Arc<Dequeue>)>,
}

/// A side that waits for a bucket, and its oldest consumer that does so.
pub(super) struct Side {
    pub(super) queue: Slot<QueueRow>,
    pub(super) oldest: WaiterId,
    pub(super) request: Arc<Dequeue>,
    pub(super) cursor: CursorName,
}

/// A side that goes before older consumers, because they have had the last turns.
#[derive(Debug)]
pub(super) struct OwedTurn {
    pub(super) queue: Slot<QueueRow>,
    pub(super) oldest: WaiterId,
}

/// These buckets have capacity, and their sets are about to open. One item may count in several of them, so their sides all compete, also
/// with the channels that are `offered`. Gives the turn to the side that has had none for the longest time. Returns it, unless it has
/// the oldest consumer, and goes first anyway.
pub(super) fn give_turn(
    queues: &mut Queues,
    buckets: &[(Id, u64)],
    offered: &[Slot<QueueRow>],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<OwedTurn> {
    let buckets: Vec<_> = buckets.chunk_by(|a, b| a.0 == b.0).map(|weights| weights[0].0).take(COMPARED).collect();
    let waiting = buckets.iter().flat_map(|bucket| queues.blocked_sets.closed_by(*bucket, 0).take(COMPARED));
    if !have_sides(queues, waiting.map(|(queue, _)| queue).chain(offered.iter().copied())) {
        return None;
    }
    let mut sides = Vec::new();
    for bucket in buckets.iter().copied() {
        if cx.work.is_spent() {
            return None;
        }
        let mut blocked = blocked_channels(queues, (bucket, 0), cx);
        // A set can also open without capacity, which must not use up a turn.
        blocked.retain(|it| {
            let blocked_by = queues.channel_row(it.channel).blocked_by;
            matches!(blocked_by, Some(BlockedBy::Limit { weight, .. }) if limiter.has_capacity(bucket, weight, cx.now_ms))
        });
        let is_owner = |it: &Blocked| {
            !it.takers.is_empty()
                && limiter.is_guaranteed(&queues.counter_of(it.channel), &queues.demand_of(it.channel), cx.now_ms)
        };
        // Nor must capacity that goes to a share.
        if limiter.has_shares() && blocked.iter().any(is_owner) {
            return None;
        }
        sides.extend(sides_of(queues, &blocked, bucket, cx));
    }
    let is_oldest = |side: &Side| offered.is_empty() && sides.iter().all(|other| side.oldest <= other.oldest);
    if sides.iter().all(is_oldest) {
        return None;
    }
    // Another name, because the side may get no capacity in its turn.
    let name = |side: &Side| side.cursor.for_conditions(b"first");
    // A new side starts at the back. Otherwise, a worker whose query keeps changing would always be next.
    for side in &sides {
        if queues.cursors.used(&name(side)).is_none() {
            queues.cursors.advance(name(side), Stop::at(queues.queue_row(side.queue).id), cx);
        }
    }
    let first = sides.iter().min_by_key(|side| (queues.cursors.used(&name(side)), side.oldest))?;
    let stop = Stop::at(queues.queue_row(first.queue).id);
    if sides.len() >= COMPARED {
        // There may be more, which only their age can serve. It decides every other time.
        let by_age = CursorName::new(buckets[0].as_bytes(), "").for_conditions(b"by age");
        if sides.iter().any(|side| queues.cursors.used(&name(side)) > queues.cursors.used(&by_age)) {
            queues.cursors.advance(by_age, stop, cx);
            return None;
        }
    }
    queues.cursors.advance(name(first), stop, cx);
    // The best channel of a ranked side may be for a younger consumer.
    if is_oldest(first) && !(first.request.is_ranked() && queues.state(first.queue).groups.count() > 1) {
        return None;
    }
    Some(OwedTurn { queue: first.queue, oldest: first.oldest })
}

/// Whether the consumers that wait on these queues may be on different sides.
fn have_sides(queues: &Queues, mut slots: impl Iterator<Item = Slot<QueueRow>>) -> bool {
    let Some(first) = slots.next() else { return false };
    let groups = &queues.state(first).groups;
    groups.count() > 1 && groups.ranked() < groups.waiting() || slots.any(|queue| queue != first)
}

/// The most urgent channels that need more than `amount` of a bucket, and the oldest ones, which no other backlog can hide for ever.
pub(super) fn blocked_channels(queues: &Queues, (bucket, amount): (Id, u64), cx: &mut Context) -> Vec<Blocked> {
    let sets: Vec<_> = queues.blocked_sets.closed_by(bucket, amount.saturating_add(1)).take(COMPARED).collect();
    let of_each = COMPARED / sets.len().max(1);
    let mut channels: Vec<_> = queues.heavy_channels.blocked_by(bucket).take(COMPARED).collect();
    for set in sets.into_iter().filter_map(|(queue, blocked_by)| queues.state(queue).pools.blocked_set(blocked_by)) {
        for order in [ChannelOrder::Priority, ChannelOrder::Oldest] {
            channels.extend(set.in_order(order).take(of_each));
        }
    }
    channels.sort_unstable();
    channels.dedup();
    channels.retain(|channel| lacks_capacity(queues, *channel, amount, cx));
    channels.into_iter().map(|channel| Blocked { channel, takers: takers_of(queues, channel, cx) }).collect()
}

/// Whether a channel is in a closed set for more than `amount`, and can get a reservation.
pub(super) fn lacks_capacity(queues: &Queues, slot: Slot<Channel>, amount: u64, cx: &mut Context) -> bool {
    cx.work.spend(1);
    let row = queues.channel_row(slot);
    let Some(blocked_by @ BlockedBy::Limit { weight, .. }) = row.blocked_by else { return false };
    weight > amount
        && queues.state(row.queue).pools.is_closed(blocked_by)
        && entry_without_claim(queues, slot, cx).is_some_and(|entry| !entry.is_oversized)
}

/// The oldest consumer of each group that waits for a channel, even if that is blocked.
pub(super) fn takers_of(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> Vec<(WaiterId, Arc<Dequeue>)> {
    let channel = queues.channel_row(slot);
    let state = queues.state(channel.queue);
    let wanted = (channel, &*state.taints_of(slot, channel));
    let groups = state.groups.that_wait_for(slot, wanted, &state.index, COMPARED, &mut cx.work);
    let with_request = |(oldest, _)| Some((oldest, Arc::clone(&queues.consumers.by_key(&oldest)?.dequeue)));
    groups.into_iter().filter_map(with_request).collect()
}

/// The sides that wait for these channels, by the age of their consumers.
pub(super) fn sides_of(queues: &Queues, blocked: &[Blocked], bucket: Id, cx: &mut Context) -> Vec<Side> {
    let takers =
        blocked.iter().flat_map(|it| it.takers.iter().map(|taker| (taker, queues.channel_row(it.channel).queue)));
    let mut takers: Vec<_> = takers.collect();
    takers.sort_unstable_by_key(|((oldest, _), _)| *oldest);
    takers.dedup_by_key(|((oldest, _), _)| *oldest);
    let mut sides: Vec<Side> = Vec::new();
    for ((oldest, request), queue) in takers {
        cx.work.spend(NAMED_SIDE);
        let cursor = cursor_of_side(queues, (queue, request), bucket, cx);
        if sides.iter().all(|side| side.cursor != cursor) {
            sides.push(Side { queue, oldest: *oldest, request: Arc::clone(request), cursor });
        }
        if sides.len() == COMPARED {
            break;
        }
    }
    sides
}
