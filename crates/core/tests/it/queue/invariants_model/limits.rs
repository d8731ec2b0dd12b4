//! The commands of the limiter, and the promises of limits.

use willow_core::{
    Outcome, Reply,
    limiter::{
        self, BucketView, CreateOverride, Decrement, DeleteOverride, HeartbeatHold, Increment, Limit, QueryBuckets,
        ReleaseHold, RuleMode, Selector, SetCounter, UpdateOverride, UpdateRule,
    },
    queue::ItemState,
};
use willow_model::Id;
use willow_query::{Filter, Query};

use super::{
    features::Feature,
    ops::{CHANNELS, Channel, LEASE_MS, LimitOp},
    state::{Checked, Known, Model, ensure, pick, uses_capacity},
    usage::{Start, WINDOW_MS},
};
use crate::support::{kv, pattern};

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn update_override(name: &str, limit: Limit, guarantee: Option<u64>) -> UpdateOverride {
    let (rule, override_) = (named("pool"), named(name));
    UpdateOverride { rule, override_, name: None, key_values: None, limit, if_match: None, guarantee, anchor: None }
}

impl Model {
    pub(super) fn act_on_limits(&mut self, op: LimitOp) -> Checked {
        let counter = |number| Channel { queue: 0, number }.key_values();
        match op {
            LimitOp::Concurrency { limit, is_shadow } => self.set_concurrency(limit, is_shadow),
            LimitOp::Rate(limit) => self.set_rate(limit),
            LimitOp::Override(limit) => self.set_override(limit),
            LimitOp::Guarantee(amount) => {
                drop(self.bench.apply(update_override("share", Limit::Unlimited, Some(amount))))
            }
            LimitOp::Tokens(limit) => self.set_tokens(limit),
            LimitOp::Flow(op) => self.act_on_flow(op),
            LimitOp::Backlog(limit) => {
                self.limits.backlog = limit;
                self.bench.set_limit("backlog", limit);
            }
            LimitOp::SetBegun { channel, amount } => {
                self.bench.logged.call(SetCounter {
                    key_values: kv(&format!("c={channel}")),
                    amount,
                    only_begun: true,
                    unit: None,
                });
                let start = Start { delivery: None, channel, at_ms: self.now_ms(), amount, tokens: 0 };
                self.limits.rate_starts.iter_mut().filter(|it| it.channel == channel).for_each(|it| it.amount = 0);
                self.limits.rate_starts.extend(self.limits.rate.map(|_| start));
            }
            LimitOp::Increment { channel, is_hold, waits } => {
                let (hold_ttl_ms, wait_ms) = (is_hold.then_some(LEASE_MS), if waits { 600 } else { 0 });
                let (key_values, within) = (counter(channel), Box::default());
                let reply = self.bench.apply(Increment {
                    key_values,
                    amount: 1,
                    hold_ttl_ms,
                    wait_ms,
                    owner: None,
                    within,
                    costs: Default::default(),
                });
                self.receive_increment(channel, reply);
            }
            LimitOp::Decrement { channel } => {
                if self.limits.counters[channel] > 0 {
                    self.limits.counters[channel] -= 1;
                    self.bench.logged.call(Decrement {
                        key_values: counter(channel),
                        amount: 1,
                        costs: Default::default(),
                    });
                }
            }
            LimitOp::SetCounter { channel, amount } => {
                self.limits.counters[channel] = amount;
                self.bench.logged.call(SetCounter {
                    key_values: counter(channel),
                    amount,
                    only_begun: false,
                    unit: None,
                });
            }
            LimitOp::Heartbeat { at } => return self.heartbeat(at),
            LimitOp::ReleaseHold { at } => {
                if let Some(at) = pick(0..self.limits.holds.len(), at) {
                    self.bench.logged.call(ReleaseHold {
                        hold: self.limits.holds.remove(at).0,
                        used: Default::default(),
                        feedback: None,
                    });
                }
            }
        }
        Ok(())
    }

