//! What items need, and who works on them, for [`crate::chain`].

use willow_model::{Id, KeyValues};

use super::find_holders::channel_of_counter;
use crate::{
    Refusal, WaiterId,
    limiter::{Claim, Demand, LimitNeed, Limiter, Selector},
    queue::{
        Error, Queues,
        state::rows::{Channel, Item, State},
    },
    table::{Slot, Table},
    types::chain::{AwaitedItem, Need, Party, PartyKind},
};

/// Checks that a queue has this item.
pub(in crate::queue) fn check_item(queues: &Queues, queue: &Selector, item: Id) -> Result<(), Refusal> {
    queues.item_slot(queues.queue_to_read(queue)?, item).ok_or(Error::NoSuchItem)?;
    Ok(())
}

/// The limits that have no capacity for an item, and how many limits apply to it. `None` if it is in flight or gone.
pub(in crate::queue) fn needs_of(
    queues: &Queues,
    item: Id,
    limiter: &Limiter,
    now_ms: u64,
) -> Option<(Vec<Need<LimitNeed>>, usize)> {
    let item = queues.items.by_key(&item)?;
    match item.state {
        State::Waiting => Some(limiter.needs_of_claim(&claim_of(queues, item), now_ms)),
        State::Delayed { .. } => Some((Vec::new(), 0)),
        State::InFlight(_) => None,
    }
}

/// The unfinished item whose result a wait is for.
pub(in crate::queue) fn awaited_by(queues: &Queues, waiter: WaiterId) -> Option<AwaitedItem> {
    let row = queues.items.by_key(&queues.result_waits.by_key(&waiter)?.item)?;
    let channel = queues.channel_row(row.channel);
    let queue = queues.queue_row(channel.queue).name.clone();
    Some(AwaitedItem { queue, item: row.id, key_values: channel.key_values.clone() })
}

/// What the next item of a channel needs of the limits.
pub(super) fn next_claim(queues: &Queues, channel: Slot<Channel>) -> Option<Claim> {
    Some(claim_of(queues, queues.item_row(queues.channel_row(channel).next_item(&queues.items)?)))
}

fn claim_of(queues: &Queues, item: &Item) -> Claim {
    let waiter = queues.channel_row(item.channel).limit_history.as_ref().and_then(|history| history.waiter);
    Claim { counter: queues.counter_of(item.channel), demand: item.demand(), waiter }
}

/// The id of the counter of an item in flight, and what the item counts.
pub(in crate::queue) fn counted(queues: &Queues, item: Id) -> Option<(Id, Demand)> {
    let item = queues.items.by_key(&item).filter(|item| matches!(item.state, State::InFlight(_)))?;
    Some((Limiter::counter_id(&queues.counter_of(item.channel)), item.demand()))
}

/// The items in flight that a counter counts in this unit.
pub(in crate::queue) fn items_under(
    channels: &Table<Channel>,
    items: &Table<Item>,
    counter: &KeyValues,
    unit: Option<&str>,
) -> impl Iterator<Item = Id> {
    let in_flight =
        channel_of_counter(channels, counter).into_iter().flat_map(|channel| channel.state.in_flight.iter());
    in_flight
        .map(|entry| &items[entry.item])
        .take(crate::limits::BATCH_ITEMS)
        .filter(move |item| item.demand().of(unit) > 0)
        .map(|item| item.id)
}

/// Who works on an item.
pub(in crate::queue) fn worker_of(queues: &Queues, item: Id, now_ms: u64) -> Option<Party> {
    let slot = queues.items.slot(&item)?;
    let row = queues.item_row(slot);
    let State::InFlight(lease) = &row.state else { return None };
    let channel = queues.channel_row(row.channel);
    let (queue, key_values) = (queues.queue_row(channel.queue).name.clone(), channel.key_values.clone());
    let for_ms = queues.started_ms(slot).map(|started_ms| now_ms.saturating_sub(started_ms));
    Some(Party { kind: PartyKind::Item { queue, item, key_values }, name: lease.consumer.clone(), for_ms })
}
