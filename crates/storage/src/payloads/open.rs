//! Opens a store, and finds out what its files contain. Only a file without an intact index is read completely.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::format::{self, DATA_SUFFIX, INDEX_SUFFIX, Listed};
use super::index::{File, FileState, Index, Place};
use super::writer::Writer;
use super::{PayloadOptions, PayloadStore, Shared};
use crate::error::{IoContext, IoError};
use crate::vfs::{OpenMode, Vfs, VfsFile};

/// A file without an index is read in blocks of this size, so that a bad sector hides little.
const SCAN_BYTES: usize = 64 << 10;

/// The payloads of a file.
pub(super) struct Listing {
    pub(super) payloads: Vec<Listed>,
    state: FileState,
    bytes: u64,
}

impl PayloadStore {
    /// Opens the store in `dir`, which is created with the first write. All payloads are unheld. Blocks the thread.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, options: PayloadOptions) -> Result<Self, IoError> {
        let names = names(vfs.as_ref(), dir)?;
        let numbers = |suffix| names.iter().filter_map(move |name| format::parse_name(name, suffix));
        let last = numbers(DATA_SUFFIX).chain(numbers(INDEX_SUFFIX)).max().unwrap_or(0);
        let (index, writer) = (Mutex::new(Index::default()), Mutex::new(Writer::after(last)));
        let store = Self(Arc::new(Shared { vfs, dir: dir.to_owned(), options, index, writer }));
        let mut files: Vec<u32> = numbers(DATA_SUFFIX).collect();
        files.sort_unstable();
        for file in files {
            let Listing { payloads, state, bytes } = store.list(file)?;
            let mut index = store.index();
            index.files.insert(file, File::new(state, bytes));
            payloads.into_iter().for_each(|listed| index.found(listed.id, Place::of(file, listed)));
        }
        Ok(store)
    }

    /// Removes all files of a store that is not open. Blocks the thread.
    pub fn remove(vfs: &dyn Vfs, dir: &Path) -> Result<(), IoError> {
        let names = names(vfs, dir)?;
        for path in names.iter().map(|name| dir.join(name)) {
            vfs.remove(&path).context("remove", &path)?;
        }
        if names.is_empty() { Ok(()) } else { vfs.sync_dir(dir).context("sync", dir) }
    }

    pub(super) fn list(&self, file: u32) -> Result<Listing, IoError> {
        let path = self.path(file, DATA_SUFFIX);
        let data = self.0.vfs.open(&path, OpenMode::Read).context("open", &path)?;
        let bytes = data.len().context("measure", &path)?;
        if let Some(payloads) = self.read_index(file) {
            return Ok(Listing { payloads, state: FileState::Sealed, bytes });
        }
        let (content, state) = read_blocks(data.as_ref(), bytes, &path)?;
        // After the crash of a process, a part may be only in the page cache. If this fails, the copy of the file mends it.
        let _failed = data.sync_data();
        Ok(Listing { payloads: format::scan(&content), state, bytes })
    }

    fn read_index(&self, file: u32) -> Option<Vec<Listed>> {
        let index = self.0.vfs.open(&self.path(file, INDEX_SUFFIX), OpenMode::Read).ok()?;
        let mut bytes = vec![0; usize::try_from(index.len().ok()?).ok()?];
        index.read_exact_at(&mut bytes, 0).ok()?;
        format::decode_index(&bytes)
    }
}

fn names(vfs: &dyn Vfs, dir: &Path) -> Result<Vec<String>, IoError> {
    match vfs.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.context("list", dir),
    }
}

/// Reads a whole file, with zeros in the place of bad sectors.
fn read_blocks(file: &dyn VfsFile, bytes: u64, path: &Path) -> Result<(Vec<u8>, FileState), IoError> {
    let (mut content, mut state) = (vec![0; usize::try_from(bytes).unwrap_or(0)], FileState::Unsealed);
    for (offset, block) in (0..).step_by(SCAN_BYTES).zip(content.chunks_mut(SCAN_BYTES)) {
        match file.read_exact_at(block, offset).context("read", path) {
            Err(error) if error.is_unreadable() => {
                tracing::warn!(%error, offset, "a part of a payload file cannot be read");
                state = FileState::Unreadable;
            }
            read => read?,
        }
    }
    Ok((content, state))
}
