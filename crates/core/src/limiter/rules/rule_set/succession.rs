//! Rules that take the place of others, and those that have left theirs.

use std::ops::Bound;

use super::RuleSet;
use crate::{
    limiter::{
        FlowControl, RuleMode,
        state::rows::{Inheritance, Override, Rule, Stage},
    },
    table::Slot,
};

impl RuleSet {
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
        if self.rule(slot).owner.as_ref().is_none_or(|owner| owner.retired_until_ms.is_none()) {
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
