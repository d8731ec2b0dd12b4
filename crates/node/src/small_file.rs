//! Small files in the data directory, which are always replaced as a whole.

use std::io;
use std::path::Path;

use willow_storage::vfs::{OpenMode, Vfs};

/// Reads the file `name` if there is one, up to `most_bytes`. Blocks the thread.
pub(crate) fn read(vfs: &dyn Vfs, dir: &Path, name: &str, most_bytes: u64) -> io::Result<Option<Vec<u8>>> {
    if !vfs.list(dir)?.iter().any(|found| found == name) {
        return Ok(None);
    }
    let file = vfs.open(&dir.join(name), OpenMode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?.min(most_bytes)).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Some(bytes))
}

/// Replaces the file `name`. When this returns, it is durable. If the computer crashes before that, there may still be the old one.
/// Blocks the thread.
pub(crate) fn replace(vfs: &dyn Vfs, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let partial = format!("{name}.partial");
    let path = dir.join(&partial);
    if vfs.list(dir)?.contains(&partial) {
        vfs.remove(&path)?;
    }
    let file = vfs.open(&path, OpenMode::CreateNew)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()?;
    vfs.rename(&path, &dir.join(name))?;
    vfs.sync_dir(dir)
}

/// Removes the file `name` durably, if there is one. Blocks the thread.
pub(crate) fn remove(vfs: &dyn Vfs, dir: &Path, name: &str) -> io::Result<()> {
    match vfs.remove(&dir.join(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => vfs.sync_dir(dir),
    }
}
