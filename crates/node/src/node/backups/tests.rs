//! The spaces are in several groups, and one of them is not on the node that makes the backup.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;

use willow_core::space_list::{SpaceRecord, SpaceState};
use willow_storage::log;
use willow_storage::vfs::Op;

use super::*;
use crate::testing::commands::{grant, take_lock};
use crate::testing::queue::{builds, create, enqueue, propose, waiting_items};
use crate::testing::{Cluster, Computer, sleep_ms, until};
use crate::write::caller::Caller;
use crate::{Config, MadeOffline, OfflineBackupError, RuntimeKind, SnapshotError, Start, offline_backup, restore};

/// Three nodes. The space `near` is in the first group, which all nodes have, and `far` in a group of nodes 2 and 3.
async fn cluster() -> Cluster {
    let cluster = Cluster::of(3).await;
    for name in ["near", "far"] {
        cluster.node(1).create_space(name, None).await.expect("a space");
    }
    cluster.node(1).isolate_space("far", &[NodeId(2), NodeId(3)], None).await.expect("it moves");
    let is_there = || group_of(cluster.node(1), "far") == Some(2) && cluster.hosts(GroupId(2)) == [2, 3];
    until("it has moved", is_there).await;
    cluster
}

/// The group of a space, as far as this node knows.
fn group_of(node: &Node, space: &str) -> Option<u32> {
    let catalogue = &node.inner.catalogue.replica;
    catalogue.blocking_read(|state| state.machine.space_list().find(space).map(|record| record.group))
}

async fn back_up(cluster: &Cluster, only: &[&str]) -> Vec<u8> {
    let mut backup = cluster.node(1).backup(names(only)).await.expect("a backup");
    read(&mut backup).await.expect("it is complete")
}

/// Starts a new cluster from a backup.
async fn restored(cluster: &Cluster, number: u64, file: &Path, only: &[&str]) -> (Node, Vec<String>) {
    let mut computer = Computer::new(number, &cluster.network);
    let config = computer.config(Start::Join { members: vec![] });
    let restored = restore(&config, file, &computer.addr, &names(only)).expect("it is restored");
    let node = Node::start(config).await.expect("it starts");
    // It must run until the end of the test.
    std::mem::forget(computer);
    (node, restored.spaces.into_iter().map(|space| space.name).collect())
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Takes a lock in a space, and returns its token.
async fn lock(node: &Node, space: &str, name: &str) -> u64 {
    let space = node.find_space(space, None).await.expect("a leader").expect("it exists");
    let proposed = node.propose_in(space, take_lock(name), None, Caller::default()).await;
    grant(&proposed.expect("a leader").outcome().await.expect("nobody has it")).1.0
}

async fn read(backup: &mut Backup) -> Result<Vec<u8>, SnapshotError> {
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await? {
        bytes.extend_from_slice(&part);
    }
    Ok(bytes)
}

fn write(folder: &tempfile::TempDir, bytes: &[u8]) -> PathBuf {
    let file = folder.path().join(format!("backup-{}", blake3::hash(bytes).to_hex()));
    std::fs::write(&file, bytes).expect("it is written");
    file
}

/// The number of locks in a space. `None` if there is no such space.
async fn locks(node: &Node, space: &str) -> Option<usize> {
    let number = node.find_space(space, None).await.expect("a leader")?;
    Some(node.peek(|machine| machine.space(number).expect("it is in the first group").locker().len()))
}

#[test]
fn a_backup_has_the_spaces_of_all_groups_and_a_restore_puts_them_into_one() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(1).block_on(async {
        let cluster = cluster().await;
        let mut newest = 0;
        for n in 0..30 {
            for space in ["default", "near", "far"] {
                newest = newest.max(lock(cluster.node(2), space, &format!("lock-{n}")).await);
            }
        }
        let file = write(&folder, &back_up(&cluster, &[]).await);
        // Clients of the old cluster get these tokens after the backup.
        for n in 0..5 {
            newest = newest.max(lock(cluster.node(2), "far", &format!("late-{n}")).await);
        }

        let (node, names) = restored(&cluster, 9, &file, &[]).await;
        assert_eq!(names, ["default", "far", "near"]);
        let listed = node.spaces().await.unwrap();
        assert!(listed.iter().all(|space| space.group == GroupId::DATA.0 && space.state == SpaceState::Active));
        node.create_space("later", None).await.unwrap();
        for (space, expected) in [("default", 30), ("near", 30), ("far", 30), ("later", 0)] {
            assert_eq!(locks(&node, space).await, Some(expected), "{space}");
            assert!(lock(&node, space, "new").await > newest + (1 << 31), "{space}");
        }
        // The space can move again, to a group with a new number.
        let moving = node.isolate_space("far", &[], None).await.unwrap();
        assert_eq!(moving.moving_to, Some(3));
        until("it has moved", || group_of(&node, "far") == Some(3)).await;
        lock(&node, "far", "newer").await;
    });
}

