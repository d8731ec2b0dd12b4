//! Random work with all features of a queue and all commands of an operator. After each step, these promises hold:
//!
//! - **Dependencies.** An item starts only after all that it has named has succeeded, unless it or an operator has waived this.
//! - **Strict order.** No item in strict order starts while an older one of its channel is unfinished.
//! - **Limits.** No item starts that its limit has no capacity for.
//! - **Preemption.** Work is asked to stop only while the share has an item that waits.
//! - **Quota.** A rate limit counts exactly the deliveries whose work has started.
//! - **Prefetch.** No item is prefetched for its last attempt.
//! - **Crashes.** A worker never has two items whose leases have expired if one of them is on its last attempt.
//! - **Progress.** A worker that gets nothing has left no item that could run, and every item ends in the end.
//!
//! The model knows only what producers, workers and reads can see.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    prelude::*,
    test_runner::{RngSeed, TestError, TestRunner},
};
use willow_core::{
    Feature, LogVersion, Outcome, Reply,
    limiter::{CreateOverride, Limit, QueryBuckets, Selector},
    queue::{
        self, After, Cancel, CancelItem, Corrected, CreateQueue, Delivery, Dequeue, How, ItemChange, ItemState,
        ItemView, NewItem, Order, Other, Pause, PauseKind, Purge, PurgeDeadLetters, QueryDeadLetters, QueryItems,
        Redrive, Reschedule, RescheduleTo, Resume, Settle, Settled, Settlement, Settling, Taint, TaintChannels,
        TaintEffect, Timing,
    },
};
use willow_model::{Id, Key, KeyValues, visits};
use willow_query::{Filter, Query};

use crate::support::{
    Logged, check_replay_and_restore, kv, pattern,
    queue::{Bench, config, dequeue, item, of, q, with},
};

/// The first channel has a share.
const CHANNELS: usize = 3;
const LIMIT: u64 = 3;
const LEASE_MS: u64 = 1000;
const ATTEMPTS: u32 = 2;

#[derive(Clone, Debug)]
struct New {
    channel: usize,
    updatable: bool,
    in_order: bool,
    weight: u32,
    priority: i32,
    delay_ms: u64,
    expires: bool,
    /// Earlier items, counted back from the newest. They may have ended.
    after: Option<usize>,
    behind: Option<usize>,
    ignores_failures: bool,
    idempotency_key: Option<u8>,
}

#[derive(Clone, Debug)]
enum Op {
    Enqueue(New),
    Take { channel: Option<usize>, order: usize, waits: bool },
    Prefetch,
    Settle(usize, Settling),
    Front(usize),
    RunNow(usize),
    Change(usize, ItemChange),
    Redrive { channel: Option<usize>, ignores_failures: bool },
    Correct(usize),
    Cancel(usize),
    Purge { channel: usize, running: bool },
    Bury,
    Pause { channel: usize, on: bool },
    Limit(u64),
    Taint { channel: usize, on: bool },
    Backlog(u64),
    Isolate,
    Pass(u64),
}

fn new() -> impl Strategy<Value = New> {
    let flag = prop::bool::weighted;
    let options = (flag(0.2), flag(0.5), prop_oneof![4 => Just(1), 2 => 2u32..5], -1..2);
    let times = (prop_oneof![4 => Just(0), 1 => 1u64..400], flag(0.1));
    let after = (prop::option::weighted(0.35, 0usize..4), prop::option::weighted(0.15, 0..CHANNELS), flag(0.2));
    (0..CHANNELS, options, times, after, prop::option::weighted(0.1, 0u8..2)).prop_map(
        |(
            channel,
            (updatable, in_order, weight, priority),
            (delay_ms, expires),
            (after, behind, ignores_failures),
            idempotency_key,
        )| {
            New {
                channel,
                updatable,
                in_order,
                weight,
                priority,
                delay_ms,
                expires,
                after,
                behind,
                ignores_failures,
                idempotency_key,
            }
        },
    )
}

