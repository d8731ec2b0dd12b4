//! Writing a snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::directory::Directory;
use super::format::{self, Footer, MAX_CHUNK_BYTES, PARTIAL_SUFFIX, SUFFIX};
use crate::error::{IoContext, IoError, SnapshotError};
use crate::vfs::{OpenMode, VfsFile};

/// Data is synced in steps of this size, because a sync of the log waits until the disk has written the current step. With
/// 8 MiB, this took up to 35 ms.
const SYNC_BYTES: u64 = 512 << 10;

/// A finished snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// Number of the snapshot. Newer ones have higher numbers.
    pub id: u64,
    /// Number of chunks.
    pub chunks: u64,
    /// Bytes in the chunks.
    pub bytes: u64,
}

/// Writes one snapshot, chunk by chunk. The store has it only after [`SnapshotWriter::finish`]. Dropping the writer earlier
/// removes everything.
#[derive(Debug)]
pub struct SnapshotWriter {
    store: Arc<Directory>,
    id: u64,
    path: PathBuf,
    file: Box<dyn VfsFile>,
    offset: u64,
    unsynced: u64,
    chunks: u64,
    bytes: u64,
    hasher: blake3::Hasher,
    finished: bool,
}

impl SnapshotWriter {
    pub(super) fn create(store: Arc<Directory>, id: u64, meta: &[u8]) -> Result<Self, SnapshotError> {
        let path = store.dir.join(format::name(id, PARTIAL_SUFFIX));
        let file = store.vfs.open(&path, OpenMode::CreateNew).context("create", &path)?;
        let mut writer = Self {
            store,
            id,
            path,
            file,
            offset: 0,
            unsynced: 0,
            chunks: 0,
            bytes: 0,
            hasher: blake3::Hasher::new(),
            finished: false,
        };
        writer.write(&format::encode_header(id, meta))?;
        Ok(writer)
    }

    /// Appends a chunk of at most [`MAX_CHUNK_BYTES`]. Empty chunks are ignored.
    pub fn write_chunk(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        if bytes.len() > MAX_CHUNK_BYTES {
            return Err(SnapshotError::TooLarge { bytes: bytes.len() as u64, max: MAX_CHUNK_BYTES as u64 });
        }
        if bytes.is_empty() {
            return Ok(());
        }
        self.write(&format::chunk_header(self.chunks, bytes))?;
        self.write(bytes)?;
        self.chunks += 1;
        self.bytes += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            self.store.check_free()?;
            self.sync()?;
        }
        Ok(())
    }

    /// Completes the snapshot, makes it durable, and adds it to the store.
    pub fn finish(self) -> Result<SnapshotInfo, SnapshotError> {
        self.complete()?.add()
    }

    /// Completes the snapshot and makes it durable. It can be added to the store later.
    pub fn complete(mut self) -> Result<CompleteSnapshot, SnapshotError> {
        let footer = Footer { chunks: self.chunks, bytes: self.bytes, hash: *self.hasher.finalize().as_bytes() };
        self.write(&footer.encode())?;
        self.sync()?;
        Ok(CompleteSnapshot(self))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), IoError> {
        self.file.write_all_at(bytes, self.offset).context("write", &self.path)?;
        self.hasher.update(bytes);
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), IoError> {
        self.file.sync_data().context("sync", &self.path)?;
        self.unsynced = 0;
        Ok(())
    }
}

/// A complete and durable snapshot that is not in the store yet. Dropping it removes it.
#[derive(Debug)]
pub struct CompleteSnapshot(SnapshotWriter);

impl CompleteSnapshot {
    /// Adds the snapshot to the store, and removes old snapshots if there are too many.
    pub fn add(self) -> Result<SnapshotInfo, SnapshotError> {
        let Self(mut writer) = self;
        let path = writer.store.dir.join(format::name(writer.id, SUFFIX));
        writer.store.vfs.rename(&writer.path, &path).context("rename", &writer.path)?;
        writer.finished = true;
        writer.store.sync_dir()?;
        writer.store.prune();
        Ok(SnapshotInfo { id: writer.id, chunks: writer.chunks, bytes: writer.bytes })
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.finished {
            remove_partial(&self.store, &self.path);
        }
    }
}

/// Removes the file if possible. Otherwise it is removed when the store is opened next.
fn remove_partial(store: &Directory, path: &Path) {
    if let Err(error) = store.vfs.remove(path) {
        tracing::debug!(path = %path.display(), %error, "partial snapshot not removed");
    }
}
