//! Three nodes, and people who make mistakes with them.

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_model::bugs::Bug;

use crate::testing::commands::take_lock;
use crate::testing::{Cluster, Computer, catches, sleep_ms, within};
use crate::{GroupId, Node, Start};

/// Waits until `node` names a problem with these words.
async fn is_named(node: &Node, words: &[&str]) {
    for _ in 0..600 {
        let problems = node.status().await.expect("it was not removed").problems;
        if problems.iter().any(|problem| words.iter().all(|word| problem.contains(word))) {
            return;
        }
        sleep_ms(100).await;
    }
    panic!("{words:?}: {:?}", node.status().await.map(|status| status.problems));
}

async fn write(node: &Node, names: &str) {
    for number in 0..20 {
        let taken = node.propose(take_lock(&format!("{names}-{number}")), None).await;
        taken.expect("nobody has the lock");
    }
}

#[test]
fn failure_53_a_wrong_address_is_named_with_its_cure() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        assert_eq!(cluster.node(1).status().await.unwrap().problems, Vec::<String>::new());
        cluster.crash(2);
        let mut config = cluster.computers[2].config(Start::Join { members: vec!["n1:1".to_owned()] });
        config.peering.as_mut().unwrap().peer_addr = "typo:1".to_owned();
        let wrong = Node::start(config).await.expect("nobody needs its address at first");
        for node in [1, 2] {
            is_named(cluster.node(node), &["node 3 runs", "typo:1", "--peer-addr"]).await;
        }
        drop(wrong);
    });
}

#[test]
fn failure_53_a_new_node_with_a_wrong_address_is_named_with_its_cure() {
    SimRuntime::with_seed(2).block_on(async {
        let cluster = Cluster::of(3).await;
        let mut new = Computer::new(4, &cluster.network);
        let mut config = new.config(Start::Join { members: vec!["n2:1".to_owned()] });
        config.peering.as_mut().unwrap().peer_addr = "typo:1".to_owned();
        let joining = SimRuntime::spawn(async move { drop(Node::open(config).await) });
        for node in 1..4 {
            is_named(cluster.node(node), &["a new node cannot join", "typo:1", "--peer-addr"]).await;
        }
        drop(joining);
    });
}

/// An operator restores the machine of a node from an image of last night. One of two voters cannot be repaired.
#[test]
fn failure_53_an_old_copy_of_a_data_directory_is_named_with_its_cure() {
    SimRuntime::with_seed(3).block_on(async {
        let mut cluster = Cluster::of(2).await;
        // A leader loses its memory of what the others have acknowledged when it restarts, so this must be a follower.
        let leader = cluster.leader(GroupId::DATA).expect("both nodes run");
        let at = leader as usize % 2;
        write(cluster.node(1), "before").await;
        let image = cluster.computers[at].disk.image();
        write(cluster.node(1), "after").await;
        sleep_ms(1_000).await;
        cluster.crash(at);
        cluster.computers[at].disk = image;
        cluster.start(at).await;
        let words = ["lacks entries", "an old copy of its data directory", "WillowNodeInRepair"];
        is_named(cluster.node(leader), &words).await;
    });
}

#[test]
fn a_wiped_first_node_does_not_serve_a_second_cluster() {
    catches(&[Bug::SecondClusterServes], async || {
        let mut cluster = Cluster::of(3).await;
        cluster.crash(0);
        cluster.computers[0].disk.wipe();
        cluster.start(0).await;
        if !within(20_000, || cluster.node(1).outage().is_some()).await {
            return false;
        }
        is_named(cluster.node(1), &["has created a new cluster", "--join"]).await;
        is_named(cluster.node(2), &["a node of another cluster answers at n1:1", "willow cluster remove 1"]).await;
        !within(30_000, || cluster.node(1).outage().is_none()).await
    });
}
