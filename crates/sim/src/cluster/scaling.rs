//! Partitions a space while there are faults, raises the number of its partitions, and lets tenants leave and rejoin them.
//!
//! A transfer takes only a moment, so random faults rarely hit it. The node that runs it is therefore crashed on purpose.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use willow_core::Feature;
use willow_core::partition::PlanChange;
use willow_model::{Key, Value, ValueType};
use willow_node::Partitions;

use super::client::{Client, Verdict};
use super::endpoint::World;
use super::moves::Mover;
use super::spaces::{PATIENCE_US, PAUSE_US};
use super::{lifecycle, nemesis};
use crate::faults::Crash;
use crate::history::{Micros, Property};
use crate::time;
use crate::workload::{Endpoint, Recorder, TENANT, TENANTS};

/// Bounds on the number of hash partitions and of isolated tenants. Each may have a Raft group, which takes time to simulate.
const MAX_PARTITIONS: u32 = 4;
const MAX_ISOLATED: usize = 2;
/// How long scaling may take without faults.
const SCALING_US: Micros = 30_000_000;

/// Changes the plan at random times. Returns how often this was accepted.
pub(super) async fn wander(mut mover: Mover) -> usize {
    let world = mover.world.clone();
    // Before this version, a retried dequeue does not survive a move.
    if !lifecycle::has_version(&world, Feature::AnchoredDequeues.since(), mover.until_us).await {
        return 0;
    }
    let mut changes = usize::from(mover.rng.random_bool(0.2) && mover.isolate().await);
    let (mut partitions, mut isolated) = (0, Vec::new());
    loop {
        time::sleep_us(mover.rng.random_range(200_000..1_800_000)).await;
        if time::now_us() >= mover.until_us {
            return changes;
        }
        let tenant = TENANTS[mover.rng.random_range(0..TENANTS.len())];
        let change = match mover.rng.random_range(0..10) {
            _ if partitions == 0 => resize(mover.rng.random_range(1..MAX_PARTITIONS)),
            0..2 if partitions < MAX_PARTITIONS => resize(partitions + 1),
            2 => PlanChange::Spread,
            3..7 if isolated.len() < MAX_ISOLATED => isolate(tenant, some_nodes(&mut mover)),
            _ => isolated.first().cloned().map_or_else(|| isolate(tenant, Vec::new()), PlanChange::Rejoin),
        };
        if !request(&world, &mut mover.rng, change.clone()).await {
            continue;
        }
        changes += 1;
        match change {
            PlanChange::Resize { partitions: count, .. } => partitions = count,
            PlanChange::Isolate { value, .. } if !isolated.contains(&value) => isolated.push(value),
            PlanChange::Rejoin(value) => isolated.retain(|other| *other != value),
            _ => {}
        }
        if mover.rng.random_bool(0.25) {
            time::sleep_us(mover.rng.random_range(0..300_000)).await;
            let leader = nemesis::leader(&world).filter(|_| time::now_us() < mover.until_us);
            leader.iter().for_each(|host| nemesis::crash(host, Crash::LoseUnsynced, 500_000));
        }
    }
}

/// Records the transfers, each of which raises the epoch of the map.
pub(super) async fn note_transfers(world: &World, recorder: &Recorder, until_us: Micros) {
    let (client, mut known) = (Client::new(world, Property::Progress), 0);
    while world.is_partitioned && time::now_us() < until_us {
        time::sleep_us(1_000_000).await;
        let epoch = client.partitions().await.ok().flatten().map_or(known, |partitions| partitions.state.map.epoch);
        recorder.facts(|facts| facts.transfers_us.extend((known..epoch).map(|_| time::now_us())));
        known = epoch;
    }
}

/// The nodes for an isolated tenant. If there are none, the cluster chooses them.
fn some_nodes(mover: &mut Mover) -> Vec<u64> {
    let count = if mover.least == 1 { mover.rng.random_range(0..=3) } else { 0 };
    mover.world.members().iter().filter_map(|host| Some(host.id()?.0)).sample(&mut mover.rng, count)
}

/// Asks one node for a change. Returns whether it was accepted.
pub(super) async fn request(world: &World, rng: &mut StdRng, change: PlanChange) -> bool {
    let Some((node, life)) = world.host(rng.random_range(0..world.nodes())).and_then(|host| host.node()) else {
        return false;
    };
    let space = world.space;
    let changed = life.run(async move { node.change_partitions(space, change, None).await.is_ok() });
    time::within_us(PATIENCE_US, changed).await == Some(Some(true))
}

/// Asks for a change until it is accepted.
pub(super) async fn begin(client: &Client, change: PlanChange) -> Verdict {
    let (space, what) = (client.world.space, format!("{change:?}"));
    let request = |node: willow_node::Node| {
        let change = change.clone();
        async move { node.change_partitions(space, change, None).await }
    };
    client.probing(Property::OperationsEnd).at_any_node(&what, request).await
}

/// Makes a change, and waits until the space has followed it.
pub(super) async fn change(client: &Client, change: PlanChange) -> Verdict<Partitions> {
    begin(client, change).await?;
    settled(&client.world).await?.ok_or_else(|| client.broken("the space has no partitions"))
}

/// Checks that scaling ends after the faults have ended.
pub(super) async fn has_ended(world: &World) -> Verdict {
    settled(world).await.map(drop)
}

/// Waits until all values and groups are in place. `None` if the space has no partitions.
async fn settled(world: &World) -> Verdict<Option<Partitions>> {
    let (client, give_up_us) = (Client::new(world, Property::OperationsEnd), time::now_us() + SCALING_US);
    loop {
        match client.partitions().await? {
            Some(partitions) if partitions.percent_done.is_some() => {
                client.ensure(time::now_us() < give_up_us, || format!("the space is still scaling: {partitions:?}"))?;
            }
            settled => return Ok(settled),
        }
        time::sleep_us(PAUSE_US).await;
    }
}

pub(super) fn resize(partitions: u32) -> PlanChange {
    PlanChange::Resize { key: Key::new(TENANT).expect("a short word is a key"), partitions }
}

pub(super) fn isolate(tenant: &str, nodes: Vec<u64>) -> PlanChange {
    PlanChange::Isolate { value: value(tenant), nodes }
}

pub(super) fn value(text: &str) -> Value {
    Value::parse_as(text, ValueType::String).expect("a short word is a value")
}
