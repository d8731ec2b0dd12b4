//! What happens to an item when one of its times comes.

use super::{
    dependencies::dead_letter_after_failure,
    history::add,
    items::Wishes,
    rows::{Item, State},
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{Death, Queues, WorkResult},
    table::Slot,
};

/// Ends a delivery whose lease has ended. This counts as a failed attempt.
pub(in crate::queue) fn lease_expired(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    if queues.items.get(slot).is_none() {
        return;
    }
    let had_to_stop = queues.extra(slot).give_back_ms.is_some();
    let item = queues.item_row(slot);
    let has_timed_out = matches!(&item.state, State::InFlight(lease) if lease.timeout_ms == Some(lease.expires_ms));
    let exceeded_ms = item.options.max_runtime_ms.filter(|_| has_timed_out);
    let delivery = queues.end_delivery(slot, true, limiter, cx);
    if had_to_stop && !has_timed_out {
        queues.return_item(slot, delivery, cx, limiter);
        return;
    }
    let item = queues.item_mut(slot);
    if let Some(ms) = exceeded_ms {
        let runtime = if ms.is_multiple_of(1000) { format!("{} s", ms / 1000) } else { format!("{ms} ms") };
        item.rare.to_mut().reason =
            Some(format!("timed out: the attempt exceeded its maximum runtime of {runtime}").into());
    } else {
        item.rare.to_mut().reason = Some("the lease expired".into());
        item.expired_leases = item.expired_leases.saturating_add(cx.has(Feature::CrashSuspects).into());
    }
    queues.fail(slot, delivery, Wishes::default(), cx, limiter);
}

/// Moves a delayed item that is due now to the waiting ones.
pub(in crate::queue) fn item_due(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let Some(item) = queues.items.get(slot) else { return };
    if item.rare.after.is_some() {
        return dead_letter_after_failure(queues, slot, limiter, cx);
    }
    let channel = item.channel;
    queues.unlink_fired_item(slot, cx, true);
    queues.item_mut(slot).state = State::Waiting;
    queues.link_item(slot, cx);
    queues.note_due(slot, cx);
    queues.update_channel(channel, limiter, cx);
}

/// Ends an item that has expired. If it is in flight, it can still be acknowledged.
pub(in crate::queue) fn item_expired(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let Some(item) = queues.items.get_mut(slot) else { return };
    item.expired = true;
    let channel = item.channel;
    if matches!(item.state, State::InFlight(_)) {
        return;
    }
    item.note_expiry(cx);
    let added_by = queues.extra(slot).added_by;
    let waited_ms = if cx.has(Feature::ItemResults) {
        queues.remember_unworked(slot, WorkResult::Dead, None, cx)
    } else {
        queues.histories.count(queues.channel_row(channel).queue, cx, |minute| add(&mut minute.dead));
        0
    };
    if let Some(item) = queues.remove_item(slot, cx) {
        queues.add_dead_letter(item, added_by, (Death::Expired, waited_ms), limiter, cx);
    }
    queues.update_channel(channel, limiter, cx);
}
