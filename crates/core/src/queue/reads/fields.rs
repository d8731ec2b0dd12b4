//! The fields that queries can use, with the values that the API shows. [`willow_model::fields`] lists them.

use willow_model::{ValueRef, fields};

use super::view::{due_ms_of, state_of};
use crate::{
    Context, Feature,
    queue::{
        Death, ItemState, PauseKind, Queues,
        state::rows::{Channel, DeadLetter, Item, QueueRow, State},
    },
    table::Slot,
    types::item::split_old_trace,
};

impl ItemState {
    /// Its name in the API.
    pub(in crate::queue) const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Delayed => "delayed",
            Self::InFlight | Self::Cancelled => "in_flight",
            Self::Dead => "dead",
        }
    }
}

/// A field of an item. `None` if the item does not have it now. Durations refer to the time `at_ms`.
fn of_item<'a>(item: &'a Item, field: &str, at_ms: u64) -> Option<ValueRef<'a>> {
    let number = |number: u64| Some(ValueRef::U64(number));
    let until = |later_ms: u64| number(later_ms.saturating_sub(at_ms));
    let lease = if let State::InFlight(lease) = &item.state { Some(lease) } else { None };
    match field {
        "state" => Some(ValueRef::String(state_of(item).as_str())),
        "priority" => Some(ValueRef::I64(item.options.priority.into())),
        "weight" => number(item.options.weight.into()),
        "attempts" => number(item.attempts.into()),
        "max_attempts" => {
            item.options.max_attempts.map_or(Some(ValueRef::String("unlimited")), |most| number(most.into()))
        }
        "reason" => item.reason.as_deref().map(ValueRef::String),
        "consumer" => lease?.consumer.as_deref().map(ValueRef::String),
        "age_ms" => number(at_ms.saturating_sub(item.enqueued_ms)),
        "due_in_ms" => until(due_ms_of(item, at_ms)?),
        "expires_in_ms" => until(item.expires_ms?),
        "lease_expires_in_ms" => until(lease?.expires_ms),
        "lease_ms" => number(item.options.lease_ms),
        "updatable" => Some(ValueRef::Bool(item.options.updatable)),
        "revision" => number(item.revision.0),
        "data_bytes" => number(item.data_bytes()),
        "content_type" => Some(ValueRef::String(split_old_trace(&item.content_type).0)),
        _ => None,
    }
}

/// A field of a dead letter.
pub(in crate::queue) fn of_dead_letter<'a>(letter: &'a DeadLetter, field: &str, at_ms: u64) -> Option<ValueRef<'a>> {
    match field {
        "death" => Some(ValueRef::String(match letter.death {
            Death::AttemptsExhausted => "attempts_exhausted",
            Death::Expired => "expired",
            Death::GivenUp => "given_up",
        })),
        _ => of_item(&letter.item, field, at_ms),
    }
}

impl Queues {
    /// The value of a key of an item's channel, or of a field of the item.
    pub(in crate::queue) fn value_of_item(&self, slot: Slot<Item>, key: &str, at_ms: u64) -> Option<ValueRef<'_>> {
        let item = self.item_row(slot);
        match fields::field(key) {
            Some("cancelled") => Some(ValueRef::Bool(true)).filter(|_| self.extra(slot).is_cancelled),
            Some(field) => of_item(item, field, at_ms),
            None => self.state(self.channel_row(item.channel).queue).index.value(item.channel.doc(), key),
        }
    }

    /// The same for a command, which must select the same items as an older node.
    pub(in crate::queue) fn value_for_command(
        &self,
        slot: Slot<Item>,
        key: &str,
        cx: &Context,
    ) -> Option<ValueRef<'_>> {
        let is_hidden = !cx.has(Feature::DueTimesOfDependents)
            && fields::field(key) == Some("due_in_ms")
            && !self.item_row(slot).waits_for().is_empty();
        self.value_of_item(slot, key, cx.now_ms).filter(|_| !is_hidden)
    }

    /// The value of a key or a field of a dead letter.
    pub(in crate::queue) fn value_of_dead_letter(
        &self,
        slot: Slot<DeadLetter>,
        key: &str,
        at_ms: u64,
    ) -> Option<ValueRef<'_>> {
        let letter = self.dead_letter(slot);
        match fields::field(key) {
            Some(field) => of_dead_letter(letter, field, at_ms),
            None => letter.key_values.get(key),
        }
    }

    /// A field of a channel.
    pub(in crate::queue) fn field_of_channel(
        &self,
        slot: Slot<Channel>,
        field: &str,
        at_ms: u64,
    ) -> Option<ValueRef<'_>> {
        let channel = self.channel_row(slot);
        let since = |then_ms: u64| at_ms.saturating_sub(then_ms);
        let number = match field {
            "waiting" => channel.state.waiting.len() as u64,
            "delayed" => channel.state.delayed.len() as u64,
            "in_flight" => channel.state.in_flight.len() as u64,
            "oldest_waiting_ms" => since(self.oldest_waiting(channel)?),
            "idle_ms" => since(channel.last_delivery()?),
            "revision" => channel.revision.0,
            _ => return None,
        };
        Some(ValueRef::U64(number))
    }

    /// A field of a queue.
    pub(in crate::queue) fn field_of_queue(&self, slot: Slot<QueueRow>, field: &str) -> Option<ValueRef<'_>> {
        let (row, state) = (self.queue_row(slot), self.state(slot));
        let number = match field {
            "state" => {
                let state = match () {
                    () if row.deleting && row.moved_to.is_none() => "deleting",
                    () if row.paused_whole(PauseKind::Dequeue) => "paused",
                    () if row.paused_whole(PauseKind::Enqueue) => "draining",
                    () => "active",
                };
                return Some(ValueRef::String(state));
            }
            "waiting" => state.counts.waiting,
            "delayed" => state.counts.delayed,
            "in_flight" => state.counts.in_flight,
            "channels" => state.index.len() as u64,
            "data_bytes" => state.data_bytes,
            "dead_letters" => state.dead_letters_by_age.len() as u64,
            "consumers_waiting" => state.consumers_waiting(),
            "revision" => row.revision.0,
            _ => return None,
        };
        Some(ValueRef::U64(number))
    }
}
