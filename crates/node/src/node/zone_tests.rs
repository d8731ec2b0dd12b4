//! Clusters in several zones, and nodes that stay away.

use willow_core::SpaceNumber;
use willow_model::bugs::Bug;

use super::distance_tests::{delayed, now_ms, number, set_links};
use crate::testing::commands::take_lock;
use crate::testing::{Cluster, catches, sleep_ms, until, within};
use crate::{Caller, Config, GroupId, Node};

const REBUILD_AFTER_MS: u64 = 4_000;

/// The nodes start zone by zone, so the first ones that a cluster has are in the same zone.
fn zone_of(node: u64) -> &'static str {
    ["a", "a", "b", "b", "c", "c"][node as usize - 1]
}

fn in_zones(config: &mut Config) {
    delayed(config);
    config.zone = Some(zone_of(number(&config.peering.as_ref().expect("it has peers").peer_addr)).to_owned());
}

/// Six nodes, and two spaces with groups of their own. One of these is older than the third zone.
async fn six_nodes(adjust: fn(&mut Config)) -> (Cluster, Vec<SpaceNumber>) {
    set_links(|_, _, _| [Some(0); 2]);
    let (mut cluster, mut spaces) = (Cluster::with(3, adjust).await, vec![SpaceNumber::DEFAULT]);
    for name in ["old", "new"] {
        spaces.push(cluster.node(1).create_space(name, None).await.expect("the name is free").space);
        cluster.node(1).isolate_space(name, &[], None).await.expect("it exists");
        for node in cluster.running().count() as u64 + 1..=6 {
            cluster.add().await;
            cluster.node(node).ready().await.expect("it joins");
        }
    }
    sleep_ms(6_000).await;
    (cluster, spaces)
}

/// The voters of each group, as its leader knows them.
fn voters(cluster: &Cluster) -> Vec<Vec<u64>> {
    let groups = cluster.running().flat_map(|node| node.inner.groups()).filter(|group| group.leader.is_this_node());
    groups.map(|group| group.consensus.membership().voters.into_iter().map(|node| node.0).collect()).collect()
}

fn is_spread(cluster: &Cluster) -> bool {
    let survives =
        |voters: &[u64], zone| 2 * voters.iter().filter(|node| zone_of(**node) == zone).count() < voters.len();
    let groups = voters(cluster);
    groups.len() == 4 && groups.iter().all(|voters| ["a", "b", "c"].into_iter().all(|zone| survives(voters, zone)))
}

/// Whether each space grants a lock within 5 s.
async fn serves(node: &Node, spaces: &[SpaceNumber]) -> bool {
    let deadline_ms = now_ms(node) + 5_000;
    let granted = spaces.iter().map(|space| async move {
        while now_ms(node) < deadline_ms {
            let lock = take_lock(&format!("lock-{}", now_ms(node)));
            if node.propose_in(*space, lock, None, Caller::default()).await.is_ok() {
                break;
            }
            sleep_ms(50).await;
        }
    });
    futures_util::future::join_all(granted).await;
    now_ms(node) < deadline_ms
}

#[test]
fn failure_102_all_spaces_survive_the_loss_of_each_zone() {
    catches(&[Bug::ZoneHoldsMajority], async || {
        let (cluster, spaces) = six_nodes(in_zones).await;
        for (zone, survivor) in [("a", 3), ("b", 5), ("c", 1)] {
            set_links(move |from, to, _| [((zone_of(from) == zone) == (zone_of(to) == zone)).then_some(0); 2]);
            if !serves(cluster.node(survivor), &spaces).await {
                return false;
            }
            set_links(|_, _, _| [Some(0); 2]);
            sleep_ms(3_000).await;
        }
        is_spread(&cluster) && cluster.node(1).status().await.expect("a status").warnings.is_empty()
    });
}

#[test]
fn failure_103_the_replicas_of_a_node_that_stays_away_are_rebuilt_in_its_zone() {
    catches(&[Bug::LostReplicaNotRebuilt], async || {
        let (mut cluster, spaces) = six_nodes(|config| {
            in_zones(config);
            config.rebuild_after_ms = REBUILD_AFTER_MS;
        })
        .await;
        let votes = |cluster: &Cluster| voters(cluster).iter().flatten().any(|node| *node == 5);
        cluster.crash(4);
        sleep_ms(REBUILD_AFTER_MS - 500).await;
        assert!(votes(&cluster), "it may only be restarting");
        if !within(6_000, || !votes(&cluster) && is_spread(&cluster)).await {
            return false;
        }
        // Now the cluster survives the loss of another zone.
        cluster.crash(0);
        cluster.crash(1);
        sleep_ms(2 * REBUILD_AFTER_MS).await;
        let has_zone_a = |voters: &Vec<u64>| voters.iter().any(|node| zone_of(*node) == "a");
        assert!(voters(&cluster).iter().all(has_zone_a), "no other zone gets a majority");
        for at in [0, 1, 4] {
            cluster.start(at).await;
        }
        until("all are back", || cluster.node(3).inner.records().iter().all(|record| !record.is_away)).await;
        serves(cluster.node(5), &spaces).await
    });
}

#[test]
fn a_node_that_has_just_stopped_is_a_risk_and_gets_no_new_group() {
    catches(&[], async || {
        let (mut cluster, _) = six_nodes(in_zones).await;
        cluster.crash(2);
        sleep_ms(4_000).await;
        let node = cluster.node(1);
        for name in ["x", "y", "z"] {
            node.create_space(name, None).await.expect("the name is free");
            let group = node.isolate_space(name, &[], None).await.expect("it exists").moving_to.expect("a group");
            sleep_ms(1_000).await;
            let nodes = node.inner.group_record(GroupId(group)).expect("it is listed").nodes;
            assert!(nodes.len() == 3 && !nodes.contains(&3), "{nodes:?}");
        }
        node.stats().groups_at_risk > 0
    });
}

#[test]
fn leaders_are_in_the_preferred_zone_whenever_it_is_there() {
    catches(&[], async || {
        let (mut cluster, spaces) = six_nodes(|config| {
            in_zones(config);
            config.leader_zone = Some("c".to_owned());
        })
        .await;
        let lead = |cluster: &Cluster| (0..4).all(|group| cluster.leader(GroupId(group)).map(zone_of) == Some("c"));
        until("zone c leads", || lead(&cluster)).await;
        cluster.crash(4);
        cluster.crash(5);
        assert!(serves(cluster.node(1), &spaces).await);
        cluster.start(4).await;
        cluster.start(5).await;
        for node in [5, 6] {
            cluster.node(node).ready().await.expect("it is back");
        }
        within(20_000, || lead(&cluster)).await
    });
}

#[test]
fn with_two_zones_the_status_says_what_is_at_risk() {
    catches(&[], async || {
        set_links(|_, _, _| [Some(0); 2]);
        let cluster = Cluster::with(3, in_zones).await;
        let warnings = cluster.node(3).status().await.expect("a status").warnings;
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        warnings[0].contains("the loss of zone a") && cluster.node(3).stats().groups_at_risk == 2
    });
}
