//! A long job blocks work in one limit. That work keeps its other limits busy meanwhile, and starts when the job has ended.

use willow_core::{
    WaiterId,
    limiter::{CreateOverride, Increment, Limit, Selector},
    queue::{Delivery, Order},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, dice, orders},
    polls::request,
};
use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, data, item, with},
};

const LIMIT: u64 = 4;
const STEP_MS: u64 = 100;
const HOUR_MS: u64 = 3_600_000;
/// The steps while the long job runs, and the last ones of those, in which starts are counted.
const STEPS: u64 = 500;
const COUNTED: u64 = 200;
/// The most steps after that.
const STEPS_TO_START: u64 = 600;
const SECONDS: u64 = 1000;

/// How the blocked work asks for capacity.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Asks {
    WaitingWorker,
    PollingWorker,
    Hold,
}

#[derive(Debug)]
struct Scenario {
    /// For each limit, whether it is a rate limit. The blocked work needs all, and light items keep each busy.
    are_rates: Vec<bool>,
    /// The concurrency limit in which the long job runs.
    stuck: usize,
    /// Another limit, in which the blocked work is within its share.
    shared: Option<usize>,
    weight: u64,
    /// How many items or holds are blocked.
    count: usize,
    asks: Asks,
    order: Order,
}

struct Run<'a> {
    scenario: &'a Scenario,
    workers: Workers,
    /// Running items, each with the step in which it ends.
    ends: Vec<(u64, Delivery)>,
    /// Those of the light items under each limit.
    starts: Vec<u64>,
    holds: Vec<WaiterId>,
    has_started: bool,
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let mut draw = dice(seed);
        let limits = 2 + draw(3);
        let (stuck, shared) = (draw(limits) as usize, draw(3 * limits) as usize);
        Self {
            are_rates: (0..limits as usize).map(|limit| limit != stuck && draw(4) == 0).collect(),
            stuck,
            shared: Some(shared).filter(|it| *it != stuck && *it < limits as usize),
            weight: [1, 2, LIMIT, LIMIT][draw(4) as usize],
            count: [1, 1, 10][draw(3) as usize],
            asks: [Asks::WaitingWorker, Asks::PollingWorker, Asks::Hold][draw(3) as usize],
            order: orders()[draw(10).saturating_sub(4) as usize].clone(),
        }
    }

    /// The workers, and the long job.
    fn begin(&self) -> (Workers, Delivery) {
        let mut bench = Bench::new(config());
        for (limit, is_rate) in self.are_rates.iter().enumerate() {
            let terms = Limit::new(Some(LIMIT), is_rate.then_some(5 * STEP_MS));
            bench.rule_with(&format!("l{limit}"), &format!("l{limit}=1"), terms);
            bench.try_enqueue(vec![light(limit); 2 * LIMIT as usize]);
        }
        if let Some(limit) = self.shared {
            bench.logged.call(CreateOverride {
                rule: Selector::Name(format!("l{limit}").into()),
                name: "own".into(),
                key_values: pattern("kind=blocked"),
                limit: Limit::Unlimited,
                guarantee: Some(self.weight),
                anchor: None,
            });
        }
        let long = item(&format!("l{}=1 kind=long", self.stuck), "long");
        bench.enqueue(with(long, |it| it.weight = u32::try_from(LIMIT + 1 - self.weight).ok()));
        let mut asks = request("long", &Order::Priority, 0);
        asks.lease_ms = Some(HOUR_MS);
        let long = bench.take(asks).remove(0);
        let kinds = (0..self.are_rates.len()).map(|limit| format!("light{limit}"));
        let kinds = kinds.chain((self.asks == Asks::WaitingWorker).then(|| "blocked".to_owned()));
        (Workers::new(bench, kinds.map(|kind| request(&kind, &self.order, HOUR_MS))), long)
    }

    /// What has gone wrong in a run.
    fn faults(&self, seed: u64) -> Vec<String> {
        let (workers, long) = self.begin();
        let (starts, (ends, holds, has_started)) = (vec![0; self.are_rates.len()], Default::default());
        let (mut run, mut draw) = (Run { scenario: self, workers, ends, starts, holds, has_started }, dice(!seed));
        for step in 0..STEPS {
            if step == 10 {
                run.add_blocked();
            } else if step == STEPS - COUNTED {
                run.starts.fill(0);
            }
            run.step(step, &mut draw);
        }
        // A job takes five steps on average.
        let least = COUNTED * LIMIT / 5 * 85 / 100;
        let idle = run.starts.iter().enumerate().filter(|(limit, starts)| *limit != self.stuck && **starts < least);
        let mut faults: Vec<_> = idle.map(|(limit, starts)| format!("{starts} starts under l{limit}")).collect();
        if seed.is_multiple_of(20) {
            check_replay_and_restore(&mut run.workers.bench.logged, seed);
        }
        run.workers.bench.ack(&long);
        let has_started = (STEPS..STEPS + STEPS_TO_START).any(|step| {
            run.step(step, &mut draw);
            run.has_started
        });
        faults.extend((!has_started).then(|| "it starves".to_owned()));
        faults
    }
}

fn light(limit: usize) -> willow_core::queue::NewItem {
    item(&format!("l{limit}=1 kind=light{limit}"), &limit.to_string())
}