    /// A limit below the guarantee of the share is refused.
    fn set_concurrency(&mut self, most: u64, is_shadow: bool) {
        let (rule, limit) = (named("pool"), Limit::At(most));
        let mode = if is_shadow { RuleMode::Shadow } else { RuleMode::Enforce };
        let update = UpdateRule {
            rule,
            name: None,
            key_values: None,
            limit,
            mode,
            if_match: None,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            successor: None,
            flow: Default::default(),
        };
        if self.bench.apply(update).is_ok() {
            (self.limits.concurrency, self.limits.is_shadow) = (most, is_shadow);
        }
    }

    fn set_tokens(&mut self, limit: u64) {
        self.limits.tokens = limit;
        for rule in ["tokens", "memory"] {
            self.bench.set_limit(rule, limit);
        }
    }

    fn set_rate(&mut self, limit: Option<u64>) {
        match (std::mem::replace(&mut self.limits.rate, limit), limit) {
            (None, None) => {}
            (None, Some(_)) => self.bench.rule_with("rate", "c=*", Limit::new(limit, Some(WINDOW_MS))),
            (Some(_), Some(limit)) => self.bench.set_limit("rate", limit),
            (Some(_), None) => {
                self.bench.delete_rule("rate");
                self.limits.rate_starts.clear();
            }
        }
    }

    fn set_override(&mut self, limit: Option<u64>) {
        let rule = named("pool");
        let reply = match (std::mem::replace(&mut self.limits.override_, limit), limit.map(Limit::At)) {
            (None, None) => return,
            (None, Some(limit)) => {
                let key_values = pattern(&format!("pool=p c={}", CHANNELS - 1));
                self.bench.apply(CreateOverride {
                    rule,
                    name: "own".into(),
                    key_values,
                    limit,
                    guarantee: None,
                    anchor: None,
                })
            }
            (Some(_), Some(limit)) => self.bench.apply(update_override("own", limit, None)),
            (Some(_), None) => self.bench.apply(DeleteOverride { rule, override_: named("own"), if_match: None }),
        };
        reply.expect("the model knows whether the override exists");
    }

    pub(super) fn receive_increment(&mut self, channel: usize, reply: Reply) {
        match reply {
            Ok(Outcome::Waiting(waiter)) => drop(self.limits.waiting.insert(waiter, channel)),
            Ok(Outcome::Limit(limiter::Outcome::Incremented(done))) => {
                let at_ms = self.now_ms();
                match done.hold {
                    Some(hold) => self.limits.holds.push((hold.id, channel, at_ms + hold.expires_in_ms)),
                    None => self.limits.counters[channel] += 1,
                }
                self.limits.start(Start { delivery: None, channel, at_ms, amount: 1, tokens: 0 });
            }
            _ => {}
        }
    }

    fn heartbeat(&mut self, at: usize) -> Checked {
        let Some(at) = pick(0..self.limits.holds.len(), at) else { return Ok(()) };
        let reply = self.bench.apply(HeartbeatHold { hold: self.limits.holds[at].0, ttl_ms: None });
        let Ok(Outcome::Limit(limiter::Outcome::Renewed { expires_in_ms, .. })) = reply else {
            return Err(format!("leases: a hold was not renewed: {reply:?}"));
        };
        self.limits.holds[at].2 = self.now_ms() + expires_in_ms;
        Ok(())
    }

    /// The weight of the items in flight that count in the concurrency bucket of a channel, in one queue or in both.
    fn in_flight_beside(&self, channel: usize, queue: Option<usize>) -> u64 {
        let known = self.seen.iter().filter(|item| uses_capacity(item)).map(|item| &self.known[&item.id]);
        let counts =
            |of: Channel| self.limits.share_bucket(channel, of.number) && queue.is_none_or(|queue| queue == of.queue);
        known.filter(|known| counts(known.channel)).map(|known| known.weight).sum()
    }

    fn used_beside(&self, channel: usize) -> u64 {
        self.in_flight_beside(channel, None) + self.limits.held_beside(channel)
    }

    fn tokens_in_flight(&self) -> u64 {
        self.seen.iter().filter(|item| uses_capacity(item)).map(|item| self.known[&item.id].tokens).sum()
    }

