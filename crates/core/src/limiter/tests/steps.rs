//! Random commands with very small budgets, so that nearly everything happens in steps. At all times, a restored
//! Limiter must be equal, and no bucket may count too little. At the end, everything must be as if it had been done at
//! once.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    naive::{Naive, NaiveRule},
    random::Random,
    *,
};
use crate::{context::jobs::Job, limiter::admission::fairness::NEWCOMER};

struct Run {
    random: Random,
    world: World,
    twin: World,
    naive: Naive,
    /// Waiting increments: counter and amount.
    waiting: BTreeMap<WaiterId, (KeyValues, u64)>,
    /// Changes of rules that are not answered yet.
    changes: BTreeSet<WaiterId>,
    blocked: BTreeMap<(BucketId, u64), Vec<KeyValues>>,
    context: String,
}

#[test]
fn work_in_steps_gives_the_same_result_as_at_once() {
    // For more seeds: WILLOW_SEEDS=400 cargo test.
    let seeds = option_env!("WILLOW_SEEDS").and_then(|text| text.parse().ok()).unwrap_or(12);
    for seed in 0..seeds {
        let mut run = Run {
            random: Random(seed),
            world: World::at(1_000),
            twin: World::at(1_000),
            naive: Naive::default(),
            waiting: BTreeMap::new(),
            changes: BTreeSet::new(),
            blocked: BTreeMap::new(),
            context: String::new(),
        };
        for step in 0..300 {
            run.context = format!("seed {seed} step {step}");
            if run.random.below(3) == 0 {
                run.do_job();
            } else {
                run.step();
                run.settle();
            }
            run.check();
        }
        run.context = format!("seed {seed} end");
        let mut steps = 0;
        while !run.world.cx.jobs.is_empty() {
            run.do_job();
            steps += 1;
            assert!(steps < 10_000, "{}: jobs do not end: {:?}", run.context, run.world.cx.jobs);
        }
        run.check_end();
    }
}

impl Run {
    /// Runs a command on both Limiters with the same budget, and checks that their answers are equal.
    fn both<T: PartialEq + std::fmt::Debug>(&mut self, rows: usize, act: impl Fn(&mut World) -> T) -> T {
        self.world.cx.work.allow(rows);
        self.twin.cx.work.allow(rows);
        let answer = act(&mut self.world);
        assert_eq!(act(&mut self.twin), answer, "{}: the restored one differs", self.context);
        assert_eq!(self.twin.cx.work.left(), self.world.cx.work.left(), "{}: work differs", self.context);
        answer
    }

    fn run(&mut self, command: Command) -> Reply {
        let rows = self.random.below(60) as usize;
        self.both(rows, |world| {
            world.cx.entropy += 1;
            world.limiter.apply(command.clone(), &|| Box::new(|_, _| None), &mut world.cx)
        })
    }

    fn do_job(&mut self) {
        let rows = 1 + self.random.below(60) as usize;
        self.both(rows, |world| {
            let job = world.cx.jobs.next();
            match job {
                Some(Job::LimitLine(row)) => world.limiter.continue_line(row.row(), true, &mut world.cx),
                Some(Job::Rule(slot)) => world.limiter.continue_rule(slot.row(), &mut world.cx),
                Some(Job::Override(slot)) => world.limiter.continue_override(slot.row(), &mut world.cx),
                Some(Job::WindowSweep) => world.limiter.continue_window_sweep(&mut world.cx),
                Some(Job::GoneBucket(row)) => world.limiter.report_gone_bucket(row.row()),
                Some(job) => panic!("not a job of the Limiter: {job:?}"),
                None => {}
            }
            job
        });
        self.settle();
    }

