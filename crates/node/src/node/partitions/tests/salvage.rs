//! After the loss of a majority: combining backups, and restarting a group from one replica.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use willow_core::limiter::Limit;
use willow_core::partition::{GetPartition, PlanChange, ValueHash};
use willow_core::queue::{Dequeue, GetQueue};
use willow_core::snapshot::backup::space_start;
use willow_core::space::GetSpace;
use willow_storage::log;
use willow_storage::vfs::{FaultVfs, OpenMode, Vfs};

use super::shop::*;
use crate::net::wire::SpaceRead;
use crate::testing::commands::grant;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, Computer, Network, catches, sleep_ms, until, within};
use crate::{
    Backup, BackupContents, BackupWriter, Caller, Config, GroupId, Node, NodeId, RestartError, RuntimeKind, Start,
    combine, offline_backup, restore,
};

const TENANTS: u32 = 12;

async fn add_items(shop: &Shop, numbers: std::ops::Range<u32>) {
    for numbers in numbers.collect::<Vec<_>>().chunks(50) {
        shop.run(enqueue(numbers.iter().map(|number| (number % TENANTS, *number)))).await;
    }
}

/// A backup file in memory.
struct Saved {
    bytes: Vec<u8>,
    contents: BackupContents,
}

impl Saved {
    async fn of(mut backup: Backup) -> Self {
        let mut bytes = Vec::new();
        while let Some(part) = backup.next().await.unwrap() {
            bytes.extend_from_slice(&part);
        }
        Self { bytes, contents: backup.contents().clone() }
    }

    async fn of_disk(disk: FaultVfs) -> Self {
        let mut config = Config::new("data");
        (config.vfs, config.runtime) = (Arc::new(disk), RuntimeKind::Simulated);
        config.log = log::Options { retry_interval: Duration::ZERO, ..log::Options::small_inline() };
        Self::of(offline_backup(config, &[]).await.unwrap()).await
    }

    /// What a node would have that stores only some of the spaces.
    fn only(&self, is_kept: impl Fn(u64) -> bool) -> Self {
        let (mut writer, mut rest, mut is_in_kept) = (BackupWriter::default(), &self.bytes[8..], false);
        while let (length @ 1.., after) = (u32::from_le_bytes(*rest.first_chunk().unwrap()), &rest[4..]) {
            let chunk;
            (chunk, rest) = after.split_at(length as usize);
            is_in_kept = space_start(chunk).unwrap().map_or(is_in_kept, |start| is_kept(start.space.0));
            if is_in_kept {
                writer.chunk(chunk);
            }
        }
        let mut contents = BackupContents { is_selection: true, ..self.contents.clone() };
        contents.spaces.retain(|space| is_kept(space.number));
        Self { bytes: writer.finish(&serde_json::to_vec(&contents).unwrap()).to_vec(), contents }
    }

    fn write(&self, folder: &TempDir) -> PathBuf {
        let file = folder.path().join(&blake3::hash(&self.bytes).to_hex()[..12]);
        std::fs::write(&file, &self.bytes).unwrap();
        file
    }
}

/// What the disk of a running node has at this moment.
fn copy_of(disk: &FaultVfs) -> FaultVfs {
    let copy = FaultVfs::new(1);
    for path in disk.paths() {
        copy.create_dir_all(path.parent().unwrap()).unwrap();
        copy.open(&path, OpenMode::CreateNew).unwrap().write_all_at(&disk.contents(&path).unwrap(), 0).unwrap();
    }
    copy
}

fn combined(folder: &TempDir, files: &[PathBuf], replaces_missing: bool) -> Result<(PathBuf, Vec<String>), String> {
    let file = folder.path().join("combined");
    let combined = combine(files, replaces_missing, std::fs::File::create(&file).unwrap());
    combined.map(|combined| (file, combined.notes)).map_err(|error| error.to_string())
}

/// Restores a backup, checks that the space works, and returns the numbers of all its items in order.
async fn restored_items(shop: &Shop, file: &Path) -> Vec<u32> {
    let mut computer = Computer::new(99, &Network::default());
    let config = computer.config(Start::Join { members: vec![] });
    restore(&config, file, &computer.addr, &[]).unwrap();
    let node = Node::start(config).await.unwrap();
    *shop.nodes.lock() = [(node.id().0, node.clone())].into();
    let is_mended = async || {
        let state = node.partitions(shop.space, false).await.unwrap().unwrap().state;
        state.percent_done().is_none() && state.last_steps.is_empty() && state.lost.is_empty()
    };
    for waited_ms in (0..).step_by(100) {
        if is_mended().await {
            break;
        }
        assert!(waited_ms < 120_000, "{:?}", node.partitions(shop.space, false).await);
        sleep_ms(100).await;
    }
    for tenant in 0..TENANTS {
        assert!(shop.serves(tenant, 10_000).await, "tenant {tenant}");
    }
    let numbers = take_all(shop).await;
    node.backup(Vec::new()).await.unwrap();
    node.shutdown().await;
    numbers
}

