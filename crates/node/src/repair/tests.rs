//! Damaged disks, step by step. `willow-sim` combines them with all other faults at random.

use std::path::PathBuf;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::Outcome;
use willow_model::bugs::Bug;
use willow_storage::snapshot::{SnapshotStore, SnapshotWriter};
use willow_storage::vfs::{CrashMode, FaultVfs};

use crate::testing::commands::{holds, take_lock};
use crate::testing::{Cluster, Computer, Network, catches, sleep_ms, until, within};
use crate::{Config, GroupId, Health, Node, NodeId, ReadError, Start, StartError, Unavailable};

/// The positions of the nodes: one leads both groups, one gets a damaged disk, and one lags.
const LEADER: usize = 0;
const DAMAGED: usize = 1;
const LAGGING: usize = 2;
const SEGMENT_HEADER: usize = 4096;

async fn three() -> Cluster {
    let cluster = Cluster::of(3).await;
    for group in [GroupId::CATALOGUE, GroupId::DATA] {
        cluster.node(1).transfer_leader(group, NodeId(1)).await.expect("all nodes run");
    }
    cluster
}

async fn take_locks(node: &Node, names: &str, count: u32) -> Vec<Outcome> {
    let mut locks = Vec::new();
    for number in 0..count {
        locks.push(node.propose(take_lock(&format!("{names}-{number}")), None).await.expect("nobody has the lock"));
    }
    locks
}

fn files(disk: &FaultVfs, end: &str) -> Vec<PathBuf> {
    disk.paths().into_iter().filter(|path| path.to_string_lossy().ends_with(end)).collect()
}

/// The last segment with batches, and their end.
fn last_segment(disk: &FaultVfs) -> (PathBuf, usize) {
    let end = |path: PathBuf| Some((path.clone(), disk.contents(&path)?.iter().rposition(|byte| *byte != 0)? + 1));
    files(disk, ".seg").into_iter().filter_map(end).rfind(|(_, end)| *end > SEGMENT_HEADER).expect("it has written")
}

fn zero_tail(disk: &FaultVfs) {
    let (path, end) = last_segment(disk);
    let from = SEGMENT_HEADER.max(end.saturating_sub(8192));
    disk.damage(&path, from as u64, &vec![0; end - from]);
}

fn lose_segment(disk: &FaultVfs) {
    disk.lose(&last_segment(disk).0);
}

fn flip_log_bit(disk: &FaultVfs) {
    disk.flip_bit(&last_segment(disk).0, (SEGMENT_HEADER as u64 + 20) * 8);
}

fn lose_log(disk: &FaultVfs) {
    disk.paths().iter().filter(|path| path.starts_with("data/log")).for_each(|path| disk.lose(path));
}

/// The snapshots of the data, oldest first.
fn snapshots(disk: &FaultVfs) -> Vec<PathBuf> {
    let dir = crate::snapshots::dir(&Config::new("data"), GroupId::DATA);
    files(disk, ".snap").into_iter().filter(|path| path.parent() == Some(&dir)).collect()
}

fn flip_snapshot_bit(disk: &FaultVfs, path: &std::path::Path) {
    disk.flip_bit(path, disk.contents(path).expect("it exists").len() as u64 * 4);
}

/// Waits until all nodes serve the same state, with these locks, and no repair has left anything behind.
async fn assert_whole(cluster: &Cluster, locks: &[Outcome]) {
    for node in cluster.running() {
        let ready = SimRuntime::timeout(Duration::from_secs(30), node.ready()).await;
        assert!(matches!(ready, Ok(Ok(()))), "{:?}", node.report());
    }
    let is_whole = |node: &Node| {
        node.health() == Health::Ready
            && node.stats().groups_in_repair == 0
            && node.digest() == cluster.node(1).digest()
    };
    until("all nodes serve the same state", || cluster.running().all(is_whole)).await;
    for node in cluster.running() {
        assert!(node.read(|machine| locks.iter().all(|lock| holds(machine, lock))).await.expect("it serves"));
    }
    let is_tidy = |computer: &Computer| files(&computer.disk, ".damaged").is_empty();
    until("the damaged files are removed", || cluster.computers.iter().all(is_tidy)).await;
    assert_eq!(cluster.node(1).status().await.expect("it is a member").problems, Vec::<String>::new());
}

