//! Stores incremental backups in a directory or in an S3 bucket. It knows nothing of what they contain.
//!
//! A backup is a sequence of *records* and a set of *blobs*. Records are cut into blocks by their content, and blocks are blobs,
//! too. A blob is named by its hash, and is uploaded only if the previous backup does not have it.
//!
//! ```text
//!  <cluster>/backups/<id>_<tree>_complete   manifest: written last, so it makes the backup exist
//!            trees/<name>                   the blocks of each part, and the packs that have all blobs
//!            packs/<name>                   frame │ frame │ … │ index       each compressed, then encrypted
//!            pins/, deleting/               keep a writer and a garbage collector apart: see `prune`
//! ```
//! No object is ever changed. All calls block the thread.

mod catalog;
mod codec;
mod format;
mod index;
mod location;
mod pack;
mod prune;
mod reader;
mod store;
mod writer;

#[cfg(test)]
mod tests;

use std::{path::Path, sync::Arc};

pub use catalog::{Entry, Selector};
pub use format::Manifest;
pub use location::Location;
pub use prune::Pruned;
pub use reader::Reader;
pub use writer::{Draft, Part, PartWriter, Writer};

use codec::Codec;
use store::Store;

/// The name and the checksum of a blob: the first 128 bits of its BLAKE3 hash.
pub type Id = [u8; 16];

/// Why a call has failed. The text names the cause and the cure, and has no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An argument, the credentials or their permissions are wrong.
    #[error("{0}")]
    Settings(String),
    /// The storage is unreachable, full or failing.
    #[error("{0}")]
    Storage(String),
    /// There is no such backup.
    #[error("{0}")]
    NotFound(String),
    /// Backups of several clusters match.
    #[error("{0}")]
    Ambiguous(String),
    /// The key is missing or wrong.
    #[error("{0}")]
    Key(String),
    /// An object of the backup is missing or damaged.
    #[error("{0}")]
    Damaged(String),
    /// Data that a new backup shares with earlier ones has gone. The next attempt uploads it again.
    #[error("{0}")]
    Conflict(String),
}

impl Error {
    /// Whether the same call may succeed without an operator's help.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Storage(_) | Self::Conflict(_))
    }
}

/// The backups at one location. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Archive {
    location: Arc<str>,
    store: Arc<dyn Store>,
    codec: Arc<Codec>,
}

impl Archive {
    /// Reads the key and the credentials. It does not contact the storage.
    ///
    /// # Errors
    /// If the key file is not an age identity, or there are no credentials for S3.
    pub fn open(location: &Location, key_file: Option<&Path>) -> Result<Self, Error> {
        let codec = key_file.map(Codec::with_key_file).transpose()?.unwrap_or_default();
        let store: Arc<dyn Store> = match location {
            Location::Directory(root) => Arc::new(store::Directory::new(root)?),
            Location::S3 { bucket, prefix } => Arc::new(store::S3::new(bucket, prefix, store::environment())?),
        };
        Ok(Self { location: location.to_string().into(), store, codec: Arc::new(codec) })
    }

    /// An empty archive for tests.
    #[must_use]
    pub fn in_memory() -> Self {
        Self { location: "memory".into(), store: Arc::new(store::Memory::default()), codec: Arc::default() }
    }

    /// The directory or URL.
    #[must_use]
    pub fn location(&self) -> &str {
        &self.location
    }

    /// The error for an object that cannot be used.
    fn damaged(&self, object: &str, reason: &str) -> Error {
        Error::Damaged(format!(
            "{}/{object} {reason}; use another backup. If the newest backups are affected and this object is still \
             there, move it out of the location. The next backup then uploads its data again",
            self.location
        ))
    }
}

fn id_of(bytes: &[u8]) -> Id {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// How many requests a call makes at once.
const PARALLEL_REQUESTS: usize = 16;

/// Calls `work` for each input, each on a thread of its own.
fn in_parallel<T: Sync, R: Send>(inputs: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    if let [input] = inputs {
        return vec![work(input)];
    }
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> = inputs.iter().map(|input| scope.spawn(move || work(input))).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}
