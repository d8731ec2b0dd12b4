//! Tests waits, deadlines and the end of the node, as callers see them.

use willow_core::{Outcome, limits::CALLER_RETURNS_MS};
use willow_node::{Caller, Node, PendingOutcome, ProposeError, Proposed};
use willow_storage::vfs::CrashMode;

use crate::support;
use crate::support::{World, is_grant, release, request, spawn, take_lock, take_locks, until, wait_for};

const MINUTE_MS: u64 = 60_000;

fn waiting(node: &Node) -> usize {
    node.peek(|machine| machine.waiting())
}

async fn begin_to_wait(node: &Node, id: Option<&str>) -> PendingOutcome {
    let id = id.and_then(request);
    match node.propose_waiting(wait_for("busy", MINUTE_MS), id, Caller::default()).await.expect("the command is taken")
    {
        Proposed::Waiting(waiter) => waiter,
        Proposed::Done(outcome, _) => panic!("{outcome:?}"),
    }
}

async fn heard(waiter: PendingOutcome) -> Result<Outcome, ProposeError> {
    Proposed::Waiting(waiter).outcome().await
}

/// A node on which the lock `busy` is held.
async fn busy(world: &World) -> (Node, Outcome) {
    let node = world.start().await;
    let held = node.propose(take_lock("busy"), None).await.expect("the lock is free");
    (node, held)
}

#[tokio::test]
async fn a_wait_ends_with_what_it_waited_for() {
    let (node, held) = busy(&World::new(1)).await;
    let waiter = begin_to_wait(&node, None).await;
    assert_eq!((node.stats().waiting_callers, waiting(&node)), (1, 1));
    node.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&heard(waiter).await.unwrap()));
    assert_eq!((node.stats().waiting_callers, waiting(&node)), (0, 0));
}

/// A wait may begin and end in the same batch. The caller must get its answer, too.
#[tokio::test]
async fn a_wait_that_ends_in_the_apply_it_began_in_is_heard() {
    for _ in 0..20 {
        let (node, held) = busy(&World::new(2)).await;
        let (granted, released) =
            tokio::join!(node.propose(wait_for("busy", MINUTE_MS), None), node.propose(release(&held), None));
        released.unwrap();
        assert!(is_grant(&granted.unwrap()));
    }
}

#[tokio::test]
async fn a_deadline_ends_the_wait_through_the_log() {
    let world = World::new(3);
    let (node, _held) = busy(&world).await;
    let waiter = begin_to_wait(&node, None).await;
    let (applied, batches) = (node.stats().applied_index, node.stats().batches);
    world.clock.advance(MINUTE_MS - 1);
    tokio::task::yield_now().await;
    assert_eq!(node.stats().applied_index, applied, "nothing is due yet");
    world.clock.advance(1);
    let outcome = heard(waiter).await;
    assert!(!matches!(&outcome, Ok(outcome) if is_grant(outcome)), "{outcome:?}");
    assert_eq!(node.stats().batches, batches + 1, "one tick, no more");
    assert_eq!(waiting(&node), 0);
}

#[tokio::test]
async fn a_caller_who_goes_away_is_not_waited_for() {
    let (node, _held) = busy(&World::new(4)).await;
    drop(begin_to_wait(&node, None).await);
    until(|| waiting(&node) == 0).await;
    // The same for a caller that was not told yet that it waits.
    let task = spawn(&node, wait_for("busy", MINUTE_MS), None);
    until(|| waiting(&node) == 1).await;
    task.abort();
    until(|| waiting(&node) == 0).await;
    assert_eq!(node.stats().waiting_callers, 0);
}

#[tokio::test]
async fn with_a_request_id_a_caller_can_come_back() {
    let (node, held) = busy(&World::new(5)).await;
    drop(begin_to_wait(&node, Some("mine")).await);
    let waiter = begin_to_wait(&node, Some("mine")).await;
    assert_eq!(waiting(&node), 1, "the same wait, not another");
    node.propose(release(&held), None).await.unwrap();
    let granted = heard(waiter).await.unwrap();
    assert!(is_grant(&granted));
    // This also works after the end of the wait.
    let again = node.propose(wait_for("busy", MINUTE_MS), request("mine")).await.unwrap();
    assert_eq!(again, granted);
}

/// A restart can take longer than the time for which the position of an absent caller is kept.
#[tokio::test]
async fn failure_39_the_wait_queue_stays_as_it_was_while_the_only_node_is_down() {
    let world = World::new(13);
    let (node, held) = busy(&world).await;
    let ids = ["first", "second", "third"];
    let mut waiters = Vec::new();
    for id in ids {
        waiters.push(begin_to_wait(&node, Some(id)).await);
    }
    let send_away = async {
        for waiter in waiters {
            assert!(matches!(heard(waiter).await, Err(ProposeError::ShuttingDown)));
        }
    };
    tokio::join!(node.shutdown(), send_away);
    drop(node);
    world.clock.advance(MINUTE_MS / 3);
    let node = world.start().await;
    let mut waiters = Vec::new();
    for id in ids.iter().rev() {
        waiters.push(begin_to_wait(&node, Some(id)).await);
    }
    node.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&heard(waiters.pop().expect("three")).await.unwrap()));
    assert_eq!(waiting(&node), 2);
}

