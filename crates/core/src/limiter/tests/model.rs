//! Random commands, compared with the naive Limiter. All invariants are checked after each command. A second Limiter is
//! sometimes restored from a snapshot, and must always do the same.

mod checks;
mod claims;
mod lines;
mod shares;

use std::collections::{BTreeMap, BTreeSet};

use willow_query::Filter;

use super::{
    naive::{Naive, NaiveRule},
    random::Random,
    *,
};

/// An increment that waits.
#[derive(Clone, Debug)]
struct Waiting {
    key_values: KeyValues,
    amount: u64,
    hold: Option<u64>,
}

/// The queue's side: its claims, and which bucket blocks which channels.
#[derive(Clone, Debug, Default)]
struct Channels {
    claimed: Vec<(KeyValues, u64)>,
    /// Claims that wait in the wait queue.
    waiting: BTreeMap<WaiterId, (KeyValues, u64)>,
    blocked: BTreeMap<(BucketId, u64), Vec<KeyValues>>,
}

struct Run {
    random: Random,
    world: World,
    twin: World,
    naive: Naive,
    waiting: BTreeMap<WaiterId, Waiting>,
    channels: Channels,
}

#[test]
fn random_commands_agree_with_the_naive_model() {
    // For more seeds: WILLOW_SEEDS=400 cargo test.
    let seeds = option_env!("WILLOW_SEEDS").and_then(|text| text.parse().ok()).unwrap_or(12);
    for seed in 0..seeds {
        let mut run = Run {
            random: Random(seed),
            world: World::at(1_000),
            twin: World::at(1_000),
            naive: Naive { now_ms: 1_000, ..Naive::default() },
            waiting: BTreeMap::new(),
            channels: Channels::default(),
        };
        for step in 0..250 {
            let context = format!("seed {seed} step {step}");
            run.step(&context);
            run.settle(&context);
            run.check(&context);
            // This takes long.
            if step % 10 == 0 {
                run.check_list(&context);
            }
        }
    }
}

impl Run {
    /// Runs a command on both Limiters, and checks that their answers are equal.
    fn both(&mut self, command: &Command, context: &str) -> Reply {
        let reply = self.world.run(command.clone());
        assert_eq!(self.twin.run(command.clone()), reply, "{context}: the restored one differs");
        reply
    }

    fn step(&mut self, context: &str) {
        match self.random.below(37) {
            0 | 1 => self.create_rule(context),
            2 => self.update_rule(context),
            3 => self.delete_rule(context),
            4 | 5 => self.create_override(context),
            6 => self.update_override(context),
            7 => self.delete_override(context),
            8..=13 => self.increment(context),
            14 | 15 => self.decrement(context),
            16 => self.set(context),
            17 => self.release_or_renew(context),
            18 => self.advance(),
            19 | 20 => self.cancel(),
            21 | 22 => self.claim(context),
            23 => self.unclaim(),
            24 => self.wait_to_claim(),
            25 => self.cancel_claim(),
            26..=28 => self.advance(),
            29 | 30 => self.create_share(context),
            31 => self.change_share(context),
            32..=35 => self.check_request(context),
            _ => self.restore_twin(),
        }
    }