    /// What the fuller one of the rules with a unit counts.
    fn tokens_used(&self, channel: usize) -> u64 {
        self.tokens_in_flight().max(self.limits.tokens_begun(channel, self.now_ms()))
    }

    /// The features because of which the limits have no capacity for an item.
    pub(super) fn blocking_limits(&self, item: Id) -> Vec<Feature> {
        let Known { channel, weight, tokens, .. } = self.known[&item];
        let (limits, number) = (&self.limits, channel.number);
        let excess = (self.used_beside(number) + weight).saturating_sub(limits.concurrency_of(number));
        let blocking = [
            (if limits.is_overridden(number) { Feature::Override } else { Feature::Limit }, excess > 0),
            (Feature::Cost, tokens > 0 && self.tokens_used(number) + tokens > limits.tokens),
            (Feature::Hold, (1..=limits.held_beside(number)).contains(&excess)),
            (Feature::SecondQueue, (1..=self.in_flight_beside(number, Some(1 - channel.queue))).contains(&excess)),
            (Feature::RateLimit, limits.rate.is_some_and(|rate| limits.begun(number, self.now_ms()) + weight > rate)),
        ];
        blocking
            .into_iter()
            .filter_map(|(feature, blocks)| blocks.then_some(feature))
            .chain(self.throttling(number))
            .collect()
    }

    /// Work has been asked to stop.
    pub(super) fn check_preemption(&mut self) -> Checked {
        let owners = self.ids(|item, channel| channel.number == 0 && item.state == ItemState::Waiting);
        let has_increment = self.limits.waiting.values().any(|channel| *channel == 0);
        ensure!(has_increment || !owners.is_empty(), "preemption: the share has nothing to run");
        // With several candidates, the model cannot tell for which one.
        self.mark(Feature::Share, owners.first().copied().filter(|_| owners.len() == 1 && !has_increment));
        Ok(())
    }

    pub(super) fn check_limits(&mut self, since_ms: u64) -> Checked {
        let (now_ms, admitted) = (self.now_ms(), std::mem::take(&mut self.limits.admitted));
        self.check_flow(&admitted, since_ms)?;
        self.limits.holds.retain(|(.., expires_ms)| *expires_ms > now_ms);
        for Start { channel, tokens, .. } in admitted {
            let (used, limit) = (self.tokens_used(channel), self.limits.tokens);
            ensure!(tokens == 0 || used <= limit, "limits: {used} of {limit} tokens are used in channel {channel}");
            let (used, limit) = (self.used_beside(channel), self.limits.concurrency_of(channel));
            ensure!(used <= limit, "limits: {used} of {limit} are used in channel {channel}");
            let (begun, rate) = (self.limits.begun(channel, now_ms), self.limits.rate.unwrap_or(u64::MAX));
            ensure!(begun <= rate, "limits: {begun} of {rate} have started in channel {channel}");
        }
        let query = Query { limit: 100, ..Query::default() };
        let buckets = self.read(QueryBuckets { query, of_rules: Filter::all() }).expect("a page").items;
        let counted = |rule: &str, override_: Option<&str>| -> u64 {
            let is_wanted = |of: &&BucketView| *of.rule_name == *rule && of.override_name.as_deref() == override_;
            buckets.iter().filter(is_wanted).map(|bucket| bucket.used).sum()
        };
        let expected = [
            ("capacity", "memory", None, self.tokens_in_flight()),
            ("quota", "tokens", None, (0..CHANNELS).map(|channel| self.limits.tokens_begun(channel, now_ms)).sum()),
            ("capacity", "pool", None, self.used_beside(0)),
            ("capacity", "pool", Some("own"), self.limits.override_.map_or(0, |_| self.used_beside(CHANNELS - 1))),
            ("quota", "quota", None, self.limits.quota_starts.iter().map(|start| start.amount).sum()),
            ("quota", "rate", None, (0..CHANNELS).map(|channel| self.limits.begun(channel, now_ms)).sum()),
        ];
        for (promise, rule, override_, used) in expected {
            let counted = counted(rule, override_);
            ensure!(counted == used, "{promise}: {rule} {override_:?} counts {counted} instead of {used}");
        }
        Ok(())
    }
}
