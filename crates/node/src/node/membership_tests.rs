//! Nodes that join, leave, or are started with wrong options, step by step.

use willow_core::catalogue::NodeState;
use willow_core::{Command, SpaceNumber};
use willow_model::bugs::Bug;

use crate::testing::commands::take_lock;
use crate::testing::queue::{create, enqueue, propose};
use crate::testing::{Cluster, Computer, catches, sleep_ms, until, within};
use crate::{Caller, Config, GroupId, Node, NodeId, ProposeError, Start, StartError};

async fn call(node: &Node, space: SpaceNumber, command: impl Into<Command>) -> Result<(), ProposeError> {
    node.propose_in(space, command.into(), None, Caller::default()).await?.outcome().await.map(drop)
}

fn voters(node: &Node, group: GroupId) -> Vec<NodeId> {
    node.report()
        .groups
        .into_iter()
        .find(|report| report.group == group)
        .map(|report| report.voters)
        .unwrap_or_default()
}

/// Moves a new space to its own group on one node.
async fn isolated_space(cluster: &Cluster, on: u64) -> (SpaceNumber, GroupId) {
    let space = cluster.node(1).create_space("s", None).await.expect("the name is free").space;
    cluster.node(1).isolate_space("s", &[NodeId(on)], None).await.expect("the node is active");
    until("the space has moved", || cluster.running().all(|node| node.inner.group_of(space) != GroupId::DATA)).await;
    (space, cluster.node(1).inner.group_of(space))
}

#[test]
fn failure_149_a_node_joins_while_a_space_leaves_the_first_group() {
    catches(&[], async || {
        let mut cluster = Cluster::with(3, |config| config.prepared_move_rows = 0).await;
        let leader = cluster.node(cluster.leader(GroupId::DATA).expect("there is one")).clone();
        let space = leader.create_space("s", None).await.expect("the name is free").space;
        // The preparation of the move needs this lock.
        let busy = leader.inner.data.snapshots.lock().await;
        leader.isolate_space("s", &[], None).await.expect("it exists");
        cluster.add().await;
        let is_ready = tokio::select! {
            biased;
            ready = cluster.node(4).ready() => ready.is_ok(),
            () = sleep_ms(5_000) => false,
        };
        assert!(is_ready, "it waits for the move");
        assert!(leader.inner.is_losing_a_space(&leader.inner.data) && voters(&leader, GroupId::DATA).len() == 3);
        drop(busy);
        until("the new node votes", || voters(&leader, GroupId::DATA).len() == 4).await;
        call(cluster.node(4), space, take_lock("a")).await.is_ok()
    });
}

/// The snapshot of node 1 is from its time as a single node.
#[test]
fn failure_72_a_member_never_runs_without_its_peers() {
    catches(&[Bug::MemberRunsAlone], async || {
        let mut cluster = Cluster::of(1).await;
        cluster.node(1).snapshot().await.expect("the disk works");
        let mut others = Vec::new();
        for number in [2, 3] {
            let mut computer = Computer::new(number, &cluster.network);
            let node = Node::start(computer.config(Start::Join { members: vec!["n1:1".to_owned()] })).await;
            others.push((computer, node.expect("it joins")));
        }
        until("all vote", || voters(cluster.node(1), GroupId::DATA).len() == 1 + others.len()).await;
        cluster.crash(0);
        let config = cluster.computers[0].config(Start::Bootstrap { others: vec![] });
        match Node::open(Config { peering: None, ..config }).await {
            Err(error @ StartError::PeersMissing(NodeId(1))) => error.to_string().contains("--peer-listen"),
            Err(error) => panic!("{error}"),
            Ok(_) => false,
        }
    });
}

#[test]
fn a_node_whose_peers_were_all_removed_runs_without_peer_settings() {
    catches(&[], async || {
        let mut cluster = Cluster::of(2).await;
        cluster.node(1).remove_node(NodeId(2)).await.expect("it is a member");
        until("it is removed", || cluster.node(1).inner.records()[1].state == NodeState::Removed).await;
        sleep_ms(2_000).await;
        cluster.crash(0);
        let config = cluster.computers[0].config(Start::Bootstrap { others: vec![] });
        let node = Node::start(Config { peering: None, ..config }).await.expect("it needs no other node");
        node.propose(take_lock("alone"), None).await.is_ok()
    });
}

#[test]
fn a_removal_survives_a_new_leader_of_the_catalogue() {
    catches(&[Bug::LeavesCatalogueFirst], async || {
        let cluster = Cluster::of(4).await;
        let (space, _) = isolated_space(&cluster, 3).await;
        cluster.node(1).transfer_leader(GroupId::CATALOGUE, NodeId(1)).await.expect("all nodes run");
        call(cluster.node(1), space, create()).await.expect("the name is free");
        for number in 0..200 {
            call(cluster.node(1), space, enqueue(number)).await.expect("there is capacity");
        }
        cluster.network.slow_down(40);
        cluster.node(1).remove_node(NodeId(3)).await.expect("it is a member");
        until("it has no vote", || !voters(cluster.node(1), GroupId::CATALOGUE).contains(&NodeId(3))).await;
        sleep_ms(100).await;
        cluster.node(1).transfer_leader(GroupId::CATALOGUE, NodeId(2)).await.expect("it is a voter");
        within(60_000, || cluster.node(1).inner.records()[2].state == NodeState::Removed).await
            && call(cluster.node(1), space, enqueue(200)).await.is_ok()
    });
}

#[test]
fn a_space_takes_commands_of_the_newest_version_while_it_moves() {
    catches(&[Bug::EmptyReplicaRefuses], async || {
        let cluster = Cluster::of(3).await;
        let (space, group) = isolated_space(&cluster, 1).await;
        call(cluster.node(1), space, create()).await.expect("the name is free");
        for to in [2, 3, 1, 2] {
            cluster.node(1).isolate_space("s", &[NodeId(to)], None).await.expect("the node is active");
            for number in 0..300 {
                let mut in_order = enqueue(number);
                in_order.items[0].options.in_order = Some(true);
                if call(cluster.node(to), space, in_order).await.is_err() {
                    return false;
                }
                sleep_ms(5).await;
            }
            until("the group has moved", || voters(cluster.node(to), group) == [NodeId(to)]).await;
            sleep_ms(4_000).await;
        }
        true
    });
}

/// The log has few entries, but they are large. With two voters, each call waits for the new one.
#[test]
fn a_learner_votes_only_when_it_has_caught_up() {
    catches(&[Bug::LearnerPromotedEarly], async || {
        let cluster = Cluster::of(1).await;
        let first = cluster.node(1);
        propose(first, create()).await;
        for _ in 0..200 {
            let mut large = enqueue(0);
            large.items[0].data = vec![7; 8 << 10].into();
            propose(first, large).await;
        }
        cluster.network.slow_down(2);
        let mut computer = Computer::new(2, &cluster.network);
        let _second =
            Node::open(computer.config(Start::Join { members: vec!["n1:1".to_owned()] })).await.expect("it joins");
        let (clock, mut longest_ms) = (&first.inner.data.clock, 0);
        for number in 0..100 {
            let before_ms = clock.monotonic_ms();
            first.propose(take_lock(&format!("lock-{number}")), None).await.expect("nobody has the lock");
            longest_ms = longest_ms.max(clock.monotonic_ms() - before_ms);
            sleep_ms(300).await;
        }
        assert_eq!(voters(first, GroupId::DATA).len(), 2);
        longest_ms < 300
    });
}