/// Restored, an isolated queue is in the first group again. It always comes with the space that it belongs to.
#[test]
fn a_backup_has_isolated_queues() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(6).block_on(async {
        let cluster = Cluster::of(3).await;
        propose(cluster.node(1), create()).await;
        for number in 0..20 {
            propose(cluster.node(1), enqueue(number)).await;
        }
        cluster.node(1).isolate_queue(builds(), "isolated", &[NodeId(2)], None).await.unwrap();
        // While the queue moves, the backup waits.
        let all = write(&folder, &back_up(&cluster, &[]).await);
        let (node, names) = restored(&cluster, 9, &all, &[]).await;
        assert_eq!(names, ["default", "isolated"]);
        assert_eq!(waiting_items(&node).await, 20);
        propose(&node, enqueue(20)).await;
        assert_eq!(waiting_items(&node).await, 21);

        let some = write(&folder, &back_up(&cluster, &["default"]).await);
        for (number, file, only) in [(10, &all, &["default"][..]), (11, &some, &[])] {
            let (node, names) = restored(&cluster, number, file, only).await;
            assert_eq!(names, ["default", "isolated"]);
            assert_eq!(waiting_items(&node).await, 20);
        }
    });
}

#[test]
fn a_queue_that_is_slow_to_leave_is_backed_up_in_its_old_space() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(6).block_on(async {
        let cluster = Cluster::of(1).await;
        propose(cluster.node(1), create()).await;
        propose(cluster.node(1), enqueue(0)).await;
        cluster.node(1).create_space("near", None).await.unwrap();
        // Without its background tasks, the node never detaches the queue.
        cluster.node(1).inner.running.end().await;
        cluster.node(1).isolate_queue(builds(), "isolated", &[], None).await.unwrap();
        let (node, names) = restored(&cluster, 9, &write(&folder, &back_up(&cluster, &[]).await), &[]).await;
        assert_eq!(names, ["default", "near"]);
        assert_eq!(waiting_items(&node).await, 1);
    });
}

#[test]
fn chosen_spaces_are_backed_up_and_restored() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(2).block_on(async {
        let cluster = cluster().await;
        for space in ["default", "near", "far"] {
            lock(cluster.node(1), space, "lock").await;
        }
        let unknown = cluster.node(1).backup(names(&["far", "fra"])).await;
        assert!(matches!(unknown, Err(BackupError::NoSuchSpace(name)) if name == "fra"));
        // What was backed up, what is restored, and the locks in `default`, `near` and `far` then.
        let cases = [
            (&["far"][..], &[][..], [Some(0), None, Some(1)]),
            (&["default"], &[], [Some(1), None, None]),
            (&["near", "default"], &["near"], [Some(0), Some(1), None]),
            (&[], &["far", "default"], [Some(1), None, Some(1)]),
        ];
        for (number, (backed_up, chosen, expected)) in (10..).zip(cases) {
            let file = write(&folder, &back_up(&cluster, backed_up).await);
            let (node, _names) = restored(&cluster, number, &file, chosen).await;
            let found = [locks(&node, "default").await, locks(&node, "near").await, locks(&node, "far").await];
            assert_eq!(found, expected, "{backed_up:?} {chosen:?}");
        }
        let file = write(&folder, &back_up(&cluster, &["near"]).await);
        let config = Computer::new(20, &cluster.network).config(Start::Join { members: vec![] });
        let error = restore(&config, &file, "", &names(&["far"])).unwrap_err().to_string();
        assert_eq!(error, "the backup has no space far, only near");
    });
}

