//! Backups of a partitioned space while values move, and while a partition is unavailable.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use willow_core::partition::{PlanChange, ValueHash};
use willow_core::payload::PayloadRef;
use willow_core::queue::{Dequeue, GetQueue};

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, Computer, Network, catches, sleep_ms, until};
use crate::{Backup, BackupContents, BackupError, GroupId, GroupPart, Node, PartSummary, Start, restore};

const TENANTS: u32 = 12;

async fn add_items(shop: &Shop, numbers: Range<u32>, tenant: impl Fn(u32) -> u32) {
    for numbers in numbers.collect::<Vec<_>>().chunks(50) {
        shop.run(enqueue(numbers.iter().map(|number| (tenant(*number), *number)))).await;
    }
}

async fn read(mut backup: Backup) -> (Vec<u8>, BackupContents) {
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&part);
    }
    (bytes, backup.contents().clone())
}

/// Restores a backup, and takes all items out of it. Returns their numbers, in order. The shop then uses the restored node.
async fn restored_items(shop: &Shop, backup: &[u8]) -> Vec<u32> {
    let (folder, mut computer) = (tempfile::tempdir().unwrap(), Computer::new(99, &Network::default()));
    let (file, config) = (folder.path().join("backup"), computer.config(Start::Join { members: vec![] }));
    std::fs::write(&file, backup).unwrap();
    restore(&config, &file, &computer.addr, &[]).unwrap();
    let node = Node::start(config).await.unwrap();
    *shop.nodes.lock() = [(node.id().0, node.clone())].into();
    let is_moving = async || {
        let state = node.partitions(shop.space, false).await.unwrap().unwrap().state;
        state.percent_done().is_some() || !state.last_steps.is_empty()
    };
    while is_moving().await {
        sleep_ms(100).await;
    }
    let (waiting, mut numbers) = (shop.read(GetQueue { queue: queue() }).await.counts.waiting, Vec::new());
    while (numbers.len() as u64) < waiting {
        let taken = deliveries(shop.run(Dequeue { max_items: 100, ..dequeue(5_000) }).await);
        assert!(!taken.is_empty(), "some items are in a partition that does not own their value");
        for delivery in &taken {
            numbers.push(shop.number_of(delivery).await);
        }
    }
    node.shutdown().await;
    numbers.sort_unstable();
    numbers
}

/// Tenant 0 is isolated on node 3. Returns its group, and the name of its partition.
async fn isolate_on_node_3(cluster: &Cluster, shop: &Shop) -> (GroupId, String) {
    let partitions = shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3] }).await;
    let index = partitions.state.map.owners.of(ValueHash::of(value(0).as_ref()));
    let group = partitions.places[&index].group;
    until("the other nodes have left", || cluster.hosts(group) == [3]).await;
    (group, format!("shop/{index}"))
}

#[test]
fn each_backup_has_every_item_once_while_values_move_all_the_time() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(5, 2).await;
        add_items(&shop, 0..600, |number| number % TENANTS).await;
        let moving = async {
            for tenant in 0..200 {
                shop.change(isolate(tenant)).await;
                shop.change(resize(3 + tenant)).await;
                shop.change(PlanChange::Rejoin(value(tenant))).await;
            }
        };
        let backing_up = async {
            let (mut backups, mut epochs) = (Vec::new(), BTreeSet::new());
            for round in 0..8 {
                sleep_ms(150 + 170 * u64::from(round)).await;
                add_items(&shop, 600 + round..601 + round, |number| number % TENANTS).await;
                let node = cluster.node(u64::from(1 + round % 5));
                backups.push(read(node.backup(Vec::new()).await.unwrap()).await.0);
                epochs.insert(node.partitions(shop.space, false).await.unwrap().unwrap().state.map.epoch);
            }
            assert!(epochs.len() > 3, "values have moved between the backups: {epochs:?}");
            backups
        };
        let backups = tokio::select! {
            biased;
            backups = backing_up => backups,
            () = moving => panic!("the moves have ended"),
        };
        for (items, backup) in (601..).zip(backups) {
            assert_eq!(restored_items(&shop, &backup).await, (0..items).collect::<Vec<_>>());
        }
        true
    });
}

#[test]
fn a_backup_does_not_wait_for_the_end_of_a_long_transfer() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 1).await;
        isolate_on_node_3(&cluster, &shop).await;
        add_items(&shop, 0..1_500, |_| 0).await;
        add_items(&shop, 1_500..3_200, |number| 1 + number % TENANTS).await;
        let node = cluster.node(1);
        let transfer = async || node.partitions(shop.space, false).await.unwrap().unwrap().state.transfer;
        cluster.network.slow_down(5);
        node.change_partitions(shop.space, PlanChange::Rejoin(value(0)), None).await.unwrap();
        while transfer().await.is_none() {
            sleep_ms(10).await;
        }
        let running = transfer().await;
        let backup = node.backup(Vec::new()).await.unwrap();
        assert_eq!(transfer().await, running);
        cluster.network.slow_down(0);
        restored_items(&shop, &read(backup).await.0).await == (0..3_200).collect::<Vec<_>>()
    });
}

