//! Cancels work: removes items, also while a consumer works on them.
//!
//! ```text
//!  waiting, delayed, dead ──► removed
//!  in flight              ──► its consumer hears it with its next call for the item; until then, or until its lease ends,
//!                             the item counts under the limits, so that nothing starts beside it
//! ```

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::purge::purge_items;
use crate::{
    Context, Reply,
    access::Reach,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, JobState, Queues,
        state::{
            cancellation::{note_canceller, stop_work},
            pauses::selection,
            rows::{PurgePosition, PurgedList, State},
        },
        validate,
    },
    types::queue_outcome::{ItemCancelled, Outcome},
};

/// Removes an item, or stops the work on it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CancelItem {
    /// The queue.
    pub queue: Selector,
    /// The item. It may be a dead letter.
    pub item: Id,
    /// The grants of a restricted caller. A cancelled merge cancels its map only if they cover all members.
    #[serde(rename = "+23 within")]
    pub within: Option<Reach>,
}

declare! {
    CancelItem as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.item),
    if_match: None,
    journal: None,
}

/// Removes items by query, in steps, and stops the work on those that are in flight.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cancel {
    /// The queue.
    pub queue: Selector,
    /// Selects the items, by the key values of their channels and by their fields. `None` means all.
    pub query: Option<Query>,
    /// The id under which its progress can be read.
    #[serde(rename = "+20 operation")]
    pub operation: Option<Id>,
    /// See [`CancelItem::within`].
    #[serde(rename = "+23 within")]
    pub within: Option<Reach>,
}

declare! {
    Cancel as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Query(it.query.as_ref(), Outcome::add_removed),
    if_match: None,
    journal: Some(Change::of_query(Action::ItemsCancelled, &it.queue, it.query.as_ref()).of_operation(it.operation)),
}

impl CancelItem {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        cx.next_revision();
        let Some(slot) = queues.item_slot(queue, self.item) else {
            let letter = queues.dead_letters.slot(&self.item).filter(|slot| queues.dead_letter(*slot).queue == queue);
            let letter = letter.and_then(|slot| queues.remove_dead_letter(slot)).ok_or(Error::NoSuchItem)?;
            queues.record_dead_letter(&letter, JobState::Purged, cx);
            return Ok(Outcome::ItemCancelled(ItemCancelled::Removed).into());
        };
        note_canceller(queues, slot, self.within.as_ref());
        if matches!(queues.item_row(slot).state, State::InFlight(_)) {
            stop_work(queues, slot);
            return Ok(Outcome::ItemCancelled(ItemCancelled::Stopping).into());
        }
        queues.remember_cancelled(slot, JobState::Cancelled, cx);
        if let Some(item) = queues.remove_item(slot, cx) {
            queues.update_channel(item.channel, limiter, cx);
        }
        Ok(Outcome::ItemCancelled(ItemCancelled::Removed).into())
    }
}

impl Cancel {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let query = self.query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let at = PurgePosition::AllItems { after: None, within: (PurgedList::Delayed, None) };
        purge_items(queues, queue, query, (at, self.operation, self.within), limiter, cx)
    }
}
