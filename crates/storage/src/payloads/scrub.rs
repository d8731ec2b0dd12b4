//! Removes every file that still has the bytes of freed payloads, however few these are.
//!
//! A scrub only marks the files. [`PayloadStore::reclaim`] compacts and removes them. The marks are not durable: after a crash, the
//! caller begins another scrub.

use std::io::ErrorKind;

use super::PayloadStore;
use super::format::DATA_SUFFIX;
use crate::error::{IoContext, ScrubError, WriteError};

impl PayloadStore {
    /// Marks the files that have anything but payloads in use. Blocks the thread.
    pub fn begin_scrub(&self) {
        let mut writer = self.writer();
        if writer.is_closed {
            return;
        }
        for file in self.index().files.values_mut() {
            file.is_scrubbed |= file.live_bytes < file.bytes || file.has_torn_tail;
        }
        self.seal_if_scrubbed(&mut writer);
    }

    /// Compacts or removes one file, and returns whether the scrub is complete and durable. Call this until it is, also after an
    /// error. Blocks the thread.
    pub fn continue_scrub(&self) -> Result<bool, ScrubError> {
        let first_left = || self.index().files.iter().find(|(_, file)| file.is_scrubbed).map(|(number, _)| *number);
        if first_left().is_some() && self.reclaim()? {
            return Ok(false);
        }
        if self.writer().is_closed {
            return Err(WriteError::Closed.into());
        }
        if let Some(file) = first_left() {
            return Err(ScrubError::Damaged { path: self.path(file, DATA_SUFFIX) });
        }
        match self.0.vfs.sync_dir(&self.0.dir) {
            // The directory is created with the first write.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
            synced => Ok(synced.context("sync", &self.0.dir).map(|()| true)?),
        }
    }
}
