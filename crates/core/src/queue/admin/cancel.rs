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

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, Queues,
        state::{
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
    journal: Some(Change::of_query(Action::ItemsCancelled, &it.queue, it.query.as_ref())),
}

impl Queues {
    pub(in crate::queue) fn cancel_item(
        &mut self,
        command: &CancelItem,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Reply {
        let queue = self.active_queue(&command.queue)?;
        cx.next_revision();
        let Some(slot) = self.item_slot(queue, command.item) else {
            let letter = self.dead_letters.slot(&command.item).filter(|slot| self.dead_letter(*slot).queue == queue);
            self.remove_dead_letter(letter.ok_or(Error::NoSuchItem)?);
            return Ok(Outcome::ItemCancelled(ItemCancelled::Removed).into());
        };
        if matches!(self.item_row(slot).state, State::InFlight(_)) {
            self.stop_work(slot);
            return Ok(Outcome::ItemCancelled(ItemCancelled::Stopping).into());
        }
        self.remember_cancelled(slot, cx);
        if let Some(item) = self.remove_item(slot, cx) {
            self.update_channel(item.channel, limiter, cx);
        }
        Ok(Outcome::ItemCancelled(ItemCancelled::Removed).into())
    }

    pub(in crate::queue) fn cancel(&mut self, command: Cancel, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = self.active_queue(&command.queue)?;
        let query = command.query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let at = PurgePosition::AllItems { after: None, within: (PurgedList::Delayed, None) };
        self.purge_items(queue, query, at, limiter, cx)
    }
}
