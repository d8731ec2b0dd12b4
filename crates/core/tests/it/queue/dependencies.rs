//! Random work that waits for other work. Nothing begins before what it waits for, and nothing waits for ever.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{prelude::*, test_runner::RngSeed};
use willow_core::queue::{
    After, CancelItem, CreateQueue, Death, Delivered, Enqueue, How, ItemState, ItemView, NewItem, Other, Purge,
    QueryDeadLetters, QueryItems, Redrive, Settle, Settlement, Settling, Timing,
};
use willow_model::Id;
use willow_query::Query;

use crate::support::{
    Logged, check_replay_and_restore, kv,
    queue::{Bench, config, dequeue, item, q, updatable},
    recording,
};

const CHANNELS: usize = 4;

#[derive(Clone, Debug)]
enum Op {
    /// Channels with an odd number are updated.
    Enqueue {
        channel: usize,
        others: Vec<usize>,
        behind: Option<usize>,
        ignores_failures: bool,
        delay_ms: u64,
    },
    Take(u32),
    Settle(usize, Settling),
    Cancel(usize),
    Purge(usize),
    Redrive,
    Isolate,
    Pass(u64),
}

fn op() -> impl Strategy<Value = Op> {
    let ack = |again_in_ms| Settling::Ack { again_in_ms, output: None };
    let nack = |gives_up| Settling::Nack { delay_ms: Some(10), position: None, reason: None, gives_up, output: None };
    let how = prop_oneof![4 => Just(ack(None)), 1 => Just(ack(Some(5))), 1 => Just(nack(false)), 2 => Just(nack(true))];
    let others = prop::collection::vec(0usize..9, 0..3);
    let behind = prop::option::weighted(0.3, 0..CHANNELS);
    let delay = prop_oneof![3 => Just(0), 1 => 1u64..50];
    prop_oneof![
        8 => (0..CHANNELS, others, behind, any::<bool>(), delay).prop_map(
            |(channel, others, behind, ignores_failures, delay_ms)| Op::Enqueue {
                channel, others, behind, ignores_failures, delay_ms
            }
        ),
        5 => (1u32..4).prop_map(Op::Take),
        6 => (0usize..8, how).prop_map(|(at, how)| Op::Settle(at, how)),
        1 => (0usize..8).prop_map(Op::Cancel),
        1 => (0..CHANNELS).prop_map(Op::Purge),
        1 => Just(Op::Redrive),
        1 => Just(Op::Isolate),
        3 => (1u64..1200).prop_map(Op::Pass),
    ]
}

/// A machine of the newest version with the queue `q`.
fn bench() -> Bench {
    let mut logged = Logged::default();
    logged.call(CreateQueue { name: "q".into(), key_values: None, config: config() });
    Bench { logged }
}

struct Run {
    bench: Bench,
    /// What each item waits for, unless somebody has it already.
    after: BTreeMap<Id, (Vec<Id>, bool)>,
    running: Vec<Delivered>,
    /// Items that have ended at least once. Dead letters can come back.
    ended: BTreeSet<Id>,
}

impl Run {
    fn items(&self) -> Vec<ItemView> {
        let read = QueryItems {
            queue: q(),
            query: Query { limit: 1000, ..Query::default() },
            states: vec![],
            with_data: false,
        };
        self.bench.logged.look(&read).items
    }

    fn enqueue(
        &mut self,
        channel: usize,
        others: &[usize],
        behind: Option<usize>,
        ignores_failures: bool,
        delay_ms: u64,
    ) {
        let items = self.items();
        let mut named: Vec<Id> = others.iter().filter_map(|at| Some(items.get(at % items.len().max(1))?.id)).collect();
        let of = |channel: usize| format!("c={channel}");
        let in_channel = |item: &&ItemView| behind.is_some_and(|behind| item.key_values == kv(&of(behind)));
        let mut others: Vec<Other> = named.iter().copied().map(Other::Item).collect();
        others.extend(behind.map(|behind| Other::Channel(kv(&of(behind)))));
        named.extend(items.iter().filter(in_channel).map(|item| item.id));
        let new = if channel % 2 == 1 { updatable(&of(channel), "x") } else { item(&of(channel), "x") };
        let timing = Timing {
            after: Some(After { others, ignores_failures, ended: Vec::new(), within: None }),
            ..Timing::default()
        };
        let enqueue = Enqueue { queue: q(), items: vec![NewItem { timing: Some(timing.into()), delay_ms, ..new }] };
        let added = self.bench.logged.call(enqueue).pop().expect("one answer");
        // Two items cannot wait for each other.
        let Ok(added) = added else { return };
        assert!(added.how == How::Created || channel % 2 == 1);
        named.retain(|other| *other != added.item);
        self.after.insert(added.item, (named, ignores_failures));
    }

