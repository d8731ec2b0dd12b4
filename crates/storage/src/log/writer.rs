//! The only writer of the log. It encodes batches, writes and syncs them, and then runs the callbacks.
//!
//! At most one batch is written but not synced. So every batch before an intact one was durable, and recovery can tell
//! a torn write at the end from damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::end;
use super::format::{
    BATCH_HEADER, BatchFlags, BatchHeader, Kind, PAGE, RecordHeader, SEGMENT_HEADER, encode_record, padded,
};
use super::index::{At, Held};
use super::mark::{self, Mark};
use super::options::{Options, Threading};
use super::record::{GroupId, Record, StateKey};
use super::segment::Segment;
use super::shared::{Done, Relocation, Shared};
use super::standby::Standby;
use crate::error::{IoError, WriteError};
use crate::vfs::{LockGuard, Vfs};
use crate::zeros;

/// Why a batch was not written.
pub(crate) enum Refusal {
    /// There is no segment for it. Nothing was written.
    NoSegment(IoError),
    /// A part of it may be on disk.
    Failed(IoError),
}

#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    pub(crate) nonce: u64,
    pub(crate) current: Arc<Segment>,
    /// Offset of the next batch in `current`.
    pub(crate) offset: u64,
    /// Number of the next batch.
    pub(crate) sequence: u64,
    /// What `sequence` was at the start of the current segment. 0 if that is not known.
    pub(crate) sequence_at_roll: u64,
    pub(crate) durable: BTreeMap<GroupId, Mark>,
    pub(crate) standby: Arc<Standby>,
    /// Whether the log ends with a seal, or is empty. Another seal would be useless.
    pub(crate) sealed: bool,
    /// How long the last write and sync took.
    pub(crate) last_write: Duration,
    /// When a sync of the end marker was last requested.
    pub(crate) end_synced: Instant,
    pub(crate) buffer: Vec<u8>,
    /// Locks the directory while the log is open.
    pub(crate) _lock: Box<dyn LockGuard>,
}

