use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::locker::ValidateLock;

use super::*;
use crate::testing::commands::{grant, take_lock};
use crate::testing::{Cluster, Computer, Network, sleep_ms, until};
use crate::{Role, Start};

fn ids(nodes: &[u64]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

async fn lock(node: &Node, group: GroupId, name: &str) -> Outcome {
    let proposed = node.propose_in_group(group, take_lock(name), None, Caller::default()).await;
    proposed.expect("a leader will be there").outcome().await.expect("nobody has the lock")
}

async fn is_held(node: &Node, group: GroupId, lock: &Outcome) -> bool {
    let (lock, token) = grant(lock);
    match node.read_in_group(group, ValidateLock { lock, token }.into(), 0).await {
        Ok(Ok(ReadReply::ValidateLock(validity))) => validity.valid,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_node_uses_a_group_that_some_of_them_have() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(4).await;
        let group = cluster.node(1).create_group(&ids(&[2, 3, 4])).await.unwrap();
        let mut locks = Vec::new();
        for id in 1..=4 {
            locks.push(lock(cluster.node(id), group, &format!("lock-{id}")).await);
        }
        assert_eq!(cluster.hosts(group), [2, 3, 4]);
        for id in 1..=4 {
            for lock in &locks {
                assert!(is_held(cluster.node(id), group, lock).await);
            }
        }
        // The first group has nothing of this.
        assert!(!is_held(cluster.node(1), GroupId::DATA, &locks[0]).await);
        let missing = cluster.node(1).propose_in_group(GroupId(9), take_lock("a"), None, Caller::default()).await;
        assert!(matches!(missing, Err(ProposeError::Refused(Refusal::Group(_)))), "{missing:?}");
        for at in 0..4 {
            cluster.crash(at);
        }
        for at in 0..4 {
            cluster.start(at).await;
        }
        for node in cluster.running() {
            node.ready().await.unwrap();
        }
        for lock in &locks {
            assert!(is_held(cluster.node(1), group, lock).await);
        }
    });
}

#[test]
fn a_group_moves_while_it_is_used() {
    SimRuntime::with_seed(2).block_on(async {
        let mut cluster = Cluster::of(5).await;
        let group = cluster.node(1).create_group(&ids(&[1, 2, 3])).await.unwrap();
        let mut locks = vec![lock(cluster.node(5), group, "first").await];
        let state = |cluster: &Cluster| cluster.node(4).inner.group_record(group).map(|record| record.state);
        until("its leader has reported", || state(&cluster) == Some(GroupState::Active)).await;
        cluster.node(4).place_group(group, &ids(&[3, 4, 5])).await.unwrap();
        for n in 0.. {
            for id in 1..=5 {
                locks.push(lock(cluster.node(id), group, &format!("lock-{n}-{id}")).await);
            }
            if cluster.hosts(group) == [3, 4, 5] {
                break;
            }
            assert!(n < 1_000, "it does not move: {:?}", cluster.hosts(group));
            sleep_ms(20).await;
        }
        for lock in &locks {
            assert!(is_held(cluster.node(1), group, lock).await);
        }
        // The nodes that it left have deleted everything but their votes. They keep this over a restart.
        cluster.crash(0);
        cluster.start(0).await;
        let inner = &cluster.node(1).inner;
        assert!(inner.log.bounds(group.0).is_empty() && first_snapshot::is_known(&inner.config, &inner.log, group));
        assert!(is_held(cluster.node(1), group, &locks[0]).await);
        // And back again.
        cluster.node(1).place_group(group, &ids(&[1, 2])).await.unwrap();
        until("it is back", || cluster.hosts(group) == [1, 2]).await;
        for lock in &locks {
            assert!(is_held(cluster.node(4), group, lock).await);
        }
    });
}

