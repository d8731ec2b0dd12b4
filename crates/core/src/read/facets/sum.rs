//! Adds up the facets of several spaces.

use std::{cmp::Reverse, collections::BTreeMap};

use willow_model::Value;
use willow_query::{FACETS_SHOWN, Facet, Facets, TypeSet};

/// Each part has only its most frequent values. If one has left some out, the sum for that key is an estimate.
#[must_use]
pub fn sum(parts: Vec<Facets>, most_values: usize) -> Facets {
    let total = parts.iter().map(|part| part.total).sum();
    let mut is_estimate = parts.iter().any(|part| part.is_estimate);
    let mut by_key: BTreeMap<Box<str>, Vec<Facet>> = BTreeMap::new();
    for facet in parts.into_iter().flat_map(|part| part.facets) {
        by_key.entry(facet.key.clone()).or_default().push(facet);
    }
    let mut facets = Vec::new();
    for parts in by_key.into_values() {
        let is_complete = parts.iter().all(|part| part.values_count == Some(part.values.len() as u64));
        is_estimate |= parts.len() > 1 && !is_complete;
        let mut sum = parts.into_iter().reduce(|sum, part| add(sum, part, is_complete)).expect("a key has a part");
        sum.values.truncate(most_values);
        facets.push(sum);
    }
    facets.sort_by_key(|facet| Reverse(facet.count));
    facets.truncate(FACETS_SHOWN);
    Facets { total, facets, is_estimate }
}

fn add(mut sum: Facet, part: Facet, is_complete: bool) -> Facet {
    let mut by_value: BTreeMap<Vec<u8>, (Value, u64)> = BTreeMap::new();
    for (value, count) in sum.values.into_iter().chain(part.values) {
        by_value.entry(value.as_ref().encode()).or_insert((value, 0)).1 += count;
    }
    sum.values = by_value.into_values().collect();
    sum.values.sort_by_key(|(_, count)| Reverse(*count));
    let values_count = is_complete.then_some(sum.values.len() as u64);
    let types = TypeSet::new(sum.types.iter().chain(part.types.iter())).unwrap_or(sum.types);
    Facet { count: sum.count + part.count, values_count, types, ..sum }
}
