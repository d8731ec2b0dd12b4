#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::path::PathBuf;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::queue::{self, Data, DeleteQueue, Enqueue, NewItem};
use willow_core::scrub::SCRUB_DELAY_MS;
use willow_core::{Command, Outcome};
use willow_model::{KeyValues, Origin};
use willow_storage::payloads::{PayloadId, PayloadOptions};

use super::*;
use crate::testing::queue::{create, dequeue, queue};
use crate::testing::{Cluster, sleep_ms, until, within};

const SECRET: &str = "secret-tenant";
const KEPT: &str = "other-tenant";
const ITEMS: usize = 6;

async fn cluster(nodes: u64) -> Cluster {
    Cluster::with(nodes, |config| config.payloads = PayloadOptions::small()).await
}

async fn propose(node: &Node, space: SpaceNumber, command: impl Into<Command>) -> Outcome {
    let proposed = node.propose_in(space, command.into(), None, Caller::default()).await;
    proposed.expect("there is a leader").outcome().await.expect("it is not refused")
}

/// Even numbers are payloads, and odd ones stay in their rows.
fn data(tenant: &str, number: usize) -> Vec<u8> {
    format!("{tenant} {number} ").repeat(if number.is_multiple_of(2) { 80 } else { 1 }).into_bytes()
}

/// Creates a space for each tenant. Their data is mixed in the log, in both snapshots and in the payload files.
async fn fill(cluster: &Cluster) -> [SpaceNumber; 2] {
    let node = cluster.node(1);
    node.inner.wait_for_version(Feature::Scrubs.since()).await;
    let mut spaces = [SpaceNumber::DEFAULT; 2];
    for (space, name) in spaces.iter_mut().zip(["a", "b"]) {
        *space = node.create_space(name, None).await.unwrap().space;
        propose(node, *space, create()).await;
    }
    for number in 0..ITEMS {
        for (space, tenant) in spaces.into_iter().zip([SECRET, KEPT]) {
            let key_values = KeyValues::parse(Origin::User, &format!("tenant={tenant} n={number}")).unwrap();
            let item = NewItem::new(key_values, Data::from(data(tenant, number)), "text/plain");
            propose(node, space, Enqueue { queue: queue(), items: vec![item] }).await;
        }
        if number % 3 == 1 {
            sleep_ms(100).await;
            for node in cluster.running() {
                node.snapshot().await.unwrap();
            }
        }
    }
    // The next sweep writes the last payloads.
    sleep_ms(3000).await;
    spaces
}

async fn delete_queue(node: &Node, space: SpaceNumber) {
    propose(node, space, DeleteQueue { queue: queue(), if_match: None }).await;
    // A job removes its rows.
    sleep_ms(1000).await;
}

async fn isolate(cluster: &Cluster, name: &str, nodes: &[u64]) -> GroupId {
    let ids: Vec<_> = nodes.iter().copied().map(NodeId).collect();
    let record = cluster.node(1).isolate_space(name, &ids, None).await.unwrap();
    let group = GroupId(record.moving_to.unwrap_or(record.group));
    until("the group is on its nodes", || cluster.hosts(group) == nodes).await;
    group
}

/// The files of a node that have the secret.
fn secret_files(cluster: &Cluster, node: u64) -> Vec<PathBuf> {
    let disk = &cluster.computers[node as usize - 1].disk;
    let has_secret =
        |path: &PathBuf| disk.contents(path).unwrap().windows(SECRET.len()).any(|it| it == SECRET.as_bytes());
    disk.paths().into_iter().filter(has_secret).collect()
}

#[track_caller]
fn assert_clean(cluster: &Cluster, nodes: impl IntoIterator<Item = u64>) {
    for node in nodes {
        assert_eq!(secret_files(cluster, node), [] as [PathBuf; 0], "node {node}");
    }
}

async fn until_done(cluster: &Cluster, nodes: &[u64], scrub: u64) {
    let reports = || nodes.iter().map(|node| cluster.node(*node).inner.scrub_report()).collect::<Vec<_>>();
    assert!(within(60_000, || reports().iter().all(|report| report.done >= scrub)).await, "{:?}", reports());
}

async fn restart(cluster: &mut Cluster, nodes: std::ops::Range<usize>) {
    nodes.clone().for_each(|at| cluster.crash(at));
    for at in nodes {
        // Tasks of the old process may outlive it for a moment, and must not remove files of the new one.
        cluster.computers[at].disk = cluster.computers[at].disk.image();
        cluster.start(at).await;
    }
    for node in cluster.running() {
        node.ready().await.unwrap();
    }
}

