//! The life of a channel, and where it stands between its first and its last item.
//!
//! ```text
//!   first item │                                                                │ last item, no metadata
//!              ▼                                                                │
//!         ┌─ idle ◄───────── no item is due, or an updatable one is in flight ──┴─► removed
//!         │    ▲
//!         │    │                                   block_channel
//!         └─► ready ── tried for a consumer ──► a limit or a pause blocks it ──► blocked (set is closed)
//!              ▲ │                                                                    │ capacity, or the pause ends
//!              │ └──► an item is delivered: update_channel                            ▼
//!              └──────────── few channels in the set: they move ─────────────── blocked (set is open:
//!                                                                               searched like the ready ones)
//! ```
//! After every change of its items, [`Queues::update_channel`] puts a channel where it belongs. Ready and blocked
//! channels are in pools ([`crate::queue::dispatch::pool`]), and only there dequeues find them. Sets of blocked channels are closed and
//! opened in [`crate::queue::dispatch::blocked_sets`].

use willow_model::{Id, KeyValues, Value, ValueRef, reserved};

use super::{
    positions::is_before_priorities,
    rows::{BlockedBy, Channel, ChannelState, Item, LimitHistory, PoolEntry, PoolKey, QueueRow},
    tables::QueueStates,
    waiting_items::count_waiting_items_of,
};
use crate::{
    Context,
    limiter::{Demand, Limiter},
    queue::Queues,
    table::{Slot, Table},
    types::queue::Taint,
};

impl Channel {
    fn demand_of_next(&self, items: &Table<Item>) -> Demand {
        self.next_item(items).map_or_else(|| 1.into(), |next| items[next].demand())
    }

    /// The capacity for which its next item waits under the limit that has blocked it.
    fn needed_by_next(&self, items: &Table<Item>) -> u64 {
        let (demand, unit) = (self.demand_of_next(items), self.blocking_unit.as_deref());
        let waits_at_zero = self.is_blocked_at_zero && unit.and_then(|unit| demand.costs.get(unit)).is_some();
        demand.of(unit).max(waits_at_zero.into()).min(if self.waits_for_any { 1 } else { u64::MAX })
    }
}

impl Queues {
    pub(in crate::queue) fn channel_row(&self, slot: Slot<Channel>) -> &Channel {
        &self.channels[slot]
    }

    pub(in crate::queue) fn channel_mut(&mut self, slot: Slot<Channel>) -> &mut Channel {
        &mut self.channels[slot]
    }

    /// Stores a new channel, without items yet.
    pub(in crate::queue) fn create_channel(
        &mut self,
        queue: Slot<QueueRow>,
        id: Id,
        key_values: KeyValues,
        cx: &mut Context,
    ) -> Slot<Channel> {
        let slot = self.channels.insert(Channel {
            id,
            queue,
            key_values: key_values.clone(),
            meta: None,
            revision: cx.next_revision(),
            blocked_by: None,
            limit_history: None,
            delivered: willow_model::Revision(0),
            delivered_ms: 0,
            is_strict: false,
            front_until: None,
            blocking_unit: None,
            is_blocked_at_zero: false,
            waits_for_any: false,
            state: ChannelState::default(),
        });
        self.state_mut(queue).index.insert(slot.doc(), id, &key_values, &[]);
        slot
    }

    /// After a change of a channel: counts the items that wait, and puts the channel where it belongs.
    pub(in crate::queue) fn update_channel(&mut self, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
        count_waiting_items_of(&self.queues, &self.channels, slot, limiter, cx);
        self.keep_reserved_item_first(slot, cx);
        self.place_channel(slot, limiter);
    }

    /// Puts a channel where it belongs, or removes it with its last item.
    pub(in crate::queue) fn place_channel(&mut self, slot: Slot<Channel>, limiter: &mut Limiter) {
        let channel = self.channel_row(slot);
        if channel.items() == 0 && channel.meta.is_none() {
            return self.remove_channel(slot, limiter);
        }
        let entry = entry_of_next_item(self.channel_row(slot), &self.items);
        let is_between_items = |it: &LimitHistory| it.stays_listed && it.waiter.is_none();
        if entry.is_none() && !channel.limit_history.as_deref().is_some_and(is_between_items) {
            self.waiting_claims.cancel(&mut self.channels, slot);
        }
        let channel = self.channel_row(slot);
        let blocked_by = match (channel.blocked_by, entry) {
            // The next item has another weight or cost, so there may be capacity for it.
            (Some(BlockedBy::Limit { weight, .. }), Some(_)) if weight != channel.needed_by_next(&self.items) => None,
            (blocked_by, Some(_)) => blocked_by,
            (_, None) => None,
        };
        if (channel.state.pool_entry, channel.blocked_by) != (entry, blocked_by) {
            let is_news = channel.state.pool_entry.is_none() || blocked_by != channel.blocked_by;
            self.move_channel(slot, entry, blocked_by, limiter);
            if is_news {
                self.offer_soon(slot);
            }
        } else {
            count_pooled_items(&mut self.channels, &mut self.queue_states, slot);
        }
    }