/// While a space moves, the group that the catalogue names may not have it any more.
#[test]
fn a_backup_finds_a_space_wherever_it_is_on_its_way() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(5).block_on(async {
        let cluster = Cluster::of(3).await;
        let names: Vec<String> = (0..8).map(|n| format!("space-{n}")).collect();
        for name in &names {
            cluster.node(1).create_space(name, None).await.unwrap();
            lock(cluster.node(1), name, "lock").await;
        }
        for (n, name) in (0..).zip(&names) {
            cluster.node(2).isolate_space(name, &[NodeId(n % 3 + 1)], None).await.unwrap();
            sleep_ms(n * 7).await;
            let file = write(&folder, &back_up(&cluster, &[]).await);
            let (node, _names) = restored(&cluster, 10 + n, &file, &[]).await;
            for name in &names {
                assert_eq!(locks(&node, name).await, Some(1), "{name} after {n}");
            }
            node.shutdown().await;
        }
    });
}

#[test]
fn a_backup_ends_with_an_error_if_a_group_cannot_be_read() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(3).block_on(async {
        let mut cluster = cluster().await;
        for n in 0..100 {
            lock(cluster.node(1), "far", &format!("lock-{n}")).await;
        }
        let mut backup = cluster.node(1).backup(names(&["far"])).await.unwrap();
        let part = backup.next().await.unwrap().unwrap();
        cluster.crash(1);
        let error = read(&mut backup).await.unwrap_err().to_string();
        assert!(error.contains("group 2 cannot be read any more: node 2"), "{error}");
        assert_eq!(backup.next().await, Ok(None));
        let config = Computer::new(20, &cluster.network).config(Start::Join { members: vec![] });
        let error = restore(&config, &write(&folder, &part), "", &[]).unwrap_err().to_string();
        assert!(error.contains("it is truncated"), "{error}");

        // The group has no majority now. So no node can be sure to have everything.
        let error = cluster.node(1).backup(vec![]).await.unwrap_err().to_string();
        assert!(error.starts_with("the spaces in group 2 cannot be read: node "), "{error}");
        cluster.node(1).backup(names(&["near"])).await.unwrap();
        cluster.start(1).await;
        cluster.node(2).ready().await.unwrap();
        let file = write(&folder, &back_up(&cluster, &[]).await);
        let (node, _names) = restored(&cluster, 9, &file, &[]).await;
        assert_eq!(locks(&node, "far").await, Some(100));
    });
}

#[test]
fn a_member_keeps_a_snapshot_open_exactly_as_long_as_a_peer_reads_it() {
    SimRuntime::with_seed(4).block_on(async {
        let cluster = cluster().await;
        let open = || {
            let groups = cluster.running().filter_map(|node| node.inner.group(GroupId(2)));
            groups.map(|group| group.open_parts.len()).sum::<usize>()
        };
        let mut backup = cluster.node(1).backup(vec![]).await.unwrap();
        assert_eq!(open(), 1);
        sleep_ms(10_000).await;
        assert_eq!(open(), 1, "the client is slow, but still there");
        read(&mut backup).await.unwrap();
        drop(backup);
        let left = cluster.node(1).backup(vec![]).await.unwrap();
        drop(left);
        until("nothing is open", || open() == 0).await;
    });
}

/// For a program that reads the disk of a node.
fn reader(computer: &Computer) -> Config {
    let mut config = Config::new("data");
    config.vfs = std::sync::Arc::new(computer.disk.clone());
    config.runtime = RuntimeKind::Simulated;
    config.log = log::Options { retry_interval: Duration::ZERO, ..log::Options::small_inline() };
    config
}

