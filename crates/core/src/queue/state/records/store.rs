//! The rows of all records of a space, and their order and sizes by queue and class.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    record::{Class, Record},
    segment::Segment,
};
use crate::{
    Context, limits,
    queue::state::rows::QueueRow,
    table::{Row, Slot, Table},
    types::queue::{FinishedCounts, RecordCounts},
};

/// What a queue knows of its records besides them.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct RecordBook {
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// The last sequence number of a row.
    pub(in crate::queue) sequence: u64,
    /// When to seal and to expire records.
    pub(in crate::queue) check_ms: Option<u64>,
    /// Dead letters that retention has removed.
    pub(in crate::queue) discarded: u64,
    /// The time of the newest record that was removed early, until it would have expired.
    pub(in crate::queue) truncated_ms: Option<u64>,
}

/// A record that is not sealed yet.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct OpenRecord {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) sequence: u64,
    pub(in crate::queue) record: Arc<Record>,
}

/// A segment.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct SegmentRow {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) sequence: u64,
    pub(in crate::queue) segment: Arc<Segment>,
}

impl Row for RecordBook {
    type Key = Slot<QueueRow>;
    fn key(&self) -> Self::Key {
        self.queue
    }
}

impl Row for OpenRecord {
    type Key = (Slot<QueueRow>, u64);
    fn key(&self) -> Self::Key {
        (self.queue, self.sequence)
    }
}

impl Row for SegmentRow {
    type Key = (Slot<QueueRow>, u64);
    fn key(&self) -> Self::Key {
        (self.queue, self.sequence)
    }
}

/// The order of the segments of a class: the time of the newest record, and the sequence number.
pub(in crate::queue) type SegmentAge = (u64, u64);

impl SegmentRow {
    pub(in crate::queue) fn age(&self) -> SegmentAge {
        (self.segment.recorded_ms().last, self.sequence)
    }
}

/// The unit in which records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) enum Unit {
    Sealed(Slot<SegmentRow>),
    Open(Slot<OpenRecord>),
}

/// The sizes of some records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sizes {
    pub(super) jobs: u64,
    /// With their bodies, as stored.
    pub(super) bytes: u64,
    /// The same for the units that have bodies.
    pub(super) bytes_with_bodies: u64,
    /// The finished items among their jobs.
    pub(super) finished: u64,
    /// The bodies alone: as stored, and as users count them.
    pub(super) stored_body_bytes: u64,
    pub(super) body_bytes: u64,
}

impl Sizes {
    fn new(jobs: u64, finished: u64, head_bytes: u64, bodies: Option<(u64, u64)>) -> Self {
        let (stored_body_bytes, body_bytes) = bodies.unwrap_or_default();
        let bytes = head_bytes + stored_body_bytes;
        let (bytes_with_bodies, finished) = bodies.map_or((0, 0), |_| (bytes, finished));
        Self { jobs, bytes, bytes_with_bodies, finished, stored_body_bytes, body_bytes }
    }

    fn of_record(record: &Record) -> Self {
        let bodies = record.body.as_ref().map(|_| record.body_bytes()).map(|bytes| (bytes, bytes));
        Self::new(record.tag.is_job.into(), record.is_finished().into(), record.head_bytes(), bodies)
    }

    fn of_segment(segment: &Segment) -> Self {
        let bodies = segment.bodies.as_ref().map(|bodies| (bodies.stored_bytes(), bodies.bytes));
        Self::new(segment.jobs.into(), segment.finished.into(), segment.head_bytes(), bodies)
    }

    fn change(&mut self, by: Self, change: impl Fn(u64, u64) -> u64) {
        *self = Self {
            jobs: change(self.jobs, by.jobs),
            bytes: change(self.bytes, by.bytes),
            bytes_with_bodies: change(self.bytes_with_bodies, by.bytes_with_bodies),
            finished: change(self.finished, by.finished),
            stored_body_bytes: change(self.stored_body_bytes, by.stored_body_bytes),
            body_bytes: change(self.body_bytes, by.body_bytes),
        };
    }
}

#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct OpenEntry {
    pub(in crate::queue) sequence: u64,
    pub(in crate::queue) item: Id,
    pub(in crate::queue) slot: Slot<OpenRecord>,
    has_body: bool,
}

