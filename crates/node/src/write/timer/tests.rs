//! Quiet times on simulated computers.

use openraft::{AsyncRuntime, Instant as _};
use openraft_rt_sim::{SimInstant, SimRuntime};
use willow_core::Outcome;
use willow_core::locker::{Acquire, LockRequest, Mode};
use willow_model::KeyValues;

use crate::Node;
use crate::testing::commands::holds;
use crate::testing::{Cluster, sleep_ms, until};

/// How long the lock is held, in ms.
const TTL_MS: u64 = 60_000;
/// How much longer it may last, in ms: each restart may cost two quiet times and an election.
const LATE_MS: u128 = 15_000;

async fn take_lock(node: &Node) -> Outcome {
    let key_values = KeyValues::user([("name", "quiet")]).expect("valid key values");
    let locks = vec![LockRequest { key_values, mode: Mode::Exclusive }];
    let acquire =
        Acquire { locks, session: None, ttl_ms: Some(TTL_MS), wait_ms: 0, owner: None, within: Box::default() };
    node.propose(acquire.into(), None).await.expect("it is free")
}

/// No client uses the cluster for a while, and then all nodes are restarted in turn.
#[test]
fn a_quiet_time_before_restarts_counts_for_leases() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let (started, taken) = (SimInstant::now(), take_lock(cluster.node(1)).await);
        sleep_ms(TTL_MS * 2 / 3).await;
        for at in 0..3 {
            cluster.crash(at);
            cluster.start(at).await;
            cluster.node(at as u64 + 1).ready().await.expect("it can serve");
        }
        until("the lease ends", || cluster.running().all(|node| !node.peek(|machine| holds(machine, &taken)))).await;
        let lasted_ms = started.elapsed().as_millis();
        assert!((u128::from(TTL_MS)..u128::from(TTL_MS) + LATE_MS).contains(&lasted_ms), "{lasted_ms} ms");
    });
}
