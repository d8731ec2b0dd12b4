//! The segmented log. The documentation of this crate describes the format.

mod capacity;
mod compact;
mod end;
mod flip;
mod format;
mod index;
mod mark;
mod open;
mod options;
mod record;
mod recover;
mod salvage;
mod scrub;
mod segment;
mod shared;
mod standby;
mod writer;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;

use self::format::{PAGE, RECORD_HEADER};
use self::index::Located;
use self::shared::{Done, Shared};
use self::standby::Standby;
use self::writer::{Writer, lock};
use crate::error::{IoError, ReadError, WriteError};
use crate::vfs::Vfs;

pub use self::capacity::Capacity;
pub use self::open::Recovered;
pub use self::options::{Options, Pace, Threading};
pub use self::record::{Bounds, Entry, GroupId, Record, StateKey};
pub use self::recover::TornTail;
pub use self::salvage::Salvaged;
pub use self::scrub::LogScrub;
pub use self::shared::{Counters, OnDurable};

/// If the last write and sync took longer than this, the next one is left to the writer's thread. The caller's thread
/// has other work to do.
const SHORT_WRITE: Duration = Duration::from_micros(500);
/// The same applies to submissions with more bytes.
const SHORT_WRITE_BYTES: u64 = 32 << 10;

/// A log shared by the Raft groups of a node.
///
/// Clones of this handle are cheap. Dropping the last one writes the queued records and closes the log. Records are
/// written in the order of [`Log::submit`]. When the writer is free, it writes all queued records with one write and
/// one sync (group commit).
///
/// Records can be read after `submit`, even before they are durable.
#[derive(Clone)]
pub struct Log {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Mutex<Shared>>,
    /// Wakes the writer thread.
    work: Arc<Condvar>,
    standby: Arc<Standby>,
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    options: Options,
    /// Used by the writer's thread, and by callers that write themselves. `None` after the thread has ended.
    writer: Arc<Mutex<Option<Writer>>>,
    /// The writer has requested a turn and is waiting for it.
    has_asked: AtomicBool,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").finish_non_exhaustive()
    }
}

/// Current statistics of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    /// Running totals.
    pub counters: Counters,
    /// Segments in use.
    pub segments: u64,
    /// Bytes of the segments in use.
    pub segment_bytes: u64,
    /// Bytes of entries that are not removed.
    pub live_bytes: u64,
    /// Bytes that wait to be written.
    pub queued_bytes: u64,
    /// The error that stopped writing, if there was one.
    pub poisoned: Option<String>,
}

impl Log {
    /// Queues records in this order and returns. Calls `on_durable` once: with `Ok` when the records are on disk, or
    /// with the reason why they will never be.
    ///
    /// All records of a submission become durable together if they fit in [`Options::max_batch_bytes`]. Otherwise they
    /// are split, and after a crash only the first part may be there. The callback runs on the writer's thread (or
    /// inside this call with [`Threading::Inline`]), so it must be fast. It may call the log.
    ///
    /// After an error, from this call or in the callback, the log is as if the records had never been submitted. The
    /// exception is [`WriteError::Poisoned`]: the records may then be there when the log is opened again.
    pub fn submit(
        &self,
        records: Vec<Record>,
        on_durable: impl FnOnce(Result<(), WriteError>) + Send + 'static,
    ) -> Result<(), WriteError> {
        self.enqueue(records, Box::new(on_durable))?;
        self.inner.wake_writer();
        Ok(())
    }

    /// Like [`Log::submit`], but writes the records on the thread of the caller if the writer is free and the disk is
    /// fast. The callback may then run inside this call. This is for a single small record: to wake another thread takes
    /// about as long as to write it.
    pub fn submit_and_write(
        &self,
        records: Vec<Record>,
        on_durable: impl FnOnce(Result<(), WriteError>) + Send + 'static,
    ) -> Result<(), WriteError> {
        self.enqueue(records, Box::new(on_durable))?;
        if self.inner.options.threading == Threading::Inline || !self.inner.write_now() {
            self.inner.wake_writer();
        }
        Ok(())
    }

