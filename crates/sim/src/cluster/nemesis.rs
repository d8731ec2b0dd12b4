//! Injects the faults of a plan.

use std::io;

use willow_node::{GroupId, NodeId, Role, Start};
use willow_storage::vfs::Op;

use super::endpoint::World;
use super::host::Host;
use super::run::Options;
use super::{addresses, damage, disks, lifecycle};
use crate::faults::{Crash, DiskTrouble, Fault, Kind, Plan, Shape};
use crate::history::Micros;
use crate::time;

/// Injects all faults of the plan.
pub(super) async fn run(world: &World, plan: &Plan, seed: u64, options: &Options, until_us: Micros) {
    for fault in &plan.faults {
        time::sleep_until_us(fault.at_us).await;
        options.say(|| format!("{} us: {:?} for {} us", time::now_us(), fault.kind, fault.for_us));
        if seed % 8 == 5 {
            scrub(world);
        }
        strike(world, fault, plan, seed, options, until_us);
    }
}

/// Makes all nodes replace their snapshots, purge their whole logs and compact their files during the next faults.
fn scrub(world: &World) {
    if let Some((node, life)) = leader(world).and_then(|host| host.node()) {
        time::spawn(async move {
            let _over = life.run(async move { node.request_scrub(None, true).await }).await;
        });
    }
}

/// Ends all faults.
pub(super) fn heal(world: &World) {
    world.net.heal();
    for host in world.members() {
        host.disk().heal();
        host.disk().set_capacity(None);
        host.resume();
        host.speed().recover();
        if host.disk().has_crashed() {
            host.crash(Crash::LoseUnsynced);
        }
        // If the log could not be synced, it is only trusted again after a restart.
        let is_broken = host.node().is_some_and(|(node, _)| {
            matches!(
                node.health(),
                willow_node::Health::ReadOnly(
                    willow_node::Unavailable::Storage(_) | willow_node::Unavailable::Stopped(_)
                )
            )
        });
        if is_broken {
            host.crash(Crash::KeepAll);
        }
        host.start();
        // A crash may still be waiting for the next write.
        time::spawn(async move {
            for _ in 0..20 {
                time::sleep_us(100_000).await;
                if host.disk().has_crashed() {
                    host.crash(Crash::LoseUnsynced);
                    host.start();
                }
            }
        });
    }
}

fn strike(world: &World, fault: &Fault, plan: &Plan, seed: u64, options: &Options, until_us: Micros) {
    let for_us = fault.for_us;
    let replacing = || Replacing { skew_ms: plan.skew_ms.clone(), options: options.clone() };
    match &fault.kind {
        Kind::Partition(shape) => cut(world, shape.clone(), for_us),
        Kind::Lossy(percent) => mend_after(world, world.net.lose(*percent), for_us),
        Kind::Latency(latency) => mend_after(world, world.net.delay(*latency), for_us),
        Kind::ZoneOutage(zone, mode) => {
            world.members().iter().filter(|host| host.zone() == *zone).for_each(|host| crash(host, *mode, for_us));
        }
        Kind::RollingRestart => time::spawn(lifecycle::restart_all(world.clone(), until_us)),
        Kind::Crash(place, mode) => world.host(*place).into_iter().for_each(|host| crash(&host, *mode, for_us)),
        Kind::CrashInWrite(place, ops, mode) => {
            if let Some(host) = world.host(*place) {
                crash_in_write(host, *ops, *mode, for_us);
            }
        }
        Kind::Blackout(mode) => world.members().iter().for_each(|host| crash(host, *mode, for_us)),
        Kind::DiskFull(place) => world.host(*place).into_iter().for_each(|host| fill(host, for_us)),
        Kind::LeaderDisk(trouble) => leader(world).into_iter().for_each(|host| trouble_disk(host, *trouble, for_us)),
        Kind::SyncFails(place) => world.host(*place).into_iter().for_each(|host| fail_sync(host, for_us)),
        Kind::Freeze(place) => world.net.freeze(*place, time::now_us() + for_us),
        Kind::Pause(place) => world.host(*place).into_iter().for_each(|host| pause(world, &host, for_us)),
        Kind::PauseLeader => leader(world).into_iter().for_each(|host| pause(world, &host, for_us)),
        Kind::SlowDisk(place, up_to_us) => {
            world.host(*place).into_iter().for_each(|host| host.speed().slow(time::now_us() + for_us, *up_to_us));
        }
        Kind::ClockJump(place, by_ms) => world.host(*place).into_iter().for_each(|host| host.set_clock(*by_ms)),
        Kind::Transfer(place) => transfer(world, *place),
        Kind::Snapshot(place) => {
            if let Some((node, life)) = world.host(*place).and_then(|host| host.node()) {
                time::spawn(async move {
                    let _over = life.run(async move { node.snapshot().await }).await;
                });
            }
        }
        Kind::Replace(place) => {
            let host = world.host(*place).filter(|host| !host.is_retired());
            if let Some((host, id)) = host.and_then(|host| host.node().map(|(node, _)| (host, node.id()))) {
                let (world, replacing) = (world.clone(), replacing());
                time::spawn(async move { replacing.run(world, host, id).await });
            }
        }
        Kind::Damage(place, damage, rest) => {
            if let Some(host) = world.host(*place).filter(|host| !host.is_retired()) {
                let (world, options) = (world.clone(), options.clone());
                time::spawn(damage::Strike { world, host, damage: *damage, rest: *rest, for_us, seed, options }.run());
            }
        }
        Kind::WrongOptions(place, mode) => {
            if let Some(host) = world.host(*place) {
                time::spawn(lifecycle::start_with_wrong_options(world.clone(), host, *mode, for_us));
            }
        }
        Kind::Move(place, mode) => {
            world.host(*place).into_iter().for_each(|host| addresses::move_one(&host, *mode, for_us));
        }
        Kind::MoveAll(mode) => addresses::move_all(world, *mode, for_us),
        Kind::Swap(mode) => addresses::swap(world, *mode, for_us),
        Kind::CrashLeader(mode) => leader(world).into_iter().for_each(|host| crash(&host, *mode, for_us)),
        Kind::IsolateLeader => {
            if let Some(host) = leader(world) {
                cut(world, Shape::Isolated(host.place()), for_us);
            }
        }
    }
}

