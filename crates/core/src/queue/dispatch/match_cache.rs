//! Remembers how far a query has searched a pool, so that the next dequeue does not look at the same channels again.
//!
//! Say that channels for mac pile up, because their consumers are slow. A worker asks for linux, the oldest first:
//!
//! ```text
//!  channels of the pool, the oldest first    1 mac   2 mac   3 mac   4 linux   5 mac   6 mac   7 linux   8 mac …
//!
//!  dequeue linux       looks at 1, 2, 3, and takes 4          cache: searched to 4
//!  dequeue linux       looks at 1, skips to 5, takes 7        cache: searched to 7
//!  4 is back (retry)   it matches, and comes before 7         cache: searched to 7, but 4 matches
//!  dequeue linux       looks at 1, skips to 4 and takes it    cache: searched to 7
//! ```
//! So each channel is looked at once for each query, not once for each dequeue. A new channel is compared with the
//! query only if it comes before the position that the query has searched to.
//!
//! A query with several conditions is also remembered by each condition that is an equality. Others that have this
//! condition in common can use it: if a hundred kinds of consumers want linux, they pass the channels for mac once. The same goes
//! for the condition that leaves out channels with a taint ([`crate::queue::state::query_taints`]).
//!
//! Without this, each dequeue would look again at all channels of other kinds that are first. The benchmark
//! `queue -- behind_others` shows what that costs.
//!
//! The cache decides how far a search gets with the rows that an entry may look at. So it is replicated, like all rows.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::visits;
use willow_query::{Compiled, Filter, Index, Op, Query};

use super::channel_order::{ChannelOrder, Rank};
use crate::{
    queue::state::{
        query_taints::tolerates,
        rows::{Channel, PoolEntry, PoolKey, QueueRow},
    },
    table::{Row, Slot},
    types::{dequeue::Toleration, queue::Taint},
};

/// A search that looked at no more channels in vain is not worth remembering: it costs less than a dequeue.
fn long_search() -> usize {
    visits::bound(1, 128)
}

/// Queries that are remembered for one pool. Each is compared with every channel that comes or goes. The one that was
/// not used for the longest time is forgotten first.
fn queries_max() -> usize {
    visits::bound(2, 32)
}

/// Equalities of one query that are remembered.
const EQUALITIES_MAX: usize = 4;
/// Matches that are remembered for one query. If there are more, the query counts as searched only up to the last of
/// them.
fn matches_max() -> usize {
    visits::bound(3, 512)
}

/// Queries with more bytes are not remembered.
pub(in crate::queue) const QUERY_BYTES: usize = 4096;

/// After every rank.
pub(in crate::queue) const END: Rank = (u64::MAX, u64::MAX, Slot::MAX);

/// What a dequeue wants from a pool.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Wanted<'a> {
    pub(in crate::queue) order: ChannelOrder,
    pub(in crate::queue) query: &'a Query,
    pub(in crate::queue) compiled: &'a Compiled,
    /// `None` if taints do not matter.
    pub(in crate::queue) tolerations: Option<&'a [Toleration]>,
}

impl Wanted<'_> {
    /// The same for one pool: where there are no taints, tolerations make no difference.
    pub(in crate::queue) fn in_pool(&self, pool: PoolKey) -> Self {
        Self { tolerations: self.tolerations.filter(|_| pool.tainted), ..*self }
    }
}

/// What is remembered for one pool.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct MatchCache {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) pool: PoolKey,
    queries: Vec<CachedQuery>,
    uses: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct CachedQuery {
    order: ChannelOrder,
    query: Query,
    tolerations: Option<Vec<Toleration>>,
    /// All channels that match and come before this position are in `matches`.
    searched_to: Rank,
    matches: BTreeSet<Rank>,
    last_use: u64,
    /// Derived from the query.
    #[serde(skip)]
    compiled: Option<Compiled>,
}

impl Row for MatchCache {
    type Key = (Slot<QueueRow>, PoolKey);
    fn key(&self) -> (Slot<QueueRow>, PoolKey) {
        (self.queue, self.pool)
    }
}

/// What is known of the first match. Later variants say more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) enum FirstMatch {
    Unknown,
    /// It is at this position or later.
    NotBefore(Rank),
    /// It is at this position.
    At(Rank),
}

/// Whether a search that looked at so many channels in vain is worth remembering.
pub(in crate::queue) fn is_long(looked_at: usize) -> bool {
    looked_at > long_search()
}

/// The conditions of a query that others may have, too, as queries of their own: equalities, and the condition for taints.
pub(in crate::queue) fn common_conditions(query: &Query, taint_condition: Option<&Filter>) -> Vec<Query> {
    let Filter::And(parts) = &query.filter else { return vec![] };
    let equal = parts.iter().filter(|part| matches!(part, Filter::Term { op: Op::Eq(_) | Op::In(_), .. }));
    equal
        .take(EQUALITIES_MAX)
        .chain(taint_condition)
        .map(|part| Query { filter: part.clone(), limit: query.limit, ..Query::default() })
        .collect()
}

