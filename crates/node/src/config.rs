//! The settings and limits of a node.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use willow_core::LogVersion;
use willow_storage::payloads::PayloadOptions;
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::{StdVfs, Vfs};

use crate::StartError;
use crate::net::transport::{ServiceHandle, Transport};
use crate::runtime::clock::{Clock, Entropy, SystemClock, SystemEntropy};
use crate::runtime::tasks::RuntimeKind;

/// The largest encoded command, in bytes. A call may contain 1000 items. A larger entry would delay all other callers
/// for too long.
pub const COMMAND_BYTES: usize = 16 * 1024 * 1024;

/// Snapshots leave this many bytes free on the disk. This is less than what the log leaves free. So if the disk is too
/// full for the log, a snapshot can still be written, and then frees space.
const SNAPSHOT_MIN_FREE_BYTES: u64 = 64 * 1024 * 1024;

/// The default of [`Config::election_timeout_ms`].
pub const ELECTION_TIMEOUT_MS: u64 = 550;
/// The possible values of [`Config::election_timeout_ms`]. A leader sends a heartbeat every 100 ms, and a request waits for a leader
/// for 8 s.
pub const ELECTION_TIMEOUTS_MS: RangeInclusive<u64> = 300..=5_000;
/// The default of [`Config::rebuild_after_ms`]. A machine restarts in less time.
pub const REBUILD_AFTER_MS: u64 = 10 * 60 * 1000;

/// How a node runs. [`Config::new`] has defaults that suit a server.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory of the log, the snapshots and the payloads. It is created if it is missing.
    pub data_dir: PathBuf,
    /// How this node takes part in a cluster with several nodes. `None` means that it runs alone.
    pub peering: Option<Peering>,
    /// The failure domain of this node, such as an availability zone or a region: see [`willow_core::catalogue::zones`].
    pub zone: Option<String>,
    /// The zone in which leaders should be.
    pub leader_zone: Option<String>,
    /// When a node has not answered for this time, its replicas are rebuilt on other nodes, in ms. The value of the node that leads
    /// the catalogue counts.
    pub rebuild_after_ms: u64,
    /// How long a follower waits for a silent leader at least, in ms. A multiple of the measured round-trip time is added. `None`
    /// means [`ELECTION_TIMEOUT_MS`].
    pub election_timeout_ms: Option<u64>,
    /// If this cluster was restored: the peer addresses of nodes of the cluster that it replaces. It calls them, which fences them.
    pub fence: Vec<String>,
    /// A restored cluster that is given up. Neither it nor an earlier one fences this cluster any more, and a restore replaces it.
    pub unfence: Option<willow_model::Id>,
    /// Clusters that existed before a restore, each with its highest known revision. The restore replaces those that are its
    /// relatives, whatever their clocks have said.
    pub earlier_clusters: std::collections::BTreeMap<willow_model::Id, u64>,
    /// The async runtime.
    pub runtime: RuntimeKind,
    /// The most commands in one log entry.
    pub batch_commands: usize,
    /// The most work in one log entry. One unit is a lock, an item or one KiB, and takes some µs. So other callers wait
    /// for some milliseconds at most. A command with more work gets an entry of its own.
    pub batch_work: usize,
    /// The most entries that are proposed but not yet applied. With two, the disk is busy while the last entry is
    /// applied. More would only spread the same commands over more entries.
    pub batches_in_flight: usize,
    /// The least work for which an entry is proposed before the last one is applied. Each entry costs a sync on each node, and
    /// messages between them, however little it has.
    pub early_batch_work: usize,
    /// The most commands that wait to be proposed. If there are more, the callers that have sent the most get
    /// [`crate::ProposeError::Overloaded`].
    pub queue_commands: usize,
    /// The most bytes of commands that wait to be proposed.
    pub queue_bytes: usize,
    /// A snapshot is due when the log has grown by this many bytes since the last one, and by four times the size of that
    /// one. A snapshot of at least half this size is also replaced when three quarters of the
    /// data are gone.
    pub snapshot_log_bytes: u64,
    /// A snapshot is due after this many commands, or other work that takes as long. This limits how long a start
    /// takes. A large snapshot multiplies this number by its size, in units of half of `snapshot_log_bytes`.
    pub snapshot_commands: u64,
    /// The size of a snapshot chunk, in bytes. This much is read from the machine between two applies.
    pub snapshot_chunk_bytes: usize,
    /// The isolation of a space or a queue with at least so many rows is prepared while it still serves. Copying fewer pauses it for
    /// up to a tenth of a second.
    pub prepared_move_rows: usize,
    /// How often the leader of a group compares the digests of its replicas, in ms. With a large state, it waits longer.
    pub digest_interval_ms: u64,
    /// The newest version of the log that this node admits to follow. Only tests of upgrades change it.
    pub log_version: LogVersion,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of random bits.
    pub entropy: Arc<dyn Entropy>,
    /// How the log is written.
    pub log: willow_storage::log::Options,
    /// How snapshots are kept.
    pub snapshots: SnapshotOptions,
    /// How payloads are written and cached.
    pub payloads: PayloadOptions,
    /// The file system.
    pub vfs: Arc<dyn Vfs>,
}

