//! Writes the machine's state as a stream of chunks, while commands are applied in between, and restores it.
//!
//! ```text
//!  snapshot_begin ──► Machine (version, cluster)                     the state as it was at `begin`,
//!  snapshot_next  ──► Rows of `default` (one table each, slot order) whatever is applied meanwhile
//!                 ──► Space (time, revision) ─► its Rows ─► …        (copy-on-write in `Table`)
//!                 ──► None
//! ```
//! Snapshots do not contain indexes, timers, the usage of buckets and wait queues of waiters. A restore rebuilds them.

pub mod backup;
pub mod digest;
pub mod draft;
pub mod payloads;
pub mod salvage;

use std::{
    collections::BTreeMap,
    mem::take,
    ops::Bound::{Excluded, Unbounded},
};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use willow_encoding::Layout;
use willow_model::{
    Revision,
    bugs::{self, Bug},
};

use crate::{
    LogVersion, Machine, Space, SpaceNumber,
    machine::OtherSpace,
    queue::QueueCopy,
    space::{Cluster, SpaceHeader, SpaceSnapshot},
    table::{self, EncodedRow, Snapshot},
    version::TooNew,
};

/// Version of the chunks in the fixed layout. Earlier ones were never released.
const VERSION_FIXED: u8 = 7;
/// Version of the chunks in the growing layout. Structs in it can get more fields, so it can stay.
const VERSION_GROWING: u8 = 8;

/// The second byte of a chunk with rows. The first one is the version.
const ROWS: u8 = 2;
/// The second byte of a chunk with a payload.
const PAYLOAD: u8 = 3;

/// The tags of tables that are also copied one by one: see [`crate::machine::detach::queue`].
pub(crate) mod tables {
    pub(crate) const REQUESTS: u8 = 0;
    pub(crate) const CURSORS: u8 = 1;
    pub(crate) const CALLERS_AWAY: u8 = 3;
    pub(crate) const JOURNAL: u8 = 8;
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Chunk {
    /// The first chunk. The rows of the space `default` follow.
    Machine(MachineHeader, SpaceHeader),
    /// The rows of this space follow.
    Space(SpaceNumber, Box<str>, SpaceHeader),
    /// Rows of a table. Its number is always the third byte of the chunk.
    Rows(u8, Vec<(u32, ByteBuf)>),
    /// The bytes of a payload. Only in transfers and backups: see [`payloads`].
    Payload(ByteBuf),
    /// Removes earlier rows of a table: those in these slots, or else all. Only in a [`draft`].
    Cleared(u8, Option<Vec<u32>>),
    /// Ends the space of a [`draft`], and replaces the headers of the machine, of `default` and of this space. The rows of
    /// `default` follow.
    Headers(MachineHeader, SpaceHeader, SpaceHeader),
}

/// The state of the machine besides its spaces.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MachineHeader {
    version: LogVersion,
    cluster: Cluster,
    last_waiter: u64,
    changing_leader: Option<SpaceNumber>,
    removed_revision: u64,
}

/// A snapshot that is being read. Pass it to [`Machine::snapshot_next`].
#[derive(Debug)]
pub struct Reader {
    pub(crate) snapshot: u64,
    pub(crate) layout: Layout,
    first: Option<(MachineHeader, SpaceHeader)>,
    space: SpaceNumber,
    /// The next table of this space. `None` before its header was read.
    table: Option<usize>,
}

/// The snapshot that is being read, if any.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) number: u64,
    /// The layout of its rows. `None` if no snapshot is being read.
    reading: Option<Layout>,
    /// Spaces that were removed, but not read yet.
    removed: BTreeMap<SpaceNumber, Box<OtherSpace>>,
}

impl Progress {
    /// Must be called before a space changes.
    pub(crate) fn before_change(&self, space: &mut Space) {
        if space.snapshot.number != self.number {
            space.join_snapshot(self.number, self.reading);
        }
    }

