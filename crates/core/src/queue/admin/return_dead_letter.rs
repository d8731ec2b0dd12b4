//! Moves one dead letter back to its channel.

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    limiter::Limiter,
    queue::{
        JobState, Position, QueueState, Queues,
        state::{
            dependencies::{held_state, hold_again},
            group_cycles::break_group_cycles,
            positions::position_at,
            rows::{DeadLetter, Item, QueueRow, State},
        },
    },
    table::Slot,
};

pub(in crate::queue) fn is_queue_full(row: &QueueRow, state: &QueueState) -> bool {
    let counts = state.counts;
    let max_items = row.config.max_items;
    max_items.is_some_and(|max| counts.waiting + counts.delayed + counts.in_flight >= max)
}

/// Puts a dead letter back into its channel.
pub(in crate::queue) fn return_dead_letter(
    queues: &mut Queues,
    letter: DeadLetter,
    added_by: Option<IdentityNumber>,
    ignores_failures: bool,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let channel = match queues.channels.slot(&letter.channel) {
        Some(channel) => channel,
        None => queues.create_channel(letter.queue, letter.channel, letter.key_values.clone(), cx),
    };
    if is_outdated(queues, &letter, cx) {
        queues.record_dead_letter(&letter, JobState::Superseded, cx);
        queues.update_channel(channel, limiter, cx);
        let handler = letter.item.rare.notes.as_ref().and_then(|notes| notes.handler);
        return handler.into_iter().for_each(|handler| withdraw_handler(queues, handler, limiter, cx));
    }
    let DeadLetter { queue, mut item, .. } = letter;
    let handler =
        item.rare.notes_mut().and_then(|notes| notes.handler.take()).filter(|_| !bugs::is_on(Bug::HandlerNotWithdrawn));
    if let Some(finished) = queues.finished.take(item.id) {
        queues.item_groups.return_member(item.membership(), finished.ending.result);
        queues.item_groups.resume_map(item.membership(), cx);
    }
    let older = queues.channel_row(channel).state.updatable.filter(|_| item.options.updatable);
    let older = older.map(|older| displace(queues, older, cx));
    let due_ms = item.due_ms_after_redrive(cx.now_ms);
    let ignores_later_failures = ignores_failures && !cx.has(Feature::RedriveKeepsWaits);
    let after = hold_again(queues, queue, item.rare.change(|rare| rare.after.take()), ignores_later_failures, cx);
    let sequence = cx.next_revision();
    let state = held_state(due_ms.map_or(State::Waiting, |due_ms| State::Delayed { due_ms }), after.is_some(), cx);
    let expires_ms = item.rare.expires_ms.filter(|at_ms| *at_ms > cx.now_ms);
    item.rare.change(|rare| (rare.expires_ms, rare.after) = (expires_ms, after));
    let keeps_position = item.options.in_order && cx.has(Feature::UnbrokenOrder);
    let item = Item {
        channel,
        attempts: 0,
        sequence,
        position: if keeps_position { item.position } else { position_at(Position::Back, sequence) },
        enqueued_ms: cx.now_ms,
        expired: false,
        state,
        is_oversized: false,
        ..item
    };
    queues.returned.push(item.id);
    let slot = queues.insert_item(item, cx);
    if let Some((id, stored)) = older {
        // The newer item takes over the dependents first, because the entry would fail them.
        queues.wait_for_newer(id, slot, cx);
        if let Some(older) = stored {
            queues.remember_cancelled(older, JobState::Superseded, cx);
            queues.remove_ended_item(older, cx);
        }
    }
    queues.change_extra(slot, |extra| extra.added_by = added_by);
    break_group_cycles(queues, slot, cx);
    queues.update_channel(channel, limiter, cx);
    handler.into_iter().for_each(|handler| withdraw_handler(queues, handler, limiter, cx));
}

/// A handler that still waits would report the failure after the retry has succeeded. One that runs may finish, but does not come back.
fn withdraw_handler(queues: &mut Queues, handler: Id, limiter: &mut Limiter, cx: &mut Context) {
    if let Some(letter) = queues.dead_letters.slot(&handler).and_then(|slot| queues.dead_letters.get_mut(slot)) {
        letter.item.notes_mut().is_outdated = true;
    }
    let Some(slot) = queues.items.slot(&handler) else { return };
    cx.work.spend(crate::queue::CHANNEL_REMOVED);
    let item = queues.item_mut(slot);
    item.rare.to_mut().reason = Some(crate::types::task::WITHDRAWN.into());
    if matches!(item.state, State::InFlight(_)) {
        item.notes_mut().is_outdated = true;
        return;
    }
    queues.remember_cancelled(slot, JobState::Cancelled, cx);
    if let Some(item) = queues.remove_item(slot, cx) {
        queues.update_channel(item.channel, limiter, cx);
    }
}

/// Takes an updatable item out of its channel. Returns its id, and its slot if it stays stored for its entry in the history.
fn displace(queues: &mut Queues, slot: Slot<Item>, cx: &mut Context) -> (Id, Option<Slot<Item>>) {
    let id = queues.item_row(slot).id;
    if cx.has(Feature::SupersededInHistory) {
        queues.unlink_item(slot, cx);
        return (id, Some(slot));
    }
    queues.remove_item(slot, cx);
    (id, None)
}

/// Whether it is a withdrawn handler, or is updatable, and its channel has or has had a newer item.
pub(super) fn is_outdated(queues: &Queues, letter: &DeadLetter, cx: &Context) -> bool {
    let present = queues.channels.by_key(&letter.channel).and_then(|channel| channel.newest());
    if present.is_none() && bugs::is_on(Bug::OutdatedLetterReturns) {
        return false;
    }
    // A dead letter of an earlier release has no mark.
    let attempted = || {
        let last = queues.histories.last_of_channel(letter.queue, &letter.key_values)?;
        Some(last.attempted.filter(|_| cx.has(Feature::CurrentJobs))?.1)
    };
    letter.item.is_outdated() || letter.item.options.updatable && present.max(attempted()) > Some(letter.item.revision)
}
