//! Backups: streams a backup to a writer, and checks it on the way.

mod stored;

use std::io::Write;

use http::Method;
use serde::{Deserialize, Serialize};
use willow_api::path::segment;

use crate::{BackupError, Client, transport::Call};

/// Length of the checksum at the end of a backup.
const CHECKSUM_BYTES: usize = blake3::OUT_LEN;
/// Length of the bytes with the name and the version of the format.
const MAGIC_BYTES: usize = 8;

/// A backup that was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its size in bytes.
    pub bytes: u64,
    /// Its spaces, by name.
    pub spaces: Vec<BackupSpace>,
}

/// A space in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSpace {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: u64,
    /// Its latest revision.
    pub revision: u64,
    /// The moment that the backup shows, in ms since the Unix epoch.
    pub time_ms: u64,
}

/// What a backup lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BackupGaps {
    /// The spaces and partitions that were unavailable.
    pub missing: Vec<String>,
    /// The number of items and results whose data is damaged on all nodes.
    pub lost_payloads: u64,
}

impl Client {
    /// Writes a backup of these spaces to `out`, or of all if there are none. The backup is complete only if this returns
    /// `Ok`.
    ///
    /// # Errors
    /// See [`BackupError`]. If a server fails, another one is tried only while nothing has been written.
    pub async fn backup(&self, spaces: &[String], out: impl Write + Send) -> Result<Backup, BackupError> {
        match self.backup_despite_losses(spaces, out).await? {
            (backup, 0) => Ok(backup),
            (_, lost) => {
                let reason = format!("the data of items or results ({lost}) is damaged on all nodes");
                Err(BackupError::Write(std::io::Error::other(reason)))
            }
        }
    }

    /// Like [`Client::backup`], but also succeeds if the data of some items or results is damaged on all nodes. Returns their number.
    ///
    /// # Errors
    /// See [`Client::backup`].
    pub async fn backup_despite_losses(
        &self,
        spaces: &[String],
        out: impl Write + Send,
    ) -> Result<(Backup, u64), BackupError> {
        self.write_backup(spaces, false, out).await.map(|(backup, gaps)| (backup, gaps.lost_payloads))
    }

    /// Like [`Client::backup_despite_losses`], but also leaves out unavailable spaces and partitions.
    ///
    /// # Errors
    /// See [`Client::backup`].
    pub async fn backup_available(
        &self,
        spaces: &[String],
        out: impl Write + Send,
    ) -> Result<(Backup, BackupGaps), BackupError> {
        self.write_backup(spaces, true, out).await
    }

    async fn write_backup(
        &self,
        spaces: &[String],
        allows_gaps: bool,
        out: impl Write + Send,
    ) -> Result<(Backup, BackupGaps), BackupError> {
        let names = spaces.iter().map(|space| segment(space)).collect::<Vec<_>>().join(",");
        let chosen = (!spaces.is_empty()).then(|| format!("spaces={names}"));
        let query: Vec<_> = chosen.into_iter().chain(allows_gaps.then(|| "allow_incomplete=true".to_owned())).collect();
        let separator = if query.is_empty() { "" } else { "?" };
        let call = Call::new(Method::POST, format!("/v1/cluster/backup{separator}{}", query.join("&")));
        self.receive_backup(call, out).await
    }

