//! Clients work while their space is partitioned, split, isolated and joined again, and while nodes crash.
//!
//! `WILLOW_SEEDS=10..50` runs other seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use futures_util::future::join_all;
use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use willow_core::Refusal;
use willow_core::limiter::{self, Limit};
use willow_core::locker::{self, QueryLocks};
use willow_core::partition::PlanChange;
use willow_core::queue::{Dequeue, GetQueue};

use super::shop::*;
use crate::GroupId;
use crate::testing::commands::{grant, release};
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, sleep_ms};

const TENANTS: u32 = 8;
const LIMIT: u32 = 3;
/// A global rate limit on checks, and one for each tenant.
const CHECKS: u64 = 60;
const CHECKS_PER_TENANT: u64 = 9;
/// Locks that are held all the time. Their names are the numbers from 0.
const STABLE: u32 = 30;

struct Run {
    shop: Shop,
    seed: u64,
    draws: AtomicU32,
    is_ending: AtomicBool,
    is_partitioned: AtomicBool,
    /// Items and holds that clients have at this moment.
    in_use: AtomicU32,
    unfinished: Mutex<BTreeSet<u32>>,
    /// For each tenant: the last fencing token, and whether a client has the lock.
    locks: Mutex<BTreeMap<u32, (u64, bool)>>,
}

impl Run {
    fn below(&self, end: u32) -> u32 {
        let hash = blake3::hash(format!("{} {}", self.seed, self.draws.fetch_add(1, Relaxed)).as_bytes());
        u32::from_le_bytes(*hash.as_bytes().first_chunk().expect("32 bytes")) % end
    }

    /// Pauses, and returns whether the run goes on.
    async fn pause(&self, max_ms: u32) -> bool {
        sleep_ms(self.below(max_ms).into()).await;
        !self.is_ending.load(Relaxed)
    }

    async fn use_capacity(&self) {
        assert!(self.in_use.fetch_add(1, Relaxed) < LIMIT, "the global limit is exceeded");
        self.pause(400).await;
        self.in_use.fetch_sub(1, Relaxed);
    }

    async fn produce(&self) {
        let mut next = 0;
        while self.pause(1_000).await {
            let numbers = next..next + if next == 0 { 30 } else { 1 + self.below(3) };
            next = numbers.end;
            self.unfinished.lock().extend(numbers.clone());
            self.shop.run(enqueue(numbers.map(|number| (self.below(TENANTS), number)))).await;
        }
    }

    async fn work(&self, wait_ms: u64) {
        let mut idle = 0;
        while self.pause(500).await || !self.unfinished.lock().is_empty() {
            idle += 1;
            assert!(idle < 1_000, "lost items: {:?}", self.unfinished.lock());
            let request = format!("dequeue {}", self.below(u32::MAX));
            let take = || async {
                deliveries(
                    self.shop
                        .try_run_as(&request, Dequeue { lease_ms: Some(40_000), ..dequeue(wait_ms) })
                        .await
                        .expect("items"),
                )
            };
            for delivery in take().await {
                self.use_capacity().await;
                assert_eq!(take().await.first().map(ack), Some(ack(&delivery)), "a retry gets the same item");
                let number = self.shop.number_of(&delivery).await;
                assert!(self.unfinished.lock().remove(&number), "item {number} ran twice");
                self.shop.run(ack(&delivery)).await;
                idle = 0;
            }
        }
    }

    async fn hold(&self) {
        while self.pause(500).await {
            match self.shop.try_run(hold(self.below(TENANTS), self.below(2_000).into())).await {
                Ok(held) => {
                    self.use_capacity().await;
                    self.shop.run(release_hold(&held)).await;
                }
                Err(Refusal::Limit(limiter::Error::LimitReached { .. })) => {}
                Err(refusal) => panic!("{refusal:?}"),
            }
        }
    }

    async fn check(&self) {
        let mut admitted = [0; TENANTS as usize];
        while self.pause(400).await {
            let tenant = self.below(TENANTS);
            admitted[tenant as usize] += u64::from(passed(&self.shop.run(check(tenant)).await));
        }
        for (tenant, admitted) in (0..).zip(&mut admitted) {
            while *admitted <= CHECKS_PER_TENANT && passed(&self.shop.run(check(tenant)).await) {
                *admitted += 1;
            }
        }
        assert!(
            admitted.iter().sum::<u64>() == CHECKS && admitted.iter().all(|it| *it <= CHECKS_PER_TENANT),
            "{admitted:?}"
        );
    }