/// The node first gets the oldest snapshot of the group again. A crash must not lose it, because the leader counts on it.
#[test]
fn a_node_that_comes_back_to_a_group_can_crash_at_any_step() {
    for step in 1.. {
        let has_crashed = SimRuntime::with_seed(step).block_on(async {
            let mut cluster = Cluster::of(3).await;
            let group = cluster.node(1).create_group(&ids(&[1, 2, 3])).await.unwrap();
            let held = lock(cluster.node(1), group, "lock").await;
            let state = |cluster: &Cluster| cluster.node(1).inner.group_record(group).map(|record| record.state);
            until("its leader has reported", || state(&cluster) == Some(GroupState::Active)).await;
            cluster.node(1).place_group(group, &ids(&[1, 2])).await.unwrap();
            until("it has left node 3", || cluster.hosts(group) == [1, 2]).await;
            cluster.computers[2].disk.crash_after(step);
            cluster.node(1).place_group(group, &ids(&[1, 2, 3])).await.unwrap();
            sleep_ms(500).await;
            let has_crashed = cluster.computers[2].disk.has_crashed();
            cluster.crash(2);
            cluster.start(2).await;
            let votes = |node: &Node| {
                let report = node.report().groups.into_iter().find(|report| report.group == group);
                report.is_some_and(|report| report.applied_index > 0 && report.voters.contains(&NodeId(3)))
            };
            until("it is a member again", || votes(cluster.node(3))).await;
            assert!(is_held(cluster.node(3), group, &held).await);
            has_crashed
        });
        if !has_crashed {
            assert!(step > 10, "there were crashes before, during and after the return");
            break;
        }
    }
}

#[test]
fn a_removed_group_leaves_the_disks() {
    SimRuntime::with_seed(3).block_on(async {
        let cluster = Cluster::of(3).await;
        let group = cluster.node(2).create_group(&ids(&[1, 2, 3])).await.unwrap();
        lock(cluster.node(1), group, "lock").await;
        cluster.node(3).remove_group(group).await.unwrap();
        until("nobody has it", || cluster.hosts(group).is_empty()).await;
        let gone = cluster.node(1).read_in_group(group, willow_core::space::GetSpace.into(), 0).await;
        assert_eq!(gone, Ok(Err(GroupError::NoSuchGroup { group: group.0 }.into())));
        let next = cluster.node(1).create_group(&ids(&[1])).await.unwrap();
        assert_eq!(next, GroupId(group.0 + 1));
    });
}

/// The node runs alone, then in a cluster of one, and then alone again. It always writes the same log.
#[test]
fn a_node_that_runs_alone_has_groups_too() {
    SimRuntime::with_seed(6).block_on(async {
        let mut computer = Computer::new(1, &Network::default());
        let mut config = |is_alone: bool| {
            let mut config = computer.config(Start::Bootstrap { others: vec![] });
            config.peering = config.peering.filter(|_| !is_alone);
            config
        };
        let mut node = Node::start(config(true)).await.unwrap();
        until("it is in its catalogue", || !node.inner.records().is_empty()).await;
        let group = node.create_group(&ids(&[1])).await.unwrap();
        let mut locks = vec![lock(&node, group, "first").await];
        for (life, is_alone) in [("second", true), ("third", false), ("fourth", true)] {
            node.shutdown().await;
            drop(node);
            node = Node::start(config(is_alone)).await.unwrap();
            locks.push(lock(&node, group, life).await);
            for lock in &locks {
                assert!(is_held(&node, group, lock).await, "{life}");
            }
        }
        // No other node could have a group.
        let elsewhere = node.create_group(&ids(&[1, 2])).await;
        assert_eq!(elsewhere, Err(ProposeError::Refused(GroupError::BadNodes.into())));
        node.remove_group(group).await.unwrap();
        until("it is gone", || node.inner.listed.get(group).is_none()).await;
        until("its data is deleted", || node.inner.log.bounds(group.0).is_empty()).await;
    });
}