/// Takes all items of the other tenant, whose payloads the node itself must have.
async fn assert_whole(node: &Node, space: SpaceNumber) {
    for number in 0..ITEMS {
        let outcome = propose(node, space, dequeue(0)).await;
        let Outcome::Queue(queue::Outcome::Dequeued(deliveries)) = outcome else { panic!("{outcome:?}") };
        let data = data(KEPT, number);
        let stored = node.inner.payloads.store.read(PayloadId::of(&data));
        assert_eq!(*stored.as_deref().unwrap_or(&deliveries[0].data), *data);
    }
}

#[test]
fn a_deleted_space_leaves_all_disks_within_the_stated_time() {
    for nodes in [1, 3] {
        SimRuntime::with_seed(nodes).block_on(async {
            let mut cluster = cluster(nodes).await;
            let [_, kept] = fill(&cluster).await;
            cluster.node(1).delete_space("a", None).await.unwrap();
            sleep_ms(SCRUB_DELAY_MS - 10_000).await;
            let status = cluster.node(nodes).scrub_status().await.unwrap();
            assert!(status.requested == 1 && !status.is_done(1) && status.starts_in_ms.is_some(), "{status:?}");
            for kind in ["seg", "snap", "pay"] {
                let files = secret_files(&cluster, nodes);
                assert!(files.iter().any(|path| path.extension().unwrap() == kind), "{kind}: {files:?}");
            }
            sleep_ms(20_000).await;
            assert!(cluster.node(nodes).scrub_status().await.unwrap().is_done(1));
            restart(&mut cluster, 0..nodes as usize).await;
            assert_clean(&cluster, 1..=nodes);

            let snapshots = cluster.node(1).stats().snapshots;
            sleep_ms(5000).await;
            assert_eq!(cluster.node(1).stats().snapshots, snapshots, "a restart does not repeat the scrub");
            assert_whole(cluster.node(nodes), kept).await;
        });
    }
}

#[test]
fn a_node_that_was_down_holds_up_no_other_and_scrubs_when_it_is_back() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = cluster(3).await;
        let [secret, kept] = fill(&cluster).await;
        cluster.crash(2);
        delete_queue(cluster.node(1), secret).await;
        let scrub = cluster.node(2).request_scrub(Some(secret), true).await.unwrap();
        until_done(&cluster, &[1, 2], scrub).await;
        assert_clean(&cluster, [1, 2]);
        let status = cluster.node(1).scrub_status().await.unwrap();
        assert!(!status.is_done(scrub) && status.nodes[2].done.is_none(), "{status:?}");
        assert!(!secret_files(&cluster, 3).is_empty());

        cluster.start(2).await;
        until_done(&cluster, &[3], scrub).await;
        assert_clean(&cluster, [3]);
        assert!(cluster.node(1).scrub_status().await.unwrap().is_done(scrub));
        assert_whole(cluster.node(3), kept).await;
    });
}

#[test]
fn nodes_that_have_left_a_group_scrub_too_and_other_groups_are_left_alone() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = cluster(4).await;
        let [secret, kept] = fill(&cluster).await;
        isolate(&cluster, "a", &[1, 2]).await;
        isolate(&cluster, "a", &[3, 4]).await;
        let other = isolate(&cluster, "b", &[4]).await;
        delete_queue(cluster.node(1), secret).await;
        let scrub = cluster.node(1).request_scrub(Some(secret), true).await.unwrap();
        until_done(&cluster, &[1, 2, 3, 4], scrub).await;
        assert_clean(&cluster, 1..=4);
        assert_eq!(cluster.node(4).inner.group(other).unwrap().stats().snapshots, 0);
        assert_whole(cluster.node(4), kept).await;
    });
}

#[test]
fn a_removed_group_leaves_the_disk_of_a_node_that_was_down() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = cluster(3).await;
        fill(&cluster).await;
        isolate(&cluster, "a", &[3]).await;
        cluster.crash(2);
        cluster.node(1).delete_lost_space("a", None).await.unwrap();
        let scrub = cluster.node(1).request_scrub(None, true).await.unwrap();
        cluster.start(2).await;
        until_done(&cluster, &[1, 2, 3], scrub).await;
        assert_clean(&cluster, 1..=3);
    });
}

