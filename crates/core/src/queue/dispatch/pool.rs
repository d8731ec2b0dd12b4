//! Pools: the channels that have something to deliver, in every order that consumers can ask for.
//!
//! ```text
//! Pools (one for each queue)
//!  ├─ ready                             nothing is known to block them
//!  └─ blocked, by limit or pause        closed: not searched │ open: searched like `ready`
//!       each of these sets has two pools: channels without taints │ tainted ones, for consumers with tolerations
//! ```
//! A pool keeps its channels sorted in each [`ChannelOrder`]. For queries that had to search far, it remembers how far
//! they got ([`super::match_cache`]).
//!
//! If a limit gets capacity, its set is opened. This takes one step, however many channels the limit blocks. The first
//! channel that is still blocked closes the set again. See [`super::blocked_sets`].

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use roaring::RoaringBitmap;
use willow_model::{Id, Revision};
use willow_query::Index;

use super::{
    channel_order::{ChannelOrder, Rank},
    match_cache::MatchCache,
};
use crate::{
    queue::state::rows::{BlockedBy, Channel, PoolEntry, PoolKey},
    table::{Slot, Table},
    types::queue::Taint,
};

/// The most sets of one bucket that a search of its list looks at. There are fewer, except for a while after an upgrade.
const SETS_MAX: usize = 64;

/// Channels that are ready, or that the same limit or pause blocks; either all with taints or all without.
#[derive(Debug, Default)]
pub(in crate::queue) struct Pool {
    pub(in crate::queue) channels: RoaringBitmap,
    /// Waiting items of these channels.
    pub(in crate::queue) items: u64,
    /// The channels in each [`ChannelOrder`].
    sorted: [BTreeSet<Rank>; 3],
    /// What is remembered of searches here, if there is something.
    pub(in crate::queue) match_cache: Option<Slot<MatchCache>>,
}

impl Pool {
    pub(in crate::queue) fn in_order(&self, order: ChannelOrder) -> &BTreeSet<Rank> {
        &self.sorted[order as usize]
    }
}

/// Channels that are ready, or that the same limit or pause blocks.
#[derive(Debug, Default)]
pub(in crate::queue) struct ChannelSet {
    untainted: Pool,
    tainted: Pool,
}

impl ChannelSet {
    pub(in crate::queue) fn len(&self) -> u64 {
        self.untainted.channels.len() + self.tainted.channels.len()
    }

    /// Waiting items of its channels.
    pub(in crate::queue) fn items(&self) -> u64 {
        self.untainted.items + self.tainted.items
    }

    /// Its channels in this order.
    pub(in crate::queue) fn in_order(&self, order: ChannelOrder) -> impl Iterator<Item = Slot<Channel>> + '_ {
        let pools = [&self.untainted, &self.tainted];
        let [untainted, tainted] = pools.map(|pool| pool.in_order(order).iter());
        let (mut untainted, mut tainted) = (untainted.peekable(), tainted.peekable());
        std::iter::from_fn(move || {
            let untainted_first = match (untainted.peek(), tainted.peek()) {
                (Some(untainted), Some(tainted)) => untainted < tainted,
                (untainted, _) => untainted.is_some(),
            };
            let next = if untainted_first { untainted.next() } else { tainted.next() };
            next.map(|(.., channel)| *channel)
        })
    }
}

/// All pools of one queue.
#[derive(Debug, Default)]
pub(in crate::queue) struct Pools {
    ready: ChannelSet,
    blocked: BTreeMap<BlockedBy, ChannelSet>,
    /// Waiting items of all channels here.
    items: u64,
    /// Blocked sets that are searched like `ready`. This and the next field follow from the rows of open sets.
    open: BTreeSet<BlockedBy>,
    /// Open sets that are not searched: their channels become ready, in steps.
    emptying: BTreeSet<BlockedBy>,
}

impl Pools {
    /// Whether some channel may have an item to deliver.
    pub(in crate::queue) fn has_candidates(&self) -> bool {
        self.ready.len() > 0 || !self.open.is_empty() || !self.emptying.is_empty()
    }

