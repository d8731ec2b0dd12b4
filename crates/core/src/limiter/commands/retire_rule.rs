//! Deletes a declared rate limit, but keeps its usage for a rule that takes its place within the window. Only plans send it.
//!
//! The row of a *retired* rule stays, so its usage moves and is erased like any other. No name, id or query finds it. It still counts
//! what its successors admit, but refuses nothing.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use crate::{
    Context, Reply,
    limiter::{Error, Limiter, RuleOwner, Selector},
    types::limit::Outcome,
};

/// Retires a rule, or forgets a retired one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireRule {
    /// The rule.
    pub rule: Id,
    /// Its last owner, with [`RuleOwner::retired_until_ms`]. `None` forgets it.
    pub owner: Option<Box<RuleOwner>>,
}

declare! {
    RetireRule as it;
    since: Feature::LastingLimits.since(),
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
    journal: it.owner.is_some().then(|| Change::new(Action::Deleted, Target::Rule(Selector::Id(it.rule)))),
}

impl Limiter {
    pub(in crate::limiter) fn retire_rule(&mut self, command: RetireRule, cx: &mut Context) -> Reply {
        if command.owner.is_none() {
            self.forget_retired_rule(command.rule, cx);
            return Ok(Outcome::Deleted.into());
        }
        let slot = self.rule_set.find_live_rule(&Selector::Id(command.rule))?;
        self.rule_set.rules.get_mut(slot).ok_or(Error::NoSuchRule)?.owner = command.owner;
        self.rule_set.link_retired_pattern(slot);
        self.begin_rule_deletion(slot, cx);
        Ok(Outcome::Deleted.into())
    }

    pub(in crate::limiter) fn forget_retired_rule(&mut self, rule: Id, cx: &mut Context) {
        if let Some(slot) = self.rule_set.rules.slot(&rule).filter(|slot| self.rule_set.retired.contains(slot)) {
            self.rule_set.remove_rule(slot);
            if self.starts.has_rows_of(slot) {
                self.start_window_sweep(cx);
            }
        }
    }
}
