//! Random commands, compared with a naive queue that is a single list of items.

mod acts;
mod backlog;
mod check;
mod deliveries;
mod ops;
mod settle;
mod taints;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use ops::{Op, op};
use proptest::{prelude::*, test_runner::RngSeed};
use willow_core::{
    Command, Feature, LogVersion, Outcome, Reply, RequestId, WaiterId,
    limiter::{CreateRule, Limit, RuleMode, Selector, UpdateRule},
    queue::{
        self, Ack, Backoff, CreateQueue, Delivered, Extend, ItemOptions, LeaseToken, Nack, Pause, PauseKind, Period,
        Position, QueueConfig, Release, Resume,
    },
};
use willow_model::{Id, Kind, Revision, Value, visits};
use willow_query::Query;

use crate::support::{Logged, check_replay_and_restore, kv, pattern, recording};

const LEASE_MS: u64 = 1000;
/// The delay after the first failure. It doubles up to the maximum.
const BACKOFF_MS: u64 = 300;
const BACKOFF_MAX_MS: u64 = 1200;
const BRANCHES: [&str; 3] = ["main", "dev", "fix"];
const SYSTEMS: [&str; 2] = ["linux", "mac"];
const QUERIES: [&str; 5] = [
    "",
    "os = \"linux\"",
    "branch = \"main\" or os = \"mac\"",
    "branch in [\"dev\", \"fix\"]",
    "os = \"linux\" and branch != \"main\"",
];

/// The orders: oldest, priority, longest idle, round robin, random, by branch, fair by branch.
const ORDERS: usize = 7;
const PRIORITY: usize = 1;
const ROUND_ROBIN: usize = 3;
const RANDOM: usize = 4;
/// Dead letters that the queue keeps.
const DEAD_LETTERS: usize = 2;
const FAIR: usize = 6;
/// This branch has two turns in a row.
const WEIGHTED: usize = 0;
/// Number of idempotency keys.
const KEYS: usize = 4;
/// Number of sources from which items come.
const SOURCES: usize = 2;

type Channel = (usize, usize);

/// The rules, with the pattern of each.
const RULES: [(&str, &str); 3] = [("per-branch", "branch=*"), ("mac", "os=mac"), ("all", "_willow_queue_name=q")];

fn bucket(rule: usize, (branch, os): Channel) -> Option<usize> {
    match rule {
        0 => Some(branch),
        1 => (SYSTEMS[os] == "mac").then_some(0),
        _ => Some(0),
    }
}

#[derive(Clone, Debug, PartialEq)]
enum State {
    Waiting,
    Delayed(u64),
    InFlight(LeaseToken, u64),
}

#[derive(Clone, Debug)]
struct Item {
    id: Id,
    channel: Channel,
    data: u64,
    updatable: bool,
    priority: i32,
    weight: u64,
    attempts: u32,
    revision: Revision,
    sequence: Revision,
    place: i64,
    expires_ms: Option<u64>,
    expired: bool,
    /// Failures of earlier data.
    earlier_failures: u32,
    /// Whether it was cancelled while it was in flight.
    cancelled: bool,
    /// Whether nothing of its channel is in flight beside it, or overtakes it after a failure.
    in_order: bool,
    /// The identity that has added its data.
    added_by: Option<u32>,
    /// The lowest free number at its creation. If several deadlines are due at the same moment, the lowest comes first.
    row: u32,
    state: State,
}

#[derive(Clone, Debug)]
struct Waiting {
    query: usize,
    tolerant: bool,
    order: usize,
    max_items: u32,
    deadline_ms: u64,
}

struct Run {
    version: u32,
    /// The weight of all items, if they have the same. Otherwise capacity would be reserved, which the naive queue cannot do.
    weight: Option<u32>,
    logged: Logged,
    items: Vec<Item>,
    dead: Vec<Item>,
    /// The revisions of the dead letters after which a newer item has run or died.
    outdated: Vec<Revision>,
    /// The last delivery from each channel, as a place in the order of all events.
    delivered: BTreeMap<Channel, i64>,
    tainted: BTreeMap<Channel, bool>,
    /// The queries that have taints.
    tainted_queries: BTreeSet<usize>,
    pauses: Vec<usize>,
    limits: Vec<u64>,
    backlog: backlog::Backlog,
    waiting: BTreeMap<WaiterId, Waiting>,
    /// The deliveries of each dequeue.
    answered: Vec<(RequestId, Vec<LeaseToken>)>,
    /// The channel at which the round robin is. For each query and toleration, and for all together.
    cursors: BTreeMap<Option<(usize, bool)>, Id>,
    /// The branch that had the last turn, and how many it has left. For each query and toleration, and for all together.
    turns: BTreeMap<Option<(usize, bool)>, (usize, u32)>,
    /// The first item of each idempotency key, with its channel and data.
    keys: BTreeMap<usize, (Id, Channel, u64)>,
    /// The first item of each channel in each period, if it is added once.
    once: BTreeMap<(Channel, Period), Id>,
    /// The last position of each source.
    sources: BTreeMap<usize, u64>,
    /// Replaces the revisions from which places are made. Only the order matters.
    places: i64,
    data: u64,
}

