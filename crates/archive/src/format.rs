//! What is stored, besides blobs. Each of these is `WLWARC01 │ checksum │ postcard`, and then sealed.
//!
//! `postcard` has no field names, so any change of a struct here needs a new version.

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Archive, Entry, Error, Id, PARALLEL_REQUESTS,
    catalog::{PACKS, TREES, path},
    codec::{Codec, Unreadable},
    id_of, in_parallel,
};

/// The last two digits are the version of the format.
const MAGIC: &[u8; 8] = b"WLWARC01";
const ANY_VERSION: &[u8; 6] = b"WLWARC";

/// Describes a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// What the writer gave to [`Draft::commit`](crate::Draft::commit).
    pub contents: Vec<u8>,
    /// The size of its records and blobs, before deduplication and compression.
    pub bytes: u64,
    /// The size of the packs that it uses. Other backups share most of them.
    pub stored_bytes: u64,
    /// The first 62 characters of the public key for which it is encrypted.
    pub recipient: Option<String>,
}

/// Where the data of a backup is. Backups without changes share one tree.
///
/// It is not encrypted, so garbage collection works after a change of the key. It has no hash of any user's data, only hashes
/// of lists of hashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tree {
    pub(crate) packs: Vec<PackRef>,
    pub(crate) parts: Vec<StoredPart>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PackRef {
    pub(crate) name: String,
    /// Where its index begins.
    pub(crate) index_offset: u64,
    pub(crate) bytes: u64,
}

/// Three streams of bytes. Each is given by the blocks of the list of its blocks, which keeps a tree small.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPart {
    /// For each record: the lengths of its head and of its body, as little-endian `u32`, and its head.
    pub(crate) heads: Vec<Id>,
    pub(crate) bodies: Vec<Id>,
    /// The ids of the blobs that the writer could not read.
    pub(crate) lost: Vec<Id>,
}

/// The end of a pack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PackIndex {
    pub(crate) frames: Vec<Frame>,
}

/// Blobs that are sealed together, and so are read together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Frame {
    pub(crate) sealed_bytes: u32,
    /// The id and the length of each.
    pub(crate) blobs: Vec<(Id, u32)>,
}

pub(crate) fn encode(codec: &Codec, value: &impl Serialize) -> Result<Vec<u8>, Error> {
    let body = postcard::to_stdvec(value).expect("all sequences have a known length");
    codec.seal(&[&MAGIC[..], &id_of(&body), &body].concat())
}

impl Archive {
    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// If it has expired or is damaged, the key is wrong, or the storage fails.
    pub fn manifest(&self, entry: &Entry) -> Result<Manifest, Error> {
        let object = entry.path();
        let sealed = self.store.get(&object, None)?.ok_or_else(|| expired(entry))?;
        self.decode(&object, &sealed)
    }

    /// Like [`Archive::manifest`] for each of these, but faster.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn manifests(&self, entries: &[Entry]) -> Result<Vec<Result<Manifest, Error>>, Error> {
        let mut manifests = Vec::new();
        for entries in entries.chunks(PARALLEL_REQUESTS) {
            for read in in_parallel(entries, |entry| self.manifest(entry)) {
                manifests.push(if matches!(read, Err(Error::Storage(_))) { Ok(read?) } else { read });
            }
        }
        Ok(manifests)
    }

    /// `None` if it does not exist.
    pub(crate) fn tree(&self, cluster: &str, name: &str) -> Result<Option<Tree>, Error> {
        let object = path(cluster, TREES, name);
        self.store.get(&object, None)?.map(|sealed| self.decode(&object, &sealed)).transpose()
    }

    pub(crate) fn pack_index(&self, entry: &Entry, pack: &PackRef) -> Result<PackIndex, Error> {
        let object = path(&entry.cluster, PACKS, &pack.name);
        let sealed = self.store.get(&object, Some(pack.index_offset..pack.bytes))?;
        let index = self.decode(&object, &sealed.ok_or_else(|| self.missing(entry, &object))?);
        // The key has opened the manifest, so it is the right one.
        index.map_err(|error| if let Error::Key(_) = error { self.damaged(&object, "is damaged") } else { error })
    }

    /// The error for an object of a backup that is not there, or is too short.
    pub(crate) fn missing(&self, entry: &Entry, object: &str) -> Error {
        match self.store.get(&entry.path(), None) {
            Ok(Some(_)) => self.damaged(object, "is missing or truncated"),
            Ok(None) => expired(entry),
            Err(error) => error,
        }
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, object: &str, sealed: &[u8]) -> Result<T, Error> {
        let damaged = || self.damaged(object, "is damaged");
        let plain = self.codec.open(sealed).map_err(|reason| match reason {
            Unreadable::NoKey => Error::Key("the backup is encrypted; give its key with --backup-key-file".to_owned()),
            Unreadable::WrongKey => Error::Key(
                "the backup is encrypted with another key; add that key to the file of --backup-key-file".to_owned(),
            ),
            Unreadable::Damaged => damaged(),
        })?;
        let (magic, rest) = plain.split_first_chunk::<8>().ok_or_else(damaged)?;
        let (checksum, body) = rest.split_first_chunk::<16>().ok_or_else(damaged)?;
        if !magic.starts_with(ANY_VERSION) || *checksum != id_of(body) {
            return Err(damaged());
        }
        if magic != MAGIC {
            let location = &self.location;
            return Err(Error::Settings(format!(
                "{location}/{object} has a newer format; use a newer version of willow"
            )));
        }
        postcard::from_bytes(body).map_err(|_| damaged())
    }
}

fn expired(entry: &Entry) -> Error {
    Error::NotFound(format!("the backup {} has expired; choose another from `willow cluster backup list`", entry.id))
}
