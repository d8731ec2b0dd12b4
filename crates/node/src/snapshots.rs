//! The snapshots of a group. They are written in chunks between applies, and read in chunks at the start.
//!
//! The machine keeps the old version of a row that changes before it was read. So a snapshot shows one moment, and an
//! apply waits for at most one chunk.

mod digest;
mod directories;
pub(crate) mod first_snapshot;
mod incoming;
mod outgoing;
pub(crate) mod payload_holds;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use willow_core::snapshot::payloads::named_in;
use willow_core::snapshot::{Reader, Restore};
use willow_core::{LogVersion, Machine};
use willow_model::bugs::{self, Bug};
use willow_storage::payloads::PayloadId;
use willow_storage::snapshot::{SnapshotReader, SnapshotStore, SnapshotWriter};

use self::digest::LastDigest;
use self::incoming::Incoming;
use crate::payloads::{Payloads, id_of};
use crate::record::{self, EntryId, SnapshotHead};
use crate::replica::snapshot_policy::Kept;
use crate::replica::{Replica, State};
use crate::runtime::tasks::{Tasks, stepping};
use crate::snapshots::first_snapshot::FIRST_ENTRY;
use crate::status::stats::{Counters, load, micros};
use crate::{Config, GroupId, SnapshotError, StartError};

pub(crate) use self::directories::{dir, groups, remove_dir, try_groups};
pub(crate) use self::incoming::ReceivedSnapshot;
pub(crate) use self::outgoing::OutgoingSnapshot;

/// The newest intact snapshot of a group that is not open. Blocks the thread.
pub(crate) fn newest_snapshot(config: &Config, group: GroupId) -> Result<Option<SnapshotReader>, StartError> {
    newest_intact(&open_store(config, group)?)
}

fn open_store(config: &Config, group: GroupId) -> Result<SnapshotStore, StartError> {
    let store = SnapshotStore::open(Arc::clone(&config.vfs), &dir(config, group), config.snapshots);
    store.map_err(|error| StartError::Storage(error.to_string()))
}

/// Skips damaged snapshots, but not those that cannot be read for another reason, such as a missing permission.
fn newest_intact(store: &SnapshotStore) -> Result<Option<SnapshotReader>, StartError> {
    let latest = store.latest().map_err(failed)?;
    let is_intact = |error: &_| matches!(error, willow_storage::SnapshotError::Io(cause) if !cause.is_unreadable());
    latest.refused.into_iter().find(is_intact).map_or(Ok(latest.snapshot), |error| Err(failed(error).into()))
}

/// The snapshots of a group. The newest one is sent to other nodes, and read at the next start.
#[derive(Debug)]
pub(crate) struct Snapshots {
    group: GroupId,
    store: SnapshotStore,
    payloads: Arc<Payloads>,
    chunk_bytes: usize,
    /// The newest version of the log that this node can follow.
    log_version: LogVersion,
    stats: Arc<Counters>,
    /// The newest one. The state of this node always includes it.
    latest: Mutex<Option<SnapshotInfo>>,
    /// The last entry of the snapshot before the newest one. The log is kept from there on, so that this snapshot can replace a
    /// damaged newest one.
    fallback: Mutex<Option<EntryId>>,
    /// The newest snapshot could not be read when it was to be sent. So another one is written, even of the same state.
    is_damaged: Arc<AtomicBool>,
    /// The older snapshot is large. So another one is written, even of the same state.
    is_older_large: AtomicBool,
    kept: Mutex<Kept>,
    digest: Mutex<Option<LastDigest>>,
    /// Held while a snapshot is written or installed, because only one task at a time can read the machine like this.
    /// See [`Snapshots::lock`].
    busy: Arc<tokio::sync::Mutex<()>>,
    incoming: Incoming,
    /// The node stops. The current snapshot is aborted, and no others are written.
    is_stopped: AtomicBool,
}

/// A snapshot on disk.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotInfo {
    pub(crate) id: u64,
    pub(crate) head: SnapshotHead,
}

/// What became of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// It is there, or the newest one has the same state already.
    Done,
    /// A space is being detached. Another snapshot can be written when the group of the space has a leader.
    NotNow,
}

/// A snapshot that was started.
struct StartedSnapshot {
    reader: Reader,
    head: SnapshotHead,
    log_bytes: u64,
    log_commands: u64,
    size_estimate: u64,
}