fn name() -> Selector {
    Selector::Name("q".into())
}

fn channel_kv((branch, os): Channel) -> willow_model::KeyValues {
    kv(&format!("branch={} os={}", BRANCHES[branch], SYSTEMS[os]))
}

fn channel_id(channel: Channel) -> Id {
    let queue = Id::derive(Kind::Queue, None, b"q");
    Id::derive(Kind::Channel, Some(queue), channel_kv(channel).as_bytes())
}

/// Branches have their turns in the order of their hashes.
fn turn(branch: usize) -> u64 {
    let hash = blake3::hash(&Value::from(BRANCHES[branch]).as_ref().equal_range().start);
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a long hash"))
}

fn query(index: usize) -> Query {
    QUERIES[index].parse().expect("a well-formed query")
}

fn holds(index: usize, (branch, os): Channel) -> bool {
    let (branch, os) = (BRANCHES[branch], SYSTEMS[os]);
    match index {
        0 => true,
        1 => os == "linux",
        2 => branch == "main" || os == "mac",
        3 => branch != "main",
        _ => os == "linux" && branch != "main",
    }
}

impl Run {
    fn new(version: u32, weight: Option<u32>) -> Self {
        let mut logged = Logged::with_version(LogVersion(version));
        let options = ItemOptions {
            updatable: false,
            max_attempts: Some(3),
            backoff: Backoff { initial_ms: BACKOFF_MS, factor_milli: 2000, max_ms: BACKOFF_MAX_MS, jitter_milli: 0 },
            retry_position: Position::Back,
            lease_ms: LEASE_MS,
            priority: 0,
            weight: 1,
            in_order: false,
            costs: Default::default(),
            max_runtime_ms: None,
            inherited: Default::default(),
            job: None,
        };
        let config = QueueConfig {
            max_bytes: None,
            max_items: None,
            max_dead_letters: DEAD_LETTERS as u64,
            defaults: options,
            keep_results_ms: None,
            // The naive queue has no archive of dead letters. The tests in `records` and the simulator cover it.
            keep_records_ms: (version >= Feature::Records.since().0).then_some(0),
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        let create = CreateQueue { name: "q".into(), key_values: None, config };
        logged.apply(create).expect("a new queue");
        for (name, key_values) in RULES {
            let rule = CreateRule {
                name: name.into(),
                key_values: pattern(key_values),
                limit: Limit::At(3),
                mode: RuleMode::Enforce,
                beside: false,
                zone: None,
                anchor: None,
                unit: None,
                owner: None,
                spans_queues: false,
                flow: Default::default(),
            };
            logged.apply(rule).expect("a new rule");
        }
        Self {
            version,
            weight,
            logged,
            items: vec![],
            dead: vec![],
            outdated: vec![],
            delivered: BTreeMap::new(),
            tainted: BTreeMap::new(),
            tainted_queries: BTreeSet::new(),
            pauses: vec![],
            limits: vec![3; RULES.len()],
            backlog: backlog::Backlog::default(),
            waiting: BTreeMap::new(),
            answered: vec![],
            cursors: BTreeMap::new(),
            turns: BTreeMap::new(),
            keys: BTreeMap::new(),
            once: BTreeMap::new(),
            sources: BTreeMap::new(),
            places: 0,
            data: 0,
        }
    }

    fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.logged.apply(command)
    }

    fn has(&self, feature: Feature) -> bool {
        LogVersion(self.version).has(feature)
    }

    fn now(&self) -> u64 {
        self.logged.now_ms
    }

