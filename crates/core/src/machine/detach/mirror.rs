//! A second copy of a space on the same replica, which follows the original. A large queue leaves with it, without a pause to copy
//! its rows.
//!
//! ```text
//!  original ── rows as of `begin_mirror` ──► mirror ── at the entry ForkQueue ──► the new space, without all else
//!           └─ tape: each turn since then ─►
//! ```
//! A mirror is not replicated. Like a replica that is restored from a snapshot, it reaches the same state whenever it was started. So
//! a replica without one starts it at the entry, and only takes longer.

use std::fmt;

use willow_encoding::Layout;

use crate::{
    Command, LogVersion, Machine, Space, SpaceNumber,
    context::Shared,
    limits,
    machine::snapshot::{Chunk, Error, Reader},
};

/// What a turn takes on the tape besides its command, in bytes.
const TURN_BYTES: usize = 256;

/// Work in one space, which a mirror can repeat.
pub(crate) trait Turn<T>: FnOnce(&mut Space) -> T + Clone + Send + Sync + 'static {}

impl<T, F: FnOnce(&mut Space) -> T + Clone + Send + Sync + 'static> Turn<T> for F {}

/// A turn, with what it gets from the machine.
struct Recorded {
    version: LogVersion,
    rows_left: usize,
    last_waiter: u64,
    work: Box<dyn FnOnce(&mut Space) + Send + Sync>,
}

/// Turns that a mirror has yet to repeat.
#[derive(Default)]
pub struct Turns(Vec<Recorded>);

impl Turns {
    /// Their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Debug for Turns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} turns", self.count())
    }
}

/// The machine's end of a mirror.
#[derive(Debug)]
pub(crate) struct Tape {
    pub(crate) space: SpaceNumber,
    /// The group that the mirror is for.
    group: u32,
    /// The snapshot that has the mirror's rows, until all are read.
    snapshot: Option<u64>,
    turns: Turns,
    bytes: usize,
}

impl Tape {
    pub(crate) fn record<T>(&mut self, shared: &Shared, turn: impl Turn<T>) {
        let Shared { version, ref work, last_waiter, .. } = *shared;
        self.turns.0.push(Recorded {
            version,
            rows_left: work.left(),
            last_waiter,
            work: Box::new(|space| drop(turn(space))),
        });
        self.bytes += TURN_BYTES;
    }

    /// The next turn has this command.
    pub(crate) fn count_bytes(&mut self, command: &Command) {
        self.bytes += willow_encoding::to_vec(Layout::Growing, command).len();
    }

    /// Whether the mirror is so far behind that it has to be given up.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes > limits::TAPE_BYTES
    }
}

/// Some of the rows of the old space.
#[derive(Debug)]
pub struct SomeRows(pub(super) Layout, pub(super) Chunk);

/// The rows cannot be read any more, because something else was detached meanwhile. If the queue has left already, the node gets it
/// from another member of the new group. The majority of them has it, because the leader waits for that before it detaches more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLate;

/// See the module. First [`Mirror::read`] and [`Mirror::add`] all rows. Then [`Mirror::follow`] the turns.
#[derive(Debug)]
pub struct Mirror {
    group: u32,
    /// `None` after all rows were read.
    reader: Option<Reader>,
    is_built: bool,
    space: Box<Space>,
}

impl Machine {
    /// Starts a mirror of a space for the queue that will go to `group`. It replaces an earlier one, and it reads the machine like a
    /// snapshot. `None` if there is no such space.
    pub fn begin_mirror(&mut self, space: SpaceNumber, group: u32) -> Option<Mirror> {
        let mirror = self.read_into_mirror(space, group)?;
        let snapshot = Some(self.snapshots.number);
        self.tape = Some(Tape { space, group, snapshot, turns: Turns::default(), bytes: 0 });
        Some(mirror)
    }

    /// A mirror of the space as it is now.
    pub(super) fn read_into_mirror(&mut self, number: SpaceNumber, group: u32) -> Option<Mirror> {
        let space = Box::new(Space { cluster: self.space(number)?.cluster, ..Space::default() });
        Some(Mirror { group, reader: Some(self.begin_reading(number)), is_built: false, space })
    }

    /// The turns since the last call. `None` if the mirror has fallen too far behind, or its queue has left.
    pub fn take_turns(&mut self, group: u32) -> Option<Turns> {
        let tape = self.tape.as_mut().filter(|tape| tape.group == group)?;
        tape.bytes = 0;
        Some(std::mem::take(&mut tape.turns))
    }

    /// Stops recording for a mirror. Returns its last turns, unless it is of no use any more.
    pub fn end_mirror(&mut self, group: u32) -> Option<Turns> {
        let tape = self.tape.take_if(|tape| tape.group == group)?;
        tape.snapshot.is_none_or(|snapshot| snapshot == self.snapshots.number).then_some(tape.turns)
    }
}

impl Mirror {
    /// Reads more rows, with about `bytes` bytes. `None` after the last ones.
    ///
    /// # Errors
    /// If this is not possible any more.
    pub fn read(&mut self, machine: &mut Machine, bytes: usize) -> Result<Option<SomeRows>, TooLate> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        if machine.is_snapshot_cancelled(reader) {
            return Err(TooLate);
        }
        if let Some(rows) = machine.chunk_of_space(reader, bytes, None) {
            return Ok(Some(SomeRows(reader.layout, rows)));
        }
        if let Some(tape) = machine.tape.as_mut().filter(|tape| tape.group == self.group) {
            tape.snapshot = None;
        }
        self.reader = None;
        machine.cancel_snapshot();
        Ok(None)
    }

    /// Stores rows that were read.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn add(&mut self, SomeRows(layout, chunk): SomeRows) -> Result<(), Error> {
        match chunk {
            Chunk::Space(_, _, header) => self.space.restore_header(&header),
            Chunk::Rows(table, rows) => self.space.restore_rows(layout, table, &rows)?,
            _ => return Err(Error::Header),
        }
        Ok(())
    }

    /// Repeats turns of the original, whose log has this version. The first call also builds the indexes, which takes long.
    ///
    /// # Panics
    /// If not all rows were read.
    pub fn follow(&mut self, turns: Turns, version: LogVersion) -> &mut Space {
        assert!(self.reader.is_none(), "a mirror needs all rows before its first turn");
        if !std::mem::replace(&mut self.is_built, true) {
            self.space.work_alone(Shared { version, ..Shared::default() }, Space::rebuild);
        }
        for Recorded { version, rows_left, last_waiter, work } in turns.0 {
            let mut shared = Shared { version, last_waiter, ..Shared::default() };
            shared.work.give_back(rows_left);
            self.space.work_alone(shared, work);
        }
        &mut self.space
    }

    pub(super) fn into_space(self) -> Box<Space> {
        self.space
    }
}

impl Space {
    /// Works outside of a machine. The original has reported the effects and the changes.
    pub(super) fn work_alone(&mut self, shared: Shared, work: impl FnOnce(&mut Self)) -> Shared {
        let (request_bytes, history_bytes) = (self.dedup.bytes(), self.queues.history_bytes());
        let mut shared = Shared { request_bytes, history_bytes, ..shared };
        self.work_with(&mut shared, work);
        self.locker.changes().clear();
        self.queues.changes().clear();
        shared
    }
}