impl Snapshots {
    /// Opens the directory and finds the newest intact snapshot. If `is_first`, this node has just written the only one, and
    /// does not read it again.
    pub(crate) fn open(config: &Config, group: GroupId, replica: &Replica, is_first: bool) -> Result<Self, StartError> {
        let stats = Arc::clone(&replica.stats);
        let store = open_store(config, group)?;
        let first = if is_first { store.ids().map_err(failed)?.pop() } else { None };
        let newest = match first {
            Some(id) => Some(store.read(id).map_err(failed)?),
            None => newest_intact(&store)?,
        };
        let latest = match newest {
            None => None,
            Some(reader) => {
                stats.snapshot_bytes.store(reader.file_bytes(), Ordering::Relaxed);
                Some(SnapshotInfo { id: reader.id(), head: record::decode(reader.meta())? })
            }
        };
        let is_older = |id: &u64| latest.as_ref().is_some_and(|latest| *id < latest.id);
        let older = store.ids().map_err(failed)?.into_iter().find(is_older).and_then(|id| store.read(id).ok());
        let older_bytes = older.as_ref().map_or(0, SnapshotReader::file_bytes);
        let kept = Kept { newest_bytes: load(&stats.snapshot_bytes), older_bytes, newest_estimate: 0 };
        let fallback = older.and_then(|reader| record::decode::<SnapshotHead>(reader.meta()).ok()?.last);
        Ok(Self {
            group,
            store,
            payloads: Arc::clone(&replica.payloads),
            fallback: Mutex::new(fallback),
            is_damaged: Arc::default(),
            is_older_large: AtomicBool::new(false),
            kept: Mutex::new(kept),
            digest: Mutex::default(),
            chunk_bytes: config.snapshot_chunk_bytes,
            log_version: config.log_version,
            stats,
            latest: Mutex::new(latest),
            busy: Arc::default(),
            incoming: Incoming::new(Arc::clone(&config.entropy)),
            is_stopped: AtomicBool::new(false),
        })
    }

    /// Removes the snapshots that [`Snapshots::open`] has skipped. Otherwise, the next snapshot would push the last intact one out
    /// of the store. Blocks the thread.
    pub(crate) fn remove_skipped(&self) {
        let newest = self.latest().map(|newest| newest.id);
        for id in self.store.ids().unwrap_or_default().into_iter().filter(|id| Some(*id) > newest) {
            if let Err(error) = self.store.remove(id) {
                tracing::warn!(group = %self.group, %error, "a damaged snapshot could not be removed");
            }
        }
    }

    /// Makes this snapshot the newest one.
    fn set_latest(&self, info: SnapshotInfo, bytes: u64) {
        let before = self.latest.lock().replace(info);
        *self.fallback.lock() = before.and_then(|before| before.head.last);
        self.is_damaged.store(false, Ordering::Relaxed);
        self.is_older_large.store(false, Ordering::Relaxed);
        self.stats.snapshot_bytes.store(bytes, Ordering::Relaxed);
        let mut kept = self.kept.lock();
        kept.older_bytes = std::mem::replace(&mut kept.newest_bytes, bytes);
    }

    /// The sizes of the snapshots on disk.
    pub(crate) fn kept(&self) -> Kept {
        *self.kept.lock()
    }

    /// Lets the next snapshot be written even if the newest one has the same state, so that it replaces the older one.
    pub(crate) fn write_even_if_unchanged(&self) {
        self.is_older_large.store(true, Ordering::Relaxed);
    }

    fn replace_state(&self, replica: &Replica, machine: Machine, head: SnapshotHead) {
        self.kept.lock().newest_estimate = machine.size_estimate();
        let SnapshotHead { last, members_at, members, .. } = head;
        replica.install(State { machine, applied: last, members_at, members, ..State::default() });
    }

    /// The log must be kept after this entry: see [`Snapshots::fallback`]. `None` if all of it must be kept.
    pub(crate) fn fallback(&self) -> Option<EntryId> {
        *self.fallback.lock()
    }

    /// Whether every snapshot on disk includes this entry, so that neither they nor the fallback need anything older. Blocks the
    /// thread.
    pub(crate) fn all_include(&self, index: u64) -> bool {
        let includes = |last: Option<EntryId>| last.is_some_and(|last| last.index >= index);
        let last_of = |id| record::decode::<SnapshotHead>(self.store.read(id).ok()?.meta()).ok()?.last;
        includes(self.fallback()) && self.store.ids().is_ok_and(|ids| ids.into_iter().map(last_of).all(includes))
    }

