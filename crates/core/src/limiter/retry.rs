//! Answers a retried request from the record. Shows the time that a hold's lease has left now.

use willow_model::{Id, KeyValues};

use super::{Error, HoldView, Limiter, OverrideView, RuleView, state::rows::Hold};
use crate::Context;

impl Limiter {
    /// The current state of a hold that a command created or renewed.
    ///
    /// # Errors
    /// [`Error::NoSuchHold`] if it has ended since.
    pub(crate) fn hold_now(&self, id: Id, cx: &Context) -> Result<HoldView, Error> {
        let expires_ms = self.live_hold(id, cx.now_ms)?.expires_ms;
        Ok(HoldView { id, expires_in_ms: expires_ms.saturating_sub(cx.clock_ms) })
    }

    /// The current state of a rule that a command created or changed.
    ///
    /// # Errors
    /// [`Error::NoSuchRule`] if it has been deleted since.
    pub(crate) fn rule_now(&self, rule: Id) -> Result<RuleView, Error> {
        self.rule_set.rules.slot(&rule).map(|slot| self.rule_view(slot)).ok_or(Error::NoSuchRule)
    }

    /// The current state of an override that a command created or changed.
    ///
    /// # Errors
    /// [`Error::NoSuchOverride`] if it has been deleted since.
    pub(crate) fn override_now(&self, override_: Id) -> Result<OverrideView, Error> {
        self.rule_set.overrides.slot(&override_).map(|slot| self.override_view(slot)).ok_or(Error::NoSuchOverride)
    }

    pub(crate) fn counter_key_values(&self, counter: Id) -> Option<&KeyValues> {
        self.counters.rows.by_key(&counter).map(|row| &row.key_values)
    }

    /// The hold, if its lease has not ended. A lease that ends at this very moment counts as ended: its deadline will
    /// be handled next, and must not be moved.
    pub(super) fn live_hold(&self, hold: Id, now_ms: u64) -> Result<&Hold, Error> {
        self.counters.holds.by_key(&hold).filter(|hold| hold.expires_ms > now_ms).ok_or(Error::NoSuchHold)
    }
}
