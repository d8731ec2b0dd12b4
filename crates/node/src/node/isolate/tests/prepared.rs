//! Moves that are prepared while the space or the queue serves.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use willow_core::queue::Enqueue;
use willow_model::bugs::Bug;

use super::*;
use crate::Config;
use crate::testing::catches;

fn prepare_all(config: &mut Config) {
    config.prepared_move_rows = 0;
}

async fn with_backlog(adjust: fn(&mut Config), items: u32) -> Cluster {
    let cluster = Cluster::with(3, adjust).await;
    propose(cluster.node(1), create()).await;
    for first in (0..items).step_by(100) {
        let items = (first..items.min(first + 100)).flat_map(|number| enqueue(number).items).collect();
        propose(cluster.node(1), Enqueue { queue: queue(), items }).await;
    }
    cluster
}

/// Isolates the queue while items are enqueued, from `first` on. Returns the number of all items, and the longest call in ms.
async fn isolate_while_used(cluster: &Cluster, first: u32) -> (u32, u64) {
    cluster.node(2).isolate_queue(builds(), "builds", &[], None).await.unwrap();
    let (clock, mut longest_ms) = (&cluster.node(1).inner.data.clock, 0);
    for number in first..first + 10_000 {
        let before_ms = clock.monotonic_ms();
        propose(cluster.node(u64::from(number) % 3 + 1), enqueue(number)).await;
        longest_ms = longest_ms.max(clock.monotonic_ms() - before_ms);
        if cluster.running().all(|node| !node.inner.listed.all().is_empty()) {
            return (number + 1, longest_ms);
        }
    }
    panic!("the queue does not move");
}

async fn restart_all(cluster: &mut Cluster) {
    (0..3).for_each(|at| cluster.crash(at));
    for at in 0..3 {
        cluster.start(at).await;
    }
    for node in cluster.running() {
        node.ready().await.unwrap();
    }
}

/// In virtual time, each step of the copy takes some ms.
#[test]
fn the_pause_of_a_queue_does_not_grow_with_its_backlog() {
    let pause_ms = |adjust| {
        SimRuntime::with_seed(1)
            .block_on(async { isolate_while_used(&with_backlog(adjust, 8_000).await, 8_000).await.1 })
    };
    let (unprepared_ms, prepared_ms) = (pause_ms(|_| ()), pause_ms(prepare_all));
    assert!(unprepared_ms > 1_000, "the backlog is too small to prove anything: {unprepared_ms} ms");
    assert!(prepared_ms < 200, "a call had to wait for {prepared_ms} ms");
}

#[test]
fn what_changes_during_the_preparation_survives_a_restart() {
    catches(&[Bug::MirrorMissesSteps, Bug::DraftMissesChanges], || async {
        let mut cluster = with_backlog(prepare_all, 500).await;
        let (items, _) = isolate_while_used(&cluster, 500).await;
        has_moved(cluster.node(1), "builds").await;
        restart_all(&mut cluster).await;
        waiting_items(cluster.node(3)).await == u64::from(items)
    });
}

#[test]
fn a_prepared_space_keeps_what_has_changed_meanwhile() {
    SimRuntime::with_seed(2).block_on(async {
        let mut cluster = Cluster::with(3, prepare_all).await;
        let moved = space(cluster.node(1), "moved").await;
        let (mut held, mut released) = (Vec::new(), Vec::new());
        for n in 0..200 {
            held.push(lock(cluster.node(1), moved, &format!("old-{n}")).await);
        }
        cluster.node(2).isolate_space("moved", &[], None).await.unwrap();
        for n in 0..150 {
            let old = held.remove(0);
            let proposed = cluster.node(3).propose_in(moved, release(&old), None, Caller::default()).await;
            proposed.unwrap().outcome().await.unwrap();
            released.push(old);
            held.push(lock(cluster.node(3), moved, &format!("new-{n}")).await);
            sleep_ms(10).await;
        }
        has_moved(cluster.node(1), "moved").await;
        restart_all(&mut cluster).await;
        for (locks, is_expected) in [(held, true), (released, false)] {
            for lock in &locks {
                assert_eq!(is_held(cluster.node(2), moved, lock).await, is_expected);
            }
        }
    });
}

#[test]
fn the_leader_does_not_wait_for_nodes_that_cannot_prepare() {
    SimRuntime::with_seed(3).block_on(async {
        let cluster = with_backlog(prepare_all, 500).await;
        // The directory of the draft is in use, three times.
        cluster.computers[1..].iter().for_each(|it| it.disk.fail(Op::Lock, std::io::ErrorKind::WouldBlock, 0, 3));
        let (items, _) = isolate_while_used(&cluster, 500).await;
        assert_eq!(waiting_items(cluster.node(3)).await, u64::from(items));
    });
}

#[test]
fn a_crash_at_any_step_of_a_prepared_move_loses_nothing() {
    let modes = [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn];
    // Most steps are writes of the draft, which are all alike.
    for step in (1..).step_by(3) {
        let (crashing, mode) = (step as usize % 2, modes[step as usize / 3 % 3]);
        let has_crashed = SimRuntime::with_seed(step).block_on(async {
            let mut cluster = with_backlog(prepare_all, 20).await;
            let disk = cluster.computers[crashing].disk.clone();
            cluster.node(3).isolate_queue(builds(), "builds", &[], None).await.unwrap();
            disk.crash_after(step);
            sleep_ms(1_000).await;
            let has_crashed = disk.has_crashed();
            for at in [crashing, 2] {
                cluster.crash_with(at, mode);
                cluster.start(at).await;
            }
            has_moved(cluster.node(3), "builds").await;
            for node in cluster.running() {
                assert_eq!(waiting_items(node).await, 20, "{mode:?} {crashing} {step}");
            }
            has_crashed
        });
        if !has_crashed {
            assert!(step > 50, "there were crashes before, during and after the move");
            break;
        }
    }
}
