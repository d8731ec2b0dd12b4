//! State shared by the callers of the log and its writer, under one lock.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use super::format::RECORD_HEADER;
use super::index::{At, Index, Undo};
use super::options::Options;
use super::record::Record;
use crate::error::{IoError, WriteError};

/// Called once: when the records of a submission are durable, or when they will never be.
pub type OnDurable = Box<dyn FnOnce(Result<(), WriteError>) + Send>;

/// A callback and its argument. Must be called without holding any lock.
pub(crate) type Done = (OnDurable, Result<(), WriteError>);

/// Records that are written together.
pub(crate) struct Item {
    pub(crate) records: Arc<[Record]>,
    /// Ticket of the first entry. The other entries have the next tickets.
    pub(crate) first_ticket: u64,
    /// Encoded length.
    pub(crate) bytes: u64,
    /// How to undo the records, oldest first.
    pub(crate) undo: Vec<Undo>,
    pub(crate) done: Option<OnDurable>,
}

impl fmt::Debug for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Item").field("records", &self.records.len()).field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// Encoded length of a record.
pub(crate) fn encoded_len(record: &Record) -> u64 {
    let payload = match record {
        Record::Entry { payload, .. } => payload.len(),
        Record::State { value, .. } => value.len(),
        Record::Truncate { .. } | Record::Purge { .. } | Record::Forget { .. } => 0,
    };
    (RECORD_HEADER + payload) as u64
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) index: Index,
    /// Submitted, but not taken by the writer yet.
    pub(crate) queue: VecDeque<Item>,
    /// Taken by the writer, but not durable yet.
    pub(crate) inflight: VecDeque<Item>,
    /// Bytes in `queue`.
    pub(crate) queued_bytes: u64,
    /// Space left in the current segment.
    pub(crate) remaining: u64,
    pub(crate) poisoned: Option<IoError>,
    pub(crate) closed: bool,
    /// The oldest segment, if it has an entry that cannot be read. It is then kept.
    pub(crate) stuck_segment: Option<u64>,
    /// The segments up to this one are to be removed, however full they are: see [`super::scrub`].
    pub(crate) scrub_until: u64,
    pub(crate) counters: Counters,
}

/// Running totals since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Batches made durable, one sync each.
    pub batches: u64,
    /// Records in them.
    pub records: u64,
    /// Bytes of records in them.
    pub bytes: u64,
    /// Entries that were written again so that an old segment could be removed.
    pub moved: u64,
    /// Segments recycled or removed.
    pub dropped_segments: u64,
}

impl Shared {
    /// Returns an error if the log can no longer write.
    pub(crate) fn check_open(&self) -> Result<(), WriteError> {
        if let Some(cause) = &self.poisoned {
            return Err(WriteError::Poisoned { cause: cause.clone() });
        }
        if self.closed {
            return Err(WriteError::Closed);
        }
        Ok(())
    }

    /// Applies records to the index and queues them, split into items that fit in a batch. On an error, nothing is
    /// changed.
    pub(crate) fn enqueue(
        &mut self,
        records: Vec<Record>,
        done: OnDurable,
        options: &Options,
    ) -> Result<(), (OnDurable, WriteError)> {
        let mut items: Vec<Item> = Vec::new();
        let mut rest = records.into_iter().peekable();
        let mut failed = None;
        while failed.is_none() && (rest.peek().is_some() || items.is_empty()) {
            let mut part = Vec::new();
            let mut bytes = 0;
            while let Some(record) =
                rest.next_if(|record| part.is_empty() || bytes + encoded_len(record) <= options.max_batch_bytes)
            {
                bytes += encoded_len(&record);
                part.push(record);
            }
            let mut item = Item {
                records: part.into(),
                first_ticket: self.index.next_ticket(),
                bytes,
                undo: Vec::new(),
                done: None,
            };
            failed = self.apply(&mut item, options).err();
            items.push(item);
        }
        if let Some(error) = failed {
            for item in items.into_iter().rev() {
                self.take_back(item);
            }
            return Err((done, error));
        }
        if let Some(last) = items.last_mut() {
            last.done = Some(done);
        }
        self.queued_bytes += items.iter().map(|item| item.bytes).sum::<u64>();
        self.queue.extend(items);
        Ok(())
    }