    /// Whether a snapshot has to replace the newest one, because that cannot be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Aborts the current snapshot, and writes no others.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Lets the directory be opened again. The consensus library may keep a handle of this for long.
    pub(crate) fn release(&self) {
        self.store.release();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// The newest snapshot.
    pub(crate) fn latest(&self) -> Option<SnapshotInfo> {
        self.latest.lock().clone()
    }

    /// The head of the newest snapshot.
    pub(crate) fn latest_head(&self) -> Option<SnapshotHead> {
        self.latest().map(|kept| kept.head)
    }

    /// Replaces the state of `replica` by the newest snapshot, if there is one. Only for a node that is starting. Blocks the
    /// thread until all is read.
    pub(crate) fn restore_newest(&self, replica: &Replica) -> Result<(), SnapshotError> {
        self.latest().map_or(Ok(()), |newest| self.restore(newest.id, replica))
    }

    /// Replaces the state of `replica` by snapshot `id`. Blocks the thread until all is read. The caller must hold
    /// [`Snapshots::lock`], unless the node is starting.
    pub(crate) fn restore(&self, id: u64, replica: &Replica) -> Result<(), SnapshotError> {
        let mut reader = self.store.read(id).map_err(failed)?;
        let head = record::decode(reader.meta()).map_err(failed)?;
        let mut restore = Restore::new(self.log_version);
        // The first chunk says whether this build can read the snapshot at all.
        restore.push(&reader.next_chunk().map_err(failed)?.unwrap_or_default()).map_err(failed)?;
        let read_rest = || {
            while let Some(chunk) = reader.next_chunk().map_err(failed)? {
                restore.push(&chunk).map_err(failed)?;
            }
            restore.finish().map_err(failed)
        };
        // The catalogue is small, and every request reads it.
        let machine = if self.group == GroupId::CATALOGUE {
            read_rest()?
        } else {
            replica.unload();
            read_rest().inspect_err(|_| replica.lose())?
        };
        self.replace_state(replica, machine, head);
        Ok(())
    }

    /// Replaces the state of `replica` by this machine, which is that of the group's first snapshot. If there is a newer
    /// one, this reads it. Only for a node that is starting.
    pub(crate) fn begin_with(&self, machine: Machine, replica: &Replica) -> Result<(), SnapshotError> {
        match self.latest_head() {
            Some(head) if head.last == Some(FIRST_ENTRY) => self.replace_state(replica, machine, head),
            _ => self.restore_newest(replica)?,
        }
        Ok(())
    }

    /// Whether a task has [`Snapshots::lock`].
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.try_lock().is_err()
    }

    /// Waits until no snapshot is written, received or installed. While the guard exists, no other task can do so.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.busy).lock_owned().await
    }

    /// Writes a snapshot of `replica`, while applies go on. This does nothing if the newest snapshot has the same
    /// state, or if a newer one is coming from the leader. `now_ms` is monotonic.
    pub(crate) async fn write(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        now_ms: u64,
        tasks: &dyn Tasks,
    ) -> Result<Written, SnapshotError> {
        let busy = self.lock().await;
        let (is_unloaded, applied) = replica.blocking_read(|state| (state.is_unloaded, state.applied));
        if is_unloaded {
            return Err(failed("the snapshot from the leader could not be installed; restart this node"));
        }
        if self.is_newer_one_coming(applied, now_ms) {
            return Ok(Written::Done);
        }
        let mut writing = SnapshotJob::new(Arc::clone(self), Arc::clone(replica), busy);
        let written = stepping(tasks, move || writing.step()).await;
        written.unwrap_or_else(|| Err(failed("the writer failed")))
    }

    /// Breaks if there is nothing to write.
    fn begin(&self, replica: &Replica) -> ControlFlow<Written, StartedSnapshot> {
        let newest = self.latest.lock().as_ref().map(|kept| kept.head.last);
        replica.blocking_write(|state| {
            if newest == Some(state.applied) && !self.is_damaged() && !self.is_older_large.load(Ordering::Relaxed) {
                return ControlFlow::Break(Written::Done);
            }
            if !state.founding.is_empty() && !bugs::is_on(Bug::SpaceLeftOutTooEarly) {
                return ControlFlow::Break(Written::NotNow);
            }
            replica.recent_payloads.begin_snapshot();
            ControlFlow::Continue(StartedSnapshot {
                reader: state.machine.snapshot_begin(),
                head: SnapshotHead {
                    group: self.group.0,
                    last: state.applied,
                    members_at: state.members_at,
                    members: state.members.clone(),
                },
                log_bytes: load(&self.stats.log_bytes),
                log_commands: load(&self.stats.log_commands),
                size_estimate: state.machine.size_estimate(),
            })
        })
    }
}

/// A snapshot that is being written. Each step blocks the thread.
struct SnapshotJob {
    snapshots: Arc<Snapshots>,
    replica: Arc<Replica>,
    started: Instant,
    /// `None` before the first step and after the last one.
    started_snapshot: Option<(StartedSnapshot, SnapshotWriter)>,
    /// The payloads in the chunks so far, if the store cannot write all of its own. Those that are unwritten may be the very ones
    /// that this snapshot is to free.
    named: Option<Vec<PayloadId>>,
    /// The longest time that an apply had to wait.
    longest: Duration,
    /// Held until the end, even if no task waits for the result.
    _busy: OwnedMutexGuard<()>,
}

