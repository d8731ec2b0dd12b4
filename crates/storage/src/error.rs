//! Errors, with one enum per operation. Each message tells the user what to do.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::ids::GroupId;

/// A failed call of the file system: the action, the path and the cause.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot {action} {}: {source}", path.display())]
pub struct IoError {
    /// The action, as a verb.
    pub action: &'static str,
    pub path: PathBuf,
    /// The error of the operating system. Shared, because several callers can get the same error.
    pub source: Arc<io::Error>,
}

impl IoError {
    pub(crate) fn new(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self { action, path: path.to_owned(), source: Arc::new(source) }
    }

    /// Whether the disk could not read stored data, as with a bad sector.
    pub fn is_unreadable(&self) -> bool {
        self.action == "read" && self.source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
    }

    /// Whether the disk or the quota was full.
    pub fn is_disk_full(&self) -> bool {
        crate::vfs::is_disk_full(&self.source)
    }
}

/// Adds the action and path to an [`io::Error`].
pub(crate) trait IoContext<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, IoError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, IoError> {
        self.map_err(|source| IoError::new(action, path, source))
    }
}

/// Why a payload could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PayloadError {
    /// The store does not have it.
    #[error("it is in no payload file")]
    Absent,
    /// Its bytes are gone, or have the wrong checksum.
    #[error("{} is damaged at byte {offset}", path.display())]
    Damaged {
        /// The damaged file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
    },
    /// The file may be intact. A retry can help.
    #[error(transparent)]
    Io(IoError),
}

/// Why a log or a snapshot directory could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process, or another handle in this process, has the directory open.
    #[error("{} is in use by another process; stop it first, or use another data directory", dir.display())]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The options contradict each other.
    #[error("storage options: {0}")]
    Options(String),
    /// Acknowledged data is damaged. The log is left exactly as it was found.
    #[error("{}, byte {offset}: {reason}", path.display())]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// What is wrong there.
        reason: String,
    },
    /// A newer release wrote the file.
    #[error(
        "{} has format version {version}, which this release does not know: run the release that \
         wrote it, or a newer one", path.display()
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        version: u16,
    },
    /// The disk is too full to start.
    #[error("disk full: {0}; free some space and start again")]
    DiskFull(IoError),
    /// A call of the file system failed.
    #[error(transparent)]
    Io(IoError),
}

/// Why a record is not durable. The caller must not acknowledge it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// There is no space for another segment. Nothing was written, and all durable data is safe. Writing works again as
    /// soon as there is space: free some, or purge entries.
    #[error("the disk is full, so the write was refused: {reason}; free some space, and writing resumes automatically")]
    DiskFull {
        /// What ran out.
        reason: String,
    },
    /// The next segment could not be created, although there is space. Nothing was written, and all durable data is
    /// safe. The log keeps trying.
    #[error("the write was refused because the next log segment cannot be created: {cause}; the log keeps trying")]
    NoSegment { cause: IoError },
    /// A write or sync failed earlier, so it is unknown what the disk contains after that point. The log refuses all
    /// writes until the process restarts. Reads still work.
    #[error("the log stopped writing after a failure: {cause}; check the disk, then restart")]
    Poisoned {
        /// The first failure.
        cause: IoError,
    },
    /// The log was closed before the record was durable.
    #[error("the log is closed")]
    Closed,
    /// A record can never fit into a segment.
    #[error("a record of {bytes} bytes is larger than the {max} bytes that a segment can take")]
    TooLarge {
        /// The record's payload.
        bytes: u64,
        /// The limit; see [`crate::log::Options::max_record_bytes`].
        max: u64,
    },
    /// The small durable values of all groups together exceed the limit.
    #[error("durable state of {bytes} bytes is over the limit of {max} bytes")]
    StateTooLarge {
        /// The size after the change.
        bytes: u64,
        /// The limit; see [`crate::log::Options::max_state_bytes`].
        max: u64,
    },
    /// Too many bytes wait to be written. Retry when some of them are durable.
    #[error("{bytes} bytes wait to be written, more than {max}; retry when some are durable")]
    QueueFull {
        /// The number of waiting bytes.
        bytes: u64,
        /// The limit; see [`crate::log::Options::max_queued_bytes`].
        max: u64,
    },
    /// The record does not fit the entries of the group. This is a bug in the caller.
    #[error("group {group}: {reason}")]
    OutOfOrder {
        group: GroupId,
        /// What is wrong.
        reason: String,
    },
}

/// Why entries could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The data on disk is damaged.
    #[error(
        "{}, byte {offset}: entry {index} of group {group} is damaged on disk; check the disk", path.display()
    )]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        group: GroupId,
        /// The entry.
        index: u64,
    },
    /// A call of the file system failed.
    #[error(transparent)]
    Io(#[from] IoError),
}

/// Why a snapshot could not be written or read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// There is no space for the snapshot. The partial file is removed.
    #[error("the disk is full, so the snapshot was cancelled: {reason}; free some space")]
    DiskFull {
        /// What ran out.
        reason: String,
    },
    /// The data on disk is damaged.
    #[error("{}, byte {offset}: {reason}; this snapshot cannot be used", path.display())]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// What is wrong there.
        reason: &'static str,
    },
    /// A newer release wrote the file.
    #[error(
        "{} has format version {version}, which this release does not know: run the release that \
         wrote it, or a newer one", path.display()
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        version: u16,
    },
    /// A chunk or the metadata is larger than the format allows.
    #[error("{bytes} bytes are more than the {max} that a snapshot chunk may have")]
    TooLarge {
        /// The actual size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// A call of the file system failed.
    #[error(transparent)]
    Io(IoError),
}

/// Why a scrub cannot finish for now.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ScrubError {
    /// A file has damaged data that is still needed.
    #[error("{} is damaged, and stays until the data in it is repaired or removed", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The log or the store no longer writes.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A call of the file system failed.
    #[error(transparent)]
    Io(#[from] IoError),
}

impl From<IoError> for OpenError {
    fn from(error: IoError) -> Self {
        if error.is_disk_full() { Self::DiskFull(error) } else { Self::Io(error) }
    }
}

impl From<IoError> for SnapshotError {
    fn from(error: IoError) -> Self {
        if error.is_disk_full() { Self::DiskFull { reason: error.to_string() } } else { Self::Io(error) }
    }
}
