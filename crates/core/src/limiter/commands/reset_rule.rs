//! Returns buckets of an adaptive rule to their ceiling, and closes their circuit breakers.

use serde::{Deserialize, Serialize};
use willow_model::{KeyValues, Origin, ValueRef, reserved::QUEUE_NAME};

use super::increment::out_of_bounds;
use crate::{
    Context, Reply,
    limiter::{
        Error, Limiter, Selector,
        state::{
            bucket::{pairs, values_of},
            rows::{LimitRef, Rule},
            stage::CounterVersion,
        },
    },
    limits,
    table::Slot,
    types::limit::{Outcome, flow::FlowControl},
};

/// Forgets what buckets have learned, and their pace. What counts in them stays.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResetRule {
    /// The rule.
    pub rule: Selector,
    /// The values of one bucket, without those that the rule itself fixes. `None` is all buckets.
    pub key_values: Option<KeyValues>,
}

declare! {
    ResetRule as it;
    since: Feature::FlowControl.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Definition,
    if_match: None,
    journal: None,
}

impl Limiter {
    pub(in crate::limiter) fn reset_rule(&mut self, command: &ResetRule, cx: &mut Context) -> Reply {
        let slot = self.rule_set.find_live_rule(&command.rule)?;
        if self.rule_set.rule(slot).flow == FlowControl::OFF {
            let bounds = "an adaptive or paced rule; to clear the usage of a window, set its counter";
            return Err(out_of_bounds("rule", bounds).into());
        }
        if let Some(key_values) = &command.key_values {
            self.reset_bucket(slot, &complete(self.rule_set.rule(slot), key_values)?, cx)?;
        } else {
            self.rule_set.start_generation(slot, cx);
            self.start_recheck(slot, false, cx);
            self.continue_change(LimitRef::Rule(slot), cx);
            self.start_window_sweep(cx);
        }
        Ok(Outcome::Rule(self.rule_view(slot)).into())
    }

    fn reset_bucket(&mut self, rule: Slot<Rule>, key_values: &KeyValues, cx: &mut Context) -> Result<(), Error> {
        let mut limits = self.rule_set.limits_of(key_values, CounterVersion::NEW);
        limits.retain(|(limit, _)| self.rule_set.rule_of(*limit) == rule);
        if limits.is_empty() {
            let bounds = format!("values that match those of the rule: {}", self.rule_set.rule(rule).key_values);
            return Err(out_of_bounds("key_values", &bounds));
        }
        for (limit, _) in limits {
            cx.work.spend(limits::STARTS_COST);
            let mut values = Vec::new();
            values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
            if let Some(row) = self.row_key(limit, &values).and_then(|key| self.starts.slot(&key.id)) {
                self.starts.change_row(row, |row| row.throttle = None);
                self.starts_due(row, cx);
            }
        }
        Ok(())
    }
}

/// Adds the values that all buckets of the rule have.
fn complete(rule: &Rule, given: &KeyValues) -> Result<KeyValues, Error> {
    let pairs = given.iter().chain(rule.key_values.iter().filter(|(key, _)| given.get(key).is_none()));
    let is_open =
        |(key, value): &(&str, ValueRef<'_>)| *value == ValueRef::Any && !(rule.spans_queues && *key == QUEUE_NAME);
    let pairs: Vec<_> = pairs.collect();
    if let Some((key, _)) = pairs.iter().copied().find(is_open) {
        return Err(out_of_bounds(
            "key_values",
            &format!("one value for `{key}`; leave them out to reset all buckets"),
        ));
    }
    KeyValues::collect(Origin::Pattern, pairs.into_iter().map(|(key, value)| (key, value.to_value())))
        .map_err(|error| out_of_bounds("key_values", &error.to_string()))
}
