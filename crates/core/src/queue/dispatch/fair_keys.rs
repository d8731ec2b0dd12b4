//! Keys whose values take turns, for dequeues with [`Order::Fair`](crate::queue::Order::Fair).
//!
//! ```text
//!  fair by namespace     a: 7 9 12 …  │  b: 3  │  c: 5 6  │  none: 4     the channels of each value, the most urgent first
//!                        ▲ last turn     next: 3, then 5, 4, 7, 6, 9, …
//! ```
//! When the first consumer asks for a key, the queue starts to sort its channels by this key, in steps. It stops when no
//! consumer has asked for the key for an hour. So keys need not be declared, and a misspelled one does no lasting harm.
//!
//! The order is only there to be quick. Without it, a dequeue gets the same channel, but has to look at all of them.

use std::collections::BTreeMap;

use willow_model::Key;

use super::{
    channel_order::ChannelOrder,
    fair_cache::FairCache,
    turns::{Change, FairKey, LAST_ID, SortedPools, turn_of},
};
use crate::{
    Context,
    context::timer::Timer,
    limits,
    queue::{
        QueueState, Queues,
        state::{
            queues::add_job,
            rows::{Channel, PoolKey, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
};

/// The cost of sorting a channel by a key, in rows.
const SORTED: usize = 6;
/// Channels that are sorted at a time.
const SORTED_AT_ONCE: usize = 128;
/// Rows in one step of sorting. Searches have the rest of the entry's time.
const STEP_ROWS: usize = 2000;
/// Pools of one order for which searches are remembered.
const CACHES_MAX: usize = 64;
/// Entries of old orders that are freed after each command. This takes some µs.
const FREED_AT_ONCE: usize = 64;

/// The channels of a queue, sorted by a key. Derived.
#[derive(Debug)]
pub(in crate::queue) struct FairOrder {
    pub(in crate::queue) key: Key,
    pub(in crate::queue) pools: SortedPools,
    /// What is remembered of searches in these pools.
    pub(in crate::queue) caches: BTreeMap<PoolKey, Slot<FairCache>>,
    /// Whether all channels are in it.
    pub(in crate::queue) is_complete: bool,
}

impl FairOrder {
    /// What is remembered of searches in this pool. `None` if enough is remembered for others.
    pub(in crate::queue) fn cache<'a>(
        &mut self,
        key: Slot<FairKey>,
        pool: PoolKey,
        keys: &'a mut FairKeys,
    ) -> Option<&'a mut FairCache> {
        let caches = &mut keys.caches;
        if !self.caches.contains_key(&pool) && self.caches.len() < CACHES_MAX {
            self.caches.insert(pool, caches.insert(FairCache::new(key, pool)));
        }
        caches.get_mut(*self.caches.get(&pool)?)
    }
}

/// The keys by which the queues of a space sort their channels, and the caches of searches in these orders.
#[derive(Debug, Default)]
pub(in crate::queue) struct FairKeys {
    rows: Table<FairKey>,
    caches: Table<FairCache>,
    /// Orders that are no longer used, and that still have to be freed.
    old_orders: Vec<SortedPools>,
}

impl FairKeys {
    pub(super) fn cache(&self, slot: Slot<FairCache>) -> Option<&FairCache> {
        self.caches.get(slot)
    }

    pub(in crate::queue) const fn caches(&self) -> &Table<FairCache> {
        &self.caches
    }

    /// Frees some of the memory of orders that are no longer used. To free all at once may take long. Nothing that is
    /// replicated depends on this.
    pub(in crate::queue) fn free_old_orders(&mut self) {
        for _ in 0..FREED_AT_ONCE {
            let Some(pools) = self.old_orders.last_mut() else { return };
            match pools.first_entry() {
                Some(mut pool) if pool.get().len() > 1 => drop(pool.get_mut().pop_first()),
                Some(pool) => drop(pool.remove()),
                None => drop(self.old_orders.pop()),
            }
        }
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn tables(&mut self) -> (&mut Table<FairKey>, &mut Table<FairCache>) {
        (&mut self.rows, &mut self.caches)
    }

    /// Adds or removes a channel that is in a pool. Changes only this order, or all that have come as far as the channel.
    fn change_place(
        &mut self,
        channels: &Table<Channel>,
        states: &mut QueueStates,
        slot: Slot<Channel>,
        only: Option<Slot<FairKey>>,
        change: Change,
    ) {
        let channel = channels.get(slot).expect("the caller's channel is stored");
        let state = &mut states[channel.queue];
        let Some(entry) = channel.state.pool_entry.filter(|_| !state.fair_orders.is_empty()) else { return };
        let pool = PoolKey { blocked_by: channel.blocked_by, tainted: !channel.taints().is_empty() };
        for (row, order) in &mut state.fair_orders {
            let is_sorted = || self.rows.get(*row).is_some_and(|row| row.sorted_to >= Some(channel.id));
            if !only.map_or_else(is_sorted, |only| only == *row) {
                continue;
            }
            let place = (turn_of(channel, &order.key), ChannelOrder::Priority.rank(&entry, slot));
            let cache = order.caches.get(&pool).copied();
            match change {
                Change::Enter => {
                    order.pools.entry(pool).or_default().insert(place);
                    if let Some(cache) = cache.and_then(|cache| self.caches.get_mut(cache)) {
                        cache.insert(place, channel.taints(), &state.index);
                    }
                }
                Change::Leave => {
                    let Some(places) = order.pools.get_mut(&pool) else { continue };
                    places.remove(&place);
                    if places.is_empty() {
                        order.pools.remove(&pool);
                        order.caches.remove(&pool).and_then(|cache| self.caches.remove(cache));
                    }
                }
            }
        }
    }

    /// A channel has come into a pool.
    pub(in crate::queue) fn enter(
        &mut self,
        channels: &Table<Channel>,
        states: &mut QueueStates,
        channel: Slot<Channel>,
    ) {
        self.change_place(channels, states, channel, None, Change::Enter);
    }

    /// A channel is about to leave its pool.
    pub(in crate::queue) fn leave(
        &mut self,
        channels: &Table<Channel>,
        states: &mut QueueStates,
        channel: Slot<Channel>,
    ) {
        self.change_place(channels, states, channel, None, Change::Leave);
    }

    /// Sets up what is derived from a key. Its channels are added when they come into their pools.
    pub(in crate::queue) fn link(&self, states: &mut QueueStates, slot: Slot<FairKey>, cx: &mut Context) {
        let row = self.rows.get(slot).expect("the caller's key is stored");
        let order = FairOrder {
            key: row.key.clone(),
            pools: BTreeMap::new(),
            caches: BTreeMap::new(),
            is_complete: row.is_sorted(),
        };
        cx.timers.set(row.check_ms, Timer::FairKey(slot.tag()));
        states[row.queue].fair_orders.insert(slot, order);
    }

    fn forget(&mut self, states: &mut QueueStates, slot: Slot<FairKey>) {
        let Some(row) = self.rows.remove(slot) else { return };
        let Some(order) = states[row.queue].fair_orders.remove(&slot) else { return };
        order.caches.into_values().for_each(|cache| drop(self.caches.remove(cache)));
        self.old_orders.push(order.pools);
    }

    /// Checks whether consumers still ask for a key. If not, the queue no longer sorts its channels by it.
    pub(in crate::queue) fn check(&mut self, states: &mut QueueStates, slot: Slot<FairKey>, cx: &mut Context) {
        let Some(row) = self.rows.get_mut(slot) else { return };
        if std::mem::take(&mut row.is_used) {
            row.check_ms = cx.after(limits::FAIR_KEY_UNUSED_MS);
            cx.timers.set(row.check_ms, Timer::FairKey(slot.tag()));
        } else {
            self.forget(states, slot);
        }
    }

    /// The contents of a queue are removed.
    pub(in crate::queue) fn forget_all(&mut self, states: &mut QueueStates, queue: Slot<QueueRow>, cx: &mut Context) {
        let rows: Vec<Slot<FairKey>> = states[queue].fair_orders.keys().copied().collect();
        for slot in rows {
            if let Some(row) = self.rows.get(slot) {
                cx.timers.clear(row.check_ms, Timer::FairKey(slot.tag()));
            }
            self.forget(states, slot);
        }
    }

    /// Sets up what is derived from the caches, after all channels have come into their pools.
    pub(in crate::queue) fn link_caches(&mut self, states: &mut QueueStates) {
        let slots: Vec<Slot<FairCache>> = self.caches.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            let cache = self.caches.get_mut(slot).expect("its slot was just listed");
            let queue = self.rows.get(cache.key).expect("a cache's key is stored").queue;
            let state = &mut states[queue];
            cache.compile(&state.index);
            let order = state.fair_orders.get_mut(&cache.key).expect("a stored key has an order");
            order.caches.insert(cache.pool, slot);
        }
    }
}

/// A consumer asks for this key. If it is the first, the queue starts to sort its channels.
pub(super) fn use_fair_key(queues: &mut Queues, queue: Slot<QueueRow>, key: &Key, cx: &mut Context) {
    let orders = &queues.state(queue).fair_orders;
    if let Some(row) = orders.iter().find(|(_, order)| order.key == *key).map(|(row, _)| *row) {
        if queues.fair_keys.rows.get(row).is_some_and(|row| !row.is_used)
            && let Some(row) = queues.fair_keys.rows.get_mut(row)
        {
            row.is_used = true;
        }
        return;
    }
    if orders.len() >= limits::FAIR_KEYS {
        return;
    }
    let check_ms = cx.after(limits::FAIR_KEY_UNUSED_MS);
    let row =
        queues.fair_keys.rows.insert(FairKey { queue, key: key.clone(), sorted_to: None, is_used: true, check_ms });
    queues.fair_keys.link(&mut queues.queue_states, row, cx);
    // The dequeue needs the rest.
    let aside = cx.work.set_aside();
    sort_channels(queues, queue, cx);
    cx.work.give_back(aside);
}

/// Whether channels are still to be sorted.
pub(in crate::queue) fn is_sorting(state: &QueueState) -> bool {
    state.fair_orders.values().any(|order| !order.is_complete)
}

/// Continues to sort channels, in the queue's job.
pub(in crate::queue) fn continue_sorting(queues: &mut Queues, queue: Slot<QueueRow>, cx: &mut Context) {
    if is_sorting(queues.state(queue)) {
        let aside = cx.work.set_aside_but(STEP_ROWS);
        sort_channels(queues, queue, cx);
        cx.work.give_back(aside);
    }
}

/// Sorts channels as long as the entry has time. The queue's job does the rest.
fn sort_channels(queues: &mut Queues, queue: Slot<QueueRow>, cx: &mut Context) {
    while let Some(row) = first_unsorted(queues.state(queue)) {
        if cx.work.is_spent() {
            return add_job(&mut queues.queues, queue, cx);
        }
        let most = (cx.work.left() / SORTED).clamp(1, SORTED_AT_ONCE);
        let sorted_to = queues.fair_keys.rows.get(row).and_then(|row| row.sorted_to);
        let channels: Vec<Slot<Channel>> =
            queues.state(queue).index.by_id(sorted_to).take(most).map(Slot::of_doc).collect();
        cx.work.spend(1 + channels.len() * SORTED);
        let is_complete = channels.len() < most;
        let last = channels.last().map(|channel| queues.channel_row(*channel).id);
        for channel in channels {
            queues.fair_keys.change_place(
                &queues.channels,
                &mut queues.queue_states,
                channel,
                Some(row),
                Change::Enter,
            );
        }
        if let Some(row) = queues.fair_keys.rows.get_mut(row) {
            row.sorted_to = if is_complete { Some(LAST_ID) } else { last };
        }
        if let Some(order) = queues.state_mut(queue).fair_orders.get_mut(&row) {
            order.is_complete = is_complete;
        }
    }
}

fn first_unsorted(state: &QueueState) -> Option<Slot<FairKey>> {
    let mut orders = state.fair_orders.iter();
    orders.find(|(_, order)| !order.is_complete).map(|(row, _)| *row)
}