#[test]
fn failure_51_without_a_majority_the_disk_of_a_node_still_has_a_backup() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(7).block_on(async {
        let mut cluster = cluster().await;
        propose(cluster.node(1), create()).await;
        for number in 0..20 {
            propose(cluster.node(1), enqueue(number)).await;
        }
        cluster.node(1).isolate_queue(builds(), "isolated", &[NodeId(1), NodeId(2)], None).await.unwrap();
        let mut newest = 0;
        for n in 0..30 {
            for space in ["default", "near", "far"] {
                newest = newest.max(lock(cluster.node(1), space, &format!("lock-{n}")).await);
            }
        }
        let in_use = offline_backup(reader(&cluster.computers[0]), &[]).await;
        assert!(matches!(in_use, Err(OfflineBackupError::InUse)), "{in_use:?}");
        // Until now, a minority may lack the newest entries.
        sleep_ms(1_000).await;
        for at in 0..3 {
            cluster.crash(at);
        }

        let far = offline_backup(reader(&cluster.computers[0]), &names(&["far"])).await;
        assert!(matches!(&far, Err(OfflineBackupError::Elsewhere(name)) if name == "far"), "{far:?}");
        let writes = [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::Remove];
        for (at, missing) in [(0, &["far"][..]), (1, &[])] {
            // The disk may be as broken as the cluster.
            let disk = &cluster.computers[at].disk;
            writes.iter().for_each(|op| disk.fail(*op, ErrorKind::ReadOnlyFilesystem, 0, u64::MAX));
            let mut backup = offline_backup(reader(&cluster.computers[at]), &[]).await.unwrap();
            let file = write(&folder, &read(&mut backup).await.unwrap());
            drop(backup);
            let made = MadeOffline { node: at as u64 + 1, missing: names(missing) };
            assert_eq!(made_offline(&file), Some(made));
            disk.heal();
            let (node, _names) = restored(&cluster, 9 + at as u64, &file, &[]).await;
            for (space, expected) in [("default", 30), ("near", 30), ("far", if at == 0 { 0 } else { 30 })] {
                if expected > 0 {
                    assert_eq!(locks(&node, space).await, Some(expected), "{space}");
                    assert!(lock(&node, space, "new").await > newest, "{space}");
                }
            }
            assert_eq!(waiting_items(&node).await, 20);
        }

        // The nodes can still go on with their data.
        for at in 0..3 {
            cluster.start(at).await;
        }
        cluster.node(1).ready().await.unwrap();
        assert_eq!(locks(cluster.node(1), "near").await, Some(30));
    });
}

/// What a restore says about a backup that was made offline.
fn made_offline(file: &Path) -> Option<MadeOffline> {
    let config = Computer::new(30, &crate::testing::Network::default()).config(Start::Join { members: vec![] });
    restore(&config, file, "", &[]).expect("it is restored").offline
}

#[test]
fn a_folder_without_a_node_has_no_backup() {
    SimRuntime::with_seed(8).block_on(async {
        let config = reader(&Computer::new(1, &crate::testing::Network::default()));
        let error = offline_backup(config, &[]).await.unwrap_err();
        assert!(matches!(error, OfflineBackupError::NoNode), "{error}");
    });
}

/// An operator has deleted a space by mistake, or wants to see what was in it.
#[test]
fn failure_52_a_space_of_a_backup_comes_back_into_the_cluster_that_runs() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(9).block_on(async {
        let cluster = cluster().await;
        let mut newest = 0;
        for n in 0..30 {
            newest = newest.max(lock(cluster.node(2), "near", &format!("lock-{n}")).await);
        }
        let file = write(&folder, &back_up(&cluster, &[]).await);
        for n in 0..5 {
            newest = newest.max(lock(cluster.node(2), "near", &format!("late-{n}")).await);
        }
        let restore = async |from: &str, name: &str| {
            cluster.node(1).restore_space(file.clone(), from.to_owned(), name.to_owned()).await
        };
        let taken = restore("near", "near").await.unwrap_err().to_string();
        assert_eq!(taken, "there is already a space near");
        let unknown = restore("fra", "new").await.unwrap_err().to_string();
        assert_eq!(unknown, "the backup has no space fra, only default, far, near");

        cluster.node(3).delete_space("near", None).await.unwrap();
        until("it is gone", || group_of(cluster.node(1), "near").is_none()).await;
        for (from, name) in [("near", "near"), ("near", "beside"), ("default", "old-default")] {
            let record = restore(from, name).await.unwrap().record;
            assert_eq!((&*record.name, record.state), (name, SpaceState::Active));
            until("all nodes have it", || cluster.hosts(GroupId(record.group)) == [1, 2, 3]).await;
            // The leases of the backup have not ended yet.
            let token = lock(cluster.node(3), name, "new").await;
            // A later restore of a whole cluster begins at the clock, in µs. So the token must follow the clock, too.
            let clock_us = cluster.node(1).inner.config.clock.now_ms() * 1000;
            assert!(token > newest + (1 << 31) && (clock_us - 60_000_000..clock_us).contains(&token), "{name}");
            if from == "near" {
                let held = cluster.node(2).find_space(name, None).await.unwrap().unwrap();
                let held = cluster.node(2).read_space(held, false, |space| space.locker().len()).await.unwrap();
                assert_eq!(held, Some(31), "{name}");
            }
        }
    });
}

