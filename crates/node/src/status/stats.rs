//! Counters for the metrics. They are atomic, so reading them does not delay the node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use willow_storage::payloads::PayloadStats;

/// The upper bounds of the histogram buckets, in µs: from a fast sync on NVMe to a disk that hangs.
pub const LATENCY_BOUNDS_US: [u64; 14] =
    [50, 100, 200, 300, 500, 750, 1_000, 2_000, 5_000, 10_000, 50_000, 100_000, 500_000, 1_000_000];

/// The upper bounds of the histogram of batch sizes, in commands.
pub const BATCH_BOUNDS: [u64; 10] = [0, 1, 2, 4, 8, 16, 32, 64, 128, 256];

/// A histogram with fixed bounds. The last bucket has no upper bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram {
    /// The upper bounds, inclusive.
    pub bounds: &'static [u64],
    /// The number of values in each bucket. There is one more bucket than bounds. Not cumulative.
    pub buckets: Vec<u64>,
    /// The sum of all values.
    pub sum: u64,
}

impl Histogram {
    /// The number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }
}

/// The counters of a node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    /// The index of the last entry that was applied.
    pub applied_index: u64,
    /// The batches that were applied since the start, including ticks. Entries from before the start do not count.
    pub batches: u64,
    /// The commands in these batches.
    pub commands: u64,
    /// The commands in each of these batches.
    pub batch_commands: Histogram,
    /// The time from giving a batch to the log until it was durable, in µs.
    pub durable_us: Histogram,
    /// The time for applying a batch and answering its callers, in µs.
    pub apply_us: Histogram,
    /// The commands that wait to be proposed.
    pub queue_depth: u64,
    /// The callers whose commands wait in the machine.
    pub waiting_callers: u64,
    /// The commands that were refused because too many others waited.
    pub overloaded: u64,
    /// The transfers between partitions that this node has aborted, because they could not go on.
    pub transfers_aborted: u64,
    /// The spaces that this node has restored into the running cluster.
    pub spaces_restored: u64,
    /// The groups that were restarted from a replica of this node.
    pub groups_restarted: u64,
    /// The erasures that this node has completed, without dry runs.
    pub erasures: u64,
    /// How long a scrub has been due on this node and is not finished, in ms.
    pub scrub_overdue_ms: u64,
    /// The snapshots that were written.
    pub snapshots: u64,
    /// The snapshots that could not be written.
    pub snapshots_failed: u64,
    /// The time for the last snapshot, in µs.
    pub snapshot_us: u64,
    /// The longest time that a chunk of the last snapshot kept the machine busy, in µs.
    pub snapshot_chunk_max_us: u64,
    /// The size of the last snapshot, in bytes.
    pub snapshot_bytes: u64,
    /// What the payload store of the node contains.
    pub payloads: PayloadStats,
    /// The size of the log since the last snapshot, in bytes.
    pub log_bytes: u64,
    /// The size of the log's files, in bytes.
    pub log_disk_bytes: u64,
    /// How often this node has compared the digests of replicas, as the leader of any group.
    pub digest_checks: u64,
    /// How often they differed.
    pub digest_mismatches: u64,
    /// The groups in which this node may have lost data, and that it has not recovered yet.
    pub groups_in_repair: u64,
    /// How often this node has needed a repair since it started.
    pub repairs: u64,
    /// The longest round-trip time to another node, in ms.
    pub round_trip_ms: u64,
    /// How often this node has led a group that could not commit, and so let the others elect another leader.
    pub leader_stalls: u64,
    /// The groups that the loss of one zone would stop.
    pub groups_at_risk: u64,
    /// The nodes that have been unreachable for so long that their replicas are rebuilt.
    pub nodes_away: u64,
    /// How far the time of a log is behind the wall clock, in ms: the most of the groups that this node leads.
    pub log_time_lag_ms: u64,
}

#[derive(Debug)]
pub(crate) struct AtomicHistogram<const N: usize> {
    bounds: &'static [u64; N],
    buckets: [AtomicU64; N],
    above: AtomicU64,
    sum: AtomicU64,
}

impl<const N: usize> AtomicHistogram<N> {
    const fn new(bounds: &'static [u64; N]) -> Self {
        Self { bounds, buckets: [const { AtomicU64::new(0) }; N], above: AtomicU64::new(0), sum: AtomicU64::new(0) }
    }

