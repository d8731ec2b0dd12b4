//! Channels that need capacity under several limits: their claims wait in the wait queues of the Limiter.
//!
//! ```text
//!  {a: 1, b: 1} is tried ──► blocked by a ──► a frees up ──► blocked by b ──► b frees up ──► blocked by a ──► …
//!                                                                          after 10 changes │ wait_to_claim
//!  delivered to the consumer that waits longest ◄── both keep capacity free for it ◄────────┘
//! ```
//! Without this, the channel would only be served if both limits happen to have capacity at the same moment. Channels that
//! need just one of them would take every bit of capacity. If no consumer wants the channel when its claim is ready, the
//! claim is cancelled: capacity is never kept without a consumer.

use willow_model::Id;

use super::consumer_groups::Taker;
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    limits,
    queue::{
        PauseKind, Queues,
        state::rows::{BlockedBy, Channel, LimitHistory, QueueRow},
    },
    table::Slot,
};
use std::collections::BTreeMap;

/// Claims that wait at the same time. Further channels are tried as usual until there are fewer.
const WAITING_CLAIMS_MAX: usize = 1000;
/// How often the blocking limit must change before the claim of a channel waits. Most channels get through without
/// this, and then each consumer gets the best channel in its own order. A waiting claim comes before that order.
const LIMIT_CHANGES_MIN: u32 = 10;

/// The channels whose claims wait in the Limiter. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct WaitingClaims {
    channels: BTreeMap<WaiterId, Slot<Channel>>,
    /// Claims that the Limiter has yet to cancel. Empty between applies.
    cancelled: Vec<WaiterId>,
}

impl WaitingClaims {
    pub(in crate::queue) fn insert(&mut self, claim: WaiterId, channel: Slot<Channel>) {
        self.channels.insert(claim, channel);
    }

    pub(super) fn channel_of(&self, claim: WaiterId) -> Option<Slot<Channel>> {
        self.channels.get(&claim).copied()
    }

    pub(super) fn is_full(&self) -> bool {
        self.channels.len() >= WAITING_CLAIMS_MAX
    }

    pub(super) fn take_cancelled(&mut self) -> Vec<WaiterId> {
        std::mem::take(&mut self.cancelled)
    }
}

impl Queues {
    /// Remembers which limit has blocked a channel, because the next one may be another.
    pub(in crate::queue) fn remember_limit(&mut self, slot: Slot<Channel>, bucket: Id) {
        let (changes, waiter) = self
            .channel_row(slot)
            .limit_history
            .as_ref()
            .map_or((0, None), |history| (history.changes, history.waiter));
        self.channel_mut(slot).limit_history = Some(Box::new(LimitHistory { bucket, changes, waiter }));
    }

    /// A consumer wants the channel, but this limit blocks it. If it was another limit before, again and again, the
    /// claim waits in the wait queue from now on.
    pub(in crate::queue) fn wait_if_limits_alternate(
        &mut self,
        slot: Slot<Channel>,
        bucket: Id,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let channel = self.channel_row(slot);
        let history = channel.limit_history.as_deref().copied();
        let before = match channel.blocked_by {
            Some(BlockedBy::Limit { bucket, .. }) => Some(bucket),
            _ => history.map(|history| history.bucket),
        };
        let is_waiting = history.is_some_and(|history| history.waiter.is_some());
        if is_waiting || before.is_none_or(|before| before == bucket) {
            return;
        }
        let changes = history.map_or(0, |history| history.changes) + 1;
        self.channel_mut(slot).limit_history = Some(Box::new(LimitHistory { bucket, changes, waiter: None }));
        if changes >= LIMIT_CHANGES_MIN && !self.waiting_claims.is_full() {
            self.join_wait_queue(slot, bucket, limiter, cx);
        }
    }

    /// Lets the claim of a channel that this bucket blocks wait in the wait queues of all its limits.
    pub(in crate::queue) fn join_wait_queue(
        &mut self,
        slot: Slot<Channel>,
        bucket: Id,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let waiter = limiter.wait_to_claim(&self.counter_of(slot), self.weight_of(slot), cx);
        self.waiting_claims.insert(waiter, slot);
        let changes = self.channel_row(slot).limit_history.as_ref().map_or(0, |history| history.changes);
        self.channel_mut(slot).limit_history = Some(Box::new(LimitHistory { bucket, changes, waiter: Some(waiter) }));
    }

    /// Forgets which limits have blocked a channel, because its claim was made.
    pub(in crate::queue) fn forget_limits(&mut self, slot: Slot<Channel>) {
        if self.channel_row(slot).limit_history.is_some()
            && let Some(history) = self.channel_mut(slot).limit_history.take()
            && let Some(waiter) = history.waiter
        {
            self.waiting_claims.channels.remove(&waiter);
        }
    }

    /// Cancels the waiting claim of a channel, if it has one. The Limiter is told when the command is done.
    pub(in crate::queue) fn cancel_waiting_claim(&mut self, slot: Slot<Channel>) {
        if self.channel_row(slot).limit_history.is_some()
            && let Some(history) = self.channel_mut(slot).limit_history.take()
            && let Some(waiter) = history.waiter
        {
            self.waiting_claims.channels.remove(&waiter);
            self.waiting_claims.cancelled.push(waiter);
        }
    }

    /// Cancels the waiting claims of the channels that a new pause stops, so that no capacity is kept for them. Those that the entry
    /// has no time for are cancelled when they are ready.
    pub(in crate::queue) fn cancel_paused_claims(&mut self, queue: Slot<QueueRow>, cx: &mut Context) {
        let is_all = self.queue_row(queue).paused_whole(PauseKind::Dequeue);
        for slot in self.waiting_claims.channels.values().copied().collect::<Vec<_>>() {
            if cx.work.is_spent() {
                return;
            }
            cx.work.spend(1);
            if self.channel_row(slot).queue == queue && (is_all || self.pause_of(slot, cx).is_some()) {
                self.cancel_waiting_claim(slot);
            }
        }
    }

    /// Nothing blocks this waiting claim any more: gives its channel to the consumer that waits longest for it.
    pub(in crate::queue) fn serve_ready_claim(&mut self, claim: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        let Some(slot) = self.waiting_claims.channel_of(claim) else { return limiter.cancel_claim(claim, cx) };
        cx.work.allow_at_least(limits::COMMAND_ROWS_MIN);
        let is_taken = match self.find_taker(slot, true, WaiterId(0), cx) {
            Taker::Consumer(consumer) => self.serve_only(consumer, slot, limiter, cx),
            Taker::Nobody | Taker::AskFrom(_) => false,
        };
        if !is_taken {
            self.cancel_waiting_claim(slot);
        }
    }
}
