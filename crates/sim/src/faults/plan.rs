//! Plans of faults.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::history::Micros;

/// What survives on a disk after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process was killed: everything written survives.
    KeepAll,
    /// The power failed: only synced data survives.
    LoseUnsynced,
    /// The power failed: some unsynced sectors survive, too.
    Torn,
}

/// What a disk loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A bit of the log flips.
    LogBit,
    /// A bit of a snapshot flips.
    SnapshotBit,
    /// A bit of the node's identity flips.
    IdentityBit,
    /// The end of the log is zeroed.
    LostTail,
    /// A segment of the log disappears.
    LostSegment,
    /// All files disappear. The node starts with its old options, and an operator removes its old id.
    Wipe,
}

impl Damage {
    /// Each kind, as often as it should happen.
    const WEIGHTED: [Self; 10] = [
        Self::LogBit,
        Self::LogBit,
        Self::SnapshotBit,
        Self::SnapshotBit,
        Self::IdentityBit,
        Self::LostTail,
        Self::LostTail,
        Self::LostTail,
        Self::LostSegment,
        Self::Wipe,
    ];
}

/// The state of a node when its disk is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// The node is running. It crashes later.
    InUse(Crash),
    /// The node has crashed before.
    Down(Crash),
    /// The node has crashed, together with the leader. A third one lags behind, and is back before the leader.
    DownWithLeader,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskTrouble {
    /// The disk is full.
    Full,
    /// It can only be read.
    ReadOnly,
    /// A write takes seconds.
    Slow,
}

impl DiskTrouble {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Full, Self::ReadOnly, Self::Slow];
}

/// The shape of a partition. Nodes are numbered from 0, in the order of `nodes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One node cannot reach any other.
    Isolated(usize),
    /// Two parts. These nodes are the smaller one.
    Split(Vec<usize>),
    /// Two halves that are connected only through one node.
    Bridge(usize),
    /// Messages from this node do not arrive, but it receives those of others.
    Mute(usize),
    /// This node receives nothing, but its messages arrive.
    Deaf(usize),
}

/// A kind of fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A partition for a while.
    Partition(Shape),
    /// For a while, this percentage of the messages is lost, delayed, duplicated or reordered.
    Lossy(u32),
    /// A node crashes, and restarts after a while.
    Crash(usize, Crash),
    /// A node crashes in the middle of its nth write from now, and restarts after a while.
    CrashInWrite(usize, u64, Crash),
    /// All nodes crash simultaneously, and restart after a while.
    Blackout(Crash),
    /// A node's disk is full for a while.
    DiskFull(usize),
    /// For a while, something is wrong with the disk of the current leader.
    LeaderDisk(DiskTrouble),
    /// Some syncs of a node fail.
    SyncFails(usize),
    /// For a while, no message reaches or leaves a node. Then all of them arrive late.
    Freeze(usize),
    /// A node is paused for a while. Its clocks continue.
    Pause(usize),
    /// The current leader is paused for a while.
    PauseLeader,
    /// For a while, every write of a node takes 50 ms or more, up to this many µs.
    SlowDisk(usize, u64),
    /// A node's wall clock is changed by this many ms.
    ClockJump(usize, i64),
    /// The leader is asked to hand over to this node.
    Transfer(usize),
    /// A node writes a snapshot, and removes the log before it.
    Snapshot(usize),
    /// A node is removed permanently, and a new one joins.
    Replace(usize),
    /// A node's disk is damaged. The node is restarted, and has to repair itself.
    Damage(usize, Damage, Rest),
    /// A node crashes, and is started without its peer settings for a while.
    WrongOptions(usize, Crash),
    /// A node crashes, and restarts after a while with another address.
    Move(usize, Crash),
    /// All nodes crash simultaneously, and restart after a while with other addresses.
    MoveAll(Crash),
    /// All nodes crash simultaneously, and restart after a while with each other's addresses.
    Swap(Crash),
    /// The current leader crashes.
    CrashLeader(Crash),
    /// The current leader is isolated.
    IsolateLeader,
    /// For a while, some links are slow.
    Latency(Latency),
    /// All nodes of a zone crash, and restart after a while.
    ZoneOutage(usize, Crash),
    /// One node after the other shuts down, and restarts.
    RollingRestart,
}

/// The number of zones over which the nodes are spread.
pub const ZONES: usize = 3;

/// Links with a long round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    /// The links of this node. `None` means all links between zones.
    pub node: Option<usize>,
    pub round_trip_us: Micros,
}

impl Latency {
    /// A round trip of 20 to 300 ms.
    pub fn random(rng: &mut StdRng, node: Option<usize>) -> Self {
        Self { node, round_trip_us: [20_000, 80_000, 150_000, 300_000, 300_000][rng.random_range(0..5)] }
    }
}

/// A fault with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// When it starts.
    pub at_us: Micros,
    /// How long it lasts, if it does.
    pub for_us: Micros,
    /// The kind of fault.
    pub kind: Kind,
}

/// All faults of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The faults, in the order of time.
    pub faults: Vec<Fault>,
    /// The error of each node's wall clock at the start, in ms.
    pub skew_ms: Vec<i64>,
}

impl Plan {
    /// Whether a disk loses data. Then each group needs three members.
    #[must_use]
    pub fn loses_a_disk(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, Kind::Replace(_) | Kind::Damage(..)))
    }
}

