//! Finds the most frequent values of each key among the pairs that were counted.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use willow_model::{Value, encoding::encoded_type, visits};

use super::{FACETS_SHOWN, Facet, FacetSearch, Pair};
use crate::ast::TypeSet;
use crate::index::Index;
use crate::plan::Bound;
use crate::threshold::in_tests;

/// Different keys that are compared. The frequent ones are found first, so later ones can be left out.
const KEYS_COMPARED: usize = in_tests(100, 1_000);
/// The longest encoded value that is shown. So an answer has some hundred kilobytes at most, and seldom more than a few.
const VALUE_BYTES_SHOWN: usize = in_tests(12, 256);
/// If the document with a value is gone, as many others are looked at.
const OTHERS_TRIED: usize = 64;

/// The keys so far, by number.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    /// The next pair to look at.
    pub(super) next: usize,
    keys: BTreeMap<u32, RankedKey>,
    /// Whether some keys were left out.
    pub(super) is_full: bool,
}

/// A key, and its most frequent values so far.
#[derive(Debug, Default)]
struct RankedKey {
    name: Box<str>,
    /// The number of resources with the key that were counted.
    count: u64,
    values: u64,
    /// See [`TypeSet`].
    types: u16,
    first: FirstValues,
}

/// Encoded values, the most frequent first. Equally frequent ones are in their own order.
#[derive(Debug, Default)]
struct FirstValues(Vec<(Reverse<u64>, Box<[u8]>)>);

impl FirstValues {
    /// The position of a value. `None` if it is not among the first `most`, or too long.
    fn place(&self, value: &[u8], count: u64, most: usize) -> Option<usize> {
        let is_before = |(other, bytes): &(Reverse<u64>, Box<[u8]>)| (*other, &**bytes) < (Reverse(count), value);
        let place = if self.0.last().is_some_and(is_before) { self.0.len() } else { self.0.partition_point(is_before) };
        (place < most && value.len() <= VALUE_BYTES_SHOWN).then_some(place)
    }

    fn add(&mut self, value: &[u8], count: u64, most: usize) {
        if let Some(place) = self.place(value, count, most) {
            self.0.truncate(most - 1);
            self.0.insert(place, (Reverse(count), value.into()));
        }
    }

    fn show(self) -> Vec<(Value, u64)> {
        let decode = |(Reverse(count), value): (_, Box<[u8]>)| Some((Value::try_from(&*value).ok()?, count));
        self.0.into_iter().filter_map(decode).collect()
    }
}

impl Index {
    /// Adds a pair that was counted. `is_kept` says whether the index has the numbers for all matches.
    pub(super) fn rank(&self, bound: &Bound<'_>, search: &mut FacetSearch, pair: Pair, is_kept: bool) {
        visits::note(1);
        let Some(term) = self.names.terms.get(pair.term) else { return };
        let (name, value) = (&self.names.keys[term.key].name, term.value.as_slice());
        if !name.starts_with(&*search.asked.key_prefix) {
            return;
        }
        let (most, has_it) = (search.asked.values, term.payload.len() as u64);
        let estimate = match pair.count {
            // Most of these are rare, such as the number of a build. The index knows how many documents have the value, but with
            // conditions, this would tell something about documents that are hidden.
            1 => 1,
            found => search.scaled(found.into()),
        };
        let count = if is_kept { has_it } else { estimate };
        let known = search.ranking.keys.get(&term.key);
        if known.is_some_and(|key| key.name != *name) {
            // The key was forgotten since, and another one has its number.
            return;
        }
        let place = known.map_or(Some(0), |key| key.first.place(value, count, most));
        if place.is_some() && !self.is_there(bound, pair) {
            return;
        }
        if known.is_none() && search.ranking.keys.len() == KEYS_COMPARED {
            search.ranking.is_full = true;
            return;
        }
        let new = || RankedKey { name: name.clone(), ..RankedKey::default() };
        let key = search.ranking.keys.entry(term.key).or_insert_with(new);
        key.count += u64::from(pair.count);
        key.values += 1;
        key.types |= encoded_type(value).map_or(0, |of_value| 1 << of_value as u8);
        key.first.add(value, count, most);
    }

    /// Whether a document that matches now has the pair.
    fn is_there(&self, bound: &Bound<'_>, pair: Pair) -> bool {
        let has_it = |doc| self.documents.get(doc).is_some_and(|document| self.terms_of(document).contains(&pair.term));
        if has_it(pair.doc) && self.holds(bound, pair.doc) {
            return true;
        }
        let mut others = self.names.terms[pair.term].payload.first();
        std::iter::from_fn(|| others.next()).take(OTHERS_TRIED).any(|entry| self.holds(bound, entry.item))
    }

    /// The keys that most matches have.
    pub(super) fn ranked(&self, search: &mut FacetSearch, is_kept: bool) -> Vec<Facet> {
        let keys = std::mem::take(&mut search.ranking.keys).into_values();
        let facet = |key: RankedKey| {
            let kept = if is_kept { self.names.key(&key.name).map(|number| &self.names.keys[number]) } else { None };
            let counted = (!search.is_sample()).then_some(key.values);
            Some(Facet {
                count: kept.map_or_else(|| search.scaled(key.count), |kept| kept.payload.len.into()),
                values_count: kept.map(|kept| kept.terms.into()).or(counted),
                key: key.name,
                types: TypeSet::try_from(key.types).ok()?,
                values: key.first.show(),
            })
        };
        let mut facets: Vec<Facet> = keys.filter_map(facet).collect();
        facets.sort_by(|one, other| other.count.cmp(&one.count).then_with(|| one.key.cmp(&other.key)));
        facets.truncate(FACETS_SHOWN);
        facets
    }
}

impl FacetSearch {
    /// The values of the field that is asked for. There is no facet if no match has it.
    pub(super) fn field_facet(&mut self) -> Vec<Facet> {
        let (mut key, most) = (RankedKey::default(), self.asked.values);
        for (value, count) in &self.field_values.counted {
            key.count += count;
            key.types |= encoded_type(value).map_or(0, |of_value| 1 << of_value as u8);
            key.first.add(value, self.scaled(*count), most);
        }
        let is_exact = !self.is_estimate();
        let name = self.asked.key.as_ref().map_or("", |key| key.as_str());
        let facet = TypeSet::try_from(key.types).map(|types| Facet {
            key: name.into(),
            count: self.scaled(key.count),
            values_count: is_exact.then_some(self.field_values.counted.len() as u64),
            types,
            values: key.first.show(),
        });
        facet.into_iter().collect()
    }
}
