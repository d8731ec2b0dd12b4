mod prepared;

use futures_util::future::join_all;
use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::command::CancelRequest;
use willow_core::locker::ValidateLock;
use willow_core::queue::{self, Ack};
use willow_core::space_list::SpaceState;
use willow_core::{Outcome, ReadReply, Refusal, SpaceNumber};
use willow_storage::vfs::{CrashMode, Op};

use super::*;
use crate::testing::commands::{grant, release, take_lock, wait_for};
use crate::testing::queue::{builds, create, delivered, dequeue, enqueue, propose, queue, waiting_items};
use crate::testing::{Cluster, Computer, Network, sleep_ms, until};
use crate::{Proposed, SpaceRead, Start};

async fn space(node: &Node, name: &str) -> SpaceNumber {
    node.create_space(name, None).await.expect("the name is free").space
}

async fn lock(node: &Node, space: SpaceNumber, name: &str) -> Outcome {
    let proposed = node.propose_in(space, take_lock(name), None, Caller::default()).await;
    proposed.expect("the space has a leader").outcome().await.expect("nobody has the lock")
}

async fn is_held(node: &Node, space: SpaceNumber, lock: &Outcome) -> bool {
    let (lock, token) = grant(lock);
    let read = SpaceRead { space, read: ValidateLock { lock, token }.into(), seed: 0, is_stale: false };
    match node.read_in(read).await {
        Ok(Ok(ReadReply::ValidateLock(validity))) => validity.valid,
        other => panic!("{other:?}"),
    }
}

async fn record(node: &Node, name: &str) -> Option<SpaceRecord> {
    let spaces = node.spaces().await.expect("the catalogue has a leader");
    spaces.into_iter().find(|space| &*space.name == name)
}

async fn has_moved(node: &Node, name: &str) -> GroupId {
    for _ in 0..1_000 {
        let space = record(node, name).await.expect("it exists");
        if space.moving_to.is_none() && space.group != GroupId::DATA.0 {
            return GroupId(space.group);
        }
        sleep_ms(10).await;
    }
    panic!("{name} does not move");
}

#[test]
fn failure_223_the_first_stale_read_of_an_isolated_space_needs_no_leader() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        cluster.node(1).isolate_space("moved", &[NodeId(1), NodeId(2), NodeId(3)], None).await.unwrap();
        has_moved(cluster.node(1), "moved").await;
        sleep_ms(5_000).await;
        cluster.crash(0);
        cluster.crash(1);
        assert_eq!(cluster.node(3).read_space(moved, true, |_| ()).await, Ok(Some(())));
    });
}

#[test]
fn failure_255_a_cancellation_reaches_an_isolated_queue_while_its_old_space_is_down() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        propose(cluster.node(1), create()).await;
        cluster.node(1).isolate_queue(builds(), "builds", &[NodeId(3)], None).await.unwrap();
        let group = has_moved(cluster.node(1), "builds").await;
        until("it is only there", || cluster.hosts(group) == [3]).await;
        sleep_ms(5_000).await;
        cluster.crash(0);
        cluster.crash(1);
        let (node, request) = (cluster.node(3), RequestId::new("wait").unwrap());
        let send = |command, request| node.propose_in(SpaceNumber::DEFAULT, command, request, Caller::default());
        let waiting = send(dequeue(600_000).into(), Some(request)).await;
        assert!(matches!(waiting, Ok(Proposed::Waiting(_))), "{waiting:?}");
        let cancelled = send(CancelRequest::of(request).into(), None).await;
        assert!(matches!(cancelled, Err(ProposeError::OutcomeUnknown { .. })), "{cancelled:?}");
        propose(node, enqueue(1)).await;
        assert_eq!(waiting_items(node).await, 1);
    });
}

