//! Takes a space out of the machine, so that it can go on in a Raft group of its own.
//!
//! ```text
//!  entry: DetachSpace ─► the space leaves the machine ─► DetachedSpace ─► the first snapshot of the new group
//!                        MovedSpace stays, for ever
//! ```
//! Each replica does this at the same entry, so all of them have the same data for the new group, and nothing has to be
//! copied between nodes. Late calls for the space are sent on to the new group. A single queue can leave its space in the
//! same way: see [`queue`]. For a large one, replicas prepare a [`mirror`], and a [`crate::snapshot::draft`] of the first snapshot.

pub mod mirror;
pub mod queue;
mod row_copy;

use willow_model::bugs::{self, Bug};

use crate::{
    Machine, Outcome, Refusal, Reply, Space, SpaceNumber, WaiterId,
    context::{Context, Shared},
    machine::OtherSpace,
    space::MovedSpace,
};
use queue::DetachedQueue;

/// What a new Raft group starts with.
#[derive(Debug)]
pub enum Detached {
    /// A space.
    Space(DetachedSpace),
    /// A queue, in a new space.
    Queue(Box<DetachedQueue>),
}

impl Detached {
    /// The new group.
    #[must_use]
    pub fn group(&self) -> u32 {
        match self {
            Self::Space(space) => space.group,
            Self::Queue(queue) => queue.group,
        }
    }
}

/// A space that was taken out of its machine.
#[derive(Debug)]
pub struct DetachedSpace {
    /// The Raft group that must get it.
    pub group: u32,
    number: SpaceNumber,
    other: Box<OtherSpace>,
    /// The machine of the new group, still without the space.
    machine: Box<Machine>,
}

impl DetachedSpace {
    /// The waits whose callers are there.
    pub fn waiters(&self) -> impl Iterator<Item = WaiterId> {
        self.other.space.waiters()
    }

    /// The machine with which the new group starts. This may take long if a snapshot was being written.
    #[must_use]
    pub fn into_machine(self) -> Box<Machine> {
        let Self { number, mut other, mut machine, .. } = self;
        other.space.leave_snapshot();
        machine.shared.request_bytes = other.space.dedup.bytes();
        machine.shared.history_bytes = other.space.queues.history_bytes();
        machine.due.extend(other.due_ms.map(|due_ms| (due_ms, number)));
        machine.others.insert(number, other);
        machine
    }
}

impl Machine {
    pub(crate) fn detach_space(&mut self, number: SpaceNumber, group: u32) -> Reply {
        match self.moved_to(number) {
            Some(moved_to) if moved_to == group => return Ok(Outcome::Done),
            Some(moved_to) => return Err(Refusal::SpaceMoved { group: moved_to }),
            None => {}
        }
        let other = self.take_out(number).ok_or(Refusal::NoSuchSpace)?;
        self.change_default(|default| default.moved_spaces.insert(MovedSpace { space: number, group }));
        // A snapshot that has not read the space yet cannot get it any more.
        self.cancel_snapshot();
        let machine = Box::new(self.without_spaces(group));
        self.detached.push(Detached::Space(DetachedSpace { group, number, other, machine }));
        Ok(Outcome::Done)
    }

    /// A machine that goes on from this one in another group: its time and its tokens do not go back.
    pub(crate) fn without_spaces(&self, group: u32) -> Self {
        let Context { now_ms, clock_ms, .. } = self.default.cx;
        let is_new = bugs::is_on(Bug::NewGroupWithOwnTime);
        let cx = if is_new { Context::default() } else { Context { now_ms, clock_ms, ..Context::default() } };
        let fences = self.default.fences.copy();
        let default = Space { cluster: self.default.cluster, cx, fences, ..Space::default() };
        // Each group has a range of its own, so an id is never given twice in a cluster.
        let last_waiter = u64::from(group) << 48;
        let shared = Shared { version: self.shared.version, last_waiter, ..Shared::default() };
        Self { shared, default, removed_revision: self.removed_revision, ..Self::new(self.version()) }
    }

    /// About how many rows a new group would have to copy for a space, or for one of its queues.
    #[must_use]
    pub fn rows_to_detach(&self, space: SpaceNumber, queue: Option<&str>) -> usize {
        let Some(Space { dedup, locker, limiter, queues, .. }) = self.space(space) else { return 0 };
        let all = || queues.size().0 + locker.len() + limiter.counter_count();
        dedup.records.len() + queues.key_count() + queue.map_or_else(all, |queue| queues.rows_of(queue))
    }

    /// The group that has a space which was detached from this machine.
    #[must_use]
    pub fn moved_to(&self, space: SpaceNumber) -> Option<u32> {
        self.default.moved_spaces.by_key(&space).map(|moved| moved.group)
    }

    /// Why a space is not here.
    pub(crate) fn missing(&self, space: SpaceNumber) -> Refusal {
        self.moved_to(space).map_or(Refusal::NoSuchSpace, |group| Refusal::SpaceMoved { group })
    }

    /// Whether [`Machine::take_detached`] would return something.
    #[must_use]
    pub fn has_detached(&self) -> bool {
        !self.detached.is_empty()
    }

    /// Returns what was detached since the last call. The node must start the new groups with it.
    pub fn take_detached(&mut self) -> Vec<Detached> {
        std::mem::take(&mut self.detached)
    }
}
