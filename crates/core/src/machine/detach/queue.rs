//! Takes a queue out of its space, so that it can go on in a space and a Raft group of its own.
//!
//! ```text
//!  entry ─► the queue's name stays, and its contents are removed in steps
//!       └─► DetachedQueue ── read ─► add ─► … ─► the machine of the new group
//! ```
//! The rows of all queues of a space are in the same tables, so they cannot just be taken out. With `DetachQueue`, each replica copies
//! the rows of the queue, which waits meanwhile. With `ForkQueue`, it removes everything else from a [`Mirror`] of the space.

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    Detached, DetachedSpace,
    mirror::{Mirror, SomeRows, TooLate, Turns},
    row_copy::RowCopy,
};
use crate::{
    Machine, Outcome, Refusal, Reply, Space, SpaceNumber,
    context::Shared,
    machine::{OtherSpace, snapshot::Error},
    space::MovedSpace,
};

pub use crate::command::machine::DetachQueue;

/// A queue that leaves its space. Its rows may still have to be read from there.
#[derive(Debug)]
pub struct DetachedQueue {
    /// The Raft group that must get it.
    pub group: u32,
    command: DetachQueue,
    source: Source,
    /// The machine of the new group, still without the space.
    machine: Box<Machine>,
}

/// What the new space is made of.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "there is one per isolation")]
pub(crate) enum Source {
    Rows(Box<RowCopy>),
    /// A mirror, and its last turns. If it was prepared, the node has it: see [`DetachedQueue::use_mirror`].
    Mirror(Option<Mirror>, Turns),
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

    pub(crate) fn detach_queue(&mut self, detach: &DetachQueue, begin: fn(&mut Self, &DetachQueue) -> Source) -> Reply {
        let DetachQueue { from, space: number, group, .. } = *detach;
        match self.moved_to(number) {
            Some(moved_to) if moved_to == group => return Ok(Outcome::Done),
            Some(moved_to) => return Err(Refusal::SpaceMoved { group: moved_to }),
            None => {}
        }
        if let Some(group) = self.moved_to(from) {
            return Err(Refusal::SpaceMoved { group });
        }
        let mut source = begin(self, detach);
        if !bugs::is_on(Bug::QueueInTwoSpaces) {
            let queue = detach.queue.clone();
            self.in_space(from, move |space| {
                space.queues.move_queue(&queue, number, &mut space.limiter, &mut space.cx);
                space.apps.plan_after_move(false, &mut space.cx);
                space.follow_up();
            });
        }
        if bugs::is_on(Bug::QueueReadTooLate) {
            source = begin(self, detach);
        }
        self.change_default(|default| default.moved_spaces.insert(MovedSpace { space: number, group }));
        let machine = Box::new(self.without_spaces(group));
        self.detached.push(Detached::Queue(Box::new(DetachedQueue {
            group,
            command: detach.clone(),
            source,
            machine,
        })));
        Ok(Outcome::Done)
    }

    pub(crate) fn begin_row_copy(&mut self, detach: &DetachQueue) -> Source {
        self.end_mirror(detach.group);
        Source::Rows(Box::new(RowCopy::begin(self, detach)))
    }

    pub(crate) fn begin_fork(&mut self, detach: &DetachQueue) -> Source {
        match self.end_mirror(detach.group) {
            Some(_) if bugs::is_on(Bug::MirrorMissesSteps) => Source::Mirror(None, Turns::default()),
            Some(turns) => Source::Mirror(None, turns),
            None => match self.read_into_mirror(detach.from, detach.group) {
                Some(mirror) => Source::Mirror(Some(mirror), Turns::default()),
                None => self.begin_row_copy(detach),
            },
        }
    }
}

impl DetachedQueue {
    /// Takes the mirror that was prepared for this group, with all its rows. Returns it if it is of no use.
    pub fn use_mirror(&mut self, prepared: Mirror) -> Option<Mirror> {
        match &mut self.source {
            Source::Mirror(mirror @ None, _) => mirror.replace(prepared),
            _ => Some(prepared),
        }
    }

    /// Reads more rows, with about `bytes` bytes, from the machine that the queue was detached from. `None` after the last ones.
    ///
    /// # Errors
    /// If this is not possible any more.
    pub fn read(&mut self, machine: &mut Machine, bytes: usize) -> Result<Option<SomeRows>, TooLate> {
        match &mut self.source {
            Source::Rows(copy) => copy.read(machine, bytes),
            Source::Mirror(mirror, _) => mirror.as_mut().ok_or(TooLate)?.read(machine, bytes),
        }
    }

    /// Stores rows that were read.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn add(&mut self, rows: SomeRows) -> Result<(), Error> {
        match &mut self.source {
            Source::Rows(copy) => copy.add(rows),
            Source::Mirror(mirror, _) => mirror.as_mut().ok_or(Error::Header)?.add(rows),
        }
    }

    /// The machine with which the new group starts.
    ///
    /// # Panics
    /// If not all rows were added.
    #[must_use]
    pub fn into_machine(self) -> Box<Machine> {
        let Self { group, command, source, mut machine } = self;
        let DetachQueue { queue, space: number, name, .. } = command;
        let mut space = match source {
            Source::Rows(copy) => copy.into_space(&mut machine.shared),
            Source::Mirror(mirror, turns) => {
                let mut mirror = mirror.expect("the caller has read all rows");
                let Shared { version, last_waiter, .. } = machine.shared;
                let shared = Shared { version, last_waiter, ..Shared::default() };
                let shared = mirror.follow(turns, version).work_alone(shared, |space| space.keep_only_queue(&queue));
                machine.shared.last_waiter = shared.last_waiter;
                mirror.into_space()
            }
        };
        (space.name, space.cluster) = (name, machine.default.cluster.of_space(number));
        let due_ms = space.next_due_ms();
        let other = Box::new(OtherSpace { space: *space, due_ms });
        DetachedSpace { group, number, other, machine }.into_machine()
    }
}