/// Only the leader and one follower have the returned locks. Then all nodes are killed.
async fn confirm_without_one(cluster: &mut Cluster) -> Vec<Outcome> {
    cluster.crash_with(LAGGING, CrashMode::KeepAll);
    let locks = take_locks(cluster.node(1), "confirmed", 20).await;
    sleep_ms(2_000).await;
    cluster.crash_with(LEADER, CrashMode::KeepAll);
    cluster.crash_with(DAMAGED, CrashMode::KeepAll);
    locks
}

/// Whether the damaged node and the lagging one wait for the only good copy, and all is well with it.
async fn survives(damage: fn(&FaultVfs)) -> bool {
    let mut cluster = three().await;
    let locks = confirm_without_one(&mut cluster).await;
    damage(&cluster.computers[DAMAGED].disk);
    cluster.start(DAMAGED).await;
    cluster.start(LAGGING).await;
    if within(15_000, || cluster.leader(GroupId::DATA).is_some()).await {
        let granted_again = cluster.node(3).propose(take_lock("confirmed-19"), None).await;
        assert!(granted_again.is_ok(), "the scenario must lose the lock: {granted_again:?}");
        return false;
    }
    assert_eq!(cluster.node(2).read(|_| ()).await, Err(ReadError::Outage(Unavailable::Repairing)));
    let problems = cluster.node(3).status().await.expect("it is a member").problems;
    assert!(problems.iter().any(|problem| problem.starts_with("node 2 has lost data")), "{problems:?}");

    cluster.start(LEADER).await;
    assert_whole(&cluster, &locks).await;
    assert_eq!((cluster.node(2).stats().repairs, cluster.node(3).stats().repairs), (1, 0));
    // The repaired node votes again.
    cluster.crash(LEADER);
    until("the other two elect a leader", || cluster.leader(GroupId::DATA).is_some()).await;
    take_locks(cluster.node(2), "later", 1).await;
    true
}

#[test]
fn failure_71_a_lost_tail_loses_nothing() {
    catches(&[Bug::LostTailIgnored, Bug::DamagedNodeVotes], || survives(zero_tail));
}

#[test]
fn failure_71_other_damage_of_the_log_loses_nothing() {
    for damage in [lose_segment, flip_log_bit, lose_log] {
        catches(&[], || survives(damage));
    }
}

#[test]
fn a_crash_at_any_step_of_a_repair_only_delays_it() {
    SimRuntime::with_seed(2).block_on(async {
        let mut cluster = three().await;
        let locks = take_locks(cluster.node(1), "held", 20).await;
        for ops in (1..240).step_by(3) {
            sleep_ms(1_500).await;
            cluster.crash_with(DAMAGED, CrashMode::KeepAll);
            let computer = &mut cluster.computers[DAMAGED];
            zero_tail(&computer.disk);
            computer.disk.crash_after(ops);
            let interrupted = Node::open(computer.config(Start::Join { members: vec![] })).await;
            within(500, || computer.disk.has_crashed()).await;
            computer.crash(CrashMode::LoseUnsynced);
            drop(interrupted);
            cluster.start(DAMAGED).await;
            assert_whole(&cluster, &locks).await;
        }
    });
}

