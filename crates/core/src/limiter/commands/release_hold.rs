//! Releases a hold: when its owner asks for it, or when its lease ends. This happens exactly once.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use crate::{
    Context, Reply,
    context::timer::Timer,
    limiter::{Error, Limiter, state::rows::Hold},
    table::Slot,
    types::limit::Outcome,
};

/// Releases a hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReleaseHold {
    /// The hold.
    pub hold: Id,
}

impl Limiter {
    pub(in crate::limiter) fn release_hold(&mut self, command: &ReleaseHold, cx: &mut Context) -> Reply {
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
