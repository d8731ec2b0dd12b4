//! Checks where the cluster has put the replicas of the groups that no operator has pinned.

use std::collections::BTreeSet;

use willow_node::{GroupId, Role};

use crate::cluster::client::{Client, Verdict};
use crate::cluster::endpoint::World;
use crate::cluster::host::{Host, REBUILD_AFTER_US};
use crate::faults::ZONES;
use crate::history::{Micros, Property};
use crate::time;

/// How long the cluster may take to move replicas.
const MOVE_US: Micros = 20_000_000;
/// The size of a group that the cluster places.
const REPLICAS: usize = 3;

/// The hosts that vote in a group, according to its newest leader. None if it has no leader.
pub(super) fn voters(world: &World, group: GroupId) -> Vec<Host> {
    let reports = world.members().into_iter().filter_map(|host| host.node()).flat_map(|(node, _)| node.report().groups);
    let leaders = reports.filter(|report| report.group == group && report.role == Role::Leader);
    let voters = leaders.max_by_key(|report| report.term).map(|report| report.voters).unwrap_or_default();
    world.members().into_iter().filter(|host| host.id().is_some_and(|id| voters.contains(&id))).collect()
}

/// Every group would survive the loss of any zone.
pub(super) async fn zones_have_no_majority(world: &World, groups: &BTreeSet<GroupId>) -> Verdict {
    let zones = |group: &GroupId| voters(world, *group).iter().map(Host::zone).collect::<Vec<_>>();
    let is_spread = |group: &GroupId| {
        let zones = zones(group);
        (0..ZONES).all(|zone| zones.iter().filter(|own| **own == zone).count() * 2 < zones.len())
    };
    let holds = time::until(MOVE_US, || groups.iter().all(is_spread)).await;
    Client::new(world, Property::Zones).ensure(holds, || {
        format!("the zones of the voters are {:?}", groups.iter().map(|it| (it, zones(it))).collect::<Vec<_>>())
    })
}

/// The groups replace the replicas that they have lost, if the remaining nodes and their zones allow it.
pub(super) async fn replicas_are_rebuilt(world: &World, groups: &BTreeSet<GroupId>, has_zones: bool) -> Verdict {
    let running = world.members().into_iter().filter(Host::is_up);
    let domains: BTreeSet<_> = running.map(|host| if has_zones { host.zone() } else { host.place() }).collect();
    if domains.len() < REPLICAS {
        return Ok(());
    }
    let places = |group: &GroupId| voters(world, *group).iter().map(Host::place).collect::<Vec<_>>();
    let is_whole = |group: &GroupId| {
        let voters = voters(world, *group);
        let [live, running] = [&voters, &world.members()].map(|hosts| hosts.iter().filter(|host| host.is_up()).count());
        // A group that has a replica on every node has no place for another one.
        live >= REPLICAS && (live == voters.len() || live == running)
    };
    let holds = time::until(REBUILD_AFTER_US + MOVE_US, || groups.iter().all(is_whole)).await;
    Client::new(world, Property::OperationsEnd).ensure(holds, || {
        format!("lost replicas are not rebuilt: {:?}", groups.iter().map(|it| (it, places(it))).collect::<Vec<_>>())
    })?;
    if has_zones { zones_have_no_majority(world, groups).await } else { Ok(()) }
}
