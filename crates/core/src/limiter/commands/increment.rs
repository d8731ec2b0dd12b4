//! Adds to a counter if every limit allows it. Otherwise it is refused, or waits.

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues};

use crate::limiter::{
    Blocking, CounterView, Error, Limiter, Outcome,
    admission::{PendingIncrement, fairness::NEWCOMER},
};
use crate::{Context, LogVersion, Reply, limits};

/// Adds `amount` if every bucket stays within its limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Increment {
    /// The key values.
    pub key_values: KeyValues,
    /// At least 1.
    pub amount: u64,
    /// If given, the amount belongs to a hold with a lease of this length, in ms. The id of the hold is the envelope's
    /// entropy.
    pub hold_ttl_ms: Option<u64>,
    /// How long to wait for room, in ms. With 0, it tries only once.
    pub wait_ms: u64,
    /// Who has the hold, for others. At most [`limits::LABEL_BYTES`].
    #[serde(rename = "+6 owner")]
    pub owner: Option<Box<str>>,
    /// What the caller does not give back while it waits. At most [`Holding::MOST`].
    #[serde(rename = "+7 within")]
    pub within: Box<[Holding]>,
}

/// A successful increment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Incremented {
    /// The counter.
    pub counter: CounterView,
    /// The amount that was added.
    pub amount: u64,
    /// The hold, if one was requested.
    pub hold: Option<HoldView>,
    /// Shadow rules that would have denied the increment.
    pub shadow_denied_by: Vec<Blocking>,
}

/// A hold, as shown to its owner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HoldView {
    /// The id. Whoever knows it can renew or release the hold.
    pub id: Id,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
}

operation!(Limit: Increment -> Incremented, Outcome::Incremented(incremented) => incremented);

impl Limiter {
    pub(in crate::limiter) fn increment(&mut self, command: Increment, cx: &mut Context) -> Reply {
        check_amount(command.amount)?;
        check_wait(command.wait_ms, cx.version)?;
        command.hold_ttl_ms.map_or(Ok(()), |ttl_ms| check_ttl(ttl_ms, cx.version))?;
        check_concrete(&command.key_values)?;
        check_owner(command.owner.as_deref())?;
        if command.within.len() > Holding::MOST {
            return Err(out_of_bounds("within", &format!("at most {}", Holding::MOST)).into());
        }
        let target = self.target(&command.key_values, cx.now_ms);
        match self.first_blocking(&target, command.amount, NEWCOMER) {
            None => {
                let Increment { amount, hold_ttl_ms, owner, .. } = command;
                let increment = PendingIncrement { amount, hold_ttl_ms, entropy: cx.entropy, age: NEWCOMER, owner };
                Ok(Outcome::Incremented(self.admit(&target, increment, cx)?).into())
            }
            Some(_) if command.wait_ms == 0 => Err(self.denial(&target, command.amount, cx).into()),
            Some(_) => self.wait(command, cx),
        }
    }
}

pub(in crate::limiter) fn check_amount(amount: u64) -> Result<(), Error> {
    if amount == 0 { Err(out_of_bounds("amount", "at least 1")) } else { Ok(()) }
}

fn check_owner(owner: Option<&str>) -> Result<(), Error> {
    let is_short = owner.is_none_or(|owner| owner.len() <= limits::LABEL_BYTES);
    if is_short { Ok(()) } else { Err(out_of_bounds("owner", &format!("at most {} bytes", limits::LABEL_BYTES))) }
}

fn check_wait(wait_ms: u64, version: LogVersion) -> Result<(), Error> {
    let max_ms = limits::wait_max_ms(version);
    if wait_ms > max_ms { Err(out_of_bounds("wait_ms", &format!("0 to {max_ms}"))) } else { Ok(()) }
}

pub(in crate::limiter) fn check_ttl(ttl_ms: u64, version: LogVersion) -> Result<(), Error> {
    let max_ms = limits::lease_max_ms(version);
    if !(limits::LEASE_MIN_MS..=max_ms).contains(&ttl_ms) {
        let bounds = format!("{} to {max_ms}", limits::LEASE_MIN_MS);
        return Err(out_of_bounds("ttl_ms", &bounds));
    }
    Ok(())
}

/// Refuses `any`, because a counter has concrete values only.
pub(in crate::limiter) fn check_concrete(key_values: &KeyValues) -> Result<(), Error> {
    if key_values.contains_any() {
        return Err(out_of_bounds("key_values", "concrete values only; `any` belongs in rules and overrides"));
    }
    Ok(())
}

fn out_of_bounds(field: &str, bounds: &str) -> Error {
    Error::OutOfBounds { field: field.into(), bounds: bounds.into() }
}
