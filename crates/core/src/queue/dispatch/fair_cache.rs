//! Remembers where a query has found nothing among channels that are sorted by a key, so that the next dequeue does not look
//! at the same channels again.
//!
//! ```text
//!  sorted by namespace   a: 5000 × linux      b: mac, mac      c: 900 × linux      d: mac
//!  dequeue mac           ├───── gap ──────────┤                ├─── gap ───────────┤
//! ```
//! If a channel for mac comes into a gap, there are two gaps, with this channel between them.
//!
//! This does the same as [`super::match_cache`], which only knows how far a search from the start came. Here, searches
//! start everywhere. It is replicated for the same reason.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::visits;
use willow_query::{Compiled, Index, Query};

use super::{
    match_cache::{END, QUERY_BYTES},
    turns::{FairKey, TurnPlace},
};
use crate::{
    queue::state::{
        query_taints::tolerates,
        rows::{Channel, PoolKey},
    },
    table::{Row, Slot},
    types::{dequeue::Toleration, queue::Taint},
};

/// Queries that are remembered for one pool. The one that was not used for the longest time is forgotten first.
fn queries_max() -> usize {
    visits::bound(2, 32)
}

/// Gaps that are remembered for one query. The smallest is forgotten first.
fn gaps_max() -> usize {
    visits::bound(2, 64)
}

/// Before and after all positions.
pub(in crate::queue) const FIRST_POSITION: TurnPlace = (0, (0, 0, Slot::MIN));
pub(in crate::queue) const LAST_POSITION: TurnPlace = (u64::MAX, END);

/// What is remembered for one pool.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct FairCache {
    pub(in crate::queue) key: Slot<FairKey>,
    pub(in crate::queue) pool: PoolKey,
    queries: Vec<CachedQuery>,
    uses: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct CachedQuery {
    query: Query,
    /// `None` if the pool has no taints.
    tolerations: Option<Vec<Toleration>>,
    gaps: Gaps,
    last_use: u64,
    /// Derived from the query.
    #[serde(skip)]
    compiled: Option<Compiled>,
}

/// Positions between which no channel matches, by their start. They do not overlap. The positions at both ends do not belong
/// to a gap.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct Gaps(BTreeMap<TurnPlace, Gap>);

/// The end of a gap, and about how many channels are in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) struct Gap {
    pub(in crate::queue) end: TurnPlace,
    pub(in crate::queue) channels: usize,
}

/// What a consumer wants from a pool.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct WantedInTurn<'a> {
    pub(in crate::queue) query: &'a Query,
    pub(in crate::queue) compiled: &'a Compiled,
    pub(in crate::queue) tolerations: &'a [Toleration],
}

impl Row for FairCache {
    type Key = (Slot<FairKey>, PoolKey);
    fn key(&self) -> (Slot<FairKey>, PoolKey) {
        (self.key, self.pool)
    }
}

impl Gaps {
    /// The gap around this position.
    pub(in crate::queue) fn around(&self, place: TurnPlace) -> Option<Gap> {
        self.0.range(..place).next_back().map(|(_, gap)| *gap).filter(|gap| gap.end > place)
    }

    fn add(&mut self, mut start: TurnPlace, mut new: Gap) {
        while let Some((&other, &gap)) = self.0.range(..new.end).next_back()
            && gap.end > start
        {
            self.0.remove(&other);
            start = start.min(other);
            new = Gap { end: new.end.max(gap.end), channels: new.channels.max(gap.channels) };
        }
        self.0.insert(start, new);
        if self.0.len() > gaps_max()
            && let Some((&smallest, _)) = self.0.iter().min_by_key(|(_, gap)| gap.channels)
        {
            self.0.remove(&smallest);
        }
    }

    /// A channel that matches is at this position.
    fn split(&mut self, place: TurnPlace) {
        if let Some((_, gap)) = self.0.range_mut(..place).next_back()
            && gap.end > place
        {
            let rest = *gap;
            gap.end = place;
            self.add(place, rest);
        }
    }
}

impl FairCache {
    pub(in crate::queue) fn new(key: Slot<FairKey>, pool: PoolKey) -> Self {
        Self { key, pool, queries: vec![], uses: 0 }
    }

    /// Sets up what is derived, after a restore.
    pub(in crate::queue) fn compile(&mut self, index: &Index) {
        for cached in &mut self.queries {
            cached.compiled = Some(index.compile(&cached.query));
        }
    }

