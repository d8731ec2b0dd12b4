//! The time of the logs across restarts, on simulated computers.

use std::path::Path;

use willow_core::catalogue::NodeState;
use willow_core::queue::{Enqueue, GetQueue, Timing};
use willow_core::{Command, LogVersion, SpaceNumber, locker, machine};
use willow_model::bugs::Bug;

use crate::runtime::clock::skewed::{HOUR_MS, no_skew, skew, skip};
use crate::testing::commands::{holds, take_lock};
use crate::testing::queue::{create, enqueue, propose, queue, waiting_items};
use crate::testing::{Cluster, catches, sleep_ms, until, within};
use crate::{Caller, GroupId, Node, NodeId};

const OWN: GroupId = GroupId(2);
const IDLE_MS: u64 = 3 * 24 * HOUR_MS;

async fn run(node: &Node, space: SpaceNumber, command: impl Into<Command>) {
    let proposed = node.propose_in(space, command.into(), None, Caller::default()).await;
    proposed.expect("there is a leader").outcome().await.expect("it is not refused");
}

/// Three nodes whose wall clocks differ, after days without a call. Each of the two spaces has a group of its own, and one of
/// these sleeps.
async fn idle_cluster(has_deadlines: bool) -> (Cluster, [SpaceNumber; 2]) {
    let cluster = Cluster::with(3, skew).await;
    let node = cluster.node(1);
    let spaces = [SpaceNumber::DEFAULT, node.create_space("own", None).await.expect("a space").space];
    node.isolate_space("own", &[], None).await.expect("it moves");
    until("it has moved", || node.inner.group_of(spaces[1]) == OWN && cluster.leader(OWN).is_some()).await;
    for space in spaces {
        run(node, space, create()).await;
        if has_deadlines {
            run(node, space, delayed(10 * IDLE_MS)).await;
        }
    }
    sleep_ms(200).await;
    skip(IDLE_MS);
    // A group with deadlines writes an empty batch now, and each node notes how far its logs have come.
    sleep_ms(1_500).await;
    until("the group sleeps", || node.inner.group(OWN).is_some_and(|group| group.consensus.is_asleep())).await;
    (cluster, spaces)
}

fn delayed(delay_ms: u64) -> Enqueue {
    let mut delayed = enqueue(0);
    delayed.items[0].delay_ms = delay_ms;
    delayed
}

/// How far the time of a new entry in each space is ahead of the monotonic clock, which all nodes share.
async fn offsets(node: &Node, spaces: [SpaceNumber; 2]) -> Vec<u64> {
    let mut offsets = Vec::new();
    for space in spaces {
        run(node, space, enqueue(1)).await;
        let now_ms = node.read_space(space, false, willow_core::Space::now_ms).await.expect("a leader");
        offsets.push(now_ms.expect("it is here") - node.inner.config.clock.monotonic_ms());
    }
    offsets
}

/// The same by the clocks of the leaders, without an entry.
fn idle_offsets(cluster: &Cluster) -> Vec<u64> {
    let offset = |group| {
        let leader = cluster.node(cluster.leader(group).expect("a leader"));
        let clock = &leader.inner.group(group).expect("it leads").clock;
        clock.now_ms() - clock.monotonic_ms()
    };
    [GroupId::DATA, OWN].map(offset).into()
}

/// Whether each log has lost this much time. A leader may catch up a little with its wall clock.
fn have_lost(before: &[u64], after: &[u64], lost_ms: std::ops::Range<u64>) -> bool {
    before.iter().zip(after).all(|(before, after)| (before - lost_ms.end..before - lost_ms.start + 200).contains(after))
}

async fn restart_all(cluster: &mut Cluster, down_ms: u64) {
    (0..3).for_each(|at| cluster.crash(at));
    skip(down_ms);
    for at in 0..3 {
        cluster.start(at).await;
    }
    for node in cluster.running() {
        node.ready().await.expect("it can serve");
    }
}

#[test]
fn failure_84_a_rolling_restart_keeps_the_time_of_idle_groups() {
    // Without a pause, the old leader often wins the election.
    for (has_deadlines, down_ms, known) in [(false, 0, &[Bug::IdleClockSetBack][..]), (true, 1_200, &[])] {
        catches(known, || async move {
            let (mut cluster, spaces) = idle_cluster(has_deadlines).await;
            let before = idle_offsets(&cluster);
            for at in [2, 1, 0] {
                cluster.crash(at);
                sleep_ms(down_ms).await;
                cluster.start(at).await;
                cluster.node(at as u64 + 1).ready().await.expect("it can serve");
                sleep_ms(100).await;
            }
            have_lost(&before, &offsets(cluster.node(1), spaces).await, 0..200)
        });
    }
}

