//! The errors of reading a backup file and of restoring it.

use std::fmt::Display;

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
    /// The data directory is not empty.
    #[error("the data directory is not empty; a backup can only be restored into an empty one")]
    NotEmpty,
    /// The data directory cannot be written.
    #[error("the data directory cannot be written: {0}")]
    Write(String),
}

pub(super) fn bad(error: impl Display) -> RestoreError {
    RestoreError::Backup(error.to_string())
}

pub(super) fn write(error: impl Display) -> RestoreError {
    RestoreError::Write(error.to_string())
}