    fn step(&mut self) {
        match self.random.below(24) {
            0 | 1 => self.create_rule(),
            2 => self.update_rule(),
            3 => self.delete_rule(),
            4 | 5 => self.create_override(),
            6 => self.delete_override(),
            7..=11 => self.increment(),
            12..=14 => self.decrement(),
            15 => self.cancel(),
            16 | 17 => {
                let key_values = self.random.counter();
                let weight = 1 + self.random.below(3);
                self.claim(key_values, weight);
            }
            20 | 21 => self.create_share(),
            18 | 19 => {
                let now_ms = self.world.cx.now_ms + self.random.below(200);
                let rows = self.random.below(60) as usize;
                self.both(rows, |world| world.advance(now_ms));
            }
            _ => {
                self.twin = self.world.restored();
                for (bucket, weight) in self.blocked.keys() {
                    self.twin.limiter.watch(*bucket, *weight);
                }
                self.twin.limiter.finish_rebuild();
            }
        }
    }

    fn changed(&mut self, reply: &Reply) -> bool {
        if let Ok(Answer::Waiting(caller)) = reply {
            self.changes.insert(*caller);
        }
        reply.is_ok()
    }

    fn create_rule(&mut self) {
        let (key_values, limit, mode) = (self.random.pattern(), self.random.rule_limit(), self.random.mode());
        let name = format!("r{}", self.random.below(6));
        let create = CreateRule {
            name: name.as_str().into(),
            key_values: key_values.clone(),
            limit,
            mode,
            beside: false,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        };
        let reply = self.run(Command::CreateRule(create));
        if self.changed(&reply) {
            self.naive.rules.push(NaiveRule::new(name, key_values, limit, mode));
        }
    }

    fn pick_rule(&mut self) -> Option<usize> {
        let len = self.naive.rules.len() as u64;
        (len > 0).then(|| self.random.below(len) as usize)
    }

