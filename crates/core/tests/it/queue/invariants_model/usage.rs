//! The rules of the model, and what counts under them besides the items in flight.
//!
//! ```text
//!  pool      pool=p     concurrency; `c=0` has a share, and the last channel can have an override
//!  rate      c=*        starts per window; it can be deleted
//!  quota     pool=p     starts per day; it never denies anything, and shows each refund
//!  tokens    c=*        costs per window
//!  memory    pool=p     costs in flight
//!  backlog   c=*        waiting items
//! ```

use std::collections::BTreeMap;

use willow_core::{
    Feature, Refusal, WaiterId,
    limiter::{Costs, CreateOverride, CreateRule, Limit, RuleMode, Selector},
};
use willow_model::{Id, limits::WEIGHT_UNIT};

use super::ops::{CHANNELS, TOKENS};
use crate::support::{pattern, queue::Bench};

pub(super) const WINDOW_MS: u64 = 1500;

pub(super) struct Limits {
    pub(super) concurrency: u64,
    pub(super) is_shadow: bool,
    pub(super) override_: Option<u64>,
    pub(super) rate: Option<u64>,
    pub(super) backlog: u64,
    /// The limit of both rules with a unit.
    pub(super) tokens: u64,
    /// What the rules `rate` and `quota` have counted.
    pub(super) rate_starts: Vec<Start>,
    pub(super) quota_starts: Vec<Start>,
    /// Each has the amount 1: its id, its channel, and the end of its lease.
    pub(super) holds: Vec<(Id, usize, u64)>,
    /// By channel, the amounts that belong to no hold.
    pub(super) counters: [u64; CHANNELS],
    /// The channels of waiting increments.
    pub(super) waiting: BTreeMap<WaiterId, usize>,
    /// What this step has admitted.
    pub(super) admitted: Vec<Start>,
    pub(super) flow: super::flow::Flow,
}

#[derive(Clone, Copy)]
pub(super) struct Start {
    /// The item, if this is its latest delivery.
    pub(super) delivery: Option<Id>,
    pub(super) tokens: u64,
    pub(super) channel: usize,
    pub(super) at_ms: u64,
    pub(super) amount: u64,
}

impl Limits {
    pub(super) fn create(bench: &mut Bench) -> Self {
        let (concurrency, backlog, tokens) = (3, 100, 6);
        bench.rule("pool", "pool=p", concurrency);
        bench.rule("backlog", "c=* _willow_queue_waiting=true", backlog);
        let (limit, mode) = (Limit::new(Some(1_000_000), Some(86_400_000)), RuleMode::Enforce);
        let quota = CreateRule {
            name: "quota".into(),
            key_values: pattern("pool=p"),
            limit,
            mode,
            beside: true,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        };
        if bench.logged.machine.version().has(Feature::NamedCosts) {
            for (name, keys, per_ms) in [("tokens", "c=*", Some(WINDOW_MS)), ("memory", "pool=p", None)] {
                let (name, key_values, limit) = (name.into(), pattern(keys), Limit::new(Some(tokens), per_ms));
                bench.logged.call(CreateRule {
                    name,
                    key_values,
                    limit,
                    unit: Some(TOKENS.into()),
                    beside: false,
                    ..quota.clone()
                });
            }
        }
        let (rule, key_values) = (Selector::Name("pool".into()), pattern("c=0"));
        let share = CreateOverride {
            rule,
            name: "share".into(),
            key_values,
            limit: Limit::Unlimited,
            guarantee: Some(1),
            anchor: None,
        };
        // A run that is recorded for an old version goes without them.
        for reply in [bench.apply(quota), bench.apply(share)] {
            assert!(matches!(reply, Ok(_) | Err(Refusal::NodeTooOld { .. })), "{reply:?}");
        }
        bench.logged.finish_jobs();
        Self {
            concurrency,
            is_shadow: false,
            override_: None,
            rate: None,
            backlog,
            tokens,
            rate_starts: vec![],
            quota_starts: vec![],
            holds: vec![],
            counters: [0; CHANNELS],
            waiting: BTreeMap::new(),
            admitted: vec![],
            flow: Default::default(),
        }
    }

