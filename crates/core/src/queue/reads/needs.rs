//! What items need, and who works on them, for [`crate::chain`].

use willow_model::{Id, KeyValues};

use crate::{
    Refusal, WaiterId,
    limiter::{Claim, Demand, LimitNeed, Limiter, Selector},
    queue::{
        Error, Queues,
        state::rows::{Channel, Item, State},
    },
    table::Slot,
    types::chain::{AwaitedItem, Need, Party, PartyKind},
};

impl Queues {
    /// Checks that a queue has this item.
    pub(crate) fn check_item(&self, queue: &Selector, item: Id) -> Result<(), Refusal> {
        self.item_slot(self.queue_to_read(queue)?, item).ok_or(Error::NoSuchItem)?;
        Ok(())
    }

    /// The limits that have no capacity for an item, and how many limits apply to it. `None` if it is in flight or gone.
    pub(crate) fn needs_of(&self, item: Id, limiter: &Limiter, now_ms: u64) -> Option<(Vec<Need<LimitNeed>>, usize)> {
        let item = self.items.by_key(&item)?;
        match item.state {
            State::Waiting => Some(limiter.needs_of_claim(&self.claim_of(item), now_ms)),
            State::Delayed { .. } => Some((Vec::new(), 0)),
            State::InFlight(_) => None,
        }
    }

    /// Whether any client has declared a wait for a result.
    pub(crate) fn has_result_waits(&self) -> bool {
        !self.result_waits.is_empty()
    }

    /// The unfinished item whose result a wait is for.
    pub(crate) fn awaited_by(&self, waiter: WaiterId) -> Option<AwaitedItem> {
        let row = self.items.by_key(&self.result_waits.by_key(&waiter)?.item)?;
        let channel = self.channel_row(row.channel);
        let queue = self.queue_row(channel.queue).name.clone();
        Some(AwaitedItem { queue, item: row.id, key_values: channel.key_values.clone() })
    }

    /// What the next item of a channel needs of the limits.
    pub(in crate::queue) fn next_claim(&self, channel: Slot<Channel>) -> Option<Claim> {
        Some(self.claim_of(self.item_row(self.channel_row(channel).next_item(&self.items)?)))
    }

    fn claim_of(&self, item: &Item) -> Claim {
        let waiter = self.channel_row(item.channel).limit_history.as_ref().and_then(|history| history.waiter);
        Claim { counter: self.counter_of(item.channel), demand: item.demand(), waiter }
    }

    /// The id of the counter of an item in flight, and what the item counts.
    pub(crate) fn counted(&self, item: Id) -> Option<(Id, Demand)> {
        let item = self.items.by_key(&item).filter(|item| matches!(item.state, State::InFlight(_)))?;
        Some((Limiter::counter_id(&self.counter_of(item.channel)), item.demand()))
    }

    /// The items in flight that a counter counts in this unit.
    pub(crate) fn items_under(&self, counter: &KeyValues, unit: Option<&str>) -> impl Iterator<Item = Id> {
        let in_flight = self.channel_of_counter(counter).into_iter().flat_map(|channel| channel.state.in_flight.iter());
        in_flight
            .map(|entry| self.item_row(entry.item))
            .take(crate::limits::BATCH_ITEMS)
            .filter(move |item| item.demand().of(unit) > 0)
            .map(|item| item.id)
    }

    /// Who works on an item.
    pub(crate) fn worker_of(&self, item: Id, now_ms: u64) -> Option<Party> {
        let slot = self.items.slot(&item)?;
        let row = self.item_row(slot);
        let State::InFlight(lease) = &row.state else { return None };
        let channel = self.channel_row(row.channel);
        let (queue, key_values) = (self.queue_row(channel.queue).name.clone(), channel.key_values.clone());
        let for_ms = self.started_ms(slot).map(|started_ms| now_ms.saturating_sub(started_ms));
        Some(Party { kind: PartyKind::Item { queue, item, key_values }, name: lease.consumer.clone(), for_ms })
    }
}
