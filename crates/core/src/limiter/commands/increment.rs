//! Adds to a counter if every limit allows it. Otherwise it is refused, or waits.

use willow_model::{Holding, KeyValues};

use crate::{
    Context, LogVersion, Reply,
    limiter::{
        Demand, Error, Limiter,
        admission::{PendingIncrement, fairness::NEWCOMER},
    },
    limits,
    types::limit::{Increment, Outcome},
};

declare! {
    Increment as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [&it.key_values],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: true,
    may_wait: it.wait_ms > 0,
    queue: None,
    route: RouteBy::Custom(Some(("counter", &it.key_values))),
    if_match: None,
    journal: None,
}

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
        command.costs.check().map_err(|bounds| out_of_bounds("costs", &bounds))?;
        let demand = Demand::new(command.amount, &command.costs);
        let target = self.target_for(&command.key_values, &demand, cx.now_ms);
        match self.first_blocking(&target, NEWCOMER) {
            None => {
                let Increment { hold_ttl_ms, owner, .. } = command;
                let increment = PendingIncrement { demand, hold_ttl_ms, entropy: cx.entropy, age: NEWCOMER, owner };
                Ok(Outcome::Incremented(self.admit(&target, increment, cx)?).into())
            }
            Some(_) if command.wait_ms == 0 => Err(self.denial(&target, cx).into()),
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

pub(super) fn out_of_bounds(field: &str, bounds: &str) -> Error {
    Error::OutOfBounds { field: field.into(), bounds: bounds.into() }
}