    pub(super) fn is_overridden(&self, channel: usize) -> bool {
        self.override_.is_some() && channel == CHANNELS - 1
    }

    pub(super) fn share_bucket(&self, one: usize, other: usize) -> bool {
        self.is_overridden(one) == self.is_overridden(other)
    }

    pub(super) fn concurrency_of(&self, channel: usize) -> u64 {
        let limit = self.override_.filter(|_| self.is_overridden(channel)).unwrap_or(self.concurrency);
        if self.is_shadow { u64::MAX } else { limit }
    }

    /// The amount of holds and counters in the concurrency bucket of a channel.
    pub(super) fn held_beside(&self, channel: usize) -> u64 {
        let holds = self.holds.iter().map(|(_, of, _)| (*of, 1));
        let amounts = holds.chain(self.counters.into_iter().enumerate());
        amounts.filter(|(of, _)| self.share_bucket(channel, *of)).map(|(_, amount)| amount).sum()
    }

    /// What has started in the window of a channel.
    pub(super) fn begun(&self, channel: usize, now_ms: u64) -> u64 {
        let starts =
            self.rate_starts.iter().filter(|start| start.channel == channel && start.at_ms + WINDOW_MS > now_ms);
        starts.map(|start| start.amount).sum()
    }

    pub(super) fn tokens_begun(&self, channel: usize, now_ms: u64) -> u64 {
        let starts =
            self.quota_starts.iter().filter(|start| start.channel == channel && start.at_ms + WINDOW_MS > now_ms);
        starts.map(|start| start.tokens).sum()
    }

    fn starts_of(&mut self, delivery: Option<Id>) -> impl Iterator<Item = &mut Start> {
        self.rate_starts.iter_mut().chain(&mut self.quota_starts).filter(move |start| start.delivery == delivery)
    }

    /// Returns whether the usage differs from the estimate. What a start has used beyond that counts now if it has left a window.
    pub(super) fn correct(&mut self, item: Id, used: &Costs, now_ms: u64) -> bool {
        let Some(own) = self.quota_starts.iter_mut().find(|start| start.delivery == Some(item)) else { return false };
        let estimate = *own;
        (own.amount, own.tokens) =
            (used.get(WEIGHT_UNIT).unwrap_or(own.amount), used.get(TOKENS).unwrap_or(own.tokens));
        let (Start { amount, tokens, .. }, has_left) = (*own, estimate.at_ms + WINDOW_MS <= now_ms);
        let excess = Start { delivery: None, at_ms: now_ms, amount: 0, tokens: 0, ..estimate };
        self.quota_starts
            .extend(has_left.then_some(Start { tokens: tokens.saturating_sub(estimate.tokens), ..excess }));
        match self.rate_starts.iter_mut().find(|start| start.delivery == Some(item) && !has_left) {
            Some(start) => start.amount = (start.amount + amount).saturating_sub(estimate.amount),
            None => self
                .rate_starts
                .extend(self.rate.map(|_| Start { amount: amount.saturating_sub(estimate.amount), ..excess })),
        }
        self.flow.paced_until_ms[estimate.channel] *= u64::from(amount >= estimate.amount);
        (amount, tokens) != (estimate.amount, estimate.tokens)
    }

    pub(super) fn start(&mut self, start: Start) {
        self.starts_of(start.delivery).for_each(|earlier| earlier.delivery = None);
        self.rate_starts.extend(self.rate.map(|_| start));
        self.quota_starts.push(start);
        self.admitted.push(start);
    }

    pub(super) fn refund(&mut self, delivery: Id) {
        self.flow.paced_until_ms = [0; CHANNELS];
        self.rate_starts.retain(|start| start.delivery != Some(delivery));
        self.quota_starts.retain(|start| start.delivery != Some(delivery));
    }
}
