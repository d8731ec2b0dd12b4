//! Channels that need capacity under several limits: their claims wait in the wait queues of the Limiter.
//!
//! ```text
//!  {a: 1, b: 1} is tried ──► blocked by a ──► a frees up ──► blocked by b ──► b frees up ──► blocked by a ──► …
//!                                                                          after 10 changes │ wait_to_claim
//!  delivered to the consumer that waits longest ◄── both keep capacity free for it ◄────────┘
//! ```
//! Without this, the channel would only be served if both limits happen to have capacity at the same moment. Channels that
//! need just one of them would take every bit of capacity. A channel that keeps losing its turn under one limit waits there, too.
//! If no consumer wants the channel when its claim is ready, the claim is cancelled. The channel is then *owed* the next delivery. Otherwise, an order
//! with turns would give the capacity that has just added up to whichever channel is next.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Id;

use super::picker::{Picker, may_take};
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    queue::{
        PauseKind, Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, LimitHistory, PoolEntry, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
    types::dequeue::Order,
};

/// Claims that wait at the same time. Further channels are tried as usual until there are fewer.
const WAITING_CLAIMS_MAX: usize = 1000;
/// How often the blocking limit must change before the claim of a channel waits. Most channels get through without
/// this, and then each consumer gets the best channel in its own order. A waiting claim comes before that order.
const LIMIT_CHANGES_MIN: u32 = 10;
/// The channels that are owed a delivery, and that a dequeue looks at.
const OWED_LOOKED_AT: usize = 16;

/// The channels whose claims wait in the Limiter. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct WaitingClaims {
    channels: BTreeMap<WaiterId, Slot<Channel>>,
    /// Claims that the Limiter has yet to cancel. Empty between applies.
    cancelled: Vec<WaiterId>,
    /// See [`LimitHistory::is_owed`].
    owed: BTreeSet<(Slot<QueueRow>, Slot<Channel>)>,
}

impl WaitingClaims {
    /// Notes what the row of a channel says.
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Channel>, channel: &Channel) {
        let Some(history) = &channel.limit_history else { return };
        self.channels.extend(history.waiter.map(|claim| (claim, slot)));
        self.owed.extend(history.is_owed.then_some((channel.queue, slot)));
    }

    pub(in crate::queue) fn channel_of(&self, claim: WaiterId) -> Option<Slot<Channel>> {
        self.channels.get(&claim).copied()
    }

    pub(super) fn is_full(&self) -> bool {
        !self.has_room_for(1)
    }

    pub(super) fn has_room_for(&self, claims: usize) -> bool {
        self.channels.len() + claims <= WAITING_CLAIMS_MAX
    }

    pub(super) fn take_cancelled(&mut self) -> Vec<WaiterId> {
        std::mem::take(&mut self.cancelled)
    }

    /// Forgets which limits have blocked a channel. Returns its waiting claim, which the caller has made or cancels.
    pub(super) fn forget_limits(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>) -> Option<WaiterId> {
        let queue = channels[slot].limit_history.as_ref().map(|_| channels[slot].queue)?;
        let history = channels[slot].limit_history.take()?;
        self.owed.remove(&(queue, slot));
        self.channels.remove(&history.waiter?);
        history.waiter
    }

    /// Cancels the waiting claim of a channel, if it has one. The Limiter is told when the command is done.
    pub(in crate::queue) fn cancel(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>) {
        let claim = self.forget_limits(channels, slot);
        self.cancelled.extend(claim);
    }

    /// A channel that is owed a delivery, and that this consumer can take now. The other orders would not pass it anyway, or say
    /// explicitly what goes first.
    pub(super) fn owed_channel(
        &self,
        channels: &Table<Channel>,
        states: &QueueStates,
        picker: &Picker<'_>,
        cx: &mut Context,
    ) -> Option<Slot<Channel>> {
        if matches!(picker.dequeue.order, Order::Priority | Order::Oldest | Order::By(_)) {
            return None;
        }
        let owed = self.owed.range((picker.queue, Slot::MIN)..=(picker.queue, Slot::MAX));
        let owed = owed.take(OWED_LOOKED_AT).map(|(_, slot)| *slot);
        owed.inspect(|_| cx.work.spend(picker.row_cost))
            .find(|slot| may_take(channels, &states[picker.queue], picker, *slot))
    }

    pub(super) fn change_limit_history(
        &mut self,
        channels: &mut Table<Channel>,
        slot: Slot<Channel>,
        bucket: Id,
        change: impl FnOnce(&mut LimitHistory),
    ) {
        let channel = channels.get_mut(slot).expect("the caller's channel is stored");
        let first = || Box::new(LimitHistory { bucket, changes: 0, waiter: None, is_owed: false });
        let history = channel.limit_history.get_or_insert_with(first);
        history.bucket = bucket;
        change(history);
        self.insert(slot, channel);
    }

    /// Remembers which limit has blocked a channel, because the next one may be another.
    pub(super) fn remember_limit(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>, bucket: Id) {
        self.change_limit_history(channels, slot, bucket, |_| {});
    }
}

