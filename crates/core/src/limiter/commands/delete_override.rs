//! Deletes an override. Its counters fall under the rule again, unless another override matches them.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::create_rule::check_revision;
use crate::{
    Context, Reply,
    limiter::{
        Error, Limiter, Selector,
        state::rows::{CounterScan, LimitRef, Override, Stage},
    },
    table::Slot,
    types::limit::Outcome,
};

/// Deletes an override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteOverride {
    /// The rule.
    pub rule: Selector,
    /// The override.
    pub override_: Selector,
    /// If given, the override must have this revision.
    pub if_match: Option<Revision>,
}

declare! {
    DeleteOverride as it;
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
    journal: Some(Change::new(Action::Deleted, Target::Override(it.rule.clone(), it.override_.clone()))),
}

impl Limiter {
    pub(in crate::limiter) fn delete_override(&mut self, command: DeleteOverride, cx: &mut Context) -> Reply {
        let DeleteOverride { rule, override_, if_match } = command;
        let parent = self.rule_for_overrides(&rule)?;
        let slot = self.rule_set.find_live_override(parent, &override_)?;
        check_revision(if_match, self.rule_set.override_(slot).revision)?;
        self.begin_override_deletion(slot, cx);
        let limit = LimitRef::Override(slot);
        self.answer_when_done(limit, self.rule_set.stage(limit).is_none(), Outcome::Deleted, cx)
    }

    pub(in crate::limiter) fn begin_override_deletion(&mut self, slot: Slot<Override>, cx: &mut Context) {
        let scan = CounterScan::start(cx);
        let stage = match self.rule_set.override_(slot).stage {
            Stage::Counting(counted) => Stage::Removing { counted, scan },
            Stage::TakingOver(taken_over) => Stage::HandingBack { taken_over, scan },
            Stage::Active | Stage::HandingBack { .. } | Stage::Removing { .. } => {
                Stage::HandingBack { taken_over: CounterScan::DONE, scan }
            }
        };
        let limit = LimitRef::Override(slot);
        // A caller may still be waiting for its creation.
        self.answer_caller(limit, Err(Error::NoSuchOverride.into()), cx);
        self.enter_stage(limit, stage, cx);
        self.continue_change(limit, cx);
    }
}
