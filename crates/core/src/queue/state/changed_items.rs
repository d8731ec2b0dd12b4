//! Notes which items have changed, for callers who follow them: see [`crate::changes`].

use super::rows::{Channel, Item};
use crate::{Refusal, context::changes::NewChanges, limiter::Selector, queue::Queues, table::Table};

/// Notes that an item was added, changed or removed. Its channel must still be stored.
pub(in crate::queue) fn note_change(changes: &mut NewChanges, channels: &Table<Channel>, item: &Item) {
    let channel = channels.get(item.channel).expect("an item's channel is stored");
    changes.add(item.id, &channel.key_values, channel.queue.doc());
}

impl Queues {
    /// The items that have changed since the last call.
    pub(crate) fn changes(&mut self) -> &mut NewChanges {
        &mut self.changes
    }

    /// The row of a queue, and a number that no other queue in this row has.
    pub(crate) fn row_and_age(&self, queue: &Selector) -> Result<(u32, u64), Refusal> {
        let slot = self.queue_to_read(queue)?;
        Ok((slot.doc(), self.queue_row(slot).created.0))
    }
}