impl Run<'_> {
    fn add_blocked(&mut self) {
        let Scenario { are_rates, weight, count, asks, .. } = self.scenario;
        let limits: Vec<_> = (0..are_rates.len()).map(|limit| format!("l{limit}=1")).collect();
        for number in 0..*count {
            let keys = format!("{} kind=blocked n={number}", limits.join(" "));
            if *asks == Asks::Hold {
                let ((owner, within, costs), key_values, amount) = (Default::default(), kv(&keys), *weight);
                let hold =
                    Increment { key_values, amount, hold_ttl_ms: Some(500), wait_ms: HOUR_MS, owner, within, costs };
                self.holds.extend(self.workers.increment(hold));
            } else {
                self.workers.bench.enqueue(with(item(&keys, "blocked"), |it| it.weight = u32::try_from(*weight).ok()));
            }
        }
    }

    fn step(&mut self, step: u64, draw: &mut impl FnMut(u64) -> u64) {
        self.workers.bench.logged.pass(STEP_MS);
        self.workers.receive();
        for (_, done) in self.ends.extract_if(.., |(at, _)| *at <= step) {
            self.workers.bench.ack(&done);
            self.workers.receive();
        }
        if self.scenario.asks == Asks::PollingWorker && step.is_multiple_of(5) {
            self.workers.poll(&request("blocked", &self.scenario.order, 0));
            self.workers.receive();
        }
        while let Some(started) = self.workers.running.pop() {
            if let Ok(limit) = data(&started).parse::<usize>() {
                self.starts[limit] += 1;
                self.workers.bench.enqueue(light(limit));
                self.workers.receive();
            }
            self.has_started |= data(&started) == "blocked";
            self.ends.push((step + 3 + draw(5), started));
        }
        self.has_started |= self.holds.iter().any(|hold| !self.workers.is_waiting(*hold));
    }
}

fn failures(seeds: u64) -> impl Iterator<Item = String> {
    (0..seeds).filter_map(|seed| {
        let scenario = Scenario::draw(seed);
        let faults = scenario.faults(seed);
        (!faults.is_empty()).then(|| format!("seed {seed}: {faults:?} in {scenario:?}"))
    })
}

#[test]
fn blocked_work_keeps_no_other_limit_idle_and_starts_in_the_end() {
    let seeds =
        std::env::var_os("CONTENTION_SEEDS").map_or(60, |text| text.to_string_lossy().parse().expect("a number"));
    let failures: Vec<_> = failures(seeds).collect();
    assert!(failures.is_empty(), "{} fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn failure_181_the_model_catches_a_reservation_beside_the_long_job() {
    bugs::switch(Some(Bug::ReservesWhileBlocked));
    let failure = failures(60).next();
    bugs::switch(None);
    assert!(failure.as_ref().is_some_and(|it| it.contains("starts under")), "{failure:?}");
}

/// The seconds until a hold under the limits `a` and `c` is granted, at most `SECONDS`. Holders of each limit follow each other without a gap,
/// at different times. With `is_nested`, those of `a` need `c` for a moment to end.
fn seconds_until_both(job_s: u64, is_nested: bool) -> u64 {
    let mut bench = Bench::new(config());
    bench.rule("a", "a=1", 1);
    bench.rule("c", "c=1", 1);
    let mut workers = Workers::new(bench, [request("a", &Order::Priority, HOUR_MS)]);
    let hold = |keys, ttl_s: u64| {
        let ((owner, within, costs), hold_ttl_ms) = (Default::default(), Some(ttl_s * 1000));
        Increment { key_values: kv(keys), amount: 1, hold_ttl_ms, wait_ms: HOUR_MS, owner, within, costs }
    };
    workers.bench.try_enqueue(vec![item("a=1 kind=a", "a"); 100]);
    workers.receive();
    let both = workers.increment(hold("a=1 c=1", 1)).expect("an item runs");
    let (mut ran_s, mut nested, mut other) = (0, None, None);
    let is_granted = |second: &u64| {
        workers.bench.logged.pass(1000);
        workers.receive();
        if !is_nested && *second > job_s / 2 && !other.is_some_and(|it| workers.is_waiting(it)) {
            other = workers.increment(hold("c=1", job_s));
        }
        ran_s += 1;
        if is_nested && ran_s == job_s {
            nested = workers.increment(hold("c=1", 1));
        }
        if ran_s >= job_s && !nested.is_some_and(|it| workers.is_waiting(it)) && !workers.running.is_empty() {
            let done = workers.running.remove(0);
            workers.bench.ack(&done);
            ran_s = 0;
        }
        workers.receive();
        !workers.is_waiting(both)
    };
    let seconds = (0..SECONDS).find(is_granted).unwrap_or(SECONDS);
    if !bugs::is_on(Bug::ReservationDeadlocks) {
        check_replay_and_restore(&mut workers.bench.logged, job_s);
    }
    seconds
}

#[test]
fn failure_183_a_running_item_gets_the_limit_that_a_hold_keeps_while_it_waits_for_that_item() {
    let seconds = seconds_until_both(3, true);
    assert!(seconds < 30, "{seconds}");
    bugs::switch(Some(Bug::ReservationDeadlocks));
    let seconds = seconds_until_both(3, true);
    bugs::switch(None);
    assert_eq!(seconds, SECONDS);
}

#[test]
fn a_hold_keeps_one_limit_for_as_long_as_the_jobs_under_the_other_take() {
    let seconds = seconds_until_both(100, false);
    assert!((200..400).contains(&seconds), "{seconds}");
}
