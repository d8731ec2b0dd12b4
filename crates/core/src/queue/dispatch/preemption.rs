//! Whether an item in flight has to stop, because the [owner](super::owners) of a share needs the capacity that it has borrowed.

use std::sync::Arc;

use super::{
    denials::{Found, hold_back},
    further_items::FurtherItems,
    owners::{anything, owner_before, want_back},
    picker::Picker,
    waiting_claims::note_denial,
};
use crate::{
    Context, Feature,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, Item, State},
        },
    },
    table::Slot,
};

/// Until when a consumer has to give an item back, because others need the capacity that it has borrowed.
pub(in crate::queue) fn needed_back(
    queues: &mut Queues,
    slot: Slot<Item>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<u64> {
    if !limiter.has_shares() {
        return None;
    }
    if let Some(give_back_ms) = queues.extra(slot).give_back_ms {
        return Some(give_back_ms);
    }
    if cx.work.is_spent() {
        // The next renewal asks again.
        return None;
    }
    let (channel, demand) = (queues.item_row(slot).channel, queues.item_row(slot).demand());
    // Work that waits, and that no consumer has tried to take, is in no wait queue yet.
    let queue = queues.channel_row(channel).queue;
    let request = match &queues.item_row(slot).state {
        State::InFlight(lease) => lease.request.clone(),
        State::Waiting | State::Delayed { .. } => None,
    };
    let request = request.unwrap_or_else(|| Arc::new(anything(Selector::Id(queues.queue_row(queue).id))));
    while let Some(owner) = owner_before(queues, queue, channel, &request, limiter, cx) {
        want_back(queues, owner, limiter, cx);
        if cx.work.is_spent() || !hold_back_if_blocked(queues, owner, limiter, cx) {
            break;
        }
    }
    let worker =
        cx.has(Feature::BestItemFirst).then(|| Picker::new(queue, &request, queues.state(queue), &mut cx.work));
    let further = || match &worker {
        Some(worker) => FurtherItems::with_busy_workers(queues, Some(worker)).by_claim(),
        None => FurtherItems::new(queues).by_claim(),
    };
    let give_back_ms = limiter.needed_back(&queues.counter_of(channel), &demand, &further, cx);
    queues.change_extra(slot, |extra| extra.give_back_ms = give_back_ms);
    give_back_ms
}

/// Moves the channel of an owner aside if it could not start anyway, so that it does not hide the next one.
fn hold_back_if_blocked(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) -> bool {
    if !cx.has(Feature::BestItemFirst) {
        return false;
    }
    let demand = queues.demand_of(slot);
    let blocked_by = pause_of(&queues.channels, &queues.queue_states, slot, cx).map(BlockedBy::Pause).or_else(|| {
        let denied = limiter.denial_beside_share(&queues.counter_of(slot), &demand, cx)?;
        Some(note_denial(queues, slot, &demand, denied))
    });
    blocked_by.map(|blocked_by| hold_back(queues, slot, blocked_by, Found::InList(None), limiter, cx)).is_some()
}