    /// Makes a call that responds with a backup file, and checks the file on its way to `out`.
    async fn receive_backup(
        &self,
        call: Call,
        mut out: impl Write + Send,
    ) -> Result<(Backup, BackupGaps), BackupError> {
        let transport = &self.inner.transport;
        let mut failure = BackupError::Damaged;
        for _server in 0..transport.servers() {
            let (mut check, mut bytes) = (Check::default(), 0);
            let sink = |data: &[u8]| {
                check.take(data);
                bytes += data.len() as u64;
                out.write_all(data)
            };
            match transport.download(&call, sink).await {
                Ok(()) => {
                    let Contents { spaces, gaps } = check.contents().ok_or(BackupError::Damaged)?;
                    // A writer with a buffer may fail only now.
                    out.flush().map_err(BackupError::Write)?;
                    return Ok((Backup { bytes, spaces }, gaps));
                }
                Err(error) if bytes > 0 => return Err(error),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// Follows the format of a backup. Before each chunk stands its length. After the last chunk come the length 0, the
/// contents with their length, and the checksum of everything before it.
#[derive(Debug)]
struct Check {
    hasher: blake3::Hasher,
    next: Next,
    /// How many bytes of `next` are missing.
    missing: usize,
    /// What was read of `next`, unless it is a chunk.
    read: Vec<u8>,
    contents: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Magic,
    Length,
    Chunk,
    LengthOfContents,
    Contents,
    Checksum,
    /// The checksum was right.
    End,
    /// It was wrong, or something comes after it.
    Damaged,
}

/// The end of a backup, as far as this client needs it.
#[derive(Deserialize)]
struct Contents {
    spaces: Vec<BackupSpace>,
    #[serde(flatten)]
    gaps: BackupGaps,
}

impl Default for Check {
    fn default() -> Self {
        let (hasher, read, contents) = (blake3::Hasher::new(), Vec::new(), Vec::new());
        Self { hasher, next: Next::Magic, missing: MAGIC_BYTES, read, contents }
    }
}

impl Check {
    fn take(&mut self, mut data: &[u8]) {
        while !data.is_empty() && self.next != Next::Damaged {
            let (now, rest) = data.split_at(self.missing.min(data.len()));
            data = rest;
            self.missing -= now.len();
            if self.next != Next::Checksum {
                self.hasher.update(now);
            }
            if self.next != Next::Chunk {
                self.read.extend_from_slice(now);
            }
            if self.missing == 0 {
                (self.next, self.missing) = self.go_on();
                self.read.clear();
            }
        }
    }

    /// What comes next, and its length.
    fn go_on(&mut self) -> (Next, usize) {
        let length = || self.read.as_slice().try_into().map_or(0, |bytes| u32::from_le_bytes(bytes) as usize);
        match self.next {
            Next::Magic | Next::Chunk => (Next::Length, size_of::<u32>()),
            Next::Length if length() == 0 => (Next::LengthOfContents, size_of::<u32>()),
            Next::Length => (Next::Chunk, length()),
            Next::LengthOfContents if length() > 0 => (Next::Contents, length()),
            Next::Contents => {
                self.contents = std::mem::take(&mut self.read);
                (Next::Checksum, CHECKSUM_BYTES)
            }
            Next::Checksum if self.read == self.hasher.finalize().as_bytes() => (Next::End, 0),
            Next::LengthOfContents | Next::Checksum | Next::End | Next::Damaged => (Next::Damaged, 0),
        }
    }

    /// `None` if the backup is damaged or not complete.
    fn contents(&self) -> Option<Contents> {
        serde_json::from_slice(&self.contents).ok().filter(|_| self.next == Next::End)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_and_damaged_backups_are_found_however_they_are_split() {
        let mut file = b"WLWBKP02".to_vec();
        let contents = br#"{"willow": "1", "spaces": [{"name": "a", "number": 3, "revision": 7, "time_ms": 9}]}"#;
        for chunk in [&[7; 1000][..], &[8; 3], &[], contents] {
            file.extend_from_slice(&u32::try_from(chunk.len()).unwrap().to_le_bytes());
            file.extend_from_slice(chunk);
        }
        file.extend_from_slice(blake3::hash(&file).as_bytes());
        for part in [1, 31, 32, 33, 2000] {
            let spaces = |file: &[u8]| {
                let mut check = Check::default();
                file.chunks(part).for_each(|part| check.take(part));
                check.contents().map(|contents| contents.spaces)
            };
            let space = BackupSpace { name: "a".to_owned(), number: 3, revision: 7, time_ms: 9 };
            assert_eq!(spaces(&file), Some(vec![space]));
            for length in [0, 40, file.len() - 32, file.len() - 1] {
                assert_eq!(spaces(&file[..length]), None);
            }
            for at in (0..file.len()).step_by(13) {
                let mut damaged = file.clone();
                damaged[at] ^= 4;
                assert_eq!(spaces(&damaged), None, "{at}");
            }
            assert_eq!(spaces(&[&file[..], b"x"].concat()), None);
        }
    }
}
