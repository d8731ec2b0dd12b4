//! Random commands on a queue whose entries may read only a few rows, so that everything happens in steps. No wake-up
//! may be lost, and replicas must agree, even if they were restored in between.

use proptest::{prelude::*, test_runner::RngSeed};
use willow_core::{
    Outcome, Reply,
    queue::{
        self, Ack, Cancel, DeleteChannel, Delivery, Dequeue, Order, PauseKind, Purge, PurgeDeadLetters, QueueConfig,
        Redrive, Reschedule, RescheduleTo, Toleration, TolerationOperator,
    },
};
use willow_model::{Key, visits};
use willow_query::{Direction, Missing, OrderBy, Query};

use crate::support::{
    check_replay_and_restore,
    queue::{Bench, LEASE_MS, config, dequeue, item, of, q, with},
    recording,
};

const QUERIES: [&str; 6] =
    ["", "os = \"linux\"", "job >= 7", "job = 3", "os = \"mac\" and job in [1, 3, 5, 7]", "not os = \"linux\""];
/// For commands that act on items.
const ITEM_QUERIES: [&str; 8] = [
    QUERIES[0],
    QUERIES[1],
    QUERIES[2],
    QUERIES[3],
    QUERIES[4],
    QUERIES[5],
    "@attempts > 0 and job < 9",
    "@priority = 1 or os = \"mac\" and not @state = \"delayed\"",
];
const PAUSES: [Option<&str>; 3] = [None, Some("os = \"mac\""), Some("job < 5")];
const RULES: [(&str, &str); 2] = [("jobs", "job=*"), ("linux", "os=linux")];
const CHANNELS: u32 = 12;

#[derive(Clone, Debug)]
enum Op {
    Enqueue { first: u32, channels: u32, updatable: bool, priority: i32 },
    Dequeue { query: usize, order: usize, tolerant: bool, max_items: u32, wait: bool },
    Ack(usize),
    Nack(usize),
    Taint { channel: u32, on: bool },
    Pause { which: usize, on: bool },
    Limit { rule: usize, limit: u64 },
    Purge { query: usize, running: bool },
    DeleteChannel(u32),
    Redrive { query: usize },
    BuryForGood { query: usize },
    Reschedule { query: usize, to: RescheduleTo },
    Pass { ms: u64 },
}

fn op() -> impl Strategy<Value = Op> {
    let (query, items) = (|| 0..QUERIES.len(), || 0..ITEM_QUERIES.len());
    prop_oneof![
        8 => (0..CHANNELS, 1..CHANNELS, prop::bool::weighted(0.2), -1..2).prop_map(
            |(first, channels, updatable, priority)| Op::Enqueue { first, channels, updatable, priority }
        ),
        12 => (query(), 0usize..8, any::<bool>(), 1u32..5, any::<bool>()).prop_map(
            |(query, order, tolerant, max_items, wait)| Op::Dequeue { query, order, tolerant, max_items, wait }
        ),
        6 => (0usize..20).prop_map(Op::Ack),
        3 => (0usize..20).prop_map(Op::Nack),
        2 => (0..CHANNELS, any::<bool>()).prop_map(|(channel, on)| Op::Taint { channel, on }),
        2 => (0..PAUSES.len(), any::<bool>()).prop_map(|(which, on)| Op::Pause { which, on }),
        3 => (0..RULES.len(), 0u64..5).prop_map(|(rule, limit)| Op::Limit { rule, limit }),
        2 => (items(), any::<bool>()).prop_map(|(query, running)| Op::Purge { query, running }),
        1 => (0..CHANNELS).prop_map(Op::DeleteChannel),
        1 => query().prop_map(|query| Op::Redrive { query }),
        1 => query().prop_map(|query| Op::BuryForGood { query }),
        2 => (items(), any::<bool>()).prop_map(|(query, now)| {
            Op::Reschedule { query, to: if now { RescheduleTo::Now } else { RescheduleTo::Front } }
        }),
        3 => (0u64..LEASE_MS).prop_map(|ms| Op::Pass { ms }),
    ]
}

fn key_values(channel: u32) -> String {
    format!("job={channel} os={}", ["linux", "mac"][channel as usize % 2])
}

struct Run {
    bench: Bench,
    running: Vec<Delivery>,
    paused: [bool; PAUSES.len()],
}

impl Run {
    fn new() -> Self {
        let mut bench = Bench::new(QueueConfig { max_dead_letters: 5, ..config() });
        RULES.into_iter().for_each(|(name, key_values)| bench.rule(name, key_values, 3));
        Self { bench, running: vec![], paused: [false; PAUSES.len()] }
    }

    fn take_in(&mut self, reply: Reply) {
        if let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply {
            self.running.extend(deliveries);
        }
    }

    fn dequeue(query: usize, order: usize, tolerant: bool, max_items: u32, wait: bool) -> Dequeue {
        let by =
            OrderBy { key: Key::new("os").expect("a short key"), direction: Direction::Desc, missing: Missing::Last };
        let order = match order {
            0 => Order::Oldest,
            1 => Order::Priority,
            2 => Order::LongestIdle,
            3 => Order::RoundRobin { cursor: "c".into() },
            4 => Order::Random,
            5 => Order::fair(by.key, vec![("mac".into(), 3)]),
            6 => Order::fair(Key::new("job").expect("a short key"), vec![]),
            _ => Order::By(vec![by]),
        };
        let toleration = Toleration { key: None, operator: TolerationOperator::Exists, effect: None };
        let tolerations = if tolerant { vec![toleration] } else { vec![] };
        Dequeue { order, tolerations, ..dequeue(QUERIES[query], max_items, if wait { 60_000 } else { 0 }) }
    }