/// The pool entry of a channel that is not paused, and whose claim is in no wait queue.
pub(super) fn entry_without_claim(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> Option<PoolEntry> {
    let channel = queues.channel_row(slot);
    let has_claim = channel.limit_history.as_ref().is_some_and(|history| history.waiter.is_some());
    let is_paused = queues.queue_row(channel.queue).paused_whole(PauseKind::Dequeue);
    channel
        .state
        .pool_entry
        .filter(|_| !has_claim && !is_paused && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_none())
}

/// A consumer wants the channel, but this limit blocks it. True if its claim must wait in the wait queue from now on, because again and
/// again it was another limit before, or the channel `is_next` and others have taken the capacity.
pub(super) fn note_blocking_limit(queues: &mut Queues, slot: Slot<Channel>, bucket: Id, is_next: bool) -> bool {
    let channel = queues.channel_row(slot);
    let history = channel.limit_history.as_deref().copied();
    let before = match channel.blocked_by {
        Some(BlockedBy::Limit { bucket, .. }) => Some(bucket),
        _ => history.map(|history| history.bucket),
    };
    let is_waiting = history.is_some_and(|history| history.waiter.is_some());
    if is_waiting || before.is_none_or(|before| before == bucket && !is_next) {
        return false;
    }
    let changes = history.map_or(0, |history| history.changes) + 1;
    queues.waiting_claims.change_limit_history(&mut queues.channels, slot, bucket, |history| history.changes = changes);
    changes >= LIMIT_CHANGES_MIN && !queues.waiting_claims.is_full()
}

/// Lets the claim of a channel that this bucket blocks wait in the wait queues of all its limits.
pub(super) fn join_wait_queue(
    queues: &mut Queues,
    slot: Slot<Channel>,
    bucket: Id,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let waiter = limiter.wait_to_claim(&queues.counter_of(slot), &queues.demand_of(slot), cx);
    queues
        .waiting_claims
        .change_limit_history(&mut queues.channels, slot, bucket, |history| history.waiter = Some(waiter));
}

/// Cancels the waiting claims of the channels that a new pause stops, so that no capacity is kept for them. Those that the entry
/// has no time for are cancelled when they are ready.
pub(in crate::queue) fn cancel_paused_claims(queues: &mut Queues, queue: Slot<QueueRow>, cx: &mut Context) {
    let is_all = queues.queue_row(queue).paused_whole(PauseKind::Dequeue);
    for slot in queues.waiting_claims.channels.values().copied().collect::<Vec<_>>() {
        if cx.work.is_spent() {
            return;
        }
        cx.work.spend(1);
        if queues.channel_row(slot).queue == queue
            && (is_all || pause_of(&queues.channels, &queues.queue_states, slot, cx).is_some())
        {
            queues.waiting_claims.cancel(&mut queues.channels, slot);
        }
    }
}