    fn create_rule(&mut self, context: &str) {
        let key_values = self.random.pattern();
        let (limit, mode) = (self.random.rule_limit(), self.random.mode());
        let name = format!("r{}", self.random.below(6));
        let counts_the_same = |rule: &NaiveRule| {
            rule.key_values == key_values
                && rule.limit.has_window_of(limit)
                && (rule.mode == mode || mode == RuleMode::Enforce)
        };
        let taken = self.naive.rules.iter().any(|rule| rule.name == name || counts_the_same(rule));
        let command = CreateRule {
            name: name.as_str().into(),
            key_values: key_values.clone(),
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
        let reply = self.both(&Command::CreateRule(command), context);
        assert_eq!(reply.is_err(), taken, "{context}: {reply:?}");
        if !taken {
            self.naive.rules.push(NaiveRule::new(name, key_values, limit, mode));
        }
    }

    fn pick_rule(&mut self) -> Option<usize> {
        let len = self.naive.rules.len() as u64;
        (len > 0).then(|| self.random.below(len) as usize)
    }

    fn update_rule(&mut self, context: &str) {
        let Some(at) = self.pick_rule() else { return };
        let mode = self.random.mode();
        let limit = match self.random.rule_limit() {
            Limit::Window { limit, .. } if self.random.below(4) == 0 => Limit::new(limit, Some(0)),
            limit => limit,
        };
        let rule = &self.naive.rules[at];
        let (name, key_values, updated) = (rule.name.clone(), rule.key_values.clone(), rule.limit.updated_to(limit));
        let counts_the_same = |other: &NaiveRule| {
            other.name != name
                && other.key_values == key_values
                && other.limit.has_window_of(updated)
                && other.mode == mode
        };
        let taken = self.naive.rules.iter().any(counts_the_same) || !rule.can_guarantee(updated, "", 0);
        let rule = by_name(&name);
        let command = UpdateRule {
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
        let reply = self.both(&Command::UpdateRule(command), context);
        assert_eq!(reply.is_err(), taken, "{context}: {reply:?}");
        if !taken {
            self.naive.update_rule(at, limit, mode);
        }
    }

    fn delete_rule(&mut self, context: &str) {
        let Some(at) = self.pick_rule() else { return };
        let rule = by_name(&self.naive.rules.remove(at).name);
        self.both(&Command::DeleteRule(DeleteRule { rule, if_match: None, successor: None }), context).unwrap();
    }

    fn create_override(&mut self, context: &str) {
        let Some(at) = self.pick_rule() else { return };
        let rule = self.naive.rules[at].clone();
        let key_values = self.random.narrower(&rule.key_values);
        let (limit, name) = (self.random.limit(), format!("o{}", self.random.below(5)));
        let others = rule.overrides.iter().map(|(name, pattern, _)| (name, pattern));
        let mut others = others.chain(rule.shares.iter().map(|(name, pattern, _)| (name, pattern)));
        let taken = others.any(|(other, pattern)| *other == name || *pattern == key_values);
        let command = CreateOverride {
            rule: by_name(&rule.name),
            name: name.as_str().into(),
            key_values: key_values.clone(),
            limit,
            guarantee: None,
            anchor: None,
        };
        let reply = self.both(&Command::CreateOverride(command), context);
        assert_eq!(reply.is_err(), taken, "{context}: {reply:?}");
        if let Ok(Answer::Limit(Outcome::Override(view))) = reply {
            let overlaps = |other: &KeyValues| {
                key_values.iter().all(|(key, value)| {
                    let any = willow_model::ValueRef::Any;
                    other.get(key).is_none_or(|of| of == value || of == any || value == any)
                })
            };
            let expected: BTreeSet<&str> =
                rule.overrides.iter().filter(|(_, of, _)| overlaps(of)).map(|(name, ..)| name.as_str()).collect();
            let found: BTreeSet<&str> = view.overlaps.iter().map(|name| &**name).collect();
            assert_eq!(found, expected, "{context}");
            self.naive.rules[at].overrides.push((name, key_values, limit));
        }
    }

    fn pick_override(&mut self) -> Option<(usize, usize)> {
        let at = self.pick_rule()?;
        let len = self.naive.rules[at].overrides.len() as u64;
        (len > 0).then(|| (at, self.random.below(len) as usize))
    }

    fn update_override(&mut self, context: &str) {
        let Some((at, child)) = self.pick_override() else { return };
        let limit = self.random.limit();
        let rule = &mut self.naive.rules[at];
        rule.overrides[child].2 = limit;
        let (rule, override_) = (by_name(&rule.name), by_name(&rule.overrides[child].0));
        let command = UpdateOverride {
            rule,
            override_,
            name: None,
            key_values: None,
            limit,
            if_match: None,
            guarantee: None,
            anchor: None,
        };
        self.both(&Command::UpdateOverride(command), context).unwrap();
    }

    fn delete_override(&mut self, context: &str) {
        let Some((at, child)) = self.pick_override() else { return };
        let rule = &mut self.naive.rules[at];
        let (name, ..) = rule.overrides.remove(child);
        let command = DeleteOverride { rule: by_name(&rule.name), override_: by_name(&name), if_match: None };
        self.both(&Command::DeleteOverride(command), context).unwrap();
    }

    fn increment(&mut self, context: &str) {
        let key_values = self.random.counter();
        let amount = 1 + self.random.below(3);
        let hold = (self.random.below(2) == 0).then(|| 100 + self.random.below(400));
        let wait_ms = if self.random.below(2) == 0 { 0 } else { 1 + self.random.below(3_000) };
        let standing = self.naive.standing(&key_values);
        let explained = self.world.explain(&key_values, amount, &[]).unwrap();
        let command = Increment {
            key_values: key_values.clone(),
            amount,
            hold_ttl_ms: hold,
            wait_ms,
            owner: None,
            within: Box::default(),
            costs: Costs::NONE,
        };
        match self.both(&Command::Increment(command), context) {
            Ok(Answer::Limit(Outcome::Incremented(done))) => {
                assert!(explained.allowed, "{context}: explain said no: {:?}", explained.denied_by);
                let over = |mode| standing.iter().filter(move |of| of.mode == mode && !of.fits(amount)).count();
                assert_eq!(over(RuleMode::Enforce), 0, "{context}: admitted past a limit");
                assert_eq!(done.shadow_denied_by.len(), over(RuleMode::Shadow), "{context}");
                self.check_shares(&key_values, amount, context);
                self.granted(&Waiting { key_values, amount, hold }, &done);
            }
            Ok(Answer::Waiting(waiter)) => {
                assert!(!explained.allowed && wait_ms > 0, "{context}");
                self.waiting.insert(waiter, Waiting { key_values, amount, hold });
            }
            Err(Refusal::Limit(Error::LimitReached { denied_by, .. })) => {
                assert_eq!(denied_by, explained.denied_by, "{context}");
                let listed = |rule: &str, override_: Option<&str>| {
                    denied_by.iter().any(|of| &*of.rule_name == rule && of.override_name.as_deref() == override_)
                };
                for of in standing.iter().filter(|of| of.mode == RuleMode::Enforce && !of.fits(amount)) {
                    assert!(listed(&of.rule, of.override_.as_deref()), "{context}: {of:?} is not named");
                }
                for blocking in &denied_by {
                    let named = (&*blocking.rule_name, blocking.override_name.as_deref());
                    let of = standing.iter().find(|of| (&*of.rule, of.override_.as_deref()) == named).unwrap();
                    assert_eq!(Some(&of.bucket), blocking.bucket.as_ref(), "{context}");
                    assert_eq!(u128::from(blocking.used), of.used, "{context}");
                    assert!(!of.fits(amount) || blocking.waiting > 0, "{context}: {blocking:?} does not block");
                }
            }
            other => panic!("{context}: {other:?}"),
        }
    }

    fn granted(&mut self, what: &Waiting, done: &Incremented) {
        let Waiting { key_values, amount, hold } = what;
        self.naive.begin(key_values, *amount);
        if let Some(ttl_ms) = hold {
            let id = done.hold.as_ref().unwrap().id;
            self.naive.holds.insert(id, (key_values.clone(), *amount, self.world.cx.now_ms + ttl_ms));
            self.naive.add(key_values, 0, *amount);
        } else {
            self.naive.add(key_values, *amount, 0);
        }
    }

    fn decrement(&mut self, context: &str) {
        let all: Vec<KeyValues> = self.naive.counters.keys().cloned().collect();
        let Some(key_values) = self.random.pick(&all).cloned() else { return };
        let amount = 1 + self.random.below(3);
        let (free, _) = self.naive.counters[&key_values];
        match self.both(
            &Command::Decrement(Decrement { key_values: key_values.clone(), amount, costs: Costs::NONE }),
            context,
        ) {
            Ok(_) => self.naive.take(&key_values, amount, 0),
            Err(Refusal::Limit(Error::Underflow { available })) => {
                assert!(available == free && free < amount, "{context}");
            }
            other => panic!("{context}: {other:?}"),
        }
    }

    fn set(&mut self, context: &str) {
        let (key_values, amount, only_begun) = (self.random.counter(), self.random.below(4), self.random.below(3) == 0);
        let command = SetCounter { key_values: key_values.clone(), amount, only_begun, unit: None };
        self.both(&Command::SetCounter(command), context).unwrap();
        if only_begun {
            self.naive.set_begun(&key_values, amount);
        } else {
            let (_, held) = self.naive.counters.get(&key_values).copied().unwrap_or_default();
            self.naive.counters.remove(&key_values);
            self.naive.add(&key_values, amount, held);
            self.naive.take(&key_values, 0, 0);
        }
    }

    fn release_or_renew(&mut self, context: &str) {
        let all: Vec<Id> = self.naive.holds.keys().copied().collect();
        let Some(hold) = self.random.pick(&all).copied() else { return };
        if self.random.below(2) == 0 {
            let ttl_ms = 100 + self.random.below(400);
            let command = HeartbeatHold { hold, ttl_ms: Some(ttl_ms) };
            self.both(&Command::HeartbeatHold(command), context).unwrap();
            self.naive.holds.get_mut(&hold).unwrap().2 = self.world.cx.now_ms + ttl_ms;
        } else {
            self.both(&Command::ReleaseHold(ReleaseHold { hold, used: Costs::NONE, feedback: None }), context).unwrap();
            let (key_values, amount, _) = self.naive.holds.remove(&hold).unwrap();
            self.naive.take(&key_values, 0, amount);
        }
    }

    fn advance(&mut self) {
        let now_ms = self.world.cx.now_ms + self.random.below(300);
        // Deadlines are handled one by one, so that the naive state can follow.
        while let Some(at_ms) = self.world.cx.timers.next_ms().filter(|at_ms| *at_ms <= now_ms) {
            self.world.advance(at_ms);
            self.twin.advance(at_ms);
            self.naive.now_ms = at_ms;
            let ended: Vec<Id> =
                self.naive.holds.iter().filter(|(_, (.., end))| *end <= at_ms).map(|(id, _)| *id).collect();
            for hold in ended {
                let (key_values, amount, _) = self.naive.holds.remove(&hold).unwrap();
                self.naive.take(&key_values, 0, amount);
            }
            self.resolve("advance");
        }
        self.world.advance(now_ms);
        self.twin.advance(now_ms);
        self.naive.now_ms = now_ms;
    }

    fn cancel(&mut self) {
        let all: Vec<WaiterId> = self.waiting.keys().copied().collect();
        let Some(waiter) = self.random.pick(&all).copied() else { return };
        self.world.limiter.cancel_wait(waiter, &Refusal::WaitCancelled, &mut self.world.cx);
        self.twin.limiter.cancel_wait(waiter, &Refusal::WaitCancelled, &mut self.twin.cx);
    }

    /// Restores the second Limiter from a snapshot of the first. Blocked channels are watched again.
    fn restore_twin(&mut self) {
        self.twin = self.world.restored();
        for (bucket, weight) in self.channels.blocked.keys() {
            self.twin.limiter.watch(*bucket, *weight);
        }
        assert_eq!(self.twin.take_buckets_with_capacity(), vec![], "nothing gains capacity by a restore");
    }

    /// Records the waits that have ended.
    fn resolve(&mut self, context: &str) {
        let resolved = std::mem::take(&mut self.world.cx.resolved);
        assert_eq!(std::mem::take(&mut self.twin.cx.resolved), resolved, "{context}");
        for (waiter, reply) in resolved {
            let what = self.waiting.remove(&waiter).unwrap();
            match reply {
                Ok(Answer::Limit(Outcome::Incremented(done))) => {
                    self.granted(&what, &done);
                    for of in self.naive.standing(&what.key_values) {
                        assert!(of.mode == RuleMode::Shadow || of.fits(0), "{context}: granted past {of:?}");
                    }
                }
                Err(Refusal::WaitCancelled) => {}
                Err(Refusal::Limit(Error::LimitReached { denied_by, .. })) => {
                    assert!(!denied_by.is_empty(), "{context}")
                }
                other => panic!("{context}: {other:?}"),
            }
        }
    }

    /// Does what the queue does: tries the channels of buckets with capacity, until the bucket is full again.
    fn settle(&mut self, context: &str) {
        self.resolve(context);
        loop {
            let opened = self.world.take_buckets_with_capacity();
            assert_eq!(self.twin.take_buckets_with_capacity(), opened, "{context}");
            if !self.answer_ready_claims(context) && opened.is_empty() {
                return;
            }
            for (bucket, weight) in opened {
                let channels = self.channels.blocked.remove(&(bucket, weight)).unwrap_or_default();
                self.world.limiter.unwatch(bucket, weight);
                self.twin.limiter.unwatch(bucket, weight);
                let mut channels = channels.into_iter();
                for key_values in channels.by_ref() {
                    if self.claim_of(key_values, weight, context) == Err(bucket) {
                        break;
                    }
                }
                // Other channels that the same bucket blocks are not tried.
                self.channels.blocked.entry((bucket, weight)).or_default().extend(channels);
            }
            self.channels.blocked.retain(|_, channels| !channels.is_empty());
        }
    }

    fn check(&mut self, context: &str) {
        assert_eq!(self.world.rows(), self.twin.rows(), "{context}: rows differ after a restore");
        assert_eq!(self.world.limiter.window_bytes(), self.twin.limiter.window_bytes(), "{context}");
        self.check_counters(context);
        self.check_buckets(context);
        self.check_lines(context);
        for ((bucket, weight), channels) in &self.channels.blocked {
            for key_values in channels {
                let blocks =
                    self.world.limiter.explain_claim(key_values, &Demand::from(*weight), None, self.naive.now_ms);
                assert!(!blocks.is_empty(), "{context}: a channel that could run was left blocked");
            }
            assert!(
                !self.world.limiter.has_capacity(*bucket, *weight, self.naive.now_ms),
                "{context}: a channel was not woken"
            );
            assert!(self.world.limiter.known_buckets.contains_key(bucket), "{context}: blocked under nothing");
        }
        assert_eq!(self.world.cx.callers.len(), self.waiting.len(), "{context}");
    }

    fn check_counters(&self, context: &str) {
        let limiter = &self.world.limiter;
        let found: BTreeMap<KeyValues, (u64, u64)> =
            limiter.counters.rows.iter().map(|(_, of)| (of.key_values.clone(), (of.free, of.held))).collect();
        assert_eq!(found, self.naive.counters, "{context}");
        let mut held = BTreeMap::<&KeyValues, u64>::new();
        let holds = self.naive.holds.values().map(|(key_values, amount, _)| (key_values, amount));
        let claims = self.channels.claimed.iter().map(|(key_values, weight)| (key_values, weight));
        for (key_values, amount) in holds.chain(claims) {
            *held.entry(key_values).or_default() += amount;
        }
        for (key_values, (_, of)) in &self.naive.counters {
            assert_eq!(held.get(key_values).copied().unwrap_or(0), *of, "{context}: held on {key_values}");
        }
        assert_eq!(limiter.counters.holds.len(), self.naive.holds.len(), "{context}");
    }

    fn check_buckets(&self, context: &str) {
        let limiter = &self.world.limiter;
        let mut found = BTreeMap::new();
        for (_, bucket) in limiter.buckets.iter() {
            let rule = limiter.rule_set.rule(limiter.rule_set.rule_of(bucket.limit));
            let override_ = match bucket.limit {
                state::rows::LimitRef::Rule(_) => None,
                state::rows::LimitRef::Override(slot) => Some(limiter.rule_set.override_(slot).name.to_string()),
            };
            let keys = limiter.rule_set.pattern(bucket.limit).key_values.iter().map(|(key, _)| key);
            let values =
                state::bucket::split_values(&bucket.values).map(|value| Value::try_from(value.unwrap()).unwrap());
            let pairs = KeyValues::collect(willow_model::Origin::Willow, keys.zip(values)).unwrap();
            if bucket.used > 0 {
                found.insert((rule.name.to_string(), override_, pairs), bucket.used);
            } else {
                assert!(bucket.line.is_some(), "{context}: an empty bucket that nobody needs");
            }
        }
        assert_eq!(found, self.naive.buckets(), "{context}");
    }

    /// The list has every bucket that is used, and says the same of it as `explain`.
    fn check_list(&mut self, context: &str) {
        let mut space = crate::Space::default();
        space.cx.now_ms = self.world.cx.now_ms;
        std::mem::swap(&mut space.limiter, &mut self.world.limiter);
        let read = QueryBuckets { query: "limit 1000".parse().unwrap(), of_rules: Filter::all() };
        let listed = space.read(&read).unwrap().items;
        std::mem::swap(&mut space.limiter, &mut self.world.limiter);
        let fullness: Vec<_> = listed.iter().map(|bucket| bucket.fullness).collect();
        assert!(fullness.is_sorted_by(|a, b| a >= b), "{context}: {fullness:?}");
        let mut all = BTreeMap::new();
        for bucket in listed {
            let explained = self.world.explain(&bucket.key_values, 1, &[]).unwrap();
            let rule = explained.rules.into_iter().find(|rule| rule.rule == Some(bucket.rule)).unwrap();
            let Verdict::Matched(limits) = rule.verdict else { panic!("{context}: {bucket:?} does not apply") };
            let limit = limits.iter().find(|limit| limit.override_ == bucket.override_);
            let limit = limit.unwrap_or_else(|| panic!("{context}: {bucket:?} is not explained"));
            assert_eq!((limit.used, limit.limit), (bucket.used, bucket.limit), "{context}: {bucket:?}");
            let key = (bucket.rule_name, bucket.override_name, bucket.key_values);
            assert!(all.insert(key, bucket.used).is_none(), "{context}: a bucket is listed twice");
        }
        for key_values in self.naive.counters.keys().chain(&self.naive.begun) {
            for of in self.naive.standing(key_values).into_iter().filter(|of| of.used > 0) {
                let key = (of.rule.as_str().into(), of.override_.as_deref().map(Into::into), of.bucket);
                assert_eq!(all.get(&key).copied().map(u128::from), Some(of.used), "{context}: {key:?}");
            }
        }
    }
}