/// A whole data directory that goes back in time has no damage that its node could notice.
#[test]
fn failure_71_a_node_that_is_told_to_overwrite_applied_entries_stops_and_keeps_them() {
    catches(&[Bug::AppliedEntryOverwritten], async || {
        let mut cluster = three().await;
        let image = cluster.computers[DAMAGED].disk.image();
        let locks = confirm_without_one(&mut cluster).await;
        cluster.computers[DAMAGED].disk = image;
        cluster.start(DAMAGED).await;
        cluster.start(LAGGING).await;
        until("they elect a leader", || cluster.leader(GroupId::DATA).is_some()).await;
        cluster.start(LEADER).await;
        if !within(10_000, || cluster.node(1).outage().is_some()).await {
            return false;
        }
        let refused = cluster.node(1).read(|_| ()).await.expect_err("it has stopped").to_string();
        assert!(
            refused.contains("contradicts the committed entries") && refused.contains("only good copy"),
            "{refused}"
        );
        let problems = cluster.node(3).status().await.expect("it is a member").problems;
        assert!(problems.iter().any(|problem| problem.starts_with("node 1: this node has diverged")), "{problems:?}");
        sleep_ms(2_000).await;
        cluster.crash(LEADER);
        let computer = &mut cluster.computers[LEADER];
        let restarted = Node::open(computer.config(Start::Bootstrap { others: vec![] })).await;
        assert!(matches!(restarted, Err(StartError::Diverged(_))), "{restarted:?}");

        // Its disk still has everything.
        computer.disk.lose("data/diverged".as_ref());
        cluster.crash(DAMAGED);
        cluster.crash(LAGGING);
        cluster.start(LEADER).await;
        until("it has its locks", || cluster.node(1).peek(|machine| locks.iter().all(|lock| holds(machine, lock))))
            .await;
        true
    });
}

#[test]
fn an_old_copy_of_a_data_directory_is_repaired_by_a_leader_that_remembers() {
    SimRuntime::with_seed(3).block_on(async {
        let mut cluster = three().await;
        let image = cluster.computers[DAMAGED].disk.image();
        let locks = take_locks(cluster.node(1), "after", 20).await;
        sleep_ms(1_000).await;
        cluster.crash(DAMAGED);
        cluster.computers[DAMAGED].disk = image;
        cluster.start(DAMAGED).await;
        assert_whole(&cluster, &locks).await;
    });
}

/// Writes two snapshots, and entries after each.
async fn write_snapshots(node: &Node) -> Vec<Outcome> {
    let mut locks = Vec::new();
    for names in ["first", "second", "third"] {
        node.snapshot().await.expect("the disk works");
        locks.extend(take_locks(node, names, 150).await);
    }
    locks
}

#[test]
fn a_damaged_snapshot_of_a_single_node_is_replaced_by_the_older_one() {
    catches(&[Bug::PurgedPastOlderSnapshot], async || {
        let mut computer = Computer::new(1, &Network::default());
        let alone =
            |computer: &mut Computer| Config { peering: None, ..computer.config(Start::Bootstrap { others: vec![] }) };
        let node = Node::start(alone(&mut computer)).await.expect("it starts");
        let locks = write_snapshots(&node).await;
        computer.crash(CrashMode::LoseUnsynced);
        drop(node);
        flip_snapshot_bit(&computer.disk, snapshots(&computer.disk).last().expect("there are two"));
        match Node::start(alone(&mut computer)).await {
            Ok(node) => node.peek(|machine| locks.iter().all(|lock| holds(machine, lock))),
            Err(StartError::DataLost(_)) => false,
            Err(error) => panic!("{error}"),
        }
    });
}

#[test]
fn a_member_without_an_intact_snapshot_gets_one_from_the_leader() {
    SimRuntime::with_seed(4).block_on(async {
        let mut cluster = three().await;
        let locks = write_snapshots(cluster.node(2)).await;
        cluster.crash(DAMAGED);
        let disk = &cluster.computers[DAMAGED].disk;
        snapshots(disk).iter().for_each(|path| flip_snapshot_bit(disk, path));
        cluster.start(DAMAGED).await;
        assert_eq!(cluster.node(2).outage(), Some(Unavailable::Repairing));
        assert_whole(&cluster, &locks).await;
    });
}

