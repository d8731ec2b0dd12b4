//! Sets the part of a counter that belongs to no hold, without checking any limit. For repairs, and to give a client a quota back.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};

use super::increment::check_concrete;
use crate::{
    Context, Reply,
    limiter::{Costs, Limiter, Unit, state::counters::Amounts},
    types::limit::{CounterView, Outcome},
};

/// Sets the part of a counter that belongs to no hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetCounter {
    /// The key values.
    pub key_values: KeyValues,
    /// The new amount. With 0, only the amount of its holds remains.
    pub amount: u64,
    /// The counter stays as it is. Instead, exactly this amount has then started in each window that counts only this counter.
    #[serde(rename = "+6 only_begun")]
    pub only_begun: bool,
    /// With `only_begun`: the unit of the windows. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
}

declare! {
    SetCounter as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [&it.key_values],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Custom(Some(("counter", &it.key_values))),
    if_match: None,
    journal: None,
}

impl Limiter {
    pub(in crate::limiter) fn set_counter(&mut self, command: &SetCounter, cx: &mut Context) -> Reply {
        let amount = (!command.only_begun).then_some(command.amount);
        let reply = self.set_amount(&command.key_values, amount, cx)?;
        if command.only_begun {
            self.set_begun(&command.key_values, command.unit.as_deref(), command.amount, cx);
        }
        Ok(reply)
    }

    /// Without an amount, the counter stays as it is.
    fn set_amount(&mut self, key_values: &KeyValues, amount: Option<u64>, cx: &mut Context) -> Reply {
        check_concrete(key_values)?;
        let target = self.target(key_values, cx.now_ms);
        let (free, held) = target.counter.map_or((0, 0), |slot| {
            let counter = self.counters.row(slot);
            (counter.free, counter.held)
        });
        let amount = amount.unwrap_or(free);
        match amount.cmp(&free) {
            Ordering::Greater => {
                let more = amount - free;
                self.check_sum(&target, &more.into())?;
                self.add(&target, Amounts::free(more), cx);
            }
            Ordering::Less => {
                let slot = target.counter.expect("something is counted there");
                let freed_buckets = self.subtract(slot, Amounts::free(free - amount), cx);
                let view = self.set_view(&target.key_values, target.id, amount, held, cx);
                self.serve_due(freed_buckets, cx);
                return Ok(Outcome::Counter(view).into());
            }
            Ordering::Equal => {}
        }
        Ok(Outcome::Counter(self.set_view(&target.key_values, target.id, amount, held, cx)).into())
    }

    /// The counter after the command, even if it no longer exists.
    fn set_view(&self, key_values: &KeyValues, id: Id, free: u64, held: u64, cx: &Context) -> CounterView {
        match self.counters.rows.slot(&id) {
            Some(slot) => self.counter_view(slot),
            None => CounterView {
                id,
                key_values: key_values.clone(),
                amount: free.saturating_add(held),
                held,
                revision: cx.revision(),
                costs: Costs::NONE,
            },
        }
    }
}
