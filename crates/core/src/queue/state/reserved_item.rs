//! A reservation belongs to a channel, and serves whichever item is next. A more urgent and lighter one would start at once and use it up,
//! so the heavy item for which it was made moves to the front. The urgent one then waits, as it would in any other channel.

use willow_model::bugs::{self, Bug};

use super::{
    positions::front_of_priorities,
    rows::{Channel, Item, item_list::ItemEntry},
};
use crate::{Context, Feature, queue::Queues, table::Slot};

impl Queues {
    /// The items of a channel have changed, but its pool entry has not yet.
    pub(super) fn keep_reserved_item_first(&mut self, slot: Slot<Channel>, cx: &mut Context) {
        let Some(reserved) = self.displaced_item(slot) else { return };
        if cx.has(Feature::BestItemFirst) && !bugs::is_on(Bug::UrgentItemUsesReservation) {
            self.unlink_item(reserved, cx);
            let item = self.item_mut(reserved);
            item.position = front_of_priorities(item.sequence);
            self.link_item(reserved, cx);
        }
    }

    /// The item that has reserved, if one with a higher priority is next now, and needs less of that limit. One that needs none of it may pass.
    fn displaced_item(&self, slot: Slot<Channel>) -> Option<Slot<Item>> {
        let channel = self.channel_row(slot);
        channel.limit_history.as_ref()?.waiter?;
        let (old, next) = (channel.state.pool_entry?, self.item_row(channel.next_item(&self.items)?));
        if next.options.priority <= old.priority || next.is_in_front() {
            return None;
        }
        let before = ItemEntry { inverse_priority: !old.priority, position: i64::MIN, item: Slot::MIN };
        let first = channel.state.waiting.after(Some(before)).next()?.item;
        let (reserved, unit) = (self.item_row(first), channel.blocking_unit.as_deref());
        let is_heavier = (1..reserved.demand().of(unit)).contains(&next.demand().of(unit));
        (is_heavier && reserved.place(Some(channel)) == old.place && !reserved.options.in_order).then_some(first)
    }
}