/// The records of one class in one queue, oldest first. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct Stream {
    pub(in crate::queue) segments: BTreeMap<SegmentAge, Slot<SegmentRow>>,
    with_bodies: BTreeSet<SegmentAge>,
    pub(in crate::queue) open: VecDeque<OpenEntry>,
    pub(super) open_bytes: u64,
    pub(super) sizes: Sizes,
}

/// The records of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct Records {
    pub(super) books: Table<RecordBook>,
    pub(super) open: Table<OpenRecord>,
    pub(super) segments: Table<SegmentRow>,
    /// Derived, like the fields below. By [`Class`].
    streams: BTreeMap<Slot<QueueRow>, Box<[Stream; 4]>>,
    /// Of all queues, by [`Class`].
    pub(super) sizes: [Sizes; 4],
    pub(super) open_bytes: u64,
    /// The units with dead letters, by their dependencies that have not succeeded.
    dependents: BTreeSet<(Id, Unit)>,
}

impl Records {
    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn tables(
        &mut self,
    ) -> (&mut Table<RecordBook>, &mut Table<OpenRecord>, &mut Table<SegmentRow>) {
        (&mut self.books, &mut self.open, &mut self.segments)
    }

    pub(in crate::queue) const fn open_rows(&self) -> &Table<OpenRecord> {
        &self.open
    }

    pub(in crate::queue) const fn segment_rows(&self) -> &Table<SegmentRow> {
        &self.segments
    }

    pub(in crate::queue) fn book(&self, queue: Slot<QueueRow>) -> Option<&RecordBook> {
        self.books.by_key(&queue)
    }

    pub(super) fn book_mut(&mut self, queue: Slot<QueueRow>) -> &mut RecordBook {
        let slot = self.books.slot(&queue).unwrap_or_else(|| {
            self.books.insert(RecordBook { queue, sequence: 0, check_ms: None, discarded: 0, truncated_ms: None })
        });
        self.books.get_mut(slot).expect("it was just found")
    }

    pub(in crate::queue) fn streams(&self, queue: Slot<QueueRow>) -> &[Stream] {
        self.streams.get(&queue).map_or(&[], |streams| &streams[..])
    }

    pub(in crate::queue) fn stream(&self, queue: Slot<QueueRow>, class: Class) -> Option<&Stream> {
        self.streams(queue).get(class as usize)
    }

    /// The queues that have a book.
    pub(in crate::queue) fn queues(&self) -> impl Iterator<Item = Slot<QueueRow>> {
        self.streams.keys().copied()
    }

    pub(in crate::queue) fn record(&self, slot: Slot<OpenRecord>) -> &Arc<Record> {
        &self.open.get(slot).expect("a stream's record is stored").record
    }

    pub(in crate::queue) fn segment(&self, slot: Slot<SegmentRow>) -> &Arc<Segment> {
        &self.segments.get(slot).expect("a stream's segment is stored").segment
    }

    fn next_sequence(&mut self, queue: Slot<QueueRow>) -> u64 {
        let book = self.book_mut(queue);
        book.sequence += 1;
        book.sequence
    }

    pub(in crate::queue) fn insert_open(&mut self, queue: Slot<QueueRow>, record: Arc<Record>) {
        let sequence = self.next_sequence(queue);
        let slot = self.open.insert(OpenRecord { queue, sequence, record });
        self.link(Unit::Open(slot), true);
    }

    pub(in crate::queue) fn insert_segment(&mut self, queue: Slot<QueueRow>, segment: Segment) {
        let sequence = self.next_sequence(queue);
        self.restore_segment(queue, sequence, segment);
    }

    /// Stores a segment under the sequence number of one that was removed.
    pub(in crate::queue) fn restore_segment(&mut self, queue: Slot<QueueRow>, sequence: u64, segment: Segment) {
        let slot = self.segments.insert(SegmentRow { queue, sequence, segment: Arc::new(segment) });
        self.link(Unit::Sealed(slot), true);
    }

