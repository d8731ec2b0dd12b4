//! Changes the position, the due time or the priority of one item.

use std::{num::NonZeroI64, sync::Arc};

use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        Queues, RescheduleTo,
        state::{
            dependencies::held_state,
            items::is_due,
            positions::{front_of_priorities, front_of_queue},
            rows::{Item, State},
        },
    },
    table::Slot,
    types::item::{ItemChange, ItemOptions},
};

/// Brings an item forward. Returns false if it is in flight, or if it is not delayed but should be due now. The caller then
/// calls [`Queues::update_channel`].
pub(super) fn reschedule_item(queues: &mut Queues, slot: Slot<Item>, to: RescheduleTo, cx: &mut Context) -> bool {
    let item = queues.item_row(slot);
    match (to, &item.state) {
        (_, State::InFlight(_)) | (RescheduleTo::Now, State::Waiting) => return false,
        (RescheduleTo::Front, _) if item.is_in_front() => return true,
        (RescheduleTo::Front, _) if item.options.in_order && cx.has(Feature::UnbrokenOrder) => {
            let last = NonZeroI64::new(item.position);
            let channel = queues.channel_mut(item.channel);
            channel.front_until = channel.front_until.max(last);
            return true;
        }
        (RescheduleTo::Now, _) if item.has_failed_dependency() && cx.has(Feature::VerifiedDependencies) => {
            return false;
        }
        (RescheduleTo::Front | RescheduleTo::Now, _) => {}
    }
    queues.unlink_item(slot, cx);
    let item = queues.item_mut(slot);
    match to {
        RescheduleTo::Front if cx.has(Feature::FrontOfPriorities) => item.position = front_of_priorities(item.sequence),
        RescheduleTo::Front => item.position = front_of_queue(item.sequence),
        // A caller that wants it now does not want it to wait for others.
        RescheduleTo::Now => {
            item.state = State::Waiting;
            item.rare.change(|rare| rare.after = None);
        }
    }
    queues.link_item(slot, cx);
    true
}

/// Changes an item that no worker is processing. Returns false if it is in flight or stays as it is. The caller then calls
/// [`Queues::update_channel`].
pub(super) fn change_item(queues: &mut Queues, slot: Slot<Item>, change: &ItemChange, cx: &mut Context) -> bool {
    let item = queues.item_row(slot);
    let state = |due_ms: u64| if due_ms > cx.now_ms { State::Delayed { due_ms } } else { State::Waiting };
    let state = change.due_ms.map(|due_ms| held_state(state(due_ms), item.rare.after.is_some(), cx));
    let state = state.filter(|state| *state != item.state);
    let priority = change.priority.filter(|priority| *priority != item.options.priority);
    let is_same = state.is_none() && priority.is_none();
    if is_same || matches!(item.state, State::InFlight(_)) || expires_before(queues.item_row(slot), change) {
        return false;
    }
    let is_due_now = state.as_ref().is_some_and(is_due);
    queues.unlink_item(slot, cx);
    let item = queues.item_mut(slot);
    if let Some(state) = state {
        item.state = state;
    }
    if let Some(priority) = priority {
        item.options = Arc::new(ItemOptions { priority, ..ItemOptions::clone(&item.options) });
    }
    queues.link_item(slot, cx);
    queues.note_due_at(slot, change.due_ms.filter(|_| change.delay_ms.is_none()), cx);
    if is_due_now {
        queues.note_due(slot, cx);
    }
    true
}

/// Ends the delay of the first such item. Returns false if there is none.
pub(in crate::queue) fn release_due_item(
    queues: &mut Queues,
    wall_ms: u64,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let Some((due_ms, item)) = queues.extras.first_due_at(wall_ms) else { return false };
    cx.work.spend(limits::DEADLINE_COST);
    queues.extras.change(item, |extra| extra.due_at_ms = None);
    if let Some(slot) =
        queues.items.slot(&item).filter(|slot| queues.item_row(*slot).state == State::Delayed { due_ms })
    {
        change_item(queues, slot, &ItemChange { delay_ms: Some(0), due_ms: Some(0), priority: None }, cx);
        queues.update_channel(queues.item_row(slot).channel, limiter, cx);
    }
    true
}

/// Whether the item would expire before it is due.
pub(super) fn expires_before(item: &Item, change: &ItemChange) -> bool {
    item.rare.expires_ms.is_some_and(|expires_ms| change.due_ms.is_some_and(|due_ms| due_ms >= expires_ms))
}