    /// Adds a channel. It must be in the index as it is now, and must not change there while it is in the pool.
    pub(in crate::queue) fn insert(
        &mut self,
        channel: Slot<Channel>,
        entry: &PoolEntry,
        taints: &[Taint],
        blocked_by: Option<BlockedBy>,
        (match_caches, index): (&mut Table<MatchCache>, &Index),
    ) {
        let pool = self.pool_mut(PoolKey { blocked_by, tainted: !taints.is_empty() });
        pool.channels.insert(channel.doc());
        for (order, sorted) in ChannelOrder::ALL.into_iter().zip(&mut pool.sorted) {
            sorted.insert(order.rank(entry, channel));
        }
        if let Some(cache) = pool.match_cache.and_then(|slot| match_caches.get_mut(slot)) {
            cache.insert(channel, entry, taints, index);
        }
    }

    /// Removes a channel. If it was the last of its blocked set, returns what blocked the set.
    pub(in crate::queue) fn remove(
        &mut self,
        channel: Slot<Channel>,
        entry: &PoolEntry,
        taints: &[Taint],
        blocked_by: Option<BlockedBy>,
        match_caches: &mut Table<MatchCache>,
    ) -> Option<BlockedBy> {
        let pool = self.pool_mut(PoolKey { blocked_by, tainted: !taints.is_empty() });
        pool.channels.remove(channel.doc());
        for (order, sorted) in ChannelOrder::ALL.into_iter().zip(&mut pool.sorted) {
            sorted.remove(&order.rank(entry, channel));
        }
        if pool.channels.is_empty() {
            pool.match_cache.take().and_then(|slot| match_caches.remove(slot));
        } else if let Some(cache) = pool.match_cache.and_then(|slot| match_caches.get_mut(slot)) {
            cache.remove(channel, entry);
        }
        let blocked_by = blocked_by?;
        if self.blocked.get(&blocked_by).is_some_and(|set| set.len() > 0) {
            return None;
        }
        self.blocked.remove(&blocked_by);
        Some(blocked_by)
    }

    /// A channel of a pool has another number of waiting items now.
    pub(in crate::queue) fn count_items(&mut self, key: PoolKey, before: u32, now: u32) {
        let (before, now) = (u64::from(before), u64::from(now));
        self.items = self.items + now - before;
        let pool = self.pool_mut(key);
        pool.items = pool.items + now - before;
    }

    /// Waiting items of all channels that could be delivered, if nothing blocked them.
    pub(in crate::queue) const fn items(&self) -> u64 {
        self.items
    }

    /// The bucket of each set that a limit blocks, from this one on and then from the first.
    pub(in crate::queue) fn blocking_buckets(&self, from: Id) -> impl Iterator<Item = Id> {
        let from = BlockedBy::Limit { bucket: from, weight: 0 };
        let sets = self.blocked.range(from..BlockedBy::Pause(Revision(0))).chain(self.blocked.range(..from));
        sets.filter_map(|(blocked_by, _)| match blocked_by {
            BlockedBy::Limit { bucket, .. } => Some(*bucket),
            BlockedBy::Pause(_) => None,
        })
    }

    /// The channels that each pause blocks.
    pub(in crate::queue) fn paused(&self) -> impl Iterator<Item = (Revision, &ChannelSet)> {
        let sets = self.blocked.range(BlockedBy::Pause(Revision(0))..);
        sets.filter_map(|(blocked_by, set)| match blocked_by {
            BlockedBy::Pause(pause) => Some((*pause, set)),
            BlockedBy::Limit { .. } => None,
        })
    }

    pub(in crate::queue) fn pool_mut(&mut self, key: PoolKey) -> &mut Pool {
        let set = match key.blocked_by {
            None => &mut self.ready,
            Some(blocked_by) => self.blocked.entry(blocked_by).or_default(),
        };
        if key.tainted { &mut set.tainted } else { &mut set.untainted }
    }

    /// Opens a blocked set, to be searched or to be emptied.
    pub(in crate::queue) fn open(&mut self, blocked_by: BlockedBy, is_emptying: bool) {
        self.close(blocked_by);
        let opened = if is_emptying { &mut self.emptying } else { &mut self.open };
        opened.insert(blocked_by);
    }

    pub(in crate::queue) fn close(&mut self, blocked_by: BlockedBy) {
        self.open.remove(&blocked_by);
        self.emptying.remove(&blocked_by);
    }

    /// Whether a blocked set is searched.
    pub(in crate::queue) fn is_open(&self, blocked_by: BlockedBy) -> bool {
        self.open.contains(&blocked_by)
    }

    /// Whether a blocked set is neither searched nor emptied.
    pub(in crate::queue) fn is_closed(&self, blocked_by: BlockedBy) -> bool {
        !self.open.contains(&blocked_by) && !self.emptying.contains(&blocked_by)
    }

