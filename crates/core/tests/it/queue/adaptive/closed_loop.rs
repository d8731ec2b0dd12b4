//! The control law against simulated services, whose capacity halves, doubles, and is gone for a minute.

use std::collections::BTreeMap;

use willow_core::{
    limiter::{Limit, Signal},
    queue::{Delivery, Dequeue, Settle},
};

use super::{ADAPTIVE, HOUR_MS, bench_with, rule, settlement};
use crate::support::queue::{Bench, dequeue, item, q};

const STEP_MS: u64 = 10;
const CALL_MS: u64 = 250;
const SLOTS: usize = 100;
/// The time that a limit may take to find a new capacity, and the time after that in which it is measured.
const SETTLING_MS: u64 = 10_000;
const MEASURED_MS: u64 = 15_000;

/// A worker, and the service that it calls.
struct Loop {
    bench: Bench,
    /// The service limits calls per second, with a burst of a tenth of that, and not concurrent calls.
    limits_rate: bool,
    /// In thousandths of a call.
    level: u64,
    /// By their end.
    calls: BTreeMap<(u64, u64), (Delivery, Option<Signal>)>,
    count: u64,
}

impl Loop {
    /// Returns the calls that were served, and those that were refused.
    fn run(&mut self, capacity: u64, for_ms: u64) -> (u64, u64) {
        let (mut served, mut refused) = (0, 0);
        for _ in 0..for_ms / STEP_MS {
            self.bench.logged.pass(STEP_MS);
            let now_ms = self.bench.logged.now_ms;
            self.level = self.level.saturating_sub(capacity * STEP_MS);
            let later = self.calls.split_off(&(now_ms + 1, 0));
            let ended = std::mem::replace(&mut self.calls, later);
            if !ended.is_empty() {
                let settlements = ended.values().map(|(it, signal)| settlement(it, *signal, None)).collect();
                self.bench.logged.call(Settle { queue: q(), settlements, next: None });
            }
            if self.bench.view().counts.waiting < 2 * SLOTS as u64 {
                self.bench.try_enqueue(vec![item("host=a", ""); 2 * SLOTS]);
            }
            let free = u32::try_from(SLOTS - self.calls.len()).expect("there are few slots");
            let request = (free > 0).then(|| Dequeue { lease_ms: Some(HOUR_MS), ..dequeue("", free, 0) });
            for delivery in request.map(|request| self.bench.take(request)).unwrap_or_default() {
                let signal = self.call(capacity);
                *(if signal.is_none() { &mut served } else { &mut refused }) += 1;
                self.count += 1;
                let takes_ms = if signal.is_none() { CALL_MS - 50 + self.count * 37 % 11 * 10 } else { STEP_MS };
                self.calls.insert((now_ms + takes_ms, self.count), (delivery, signal));
            }
            self.bench.logged.log.clear();
        }
        (served, refused)
    }

    fn call(&mut self, capacity: u64) -> Option<Signal> {
        let in_service = self.calls.values().filter(|(_, signal)| signal.is_none()).count() as u64;
        match () {
            () if capacity == 0 => return Some(Signal::Down),
            () if self.limits_rate && self.level <= capacity * 100 => self.level += 1000,
            () if !self.limits_rate && in_service < capacity => {}
            () => return Some(Signal::Overloaded),
        }
        None
    }
}

fn follows_the_capacity(limit: Limit, capacity: u64) {
    let (bench, limits_rate) = (bench_with(rule(limit, ADAPTIVE), 0), limit.per_ms().is_some());
    let mut run = Loop { bench, limits_rate, level: 0, calls: BTreeMap::new(), count: 0 };
    for capacity in [capacity, capacity / 2, 2 * capacity, 0, capacity] {
        if capacity == 0 {
            run.run(0, 1000);
            assert!(run.run(0, 59_000).1 <= 16, "an outage costs only probes");
            continue;
        }
        run.run(capacity, SETTLING_MS);
        let best = capacity * MEASURED_MS / if limits_rate { 1000 } else { CALL_MS };
        let (served, refused) = run.run(capacity, MEASURED_MS);
        let figures = format!("capacity {capacity}: {served} of {best} calls served, {refused} refused");
        assert!(served * 100 >= best * 90 && refused * 100 <= (served + refused) * 3, "{figures}");
    }
    assert_eq!(run.bench.dead(), [""; 0]);
}

#[test]
fn a_concurrency_limit_keeps_nine_tenths_of_the_best_throughput_with_few_refusals() {
    follows_the_capacity(Limit::At(200), 20);
}

#[test]
fn a_rate_limit_keeps_nine_tenths_of_the_best_throughput_with_few_refusals() {
    follows_the_capacity(Limit::new(Some(1000), Some(1000)), 80);
}
