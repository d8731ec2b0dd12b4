//! The errors of reading a backup file and of restoring it.

use std::fmt::Display;

use crate::{ProposeError, ReadError};

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// It cannot be read, is damaged, or is not a backup.
    #[error("the backup cannot be used: {0}")]
    Backup(String),
    /// A chosen space is not in the backup.
    #[error("the backup has no space {name}, only {}", .spaces.join(", "))]
    NoSuchSpace {
        /// The chosen name.
        name: String,
        /// The spaces in the backup.
        spaces: Vec<String>,
    },
    /// A chosen space is missing in an incomplete backup.
    #[error("the backup lacks the space {0}, which was unavailable when it was made; use another backup")]
    WasUnavailable(String),
    /// A chosen name is that of a partition.
    #[error("{0} is a partition, and is restored only with its space; choose the name before the slash")]
    IsPartition(String),
    /// The data directory is not empty.
    #[error("the data directory is not empty; a backup can only be restored into an empty one")]
    NotEmpty,
    /// The data directory cannot be written.
    #[error("the data directory cannot be written: {0}")]
    Write(String),
}

/// Why a space was not restored. Then nothing of it is there.
#[derive(Debug, thiserror::Error)]
pub enum RestoreSpaceError {
    /// The backup cannot be used, or does not have the space.
    #[error(transparent)]
    Backup(#[from] RestoreError),
    /// The backup lacks partitions of the space.
    #[error(
        "the backup lacks these partitions: {}. Use another backup, or complete this one with `willow cluster backup combine`",
        .0.join(", ")
    )]
    MissingPartitions(Vec<String>),
    /// The partitions in an offline backup may not fit together.
    #[error(
        "the space {0} is partitioned, and the backup was made offline. Pass it through `willow cluster backup combine` first, \
         with those of other nodes"
    )]
    NotCombined(String),
    /// The backup does not fit this cluster.
    #[error("the backup comes from a cluster that {0}. Create a new cluster from it, with `willow server --restore`")]
    OtherCluster(&'static str),
    /// The catalogue did not accept a change. For example, there is already a space with this name.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// There is no leader.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A client has deleted the space before it was complete.
    #[error("the space was deleted before it was complete")]
    Deleted,
    /// The other nodes did not get the data in time, or this node stops.
    #[error("the nodes did not get the space in time; check `willow cluster status`, and try again")]
    Slow,
}

pub(super) fn bad(error: impl Display) -> RestoreError {
    RestoreError::Backup(error.to_string())
}

pub(super) fn write(error: impl Display) -> RestoreError {
    RestoreError::Write(error.to_string())
}
