//! The flow control of rules: whether they are adaptive or paced.

use super::rule_set::RuleSet;
use crate::{
    Context,
    limiter::{
        FlowControl,
        state::{
            rows::{LimitRef, Rule},
            throttle::FlowTerms,
        },
    },
    table::Slot,
};

impl RuleSet {
    /// Whether any bucket may have a [row](crate::limiter::state::rows::BucketStarts).
    pub(in crate::limiter) fn has_bucket_rows(&self) -> bool {
        !self.windows.is_empty() || self.adaptive > 0
    }

    /// `None` if the limit has no flow control, or denies nothing.
    pub(in crate::limiter) fn flow_terms(&self, limit: LimitRef) -> Option<FlowTerms> {
        let Rule { flow, generation, .. } = *self.rule(self.rule_of(limit));
        let terms = (flow != FlowControl::OFF).then(|| self.terms(limit)).filter(|terms| terms.denies())?;
        Some(FlowTerms { flow, ceiling: terms.limit.most()?, per_ms: terms.limit.per_ms(), generation })
    }

    pub(in crate::limiter) fn set_flow(&mut self, slot: Slot<Rule>, flow: FlowControl) {
        let Some(rule) = self.rules.get_mut(slot) else { return };
        self.adaptive = self.adaptive + usize::from(flow.is_adaptive) - usize::from(rule.flow.is_adaptive);
        rule.flow = flow;
    }

    /// Makes all throttles of a rule void.
    pub(in crate::limiter) fn start_generation(&mut self, slot: Slot<Rule>, cx: &mut Context) {
        let own = cx.next_revision();
        let generation = self.defined_at.unwrap_or(own);
        self.rules.get_mut(slot).into_iter().for_each(|rule| rule.generation = generation);
    }
}
