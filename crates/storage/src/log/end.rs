//! The end marker: a small file outside the segments with the number of the last durable batch.
//!
//! A log whose tail was zeroed, or whose newest segments are gone, looks like a shorter log. The marker tells the two apart. It
//! is overwritten after each sync of a batch and before the callbacks, but not synced then, so a commit still takes one sync. It
//! is therefore never ahead of the log. It is exact after the process was killed, and up to [`SYNC_EVERY`] behind after a power
//! cut.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use crate::error::{IoContext, IoError};
use crate::vfs::{OpenMode, Vfs, VfsFile};

pub(crate) const NAME: &str = "END";
/// How often the marker is synced while the log is busy. An idle log syncs it with its seal.
pub(crate) const SYNC_EVERY: Duration = Duration::from_secs(1);

const MAGIC: [u8; 8] = *b"WillowEn";
const LEN: usize = 28;

/// The content of the marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// Identifies the log.
    pub(crate) nonce: u64,
    /// The number of the last durable batch. Zero if there is none.
    pub(crate) batch: u64,
}

impl End {
    /// Reads the marker. `None` if there is none, as in the log of an earlier release, or if it is damaged itself.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Self>, IoError> {
        let (path, mut bytes) = (dir.join(NAME), [0; LEN]);
        let end = match vfs.open(&path, OpenMode::Read).and_then(|file| file.read_exact_at(&mut bytes, 0)) {
            Ok(()) => Self::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(IoError::new("read", &path, error)),
        };
        if end.is_none() {
            tracing::warn!(path = %path.display(), "the end marker of the log is damaged, and is written again");
        }
        Ok(end)
    }

    fn encode(self) -> [u8; LEN] {
        let mut bytes = [0; LEN];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..16].copy_from_slice(&self.nonce.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.batch.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..24]);
        bytes[24..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; LEN]) -> Option<Self> {
        let number = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_le_bytes);
        Some(Self { nonce: number(8)?, batch: number(16)? }).filter(|end| end.encode() == *bytes)
    }
}

/// The open marker. A marker that cannot be written only falls behind, so the log goes on after an error.
#[derive(Debug)]
pub(crate) struct EndMarker {
    path: PathBuf,
    /// `None` if it could not be created, for example on a full disk.
    file: Option<Box<dyn VfsFile>>,
    nonce: u64,
    warned: Once,
}

impl EndMarker {
    /// Opens or creates the marker, and sets it to `end`, which must be durable in the log.
    pub(crate) fn open(vfs: &dyn Vfs, dir: &Path, end: End) -> Self {
        let path = dir.join(NAME);
        let open = || {
            let file = match vfs.open(&path, OpenMode::ReadWrite) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => vfs.open(&path, OpenMode::CreateNew)?,
                opened => opened?,
            };
            file.write_all_at(&end.encode(), 0)?;
            file.sync_data()?;
            vfs.sync_dir(dir).map(|()| file)
        };
        let opened = open().context("write", &path);
        let mut marker = Self { path, file: None, nonce: end.nonce, warned: Once::new() };
        match opened {
            Ok(file) => marker.file = Some(file),
            Err(error) => marker.warn(&error),
        }
        marker
    }

    /// Notes that this batch is durable.
    pub(crate) fn advance(&self, batch: u64) {
        self.with_file("write", |file| file.write_all_at(&End { nonce: self.nonce, batch }.encode(), 0));
    }

    pub(crate) fn sync(&self) {
        self.with_file("sync", |file| file.sync_data());
    }

    fn with_file(&self, action: &'static str, work: impl FnOnce(&dyn VfsFile) -> io::Result<()>) {
        if let Some(Err(error)) = self.file.as_deref().map(work) {
            self.warn(&IoError::new(action, &self.path, error));
        }
    }

    fn warn(&self, error: &IoError) {
        self.warned.call_once(|| tracing::warn!(%error, "a lost tail of the log may go unnoticed; check the disk"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_comes_back_and_no_flipped_bit_passes() {
        let end = End { nonce: 7, batch: 1 << 40 };
        assert_eq!(End::decode(&end.encode()), Some(end));
        for bit in 0..LEN * 8 {
            let mut bytes = end.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(End::decode(&bytes), None, "bit {bit}");
        }
    }
}
