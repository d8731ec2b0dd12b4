//! The operations that an archive needs of its storage.

mod aws_settings;
mod directory;
mod https;
mod s3;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    ops::Range,
};

use bytes::Bytes;
use parking_lot::Mutex;

pub(crate) use aws_settings::environment;
pub(crate) use directory::Directory;
pub(crate) use s3::S3;

use crate::Error;

/// The end of the name of a file that is being written.
pub(crate) const PARTIAL: &str = ".partial";

/// Holds objects by their paths. Each call sees the effects of all calls that have returned before it began.
pub(crate) trait Store: Debug + Send + Sync {
    /// Writes an object, atomically and durably.
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error>;

    /// Reads an object, or a range of it. `None` if it does not exist, or ends before the range does.
    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, Error>;

    /// The names of the objects and directories in a directory, which need not exist. The root is `""`.
    fn list(&self, directory: &str) -> Result<Vec<String>, Error>;

    /// The names and sizes of the objects in a directory.
    fn sizes(&self, directory: &str) -> Result<Vec<(String, u64)>, Error>;

    /// Deletes an object, if it exists.
    fn delete(&self, path: &str) -> Result<(), Error>;
}

#[derive(Default)]
pub(crate) struct Memory(pub(crate) Mutex<BTreeMap<String, Bytes>>);

/// Without the data.
impl Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Memory")
    }
}

impl Store for Memory {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.0.lock().insert(path.to_owned(), bytes);
        Ok(())
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, Error> {
        let Some(bytes) = self.0.lock().get(path).cloned() else { return Ok(None) };
        let range = range.map_or(0..bytes.len(), |range| range.start as usize..range.end as usize);
        Ok((range.end <= bytes.len()).then(|| bytes.slice(range)))
    }

    fn list(&self, directory: &str) -> Result<Vec<String>, Error> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let objects = self.0.lock();
        let names: BTreeSet<_> =
            objects.keys().filter_map(|path| path.strip_prefix(&prefix)?.split('/').next()).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn sizes(&self, directory: &str) -> Result<Vec<(String, u64)>, Error> {
        let (prefix, objects) = (format!("{directory}/"), self.0.lock());
        let sized = |(path, bytes): (&String, &Bytes)| Some((path.strip_prefix(&prefix)?.into(), bytes.len() as u64));
        Ok(objects.iter().filter_map(sized).collect())
    }

    fn delete(&self, path: &str) -> Result<(), Error> {
        self.0.lock().remove(path);
        Ok(())
    }
}
