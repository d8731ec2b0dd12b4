//! A Willow node. It makes the machine of `willow-core` durable and highly available with Raft.
//!
//! ```text
//!   propose(command, request id)                                   read(|machine| …)
//!        │ encode, add random bits                                       │ wait until this node has applied
//!        ▼                                                               │ what the leader has committed
//!   ┌─ Proposer ────────────┐  too many commands: Overloaded             │
//!   │ Batcher ► batch       │  disk full: Unavailable                    │
//!   │ adds the time         │◄─────────────┐                             │
//!   └────────┬──────────────┘   next batch │                             │
//!            ▼ one batch = one entry       │                             │
//!   ┌─ consensus (openraft) ┐              │                             │
//!   └────────┬──────────────┘              │                             │
//!            ▼                             │                             │
//!   ┌─ GroupLog ► storage ──┐              │     ┌─ Timer ─────────────┐ │
//!   │ one write, one fsync  │              │     │ deadline passed:    │ │
//!   └────────┬──────────────┘              │     │ propose empty batch │ │
//!            ▼ durable on a majority       │     └─────────▲───────────┘ │
//!   ┌─ Replica ─────────────┐              │               │ next        │
//!   │ Machine::apply(batch) ├──────────────┴───────────────┘ deadline    │
//!   │ answers the callers   │◄───────────────────────────────────────────┘
//!   └────────┬──────────────┘
//!            ▼ when the log has grown enough
//!   Snapshots: read in chunks between applies ► written to disk ► the log before them is removed
//! ```
//!
//! **Invariants.** Only `Replica` changes the state, and only by applying an entry of the log. A caller gets its answer
//! after the entry is durable. The only clock is [`Clock`]. The proposer uses it for the time of a batch, and the timer to
//! see when a deadline has passed. No public signature contains a type of the consensus library. No disk error stops the
//! process.
#![warn(missing_docs)]

mod backup;
#[cfg(feature = "bench")]
pub mod bench;
mod cluster;
mod config;
mod disk;
mod error;
mod group;
mod left_group;
mod lineage;
mod membership;
mod net;
mod node;
mod os;
mod payloads;
mod raft;
mod record;
mod repair;
mod replica;
mod runtime;
pub mod shards;
mod small_file;
mod snapshots;
mod status;
#[cfg(all(test, feature = "sim"))]
mod testing;
mod timetable;
mod write;

pub use backup::accept_loss::{AcceptLossError, accept_data_loss, find_data_loss};
pub use backup::parts::{BackupParts, GroupPart, PartReader, PartSummary, RowChunk};
pub use backup::{
    Backup, BackupContents, BackupSpace, MadeOffline, OfflineBackupError, RestoreError, RestoreSpaceError,
    offline_backup, restore,
};
pub use backup::{BackupPlacement, RESTORE_PREFIX};
pub use cluster::{
    Availability, ClusterError, ClusterStatus, GroupHealth, GroupReport, NodeReport, NodeStatus, Role, Survey,
};
pub use config::{COMMAND_BYTES, Config, ELECTION_TIMEOUT_MS, ELECTION_TIMEOUTS_MS, Peering, REBUILD_AFTER_MS, Start};
pub use disk::identity::is_member;
pub use error::{BackupError, PayloadError, ProposeError, ReadError, SnapshotError, StartError, Unavailable};
pub use lineage::restore_time_ms;
pub use membership::join::finds_cluster;
pub use net::transport::{Lane, Peer, Service, ServiceHandle, Transport, TransportError};
pub use net::wire::SpaceRead;
pub use node::Restored;
pub use node::{AccessChanged, Node, PartitionPlace, Partitions};
pub use node::{EraseError, EraseProgress, EraseRequest, EraseState, Erased};
pub use node::{NodeScrub, ScrubStatus};
pub use record::RecordError;
pub use runtime::clock::{Clock, Entropy, ManualClock, Sleep, SystemClock, SystemEntropy};
#[cfg(feature = "sim")]
pub use runtime::sim::{Gate, GatedWork};
pub use runtime::tasks::RuntimeKind;
pub use status::health::Health;
pub use status::memory::MemoryUse;
pub use status::stats::{BATCH_BOUNDS, Histogram, LATENCY_BOUNDS_US, Stats};
pub use timetable::{TimetableError, next_due, on_the_clock, period, read_time, zone};
pub use willow_core::catalogue::NodeState;
pub use write::caller::Caller;
pub use write::pending_outcome::{PendingOutcome, Proposed};
pub use write::receipt::Receipt;
pub use {
    backup::{Combined, combine, restore_combined},
    cluster::RestartError,
    node::Restarted,
};

/// The id of a node in the cluster. It is never zero, and never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct NodeId(pub u64);

impl std::fmt::Display for NodeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The id of a Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The catalogue of nodes.
    pub const CATALOGUE: Self = Self(0);
    /// The group with all data.
    pub const DATA: Self = Self(1);
}

impl std::fmt::Display for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}
pub use backup::BackupWriter;