    fn apply(&mut self, item: &mut Item, options: &Options) -> Result<(), WriteError> {
        let max = options.max_record_bytes();
        for record in item.records.iter() {
            let bytes = encoded_len(record) - RECORD_HEADER as u64;
            if bytes > max {
                return Err(WriteError::TooLarge { bytes, max });
            }
            self.index.apply(record, &mut item.undo)?;
            let bytes = self.index.state_bytes();
            let max = options.max_state_bytes;
            if bytes > max {
                return Err(WriteError::StateTooLarge { bytes, max });
            }
        }
        Ok(())
    }

    /// Undoes the changes of an item in the index.
    fn take_back(&mut self, item: Item) {
        for undo in item.undo.into_iter().rev() {
            self.index.undo(undo);
        }
    }

    /// Moves queued items for one batch to `inflight`. Returns false if there are none.
    pub(crate) fn take_batch(&mut self, max_bytes: u64) -> bool {
        let mut bytes = 0;
        while let Some(item) = self.queue.front() {
            bytes += item.bytes;
            if bytes > max_bytes && !self.inflight.is_empty() {
                break;
            }
            self.queued_bytes -= item.bytes;
            self.inflight.extend(self.queue.pop_front());
        }
        !self.inflight.is_empty()
    }

    /// Undoes everything that is not durable, newest first. Returns the callbacks, which report the error.
    pub(crate) fn fail_all(&mut self, error: &WriteError) -> Vec<Done> {
        let mut items: Vec<Item> = self.inflight.drain(..).collect();
        items.extend(self.queue.drain(..));
        self.queued_bytes = 0;
        let mut done = Vec::new();
        while let Some(mut item) = items.pop() {
            done.extend(item.done.take().map(|done| (done, Err(error.clone()))));
            self.take_back(item);
        }
        done.reverse();
        done
    }

    /// Updates the location of an entry after it was written. The entry is in the index, or in the undo of a removal
    /// that is not durable yet.
    pub(crate) fn relocate(&mut self, entry: &Relocation) {
        let found = self.index.replace(entry.group, entry.index, entry.from, entry.to);
        if found {
            return;
        }
        let pending = self.inflight.iter_mut().chain(self.queue.iter_mut());
        let removed = pending.flat_map(|item| item.undo.iter_mut()).flat_map(Undo::removed_mut);
        for slot in removed {
            if slot.at == entry.from {
                slot.at = entry.to;
                return;
            }
        }
        debug_assert!(false, "an entry that became durable is nowhere");
    }

    /// Adds to the live bytes of the segment that holds `at`.
    pub(crate) fn add_live(&mut self, at: At, bytes: u64) {
        if let At::Disk { segment, .. } = at
            && let Some(held) = self.index.segments.get_mut(&segment)
        {
            held.live += bytes;
        }
    }

    /// Subtracts from the live bytes of the segment that contains `at`.
    pub(crate) fn remove_live(&mut self, at: At, bytes: u64) {
        let At::Disk { segment, .. } = at else {
            debug_assert!(false, "only what is durable is live");
            return;
        };
        if let Some(held) = self.index.segments.get_mut(&segment) {
            held.live -= bytes;
        }
    }

    /// Subtracts entries that durable records removed from the live bytes of their segments. Returns the callbacks of
    /// everything in flight.
    pub(crate) fn settle(&mut self) -> Vec<Done> {
        let mut done = Vec::new();
        for mut item in std::mem::take(&mut self.inflight) {
            for slot in item.undo.iter_mut().flat_map(Undo::removed_mut) {
                self.remove_live(slot.at, slot.record_len());
            }
            done.extend(item.done.take().map(|done| (done, Ok(()))));
        }
        done
    }
}

/// An entry with its old and new locations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Relocation {
    pub(crate) group: u32,
    pub(crate) index: u64,
    pub(crate) from: At,
    pub(crate) to: At,
    /// Bytes of the record.
    pub(crate) len: u64,
}
