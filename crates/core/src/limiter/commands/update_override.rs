//! Changes an override's limit or name.

use serde::{Deserialize, Serialize};
use willow_model::{KeyValues, Revision};

use super::{
    create_override::check_unlimited,
    create_rule::{check_name, check_no_window, check_revision, check_same, check_unchanged},
};
use crate::{
    Context, Reply,
    limiter::{AnchorDate, Error, Limiter, Selector, state::rows::LimitRef},
    types::limit::{Limit, Outcome},
};

/// Changes an override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateOverride {
    /// The rule.
    pub rule: Selector,
    /// The override.
    pub override_: Selector,
    /// The new name, if it changes.
    pub name: Option<Box<str>>,
    /// The key values, if given, must be the current ones, because they can never change.
    pub key_values: Option<KeyValues>,
    /// The new limit.
    pub limit: Limit,
    /// If given, the override must have this revision.
    pub if_match: Option<Revision>,
    /// What a share guarantees from now on. `None` changes nothing.
    #[serde(rename = "+6 guarantee")]
    pub guarantee: Option<u64>,
    /// If given, it must be the current one.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
}

declare! {
    UpdateOverride as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Updated, Target::Override(it.rule.clone(), it.override_.clone()))),
}

impl Limiter {
    pub(in crate::limiter) fn update_override(&mut self, command: UpdateOverride, cx: &mut Context) -> Reply {
        let UpdateOverride { rule, override_, name, key_values, limit, if_match, guarantee, anchor } = command;
        check_no_window(limit)?;
        let parent = self.rule_for_overrides(&rule)?;
        let slot = self.rule_set.find_live_override(parent, &override_)?;
        let stored = self.rule_set.override_(slot);
        check_revision(if_match, stored.revision)?;
        check_same(key_values.as_ref(), &stored.key_values)?;
        check_unchanged("anchor_date", anchor, stored.anchor)?;
        if let Some(name) = &name {
            check_name(name)?;
            self.check_override_name(parent, name, Some(slot))?;
        }
        match (stored.guarantee, guarantee) {
            (None, None) => {}
            (None, Some(_)) => {
                let bounds = "only for a share; delete the override, and create a share";
                return Err(Error::OutOfBounds { field: "guarantee".into(), bounds: bounds.into() }.into());
            }
            (Some(before), changed) => {
                check_unlimited(limit)?;
                self.check_guarantee(parent, changed.unwrap_or(before), Some(slot))?;
            }
        }
        if let Some(stored) = self.rule_set.overrides.get_mut(slot) {
            stored.guarantee = guarantee.or(stored.guarantee);
            stored.limit = limit;
            stored.revision = cx.next_revision();
        }
        if let Some(name) = name {
            self.rule_set.rename_override(slot, &name);
        }
        self.start_recheck(parent, false, cx);
        self.continue_change(LimitRef::Rule(parent), cx);
        Ok(Outcome::Override(self.override_view(slot)).into())
    }
}
