//! Channels that need capacity under several limits: their claims wait in the wait queues of the Limiter.
//!
//! ```text
//!  {a: 1, b: 1} is tried ──► blocked by a ──► a frees up ──► blocked by b ──► b frees up ──► blocked by a ──► …
//!                                                                          after 10 changes │ wait_to_claim
//!  delivered to the consumer that waits longest ◄── both keep capacity free for it ◄────────┘
//! ```
//! Without this, the channel would only be served if both limits happen to have capacity at the same moment. Channels that
//! need just one of them would take every bit of capacity. A channel that keeps losing its turn under one limit waits there, too.
//! If no consumer waits or [polls](super::polls) for the channel when its claim is ready, the claim is cancelled. The channel is then *owed* the next delivery.
//! Otherwise, an order with turns would give the capacity that has just added up to whichever channel is next. [`super::lapsed_claims`] cancels it earlier.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    blocked_lists::awaited_by,
    picker::{Picker, may_take},
    regular_polls::PolledChannels,
};
use crate::{
    Context, Feature, WaiterId,
    context::timer::Timer,
    limiter::{Demand, Denied, Limiter},
    queue::{
        PauseKind, Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, LimitHistory, Polls, PoolEntry, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
};

/// Claims that wait at the same time, and as many again in their turns. Further channels are tried as usual until there are fewer.
const WAITING_CLAIMS_MAX: usize = 1000;
/// How often the blocking limit must change, or a turn be lost, before the claim of a channel waits. Most channels get through without
/// this, and then each consumer gets the best channel in its own order. A waiting claim comes before that order.
pub(super) const LIMIT_CHANGES_MIN: u32 = 10;
/// The channels that are owed a delivery, and that a dequeue looks at.
const OWED_LOOKED_AT: usize = 16;
/// How often a claim is checked for a worker. It lapses one to two times as long after the last one has left.
pub(super) const CHECK_EVERY_MS: u64 = 10_000;
/// Checks are rounded up to this, so that they share entries of the log.
const CHECK_STEP_MS: u64 = 1000;

/// The channels whose claims wait in the Limiter. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct WaitingClaims {
    channels: BTreeMap<WaiterId, Slot<Channel>>,
    /// Claims that the Limiter has yet to cancel. Empty between applies.
    cancelled: Vec<WaiterId>,
    /// See [`LimitHistory::is_owed`].
    owed: BTreeSet<(Slot<QueueRow>, Slot<Channel>)>,
    /// The waiting claims, by [`LimitHistory::bucket`].
    by_bucket: BTreeSet<(Id, WaiterId)>,
    /// The same, by [`LimitHistory::check_ms`].
    by_check: BTreeSet<(Option<u64>, Slot<Channel>)>,
    /// Those with [`LimitHistory::is_unwanted`].
    unwanted: BTreeSet<(Slot<QueueRow>, Slot<Channel>)>,
    /// All of them, by [`LimitHistory::is_polled`].
    by_polled: BTreeSet<(Slot<QueueRow>, bool, Slot<Channel>)>,
    /// Ready channels that have waited for a bucket, and were not tried since.
    released: BTreeSet<(Id, Slot<QueueRow>, Slot<Channel>)>,
    polled_channels: PolledChannels,
    /// When [`Timer::Claims`] is due.
    timer_ms: Option<u64>,
}

