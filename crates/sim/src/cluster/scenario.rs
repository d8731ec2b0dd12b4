//! What kind of run a seed is. The choices are independent, so every combination occurs.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_model::bugs::Bug;

use crate::faults::ZONES;
use crate::history::Micros;
use crate::workload::LoadOptions;

/// The choices of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    /// The number of nodes at the start.
    pub(super) founders: usize,
    /// Whether the nodes know their zones.
    pub(super) has_zones: bool,
    /// The zone in which leaders should be.
    pub(super) leader_zone: Option<usize>,
    /// Whether the second space gets partitioned while its clients work.
    pub(super) is_partitioned: bool,
    pub(super) finale: Finale,
}

/// What happens to the cluster after it has recovered from the random faults. Nothing else is wrong then, so bounds can be strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finale {
    /// The disk of the leader fails, and then all disks are full.
    BadDisks,
    /// One fault begins, and never ends.
    LastingFault,
    /// Days pass without a request. Then nodes restart, and values move.
    IdleDays,
    /// The only node of a partition is lost, during its transfer or afterwards.
    LostPartition,
    /// A partition loses its majority, and is restarted from the remaining replica.
    LostMajority,
}

/// Whether the run of this seed has the scenario that a bug needs. A search for the bug skips the others.
#[must_use]
pub fn can_show(seed: u64, bug: Bug) -> bool {
    let Scenario { finale, has_zones, is_partitioned, .. } = Scenario::of(seed);
    match bug {
        Bug::FullDiskRefusesAll => finale == Finale::BadDisks,
        Bug::IdleClockSetBack => finale == Finale::IdleDays,
        Bug::FixedRaftTimeouts | Bug::StalledLeaderStays | Bug::HealthFromRole | Bug::LostReplicaNotRebuilt => {
            finale == Finale::LastingFault
        }
        Bug::ZoneHoldsMajority => finale == Finale::LastingFault && has_zones,
        Bug::TransferNeverAborted
        | Bug::ForceMissesPartitions
        | Bug::GroupFolderLeft
        | Bug::LoanWaitsForAllPartitions => finale == Finale::LostPartition,
        Bug::TwinDequeueTakesTwice | Bug::ReservationOutlivesDemand | Bug::ArchiveLeftBehind => is_partitioned,
        _ => true,
    }
}

impl Scenario {
    pub(super) fn of(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x5ce9_a810);
        let has_zones = rng.random_bool(0.6);
        Self {
            seed,
            founders: if matches!(seed % 5, 2 | 4) { 5 } else { 3 },
            has_zones,
            leader_zone: (has_zones && rng.random_bool(0.3)).then(|| rng.random_range(0..ZONES)),
            is_partitioned: rng.random_bool(0.4),
            finale: match rng.random_range(0..10) {
                0..2 => Finale::BadDisks,
                2..5 => Finale::LastingFault,
                5 => Finale::LostMajority,
                6..8 => Finale::IdleDays,
                _ => Finale::LostPartition,
            },
        }
    }

    /// Number of commands between two snapshots.
    pub(super) const fn snapshot_commands(self) -> u64 {
        [60, 200, 500, 100_000][(self.seed % 4) as usize]
    }

    /// The clients of `default`, and those of the second space.
    pub(super) const fn loads(self, until_us: Micros) -> [LoadOptions; 2] {
        let few =
            LoadOptions { lockers: 2, counters: 1, producers: 1, readers: 1, leavers: 1, until_us, think_us: 120_000 };
        if self.is_partitioned {
            [LoadOptions { think_us: 400_000, ..few }, LoadOptions { lockers: 3, counters: 2, readers: 2, ..few }]
        } else {
            [LoadOptions { lockers: 4, counters: 2, producers: 2, readers: 2, leavers: 2, ..few }, few]
        }
    }
}
