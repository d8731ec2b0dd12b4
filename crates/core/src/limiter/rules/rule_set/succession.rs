//! Rules that take the place of others, and those that have left theirs.

use std::{cmp::Reverse, ops::Bound};

use willow_model::KeyValues;

use super::RuleSet;
use crate::{
    limiter::{
        Demand, FlowControl, RuleMode,
        state::rows::{Inheritance, Override, Rule, Stage},
    },
    table::Slot,
};

/// The most retired rules that count one start.
const COUNTING_RETIRED: usize = 8;

impl Rule {
    fn retired_until_ms(&self) -> Option<u64> {
        self.owner.as_ref()?.retired_until_ms
    }
}

impl RuleSet {
    pub(in crate::limiter) fn link_retired_pattern(&mut self, slot: Slot<Rule>) {
        if let Some(rule) = self.rules.get(slot).filter(|rule| rule.retired_until_ms().is_some()) {
            self.retired_patterns.insert(slot.doc(), &rule.key_values);
        }
    }

    /// In no particular order.
    pub(in crate::limiter) fn retired_matching(&self, key_values: &KeyValues) -> Vec<Slot<Rule>> {
        let mut docs = Vec::new();
        if !self.retired_patterns.is_empty() {
            self.retired_patterns.matches(key_values, &mut docs);
        }
        docs.into_iter().map(Slot::of_doc).collect()
    }

    /// The retired rules that count a start beside these live ones. A successor with fewer keys or a shorter window could not tell
    /// them after a rollback what they have missed.
    pub(in crate::limiter) fn retired_beside(
        &self,
        live: impl Iterator<Item = Slot<Rule>>,
        key_values: &KeyValues,
        demand: &Demand,
        now_ms: u64,
    ) -> Vec<Slot<Rule>> {
        if self.retired_patterns.is_empty() {
            return Vec::new();
        }
        let successors =
            live.map(|slot| self.rule(slot)).filter(|it| it.owner.is_some() && it.limit.per_ms().is_some());
        let successors = successors.filter(|it| !it.spans_queues || demand.of(it.unit.as_deref()) > 0);
        let (units, mut found) = (Vec::from_iter(successors.map(|it| &it.unit)), self.retired_matching(key_values));
        found.retain(|slot| {
            let rule = self.rule(*slot);
            rule.retired_until_ms() > Some(now_ms) && units.iter().any(|unit| !rule.spans_queues || **unit == rule.unit)
        });
        found.sort_by_key(|slot| (Reverse(self.rule(*slot).retired_until_ms()), self.rule(*slot).id));
        found.truncate(COUNTING_RETIRED);
        found
    }

    pub(in crate::limiter) fn set_inheritance(&mut self, slot: Slot<Rule>, inheritance: Option<Box<Inheritance>>) {
        let Some(rule) = self.rules.get_mut(slot) else { return };
        self.changing = self.changing + usize::from(inheritance.is_some()) - usize::from(rule.inheritance.is_some());
        rule.inheritance = inheritance;
    }

    /// The override of a rule with the next name.
    pub(in crate::limiter) fn override_after(&self, rule: Slot<Rule>, name: &str) -> Option<&Override> {
        let (_, slot) =
            self.override_names.range((Bound::Excluded((rule, Box::from(name))), Bound::Unbounded)).next()?;
        Some(self.override_(*slot)).filter(|it| it.rule == rule)
    }

    /// Ends the deletion of a rule that is to be [retired](crate::limiter::commands::retire_rule). Returns whether it is one.
    pub(in crate::limiter) fn retire(&mut self, slot: Slot<Rule>) -> bool {
        if self.rule(slot).retired_until_ms().is_none() {
            return false;
        }
        self.unlink_rule(slot);
        if let Some(rule) = self.rules.get_mut(slot) {
            (rule.is_retired, rule.stage, rule.mode, rule.flow) =
                (true, Stage::Active, RuleMode::Enforce, FlowControl::OFF);
            rule.generation = Default::default();
        }
        self.retired.insert(slot)
    }
}
