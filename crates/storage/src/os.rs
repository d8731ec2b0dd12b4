//! The system calls that differ between Linux and other Unix systems.

use std::fs::File;
use std::io;

/// Allocates disk space for the first `bytes` of a file. Returns false if the file system cannot do this.
pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
        Ok(()) => Ok(true),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
