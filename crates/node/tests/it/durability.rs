//! Everything that was answered is still there after a restart, however the node ended.

use std::io::ErrorKind;

use willow_node::{Health, ProposeError, StartError, Unavailable};
use willow_storage::log::{Log, Options, Record, Threading};
use willow_storage::vfs::{CrashMode, Op};

use crate::support;
use crate::support::{World, holds_all, take_lock, take_lock_number, take_locks};

#[tokio::test]
async fn a_restart_keeps_everything() {
    let world = World::new(1);
    let node = world.start().await;
    let cluster = node.peek(|machine| machine.cluster_id());
    assert_ne!(cluster, 0);
    let outcomes = take_locks(&node, 0, 40).await;
    let digest = node.digest();
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    assert_eq!(node.health(), Health::Ready);
    assert_eq!(node.digest(), digest);
    assert_eq!(node.peek(|machine| machine.cluster_id()), cluster);
    assert!(holds_all(&node, &outcomes));
    // It accepts new commands.
    take_locks(&node, 40, 42).await;
}

#[tokio::test]
async fn a_data_directory_belongs_to_one_node() {
    let world = World::new(1);
    let _node = world.start().await;
    let second = willow_node::Node::start(world.config()).await;
    assert!(matches!(second, Err(StartError::Storage(_))), "{second:?}");
}

/// The node must not start as a new one. Otherwise, revisions would go back, and acknowledged data would be lost
/// silently. A service manager retries the start. So the first try must not create a log that the second one would
/// accept.
#[tokio::test]
async fn a_member_without_its_log_is_not_started() {
    for (has_snapshots, has_name) in [(true, true), (true, false), (false, true)] {
        let world = World::new(1);
        let node = world.start().await;
        take_locks(&node, 0, 5).await;
        node.snapshot().await.unwrap();
        take_locks(&node, 5, 10).await;
        node.shutdown().await;
        drop(node);
        let dir = world.config().data_dir;
        for path in world.vfs.paths() {
            let is_lost = path.starts_with(dir.join("log"))
                || !has_snapshots && path.extension().is_some_and(|extension| extension == "snap")
                || !has_name && path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("node.json"));
            if is_lost {
                world.vfs.lose(&path);
            }
        }
        for _ in 0..2 {
            let started = willow_node::Node::start(world.config()).await;
            let is_named = matches!(
                (has_name, &started),
                (true, Err(StartError::DataLost(_))) | (false, Err(StartError::LogGone))
            );
            assert!(is_named, "{has_snapshots} {has_name}: {started:?}");
        }
    }
}

/// The computer crashes at each operation of the disk in turn.
#[tokio::test]
async fn a_crash_at_any_moment_loses_nothing_answered() {
    for ops in 1..60 {
        for mode in [CrashMode::LoseUnsynced, CrashMode::Torn, CrashMode::KeepAll] {
            let world = World::new(ops);
            let node = world.start().await;
            world.vfs.crash_after(ops);
            let mut answered = Vec::new();
            for n in 0..80 {
                match take_lock_number(&node, n).await {
                    Ok(outcome) => answered.push(outcome),
                    Err(_) => break,
                }
            }
            assert!(world.vfs.has_crashed(), "the test must reach operation {ops}");
            world.crash(node, mode);
            let node = world.start().await;
            assert!(holds_all(&node, &answered), "crash at operation {ops}, {mode:?}");
            take_locks(&node, 100, 101).await;
        }
    }
}

/// The same, while snapshots are written and the log is purged.
#[tokio::test]
async fn a_crash_during_a_snapshot_loses_nothing_answered() {
    for ops in 1..40 {
        let world = World::new(ops);
        let node = world.start().await;
        let mut answered = take_locks(&node, 0, 20).await;
        node.snapshot().await.unwrap();
        answered.extend(take_locks(&node, 20, 40).await);
        world.vfs.crash_after(ops);
        // It does not matter whether the snapshot was written.
        let _outcome = node.snapshot().await;
        for n in 40..60 {
            match take_lock_number(&node, n).await {
                Ok(outcome) => answered.push(outcome),
                Err(_) => break,
            }
        }
        world.crash(node, CrashMode::Torn);
        let node = world.start().await;
        assert!(holds_all(&node, &answered), "crash at operation {ops}");
    }
}