#[test]
fn a_space_moves_to_nodes_of_its_own_while_it_is_used() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(4).await;
        let (moved, stays) = (space(cluster.node(1), "moved").await, space(cluster.node(1), "stays").await);
        let first = lock(cluster.node(2), moved, "first").await;
        let other = lock(cluster.node(2), stays, "first").await;
        let waiting = cluster.node(3).propose_in(moved, wait_for("first", 60_000), None, Caller::default()).await;
        let Ok(Proposed::Waiting(waiting)) = waiting else { panic!("{waiting:?}") };
        cluster.node(4).isolate_space("moved", &[NodeId(3), NodeId(4)], None).await.unwrap();
        let mut locks = vec![first];
        let mut longest_ms = 0;
        for n in 0..100 {
            for id in 1..=4 {
                let before_ms = cluster.node(1).inner.data.clock.monotonic_ms();
                locks.push(lock(cluster.node(id), moved, &format!("lock-{n}-{id}")).await);
                longest_ms = longest_ms.max(cluster.node(1).inner.data.clock.monotonic_ms() - before_ms);
            }
        }
        assert!(longest_ms < 300, "a call had to wait for {longest_ms} ms");
        let group = has_moved(cluster.node(1), "moved").await;
        until("it is only there", || cluster.hosts(group) == [3, 4]).await;
        for id in 1..=4 {
            for lock in &locks {
                assert!(is_held(cluster.node(id), moved, lock).await);
            }
            assert!(is_held(cluster.node(id), stays, &other).await);
        }
        // The wait has moved, too.
        let (_, token) = grant(&locks[0]);
        let released = cluster.node(1).propose_in(moved, release(&locks[0]), None, Caller::default()).await;
        released.unwrap().outcome().await.unwrap();
        let (granted, receipt) = waiting.await.unwrap();
        receipt.received();
        assert!(grant(&granted).1 > token);
        // It can be deleted there.
        cluster.node(2).delete_space("moved", None).await.unwrap();
        until("nobody has it", || cluster.hosts(group).is_empty()).await;
        let gone = cluster.node(1).propose_in(moved, take_lock("late"), None, Caller::default()).await;
        assert!(matches!(gone, Err(ProposeError::Refused(Refusal::NoSuchSpace))), "{gone:?}");
    });
}

#[test]
fn a_queue_moves_to_nodes_of_its_own_while_it_is_used() {
    SimRuntime::with_seed(8).block_on(async {
        let cluster = Cluster::of(4).await;
        propose(cluster.node(1), create()).await;
        let wait = cluster.node(3).propose_in(SpaceNumber::DEFAULT, dequeue(50_000).into(), None, Caller::default());
        let Ok(Proposed::Waiting(waiting)) = wait.await else { panic!("the queue is empty") };
        let isolated = cluster.node(4).isolate_queue(builds(), "builds", &[NodeId(3), NodeId(4)], None).await.unwrap();
        assert_eq!(isolated.state, SpaceState::Creating);
        for number in 0..200_u32 {
            // The new group changes its leader on the way. Only a request with an id is retried then.
            let (node, id) = (cluster.node(u64::from(number) % 4 + 1), RequestId::new(&number.to_string()));
            let proposed = node.propose_in(SpaceNumber::DEFAULT, enqueue(number).into(), id, Caller::default()).await;
            proposed.unwrap().outcome().await.unwrap();
        }
        let group = has_moved(cluster.node(1), "builds").await;
        until("it is only there", || cluster.hosts(group) == [3, 4]).await;
        let (first, receipt) = waiting.await.unwrap();
        receipt.received();
        let mut taken = delivered(&first);
        assert_eq!(waiting_items(cluster.node(1)).await, 199);
        for number in 0..199 {
            taken.extend(delivered(&propose(cluster.node(number % 4 + 1), dequeue(0)).await));
        }
        assert!(taken.iter().map(|(number, _)| *number).eq(0..200), "each item once, and in order: {taken:?}");
        for (number, lease) in taken {
            let ack = Ack { queue: queue(), items: vec![lease] };
            let acked = propose(cluster.node(u64::from(number) % 4 + 1), ack).await;
            assert_eq!(acked, Outcome::Queue(queue::Outcome::Acked(vec![Ok(())])));
        }
        // Without its new space, the name is free again.
        cluster.node(2).delete_space("builds", None).await.unwrap();
        until("the name is free", || {
            cluster.node(1).inner.data.replica.blocking_read(|state| state.machine.moved_queues().is_empty())
        })
        .await;
        propose(cluster.node(1), create()).await;
        assert_eq!(waiting_items(cluster.node(2)).await, 0);
    });
}

#[test]
fn a_space_of_a_lone_node_gets_a_group_too() {
    SimRuntime::with_seed(2).block_on(async {
        let mut computer = Computer::new(1, &Network::default());
        let mut config = || {
            let mut config = computer.config(Start::Bootstrap { others: vec![] });
            config.peering = None;
            config
        };
        let node = Node::start(config()).await.unwrap();
        until("it is in its catalogue", || !node.inner.records().is_empty()).await;
        let moved = space(&node, "moved").await;
        let held = lock(&node, moved, "first").await;
        node.isolate_space("moved", &[], None).await.unwrap();
        let second = lock(&node, moved, "second").await;
        let group = has_moved(&node, "moved").await;
        node.snapshot().await.unwrap();
        node.shutdown().await;
        drop(node);
        let node = Node::start(config()).await.unwrap();
        assert!(is_held(&node, moved, &held).await && is_held(&node, moved, &second).await);
        assert_eq!(has_moved(&node, "moved").await, group);
    });
}

