//! Subtracts from the part of a counter that belongs to no hold.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use super::increment::{check_amount, out_of_bounds};
use crate::{
    Context, Reply,
    limiter::{
        Costs, Demand, Error, Limiter,
        state::{counters::Amounts, rows::Counter},
    },
    types::limit::Outcome,
};

/// Subtracts `amount` from the part of a counter that belongs to no hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decrement {
    /// The key values.
    pub key_values: KeyValues,
    /// At least 1.
    pub amount: u64,
    /// The costs to subtract. With the last of the amount, all that are left go.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

declare! {
    Decrement as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [&it.key_values],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Resource(("counter", &it.key_values)),
    if_match: None,
    journal: None,
}

impl Limiter {
    pub(in crate::limiter) fn decrement(&mut self, command: &Decrement, cx: &mut Context) -> Reply {
        check_amount(command.amount)?;
        let slot = self.counters.rows.slot(&Counter::id_of(&command.key_values)).ok_or(Error::NoSuchCounter)?;
        let available = self.counters.row(slot).free;
        if command.amount > available {
            return Err(Error::Underflow { available }.into());
        }
        command.costs.check().map_err(|bounds| out_of_bounds("costs", &bounds))?;
        let free = &self.counters.row(slot).free_costs;
        for (unit, amount) in command.costs.iter() {
            let available = free.get(unit).unwrap_or(0);
            if amount > available {
                return Err(out_of_bounds(
                    "costs",
                    &format!("at most {available} of `{unit}`, which is what the counter has outside of holds"),
                )
                .into());
            }
        }
        let mut view = self.counter_view(slot);
        view.costs.subtract(if command.amount == available { free } else { &command.costs });
        let freed_buckets = self.subtract(slot, Amounts::free(Demand::new(command.amount, &command.costs)), cx);
        view.amount -= command.amount;
        view.revision = cx.revision();
        // Waiters are served after this, so that the answer shows the result of this command alone.
        self.serve_due(freed_buckets, cx);
        Ok(Outcome::Counter(view).into())
    }
}