    fn enqueue(&self, records: Vec<Record>, on_durable: OnDurable) -> Result<(), WriteError> {
        let inner = &*self.inner;
        let bytes: u64 = records.iter().map(shared::encoded_len).sum();
        inner.standby.retry();
        let mut shared = lock(&inner.shared);
        shared.check_open()?;
        inner.check_capacity(&shared, &records, bytes)?;
        shared.enqueue(records, on_durable, &inner.options).map_err(|(_, error)| error)
    }

    /// Submits records and waits until they are durable.
    pub fn append(&self, records: Vec<Record>) -> Result<(), WriteError> {
        let (tell, told) = mpsc::sync_channel(1);
        self.submit(records, move |result| {
            // Sending fails only if the caller has gone.
            drop(tell.send(result));
        })?;
        told.recv().unwrap_or(Err(WriteError::Closed))
    }

    /// Sets a small durable value of a group and waits until it is durable.
    pub fn save_state(&self, group: GroupId, key: StateKey, value: Bytes) -> Result<(), WriteError> {
        self.append(vec![Record::State { group, key, value }])
    }

    /// The last submitted value for a key of a group.
    pub fn load_state(&self, group: GroupId, key: StateKey) -> Option<Bytes> {
        lock(&self.inner.shared).index.state(group, key)
    }

    /// Ids of the groups that the log knows, in order.
    pub fn groups(&self) -> Vec<GroupId> {
        lock(&self.inner.shared).index.groups.keys().copied().collect()
    }

    /// The range of entries of a group. All zero for an unknown group.
    pub fn bounds(&self, group: GroupId) -> Bounds {
        lock(&self.inner.shared).index.bounds(group).unwrap_or_default()
    }

    /// The term of an entry, without reading the disk.
    pub fn term(&self, group: GroupId, index: u64) -> Option<u64> {
        lock(&self.inner.shared).index.term(group, index)
    }

    /// Returns the existing entries of `range`, in order. Stops before the payloads exceed `max_bytes`, but returns at
    /// least one entry, so that callers always make progress.
    ///
    /// Does not block writes, and still works after a failed write.
    pub fn read(&self, group: GroupId, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        let located = lock(&self.inner.shared).index.locate(group, range, max_bytes);
        let mut entries = Vec::with_capacity(located.len());
        for place in located {
            entries.push(match place {
                Located::Memory(entry) => entry,
                Located::Disk { segment, offset, len, index, term } => {
                    let mut bytes = vec![0; RECORD_HEADER + len as usize];
                    let offset = u64::from(offset);
                    segment.read(&mut bytes, offset)?;
                    let payload = format::decode_entry(bytes.into(), group, index, term)
                        .ok_or_else(|| ReadError::Corrupt { path: segment.path.clone(), offset, group, index })?;
                    Entry { index, term, payload }
                }
            });
        }
        Ok(entries)
    }

    /// Whether the log can accept any new work. Returns an error while there is still space for work that has already
    /// started, so that callers can refuse new work early.
    pub fn writable(&self) -> Result<(), WriteError> {
        match self.capacity(0) {
            (Capacity::LastSegment | Capacity::Enough, _) => Ok(()),
            (_, cause) => cause.map_or(Ok(()), Err),
        }
    }

    /// The work that the log can accept, if its next entry has `bytes` bytes, and why this is not [`Capacity::Enough`].
    pub fn capacity(&self, bytes: u64) -> (Capacity, Option<WriteError>) {
        let inner = &*self.inner;
        inner.standby.retry();
        let shared = lock(&inner.shared);
        if let Err(error) = shared.check_open() {
            return (Capacity::Nothing, Some(error));
        }
        match inner.standby.failure() {
            None => (Capacity::Enough, None),
            Some(cause) => {
                let left = shared.remaining.saturating_sub(shared.queued_bytes);
                let capacity = Capacity::in_last_segment(left, bytes, inner.options.reserve_bytes);
                (capacity, Some(writer::no_segment(&cause)))
            }
        }
    }

    /// The number of the batch that waits for the disk, if there is one. If it stays the same, the disk hangs.
    pub fn unfinished_batch(&self) -> Option<u64> {
        let shared = lock(&self.inner.shared);
        let is_idle = shared.queue.is_empty() && shared.inflight.is_empty();
        (!is_idle).then_some(shared.counters.batches)
    }

