//! Deletes a rule with its overrides. It limits nothing from then on, and requests that waited for it are served.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::create_rule::check_revision;
use crate::{
    Context, Reply,
    limiter::{
        Error, Limiter, Selector,
        state::rows::{CounterScan, LimitRef, Rule, Stage},
    },
    table::Slot,
    types::limit::Outcome,
};

/// Deletes a rule and its overrides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteRule {
    /// The rule.
    pub rule: Selector,
    /// If given, the rule must have this revision.
    pub if_match: Option<Revision>,
    /// The name of a rule that takes its place, and gets the usage of its window.
    #[serde(rename = "+22 successor")]
    pub successor: Option<Box<str>>,
}

declare! {
    DeleteRule as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: true,
    queue: None,
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Deleted, Target::Rule(it.rule.clone()))),
}

impl Limiter {
    pub(in crate::limiter) fn delete_rule(&mut self, command: DeleteRule, cx: &mut Context) -> Reply {
        let DeleteRule { rule, if_match, successor } = command;
        let slot = self.rule_set.find_live_rule(&rule)?;
        check_revision(if_match, self.rule_set.rule(slot).revision)?;
        self.start_succession(slot, successor);
        self.begin_rule_deletion(slot, cx);
        let limit = LimitRef::Rule(slot);
        self.answer_when_done(limit, self.rule_set.stage(limit).is_none(), Outcome::Deleted, cx)
    }

    pub(in crate::limiter) fn begin_rule_deletion(&mut self, slot: Slot<Rule>, cx: &mut Context) {
        let counted = if let Stage::Counting(scan) = self.rule_set.rule(slot).stage { scan } else { CounterScan::DONE };
        let limit = LimitRef::Rule(slot);
        self.end_item_scan(slot);
        self.rule_set.set_inheritance(slot, None);
        // A caller may still be waiting for its creation.
        self.answer_caller(limit, Err(Error::NoSuchRule.into()), cx);
        self.enter_stage(limit, Stage::Removing { counted, scan: CounterScan::start(cx) }, cx);
        self.continue_change(limit, cx);
    }
}
