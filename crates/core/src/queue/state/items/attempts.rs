//! The clock of an attempt, and what it leaves for the next one.

use crate::queue::state::{
    history::EndedDelivery,
    rows::{Item, State},
};
use crate::{
    Context, Feature,
    context::timer::Timer,
    limiter::{Charge, Costs, EndingWork, Limiter},
    limits,
    queue::Queues,
    table::Slot,
    types::attempt::FailedAttempt,
};

impl Queues {
    /// Lets the lease and the maximum runtime of a delivery count from this time.
    pub(in crate::queue) fn start_clocks(&mut self, slot: Slot<Item>, at_ms: u64, cx: &mut Context) {
        self.note_start(slot, cx);
        let Some(Item { state: State::InFlight(lease), options, .. }) = self.items.get_mut(slot) else { return };
        cx.timers.clear(lease.expires_ms, Timer::ItemLease(slot.tag()));
        lease.timeout_ms = options.max_runtime_ms.map(|ms| at_ms.saturating_add(ms));
        lease.expires_ms = at_ms.saturating_add(lease.lease_ms).min(lease.timeout_ms.unwrap_or(u64::MAX));
        cx.timers.set(lease.expires_ms, Timer::ItemLease(slot.tag()));
    }

    /// What rate limits have counted for an item in flight.
    pub(in crate::queue) fn charge_of(&self, slot: Slot<Item>) -> Option<Charge<'_>> {
        let item @ Item { state: State::InFlight(lease), .. } = self.item_row(slot) else { return None };
        Some(Charge {
            windows: &lease.windows,
            at_ms: self.started_ms(slot)?,
            at: lease.token.revision.max(self.extra(slot).moved_at),
            demand: item.demand(),
        })
    }

    /// An item in flight, for adaptive limits. `None` if there are none.
    pub(in crate::queue) fn ending_work(&self, slot: Slot<Item>, limiter: &Limiter) -> Option<EndingWork> {
        let Charge { at_ms, at, demand, .. } = limiter.adapts().then(|| self.charge_of(slot))??;
        let channel = self.item_row(slot).channel;
        let counter = self.channel_row(channel).state.counter.clone().unwrap_or_else(|| self.counter_of(channel));
        Some(EndingWork { counter, started: (at_ms, at), demand, is_hold: false })
    }

    /// Lets rate limits count what an item in flight has really used.
    pub(in crate::queue) fn correct_usage(
        &self,
        slot: Slot<Item>,
        used: &Costs,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        if !used.is_empty()
            && let Some(charge) = self.charge_of(slot)
        {
            limiter.correct_start(&self.counter_of(self.item_row(slot).channel), &charge, used, cx);
        }
    }

    /// The item has its reason already.
    pub(super) fn remember_failure(&mut self, slot: Slot<Item>, delivery: &mut EndedDelivery, cx: &mut Context) {
        if !cx.has(Feature::KeptResults) {
            return;
        }
        let item = self.item_mut(slot);
        let failure = FailedAttempt {
            attempt: item.attempts,
            consumer: delivery.consumer.clone(),
            started_ms: delivery.started_ms,
            ended_ms: cx.now_ms,
            reason: item.rare.reason.clone(),
            traceback: delivery.traceback.take().map(|text| cx.store_blob(text)),
        };
        let past = &mut item.notes_mut().past;
        if failure.traceback.is_some() {
            past.drop_tracebacks();
        }
        if past.failures.len() >= limits::ATTEMPTS_KEPT {
            past.failures.remove(0);
        }
        past.failures.reserve_exact(1);
        past.failures.push(failure);
    }
}