/// Locks the shared state. Ignores poisoning: even if another thread panicked while it held the lock, no inconsistent
/// state can reach the disk.
pub(crate) fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Writer {
    /// Commits one batch of queued records: at most `max_bytes`, but at least one submission. Returns `None` if the queue
    /// is empty.
    pub(crate) fn commit(&mut self, shared: &Mutex<Shared>, max_bytes: u64) -> Option<Vec<Done>> {
        let batch: Vec<(Arc<[Record]>, u64)> = {
            let mut shared = lock(shared);
            if !shared.take_batch(max_bytes) {
                return None;
            }
            let items = shared.inflight.iter();
            items.map(|item| (Arc::clone(&item.records), item.first_ticket)).collect()
        };
        Some(match self.write_batch(&batch, shared) {
            Ok(relocations) => publish(&relocations, shared),
            Err(refusal) => refuse(refusal, shared),
        })
    }

    /// Writes and syncs the records. Returns the new location of each entry.
    fn write_batch(
        &mut self,
        batch: &[(Arc<[Record]>, u64)],
        shared: &Mutex<Shared>,
    ) -> Result<Vec<Relocation>, Refusal> {
        let records = || batch.iter().flat_map(|(records, _)| records.iter());
        let len: u64 = records().map(super::shared::encoded_len).sum();
        let count = self.start_batch(len, shared)?;
        let mut relocations = Vec::new();
        for (records, first_ticket) in batch {
            let mut ticket = *first_ticket;
            for record in records.iter() {
                let offset = self.buffer.len() as u64;
                let (header, payload) = split(record);
                encode_record(&header, payload, &mut self.buffer);
                if header.kind == Kind::Entry {
                    relocations.push(Relocation {
                        group: header.group,
                        index: header.index,
                        from: At::Pending { ticket },
                        to: self.place(offset),
                        len: self.buffer.len() as u64 - offset,
                    });
                    ticket += 1;
                }
            }
        }
        self.finish_batch(BatchFlags::NONE, count + records().count(), shared)?;
        for record in records() {
            let (header, _) = split(record);
            let value = match record {
                Record::State { value, .. } => value.clone(),
                _ => Bytes::new(),
            };
            mark::apply(&mut self.durable, &header, value).expect("the index refused what does not follow");
        }
        Ok(relocations)
    }

    /// The future location of a record at `offset` of the buffer.
    pub(crate) fn place(&self, offset: u64) -> At {
        At::Disk {
            segment: self.current.number,
            offset: u32::try_from(self.offset + offset).expect("segments end below 4 GiB"),
        }
    }

    /// Finds space for a batch with `len` bytes of records, in a new segment if necessary. Then starts the buffer, with
    /// space for the header and, in a new segment, the checkpoint. Returns the number of records in the checkpoint.
    pub(crate) fn start_batch(&mut self, len: u64, shared: &Mutex<Shared>) -> Result<usize, Refusal> {
        let total = padded(BATCH_HEADER as u64 + len);
        if self.offset + total > self.current.bytes {
            self.roll(shared, true)?;
        }
        self.buffer.clear();
        self.buffer.resize(BATCH_HEADER, 0);
        if self.offset != SEGMENT_HEADER as u64 {
            return Ok(0);
        }
        let mut count = 0;
        for (group, mark) in &self.durable {
            let header = RecordHeader {
                kind: Kind::Mark,
                aux: u16::from(mark.purged),
                group: *group,
                index: mark.base,
                term: mark.next,
            };
            encode_record(&header, &[], &mut self.buffer);
            for (key, value) in &mark.state {
                let header = RecordHeader { kind: Kind::MarkState, ..state_header(*group, *key) };
                encode_record(&header, value, &mut self.buffer);
            }
            count += 1 + mark.state.len();
        }
        Ok(count)
    }

    /// Completes the header, then writes and syncs the buffer.
    pub(crate) fn finish_batch(
        &mut self,
        flags: BatchFlags,
        records: usize,
        shared: &Mutex<Shared>,
    ) -> Result<(), Refusal> {
        let checkpoint = self.offset == SEGMENT_HEADER as u64;
        let payload = &self.buffer[BATCH_HEADER..];
        let header = BatchHeader {
            flags: if checkpoint { BatchFlags::CHECKPOINT } else { flags },
            nonce: self.nonce,
            segment: self.current.number,
            sequence: self.sequence,
            payload_len: u32::try_from(payload.len()).expect("segments end below 4 GiB"),
            records: u32::try_from(records).expect("a record takes at least its header"),
            payload_crc: crc32fast::hash(payload),
        };
        self.buffer[..BATCH_HEADER].copy_from_slice(&header.encode());
        let end = self.offset + header.disk_len();
        if end > self.current.bytes {
            // The limits on records and state make this impossible. But an error is better than writing past the end of
            // the segment.
            let error = std::io::Error::other("a batch is larger than a segment");
            return Err(Refusal::Failed(IoError::new("write", &self.current.path, error)));
        }
        let full_pages = end.next_multiple_of(PAGE as u64) - self.offset;
        zeros::pad(&mut self.buffer, full_pages as usize);
        let started = Instant::now();
        let written = self.current.write(&self.buffer, self.offset);
        written.and_then(|()| self.current.sync()).map_err(Refusal::Failed)?;
        self.last_write = started.elapsed();
        self.advance_end_marker(started, flags == BatchFlags::SEAL || checkpoint);
        self.offset = end;
        self.sequence += 1;
        self.sealed = flags == BatchFlags::SEAL;
        let mut shared = lock(shared);
        shared.remaining = self.current.bytes - end;
        shared.counters.batches += 1;
        shared.counters.records += records as u64;
        shared.counters.bytes += u64::from(header.payload_len);
        Ok(())
    }

    /// Notes that the current batch is durable. Another thread syncs the marker, at once if `is_urgent`.
    fn advance_end_marker(&mut self, now: Instant, is_urgent: bool) {
        self.standby.end.advance(self.sequence);
        // Without threads, nothing may depend on the real time.
        let is_due = self.options.threading == Threading::Threads && now - self.end_synced >= end::SYNC_EVERY;
        if is_urgent || is_due {
            self.end_synced = now;
            self.standby.sync_end();
        }
    }

    /// Switches to the next segment. A batch must follow, because it has the checkpoint.
    pub(crate) fn roll(&mut self, shared: &Mutex<Shared>, is_full: bool) -> Result<(), Refusal> {
        let segment = Arc::new(self.standby.take().map_err(Refusal::NoSegment)?);
        let batches = self.sequence - std::mem::replace(&mut self.sequence_at_roll, self.sequence);
        if is_full {
            self.standby.note_batches(batches);
        }
        self.standby.request(segment.number + 1);
        let mut shared = lock(shared);
        shared.remaining = segment.bytes - SEGMENT_HEADER as u64;
        let held = Held { segment: Arc::clone(&segment), live: 0 };
        shared.index.segments.insert(segment.number, held);
        drop(shared);
        self.current = segment;
        self.offset = SEGMENT_HEADER as u64;
        Ok(())
    }

    /// Writes an empty batch, which proves that the previous one was durable.
    pub(crate) fn seal(&mut self, shared: &Mutex<Shared>) -> Vec<Done> {
        let fits = self.offset + padded(BATCH_HEADER as u64) <= self.current.bytes;
        let has_capacity = fits || self.standby.failure().is_none();
        if self.sealed || !has_capacity || lock(shared).poisoned.is_some() {
            return Vec::new();
        }
        let sealed = self.start_batch(0, shared).and_then(|count| self.finish_batch(BatchFlags::SEAL, count, shared));
        match sealed {
            // There was no data to write, so no caller needs to know that the disk is full.
            Ok(()) | Err(Refusal::NoSegment(_)) => Vec::new(),
            Err(refusal) => refuse(refusal, shared),
        }
    }
}

