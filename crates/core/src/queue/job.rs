//! The background job of a queue. Work that one log entry has no time for continues in the next entries, one step in
//! each.

use super::{
    Queues,
    admin::{
        delete_queue::{delete_rows, end_deletion},
        purge::continue_purges,
    },
    dispatch::{
        background_search::is_serving,
        blocked_sets::empty_sets,
        fair_keys::{continue_sorting, is_sorting},
        open_sets::continue_opening,
        oversized_items::continue_oversized_recheck,
        recount::continue_recount,
        search_job::continue_serving,
    },
    state::rows::QueueRow,
};
use crate::{Context, Feature, context::jobs::Job, limiter::Limiter, table::Slot};

/// Does the next step of a queue's job.
pub(super) fn continue_job(queues: &mut Queues, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
    if queues.queues.get(slot).is_none() {
        return cx.jobs.remove(Job::Queue(slot.tag()));
    }
    continue_opening(queues, slot, limiter, cx);
    if queues.queue_row(slot).deleting {
        if delete_rows(queues, slot, limiter, cx) {
            end_deletion(queues, slot, cx);
        }
        return;
    }
    continue_purges(queues, slot, limiter, cx);
    continue_oversized_recheck(queues, slot, limiter, cx);
    continue_recount(queues, slot, limiter, cx);
    queues.hold_back_behind_released(limiter);
    continue_sorting(queues, slot, cx);
    continue_serving(queues, slot, limiter, cx);
    empty_sets(queues, slot, limiter, cx);
    let is_trimmed = queues.histories.trim(slot, cx)
        && queues.trim_finished(slot, cx)
        && (!cx.has(Feature::Records) || queues.trim_dead_letters(slot, cx))
        && queues.trim_records(slot, cx);
    let (row, state) = (queues.queue_row(slot), queues.state(slot));
    let is_done = row.buckets_with_capacity.is_empty()
        && row.purges.is_empty()
        && row.oversized_recheck.is_none()
        && row.recount_from.is_none()
        && !is_serving(queues, slot)
        && !is_sorting(state)
        && is_trimmed;
    if is_done {
        queues.queue_mut(slot).has_job = false;
        cx.jobs.remove(Job::Queue(slot.tag()));
    }
}