    /// Adds a row to what is derived, or takes it out. Returns its sizes.
    fn link(&mut self, unit: Unit, is_added: bool) -> Sizes {
        let change = |sum: u64, part: u64| if is_added { sum + part } else { sum - part };
        let mut link_dependency = |id: &Id| {
            _ = if is_added { self.dependents.insert((*id, unit)) } else { self.dependents.remove(&(*id, unit)) };
        };
        let (stream, class, sizes) = match unit {
            Unit::Open(slot) => {
                let OpenRecord { queue, sequence, record } = self.open.get(slot).expect("the caller's row is stored");
                let (class, sizes) = (record.class(), Sizes::of_record(record));
                let stream = &mut self.streams.entry(*queue).or_default()[class as usize];
                let entry = OpenEntry { sequence: *sequence, item: record.item, slot, has_body: record.body.is_some() };
                stream.link_open(entry, is_added);
                record.dependencies().iter().for_each(&mut link_dependency);
                stream.open_bytes = change(stream.open_bytes, sizes.bytes);
                self.open_bytes = change(self.open_bytes, sizes.bytes);
                (stream, class, sizes)
            }
            Unit::Sealed(slot) => {
                let row = self.segments.get(slot).expect("the caller's row is stored");
                let stream = &mut self.streams.entry(row.queue).or_default()[row.segment.class as usize];
                if is_added {
                    stream.segments.insert(row.age(), slot);
                    stream.with_bodies.extend(row.segment.bodies.as_ref().map(|_| row.age()));
                } else {
                    stream.segments.remove(&row.age());
                    stream.with_bodies.remove(&row.age());
                }
                let unmet = row.segment.dependencies.iter().filter(|(_, has_succeeded)| !has_succeeded);
                unmet.for_each(|(id, _)| link_dependency(id));
                (stream, row.segment.class, Sizes::of_segment(&row.segment))
            }
        };
        stream.sizes.change(sizes, change);
        self.sizes[class as usize].change(sizes, change);
        sizes
    }

    pub(super) fn remove_unit(&mut self, unit: Unit) -> Sizes {
        let sizes = self.link(unit, false);
        match unit {
            Unit::Open(slot) => drop(self.open.remove(slot)),
            Unit::Sealed(slot) => drop(self.segments.remove(slot)),
        }
        sizes
    }

    pub(in crate::queue) fn remove(&mut self, unit: Unit) {
        self.remove_unit(unit);
    }

    /// Returns the sizes from before.
    pub(super) fn remove_bodies(&mut self, unit: Unit) -> Sizes {
        let sizes = self.link(unit, false);
        match unit {
            Unit::Open(slot) => {
                self.open.get_mut(slot).into_iter().for_each(|row| Arc::make_mut(&mut row.record).body = None)
            }
            Unit::Sealed(slot) => {
                self.segments.get_mut(slot).into_iter().for_each(|row| Arc::make_mut(&mut row.segment).bodies = None);
            }
        }
        self.link(unit, true);
        sizes
    }

    /// Archived dead letters no longer need this item. The history may have forgotten it when they are redriven.
    pub(in crate::queue) fn note_success(&mut self, done: Id, cx: &mut Context) {
        while let Some(&(id, unit)) = self.dependents.range((done, Unit::Sealed(Slot::MIN))..).next()
            && id == done
        {
            cx.work.spend(1);
            self.dependents.remove(&(done, unit));
            match unit {
                Unit::Open(slot) => {
                    self.link(unit, false);
                    let record = self.open.get_mut(slot).map(|row| Arc::make_mut(&mut row.record));
                    record.into_iter().for_each(|record| record.drop_dependencies(|id| id == done));
                    self.link(unit, true);
                }
                Unit::Sealed(slot) => {
                    let row = self.segments.get_mut(slot).expect("an indexed segment is stored");
                    let dependencies = &mut Arc::make_mut(&mut row.segment).dependencies;
                    dependencies.binary_search(&(done, false)).into_iter().for_each(|at| dependencies[at].1 = true);
                }
            }
        }
    }

    /// Seals the oldest open records of a class, as many as a segment takes.
    pub(super) fn seal(&mut self, queue: Slot<QueueRow>, class: Class, cx: &mut Context) {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while records.len() < class.segment_rows()
            && bytes < limits::SEGMENT_BYTES
            && let Some(slot) = self.stream(queue, class).and_then(|stream| Some(stream.open.front()?.slot))
        {
            records.push(Arc::clone(self.record(slot)));
            bytes += self.remove_unit(Unit::Open(slot)).bytes;
        }
        if bugs::is_on(Bug::SealLosesLastRecord) {
            records.pop();
        }
        if !records.is_empty() {
            self.insert_segment(queue, Segment::seal(&records, cx));
        }
    }