    fn used(&self, rule: usize, of: usize) -> u64 {
        let in_flight = self.items.iter().filter(|item| matches!(item.state, State::InFlight(..)));
        in_flight.filter(|item| bucket(rule, item.channel) == Some(of)).map(|item| item.weight).sum()
    }

    /// The first item of each channel that can be delivered to somebody now.
    fn eligible(&self) -> Vec<&Item> {
        // In a channel that is done in order, a priority is only for the whole channel.
        let key = |item: &Item| (if item.in_order { 0 } else { -item.priority }, item.place);
        let mut heads: BTreeMap<Channel, &Item> = BTreeMap::new();
        for item in self.items.iter().filter(|item| item.state == State::Waiting) {
            let head = heads.entry(item.channel).or_insert(item);
            if key(item) < key(head) {
                *head = item;
            }
        }
        let mut delayed: BTreeMap<Channel, &Item> = BTreeMap::new();
        let counts = |item: &&Item| item.in_order || !self.has(Feature::UnbrokenOrder);
        for item in self.items.iter().filter(|item| matches!(item.state, State::Delayed(_))).filter(counts) {
            let first = delayed.entry(item.channel).or_insert(item);
            if key(item) < key(first) {
                *first = item;
            }
        }
        heads
            .retain(|channel, head| delayed.get(channel).is_none_or(|first| !first.in_order || key(head) < key(first)));
        let serial = |head: &Item| {
            let mut running = self
                .items
                .iter()
                .filter(|item| item.channel == head.channel && matches!(item.state, State::InFlight(..)));
            running.any(|item| [item, head].into_iter().any(|item| item.updatable || item.in_order))
        };
        let paused = |head: &Item| self.pauses.iter().any(|pause| holds(*pause, head.channel));
        let limited = |head: &Item| {
            (0..RULES.len()).any(|rule| {
                bucket(rule, head.channel).is_some_and(|of| self.used(rule, of) + head.weight > self.limits[rule])
            })
        };
        heads.into_values().filter(|head| !serial(head) && !paused(head) && !limited(head)).collect()
    }

    /// The items that this consumer can have.
    fn fitting(&self, by: &Waiting) -> Vec<&Item> {
        let mut fitting = self.eligible();
        fitting.retain(|item| holds(by.query, item.channel) && (by.tolerant || !self.is_tainted(item.channel)));
        fitting
    }

    /// The item that the consumer must get. With a random order, one that it may get.
    fn best(&self, by: &Waiting) -> Option<&Item> {
        let fitting = self.fitting(by);
        let id = |item: &&&Item| channel_id(item.channel);
        let best = match by.order {
            0 => fitting.iter().min_by_key(|item| item.sequence),
            PRIORITY => fitting.iter().min_by_key(|item| (-item.priority, item.sequence)),
            2 => fitting.iter().min_by_key(|item| (self.delivered.get(&item.channel).copied(), item.sequence)),
            ROUND_ROBIN => {
                let own =
                    self.cursors.get(&Some((by.query, by.tolerant))).filter(|_| self.has(Feature::CursorsByQuery));
                let cursor = own.or_else(|| self.cursors.get(&None));
                let ahead = fitting.iter().filter(|item| cursor.is_none_or(|cursor| id(item) > *cursor));
                ahead.min_by_key(id).or_else(|| fitting.iter().min_by_key(id))
            }
            RANDOM => fitting.first(),
            FAIR => {
                fitting.iter().min_by_key(|item| (self.distance(item.channel.0, by), -item.priority, item.sequence))
            }
            _ => fitting.iter().min_by_key(|item| (BRANCHES[item.channel.0], id(item))),
        };
        best.copied()
    }

    /// The last turn of those who want the same, or of anybody.
    fn last_turn(&self, by: &Waiting) -> Option<(usize, u32)> {
        self.turns.get(&Some((by.query, by.tolerant))).or_else(|| self.turns.get(&None)).copied()
    }

    /// How long the branch has to wait for its turn.
    fn distance(&self, branch: usize, by: &Waiting) -> u64 {
        let next = match self.last_turn(by) {
            Some((last, 0)) => turn(last).wrapping_add(1),
            Some((last, _)) => turn(last),
            None => 0,
        };
        turn(branch).wrapping_sub(next)
    }