#[test]
fn a_group_that_cannot_be_opened_at_first_is_opened_later() {
    SimRuntime::with_seed(2).block_on(async {
        let mut computer = Computer::new(1, &Network::default());
        let mut config = computer.config(Start::Bootstrap { others: vec![] });
        config.peering = None;
        let node = Node::start(config).await.unwrap();
        until("it is in its catalogue", || !node.inner.records().is_empty()).await;
        let moved = space(&node, "moved").await;
        let held = lock(&node, moved, "first").await;
        // The first snapshot is written, but then its directory is in use.
        computer.disk.fail(Op::Lock, std::io::ErrorKind::WouldBlock, 1, 1);
        node.isolate_space("moved", &[], None).await.unwrap();
        has_moved(&node, "moved").await;
        assert!(is_held(&node, moved, &held).await);
    });
}

#[test]
fn a_space_that_is_deleted_while_it_moves_is_gone() {
    SimRuntime::with_seed(3).block_on(async {
        let cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        lock(cluster.node(2), moved, "first").await;
        cluster.node(1).isolate_space("moved", &[], None).await.unwrap();
        let deleted = cluster.node(2).delete_space("moved", None).await.unwrap();
        assert_eq!(deleted.state, SpaceState::Deleting);
        for _ in 0..1_000 {
            if record(cluster.node(3), "moved").await.is_none() {
                break;
            }
            sleep_ms(10).await;
        }
        assert_eq!(record(cluster.node(3), "moved").await, None);
        until("its group is gone", || cluster.node(1).report().groups.len() == 2).await;
    });
}

/// All groups are on three of five nodes. Without a command, the other two take their share.
#[test]
fn load_moves_to_nodes_that_have_less() {
    SimRuntime::with_seed(5).block_on(async {
        let cluster = Cluster::of(5).await;
        let mut spaces = Vec::new();
        for name in ["a", "b"] {
            spaces.push(space(cluster.node(1), name).await);
            cluster.node(1).isolate_space(name, &[NodeId(1), NodeId(2), NodeId(3)], None).await.unwrap();
            let group = has_moved(cluster.node(1), name).await;
            until("it is there", || cluster.hosts(group) == [1, 2, 3]).await;
            // It may move again.
            cluster.node(1).isolate_space(name, &[], None).await.unwrap();
        }
        let hosted = |id: u64| cluster.node(id).inner.listed.all().len();
        for n in 0.. {
            let names: Vec<String> = (0..4).map(|call| format!("lock-{n}-{call}")).collect();
            let calls = spaces.iter().flat_map(|space| names.iter().map(move |name| (*space, name)));
            let node = cluster.node(n % 5 + 1);
            join_all(calls.map(|(space, name)| lock(node, space, name))).await;
            sleep_ms(8).await;
            assert!(n < 5_000, "the new nodes have {} and {} groups", hosted(4), hosted(5));
            if hosted(4) >= 1 && hosted(5) >= 1 {
                break;
            }
        }
    });
}

/// Node 2 once had the group alone. It comes back, gets the old entries again, and at this moment loses the leader. If it
/// believed what these entries say about the members, it would elect itself, and lose everything that came later.
#[test]
fn a_node_that_comes_back_does_not_elect_itself_by_an_old_log() {
    SimRuntime::with_seed(6).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        let place = async |cluster: &Cluster, nodes: &[NodeId]| {
            cluster.node(1).isolate_space("moved", nodes, None).await.expect("all nodes are there");
            has_moved(cluster.node(1), "moved").await
        };
        let group = place(&cluster, &[NodeId(2)]).await;
        until("only node 2 has it", || cluster.hosts(group) == [2]).await;
        for n in 0..300 {
            lock(cluster.node(2), moved, &format!("old-{n}")).await;
        }
        place(&cluster, &[NodeId(3)]).await;
        until("only node 3 has it", || cluster.hosts(group) == [3]).await;
        let mut held = Vec::new();
        for n in 0..1_500 {
            held.push(lock(cluster.node(3), moved, &format!("new-{n}")).await);
        }
        place(&cluster, &[NodeId(2), NodeId(3)]).await;
        let report = |cluster: &Cluster| cluster.node(2).inner.listed.get(group).map(|group| group.report());
        while report(&cluster).is_none_or(|report| report.last_index < 100) {
            SimRuntime::sleep(Duration::from_micros(100)).await;
        }
        cluster.crash(2);
        let last = report(&cluster).expect("it has the group").last_index;
        assert!(last < 1_500, "it has {last} entries already, so this test proves nothing");
        sleep_ms(3_000).await;
        assert_ne!(report(&cluster).expect("it has the group").role, crate::Role::Leader);
        cluster.start(2).await;
        for lock in held.iter().step_by(100) {
            assert!(is_held(cluster.node(2), moved, lock).await);
        }
    });
}

