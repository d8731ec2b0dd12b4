//! Reads stored backups. The archive has each chunk of rows as a record, and each payload as a blob. Here they become the
//! stream of a backup file again, which is what every restore reads. All calls block the thread.

use std::{
    collections::VecDeque,
    fmt::Display,
    fs::File,
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes};
use willow_api::backup::{self as api, StoredBackups, Verification};
use willow_archive::{Archive, Entry, Error, Manifest, Reader};
use willow_core::{
    payload::PayloadRef,
    snapshot::{backup::check, payloads},
};
use willow_node::{BackupContents, BackupWriter};

/// The payloads of about this much of the stream are fetched at once.
const WINDOW_BYTES: usize = 16 << 20;
/// How often a long download is logged.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The length of what precedes the rows in a chunk: its version, its kind, its table, and the number of rows as a varint.
/// Without that, a table has the same bytes wherever its chunks end. For other chunks, any length will do.
#[must_use]
pub fn head_length(chunk: &[u8]) -> usize {
    const BEFORE_COUNT: usize = 3;
    let count_bytes = chunk.iter().skip(BEFORE_COUNT).take(5).position(|byte| byte & 0x80 == 0);
    count_bytes.map_or(0, |last| BEFORE_COUNT + last + 1)
}

/// Whether this names a storage of backups, and not one file.
#[must_use]
pub fn is_location(path: &Path) -> bool {
    path.to_str().is_some_and(|text| text.contains("://")) || path.is_dir()
}

/// A stored backup, as the bytes of a backup file.
pub struct StoredBackup {
    id: String,
    reader: Reader,
    contents: BackupContents,
    /// `None` at the end, and after an error.
    writer: Option<BackupWriter>,
    failure: Option<Error>,
    /// The payloads of the last chunk that are not written yet.
    due: VecDeque<PayloadRef>,
    /// Whether each row is decoded, as a restore would do.
    checks_rows: bool,
    /// What [`Read::read`] has not passed on yet.
    unread: Bytes,
}

/// Without the data.
impl std::fmt::Debug for StoredBackup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StoredBackup({})", self.id)
    }
}

impl StoredBackup {
    /// Opens a backup.
    ///
    /// # Errors
    /// If it has expired or is damaged, the key is wrong, or the storage fails.
    pub fn open(archive: &Archive, entry: &Entry) -> Result<Self, Error> {
        let reader = archive.read(entry)?;
        Ok(Self {
            id: entry.id.clone(),
            contents: contents_of(&entry.id, reader.manifest())?,
            reader,
            writer: Some(BackupWriter::default()),
            failure: None,
            due: VecDeque::new(),
            checks_rows: false,
            unread: Bytes::new(),
        })
    }

    /// What it contains.
    #[must_use]
    pub fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// About the size of the file.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.reader.manifest().bytes
    }

    /// The next bytes of the file, or `None` at its end.
    ///
    /// # Errors
    /// See [`StoredBackup::open`]. Every later call fails, too.
    pub fn next_bytes(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(mut writer) = self.writer.take() else { return self.failure.clone().map_or(Ok(None), Err) };
        if self.write_window(&mut writer).inspect_err(|error| self.failure = Some(error.clone()))? {
            return Ok(Some(writer.finish(&self.reader.manifest().contents)));
        }
        let bytes = writer.take();
        self.writer = Some(writer);
        Ok(Some(bytes))
    }

    /// Writes the next chunks. Returns whether they are the last ones.
    fn write_window(&mut self, writer: &mut BackupWriter) -> Result<bool, Error> {
        // `None` is the place of a payload.
        let (mut chunks, mut ids, mut size) = (Vec::new(), Vec::new(), 0);
        while size < WINDOW_BYTES {
            if let Some(payload) = self.due.pop_front() {
                size += payload.len as usize;
                ids.push(payload.id);
                chunks.push(None);
                continue;
            }
            let Some(chunk) = self.reader.next_record()? else { break };
            if self.checks_rows {
                check(&chunk).map_err(|error| undecodable(&self.id, error))?;
            }
            self.due = payloads::named_in(&chunk).map_err(|error| undecodable(&self.id, error))?.into();
            size += chunk.len();
            chunks.push(Some(chunk));
        }
        let mut blobs = self.reader.blobs(&ids)?.into_iter();
        // An empty payload stands for a lost one.
        let mut next_payload = || payloads::to_chunk(&blobs.next().flatten().unwrap_or_default());
        for chunk in chunks {
            writer.chunk(&chunk.unwrap_or_else(&mut next_payload));
        }
        Ok(size < WINDOW_BYTES)
    }

    /// Reads everything, compares it with its checksums, and decodes each row. `report` gets the progress, and returns whether
    /// to go on. The result says whether the backup can be restored.
    pub fn verify(mut self, mut report: impl FnMut(&Verification) -> bool) -> Verification {
        self.checks_rows = true;
        let mut state = Verification {
            backup: self.id.clone(),
            size_bytes: self.size_bytes(),
            missing: self.contents.all_missing(),
            lost_payloads: self.contents.lost_payloads,
            ..Verification::default()
        };
        while !state.verified && state.problem.is_none() && report(&state) {
            match self.next_bytes() {
                Ok(Some(bytes)) => state.checked_bytes += bytes.len() as u64,
                Ok(None) => state.verified = true,
                Err(error) => state.problem = Some(error.to_string()),
            }
        }
        state
    }
}

