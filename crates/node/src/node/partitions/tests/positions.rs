//! Waiters keep their position through any series of failovers, lost connections and resent requests, in every placement.

use futures_util::future::{join, join_all};
use openraft::AsyncRuntime as _;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use willow_core::Command;
use willow_core::limiter::{CreateRule, Limit};
use willow_core::queue::Dequeue;
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::queue::dequeue;
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{GroupId, NodeId};

const WAITERS: u32 = 6;
const TENANTS: u32 = 4;
const WAIT_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Waiter {
    Worker,
    Hold,
    Lock,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Placement {
    Plain,
    Partitioned,
    /// Tenant 0 also has a partition of its own.
    IsolatedValue,
}

#[derive(Clone, Copy, Debug)]
struct Load {
    waiter: Waiter,
    placement: Placement,
    /// After this time, a waiter is told that it still waits.
    patience_ms: u64,
    /// It resends its request up to so much later.
    pause_ms: u64,
    /// Whether waiters lose their connection, also right after they have made one.
    has_cuts: bool,
    crashes: u32,
    /// Whether all nodes crash at once.
    is_blackout: bool,
}

impl Load {
    fn random(random: &mut StdRng) -> Self {
        let placements = [Placement::Plain, Placement::Partitioned, Placement::IsolatedValue, Placement::IsolatedValue];
        Self {
            waiter: *[Waiter::Worker, Waiter::Worker, Waiter::Worker, Waiter::Hold, Waiter::Lock]
                .choose(random)
                .unwrap(),
            placement: *placements.choose(random).unwrap(),
            patience_ms: *[2_000, 25_000, WAIT_MS].choose(random).unwrap(),
            pause_ms: *[0, 5_000].choose(random).unwrap(),
            has_cuts: random.random_ratio(1, 3),
            crashes: random.random_range(0..7),
            is_blackout: random.random_ratio(1, 6),
        }
    }

    fn request(self) -> Command {
        match self.waiter {
            Waiter::Worker => Dequeue { max_items: 1, lease_ms: Some(WAIT_MS), ..dequeue(WAIT_MS) }.into(),
            Waiter::Hold => hold(0, WAIT_MS).into(),
            Waiter::Lock => lock(0, 0, WAIT_MS).into(),
        }
    }

    async fn crash_nodes(self, cluster: &mut Cluster, shop: &Shop, random: &mut StdRng) {
        sleep_ms(*[1_000, 20_000].choose(random).unwrap()).await;
        for _ in 0..self.crashes {
            if self.placement == Placement::IsolatedValue {
                // Its partition then outlasts some failovers of the others. Without a leader, this fails.
                let _moved = cluster.node(1).transfer_leader(GroupId(2), NodeId(random.random_range(1..=3))).await;
            }
            let any = random.random_range(1..=3);
            let one = cluster.leader(GroupId::DATA).filter(|_| random.random_ratio(3, 4)).unwrap_or(any);
            let crashed = if self.is_blackout { vec![1, 2, 3] } else { vec![one] };
            for id in &crashed {
                shop.crash(cluster, *id).await;
            }
            sleep_ms(random.random_range(100..4_000)).await;
            for id in crashed {
                shop.restart(cluster, id).await;
            }
            sleep_ms(random.random_range(100..8_000)).await;
        }
    }
}

/// The waiters in the order in which they were served. They began to wait in the order of their numbers.
async fn served(load: Load, seed: u64) -> Vec<u32> {
    let mut cluster = Cluster::of(3).await;
    let shop = &Shop::create(&cluster).await;
    if load.placement != Placement::Plain {
        shop.change(resize(3)).await;
    }
    if load.placement == Placement::IsolatedValue {
        shop.change(isolate(0)).await;
    }
    let mut granted = None;
    if load.waiter == Waiter::Hold {
        shop.run(CreateRule { key_values: key_values("tenant=t0"), ..global(Limit::At(1)) }).await;
    }
    if load.waiter != Waiter::Worker {
        granted = Some(shop.run(load.request()).await);
    }
    let (order, granted, is_calm) = (&Mutex::new(Vec::new()), &Mutex::new(granted), &Mutex::new(true));
    let waiter = async |number: u32| {
        let (request, command) = (format!("waiter {number}"), load.request());
        let random = &mut StdRng::seed_from_u64(seed << 8 | u64::from(number));
        sleep_ms(u64::from(number) * 300).await;
        let outcome = loop {
            let connected_ms = *[1, 2, 5, 20, 1_000, 5_000].choose(random).unwrap();
            let cut = async {
                sleep_ms(connected_ms).await;
                while *is_calm.lock() || !load.has_cuts {
                    sleep_ms(connected_ms.max(700)).await;
                }
            };
            tokio::select! {
                biased;
                answer = shop.wait_as(&request, &command, load.patience_ms) => match answer {
                    Some(outcome) => break outcome,
                    None => sleep_ms(random.random_range(0..=load.pause_ms)).await,
                },
                () = cut => sleep_ms(random.random_range(1..300)).await,
            }
        };
        order.lock().push(number);
        *granted.lock() = Some(outcome);
    };
    let operator = async {
        let random = &mut StdRng::seed_from_u64(!seed);
        sleep_ms(u64::from(WAITERS) * 300 + 500).await;
        *is_calm.lock() = false;
        load.crash_nodes(&mut cluster, shop, random).await;
        *is_calm.lock() = true;
        sleep_ms(10_000).await;
        for number in 0..WAITERS {
            let last = granted.lock().take();
            match (load.waiter, last) {
                (Waiter::Hold, Some(held)) => shop.run(release_hold(&held)).await,
                (Waiter::Lock, Some(held)) => shop.run(release_lock(&held)).await,
                _ => shop.run(enqueue([(random.random_range(0..TENANTS), number)])).await,
            };
            while granted.lock().is_none() {
                sleep_ms(500).await;
            }
        }
    };
    join(join_all((0..WAITERS).map(waiter)), operator).await;
    order.lock().clone()
}

#[test]
fn waiters_keep_their_position_in_random_outages() {
    let is_out_of_order = |seed: &u64| {
        let load = Load::random(&mut StdRng::seed_from_u64(*seed));
        let order = SimRuntime::with_seed(*seed).block_on(Box::pin(served(load, *seed)));
        println!("seed {seed}: {}, {order:?}, {load:?}", order.is_sorted());
        !order.is_sorted()
    };
    let failed: Vec<u64> = seeds(12).filter(is_out_of_order).collect();
    assert!(failed.is_empty(), "seeds: {failed:?}");
}

const WORKERS: Load = Load {
    waiter: Waiter::Worker,
    placement: Placement::IsolatedValue,
    patience_ms: WAIT_MS,
    pause_ms: 0,
    has_cuts: false,
    crashes: 2,
    is_blackout: false,
};

/// Whether the waiters are served in order in each of a few runs.
async fn keeps_order(load: Load) -> bool {
    for seed in 0..3 {
        if !Box::pin(served(load, seed)).await.is_sorted() {
            return false;
        }
    }
    true
}

#[test]
fn failure_198_a_worker_keeps_its_position_if_a_failover_comes_before_it_has_resent_its_request() {
    catches(&[Bug::FailedWaitEndsCopies], || {
        keeps_order(Load { patience_ms: 2_000, pause_ms: 5_000, crashes: 4, ..WORKERS })
    });
}

#[test]
fn failure_199_a_worker_keeps_its_position_if_a_resent_request_is_cut_short() {
    catches(&[Bug::CutRetryEndsCopy], || keeps_order(Load { has_cuts: true, ..WORKERS }));
}
