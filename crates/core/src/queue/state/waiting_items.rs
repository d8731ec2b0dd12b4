//! Tells the Limiter how many items of a channel wait, if there are rules on this. Delayed items count, too. See
//! [`crate::limiter::Limiter::set_waiting_items`].

use willow_model::{KeyValues, Origin, Value, reserved};

use super::rows::{Channel, QueueRow};
use crate::{
    Context, Feature,
    limiter::{Limiter, state::rows::Rule},
    queue::Error,
    table::{Slot, Table},
};

/// The cost of counting the items of a channel, in rows.
const COST_OF_CHANNEL: usize = 32;

/// Copying so many bytes of key values costs as much as a row.
const BYTES_OF_ROW: usize = 1024;

/// Continues to count the items that wait, for a new rule.
pub(in crate::queue) fn count_waiting_items(
    queue_rows: &Table<QueueRow>,
    channels: &Table<Channel>,
    rule: Slot<Rule>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let Some(mut next) = limiter.next_channel_to_count(rule).map(Slot::row) else { return };
    let end = if cx.has(Feature::ScansEndAtLastRow) { channels.end_of_rows() } else { channels.end() };
    while next < end {
        if cx.work.is_spent() {
            return limiter.counted_channels(rule, Some(next.tag()));
        }
        cx.work.spend(1);
        let channel = channels.get(next);
        if channel.is_some_and(|channel| limiter.may_apply_to_channel(rule, &channel.key_values)) {
            cx.work.spend(COST_OF_CHANNEL);
            count_waiting_items_of(queue_rows, channels, next, limiter, cx);
        }
        next = next.next();
    }
    limiter.counted_channels(rule, None);
}

/// Counts the items of a channel that wait now.
pub(super) fn count_waiting_items_of(
    queue_rows: &Table<QueueRow>,
    channels: &Table<Channel>,
    slot: Slot<Channel>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if !limiter.limits_waiting_items() {
        return;
    }
    let Channel { queue, key_values, state, .. } = &channels[slot];
    let items = (state.waiting.len() + state.delayed.len()) as u64;
    cx.work.spend(key_values.as_bytes().len() / BYTES_OF_ROW);
    limiter.set_waiting_items(&waiting_items_counter(&queue_rows[*queue], key_values), items, cx);
}

/// Refuses a new item if a rule allows no more items to wait.
pub(in crate::queue) fn check_waiting_items(
    queue_rows: &Table<QueueRow>,
    queue: Slot<QueueRow>,
    key_values: &KeyValues,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<(), Error> {
    if !limiter.limits_waiting_items() {
        return Ok(());
    }
    let counter = waiting_items_counter(&queue_rows[queue], key_values);
    limiter.check_waiting_items(&counter, cx).map_err(|denied_by| Error::BacklogFull { denied_by })
}

/// The key values of the counter for the items of a channel that wait.
fn waiting_items_counter(row: &QueueRow, key_values: &KeyValues) -> KeyValues {
    let name = Value::from(&*row.name);
    let own = [(reserved::QUEUE_NAME, name), (reserved::QUEUE_WAITING, Value::Bool(true))];
    let pairs = key_values.iter().map(|(key, value)| (key, value.to_value()));
    KeyValues::collect(Origin::Willow, pairs.chain(own)).expect("a channel's key values leave space for both keys")
}
