//! Deletes a queue. Callers no longer see it at once; its rows are removed in steps.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::update_queue::check_revision;
use crate::{
    Context, Refusal, Reply,
    context::{jobs::Job, timer::Timer},
    ids::Selector,
    limiter::Limiter,
    queue::{
        CHANNEL_REMOVED, Error, Queues, ROW_CHANGED, WorkResult,
        dispatch::{consumers::end_wait, open_sets::continue_opening},
        state::{
            queues::add_job,
            rows::{Channel, QueueRow, State},
        },
    },
    table::Slot,
    types::queue_outcome::Outcome,
};

/// Deletes a queue and everything in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteQueue {
    /// The queue.
    pub queue: Selector,
    /// If given, the queue must have this revision.
    pub if_match: Option<Revision>,
}

declare! {
    DeleteQueue as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Deleted, Target::Queue(it.queue.clone()))),
}

/// Items of a channel that are removed before the entry's budget is checked again.
const AT_ONCE: usize = 64;

impl DeleteQueue {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let slot = queues.active_queue(&self.queue)?;
        check_revision(queues.queue_row(slot), self.if_match)?;
        begin_deletion(queues, slot, limiter, cx);
        Ok(Outcome::Deleting.into())
    }
}

/// Removes the contents of a queue, at once or in steps.
pub(in crate::queue) fn begin_deletion(
    queues: &mut Queues,
    slot: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let revision = cx.next_revision();
    let row = queues.queue_mut(slot);
    cx.timers.reset(Timer::PauseEnd(slot.tag()), row.next_pause_end_ms(), None);
    cx.timers.reset(Timer::FinishedItems(slot.tag()), row.finished_check_ms.take(), None);
    row.deleting = true;
    row.revision = revision;
    row.purges.clear();
    row.operations.clear();
    row.sweep = None;
    row.sources.clear();
    row.receipts.clear();
    queues.fair_keys.forget_all(&mut queues.queue_states, slot, cx);
    queues.query_taints.set(&mut queues.queue_states[slot], slot, vec![]);
    continue_opening(queues, slot, limiter, cx);
    if delete_rows(queues, slot, limiter, cx) {
        end_deletion(queues, slot, cx);
    } else {
        add_job(&mut queues.queues, slot, cx);
    }
}

/// Ends waits and removes rows of a queue, as far as the entry's budget allows. Returns true when none are left.
pub(in crate::queue) fn delete_rows(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    while !cx.work.is_spent()
        && let Some(schedule) = queues.schedules.any_of(queue)
    {
        cx.work.spend(ROW_CHANGED);
        queues.schedules.remove(schedule);
    }
    while !cx.work.is_spent()
        && let Some(waiter) = queues.state(queue).groups.anyone()
    {
        cx.work.spend(ROW_CHANGED);
        end_wait(queues, waiter, Err(why_gone(queues.queue_row(queue))), cx);
    }
    while !cx.work.is_spent() {
        let Some(channel) = queues.state(queue).index.by_id(None).next().map(Slot::of_doc) else { break };
        cx.work.spend(CHANNEL_REMOVED);
        delete_items(queues, channel, limiter, cx);
    }
    while !cx.work.is_spent()
        && let Some(&(_, letter)) = queues.state(queue).dead_letters_by_age.first()
    {
        cx.work.spend(ROW_CHANGED);
        queues.remove_dead_letter(letter);
    }
    while !cx.work.is_spent()
        && let Some(finished) = queues.finished.take_any(queue)
    {
        cx.work.spend(ROW_CHANGED);
        queues.member_lost(finished.item.membership(), Some(finished.ending.result), cx);
    }
    let state = queues.state(queue);
    let is_empty = queues.finished.counts(&queues.queues, queue).items == 0
        && queues.schedules.count_of(queue) == 0
        && state.groups.anyone().is_none()
        && state.index.is_empty()
        && state.dead_letters_by_age.is_empty();
    is_empty && queues.histories.delete(queue, cx) && queues.delete_records(queue, cx)
}

/// Removes some items of a channel. Removes the channel with its last item.
fn delete_items(queues: &mut Queues, channel: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
    let state = &queues.channel_row(channel).state;
    let lines = state.in_flight.iter().chain(state.waiting.iter()).chain(state.delayed.iter());
    let items: Vec<_> = lines.take(AT_ONCE).map(|entry| entry.item).collect();
    for item in items {
        cx.work.spend(ROW_CHANGED);
        if queues.ties.of_queue(queues.queue_of(queues.item_row(item)).id) > 0 {
            queues.end_dependency(queues.item_row(item).id, WorkResult::Cancelled, cx);
            queues.member_lost(queues.item_row(item).membership(), None, cx);
        }
        if matches!(queues.item_row(item).state, State::InFlight(_)) {
            queues.end_delivery(item, false, limiter, cx);
            queues.remove_ended_item(item, cx);
        } else {
            queues.remove_item(item, cx);
        }
    }
    if queues.channel_row(channel).items() == 0 {
        queues.leave_pool(channel, limiter);
        queues.channel_mut(channel).meta = None;
    }
    queues.update_channel(channel, limiter, cx);
}

/// The queue is empty now.
pub(in crate::queue) fn end_deletion(queues: &mut Queues, slot: Slot<QueueRow>, cx: &mut Context) {
    if queues.queue_row(slot).moved_to.is_none() {
        return remove_queue(queues, slot, cx);
    }
    queues.queue_mut(slot).has_job = false;
    cx.jobs.remove(Job::Queue(slot.tag()));
}

pub(in crate::queue) fn remove_queue(queues: &mut Queues, slot: Slot<QueueRow>, cx: &mut Context) {
    let Some(row) = queues.queues.remove(slot) else { return };
    cx.jobs.remove(Job::Queue(slot.tag()));
    queues.directory.remove(slot, &row);
    queues.queue_states.remove(slot);
}

/// What the waiting consumers of a queue hear when its contents are removed.
fn why_gone(row: &QueueRow) -> Refusal {
    let moved_to = row.moved_to;
    moved_to.map_or_else(|| Error::QueueDeleting.into(), |space| Refusal::QueueMoved { space })
}