    /// Statistics for metrics.
    pub fn stats(&self) -> Stats {
        let shared = lock(&self.inner.shared);
        let held = shared.index.segments.values();
        Stats {
            counters: shared.counters,
            segments: shared.index.segments.len() as u64,
            segment_bytes: held.clone().map(|held| held.segment.bytes).sum(),
            live_bytes: held.map(|held| held.live).sum(),
            queued_bytes: shared.queued_bytes,
            poisoned: shared.poisoned.as_ref().map(ToString::to_string),
        }
    }

    /// Writes the queued records, marks the log as complete, and ends the threads. Later submissions fail with
    /// [`WriteError::Closed`]. Reads still work.
    pub fn close(&self) {
        self.inner.close();
    }
}

impl Inner {
    fn check_capacity(&self, shared: &Shared, records: &[Record], bytes: u64) -> Result<(), WriteError> {
        let max = self.options.max_queued_bytes;
        let queued = shared.queued_bytes.saturating_add(bytes);
        if queued > max {
            return Err(WriteError::QueueFull { bytes: queued, max });
        }
        let entry = records
            .iter()
            .find_map(|record| if let Record::Entry { group, .. } = record { Some(*group) } else { None });
        let reserve = match entry {
            None => 0,
            Some(group) if Some(group) == self.options.vital_group => self.options.reserve_bytes / 2,
            Some(_) => self.options.reserve_bytes,
        };
        // Twice the size, because small batches have headers and padding.
        self.check_reserve(shared, reserve.saturating_add(bytes.saturating_mul(2)))
    }

    /// Returns an error if no new segment can be created and less than `reserve` is left in the current one.
    fn check_reserve(&self, shared: &Shared, reserve: u64) -> Result<(), WriteError> {
        match self.standby.failure() {
            Some(cause) if shared.remaining < shared.queued_bytes.saturating_add(reserve) => {
                Err(writer::no_segment(&cause))
            }
            _ => Ok(()),
        }
    }

    /// Writes the first submission of the queue, unless this could take long: because the writer is busy, the disk is
    /// slow, the submission is large, or it needs a new segment. Returns whether the writer's thread has nothing to do.
    fn write_now(&self) -> bool {
        let Ok(mut writer) = self.writer.try_lock() else { return false };
        let Some(writer) = writer.as_mut().filter(|writer| writer.last_write <= SHORT_WRITE) else { return false };
        let first_bytes = {
            let shared = lock(&self.shared);
            let Some(first) = shared.queue.front() else { return true };
            if first.bytes > SHORT_WRITE_BYTES || shared.remaining < 2 * first.bytes + PAGE as u64 {
                return false;
            }
            first.bytes
        };
        let was_sealed = writer.sealed;
        // The writer is locked until the callbacks have run, so that they run in order.
        run(writer.commit(&self.shared, first_bytes).unwrap_or_default());
        // The thread waits without a time limit while the log is sealed. It has to seal it again later.
        !was_sealed && lock(&self.shared).queue.is_empty()
    }

    fn wake_writer(self: &Arc<Self>) {
        match (self.options.threading, &self.options.pace) {
            (Threading::Threads, _) => self.work.notify_one(),
            (Threading::Inline, None) => self.pump_inline(),
            (Threading::Inline, Some(pace)) => self.ask_for_turn(pace.as_ref()),
        }
    }

    /// Schedules a write when `pace` allows it. The write takes all records that are queued by then.
    fn ask_for_turn(self: &Arc<Self>, pace: &dyn Pace) {
        if self.has_asked.swap(true, Ordering::Relaxed) {
            return;
        }
        // If the log is closed in the meantime, the queue has already been written.
        let this = Arc::downgrade(self);
        pace.turn(Box::new(move || {
            let Some(inner) = this.upgrade() else { return };
            inner.has_asked.store(false, Ordering::Relaxed);
            while inner.commit_inline() && lock(&inner.shared).queue.is_empty() {}
            if let Some(pace) = &inner.options.pace
                && !lock(&inner.shared).queue.is_empty()
            {
                inner.ask_for_turn(pace.as_ref());
            }
        }));
    }

