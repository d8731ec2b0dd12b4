//! One fault that never ends. Every group that still has a healthy majority must serve meanwhile, through every healthy node.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use rand::RngExt;
use rand::rngs::StdRng;
use willow_node::{Availability, GroupId};

use super::{is_served, open_shop, partition_of, placement};
use crate::cluster::client::{Client, Verdict};
use crate::cluster::endpoint::World;
use crate::cluster::host::Host;
use crate::cluster::run::Options;
use crate::cluster::scenario::Scenario;
use crate::cluster::{disks, nemesis};
use crate::faults::{Crash, DiskTrouble, Latency, Shape};
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::{Endpoint, TENANTS};

/// The time for the cluster to notice a fault, and to elect leaders.
const GRACE_US: Micros = 5_000_000;
/// How long calls must succeed after that, and how long each may take.
const OBSERVED_US: Micros = 6_000_000;
const CALL_US: Micros = 2_500_000;
/// On slow links, these round trips are added to the grace period and to each call.
const GRACE_ROUND_TRIPS: u64 = 20;
const CALL_ROUND_TRIPS: u64 = 8;
/// The first call at a node also reads the partition map, looks for a record of its request, and finds the leader.
const FIRST_CALL_ROUND_TRIPS: u64 = 16;
const PAUSE_US: Micros = 300_000;
/// Longer than any run.
const FOR_EVER_US: Micros = 3_600_000_000;

/// A fault that lasts. Numbers are the places of hosts.
#[derive(Clone, Debug)]
enum Fault {
    Latency(Latency),
    /// A write takes up to this time.
    SlowDisk(usize, Micros),
    FullDisk(usize),
    Paused(usize),
    Partition(Shape),
    /// One node, or all of a zone.
    Lost(Vec<usize>),
}

/// What must be served: a tenant in a group.
struct Target {
    client: Client,
    tenant: &'static str,
    has_majority: bool,
}

pub(super) async fn run(scenario: Scenario, world: &World, mut rng: StdRng, options: &Options) -> Verdict {
    let (shop, partitions) = open_shop(world, Property::Progress, 4).await?;
    let mut tenants: BTreeMap<GroupId, (Client, &str)> = BTreeMap::new();
    for tenant in TENANTS {
        tenants.insert(partitions.places[&partition_of(&partitions, tenant)].group, (shop.clone(), tenant));
    }
    tenants.entry(GroupId::DATA).or_insert_with(|| (Client::new(world, Property::Progress), TENANTS[0]));
    let groups: BTreeSet<GroupId> = tenants.keys().copied().chain([GroupId::CATALOGUE]).collect();
    if scenario.has_zones {
        placement::zones_have_no_majority(world, &groups).await?;
    }
    let fault = Fault::random(world, &mut rng);
    options.say(|| format!("{} us: {fault:?} for ever", time::now_us()));
    let (victims, mut targets) = (fault.victims(), BTreeMap::new());
    for (group, (client, tenant)) in tenants {
        time::until(GRACE_US, || !placement::voters(world, group).is_empty()).await;
        let voters = placement::voters(world, group);
        let healthy = voters.iter().filter(|host| !victims.contains(&host.place())).count();
        targets.insert(group, Target { client, tenant, has_majority: healthy * 2 > voters.len() });
    }
    let callers = match fault {
        // The others do not reach every leader.
        Fault::Partition(Shape::Bridge(bridge)) => vec![bridge],
        _ => world.members().iter().map(Host::place).filter(|place| !victims.contains(place)).collect(),
    };
    fault.begin(world);
    let served = targets.iter().filter(|(_, target)| target.has_majority);
    try_join_all(served.clone().map(|(group, target)| target.makes_progress(*group, &fault, &callers))).await?;
    let can_commit = targets.iter().map(|(group, target)| (*group, target.has_majority)).collect();
    health_is_accurate(world, callers[0], &can_commit).await?;
    if let Fault::Lost(_) = fault {
        let groups = served.map(|(group, _)| *group).collect();
        placement::replicas_are_rebuilt(world, &groups, scenario.has_zones).await?;
    }
    outage_is_reported(world, callers[0], &groups).await
}