fn op() -> impl Strategy<Value = Op> {
    let ack = |again_in_ms| Settling::Ack { again_in_ms, output: None };
    let nack = |gives_up| Settling::Nack { delay_ms: Some(50), position: None, reason: None, gives_up, output: None };
    let how = prop_oneof![
        5 => Just(ack(None)), 1 => Just(ack(Some(5))), 2 => Just(nack(false)), 3 => Just(nack(true)),
        1 => Just(Settling::Release), 2 => Just(Settling::ReleaseUnstarted),
        2 => Just(Settling::Extend { lease_ms: None, progress: None }),
    ];
    let some_channel = || prop::option::weighted(0.3, 0..CHANNELS);
    let change = (prop::option::of(0u64..300), prop::option::of(-1..3));
    prop_oneof![
        12 => new().prop_map(Op::Enqueue),
        10 => (some_channel(), 0usize..6, any::<bool>()).prop_map(|(channel, order, waits)| Op::Take { channel, order, waits }),
        12 => (0usize..4, how).prop_map(|(at, how)| Op::Settle(at, how)),
        2 => Just(Op::Prefetch),
        2 => (0usize..9).prop_map(Op::Front),
        1 => (0usize..9).prop_map(Op::RunNow),
        1 => (0usize..9, change).prop_map(|(at, (delay_ms, priority))| Op::Change(at, ItemChange { delay_ms, due_ms: None, priority })),
        3 => (some_channel(), prop::bool::weighted(0.1)).prop_map(|(channel, ignores_failures)| Op::Redrive { channel, ignores_failures }),
        1 => (0usize..4).prop_map(Op::Correct),
        2 => (0usize..9).prop_map(Op::Cancel),
        1 => (0..CHANNELS, any::<bool>()).prop_map(|(channel, running)| Op::Purge { channel, running }),
        1 => Just(Op::Bury),
        1 => (0..CHANNELS, any::<bool>()).prop_map(|(channel, on)| Op::Pause { channel, on }),
        1 => (1..=LIMIT + 1).prop_map(Op::Limit),
        1 => (0..CHANNELS, any::<bool>()).prop_map(|(channel, on)| Op::Taint { channel, on }),
        1 => (1u64..9).prop_map(Op::Backlog),
        1 => Just(Op::Isolate),
        3 => (1u64..700).prop_map(Op::Pass),
        // The worker crashes.
        2 => Just(Op::Pass(LEASE_MS + 200)),
    ]
}

/// What the producer of an item has said.
struct Known {
    channel: KeyValues,
    updatable: bool,
    /// When it joined the strict order of its channel.
    strict_since: Option<u64>,
    /// The items that must succeed before it starts.
    needs: Vec<Id>,
    weight: u64,
}

/// A broken promise.
type Checked = Result<(), String>;

struct Run {
    bench: Bench,
    known: BTreeMap<Id, Known>,
    added: Vec<Id>,
    succeeded: BTreeSet<Id>,
    running: Vec<Delivery>,
    asked_to_stop: BTreeSet<queue::LeaseToken>,
    paused: BTreeSet<usize>,
    limit: u64,
    /// The weight of each delivery that has started, or may still start.
    started: BTreeMap<queue::LeaseToken, u64>,
    events: u64,
}

fn channel(number: usize) -> KeyValues {
    kv(&format!("pool=p c={number}"))
}

fn only(number: usize) -> Query {
    format!("c = {number}").parse().expect("a query")
}

fn ensure(holds: bool, broken: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(broken()) }
}