    fn step(&mut self, op: &Op) {
        let queue = q();
        match op.clone() {
            Op::Enqueue { channel, others, behind, ignores_failures, delay_ms } => {
                self.enqueue(channel, &others, behind, ignores_failures, delay_ms);
            }
            Op::Take(max_items) => {
                let live: BTreeSet<Id> = self.items().iter().map(|item| item.id).collect();
                for delivery in self.bench.take(dequeue("", max_items, 0)) {
                    let (others, _) = self.after.remove(&delivery.item).unwrap_or_default();
                    let unfinished = others.iter().find(|other| live.contains(other) && !self.ended.contains(other));
                    assert!(unfinished.is_none(), "{} began before {unfinished:?}", delivery.item);
                    self.running.push(Delivered { item: delivery.item, token: delivery.token });
                }
            }
            Op::Settle(at, how) if !self.running.is_empty() => {
                let delivered = self.running.remove(at % self.running.len());
                if matches!(how, Settling::Ack { .. }) {
                    self.ended.insert(delivered.item);
                }
                let settlements = vec![Settlement { delivered, how, report: None }];
                drop(self.bench.logged.call(Settle { queue, settlements, next: None }));
            }
            Op::Cancel(at) => {
                if let Some(item) = self.items().get(at).map(|item| item.id) {
                    self.bench.logged.call(CancelItem { queue, item, within: None });
                }
            }
            Op::Purge(channel) => {
                let query = Some(format!("c = {channel}").parse().expect("a query"));
                self.bench.logged.call(Purge { queue, query, operation: None, within: None });
            }
            Op::Redrive => {
                // It is refused if all dead letters depend on cancelled work.
                drop(self.bench.apply(Redrive::new(queue, None, 1000)));
            }
            Op::Isolate => drop(self.bench.logged.isolate("q")),
            Op::Pass(ms) => self.bench.logged.pass(ms),
            Op::Settle(..) => {}
        }
        self.bench.logged.finish_jobs();
        self.bench.logged.pass(0);
        if matches!(op, Op::Redrive) {
            // What has come back is still to be done, and waits for what has come back with it.
            for item in self.items() {
                self.ended.remove(&item.id);
                if let Some((others, _)) = self.after.get_mut(&item.id) {
                    *others = item.after;
                }
            }
        }
        self.check();
    }

    fn check(&mut self) {
        let items = self.items();
        let live: BTreeSet<Id> = items.iter().map(|item| item.id).collect();
        let named = self.after.values().flat_map(|(others, _)| others);
        self.ended.extend(named.filter(|other| !live.contains(other)));
        for item in &items {
            assert!(item.after.is_empty() || item.state == ItemState::Delayed, "{item:?}");
            assert!(item.after.iter().all(|other| live.contains(other)), "it waits for ever: {item:?}");
        }
        let read = QueryDeadLetters { queue: q(), query: Query { limit: 1000, ..Query::default() }, with_data: false };
        for letter in self.bench.logged.look(&read).items {
            let (others, ignores_failures) = self.after.get(&letter.id).cloned().unwrap_or_default();
            let is_given_up = letter.death == Some(Death::GivenUp) && letter.attempts == 0;
            assert!(!is_given_up || (!ignores_failures && !others.is_empty()), "it waited for nothing: {letter:?}");
        }
    }
}

/// The log of a random run, for [`crate::recorded_runs`].
pub(crate) fn random_log(seed: u64) -> Vec<willow_core::Batch> {
    let mut run = Run { bench: bench(), after: BTreeMap::new(), running: vec![], ended: BTreeSet::new() };
    recording::play(seed, recording::STEPS, &op(), |op| run.step(op));
    run.bench.logged.log
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]
    #[test]
    fn nothing_begins_too_early_or_waits_for_ever(ops in prop::collection::vec(op(), 1..80), seed in any::<u64>()) {
        let (after, running, ended) = (BTreeMap::new(), vec![], BTreeSet::new());
        let mut run = Run { bench: bench(), after, running, ended };
        for op in &ops {
            run.step(op);
        }
        check_replay_and_restore(&mut run.bench.logged, seed);
    }
}
