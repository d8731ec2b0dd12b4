//! Counts which keys the matches of a query have, and finds the most frequent values of each key.
//!
//! ```text
//!  query ─► all matches, or a sample if they are too many ─► count each pair ─► the first values of each key
//! ```
//! The index may change between steps, and the number of a pair may then stand for another one. So a value is only shown if a
//! document that matches has it now. Otherwise, the answer could show what the query hides.

mod ranking;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{Key, Value, ValueRef, fields::field, visits};

use crate::ast::{Query, TypeSet};
use crate::collections::by_hash::NumbersByHash;
use crate::index::Index;
use crate::plan::Bound;
use crate::rng::Rng;
use crate::scan::Candidates;
use crate::threshold::in_tests;
use ranking::Ranking;

/// Rows that are read to count all matches, which takes some tens of milliseconds. If there are more, a sample is counted.
const ROWS_READ: usize = in_tests(3_000, 1_500_000);
/// Rows that are read for a sample. A value that one of 1000 matches has is then found about 30 times.
const ROWS_SAMPLED: usize = in_tests(1_500, 200_000);
/// Different pairs that are counted at the same time. Each takes 22 bytes. If there are more, a sample is counted.
const PAIRS_COUNTED: usize = in_tests(1_000, 400_000);
/// Different values of a field that are counted. Others are left out.
const FIELD_VALUES_COUNTED: usize = in_tests(50, 10_000);
/// The most keys in an answer. More would be too many to read.
pub const FACETS_SHOWN: usize = 50;

/// What to count.
#[derive(Debug, Clone)]
pub struct FacetQuery {
    /// Selects the documents. It must not use fields.
    pub query: Query,
    /// Only this key. It can be a field, whose values come from [`Resources`].
    pub key: Option<Key>,
    /// Only keys that start with this.
    pub key_prefix: Box<str>,
    /// The most values of each key.
    pub values: usize,
}

/// Says which resources a document stands for, if it is not always one. It calls the function with a number of resources and
/// their value of the field that is asked for, and returns how many rows it has read for this.
pub type Resources<'a> = dyn Fn(u32, &mut dyn FnMut(u64, Option<ValueRef<'_>>)) -> usize + 'a;

/// Which keys the matches of a query have.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Facets {
    /// The number of matches.
    pub total: u64,
    /// The keys that most matches have, at most [`FACETS_SHOWN`].
    pub facets: Vec<Facet>,
    /// Whether only a sample was counted. Then the numbers are estimates, and rare values may be missing.
    pub is_estimate: bool,
}

/// A key, and its most frequent values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Facet {
    pub key: Box<str>,
    /// How many matches have it.
    pub count: u64,
    /// How many different values it has. `None` if this is not known exactly.
    pub values_count: Option<u64>,
    /// The types of these values.
    pub types: TypeSet,
    /// The values with their numbers of matches, the most frequent first. Long ones are left out.
    pub values: Vec<(Value, u64)>,
}

/// An unfinished count.
#[derive(Debug)]
pub struct FacetSearch {
    asked: FacetQuery,
    /// The rows that are read for each match.
    rows_per_match: usize,
    matches: Matches,
    /// Matches that are still to be counted, because the last step had no rows left.
    uncounted: VecDeque<u32>,
    /// The number of resources so far.
    total: u64,
    pairs: Pairs,
    field_values: FieldValues,
    ranking: Ranking,
}

/// The documents that are counted.
#[derive(Debug)]
enum Matches {
    All(Candidates),
    Sample(Sample),
}

/// Documents that are drawn from a set that includes all matches.
#[derive(Debug)]
struct Sample {
    rng: Rng,
    draws_left: usize,
    /// What was drawn. Each document counts once.
    drawn: RoaringBitmap,
    /// The size of the set.
    of: usize,
}

/// Numbers of resources by pair, in the order in which the pairs were found.
#[derive(Debug, Default)]
struct Pairs {
    counted: Vec<Pair>,
    /// Positions in `counted` by the number of the pair's term.
    places: NumbersByHash,
}

