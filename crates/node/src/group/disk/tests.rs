//! Three nodes, and trouble with their disks.

use std::io::ErrorKind;

use openraft::{AsyncRuntime, Instant as _};
use openraft_rt_sim::{SimInstant, SimRuntime};
use willow_core::queue::Purge;
use willow_core::{Command, RequestId};
use willow_storage::vfs::Op;

use crate::cluster::Role;
use crate::testing::queue::{create, enqueue, queue, read_waiting_items, waiting_items};
use crate::testing::{Cluster, Computer, sleep_ms, until};
use crate::{GroupId, Health, Node, ProposeError, Unavailable};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Full,
    ReadOnly,
    Hangs,
}

impl Trouble {
    fn begin(self, computer: &Computer) {
        match self {
            Self::Full => computer.disk.set_capacity(Some(computer.disk.used_bytes())),
            Self::ReadOnly => {
                for op in [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::Remove] {
                    computer.disk.fail(op, ErrorKind::ReadOnlyFilesystem, 0, u64::MAX);
                }
            }
            Self::Hangs => computer.writes.stop(true),
        }
    }
}

fn leads(node: &Node) -> bool {
    node.report().groups.iter().any(|group| group.group == GroupId::DATA && group.role == Role::Leader)
}

async fn propose(node: &Node, command: impl Into<Command>, id: &str) -> Result<(), ProposeError> {
    node.propose(command.into(), Some(RequestId::new(id).expect("it is short"))).await.map(drop)
}

/// Adds an item through the node, and reads there how many there are. Each must be quick.
async fn use_node(node: &Node, number: u32) {
    let started = SimInstant::now();
    propose(node, enqueue(number), &format!("item-{number}")).await.expect("another node can take it");
    assert_eq!(waiting_items(node).await, u64::from(number), "the answer is the newest one");
    assert!(started.elapsed().as_millis() < 2_500, "{:?}", started.elapsed());
}

/// Whichever node a call is sent to, it gets its answer.
#[test]
fn failure_49_a_node_that_cannot_write_leaves_the_work_to_the_others() {
    for (trouble, has_led) in
        [Trouble::Full, Trouble::ReadOnly, Trouble::Hangs].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        SimRuntime::with_seed(1).block_on(async {
            let cluster = Cluster::of(3).await;
            until("there is a leader", || cluster.running().any(leads)).await;
            let at = (0..3).find(|at| leads(cluster.node(at + 1)) == has_led).expect("one leads, two follow");
            let bad = cluster.node(at + 1).clone();
            propose(&bad, create(), "queue").await.expect("all disks work");
            trouble.begin(&cluster.computers[at as usize]);
            let nodes: Vec<Node> = cluster.running().cloned().collect();
            let mut number = 0;
            for _ in 0..150 {
                for node in &nodes {
                    number += 1;
                    use_node(node, number).await;
                }
            }
            assert!(!leads(&bad) && cluster.running().any(leads), "{trouble:?}");
            match (trouble, bad.report().health) {
                (Trouble::Full, Health::ReadOnly(Unavailable::DiskFull))
                | (Trouble::ReadOnly, Health::ReadOnly(Unavailable::Storage(_)))
                | (Trouble::Hangs, Health::Slow) => {}
                (trouble, health) => panic!("{trouble:?}: {health:?}"),
            }
            if trouble == Trouble::Full {
                cluster.computers[at as usize].disk.set_capacity(None);
                until("it is well again", || bad.report().health == Health::Ready).await;
                until("it catches up", || nodes.iter().all(|node| node.digest() == bad.digest())).await;
            }
        });
    }
}

/// The leader has answered reads of such a node. Then all others fail, and an operator wants to know what is left.
#[test]
fn failure_49_what_a_node_knows_can_be_read_without_the_others() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        until("there is a leader", || cluster.running().any(leads)).await;
        let at = (0..3).find(|at| !leads(cluster.node(at + 1))).expect("two follow");
        let bad = cluster.node(at + 1).clone();
        propose(&bad, create(), "queue").await.expect("all disks work");
        use_node(&bad, 1).await;
        Trouble::ReadOnly.begin(&cluster.computers[at as usize]);
        use_node(&bad, 2).await;
        until("the node knows it", || matches!(bad.health(), Health::ReadOnly(Unavailable::Storage(_)))).await;
        use_node(&bad, 3).await;
        (0..3).filter(|other| *other != at as usize).for_each(|other| cluster.crash(other));
        for after_ms in [0, 1_000, 10_000] {
            sleep_ms(after_ms).await;
            let started = SimInstant::now();
            assert!(read_waiting_items(&bad, true).await < 3, "the last item has not reached this node");
            assert!(started.elapsed().as_millis() < 100, "{:?}", started.elapsed());
        }
    });
}

/// All nodes have the same data, so their disks are often full at the same time.
#[test]
fn if_all_disks_are_full_clients_can_still_read_and_free_space() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(3).await;
        let nodes: Vec<Node> = cluster.running().cloned().collect();
        propose(&nodes[0], create(), "queue").await.expect("all disks work");
        cluster.computers.iter().for_each(|computer| Trouble::Full.begin(computer));
        let mut added = 0;
        let refused = loop {
            match propose(&nodes[added as usize % 3], enqueue(added), &format!("item-{added}")).await {
                Ok(()) => added += 1,
                Err(error) => break error,
            }
        };
        assert_eq!(refused, ProposeError::Unavailable(Unavailable::DiskFull));
        for node in &nodes {
            let started = SimInstant::now();
            assert_eq!(waiting_items(node).await, u64::from(added));
            assert_eq!(propose(node, enqueue(0), "one-more").await, Err(refused.clone()));
            assert!(started.elapsed().as_millis() < 1_000, "nobody waits for another leader: {:?}", started.elapsed());
        }
        propose(&nodes[1], Purge { queue: queue(), query: None, operation: None, within: None }, "purge")
            .await
            .expect("it frees space");
        for node in &nodes {
            assert_eq!(waiting_items(node).await, 0);
        }
    });
}