#[test]
fn failure_84_new_nodes_take_over_the_time_of_idle_groups() {
    catches(&[Bug::IdleClockSetBack], || async {
        let (mut cluster, spaces) = idle_cluster(false).await;
        let before = idle_offsets(&cluster);
        for node in 4..=6 {
            cluster.add().await;
            cluster.node(node).ready().await.expect("it can serve");
        }
        for node in 1..=3 {
            cluster.node(4).remove_node(NodeId(node)).await.expect("it is a member");
            let is_removed = || cluster.node(4).inner.records()[node as usize - 1].state == NodeState::Removed;
            until("it is removed", is_removed).await;
            cluster.crash(node as usize - 1);
        }
        have_lost(&before, &offsets(cluster.node(4), spaces).await, 0..200)
    });
}

#[test]
fn an_outage_of_all_nodes_pauses_only_the_groups_with_deadlines() {
    for (has_deadlines, lost_ms) in [(false, 0..1_000), (true, HOUR_MS..HOUR_MS + 10_000)] {
        catches(&[], || async {
            let (mut cluster, spaces) = idle_cluster(has_deadlines).await;
            let before = idle_offsets(&cluster);
            restart_all(&mut cluster, HOUR_MS).await;
            have_lost(&before, &offsets(cluster.node(1), spaces).await, lost_ms.clone())
        });
    }
}

#[test]
fn leases_pause_while_a_group_has_no_majority() {
    // The node that stays is the leader, or a follower.
    for (offset, known) in [(0, &[Bug::LeasesRunWithoutLeader][..]), (1, &[])] {
        catches(known, || async move {
            let mut cluster = Cluster::with(3, skew).await;
            let stays = (cluster.leader(GroupId::DATA).expect("a leader") as usize - 1 + offset) % 3;
            let Command::Lock(locker::Command::Acquire(acquire)) = take_lock("a") else { panic!("it is an acquire") };
            let taken = propose(cluster.node(1), locker::Acquire { ttl_ms: Some(9_000), ..acquire }).await;
            sleep_ms(200).await;
            let others = [(stays + 1) % 3, (stays + 2) % 3];
            others.into_iter().for_each(|at| cluster.crash(at));
            sleep_ms(10_000).await;
            for at in others {
                cluster.start(at).await;
            }
            let node = cluster.node(stays as u64 + 1);
            // Only an entry shows the time of the log.
            while node.propose(machine::Command::RaiseVersion { to: LogVersion::FIRST }.into(), None).await.is_err() {
                sleep_ms(100).await;
            }
            let is_held = node.read(|machine| holds(machine, &taken)).await.expect("there is a leader");
            is_held && within(10_000, || !node.peek(|machine| holds(machine, &taken))).await
        });
    }
}

#[test]
fn failure_85_a_due_time_follows_the_wall_clock_after_an_outage() {
    catches(&[Bug::DueAtByLogTime], || async {
        let mut cluster = Cluster::with(3, no_skew).await;
        let due_in = |node: &Node, ms: u64| {
            let mut due = enqueue(0);
            due.items[0].timing =
                Some(Box::new(Timing { due_ms: Some(node.wall_clock_ms() + ms), ..Timing::default() }));
            due
        };
        let node = cluster.node(1);
        propose(node, create()).await;
        // More than one entry can release.
        let mut during_outage = due_in(node, HOUR_MS);
        during_outage.items = vec![during_outage.items[0].clone(); 500];
        for items in [during_outage, due_in(node, 2 * HOUR_MS + 9_000), delayed(HOUR_MS)] {
            propose(node, items).await;
        }
        let taken = propose(node, take_lock("a")).await;
        restart_all(&mut cluster, 2 * HOUR_MS).await;

        let node = cluster.node(1);
        propose(node, due_in(node, 2_500)).await;
        let lag_ms = cluster.running().map(|node| node.stats().log_time_lag_ms).max();
        assert!(lag_ms.is_some_and(|lag_ms| lag_ms.abs_diff(2 * HOUR_MS) < 10_000), "{lag_ms:?}");
        let mut waiting = Vec::new();
        for pause_ms in [2_000, 1_500, 6_500] {
            sleep_ms(pause_ms).await;
            waiting.push(waiting_items(node).await);
        }
        let delayed = node.peek(|machine| machine.read(&GetQueue { queue: queue() }).map(|queue| queue.counts.delayed));
        assert!(node.peek(|machine| holds(machine, &taken)), "the lease was paused");
        waiting == [500, 501, 502] && delayed == Ok(1)
    });
}

#[test]
fn failure_86_a_damaged_clock_file_ends_no_lease() {
    catches(&[Bug::ClockFileUnchecked], || async {
        let mut cluster = Cluster::with(1, no_skew).await;
        let taken = propose(cluster.node(1), take_lock("a")).await;
        sleep_ms(1_500).await;
        cluster.crash(0);
        let (disk, path) = (&cluster.computers[0].disk, Path::new("data/clock.json"));
        let text = String::from_utf8(disk.contents(path).expect("it was written").to_vec()).expect("JSON");
        let first_digit = text.rfind("\"zero_ms\":").expect("it has an offset") + "\"zero_ms\":".len();
        disk.flip_bit(path, first_digit as u64 * 8 + 1);
        cluster.start(0).await;
        cluster.node(1).ready().await.expect("it can serve");
        !within(1_500, || !cluster.node(1).peek(|machine| holds(machine, &taken))).await
    });
}