    #[expect(clippy::too_many_lines, reason = "one arm per operation")]
    fn step(&mut self, op: &Op) {
        match op.clone() {
            Op::Enqueue(new) => self.enqueue(&new),
            Op::Dequeue { query, tolerant, order, max_items, wait_ms, repeated } => {
                let by = Waiting { query, tolerant, order, max_items, deadline_ms: self.now() + wait_ms };
                self.dequeue(by, wait_ms, repeated);
            }
            Op::Ack(index) => self.with_delivery(index, |run, at, delivered| {
                let reply = run.apply(Ack { queue: name(), items: vec![delivered] });
                assert_eq!(reply, Ok(Outcome::Queue(queue::Outcome::Acked(vec![Ok(())]))));
                run.items.remove(at);
            }),
            Op::Nack { delivery, delay_ms, front } => self.with_delivery(delivery, |run, at, delivered| {
                let position = Some(if front { Position::Front } else { Position::Back });
                let nack = Nack { queue: name(), delivered, delay_ms, position, reason: Some("no".into()) };
                let reply = run.apply(nack);
                let became = run.fail(at, delay_ms, front, false);
                assert_eq!(reply, Ok(Outcome::Queue(queue::Outcome::Nacked(became))));
            }),
            Op::Release(index) => self.with_delivery(index, |run, at, delivered| {
                run.apply(Release { queue: name(), delivered }).expect("it is held");
                run.hand_back(at);
            }),
            Op::Extend(index) => self.with_delivery(index, |run, at, delivered| {
                let reply = run.apply(Extend { queue: name(), delivered, lease_ms: None });
                if run.items[at].cancelled {
                    assert_eq!(reply, Err(queue::Error::Cancelled { item: delivered.item }.into()));
                    run.items.remove(at);
                    return;
                }
                reply.expect("it is held");
                run.items[at].state = State::InFlight(delivered.token, run.now() + LEASE_MS);
            }),
            Op::Stale(index) => self.with_delivery(index, |run, _, delivered| {
                let token = LeaseToken { nonce: delivered.token.nonce ^ 1, ..delivered.token };
                let stale = Delivered { token, ..delivered };
                let reply = run.apply(Ack { queue: name(), items: vec![stale] });
                let refused = Err(queue::Error::StaleLease { item: stale.item });
                assert_eq!(reply, Ok(Outcome::Queue(queue::Outcome::Acked(vec![refused]))));
            }),
            Op::Taint { channel, on } => self.taint(channel, on),
            Op::TaintQuery { query, on } => self.taint_query(query, on),
            Op::Pause { query: index, on } => {
                // The empty query stands for a pause of the whole queue.
                let query = (index > 0).then(|| query(index));
                if on {
                    let pause = Pause { queue: name(), query, kind: PauseKind::Dequeue, for_ms: None };
                    self.apply(pause).expect("few pauses");
                    self.pauses.retain(|pause| *pause != index);
                    self.pauses.push(index);
                } else {
                    let known = self.pauses.contains(&index);
                    let reply = self.apply(Resume { queue: name(), query });
                    assert_eq!(reply.is_ok(), known);
                    self.pauses.retain(|pause| *pause != index);
                }
            }
            Op::Limit { rule, limit } => {
                // No item is oversized.
                let limit = if limit == 0 { 0 } else { limit.max(self.weight.unwrap_or(0).into()) };
                let update = UpdateRule {
                    rule: Selector::Name(RULES[rule].0.into()),
                    name: None,
                    key_values: None,
                    limit: Limit::At(limit),
                    mode: RuleMode::Enforce,
                    if_match: None,
                    zone: None,
                    anchor: None,
                    unit: None,
                    owner: None,
                    successor: None,
                    flow: Default::default(),
                };
                self.logged.apply(update).expect("a rule");
                self.limits[rule] = limit;
            }
            Op::Backlog { limit } => self.limit_backlog(limit),
            Op::Exception { on } => self.except(on),
            Op::Settle { settlement, then } => self.settle_delivery(settlement, then),
            Op::CancelItem(index) => self.cancel_item(index),
            Op::Purge { query: index, running } => {
                let query = (index > 0).then(|| query(index));
                let is_cancelling = running && self.version > 1;
                if is_cancelling {
                    self.apply(queue::Cancel { queue: name(), query, operation: None, within: None }).expect("a queue");
                } else {
                    self.apply(queue::Purge { queue: name(), query, operation: None, within: None }).expect("a queue");
                }
                self.remove_items(|item| holds(index, item.channel), is_cancelling);
            }
            Op::DeleteChannel(channel) => self.delete_channel(channel),
            Op::Redrive => self.redrive(),
            Op::Cancel(index) => {
                let waiter = self.waiting.keys().nth(index % self.waiting.len().max(1)).copied();
                if let Some(waiter) = waiter {
                    assert!(self.logged.cancel(self.logged.waits[&waiter]));
                    self.waiting.remove(&waiter);
                    self.logged.take_resolved();
                }
            }
            Op::Undo(index) => self.undo_dequeue(index),
            Op::Isolate => self.isolate(),
            Op::Pass { ms } => self.pass(ms),
        }
        self.settle();
        self.check();
    }