impl Read for StoredBackup {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.unread = self.next_bytes().map_err(io::Error::other)?.unwrap_or_default();
        }
        let length = buffer.len().min(self.unread.len());
        self.unread.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Writes a backup to a file that only its owner can read, and logs the progress. The file exists only when it is complete.
///
/// # Errors
/// See [`StoredBackup::open`]. Also if the file cannot be written.
pub fn fetch(archive: &Archive, entry: &Entry, to: &Path) -> Result<BackupContents, Error> {
    let mut backup = StoredBackup::open(archive, entry)?;
    let partial = to.with_added_extension("partial");
    let unwritable = |error: io::Error| Error::Settings(format!("cannot write {}: {error}", to.display()));
    let mut copy = || {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial);
        let (mut file, mut fetched_bytes, mut logged) = (file.map_err(unwritable)?, 0, Instant::now());
        while let Some(bytes) = backup.next_bytes()? {
            file.write_all(&bytes).map_err(unwritable)?;
            fetched_bytes += bytes.len();
            if logged.elapsed() >= PROGRESS_INTERVAL {
                logged = Instant::now();
                tracing::info!(backup = entry.id, fetched_bytes, size_bytes = backup.size_bytes(), "fetching a backup");
            }
        }
        file.sync_all().and_then(|()| std::fs::rename(&partial, to)).map_err(unwritable)
    };
    copy().inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
    Ok(backup.contents)
}

/// Describes all backups of a location.
///
/// # Errors
/// If the storage fails.
pub fn list(archive: &Archive) -> Result<StoredBackups, Error> {
    let entries = archive.list(None)?;
    let manifests = archive.manifests(&entries)?;
    // One may have expired since the listing.
    let existing = entries.into_iter().zip(manifests).filter(|(_, read)| !matches!(read, Err(Error::NotFound(_))));
    let backups = existing.map(|(entry, manifest)| describe(entry, manifest)).collect();
    Ok(StoredBackups { location: archive.location().to_owned(), backups })
}

fn describe(entry: Entry, manifest: Result<Manifest, Error>) -> api::StoredBackup {
    let read = manifest.and_then(|manifest| Ok((contents_of(&entry.id, &manifest)?, manifest)));
    let manifest = read.as_ref().ok().map(|(_, manifest)| manifest);
    let needs_key = matches!(read, Err(Error::Key(_))).then_some(true);
    api::StoredBackup {
        id: entry.id,
        cluster: entry.cluster,
        time_ms: entry.time_ms,
        complete: entry.is_complete,
        size_bytes: manifest.map(|manifest| manifest.bytes),
        stored_bytes: manifest.map(|manifest| manifest.stored_bytes),
        encrypted: manifest.map(|manifest| manifest.recipient.is_some()).or(needs_key),
        missing: read.as_ref().map(|(contents, _)| contents.all_missing()).unwrap_or_default(),
        problem: read.as_ref().err().map(Error::to_string),
    }
}

pub(crate) fn contents_of(id: &str, manifest: &Manifest) -> Result<BackupContents, Error> {
    serde_json::from_slice(&manifest.contents).map_err(|error| undecodable(id, error))
}

/// The checksum was right, so the likely cause is a newer version.
fn undecodable(id: &str, error: impl Display) -> Error {
    Error::Damaged(format!("the backup {id} cannot be decoded: {error}; use the version of willow that wrote it"))
}