impl Run {
    fn new(version: LogVersion) -> Self {
        let mut bench = Bench { logged: Logged::with_version(version) };
        bench.logged.call(CreateQueue { name: "q".into(), key_values: None, config: config() });
        bench.rule("pool", "_willow_queue_name=q pool=p", LIMIT);
        bench.rule_with("quota", "pool=p", Limit::new(Some(1_000_000), Some(86_400_000)));
        bench.rule("backlog", "c=* _willow_queue_waiting=true", 100);
        let (rule, key_values) = (Selector::Name("pool".into()), pattern("c=0"));
        let share =
            CreateOverride { rule, name: "share".into(), key_values, limit: Limit::Unlimited, guarantee: Some(1) };
        bench.apply(share).expect("a new share");
        bench.logged.finish_jobs();
        bench.logged.take_resolved();
        Self {
            bench,
            known: BTreeMap::new(),
            added: vec![],
            succeeded: BTreeSet::new(),
            running: vec![],
            asked_to_stop: BTreeSet::new(),
            paused: BTreeSet::new(),
            limit: LIMIT,
            started: BTreeMap::new(),
            events: 0,
        }
    }

    fn items(&self) -> Vec<ItemView> {
        let query = Query { limit: 1000, ..Query::default() };
        self.bench.logged.look(&QueryItems { queue: q(), query, states: vec![], with_data: false }).items
    }

    fn dead_letters(&self) -> Vec<ItemView> {
        let query = Query { limit: 1000, ..Query::default() };
        self.bench.logged.look(&QueryDeadLetters { queue: q(), query, with_data: false }).items
    }

    fn pick(items: &[ItemView], at: usize) -> Option<Id> {
        items.get(at % items.len().max(1)).map(|item| item.id)
    }

    fn enqueue(&mut self, new: &New) {
        let mut needs: Vec<Id> =
            new.after.and_then(|back| self.added.iter().rev().nth(back)).into_iter().copied().collect();
        let mut others: Vec<Other> = needs.iter().copied().map(Other::Item).collect();
        if let Some(behind) = new.behind.map(channel) {
            let unfinished = self.items().into_iter().chain(self.dead_letters());
            needs.extend(unfinished.filter(|item| item.key_values == behind).map(|item| item.id));
            others.push(Other::Channel(behind));
        }
        let after = (!others.is_empty()).then_some(After { others, ignores_failures: new.ignores_failures });
        let item = with(item(&format!("pool=p c={}", new.channel), "x"), |options| {
            (options.updatable, options.in_order) = (Some(new.updatable), Some(new.in_order));
            (options.lease_ms, options.max_attempts) = (Some(LEASE_MS), Some(Some(ATTEMPTS)));
            (options.weight, options.priority) = (Some(new.weight), Some(new.priority));
        });
        let timing = Some(Timing { after, ..Timing::default() }.into());
        let item = NewItem { timing, delay_ms: new.delay_ms, expires_in_ms: new.expires.then_some(500), ..item };
        let item = NewItem { idempotency_key: new.idempotency_key.map(|key| key.to_string().into()), ..item };
        let added = self.bench.try_enqueue(vec![item]).pop().and_then(Result::ok);
        let Some(added) = added.filter(|added| added.how != How::Duplicate) else { return };
        needs.retain(|other| *other != added.item && !new.ignores_failures);
        let before = self.known.get(&added.item).filter(|_| added.how == How::Updated);
        let strict_since = new.in_order.then(|| before.and_then(|known| known.strict_since).unwrap_or(self.events));
        let updatable = new.updatable || before.is_some();
        self.known.insert(
            added.item,
            Known { channel: channel(new.channel), updatable, strict_since, needs, weight: new.weight.into() },
        );
        self.added.push(added.item);
    }

    /// An updatable item may be replaced by any other of its channel.
    fn is_met(&self, dependency: Id, by: Id) -> bool {
        let named = &self.known[&dependency];
        let itself = Some(&by).filter(|by| self.known[by].updatable);
        let may_replace = |other: &Id| self.known[other].channel == named.channel;
        self.succeeded.contains(&dependency)
            || (named.updatable && self.succeeded.iter().chain(itself).any(may_replace))
    }