/// The node that restores a space crashes at some moment. Then either nothing or everything of the space is there.
#[test]
fn a_space_is_restored_completely_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(10).block_on(async {
        let mut cluster = cluster().await;
        for n in 0..30 {
            lock(cluster.node(2), "near", &format!("lock-{n}")).await;
        }
        let file = write(&folder, &back_up(&cluster, &[]).await);
        for after_ms in [0, 5, 10, 20, 40, 80, 160, 320, 640, 1280] {
            let name = format!("after-{after_ms}");
            let node = cluster.node(1).clone();
            let restoring = node.restore_space(file.clone(), "near".to_owned(), name.clone());
            let restored =
                timeout(RuntimeKind::Simulated.tasks().as_ref(), Duration::from_millis(after_ms), restoring).await;
            drop(node);
            cluster.crash(0);
            cluster.start(0).await;
            cluster.node(1).ready().await.unwrap();
            let is_settled = || {
                let catalogue = &cluster.node(2).inner.catalogue.replica;
                catalogue.blocking_read(|state| !state.machine.space_list().iter().any(SpaceRecord::is_being_restored))
            };
            until("nothing is left half done", is_settled).await;
            sleep_ms(2_000).await;
            let is_there = cluster.node(2).find_space(&name, None).await.unwrap();
            assert!(restored.is_none() || is_there.is_some(), "{after_ms}: {restored:?}");
            if let Some(space) = is_there {
                let held = cluster.node(1).read_space(space, false, |space| space.locker().len()).await;
                assert_eq!(held.unwrap(), Some(30), "{after_ms}");
            }
        }
    });
}

#[test]
fn a_restored_space_starts_at_the_present_time_in_an_idle_cluster() {
    use crate::runtime::clock::skewed::{HOUR_MS, no_skew, skip};
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::with(3, no_skew).await;
        let node = cluster.node(1);
        node.create_space("near", None).await.unwrap();
        let file = write(&folder, &back_up(&cluster, &[]).await);
        skip(HOUR_MS);
        let space = node.restore_space(file, "near".to_owned(), "copy".to_owned()).await.unwrap().record.space;
        let behind_ms = node.wall_clock_ms() - node.now_ms_in(space).unwrap();
        assert!(behind_ms < 2_000, "{behind_ms} ms");
    });
}

/// The disk of the node that restores a space is too full for it. The operator sees why nothing happens, and can cancel.
#[test]
fn failure_52_a_restore_on_a_full_disk_says_so_and_can_be_stopped() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(11).block_on(async {
        let cluster = cluster().await;
        for n in 0..200 {
            lock(cluster.node(2), "near", &format!("lock-{n}")).await;
        }
        let file = write(&folder, &back_up(&cluster, &[]).await);
        let disk = &cluster.computers[0].disk;
        let node = cluster.node(1).clone();
        for goes_on in [false, true] {
            let mut restoring = node.restore_space(file.clone(), "near".to_owned(), "again".to_owned());
            disk.fail(Op::Create, ErrorKind::StorageFull, 0, u64::MAX);
            let waits = async {
                loop {
                    match node.restore_waits_for("again") {
                        Some(waits) => break waits,
                        None => sleep_ms(10).await,
                    }
                }
            };
            let waits = tokio::select! {
                restored = &mut restoring => panic!("there is no space: {restored:?}"),
                waits = waits => waits,
            };
            assert!(waits.starts_with("node 1 cannot write the space to its disk: "), "{waits}");
            disk.heal();
            if goes_on {
                restoring.await.unwrap();
                assert_eq!(node.restore_waits_for("again"), None);
            } else {
                drop(restoring);
                until("nothing of the space is left", || group_of(&node, "again").is_none()).await;
            }
        }
    });
}

/// A backup needs disk space for a snapshot, but not on the node that is asked.
#[test]
fn failure_49_a_backup_needs_free_space_on_one_disk() {
    let folder = tempfile::tempdir().unwrap();
    SimRuntime::with_seed(12).block_on(async {
        let cluster = Cluster::of(3).await;
        cluster.node(1).create_space("near", None).await.unwrap();
        lock(cluster.node(2), "near", "lock").await;
        let fill = |computer: &Computer| computer.disk.set_capacity(Some(computer.disk.used_bytes()));
        fill(&cluster.computers[0]);
        let file = write(&folder, &back_up(&cluster, &[]).await);
        let (node, _names) = restored(&cluster, 9, &file, &[]).await;
        assert_eq!(locks(&node, "near").await, Some(1));

        lock(cluster.node(2), "near", "another").await;
        cluster.computers.iter().for_each(fill);
        let error = cluster.node(1).backup(vec![]).await.unwrap_err();
        assert!(matches!(error, BackupError::Snapshot(SnapshotError::DiskFull(_))), "{error:?}");
    });
}
