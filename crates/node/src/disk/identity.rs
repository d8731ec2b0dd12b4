//! The identity of this node. It is in a small file in the data directory, which is written before anything else there.

use std::path::Path;

use serde::{Deserialize, Serialize};
use willow_storage::vfs::{OpenMode, Vfs};

use crate::{StartError, small_file};

const NAME: &str = "node.json";
/// The same content, for the case that the file of a member is damaged or lost.
const COPY: &str = "node.json.copy";
/// An empty file that says that the cluster has, or once had, another node. Only a restore removes it.
const HAS_PEERS: &str = "has-peers";
/// An empty file that is in the data directory until a backup is restored.
pub(crate) const RESTORING: &str = "restoring";
/// The version of the whole data directory. Before version 0.2 of Willow, it changes with each build that cannot read the
/// data of the one before.
const VERSION: u32 = 5;

/// The identity of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    version: u32,
    /// A random number from when the file was first written. It identifies the node until it has an id.
    #[serde(with = "hex")]
    pub(crate) identity: u128,
    /// The cluster. Zero until the node has joined one.
    #[serde(with = "hex")]
    pub(crate) cluster: u128,
    /// The id of the node in the cluster. Zero until the node has joined one.
    pub(crate) node: u64,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct File {
    #[serde(flatten)]
    identity: Identity,
    /// The checksum of all other fields. A wrong digit could make this node vote as another one.
    checksum: String,
}

/// Whether the data directory belongs to a member of a cluster. If so, the node continues as this member, whatever its
/// settings for the start say. Blocks the thread.
///
/// # Errors
/// When the directory cannot be used, or the file in it cannot be read.
pub fn is_member(vfs: &dyn Vfs, dir: &Path) -> Result<bool, StartError> {
    if vfs.list(dir).is_ok_and(|names| is_half_restored(&names)) {
        return Ok(false);
    }
    Ok(Identity::read(vfs, dir)?.is_some_and(|identity| identity.is_member()))
}

/// Whether the cluster of this node has ever had another one. Such a node never bypasses consensus. Blocks the thread.
pub(crate) fn has_peers(vfs: &dyn Vfs, dir: &Path) -> Result<bool, StartError> {
    let found = small_file::read(vfs, dir, HAS_PEERS, 0);
    Ok(found.map_err(|error| StartError::Storage(format!("{HAS_PEERS}: {error}")))?.is_some())
}

/// Whether an earlier release, which did not write down [`has_peers`], has run this node with peer settings, and this one has
/// never started it. If its data is damaged, nothing else can tell whether it is alone. Blocks the thread.
pub(crate) fn may_have_peers(vfs: &dyn Vfs, dir: &Path) -> Result<bool, StartError> {
    let names = vfs.list(dir).map_err(|error| StartError::Storage(format!("{}: {error}", dir.display())))?;
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    Ok(has(crate::net::addresses::NAME) && !has(COPY))
}

/// Makes [`has_peers`] true for good. Blocks the thread.
pub(crate) fn note_peers(vfs: &dyn Vfs, dir: &Path) -> Result<(), StartError> {
    small_file::replace(vfs, dir, HAS_PEERS, &[]).map_err(|error| StartError::Storage(format!("{HAS_PEERS}: {error}")))
}

/// Whether a restore into a directory with these files was interrupted. Only another restore can go on there.
pub(crate) fn is_half_restored(names: &[String]) -> bool {
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    has(RESTORING) && !has(NAME)
}

impl Identity {
    pub(crate) fn new(identity: u128) -> Self {
        Self { version: VERSION, identity, cluster: 0, node: 0 }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.node != 0
    }