    fn start(&mut self, reply: Reply) -> Checked {
        let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply else { return Ok(()) };
        for delivery in deliveries {
            let (id, items) = (delivery.item, self.items());
            let known = &self.known[&id];
            let unmet = known.needs.iter().find(|other| !self.is_met(**other, id));
            ensure(unmet.is_none(), || format!("dependencies: {id} has started before {unmet:?} has succeeded"))?;
            let is_older = |other: &&ItemView| {
                let other = &self.known[&other.id];
                other.channel == known.channel
                    && other.strict_since.is_some()
                    && other.strict_since < known.strict_since
            };
            // It may have been returned or redriven since, so only a delivery that still runs is compared.
            let is_running = |item: &ItemView| item.id == id && item.state == ItemState::InFlight;
            let older = items.iter().find(is_older).filter(|_| items.iter().any(is_running));
            ensure(older.is_none(), || format!("strict order: {id} has started before {older:?}"))?;
            let is_counted = |item: &&ItemView| matches!(item.state, ItemState::InFlight | ItemState::Cancelled);
            let used: u64 = items.iter().filter(is_counted).map(|item| u64::from(item.options.weight)).sum();
            ensure(used <= self.limit || !items.iter().any(is_running), || {
                format!("limits: {used} of {} are used", self.limit)
            })?;
            self.started.insert(delivery.token, known.weight);
            self.running.push(delivery);
        }
        Ok(())
    }

    fn settle(&mut self, at: usize, how: Settling) -> Checked {
        if self.running.is_empty() {
            return Ok(());
        }
        let delivery = self.running.remove(at % self.running.len());
        let is_ack = matches!(how, Settling::Ack { .. });
        let is_unstarted = how == Settling::ReleaseUnstarted;
        let settlements = vec![Settlement { delivered: of(&delivery), how }];
        let reply = self.bench.logged.call(Settle { queue: q(), settlements, next: None });
        match reply.results[0] {
            Ok(_) if is_unstarted => drop(self.started.remove(&delivery.token)),
            Ok(Settled::Extended { is_wanted_back, .. }) => {
                if is_wanted_back && self.asked_to_stop.insert(delivery.token) {
                    let waits = |item: &ItemView| item.key_values == channel(0) && item.state == ItemState::Waiting;
                    ensure(self.items().iter().any(waits), || "preemption: the share has nothing to run".to_owned())?;
                }
                self.running.push(delivery);
            }
            Ok(settled @ (Settled::Done | Settled::Again | Settled::Superseded)) if is_ack => {
                self.succeeded.insert(delivery.item);
                let known = self.known.get_mut(&delivery.item).expect("it was added");
                known.strict_since = known.strict_since.filter(|_| settled == Settled::Again).map(|_| self.events);
            }
            _ => {}
        }
        Ok(())
    }

    fn reschedule(&mut self, at: usize, to: RescheduleTo, change: Option<ItemChange>) -> Option<Id> {
        let item = Some(Self::pick(&self.items(), at)?);
        drop(self.bench.apply(Reschedule { queue: q(), item, query: None, to, change }));
        item
    }

    fn waive(&mut self, item: Id) {
        self.known.get_mut(&item).expect("it was added").needs.clear();
    }

    fn prefetch(&mut self) -> Checked {
        let consumer = Some("worker".into());
        let (before, request) = (self.running.len(), Dequeue { is_prefetch: true, consumer, ..dequeue("", 1, 0) });
        let reply = self.bench.apply(request);
        self.start(reply)?;
        let last = self.running[before..].iter().find(|delivery| delivery.attempt >= ATTEMPTS);
        ensure(last.is_none(), || format!("prefetch: this is a last attempt: {last:?}"))
    }

