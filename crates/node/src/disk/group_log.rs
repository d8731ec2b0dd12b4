//! One group's part of the node's log. It keeps writes that storage cannot take now.
//!
//! ```text
//!  write ──► storage ──durable──► done()
//!     │         │
//!     └─────────┴─ no space ► waiting ──(space again: retry, oldest first)──► storage
//! ```
//! The consensus library stops the node after any failed write. This is not necessary if the disk is full. So the write
//! waits here, without an acknowledgement, until there is capacity. This is rare: before the disk is full, the node refuses new
//! commands, except those that free space.
//!
//! A failed sync is different, because it is unknown what is on disk. It is never retried, and `done` is never called. So
//! nothing that depends on this write is acknowledged, but the node can still serve reads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use willow_storage::WriteError;
use willow_storage::log::{Bounds, Capacity, Entry, Log, Record};

use crate::record::{self, RecordError};
use crate::status::stats::Counters;
use crate::{GroupId, Unavailable};

/// Names of the small durable values of a group.
pub(crate) mod key {
    /// [`crate::record::VoteRecord`].
    pub(crate) const VOTE: u16 = 1;
    /// [`crate::record::EntryId`] of the last purged entry.
    pub(crate) const PURGED: u16 = 2;
    /// [`crate::record::EntryId`] of an entry that is known to be committed.
    pub(crate) const COMMITTED: u16 = 3;
    /// [`crate::record::Members`] of the newest membership entry in the log. Empty if unknown.
    pub(crate) const MEMBERS: u16 = 4;
    /// [`crate::record::EntryId`] of the last entry that this node had when it left the group. Empty if it never did.
    pub(crate) const LEFT: u16 = 5;
    /// Not empty while this node is outside of the group after it left it.
    pub(crate) const IS_OUT: u16 = 6;
    /// Always empty. It is written to see whether the disk works.
    pub(crate) const PROBE: u16 = 7;
    /// [`crate::repair::RepairRecord`].
    pub(crate) const REPAIR: u16 = 8;
    /// Only in the catalogue: see [`crate::repair::last_suspect_group`].
    pub(crate) const LAST_SUSPECT_GROUP: u16 = 9;
    /// Only in the catalogue: the number of the last scrub that this node has finished.
    pub(crate) const SCRUB_DONE: u16 = 10;
    /// The last scrub for which the snapshots and the entries of the group were replaced, and whether this node had the group then.
    pub(crate) const SCRUBBED: u16 = 11;
}

/// A log that has no capacity for so many bytes counts as full.
pub(crate) const SMALL_ENTRY: u64 = 4096;

/// Hears when the log stops and starts to take writes.
pub(crate) trait LogEvents: Send + Sync {
    /// The log takes no writes now. After a failed sync, this stays so until a restart. May be called repeatedly.
    fn log_stalled(&self, reason: Unavailable);
    /// The log has capacity only for some new work. Writes in flight continue. May be called repeatedly.
    fn log_limited(&self, capacity: Capacity, reason: Unavailable);
    /// The log takes everything again, and all writes that waited are durable.
    fn log_resumed(&self);
}

/// Called when the records are durable. If they never will be, it is dropped.
pub(crate) type Done = Box<dyn FnOnce() + Send>;

struct Write {
    records: Vec<Record>,
    done: Done,
    /// Whether to write this on the current thread. For a small write, waking the writer's thread takes as long.
    is_quick: bool,
}

/// Whether new writes go to storage.
///
/// ```text
///  Writable             ── storage has no space ────────────────────────────► Stalled
///  Writable             ── storage got a write without the one before it ───► EarlierWriteMissing
///  EarlierWriteMissing  ── the result of the earlier write came ────────────► Stalled
///  Stalled              ── all writes that waited are durable ──────────────► Writable
///  any of these         ── a write is lost ─────────────────────────────────► Failed
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LogState {
    /// Yes.
    #[default]
    Writable,
    /// No. Storage has refused a write because an earlier one is missing. The result of the earlier one will say why, so
    /// [`LogEvents`] has not been called yet.
    EarlierWriteMissing,
    /// No, writes wait until there is capacity. [`LogEvents`] has been called.
    Stalled,
    /// No, because a write is lost. Only a restart ends this. [`LogEvents`] has been called.
    Failed,
}

