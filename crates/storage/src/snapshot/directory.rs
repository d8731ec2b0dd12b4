//! The locked directory of snapshots, which the store shares with its writers.

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use super::format::{self, SUFFIX};
use crate::error::{IoContext, IoError, SnapshotError};
use crate::vfs::{LockGuard, Vfs};

/// Settings of a snapshot store.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotOptions {
    /// How many snapshots are kept, at least 1. With two, there is an older one if the newest is damaged.
    pub keep: usize,
    /// Cancel a snapshot if the file system would have less free space than this. A small one is always tried, because it may replace
    /// a long log.
    pub min_free_bytes: u64,
}

impl Default for SnapshotOptions {
    fn default() -> Self {
        Self { keep: 2, min_free_bytes: 256 << 20 }
    }
}

#[derive(Debug)]
pub(super) struct Directory {
    pub(super) vfs: Arc<dyn Vfs>,
    pub(super) dir: PathBuf,
    pub(super) options: SnapshotOptions,
    pub(super) next_id: AtomicU64,
    /// `None` after [`super::SnapshotStore::release`].
    pub(super) lock: Mutex<Option<Box<dyn LockGuard>>>,
}

impl Directory {
    pub(super) fn ids(&self) -> Result<Vec<u64>, IoError> {
        let files = self.vfs.list(&self.dir).context("list", &self.dir)?;
        let mut ids: Vec<u64> = files.iter().filter_map(|file| format::parse_name(file, SUFFIX)).collect();
        ids.sort_unstable_by(|a, b| b.cmp(a));
        Ok(ids)
    }

    pub(super) fn check_free(&self) -> Result<(), SnapshotError> {
        let free = self.vfs.free_bytes(&self.dir).context("measure the free space of", &self.dir)?;
        let min = self.options.min_free_bytes;
        if free < min {
            let reason = format!("{free} bytes are free, and {min} are to stay free");
            return Err(SnapshotError::DiskFull { reason });
        }
        Ok(())
    }

    pub(super) fn sync_dir(&self) -> Result<(), IoError> {
        self.vfs.sync_dir(&self.dir).context("sync", &self.dir)
    }

    /// Removes the oldest snapshots if there are too many. If this fails, the next snapshot tries again.
    pub(super) fn prune(&self) {
        let result = self.ids().and_then(|ids| {
            for id in ids.into_iter().skip(self.options.keep) {
                let path = self.dir.join(format::name(id, SUFFIX));
                self.vfs.remove(&path).context("remove", &path)?;
            }
            self.sync_dir()
        });
        if let Err(error) = result {
            tracing::warn!(%error, "cannot remove old snapshots yet");
        }
    }
}
