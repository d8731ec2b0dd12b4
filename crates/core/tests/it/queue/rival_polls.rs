//! Several workers poll for their own items, and a stream of holds takes whatever becomes free.

use willow_core::{
    limiter::{Increment, Limit},
    queue::Order,
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, orders},
    polls::request,
};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, item},
};

/// The windows until each of the workers has got an item, at most 100. Each has a backlog in so many channels.
fn windows_until_all_are_served(order: &Order, workers: usize, channels: usize) -> usize {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", Limit::new(Some(1), Some(3_000)));
    let kinds: Vec<_> = (0..workers).map(|number| format!("w{number}")).collect();
    for kind in &kinds {
        bench.try_enqueue(
            (0..channels.max(50)).map(|n| item(&format!("pool=db kind={kind} n={}", n % channels), kind)).collect(),
        );
        bench.logged.pass(1);
    }
    let (key_values, (owner, within, costs)) = (kv("pool=db"), Default::default());
    let increment = Increment { key_values, amount: 1, hold_ttl_ms: None, wait_ms: 3_600_000, owner, within, costs };
    let mut all = Workers::new(bench, []);
    for step in 0..600 {
        while all.waiting_increments() == 0 {
            all.increment(increment.clone());
        }
        for kind in &kinds {
            all.take_or_wait(request(kind, order, 0));
        }
        if kinds.iter().all(|kind| all.starts.contains(kind)) {
            check_replay_and_restore(&mut all.bench.logged, step as u64);
            return step / 6;
        }
        all.bench.logged.pass(500);
        all.receive();
    }
    100
}

#[test]
fn failure_200_the_older_backlog_of_one_polling_worker_does_not_hold_up_the_others() {
    for (order, channels) in
        orders().into_iter().flat_map(|order| [1, 25, 900].map(|channels| (order.clone(), channels)))
    {
        let windows = windows_until_all_are_served(&order, 3, channels);
        assert!(windows <= 15, "{order:?}, {channels} channels: {windows}");
    }
    bugs::switch(Some(Bug::OldestPollHidesOthers));
    assert_eq!(windows_until_all_are_served(&Order::Priority, 3, 1), 100);
}