#[test]
fn a_node_that_gets_old_data_after_its_scrub_repeats_it() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = cluster(3).await;
        let [secret, _] = fill(&cluster).await;
        let group = isolate(&cluster, "a", &[1]).await;
        delete_queue(cluster.node(1), secret).await;
        // Node 1 cannot replace the snapshots of group 1 meanwhile, so it does not get to those of the space.
        let busy = cluster.node(1).inner.data.snapshots.lock().await;
        let scrub = cluster.node(2).request_scrub(Some(secret), true).await.unwrap();
        until_done(&cluster, &[2, 3], scrub).await;
        assert_clean(&cluster, [2]);
        cluster.node(1).place_group(group, &[NodeId(1), NodeId(2)]).await.unwrap();
        until("node 2 has old data", || !secret_files(&cluster, 2).is_empty()).await;
        assert!(cluster.node(2).inner.scrub_report().done < scrub);
        drop(busy);
        until_done(&cluster, &[1, 2], scrub).await;
        assert_clean(&cluster, 1..=3);
    });
}

#[test]
fn a_group_without_a_majority_is_reported_and_keeps_no_data_of_others_on_disk() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = cluster(3).await;
        fill(&cluster).await;
        let lost = isolate(&cluster, "b", &[2, 3]).await;
        sleep_ms(2000).await;
        cluster.crash(2);
        cluster.node(1).delete_space("a", None).await.unwrap();
        let scrub = cluster.node(1).request_scrub(None, true).await.unwrap();
        sleep_ms(2 * WITHOUT_GROUP_MS).await;
        assert_clean(&cluster, [1, 2]);
        let status = cluster.node(1).scrub_status().await.unwrap();
        let NodeScrub { done, waits_for, .. } = status.nodes[1].clone();
        assert!(done == Some(0) && waits_for.unwrap().contains(&format!("the leader of group {lost}")), "{status:?}");
        assert!(cluster.node(2).stats().scrub_overdue_ms >= WITHOUT_GROUP_MS);

        cluster.start(2).await;
        until_done(&cluster, &[1, 2, 3], scrub).await;
        assert_eq!(cluster.node(2).stats().scrub_overdue_ms, 0);
    });
}

#[test]
fn a_scrub_waits_for_a_transfer_that_still_has_old_payloads() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = cluster(1).await;
        fill(&cluster).await;
        let node = cluster.node(1);
        let (snapshots, tasks) = (&node.inner.data.snapshots, std::sync::Arc::clone(&node.inner.tasks));
        let transfer = snapshots.open_outgoing(snapshots.latest().unwrap().id, tasks).unwrap();
        let (transfer, _chunks) = transfer.next(1).await.unwrap();
        node.delete_space("a", None).await.unwrap();
        let scrub = node.request_scrub(None, true).await.unwrap();
        sleep_ms(PROBLEM_MS + 1000).await;
        let problem = node.inner.scrub_problem().unwrap().text;
        assert!(problem.contains("30 minutes, and waits for a backup"), "{problem}");
        assert!(node.inner.payloads.store.read(PayloadId::of(&data(SECRET, 0))).is_ok());
        drop(transfer);
        until_done(&cluster, &[1], scrub).await;
        assert_clean(&cluster, [1]);
    });
}

#[test]
fn a_scrub_survives_a_crash_at_any_step() {
    for (nodes, stride) in [(1, 1), (3, 7)] {
        for step in (1..).step_by(stride) {
            let has_crashed = SimRuntime::with_seed(step).block_on(async {
                let mut cluster = cluster(nodes).await;
                let [_, kept] = fill(&cluster).await;
                cluster.node(1).delete_space("a", None).await.unwrap();
                let scrub = cluster.node(1).request_scrub(None, true).await.unwrap();
                let (last, disk) = (nodes as usize - 1, cluster.computers[nodes as usize - 1].disk.clone());
                disk.crash_after(step);
                until("the end", || disk.has_crashed() || cluster.node(nodes).inner.scrub_report().done >= scrub).await;
                let has_crashed = disk.has_crashed();
                restart(&mut cluster, last..last + 1).await;
                until_done(&cluster, &[nodes], scrub).await;
                assert_clean(&cluster, [nodes]);
                assert_whole(cluster.node(nodes), kept).await;
                has_crashed
            });
            if !has_crashed {
                assert!(step > 30, "{step}");
                break;
            }
        }
    }
}