impl CachedQuery {
    fn is_for(&self, wanted: &Wanted<'_>) -> bool {
        self.order == wanted.order && self.tolerations.as_deref() == wanted.tolerations && self.query == *wanted.query
    }

    /// Whether this is one of the conditions of `query`. Then all matches of `query` match this, too.
    fn is_condition_of(&self, query: &Query) -> bool {
        let Query { filter, ids: None, key_count: None, matching: None, order_by, .. } = &self.query else {
            return false;
        };
        self.tolerations.is_none()
            && order_by.is_empty()
            && matches!(&query.filter, Filter::And(parts) if parts.contains(filter))
    }

    fn matches(&self, channel: Slot<Channel>, taints: &[Taint], index: &Index) -> bool {
        self.tolerations.as_ref().is_none_or(|tolerations| tolerates(tolerations, taints))
            && self.compiled.as_ref().is_some_and(|compiled| index.matches(channel.doc(), compiled))
    }
}

impl MatchCache {
    pub(in crate::queue) fn new(queue: Slot<QueueRow>, pool: PoolKey) -> Self {
        Self { queue, pool, queries: vec![], uses: 0 }
    }

    /// Sets up what is derived, after a restore.
    pub(in crate::queue) fn compile(&mut self, index: &Index) {
        for cached in &mut self.queries {
            cached.compiled = Some(index.compile(&cached.query));
        }
    }

    pub(in crate::queue) fn has_query(&self, test: impl Fn(&Query) -> bool) -> bool {
        self.queries.iter().any(|cached| test(&cached.query))
    }

    pub(in crate::queue) fn forget_queries(&mut self, test: impl Fn(&Query) -> bool) {
        self.queries.retain(|cached| !test(&cached.query));
    }

    /// Where to look for the first match.
    pub(in crate::queue) fn first_match(&mut self, wanted: &Wanted<'_>) -> FirstMatch {
        self.uses += 1;
        let mut first_match = FirstMatch::Unknown;
        for cached in self.queries.iter_mut().filter(|cached| cached.order == wanted.order) {
            let first = cached.matches.first();
            if cached.is_for(wanted) {
                cached.last_use = self.uses;
                if let Some(rank) = first {
                    return FirstMatch::At(*rank);
                }
                first_match = first_match.max(FirstMatch::NotBefore(cached.searched_to));
            } else if cached.is_condition_of(wanted.query) {
                cached.last_use = self.uses;
                first_match = first_match.max(FirstMatch::NotBefore(*first.unwrap_or(&cached.searched_to)));
            }
        }
        first_match
    }

    /// Records that a search looked at so many channels, and that no match comes before `searched_to`. True if the
    /// query was not remembered before and is now.
    pub(in crate::queue) fn record(&mut self, wanted: &Wanted<'_>, searched_to: Rank, looked_at: usize) -> bool {
        if let Some(cached) = self.queries.iter_mut().find(|cached| cached.is_for(wanted)) {
            debug_assert!(cached.matches.is_empty(), "remembered matches are taken first");
            cached.searched_to = cached.searched_to.max(searched_to);
            return false;
        }
        if !is_long(looked_at) || willow_encoding::fixed_len(wanted.query) > QUERY_BYTES {
            return false;
        }
        if self.queries.len() >= queries_max()
            && let Some(oldest) = (0..self.queries.len()).min_by_key(|at| self.queries[*at].last_use)
        {
            self.queries.swap_remove(oldest);
        }
        self.queries.push(CachedQuery {
            order: wanted.order,
            query: wanted.query.clone(),
            tolerations: wanted.tolerations.map(<[_]>::to_vec),
            searched_to,
            matches: BTreeSet::new(),
            last_use: self.uses,
            compiled: Some(wanted.compiled.clone()),
        });
        true
    }

    /// A channel came into the pool.
    pub(in crate::queue) fn insert(
        &mut self,
        channel: Slot<Channel>,
        entry: &PoolEntry,
        taints: &[Taint],
        index: &Index,
    ) {
        for cached in &mut self.queries {
            let rank = cached.order.rank(entry, channel);
            if rank < cached.searched_to && cached.matches(channel, taints, index) {
                cached.matches.insert(rank);
                if cached.matches.len() > matches_max()
                    && let Some(last) = cached.matches.pop_last()
                {
                    cached.searched_to = last;
                }
            }
        }
    }

    /// A channel left the pool.
    pub(in crate::queue) fn remove(&mut self, channel: Slot<Channel>, entry: &PoolEntry) {
        for cached in &mut self.queries {
            let rank = cached.order.rank(entry, channel);
            if rank < cached.searched_to {
                cached.matches.remove(&rank);
            }
        }
    }
}

#[cfg(test)]
mod tests;