async fn take_all(shop: &Shop) -> Vec<u32> {
    let (waiting, mut numbers) = (shop.read(GetQueue { queue: queue() }).await.counts.waiting, Vec::new());
    while (numbers.len() as u64) < waiting {
        let taken = deliveries(shop.run(Dequeue { max_items: 100, ..dequeue(5_000) }).await);
        assert!(!taken.is_empty(), "some items are in a partition that does not own their value");
        for delivery in &taken {
            numbers.push(shop.number_of(delivery).await);
        }
    }
    numbers.sort_unstable();
    numbers
}

/// Gives tenant 0 a group on these nodes. Returns it, and the name of its partition.
async fn isolate_on(cluster: &Cluster, shop: &Shop, nodes: &[u64]) -> (GroupId, String) {
    let partitions = shop.change(PlanChange::Isolate { value: value(0), nodes: nodes.to_vec() }).await;
    let index = partitions.state.map.owners.of(ValueHash::of(value(0).as_ref()));
    let group = partitions.places[&index].group;
    until("the other nodes have left", || cluster.hosts(group) == nodes).await;
    (group, format!("shop/{index}"))
}

/// The disk of node 1 after each step of some moves.
async fn disks_during_moves(cluster: &Cluster, shop: &Shop) -> Vec<FaultVfs> {
    let (mut disks, mut last) = (Vec::new(), String::new());
    let moving = async {
        shop.settled().await;
        for partitions in [3, 4] {
            shop.change(resize(partitions)).await;
        }
    };
    let watching = async {
        loop {
            let rows = |machine: &willow_core::Machine| {
                format!("{:?}", machine.other_spaces().map(|(_, space)| space.partition_rows()).collect::<Vec<_>>())
            };
            let now = cluster.node(1).peek(rows);
            if std::mem::replace(&mut last, now.clone()) != now {
                disks.push(copy_of(&cluster.computers[0].disk));
            }
            sleep_ms(1).await;
        }
    };
    cluster.node(1).change_partitions(shop.space, resize(2), None).await.unwrap();
    tokio::select! {
        biased;
        () = moving => {}
        () = watching => {}
    }
    disks
}

#[test]
fn copies_from_any_moments_of_moves_have_each_item_once_or_are_refused() {
    catches(&[], || async {
        let (folder, cluster) = (tempfile::tempdir().unwrap(), Cluster::of(3).await);
        let shop = Shop::create(&cluster).await;
        add_items(&shop, 0..180).await;
        let mut moments = Vec::new();
        for disk in disks_during_moves(&cluster, &shop).await {
            moments.push(Saved::of_disk(disk).await);
        }
        let (all, mut outcomes) = ((0..180).collect::<Vec<u32>>(), [0, 0]);
        for round in 0..60_u64 {
            // In most rounds, the moments are close, so that they show different steps of one transfer.
            let spread = if round % 3 == 0 { moments.len() } else { 7 };
            let random = |space: u64| blake3::hash(&(round << 8 | space).to_le_bytes()).as_bytes()[0] as usize;
            let base = round as usize * moments.len() / 60;
            let moment_of = |space: u64| (base + random(space) % spread) % moments.len();
            // Each disk that has a partition has some state of the home, too.
            let is_kept = |at, space| moment_of(space) == at || space == shop.space.0 && at < moment_of(space);
            let used: BTreeSet<usize> = (0..6).map(moment_of).collect();
            let files: Vec<_> =
                used.iter().map(|at| moments[*at].only(|space| is_kept(*at, space)).write(&folder)).collect();
            let is_whole = combined(&folder, &files, false).is_ok();
            let items = restored_items(&shop, &combined(&folder, &files, true).unwrap().0).await;
            assert!(items.is_sorted_by(|one, next| one < next), "round {round} has an item twice");
            assert!(!is_whole || items == all, "round {round} has lost items in silence");
            outcomes[usize::from(is_whole)] += 1;
        }
        assert!(outcomes[0] >= 5 && outcomes[1] >= 20, "{outcomes:?} of {} moments", moments.len());
        true
    });
}