/// If no caller takes an answer, the machine takes back what it granted, with or without a request id. Meanwhile, a
/// wait is skipped.
#[tokio::test]
async fn an_answer_that_reached_no_caller_is_taken_back() {
    let world = World::new(12);
    let (node, held) = busy(&world).await;
    for id in [None, Some("mine")] {
        drop(
            node.propose_waiting(take_lock("other"), id.and_then(request), Caller::default())
                .await
                .expect("it is free"),
        );
        let again = node.propose(take_lock("other"), None).await.expect("nobody has it");
        node.propose(release(&again), None).await.unwrap();
    }
    let away = begin_to_wait(&node, Some("mine too")).await;
    let there = begin_to_wait(&node, None).await;
    drop(away);
    node.propose(release(&held), None).await.unwrap();
    // The first in the wait queue has a moment to come back.
    let there = tokio::spawn(heard(there));
    world.pass_until(|| there.is_finished()).await;
    assert!(is_grant(&there.await.unwrap().unwrap()));
}

#[tokio::test]
async fn a_wait_with_a_request_id_survives_a_crash() {
    let world = World::new(6);
    let (node, held) = busy(&world).await;
    let waiter = begin_to_wait(&node, Some("mine")).await;
    world.crash(node, CrashMode::LoseUnsynced);
    drop(waiter);
    let node = world.start().await;
    let waiter = begin_to_wait(&node, Some("mine")).await;
    assert_eq!(waiting(&node), 1);
    node.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&heard(waiter).await.unwrap()));
}

#[tokio::test]
async fn shutdown_sends_waiters_away_and_keeps_the_position_of_those_who_can_return() {
    let world = World::new(7);
    let (node, held) = busy(&world).await;
    let anonymous = begin_to_wait(&node, None).await;
    let named = begin_to_wait(&node, Some("mine")).await;
    let also = spawn(&node, wait_for("busy", MINUTE_MS), None);
    until(|| waiting(&node) == 3).await;
    node.shutdown().await;
    for outcome in [heard(anonymous).await, heard(named).await, also.await.unwrap()] {
        assert_eq!(outcome, Err(ProposeError::ShuttingDown));
    }
    assert_eq!(node.propose(take_lock("late"), None).await, Err(ProposeError::ShuttingDown));
    node.shutdown().await;
    drop(node);
    let node = world.start().await;
    let named = begin_to_wait(&node, Some("mine")).await;
    node.propose(release(&held), None).await.unwrap();
    // Callers without a request id cannot return, so their waits are skipped after a moment.
    world.clock.advance(CALLER_RETURNS_MS);
    assert!(is_grant(&heard(named).await.unwrap()));
}

#[tokio::test]
async fn on_a_full_disk_a_released_lock_goes_to_the_next_waiter() {
    let world = World::new(8);
    let (node, held) = busy(&world).await;
    let waiter = begin_to_wait(&node, None).await;
    world.vfs.set_capacity(Some(world.vfs.used_bytes()));
    let mut n = 0;
    while support::take_lock_number(&node, n).await.is_ok() {
        n += 1;
    }
    node.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&heard(waiter).await.unwrap()));
}

#[tokio::test]
async fn a_read_sees_what_was_answered_before_it() {
    let node = World::new(9).start().await;
    for n in 0..50 {
        let outcomes = take_locks(&node, n, n + 1).await;
        assert!(node.read(|machine| support::holds(machine, &outcomes[0])).await.unwrap());
    }
}

#[tokio::test]
async fn callers_at_once_share_entries() {
    let node = World::new(10).start().await;
    let before = node.stats();
    let tasks: Vec<_> = (0..300).map(|n| spawn(&node, take_lock(&format!("lock-{n}")), None)).collect();
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    let after = node.stats();
    assert_eq!(after.commands - before.commands, 300);
    assert!(after.batches - before.batches < 100, "{} batches", after.batches - before.batches);
    assert_eq!((after.queue_depth, after.overloaded), (0, 0));
}

#[tokio::test]
async fn too_many_callers_are_told_to_come_back() {
    let world = World::new(11);
    let mut config = world.config();
    config.queue_commands = 10;
    let node = Node::start(config).await.unwrap();
    let tasks: Vec<_> = (0..100).map(|n| spawn(&node, take_lock(&format!("lock-{n}")), None)).collect();
    let mut refused = 0;
    for task in tasks {
        match task.await.unwrap() {
            Ok(_) => {}
            Err(ProposeError::Overloaded { retry_after }) => {
                assert!(!retry_after.is_zero());
                refused += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert!(refused > 0);
    assert_eq!(node.stats().overloaded, refused);
    // A caller that comes back is served.
    take_locks(&node, 100, 103).await;
}
