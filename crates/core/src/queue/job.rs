//! The background job of a queue. Work that one log entry has no time for continues in the next entries, one step in
//! each.

use super::{
    Queues,
    admin::{
        delete_queue::{delete_rows, end_deletion},
        purge::continue_purges,
    },
    state::rows::QueueRow,
};
use crate::{Context, context::jobs::Job, limiter::Limiter, table::Slot};

impl Queues {
    /// Does the next step of a queue's job.
    pub(crate) fn continue_job(&mut self, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        if self.queues.get(slot).is_none() {
            return cx.jobs.remove(Job::Queue(slot.tag()));
        }
        self.continue_opening(slot, limiter, cx);
        if self.queue_row(slot).deleting {
            if delete_rows(self, slot, limiter, cx) {
                end_deletion(self, slot, cx);
            }
            return;
        }
        continue_purges(self, slot, limiter, cx);
        self.continue_oversized_recheck(slot, limiter, cx);
        self.hold_back_behind_released(limiter);
        self.continue_sorting(slot, cx);
        self.continue_serving(slot, limiter, cx);
        self.empty_sets(slot, limiter, cx);
        let is_trimmed = self.histories.trim(slot, cx) && self.trim_finished(slot, cx);
        let (row, state) = (self.queue_row(slot), self.state(slot));
        let is_done = row.buckets_with_room.is_empty()
            && row.purges.is_empty()
            && row.oversized_recheck.is_none()
            && !self.is_searching(slot)
            && state.offers.is_empty()
            && state.pools.emptying().is_none()
            && !self.is_sorting(slot)
            && is_trimmed;
        if is_done {
            self.queue_mut(slot).has_job = false;
            cx.jobs.remove(Job::Queue(slot.tag()));
        }
    }
}
