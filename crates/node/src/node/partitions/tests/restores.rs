//! Spaces come back with their partitions, their isolated queues and their nodes.

use std::path::{Path, PathBuf};

use willow_core::limiter::Limit;
use willow_core::partition::PlanChange;
use willow_core::queue::GetQueue;
use willow_core::space_list::{QueueOfSpace, SpaceRecord, SpaceState};

use super::shop::*;
use crate::testing::commands::grant;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, Computer, catches, sleep_ms, until, within};
use crate::{Backup, GroupId, Node, NodeId, Restored, Start, restore};

async fn back_up(node: &Node, folder: &tempfile::TempDir) -> PathBuf {
    save(node.backup(Vec::new()).await.expect("a backup"), folder).await
}

async fn save(mut backup: Backup, folder: &tempfile::TempDir) -> PathBuf {
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&part);
    }
    let file = folder.path().join(blake3::hash(&bytes).to_hex());
    std::fs::write(&file, bytes).unwrap();
    file
}

async fn restore_shop(node: &Node, file: &Path, name: &str) -> Restored {
    let before = node.stats().spaces_restored;
    let restored = node.restore_space(file.to_owned(), "shop".to_owned(), name.to_owned()).await.unwrap();
    assert_eq!(node.stats().spaces_restored, before + 1);
    restored
}

/// Takes all items, and returns their numbers in order.
async fn drain(shop: &Shop) -> Vec<u32> {
    let mut numbers = Vec::new();
    while let Some(delivery) = deliveries(shop.run(dequeue(2_000)).await).pop() {
        numbers.push(shop.number_of(&delivery).await);
        shop.run(ack(&delivery)).await;
    }
    numbers.sort_unstable();
    numbers
}

/// All spaces but `default`, the hidden ones too, as far as the node knows.
fn records(node: &Node) -> Vec<SpaceRecord> {
    node.inner.catalogue.replica.blocking_read(|state| state.machine.space_list().iter().cloned().collect())
}

/// The members of the group that a space has to itself, and whether they are pinned.
fn place(node: &Node, name: &str) -> Option<(Vec<u64>, bool)> {
    let record = records(node).into_iter().find(|record| *record.name == *name)?;
    node.inner.group_record(GroupId(record.group)).map(|group| (group.members.nodes, group.is_pinned))
}

/// The queue of the shop has 20 items, and is isolated as `builds` on nodes 2 and 3.
async fn with_isolated_queue(cluster: &Cluster) -> Shop {
    let shop = Shop::create(cluster).await;
    shop.run(enqueue((0..20).map(|number| (0, number)))).await;
    let builds = QueueOfSpace { space: shop.space, queue: "builds".into() };
    cluster.node(1).isolate_queue(builds, "builds", &[NodeId(2), NodeId(3)], None).await.unwrap();
    until("it has moved", || place(cluster.node(1), "builds") == Some((vec![2, 3], true))).await;
    shop
}

#[test]
fn a_partitioned_space_is_restored_beside_its_original() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let (cluster, mut shop) = partitioned(5, 5).await;
        shop.run(global(Limit::At(3))).await;
        shop.run(enqueue((0..30).map(|tenant| (tenant, tenant)))).await;
        let before = shop.change(PlanChange::Isolate { value: value(0), nodes: vec![4, 5] }).await;
        shop.run(hold(1, 2_000)).await;
        let file = back_up(cluster.node(1), &folder).await;
        let token = grant(&shop.run(lock(2, 0, 0)).await).1;
        shop.run(enqueue([(0, 30)])).await;

        let (original, restored) = (shop.space, restore_shop(cluster.node(2), &file, "copy").await);
        assert_eq!(restored.notes, ["copy is not in the shared group, but has one of its own, on nodes 1,2,3,4,5"]);
        shop.space = restored.record.space;
        let after = shop.settled().await;
        for (index, old) in &before.places {
            assert_eq!(after.places[index].nodes.len(), old.nodes.len(), "partition {index}");
        }
        let isolated = format!("copy/{}", after.state.isolated[0].index);
        assert_eq!(place(cluster.node(1), &isolated), Some((vec![4, 5], true)));
        assert!(grant(&shop.run(lock(2, 0, 0)).await).1 > token);
        shop.change(resize(6)).await;
        assert!(drain(&shop).await.into_iter().eq(0..30));
        // The hold of the backup still counts.
        let mut admitted = 0;
        for tenant in 3..9 {
            admitted += u32::from(shop.try_run(hold(tenant, 2_000)).await.is_ok());
        }
        assert_eq!(admitted, 2);
        shop.space = original;
        shop.read(GetQueue { queue: queue() }).await.counts.waiting == 31
    });
}

/// The other cluster has fewer nodes and groups, and other spaces with the numbers of the backup.
#[test]
fn a_backup_from_the_time_of_a_move_is_restored_into_another_cluster() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let ((cluster, shop), (other, mut copy)) = (partitioned(4, 2).await, partitioned(1, 3).await);
        shop.run(enqueue((0..40).map(|tenant| (tenant, tenant)))).await;
        cluster.node(1).change_partitions(shop.space, resize(4), None).await.unwrap();
        for round in 0..3 {
            let file = back_up(cluster.node(1), &folder).await;
            let restored = restore_shop(other.node(1), &file, &format!("copy-{round}")).await;
            let fewer = format!("copy-{round}/1 has only 1 of its 3 replicas, on nodes 1");
            assert!(restored.notes.contains(&fewer), "{:?}", restored.notes);
            copy.space = restored.record.space;
            assert_eq!(copy.settled().await.places.len(), 4);
            assert!(drain(&copy).await.into_iter().eq(0..40), "{round}");
        }
        true
    });
}

