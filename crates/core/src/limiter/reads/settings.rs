//! Rules and overrides as the journal of the space shows them.

use crate::{
    limiter::{FlowControl, Limiter, Selector},
    types::journal::{ResourceRef, Settings, SettingsSnapshot},
};

impl Limiter {
    /// A rule that is not being deleted.
    pub(crate) fn find_rule(&self, rule: &Selector) -> Option<SettingsSnapshot> {
        let rule = self.rule_set.rule(self.rule_set.find_live_rule(rule).ok()?);
        let (name, key_values) = (Some(rule.name.clone()), Some(rule.key_values.clone()));
        let thing = ResourceRef { id: Some(rule.id), name, parent: None, key_values };
        let settings = Settings::Limit {
            name: rule.name.clone(),
            limit: rule.limit,
            mode: Some(rule.mode),
            guarantee: None,
            flow: rule.flow,
        };
        Some(SettingsSnapshot { thing, settings: Some(settings) })
    }

    /// An override that is not being deleted.
    pub(crate) fn find_override(&self, rule: &Selector, override_: &Selector) -> Option<SettingsSnapshot> {
        let slot = self.rule_set.find_live_rule(rule).ok()?;
        let override_ = self.rule_set.override_(self.rule_set.find_live_override(slot, override_).ok()?);
        let rule = self.rule_set.rule(slot);
        let thing = ResourceRef {
            id: Some(override_.id),
            name: Some(override_.name.clone()),
            parent: Some((rule.id, rule.name.clone())),
            key_values: Some(rule.key_values.clone()),
        };
        let (name, guarantee) = (override_.name.clone(), override_.guarantee);
        let settings = Settings::Limit { name, limit: override_.limit, mode: None, guarantee, flow: FlowControl::OFF };
        Some(SettingsSnapshot { thing, settings: Some(settings) })
    }
}
