//! Nodes come back with other addresses.

use willow_node::Node;

use super::endpoint::World;
use super::host::{Host, addr};
use super::nemesis;
use super::spaces::{PATIENCE_US, PAUSE_US, TRIES};
use crate::faults::Crash;
use crate::history::Micros;
use crate::time;
use crate::workload::Recorder;

/// A node crashes, and comes back with an address that the other nodes do not know.
pub(super) fn move_one(host: &Host, mode: Crash, for_us: Micros) {
    if !host.is_retired() {
        host.move_to(next_addr(host), None);
        nemesis::crash(host, mode, for_us);
    }
}

/// All nodes crash, and come back in another network. The operator sets the new addresses.
pub(super) fn move_all(world: &World, mode: Crash, for_us: Micros) {
    let addrs = world.members().iter().map(next_addr).collect();
    give(world, addrs, mode, for_us);
}

/// All nodes crash, and come back with each other's addresses. So each old address leads to the wrong node.
pub(super) fn swap(world: &World, mode: Crash, for_us: Micros) {
    let mut addrs: Vec<String> = world.members().iter().map(Host::addr).collect();
    addrs.rotate_left(1);
    give(world, addrs, mode, for_us);
}

fn give(world: &World, addrs: Vec<String>, mode: Crash, for_us: Micros) {
    for (host, addr) in world.members().iter().zip(&addrs) {
        host.move_to(addr.clone(), Some(addrs.clone()));
        nemesis::crash(host, mode, for_us);
    }
}

fn next_addr(host: &Host) -> String {
    let port = host.addr().rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok()).unwrap_or(0);
    addr(host.place(), port + 1)
}

/// Checks that clients can find out where all nodes are.
pub(super) async fn are_listed(world: &World, recorder: &Recorder) {
    let mut wrong = "no node answers".to_owned();
    for _ in 0..TRIES {
        for (node, life) in world.members().into_iter().filter_map(|host| host.node()) {
            let listed = time::within_us(PATIENCE_US, life.run(async move { listed(&node).await })).await;
            let Some(Some(Some(urls))) = listed else { continue };
            let expected = |host: &Host| Some((host.id()?, format!("http://{}", host.addr())));
            let is_missing = |host: &Host| expected(host).is_none_or(|url| !urls.contains(&url));
            match world.members().into_iter().find(is_missing) {
                None => return,
                Some(host) => wrong = format!("{:?} is not in {urls:?}", expected(&host)),
            }
        }
        time::sleep_us(PAUSE_US).await;
    }
    recorder.facts(|facts| facts.stuck.push(format!("the cluster lists old addresses: {wrong}")));
}

/// The nodes and their URLs, as the catalogue lists them.
async fn listed(node: &Node) -> Option<Vec<(willow_node::NodeId, String)>> {
    let nodes = node.status().await.ok()?.nodes;
    Some(nodes.into_iter().map(|node| (node.id, node.client_url)).collect())
}