/// All nodes restart just after a space has left two of them. Their logs detach it again, and their catalogues are a little
/// old.
#[test]
fn nodes_that_have_left_a_group_do_not_bring_its_old_state_back() {
    SimRuntime::with_seed(7).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        let mut held = vec![lock(cluster.node(1), moved, "before").await];
        cluster.node(1).isolate_space("moved", &[NodeId(1)], None).await.unwrap();
        let group = has_moved(cluster.node(1), "moved").await;
        held.push(lock(cluster.node(2), moved, "after").await);
        until("it is only there", || cluster.hosts(group) == [1]).await;
        for at in 0..3 {
            cluster.crash(at);
        }
        for at in 0..3 {
            cluster.start(at).await;
        }
        for node in cluster.running() {
            node.ready().await.unwrap();
        }
        until("it is still only there", || cluster.hosts(group) == [1]).await;
        for id in 1..=3 {
            for lock in &held {
                assert!(is_held(cluster.node(id), moved, lock).await);
            }
        }
    });
}

#[test]
fn a_space_leaves_a_node_that_is_down() {
    SimRuntime::with_seed(8).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        let held = lock(cluster.node(1), moved, "first").await;
        cluster.crash(2);
        cluster.node(1).isolate_space("moved", &[NodeId(1)], None).await.unwrap();
        let group = has_moved(cluster.node(1), "moved").await;
        until("it is only there", || cluster.hosts(group) == [1]).await;
        assert!(is_held(cluster.node(2), moved, &held).await);
    });
}

/// Node 3 is down when the group begins, and gets a snapshot that does not have the space any more. But it is a member, and
/// the others cannot remove it without its vote.
#[test]
fn a_member_opens_a_group_that_it_missed_and_must_leave() {
    SimRuntime::with_seed(9).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let moved = space(cluster.node(1), "moved").await;
        let held = lock(cluster.node(1), moved, "first").await;
        cluster.crash(2);
        cluster.node(1).isolate_space("moved", &[NodeId(1), NodeId(3)], None).await.unwrap();
        let group = has_moved(cluster.node(1), "moved").await;
        sleep_ms(1_000).await;
        cluster.node(1).isolate_space("moved", &[NodeId(1)], None).await.unwrap();
        for n in 0..600 {
            lock(cluster.node(1), SpaceNumber::DEFAULT, &format!("lock-{n}")).await;
        }
        for id in [1, 2] {
            cluster.node(id).snapshot().await.unwrap();
        }
        sleep_ms(1_000).await;
        cluster.start(2).await;
        until("it is only there", || cluster.hosts(group) == [1]).await;
        assert!(is_held(cluster.node(3), moved, &held).await);
    });
}

/// A node crashes at each operation of its disk: the one that leads everything, and another one. Then another node crashes,
/// too, so the data must be on more than one disk.
#[test]
fn a_crash_at_any_step_of_a_move_loses_nothing() {
    let modes = [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn];
    for step in 1.. {
        let (crashing, mode) = (step as usize % 2, modes[step as usize % 3]);
        let has_crashed = SimRuntime::with_seed(step).block_on(async {
            let mut cluster = Cluster::of(3).await;
            let moved = space(cluster.node(1), "moved").await;
            let held = lock(cluster.node(1), moved, "first").await;
            let disk = cluster.computers[crashing].disk.clone();
            cluster.node(3).isolate_space("moved", &[], None).await.unwrap();
            disk.crash_after(step);
            // No snapshot may leave the space out too early.
            let _written = cluster.node(crashing as u64 + 1).snapshot().await;
            sleep_ms(400).await;
            let has_crashed = disk.has_crashed();
            for at in [crashing, (crashing + 1 + step as usize / 2 % 2) % 3] {
                cluster.crash_with(at, mode);
                cluster.start(at).await;
            }
            has_moved(cluster.node(3), "moved").await;
            for id in 1..=3 {
                assert!(is_held(cluster.node(id), moved, &held).await, "{mode:?} {crashing} {step}");
            }
            has_crashed
        });
        if !has_crashed {
            assert!(step > 20, "there were crashes before, during and after the move");
            break;
        }
    }
}

