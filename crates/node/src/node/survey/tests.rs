//! Broken clusters, and what their nodes say about them.

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_model::bugs::Bug;

use crate::testing::commands::take_lock;
use crate::testing::{Cluster, catches, sleep_ms, until, within};
use crate::{Availability, Caller, GroupId, Health, Node, NodeId, Unavailable};

/// A group on these nodes that has had a write, and sleeps.
async fn sleeping_group(cluster: &Cluster, nodes: &[u64]) -> GroupId {
    let ids: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let group = cluster.node(1).create_group(&ids).await.expect("all nodes run");
    let proposed = cluster.node(1).propose_in_group(group, take_lock("lock"), None, Caller::default()).await;
    proposed.expect("it gets a leader").outcome().await.expect("the lock is free");
    until("it sleeps", || nodes.iter().all(|node| is_asleep(cluster.node(*node), group))).await;
    group
}

fn is_asleep(node: &Node, group: GroupId) -> bool {
    node.inner.listed.get(group).is_some_and(|group| group.consensus.is_asleep())
}

/// The availability of a group, its live replicas, and all its replicas.
async fn state(node: &Node, group: GroupId) -> (Availability, usize, usize) {
    let survey = node.survey().await;
    let group = survey.group(group).expect("it is in the catalogue");
    (group.availability, group.live_replicas, group.replicas)
}

async fn has_problem(node: &Node, words: &str) -> bool {
    node.status().await.expect("it is a member").problems.iter().any(|problem| problem.contains(words))
}

#[test]
fn failure_130_a_sleeping_leader_without_followers_is_unavailable() {
    catches(&[Bug::HealthFromRole], async || {
        let mut cluster = Cluster::of(5).await;
        let group = sleeping_group(&cluster, &[3, 4, 5]).await;
        let leader = cluster.leader(group).expect("it has committed");
        let activity =
            |cluster: &Cluster| cluster.node(leader).inner.listed.get(group).map(|it| it.consensus.activity());
        let before = activity(&cluster);
        assert_eq!(state(cluster.node(1), group).await, (Availability::Available, 3, 3));
        assert_eq!(activity(&cluster), before, "a survey wakes no group");

        let followers: Vec<usize> = (2..5).filter(|at| *at as u64 + 1 != leader).collect();
        followers.iter().for_each(|at| cluster.crash(*at));
        sleep_ms(600).await;
        if state(cluster.node(1), group).await.0 != Availability::Unavailable {
            return false;
        }
        assert_eq!(state(cluster.node(1), GroupId::DATA).await, (Availability::Degraded, 3, 5));
        assert!(has_problem(cluster.node(2), &format!("group {group} cannot commit")).await);
        assert!(cluster.running().all(|node| node.health().is_ready()), "the other groups still serve");

        for at in followers {
            cluster.start(at).await;
        }
        for _ in 0..8 {
            sleep_ms(500).await;
            if cluster.node(1).status().await.expect("it is a member").problems.is_empty()
                && state(cluster.node(1), group).await.0 == Availability::Available
            {
                break;
            }
        }
        assert_eq!(state(cluster.node(1), group).await, (Availability::Available, 3, 3));
        assert_eq!(cluster.node(1).status().await.expect("it is a member").problems, Vec::<String>::new());
        true
    });
}

#[test]
fn failure_130_a_group_is_listed_until_its_removal_even_if_no_member_answers() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(4).await;
        let group = sleeping_group(&cluster, &[4]).await;
        cluster.crash(3);
        sleep_ms(3_000).await;
        assert_eq!(state(cluster.node(1), group).await, (Availability::Unavailable, 0, 1));
        assert!(has_problem(cluster.node(1), "cannot commit: node 4 does not answer").await);
        cluster.node(1).remove_group(group).await.expect("the catalogue has a majority");
        sleep_ms(200).await;
        assert_eq!(cluster.node(1).survey().await.group(group), None);
    });
}

/// The followers are connected, but nothing that they write becomes durable.
#[test]
fn failure_130_no_node_is_ready_while_the_commits_of_the_data_stall() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(3).await;
        sleep_ms(1_000).await;
        let leader = cluster.leader(GroupId::DATA).expect("all nodes run");
        let followers = cluster.computers.iter().zip(1..).filter(|(_, node)| *node != leader);
        followers.for_each(|(computer, _)| computer.writes.stop(true));
        let node = cluster.node(leader).clone();
        let _write = SimRuntime::spawn(async move { node.propose(take_lock("lock"), None).await.is_ok() });
        sleep_ms(7_000).await;
        for node in cluster.running() {
            assert_eq!(state(node, GroupId::DATA).await.0, Availability::Unavailable);
            assert_eq!(node.health(), Health::ReadOnly(Unavailable::NoLeader));
        }
    });
}

#[test]
fn failure_131_a_node_is_not_ready_until_all_its_groups_are_repaired() {
    catches(&[Bug::ReadyDuringRepair], async || {
        let mut cluster = Cluster::of(5).await;
        let group = sleeping_group(&cluster, &[3, 4, 5]).await;
        cluster.crash(3);
        cluster.crash(4);
        let disk = &cluster.computers[4].disk;
        disk.paths().iter().filter(|path| path.starts_with("data/log")).for_each(|path| disk.lose(path));
        cluster.start(4).await;
        let damaged = cluster.node(5).clone();
        let starting = SimRuntime::spawn(async move { damaged.ready().await.is_ok() });
        if within(6_000, || cluster.node(5).health().is_ready()).await {
            return false;
        }
        assert!(starting.await.expect("it does not panic"));
        assert_eq!(cluster.node(5).outage(), None, "the first two groups are repaired");
        assert_eq!(state(cluster.node(1), group).await, (Availability::Unavailable, 1, 3));
        assert!(has_problem(cluster.node(1), "node 4 does not answer, node 5 is in repair").await);
        cluster.start(3).await;
        within(20_000, || cluster.node(5).health().is_ready()).await
    });
}