#[tokio::test]
async fn a_snapshot_and_the_log_after_it_are_the_same_as_the_whole_log() {
    let digest = async |snapshot_every: usize| {
        let world = World::new(3);
        let node = world.start().await;
        for n in 0..60 {
            take_locks(&node, n, n + 1).await;
            if n % snapshot_every == snapshot_every - 1 {
                node.snapshot().await.unwrap();
            }
        }
        let before = node.digest();
        node.shutdown().await;
        drop(node);
        let node = world.start().await;
        assert_eq!(node.digest(), before, "a snapshot every {snapshot_every}");
        before
    };
    let whole_log = digest(usize::MAX).await;
    assert_eq!(digest(7).await, whole_log);
    assert_eq!(digest(60).await, whole_log);
}

#[tokio::test]
async fn snapshots_come_by_themselves_and_bound_the_log() {
    let world = World::new(4);
    let mut config = world.config();
    config.snapshot_commands = 25;
    let node = willow_node::Node::start(config).await.unwrap();
    let outcomes = take_locks(&node, 0, 400).await;
    // The last snapshot may still be running.
    while node.stats().snapshots < 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(node.stats().snapshots_failed, 0);
    let digest = node.digest();
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    assert_eq!(node.digest(), digest);
    assert!(holds_all(&node, &outcomes));
}

#[tokio::test]
async fn a_lost_snapshot_is_noticed() {
    let world = World::new(5);
    let node = world.start().await;
    for round in 0..4 {
        // With this many entries, some are purged.
        take_locks(&node, round * 100, round * 100 + 100).await;
        node.snapshot().await.unwrap();
    }
    node.shutdown().await;
    drop(node);
    for path in world.vfs.paths() {
        if path.extension().is_some_and(|extension| extension == "snap") {
            world.vfs.lose(&path);
        }
    }
    let started = willow_node::Node::start(world.config()).await;
    assert!(
        matches!(&started, Err(StartError::DataLost(damage)) if damage.contains("no intact snapshot")),
        "{started:?}"
    );
}

#[tokio::test]
async fn failure_07_a_full_disk_refuses_writes_until_there_is_free_space() {
    let world = World::new(6);
    let node = world.start().await;
    let mut answered = take_locks(&node, 0, 10).await;
    world.vfs.set_capacity(Some(world.vfs.used_bytes()));
    let mut n = 10;
    let refused = loop {
        match take_lock_number(&node, n).await {
            Ok(outcome) => answered.push(outcome),
            Err(error) => break error,
        }
        n += 1;
    };
    assert_eq!(refused, ProposeError::Unavailable(Unavailable::DiskFull));
    assert_eq!(node.health(), Health::ReadOnly(Unavailable::DiskFull));
    assert_eq!(take_lock_number(&node, n).await.unwrap_err(), refused);
    // Reads still work, and see everything that was answered.
    assert!(node.read(|machine| answered.iter().all(|outcome| support::holds(machine, outcome))).await.unwrap());

    world.vfs.set_capacity(None);
    world.pass_until_ready(&node).await;
    answered.extend(take_locks(&node, n, n + 5).await);
    let digest = node.digest();
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    assert_eq!(node.digest(), digest);
    assert!(holds_all(&node, &answered));
}

/// Something else has filled the disk, and leaves space only for a snapshot.
#[tokio::test]
async fn a_snapshot_frees_space_even_if_the_first_one_fails() {
    let world = World::new(8);
    let node = world.start().await;
    world.vfs.set_capacity(Some(world.vfs.used_bytes()));
    let mut n = 0;
    while take_lock_number(&node, n).await.is_ok() {
        n += 1;
    }
    world.vfs.fail(Op::Create, ErrorKind::StorageFull, 0, 3);
    world.vfs.set_capacity(Some(world.vfs.used_bytes() + Options::small_inline().segment_bytes / 2));
    // Each failed snapshot is retried only after a long pause, so time passes in large steps.
    world
        .pass_until(|| {
            world.clock.advance(1_000);
            node.health() == Health::Ready
        })
        .await;
    take_locks(&node, n, n + 5).await;
}

