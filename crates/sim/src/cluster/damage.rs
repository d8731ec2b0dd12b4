//! Damages the disk of a node. Without help, the node must come back, and no client may notice anything. Only a node that has
//! lost all its files needs an operator, who removes its old id.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use willow_storage::vfs::FaultVfs;

use super::endpoint::World;
use super::host::Host;
use super::nemesis;
use super::run::Options;
use crate::faults::{Crash, Damage, Rest};
use crate::history::Micros;
use crate::time;

/// How long a node is down before the damage, so that it lacks what the damaged one has acknowledged.
const LAG_US: Micros = 700_000;
/// How long the leader stays down after the damage. The others could elect another one meanwhile.
const LEADER_AWAY_US: Micros = 2_000_000;
/// How long a node is watched after its restart, and how often it is polled.
const WATCH_US: Micros = 2_500_000;
const LOOK_US: Micros = 20_000;
/// Each batch of the log starts at a sector.
const SECTOR: usize = 512;

/// Statistics about damaged disks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Damages {
    /// Number of damaged disks.
    pub damaged: u64,
    /// Number of cases in which the node then needed a repair. In the others, it had another copy or did not need the data.
    pub repaired: u64,
}

/// The shared statistics.
pub(super) type Counted = Arc<Mutex<Damages>>;

/// One damage, with its circumstances.
pub(super) struct Strike {
    pub(super) world: World,
    pub(super) host: Host,
    pub(super) damage: Damage,
    pub(super) rest: Rest,
    pub(super) for_us: Micros,
    pub(super) seed: u64,
    pub(super) options: Options,
}

impl Strike {
    /// Damages the disk, and restarts the node.
    pub(super) async fn run(mut self) {
        let lagging = if self.rest == Rest::DownWithLeader { self.let_another_lag().await } else { None };
        let Self { world, host, damage, rest, for_us, seed, options } = self;
        // After a power cut, a lost tail can go unnoticed. A node that is down may have had one.
        let Some(id) = host.node().map(|(node, _)| node.id()).filter(|_| !host.disk().has_crashed()) else {
            return lagging.iter().for_each(Host::start);
        };
        match (rest, damage) {
            (Rest::DownWithLeader, _) => {
                nemesis::leader(&world)
                    .iter()
                    .for_each(|leader| nemesis::crash(leader, Crash::KeepAll, LEADER_AWAY_US));
                host.crash(Crash::KeepAll);
            }
            (_, Damage::LostTail | Damage::Wipe) => host.crash(Crash::KeepAll),
            (Rest::Down(mode), _) => host.crash(mode),
            (Rest::InUse(_), _) => {}
        }
        let mut rng = StdRng::seed_from_u64(seed ^ 0xf11b);
        let what = [apply(damage, host.disk(), &mut rng), damage_payloads(host.disk(), &mut rng)];
        options.say(|| format!("{} us: n{}: {what:?}", time::now_us(), host.place()));
        world.damages.lock().damaged += u64::from(what.iter().any(Option::is_some));
        if rest != Rest::DownWithLeader {
            time::sleep_us(for_us.min(LEADER_AWAY_US)).await;
        }
        if let Rest::InUse(mode) = rest
            && host.is_up()
        {
            host.crash(mode);
        }
        if damage == Damage::Wipe {
            host.move_to(host.addr(), Some(world.members().iter().map(Host::addr).collect()));
        }
        lagging.iter().chain([&host]).for_each(Host::start);
        if damage == Damage::Wipe {
            nemesis::remove(&world, &host, id).await;
        } else if needs_repair(&host).await {
            world.damages.lock().repaired += 1;
        }
    }

    /// Stops a follower for a while, and chooses another follower for the damage. Returns the first one.
    async fn let_another_lag(&mut self) -> Option<Host> {
        let leader = nemesis::leader(&self.world)?.place();
        let mut followers = self.world.members();
        followers.retain(|host| host.place() != leader);
        let first = self.host.place() % followers.len();
        followers.rotate_left(first);
        let [damaged, lagging, ..] = &*followers else { return None };
        self.host = damaged.clone();
        lagging.crash(Crash::KeepAll);
        time::sleep_us(LAG_US).await;
        Some(lagging.clone())
    }
}

async fn needs_repair(host: &Host) -> bool {
    for _ in 0..WATCH_US / LOOK_US {
        time::sleep_us(LOOK_US).await;
        if host.node().is_some_and(|(node, _)| node.outage().is_some() || node.stats().groups_in_repair > 0) {
            return true;
        }
    }
    false
}

/// Damages written data. Returns what was done, or `None` if there is no such data.
fn apply(damage: Damage, disk: &FaultVfs, rng: &mut StdRng) -> Option<String> {
    let named = |end: &str| -> Vec<PathBuf> {
        disk.paths().into_iter().filter(|path| path.to_string_lossy().ends_with(end)).collect()
    };
    let mut written = named(".seg");
    written.retain(|path| !batches(disk, path).is_empty());
    let files = match damage {
        Damage::LogBit => written,
        Damage::SnapshotBit => named(".snap"),
        Damage::IdentityBit => named("node.json"),
        Damage::LostTail => {
            let path = written.last()?;
            let end = *used_bytes(disk, path).last()? + 1;
            let from = *batches(disk, path).choose(rng)?;
            disk.damage(path, from, &vec![0; (end - from) as usize]);
            return Some(format!("{} is zeroed from byte {from} to {end}", path.display()));
        }
        Damage::LostSegment => {
            let path = written.choose(rng)?;
            disk.lose(path);
            return Some(format!("{} is lost", path.display()));
        }
        Damage::Wipe => {
            disk.wipe();
            return Some("all files are lost".to_owned());
        }
    };
    let path = files.choose(rng)?;
    let bit = used_bytes(disk, path).choose(rng)? * 8 + rng.random_range(0..8);
    disk.flip_bit(path, bit);
    Some(format!("bit {bit} of {} flips", path.display()))
}

/// A bad disk rarely hits one file only. So each damage also flips a bit in the payload store, or removes one of its files.
fn damage_payloads(disk: &FaultVfs, rng: &mut StdRng) -> Option<String> {
    let mut files = disk.paths();
    files.retain(|path| path.parent().is_some_and(|dir| dir.ends_with("payloads")));
    let path = files.choose(rng)?;
    if rng.random_bool(0.5) {
        disk.lose(path);
        return Some(format!("{} is lost", path.display()));
    }
    let bit = used_bytes(disk, path).choose(rng)? * 8;
    disk.flip_bit(path, bit);
    Some(format!("bit {bit} of {} flips", path.display()))
}

/// The offsets of the bytes that are not zero. Most of a segment is not written yet.
fn used_bytes(disk: &FaultVfs, path: &Path) -> Vec<u64> {
    let bytes = disk.contents(path).unwrap_or_default();
    (0..).zip(bytes).filter(|(_, byte)| *byte != 0).map(|(at, _)| at).collect()
}

/// The offsets of the batches of a segment. A recycled file also has old ones, with the number of another segment.
fn batches(disk: &FaultVfs, path: &Path) -> Vec<u64> {
    let bytes = disk.contents(path).unwrap_or_default();
    let is_batch = |sector: &[u8]| sector.starts_with(b"WBat") && sector.get(16..24) == bytes.get(20..28);
    let sectors = (0..).step_by(SECTOR).zip(bytes.chunks(SECTOR));
    sectors.filter(|(_, sector)| is_batch(sector)).map(|(at, _)| at).collect()
}