    async fn lock(&self) {
        while self.pause(200).await {
            let tenant = self.below(2);
            let held = self.shop.run(lock(tenant, STABLE, 200_000)).await;
            let token = grant(&held).1.0;
            let (last, is_held) = self.locks.lock().insert(tenant, (token, true)).unwrap_or_default();
            assert!(token > last && !is_held, "token {token} after {last}, held: {is_held}");
            self.pause(300).await;
            self.locks.lock().insert(tenant, (token, false));
            self.shop.run(release(&held)).await;
        }
    }

    async fn page(&self, expected: &[willow_model::Id]) {
        // Page tokens of the unpartitioned space are refused later.
        while !self.is_partitioned.load(Relaxed) {
            sleep_ms(100).await;
        }
        while self.pause(500).await {
            let mut read =
                QueryLocks { query: format!("name < {STABLE} order by name limit 7").parse().expect("a query") };
            let mut seen = Vec::new();
            while seen.is_empty() || read.query.page_token.is_some() {
                let page = self.shop.read(read.clone()).await;
                seen.extend(page.items.iter().map(|lock: &locker::View| lock.id));
                read.query.page_token = page.next_page_token;
                self.pause(300).await;
            }
            assert_eq!(seen, expected);
        }
    }

    /// Crashes one node, which is often the one that runs the transfers and lends the capacity.
    async fn crash(&self, cluster: &mut Cluster) {
        let soon = self.below(2) == 0;
        self.pause(if soon { 250 } else { 2_000 }).await;
        let any = u64::from(1 + self.below(cluster.computers.len() as u32));
        let id = cluster.leader(GroupId::DATA).filter(|_| self.below(2) == 0).unwrap_or(any);
        let node = self.shop.nodes.lock().remove(&id).expect("it runs");
        assert!(!node.inner.has_diverged());
        node.inner.running.end().await;
        drop(node);
        cluster.crash(id as usize - 1);
        sleep_ms(u64::from(300 + self.below(3_000))).await;
        cluster.start(id as usize - 1).await;
        self.shop.nodes.lock().insert(id, cluster.node(id).clone());
    }

    async fn operate(&self, cluster: &mut Cluster) {
        for change in [resize(2), isolate(0), resize(4), PlanChange::Rejoin(value(0)), isolate(1)] {
            sleep_ms(1_500).await;
            futures_util::future::join(self.shop.change(change), self.crash(cluster)).await;
            self.is_partitioned.store(true, Relaxed);
        }
        self.is_ending.store(true, Relaxed);
    }
}

async fn simulate(seed: u64) {
    let mut cluster =
        Cluster::with(3 + seed % 2 * 2, |config| (config.digest_interval_ms, config.snapshot_commands) = (1_000, 300))
            .await;
    let shop = Shop::create(&cluster).await;
    shop.run(global(Limit::At(LIMIT.into()))).await;
    shop.run(rate("all", "via=gateway", CHECKS)).await;
    shop.run(rate("each", "via=gateway tenant=*", CHECKS_PER_TENANT)).await;
    let mut stable = Vec::new();
    for name in 0..STABLE {
        stable.push(grant(&shop.run(lock(name % TENANTS, name, 0)).await).0);
    }
    let (draws, is_ending, is_partitioned, in_use, unfinished, locks) = Default::default();
    let run = Run { shop, seed, draws, is_ending, is_partitioned, in_use, unfinished, locks };
    tokio::join!(
        Box::pin(run.operate(&mut cluster)),
        run.produce(),
        run.check(),
        join_all([0, 1_000, 3_000].map(|wait_ms| run.work(wait_ms))),
        join_all([run.hold(), run.hold()]),
        join_all([run.lock(), run.lock(), run.lock()]),
        run.page(&stable),
    );
    let counts = run.shop.read(GetQueue { queue: queue() }).await.counts;
    assert_eq!((counts.waiting, counts.delayed, counts.in_flight), (0, 0, 0));
    // No capacity is lost.
    for tenant in 0..LIMIT {
        run.shop.run(hold(tenant, 30_000)).await;
    }
    assert!(cluster.running().all(|node| !node.inner.has_diverged()));
}

#[test]
fn nothing_is_lost_doubled_or_exceeded() {
    let seeds = std::env::var("WILLOW_SEEDS").unwrap_or_else(|_| "0..2".to_owned());
    let (first, end) = seeds.split_once("..").expect("a range");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let run = std::panic::catch_unwind(|| SimRuntime::with_seed(seed).block_on(Box::pin(simulate(seed))));
        assert!(run.is_ok(), "seed {seed}");
    }
}
