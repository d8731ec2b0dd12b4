//! Finds the first channel in an order, over all pools that a consumer may look at.
//!
//! ```text
//!  ready     3 ─ 8 ─ 9 …
//!  blocked   5 ─ 6 …       looked at in the order 3, 5, 6, 8, 9, until one matches
//!  (open)                  the match cache of each pool lets it skip those that do not match
//! ```

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, btree_set::Range},
};

use willow_model::Id;
use willow_query::{Filter, Index};

use super::{
    channel_order::{ChannelOrder, Rank},
    match_cache::{self, END, FirstMatch, MatchCache, Wanted},
    picker::{Pick, Picker},
    pool::{Pool, Pools},
};
use crate::{
    Context,
    queue::{
        Queues,
        state::{
            query_taints::tolerates,
            rows::{Channel, PoolKey, QueueRow},
        },
    },
    table::{Slot, Table},
};

/// Where the search is in one pool.
struct PoolCursor<'a> {
    key: PoolKey,
    pool: &'a Pool,
    rest: Range<'a, Rank>,
    /// The next channel to look at. No channel before it matches.
    next: Rank,
    looked_at: usize,
    /// Whether the match cache was asked where to start.
    asked_cache: bool,
    /// Whether the match cache knew the first match.
    was_cached: bool,
}

/// What a search needs beside the pools.
pub(in crate::queue) struct PoolContext<'a> {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) index: &'a Index,
    pub(in crate::queue) match_caches: &'a mut Table<MatchCache>,
    /// This part of the query is the same for many consumers, so it is remembered on its own, too.
    pub(in crate::queue) taint_condition: Option<&'a Filter>,
}

/// The first channel in an order that the consumer wants; `None` if it is not among the next `most` channels.
pub(super) fn first_in_order(
    queues: &mut Queues,
    picker: &Picker<'_>,
    order: ChannelOrder,
    most: usize,
    cx: &mut Context,
) -> Option<Pick> {
    let state = &mut queues.queue_states[picker.queue];
    let tolerations = &*picker.dequeue.tolerations;
    let wanted = Wanted {
        order,
        query: &picker.query,
        compiled: &picker.compiled,
        tolerations: Some(tolerations).filter(|tolerations| !tolerations.is_empty()),
    };
    let channels = &queues.channels;
    let is_tolerated = |channel| channels.get(channel).is_some_and(|channel| tolerates(tolerations, channel.taints()));
    let context = PoolContext {
        queue: picker.queue,
        index: &state.index,
        match_caches: &mut queues.match_caches,
        taint_condition: picker.taint_condition.as_ref(),
    };
    let (pick, looked_at) = state.pools.first_in_order((&wanted, picker.parts()), most, is_tolerated, context);
    cx.work.spend(looked_at * picker.row_cost);
    pick
}

impl Pools {
    /// The first match among the next `most` channels, and how many were looked at. Without tolerations, tainted
    /// channels are not looked at.
    pub(in crate::queue) fn first_in_order(
        &mut self,
        (wanted, list): (&Wanted<'_>, Option<&[(Id, u64)]>),
        most: usize,
        is_tolerated: impl Fn(Slot<Channel>) -> bool,
        mut context: PoolContext<'_>,
    ) -> (Option<Pick>, usize) {
        let PoolContext { index, match_caches, .. } = &mut context;
        let mut cursors: Vec<PoolCursor<'_>> = self.cursors(wanted, list).collect();
        let mut next: BinaryHeap<Reverse<(Rank, usize)>> =
            cursors.iter().enumerate().map(|(at, cursor)| Reverse((cursor.next, at))).collect();
        let mut looked_at = 0;
        let mut pick = Some(Pick::Nothing);
        while let Some(Reverse((rank, at))) = next.pop() {
            if looked_at == most {
                pick = None;
                break;
            }
            looked_at += 1;
            let cursor = &mut cursors[at];
            cursor.looked_at += 1;
            let channel = rank.2;
            if (!cursor.key.tainted || is_tolerated(channel)) && index.matches(channel.doc(), wanted.compiled) {
                pick = Some(Pick::Channel(channel));
                break;
            }
            if !std::mem::replace(&mut cursor.asked_cache, true)
                && let Some(cache) = cursor.pool.match_cache.and_then(|slot| match_caches.get_mut(slot))
            {
                let first_match = cache.first_match(&wanted.in_pool(cursor.key));
                cursor.was_cached = matches!(first_match, FirstMatch::At(_));
                if let FirstMatch::At(from) | FirstMatch::NotBefore(from) = first_match
                    && from > rank
                {
                    cursor.rest = cursor.pool.in_order(wanted.order).range(from..);
                }
            }
            cursor.next = cursor.rest.next().copied().unwrap_or(END);
            if cursor.next != END {
                next.push(Reverse((cursor.next, at)));
            }
        }
        looked_at += cursors.len() / 4;
        let searched = cursors.iter().filter(|cursor| cursor.asked_cache && !cursor.was_cached);
        let searched: Vec<_> = searched.map(|cursor| (cursor.key, cursor.next, cursor.looked_at)).collect();
        for (key, searched_to, of_pool) in searched {
            looked_at += self.record_search(key, &wanted.in_pool(key), (searched_to, of_pool), &mut context);
        }
        (pick, looked_at)
    }

    fn cursors<'a>(
        &'a self,
        wanted: &Wanted<'_>,
        list: Option<&'a [(Id, u64)]>,
    ) -> impl Iterator<Item = PoolCursor<'a>> {
        let order = wanted.order;
        self.searched_in(list, wanted.tolerations.is_some()).map(move |(key, pool)| {
            let mut rest = pool.in_order(order).range(..);
            let next = rest.next().copied().unwrap_or(END);
            PoolCursor { key, pool, rest, next, looked_at: 0, asked_cache: false, was_cached: false }
        })
    }

    /// Remembers how far a pool was searched. If the query is new to the cache, its equalities are remembered, too.
    /// Returns how many channels were looked at for that.
    fn record_search(
        &mut self,
        key: PoolKey,
        wanted: &Wanted<'_>,
        (searched_to, looked_at): (Rank, usize),
        context: &mut PoolContext<'_>,
    ) -> usize {
        let pool = self.pool_mut(key);
        if pool.match_cache.is_none() && !match_cache::is_long(looked_at) {
            return 0;
        }
        let new_cache = || context.match_caches.insert(MatchCache::new(context.queue, key));
        let slot = *pool.match_cache.get_or_insert_with(new_cache);
        let Some(cache) = context.match_caches.get_mut(slot) else { return 0 };
        if !cache.record(wanted, searched_to, looked_at) {
            return 0;
        }
        let mut all_looked_at = 0;
        for query in match_cache::common_conditions(wanted.query, context.taint_condition) {
            let compiled = context.index.compile(&query);
            let equality = Wanted { query: &query, compiled: &compiled, tolerations: None, ..*wanted };
            let channels = pool.in_order(wanted.order);
            let rest = match cache.first_match(&equality) {
                FirstMatch::At(_) => continue,
                FirstMatch::NotBefore(rank) => channels.range(rank..),
                FirstMatch::Unknown => channels.range(..),
            };
            let (mut searched_to, mut of_equality) = (END, 0);
            for rank in rest {
                // This must not take longer than the search itself.
                if of_equality == looked_at || context.index.matches(rank.2.doc(), &compiled) {
                    searched_to = *rank;
                    break;
                }
                of_equality += 1;
            }
            cache.record(&equality, searched_to, of_equality);
            all_looked_at += of_equality;
        }
        all_looked_at
    }
}
