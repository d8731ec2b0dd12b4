//! Releases a hold: when its owner asks for it, or when its lease ends. This happens exactly once.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::increment::out_of_bounds;
use crate::{
    Context, Feature, Reply,
    context::timer::Timer,
    limiter::{Charge, Costs, Error, Feedback, Limiter, state::rows::Hold},
    table::Slot,
    types::limit::Outcome,
};

/// Releases a hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReleaseHold {
    /// The hold.
    pub hold: Id,
    /// What was really used. Rate limits count this instead of the amount and the costs.
    #[serde(rename = "+14 used")]
    pub used: Costs,
    /// What the work has learned of the service that it calls. Without a signal, it has succeeded.
    #[serde(rename = "+22 feedback")]
    pub feedback: Option<Box<Feedback>>,
}

declare! {
    ReleaseHold as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Id(it.hold),
    if_match: None,
    journal: None,
}

impl Limiter {
    pub(in crate::limiter) fn release_hold(&mut self, command: &ReleaseHold, cx: &mut Context) -> Reply {
        command.used.check_usage().map_err(|bounds| out_of_bounds("used", &bounds))?;
        if !command.used.is_empty()
            && let Some(hold) = self.counters.holds.by_key(&command.hold)
            && (hold.charged.is_some() || cx.has(Feature::UsageAfterwards))
        {
            let charged = hold.charged.clone().unwrap_or_default();
            let charge =
                Charge { windows: &charged.windows, at_ms: charged.at_ms, at: charged.at, demand: hold.demand() };
            let counter = self.counters.row(hold.counter).key_values.clone();
            self.correct_start(&counter, &charge, &command.used, cx);
        }
        let hold = self.adapts().then(|| self.counters.holds.by_key(&command.hold)).flatten();
        match (hold.and_then(|hold| self.ending_hold(hold)), &command.feedback) {
            (Some(work), Some(feedback)) => _ = self.note_signal(&work, feedback, cx),
            (Some(work), None) => self.note_success(&work, cx),
            (None, _) => {}
        }
        let amount = self.release_if_held(command.hold, cx).ok_or(Error::NoSuchHold)?;
        Ok(Outcome::Released { amount }.into())
    }

    /// Releases a hold, unless it has ended already. Returns its amount.
    pub(in crate::limiter) fn release_if_held(&mut self, hold: Id, cx: &mut Context) -> Option<u64> {
        let slot = self.counters.holds.slot(&hold)?;
        let expires_ms = self.counters.holds.get(slot)?.expires_ms;
        cx.timers.clear(expires_ms, Timer::Hold(slot.tag()));
        self.end_hold(slot, cx)
    }

    /// Ends a hold whose lease has ended.
    pub(crate) fn hold_expired(&mut self, slot: Slot<Hold>, cx: &mut Context) {
        self.end_hold(slot, cx);
    }
}
