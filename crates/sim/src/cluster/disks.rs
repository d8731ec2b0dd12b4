//! Disk faults at the end of a run, when everything else works. Each call must therefore get a prompt response, whichever node it
//! is sent to.
//!
//! - The disk of the leader gets full, read-only or slow. Another node leads then.
//! - All disks are full. Operators can still free space.

use std::io::ErrorKind;

use willow_core::limiter::SetCounter;
use willow_core::locker::{self, Acquired, Release};
use willow_core::space::GetSpace;
use willow_core::{Command, Outcome, RequestId};
use willow_model::KeyValues;
use willow_node::{Caller, GroupId, Health, SpaceRead};
use willow_storage::vfs::Op;

use super::endpoint::World;
use super::host::Host;
use super::{nemesis, spaces};
use crate::faults::DiskTrouble;
use crate::history::Micros;
use crate::time;
use crate::workload::Recorder;

/// The longest time for a call.
const SOON_US: Micros = 2_500_000;
/// How often each node is used. This fills the disk.
const ROUNDS: u32 = 100;
/// More calls than fit on a disk.
const MANY: u32 = 5_000;
/// How long a disk is slow, unless it is healed earlier.
const LONG_US: Micros = 60_000_000;
/// The longest time for all nodes to be healthy again. A disk counts as slow for a while after its last slow write.
const WELL_US: Micros = 30_000_000;
/// A node that is at most this many entries behind has caught up.
const CLOSE: u64 = 10;

/// Injects the fault. [`nemesis::heal`] ends it.
pub(super) fn begin(trouble: DiskTrouble, host: &Host, for_us: Micros) {
    match trouble {
        DiskTrouble::Full => host.disk().set_capacity(Some(host.disk().used_bytes())),
        DiskTrouble::ReadOnly => {
            for op in [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::Remove] {
                host.disk().fail(op, ErrorKind::ReadOnlyFilesystem, 0, u64::MAX);
            }
        }
        DiskTrouble::Slow => host.speed().slow(time::now_us() + for_us, 4_000_000),
    }
}

/// Checks that disk faults block only the calls that they must block.
pub(super) async fn stop_nobody(world: &World, recorder: &Recorder, seed: u64) {
    let stuck = |what: String| recorder.facts(|facts| facts.stuck.push(what));
    let Some(space) = spaces::create(world, "disks").await else {
        return stuck("the space for calls with bad disks could not be created".to_owned());
    };
    let here = world.in_space(space);
    let trouble = DiskTrouble::ALL[(seed % 3) as usize];
    if let Err(what) = with_bad_leader(&here, trouble).await {
        stuck(format!("the disk of the leader is {trouble:?}, and a call fails: {what}"));
    }
    if !be_well(world).await {
        return stuck("the nodes are not well again after trouble with a disk".to_owned());
    }
    if let Err(what) = with_full_disks(&here).await {
        stuck(format!("all disks are full: {what}"));
    }
    be_well(world).await;
}

/// Waits until all nodes can write well, and have caught up. A node that lacks entries on a full disk can never get them.
async fn be_well(world: &World) -> bool {
    nemesis::heal(world);
    let give_up_us = time::now_us() + WELL_US;
    while time::now_us() < give_up_us {
        time::sleep_us(500_000).await;
        let nodes: Option<Vec<_>> = world.members().iter().map(|host| Some(host.node()?.0)).collect();
        let Some(nodes) = nodes.filter(|nodes| nodes.iter().all(|node| node.health() == Health::Ready)) else {
            continue;
        };
        let reports = nodes.iter().flat_map(|node| node.report().groups).filter(|group| group.group == GroupId::DATA);
        let applied: Vec<_> = reports.map(|group| group.applied_index).collect();
        if applied.iter().all(|index| index + CLOSE >= applied.iter().copied().max().unwrap_or(0)) {
            return true;
        }
    }
    false
}

async fn with_bad_leader(world: &World, trouble: DiskTrouble) -> Result<(), String> {
    let leader = nemesis::leader(world).ok_or("there is no leader")?;
    begin(trouble, &leader, LONG_US);
    for round in 0..ROUNDS {
        for host in world.members() {
            let answered = set(world, &host, round).await;
            answered.map_err(|what| format!("round {round}, at n{}: {what}", host.place()))?;
        }
    }
    Ok(())
}

async fn with_full_disks(world: &World) -> Result<(), String> {
    let hosts = world.members();
    let held = propose(world, &hosts[0], spaces::acquire(0).into(), "held").await?;
    let Outcome::Lock(locker::Outcome::Acquired(Acquired { session, locks, .. })) = held else {
        return Err(format!("the lock is not free: {held:?}"));
    };
    let lock = locks.first().ok_or("there is no lock")?.lock;
    hosts.iter().for_each(|host| begin(DiskTrouble::Full, host, 0));
    let mut number = ROUNDS;
    while set(world, &hosts[number as usize % hosts.len()], number).await.is_ok() {
        number += 1;
        if number == MANY {
            return Err("they take everything".to_owned());
        }
    }
    let last = hosts.last().unwrap_or(&hosts[0]);
    let released = propose(world, last, Release { lock, session, token: None }.into(), "released").await;
    released.map(drop).map_err(|what| format!("a lock cannot be released: {what}"))
}

/// Sets a counter through a node, and reads there.
async fn set(world: &World, host: &Host, number: u32) -> Result<(), String> {
    let key_values = KeyValues::user([("number", number.to_string())]).map_err(|error| error.to_string())?;
    let set = SetCounter { key_values, amount: 1, only_begun: false, unit: None };
    propose(world, host, set.into(), &format!("set-{}-{number}", host.place())).await?;
    let (node, life) = host.node().ok_or("it does not run")?;
    let read = SpaceRead { space: world.space, read: GetSpace.into(), seed: 0, is_stale: false };
    match time::within_us(SOON_US, life.run(async move { node.read_in(read).await })).await {
        Some(Some(Ok(Ok(_)))) => Ok(()),
        other => Err(format!("a read got {other:?}")),
    }
}

async fn propose(world: &World, host: &Host, command: Command, id: &str) -> Result<Outcome, String> {
    let ((node, life), space) = (host.node().ok_or("it does not run")?, world.space);
    let request_id = RequestId::new(id);
    let proposed =
        life.run(async move { node.propose_in(space, command, request_id, Caller::default()).await?.outcome().await });
    match time::within_us(SOON_US, proposed).await {
        Some(Some(Ok(outcome))) => Ok(outcome),
        other => Err(format!("a command got {other:?}")),
    }
}