    fn act(&mut self, op: &Op) -> Checked {
        match op.clone() {
            Op::Enqueue(new) => self.enqueue(&new),
            Op::Take { channel, order, waits } => {
                let (fair, round_robin) =
                    (Order::fair(Key::new("c").expect("a key"), vec![]), Order::RoundRobin { cursor: "c".into() });
                let order = [Order::Priority, Order::Oldest, Order::Random, Order::LongestIdle, fair, round_robin]
                    [order]
                    .clone();
                let query = channel.map(only).unwrap_or_default();
                let (consumer, wait_ms) = (Some("worker".into()), if waits { 600 } else { 0 });
                let reply = self.bench.apply(Dequeue { order, query, consumer, ..dequeue("", 1, wait_ms) });
                self.start(reply)?;
            }
            Op::Prefetch => self.prefetch()?,
            Op::Settle(at, how) => self.settle(at, how)?,
            Op::Front(at) => drop(self.reschedule(at, RescheduleTo::Front, None)),
            Op::RunNow(at) => {
                self.reschedule(at, RescheduleTo::Now, None).into_iter().for_each(|item| self.waive(item))
            }
            Op::Change(at, change) => drop(self.reschedule(at, RescheduleTo::Now, Some(change))),
            Op::Redrive { channel: number, ignores_failures } => {
                let is_waived =
                    |item: &ItemView| ignores_failures && number.is_none_or(|of| item.key_values == channel(of));
                self.dead_letters().into_iter().filter(is_waived).for_each(|item| self.waive(item.id));
                drop(self.bench.apply(Redrive { ignores_failures, ..Redrive::new(q(), number.map(only), 1000) }));
            }
            Op::Correct(at) => {
                if let Some(item) = Self::pick(&self.dead_letters(), at) {
                    let corrected = Corrected { item, data: b"y".as_slice().into(), content_type: "text/plain".into() };
                    drop(self.bench.apply(Redrive { corrected: Some(corrected.into()), ..Redrive::new(q(), None, 1) }));
                }
            }
            Op::Cancel(at) => {
                if let Some(item) = Self::pick(&self.items(), at) {
                    self.bench.logged.call(CancelItem { queue: q(), item });
                }
            }
            Op::Purge { channel, running: true } => {
                drop(self.bench.apply(Cancel { queue: q(), query: Some(only(channel)) }))
            }
            Op::Purge { channel, running: false } => {
                drop(self.bench.apply(Purge { queue: q(), query: Some(only(channel)) }))
            }
            Op::Bury => drop(self.bench.apply(PurgeDeadLetters { queue: q(), query: None, max_items: 1 })),
            Op::Pause { channel, on: true } => {
                self.paused.insert(channel);
                self.bench.logged.call(Pause { queue: q(), query: Some(only(channel)), kind: PauseKind::Dequeue });
            }
            Op::Pause { channel, on: false } => {
                self.paused.remove(&channel);
                drop(self.bench.apply(Resume { queue: q(), query: Some(only(channel)) }));
            }
            Op::Limit(limit) => {
                self.limit = limit;
                self.bench.set_limit("pool", limit);
            }
            Op::Taint { channel, on } => {
                let taint = Taint { key: "t".into(), value: "".into(), effect: TaintEffect::NoSchedule };
                let taints = if on { vec![taint] } else { vec![] };
                drop(self.bench.apply(TaintChannels { queue: q(), filter: only(channel).filter, taints }));
            }
            Op::Backlog(limit) => self.bench.set_limit("backlog", limit),
            Op::Isolate => drop(self.bench.logged.isolate("q")),
            Op::Pass(ms) => self.bench.logged.pass(ms),
        }
        Ok(())
    }

    fn step(&mut self, op: &Op) -> Checked {
        self.events += 1;
        self.act(op)?;
        self.bench.logged.finish_jobs();
        self.bench.logged.pass(0);
        self.bench.logged.take_resolved().into_iter().try_for_each(|(_, reply)| self.start(reply))?;
        self.check_quota()?;
        let items = self.items();
        let is_suspect = |item: &&ItemView| {
            item.state == ItemState::InFlight
                && item.attempts == ATTEMPTS
                && item.reason.as_deref() == Some("the lease expired")
        };
        ensure(items.iter().filter(is_suspect).count() <= 1, || {
            format!("crashes: suspects share a worker: {items:?}")
        })?;
        let lost = items.iter().find(|item| item.after.iter().any(|other| items.iter().all(|item| item.id != *other)));
        ensure(lost.is_none(), || format!("progress: it waits for an item that is gone: {lost:?}"))
    }