/// Creates a plan with about `count` faults between `from_us` and `until_us`.
#[must_use]
pub fn plan(seed: u64, nodes: usize, count: usize, from_us: Micros, until_us: Micros) -> Plan {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x5eed_fa17);
    let skew_ms = (0..nodes * 2).map(|_| rng.random_range(-60_000..=60_000)).collect();
    let mut faults = Vec::new();
    for _ in 0..count {
        let at_us = rng.random_range(from_us..until_us.max(from_us + 1));
        let for_us = rng.random_range(200_000..3_500_000);
        faults.push(Fault { at_us, for_us, kind: kind(&mut rng, nodes) });
    }
    // One replacement is enough for a run, because it needs a snapshot. Only one disk may be damaged at a time.
    let mut replaced = false;
    faults.retain(|fault| {
        let replaces = matches!(fault.kind, Kind::Replace(_) | Kind::Damage(..));
        !replaces || !std::mem::replace(&mut replaced, true)
    });
    faults.sort_by_key(|fault| fault.at_us);
    Plan { faults, skew_ms }
}

fn kind(rng: &mut StdRng, nodes: usize) -> Kind {
    let node = rng.random_range(0..nodes);
    match rng.random_range(0..130) {
        0..12 => Kind::Partition(shape(rng, nodes)),
        12..19 => Kind::Lossy(rng.random_range(2..25)),
        19..28 => Kind::Crash(node, crash(rng)),
        28..35 => Kind::CrashInWrite(node, rng.random_range(1..12), crash(rng)),
        35..39 => Kind::Blackout(crash(rng)),
        39..41 => Kind::DiskFull(node),
        41..43 => Kind::LeaderDisk(DiskTrouble::ALL[node % 3]),
        43..45 => Kind::SyncFails(node),
        45..49 => Kind::SlowDisk(node, rng.random_range(100_000..2_000_000)),
        49..52 => Kind::Freeze(node),
        52..55 => Kind::Pause(node),
        55..59 => Kind::PauseLeader,
        59..65 => {
            let far = if rng.random_bool(0.5) { 60_000 } else { 3_600_000 };
            Kind::ClockJump(node, rng.random_range(-far..=far))
        }
        65..70 => Kind::Transfer(node),
        70..76 => Kind::Snapshot(node),
        76..79 => Kind::Replace(node),
        79..83 | 108..115 => {
            let (damage, crash) = (Damage::WEIGHTED[rng.random_range(0..Damage::WEIGHTED.len())], crash(rng));
            Kind::Damage(
                node,
                damage,
                [Rest::InUse(crash), Rest::Down(crash), Rest::DownWithLeader][rng.random_range(0..3)],
            )
        }
        115..118 => Kind::WrongOptions(node, crash(rng)),
        118..121 => Kind::Latency(Latency::random(rng, Some(node))),
        121..124 => Kind::Latency(Latency::random(rng, None)),
        124..127 => Kind::ZoneOutage(node % ZONES, crash(rng)),
        127.. => Kind::RollingRestart,
        83..93 => Kind::CrashLeader(crash(rng)),
        93..100 => Kind::IsolateLeader,
        100..104 => Kind::Move(node, crash(rng)),
        104..106 => Kind::MoveAll(crash(rng)),
        _ => Kind::Swap(crash(rng)),
    }
}

fn shape(rng: &mut StdRng, nodes: usize) -> Shape {
    let node = rng.random_range(0..nodes);
    match rng.random_range(0..5) {
        0 => Shape::Isolated(node),
        1 => {
            let mut all: Vec<usize> = (0..nodes).collect();
            all.shuffle(rng);
            all.truncate(nodes / 2);
            Shape::Split(all)
        }
        2 => Shape::Bridge(node),
        3 => Shape::Mute(node),
        _ => Shape::Deaf(node),
    }
}

fn crash(rng: &mut StdRng) -> Crash {
    match rng.random_range(0..3) {
        0 => Crash::KeepAll,
        1 => Crash::LoseUnsynced,
        _ => Crash::Torn,
    }
}

impl Shape {
    /// Whether messages from one node to another get through.
    #[must_use]
    pub fn lets_through(&self, from: usize, to: usize, nodes: usize) -> bool {
        match self {
            Self::Isolated(node) => from != *node && to != *node,
            Self::Split(part) => part.contains(&from) == part.contains(&to),
            Self::Bridge(bridge) => {
                let side = |node: usize| usize::from((node + nodes - bridge) % nodes > nodes / 2);
                from == *bridge || to == *bridge || side(from) == side(to)
            }
            Self::Mute(node) => from != *node,
            Self::Deaf(node) => to != *node,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_plan() {
        assert_eq!(plan(7, 3, 20, 0, 1000), plan(7, 3, 20, 0, 1000));
        assert_ne!(plan(7, 3, 20, 0, 1000), plan(8, 3, 20, 0, 1000));
    }

    #[test]
    fn plans_are_in_order_and_in_time() {
        for seed in 0..50 {
            let plan = plan(seed, 5, 10, 100, 10_000);
            assert!(plan.faults.windows(2).all(|pair| pair[0].at_us <= pair[1].at_us));
            assert!(plan.faults.iter().all(|fault| (100..10_000).contains(&fault.at_us)));
        }
    }

    #[test]
    fn a_bridge_reaches_both_halves_and_they_do_not_reach_each_other() {
        let shape = Shape::Bridge(2);
        let reach = |from, to| shape.lets_through(from, to, 5);
        assert!((0..5).all(|node| reach(2, node) && reach(node, 2)));
        let apart = (0..5).flat_map(|from| (0..5).map(move |to| (from, to)));
        let apart = apart.filter(|(from, to)| from != to && !reach(*from, *to)).count();
        assert_eq!(apart, 8, "two and two that do not reach each other, both ways");
    }
}