    fn with_delivery(&mut self, index: usize, act: impl FnOnce(&mut Self, usize, Delivered)) {
        let running: Vec<(usize, LeaseToken)> = self
            .items
            .iter()
            .enumerate()
            .filter_map(|(at, item)| match item.state {
                State::InFlight(token, _) => Some((at, token)),
                State::Waiting | State::Delayed(_) => None,
            })
            .collect();
        if let Some(&(at, token)) = running.get(index % running.len().max(1)) {
            let item = self.items[at].id;
            act(self, at, Delivered { item, token });
        }
    }

    fn bury(&mut self, at: usize) {
        let item = self.items.remove(at);
        self.outdate_letters_before(&item);
        self.dead.push(item);
        if self.dead.len() > DEAD_LETTERS {
            let count = |by: Option<u32>| self.dead.iter().filter(|letter| letter.added_by == by).count();
            let most = self.dead.iter().map(|letter| (count(letter.added_by), letter.added_by)).max();
            let is_next = |letter: &Item| self.version == 1 || most.is_some_and(|(_, by)| letter.added_by == by);
            let next = self.dead.iter().position(is_next).expect("there are some");
            self.dead.remove(next);
        }
    }

    /// Cancels a dequeue that was already answered. Items that it still holds are returned, the last one first.
    fn undo_dequeue(&mut self, index: usize) {
        let Some(at) = self.answered.len().checked_sub(1 + index) else { return };
        let (request, tokens) = self.answered.remove(at);
        if !self.logged.cancel(request) {
            // The dequeue was too long ago.
            return;
        }
        for token in tokens.into_iter().rev() {
            let holds = |item: &Item| matches!(item.state, State::InFlight(held, _) if held == token);
            if let Some(at) = self.items.iter().position(holds) {
                self.hand_back(at);
            }
        }
    }

    /// Nothing changes for anybody, but the items get new rows in the same order.
    fn isolate(&mut self) {
        self.logged.isolate("q");
        let mut rows: Vec<&mut u32> = self.items.iter_mut().map(|item| &mut item.row).collect();
        rows.sort_unstable();
        (0..).zip(rows).for_each(|(row, old)| *old = row);
    }

    fn delete_channel(&mut self, channel: Channel) {
        let there = self.is_there(channel);
        let delete = queue::DeleteChannel { queue: name(), channel: channel_id(channel), within: None };
        assert_eq!(self.apply(delete).is_ok(), there);
        self.remove_items(|item| item.channel == channel, self.version > 1);
        self.tainted.remove(&channel);
    }

    fn free_row(&self) -> u32 {
        (0..).find(|row| self.items.iter().all(|item| item.row != *row)).expect("few items")
    }

    fn is_there(&self, channel: Channel) -> bool {
        self.items.iter().any(|item| item.channel == channel) || self.tainted.get(&channel) == Some(&true)
    }
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let version = recording::version_at(0).expect("a log is being generated");
    let mut run =
        Run::new(version.0, version.has(Feature::HeavyItems).then_some(1 + u32::from(seed.is_multiple_of(2))));
    recording::play(seed, recording::STEPS, &op(), |op| run.step(op));
    run.logged.log
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(5), ..ProptestConfig::default() })]
    #[test]
    fn agrees_with_the_naive_queue(
        ops in prop::collection::vec(op(), 1..100),
        seed in any::<u64>(),
        (version, weight) in prop_oneof![
            1 => Just((1, None)),
            1 => Just((Feature::HeavyItems.since().0 - 1, None)),
            3 => (1u32..3).prop_map(|weight| (LogVersion::NEWEST.0, Some(weight))),
        ],
    ) {
        visits::use_small_bounds(true);
        let mut run = Run::new(version, weight);
        for op in &ops {
            run.step(op);
        }
        check_replay_and_restore(&mut run.logged, seed);
    }
}
