//! Reads a data directory without changing it, also on a disk that takes no writes any more.
//!
//! A log that is opened removes what a crash has left, and makes its next file. Here, this seems to work, but has no effect.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use willow_storage::vfs::{LockGuard, OpenMode, Vfs, VfsFile};

/// See the module.
#[derive(Debug)]
pub(super) struct ReadOnly(pub(super) Arc<dyn Vfs>);

impl Vfs for ReadOnly {
    fn create_dir_all(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        match self.0.list(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed,
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        Ok(match mode {
            OpenMode::CreateNew => Box::new(NewFile::default()),
            OpenMode::ReadWrite | OpenMode::Read => Box::new(OldFile(self.0.open(path, OpenMode::Read)?)),
        })
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// No process can change a directory that does not exist, or has no file to lock on a disk that takes no writes.
    fn lock_dir(&self, dir: &Path) -> io::Result<Box<dyn LockGuard>> {
        match self.0.lock_dir(dir) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ReadOnlyFilesystem) => {
                Ok(Box::new(NoLock))
            }
            locked => locked,
        }
    }
}

#[derive(Debug)]
struct NoLock;

impl LockGuard for NoLock {}

/// A file on the disk.
#[derive(Debug)]
struct OldFile(Box<dyn VfsFile>);

impl VfsFile for OldFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, _buf: &[u8], _offset: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

/// A file that is not there. Only its length is known.
#[derive(Debug, Default)]
struct NewFile(AtomicU64);

impl VfsFile for NewFile {
    fn read_exact_at(&self, _buf: &mut [u8], _offset: u64) -> io::Result<()> {
        Err(ErrorKind::UnexpectedEof.into())
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.fetch_max(offset.saturating_add(buf.len() as u64), Ordering::Relaxed);
        Ok(())
    }

    fn reserve(&self, bytes: u64) -> io::Result<bool> {
        self.0.fetch_max(bytes, Ordering::Relaxed);
        Ok(true)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.load(Ordering::Relaxed))
    }
}