/// What happens to a write that storage did not take.
enum FailedWrite {
    /// It waits for an earlier write, which has failed.
    WaitsForEarlier,
    /// It waits for capacity.
    WaitsForCapacity,
    /// It is never retried, and its callback must be dropped.
    Lost(#[expect(dead_code, reason = "kept only to be dropped")] Write),
}

/// The event after a successful write, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Resumed,
    /// A write is missing, but no earlier write has failed.
    WriteMissing,
}

/// The writes that are not durable yet.
#[derive(Default)]
struct PendingWrites {
    state: LogState,
    /// Whether [`LogEvents::log_limited`] was called since there was capacity for everything.
    is_limited: bool,
    /// The disk has not finished a write for some time.
    is_hanging: bool,
    /// Writes that storage does not have, by their number.
    waiting: BTreeMap<u64, Write>,
    /// The number of writes that storage has, without a result so far.
    in_storage: usize,
    /// The number of the next write.
    next_number: u64,
}

impl PendingWrites {
    /// Adds a write. If it can go to storage now, this returns it with its number.
    fn add(&mut self, write: Write) -> Option<(u64, Write)> {
        let number = self.next_number;
        self.next_number += 1;
        if self.state == LogState::Writable {
            self.in_storage += 1;
            Some((number, write))
        } else {
            self.waiting.insert(number, write);
            None
        }
    }

    /// There is no capacity. New writes wait from now on.
    fn stall(&mut self) {
        if self.state != LogState::Failed {
            self.state = LogState::Stalled;
        }
    }

    /// There is capacity only for some new work. Returns false if new writes wait anyway.
    fn limit(&mut self) -> bool {
        self.is_limited = true;
        self.state == LogState::Writable
    }

    /// A write is durable.
    fn succeeded(&mut self) -> Option<Event> {
        self.in_storage -= 1;
        if self.resume_if_empty() {
            return Some(Event::Resumed);
        }
        if self.state == LogState::EarlierWriteMissing && self.in_storage == 0 {
            self.state = LogState::Stalled;
            return Some(Event::WriteMissing);
        }
        None
    }

    /// Storage did not take a write.
    fn failed(&mut self, number: u64, write: Write, error: &WriteError) -> FailedWrite {
        self.in_storage -= 1;
        let has_earlier = self.state != LogState::Writable || self.in_storage > 0;
        if matches!(error, WriteError::OutOfOrder { .. }) && has_earlier {
            if self.state == LogState::Writable {
                self.state = LogState::EarlierWriteMissing;
            }
            self.waiting.insert(number, write);
            return FailedWrite::WaitsForEarlier;
        }
        if is_final(error) {
            self.state = LogState::Failed;
            return FailedWrite::Lost(write);
        }
        self.stall();
        self.waiting.insert(number, write);
        FailedWrite::WaitsForCapacity
    }

    /// Returns all writes that wait, to be given to storage again. There are none while storage has others, because those
    /// may be earlier ones that will fail.
    fn start_retry(&mut self) -> BTreeMap<u64, Write> {
        if self.in_storage > 0 {
            return BTreeMap::new();
        }
        let writes = std::mem::take(&mut self.waiting);
        self.in_storage = writes.len();
        writes
    }

    /// Makes the log writable again if nothing waits any more. Returns whether it did.
    fn resume_if_empty(&mut self) -> bool {
        let can_resume = matches!(self.state, LogState::EarlierWriteMissing | LogState::Stalled);
        let is_resumed = can_resume && self.waiting.is_empty() && self.in_storage == 0;
        if is_resumed {
            self.state = LogState::Writable;
        }
        is_resumed
    }
}

/// One group's log.
pub(crate) struct GroupLog {
    group: GroupId,
    log: Log,
    writes: Mutex<PendingWrites>,
    events: Arc<dyn LogEvents>,
    stats: Arc<Counters>,
}

