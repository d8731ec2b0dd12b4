//! How much of a global limit short jobs can use, with the delays of real disks and networks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::future::join_all;
use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use willow_core::limiter::{CreateRule, Limit};
use willow_core::partition::PlanChange;
use willow_core::queue::{Enqueue, NewItem};
use willow_storage::log::Pace;

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, sleep_ms};

/// Besides this, a message between two nodes takes 1 ms, and so does one from or to a worker.
const SYNC_MS: u64 = 4;
const WARM_UP_MS: u128 = 1_000;
const MEASURED_MS: u128 = 4_000;
const TENANTS: u32 = 32;
const BACKLOG: u32 = 640;

#[derive(Debug)]
struct Disk;

impl Pace for Disk {
    fn turn(&self, turn: Box<dyn FnOnce() + Send>) {
        drop(SimRuntime::spawn(async move {
            sleep_ms(SYNC_MS).await;
            turn();
        }));
    }
}

#[derive(Clone, Copy, Debug)]
struct Load {
    /// Each rule has this limit.
    limit: u64,
    rules: &'static [&'static str],
    /// The items have each of these in turn.
    items: &'static [&'static str],
    workers: u64,
    /// The items of the backlog that are enqueued together.
    batch: u32,
}

/// The jobs that run at once on average, and the number of tenants that were served.
async fn measure(load: Load, changes: Vec<PlanChange>) -> (f64, usize) {
    let cluster = Cluster::with(3, |config| config.log.pace = Some(Arc::new(Disk))).await;
    let shop = Shop::create(&cluster).await;
    for change in changes {
        shop.change(change).await;
    }
    for (number, rule) in load.rules.iter().enumerate() {
        let name = format!("rule-{number}").into();
        shop.run(CreateRule { name, key_values: key_values(rule), ..global(Limit::At(load.limit)) }).await;
    }
    let item = |number: u32| {
        let rest = load.items[(number / TENANTS) as usize % load.items.len()];
        NewItem::new(key_values(&format!("tenant=t{} {rest}", number % TENANTS)), [0].into(), "text/plain")
    };
    for first in (0..BACKLOG).step_by(load.batch as usize) {
        shop.run(Enqueue { queue: queue(), items: (first..first + load.batch).map(item).collect() }).await;
    }
    let (from_ms, busy_ms, jobs) = (now_ms() + WARM_UP_MS, AtomicU64::new(0), AtomicU64::new(0));
    let (until_ms, running, tenants) =
        (from_ms + MEASURED_MS, Mutex::new(vec![0; load.rules.len()]), Mutex::new(Vec::new()));
    let work = || async {
        while now_ms() < until_ms {
            for delivery in deliveries(shop.run(dequeue(1_000)).await) {
                let count = |change: i64| {
                    for (rule, running) in load.rules.iter().zip(running.lock().iter_mut()) {
                        let applies =
                            key_values(rule).iter().all(|(key, value)| delivery.key_values.get(key) == Some(value));
                        *running += change * i64::from(applies);
                        assert!(*running <= load.limit as i64, "{rule} is exceeded");
                    }
                };
                sleep_ms(1).await;
                let began_ms = now_ms();
                count(1);
                // 100 ms on average. Equal jobs would fall into step, and hide collisions.
                sleep_ms(80 + jobs.fetch_add(1, Relaxed) * 17 % 41).await;
                count(-1);
                busy_ms.fetch_add(now_ms().min(until_ms).saturating_sub(began_ms.max(from_ms)) as u64, Relaxed);
                tenants.lock().extend(delivery.key_values.get("tenant").map(|tenant| format!("{tenant:?}")));
                sleep_ms(1).await;
                shop.run(ack(&delivery)).await;
                sleep_ms(2).await;
            }
        }
    };
    join_all((0..load.workers).map(|_| work())).await;
    (
        busy_ms.into_inner() as f64 / MEASURED_MS as f64,
        std::collections::BTreeSet::from_iter(tenants.into_inner()).len(),
    )
}

/// The jobs that run at once in 16 partitions, as a part of those in a plain space.
fn ratio(load: Load, has_own_groups: bool) -> f64 {
    let changes = [resize(16)].into_iter().chain(has_own_groups.then_some(PlanChange::Spread)).collect();
    let [(plain, _), (partitioned, tenants)] =
        [vec![], changes].map(|changes| SimRuntime::with_seed(1).block_on(Box::pin(measure(load, changes))));
    println!(
        "{load:?}: {plain:.2} jobs at once in a plain space, {partitioned:.2} of {tenants} tenants in 16 partitions"
    );
    assert!(tenants >= 12, "only {tenants} tenants had a turn");
    partitioned / plain
}

const ONE_LIMIT: Load = Load { limit: 8, rules: &["pool=all"], items: &["pool=all"], workers: 16, batch: 320 };

#[test]
fn partitions_use_nine_tenths_of_what_a_plain_space_does() {
    assert!(ratio(ONE_LIMIT, true) >= 0.9);
}

#[test]
fn they_do_so_under_two_limits_side_by_side() {
    let load = Load { limit: 4, rules: &["pool=a", "pool=b"], items: &["pool=a", "pool=b"], ..ONE_LIMIT };
    assert!(ratio(load, true) >= 0.9);
}

/// The two loans change hands one after the other. The result depends on the ages of the items, and a millisecond in the arrival of
/// a batch can move it by six points. So one backlog is no measure.
#[test]
fn they_use_a_little_less_under_two_limits_for_each_job() {
    let (rules, items) = (&["pool=all", "api=mail"], &["pool=all api=mail"]);
    let ratios = [320, 160, 64].map(|batch| ratio(Load { limit: 4, rules, items, workers: 8, batch }, true));
    assert!(ratios.iter().all(|ratio| *ratio >= 0.82), "{ratios:?}");
    assert!(ratios.iter().sum::<f64>() / 3.0 >= 0.87, "{ratios:?}");
}

/// A dequeue takes two writes instead of one. The only group is then always writing, and each acknowledgement waits for an entry.
#[test]
fn they_use_less_if_they_share_one_group_with_a_slow_disk() {
    assert!(ratio(ONE_LIMIT, false) >= 0.83);
}