    /// What the next item of a channel in a pool counts.
    pub(in crate::queue) fn demand_of(&self, slot: Slot<Channel>) -> Demand {
        let channel = self.channel_row(slot);
        channel.state.pool_entry.map_or_else(
            || 1.into(),
            |entry| Demand { weight: entry.weight.into(), ..channel.demand_of_next(&self.items) },
        )
    }

    /// Moves a channel into the pool for its state, or out of all pools if it has no `entry`.
    pub(in crate::queue) fn move_channel(
        &mut self,
        slot: Slot<Channel>,
        entry: Option<PoolEntry>,
        blocked_by: Option<BlockedBy>,
        limiter: &mut Limiter,
    ) {
        self.leave_pool(slot, limiter);
        let channel = self.channels.get_mut(slot).expect("the caller's channel is stored");
        let queue = channel.queue;
        channel.blocked_by = blocked_by;
        channel.state.pool_entry = entry;
        let Some(entry) = entry else { return };
        self.heavy_channels.insert(slot, &entry, blocked_by);
        self.waiting_claims.note_released(slot, channel);
        self.blocked_sets.note_member(queue, blocked_by);
        let taints: Vec<Taint> = channel.taints().to_vec();
        let state = &mut self.queue_states[queue];
        let crate::queue::QueueState { pools, index, .. } = state;
        pools.insert(slot, &entry, &taints, blocked_by, (&mut self.match_caches, index));
        if let Some(blocked_by) = blocked_by
            && pools.is_closed(blocked_by)
        {
            self.blocked_sets.watch(queue, blocked_by, limiter);
            if let BlockedBy::Pause(pause) = blocked_by
                && pools.blocked_set(blocked_by).is_some_and(|set| set.len() == 1)
                && self.queues[queue].pauses.iter().all(|row| row.id != pause)
            {
                self.blocked_sets.note_stranded(queue, blocked_by);
            }
        }
        count_pooled_items(&mut self.channels, &mut self.queue_states, slot);
        self.fair_keys.enter(&self.channels, &mut self.queue_states, slot);
    }

    /// Takes a channel out of its pool. Its taints and `blocked_by` must not change while it is in one. They may change
    /// now, until the channel is moved into a pool again.
    pub(in crate::queue) fn leave_pool(&mut self, slot: Slot<Channel>, limiter: &mut Limiter) {
        self.fair_keys.leave(&self.channels, &mut self.queue_states, slot);
        let channel = self.channels.get_mut(slot).expect("the caller's channel is stored");
        let (queue, blocked_by) = (channel.queue, channel.blocked_by);
        let Some(entry) = channel.state.pool_entry.take() else { return };
        self.heavy_channels.remove(slot, &entry, blocked_by);
        self.waiting_claims.note_released(slot, channel);
        count_pooled_items(&mut self.channels, &mut self.queue_states, slot);
        let channel = self.channels.get(slot).expect("the caller's channel is stored");
        let pools = &mut self.queue_states[queue].pools;
        if let Some(emptied) = pools.remove(slot, &entry, channel.taints(), blocked_by, &mut self.match_caches) {
            self.blocked_sets.forget_empty(&mut self.queue_states[queue], queue, emptied, limiter);
        }
    }

    /// The channel was tried for a consumer, and this blocks it.
    pub(in crate::queue) fn block_channel(
        &mut self,
        slot: Slot<Channel>,
        blocked_by: BlockedBy,
        limiter: &mut Limiter,
    ) {
        let channel = self.channel_row(slot);
        let (queue, entry) = (channel.queue, channel.state.pool_entry);
        if !self.state(queue).pools.is_closed(blocked_by) {
            self.blocked_sets.close(&mut self.queue_states[queue], queue, blocked_by, limiter);
        }
        if self.channel_row(slot).blocked_by == Some(blocked_by) {
            return;
        }
        self.move_channel(slot, entry, Some(blocked_by), limiter);
    }

    /// Lets the next consumer that wants the channel try it, even if a limit has blocked it before.
    pub(in crate::queue) fn unblock_channel(&mut self, slot: Slot<Channel>, limiter: &mut Limiter) {
        let channel = self.channel_row(slot);
        if let Some(BlockedBy::Limit { .. }) = channel.blocked_by {
            self.move_channel(slot, channel.state.pool_entry, None, limiter);
            self.offer_soon(slot);
        }
    }

