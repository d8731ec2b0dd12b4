//! Where waiters and watches may be left while rules and overrides change.

use willow_model::{KeyValues, Revision};

use super::RuleSet;
use crate::{
    limiter::state::rows::{LimitRef, Rule, Stage},
    table::Slot,
};

impl RuleSet {
    /// The limits that apply to a counter, or have done so before a change that is under way.
    pub(in crate::limiter) fn limits_while_changing(&self, key_values: &KeyValues) -> Vec<LimitRef> {
        let (mut rules, mut overrides) = (Vec::new(), Vec::new());
        self.rule_patterns.matches(key_values, &mut rules);
        self.override_patterns.matches(key_values, &mut overrides);
        let overrides = overrides.into_iter().map(|doc| LimitRef::Override(Slot::of_doc(doc)));
        let lasting = overrides.clone().filter(|it| !self.is_share(*it) && self.stage(*it) == Some(Stage::Active));
        let mut replaced: Vec<_> = lasting.map(|limit| self.rule_of(limit)).collect();
        replaced.sort_unstable();
        let own = rules.into_iter().map(Slot::of_doc).filter(|rule| replaced.binary_search(rule).is_err());
        own.map(LimitRef::Rule).chain(overrides).collect()
    }

    /// Gives the buckets of a rule and of its shares new ids. A recheck then ends the watches of the old ones.
    pub(in crate::limiter) fn set_epoch(&mut self, rule: Slot<Rule>, epoch: Revision) {
        if let Some(rule) = self.rules.get_mut(rule) {
            rule.epoch = epoch;
        }
    }
}