#[tokio::test]
async fn a_node_starts_on_a_full_disk_and_serves_reads() {
    let world = World::new(7);
    let node = world.start().await;
    let mut answered = Vec::new();
    world.vfs.set_capacity(Some(world.vfs.used_bytes()));
    while let Ok(outcome) = take_lock_number(&node, answered.len()).await {
        answered.push(outcome);
    }
    world.crash(node, CrashMode::KeepAll);
    let node = world.start().await;
    assert_eq!(node.health(), Health::ReadOnly(Unavailable::DiskFull));
    assert!(node.read(|machine| answered.iter().all(|outcome| support::holds(machine, outcome))).await.unwrap());
    world.vfs.set_capacity(None);
    world.pass_until_ready(&node).await;
    take_locks(&node, 1000, 1001).await;
}

#[tokio::test]
async fn a_failed_sync_is_never_taken_for_done() {
    let world = World::new(8);
    let node = world.start().await;
    let answered = take_locks(&node, 0, 10).await;
    world.vfs.fail(Op::Sync, ErrorKind::Other, 0, 1);
    let unknown = take_lock_number(&node, 10).await.unwrap_err();
    assert!(matches!(unknown, ProposeError::OutcomeUnknown { .. }), "{unknown:?}");
    let refused = take_lock_number(&node, 11).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Unavailable(Unavailable::Storage(_))), "{refused:?}");
    assert!(matches!(node.health(), Health::ReadOnly(Unavailable::Storage(_))));
    assert!(node.read(|machine| answered.iter().all(|outcome| support::holds(machine, outcome))).await.unwrap());
    // The disk works again. But until a restart, it is unknown what is on it.
    world.vfs.heal();
    world.clock.advance(10_000);
    tokio::task::yield_now().await;
    assert!(take_lock_number(&node, 12).await.is_err());
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    assert!(holds_all(&node, &answered));
    take_locks(&node, 20, 21).await;
}

#[tokio::test]
async fn a_snapshot_that_fails_harms_nothing() {
    let world = World::new(9);
    let node = world.start().await;
    let answered = take_locks(&node, 0, 10).await;
    world.vfs.fail(Op::Create, ErrorKind::Other, 0, 1);
    node.snapshot().await.unwrap_err();
    assert_eq!(node.stats().snapshots_failed, 1);
    assert_eq!(node.health(), Health::Ready);
    node.snapshot().await.unwrap();
    let outcome = node.propose(take_lock("after"), None).await.unwrap();
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    assert!(holds_all(&node, &answered) && holds_all(&node, &[outcome]));
}

/// Several callers work at the same time, the log has its own writer thread, and the computer crashes at some point.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_at_once_lose_nothing_answered() {
    for ops in [3, 10, 25, 60] {
        let world = World::new(ops);
        let mut config = world.config();
        config.log.threading = Threading::Threads;
        let node = willow_node::Node::start(config.clone()).await.unwrap();
        world.vfs.crash_after(ops);
        let tasks: Vec<_> = (0..200).map(|n| support::spawn(&node, take_lock(&format!("lock-{n}")), None)).collect();
        let mut answered = Vec::new();
        for task in tasks {
            answered.extend(task.await.unwrap());
        }
        // However far this got, everything that was answered must be there after the crash.
        while !world.vfs.has_crashed() {
            let _outcome = take_lock_number(&node, 1000).await;
        }
        world.crash(node, CrashMode::Torn);
        let node = willow_node::Node::start(config).await.unwrap();
        assert!(holds_all(&node, &answered), "crash at operation {ops}");
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_record_of_another_version_is_refused_by_name() {
    let world = World::new(10);
    let node = world.start().await;
    take_locks(&node, 0, 3).await;
    node.shutdown().await;
    drop(node);
    // A later release might write this.
    let config = world.config();
    let (log, _) = Log::open(config.vfs, std::path::Path::new("data/log"), config.log).unwrap();
    let index = log.bounds(1).next;
    let payload = vec![9, 1, 1, 1, 0].into();
    log.append(vec![Record::Entry { group: 1, index, term: 1, payload }]).unwrap();
    log.close();
    drop(log);
    let refused = willow_node::Node::start(world.config()).await.unwrap_err().to_string();
    assert!(refused.contains("record version 9, but this build reads 3 to 3"), "{refused}");
}
