//! Deleting a partitioned space, and giving up one of its partitions.

use willow_core::Refusal;
use willow_core::catalogue::NodeState;
use willow_core::limiter::{CreateRule, Limit};
use willow_core::partition::{PartitionError, PlanChange};
use willow_core::queue::GetQueue;
use willow_model::Revision;
use willow_model::bugs::Bug;
use willow_storage::vfs::{OpenMode, Vfs};

use super::shop::*;
use crate::testing::commands::{grant, release};
use crate::testing::queue::queue;
use crate::testing::{Cluster, catches, sleep_ms, within};
use crate::{GroupId, NodeId, ProposeError, snapshots};

fn on_node_3(tenant: u32) -> PlanChange {
    PlanChange::Isolate { value: value(tenant), nodes: vec![3] }
}

/// The last of so many fencing tokens of one lock.
async fn token(shop: &Shop, tenant: u32, grants: usize) -> Revision {
    let mut last = Revision(0);
    for _ in 0..grants {
        let held = shop.run(lock(tenant, 0, 0)).await;
        last = grant(&held).1;
        shop.run(release(&held)).await;
    }
    last
}

async fn can_remove_node_3(cluster: &Cluster) -> bool {
    cluster.node(1).remove_node(NodeId(3)).await.unwrap();
    let is_removed = || cluster.node(1).inner.records().iter().all(|it| it.node != 3 || it.state == NodeState::Removed);
    within(20_000, is_removed).await
}

#[test]
fn failure_122_tokens_of_a_deleted_partitioned_space_do_not_return() {
    catches(&[Bug::TokensReusedAfterDelete], || async {
        let (cluster, shop) = partitioned(3, 2).await;
        shop.change(isolate(0)).await;
        let last = token(&shop, 0, 50).await;
        cluster.node(2).delete_space("shop", None).await.unwrap();
        token(&Shop::create(&cluster).await, 0, 1).await > last
    });
}

#[test]
fn failure_122_a_forced_deletion_reaches_lost_partitions() {
    catches(&[Bug::ForceMissesPartitions], || async {
        let (mut cluster, shop) = partitioned(3, 2).await;
        shop.change(on_node_3(0)).await;
        let last = token(&shop, 0, 50).await;
        shop.crash(&mut cluster, 3).await;
        cluster.node(1).delete_space("shop", None).await.unwrap();
        assert!(cluster.node(1).create_space("shop", None).await.is_err(), "the last token is not known yet");
        cluster.node(1).delete_lost_space("shop", None).await.unwrap();
        if cluster.node(1).spaces().await.unwrap().len() > 1 {
            return false;
        }
        let shop = Shop::create(&cluster).await;
        shop.change(resize(2)).await;
        token(&shop, 0, 1).await > last && can_remove_node_3(&cluster).await
    });
}

#[test]
fn failure_123_lost_partitions_can_be_given_up() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 2).await;
        shop.run(global(Limit::At(2))).await;
        shop.change(on_node_3(0)).await;
        let lost = shop.change(on_node_3(1)).await.places[&3].group;
        shop.run(enqueue((0..10).map(|tenant| (tenant, tenant)))).await;
        let last = token(&shop, 0, 50).await;
        shop.run(lock(0, 0, 0)).await;
        for tenant in [0, 1] {
            shop.run(hold(tenant, 20_000)).await;
        }
        let refused = cluster.node(1).delete_lost_space("shop/3", None).await;
        assert!(matches!(refused, Err(ProposeError::Refused(Refusal::Partition(PartitionError::Unsupported(_))))));

        shop.crash(&mut cluster, 3).await;
        assert!(cluster.node(1).delete_space("shop/3", None).await.is_err(), "it needs force");
        // This rule cannot reach the lost partitions.
        let rule =
            CreateRule { name: "late".into(), key_values: key_values("tenant=t0 pool=all"), ..global(Limit::At(1)) };
        let defining = cluster.node(1).propose_in(shop.space, rule.into(), None, crate::Caller::default()).await;
        let defined = async { defining?.outcome().await }.await;
        assert!(matches!(defined, Err(ProposeError::OutcomeUnknown { .. })), "{defined:?}");
        for (tenant, name) in [(0, "shop/3"), (1, "shop/4")] {
            cluster.node(2).delete_lost_space(name, None).await.unwrap();
            assert!(shop.serves(tenant, 30_000).await);
        }
        assert!(token(&shop, 0, 1).await > last);
        assert_eq!(shop.read(GetQueue { queue: queue() }).await.counts.waiting, 8);
        shop.run(hold(0, 20_000)).await;
        assert!(shop.try_run(hold(0, 0)).await.is_err(), "the replacement has the new rule");
        shop.run(hold(5, 20_000)).await;
        assert!(shop.try_run(hold(6, 0)).await.is_err(), "the global limit holds");
        cluster.node(1).backup(Vec::new()).await.unwrap();

        shop.run(lock(0, 0, 0)).await;
        shop.restart(&mut cluster, 3).await;
        shop.nodes.lock().retain(|id, _| *id == 3);
        assert!(shop.try_run(lock(0, 0, 0)).await.is_err());
        assert_eq!(shop.read(GetQueue { queue: queue() }).await.counts.waiting, 8);
        shop.settled().await.state.isolated.len() == 2 && within(10_000, || cluster.hosts(lost).is_empty()).await
    });
}

#[test]
fn a_lost_hash_partition_with_several_ranges_can_be_given_up() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        for tenant in [0, 1] {
            shop.change(isolate(tenant)).await;
        }
        cluster.node(1).isolate_space("shop/1", &[], None).await.unwrap();
        sleep_ms(3_000).await;
        let group = shop.settled().await.places[&1].group;
        // The plan unpins it again, but it stays on this node.
        cluster.node(1).place_group(group, &[NodeId(3)]).await.unwrap();
        shop.run(enqueue((0..10).map(|tenant| (tenant, tenant)))).await;
        assert!(within(20_000, || cluster.hosts(group) == [3]).await);
        shop.crash(&mut cluster, 3).await;
        cluster.node(1).delete_lost_space("shop/1", None).await.unwrap();
        assert_eq!(shop.read(GetQueue { queue: queue() }).await.counts.waiting, 2);
        for tenant in 0..10 {
            assert!(shop.serves(tenant, 1_000).await);
        }
        can_remove_node_3(&cluster).await && shop.settled().await.state.lost.is_empty()
    });
}

#[test]
fn failure_124_deleted_groups_leave_no_directories() {
    catches(&[Bug::GroupFolderLeft], || async {
        let (mut cluster, shop) = partitioned(1, 1).await;
        let config = cluster.node(1).inner.config.clone();
        let disk = cluster.computers[0].disk.clone();
        // A real disk has this file in each directory that was ever locked.
        let add_lock_file = |group: GroupId| {
            disk.open(&snapshots::dir(&config, group).join("LOCK"), OpenMode::CreateNew).unwrap();
            disk.sync_dir(&snapshots::dir(&config, group)).unwrap();
        };
        let has_directory = |group: GroupId| disk.list("data/snapshots".as_ref()).unwrap().contains(&group.to_string());
        let group = shop.change(isolate(0)).await.places[&2].group;
        add_lock_file(group);
        shop.change(PlanChange::Rejoin(value(0))).await;
        if !within(2_000, || !has_directory(group)).await {
            return false;
        }
        // An earlier version has left it.
        add_lock_file(group);
        shop.crash(&mut cluster, 1).await;
        shop.restart(&mut cluster, 1).await;
        assert!(!has_directory(group));
        add_lock_file(group);
        within(70_000, || !has_directory(group)).await
    });
}