/// A pair of key and value that some matches have.
#[derive(Debug, Clone, Copy)]
struct Pair {
    term: u32,
    /// The last document that had it.
    doc: u32,
    /// The number of resources. There can never be so many that it does not fit.
    count: u32,
}

/// Numbers of resources by the encoded value of a field.
#[derive(Debug, Default)]
struct FieldValues {
    counted: BTreeMap<Box<[u8]>, u64>,
    is_full: bool,
    encoded: Vec<u8>,
}

impl Index {
    /// Starts to count. `rows_per_match` is the expected result of [`Resources`].
    #[must_use]
    pub fn facets(&self, asked: FacetQuery, rows_per_match: usize) -> FacetSearch {
        let pairs: usize = self.by_key_count.iter().enumerate().map(|(pairs, docs)| pairs * docs.len() as usize).sum();
        let rows_per_match = 1 + pairs / self.len().max(1) + rows_per_match;
        let compiled = self.compile(&asked.query);
        let bound = self.bind(&compiled, None);
        let matches = match self.driver(&bound).rows.saturating_mul(rows_per_match) {
            0..=ROWS_READ => Matches::All(self.candidates(&bound)),
            _ => Matches::sample(rows_per_match),
        };
        FacetSearch::new(asked, rows_per_match, matches)
    }

    /// Continues to count, and reads about `rows` rows. `resources` is `None` if each document is one resource. Returns
    /// `None` if another step must follow.
    pub fn facets_on(
        &self,
        search: &mut FacetSearch,
        resources: Option<&Resources<'_>>,
        mut rows: usize,
    ) -> Option<Facets> {
        let compiled = self.compile(&search.asked.query);
        let bound = self.bind(&compiled, None);
        // They may have changed since.
        search.uncounted.retain(|&doc| self.contains(doc) && self.holds(&bound, doc));
        while !search.uncounted.is_empty() || !search.matches.is_done() {
            if rows == 0 {
                return None;
            }
            if let Some(doc) = search.uncounted.pop_front() {
                // Documents can stand for very different numbers of resources.
                rows = rows.saturating_sub(self.count_document(search, doc, resources));
            } else {
                let wanted = rows.div_ceil(search.rows_per_match);
                let (docs, looked_at) = self.next_documents(&bound, &mut search.matches, wanted);
                rows = rows.saturating_sub(looked_at.max(1));
                search.uncounted = docs.into();
            }
            if search.pairs.counted.len() > PAIRS_COUNTED && matches!(search.matches, Matches::All(_)) {
                let matches = Matches::sample(search.rows_per_match);
                *search = FacetSearch::new(search.asked.clone(), search.rows_per_match, matches);
            }
        }
        // Without conditions, the index has the numbers of documents.
        let is_kept = resources.is_none() && matches!(bound, Bound::Const(true));
        while let Some(&pair) = search.pairs.counted.get(search.ranking.next) {
            if rows == 0 {
                return None;
            }
            rows -= 1;
            search.ranking.next += 1;
            self.rank(&bound, search, pair, is_kept);
        }
        let is_countable = search.is_sample() && resources.is_none();
        let known = if is_countable { self.count_at_once(&bound, usize::MAX) } else { None };
        let total = known.map_or_else(|| search.scaled(search.total), |count| count.value);
        let facets = if search.asks_for_field() { search.field_facet() } else { self.ranked(search, is_kept) };
        Some(Facets { total, facets, is_estimate: search.is_estimate() })
    }

    /// The next documents that match, and how many were tested.
    fn next_documents(&self, bound: &Bound<'_>, matches: &mut Matches, rows: usize) -> (Vec<u32>, usize) {
        let sample = match matches {
            Matches::All(candidates) => return self.next_matches(bound, candidates, rows),
            Matches::Sample(sample) => sample,
        };
        let (pool, size) = self.pool(bound);
        let draws = rows.min(sample.draws_left);
        sample.draws_left -= draws;
        sample.of = size;
        let drawn = (0..draws).filter_map(|_| self.draw(&pool, sample.rng.below(size.max(1) as u64) as usize));
        let new = drawn.filter(|doc| sample.drawn.insert(*doc));
        (new.filter(|&doc| self.contains(doc) && self.holds(bound, doc)).collect(), draws)
    }