    pub(crate) fn observe(&self, value: u64) {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.buckets.get(at).unwrap_or(&self.above).fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    pub(crate) fn observe_us(&self, took: Duration) {
        self.observe(micros(took));
    }

    fn read(&self) -> Histogram {
        let buckets = self.buckets.iter().chain([&self.above]).map(load).collect();
        Histogram { bounds: self.bounds, buckets, sum: load(&self.sum) }
    }
}

/// The counters behind [`Stats`].
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) applied_index: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) batch_commands: AtomicHistogram<10>,
    pub(crate) durable_us: AtomicHistogram<14>,
    pub(crate) apply_us: AtomicHistogram<14>,
    pub(crate) overloaded: AtomicU64,
    pub(crate) transfers_aborted: AtomicU64,
    pub(crate) spaces_restored: AtomicU64,
    pub(crate) groups_restarted: AtomicU64,
    pub(crate) erasures: AtomicU64,
    pub(crate) snapshots: AtomicU64,
    pub(crate) snapshots_failed: AtomicU64,
    pub(crate) snapshot_us: AtomicU64,
    pub(crate) snapshot_chunk_max_us: AtomicU64,
    pub(crate) snapshot_bytes: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    /// The commands since the last snapshot.
    pub(crate) log_commands: AtomicU64,
}

impl Counters {
    pub(crate) const fn new() -> Self {
        Self {
            applied_index: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            batch_commands: AtomicHistogram::new(&BATCH_BOUNDS),
            durable_us: AtomicHistogram::new(&LATENCY_BOUNDS_US),
            apply_us: AtomicHistogram::new(&LATENCY_BOUNDS_US),
            overloaded: AtomicU64::new(0),
            transfers_aborted: AtomicU64::new(0),
            spaces_restored: AtomicU64::new(0),
            groups_restarted: AtomicU64::new(0),
            erasures: AtomicU64::new(0),
            snapshots: AtomicU64::new(0),
            snapshots_failed: AtomicU64::new(0),
            snapshot_us: AtomicU64::new(0),
            snapshot_chunk_max_us: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            log_bytes: AtomicU64::new(0),
            log_commands: AtomicU64::new(0),
        }
    }

    /// Reads all counters. The arguments are counted elsewhere.
    pub(crate) fn read(&self, queue_depth: usize, waiting_callers: usize) -> Stats {
        let batch_commands = self.batch_commands.read();
        Stats {
            applied_index: load(&self.applied_index),
            batches: batch_commands.count(),
            commands: load(&self.commands),
            batch_commands,
            durable_us: self.durable_us.read(),
            apply_us: self.apply_us.read(),
            queue_depth: count(queue_depth),
            waiting_callers: count(waiting_callers),
            overloaded: load(&self.overloaded),
            transfers_aborted: load(&self.transfers_aborted),
            spaces_restored: load(&self.spaces_restored),
            groups_restarted: load(&self.groups_restarted),
            erasures: load(&self.erasures),
            snapshots: load(&self.snapshots),
            snapshots_failed: load(&self.snapshots_failed),
            snapshot_us: load(&self.snapshot_us),
            snapshot_chunk_max_us: load(&self.snapshot_chunk_max_us),
            snapshot_bytes: load(&self.snapshot_bytes),
            payloads: PayloadStats::default(),
            log_bytes: load(&self.log_bytes),
            log_disk_bytes: 0,
            digest_checks: 0,
            digest_mismatches: 0,
            groups_in_repair: 0,
            repairs: 0,
            round_trip_ms: 0,
            leader_stalls: 0,
            groups_at_risk: 0,
            nodes_away: 0,
            log_time_lag_ms: 0,
            scrub_overdue_ms: 0,
        }
    }
}

pub(crate) fn load(cell: &AtomicU64) -> u64 {
    cell.load(Ordering::Relaxed)
}

pub(crate) fn count(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

pub(crate) fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_falls_into_the_first_bucket_that_holds_it() {
        let cells = AtomicHistogram::new(&BATCH_BOUNDS);
        for value in [0, 1, 2, 3, 4, 256, 257] {
            cells.observe(value);
        }
        let histogram = cells.read();
        assert_eq!(histogram.buckets, [1, 1, 1, 2, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!((histogram.count(), histogram.sum), (7, 523));
    }
}
