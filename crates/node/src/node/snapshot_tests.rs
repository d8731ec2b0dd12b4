//! When snapshots are written.

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::queue::{Enqueue, Purge};

use crate::group::background::SHRINK_CHECK_MS;
use crate::testing::queue::{create, enqueue, propose, queue, waiting_items};
use crate::testing::{Cluster, sleep_ms};
use crate::{Config, Node};

const LOG_BYTES: u64 = 200_000;
const ITEM_BYTES: usize = 10_000;

fn small_thresholds(config: &mut Config) {
    (config.snapshot_log_bytes, config.snapshot_chunk_bytes) = (LOG_BYTES, 1000);
}

fn large_item() -> Enqueue {
    let mut enqueue = enqueue(0);
    enqueue.items[0].data = vec![7; ITEM_BYTES].into();
    enqueue
}

async fn fill(node: &Node, items: usize) {
    propose(node, create()).await;
    for _ in 0..items {
        propose(node, large_item()).await;
    }
    sleep_ms(1000).await;
}

#[test]
fn a_wake_up_from_during_a_snapshot_causes_no_second_one() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::with(1, small_thresholds).await;
        let node = cluster.node(1);
        fill(node, 25).await;
        assert_eq!(node.stats().snapshots, 1);
        node.inner.data.replica.snapshot_due.notify_one();
        sleep_ms(3 * SHRINK_CHECK_MS).await;
        assert_eq!(node.stats().snapshots, 1);
    });
}

#[test]
fn the_disk_space_of_a_purged_backlog_comes_back_also_after_a_restart() {
    for (nodes, restarts) in [(1, false), (1, true), (3, false)] {
        SimRuntime::with_seed(1).block_on(async move {
            let mut cluster = Cluster::with(nodes, small_thresholds).await;
            fill(cluster.node(1), 600).await;
            propose(cluster.node(1), Purge { queue: queue(), query: None }).await;
            if restarts {
                cluster.crash(0);
                cluster.start(0).await;
            }
            sleep_ms(3 * SHRINK_CHECK_MS).await;
            let snapshots = || cluster.running().map(|node| node.stats().snapshots).collect::<Vec<_>>();
            let written = snapshots();
            for node in cluster.running() {
                let (kept, data) = (node.inner.data.snapshots.kept(), &node.inner.data);
                assert!(kept.newest_bytes.max(kept.older_bytes) < LOG_BYTES / 4, "{kept:?}");
                // The log keeps up to 256 entries for followers that lag.
                assert!(data.log.bounds().purged > Some(600 - 256), "{:?}", data.log.bounds().purged);
                assert_eq!(waiting_items(node).await, 0);
            }
            sleep_ms(10 * SHRINK_CHECK_MS).await;
            assert_eq!(snapshots(), written, "two small snapshots are enough");
        });
    }
}
