//! The life of an item: it is enqueued, delivered to a consumer, and done; or it is tried again, or becomes a dead
//! letter.
//!
//! ```text
//!          ┌────────────── delayed ◄──────────┐ backoff
//!   enqueue┤                 │ due           │
//!          └──► waiting ◄────┴── release ─────┤
//!                  │ deliver (claim)          │
//!                  └────────► in flight ──────┴──► acknowledged │ superseded │ dead letter
//! ```
//! Every way out of `in flight` goes through [`Queues::end_delivery`], which releases the claim.

mod attempts;
mod backoff;

use std::sync::Arc;

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    cancellation::cancel_early,
    changed_items::note_change,
    dependencies::held_state,
    group_cycles::break_group_cycles,
    history::{EndedDelivery, add},
    item_extras::ItemExtra,
    positions::position_at,
    rows::{Channel, Item, Lease, QueueRow, State},
    strict_order::note_strict_order,
};
use crate::{
    Context, Feature,
    context::timer::Timer,
    limiter::Limiter,
    paging::draw::mix,
    queue::{Death, Error, JobState, Queues, WorkResult},
    table::{Slot, Table},
    types::{
        dequeue::Dequeue,
        item::ItemOptions,
        queue_outcome::{Delivered, LeaseToken, Nacked, Settled},
        task::NO_COMPATIBLE_WORKER,
    },
};
use backoff::backoff_ms;

pub use willow_model::words::Position;

/// What a consumer wants for an item that has failed.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Wishes {
    /// Delay in ms, instead of the backoff.
    pub(in crate::queue) delay_ms: Option<u64>,
    /// The position in the channel, instead of the item's `retry_position`.
    pub(in crate::queue) position: Option<Position>,
    /// It is never tried again.
    pub(in crate::queue) gives_up: bool,
}

impl Item {
    pub(in crate::queue) fn data_bytes(&self) -> u64 {
        crate::payload::length(&self.data, self.payload.as_deref()) as u64
    }
}

impl Queues {
    pub(in crate::queue) fn item_row(&self, slot: Slot<Item>) -> &Item {
        &self.items[slot]
    }

    pub(in crate::queue) fn item_mut(&mut self, slot: Slot<Item>) -> &mut Item {
        let item = self.items.get_mut(slot).expect("an item in a list is stored");
        note_change(&mut self.changes, &self.channels, item);
        item
    }

    /// Stores an item and puts it into the list of its state.
    pub(in crate::queue) fn insert_item(&mut self, item: Item, cx: &mut Context) -> Slot<Item> {
        if let Some(at_ms) = item.rare.expires_ms.filter(|_| !item.expired) {
            cx.timers.set(at_ms, Timer::ItemExpiry(self.items.vacant().tag()));
        }
        note_change(&mut self.changes, &self.channels, &item);
        let slot = self.items.insert(item);
        self.link_item(slot, cx);
        note_strict_order(&mut self.channels, &self.items[slot], cx);
        slot
    }

    /// Removes an item that is in the list of its state. Its claim must be released already.
    pub(in crate::queue) fn remove_item(&mut self, slot: Slot<Item>, cx: &mut Context) -> Option<Item> {
        self.unlink_item(slot, cx);
        let item = self.items.remove(slot)?;
        note_change(&mut self.changes, &self.channels, &item);
        self.extras.remove(item.id);
        if let Some(at_ms) = item.rare.expires_ms.filter(|_| !item.expired) {
            cx.timers.clear(at_ms, Timer::ItemExpiry(slot.tag()));
        }
        Some(item)
    }

