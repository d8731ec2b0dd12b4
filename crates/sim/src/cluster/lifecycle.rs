//! What operators do with a running cluster: they grow it from one node, upgrade it, and make mistakes.

use willow_core::LogVersion;

use super::endpoint::World;
use super::host::Host;
use super::{finish, nemesis};
use crate::faults::Crash;
use crate::history::Micros;
use crate::time;

/// How long the first node serves alone.
const ALONE_US: Micros = 1_000_000;
/// The time for the cluster to grow. Faults start after it.
pub(super) const GROWTH_US: Micros = 4_000_000;
/// How long a node is down for its upgrade.
const UPGRADE_US: Micros = 300_000;
/// The longest time for a node to shut down, and to serve again, in a rolling restart.
const SHUTDOWN_US: Micros = 1_500_000;
const RETURN_US: Micros = 10_000_000;

/// Whether the cluster starts as one node without peer settings.
pub(super) fn grows(seed: u64) -> bool {
    seed % 7 == 3
}

/// The newest version of the log that the nodes can follow at first. The clients need version 6.
pub(super) fn first_version(seed: u64) -> LogVersion {
    if seed % 3 == 2 {
        LogVersion(6 + (seed / 3 % u64::from(LogVersion::NEWEST.0 - 6)) as u32)
    } else {
        LogVersion::NEWEST
    }
}

/// Restarts the first node with peer settings, and starts the others. Its snapshot is from the time when it was alone.
/// Does nothing unless the cluster [`grows`].
pub(super) async fn grow(world: &World, seed: u64) {
    if !grows(seed) {
        return;
    }
    time::sleep_us(ALONE_US).await;
    let hosts = world.members();
    if let Some((node, life)) = hosts[0].node() {
        life.run(async move { node.snapshot().await }).await;
    }
    hosts[0].crash(Crash::KeepAll);
    hosts[0].set_alone(false);
    hosts.iter().for_each(Host::start);
    if !finish::formed(world, 10 * GROWTH_US).await {
        world.complain("the cluster does not grow".to_owned());
    }
}

/// Restarts one node after the other with a build that can follow the newest version, whatever else happens to them.
pub(super) async fn upgrade(world: &World, until_us: Micros) {
    let old: Vec<Host> = world.members().into_iter().filter(|host| host.version() < LogVersion::NEWEST).collect();
    let pause_us = until_us.saturating_sub(time::now_us()) / (old.len() as u64 + 2);
    for host in &old {
        time::sleep_us(pause_us).await;
        let newest =
            world.members().iter().filter_map(|other| Some(other.node()?.0.peek(|machine| machine.version()))).max();
        // A wiped node has lost its entry in the catalogue.
        if newest > Some(host.version()) && host.node().is_some() {
            world.complain(format!("the log has version {newest:?}, but n{} cannot follow it", host.place()));
        }
        host.set_version(LogVersion::NEWEST);
        nemesis::crash(host, Crash::KeepAll, UPGRADE_US);
    }
}

/// Shuts one node after the other down, restarts it, and waits until it serves. Begins no restart after `until_us`.
pub(super) async fn restart_all(world: World, until_us: Micros) {
    for host in world.members() {
        let Some((node, life)) = host.node().filter(|_| time::now_us() < until_us) else { continue };
        time::within_us(SHUTDOWN_US, life.run(async move { node.shutdown().await })).await;
        if life.is_over() {
            continue;
        }
        host.crash(Crash::KeepAll);
        time::sleep_us(UPGRADE_US).await;
        host.start();
        time::until(RETURN_US, || host.node().is_some_and(|(node, _)| node.health().is_ready())).await;
    }
}

/// Waits until the log has this version. Returns whether it has.
pub(super) async fn has_version(world: &World, version: LogVersion, until_us: Micros) -> bool {
    let has_it = |host: &Host| host.node().is_some_and(|(node, _)| node.peek(|machine| machine.version()) >= version);
    time::until(until_us.saturating_sub(time::now_us()), || world.members().iter().any(has_it)).await
}

/// Starts a member without its peer settings for a while. It must refuse to start.
pub(super) async fn start_with_wrong_options(world: World, host: Host, mode: Crash, for_us: Micros) {
    if host.node().is_none() {
        return;
    }
    host.crash(mode);
    if host.starts_alone().await {
        world.complain(format!("n{} runs without its peer settings", host.place()));
    }
    time::sleep_us(for_us.min(ALONE_US)).await;
    host.start();
}