    fn pump_inline(&self) {
        while self.commit_inline() {}
    }

    /// Commits one batch and does some maintenance. Returns false if there was nothing to do.
    fn commit_inline(&self) -> bool {
        let mut guard = lock_writer(&self.writer);
        let Some(writer) = guard.as_mut() else { return false };
        let committed = writer.commit(&self.shared, self.options.max_batch_bytes);
        let tidied = writer.maintain(&self.shared);
        drop(guard);
        let worked = committed.is_some() || tidied.more;
        run(committed.unwrap_or_default());
        run(tidied.done);
        worked
    }

    fn close(&self) {
        lock(&self.shared).closed = true;
        self.work.notify_all();
        if self.options.threading == Threading::Inline {
            self.pump_inline();
            // Without its writer, the directory can be opened again, even if a caller still has a handle for reading.
            let done = lock_writer(&self.writer).take().map(|mut writer| writer.seal(&self.shared));
            run(done.unwrap_or_default());
        }
        let threads = {
            let mut threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *threads)
        };
        // A callback may drop the last handle on the writer's own thread. That thread then ends by itself.
        let own = std::thread::current().id();
        if threads.iter().any(|thread| thread.thread().id() == own) {
            return;
        }
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a log thread panicked");
            }
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

fn run(done: Vec<Done>) {
    for (callback, result) in done {
        callback(result);
    }
}

fn lock_writer(writer: &Mutex<Option<Writer>>) -> MutexGuard<'_, Option<Writer>> {
    writer.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Closes the writer and fails all waiting work when the writer's thread ends, even after a panic.
struct WriterEnds {
    writer: Arc<Mutex<Option<Writer>>>,
    shared: Arc<Mutex<Shared>>,
    standby: Arc<Standby>,
}

impl Drop for WriterEnds {
    fn drop(&mut self) {
        self.standby.stop();
        // This also unlocks the directory.
        drop(lock_writer(&self.writer).take());
        if !std::thread::panicking() {
            return;
        }
        let error = io::Error::other("the writer of the log panicked");
        let cause = IoError::new("write", Path::new("the log"), error);
        let done = {
            let mut shared = lock(&self.shared);
            shared.poisoned = Some(cause.clone());
            shared.fail_all(&WriteError::Poisoned { cause })
        };
        run(done);
    }
}

/// The writer's thread: commits the queue, does maintenance, and waits for more.
fn run_writer(shared_writer: Arc<Mutex<Option<Writer>>>, shared: Arc<Mutex<Shared>>, work: &Condvar) {
    let Some((idle, standby)) =
        lock_writer(&shared_writer).as_ref().map(|writer| (writer.options.idle_seal, Arc::clone(&writer.standby)))
    else {
        return;
    };
    let _ends = WriterEnds { writer: Arc::clone(&shared_writer), shared: Arc::clone(&shared), standby };
    loop {
        // Other threads write here only between two rounds.
        let mut guard = lock_writer(&shared_writer);
        let Some(writer) = guard.as_mut() else { return };
        let done = writer.commit(&shared, writer.options.max_batch_bytes);
        let worked = done.is_some();
        run(done.unwrap_or_default());
        let tidied = writer.maintain(&shared);
        run(tidied.done);
        if worked || tidied.more {
            continue;
        }
        let (sequence, is_sealed) = (writer.sequence, writer.sealed);
        let state = lock(&shared);
        if !state.queue.is_empty() {
            continue;
        }
        if state.closed {
            drop(state);
            run(writer.seal(&shared));
            return;
        }
        drop(guard);
        let timed_out = match idle.filter(|_| !is_sealed) {
            None => {
                drop(work.wait(state).unwrap_or_else(PoisonError::into_inner));
                false
            }
            Some(idle) => {
                let (state, result) = work.wait_timeout(state, idle).unwrap_or_else(PoisonError::into_inner);
                result.timed_out() && state.queue.is_empty()
            }
        };
        if timed_out
            && let Some(writer) = lock_writer(&shared_writer).as_mut().filter(|writer| writer.sequence == sequence)
        {
            run(writer.seal(&shared));
        }
    }
}
