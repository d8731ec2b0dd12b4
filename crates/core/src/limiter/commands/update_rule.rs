//! Changes the limit, window, mode or name of a rule. If this makes capacity available, waiting requests are served.

use serde::{Deserialize, Serialize};
use willow_model::{KeyValues, Revision};

use super::create_rule::{check_name, check_revision, check_same, check_unchanged, check_window};
use crate::{
    Context, Feature, Reply,
    limiter::{
        AnchorDate, FlowChange, FlowControl, Limiter, RuleMode, Selector, Unit,
        admission::{flow::check_flow, waiting_items::check_rule},
        state::{
            calendar::Zone,
            rows::{Inheritance, LimitRef},
        },
    },
    types::limit::{Limit, Outcome, RuleOwner},
};

/// Changes a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateRule {
    /// The rule.
    pub rule: Selector,
    /// The new name, if it changes.
    pub name: Option<Box<str>>,
    /// The key values, if given, must be the current ones, because they can never change.
    pub key_values: Option<KeyValues>,
    /// The new limit. [`Limit::At`] and [`Limit::Unlimited`] keep the window of the rule, if it has one. A window of 0 ms
    /// takes it away.
    pub limit: Limit,
    /// The new mode.
    pub mode: RuleMode,
    /// If given, the rule must have this revision.
    pub if_match: Option<Revision>,
    /// The new time zone of a window of the calendar, if it changes.
    #[serde(rename = "+6 zone")]
    pub zone: Option<Box<Zone>>,
    /// If given, it must be the current one.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// If given, it must be the current one.
    #[serde(rename = "+14 anchor")]
    pub anchor: Option<AnchorDate>,
    /// Set if an app makes the change. Otherwise, it is that of an operator.
    #[serde(rename = "+21 owner")]
    pub owner: Option<Box<RuleOwner>>,
    /// The name of a rule that takes its place, and gets the usage of its window.
    #[serde(rename = "+22 successor")]
    pub successor: Option<Box<str>>,
    /// Whether it is adaptive or paced, if that changes.
    #[serde(rename = "+22 flow")]
    pub flow: Option<FlowChange>,
}

declare! {
    UpdateRule as it;
    since: it.limit.since(),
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
    journal: Some(Change::new(Action::Updated, Target::Rule(it.rule.clone()))),
}

impl Limiter {
    pub(in crate::limiter) fn update_rule(&mut self, command: UpdateRule, cx: &mut Context) -> Reply {
        let UpdateRule { rule, name, key_values, limit, mode, if_match, zone, unit, anchor, owner, successor, flow } =
            command;
        check_window(limit.of_new_rule(), zone.as_deref(), cx.version)?;
        let slot = self.rule_set.find_live_rule(&rule)?;
        let stored = self.rule_set.rule(slot);
        check_revision(if_match, stored.revision)?;
        check_same(key_values.as_ref(), &stored.key_values)?;
        check_unchanged("unit", unit.as_ref(), stored.unit.as_ref())?;
        check_unchanged("anchor_date", anchor, stored.anchor)?;
        if let Some(name) = &name {
            check_name(name)?;
            self.check_rule_name(name, Some(slot))?;
        }
        let limit = stored.limit.updated_to(limit);
        check_rule(&stored.key_values, limit)?;
        let flow = stored.flow.with(flow.unwrap_or_default());
        check_flow(flow, &stored.key_values, limit, self.rule_set.has_shares(slot))?;
        let keeps_kind = stored.limit.has_window_of(limit) && stored.mode == mode;
        if !cx.has(Feature::LastingLimits) || owner.is_none() && !keeps_kind {
            self.check_beside(slot, (limit, mode), cx.version)?;
        }
        self.check_shares_fit(slot, limit)?;
        let loses_window = stored.limit.per_ms().is_some() && !stored.limit.has_window_of(limit);
        let by_operator = |old: &RuleOwner| {
            let is_changed = (limit, mode, flow) != (stored.limit, stored.mode, stored.flow);
            let is_declared = old.declared == Some((limit, mode)) && old.flow == flow;
            let is_overridden = if is_changed { !is_declared } else { old.is_overridden };
            Box::new(RuleOwner { is_overridden, ..old.clone() })
        };
        let mut owner = owner.or_else(|| stored.owner.as_deref().map(by_operator));
        // What a bucket has learned survives a new ceiling or burst.
        let kind = |flow: FlowControl| (flow != FlowControl::OFF, flow.is_adaptive);
        let starts_afresh =
            kind(flow) != kind(stored.flow) || flow != FlowControl::OFF && !stored.limit.has_window_of(limit);
        self.rule_set.set_rule(slot, limit, mode, cx);
        self.rule_set.set_flow(slot, flow);
        if starts_afresh {
            self.rule_set.start_generation(slot, cx);
        }
        if zone.is_some() {
            self.rule_set.set_zone(slot, zone);
        }
        if let Some(name) = &name {
            self.rule_set.rename_rule(slot, name);
        }
        if let Some(inheritance) = Inheritance::take_from(&mut owner) {
            self.rule_set.set_inheritance(slot, Some(inheritance));
        }
        self.rule_set.set_owner(slot, owner);
        self.start_succession(slot, successor);
        self.start_recheck(slot, name.is_some(), cx);
        self.continue_change(LimitRef::Rule(slot), cx);
        if loses_window || starts_afresh {
            self.start_window_sweep(cx);
        }
        Ok(Outcome::Rule(self.rule_view(slot)).into())
    }
}
