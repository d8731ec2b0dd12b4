//! Applies a change of the limits of tasks to the jobs that cannot wait for their next attempt: those that run, and those that an
//! earlier limit holds back.

use super::oversized_items::{may_restore, restore};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{Item, QueueRow, State},
    },
    table::Slot,
};

/// Continues as far as the entry has time.
pub(in crate::queue) fn continue_recount(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    while let Some(from) = queues.queue_row(queue).recount_from.filter(|_| !cx.work.is_spent()) {
        let next = queues.items.next_used(from);
        if let Some(slot) = next.map(|row| Slot::at(row as usize)) {
            cx.work.spend(1);
            let item = queues.item_row(slot);
            if queues.channel_row(item.channel).queue != queue {
                // The table has the items of all queues.
            } else if matches!(item.state, State::InFlight(_)) {
                queues.recount_running_job(slot, limiter, cx);
            } else if cx.has(Feature::LastingLimits) && is_held_back_by_old_costs(queues, slot, cx) {
                if item.is_oversized && !may_restore(queues.queue_row(queue)) {
                    return;
                }
                try_again(queues, slot, limiter, cx);
            }
        }
        queues.queue_mut(queue).recount_from = next.map(|row| row + 1);
    }
}

fn is_held_back_by_old_costs(queues: &Queues, slot: Slot<Item>, cx: &mut Context) -> bool {
    let item = queues.item_row(slot);
    let channel = queues.channel_row(item.channel);
    if !item.is_oversized && (channel.blocked_by.is_none() || channel.next_item(&queues.items) != Some(slot)) {
        return false;
    }
    cx.work.spend(ROW_CHANGED);
    queues.newer_options(item).is_some_and(|options| options.costs != item.options.costs)
}

/// The next worker that wants the job gives it its new costs, and asks the limits.
fn try_again(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let channel = queues.item_row(slot).channel;
    if queues.item_row(slot).is_oversized {
        restore(queues, slot, limiter, cx);
    }
    queues.update_next_item(channel, limiter, cx);
    queues.unblock_channel(channel, limiter);
}
