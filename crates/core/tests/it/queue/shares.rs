//! Random work under a limit of which a part is guaranteed to one team. All consumers take whatever there is.

use std::collections::BTreeSet;

use proptest::{prelude::*, test_runner::RngSeed};
use willow_core::{
    WaiterId,
    limiter::{CreateOverride, Limit, Selector},
    queue::{CreateQueue, Delivered, Delivery, Extend, ItemState, LeaseToken, Order, QueryItems, QueueConfig},
};
use willow_model::visits;
use willow_query::Query;

use crate::support;
use crate::support::{
    Logged, check_replay_and_restore,
    queue::{Bench, config, dequeue, item, of, options, q},
    recording,
};

const LIMIT: usize = 3;
/// The first has the share.
const TEAMS: [&str; 3] = ["own", "x", "y"];

#[derive(Clone, Debug)]
enum Op {
    Put {
        team: usize,
        channel: u32,
    },
    Take {
        order: usize,
    },
    Wait,
    Ack(usize),
    Release(usize),
    /// All leases are renewed.
    Renew,
    Pass(u64),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        6 => (0..TEAMS.len(), 0u32..2).prop_map(|(team, channel)| Op::Put { team, channel }),
        5 => (0usize..4).prop_map(|order| Op::Take { order }),
        1 => Just(Op::Wait),
        3 => (0usize..LIMIT).prop_map(Op::Ack),
        1 => (0usize..LIMIT).prop_map(Op::Release),
        2 => Just(Op::Renew),
        1 => (1u64..700).prop_map(Op::Pass),
    ]
}

/// How many items wait and run: those of the team with the share, and all.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    own_waiting: usize,
    waiting: usize,
    own_running: usize,
    running: usize,
}

struct Run {
    bench: Bench,
    guarantee: usize,
    held: Vec<Delivered>,
    /// Deliveries that were asked to stop.
    asked: BTreeSet<LeaseToken>,
    waiting: BTreeSet<WaiterId>,
}

impl Run {
    fn new(guarantee: usize) -> Self {
        let defaults = willow_core::queue::ItemOptions { max_attempts: None, ..options() };
        let mut bench = Bench { logged: Logged::default() };
        let config = QueueConfig { defaults, ..config() };
        bench.logged.call(CreateQueue { name: "q".into(), key_values: None, config });
        bench.rule("all", "pool=a", LIMIT as u64);
        let share = CreateOverride {
            rule: Selector::Name("all".into()),
            name: "own".into(),
            key_values: support::pattern("team=own"),
            limit: Limit::Unlimited,
            guarantee: Some(guarantee as u64),
            anchor: None,
        };
        bench.apply(share).expect("a new share");
        Self { bench, guarantee, held: vec![], asked: BTreeSet::new(), waiting: BTreeSet::new() }
    }

    fn counts(&self) -> Counts {
        let read = QueryItems {
            queue: q(),
            query: Query { limit: 1000, ..Query::default() },
            states: vec![],
            with_data: false,
        };
        let mut counts = Counts::default();
        for item in self.bench.logged.look(&read).items {
            let is_own = usize::from(is_own(&item.key_values));
            if item.state == ItemState::InFlight {
                (counts.own_running, counts.running) = (counts.own_running + is_own, counts.running + 1);
            } else {
                (counts.own_waiting, counts.waiting) = (counts.own_waiting + is_own, counts.waiting + 1);
            }
        }
        counts
    }

    /// How much of the guarantee is idle.
    fn rest(&self, counts: Counts) -> usize {
        self.guarantee.saturating_sub(counts.own_running)
    }