/// The host whose node says that it leads the data group.
pub(super) fn leader(world: &World) -> Option<Host> {
    let leads = |host: &Host| host.node().is_some_and(|(node, _)| role(&node, GroupId::DATA) == Some(Role::Leader));
    world.members().into_iter().find(leads)
}

/// The role that a node has in a group, according to itself.
pub(super) fn role(node: &willow_node::Node, group: GroupId) -> Option<Role> {
    node.report().groups.iter().find(|report| report.group == group).map(|report| report.role)
}

fn cut(world: &World, shape: Shape, for_us: Micros) {
    mend_after(world, world.net.cut(shape), for_us);
}

fn mend_after(world: &World, name: u64, for_us: Micros) {
    let net = world.net.clone();
    time::spawn(async move {
        time::sleep_us(for_us).await;
        net.mend(name);
    });
}

/// Pauses a node for a while: nothing runs, and no message reaches or leaves it. Its clocks continue.
pub(super) fn pause(world: &World, host: &Host, for_us: Micros) {
    let Some(life) = host.pause() else { return };
    world.net.freeze(host.place(), time::now_us() + for_us);
    time::spawn(async move {
        time::sleep_us(for_us).await;
        life.resume();
    });
}

pub(super) fn crash(host: &Host, mode: Crash, for_us: Micros) {
    if host.is_retired() || !host.is_up() {
        return;
    }
    host.crash(mode);
    let host = host.clone();
    time::spawn(async move {
        time::sleep_us(for_us).await;
        host.start();
    });
}

fn crash_in_write(host: Host, ops: u64, mode: Crash, for_us: Micros) {
    if host.is_retired() || !host.is_up() {
        return;
    }
    host.disk().crash_after(ops);
    time::spawn(async move {
        for _ in 0..50 {
            time::sleep_us(20_000).await;
            if host.disk().has_crashed() {
                return crash(&host, mode, for_us);
            }
        }
        // There was no write in time, so the node crashes now.
        crash(&host, mode, for_us);
    });
}

fn fill(host: Host, for_us: Micros) {
    host.disk().set_capacity(Some(host.disk().used_bytes() + 4096));
    time::spawn(async move {
        time::sleep_us(for_us).await;
        host.disk().set_capacity(None);
    });
}

fn trouble_disk(host: Host, trouble: DiskTrouble, for_us: Micros) {
    disks::begin(trouble, &host, for_us);
    time::spawn(async move {
        time::sleep_us(for_us).await;
        match trouble {
            DiskTrouble::Full => host.disk().set_capacity(None),
            // What could not be written is only trusted again after a restart.
            DiskTrouble::ReadOnly => {
                host.disk().heal();
                crash(&host, Crash::KeepAll, 100_000);
            }
            DiskTrouble::Slow => {}
        }
    });
}

fn fail_sync(host: Host, for_us: Micros) {
    host.disk().fail(Op::Sync, io::ErrorKind::Other, 0, 2);
    time::spawn(async move {
        time::sleep_us(for_us).await;
        host.disk().heal();
        crash(&host, Crash::KeepAll, 100_000);
    });
}

fn transfer(world: &World, place: usize) {
    let (Some(leader), Some(to)) = (leader(world), world.host(place)) else { return };
    let (Some((node, life)), Some((to, _))) = (leader.node(), to.node()) else { return };
    time::spawn(async move {
        let _over = life.run(async move { node.transfer_leader(GroupId::DATA, to.id()).await }).await;
    });
}

/// The data for replacing a node.
struct Replacing {
    skew_ms: Vec<i64>,
    options: Options,
}

impl Replacing {
    /// Removes a node with its computer, and lets a new one join.
    async fn run(self, world: World, host: Host, id: NodeId) {
        let Self { skew_ms, options } = self;
        if !remove(&world, &host, id).await {
            return;
        }
        host.retire();
        let fresh = world.hosts().len();
        let members = world.hosts().iter().map(Host::addr).collect();
        let skew_ms = skew_ms.get(fresh).copied().unwrap_or(0);
        let fresh = Host::new(host.scenario(), fresh, host.zone(), Start::Join { members }, skew_ms, world.net.clone());
        options.say(|| format!("{} us: node {id} is removed, n{} joins", time::now_us(), fresh.place()));
        world.add(fresh.clone());
        fresh.start();
    }
}

/// Asks the other nodes to remove a node, for a while. Returns whether they have accepted it.
pub(super) async fn remove(world: &World, host: &Host, id: NodeId) -> bool {
    for _ in 0..20 {
        for other in world.members().into_iter().filter(|other| other.place() != host.place()) {
            let Some((node, life)) = other.node() else { continue };
            let asked = time::within_us(2_000_000, life.run(async move { node.remove_node(id).await })).await;
            if let Some(Some(Ok(_))) = asked {
                return true;
            }
        }
        time::sleep_us(500_000).await;
    }
    false
}