    /// The oldest unit of a class, with the time of its newest record.
    pub(super) fn oldest(&self, queue: Slot<QueueRow>, class: Class) -> Option<(u64, Unit)> {
        let stream = self.stream(queue, class)?;
        self.older(stream.segments.keys().next(), stream.open.front(), stream)
    }

    /// The same for those with bodies.
    pub(super) fn oldest_with_bodies(&self, queue: Slot<QueueRow>, class: Class) -> Option<(u64, Unit)> {
        let stream = self.stream(queue, class).filter(|stream| stream.sizes.bytes_with_bodies > 0)?;
        let sealed = stream.with_bodies.first();
        self.older(sealed, stream.open.iter().take_while(|_| sealed.is_none()).find(|entry| entry.has_body), stream)
    }

    fn older(&self, sealed: Option<&SegmentAge>, open: Option<&OpenEntry>, stream: &Stream) -> Option<(u64, Unit)> {
        let sealed = sealed.map(|age| (age.0, Unit::Sealed(stream.segments[age])));
        let open = open.map(|entry| (self.record(entry.slot).recorded_ms, Unit::Open(entry.slot)));
        sealed.into_iter().chain(open).min()
    }

    pub(super) fn sizes_of(&self, queue: Slot<QueueRow>) -> [Sizes; 4] {
        self.streams.get(&queue).map_or_else(Default::default, |streams| streams.each_ref().map(|stream| stream.sizes))
    }

    /// The bytes of all records of the space.
    pub(in crate::queue) fn bytes(&self) -> u64 {
        self.sizes.iter().map(|sizes| sizes.bytes).sum()
    }

    /// The rows that a queue has in memory.
    pub(in crate::queue) fn rows_of(&self, queue: Slot<QueueRow>) -> usize {
        self.streams(queue).iter().map(|stream| stream.open.len() + stream.segments.len()).sum()
    }

    pub(in crate::queue) fn counts(&self, queue: Slot<QueueRow>) -> RecordCounts {
        let (sizes, book) = (self.sizes_of(queue), self.book(queue));
        RecordCounts {
            jobs: sizes.iter().map(|sizes| sizes.jobs).sum(),
            bytes: sizes.iter().map(|sizes| sizes.bytes).sum(),
            archived_dead_letters: sizes[Class::DeadLetters as usize].jobs,
            discarded_dead_letters: book.map_or(0, |book| book.discarded),
            truncated_ms: book.and_then(|book| book.truncated_ms),
        }
    }

    /// Adds the successes that still have their data and results.
    pub(in crate::queue) fn add_finished(&self, queue: Slot<QueueRow>, mut counts: FinishedCounts) -> FinishedCounts {
        for sizes in Class::SUCCESSES.map(|class| self.sizes_of(queue)[class as usize]) {
            (counts.items, counts.bytes) = (counts.items + sizes.finished, counts.bytes + sizes.body_bytes);
        }
        counts
    }

    /// Forgets a queue that has no records any more.
    pub(super) fn close_book(&mut self, queue: Slot<QueueRow>) {
        self.books.slot(&queue).and_then(|slot| self.books.remove(slot));
        self.streams.remove(&queue);
    }

    pub(super) fn link_all(&mut self) {
        self.streams.extend(self.books.iter().map(|(_, book)| (book.queue, Box::default())));
        let mut open: Vec<_> = self.open.iter().map(|(slot, row)| (row.sequence, Unit::Open(slot))).collect();
        open.sort_unstable();
        let sealed: Vec<_> = self.segments.iter().map(|(slot, _)| Unit::Sealed(slot)).collect();
        for unit in open.into_iter().map(|(_, unit)| unit).chain(sealed) {
            self.link(unit, true);
        }
    }
}

impl Stream {
    fn link_open(&mut self, entry: OpenEntry, is_added: bool) {
        // Nearly all records are added at the back, and removed at the front.
        let at = match (self.open.front(), self.open.back()) {
            (Some(first), _) if entry.sequence <= first.sequence => 0,
            (_, Some(last)) if entry.sequence > last.sequence => self.open.len(),
            _ => self.open.partition_point(|other| other.sequence < entry.sequence),
        };
        if is_added {
            self.open.insert(at, entry);
        } else {
            self.open.remove(at);
        }
    }
}

impl Class {
    /// The most records in a segment.
    pub(super) fn segment_rows(self) -> usize {
        if self == Self::DeadLetters { limits::archive_segment_rows() } else { limits::segment_rows() }
    }
}
