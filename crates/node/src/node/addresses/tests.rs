//! Nodes that come back with other addresses, on simulated computers.

use std::path::Path;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::catalogue::NodeState;
use willow_encoding::Layout;
use willow_storage::vfs::Vfs as _;

use crate::net::addresses::AddressClaim;
use crate::net::wire::{self, Answer, Call, Refused, Request};
use crate::testing::{Cluster, until};
use crate::{Node, NodeId, Start};

/// Stops these nodes, and starts them with the addresses `NAME1:1`, `NAME2:1` and so on. They know that of the first one.
async fn move_to(cluster: &mut Cluster, nodes: &[usize], name: &str) {
    for at in nodes {
        cluster.crash(*at);
        cluster.computers[*at].addr = format!("{name}{}:1", at + 1);
    }
    for at in nodes {
        let members = vec![cluster.computers[0].addr.clone()];
        cluster.start_with(*at, Start::Join { members }).await;
    }
}

/// Waits until all nodes serve, and list each other's new URLs.
async fn are_back(cluster: &Cluster) {
    let expected: Vec<String> = cluster.computers.iter().map(|computer| format!("http://{}", computer.addr)).collect();
    let listed = |node: &Node| -> Vec<String> {
        node.inner.records().into_iter().map(|record| record.facts.client_url.into()).collect()
    };
    for node in cluster.running() {
        node.ready().await.expect("it can serve");
    }
    for node in cluster.running() {
        until("it serves", || node.health().is_ready()).await;
        until("it lists all", || listed(node) == expected).await;
    }
}

#[test]
fn failure_50_a_node_with_a_new_address_comes_back() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        for (at, name) in [(2, "a"), (0, "b"), (0, "c")] {
            move_to(&mut cluster, &[at], name).await;
            are_back(&cluster).await;
        }
    });
}

/// No node can be elected before the nodes have found each other. Each knows only where the first one is.
#[test]
fn failure_50_all_nodes_find_each_other_at_new_addresses() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        move_to(&mut cluster, &[0, 1, 2], "a").await;
        are_back(&cluster).await;
        // The files with the numbers are lost. Others still know the last ones.
        for at in 1..3 {
            let disk = &cluster.computers[at].disk;
            disk.remove(&Path::new("data").join("address.json")).unwrap();
            disk.sync_dir(Path::new("data")).unwrap();
        }
        move_to(&mut cluster, &[1, 2], "b").await;
        are_back(&cluster).await;
    });
}

/// Each old address leads to the wrong node.
#[test]
fn all_nodes_find_each_other_if_they_swap_their_addresses() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = Cluster::of(3).await;
        (0..3).for_each(|at| cluster.crash(at));
        let mut addrs: Vec<String> = cluster.computers.iter().map(|computer| computer.addr.clone()).collect();
        addrs.rotate_left(1);
        for at in 0..3 {
            cluster.computers[at].addr = addrs[at].clone();
            cluster.start_with(at, Start::Join { members: addrs.clone() }).await;
        }
        are_back(&cluster).await;
    });
}

#[test]
fn only_members_are_listened_to() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::of(3).await;
        let node = cluster.node(1);
        let (this, third) = (node.inner.peers.cluster(), NodeId(3));
        let says = async |cluster: u128, from: u64, to: u64, number: u64| {
            let claims = vec![AddressClaim { node: third.0, number, addr: format!("new{number}:1") }];
            let request = Request { cluster, from, to, group: 0, call: Call::Addresses(claims) };
            node.inner.respond(&wire::encode(Layout::Growing, &request)).await
        };
        let address = || node.inner.peers.address(third).unwrap();
        assert_eq!(says(this + 1, 3, 0, 7).await, Err(Refused::OtherCluster(this)));
        assert_eq!(says(this, 3, 2, 7).await, Err(Refused::OtherNode(1)));
        assert_eq!(address(), "n3:1");
        assert!(matches!(says(this, 3, 0, 7).await, Ok(Answer::Addresses { .. })));
        assert_eq!(address(), "new7:1");
        node.remove_node(third).await.unwrap();
        until("it was removed", || node.inner.records().iter().any(|record| record.state == NodeState::Removed)).await;
        assert_eq!(says(this, 3, 0, 8).await, Err(Refused::Removed));
        assert!(matches!(says(this, 2, 0, 9).await, Ok(Answer::Addresses { .. })), "and others cannot speak for it");
        assert_eq!(address(), "n3:1");
    });
}