    /// Puts an item into the list of its state, and sets the timer of the state.
    pub(in crate::queue) fn link_item(&mut self, slot: Slot<Item>, cx: &mut Context) {
        let item = self.items.get(slot).expect("the caller's item is stored");
        let channel = self.channels.get_mut(item.channel).expect("an item's channel is stored");
        let state = &mut self.queue_states[channel.queue];
        let entry = item.entry(slot);
        self.data_bytes += item.data_bytes();
        state.data_bytes += item.data_bytes();
        self.oversized_items.insert(channel.queue, slot, item);
        self.ties.insert(item, || self.queues.get(channel.queue).expect("a channel's queue is stored").id);
        let waits = match &item.state {
            State::Waiting => {
                channel.state.waiting.insert(entry, item.revision);
                state.counts.waiting += 1;
                true
            }
            State::Delayed { due_ms } => {
                channel.state.delayed.insert(entry, item.revision);
                if item.options.in_order {
                    channel.state.delayed_in_order.insert(entry, item.revision);
                }
                state.counts.delayed += 1;
                if item.waits_for().is_empty() {
                    cx.timers.set(*due_ms, Timer::ItemDue(slot.tag()));
                }
                self.dependents.insert(slot, item.dependencies());
                true
            }
            State::InFlight(lease) => {
                channel.state.in_flight.insert(entry, item.revision);
                state.counts.in_flight += 1;
                cx.timers.set(lease.expires_ms, Timer::ItemLease(slot.tag()));
                self.crash_suspects.insert(slot, item);
                false
            }
        };
        if waits && item.options.updatable {
            debug_assert!(channel.state.updatable.is_none(), "a channel has one waiting updatable item at most");
            channel.state.updatable = Some(slot);
        }
    }

    /// Takes an item out of the list of its state, so that the state can be changed.
    pub(in crate::queue) fn unlink_item(&mut self, slot: Slot<Item>, cx: &mut Context) {
        self.unlink_fired_item(slot, cx, false);
    }

    /// As [`Queues::unlink_item`]. If `fired`, the timer of the state was just handled, so it need not be cleared.
    pub(in crate::queue) fn unlink_fired_item(&mut self, slot: Slot<Item>, cx: &mut Context, fired: bool) {
        let item = self.items.get(slot).expect("the caller's item is stored");
        let channel = self.channels.get_mut(item.channel).expect("an item's channel is stored");
        let state = &mut self.queue_states[channel.queue];
        let entry = item.entry(slot);
        self.data_bytes -= item.data_bytes();
        state.data_bytes -= item.data_bytes();
        self.oversized_items.remove(channel.queue, slot, item);
        self.ties.remove(item, || self.queues.get(channel.queue).expect("a channel's queue is stored").id);
        let timer = match &item.state {
            State::Waiting => {
                channel.state.waiting.remove(entry, item.revision);
                state.counts.waiting -= 1;
                None
            }
            State::Delayed { due_ms } => {
                channel.state.delayed.remove(entry, item.revision);
                if item.options.in_order {
                    channel.state.delayed_in_order.remove(entry, item.revision);
                }
                state.counts.delayed -= 1;
                for other in item.dependencies() {
                    self.dependents.remove(slot, *other);
                }
                item.waits_for().is_empty().then_some((*due_ms, Timer::ItemDue(slot.tag())))
            }
            State::InFlight(lease) => {
                channel.state.in_flight.remove(entry, item.revision);
                state.counts.in_flight -= 1;
                self.crash_suspects.remove(slot, item);
                Some((lease.expires_ms, Timer::ItemLease(slot.tag())))
            }
        };
        if let Some((at_ms, timer)) = timer.filter(|_| !fired) {
            cx.timers.clear(at_ms, timer);
        }
        if channel.state.updatable == Some(slot) {
            channel.state.updatable = None;
        }
    }