    /// The space is younger than the snapshot.
    pub(crate) fn leave_out(&self, space: &mut Space) {
        space.snapshot = SpaceSnapshot { number: self.number, header: None };
    }

    /// Keeps a removed space until the snapshot has read it. Returns it if there is no snapshot.
    pub(crate) fn keep(&mut self, number: SpaceNumber, space: Box<OtherSpace>) -> Option<Box<OtherSpace>> {
        if self.reading.is_none() {
            return Some(space);
        }
        self.removed.insert(number, space);
        None
    }

    /// Ends the snapshot. Returns the spaces that only the snapshot needed.
    fn end(&mut self) -> impl Iterator<Item = Box<OtherSpace>> + use<> {
        self.reading = None;
        take(&mut self.removed).into_values()
    }
}

/// Why a snapshot could not be restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The version is unknown.
    #[error(
        "the snapshot has version {found}, this program reads {VERSION_FIXED} and {VERSION_GROWING}; start the version of \
         willow that wrote it"
    )]
    Version {
        /// The version of the snapshot.
        found: u8,
    },
    /// The data is not a chunk.
    #[error("a chunk of the snapshot does not decode: {0}")]
    Decode(#[from] willow_encoding::Error),
    /// The snapshot has a table that this program does not know.
    #[error("the snapshot names table {0}, which this program does not have")]
    NoSuchTable(u8),
    /// Chunks are missing or in the wrong order.
    #[error("the snapshot has no header, or two")]
    Header,
    /// A newer build wrote it.
    #[error(transparent)]
    TooNew(#[from] TooNew),
    /// A row is damaged.
    #[error("table {table}: {source}")]
    Row {
        /// The table.
        table: u8,
        /// What is wrong.
        source: table::Error,
    },
}

impl Machine {
    /// Starts to read the current state. Only one snapshot can be read at a time, so this ends an earlier one.
    pub fn snapshot_begin(&mut self) -> Reader {
        let reader = self.begin_reading(SpaceNumber::DEFAULT);
        let header = self.default.snapshot.header.take().unwrap_or_default();
        Reader { first: Some((self.header(), header)), table: Some(0), ..reader }
    }

    /// Starts to read the current state of a space with [`Machine::chunk_of_space`].
    pub(crate) fn begin_reading(&mut self, space: SpaceNumber) -> Reader {
        self.removed.extend(self.snapshots.end());
        self.snapshots.number += 1;
        let layout = self.shared.version.layout();
        self.snapshots.reading = Some(layout);
        self.snapshots.before_change(&mut self.default);
        Reader { snapshot: self.snapshots.number, layout, first: None, space, table: None }
    }

    /// Whether the snapshot of this reader was cancelled, because a space was detached. What was read of it is useless.
    #[must_use]
    pub fn is_snapshot_cancelled(&self, reader: &Reader) -> bool {
        self.snapshots.number != reader.snapshot
    }

    /// The next chunk, with about `bytes` bytes. `None` at the end, or if the snapshot was cancelled.
    pub fn snapshot_next(&mut self, reader: &mut Reader, bytes: usize) -> Option<Vec<u8>> {
        self.next_chunk(reader, bytes).map(|chunk| encode(reader.layout, &chunk))
    }

    fn next_chunk(&mut self, reader: &mut Reader, bytes: usize) -> Option<Chunk> {
        if self.is_snapshot_cancelled(reader) {
            return None;
        }
        if let Some((machine, space)) = reader.first.take() {
            return Some(Chunk::Machine(machine, space));
        }
        loop {
            if let Some(chunk) = self.chunk_of_space(reader, bytes, None) {
                return Some(chunk);
            }
            self.removed.extend(self.snapshots.removed.remove(&reader.space));
            let after = (Excluded(reader.space), Unbounded);
            let next = self.others.range(after).next().map(|(number, _)| *number);
            let removed = self.snapshots.removed.range(after).next().map(|(number, _)| *number);
            let Some(next) = next.into_iter().chain(removed).min() else {
                self.removed.extend(self.snapshots.end());
                return None;
            };
            (reader.space, reader.table) = (next, None);
        }
    }

    /// The next chunk of the reader's space. `None` if there is no more. With `only`, it may lack the rows of other queues.
    pub(crate) fn chunk_of_space(
        &mut self,
        reader: &mut Reader,
        bytes: usize,
        only: Option<&QueueCopy>,
    ) -> Option<Chunk> {
        let Reader { space: number, table: next, layout, .. } = reader;
        let Progress { number: snapshot, removed, .. } = &mut self.snapshots;
        let space = match self.others.get_mut(number).or_else(|| removed.get_mut(number)) {
            Some(other) => &mut other.space,
            None if *number == SpaceNumber::DEFAULT => &mut self.default,
            None => return None,
        };
        let Some(next) = next else {
            if space.snapshot.number != *snapshot {
                space.join_snapshot(*snapshot, Some(*layout));
            }
            let header = space.snapshot.header.take()?;
            *next = Some(0);
            return Some(Chunk::Space(*number, space.name.clone(), header));
        };
        if let Some(copy) = only
            && let Some(tag) = space.tables().get(*next).map(|(tag, _)| *tag)
            && let Some(rows) = copy.read_own(&mut space.queues, tag, bytes)
        {
            return Some(Chunk::Rows(tag, rows));
        }
        let mut tables = space.tables();
        while let Some((tag, table)) = tables.get_mut(*next) {
            let is_left_out = *tag == 0 && bugs::is_on(Bug::RecordNotInSnapshot);
            if let Some(rows) = table.read(bytes).filter(|_| !is_left_out) {
                return Some(Chunk::Rows(*tag, rows));
            }
            *next += 1;
        }
        None
    }

    /// Cancels the snapshot of this reader.
    pub fn snapshot_abort(&mut self, reader: Reader) {
        if !self.is_snapshot_cancelled(&reader) {
            self.cancel_snapshot();
        }
    }

    /// Cancels the snapshot that is being read, if any.
    pub(crate) fn cancel_snapshot(&mut self) {
        if self.snapshots.reading.is_none() {
            return;
        }
        self.removed.extend(self.snapshots.end());
        // Each space forgets the snapshot before its next change.
        self.snapshots.number += 1;
        self.snapshots.before_change(&mut self.default);
    }

    /// Takes out nearly all memory, so that a snapshot can be restored in its place. What is left still knows its cluster and its
    /// spaces, but it must not apply entries, answer clients or write snapshots.
    #[must_use]
    pub fn unload(&mut self) -> impl Send + use<> {
        self.cancel_snapshot();
        self.tape = None;
        let spaces = self.others.values_mut().map(|other| &mut other.space).chain([&mut self.default]);
        let unload = |space: &mut Space| {
            let Space { locker, limiter, queues, dedup, cx, .. } = space;
            (take(locker), take(limiter), take(queues), take(dedup), take(&mut cx.timers))
        };
        spaces.map(unload).collect::<Vec<_>>()
    }

    fn header(&self) -> MachineHeader {
        MachineHeader {
            version: self.shared.version,
            cluster: self.default.cluster,
            last_waiter: self.shared.last_waiter,
            changing_leader: self.changing_leader,
            removed_revision: self.removed_revision.0,
        }
    }
}

impl Space {
    /// Forgets all snapshots, because the space goes to another machine.
    pub(crate) fn leave_snapshot(&mut self) {
        self.join_snapshot(0, None);
    }

    /// Starts a snapshot of this space, or forgets the last one.
    #[cold]
    fn join_snapshot(&mut self, number: u64, reading: Option<Layout>) {
        self.snapshot = SpaceSnapshot { number, header: reading.map(|_| self.header()) };
        for (_, table) in self.tables() {
            match reading {
                Some(layout) => table.begin(layout),
                None => table.abort(),
            }
        }
    }

    fn header(&self) -> SpaceHeader {
        SpaceHeader {
            now_ms: self.cx.now_ms,
            clock_ms: self.cx.clock_ms,
            revision: self.cx.revision,
            last_job: self.cx.jobs.last,
            is_changing_leader: self.cx.callers.is_changing,
            requests_recorded: self.dedup.recorded,
            max_bytes: self.queues.max_bytes,
            restored: self.restored,
        }
    }

    pub(crate) fn restore_header(&mut self, header: &SpaceHeader) {
        self.cx.now_ms = header.now_ms;
        self.cx.clock_ms = header.clock_ms;
        self.cx.revision = header.revision;
        self.cx.jobs.last = header.last_job;
        self.cx.callers.is_changing = header.is_changing_leader;
        self.dedup.recorded = header.requests_recorded;
        self.queues.max_bytes = header.max_bytes;
        self.restored = header.restored;
    }

    /// Puts rows of a snapshot back into their slots.
    pub(crate) fn restore_rows(&mut self, layout: Layout, tag: u8, rows: &[(u32, ByteBuf)]) -> Result<(), Error> {
        let table = self.table(tag)?;
        let mut rows = rows.iter().map(|(slot, bytes)| EncodedRow { slot: *slot, bytes, layout });
        rows.try_for_each(|row| table.restore(row)).map_err(|source| Error::Row { table: tag, source })
    }

    fn table(&mut self, tag: u8) -> Result<&mut dyn Snapshot, Error> {
        let found = self.tables().into_iter().find(|(other, _)| *other == tag);
        found.map(|(_, table)| table).ok_or(Error::NoSuchTable(tag))
    }

    /// Rebuilds all derived data.
    pub(crate) fn rebuild(&mut self) {
        self.tables().into_iter().for_each(|(_, table)| table.finish_restore());
        self.dedup.rebuild();
        self.cursors.rebuild();
        self.journal.rebuild();
        self.access.rebuild();
        self.cx.callers.rebuild(&mut self.cx.timers);
        self.locker.rebuild(&mut self.cx);
        self.void_loans_after_restore();
        self.limiter.rebuild(&mut self.cx);
        self.queues.rebuild(&mut self.limiter, &mut self.cx);
        self.limiter.finish_rebuild();
        self.apps.rebuild(&mut self.cx);
    }

    /// All tables with their tags in snapshots. Tags are never reused: 0–9 belong to the space itself, 10–19 to the
    /// Locker, 20–29 and 80–89 to the Limiter, 30–49 and 90–99 to the Queue, 50–59 to access control, 70–79 to partitions, 100–109 to apps.
    fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        let mut tables: Vec<(u8, &mut dyn Snapshot)> = vec![
            (tables::REQUESTS, &mut self.dedup.records),
            (tables::CURSORS, &mut self.cursors.rows),
            (2, &mut self.catalogue.nodes),
            (tables::CALLERS_AWAY, &mut self.cx.callers.away),
            (4, &mut self.space_list.spaces),
            (5, &mut self.space_list.past),
            (6, &mut self.catalogue.groups),
            (7, &mut self.moved_spaces),
            (tables::JOURNAL, &mut self.journal.entries),
            (9, &mut self.space_list.scrubs),
            (50, &mut self.access.identities),
            (51, &mut self.access.issuers),
            (52, &mut self.access.last_number),
            (53, &mut self.fences.0),
            (54, &mut self.access.changes),
            (72, &mut self.partition),
            (73, &mut self.home.state),
            (74, &mut self.home.definitions),
            (75, &mut self.home.cursors),
            (79, &mut self.home.ceilings),
        ];
        tables.extend(self.locker.tables());
        tables.extend(self.limiter.tables());
        tables.extend(self.queues.tables());
        tables.extend(self.apps.tables());
        tables
    }
}