    fn step(&mut self, op: &Op) {
        let query = |index: usize| ITEM_QUERIES[index].parse::<Query>().expect("a well-formed query");
        let some = |index: usize| (index > 0).then(|| query(index));
        match *op {
            Op::Enqueue { first, channels, updatable, priority } => {
                let new = |channel| {
                    with(item(&key_values(channel % CHANNELS), "x"), |options| {
                        (options.updatable, options.priority) = (Some(updatable), Some(priority));
                    })
                };
                self.bench.try_enqueue((first..first + channels).map(new).collect());
            }
            Op::Dequeue { query, order, tolerant, max_items, wait } => {
                let dequeue = Self::dequeue(query, order, tolerant, max_items, wait);
                let reply = self.bench.apply(dequeue);
                self.take_in(reply);
            }
            Op::Ack(_) | Op::Nack(_) if self.running.is_empty() => {}
            Op::Ack(at) => {
                let delivery = self.running.swap_remove(at % self.running.len());
                self.bench.apply(Ack { queue: q(), items: vec![of(&delivery)] }).expect("a queue");
            }
            Op::Nack(at) => {
                let delivery = self.running.swap_remove(at % self.running.len());
                let nack =
                    queue::Nack { queue: q(), delivered: of(&delivery), delay_ms: None, position: None, reason: None };
                let _may_be_over = self.bench.apply(nack);
            }
            Op::Taint { channel, on } => {
                let _may_be_gone =
                    self.bench.patch(&key_values(channel), &[], Some(if on { &["special"] } else { &[] }));
            }
            Op::Pause { which, on } if self.paused[which] != on => {
                self.paused[which] = on;
                if on {
                    self.bench.pause(PAUSES[which], PauseKind::Dequeue);
                } else {
                    self.bench.resume(PAUSES[which]);
                }
            }
            Op::Pause { .. } => {}
            Op::Limit { rule, limit } => self.bench.set_limit(RULES[rule].0, limit),
            Op::Purge { query, running } => {
                let (queue, query, operation, within) = (q(), some(query), None, None);
                let _removed = match running {
                    true => self.bench.apply(Cancel { queue, query, operation, within }).expect("a queue"),
                    false => self.bench.apply(Purge { queue, query, operation, within }).expect("a queue"),
                };
            }
            Op::DeleteChannel(channel) => {
                let channel = self.bench.channel_id(&key_values(channel));
                let _may_be_gone = self.bench.apply(DeleteChannel { queue: q(), channel, within: None });
            }
            Op::Redrive { query } => {
                let redrive = Redrive::new(q(), some(query), 3);
                self.bench.apply(redrive).expect("a queue");
            }
            Op::BuryForGood { query } => {
                let purge = PurgeDeadLetters { queue: q(), query: some(query), max_items: 3, operation: None };
                self.bench.apply(purge).expect("a queue");
            }
            Op::Reschedule { query, to } => {
                let reschedule =
                    Reschedule { queue: q(), item: None, query: some(query), to, change: None, operation: None };
                self.bench.apply(reschedule).expect("a queue");
            }
            Op::Pass { ms } => self.bench.logged.pass(ms),
        }
        for (_, reply) in self.bench.logged.take_resolved() {
            self.take_in(reply);
        }
    }

    /// Lets all jobs finish before any lease ends.
    fn let_jobs_end(&mut self) {
        for _ in 0..3000 {
            let now_ms = self.bench.logged.machine.now_ms();
            if self.bench.logged.machine.next_deadline_ms().is_none_or(|at_ms| at_ms > now_ms + 10) {
                return;
            }
            self.step(&Op::Pass { ms: 2 });
        }
        panic!("a job has no end");
    }

    fn check(&self) {
        for channel in 0..CHANNELS {
            let Some(explained) = self.bench.explain(&key_values(channel)) else { continue };
            let is_missed = explained.eligible && explained.matching_consumers > 0;
            assert!(!is_missed, "somebody waits for what is there: {explained:?}");
        }
    }
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let mut run = Run::new();
    recording::play(seed, recording::STEPS, &op(), |op| run.step(op));
    run.bench.logged.log
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: RngSeed::Fixed(6), max_shrink_iters: 200, ..ProptestConfig::default() })]
    #[test]
    fn nobody_waits_in_vain_and_replicas_agree(
        ops in prop::collection::vec(op(), 1..100),
        share in prop_oneof![Just(20usize), Just(200), Just(1000)],
        seed in any::<u64>(),
    ) {
        visits::divide_budgets(share);
        visits::use_small_bounds(true);
        let mut run = Run::new();
        for op in &ops {
            run.step(op);
        }
        run.let_jobs_end();
        run.check();
        check_replay_and_restore(&mut run.bench.logged, seed);
    }
}