/// The node is dead. Another one replaces it in the group, and then it counts as removed.
#[test]
fn a_removed_node_is_replaced_in_its_groups() {
    SimRuntime::with_seed(4).block_on(async {
        let mut cluster = Cluster::of(4).await;
        let group = cluster.node(1).create_group(&ids(&[1, 2, 3])).await.unwrap();
        let held = lock(cluster.node(1), group, "lock").await;
        cluster.crash(1);
        cluster.node(1).remove_node(NodeId(2)).await.unwrap();
        let records = |cluster: &Cluster| cluster.node(1).inner.records();
        until("it is gone", || records(&cluster)[1].state == crate::NodeState::Removed).await;
        assert_eq!(cluster.hosts(group), [1, 3, 4]);
        assert!(is_held(cluster.node(4), group, &held).await);
        let leaders = cluster.running().flat_map(|node| node.report().groups);
        assert_eq!(leaders.filter(|report| report.group == group && report.role == Role::Leader).count(), 1);
    });
}

/// The cost is counted in messages, because they are the same in every run.
#[test]
fn idle_groups_cost_next_to_nothing_and_still_notice_a_dead_leader() {
    SimRuntime::with_seed(5).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let messages = async |cluster: &Cluster| {
            let before = cluster.network.messages();
            sleep_ms(5_000).await;
            cluster.network.messages() - before
        };
        let without = messages(&cluster).await;
        let mut locks = Vec::new();
        for n in 0..12 {
            let group = cluster.node(1).create_group(&ids(&[1, 2, 3])).await.unwrap();
            locks.push((group, lock(cluster.node(n % 3 + 1), group, "lock").await));
        }
        sleep_ms(5_000).await;
        let asleep = |node: &Node| node.inner.listed.all().iter().all(|group| group.consensus.is_asleep());
        assert!(cluster.running().all(asleep));
        let with = messages(&cluster).await;
        // In five seconds, each node asks each other one about its groups at most ten times.
        assert!(with <= without + 75, "{without} messages without the groups, {with} with them");
        // They still serve, and read the newest state.
        for (group, held) in &locks {
            assert!(is_held(cluster.node(2), *group, held).await);
        }
        // A node that restarts does not disturb the groups of other leaders.
        let report = |node: &Node, group: GroupId| node.inner.listed.get(group).expect("it has it").report();
        let reports = locks.iter().map(|(group, _)| report(cluster.node(2), *group));
        let of_others: Vec<_> = reports.filter(|report| report.leader != Some(NodeId(3))).collect();
        assert!(!of_others.is_empty());
        cluster.crash(2);
        cluster.start(2).await;
        sleep_ms(5_000).await;
        for before in of_others {
            let now = report(cluster.node(3), before.group);
            assert_eq!((now.term, now.leader), (before.term, before.leader), "{}", before.group);
        }
        assert!(cluster.running().all(asleep));
        // The others notice that a leader is dead, although its groups sleep.
        cluster.crash(0);
        for (group, held) in &locks {
            assert!(is_held(cluster.node(2), *group, held).await);
            lock(cluster.node(3), *group, "another").await;
        }
    });
}

/// The leader has a command that can never be committed. The group is removed, and nothing may wait for the command: neither
/// its caller, nor the other groups of the node.
#[test]
fn a_removed_group_ends_at_once_whatever_is_on_its_way() {
    SimRuntime::with_seed(7).block_on(async {
        let mut cluster = Cluster::of(3).await;
        let group = cluster.node(1).create_group(&ids(&[1, 2])).await.unwrap();
        lock(cluster.node(3), group, "lock").await;
        let leader = cluster.node(1).inner.listed.get(group).and_then(|group| group.report().leader);
        let leader = leader.expect("it has answered");
        cluster.crash(if leader == NodeId(1) { 1 } else { 0 });
        let node = cluster.node(leader.0).clone();
        let late = SimRuntime::spawn(async move {
            node.propose_in_group(group, take_lock("late"), None, Caller::default()).await.map(drop)
        });
        sleep_ms(100).await;
        cluster.node(3).remove_group(group).await.unwrap();
        sleep_ms(1_000).await;
        assert!(cluster.hosts(group).is_empty());
        assert_eq!(late.await.unwrap(), Err(ProposeError::Refused(Refusal::NoSuchSpace)));
    });
}
