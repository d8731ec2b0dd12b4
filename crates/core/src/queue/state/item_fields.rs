//! The fields of an item that queries can use, with the values that the API shows. [`willow_model::fields`] lists them.

use willow_model::{ValueRef, fields};

use super::rows::{Item, State};
use crate::{Context, Feature, queue::Queues, table::Slot, types::item::split_old_trace};

/// The value of a key of an item's channel, or of a field of the item.
pub(in crate::queue) fn value_of_item<'a>(
    queues: &'a Queues,
    slot: Slot<Item>,
    key: &str,
    at_ms: u64,
) -> Option<ValueRef<'a>> {
    let item = queues.item_row(slot);
    match fields::field(key) {
        Some("cancelled") => Some(ValueRef::Bool(true)).filter(|_| queues.extra(slot).is_cancelled),
        Some(field) => of_item(item, field, at_ms),
        None => queues.state(queues.channel_row(item.channel).queue).index.value(item.channel.doc(), key),
    }
}

/// The same for a command, which must select the same items as an older node.
pub(in crate::queue) fn value_for_command<'a>(
    queues: &'a Queues,
    slot: Slot<Item>,
    key: &str,
    cx: &Context,
) -> Option<ValueRef<'a>> {
    let is_hidden = !cx.has(Feature::DueTimesOfDependents)
        && fields::field(key) == Some("due_in_ms")
        && !queues.item_row(slot).waits_for().is_empty();
    value_of_item(queues, slot, key, cx.now_ms).filter(|_| !is_hidden)
}

/// A field of an item. `None` if the item does not have it now. Durations refer to the time `at_ms`.
pub(in crate::queue) fn of_item<'a>(item: &'a Item, field: &str, at_ms: u64) -> Option<ValueRef<'a>> {
    let number = |number: u64| Some(ValueRef::U64(number));
    let until = |later_ms: u64| number(later_ms.saturating_sub(at_ms));
    let lease = if let State::InFlight(lease) = &item.state { Some(lease) } else { None };
    match field {
        "state" => Some(ValueRef::String(match item.state {
            State::Waiting => "waiting",
            State::Delayed { .. } => "delayed",
            State::InFlight(_) => "in_flight",
        })),
        "priority" => Some(ValueRef::I64(item.options.priority.into())),
        "weight" => number(item.options.weight.into()),
        "attempts" => number(item.attempts.into()),
        "max_attempts" => {
            item.options.max_attempts.map_or(Some(ValueRef::String("unlimited")), |most| number(most.into()))
        }
        "reason" => item.rare.reason.as_deref().map(ValueRef::String),
        "consumer" => lease?.consumer.as_deref().map(ValueRef::String),
        "age_ms" => number(at_ms.saturating_sub(item.enqueued_ms)),
        "due_in_ms" => until(due_ms_of(item, at_ms)?),
        "expires_in_ms" => until(item.rare.expires_ms?),
        "lease_expires_in_ms" => until(lease?.expires_ms),
        "lease_ms" => number(item.options.lease_ms),
        "updatable" => Some(ValueRef::Bool(item.options.updatable)),
        "revision" => number(item.revision.0),
        "data_bytes" => number(item.data_bytes()),
        "content_type" => Some(ValueRef::String(split_old_trace(&item.content_type).0)),
        _ => None,
    }
}

/// When a delayed item is due. `None` if it waits only for its dependencies.
pub(in crate::queue) fn due_ms_of(item: &Item, now_ms: u64) -> Option<u64> {
    let State::Delayed { due_ms } = item.state else { return None };
    (item.waits_for().is_empty() || due_ms > now_ms).then_some(due_ms)
}