    fn position(&self, wanted: &WantedInTurn<'_>) -> Option<usize> {
        let tolerations = Some(wanted.tolerations).filter(|_| self.pool.tainted);
        let is_it =
            |cached: &CachedQuery| cached.tolerations.as_deref() == tolerations && cached.query == *wanted.query;
        self.queries.iter().position(is_it)
    }

    pub(in crate::queue) fn has_query(&self, test: impl Fn(&Query) -> bool) -> bool {
        self.queries.iter().any(|cached| test(&cached.query))
    }

    pub(in crate::queue) fn forget_queries(&mut self, test: impl Fn(&Query) -> bool) {
        self.queries.retain(|cached| !test(&cached.query));
    }

    /// What is known of a query.
    pub(in crate::queue) fn gaps(&self, wanted: &WantedInTurn<'_>) -> Option<&Gaps> {
        self.position(wanted).map(|at| &self.queries[at].gaps)
    }

    /// Records that a search has found nothing between these positions. Without any, the query was only used.
    pub(in crate::queue) fn record(&mut self, wanted: &WantedInTurn<'_>, found: &[(TurnPlace, Gap)]) {
        self.uses += 1;
        let Some(at) = self.position(wanted).or_else(|| self.add_query(wanted)) else { return };
        let cached = &mut self.queries[at];
        cached.last_use = self.uses;
        found.iter().for_each(|(start, gap)| cached.gaps.add(*start, *gap));
    }

    fn add_query(&mut self, wanted: &WantedInTurn<'_>) -> Option<usize> {
        if willow_encoding::fixed_len(wanted.query) > QUERY_BYTES {
            return None;
        }
        if self.queries.len() >= queries_max()
            && let Some(oldest) = (0..self.queries.len()).min_by_key(|at| self.queries[*at].last_use)
        {
            self.queries.swap_remove(oldest);
        }
        self.queries.push(CachedQuery {
            query: wanted.query.clone(),
            tolerations: Some(wanted.tolerations.to_vec()).filter(|_| self.pool.tainted),
            gaps: Gaps::default(),
            last_use: self.uses,
            compiled: Some(wanted.compiled.clone()),
        });
        Some(self.queries.len() - 1)
    }

    /// A channel came into the pool.
    pub(in crate::queue) fn insert(&mut self, place: TurnPlace, taints: &[Taint], index: &Index) {
        for cached in &mut self.queries {
            let matches = |slot: Slot<Channel>| {
                cached.tolerations.as_ref().is_none_or(|tolerations| tolerates(tolerations, taints))
                    && cached.compiled.as_ref().is_some_and(|compiled| index.matches(slot.doc(), compiled))
            };
            if cached.gaps.around(place).is_some() && matches(place.1.2) {
                cached.gaps.split(place);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(turn: u64) -> TurnPlace {
        (turn, (1, 1, Slot::MIN))
    }

    fn gap(end: u64, channels: usize) -> Gap {
        Gap { end: place(end), channels }
    }

    #[test]
    fn gaps_grow_together_and_are_split() {
        let mut gaps = Gaps::default();
        gaps.add(place(10), gap(20, 9));
        gaps.add(place(30), gap(40, 5));
        assert_eq!(gaps.around(place(15)), Some(gap(20, 9)));
        for outside in [5, 10, 20, 25, 30, 40] {
            assert_eq!(gaps.around(place(outside)), None, "{outside}");
        }
        gaps.split(place(20));
        gaps.split(place(15));
        assert_eq!((gaps.around(place(14)), gaps.around(place(15))), (Some(gap(15, 9)), None));
        assert_eq!(gaps.around(place(16)), Some(gap(20, 9)));
        gaps.add(place(12), gap(18, 30));
        assert_eq!(gaps.around(place(11)), Some(gap(20, 30)));
    }

    #[test]
    fn the_smallest_gaps_are_forgotten() {
        let mut gaps = Gaps::default();
        for number in 1..=gaps_max() as u64 + 2 {
            gaps.add(place(10 * number), gap(10 * number + 5, number as usize));
        }
        assert_eq!(gaps.0.len(), gaps_max());
        assert_eq!((gaps.around(place(21)), gaps.around(place(31))), (None, Some(gap(35, 3))));
    }
}