    /// Ends the lease of a delivery and releases its claim. The item is in no list then: the caller decides what
    /// happens to it.
    pub(in crate::queue) fn end_delivery(
        &mut self,
        slot: Slot<Item>,
        fired: bool,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> EndedDelivery {
        cancel_early(self, slot, cx);
        self.ending_work(slot, limiter).iter().for_each(|work| limiter.note_end(work, cx));
        let item = self.item_row(slot);
        let (channel, demand) = (item.channel, item.demand());
        self.unlink_fired_item(slot, cx, fired);
        let state = &mut self.channel_mut(channel).state;
        let counter = if state.in_flight.is_empty() { state.counter.take() } else { state.counter.clone() };
        let counter = counter.unwrap_or_else(|| self.counter_of(channel));
        if self.extra(slot).give_back_ms.is_some() {
            limiter.gave_back(&counter, &demand, cx.now_ms);
            self.change_extra(slot, |extra| extra.give_back_ms = None);
        }
        if !(fired && bugs::is_on(Bug::SlotLeakedOnExpiry)) {
            limiter.release_claim(&counter, &demand, cx);
        }
        let ItemExtra { due_ms, started_ms, .. } = self.extra(slot);
        if started_ms.is_some() {
            self.change_extra(slot, |extra| extra.started_ms = None);
        }
        let item = self.item_mut(slot);
        let due_ms = due_ms.unwrap_or(item.enqueued_ms);
        let State::InFlight(lease) = std::mem::replace(&mut item.state, State::Waiting) else {
            unreachable!("only what is in flight has a claim")
        };
        let started_ms = started_ms.unwrap_or_else(|| lease.started_ms());
        if lease.progress.is_some() && cx.has(Feature::KeptResults) {
            item.notes_mut().past.progress.clone_from(&lease.progress);
        }
        EndedDelivery {
            due_ms,
            started_ms,
            consumer: lease.consumer,
            version: lease.version,
            progress: lease.progress,
            expired_lease: fired.then_some(lease.token),
            ..EndedDelivery::default()
        }
    }

    /// Removes an item whose delivery has been ended by [`Queues::end_delivery`].
    pub(in crate::queue) fn remove_ended_item(&mut self, slot: Slot<Item>, cx: &mut Context) -> Option<Item> {
        let item = self.items.remove(slot)?;
        note_change(&mut self.changes, &self.channels, &item);
        self.extras.remove(item.id);
        if let Some(at_ms) = item.rare.expires_ms.filter(|_| !item.expired) {
            cx.timers.clear(at_ms, Timer::ItemExpiry(slot.tag()));
        }
        Some(item)
    }

    /// Like [`Queues::delivery`], in whichever queue the item is.
    pub(in crate::queue) fn running_item(&self, delivered: &Delivered, now_ms: u64) -> Option<Slot<Item>> {
        let queue = self.channel_row(self.items.by_key(&delivered.item)?.channel).queue;
        self.delivery(queue, delivered, now_ms).ok()
    }

    /// Finds the running delivery with this lease token. A lease that ends at this very moment counts as ended: its
    /// deadline will be handled next, and must not be moved.
    pub(in crate::queue) fn delivery(
        &self,
        queue: Slot<QueueRow>,
        delivered: &Delivered,
        now_ms: u64,
    ) -> Result<Slot<Item>, Error> {
        let slot = self.items.slot(&delivered.item).ok_or(Error::NoSuchItem)?;
        let item = self.item_row(slot);
        if self.channel_row(item.channel).queue != queue {
            return Err(Error::NoSuchItem);
        }
        match &item.state {
            State::InFlight(_) if bugs::is_on(Bug::StaleLeaseAccepted) => Ok(slot),
            State::InFlight(lease) if lease.token == delivered.token && lease.expires_ms > now_ms => Ok(slot),
            _ => Err(Error::StaleLease { item: delivered.item }),
        }
    }

    /// Handles a failed item, whose delivery has been ended: it is tried again, becomes a dead letter, or is dropped.
    pub(in crate::queue) fn fail(
        &mut self,
        slot: Slot<Item>,
        mut delivery: EndedDelivery,
        Wishes { delay_ms, position, gives_up }: Wishes,
        cx: &mut Context,
        limiter: &mut Limiter,
    ) -> Nacked {
        self.remember_failure(slot, &mut delivery, cx);
        self.keep_reason_of_withdrawal(slot);
        let (item, extra) = (self.item_row(slot), self.extra(slot));
        let (id, channel) = (item.id, item.channel);
        let exhausted = item.is_last_attempt(item.attempts);
        let failures = item.attempts.saturating_add(extra.earlier_failures);
        let delay_ms = delay_ms
            .unwrap_or_else(|| backoff_ms(&item.options.backoff, failures, mix(cx.entropy, id.to_u128() as u64)));
        let (is_cancelled, is_superseded) = (
            extra.is_cancelled && !bugs::is_on(Bug::CancelledWorkRetried) || item.is_outdated(),
            is_superseded(&self.channels, self.item_row(slot)),
        );
        let (is_expired, is_last) = (item.expired, item.expired || exhausted || gives_up);
        let result = match () {
            () if is_cancelled => WorkResult::Cancelled,
            () if is_last && !is_superseded => WorkResult::Dead,
            () => WorkResult::Failed,
        };
        if result == WorkResult::Dead && is_expired && !gives_up {
            self.item_mut(slot).note_expiry(cx);
        }
        delivery.end = (is_superseded && !is_cancelled).then_some(JobState::Superseded);
        let waited_ms = self.remember_work(slot, delivery, result, cx);
        let nacked = if is_cancelled {
            self.remove_ended_item(slot, cx);
            Nacked::Cancelled
        } else if is_superseded {
            if bugs::is_on(Bug::StalePayloadOnNack) {
                self.put_data_back(slot, cx);
            }
            self.hand_over(slot, delay_ms, failures, cx);
            self.remove_ended_item(slot, cx);
            Nacked::Superseded
        } else if is_last {
            let death = match () {
                () if gives_up => Death::GivenUp,
                () if is_expired => Death::Expired,
                () => Death::AttemptsExhausted,
            };
            if let Some(item) = self.remove_ended_item(slot, cx) {
                self.add_dead_letter(item, extra.added_by, (death, waited_ms), limiter, cx);
            }
            Nacked::DeadLetter
        } else {
            let item = self.item_row(slot);
            let stays_in_front =
                position == Some(Position::Front) && item.is_in_front() && cx.has(Feature::BestItemFirst);
            let keeps_position = item.options.in_order || stays_in_front;
            let position = (!keeps_position).then(|| position.unwrap_or(item.options.retry_position));
            self.put_into_list(slot, position, delay_ms, cx);
            Nacked::Retry { delay_ms }
        };
        self.update_channel(channel, limiter, cx);
        nacked
    }

    /// Puts an item back to its old position, without counting the attempt. Its delivery has been ended.
    pub(in crate::queue) fn return_item(
        &mut self,
        slot: Slot<Item>,
        delivery: EndedDelivery,
        cx: &mut Context,
        limiter: &mut Limiter,
    ) -> Settled {
        self.return_item_after(slot, delivery, 0, cx, limiter)
    }

    /// The same with a delay.
    pub(in crate::queue) fn return_item_after(
        &mut self,
        slot: Slot<Item>,
        delivery: EndedDelivery,
        delay_ms: u64,
        cx: &mut Context,
        limiter: &mut Limiter,
    ) -> Settled {
        let (is_superseded, extra) = (is_superseded(&self.channels, self.item_row(slot)), self.extra(slot));
        let waited_ms = delivery.started_ms.saturating_sub(delivery.due_ms);
        let is_cancelled = extra.is_cancelled || self.item_row(slot).is_outdated();
        if is_cancelled {
            self.keep_reason_of_withdrawal(slot);
            self.remember_work(slot, delivery, WorkResult::Cancelled, cx);
        } else if is_superseded {
            let failures = self.item_row(slot).attempts.saturating_sub(1).saturating_add(extra.earlier_failures);
            // The newer item takes over the dependents first, because the entry would fail them.
            self.hand_over(slot, delay_ms, failures, cx);
            if cx.has(Feature::SupersededInHistory) {
                let delivery = EndedDelivery { end: Some(JobState::Superseded), ..delivery };
                self.remember_work(slot, delivery, WorkResult::Cancelled, cx);
            }
        } else if self.item_row(slot).expired {
            self.item_mut(slot).note_expiry(cx);
            self.remember_work(slot, delivery, WorkResult::Dead, cx);
        }
        let item = self.item_mut(slot);
        item.attempts = item.attempts.saturating_sub(1);
        let (channel, expired) = (item.channel, item.expired);
        let settled = if is_cancelled {
            self.remove_ended_item(slot, cx);
            Settled::Cancelled
        } else if is_superseded {
            self.remove_ended_item(slot, cx);
            Settled::Superseded
        } else if expired {
            if let Some(item) = self.remove_ended_item(slot, cx) {
                self.add_dead_letter(item, extra.added_by, (Death::Expired, waited_ms), limiter, cx);
            }
            Settled::DeadLetter
        } else {
            let position = (delay_ms > 0 && bugs::is_on(Bug::SnoozeLosesPosition)).then_some(Position::Back);
            self.put_into_list(slot, position, delay_ms, cx);
            Settled::Released
        };
        self.update_channel(channel, limiter, cx);
        settled
    }

    /// Ends the work on an item that was acknowledged, but that has to be done again. Its delivery has been ended.
    pub(in crate::queue) fn repeat_item(
        &mut self,
        slot: Slot<Item>,
        delivery: EndedDelivery,
        delay_ms: u64,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Settled {
        let (channel, expired) = (self.item_row(slot).channel, self.item_row(slot).expired);
        let is_cancelled = self.extra(slot).is_cancelled;
        let result = if is_cancelled { WorkResult::Cancelled } else { WorkResult::Done };
        let runs_again = !(is_cancelled || is_superseded(&self.channels, self.item_row(slot)) || expired);
        self.remember_work(slot, EndedDelivery { runs_again, ..delivery }, result, cx);
        let settled = if is_cancelled {
            self.remove_ended_item(slot, cx);
            Settled::Cancelled
        } else if is_superseded(&self.channels, self.item_row(slot)) {
            self.hand_over(slot, delay_ms, 0, cx);
            self.remove_ended_item(slot, cx);
            Settled::Superseded
        } else if expired {
            self.remove_ended_item(slot, cx);
            Settled::Done
        } else {
            self.change_extra(slot, |extra| extra.earlier_failures = 0);
            let sequence = cx.next_revision();
            let now_ms = cx.now_ms;
            let item = self.item_mut(slot);
            (item.attempts, item.expired_leases) = (0, 0);
            item.rare.change(|rare| rare.reason = None);
            item.forget_attempts();
            // It stands behind the others, as if it had just been enqueued.
            (item.sequence, item.enqueued_ms) = (sequence, now_ms);
            self.put_into_list(slot, Some(Position::Back), delay_ms, cx);
            break_group_cycles(self, slot, cx);
            self.histories.count(self.channel_row(channel).queue, cx, |minute| add(&mut minute.enqueued));
            Settled::Again
        };
        self.update_channel(channel, limiter, cx);
        settled
    }

    /// The newer item that waits instead of this one is due at least as early as this one would be, and has at least
    /// its priority. Its backoff continues after so many failures.
    fn hand_over(&mut self, slot: Slot<Item>, delay_ms: u64, failures: u32, cx: &mut Context) {
        if !cx.has(Feature::UpdateKeepsUrgency) {
            return;
        }
        let old = self.item_row(slot);
        let (revision, priority) = (old.revision, old.options.priority);
        let state = &self.channel_row(old.channel).state;
        let Some(newer) = state.updatable.filter(|newer| self.item_row(*newer).revision > revision) else {
            // The newer item is not updatable. It takes over only the dependents.
            let newest = state.waiting.newest_item().max(state.delayed.newest_item());
            if let Some((_, newer)) = newest.filter(|_| cx.has(Feature::VerifiedDependencies)) {
                if self.item_row(newer).waits_for().contains(&old.id) {
                    // It was meant to follow the old one, so it cannot stand in for it.
                    return self.end_dependency(old.id, WorkResult::Cancelled, cx);
                }
                self.wait_for_newer(old.id, newer, cx);
            }
            return;
        };
        self.unlink_item(newer, cx);
        let due = due(delay_ms, cx);
        let item = self.item_mut(newer);
        let state = held_state(earlier(&item.state, due), item.rare.after.is_some(), cx);
        let is_due_now = is_due(&state) && !is_due(&item.state);
        item.state = state;
        raise_priority(&mut item.options, priority);
        self.link_item(newer, cx);
        if is_due_now {
            self.note_due(newer, cx);
        }
        self.change_extra(newer, |extra| extra.earlier_failures = extra.earlier_failures.saturating_add(failures));
        self.wait_for_newer(self.item_row(slot).id, newer, cx);
    }

    fn put_into_list(&mut self, slot: Slot<Item>, position: Option<Position>, delay_ms: u64, cx: &mut Context) {
        let place = position.map(|position| position_at(position, cx.next_revision()));
        let state = due(delay_ms, cx);
        let item = self.item_mut(slot);
        item.position = place.unwrap_or(item.position);
        item.state = state;
        self.link_item(slot, cx);
        if delay_ms == 0 {
            self.note_due(slot, cx);
        }
    }

    /// The bug [`Bug::StalePayloadOnNack`].
    fn put_data_back(&mut self, slot: Slot<Item>, cx: &mut Context) {
        let item = self.item_row(slot);
        let (channel, data) = (item.channel, (item.data.clone(), item.payload.clone()));
        if let Some(newer) = self.channel_row(channel).state.updatable {
            self.unlink_item(newer, cx);
            let item = self.item_mut(newer);
            (item.data, item.payload) = data;
            self.link_item(newer, cx);
        }
    }

    /// Delivers the next item of a channel, for which capacity was claimed. The caller then calls
    /// [`Queues::update_channel`].
    pub(in crate::queue) fn deliver_next_item(
        &mut self,
        channel: Slot<Channel>,
        dequeue: &Dequeue,
        (request, windows): (Option<Arc<Dequeue>>, Box<[Id]>),
        nonce: u64,
        cx: &mut Context,
    ) -> Option<Slot<Item>> {
        let slot = self.channel_row(channel).next_item(&self.items)?;
        self.outdate_dead_letters(channel, self.item_row(slot).revision, cx);
        self.unlink_item(slot, cx);
        let waited_ms = cx.now_ms.saturating_sub(self.due_since_ms(slot));
        self.histories.count(self.channel_row(channel).queue, cx, |minute| {
            add(&mut minute.started);
            minute.waited_ms = minute.waited_ms.saturating_add(waited_ms);
        });
        let revision = cx.next_revision();
        let item = self.item_mut(slot);
        let lease_ms = dequeue.lease_ms.unwrap_or(item.options.lease_ms);
        item.attempts = item.attempts.saturating_add(1);
        item.is_oversized = false;
        let is_outdated =
            |reason: &mut Box<str>| reason.starts_with(NO_COMPATIBLE_WORKER) && cx.has(Feature::Declarations);
        item.rare.change(|rare| rare.reason.take_if(is_outdated));
        item.state = State::InFlight(Box::new(Lease {
            token: LeaseToken { revision, nonce: mix(u128::from(nonce), revision.0) as u32 },
            expires_ms: cx.after(lease_ms),
            lease_ms,
            consumer: dequeue.consumer.clone(),
            progress: None,
            request,
            windows,
            timeout_ms: None,
            version: dequeue.version.clone(),
        }));
        let has_timeout = item.options.max_runtime_ms.is_some();
        self.link_item(slot, cx);
        if has_timeout {
            self.start_clocks(slot, cx.after(0), cx);
        }
        let row = self.channel_mut(channel);
        (row.delivered, row.delivered_ms) = (revision, cx.now_ms);
        Some(slot)
    }

    /// The item with this id, if it belongs to this queue.
    pub(in crate::queue) fn item_slot(&self, queue: Slot<QueueRow>, id: Id) -> Option<Slot<Item>> {
        let slot = self.items.slot(&id)?;
        (self.channel_row(self.item_row(slot).channel).queue == queue).then_some(slot)
    }
}

/// Whether a newer item waits in the channel. Then an updatable item must not come back, because its data is out of
/// date.
pub(in crate::queue) fn is_superseded(channels: &Table<Channel>, item: &Item) -> bool {
    let state = &channels[item.channel].state;
    item.options.updatable && state.waiting.newest().max(state.delayed.newest()) > Some(item.revision)
}

/// The state of an item that can be delivered after `delay_ms`.
pub(in crate::queue) fn due(delay_ms: u64, cx: &Context) -> State {
    if delay_ms == 0 { State::Waiting } else { State::Delayed { due_ms: cx.after(delay_ms) } }
}

/// Whether an item in this state can be delivered.
pub(in crate::queue) const fn is_due(state: &State) -> bool {
    matches!(state, State::Waiting)
}

/// Of two states of an item that is not in flight, the one in which it can be delivered earlier.
pub(in crate::queue) fn earlier(one: &State, other: State) -> State {
    match (one, other) {
        (State::Delayed { due_ms: one }, State::Delayed { due_ms: other }) => {
            State::Delayed { due_ms: *one.min(&other) }
        }
        _ => State::Waiting,
    }
}

pub(in crate::queue) fn raise_priority(options: &mut Arc<ItemOptions>, to: i32) {
    if options.priority < to {
        *options = Arc::new(ItemOptions { priority: to, ..ItemOptions::clone(options) });
    }
}