    /// Adds a match. Returns how many rows were read.
    fn count_document(&self, search: &mut FacetSearch, doc: u32, resources: Option<&Resources<'_>>) -> usize {
        let (mut count, mut looked_at) = (1, 1);
        if let Some(resources) = resources {
            count = 0;
            looked_at += resources(doc, &mut |more, value| {
                count += more;
                if let Some(value) = value {
                    search.field_values.add(value, more);
                }
            });
        }
        search.total += count;
        if count == 0 || search.asks_for_field() {
            return looked_at;
        }
        let document = &self.documents[doc];
        let terms = self.terms_of(document);
        let asked = search.asked.key.as_ref().map(|key| self.names.key(key));
        let only = asked.map(|key| key.and_then(|key| self.term_of(document, key)));
        match only {
            Some(term) => term.into_iter().for_each(|term| search.pairs.add(term, doc, count)),
            None => terms.iter().for_each(|&term| search.pairs.add(term, doc, count)),
        }
        visits::note(terms.len());
        looked_at + terms.len()
    }
}

impl FacetSearch {
    fn new(asked: FacetQuery, rows_per_match: usize, matches: Matches) -> Self {
        let (pairs, field_values, ranking) = (Pairs::default(), FieldValues::default(), Ranking::default());
        let uncounted = VecDeque::new();
        Self { asked, rows_per_match, matches, uncounted, total: 0, pairs, field_values, ranking }
    }

    /// The field that is asked for is not in the index.
    fn asks_for_field(&self) -> bool {
        self.asked.key.as_ref().is_some_and(|key| field(key).is_some())
    }

    const fn is_sample(&self) -> bool {
        matches!(self.matches, Matches::Sample(_))
    }

    const fn is_estimate(&self) -> bool {
        self.is_sample() || self.field_values.is_full || self.ranking.is_full
    }

    /// The number among all matches, estimated from the number in the sample.
    fn scaled(&self, count: u64) -> u64 {
        match &self.matches {
            Matches::All(_) => count,
            Matches::Sample(sample) => {
                (u128::from(count) * sample.of as u128 / u128::from(sample.drawn.len().max(1))) as u64
            }
        }
    }
}

impl Matches {
    /// A sample for which as many rows are read as for all others.
    fn sample(rows_per_match: usize) -> Self {
        let draws_left = ROWS_SAMPLED.div_ceil(rows_per_match);
        Self::Sample(Sample { rng: Rng::new(0), draws_left, drawn: RoaringBitmap::new(), of: 0 })
    }

    const fn is_done(&self) -> bool {
        match self {
            Self::All(candidates) => candidates.is_done(),
            Self::Sample(sample) => sample.draws_left == 0,
        }
    }
}

impl Pairs {
    fn add(&mut self, term: u32, doc: u32, count: u64) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        // Different numbers have different hashes, so no number must be compared.
        let hash = term.wrapping_mul(0x9E37_79B1);
        if let Some(place) = self.places.find(hash, |_| true) {
            let pair = &mut self.counted[place as usize];
            pair.count = pair.count.saturating_add(count);
            pair.doc = doc;
        } else {
            self.places.insert(hash, self.counted.len() as u32);
            self.counted.push(Pair { term, doc, count });
        }
    }
}

impl FieldValues {
    fn add(&mut self, value: ValueRef<'_>, count: u64) {
        self.encoded.clear();
        value.encode_into(&mut self.encoded);
        if let Some(counted) = self.counted.get_mut(self.encoded.as_slice()) {
            *counted += count;
        } else if self.counted.len() < FIELD_VALUES_COUNTED {
            self.counted.insert(self.encoded.as_slice().into(), count);
        } else {
            self.is_full = true;
        }
    }
}
