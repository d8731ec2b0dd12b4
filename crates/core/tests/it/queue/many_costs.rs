//! Turns, and the work for a start, do not depend on how many different weights wait.

use willow_core::{
    limiter::Limit,
    queue::{Dequeue, Order},
};
use willow_model::{Key, visits};

use super::contention::{Workers, worker};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, item, with},
};

const TENANTS: u32 = 300;
const ROUNDS: usize = 4;

/// The turns of each tenant after some rounds, and the rows that were read meanwhile.
fn turns(order: &Order, per_ms: Option<u64>, weight_of: impl Fn(u32) -> u32) -> (Vec<usize>, u64) {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", Limit::new(Some(10_000), per_ms));
    for _ in 0..2 * ROUNDS {
        let new = |tenant: u32| item(&format!("pool=db tenant={tenant}"), &tenant.to_string());
        bench.try_enqueue(
            (0..TENANTS).map(|tenant| with(new(tenant), |it| it.weight = Some(weight_of(tenant)))).collect(),
        );
    }
    let request = Dequeue { max_items: 1, lease_ms: Some(3_600_000), ..worker("", order.clone()) };
    let mut workers = Workers::new(bench, vec![request; 16]);
    let _before = visits::take();
    while workers.starts.len() < ROUNDS * TENANTS as usize {
        workers.bench.logged.finish_jobs();
        if !workers.running.is_empty() {
            let done = workers.running.remove(0);
            workers.bench.ack(&done);
        }
        workers.bench.logged.pass(7);
        workers.receive();
    }
    let rows = visits::take();
    check_replay_and_restore(&mut workers.bench.logged, 1);
    let turns_of = |tenant: u32| workers.starts.iter().filter(|start| start.parse() == Ok(tenant)).count();
    ((0..TENANTS).map(turns_of).collect(), rows as u64)
}

#[test]
fn tenants_with_different_weights_get_equal_turns_for_little_more_work() {
    let fair = Order::fair(Key::new("tenant").expect("a key"), vec![]);
    for order in [fair, Order::RoundRobin { cursor: "c".into() }, Order::LongestIdle, Order::Oldest] {
        for per_ms in [None, Some(100)] {
            let (_, rows_if_equal) = turns(&order, per_ms, |_| 2000);
            let (turns, rows) = turns(&order, per_ms, |tenant| 100 + tenant * 1201 % 3800);
            assert!(turns.iter().all(|turns| turns.abs_diff(ROUNDS) <= 1), "{order:?}, {per_ms:?}: {turns:?}");
            assert!(
                rows <= 3 * rows_if_equal,
                "{order:?}, {per_ms:?}: {rows} rows, and {rows_if_equal} with equal weights"
            );
        }
    }
}