#[test]
fn a_member_that_is_asked_to_accept_a_loss_keeps_its_intact_log() {
    SimRuntime::with_seed(4).block_on(async {
        let mut cluster = three().await;
        let locks = write_snapshots(cluster.node(2)).await;
        cluster.crash(DAMAGED);
        let computer = &mut cluster.computers[DAMAGED];
        snapshots(&computer.disk).iter().for_each(|path| flip_snapshot_bit(&computer.disk, path));
        let config = computer.config(Start::Bootstrap { others: vec![] });
        assert!(matches!(crate::accept_data_loss(&config, "").await, Err(crate::AcceptLossError::HasPeers)));
        assert_eq!(files(&computer.disk, ".damaged"), Vec::<PathBuf>::new());
        cluster.start(DAMAGED).await;
        assert_whole(&cluster, &locks).await;
    });
}

#[test]
fn a_refused_loss_names_the_unreadable_catalogue() {
    SimRuntime::with_seed(4).block_on(async {
        let mut cluster = three().await;
        cluster.crash(DAMAGED);
        let computer = &mut cluster.computers[DAMAGED];
        let config = computer.config(Start::Bootstrap { others: vec![] });
        let dir = crate::snapshots::dir(&config, GroupId::CATALOGUE);
        let store = SnapshotStore::open(config.vfs.clone(), &dir, config.snapshots).expect("the node has stopped");
        store.create(b"\xff").and_then(SnapshotWriter::finish).expect("the disk works");
        drop(store);
        let error = crate::accept_data_loss(&config, "").await.expect_err("other nodes may have the data");
        assert!(matches!(error, crate::AcceptLossError::UnreadableCatalogue(_)) && error.may_have_peers(), "{error}");
        assert_eq!(files(&computer.disk, ".damaged"), Vec::<PathBuf>::new());
    });
}

/// The leader notices the damage only when it reads the data for a member that lags.
#[test]
fn a_leader_replaces_the_entries_and_snapshots_that_it_cannot_read() {
    for has_snapshots in [false, true] {
        SimRuntime::with_seed(5).block_on(async {
            let mut cluster = three().await;
            cluster.crash(LAGGING);
            let disk = cluster.computers[LEADER].disk.clone();
            let locks = if has_snapshots {
                let locks = write_snapshots(cluster.node(1)).await;
                snapshots(&disk).iter().for_each(|path| flip_snapshot_bit(&disk, path));
                locks
            } else {
                let locks = take_locks(cluster.node(1), "held", 450).await;
                let garbage = vec![7; 32 << 10];
                files(&disk, ".seg").iter().take(2).for_each(|path| disk.damage(path, 16 << 10, &garbage));
                locks
            };
            cluster.start(LAGGING).await;
            assert_whole(&cluster, &locks).await;
        });
    }
}

#[test]
fn a_damaged_identity_is_replaced_by_its_copy() {
    SimRuntime::with_seed(6).block_on(async {
        let mut cluster = three().await;
        let locks = take_locks(cluster.node(1), "held", 3).await;
        for name in ["data/node.json", "data/node.json.copy"] {
            cluster.crash(DAMAGED);
            cluster.computers[DAMAGED].disk.flip_bit(name.as_ref(), 0);
            cluster.start(DAMAGED).await;
            assert_eq!(cluster.node(2).id(), NodeId(2));
            assert_whole(&cluster, &locks).await;
        }
    });
}

/// Earlier releases wrote neither `has-peers` nor a copy of the identity.
#[test]
fn a_first_node_that_is_damaged_before_its_upgrade_is_not_taken_for_a_single_node() {
    SimRuntime::with_seed(7).block_on(async {
        let mut cluster = three().await;
        let locks = take_locks(cluster.node(1), "held", 3).await;
        cluster.crash(LEADER);
        let disk = &cluster.computers[LEADER].disk;
        lose_log(disk);
        ["data/has-peers", "data/node.json.copy"].iter().for_each(|path| disk.lose(path.as_ref()));
        cluster.start(LEADER).await;
        assert_whole(&cluster, &locks).await;
    });
}
