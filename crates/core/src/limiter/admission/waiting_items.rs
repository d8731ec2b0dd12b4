//! Rules on items that wait: they limit how many items producers can add, and not how many run.
//!
//! ```text
//!  channel {team=a} of the queue "mail": 3 items wait, 1 is in flight
//!      counter {_willow_queue_name=mail, team=a}                             1    rule {team=*}
//!      counter {_willow_queue_name=mail, _willow_queue_waiting=true, team=a} 3    rule {_willow_queue_waiting=true, team=*}
//! ```
//! So overrides, steps, moves and `explain` are those of all rules. Only an enqueue asks for capacity. Items that come back,
//! because they have failed for example, are counted without asking. So a bucket can have more than its limit.
//!
//! **Invariant.** Such a counter exists as long as it is counted in a bucket. Without these rules, there are none, and they cost
//! nothing. So for a new rule, the queue first goes through all channels ([`ItemScan`]).

use std::cmp::Ordering;

use willow_model::{KeyValues, ValueRef, encoding::ENCODED_ANY, reserved};

use super::{denial::DetailBudget, fairness::NEWCOMER};
use crate::{
    Context,
    limiter::{
        Error, Limiter,
        state::{
            counters::Amounts,
            rows::{ItemScan, LimitRef, Rule, Stage, is_for_waiting},
        },
    },
    table::{Slot, tag},
    types::limit::{Blocking, Limit},
};

/// The cost of a limit in a refusal, in rows.
const COST_OF_DENIAL: usize = 8;

/// Refuses a rule on items that wait if it could never apply, or if it has a window.
pub(in crate::limiter) fn check_rule(key_values: &KeyValues, limit: Limit) -> Result<(), Error> {
    let out_of_bounds =
        |field: &str, bounds: &str| Err(Error::OutOfBounds { field: field.into(), bounds: bounds.into() });
    match key_values.get(reserved::QUEUE_WAITING) {
        None => Ok(()),
        Some(ValueRef::Bool(true)) if limit.per_ms().is_none() => Ok(()),
        Some(ValueRef::Bool(true)) => out_of_bounds("per_ms", "not for a rule on items that wait"),
        Some(_) => out_of_bounds("key_values", "`_willow_queue_waiting` can only be `true`"),
    }
}

/// The key values of an override. If its rule is on items that wait, the override is, too, without saying so.
pub(in crate::limiter) fn with_subject_of(rule: &KeyValues, override_: KeyValues) -> Result<KeyValues, Error> {
    if !is_for_waiting(rule) || is_for_waiting(&override_) {
        return Ok(override_);
    }
    let with_key = override_.with_reserved(reserved::QUEUE_WAITING, true);
    with_key.map_err(|error| Error::OutOfBounds { field: "key_values".into(), bounds: error.to_string().into() })
}

impl Limiter {
    /// Whether there are rules on items that wait.
    pub(crate) fn limits_waiting_items(&self) -> bool {
        self.rule_set.on_waiting_items > 0
    }

    /// Counts the items of a channel that wait now. The key values are those of the channel, with both keys of the queue.
    pub(crate) fn set_waiting_items(&mut self, key_values: &KeyValues, items: u64, cx: &mut Context) {
        let target = self.target(key_values, cx.now_ms);
        let counted = target.counter.map_or(0, |slot| self.counters.row(slot).held);
        match (items.cmp(&counted), target.counter) {
            (Ordering::Greater, _) if !target.limits.is_empty() => {
                self.add(&target, Amounts::held(items - counted), cx);
            }
            (Ordering::Less, Some(slot)) => {
                let freed_buckets = self.subtract(slot, Amounts::held(counted - items), cx);
                self.serve_due(freed_buckets, cx);
            }
            _ => {}
        }
    }

    /// Refuses another item if too many wait. Returns the limits that are in the way.
    pub(crate) fn check_waiting_items(
        &mut self,
        key_values: &KeyValues,
        cx: &mut Context,
    ) -> Result<(), Vec<Blocking>> {
        let target = self.target_for(key_values, &1.into(), cx.now_ms);
        if self.first_blocking(&target, NEWCOMER).is_none() {
            self.count_shadow_denials(&target, cx);
            return Ok(());
        }
        let mut budget = DetailBudget::within(&cx.work);
        // A batch may be refused many times. Then one limit is enough to understand the last refusals.
        let most = if cx.work.is_spent() { 1 } else { usize::MAX };
        let describe = |applied| self.describe_blocking(applied, &target, cx.now_ms, &mut budget);
        let denied_by: Vec<Blocking> = self.blocking_limits(&target).take(most).map(describe).collect();
        budget.spend(&mut cx.work);
        cx.work.spend(denied_by.len() * COST_OF_DENIAL);
        Err(denied_by)
    }

    /// For a rule on items that wait: they have not been counted yet.
    pub(in crate::limiter) fn start_item_scan(&mut self, rule: Slot<Rule>) {
        if is_for_waiting(&self.rule_set.rule(rule).key_values) {
            self.item_scans.insert(ItemScan { rule, next: Slot::MIN });
            self.new_item_scan = Some(rule);
        }
    }

    pub(in crate::limiter) fn end_item_scan(&mut self, rule: Slot<Rule>) {
        if let Some(scan) = self.item_scans.slot(&rule) {
            self.item_scans.remove(scan);
        }
    }

    /// Whether the rule cannot be in force yet, because the queue still counts the items that wait.
    pub(in crate::limiter) fn awaits_item_scan(&self, limit: LimitRef, stage: Stage) -> bool {
        let LimitRef::Rule(rule) = limit else { return false };
        matches!(stage, Stage::Counting(_)) && self.item_scans.slot(&rule).is_some()
    }

    /// The next channel to count for this rule. `None` if there is nothing to count.
    pub(crate) fn next_channel_to_count(&self, rule: Slot<Rule>) -> Option<Slot<tag::Channel>> {
        self.item_scans.by_key(&rule).map(|scan| scan.next)
    }

    /// All channels before this one are counted. With `None`, all are.
    pub(crate) fn counted_channels(&mut self, rule: Slot<Rule>, next: Option<Slot<tag::Channel>>) {
        let scan = self.item_scans.slot(&rule).and_then(|slot| self.item_scans.get_mut(slot));
        match (scan, next) {
            (Some(scan), Some(next)) => scan.next = next,
            _ => self.end_item_scan(rule),
        }
    }

    /// Whether the rule can apply to items of a channel with these key values. This does not look at the name of the queue.
    pub(crate) fn may_apply_to_channel(&self, rule: Slot<Rule>, key_values: &KeyValues) -> bool {
        let pattern = &self.rule_set.rule(rule).key_values;
        pattern.encoded_pairs().filter(|(key, _)| !key.starts_with(reserved::WILLOW_PREFIX)).all(|(key, wanted)| {
            key_values.get_encoded(key).is_some_and(|value| wanted == ENCODED_ANY || wanted == value)
        })
    }
}