#[test]
fn a_missing_partition_is_refused_by_name_or_comes_from_an_older_backup_or_starts_empty() {
    catches(&[], || async {
        let (folder, (mut cluster, shop)) = (tempfile::tempdir().unwrap(), partitioned(3, 2).await);
        let (_, name) = isolate_on(&cluster, &shop, &[3]).await;
        cluster.node(1).create_space("gone", None).await.unwrap();
        let ancient = Saved::of(cluster.node(1).backup(Vec::new()).await.unwrap()).await.write(&folder);
        shop.run(global(Limit::At(1_000))).await;
        add_items(&shop, 0..48).await;
        let older = Saved::of(cluster.node(1).backup(Vec::new()).await.unwrap()).await.write(&folder);
        cluster.node(1).delete_space("gone", None).await.unwrap();
        add_items(&shop, 48..96).await;
        sleep_ms(1_000).await;
        for id in 1..=3 {
            shop.crash(&mut cluster, id).await;
        }
        let disk = async |at: usize| Saved::of_disk(cluster.computers[at].disk.clone()).await.write(&folder);
        let (first, third) = (disk(0).await, disk(2).await);
        let without = |from: u32| (0..96).filter(|it| it % TENANTS != 0 || *it < from).collect::<Vec<u32>>();

        let refusal = combined(&folder, std::slice::from_ref(&first), false).unwrap_err();
        assert!(refusal.contains(&format!("are missing: {name}. ")), "{refusal}");
        let refusal = combined(&folder, &[first.clone(), ancient], false).unwrap_err();
        assert!(refusal.contains("queues or rules have changed since"), "{refusal}");
        let (file, notes) = combined(&folder, std::slice::from_ref(&first), true).unwrap();
        assert_eq!(notes, [format!("the missing values of these partitions start empty: {name}")]);
        assert_eq!(restored_items(&shop, &file).await, without(0));

        let (file, notes) = combined(&folder, &[older.clone(), first.clone()], false).unwrap();
        assert!(notes[0].starts_with("gone is left out"), "{notes:?}");
        assert_eq!(notes[1], format!("from {}: {name}", older.display()));
        assert_eq!(restored_items(&shop, &file).await, without(48));
        let (file, _) = combined(&folder, &[first.clone(), third, older], false).unwrap();
        assert_eq!(restored_items(&shop, &file).await, without(96));

        let mut foreign = Saved::of_disk(cluster.computers[1].disk.clone()).await;
        foreign.contents.cluster = "7".repeat(32);
        combined(&folder, &[first, foreign.only(|_| true).write(&folder)], true).unwrap_err().contains("one cluster")
    });
}

/// Five nodes, and tenant 0 in a group of nodes 3 to 5, which node 5 leads.
async fn with_group_of_three() -> (Cluster, Shop, GroupId) {
    let (cluster, shop) = partitioned(5, 1).await;
    let (group, _) = isolate_on(&cluster, &shop, &[3, 4, 5]).await;
    let others = shop.settled().await.places[&1].group;
    cluster.node(1).place_group(others, &[NodeId(1), NodeId(2), NodeId(3)]).await.unwrap();
    until("the other tenants have moved", || cluster.hosts(others) == [1, 2, 3]).await;
    cluster.node(1).transfer_leader(group, NodeId(5)).await.unwrap();
    (cluster, shop, group)
}

fn is_refused<T>(restarted: &Result<T, RestartError>, why: &str) -> bool {
    matches!(restarted, Err(RestartError::Refused(text)) if text.contains(why))
}

#[test]
fn a_group_restarts_from_one_replica_and_its_old_members_follow() {
    catches(&[], || async {
        let (mut cluster, shop, group) = with_group_of_three().await;
        assert!(is_refused(&cluster.node(1).restart_group(group).await, "needs no restart"));
        assert!(is_refused(&cluster.node(1).restart_group(GroupId::DATA).await, "all nodes share"));
        add_items(&shop, 0..48).await;
        shop.run(lock(0, 0, 0)).await;
        // Node 3 has this item and its payload only in its log, because it has not heard of the commit.
        shop.crash(&mut cluster, 4).await;
        let last = cluster.node(5).propose_in(shop.space, enqueue([(0, 120)]).into(), None, Caller::default());
        last.await.unwrap().outcome().await.unwrap();
        shop.crash(&mut cluster, 5).await;
        // Only the lost nodes know of this token.
        shop.crash(&mut cluster, 3).await;
        for id in [4, 5] {
            shop.restart(&mut cluster, id).await;
        }
        let unknown = grant(&shop.run(lock(0, 1, 0)).await).1;
        for id in [4, 5] {
            shop.crash(&mut cluster, id).await;
        }
        shop.restart(&mut cluster, 3).await;
        cluster.node(3).ready().await.unwrap();

        // A request that waits for the old group is served by the new one.
        let waiting = async {
            sleep_ms(6_000).await;
            shop.run(lock(0, 1, 0)).await
        };
        let (restarted, held) = futures_util::join!(cluster.node(1).restart_group(group), waiting);
        let restarted = restarted.unwrap();
        assert!(restarted.node == NodeId(3) && grant(&held).1 > unknown, "{restarted:?} {held:?}");
        assert_eq!(cluster.node(2).restart_group(group).await, Err(RestartError::NoSuchGroup(group)));
        assert_eq!(cluster.node(3).stats().groups_restarted, 1);
        until("it has three replicas", || cluster.hosts(restarted.group) == [1, 2, 3]).await;

        for id in [4, 5] {
            shop.restart(&mut cluster, id).await;
        }
        until("they have deleted the old group", || cluster.hosts(group).is_empty()).await;
        shop.settled().await;
        // A request that has looked up the group just before the restart still finds its space.
        let moved = cluster.node(1).spaces().await.unwrap().into_iter().find(|it| it.group == restarted.group.0);
        let read = SpaceRead { space: moved.unwrap().space, read: GetPartition.into(), seed: 0, is_stale: false };
        let late = cluster.node(1).inner.space_destination(group).await.unwrap().read(read).await.unwrap();
        assert_eq!(late.err(), Some(willow_core::Refusal::SpaceMoved { group: restarted.group.0 }));
        shop.crash(&mut cluster, 3).await;
        for name in [0, 1] {
            assert!(shop.try_run(lock(0, name, 0)).await.is_err(), "the lock is held");
        }
        take_all(&shop).await == (0..48).chain([120]).collect::<Vec<_>>()
    });
}

