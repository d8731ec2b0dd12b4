//! Compares the number of startable items with what dequeues then deliver.

use std::collections::BTreeMap;

use proptest::test_runner::Config;
use willow_core::{
    limiter::{CalendarPeriod, Costs, CreateOverride, CreateRule, Increment, Limit, RuleMode, Selector, UpdateRule},
    queue::{After, CountStartable, Delivery, NewItem, Other, PauseKind, Reason, Resume, Startable, Timing},
};
use willow_model::Id;

use crate::support::{
    kv, pattern,
    queue::{Bench, config, dequeue, item, q},
};

/// Enough for 100 channels by priority.
const SMALL_BUDGET: usize = 4400;

fn count(bench: &mut Bench, max_rows: usize) -> Startable {
    bench.logged.finish_jobs();
    // A node handles deadlines as soon as they are due.
    bench.logged.pass(0);
    bench.logged.read(CountStartable { queue: q(), max_rows, totals: BTreeMap::new() })
}

fn take_all(bench: &mut Bench) -> Vec<Delivery> {
    let batches = std::iter::repeat_with(|| bench.take(dequeue("", 100, 0)));
    batches.take_while(|batch| !batch.is_empty()).flatten().collect()
}

/// Only in the last shape does the number of deliveries depend on the order of the channels.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    /// Equal items, and buckets that are disjoint or contain each other.
    Nested,
    /// Any items, but channels share no bucket.
    Separate,
    Overlapping,
}

struct World {
    bench: Bench,
    shape: Shape,
    random: u64,
    items: Vec<Id>,
    running: Vec<Delivery>,
    rules: Vec<(String, &'static str)>,
}

impl Drop for World {
    fn drop(&mut self) {
        for batch in self.bench.logged.log.iter().filter(|_| std::thread::panicking()) {
            batch.envelopes.iter().for_each(|envelope| eprintln!("{} {:?}", batch.time_ms, envelope.command));
        }
    }
}

impl World {
    fn below(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    fn one_of<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        all.get(self.below(all.len().max(1) as u64) as usize).cloned()
    }

    fn channel(&mut self) -> String {
        format!("app=x tenant=t{} user=u{}", self.below(3), self.below(2))
    }

    fn enqueue(&mut self) {
        let mut new = item(&self.channel(), "");
        let (weight, tokens) = if self.shape == Shape::Nested { (1, 2) } else { (1 + self.below(3), self.below(4)) };
        (new.options.weight, new.costs) = (Some(weight as u32), Costs::from_iter([("tokens", tokens)]));
        new.options.priority = Some(self.below(2) as i32);
        match self.below(12) {
            0 | 1 => new.options.in_order = Some(true),
            2 => new.options.updatable = Some(true),
            _ => {}
        }
        match self.below(8) {
            0 => new.delay_ms = 30,
            1 => {
                let other = self.one_of(&self.items.clone());
                let after = other.map(|id| After {
                    others: vec![Other::Item(id)],
                    ignores_failures: false,
                    ended: Vec::new(),
                    within: None,
                });
                new.timing = Some(Box::new(Timing { due_ms: None, postpone_max_ms: None, after, newest_known: None }));
            }
            _ => {}
        }
        self.items.extend(self.bench.try_enqueue(vec![new]).into_iter().flatten().map(|added| added.item));
    }

    fn add_rule(&mut self, name: String) {
        let all = ["tenant=* user=*", "tenant=*", "app=*", "user=*"];
        let kinds = match self.shape {
            Shape::Separate => 1,
            Shape::Nested => 3,
            Shape::Overlapping => 4,
        };
        let (keys, most) = (all[self.below(kinds) as usize], self.below(12));
        let limit = match self.below(4) {
            0 => Limit::Window { limit: Some(most), per_ms: 1000, calendar: None },
            1 => Limit::each(CalendarPeriod::Month, Some(2 * most)),
            _ => Limit::At(most),
        };
        let mode = if self.below(5) == 0 { RuleMode::Shadow } else { RuleMode::Enforce };
        let (key_values, unit) = (pattern(keys), (self.below(3) == 0).then(|| "tokens".into()));
        let rule = CreateRule {
            name: name.as_str().into(),
            key_values,
            limit,
            mode,
            unit,
            beside: true,
            zone: None,
            anchor: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        };
        self.rules.extend(self.bench.apply(rule).is_ok().then_some((name, keys)));
    }