impl SnapshotJob {
    fn new(snapshots: Arc<Snapshots>, replica: Arc<Replica>, busy: OwnedMutexGuard<()>) -> Self {
        Self {
            named: (snapshots.payloads.is_failing() && !bugs::is_on(Bug::FreeingNeedsSpace)).then(Vec::new),
            snapshots,
            replica,
            started: Instant::now(),
            started_snapshot: None,
            longest: Duration::ZERO,
            _busy: busy,
        }
    }

    /// Executes one step. Breaks after the last one.
    fn step(&mut self) -> ControlFlow<Result<Written, SnapshotError>> {
        match self.advance() {
            Ok(flow) => flow.map_break(Ok),
            Err(error) => {
                self.snapshots.stats.snapshots_failed.fetch_add(1, Ordering::Relaxed);
                ControlFlow::Break(Err(error))
            }
        }
    }

    fn advance(&mut self) -> Result<ControlFlow<Written>, SnapshotError> {
        let snapshots = &*self.snapshots;
        let Some((started_snapshot, writer)) = &mut self.started_snapshot else {
            let started_snapshot = match snapshots.begin(&self.replica) {
                ControlFlow::Continue(started_snapshot) => started_snapshot,
                ControlFlow::Break(written) => return Ok(ControlFlow::Break(written)),
            };
            let created = record::encode(&started_snapshot.head)
                .map_err(failed)
                .and_then(|meta| Ok(snapshots.store.create(&meta)?));
            match created {
                Ok(writer) => self.started_snapshot = Some((started_snapshot, writer)),
                Err(error) => {
                    self.replica.blocking_write(|state| state.machine.snapshot_abort(started_snapshot.reader));
                    return Err(error);
                }
            }
            return Ok(ControlFlow::Continue(()));
        };
        if snapshots.is_stopped() {
            return Err(failed("aborted, because the node is stopping"));
        }
        let (chunk, took, is_cancelled) = self.replica.blocking_write(|state| {
            let started = Instant::now();
            let is_cancelled = state.machine.is_snapshot_cancelled(&started_snapshot.reader);
            let chunk = state.machine.snapshot_next(&mut started_snapshot.reader, snapshots.chunk_bytes);
            (chunk, started.elapsed(), is_cancelled)
        });
        if is_cancelled {
            return Ok(ControlFlow::Break(Written::NotNow));
        }
        self.longest = self.longest.max(took);
        if let (Some(named), Some(chunk)) = (&mut self.named, &chunk) {
            named.extend(named_in(chunk).map_err(failed)?.into_iter().map(id_of));
        }
        match chunk {
            Some(chunk) => Ok(ControlFlow::Continue(writer.write_chunk(&chunk)?)),
            None => self.finish().map(|()| ControlFlow::Break(Written::Done)),
        }
    }

    fn finish(&mut self) -> Result<(), SnapshotError> {
        let Some((started_snapshot, writer)) = self.started_snapshot.take() else { return Ok(()) };
        let StartedSnapshot { head, log_bytes, log_commands, size_estimate, .. } = started_snapshot;
        let payloads = &self.snapshots.payloads;
        match &self.named {
            _ if bugs::is_on(Bug::SnapshotBeforePayloads) => {}
            Some(named) => payloads.store.flush_only(named).map_err(willow_storage::SnapshotError::from)?,
            None => payloads.flush()?,
        }
        let info = writer.finish()?;
        self.replica.recent_payloads.snapshot_written();
        let (snapshots, stats) = (&*self.snapshots, &*self.snapshots.stats);
        snapshots.set_latest(SnapshotInfo { id: info.id, head }, info.bytes);
        snapshots.kept.lock().newest_estimate = size_estimate;
        stats.log_bytes.fetch_sub(log_bytes, Ordering::Relaxed);
        stats.log_commands.fetch_sub(log_commands, Ordering::Relaxed);
        stats.snapshots.fetch_add(1, Ordering::Relaxed);
        stats.snapshot_us.store(micros(self.started.elapsed()), Ordering::Relaxed);
        stats.snapshot_chunk_max_us.store(micros(self.longest), Ordering::Relaxed);
        let took = self.started.elapsed();
        tracing::info!(group = %snapshots.group, bytes = info.bytes, ?took, "snapshot written");
        Ok(())
    }
}

/// An unfinished snapshot is aborted.
impl Drop for SnapshotJob {
    fn drop(&mut self) {
        if let Some((StartedSnapshot { reader, .. }, _writer)) = self.started_snapshot.take() {
            self.replica.blocking_write(|state| state.machine.snapshot_abort(reader));
        }
        // The snapshot may have been the last one who needed them.
        let removed = self.replica.blocking_write(|state| state.machine.take_removed());
        self.replica.drop_spaces(removed);
    }
}

fn failed(error: impl std::fmt::Display) -> SnapshotError {
    SnapshotError::Failed(error.to_string())
}
