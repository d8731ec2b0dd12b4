//! Objects as files that only their owner can read.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Write},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::{PARTIAL, Store};
use crate::Error;

/// This much of the file system stays free, or 5% of a small one. It may also have a node's data.
const RESERVE_BYTES: u64 = 1 << 30;
/// Objects up to this size may use the reserve, because garbage collection has to write before it deletes.
const SMALL_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Result<Self, Error> {
        if root.is_file() {
            let root = root.display();
            return Err(Error::Settings(format!("the backup location {root} is a file; give a directory")));
        }
        Ok(Self { root: root.to_owned() })
    }
}

impl Store for Directory {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let (file, partial) = (self.root.join(path), self.root.join(format!("{path}{PARTIAL}")));
        write(&file, &partial, &bytes).map_err(|error| {
            // Garbage collection deletes it if this fails, too.
            let _failed = fs::remove_file(&partial);
            failed("write", &file, &error)
        })
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, Error> {
        let file = self.root.join(path);
        let read_range = |range: Range<u64>| {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            File::open(&file)?.read_exact_at(&mut bytes, range.start).map(|()| bytes)
        };
        match range.map_or_else(|| fs::read(&file), read_range) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Ok(None),
            Err(error) => Err(failed("read", &file, &error)),
        }
    }

    fn list(&self, directory: &str) -> Result<Vec<String>, Error> {
        let directory = self.root.join(directory);
        let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        match fs::read_dir(&directory).and_then(|entries| entries.map(name).collect()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(|error| failed("list", &directory, &error)),
        }
    }

    fn sizes(&self, directory: &str) -> Result<Vec<(String, u64)>, Error> {
        let mut sizes = Vec::new();
        for name in self.list(directory)? {
            let file = self.root.join(directory).join(&name);
            match file.metadata() {
                Ok(found) => sizes.push((name, found.len())),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(failed("list", &file, &error)),
            }
        }
        Ok(sizes)
    }

    fn delete(&self, path: &str) -> Result<(), Error> {
        let file = self.root.join(path);
        // Otherwise, a manifest could return after a crash, without its packs.
        match fs::remove_file(&file).and_then(|()| sync_parent(&file)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("delete", &file, &error)),
            _ => Ok(()),
        }
    }
}

fn write(file: &Path, partial: &Path, bytes: &[u8]) -> io::Result<()> {
    create_parent(file)?;
    let mut out = File::options().write(true).create(true).truncate(true).mode(0o600).open(partial)?;
    if bytes.len() > SMALL_BYTES {
        let space = rustix::fs::fstatvfs(&out)?;
        let [free, all] = [space.f_bavail, space.f_blocks].map(|blocks| blocks.saturating_mul(space.f_frsize));
        // Some network file systems report no size.
        if all > 0 && free < RESERVE_BYTES.min(all / 20) + bytes.len() as u64 {
            let reason = format!("its file system has only {} MiB free", free >> 20);
            return Err(io::Error::new(ErrorKind::StorageFull, reason));
        }
    }
    out.write_all(bytes)?;
    out.sync_all()?;
    fs::rename(partial, file)?;
    sync_parent(file)
}

fn create_parent(path: &Path) -> io::Result<()> {
    let parent = parent(path);
    if parent.is_dir() || parent == path {
        return Ok(());
    }
    create_parent(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    sync_parent(parent)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent(path))?.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

fn failed(action: &str, path: &Path, error: &io::Error) -> Error {
    let text = format!("cannot {action} {}: {error}", path.display());
    match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            Error::Settings(format!("{text}; give this user access to the backup directory"))
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Error::Storage(format!("{text}; add space, or shorten --backup-retention"))
        }
        _ => Error::Storage(text),
    }
}
