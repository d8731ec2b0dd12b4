//! Changes when work is done: items go to the front of their queue, are due at another time, or get another priority.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{
    change_item::{change_item, expires_before, reschedule_item},
    purge::start_purge,
};
use crate::{
    Context, Feature, Reply,
    ids::Selector,
    limiter::Limiter,
    limits,
    queue::{
        Error, Queues,
        state::{
            pauses::selection,
            rows::{PurgePosition, PurgedList},
        },
        validate,
    },
    types::{
        item::ItemChange,
        queue_outcome::{Outcome, Rescheduled},
    },
};

pub use willow_model::words::RescheduleTo;

/// Brings waiting or delayed items forward, in steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Reschedule {
    /// The queue.
    pub queue: Selector,
    /// Only this item.
    pub item: Option<Id>,
    /// If there is no `item`: selects the items, by the key values of their channels and by their fields. `None` means all.
    pub query: Option<Query>,
    /// What happens with the items, unless there is a `change`.
    pub to: RescheduleTo,
    /// What to change instead.
    #[serde(rename = "+5 change")]
    pub change: Option<ItemChange>,
    /// The id under which its progress can be read.
    #[serde(rename = "+20 operation")]
    pub operation: Option<Id>,
}

declare! {
    Reschedule as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: it.item.map_or_else(|| RouteBy::Query(it.query.as_ref(), Outcome::add_rescheduled), RouteBy::Id),
    if_match: None,
    journal: it.item.is_none().then(|| Change::of_query(Action::ItemsRescheduled, &it.queue, it.query.as_ref()).of_operation(it.operation)),
}

impl Reschedule {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let change = self.change.map(|change| checked(change, cx)).transpose()?;
        if let Some(item) = self.item {
            let slot = queues.item_slot(queue, item).ok_or(Error::NoSuchItem)?;
            let items = match &change {
                Some(change) if expires_before(queues.item_row(slot), change) => {
                    return Err(validate::out_of_bounds("delay_ms", "less than the time until the item expires").into());
                }
                Some(change) => change_item(queues, slot, change, cx),
                None => reschedule_item(queues, slot, self.to, cx),
            };
            let items = u64::from(items);
            queues.update_channel(queues.item_row(slot).channel, limiter, cx);
            return Ok(Outcome::Rescheduled(Rescheduled { items, continuing: false }).into());
        }
        let query = self.query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let at = PurgePosition::Rescheduled { after: None, within: (PurgedList::Delayed, None), to: self.to, change };
        let done = start_purge(queues, queue, query, (at, self.operation, None), limiter, cx)?;
        Ok(Outcome::Rescheduled(Rescheduled { items: done.items, continuing: done.more }).into())
    }
}

/// The same change with the time at which the items are due, because it may be made in several steps.
fn checked(change: ItemChange, cx: &Context) -> Result<ItemChange, Error> {
    validate::delay("delay_ms", change.delay_ms.unwrap_or(0))?;
    let latest_ms = cx.after(limits::ITEM_DELAY_MAX_MS);
    if change.due_ms.is_some_and(|due_ms| due_ms > latest_ms) {
        return Err(validate::out_of_bounds("due_at", "at most 366 days from now"));
    }
    let due_ms =
        change.due_ms.or_else(|| change.delay_ms.map(|delay_ms| if delay_ms == 0 { 0 } else { cx.after(delay_ms) }));
    // It tells a delay from a time of the wall clock.
    let delay_ms = change.delay_ms.filter(|_| cx.has(Feature::WallClockDueTimes));
    Ok(ItemChange { delay_ms, due_ms, ..change })
}
