//! What an estimate of a long queue costs.

use std::time::Instant;

use willow_core::{
    limiter::{Limit, Selector},
    limits::BATCH_ITEMS,
    queue::{Enqueue, Order},
};
use willow_forecast::when;
use willow_model::Key;

use crate::{
    score::Random,
    world::{Job, MINUTE, SECOND, World},
};

/// Prints the time of the fastest of five estimates, for some queues with 20 workers and a full history.
pub(crate) fn print() {
    println!("| queue | with an estimate | copy, ms | estimate, ms |\n|---|--:|--:|--:|");
    for (name, items, has_rule, is_fair, urgent_tenths) in [
        ("2,000 items", 2000, false, false, 1),
        ("2,000 items, a limit for each team", 2000, true, false, 1),
        ("2,000 items, limits and fair turns", 2000, true, true, 1),
        ("2,000 items, limits, most new work overtakes", 2000, true, false, 8),
        ("a million items in 100,000 channels, limits", 1_000_000, true, false, 1),
    ] {
        let world = world(items, has_rule, is_fair, urgent_tenths);
        let (mut copy_ms, mut estimate_ms, mut known) = (u128::MAX, u128::MAX, 0);
        for _ in 0..5 {
            let begun = Instant::now();
            let workload = world.copy("q", when::HISTORY_ENTRIES);
            copy_ms = copy_ms.min(begun.elapsed().as_millis());
            let begun = Instant::now();
            known = when::estimate(&workload).items.values().filter(|start| start.times.is_ok()).count();
            estimate_ms = estimate_ms.min(begun.elapsed().as_millis());
        }
        println!("| {name} | {known} | {copy_ms} | {estimate_ms} |");
    }
}

/// Work has arrived nearly as fast as it can be processed, some with a high priority. Then all these items arrive together.
fn world(items: usize, has_rule: bool, is_fair: bool, urgent_tenths: usize) -> World {
    let mut world = World::new();
    if has_rule {
        world.rule("teams", "team=*", Limit::At(2));
    }
    let order = if is_fair { Order::fair(Key::new("team").unwrap(), Vec::new()) } else { Order::Priority };
    world.workers_with(20, "w", |request| request.order = order.clone());
    let mut random = Random(1);
    let mut job = |number: usize, at_ms: u64| {
        let work_ms = (MINUTE as f64 * (0.5 * random.normal()).exp()) as u64;
        Job::new(at_ms, &format!("team=t{} build={}", number % 20, number % 100_000), work_ms)
    };
    world.plan((0..1200).map(|number| {
        let mut job = job(number, number as u64 * 4 * SECOND);
        job.item.options.priority = Some(i32::from(number % 10 < urgent_tenths));
        job
    }));
    world.run_until(1200 * 4 * SECOND);
    for first in (0..items).step_by(BATCH_ITEMS) {
        let items = (first..items.min(first + BATCH_ITEMS)).map(|number| job(number, 0).item).collect();
        world.ask(Enqueue { queue: Selector::Name("q".into()), items });
    }
    world
}