    fn change_rule(&mut self, name: String) {
        let Some((rule, keys)) = self.one_of(&self.rules.clone()) else { return };
        let (rule, most) = (Selector::Name(rule.into()), self.below(8));
        if self.below(3) == 0 {
            let update = UpdateRule {
                rule,
                name: None,
                key_values: None,
                limit: Limit::At(most),
                mode: RuleMode::Enforce,
                if_match: None,
                zone: None,
                anchor: None,
                unit: None,
                owner: None,
                successor: None,
                flow: Default::default(),
            };
            return drop(self.bench.apply(update));
        }
        let (keys, limit, guarantee) = match keys {
            "app=*" => ("app=* tenant=t0".to_owned(), Limit::Unlimited, Some(1 + most / 3)),
            "user=*" => ("tenant=t1 user=*".to_owned(), Limit::At(most), None),
            _ => (keys.replace("tenant=*", "tenant=t1"), Limit::At(most), None),
        };
        let (name, key_values) = (name.into(), pattern(&keys));
        drop(self.bench.apply(CreateOverride { rule, name, key_values, limit, guarantee, anchor: None }));
    }

    fn step(&mut self, step: u64) {
        match self.below(24) {
            0 | 1 if self.rules.len() < 4 => self.add_rule(format!("r{step}")),
            2 | 3 => self.change_rule(format!("o{step}")),
            4 => {
                let query = (self.below(5) > 0).then_some(r#"tenant = "t2""#);
                self.bench.pause(query, PauseKind::Dequeue);
            }
            5 => {
                for query in [None, r#"tenant = "t2""#.parse().ok()] {
                    drop(self.bench.apply(Resume { queue: q(), query }));
                }
            }
            6 => {
                let increment = Increment {
                    key_values: kv(&self.channel()),
                    amount: 1 + self.below(5),
                    hold_ttl_ms: Some(1000),
                    wait_ms: 1000,
                    owner: None,
                    within: Box::default(),
                    costs: Costs::NONE,
                };
                drop(self.bench.apply(increment));
            }
            7 => self.running.extend(self.bench.take(dequeue("", 2, 0))),
            8 | 9 => self.running.drain(..self.running.len().min(3)).for_each(|done| self.bench.ack(&done)),
            10 if self.below(2) == 0 => {
                self.running.clear();
                self.bench.logged.pass(600);
            }
            _ => self.enqueue(),
        }
    }
}

/// How often a limit has capacity for the next item of a channel, but keeps it for a waiter. Depending on its order, a dequeue
/// makes a heavier item such a waiter instead of delivering a lighter one.
fn kept_from_lighter(bench: &Bench) -> usize {
    let channels = (0..6).filter_map(|n| bench.explain(&format!("app=x tenant=t{} user=u{}", n / 2, n % 2)));
    let limits = channels.flat_map(|channel| channel.reasons).flat_map(|reason| match reason {
        Reason::Limited(limits) => limits,
        _ => Vec::new(),
    });
    limits.filter(|it| it.waiting > 0 && it.used + it.requested <= it.limit).count()
}

/// Returns in how many rounds all items were held back, and in how many only some.
fn compare(seed: u64) -> (u32, u32) {
    let (mut held_back, mut partly_started) = (0, 0);
    let shape = [Shape::Nested, Shape::Separate, Shape::Overlapping][seed as usize % 3];
    let mut world =
        World { bench: Bench::new(config()), shape, random: seed, items: vec![], running: vec![], rules: vec![] };
    for round in 0..4 {
        (0..20).for_each(|step| world.step(round * 20 + step));
        let (counted, hurried) = (count(&mut world.bench, usize::MAX), count(&mut world.bench, 130));
        let kept_before = kept_from_lighter(&world.bench);
        let (waiting, taken) = (world.bench.view().counts.waiting, take_all(&mut world.bench));
        let delivered = taken.len() as u64;
        let context = format!("seed {seed}, round {round}, {shape:?}: {delivered} delivered, {counted:?}, {hurried:?}");
        assert!(!counted.is_estimate, "{context}");
        assert!(counted.items == 0 || delivered > 0 || kept_from_lighter(&world.bench) > kept_before, "{context}");
        for count in [&counted, &hurried].into_iter().filter(|count| !count.may_have_more) {
            assert!(count.items > 0 || delivered == 0, "{context}");
            assert!(shape == Shape::Overlapping || count.items == delivered, "{context}");
        }
        assert_eq!(count(&mut world.bench, usize::MAX).items, 0, "{context}");
        held_back += u32::from(delivered == 0 && waiting > 0);
        partly_started += u32::from((1..waiting).contains(&delivered));
        world.running.extend(taken);
    }
    (held_back, partly_started)
}

#[test]
fn the_count_is_what_dequeues_then_deliver() {
    let (mut held_back, mut partly_started, mut failed) = (0, 0, Vec::new());
    for seed in 0..u64::from(Config::default().cases / 3).max(100) {
        match std::panic::catch_unwind(|| compare(seed)) {
            Ok((all, some)) => (held_back, partly_started) = (held_back + all, partly_started + some),
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "the seeds {failed:?} fail");
    assert!(held_back > 20 && partly_started > 100, "{held_back} {partly_started}");
}

fn enqueue_jobs(bench: &mut Bench, tenant: &str, jobs: std::ops::Range<u32>) {
    bench.try_enqueue(jobs.map(|job| item(&format!("tenant={tenant} job=j{job}"), "")).collect());
}

#[test]
fn large_blocked_tenants_do_not_hide_a_small_one() {
    let mut bench = Bench::new(config());
    bench.rule("each", "tenant=*", 3);
    bench.pause(Some(r#"tenant = "paused""#), PauseKind::Dequeue);
    for (tenant, jobs) in [("paused", 0..900), ("large", 0..900), ("small", 0..2), ("large", 900..1800)] {
        enqueue_jobs(&mut bench, tenant, jobs);
    }
    bench.enqueue(item("job=without-tenant", ""));
    let counted = count(&mut bench, SMALL_BUDGET);
    assert_eq!((counted.items, counted.is_estimate), (3 + 2 + 1, false));
}

#[test]
fn a_full_limit_of_the_whole_queue_ends_the_count() {
    let mut bench = Bench::new(config());
    bench.rule("all", "_willow_queue_name=q", 2);
    enqueue_jobs(&mut bench, "a", 0..300);
    let counted = count(&mut bench, SMALL_BUDGET);
    assert!(counted.items == 2 && !counted.is_estimate && counted.rows < 100, "{counted:?}");
}

#[test]
fn an_incomplete_count_says_so_until_a_worker_has_tried_the_channels() {
    let mut bench = Bench::new(config());
    bench.rule("none", "job=*", 0);
    enqueue_jobs(&mut bench, "a", 0..300);
    let counted = count(&mut bench, SMALL_BUDGET);
    assert!(counted.items == 0 && counted.may_have_more && counted.rows < SMALL_BUDGET + 100, "{counted:?}");
    bench.wait(dequeue("", 1, 1000));
    let counted = count(&mut bench, SMALL_BUDGET);
    assert!(counted.items == 0 && !counted.is_estimate, "{counted:?}");
}

#[test]
fn a_long_channel_is_extrapolated_within_its_limits() {
    let mut bench = Bench::new(config());
    let items: Vec<NewItem> = vec![item("tenant=a", ""); 700];
    (0..2).for_each(|_| drop(bench.try_enqueue(items.clone())));
    assert_eq!(count(&mut bench, SMALL_BUDGET).items, 1400);
    bench.rule("each", "tenant=*", 1200);
    let counted = count(&mut bench, SMALL_BUDGET);
    assert!(counted.items == 1200 && counted.is_estimate && counted.rows < 1100, "{counted:?}");
}
