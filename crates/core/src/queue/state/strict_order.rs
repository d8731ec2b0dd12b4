//! Which item of a channel is next, if some are in strict order.
//!
//! A delayed item in strict order holds back all items behind it. There is one exception, for a channel that has both kinds of items.
//! One that is not in strict order can fall behind an item that depends on it: by its priority, a retry or a redrive. So it may pass
//! an item that waits for dependencies.

use willow_model::bugs::{self, Bug};

use super::rows::{Channel, Item};
use crate::{
    Context, Feature,
    table::{Slot, Table},
};

/// The items at the head of a channel among which one that may pass is looked for, besides the oldest item.
pub(in crate::queue) const LOOKED_AT: usize = 32;

impl Channel {
    /// An item that is not due yet, and that those behind it may not overtake, because it is in strict order.
    pub(in crate::queue) fn holding_back<'a>(&self, items: &'a Table<Item>) -> Option<&'a Item> {
        let delayed = if self.is_strict { &self.state.delayed_in_order } else { &self.state.delayed };
        let (next, first) = (self.state.waiting.first()?, delayed.first()?);
        let item = &items[first.item];
        let is_first = first < next && !bugs::is_on(Bug::FailedItemOvertaken);
        (item.options.in_order && is_first).then_some(item)
    }

    /// The next item of a channel. `None` if none is due, or if one that is not due yet holds back the others.
    pub(in crate::queue) fn next_item(&self, items: &Table<Item>) -> Option<Slot<Item>> {
        let waiting = &self.state.waiting;
        let next = waiting.first()?;
        let Some(holder) = self.holding_back(items) else { return Some(next.item) };
        if !self.is_strict || holder.rare.after.is_none() {
            return None;
        }
        let mut candidates = waiting.iter().take(LOOKED_AT).map(|entry| entry.item).chain(waiting.oldest_item());
        candidates.find(|slot| !items[*slot].options.in_order)
    }
}

/// See [`Channel::is_strict`].
pub(in crate::queue) fn note_strict_order(channels: &mut Table<Channel>, item: &Item, cx: &Context) {
    if item.options.in_order && cx.has(Feature::UnbrokenOrder) {
        channels[item.channel].is_strict = true;
    }
}

/// The delayed items that an item in strict order must let go first.
pub(super) fn delayed_before<'a>(
    channels: &'a Table<Channel>,
    items: &'a Table<Item>,
    slot: Slot<Item>,
) -> impl Iterator<Item = &'a Item> {
    let item = &items[slot];
    let delayed = channels[item.channel].state.delayed_in_order.iter();
    let before = delayed.take_while(move |other| item.options.in_order && *other < item.entry(slot));
    before.map(|other| &items[other.item])
}