    fn check_quota(&self) -> Checked {
        let query = "@rule = \"quota\"".parse().expect("a query");
        let buckets = self.bench.logged.look(&QueryBuckets { query, of_rules: Filter::all() }).items;
        let (used, started): (u64, u64) = (buckets.iter().map(|bucket| bucket.used).sum(), self.started.values().sum());
        ensure(used == started, || format!("quota: {used} are counted, and {started} have started"))
    }

    /// One worker does all that it can get.
    fn drain(&mut self) -> Checked {
        let ack = Op::Settle(0, Settling::Ack { again_in_ms: None, output: None });
        for channel in self.paused.clone() {
            self.step(&Op::Pause { channel, on: false })?;
        }
        (0..CHANNELS).try_for_each(|channel| self.step(&Op::Taint { channel, on: false }))?;
        self.step(&Op::Pass(1000))?;
        loop {
            self.step(&Op::Take { channel: None, order: 0, waits: false })?;
            if self.running.is_empty() {
                return Ok(());
            }
            while !self.running.is_empty() {
                self.step(&ack)?;
            }
            self.step(&Op::Pass(1000))?;
        }
    }

    fn finish(&mut self) -> Checked {
        self.drain()?;
        let items = self.items();
        let could_run = |item: &&ItemView| {
            let is_strict = items.iter().any(|other| other.channel == item.channel && other.options.in_order);
            item.state == ItemState::Waiting && u64::from(item.options.weight) <= self.limit && !is_strict
        };
        let left = items.iter().find(could_run);
        ensure(left.is_none(), || format!("progress: a worker has left {left:?}"))?;
        self.step(&Op::Limit(100))?;
        self.drain()?;
        let items = self.items();
        ensure(items.is_empty(), || format!("progress: these never end: {items:?}"))
    }
}

fn run(version: LogVersion, ops: &[Op]) -> Result<Run, String> {
    visits::use_small_bounds(true);
    let mut run = Run::new(version);
    ops.iter().try_for_each(|op| run.step(op))?;
    run.finish().map(|()| run)
}

fn settings(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, rng_seed: RngSeed::Fixed(9), failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(settings(ProptestConfig::default().cases))]
    #[test]
    fn failure_73_all_promises_hold_under_every_operation(ops in prop::collection::vec(op(), 1..60), seed in any::<u64>()) {
        let mut run = run(LogVersion::NEWEST, &ops).map_err(TestCaseError::fail)?;
        check_replay_and_restore(&mut run.bench.logged, seed);
    }
}

/// An older log keeps its behaviour, so it has the known bugs.
#[test]
fn failure_78_the_model_catches_what_an_older_log_does_wrong() {
    let old = LogVersion(Feature::VerifiedDependencies.since().0 - 1);
    for promise in ["dependencies", "strict order", "progress", "crashes"] {
        let mut runner = TestRunner::new(ProptestConfig { max_shrink_iters: 0, ..settings(1000) });
        let found = runner.run(&prop::collection::vec(op(), 1..60), |mut ops| {
            // An older log cannot carry these.
            ops.retain(|op| {
                !matches!(
                    op,
                    Op::Redrive { ignores_failures: true, .. }
                        | Op::Prefetch
                        | Op::Settle(_, Settling::ReleaseUnstarted)
                )
            });
            let broken = run(old, &ops).err().filter(|broken| broken.starts_with(promise));
            broken.map_or(Ok(()), |broken| Err(TestCaseError::fail(broken)))
        });
        assert!(matches!(found, Err(TestError::Fail(..))), "{promise}");
    }
}
