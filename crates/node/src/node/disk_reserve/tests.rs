use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::payload::{INLINE_BYTES, PayloadRef};
use willow_core::queue::{Corrected, Data, Delivered, Enqueue, Purge, Redrive, Report, Settle, Settlement, Settling};
use willow_storage::payloads::PayloadOptions;

use super::*;
use crate::Config;
use crate::testing::commands::take_lock;
use crate::testing::queue::{create, delivered, dequeue, enqueue, propose, queue};
use crate::testing::{Cluster, catches, sleep_ms};

const MIN_FREE: u64 = 1_000_000;
const ITEM_BYTES: usize = 10_000;
const ITEMS: usize = 30;

fn small_marks(config: &mut Config) {
    (config.snapshot_log_bytes, config.snapshot_chunk_bytes) = (200_000, 1000);
    (config.log.min_free_bytes, config.snapshots.min_free_bytes) = (MIN_FREE, MIN_FREE / 4);
    config.payloads = PayloadOptions { file_bytes: 100_000, batch_bytes: 20_000, cache_bytes: 0 };
}

fn data(number: usize) -> Data {
    format!("{number:ITEM_BYTES$}").into_bytes().into()
}

fn large_item(number: usize) -> Enqueue {
    let mut enqueue = enqueue(0);
    enqueue.items[0].data = data(number);
    enqueue
}

/// Returns the delivery of a small item.
async fn fill(node: &Node) -> Delivered {
    propose(node, create()).await;
    propose(node, enqueue(0)).await;
    let (_, delivery) = delivered(&propose(node, dequeue(0)).await)[0];
    for number in 0..ITEMS {
        propose(node, large_item(number)).await;
    }
    sleep_ms(3 * BALLAST_MS).await;
    delivery
}

fn settle(delivered: Delivered, how: Settling, report: Report) -> Command {
    let settlements = vec![Settlement { delivered, how, report: Some(report.into()) }];
    Settle { queue: queue(), settlements, next: None }.into()
}

#[test]
fn failure_140_items_stop_first_then_all_other_payloads_but_no_small_settlement() {
    catches(&[Bug::ResultsIgnoreReserve], || async {
        let cluster = Cluster::with(3, small_marks).await;
        let (entry, disk) = (cluster.node(1), &cluster.computers[2].disk);
        let delivery = fill(entry).await;
        let ack = |output: Data| Settling::Ack { again_in_ms: None, output: Some(output) };
        let corrected = Corrected { item: delivery.item, data: data(0), content_type: "text/plain".into() };
        let commands = [
            enqueue(1).into(),
            Redrive { corrected: Some(corrected.into()), ..Redrive::new(queue(), None, 1) }.into(),
            settle(delivery, ack(data(0)), Report::default()),
            settle(delivery, Settling::Release, Report { checkpoint: Some(data(0)), ..Report::default() }),
            settle(delivery, Settling::Release, Report { traceback: Some(data(0)), ..Report::default() }),
            settle(delivery, ack(vec![b'1'; INLINE_BYTES].into()), Report::default()),
            take_lock("a"),
            dequeue(0).into(),
        ];
        let mut seen = Vec::new();
        for free_bytes in [1_900_000, 1_400_000, 2_100_000] {
            disk.set_capacity(Some(disk.used_bytes() + free_bytes));
            sleep_ms(1000).await;
            let is_refused = |command: &Command| entry.lacks_disk(SpaceNumber::DEFAULT, command) == Some(NodeId(3));
            let refused: Vec<usize> = (0..commands.len()).filter(|at| is_refused(&commands[*at])).collect();
            seen.push((refused, entry.inner.takes_payloads(SpaceNumber::DEFAULT)));
        }
        seen == [(vec![0, 1], true), (vec![0, 1, 2, 3, 4], false), (vec![], true)]
    });
}

/// Something else takes the last byte, and some payloads can no longer be written.
async fn fill_to_the_last_byte(cluster: &Cluster) {
    let (node, disk) = (cluster.node(1), &cluster.computers[0].disk);
    fill(node).await;
    disk.set_capacity(Some(disk.used_bytes()));
    propose(node, large_item(ITEMS)).await;
    sleep_ms(3 * BALLAST_MS).await;
    assert!(node.inner.payloads.is_failing() && node.stats().payloads.unwritten_bytes > 0);
}

#[test]
fn failure_141_a_purge_frees_a_disk_without_a_free_byte_also_after_a_restart() {
    for restarts in [false, true] {
        catches(&[Bug::FreeingNeedsSpace], || async move {
            let mut cluster = Cluster::with(1, small_marks).await;
            fill_to_the_last_byte(&cluster).await;
            propose(cluster.node(1), Purge { queue: queue(), query: None, operation: None, within: None }).await;
            if restarts {
                cluster.crash(0);
                cluster.start(0).await;
            }
            sleep_ms(25_000).await;
            let (node, payloads) = (cluster.node(1), cluster.node(1).stats().payloads);
            let is_refused = node.lacks_disk(SpaceNumber::DEFAULT, &enqueue(1).into()).is_some();
            (payloads.file_bytes, payloads.unwritten_bytes, is_refused) == (0, 0, false)
        });
    }
}

#[test]
fn a_snapshot_on_a_full_disk_writes_the_payloads_that_it_names() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::with(1, small_marks).await;
        fill_to_the_last_byte(&cluster).await;
        let disk = cluster.computers[0].disk.clone();
        disk.set_capacity(Some(disk.used_bytes() + MIN_FREE / 3));
        // After two of them, the log no longer has the payload.
        for name in ["a", "b"] {
            propose(cluster.node(1), take_lock(name)).await;
            cluster.node(1).snapshot().await.unwrap();
        }
        cluster.crash(0);
        cluster.start(0).await;
        assert!(cluster.node(1).load_payloads(&[PayloadRef::of(&data(ITEMS))]).await == [Ok(data(ITEMS))]);
    });
}

#[test]
fn the_ballast_follows_the_size_of_the_data() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::with(1, small_marks).await;
        let (node, marks) = (cluster.node(1), Marks::of(MIN_FREE));
        let held = || ballast::bytes(node.inner.config.vfs.as_ref(), &node.inner.config.data_dir);
        sleep_ms(3 * BALLAST_MS).await;
        assert_eq!(held(), 0);
        fill(node).await;
        assert!(held() >= marks.large_ballast + node.inner.data.snapshots.kept().newest_bytes);
        propose(node, Purge { queue: queue(), query: None, operation: None, within: None }).await;
        sleep_ms(25_000).await;
        assert_eq!(held(), marks.small_ballast);
    });
}