/// An operator isolates a space on two nodes, and one of them is down. If the third one left the group, no client could use the
/// space until the other is back.
#[test]
fn a_space_stays_where_it_works_until_its_new_nodes_do() {
    for is_asleep in [false, true] {
        SimRuntime::with_seed(9).block_on(async {
            let mut cluster = Cluster::of(3).await;
            let moved = space(cluster.node(1), "moved").await;
            if is_asleep {
                cluster.node(1).isolate_space("moved", &[NodeId(1), NodeId(2), NodeId(3)], None).await.unwrap();
                has_moved(cluster.node(1), "moved").await;
                sleep_ms(10_000).await;
            }
            cluster.crash(2);
            cluster.node(1).isolate_space("moved", &[NodeId(1), NodeId(3)], None).await.unwrap();
            let group = has_moved(cluster.node(1), "moved").await;
            for n in 0..20 {
                lock(cluster.node(2), moved, &format!("lock-{n}")).await;
                sleep_ms(200).await;
            }
            assert_eq!(cluster.hosts(group), [1, 2]);
            cluster.start(2).await;
            until("it has moved", || cluster.hosts(group) == [1, 3]).await;
            lock(cluster.node(2), moved, "last").await;
        });
    }
}

/// Spaces cannot be removed from a node that is down. Deleting other spaces does not wait for that.
#[test]
fn a_deleted_space_that_cannot_be_reached_delays_no_other() {
    SimRuntime::with_seed(10).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let names: Vec<String> = (0..5).map(|n| format!("lost-{n}")).collect();
        for name in &names {
            space(cluster.node(1), name).await;
            cluster.node(1).isolate_space(name, &[NodeId(3)], None).await.unwrap();
            let group = has_moved(cluster.node(1), name).await;
            until("it is only there", || cluster.hosts(group) == [3]).await;
        }
        cluster.crash(2);
        join_all(names.iter().map(|name| cluster.node(1).delete_space(name, None))).await;
        space(cluster.node(1), "moved").await;
        cluster.node(1).isolate_space("moved", &[], None).await.unwrap();
        cluster.node(2).delete_space("moved", None).await.unwrap();
        sleep_ms(15_000).await;
        assert_eq!(record(cluster.node(1), "moved").await, None);
        assert!(record(cluster.node(1), "lost-0").await.is_some());
    });
}

/// The only node of the space is lost. The space cannot be removed there, and its last token is unknown.
#[test]
fn a_lost_space_can_be_deleted_and_its_tokens_do_not_return() {
    SimRuntime::with_seed(11).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let lost = space(cluster.node(1), "lost").await;
        cluster.node(1).isolate_space("lost", &[NodeId(3)], None).await.unwrap();
        let group = has_moved(cluster.node(1), "lost").await;
        until("it is only there", || cluster.hosts(group) == [3]).await;
        let last = lock(cluster.node(1), lost, "last").await;
        cluster.crash(2);
        cluster.node(1).delete_space("lost", None).await.unwrap();
        assert_eq!(record(cluster.node(1), "lost").await.map(|space| space.state), Some(SpaceState::Deleting));
        cluster.node(1).delete_lost_space("lost", None).await.unwrap();
        assert_eq!(record(cluster.node(1), "lost").await, None);
        let new = space(cluster.node(1), "lost").await;
        let token = grant(&lock(cluster.node(1), new, "first").await).1;
        assert!(token > grant(&last).1);
        // A later restore of the cluster starts at the clock, in µs. So the token must not be ahead of the clock.
        let clock_us = cluster.node(1).inner.config.clock.now_ms() * 1000;
        assert!((clock_us - 60_000_000..clock_us).contains(&token.0), "{token:?} at {clock_us}");
        // The node comes back, and forgets the space.
        cluster.start(2).await;
        until("nobody has it", || cluster.hosts(group).is_empty()).await;
    });
}
