//! Copies one backup from the node to the storage. Everything here blocks the thread of the backups.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use tokio::{
    runtime::Handle,
    sync::{MappedMutexGuard, Mutex, MutexGuard},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use willow_archive::{Location, Part, PartWriter, Writer};
use willow_core::payload::PayloadRef;
use willow_node::{BackupError, GroupId, GroupPart, Node, PartReader, PartSummary, RowChunk, SnapshotError};

use super::read::head_length;
use crate::{Config, backend::BoxFuture};

/// How long a backup may keep snapshots open. The next one does not upload again what this one has stored.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(15 * 60);
/// About this many bytes of payloads are in memory at once.
const LOAD_BYTES: usize = 4 << 20;
/// Backups on the file system of the data directory leave this much free. The node refuses items at half of it.
const FREE_BYTES: u64 = 1 << 30;

/// Why a backup was not stored.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Open(#[from] BackupError),
    /// A group cannot be read any more.
    #[error(transparent)]
    Read(#[from] SnapshotError),
    #[error(transparent)]
    Storage(#[from] willow_archive::Error),
    #[error(
        "it took more than {} minutes, so the storage is too slow for this much new data; the next backup continues the upload",
        TIME_LIMIT.as_secs() / 60
    )]
    TooSlow,
    #[error(
        "the directory shares its file system with the data directory, and less than 1 GiB is free; mount another disk there, or \
         shorten --backup-retention"
    )]
    SharedDiskFull,
    #[error("the server is stopping")]
    Stopping,
}

/// The node, for a thread outside the runtimes.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) node: Node,
    pub(super) config: Arc<Config>,
    pub(super) runtime: Handle,
    pub(super) stopping: CancellationToken,
}

/// A backup that is in the storage.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) id: String,
    pub(super) time_ms: u64,
    /// The spaces that it lacks, with the reasons.
    pub(super) missing: BTreeMap<String, String>,
    pub(super) loss_warning: Option<String>,
}

/// The stored part of each group, for as long as the group does not change.
type KnownParts = BTreeMap<GroupId, (PartSummary, Part)>;

/// What the node in charge keeps between two backups.
#[derive(Debug)]
pub(super) struct Uploader {
    pub(super) writer: Writer,
    parts: KnownParts,
}

/// Something that keeps snapshots open. A task drops it at the deadline, even if this thread hangs in a call to the storage.
struct Expiring<T> {
    value: Arc<Mutex<Option<T>>>,
    _timer: AbortOnDropHandle<()>,
}

impl<T: Send + 'static> Expiring<T> {
    fn new(value: T, runtime: &Handle, deadline: Instant) -> Self {
        let value = Arc::new(Mutex::new(Some(value)));
        let expiring = Arc::clone(&value);
        let timer = runtime.spawn(async move {
            tokio::time::sleep_until(deadline.into()).await;
            drop(expiring.lock().await.take());
        });
        Self { value, _timer: AbortOnDropHandle::new(timer) }
    }

    /// The guard must not be held during a call to the storage.
    fn get(&self) -> Result<MappedMutexGuard<'_, T>, Failure> {
        MutexGuard::try_map(self.value.blocking_lock(), Option::as_mut).map_err(|_| Failure::TooSlow)
    }

    fn into_inner(self) -> Result<T, Failure> {
        self.value.blocking_lock().take().ok_or(Failure::TooSlow)
    }

    /// See [`Source::run`].
    fn run<R: Send + 'static>(
        &self,
        source: &Source,
        work: impl FnOnce(&mut T) -> BoxFuture<'_, Result<R, SnapshotError>> + Send + 'static,
    ) -> Result<R, Failure> {
        let value = Arc::clone(&self.value);
        source.run(async move {
            let mut value = value.lock().await;
            let value = value.as_mut().ok_or(Failure::TooSlow)?;
            Ok(work(value).await?)
        })?
    }
}

impl Source {
    /// Runs `work` as a task, and waits for it. Unlike `block_on`, this is safe while the runtime shuts down.
    pub(super) fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Result<T, Failure> {
        let ((sender, result), stopping) = (mpsc::channel(), self.stopping.clone());
        drop(self.runtime.spawn(async move {
            if let Some(done) = stopping.run_until_cancelled(work).await {
                let _gone = sender.send(done);
            }
        }));
        result.recv().map_err(|_| Failure::Stopping)
    }

    /// Fails if the backups go to the file system of the data directory, and that is nearly full.
    fn check_disk_space(&self) -> Result<(), Failure> {
        let Config { backup_to: Some(Location::Directory(directory)), data_dir, .. } = &*self.config else {
            return Ok(());
        };
        let device = |path: &Path| {
            let path = std::path::absolute(path).ok()?;
            path.ancestors().find_map(|path| path.metadata().ok()).map(|found| found.dev())
        };
        let is_low = self.node.free_disk_bytes().is_some_and(|free| free < FREE_BYTES);
        if is_low && device(directory) == device(data_dir) { Err(Failure::SharedDiskFull) } else { Ok(()) }
    }
}