impl GroupLog {
    pub(crate) fn new(group: GroupId, log: Log, events: Arc<dyn LogEvents>, stats: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self { group, log, writes: Mutex::default(), events, stats })
    }

    /// The id of the group in storage.
    pub(crate) fn group(&self) -> u32 {
        self.group.0
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.log.bounds(self.group())
    }

    /// The size of the log's files. All groups share them.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.log.stats().segment_bytes
    }

    /// Reads a small durable value.
    pub(crate) fn state<T: DeserializeOwned>(&self, key: u16) -> Result<Option<T>, RecordError> {
        record::load(&self.log, self.group, key)
    }

    /// The log that all groups share, and this group.
    pub(crate) fn in_shared_log(&self) -> (&Log, GroupId) {
        (&self.log, self.group)
    }

    /// The term of an entry that storage has, without reading the disk.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        self.log.term(self.group(), index)
    }

    /// Reads entries of `range`: at most `max_bytes`, but at least one entry if there is any.
    pub(crate) fn read(&self, range: Range<u64>, max_bytes: u64) -> std::io::Result<Vec<Entry>> {
        self.log.read(self.group(), range, max_bytes).map_err(std::io::Error::other)
    }

    /// Writes `records` after all earlier ones, and calls `done` when they are durable. If `is_quick`, this may write them
    /// on the current thread.
    pub(crate) fn write(self: &Arc<Self>, records: Vec<Record>, is_quick: bool, done: Done) {
        let next = self.writes.lock().add(Write { records, done, is_quick });
        if let Some((number, write)) = next {
            self.submit(number, write);
        }
    }

    /// Writes records that are not essential: they free space, or save work later. So a failure is only logged.
    pub(crate) fn write_if_possible(&self, records: Vec<Record>, what: &'static str) {
        let group = self.group;
        let written = move |result: Result<(), WriteError>| {
            if let Err(error) = result {
                tracing::warn!(%group, %error, what, "not written; it will be retried later");
            }
        };
        if let Err(error) = self.log.submit(records, written) {
            tracing::warn!(%group, %error, what, "not written; it will be retried later");
        }
    }

    /// What the log has capacity for, if the next entry has so many bytes. If there is no capacity even for small entries,
    /// [`LogEvents`] heard it before this returns.
    pub(crate) fn capacity(&self, bytes: usize) -> Capacity {
        let (capacity, cause) = self.log.capacity(SMALL_ENTRY.max(bytes as u64));
        let Some(error) = cause.filter(|_| capacity < Capacity::LastSegment) else { return capacity };
        if is_final(&error) {
            self.writes.lock().stall();
            self.events.log_stalled(unavailable(&error));
            return Capacity::Nothing;
        }
        let (for_small_entries, _) = self.log.capacity(SMALL_ENTRY);
        if for_small_entries < Capacity::LastSegment && self.writes.lock().limit() {
            self.events.log_limited(for_small_entries, unavailable(&error));
        }
        capacity
    }

    /// Whether the log refuses some new work, or all of it.
    pub(crate) fn is_limited(&self) -> bool {
        let writes = self.writes.lock();
        writes.is_limited || writes.state != LogState::Writable
    }

    /// Whether new writes go to storage at once.
    pub(crate) fn takes_writes(&self) -> bool {
        self.writes.lock().state == LogState::Writable
    }

    /// Whether a new write would have to wait for long, or forever.
    pub(crate) fn is_stuck(&self) -> bool {
        let writes = self.writes.lock();
        writes.is_hanging || writes.state != LogState::Writable
    }

    /// Whether some writes are not durable yet.
    pub(crate) fn has_unfinished_writes(&self) -> bool {
        let writes = self.writes.lock();
        writes.in_storage > 0 || !writes.waiting.is_empty()
    }

    /// Sets whether the disk has not finished a write for some time.
    pub(crate) fn set_hanging(&self, is_hanging: bool) {
        self.writes.lock().is_hanging = is_hanging;
    }

    fn submit(self: &Arc<Self>, number: u64, write: Write) {
        // This does not copy the payloads.
        let (records, is_quick) = (write.records.clone(), write.is_quick);
        // Storage can refuse the write at once, or report a failure later. Both need the write.
        let cell = Arc::new(Mutex::new(Some(write)));
        let written = {
            let (this, cell, started) = (Arc::clone(self), Arc::clone(&cell), Instant::now());
            move |result| {
                if let Some(write) = cell.lock().take() {
                    this.written(number, write, started, result);
                }
            }
        };
        let submitted =
            if is_quick { self.log.submit_and_write(records, written) } else { self.log.submit(records, written) };
        if let Err(error) = submitted
            && let Some(write) = cell.lock().take()
        {
            self.failed(number, write, &error);
        }
    }

    fn written(&self, number: u64, write: Write, started: Instant, result: Result<(), WriteError>) {
        if let Err(error) = result {
            return self.failed(number, write, &error);
        }
        self.stats.durable_us.observe_us(started.elapsed());
        let event = self.writes.lock().succeeded();
        (write.done)();
        match event {
            Some(Event::Resumed) => self.events.log_resumed(),
            Some(Event::WriteMissing) => {
                self.events.log_stalled(Unavailable::Storage("an earlier write is missing".to_owned()));
            }
            None => {}
        }
    }

    fn failed(&self, number: u64, write: Write, error: &WriteError) {
        let failed = self.writes.lock().failed(number, write, error);
        let is_lost = matches!(failed, FailedWrite::Lost(_));
        tracing::warn!(group = %self.group, number, %error, is_lost, "a write to the log failed");
        // The result of the earlier write calls this.
        if !matches!(failed, FailedWrite::WaitsForEarlier) {
            self.events.log_stalled(unavailable(error));
        }
    }

    /// Removes records that a newer snapshot from the leader has replaced. They are as good as written, and storage would
    /// never take them.
    fn remove_replaced_records(&self, write: &mut Write) {
        let first = self.bounds().purged.map_or(0, |purged| purged.saturating_add(1));
        write.records.retain(|record| match record {
            Record::Entry { index, .. } => *index >= first,
            Record::Truncate { from, .. } => *from >= first,
            _ => true,
        });
    }

    /// If there is capacity again, retries the writes that wait, oldest first.
    pub(crate) fn retry(self: &Arc<Self>) {
        // If all writes wait, the events have said so.
        let has_capacity =
            if self.takes_writes() { self.capacity(0) >= Capacity::LastSegment } else { self.log.writable().is_ok() };
        if !has_capacity {
            return;
        }
        let (writes, is_resumed) = {
            let mut pending = self.writes.lock();
            let was_limited = std::mem::take(&mut pending.is_limited);
            let writes = pending.start_retry();
            // If no write was refused, there is nothing to retry, and the log takes everything at once.
            let is_resumed = pending.resume_if_empty() || was_limited && pending.state == LogState::Writable;
            (writes, is_resumed)
        };
        for (number, mut write) in writes {
            self.remove_replaced_records(&mut write);
            if write.records.is_empty() {
                self.written(number, write, Instant::now(), Ok(()));
            } else {
                self.submit(number, write);
            }
        }
        if is_resumed {
            self.events.log_resumed();
        }
    }
}

/// Whether a repetition cannot help.
fn is_final(error: &WriteError) -> bool {
    match error {
        WriteError::DiskFull { .. } | WriteError::NoSegment { .. } | WriteError::QueueFull { .. } => false,
        WriteError::OutOfOrder { .. }
        | WriteError::Poisoned { .. }
        | WriteError::Closed
        | WriteError::TooLarge { .. }
        | WriteError::StateTooLarge { .. } => true,
    }
}

fn unavailable(error: &WriteError) -> Unavailable {
    match error {
        WriteError::DiskFull { .. } => Unavailable::DiskFull,
        error => Unavailable::Storage(error.to_string()),
    }
}

impl std::fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupLog").field("group", &self.group).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