impl Config {
    /// The defaults, for a node that keeps its data in `data_dir`.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            peering: None,
            zone: None,
            leader_zone: None,
            rebuild_after_ms: REBUILD_AFTER_MS,
            election_timeout_ms: None,
            fence: Vec::new(),
            unfence: None,
            earlier_clusters: std::collections::BTreeMap::new(),
            runtime: RuntimeKind::default(),
            batch_commands: 512,
            batch_work: 1000,
            batches_in_flight: 2,
            early_batch_work: 8,
            queue_commands: 20_000,
            queue_bytes: 128 * 1024 * 1024,
            snapshot_log_bytes: 128 * 1024 * 1024,
            snapshot_commands: 1_000_000,
            snapshot_chunk_bytes: 64 * 1024,
            prepared_move_rows: 20_000,
            digest_interval_ms: 60_000,
            log_version: LogVersion::NEWEST,
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
            log: willow_storage::log::Options::default(),
            snapshots: SnapshotOptions { min_free_bytes: SNAPSHOT_MIN_FREE_BYTES, ..SnapshotOptions::default() },
            payloads: PayloadOptions::default(),
            vfs: Arc::new(StdVfs),
        }
    }

    /// The directory of the log.
    pub(crate) fn log_dir(&self) -> PathBuf {
        self.data_dir.join("log")
    }

    /// The directory of the payload store.
    pub(crate) fn payload_dir(&self) -> PathBuf {
        self.data_dir.join("payloads")
    }

    /// Refuses settings with which the node could not work.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let positive = [
            ("batch_commands", self.batch_commands),
            ("batch_work", self.batch_work),
            ("batches_in_flight", self.batches_in_flight),
            ("queue_commands", self.queue_commands),
            ("queue_bytes", self.queue_bytes),
            ("snapshot_chunk_bytes", self.snapshot_chunk_bytes),
        ];
        for (name, value) in positive {
            if value == 0 {
                return Err(StartError::Config(format!("{name} must be at least 1")));
            }
        }
        if self.election_timeout_ms.is_some_and(|ms| !ELECTION_TIMEOUTS_MS.contains(&ms)) {
            let (least, most) = ELECTION_TIMEOUTS_MS.into_inner();
            return Err(StartError::Config(format!("election_timeout_ms must be between {least} and {most}")));
        }
        Ok(())
    }
}

/// How a node takes part in a cluster with several nodes.
#[derive(Clone, Debug)]
pub struct Peering {
    /// Sends requests to the other nodes.
    pub transport: Arc<dyn Transport>,
    /// Answers requests of the other nodes. The listener of the transport uses it.
    pub service: ServiceHandle,
    /// Where the other nodes reach this node: `host:port`.
    pub peer_addr: String,
    /// The URL at which clients reach this node. Clients and people can see it.
    pub client_url: String,
    /// What to do if the data directory is empty. Otherwise, the node continues as the member that it was, and looks for
    /// the others at these addresses, too.
    pub start: Start,
}

/// Where the other nodes are, and what to do with an empty data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Create a cluster, unless one of the `others` belongs to one. Then join it. All of them must answer first.
    /// Otherwise, a node that has lost its disk could create a second cluster.
    Bootstrap {
        /// The peer addresses of the nodes that will join.
        others: Vec<String>,
    },
    /// Join the cluster of one of the `members`, however long this takes.
    Join {
        /// The peer addresses of nodes that are or will be in the cluster.
        members: Vec<String>,
    },
}

impl Start {
    /// The peer addresses of other nodes.
    pub(crate) fn addresses(&self) -> &[String] {
        match self {
            Self::Bootstrap { others } => others,
            Self::Join { members } => members,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_is_refused_by_name() {
        let mut config = Config::new("data");
        assert!(config.validate().is_ok());
        config.batches_in_flight = 0;
        let error = config.validate().unwrap_err().to_string();
        assert!(error.contains("batches_in_flight"), "{error}");
    }
}