#[test]
fn a_replica_that_has_missed_a_rule_is_refused() {
    catches(&[], || async {
        let (mut cluster, shop, group) = with_group_of_three().await;
        shop.crash(&mut cluster, 3).await;
        shop.run(global(Limit::At(1))).await;
        for id in [4, 5] {
            shop.crash(&mut cluster, id).await;
        }
        shop.restart(&mut cluster, 3).await;
        cluster.node(3).ready().await.unwrap();
        let refused = cluster.node(1).restart_group(group).await;
        assert!(is_refused(&refused, "queues or rules have changed since"), "{refused:?}");
        shop.restart(&mut cluster, 4).await;
        shop.serves(0, 30_000).await
    });
}

#[test]
fn a_restart_that_is_interrupted_changes_nothing_and_can_be_repeated() {
    catches(&[], || async {
        let (mut cluster, shop, group) = with_group_of_three().await;
        add_items(&shop, 0..48).await;
        sleep_ms(1_000).await;
        for id in [4, 5] {
            shop.crash(&mut cluster, id).await;
        }
        let (first, new) = (cluster.node(1).clone(), GroupId(group.0 + 1));
        let crashing = async {
            while cluster.hosts(new).is_empty() {
                sleep_ms(1).await;
            }
            shop.crash(&mut cluster, 3).await;
        };
        let (interrupted, ()) = futures_util::join!(first.restart_group(group), crashing);
        assert!(matches!(interrupted, Err(RestartError::Pending(_))), "{interrupted:?}");
        shop.restart(&mut cluster, 3).await;
        assert!(within(30_000, || first.inner.is_group_removed(new)).await && cluster.hosts(group) == [3]);
        let restarted = first.restart_group(group).await.unwrap();
        // A cleanup that comes late must not remove the only copy.
        first.remove_group(restarted.group).await.unwrap();
        take_all(&shop).await == (0..48).collect::<Vec<_>>()
    });
}

#[test]
fn old_members_that_have_elected_a_leader_yield_to_the_restarted_group() {
    catches(&[], || async {
        let mut cluster = Cluster::of(5).await;
        let shop = Shop::create(&cluster).await;
        let moving = cluster.node(1).isolate_space("shop", &[NodeId(3), NodeId(4), NodeId(5)], None).await.unwrap();
        let group = GroupId(moving.moving_to.unwrap());
        until("it has moved", || cluster.hosts(group) == [3, 4, 5]).await;
        add_items(&shop, 0..48).await;
        sleep_ms(1_000).await;
        for id in [4, 5] {
            shop.crash(&mut cluster, id).await;
        }
        let new = cluster.node(3).restart_group(group).await.unwrap().group;
        assert!(shop.read(GetSpace).await.restored.is_some(), "clients cannot see that changes may be lost");
        add_items(&shop, 48..60).await;
        for id in 1..=3 {
            shop.crash(&mut cluster, id).await;
        }
        // The old members are the first to return, and elect a leader of the old group.
        for id in [5, 4] {
            cluster.start(id - 1).await;
        }
        until("the old group has a leader", || cluster.leader(group).is_some()).await;
        for id in 1..=3 {
            shop.restart(&mut cluster, id).await;
        }
        until("only the new group is left", || cluster.hosts(group).is_empty() && cluster.hosts(new).len() == 3).await;
        take_all(&shop).await == (0..60).collect::<Vec<_>>()
    });
}
