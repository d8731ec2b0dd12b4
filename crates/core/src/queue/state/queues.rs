//! Finds a queue, sets up what is derived from it, and starts its job.

use super::{
    pauses::link_pauses,
    rows::{Item, QueueRow},
};
use crate::{
    Context, Refusal,
    context::{jobs::Job, timer::Timer},
    limiter::Selector,
    queue::{Error, QueueState, Queues},
    table::{Slot, Table},
};

impl Queues {
    /// A queue that exists and is not being deleted.
    pub(in crate::queue) fn active_queue(&self, selector: &Selector) -> Result<Slot<QueueRow>, Error> {
        let slot = self.find_queue(selector).ok_or(Error::NoSuchQueue)?;
        if self.queue_row(slot).deleting { Err(Error::QueueDeleting) } else { Ok(slot) }
    }

    pub(in crate::queue) fn find_queue(&self, selector: &Selector) -> Option<Slot<QueueRow>> {
        match selector {
            Selector::Id(id) => self.queues.slot(id),
            Selector::Name(name) => self.directory.find(name),
        }
    }

    /// The queue that a read is about.
    pub(in crate::queue) fn queue_to_read(&self, selector: &Selector) -> Result<Slot<QueueRow>, Refusal> {
        let slot = self.find_queue(selector).ok_or(Error::NoSuchQueue)?;
        match self.queue_row(slot).moved_to {
            Some(space) => Err(Refusal::QueueMoved { space }),
            None => Ok(slot),
        }
    }

    pub(in crate::queue) fn queue_row(&self, slot: Slot<QueueRow>) -> &QueueRow {
        &self.queues[slot]
    }

    pub(in crate::queue) fn queue_of(&self, item: &Item) -> &QueueRow {
        self.queue_row(self.channel_row(item.channel).queue)
    }

    pub(in crate::queue) fn queue_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueRow {
        &mut self.queues[slot]
    }

    pub(in crate::queue) fn state(&self, slot: Slot<QueueRow>) -> &QueueState {
        &self.queue_states[slot]
    }

    pub(in crate::queue) fn state_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueState {
        &mut self.queue_states[slot]
    }

    /// Sets up what is derived from a stored queue.
    pub(in crate::queue) fn link_queue(&mut self, slot: Slot<QueueRow>, cx: &mut Context) {
        let row = self.queues.get(slot).expect("the caller's queue is stored");
        self.queue_states.insert(slot, QueueState::new());
        self.directory.insert(slot, row);
        if row.has_job {
            cx.jobs.add(Job::Queue(slot.tag()));
        }
        cx.timers.reset(Timer::FinishedItems(slot.tag()), None, row.finished_check_ms);
        link_pauses(&self.queues, &mut self.queue_states[slot], slot, cx);
        self.query_taints.compile(&mut self.queue_states[slot], slot);
    }
}

/// Starts the job of a queue, unless it is running.
pub(in crate::queue) fn add_job(queue_rows: &mut Table<QueueRow>, queue: Slot<QueueRow>, cx: &mut Context) {
    if !queue_rows[queue].has_job {
        queue_rows[queue].has_job = true;
    }
    cx.jobs.add(Job::Queue(queue.tag()));
}
