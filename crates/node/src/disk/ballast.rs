//! A file without content that keeps disk space for an emergency. Freeing space takes a snapshot, and a snapshot takes space. So if
//! something else fills the disk to its last byte, the node removes this file.

use std::io::{self, ErrorKind};
use std::path::Path;

use willow_storage::vfs::{OpenMode, Vfs};

const NAME: &str = "ballast";
/// Zeros are written and synced in steps of this size, so that the log does not wait for them.
const FILL_BYTES: usize = 1 << 20;

/// The size of the ballast in `dir`, or 0. Blocks the thread.
pub(crate) fn bytes(vfs: &dyn Vfs, dir: &Path) -> u64 {
    vfs.open(&dir.join(NAME), OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
}

/// Creates the ballast, or extends it to `bytes`. Blocks the thread.
pub(crate) fn grow(vfs: &dyn Vfs, dir: &Path, bytes: u64) -> io::Result<()> {
    let path = dir.join(NAME);
    let file = match vfs.open(&path, OpenMode::ReadWrite) {
        Err(error) if error.kind() == ErrorKind::NotFound => vfs.open(&path, OpenMode::CreateNew)?,
        opened => opened?,
    };
    if !file.reserve(bytes)? {
        let zeros = vec![0; FILL_BYTES];
        for offset in (file.len()?..bytes).step_by(FILL_BYTES) {
            let len = usize::try_from(bytes - offset).unwrap_or(FILL_BYTES).min(FILL_BYTES);
            file.write_all_at(&zeros[..len], offset)?;
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    vfs.sync_dir(dir)
}

/// Blocks the thread.
pub(crate) fn remove(vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
    crate::small_file::remove(vfs, dir, NAME)
}