/// Updates the locations of the entries in the index, and frees entries that the batch removed.
fn publish(relocations: &[Relocation], shared: &Mutex<Shared>) -> Vec<Done> {
    let mut shared = lock(shared);
    for entry in relocations {
        shared.relocate(entry);
        shared.add_live(entry.to, entry.len);
    }
    shared.settle()
}

/// Undoes changes that could not be written. If some bytes may have reached the disk, the log stops writing.
pub(crate) fn refuse(refusal: Refusal, shared: &Mutex<Shared>) -> Vec<Done> {
    let mut shared = lock(shared);
    let error = match refusal {
        Refusal::NoSegment(cause) => no_segment(&cause),
        Refusal::Failed(cause) => {
            tracing::error!(error = %cause, "the log stops writing until it is opened again");
            shared.poisoned = Some(cause.clone());
            WriteError::Poisoned { cause }
        }
    };
    shared.fail_all(&error)
}

/// The error of a submission that needs a new segment which cannot be created.
pub(crate) fn no_segment(cause: &IoError) -> WriteError {
    if cause.is_disk_full() {
        WriteError::DiskFull { reason: cause.to_string() }
    } else {
        WriteError::NoSegment { cause: cause.clone() }
    }
}

fn state_header(group: GroupId, key: StateKey) -> RecordHeader {
    RecordHeader { kind: Kind::State, aux: key, group, index: 0, term: 0 }
}

/// Splits a record into header and payload.
fn split(record: &Record) -> (RecordHeader, &[u8]) {
    let header = |kind, group, index, term| RecordHeader { kind, aux: 0, group, index, term };
    match record {
        Record::Entry { group, index, term, payload } => (header(Kind::Entry, *group, *index, *term), payload),
        Record::Truncate { group, from } => (header(Kind::Truncate, *group, *from, 0), &[]),
        Record::Purge { group, up_to } => (header(Kind::Purge, *group, *up_to, 0), &[]),
        Record::State { group, key, value } => (state_header(*group, *key), value),
        Record::Forget { group } => (header(Kind::Forget, *group, 0, 0), &[]),
    }
}
