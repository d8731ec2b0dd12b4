//! The store of snapshots: opens it, and finds, creates and removes snapshots.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use super::directory::{Directory, SnapshotOptions};
use super::format::{self, MAX_META_BYTES, PARTIAL_SUFFIX, SUFFIX};
use super::reader::SnapshotReader;
use super::writer::SnapshotWriter;
use crate::error::{IoContext, IoError, OpenError, SnapshotError};
use crate::vfs::Vfs;

/// A directory of snapshots. Handles are cheap to clone.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    inner: Arc<Directory>,
}

/// The result of [`SnapshotStore::latest`].
#[derive(Debug)]
pub struct Latest {
    /// The newest intact snapshot.
    pub snapshot: Option<SnapshotReader>,
    /// Newer snapshots that are damaged, newest first. If the log was purged because of one of them, the entries after
    /// the older snapshot may be missing. Check this before you continue.
    pub refused: Vec<SnapshotError>,
}

impl SnapshotStore {
    /// Opens the store in `dir` and locks the directory, which is created if it does not exist. Removes unfinished
    /// snapshots.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, options: SnapshotOptions) -> Result<Self, OpenError> {
        if options.keep == 0 {
            return Err(OpenError::Options("keep is 0; it must be at least 1".to_owned()));
        }
        vfs.create_dir_all(dir).context("create", dir)?;
        let lock = vfs.lock_dir(dir).map_err(|error| {
            if error.kind() == io::ErrorKind::WouldBlock {
                OpenError::Locked { dir: dir.to_owned() }
            } else {
                IoError::new("lock", dir, error).into()
            }
        })?;
        let mut last_id = 0;
        for file in vfs.list(dir).context("list", dir)? {
            if let Some(id) = format::parse_name(&file, PARTIAL_SUFFIX) {
                last_id = last_id.max(id);
                let path = dir.join(file);
                vfs.remove(&path).context("remove", &path)?;
            } else if let Some(id) = format::parse_name(&file, SUFFIX) {
                last_id = last_id.max(id);
            }
        }
        Ok(Self {
            inner: Arc::new(Directory {
                vfs,
                dir: dir.to_owned(),
                options,
                next_id: AtomicU64::new(last_id.saturating_add(1)),
                lock: Mutex::new(Some(lock)),
            }),
        })
    }

    /// Opens all snapshots in `dir` without its lock, while a store may add and remove some, or `dir` may be removed.
    pub fn peek(vfs: &dyn Vfs, dir: &Path) -> Result<Vec<SnapshotReader>, SnapshotError> {
        let names = match vfs.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.context("list", dir)?,
        };
        let ids = names.iter().filter_map(|name| Some((format::parse_name(name, SUFFIX)?, dir.join(name))));
        ids.map(|(id, path)| SnapshotReader::open(vfs, &path, id)).collect()
    }

    /// Lets another store open the directory, although a caller may still have a handle of this one. It must not write
    /// anything any more.
    pub fn release(&self) {
        *self.inner.lock.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Starts a snapshot with this metadata, which the store does not interpret.
    pub fn create(&self, meta: &[u8]) -> Result<SnapshotWriter, SnapshotError> {
        if meta.len() > MAX_META_BYTES {
            return Err(SnapshotError::TooLarge { bytes: meta.len() as u64, max: MAX_META_BYTES as u64 });
        }
        let id = self.inner.next_id.fetch_add(1, Ordering::Relaxed);
        SnapshotWriter::create(Arc::clone(&self.inner), id, meta)
    }

    /// The newest intact snapshot. The whole file is checked before this returns. Damaged snapshots are skipped with a
    /// warning. If the newest one has an unknown version, this is an error, because an older one would undo changes of
    /// a newer release.
    pub fn latest(&self) -> Result<Latest, SnapshotError> {
        let mut latest = Latest { snapshot: None, refused: Vec::new() };
        for id in self.inner.ids()? {
            let opened = self.read(id).and_then(|mut reader| {
                reader.verify()?;
                Ok(reader)
            });
            match opened {
                Ok(reader) => {
                    latest.snapshot = Some(reader);
                    break;
                }
                Err(error @ SnapshotError::UnknownVersion { .. }) => return Err(error),
                Err(error) => {
                    tracing::warn!(id, %error, "skipped a damaged snapshot, trying an older one");
                    latest.refused.push(error);
                }
            }
        }
        Ok(latest)
    }

    /// Opens snapshot `id` without checking the whole file first. Each chunk is still checked when it is read.
    pub fn read(&self, id: u64) -> Result<SnapshotReader, SnapshotError> {
        let path = self.inner.dir.join(format::name(id, SUFFIX));
        SnapshotReader::open(&*self.inner.vfs, &path, id)
    }

    /// Removes snapshot `id`.
    pub fn remove(&self, id: u64) -> Result<(), SnapshotError> {
        let path = self.inner.dir.join(format::name(id, SUFFIX));
        self.inner.vfs.remove(&path).context("remove", &path)?;
        Ok(self.inner.sync_dir()?)
    }

    /// Numbers of the existing snapshots, newest first.
    pub fn ids(&self) -> Result<Vec<u64>, SnapshotError> {
        Ok(self.inner.ids()?)
    }
}