    /// Offers the channel to waiting consumers when the command is done.
    pub(in crate::queue) fn offer_soon(&mut self, slot: Slot<Channel>) {
        let Some(channel) = self.channels.get(slot) else { return };
        if self.state(channel.queue).groups.waiting() > 0 {
            self.offers.add_channel(slot);
        }
    }

    fn remove_channel(&mut self, slot: Slot<Channel>, limiter: &mut Limiter) {
        self.waiting_claims.cancel(&mut self.channels, slot);
        self.leave_pool(slot, limiter);
        if let Some(channel) = self.channels.remove(slot) {
            self.state_mut(channel.queue).index.remove(slot.doc());
            if self.offers.has_stored() {
                self.offers.remove(&mut self.queue_states[channel.queue], slot);
            }
        }
    }

    /// The key values of the counter that counts the channel's items in flight.
    pub(in crate::queue) fn counter_of(&self, slot: Slot<Channel>) -> KeyValues {
        let channel = self.channel_row(slot);
        let name = &*self.queue_row(channel.queue).name;
        channel
            .key_values
            .with_reserved(reserved::QUEUE_NAME, name)
            .expect("a channel's key values leave space for the queue's name")
    }

    /// The channel's row, if it belongs to this queue.
    pub(in crate::queue) fn channel_of(&self, queue: Slot<QueueRow>, channel: Id) -> Option<Slot<Channel>> {
        self.channels.slot(&channel).filter(|slot| self.channel_row(*slot).queue == queue)
    }
}

/// Tells the pool of a channel how many items wait in it now.
fn count_pooled_items(channels: &mut Table<Channel>, states: &mut QueueStates, slot: Slot<Channel>) {
    let channel = channels.get_mut(slot).expect("the caller's channel is stored");
    let items = if channel.state.pool_entry.is_some() { channel.state.waiting.len() as u32 } else { 0 };
    let before = std::mem::replace(&mut channel.state.pooled_items, items);
    if before != items {
        let pool = PoolKey { blocked_by: channel.blocked_by, tainted: !channel.taints().is_empty() };
        let queue = channel.queue;
        states[queue].pools.count_items(pool, before, items);
    }
}

/// How the channel stands in a pool; `None` if it has no item that may be delivered.
fn entry_of_next_item(channel: &Channel, items: &Table<Item>) -> Option<PoolEntry> {
    let next = &items[channel.next_item(items)?];
    if let Some(in_flight) = channel.state.in_flight.first()
        && (next.runs_alone() || items[in_flight.item].runs_alone())
    {
        return None;
    }
    let is_before_priorities = is_before_priorities(next.position_in(Some(channel)));
    Some(PoolEntry {
        priority: if is_before_priorities { i32::MAX } else { next.options.priority },
        place: next.place(Some(channel)),
        delivered: channel.delivered,
        weight: next.options.weight,
        is_before_priorities,
        is_oversized: next.is_oversized,
    })
}

/// Indexes one changed pair of metadata.
pub(in crate::queue) fn index_metadata(
    channels: &Table<Channel>,
    states: &mut QueueStates,
    slot: Slot<Channel>,
    key: &str,
    value: Option<&Value>,
) {
    let queue = channels[slot].queue;
    states[queue].index.set_extra(slot.doc(), &metadata_key(key), value.map(Value::as_ref));
}

/// A channel's value for a key of a query.
pub(in crate::queue) fn value_of<'a>(
    key_values: &'a KeyValues,
    channel: Option<&'a Channel>,
    key: &str,
) -> Option<ValueRef<'a>> {
    match key.strip_prefix(willow_model::METADATA_PREFIX) {
        Some(key) => channel?.meta.as_ref()?.pairs.get(key).map(Value::as_ref),
        None => key_values.get(key),
    }
}

/// How queries name a key of metadata.
pub(in crate::queue) fn metadata_key(key: &str) -> String {
    format!("{}{key}", willow_model::METADATA_PREFIX)
}

/// A key with a value, encoded so that equal numbers of different types are the same.
pub(in crate::queue) type Term = (Box<str>, Box<[u8]>);

pub(in crate::queue) fn term(key: &str, value: ValueRef<'_>) -> Term {
    (key.into(), value.equal_range().start.into())
}

/// The terms that a channel has.
pub(in crate::queue) fn terms_of(channel: &Channel) -> impl Iterator<Item = Term> {
    let own = |pairs: &KeyValues| pairs.iter().map(|(key, value)| term(key, value)).collect::<Vec<Term>>();
    let metadata = channel.meta.iter().flat_map(|meta| &meta.pairs);
    own(&channel.key_values).into_iter().chain(metadata.map(|(key, value)| term(&metadata_key(key), value.as_ref())))
}
