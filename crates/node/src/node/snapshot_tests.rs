//! When snapshots are written, and what they do to the payloads and the memory of a node.

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::payload::PayloadRef;
use willow_core::queue::{Enqueue, Purge};
use willow_core::{Command, SpaceNumber};
use willow_model::bugs::{self, Bug};

use crate::group::background::SHRINK_CHECK_MS;
use crate::testing::commands::take_lock;
use crate::testing::queue::{create, dequeue, enqueue, propose, queue, waiting_items};
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Config, Node, PayloadError};

const LOG_BYTES: u64 = 200_000;
const ITEM_BYTES: usize = 10_000;

fn small_thresholds(config: &mut Config) {
    (config.snapshot_log_bytes, config.snapshot_chunk_bytes) = (LOG_BYTES, 1000);
}

fn large_item(number: usize) -> Enqueue {
    let mut enqueue = enqueue(0);
    enqueue.items[0].data = format!("{number:ITEM_BYTES$}").into_bytes().into();
    enqueue
}

async fn fill(node: &Node, items: usize) {
    propose(node, create()).await;
    for number in 0..items {
        propose(node, large_item(number)).await;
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
fn failure_146_a_transfer_of_an_old_snapshot_delays_no_new_one() {
    catches(&[Bug::OldTransferBlocksSnapshots], || async {
        let cluster = Cluster::with(1, small_thresholds).await;
        let (node, data) = (cluster.node(1), &cluster.node(1).inner.data);
        fill(node, 25).await;
        let old = crate::record::encode(&data.snapshots.latest_head().unwrap()).unwrap();
        data.snapshots.start_receiving(&old, data.clock.monotonic_ms()).unwrap();
        propose(node, take_lock("newer")).await;
        node.snapshot().await.unwrap();
        node.stats().snapshots == 2
    });
}

#[test]
fn the_disk_space_of_a_purged_backlog_comes_back_also_after_a_restart() {
    for (nodes, restarts) in [(1, false), (1, true), (3, false)] {
        SimRuntime::with_seed(1).block_on(async move {
            let mut cluster = Cluster::with(nodes, small_thresholds).await;
            fill(cluster.node(1), 600).await;
            propose(cluster.node(1), Purge { queue: queue(), query: None, operation: None, within: None }).await;
            if restarts {
                cluster.crash(0);
                cluster.start(0).await;
            }
            sleep_ms(3 * SHRINK_CHECK_MS).await;
            let snapshots = || cluster.running().map(|node| node.stats().snapshots).collect::<Vec<_>>();
            let written = snapshots();
            for node in cluster.running() {
                let (kept, data) = (node.inner.data.snapshots.kept(), &node.inner.data);
                // Each purged item leaves a record of about 100 bytes, without its data.
                assert!(kept.newest_bytes.max(kept.older_bytes) < LOG_BYTES / 2, "{kept:?}");
                // The log keeps up to 256 entries for followers that lag.
                assert!(data.log.bounds().purged > Some(600 - 256), "{:?}", data.log.bounds().purged);
                assert_eq!((waiting_items(node).await, node.stats().payloads.file_bytes), (0, 0));
            }
            sleep_ms(10 * SHRINK_CHECK_MS).await;
            assert_eq!(snapshots(), written, "two small snapshots are enough");
        });
    }
}

#[test]
fn an_unloaded_machine_serves_no_read_and_writes_no_snapshot() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(1).await;
        let (node, data) = (cluster.node(1), &cluster.node(1).inner.data);
        fill(node, 25).await;
        node.snapshot().await.unwrap();
        data.replica.unload();
        assert_eq!(node.peek(willow_core::Machine::size_estimate), 0);
        assert!(node.snapshot().await.is_err());
        let mut read = std::pin::pin!(data.read_stale(willow_core::Machine::size_estimate));
        assert_eq!(futures_util::FutureExt::now_or_never(&mut read), None);
        data.snapshots.restore_newest(&data.replica).unwrap();
        assert!(read.await > 25 * ITEM_BYTES as u64);
    });
}

#[test]
fn a_snapshot_is_published_only_after_its_payloads_are_durable() {
    for bug in [None, Some(Bug::SnapshotBeforePayloads)] {
        bugs::switch(bug);
        SimRuntime::with_seed(1).block_on(async move {
            let mut cluster = Cluster::of(1).await;
            propose(cluster.node(1), create()).await;
            propose(cluster.node(1), large_item(0)).await;
            cluster.node(1).snapshot().await.unwrap();
            cluster.crash(0);
            cluster.start(0).await;
            let data = large_item(0).items.remove(0).data;
            let loaded = cluster.node(1).load_payloads(&[PayloadRef::of(&data)]).await;
            assert!(loaded == [if bug.is_some() { Err(PayloadError::Lost) } else { Ok(data) }], "{bug:?}");
        });
    }
    bugs::switch(None);
}

#[test]
fn a_low_disk_on_any_node_refuses_items_but_no_locks_until_the_backlog_is_gone() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::with(3, |config| {
            small_thresholds(config);
            config.log.min_free_bytes = 1_000_000;
        })
        .await;
        let (entry, disk) = (cluster.node(1), &cluster.computers[2].disk);
        fill(entry, 300).await;
        let refuses = |command: Command| entry.lacks_disk(SpaceNumber::DEFAULT, &command).map(|node| node.0);
        assert_eq!(refuses(enqueue(1).into()), None);
        disk.set_capacity(Some(disk.used_bytes() + 1_500_000));
        sleep_ms(1000).await;
        assert_eq!([enqueue(1).into(), take_lock("a"), dequeue(0).into()].map(refuses), [Some(3), None, None]);
        propose(entry, Purge { queue: queue(), query: None, operation: None, within: None }).await;
        sleep_ms(3 * SHRINK_CHECK_MS).await;
        assert_eq!(refuses(enqueue(1).into()), None);
    });
}

#[test]
fn a_low_disk_also_frees_payloads_that_no_snapshot_has_seen() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::with(1, |config| {
            small_thresholds(config);
            config.log.min_free_bytes = 1_000_000;
        })
        .await;
        let (node, disk) = (cluster.node(1), &cluster.computers[0].disk);
        let is_refused = || node.lacks_disk(SpaceNumber::DEFAULT, &enqueue(1).into()).is_some();
        disk.set_capacity(Some(disk.used_bytes() + 1_900_000));
        fill(node, 15).await;
        sleep_ms(SHRINK_CHECK_MS).await;
        assert_eq!((is_refused(), node.stats().snapshots), (true, 0));
        propose(node, Purge { queue: queue(), query: None, operation: None, within: None }).await;
        sleep_ms(3 * SHRINK_CHECK_MS).await;
        assert_eq!((is_refused(), node.stats().payloads.file_bytes), (false, 0));
    });
}
