//! What happens to an item when one of its times comes.

use super::{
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

impl Queues {
    /// Ends a delivery whose lease has ended. This counts as a failed attempt.
    pub(crate) fn lease_expired(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        if self.items.get(slot).is_none() {
            return;
        }
        let had_to_stop = self.extra(slot).give_back_ms.is_some();
        let item = self.item_row(slot);
        let has_timed_out = matches!(&item.state, State::InFlight(lease) if lease.timeout_ms == Some(lease.expires_ms));
        let exceeded_ms = item.options.max_runtime_ms.filter(|_| has_timed_out);
        let delivery = self.end_delivery(slot, true, limiter, cx);
        if had_to_stop && !has_timed_out {
            self.return_item(slot, delivery, cx, limiter);
            return;
        }
        let item = self.item_mut(slot);
        if let Some(ms) = exceeded_ms {
            let runtime = if ms.is_multiple_of(1000) { format!("{} s", ms / 1000) } else { format!("{ms} ms") };
            item.reason = Some(format!("timed out: the attempt exceeded its maximum runtime of {runtime}").into());
        } else {
            item.reason = Some("the lease expired".into());
            item.expired_leases = item.expired_leases.saturating_add(cx.has(Feature::CrashSuspects).into());
        }
        self.fail(slot, delivery, Wishes::default(), cx, limiter);
    }

    /// Moves a delayed item that is due now to the waiting ones.
    pub(crate) fn item_due(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        let Some(item) = self.items.get(slot) else { return };
        if item.after.is_some() {
            return self.dead_letter_after_failure(slot, limiter, cx);
        }
        let channel = item.channel;
        self.unlink_fired_item(slot, cx, true);
        self.item_mut(slot).state = State::Waiting;
        self.link_item(slot, cx);
        self.note_due(slot, cx);
        self.update_channel(channel, limiter, cx);
    }

    /// Ends an item that has expired. If it is in flight, it can still be acknowledged.
    pub(crate) fn item_expired(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        let Some(item) = self.items.get_mut(slot) else { return };
        item.expired = true;
        let channel = item.channel;
        if matches!(item.state, State::InFlight(_)) {
            return;
        }
        let added_by = self.extra(slot).added_by;
        if cx.has(Feature::ItemResults) {
            self.remember_unworked(slot, WorkResult::Dead, cx);
        } else {
            self.histories.count(self.channel_row(channel).queue, cx, |minute| add(&mut minute.dead));
        }
        if let Some(item) = self.remove_item(slot, cx) {
            self.add_dead_letter(item, added_by, Death::Expired, cx);
        }
        self.update_channel(channel, limiter, cx);
    }
}
