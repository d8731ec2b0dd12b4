//! The payload store: large values in append-only files, found by the hash of their content.
//!
//! ```text
//!  put ──► unwritten, in memory ──flush: one write, one sync──► 0000000000000007.pay ──► read, and check the hash
//!                                        └─► bounded cache      0000000000000007.idx     written when the file is full
//!
//!  held ──the last Hold is dropped──► unheld ──sweep──► freed ──reclaim──► its file is compacted or removed
//! ```
//! A payload is durable only after [`PayloadStore::flush`]. Until then, the caller must be able to put it again.
//!
//! Invariants:
//! - A payload leaves memory only after its file was synced. After a failed write or sync, that file gets no more data.
//! - A payload that is put again is written again unless its copy on disk is read and found intact.
//! - A read returns the right bytes or an error.
//! - A payload is freed only if no [`Hold`] had it at any time since [`PayloadStore::begin_sweep`].
//! - A file is removed only when all its payloads are freed, or are durable in a newer file.

mod format;
mod hold;
mod index;
mod open;
mod reclaim;
mod scrub;
mod writer;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::error::{IoContext, IoError, PayloadError};
use crate::vfs::{OpenMode, Vfs};
use index::{Index, Lookup, Place};
use writer::Writer;

pub use format::PayloadId;
pub use hold::{Hold, HoldEpoch, Pause};
pub use reclaim::Sweep;

/// The sizes with which a store works, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PayloadOptions {
    /// A file with so many bytes is full.
    pub file_bytes: u64,
    /// About so much is written with one sync. More would delay the syncs of the log.
    pub batch_bytes: u64,
    /// The payloads that were written last stay in memory, up to this size.
    pub cache_bytes: u64,
}

impl Default for PayloadOptions {
    fn default() -> Self {
        Self { file_bytes: 32 << 20, batch_bytes: 4 << 20, cache_bytes: 16 << 20 }
    }
}

impl PayloadOptions {
    /// Sizes with which a few payloads fill several files, for tests.
    #[must_use]
    pub const fn small() -> Self {
        Self { file_bytes: 8 << 10, batch_bytes: 3 << 10, cache_bytes: 2 << 10 }
    }
}

/// What a store contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PayloadStats {
    /// Payloads that are not freed.
    pub payloads: u64,
    /// Bytes of all files, including those of freed payloads.
    pub file_bytes: u64,
    /// Bytes that are only in memory.
    pub unwritten_bytes: u64,
    /// Payloads that are held, but of which the store has no intact copy.
    pub missing: u64,
}

/// A directory of payloads. Handles are cheap to clone. Only one store at a time may change the directory.
#[derive(Clone)]
pub struct PayloadStore(Arc<Shared>);

struct Shared {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    options: PayloadOptions,
    /// Never locked during IO.
    index: Mutex<Index>,
    /// Locked while the directory changes, and before `index`.
    writer: Mutex<Writer>,
}

impl PayloadStore {
    fn index(&self) -> MutexGuard<'_, Index> {
        self.0.index.lock()
    }

    /// One step of long work on the index. A waiting thread gets the index next: after a plain unlock, this thread would have it
    /// again before the other one wakes up, and would stop the machine for seconds.
    fn step<T>(&self, work: impl FnOnce(&mut Index) -> T) -> T {
        let mut index = self.index();
        let result = work(&mut index);
        MutexGuard::unlock_fair(index);
        result
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.writer.lock()
    }

    fn path(&self, file: u32, suffix: &str) -> PathBuf {
        self.0.dir.join(format::name(file, suffix))
    }

    /// Adds a payload to the store and to `hold`, without IO. `id` must be that of `bytes`.
    pub fn put(&self, id: PayloadId, bytes: Arc<[u8]>, hold: &mut Hold) {
        self.put_all([(id, bytes)], hold);
    }

    /// Like [`Self::put`], but waits for other users of the store only once.
    pub fn put_all(&self, payloads: impl IntoIterator<Item = (PayloadId, Arc<[u8]>)>, hold: &mut Hold) {
        let mut index = self.index();
        for (id, bytes) in payloads {
            index.hold(id);
            index.put(id, bytes);
            hold.note(id);
        }
    }

    /// Replaces a missing or damaged payload, without IO. Does nothing if the store has no use for it.
    pub fn repair(&self, id: PayloadId, bytes: &Arc<[u8]>) {
        let mut index = self.index();
        if index.missing.contains(&id) {
            index.put(id, Arc::clone(bytes));
        }
    }

    /// The payload, if reading it needs no IO.
    #[must_use]
    pub fn read_from_memory(&self, id: PayloadId) -> Option<Arc<[u8]>> {
        match self.index().look_up(id) {
            Lookup::InMemory(bytes) => Some(bytes),
            Lookup::OnDisk(_) | Lookup::Absent => None,
        }
    }

    /// Reads a payload, and checks it. Blocks the thread.
    pub fn read(&self, id: PayloadId) -> Result<Arc<[u8]>, PayloadError> {
        loop {
            let place = match self.index().look_up(id) {
                Lookup::InMemory(bytes) => return Ok(bytes),
                Lookup::OnDisk(place) => place,
                Lookup::Absent => return Err(PayloadError::Absent),
            };
            let read = self.read_at(id, place);
            // A compaction may have moved it meanwhile.
            if !matches!(read, Err(PayloadError::Damaged { .. })) || self.index().note_damage(id, place) {
                return read;
            }
        }
    }

    fn read_at(&self, id: PayloadId, place: Place) -> Result<Arc<[u8]>, PayloadError> {
        let path = self.path(place.file, format::DATA_SUFFIX);
        let file = self.0.vfs.open(&path, OpenMode::Read).context("open", &path);
        let mut bytes = vec![0; place.len as usize];
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, place.offset.into()).context("read", &path));
        match read {
            Ok(()) if PayloadId::of(&bytes) == id => Ok(bytes.into()),
            Err(error) if !is_damage(&error) => Err(PayloadError::Io(error)),
            _ => Err(PayloadError::Damaged { path, offset: place.offset.into() }),
        }
    }

    /// Up to `most` of the missing payloads, in the order of their ids.
    #[must_use]
    pub fn missing(&self, after: Option<PayloadId>, most: usize) -> Vec<PayloadId> {
        let index = self.index();
        let from_here = index.missing.range(after.unwrap_or_default()..).copied();
        from_here.filter(|id| Some(*id) != after).take(most).collect()
    }

    /// What the store contains.
    #[must_use]
    pub fn stats(&self) -> PayloadStats {
        self.index().stats()
    }
}

/// Whether stored data is gone, as opposed to a problem of the process, such as too many open files.
fn is_damage(error: &IoError) -> bool {
    error.is_unreadable() || matches!(error.source.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
}

/// Without the data.
impl std::fmt::Debug for PayloadStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PayloadStore").field("dir", &self.0.dir).finish_non_exhaustive()
    }
}