#[test]
fn a_transfer_that_the_backup_shows_is_finished_by_the_copy_alone() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let (cluster, mut shop) = partitioned(3, 1).await;
        shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3] }).await;
        for first in (0..3_200).step_by(50) {
            shop.run(enqueue((first..first + 50).map(|number| (u32::from(number >= 1_500), number)))).await;
        }
        let (node, original) = (cluster.node(1), shop.space);
        let transfer = async || node.partitions(original, false).await.unwrap().unwrap().state.transfer;
        cluster.network.slow_down(5);
        node.change_partitions(original, PlanChange::Rejoin(value(0)), None).await.unwrap();
        while transfer().await.is_none() {
            sleep_ms(10).await;
        }
        let backup = node.backup(Vec::new()).await.unwrap();
        assert!(transfer().await.is_some());
        cluster.network.slow_down(0);
        let file = save(backup, &folder).await;
        shop.settled().await;
        for space in [restore_shop(node, &file, "copy").await.record.space, original] {
            shop.space = space;
            assert_eq!(shop.settled().await.places.len(), 1);
            assert_eq!(shop.read(GetQueue { queue: queue() }).await.counts.waiting, 3_200);
        }
        true
    });
}

#[test]
fn a_missing_partition_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3] }).await;
        shop.crash(&mut cluster, 3).await;
        let node = cluster.node(1);
        let file = save(node.backup_available(Vec::new()).await.unwrap(), &folder).await;
        let error = node.restore_space(file, "shop".to_owned(), "copy".to_owned()).await.unwrap_err().to_string();
        assert!(error.starts_with("the backup lacks these partitions: shop/2."), "{error}");
        within(60_000, || records(node).iter().all(|record| !record.name.starts_with("copy"))).await
    });
}

#[test]
fn a_partitioned_space_is_restored_completely_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let (mut cluster, mut shop) = partitioned(3, 3).await;
        shop.run(enqueue((0..20).map(|tenant| (tenant, tenant)))).await;
        let (file, others) = (back_up(cluster.node(1), &folder).await, records(cluster.node(1)).len());
        for after_ms in [10, 30, 90, 270, 600] {
            let node = cluster.node(1).clone();
            tokio::select! {
                biased;
                () = sleep_ms(after_ms) => {}
                _ = restore_shop(&node, &file, "copy") => panic!("it is complete before the crash at {after_ms} ms"),
            }
            drop(node);
            shop.crash(&mut cluster, 1).await;
            assert_eq!(cluster.node(2).find_space("copy", None).await.unwrap_or_default(), None);
            shop.restart(&mut cluster, 1).await;
            cluster.node(1).ready().await.unwrap();
            let is_clean = |node: &Node| records(node).len() == others && node.report().groups.len() == 2;
            assert!(within(60_000, || cluster.running().all(is_clean)).await, "{:?}", records(cluster.node(1)));
        }
        shop.space = restore_shop(cluster.node(1), &file, "copy").await.record.space;
        assert!(records(cluster.node(1)).iter().all(|record| record.state == SpaceState::Active));
        drain(&shop).await.into_iter().eq(0..20)
    });
}

#[test]
fn a_space_is_restored_with_its_isolated_queue() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let cluster = Cluster::of(3).await;
        let (mut shop, node) = (with_isolated_queue(&cluster).await, cluster.node(1));
        let file = back_up(node, &folder).await;
        assert_eq!(drain(&shop).await.len(), 20);
        let alone = node.restore_space(file.clone(), "builds".to_owned(), "alone".to_owned()).await.unwrap();
        assert!(alone.notes[0].starts_with("alone held the isolated queue builds"), "{:?}", alone.notes);
        node.delete_space("alone", None).await.unwrap();
        for (name, of_queue) in [("old", "old.builds"), ("shop", "builds")] {
            let restored = restore_shop(node, &file, name).await;
            shop.space = restored.record.space;
            assert!(drain(&shop).await.into_iter().eq(0..20), "{name}");
            assert_eq!(place(node, of_queue), Some((vec![2, 3], true)));
            for name in ["old", "shop"] {
                drop(node.delete_space(name, None).await);
            }
            until("all are gone", || records(node).is_empty()).await;
        }
        true
    });
}

#[test]
fn a_new_cluster_gives_spaces_their_groups_back_when_its_nodes_have_joined() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let mut cluster = Cluster::of(3).await;
        let shop = with_isolated_queue(&cluster).await;
        cluster.node(1).isolate_space("shop", &[], None).await.unwrap();
        until("it has moved", || place(cluster.node(1), "shop").is_some()).await;
        let file = back_up(cluster.node(1), &folder).await;
        for id in 1..=3 {
            shop.crash(&mut cluster, id).await;
            cluster.computers[id as usize - 1] = Computer::new(id, &cluster.network);
        }
        let config = cluster.computers[0].config(Start::Join { members: vec![] });
        let notes = restore(&config, &file, "n1:1", &[]).unwrap().placement_notes();
        assert!(notes.len() == 2 && notes[0].contains("until nodes have joined at n2:1, n3:1"), "{notes:?}");
        for at in 0..3 {
            assert_eq!(cluster.running().next().and_then(|node| place(node, "shop")), None);
            cluster.start(at).await;
            cluster.node(at as u64 + 1).ready().await.unwrap();
            sleep_ms(10_000).await;
        }
        let node = cluster.node(1);
        let expected = [Some((vec![2, 3], true)), Some((vec![1, 2, 3], false))];
        assert!(within(60_000, || ["builds", "shop"].map(|name| place(node, name)) == expected).await);
        *shop.nodes.lock() = [(1, node.clone())].into();
        drain(&shop).await.into_iter().eq(0..20)
    });
}
