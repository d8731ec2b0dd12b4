//! Takes a queue out of its space, so that it can go on in a space and a Raft group of its own.
//!
//! ```text
//!  entry: DetachQueue ─► the queue's name stays, and its contents are removed in steps
//!                    └─► DetachedQueue ── read ─► add ─► … ─► the first snapshot of the new group
//! ```
//! The rows of all queues of a space are in the same tables, so they cannot just be taken out. Each replica reads them as
//! they were at the entry, while other commands go on, as for a snapshot.

use std::ops::ControlFlow;

use willow_encoding::Layout;
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{Detached, DetachedSpace};
use crate::{
    Feature, Machine, Outcome, Refusal, Reply, Space, SpaceNumber,
    journal::Entry,
    limiter::RuleCopy,
    machine::{
        OtherSpace,
        snapshot::{Chunk, Error, Reader, tables},
    },
    queue::QueueCopy,
    space::MovedSpace,
    table::EncodedRow,
};

pub use crate::command::machine::DetachQueue;

/// A queue that leaves its space. Its rows still have to be read from there.
#[derive(Debug)]
pub struct DetachedQueue {
    /// The Raft group that must get it.
    pub group: u32,
    /// `None` if the old space is gone, or after everything was read.
    reader: Option<Reader>,
    number: SpaceNumber,
    space: Box<Space>,
    queue: QueueCopy,
    rules: RuleCopy,
    /// The machine of the new group, still without the space.
    machine: Box<Machine>,
}

/// A queue that has moved to another space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MovedQueue {
    /// The old space, which sends calls on.
    pub space: SpaceNumber,
    /// The queue.
    pub queue: Id,
    /// The space that has it.
    pub to: SpaceNumber,
}

/// Some of the rows of the old space. See [`DetachedQueue::add`].
#[derive(Debug)]
pub struct SomeRows(Layout, Chunk);

/// The rows cannot be read any more, because something else was detached meanwhile. The node then gets the queue from
/// another member of the new group. The majority of them has it, because the leader waits for that before it detaches more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLate;

impl Machine {
    /// The queues that have moved from spaces of this machine to others.
    #[must_use]
    pub fn moved_queues(&self) -> Vec<MovedQueue> {
        let others = self.others.iter().map(|(number, other)| (*number, &other.space));
        let spaces = others.chain([(SpaceNumber::DEFAULT, &self.default)]);
        let moved = |(space, of): (SpaceNumber, &Space)| {
            of.queues.moved().map(|(queue, to)| MovedQueue { space, queue, to }).collect::<Vec<_>>()
        };
        spaces.flat_map(moved).collect()
    }

    pub(crate) fn detach_queue(&mut self, detach: &DetachQueue) -> Reply {
        let DetachQueue { from, queue, space: number, name, group } = detach;
        match self.moved_to(*number) {
            Some(moved_to) if moved_to == *group => return Ok(Outcome::Done),
            Some(moved_to) => return Err(Refusal::SpaceMoved { group: moved_to }),
            None => {}
        }
        if let Some(group) = self.moved_to(*from) {
            return Err(Refusal::SpaceMoved { group });
        }
        let space =
            Box::new(Space { name: name.clone(), cluster: self.default.cluster.of_space(*number), ..Space::default() });
        // If the old space was deleted meanwhile, the new one starts without data. So the group can start in any case.
        let mut reader = self.space(*from).is_some().then(|| self.begin_reading(*from));
        if !bugs::is_on(Bug::QueueInTwoSpaces) {
            self.in_space(*from, |space| {
                space.queues.move_queue(queue, *number, &mut space.limiter, &mut space.cx);
                space.follow_up();
            });
        }
        if bugs::is_on(Bug::QueueReadTooLate) {
            reader = reader.map(|_| self.begin_reading(*from));
        }
        self.change_default(|default| default.moved_spaces.insert(MovedSpace { space: *number, group: *group }));
        self.detached.push(Detached::Queue(Box::new(DetachedQueue {
            group: *group,
            reader,
            number: *number,
            space,
            queue: QueueCopy::new(queue),
            rules: RuleCopy::new(queue),
            machine: Box::new(self.without_spaces(*group)),
        })));
        Ok(Outcome::Done)
    }
}

impl DetachedQueue {
    /// Reads more rows, with about `bytes` bytes, from the machine that the queue was detached from. Breaks after the last
    /// ones.
    ///
    /// # Errors
    /// If this is not possible any more.
    pub fn read(&mut self, machine: &mut Machine, bytes: usize) -> Result<ControlFlow<(), SomeRows>, TooLate> {
        let Some(reader) = &mut self.reader else { return Ok(ControlFlow::Break(())) };
        if machine.is_snapshot_cancelled(reader) {
            return Err(TooLate);
        }
        if let Some(rows) = machine.chunk_of_space(reader, bytes) {
            return Ok(ControlFlow::Continue(SomeRows(reader.layout, rows)));
        }
        self.reader = None;
        machine.cancel_snapshot();
        Ok(ControlFlow::Break(()))
    }

    /// Copies the rows that belong to the queue.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn add(&mut self, SomeRows(layout, chunk): SomeRows) -> Result<(), Error> {
        let Space { dedup, cursors, cx, journal, limiter, queues, .. } = &mut *self.space;
        match chunk {
            Chunk::Machine(..) | Chunk::Payload(_) => return Err(Error::Header),
            Chunk::Space(_, _, header) => {
                self.space.restore_header(&header);
                // It belongs to a row of the old space.
                self.space.cx.jobs.last = None;
            }
            Chunk::Rows(table, rows) => {
                for (slot, bytes) in &rows {
                    let row = EncodedRow { slot: *slot, bytes, layout };
                    let added = match table {
                        // It is not known which requests were about the queue.
                        tables::REQUESTS => dedup.records.add_copy(row, Some).map(drop),
                        tables::CALLERS_AWAY => cx.callers.away.add_copy(row, Some).map(drop),
                        tables::CURSORS if self.machine.version().has(Feature::IsolatedCursors) => {
                            let queue = self.queue.id();
                            cursors.rows.add_copy(row, |cursor| cursor.is_within(queue).then_some(cursor)).map(drop)
                        }
                        tables::JOURNAL => {
                            let is_of_queue = |entry: &Entry| entry.queue() == Some(self.queue.id());
                            journal.entries.add_copy(row, |entry| is_of_queue(&entry).then_some(entry)).map(drop)
                        }
                        20..30 => self.rules.add(limiter, table, row),
                        30..50 => self.queue.add(queues, table, row),
                        _ => Ok(()),
                    };
                    added.map_err(|source| Error::Row { table, source })?;
                }
            }
        }
        Ok(())
    }

    /// The machine with which the new group starts, after all rows were added.
    #[must_use]
    pub fn into_machine(self) -> Box<Machine> {
        let Self { group, number, mut space, mut machine, .. } = self;
        let Space { dedup, cx, queues, .. } = &mut *space;
        // Other waits stay in the old space.
        dedup.keep_waits(|waiter| queues.is_waiting(waiter));
        cx.callers.keep_away(|waiter| queues.is_waiting(waiter));
        space.work_with(&mut machine.shared, Space::rebuild);
        let due_ms = space.next_due_ms();
        let other = Box::new(OtherSpace { space: *space, due_ms });
        DetachedSpace { group, number, other, machine }.into_machine()
    }
}