impl Fault {
    /// It mostly hits the leader of the first group with data.
    fn random(world: &World, rng: &mut StdRng) -> Self {
        let members = world.members();
        let any = members[rng.random_range(0..members.len())].clone();
        let host = nemesis::leader(world).filter(|_| rng.random_bool(0.6)).unwrap_or(any);
        let place = host.place();
        let zone = members.iter().filter(|other| other.zone() == host.zone()).map(Host::place).collect();
        match rng.random_range(0..20) {
            0..2 => Self::Latency(Latency::random(rng, Some(place))),
            2..5 => Self::Latency(Latency::random(rng, None)),
            5..7 => Self::SlowDisk(place, rng.random_range(100_000..4_000_000)),
            7 => Self::FullDisk(place),
            8 => Self::Paused(place),
            9 => Self::Partition(Shape::Split(zone)),
            10 => Self::Partition(Shape::Bridge(place)),
            11 => Self::Partition(Shape::Mute(place)),
            12 => Self::Partition(Shape::Deaf(place)),
            13..17 => Self::Lost(vec![place]),
            _ => Self::Lost(zone),
        }
    }

    /// The hosts that are not healthy. Distance is no illness.
    fn victims(&self) -> Vec<usize> {
        match self {
            Self::Latency(_) | Self::Partition(Shape::Bridge(_)) => vec![],
            Self::SlowDisk(place, _)
            | Self::FullDisk(place)
            | Self::Paused(place)
            | Self::Partition(Shape::Isolated(place) | Shape::Mute(place) | Shape::Deaf(place)) => vec![*place],
            Self::Partition(Shape::Split(places)) | Self::Lost(places) => places.clone(),
        }
    }

    fn begin(&self, world: &World) {
        let victims = self.victims().into_iter().filter_map(|place| world.host(place));
        match self {
            Self::Latency(latency) => _ = world.net.delay(*latency),
            Self::Partition(shape) => _ = world.net.cut_among(shape.clone(), world.nodes()),
            Self::SlowDisk(_, us) => victims.for_each(|host| host.speed().slow(time::now_us() + FOR_EVER_US, *us)),
            Self::FullDisk(_) => victims.for_each(|host| disks::begin(DiskTrouble::Full, &host, FOR_EVER_US)),
            Self::Paused(_) => victims.for_each(|host| nemesis::pause(world, &host, FOR_EVER_US)),
            Self::Lost(_) => victims.for_each(|host| host.crash(Crash::LoseUnsynced)),
        }
    }

    /// What one step of a call costs at most, unless the cluster avoids it.
    const fn delay_us(&self) -> Micros {
        match self {
            Self::Latency(latency) => latency.round_trip_us,
            // A node hands over only if its disk takes seconds.
            Self::SlowDisk(..) => 500_000,
            _ => 0,
        }
    }
}

impl Target {
    async fn makes_progress(&self, group: GroupId, fault: &Fault, callers: &[usize]) -> Verdict {
        let from_us = time::now_us() + GRACE_US + GRACE_ROUND_TRIPS * fault.delay_us();
        for (call, place) in callers.iter().cycle().enumerate() {
            let round_trips = if call < callers.len() { FIRST_CALL_ROUND_TRIPS } else { CALL_ROUND_TRIPS };
            let bound_us = CALL_US + round_trips * fault.delay_us();
            let begun_us = time::now_us();
            if begun_us > from_us + OBSERVED_US {
                break;
            }
            if let Err(what) = is_served(&self.client, *place, self.tenant, bound_us).await {
                self.client
                    .ensure(begun_us < from_us, || format!("group {group} does not serve: {fault:?}: {what}"))?;
            }
            time::sleep_us(PAUSE_US).await;
        }
        Ok(())
    }
}

/// The status shows a group as unavailable exactly if it cannot commit.
async fn health_is_accurate(world: &World, asked: usize, can_commit: &BTreeMap<GroupId, bool>) -> Verdict {
    let client = Client::new(world, Property::Health);
    let (node, life) = world.host(asked).and_then(|host| host.node()).ok_or_else(|| client.broken("no node runs"))?;
    let status = time::within_us(GRACE_US, life.run(async move { node.status().await })).await;
    let Some(Some(Ok(status))) = status else { return Err(client.broken(format!("the status is {status:?}"))) };
    for (group, can_commit) in can_commit {
        let health = status.groups.iter().find(|health| health.group == *group);
        let is_accurate = health.is_some_and(|it| (it.availability != Availability::Unavailable) == *can_commit);
        client.ensure(is_accurate, || format!("n{asked} reports {health:?}, but can it commit? {can_commit}"))?;
    }
    Ok(())
}

/// All other nodes are lost. The last one has no majority in any group, even where it still leads.
async fn outage_is_reported(world: &World, last: usize, groups: &BTreeSet<GroupId>) -> Verdict {
    world.members().iter().filter(|host| host.place() != last).for_each(|host| host.crash(Crash::LoseUnsynced));
    time::sleep_us(PAUSE_US).await;
    health_is_accurate(world, last, &groups.iter().map(|group| (*group, false)).collect()).await
}