    fn update_rule(&mut self) {
        let Some(at) = self.pick_rule() else { return };
        let (limit, mode) = (self.random.rule_limit(), self.random.mode());
        let rule = &self.naive.rules[at];
        // Renaming causes work, even if the name stays the same.
        let name = (limit == Limit::Unlimited).then(|| rule.name.as_str().into());
        let rule = by_name(&rule.name.clone());
        let command = UpdateRule {
            rule,
            name,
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
        // Another rule may count in the same way, or its shares may guarantee more.
        if self.run(Command::UpdateRule(command)).is_ok() {
            let rule = &mut self.naive.rules[at];
            (rule.limit, rule.mode) = (limit, mode);
        }
    }

    fn delete_rule(&mut self) {
        let Some(at) = self.pick_rule() else { return };
        let rule = by_name(&self.naive.rules.remove(at).name);
        let reply = self.run(Command::DeleteRule(DeleteRule { rule, if_match: None, successor: None }));
        assert!(self.changed(&reply), "{}: {reply:?}", self.context);
    }

    fn create_override(&mut self) {
        let Some(at) = self.pick_rule() else { return };
        let rule = self.naive.rules[at].clone();
        let key_values = self.random.narrower(&rule.key_values);
        let (limit, name) = (self.random.limit(), format!("o{}", self.random.below(5)));
        let create = CreateOverride {
            rule: by_name(&rule.name),
            name: name.as_str().into(),
            key_values: key_values.clone(),
            limit,
            guarantee: None,
            anchor: None,
        };
        let reply = self.run(Command::CreateOverride(create));
        if self.changed(&reply) {
            self.naive.rules[at].overrides.push((name, key_values, limit));
        }
    }

    fn create_share(&mut self) {
        let Some(at) = self.pick_rule() else { return };
        let rule = self.naive.rules[at].clone();
        let key = if rule.key_values.get("b").is_none() { "b" } else { "a" };
        let Ok(own) = KeyValues::pattern([(key, self.random.value())]) else { return };
        let (guarantee, name) = (self.random.below(4), format!("o{}", self.random.below(5)));
        let create = CreateOverride {
            rule: by_name(&rule.name),
            name: name.as_str().into(),
            key_values: own.clone(),
            limit: Limit::Unlimited,
            guarantee: Some(guarantee),
            anchor: None,
        };
        let reply = self.run(Command::CreateOverride(create));
        if self.changed(&reply) {
            let all = rule.key_values.iter().chain(own.iter()).map(|(key, value)| (key.to_owned(), value.to_value()));
            self.naive.rules[at].shares.push((name, KeyValues::pattern(all).unwrap(), guarantee));
        }
    }

    fn delete_override(&mut self) {
        let Some(at) = self.pick_rule() else { return };
        let rule = &mut self.naive.rules[at];
        let (share, override_) = (rule.shares.pop(), rule.overrides.last().cloned());
        let name = match (share, override_) {
            (Some((name, ..)), _) => name,
            (None, Some((name, ..))) => {
                rule.overrides.pop();
                name
            }
            (None, None) => return,
        };
        let delete = DeleteOverride { rule: by_name(&rule.name), override_: by_name(&name), if_match: None };
        let reply = self.run(Command::DeleteOverride(delete));
        assert!(self.changed(&reply), "{}: {reply:?}", self.context);
    }

    fn increment(&mut self) {
        let waiting: Vec<_> = self.waiting.values().cloned().collect();
        let equal = self.random.pick(&waiting).cloned().filter(|_| self.random.below(2) == 0);
        let (key_values, amount) = equal.unwrap_or_else(|| (self.random.counter(), 1 + self.random.below(3)));
        let wait_ms = self.random.below(2) * 60_000;
        let increment = Increment {
            key_values: key_values.clone(),
            amount,
            hold_ttl_ms: None,
            wait_ms,
            owner: None,
            within: Box::default(),
            costs: Default::default(),
        };
        match self.run(Command::Increment(increment)) {
            Ok(Answer::Limit(Outcome::Incremented(_))) => self.granted(NEWCOMER, &(key_values, amount)),
            Ok(Answer::Waiting(waiter)) => {
                self.waiting.insert(waiter, (key_values, amount));
            }
            Err(Refusal::Limit(Error::LimitReached { .. })) => {}
            other => panic!("{}: {other:?}", self.context),
        }
    }

    /// Under any limit, equal requests are served in FIFO order.
    fn granted(&mut self, age: WaiterId, request: &(KeyValues, u64)) {
        let limiter = &self.world.limiter;
        let target = limiter.target_for(&request.0, &request.1.into(), self.world.cx.now_ms);
        let passed = self.waiting.range(..age).find(|(_, older)| *older == request);
        let is_limited = limiter.enforced(&target).next().is_some();
        assert!(passed.is_none() || !is_limited, "{}: {age:?} has passed {passed:?}", self.context);
        self.naive.add(&request.0, request.1, 0);
    }

    fn decrement(&mut self) {
        let free: Vec<KeyValues> =
            self.naive.counters.iter().filter(|(_, (free, _))| *free > 0).map(|(key, _)| key.clone()).collect();
        let Some(key_values) = self.random.pick(&free).cloned() else { return };
        self.run(Command::Decrement(Decrement {
            key_values: key_values.clone(),
            amount: 1,
            costs: Default::default(),
        }))
        .unwrap();
        self.naive.take(&key_values, 1, 0);
    }

    fn cancel(&mut self) {
        let all: Vec<WaiterId> = self.waiting.keys().chain(&self.changes).copied().collect();
        let Some(waiter) = self.random.pick(&all).copied() else { return };
        self.both(20, |world| world.limiter.cancel_wait(waiter, &Refusal::WaitCancelled, &mut world.cx));
    }

    fn claim(&mut self, key_values: KeyValues, weight: u64) {
        match self.both(50, |world| world.limiter.claim(&key_values, &Demand::from(weight), None, &mut world.cx)) {
            Ok(_) => self.naive.add(&key_values, 0, weight),
            Err(Denied { bucket, .. }) => {
                self.both(0, |world| world.limiter.watch(bucket, weight));
                self.blocked.entry((bucket, weight)).or_default().push(key_values);
            }
        }
    }

    /// Does what the queue does: tries again when buckets have capacity.
    fn settle(&mut self) {
        loop {
            for (waiter, reply) in self.both(0, |world| std::mem::take(&mut world.cx.resolved)) {
                if let Some(request) = self.waiting.remove(&waiter) {
                    if reply.is_ok() {
                        self.granted(waiter, &request);
                    }
                } else {
                    assert!(self.changes.remove(&waiter), "{}: {waiter:?} was answered twice", self.context);
                }
            }
            let opened = self.both(40, |world| world.limiter.take_buckets_with_capacity(&mut world.cx));
            if opened.is_empty() {
                return;
            }
            for (bucket, weight) in opened {
                let channels = self.blocked.remove(&(bucket, weight)).unwrap_or_default();
                self.both(0, |world| world.limiter.unwatch(bucket, weight));
                channels.into_iter().for_each(|key_values| self.claim(key_values, weight));
            }
        }
    }

    fn check(&mut self) {
        let context = &self.context;
        assert_eq!(self.world.rows(), self.twin.rows(), "{context}: rows differ after a restore");
        assert_eq!(buckets(&self.world), buckets(&self.twin), "{context}: buckets differ after a restore");
        let jobs = |world: &World| format!("{:?}", world.cx.jobs);
        assert_eq!(jobs(&self.world), jobs(&self.twin), "{context}: jobs differ after a restore");
        assert_eq!(self.world.cx.callers.len(), self.waiting.len() + self.changes.len(), "{context}");
        // What is asked for a counter counts it.
        let limiter = &self.world.limiter;
        let mut least = BTreeMap::<_, u128>::new();
        for (_, counter) in limiter.counters.rows.iter() {
            for applied in limiter
                .target(&counter.key_values, self.world.cx.now_ms)
                .limits
                .iter()
                .filter(|applied| applied.is_in_force)
            {
                *least.entry(applied.bucket.unwrap()).or_default() += u128::from(counter.free + counter.held);
            }
            let falls_under = limiter.rule_set.limits_of(&counter.key_values, state::stage::CounterVersion::NEW);
            let in_force: Vec<_> =
                falls_under.into_iter().filter(|(_, is_in_force)| *is_in_force).map(|(of, _)| of).collect();
            let target = limiter.target(&counter.key_values, self.world.cx.now_ms);
            assert!(target.limits.iter().filter(|of| of.is_in_force).map(|of| of.limit).eq(in_force), "{context}");
        }
        for (bucket, least) in least {
            assert!(limiter.buckets.get(bucket).used >= least, "{context}: a bucket counts too little");
        }
    }

    fn check_end(&mut self) {
        let context = &self.context;
        assert_eq!(self.changes, BTreeSet::new(), "{context}: a change was not answered");
        let limiter = &self.world.limiter;
        let mut found = BTreeMap::new();
        for ((limit, values), used) in buckets(&self.world) {
            let rule = limiter.rule_set.rule(limiter.rule_set.rule_of(limit)).name.to_string();
            let override_ = match limit {
                state::rows::LimitRef::Rule(_) => None,
                state::rows::LimitRef::Override(slot) => Some(limiter.rule_set.override_(slot).name.to_string()),
            };
            let keys = limiter.rule_set.pattern(limit).key_values.iter().map(|(key, _)| key);
            let values = state::bucket::split_values(&values).map(|value| Value::try_from(value.unwrap()).unwrap());
            let pairs = KeyValues::collect(willow_model::Origin::Willow, keys.zip(values)).unwrap();
            found.insert((rule, override_, pairs), used);
        }
        assert_eq!(found, self.naive.buckets(), "{context}");
        for (_, row) in limiter.waiters.iter() {
            let blocked_by = limiter.where_to_wait(&limiter.target_of_waiter(row, self.world.cx.now_ms), row.id);
            assert!(blocked_by.is_some(), "{context}: {:?} waits for nothing", row.id);
        }
        for ((_, weight), channels) in &self.blocked {
            for key_values in channels {
                assert!(
                    !limiter.explain_claim(key_values, &Demand::from(*weight), None, self.world.cx.now_ms).is_empty(),
                    "{context}: {key_values} was not woken"
                );
            }
        }
    }
}

fn buckets(world: &World) -> BTreeMap<(state::rows::LimitRef, Box<[u8]>), u128> {
    let counting = world.limiter.buckets.iter().filter(|(_, bucket)| bucket.used > 0);
    counting.map(|(_, bucket)| ((bucket.limit, bucket.values.clone()), bucket.used)).collect()
}