#[test]
fn a_hold_of_another_node_stops_new_transfers_until_it_expires() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 1).await;
        let epoch = async || cluster.node(1).partitions(shop.space, false).await.unwrap().unwrap().state.map.epoch;
        let (before, follower) = (epoch().await, cluster.node(cluster.leader(GroupId::DATA).unwrap() % 3 + 1));
        let held = follower.inner.holding_moves(async {
            sleep_ms(100).await;
            follower.change_partitions(shop.space, resize(2), None).await.unwrap();
            std::future::pending::<()>().await;
        });
        // The backup is cancelled, so it does not release its hold.
        tokio::select! {
            biased;
            () = held => unreachable!(),
            () = sleep_ms(10_000) => assert_eq!(epoch().await, before),
        }
        shop.settled().await.state.map.epoch > before
    });
}

#[test]
fn an_unavailable_partition_is_left_out_only_on_request() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        let (group, name) = isolate_on_node_3(&cluster, &shop).await;
        add_items(&shop, 0..50, |number| number % TENANTS).await;
        shop.crash(&mut cluster, 3).await;
        let refused = cluster.node(1).backup(Vec::new()).await.unwrap_err();
        assert!(matches!(refused, BackupError::Group { group: failed, .. } if failed == group), "{refused}");
        assert!(refused.to_string().contains("--allow-incomplete"), "{refused}");
        let (_, contents) = read(cluster.node(1).backup_available(Vec::new()).await.unwrap()).await;
        let names: Vec<_> = contents.spaces.iter().map(|space| space.name.as_str()).collect();
        assert_eq!((names, &contents.missing), (vec!["default", "shop", "shop/1"], &vec![name]));

        shop.restart(&mut cluster, 3).await;
        let (bytes, contents) = read(cluster.node(1).backup_available(Vec::new()).await.unwrap()).await;
        contents.missing.is_empty() && restored_items(&shop, &bytes).await == (0..50).collect::<Vec<_>>()
    });
}

/// What a storage keeps between backups.
#[derive(Default)]
struct Storage {
    parts: BTreeMap<GroupId, PartSummary>,
    payloads: BTreeSet<PayloadRef>,
}

impl Storage {
    /// Returns the groups that it has read, and the number of payloads that it has loaded.
    async fn back_up(&mut self, node: &Node) -> (Vec<GroupId>, usize, BackupContents) {
        let mut backup = node.backup_changes(self.parts.values().cloned().collect()).await.unwrap();
        let (mut groups, before) = (Vec::new(), self.payloads.len());
        while let Some(part) = backup.next_part() {
            let summary = match part {
                GroupPart::Unchanged(summary) => summary,
                GroupPart::Changed(mut reader) => {
                    while let Some(rows) = reader.next_rows().await.unwrap() {
                        let named = rows.into_iter().flat_map(|chunk| chunk.payloads);
                        let new: Vec<_> = named.filter(|payload| self.payloads.insert(*payload)).collect();
                        let loaded = reader.load(&new).await.unwrap();
                        assert!(loaded.into_iter().map(|bytes| PayloadRef::of(&bytes.unwrap())).eq(new));
                    }
                    groups.push(reader.summary().group());
                    reader.summary().clone()
                }
            };
            backup.include(&summary).unwrap();
            self.parts.insert(summary.group(), summary);
        }
        (groups, self.payloads.len() - before, backup.finish().0)
    }
}

#[test]
fn only_changed_groups_and_new_payloads_are_read() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 1).await;
        let (group, name) = isolate_on_node_3(&cluster, &shop).await;
        add_items(&shop, 0..50, |_| 0).await;
        let (node, mut storage) = (cluster.node(1), Storage::default());
        let (groups, payloads, first) = storage.back_up(node).await;
        assert_eq!((groups, payloads), (vec![GroupId::DATA, group], 5));
        assert_eq!(cluster.node(3).inner.group(group).unwrap().open_parts.len(), 0);

        sleep_ms(20_000).await;
        let (groups, payloads, second) = storage.back_up(node).await;
        assert!(!groups.contains(&group) && payloads == 0, "{groups:?}");
        let [first, second] = [first, second].map(|it| it.spaces.into_iter().find(|space| space.name == name).unwrap());
        assert!(second.time_ms >= first.time_ms + 19_000);
        assert_eq!((second.revision, second.role, second.placement), (first.revision, first.role, first.placement));

        add_items(&shop, 50..51, |_| 0).await;
        let (groups, payloads, _) = storage.back_up(node).await;
        groups.contains(&group) && payloads == 1
    });
}

#[test]
fn a_partition_that_fails_while_it_is_read_is_left_out() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        let (group, name) = isolate_on_node_3(&cluster, &shop).await;
        let mut backup = cluster.node(1).backup_changes(Vec::new()).await.unwrap();
        shop.crash(&mut cluster, 3).await;
        let (Some(_), Some(GroupPart::Changed(mut reader))) = (backup.next_part(), backup.next_part()) else {
            panic!("there are two new parts");
        };
        let error = reader.next_rows().await.unwrap_err();
        assert!(backup.leave_out(GroupId::DATA, error.clone()).is_err());
        backup.leave_out(group, error).unwrap();
        let (contents, reasons) = backup.finish();
        reasons[&name].contains("cannot be read any more") && contents.missing == [name]
    });
}