    /// Reads the file, or else its copy. Blocks the thread.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Self>, StartError> {
        match Self::read_file(vfs, dir, NAME) {
            Ok(Some(identity)) => Ok(Some(identity)),
            missing => Self::read_file(vfs, dir, COPY).ok().flatten().map_or(missing, |copy| Ok(Some(copy))),
        }
    }

    /// Writes the file and its copy again if one of them is damaged or missing. Blocks the thread.
    pub(crate) fn mend(&self, vfs: &dyn Vfs, dir: &Path) {
        let is_intact = |name| Self::read_file(vfs, dir, name).is_ok_and(|read| read == Some(*self));
        if !(is_intact(NAME) && is_intact(COPY))
            && let Err(error) = self.write(vfs, dir)
        {
            tracing::warn!(%error, "the identity of this node has only one intact copy");
        }
    }

    /// Makes the directory that of no node. Blocks the thread.
    pub(crate) fn remove(vfs: &dyn Vfs, dir: &Path) -> std::io::Result<()> {
        [COPY, NAME, HAS_PEERS].into_iter().try_for_each(|name| small_file::remove(vfs, dir, name))
    }

    fn read_file(vfs: &dyn Vfs, dir: &Path, name: &str) -> Result<Option<Self>, StartError> {
        let failed =
            |error: &dyn std::fmt::Display| StartError::Storage(format!("{}: {error}", dir.join(name).display()));
        vfs.create_dir_all(dir).map_err(|error| failed(&error))?;
        let names = vfs.list(dir).map_err(|error| failed(&error))?;
        if !names.iter().any(|found| found == name) {
            if is_half_restored(&names) {
                let reason = "a backup was not restored completely. Start again with `--restore` and this backup, or with \
                              `--accept-data-loss` if that was interrupted";
                return Err(failed(&reason));
            }
            // A node with a log had an identity. With a new one, it could vote twice.
            let has_log = vfs.list(&dir.join("log")).is_ok_and(|names| !names.is_empty());
            if has_log {
                let reason = "it is missing, but there is a log. Restore the file, or start with an empty data directory. (Data \
                              from before the first release cannot be read.)";
                return Err(failed(&reason));
            }
            return Ok(None);
        }
        let file = vfs.open(&dir.join(name), OpenMode::Read).map_err(|error| failed(&error))?;
        let len = usize::try_from(file.len().map_err(|error| failed(&error))?).unwrap_or(usize::MAX);
        if len > 4096 {
            return Err(failed(&"it is too large"));
        }
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, 0).map_err(|error| failed(&error))?;
        let damaged = |reason: &dyn std::fmt::Display| {
            failed(&format!(
                "it is damaged ({reason}). Check the disk. In a cluster, let this node join again with an empty data \
                 directory, and remove its old id. If it runs alone, restore a backup"
            ))
        };
        let read: serde_json::Value = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
        match read.get("version").and_then(serde_json::Value::as_u64) {
            Some(version) if version == u64::from(VERSION) => {}
            Some(version) => {
                return Err(failed(&format!(
                    "the data directory has version {version}, but this build of willow {} reads only version {VERSION}. \
                     Before willow 0.2, builds do not read each other's data. Use the build that wrote it, or start with \
                     an empty data directory",
                    env!("CARGO_PKG_VERSION")
                )));
            }
            None => return Err(damaged(&"it has no version")),
        }
        let read: File = serde_json::from_value(read).map_err(|error| damaged(&error))?;
        // This compares all bytes with what would be written now. So it finds every change.
        let is_intact = read.identity.encode().is_ok_and(|written| written == bytes);
        if is_intact { Ok(Some(read.identity)) } else { Err(damaged(&"its checksum is wrong")) }
    }

    /// Encodes the file.
    fn encode(self) -> std::io::Result<Vec<u8>> {
        let rest = serde_json::to_vec(&self).map_err(std::io::Error::other)?;
        let checksum = blake3::hash(&rest).to_hex().to_string();
        serde_json::to_vec_pretty(&File { identity: self, checksum }).map_err(std::io::Error::other)
    }

    /// Replaces the file. When this returns, it is durable. Blocks the thread.
    pub(crate) fn write(&self, vfs: &dyn Vfs, dir: &Path) -> Result<(), StartError> {
        let names = if self.is_member() { &[NAME, COPY][..] } else { &[NAME] };
        let write = |bytes: Vec<u8>| names.iter().try_for_each(|name| small_file::replace(vfs, dir, name, &bytes));
        let written = self.encode().and_then(write);
        written.map_err(|error| StartError::Storage(format!("{NAME}: {error}")))
    }
}

/// Ids as hexadecimal text.
mod hex {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(id: &u128, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{id:032x}"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
        let text = String::deserialize(deserializer)?;
        u128::from_str_radix(&text, 16).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use willow_storage::vfs::{CrashMode, FaultVfs};

    use super::*;

    #[test]
    fn the_newest_identity_is_read() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        assert_eq!(Identity::read(&vfs, dir).unwrap(), None);
        let new = Identity::new(7);
        new.write(&vfs, dir).unwrap();
        assert_eq!(Identity::read(&vfs, dir).unwrap(), Some(new));
        let member = Identity { cluster: 9, node: 3, ..new };
        member.write(&vfs, dir).unwrap();
        vfs.crash(CrashMode::LoseUnsynced);
        assert_eq!(Identity::read(&vfs, dir).unwrap(), Some(member));
    }

    #[test]
    fn a_log_without_an_identity_is_refused() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        vfs.create_dir_all(&dir.join("log")).unwrap();
        assert_eq!(Identity::read(&vfs, dir).unwrap(), None);
        vfs.open(&dir.join("log").join("segment"), OpenMode::CreateNew).unwrap();
        assert!(Identity::read(&vfs, dir).unwrap_err().to_string().contains("is missing"));
    }

    #[test]
    fn a_directory_of_another_build_is_refused_by_its_version() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        Identity { version: 2, ..Identity::new(7) }.write(&vfs, dir).unwrap();
        let error = Identity::read(&vfs, dir).unwrap_err().to_string();
        assert!(error.contains("has version 2") && error.contains("reads only version 5"), "{error}");
    }

    #[test]
    fn a_damaged_or_lost_file_is_mended_from_its_copy() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        let member = Identity { cluster: 9, node: 3, ..Identity::new(7) };
        member.write(&vfs, dir).unwrap();
        for name in [NAME, COPY, NAME] {
            vfs.flip_bit(&dir.join(name), 100);
            assert_eq!(Identity::read(&vfs, dir).unwrap(), Some(member));
            member.mend(&vfs, dir);
        }
        vfs.lose(&dir.join(NAME));
        assert_eq!(Identity::read(&vfs, dir).unwrap(), Some(member));
    }

    #[test]
    fn any_flipped_bit_is_refused_without_a_copy() {
        let (vfs, dir) = (FaultVfs::new(1), Path::new("data"));
        Identity { cluster: 9, node: 3, ..Identity::new(7) }.write(&vfs, dir).unwrap();
        vfs.lose(&dir.join(COPY));
        let path = dir.join(NAME);
        let bits = vfs.contents(&path).unwrap().len() as u64 * 8;
        for bit in 0..bits {
            vfs.flip_bit(&path, bit);
            let error = Identity::read(&vfs, dir).unwrap_err().to_string();
            assert!(error.contains(NAME), "bit {bit}: {error}");
            vfs.flip_bit(&path, bit);
        }
        assert!(Identity::read(&vfs, dir).is_ok());
    }
}
