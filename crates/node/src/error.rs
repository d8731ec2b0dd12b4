//! Errors. There is one enum for each operation. It says whether anything was done, and what to do next.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use willow_core::Refusal;

use crate::{GroupId, NodeId};

/// Why the node refuses writes. It still serves reads of what it has applied, unless [`Unavailable::is_outage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Unavailable {
    /// There is no space for the log. When there is, the node accepts writes again.
    #[error("the disk is full; free some space, and writes resume automatically")]
    DiskFull,
    /// The log could not be written or synced. After a failed sync, it is unknown what is on disk. So it is not
    /// retried, and only a restart ends this state.
    #[error("the log cannot be written ({0}); check the disk and restart this node")]
    Storage(String),
    /// Consensus has stopped.
    #[error("consensus stopped ({0}); restart this node")]
    Stopped(String),
    /// This node knows no leader, or it is the leader but has no contact to a majority. Most members are not reachable,
    /// or there is an election.
    #[error(
        "a Raft group has no leader with a majority; `willow cluster status` names the unavailable groups, \
         their spaces or partitions, and their nodes"
    )]
    NoLeader,
    /// This node was removed from the cluster.
    #[error("this node was removed from the cluster; to let it join again, empty its data directory")]
    Removed,
    /// This node has lost data, and gets it back from the others.
    #[error(
        "this node has lost data on its disk, and is recovering it from the other nodes; use one of them meanwhile"
    )]
    Repairing,
    /// The state of this node contradicts that of other nodes. It has stopped, and keeps its data.
    #[error("{}", diverged(.0))]
    Diverged(String),
    /// This node has created a cluster of its own, but another cluster has a member with its id and address.
    #[error(
        "this node has created a new cluster, but cluster {0:x} has a member with its id and address, so its data directory was \
         probably lost. Stop it, move its data directory aside, and start it with --join and the peer addresses of the other nodes"
    )]
    SecondCluster(u128),
    /// The cluster with this id was restored from a backup, and has replaced the cluster of this node.
    #[error(
        "this cluster was replaced by cluster {0}, which was restored from a backup, so it is fenced. Use the new cluster. The old \
         nodes may have changes that the backup lacks: stop them, and save those with `willow cluster backup --data-dir`. If the \
         restore was a mistake, stop the new cluster, and restart one old node with --unfence {0}"
    )]
    Fenced(willow_model::Id),
}

impl Unavailable {
    /// Whether the node refuses reads, too, because its state cannot be trusted.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Repairing | Self::Diverged(_) | Self::SecondCluster(_) | Self::Fenced(_))
    }
}

fn diverged(evidence: &str) -> String {
    format!(
        "this node has diverged from its cluster, and has stopped: {evidence}. Its data directory is unchanged, and may have \
         the only good copy: stop the node, and save it with `willow cluster backup --data-dir`. Then start the node with an \
         empty data directory, and remove its old id with `willow cluster remove`"
    )
}

/// Why a command has no outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeError {
    /// The machine refused the command. All nodes agree on this.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Too many commands are waiting. Nothing was done.
    #[error("the node is overloaded; retry in {} ms", retry_after.as_millis())]
    Overloaded {
        /// After this time, there may be capacity.
        retry_after: Duration,
    },
    /// The node refuses writes. Nothing was done.
    #[error("{}{}", if *.0 == Unavailable::NoLeader { "" } else { "the node refuses writes: " }, .0)]
    Unavailable(Unavailable),
    /// The command was given to the log, but its outcome is unknown. It can safely be retried with the same request
    /// id. Without one, it may be executed twice.
    #[error("the outcome is unknown ({reason}); retry with the same request_id")]
    OutcomeUnknown {
        /// What happened.
        reason: String,
    },
    /// No majority of the nodes has confirmed the command in time. It may still be executed. For a repetition, see
    /// [`ProposeError::OutcomeUnknown`].
    #[error(
        "no majority of the nodes has confirmed the command within {limit_ms} ms, so its outcome is unknown; retry with \
         the same request_id"
    )]
    NoQuorum {
        /// How long the node has waited.
        limit_ms: u64,
    },
    /// The node is stopping. Commands in the queue were not executed. Waiting commands with a request id keep their
    /// place.
    #[error("the node is shutting down; retry")]
    ShuttingDown,
    /// Another node leads the group. Nothing was done.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The encoded command is too large for a log entry. Nothing was done.
    #[error("the command has {bytes} bytes, but a log entry can have at most {limit}")]
    TooLarge {
        /// The encoded size of the command.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
}

