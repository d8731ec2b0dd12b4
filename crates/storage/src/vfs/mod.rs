//! The interface to the file system.
//!
//! This crate uses the disk only through [`Vfs`] and [`VfsFile`]. So tests and simulations can replace [`StdVfs`] by
//! [`FaultVfs`], and lose, tear, flip or refuse writes at any operation.

mod disk;
mod fault;

use std::fmt::Debug;
use std::io;
use std::path::Path;

pub use disk::StdVfs;
pub use fault::{CrashMode, FaultVfs, Op};

/// How [`Vfs::open`] treats a file that does or does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must not exist yet.
    CreateNew,
    /// The file must exist; it is opened for reading and writing.
    ReadWrite,
    /// The file must exist; it is opened for reading.
    Read,
}

/// Releases a directory lock when dropped.
pub trait LockGuard: Debug + Send + Sync {}

/// A file system with only the operations that this crate needs.
pub trait Vfs: Debug + Send + Sync {
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Names (not paths) of the files and directories directly in `dir`, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>>;
    /// Renames a file within one directory; durable only after [`Vfs::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file; durable only after [`Vfs::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory. A file system whose directories exist only through their files has nothing to do.
    fn remove_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Bytes that an ordinary process can still write to the file system of `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Locks `dir` exclusively. Fails with [`io::ErrorKind::WouldBlock`] if another process, or another handle in this
    /// one, has the lock.
    fn lock_dir(&self, dir: &Path) -> io::Result<Box<dyn LockGuard>>;
}

/// An open file. All reads and writes have an explicit offset, so readers need no lock.
pub trait VfsFile: Debug + Send + Sync {
    /// Fills `buf` from `offset`. Fails with [`io::ErrorKind::UnexpectedEof`] past the end of the file.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `buf` at `offset`; durable only after [`VfsFile::sync_data`].
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// Extends the file to `bytes` and reserves the space without writing it. The new part reads as zeros. Returns
    /// `false` if the file system does not support this.
    fn reserve(&self, _bytes: u64) -> io::Result<bool> {
        Ok(false)
    }
    /// Makes the file's data and length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Whether the error means that the disk or the quota is full, or that files may not get larger.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}