    fn step(&mut self, op: &Op) {
        match op {
            Op::Put { team, channel } => {
                self.bench.enqueue(item(&format!("pool=a team={} channel={channel}", TEAMS[*team]), "x"));
            }
            Op::Take { order } => self.take(*order),
            Op::Wait => {
                let reply = self.bench.apply(dequeue("", 1, 300));
                if let Ok(willow_core::Outcome::Waiting(waiter)) = reply {
                    self.waiting.insert(waiter);
                } else {
                    self.hold(reply);
                }
            }
            Op::Ack(at) | Op::Release(at) if *at < self.held.len() => {
                let delivered = self.held.remove(*at);
                let queue = q();
                // Its lease may have ended.
                drop(match op {
                    Op::Ack(_) => self.bench.apply(willow_core::queue::Ack { queue, items: vec![delivered] }),
                    _ => self.bench.apply(willow_core::queue::Release { queue, delivered }),
                });
            }
            Op::Ack(_) | Op::Release(_) => {}
            Op::Renew => self.renew(),
            Op::Pass(ms) => self.bench.logged.pass(*ms),
        }
        for (waiter, reply) in self.bench.logged.take_resolved() {
            assert!(self.waiting.remove(&waiter));
            self.hold(reply);
        }
        let counts = self.counts();
        assert!(counts.running <= LIMIT, "past the limit: {counts:?}");
        let is_idle = counts.waiting > 0 && counts.running < LIMIT && !self.waiting.is_empty();
        assert!(!is_idle, "work and a consumer wait for each other: {counts:?}");
    }

    fn hold(&mut self, reply: willow_core::Reply) {
        if let Ok(willow_core::Outcome::Queue(willow_core::queue::Outcome::Dequeued(deliveries))) = reply {
            self.held.extend(deliveries.iter().map(of));
        }
    }

    fn take(&mut self, order: usize) {
        let before = self.counts();
        let (headroom, rest) = (LIMIT - before.running, self.rest(before));
        let order = match order {
            0 => Order::Oldest,
            1 => Order::Priority,
            2 => Order::Random,
            _ => Order::fair(willow_model::Key::new("team").expect("a short key"), vec![]),
        };
        let taken: Vec<Delivery> = self.bench.take(willow_core::queue::Dequeue { order, ..dequeue("", 1, 0) });
        match taken.first() {
            None => assert!(before.waiting == 0 || headroom == 0, "left lying: {before:?}"),
            Some(delivery) if !is_own(&delivery.key_values) => {
                let owner_goes_first = before.own_waiting > 0 && rest > 0 && headroom < rest + 1;
                assert!(!owner_goes_first, "the owner should have gone first: {before:?}");
            }
            Some(_) => {}
        }
        self.held.extend(taken.iter().map(of));
    }

    /// If the owner waits for what is guaranteed to it, as many are asked to stop as it needs.
    fn renew(&mut self) {
        let before = self.counts();
        let is_needed = before.own_waiting > 0 && before.running == LIMIT && self.rest(before) > 0;
        let needed = before.own_waiting.min(self.rest(before));
        let (mut is_asked, mut is_news) = (0, false);
        for delivered in &self.held {
            let reply = self.bench.apply(Extend { queue: q(), delivered: *delivered, lease_ms: None });
            let Ok(willow_core::Outcome::Queue(willow_core::queue::Outcome::Extended { is_wanted_back, .. })) = reply
            else {
                continue;
            };
            is_asked += usize::from(is_wanted_back);
            if is_wanted_back && self.asked.insert(delivered.token) {
                assert!(is_needed, "nobody needs it: {before:?}");
                is_news = true;
            }
        }
        assert!(!is_needed || is_asked > 0, "nobody is asked to stop: {before:?}");
        assert!(!is_news || is_asked <= needed, "too many are asked to stop: {before:?}");
        let waited_for = needed.min(self.waiting.len());
        assert!(!is_needed || is_asked >= waited_for, "too few are asked to stop: {before:?}");
    }
}

fn is_own(key_values: &willow_model::KeyValues) -> bool {
    key_values.get("team").and_then(|team| team.as_str().map(|team| team == TEAMS[0])) == Some(true)
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let mut run = Run::new(seed as usize % (LIMIT + 1));
    recording::play(seed, recording::STEPS, &op(), |op| run.step(op));
    run.bench.logged.log
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]
    #[test]
    fn guaranteed_work_goes_first_and_gets_its_capacity_back(
        ops in prop::collection::vec(op(), 1..80),
        guarantee in 0..=LIMIT,
        seed in any::<u64>(),
    ) {
        visits::use_small_bounds(true);
        let mut run = Run::new(guarantee);
        for op in &ops {
            run.step(op);
        }
        check_replay_and_restore(&mut run.bench.logged, seed);
    }
}
