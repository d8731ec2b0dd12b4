//! An adaptive rule and a paced one, both for each channel. The model reads their current state, and checks that starts follow it.

use willow_core::limiter::{
    Costs, CreateRule, ExplainLimits, FlowControl, Limit, QueryBuckets, ResetRule, RuleMode, Selector,
};
use willow_query::Filter;

use super::{
    features::Feature,
    ops::{CHANNELS, Channel},
    state::{Checked, Model, ensure},
    usage::Start,
};
use crate::support::pattern;

/// The time between two starts of weight 1 under the paced rule, and how much earlier one may follow a late one.
const PACE_MS: u64 = 200;
const SLACK_MS: u64 = 100;
const CEILING: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(super) enum FlowOp {
    Adapt,
    Reset,
    Pace(bool),
}

#[derive(Default)]
pub(super) struct Flow {
    pub(super) is_adaptive: bool,
    is_paced: bool,
    /// By channel: before this time, the pace admits nothing. 0 after a refund.
    pub(super) paced_until_ms: [u64; CHANNELS],
    /// By channel: the current limit after the last step.
    limits: [Option<u64>; CHANNELS],
}

fn rule(name: &str, limit: Limit, flow: FlowControl) -> CreateRule {
    CreateRule {
        name: name.into(),
        key_values: pattern("c=* pool=p"),
        limit,
        mode: RuleMode::Enforce,
        beside: true,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow,
    }
}

impl Model {
    pub(super) fn act_on_flow(&mut self, op: FlowOp) {
        let flow = &mut self.limits.flow;
        match op {
            FlowOp::Adapt if !flow.is_adaptive => {
                let adaptive = rule("adaptive", Limit::At(CEILING), FlowControl { is_adaptive: true, burst: None });
                flow.is_adaptive = self.bench.apply(adaptive).is_ok();
            }
            FlowOp::Reset if flow.is_adaptive => {
                self.bench.logged.call(ResetRule { rule: Selector::Name("adaptive".into()), key_values: None });
            }
            FlowOp::Pace(true) if !flow.is_paced => {
                let limit = Limit::new(Some(1000), Some(1000 * PACE_MS));
                let paced = rule("paced", limit, FlowControl { is_adaptive: false, burst: Some(1) });
                (flow.is_paced, flow.paced_until_ms) = (self.bench.apply(paced).is_ok(), [0; CHANNELS]);
            }
            FlowOp::Pace(false) if std::mem::take(&mut flow.is_paced) => self.bench.delete_rule("paced"),
            FlowOp::Adapt | FlowOp::Reset | FlowOp::Pace(_) => {}
        }
    }

    /// The features whose rules admit nothing in a channel now.
    pub(super) fn throttling(&self, number: usize) -> Vec<Feature> {
        if !self.limits.flow.is_adaptive && !self.limits.flow.is_paced {
            return Vec::new();
        }
        let key_values = Channel { queue: 0, number }.key_values();
        let explained = self.read(ExplainLimits { key_values, amount: 1, rules: vec![], costs: Costs::NONE });
        let feature = |name: &str| match name {
            "adaptive" => Some(Feature::Adaptive),
            "paced" => Some(Feature::Pace),
            _ => None,
        };
        explained.expect("an explanation").denied_by.iter().filter_map(|limit| feature(&limit.rule_name)).collect()
    }

    /// `admitted` has started in this step, which began at `since_ms`.
    pub(super) fn check_flow(&mut self, admitted: &[Start], since_ms: u64) -> Checked {
        let (flow, now_ms) = (&mut self.limits.flow, self.bench.logged.now_ms);
        for Start { channel, amount, .. } in admitted.iter().filter(|_| flow.is_paced) {
            let until_ms = &mut flow.paced_until_ms[*channel];
            ensure!(*until_ms <= now_ms, "pacing: channel {channel} has started {} ms early", *until_ms - now_ms);
            *until_ms = (since_ms + amount * PACE_MS).saturating_sub(SLACK_MS);
        }
        if !flow.is_adaptive {
            return Ok(());
        }
        let query = r#"@rule = "adaptive""#.parse().expect("a query");
        let buckets = self.read(QueryBuckets { query, of_rules: Filter::all() }).expect("a page").items;
        for channel in 0..CHANNELS {
            let key_values = Channel { queue: 0, number: channel }.key_values();
            let bucket = buckets.iter().find(|bucket| bucket.key_values.get("c") == key_values.get("c"));
            let (used, now) = bucket.map_or((0, None), |it| (it.used, it.adaptive.as_ref().map(|it| it.limit)));
            let before = std::mem::replace(&mut self.limits.flow.limits[channel], now);
            let started = admitted.iter().filter(|start| start.channel == channel).map(|start| start.amount).max();
            // A probe starts whatever still runs.
            if let (Some(last), Some(before @ 1..), Some(now @ 1..)) = (started, before, now) {
                let (others, limit) = (used.saturating_sub(last), before.max(now));
                ensure!(others < limit, "adaptive: channel {channel} has started beside {others} of {limit}");
            }
        }
        Ok(())
    }
}