impl WaitingClaims {
    /// Notes what the row of a channel says.
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Channel>, channel: &Channel) {
        let Some(history) = &channel.limit_history else { return };
        self.note_released(slot, channel);
        self.polled_channels.insert(slot, channel.queue, history);
        self.owed.extend(history.is_owed.then_some((channel.queue, slot)));
        if let Some(claim) = history.waiter {
            self.channels.insert(claim, slot);
            self.by_bucket.insert((history.bucket, claim));
            self.by_check.insert((history.check_ms, slot));
            self.unwanted.extend(history.is_unwanted.then_some((channel.queue, slot)));
            self.by_polled.insert((channel.queue, history.is_polled, slot));
        }
    }

    /// The opposite of [`Self::insert`].
    fn remove(&mut self, slot: Slot<Channel>, channel: &Channel) {
        let Some(history) = &channel.limit_history else { return };
        self.released.remove(&(history.bucket, channel.queue, slot));
        self.polled_channels.remove(slot, channel.queue, history);
        self.owed.remove(&(channel.queue, slot));
        if let Some(claim) = history.waiter {
            self.channels.remove(&claim);
            self.by_bucket.remove(&(history.bucket, claim));
            self.by_check.remove(&(history.check_ms, slot));
            self.unwanted.remove(&(channel.queue, slot));
            self.by_polled.remove(&(channel.queue, history.is_polled, slot));
        }
    }

    /// A channel has entered a pool, or left one.
    pub(in crate::queue) fn note_released(&mut self, slot: Slot<Channel>, channel: &Channel) {
        let Some(history) = &channel.limit_history else { return };
        if channel.blocked_by.is_none() && channel.state.pool_entry.is_some() && history.passed_by.is_none() {
            self.released.insert((history.bucket, channel.queue, slot));
        } else {
            self.released.remove(&(history.bucket, channel.queue, slot));
        }
    }

    pub(super) fn has_released(&self) -> bool {
        !self.released.is_empty()
    }

    /// The released channels of a bucket, from this queue on.
    pub(super) fn released(
        &self,
        bucket: Id,
        from: Slot<QueueRow>,
    ) -> impl Iterator<Item = (Slot<QueueRow>, Slot<Channel>)> {
        let released = self.released.range((bucket, from, Slot::MIN)..).take_while(move |(of, ..)| *of == bucket);
        released.map(|(_, queue, slot)| (*queue, *slot))
    }

    /// Gives new claims their first check.
    pub(super) fn plan_checks(&mut self, channels: &mut Table<Channel>, cx: &mut Context) {
        while let Some((None, slot)) = self.by_check.first().copied().filter(|_| cx.has(Feature::BestItemFirst)) {
            self.check_again(channels, slot, false, cx);
        }
        self.set_timer(cx);
    }

    pub(in crate::queue) fn set_timer(&mut self, cx: &mut Context) {
        let first_ms = self.by_check.range((Some(0), Slot::MIN)..).next().and_then(|(at_ms, _)| *at_ms);
        if first_ms != self.timer_ms {
            cx.timers.reset(Timer::Claims, std::mem::replace(&mut self.timer_ms, first_ms), first_ms);
        }
    }

    pub(super) fn timer_has_fired(&mut self) {
        self.timer_ms = None;
    }

    /// A channel whose claim is to be checked, and whether the last check has found no worker.
    pub(super) fn due(&self, channels: &Table<Channel>, now_ms: u64) -> Option<(Slot<Channel>, bool)> {
        let (_, slot) = *self.by_check.range((Some(0), Slot::MIN)..=(Some(now_ms), Slot::MAX)).next()?;
        Some((slot, self.unwanted.contains(&(channels[slot].queue, slot))))
    }

    pub(super) fn unwanted(&self, queue: Slot<QueueRow>) -> Vec<Slot<Channel>> {
        self.unwanted.range((queue, Slot::MIN)..=(queue, Slot::MAX)).map(|(_, slot)| *slot).collect()
    }

    pub(super) fn polled(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = Slot<Channel>> {
        self.by_polled.range((queue, true, Slot::MIN)..=(queue, true, Slot::MAX)).map(|(.., slot)| *slot)
    }

    pub(super) fn unpolled(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = Slot<Channel>> {
        self.by_polled.range((queue, false, Slot::MIN)..=(queue, false, Slot::MAX)).map(|(.., slot)| *slot)
    }

    pub(super) fn owed(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = Slot<Channel>> {
        self.owed.range((queue, Slot::MIN)..=(queue, Slot::MAX)).map(|(_, slot)| *slot)
    }

    pub(super) fn polled_channels(&self) -> &PolledChannels {
        &self.polled_channels
    }

    pub(super) fn check_again(
        &mut self,
        channels: &mut Table<Channel>,
        slot: Slot<Channel>,
        is_unwanted: bool,
        cx: &Context,
    ) {
        let Some(bucket) = channels[slot].limit_history.as_ref().map(|history| history.bucket) else { return };
        let check_ms = Some(cx.after(CHECK_EVERY_MS).div_ceil(CHECK_STEP_MS).saturating_mul(CHECK_STEP_MS));
        self.change_limit_history(channels, slot, bucket, |it| (it.check_ms, it.is_unwanted) = (check_ms, is_unwanted));
    }

    pub(super) fn check_soon(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>, cx: &Context) {
        let check_ms = Some(cx.after(1).div_ceil(CHECK_STEP_MS).saturating_mul(CHECK_STEP_MS));
        self.update(channels, slot, |history| history.check_ms = check_ms);
    }

    /// Cancels a claim for which there is no worker. Its channel is owed the next delivery.
    pub(super) fn give_up(
        &mut self,
        channels: &mut Table<Channel>,
        slot: Slot<Channel>,
        has_lapsed: bool,
        cx: &Context,
    ) {
        let Some(LimitHistory { bucket, waiter, polls, missed_ms, .. }) =
            channels[slot].limit_history.as_deref().copied()
        else {
            return;
        };
        self.cancel(channels, slot);
        // Otherwise, its only worker might each time have got the item of the claim before it.
        let position = waiter.filter(|_| !has_lapsed && cx.has(Feature::BestItemFirst));
        let owe = |it: &mut LimitHistory| {
            (it.is_owed, it.is_unwanted, it.position, it.polls) = (true, has_lapsed, position, polls);
            it.missed_ms = missed_ms;
        };
        self.change_limit_history(channels, slot, bucket, owe);
    }

    /// Cancels a claim that is of no use for now, mostly because another limit blocks it. That counts as a change.
    pub(super) fn withdraw(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>, bucket: Id) {
        let mut claim = None;
        self.change_limit_history(channels, slot, bucket, |it| {
            (claim, it.check_ms, it.changes) = (it.waiter.take(), None, it.changes.saturating_add(1));
            (it.is_polled, it.is_expected) = (false, false);
        });
        self.cancelled.extend(claim);
    }

    pub(in crate::queue) fn channel_of(&self, claim: WaiterId) -> Option<Slot<Channel>> {
        self.channels.get(&claim).copied()
    }

    /// The claims that have joined the wait queues because of this bucket.
    pub(super) fn caused_by(&self, bucket: Id) -> impl Iterator<Item = WaiterId> {
        self.by_bucket.range((bucket, WaiterId(0))..).take_while(move |(of, _)| *of == bucket).map(|(_, claim)| *claim)
    }

    pub(super) fn is_full(&self) -> bool {
        self.channels.len() >= WAITING_CLAIMS_MAX
    }

    /// Whether a channel can reserve in its turn. Claims that wait for other reasons must not prevent that.
    pub(super) fn has_room_in_turn(&self) -> bool {
        self.channels.len() < 2 * WAITING_CLAIMS_MAX
    }

    pub(super) fn take_cancelled(&mut self) -> Vec<WaiterId> {
        std::mem::take(&mut self.cancelled)
    }

    /// Forgets which limits have blocked a channel. Returns its waiting claim, which the caller has made or cancels.
    pub(super) fn forget_limits(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>) -> Option<WaiterId> {
        channels[slot].limit_history.as_ref()?;
        self.remove(slot, &channels[slot]);
        channels[slot].limit_history.take()?.waiter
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
        if picker.is_sorted() {
            return None;
        }
        let owed = self.owed(picker.queue).take(OWED_LOOKED_AT);
        owed.inspect(|_| cx.work.spend(picker.row_cost))
            .find(|slot| may_take(channels, &states[picker.queue], picker, *slot))
    }

    /// Changes the history of a channel that waits for a bucket, or has waited for one.
    pub(super) fn update(
        &mut self,
        channels: &mut Table<Channel>,
        slot: Slot<Channel>,
        change: impl FnOnce(&mut LimitHistory),
    ) {
        let channel = &channels[slot];
        if let Some(bucket) = channel.limit_history.as_ref().map(|it| it.bucket).or_else(|| awaited_by(channel)) {
            self.change_limit_history(channels, slot, bucket, change);
        }
    }

    pub(super) fn change_limit_history(
        &mut self,
        channels: &mut Table<Channel>,
        slot: Slot<Channel>,
        bucket: Id,
        change: impl FnOnce(&mut LimitHistory),
    ) {
        let channel = channels.get_mut(slot).expect("the caller's channel is stored");
        self.remove(slot, channel);
        let first = LimitHistory {
            bucket,
            changes: 0,
            waiter: None,
            is_owed: false,
            check_ms: None,
            is_unwanted: false,
            position: None,
            passed_by: None,
            is_polled: false,
            ignored_polls: 0,
            stays_listed: false,
            missed_polls: 0,
            lapses: 0,
            missed_ms: None,
            polls: Polls::Unknown,
            is_expected: false,
            is_asked: false,
        };
        let history = channel.limit_history.get_or_insert_with(|| Box::new(first));
        history.bucket = bucket;
        change(history);
        self.insert(slot, channel);
    }

    /// Keeps a channel whose item has started in the list of a bucket, also if it has no next item yet.
    pub(super) fn keep_listed(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>, bucket: Id) {
        let stays_listed = channels[slot].state.pool_entry.is_none();
        self.change_limit_history(channels, slot, bucket, |history| history.stays_listed = stays_listed);
    }

    /// Remembers which limit has blocked a channel, because the next one may be another.
    pub(super) fn remember_limit(&mut self, channels: &mut Table<Channel>, slot: Slot<Channel>, bucket: Id) {
        self.change_limit_history(channels, slot, bucket, |_| {});
    }
}

/// The position of a channel in the wait queues.
pub(in crate::queue) fn claim_of(queues: &Queues, slot: Slot<Channel>) -> Option<WaiterId> {
    queues.channel_row(slot).limit_history.as_ref()?.waiter
}

/// The pool entry of a channel that is not paused, and whose claim is in no wait queue.
pub(super) fn entry_without_claim(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> Option<PoolEntry> {
    let channel = queues.channel_row(slot);
    let has_claim = claim_of(queues, slot).is_some();
    let is_paused = queues.queue_row(channel.queue).paused_whole(PauseKind::Dequeue);
    channel
        .state
        .pool_entry
        .filter(|_| !has_claim && !is_paused && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_none())
}

/// See [`Limiter::is_crowded_out`]. Such a channel gets no reservation.
pub(super) fn is_crowded_out(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, cx: &mut Context) -> bool {
    limiter.has_shares()
        && cx.has(Feature::BestItemFirst)
        && limiter.is_crowded_out(&queues.counter_of(slot), &queues.demand_of(slot), cx)
}

/// Notes in a channel what a limit has denied to its next item.
pub(super) fn note_denial(queues: &mut Queues, slot: Slot<Channel>, demand: &Demand, denied: Denied) -> BlockedBy {
    let (channel, Denied { bucket, amount, unit }) = (queues.channel_mut(slot), denied);
    (channel.is_blocked_at_zero, channel.blocking_unit) = (amount > demand.of(unit.as_deref()), unit);
    channel.waits_for_any = false;
    BlockedBy::Limit { bucket, weight: amount }
}

/// A consumer wants the channel, but this limit blocks it. True if its claim must wait in the wait queue from now on, because again and
/// again it was another limit before, it has lost a long window meanwhile, or its claim has lapsed.
pub(super) fn note_blocking_limit(queues: &mut Queues, slot: Slot<Channel>, bucket: Id, limiter: &Limiter) -> bool {
    let channel = queues.channel_row(slot);
    let history = channel.limit_history.as_deref().copied();
    let before = match channel.blocked_by {
        Some(BlockedBy::Limit { bucket, .. }) => Some(bucket),
        _ => history.map(|history| history.bucket),
    };
    let is_waiting = history.is_some_and(|history| history.waiter.is_some());
    if !is_waiting && history.is_some_and(|history| history.is_unwanted) {
        return !queues.waiting_claims.is_full();
    }
    if is_waiting || before.is_none_or(|before| before == bucket) {
        return false;
    }
    if history.is_some_and(|history| history.changes > 0) && limiter.has_long_window(bucket) {
        note_lost_window(queues, slot);
    }
    count_change(queues, slot, bucket) && !queues.waiting_claims.is_full()
}

/// A channel has missed the capacity of a long window. Once is enough for it to reserve, because ten times may be ten windows.
pub(super) fn note_lost_window(queues: &mut Queues, slot: Slot<Channel>) {
    queues.waiting_claims.update(&mut queues.channels, slot, |it| it.changes = it.changes.max(LIMIT_CHANGES_MIN));
}

/// Another item has started in the turn of a channel that waits for this bucket. True if its claim must wait in the wait queue from now on.
pub(super) fn note_lost_turn(queues: &mut Queues, slot: Slot<Channel>, bucket: Id) -> bool {
    claim_of(queues, slot).is_none() && count_change(queues, slot, bucket) && queues.waiting_claims.has_room_in_turn()
}

/// True if there were enough.
fn count_change(queues: &mut Queues, slot: Slot<Channel>, bucket: Id) -> bool {
    let changes =
        queues.channel_row(slot).limit_history.as_ref().map_or(0, |history| history.changes).saturating_add(1);
    queues.waiting_claims.change_limit_history(&mut queues.channels, slot, bucket, |history| history.changes = changes);
    changes >= LIMIT_CHANGES_MIN
}

/// Lets the claim of a channel that this bucket blocks wait in the Limiter.
pub(super) fn join_wait_queue(
    queues: &mut Queues,
    slot: Slot<Channel>,
    bucket: Id,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let waiter = cx.new_waiter_without_caller();
    join_wait_queue_at(queues, slot, (bucket, waiter), limiter, cx);
}

/// [`join_wait_queue`] at the position of an unused id, unless the channel has one.
pub(super) fn join_wait_queue_at(
    queues: &mut Queues,
    slot: Slot<Channel>,
    (bucket, waiter): (Id, WaiterId),
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if is_crowded_out(queues, slot, limiter, cx) {
        return;
    }
    let position = queues.channel_row(slot).limit_history.as_ref().and_then(|history| history.position);
    let waiter = position.filter(|old| !queues.waiting_claims.cancelled.contains(old)).unwrap_or(waiter);
    limiter.wait_to_claim(waiter, &queues.counter_of(slot), &queues.demand_of(slot), cx);
    let join = |history: &mut LimitHistory| (history.waiter, history.is_unwanted) = (Some(waiter), false);
    queues.waiting_claims.change_limit_history(&mut queues.channels, slot, bucket, join);
}

/// The history of a channel whose next item starts without needing the limit that its claim has waited for. That was for another item.
pub(super) fn unused_claim(queues: &Queues, slot: Slot<Channel>, cx: &Context) -> Option<LimitHistory> {
    let channel = queues.channel_row(slot);
    let history = channel.limit_history.as_deref().filter(|history| history.waiter.is_some())?;
    let is_unused = !channel.is_blocked_at_zero && queues.demand_of(slot).of(channel.blocking_unit.as_deref()) == 0;
    (is_unused && cx.has(Feature::BestItemFirst) && !bugs::is_on(Bug::UrgentItemUsesReservation)).then_some(*history)
}

/// Gives an [`unused_claim`] to the next item, at the same position.
pub(super) fn renew_claim(
    queues: &mut Queues,
    slot: Slot<Channel>,
    old: LimitHistory,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if let Some(claim) = old.waiter.filter(|_| entry_without_claim(queues, slot, cx).is_some()) {
        let renewed = LimitHistory { waiter: None, position: None, ..old };
        queues.waiting_claims.change_limit_history(&mut queues.channels, slot, old.bucket, |it| *it = renewed);
        join_wait_queue_at(queues, slot, (old.bucket, claim), limiter, cx);
    }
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