/// Builds a machine from the chunks of a snapshot, in their order.
#[derive(Debug)]
pub struct Restore {
    machine: Machine,
    /// The newest version of the log that the node can follow.
    newest: LogVersion,
    /// The space whose rows come next. `None` before the first chunk.
    space: Option<SpaceNumber>,
}

impl Default for Restore {
    fn default() -> Self {
        Self::new(LogVersion::NEWEST)
    }
}

impl Restore {
    /// Restores a snapshot for a node that can follow this version of the log.
    #[must_use]
    pub fn new(newest: LogVersion) -> Self {
        Self { machine: Machine::new(LogVersion::FIRST), newest, space: None }
    }

    /// Reads the next chunk.
    ///
    /// # Errors
    /// If the chunk is damaged or not the next one.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        let (layout, chunk) = decode(chunk)?;
        match (chunk, self.space) {
            (Chunk::Machine(header, default), None) => {
                self.restore_headers(&header, &default)?;
            }
            (Chunk::Headers(header, default, of_space), Some(space)) => {
                self.space_mut(space).restore_header(&of_space);
                self.restore_headers(&header, &default)?;
            }
            // After a backup was restored, the spaces are not in order.
            (Chunk::Space(number, name, header), Some(_)) if self.machine.space(number).is_none() => {
                self.space = Some(number);
                let cluster = self.machine.default.cluster.of_space(number);
                let mut space = Space { name, cluster, ..Space::default() };
                space.restore_header(&header);
                self.machine.others.insert(number, Box::new(OtherSpace { space, due_ms: None }));
            }
            (Chunk::Rows(table, rows), Some(space)) => self.space_mut(space).restore_rows(layout, table, &rows)?,
            (Chunk::Cleared(table, slots), Some(space)) => self.space_mut(space).table(table)?.clear(slots.as_deref()),
            _ => return Err(Error::Header),
        }
        Ok(())
    }

    /// The rows of `default` come next.
    fn restore_headers(&mut self, header: &MachineHeader, default: &SpaceHeader) -> Result<(), Error> {
        self.newest.check_version(header.version)?;
        self.space = Some(SpaceNumber::DEFAULT);
        let machine = &mut self.machine;
        machine.shared.version = header.version;
        machine.shared.last_waiter = header.last_waiter;
        machine.changing_leader = header.changing_leader;
        machine.removed_revision = Revision(header.removed_revision);
        machine.default.cluster = header.cluster;
        machine.default.restore_header(default);
        Ok(())
    }

    fn space_mut(&mut self, number: SpaceNumber) -> &mut Space {
        let Machine { others, default, .. } = &mut self.machine;
        others.get_mut(&number).map_or(default, |other| &mut other.space)
    }

    /// Returns the machine, after rebuilding all derived data.
    ///
    /// # Errors
    /// If there was no header.
    pub fn finish(self) -> Result<Machine, Error> {
        let Self { mut machine, space, .. } = self;
        if space.is_none() {
            return Err(Error::Header);
        }
        let Machine { default, others, due, shared, .. } = &mut machine;
        default.work_with(shared, Space::rebuild);
        for (number, other) in others {
            other.space.work_with(shared, Space::rebuild);
            other.due_ms = other.space.next_due_ms();
            due.extend(other.due_ms.map(|at_ms| (at_ms, *number)));
        }
        Ok(machine)
    }
}

fn encode(layout: Layout, chunk: &Chunk) -> Vec<u8> {
    let version = match layout {
        Layout::Fixed => VERSION_FIXED,
        Layout::Growing => VERSION_GROWING,
    };
    willow_encoding::write(layout, vec![version], chunk).expect("chunks have an encoding").bytes
}

/// Returns the chunk and its layout.
fn decode(bytes: &[u8]) -> Result<(Layout, Chunk), Error> {
    let (version, body) = bytes.split_first().ok_or(Error::Decode(willow_encoding::Error::End))?;
    let layout = match *version {
        VERSION_FIXED => Layout::Fixed,
        VERSION_GROWING => Layout::Growing,
        found => return Err(Error::Version { found }),
    };
    Ok((layout, willow_encoding::from_bytes(layout, body)?))
}