impl Uploader {
    pub(super) const fn new(writer: Writer) -> Self {
        Self { writer, parts: BTreeMap::new() }
    }

    /// Stores a backup with everything that was acknowledged before this call.
    pub(super) fn back_up(&mut self, source: &Source) -> Result<Stored, Failure> {
        source.check_disk_space()?;
        let (node, time_ms) = (source.node.clone(), source.node.wall_clock_ms());
        let mut draft = self.writer.begin(time_ms);
        self.parts.retain(|_, (_, part)| draft.can_reuse(part));
        let known = self.parts.values().map(|(summary, _)| summary.clone()).collect();
        let backup = source.run(async move { node.backup_changes(known).await })??;
        let (deadline, mut included) = (Instant::now() + TIME_LIMIT, BTreeSet::new());
        let backup = Expiring::new(backup, &source.runtime, deadline);
        let next_part = || backup.get().map(|mut backup| backup.next_part());
        while let Some(part) = next_part()? {
            let (summary, stored) = match part {
                GroupPart::Unchanged(summary) => {
                    let stored = self.parts.remove(&summary.group()).map(|(_, part)| part);
                    let stored = stored.filter(|part| draft.reuse(part)).ok_or_else(no_longer_stored)?;
                    (summary, stored)
                }
                GroupPart::Changed(reader) => {
                    let group = reader.summary().group();
                    match copy_part(source, &Expiring::new(*reader, &source.runtime, deadline), draft.part()) {
                        Err(Failure::Read(error)) => {
                            backup.get()?.leave_out(group, error)?;
                            continue;
                        }
                        copied => copied?,
                    }
                }
            };
            backup.get()?.include(&summary)?;
            included.insert(summary.group());
            self.parts.insert(summary.group(), (summary, stored));
        }
        self.parts.retain(|group, _| included.contains(group));
        let (contents, missing) = backup.into_inner()?.finish();
        let json = serde_json::to_vec(&contents).map_err(|error| SnapshotError::Failed(error.to_string()))?;
        let entry = draft.commit(&json, missing.is_empty())?;
        Ok(Stored { id: entry.id, time_ms, missing, loss_warning: contents.loss_warning() })
    }
}

fn no_longer_stored() -> willow_archive::Error {
    willow_archive::Error::Conflict(
        "an unchanged group is no longer stored; the next backup writes it again".to_owned(),
    )
}

fn copy_part(
    source: &Source,
    reader: &Expiring<PartReader>,
    mut part: PartWriter<'_>,
) -> Result<(PartSummary, Part), Failure> {
    while let Some(rows) = reader.run(source, |reader| Box::pin(reader.next_rows()))? {
        source.check_disk_space()?;
        for RowChunk { bytes, payloads } in rows {
            let (head, body) = bytes.split_at(head_length(&bytes));
            part.record(head, body)?;
            copy_payloads(source, reader, payloads, &mut part)?;
        }
    }
    let summary = reader.get()?.summary().clone();
    Ok((summary, part.finish()?))
}

/// Reads only the payloads that the storage lacks.
fn copy_payloads(
    source: &Source,
    reader: &Expiring<PartReader>,
    payloads: Vec<PayloadRef>,
    part: &mut PartWriter<'_>,
) -> Result<(), Failure> {
    let mut payloads = payloads.into_iter();
    loop {
        let (mut wanted, mut bytes) = (Vec::new(), 0);
        while bytes < LOAD_BYTES
            && let Some(payload) = payloads.find(|payload| !part.keep_blob(&payload.id))
        {
            bytes += payload.len as usize;
            wanted.push(payload);
        }
        if wanted.is_empty() {
            return Ok(());
        }
        source.check_disk_space()?;
        let asked = wanted.clone();
        let loaded = reader.run(source, |reader| Box::pin(async move { reader.load(&asked).await }))?;
        for (payload, loaded) in wanted.into_iter().zip(loaded) {
            let Some(bytes) = loaded else {
                part.lost_blob(payload.id);
                continue;
            };
            if part.add_blob(&bytes)? != payload.id {
                return Err(SnapshotError::Failed("a payload was damaged in transit".to_owned()).into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_closed_at_the_deadline_while_the_thread_is_blocked() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
        let (snapshot, closed) = mpsc::channel::<()>();
        let expiring = Expiring::new(snapshot, runtime.handle(), Instant::now());
        assert_eq!(closed.recv_timeout(Duration::from_secs(60)), Err(mpsc::RecvTimeoutError::Disconnected));
        assert!(matches!(expiring.get(), Err(Failure::TooSlow)));
    }
}