    /// The open set with the fewest channels, if more than `most` are open.
    pub(in crate::queue) fn smallest_open_beyond(&self, most: usize) -> Option<BlockedBy> {
        let sets = self.open.iter().filter(|_| self.open.len() > most);
        let len = |blocked_by: BlockedBy| self.blocked_set(blocked_by).map_or(0, ChannelSet::len);
        sets.min_by_key(|blocked_by| (len(**blocked_by), **blocked_by)).copied()
    }

    /// A set that is to be emptied.
    pub(in crate::queue) fn emptying(&self) -> Option<BlockedBy> {
        self.emptying.first().copied()
    }

    pub(in crate::queue) fn blocked_set(&self, blocked_by: BlockedBy) -> Option<&ChannelSet> {
        self.blocked.get(&blocked_by)
    }

    /// The pools that a consumer looks at. Without tolerations, it never looks at tainted ones.
    pub(in crate::queue) fn searched(&self, has_tolerations: bool) -> impl Iterator<Item = (PoolKey, &Pool)> {
        let open = self.open.iter().filter_map(|blocked_by| Some((Some(*blocked_by), self.blocked.get(blocked_by)?)));
        let pools = std::iter::once((None, &self.ready)).chain(open).flat_map(pools_of);
        pools.filter(move |(key, pool)| !pool.channels.is_empty() && (has_tolerations || !key.tainted))
    }

    /// The pools whose channels are not known to be blocked. Some may be empty.
    pub(in crate::queue) fn not_closed(&self) -> impl Iterator<Item = PoolKey> {
        let sets = std::iter::once(None).chain(self.open.iter().chain(&self.emptying).copied().map(Some));
        sets.flat_map(|blocked_by| [false, true].map(|tainted| PoolKey { blocked_by, tainted }))
    }

    /// All pools from this one on, in the order of their keys.
    pub(in crate::queue) fn from(&self, first: PoolKey) -> impl Iterator<Item = (PoolKey, &Pool)> {
        let ready = first.blocked_by.is_none().then_some((None, &self.ready));
        let start = first.blocked_by.map_or(Bound::Unbounded, Bound::Included);
        let blocked = self.blocked.range((start, Bound::Unbounded)).map(|(blocked_by, set)| (Some(*blocked_by), set));
        ready.into_iter().chain(blocked).flat_map(pools_of).filter(move |(key, _)| *key >= first)
    }

    /// The pools of the [list](super::blocked_lists) with these parts, open or closed. Without a list, the same as [`Self::searched`].
    pub(in crate::queue) fn searched_in<'a>(
        &'a self,
        list: Option<&'a [(Id, u64)]>,
        has_tolerations: bool,
    ) -> impl Iterator<Item = (PoolKey, &'a Pool)> {
        let sets = list.into_iter().flatten().flat_map(|(bucket, most)| self.sets_of(*bucket, 0, *most).take(SETS_MAX));
        let listed = sets.flat_map(|(blocked_by, set)| pools_of((Some(*blocked_by), set)));
        let listed = listed.filter(move |(key, pool)| !pool.channels.is_empty() && (has_tolerations || !key.tainted));
        list.is_none().then(|| self.searched(has_tolerations)).into_iter().flatten().chain(listed)
    }

    /// The weights above 1 for which a bucket has sets, the lightest first.
    pub(in crate::queue) fn heavy_weights(&self, bucket: Id) -> impl Iterator<Item = u64> {
        self.sets_of(bucket, 2, u64::MAX).filter_map(|(blocked_by, _)| match blocked_by {
            BlockedBy::Limit { weight, .. } => Some(*weight),
            BlockedBy::Pause(_) => None,
        })
    }

    fn sets_of(&self, bucket: Id, least: u64, most: u64) -> impl Iterator<Item = (&BlockedBy, &ChannelSet)> {
        self.blocked.range(BlockedBy::Limit { bucket, weight: least }..=BlockedBy::Limit { bucket, weight: most })
    }
}

/// The pools of a set, with their keys.
fn pools_of((blocked_by, set): (Option<BlockedBy>, &ChannelSet)) -> [(PoolKey, &Pool); 2] {
    [(PoolKey { blocked_by, tainted: false }, &set.untainted), (PoolKey { blocked_by, tainted: true }, &set.tainted)]
}