impl ProposeError {
    /// Whether the command certainly had no effect, and will have none.
    pub(crate) fn had_no_effect(&self) -> bool {
        match self {
            Self::Refused(_)
            | Self::Overloaded { .. }
            | Self::Unavailable(_)
            | Self::NotLeader { .. }
            | Self::TooLarge { .. } => true,
            Self::OutcomeUnknown { .. } | Self::NoQuorum { .. } | Self::ShuttingDown => false,
        }
    }
}

/// Why a linearizable read was not served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReadError {
    /// Another node leads the group.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// No majority has confirmed that this node still leads.
    #[error("no majority has confirmed the leadership; retry")]
    NoQuorum,
    /// Consensus has stopped.
    #[error("consensus stopped; restart this node")]
    Stopped,
    /// See [`Unavailable::NoLeader`].
    #[error("{}", Unavailable::NoLeader)]
    NoLeader,
    /// See [`Unavailable::Removed`].
    #[error("{}", Unavailable::Removed)]
    Removed,
    /// See [`Unavailable::is_outage`].
    #[error(transparent)]
    Outage(Unavailable),
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("cannot open the data directory: {0}")]
    Storage(String),
    /// A record in the log or in a snapshot cannot be decoded.
    #[error("the data directory contains a record that cannot be read")]
    Record(#[from] crate::RecordError),
    /// Acknowledged data is damaged or missing, and no other node can repair it.
    #[error(
        "acknowledged data is damaged or missing: {0}. No other node can repair it. Check the disk, and put back the files or \
         restore a backup. Or start once with --accept-data-loss: this keeps only what comes before the damage, which may \
         be nothing, and moves all fencing tokens ahead. Copy the data directory first"
    )]
    DataLost(String),
    /// A group that only this node has cannot be read, while the cluster has other nodes.
    #[error(
        "acknowledged data is damaged or missing: {0}. This node is the only voter of that group, so no other node can repair \
         it. Check the disk, and put back the files. Or start the node with an empty data directory, remove its old id, and \
         restore the spaces of that group from a backup"
    )]
    OnlyCopyLost(String),
    /// The data directory has snapshots, but neither an identity nor a log.
    #[error(
        "the data directory has snapshots, but its identity and its log are missing. Put them back, or start with an empty data \
         directory"
    )]
    LogGone,
    /// See [`Unavailable::Diverged`].
    #[error("{}", diverged(.0))]
    Diverged(String),
    /// A member of a cluster was started without a transport.
    #[error(
        "this data directory belongs to node {0} of a cluster with other nodes, but the node was started without its \
         peer settings. Start it with --peer-listen and the other options that it had. If the other nodes are \
         permanently lost, make a backup with `willow cluster backup --data-dir`, and restore it"
    )]
    PeersMissing(NodeId),
    /// The newest snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A setting is out of range.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// Consensus did not start.
    #[error("consensus did not start: {0}")]
    Raft(String),
    /// The first command of the cluster was refused.
    #[error("the cluster could not be initialized: {0}")]
    Initialize(ProposeError),
}

/// Why no snapshot was written or read. The node continues without it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The disk has no free space for it.
    #[error("snapshot: {0}")]
    DiskFull(String),
    /// Anything else.
    #[error("snapshot: {0}")]
    Failed(String),
}

impl From<willow_storage::SnapshotError> for SnapshotError {
    fn from(error: willow_storage::SnapshotError) -> Self {
        let is_disk_full = matches!(error, willow_storage::SnapshotError::DiskFull { .. });
        if is_disk_full { Self::DiskFull(error.to_string()) } else { Self::Failed(error.to_string()) }
    }
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// This node cannot be sure that it has the newest state.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The snapshot could not be written or read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// This node is receiving a newer snapshot from the leader.
    #[error("this node is still catching up with the leader; use another node, or retry later")]
    CatchingUp,
    /// A chosen space does not exist.
    #[error("there is no space {0}")]
    NoSuchSpace(String),
    /// Some spaces are in a group of other nodes, and none of them can send it.
    #[error("the spaces in group {group} cannot be read: {reason}")]
    Group {
        /// The group.
        group: GroupId,
        /// Why the last node that was asked did not send it.
        reason: String,
    },
    /// The map of a space names partitions that the cluster does not have, for example after a restore of an incomplete backup.
    #[error("the cluster does not have the partitions {0}; pass --allow-incomplete to back up everything else")]
    LacksPartitions(String),
    /// Spaces were moved from one group to another all the time.
    #[error("a space is being moved to another group; retry later")]
    Moving,
}

/// Why the data of an item or a result could not be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// No node has an intact copy.
    #[error("its data is lost: it is damaged or missing on the disk of every node that had it")]
    Lost,
    /// A retry may help.
    #[error("its data cannot be read now: {0}")]
    Unavailable(String),
}
