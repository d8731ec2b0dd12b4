//! Notes which items have changed, for callers who follow them: see [`crate::changes`].

use super::rows::{Channel, Item};
use crate::{Refusal, context::changes::NewChanges, limiter::Selector, queue::Queues, table::Table};

/// Notes that an item was added, changed or removed. Its channel must still be stored.
pub(in crate::queue) fn note_change(changes: &mut NewChanges, channels: &Table<Channel>, item: &Item) {
    let channel = channels.get(item.channel).expect("an item's channel is stored");
    changes.add(item.id, &channel.key_values, channel.queue.doc());
}

/// The row of a queue, and a number that no other queue in this row has.
pub(in crate::queue) fn row_and_age(queues: &Queues, queue: &Selector) -> Result<(u32, u64), Refusal> {
    let slot = queues.queue_to_read(queue)?;
    Ok((slot.doc(), queues.queue_row(slot).created.0))
}
