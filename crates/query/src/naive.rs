//! The simplest implementation of queries: it tests and sorts all documents. Tests compare the engine with it.

use std::collections::BTreeMap;

use willow_model::{Id, Key, KeyValues, Value, ValueRef};

use crate::ast::Query;
use crate::position::Position;

/// A document.
#[derive(Debug, Clone)]
pub struct Doc {
    /// The document's id.
    pub id: Id,
    /// The document's key values. For a rule or an override, this is the pattern.
    pub key_values: KeyValues,
    /// Further pairs that queries can use: `metadata.<key>`, and keys that are only in the index. They are not part of
    /// the pattern, and do not count as keys.
    pub extra: BTreeMap<Key, Value>,
}

/// A page of results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The documents' ids, in order.
    pub ids: Vec<Id>,
    /// The position of the last document, if there are more matches after it.
    pub next: Option<Position>,
    /// Number of matches on all pages.
    pub total: usize,
}

impl Doc {
    /// A document without extra pairs.
    #[must_use]
    pub const fn new(id: Id, key_values: KeyValues) -> Self {
        Self { id, key_values, extra: BTreeMap::new() }
    }

    /// The value of a key, as seen by queries.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<ValueRef<'_>> {
        self.extra.get(key).map(Value::as_ref).or_else(|| self.key_values.get(key))
    }

    /// Whether the document matches the query. Ignores the page token, `pick`, and documents that the order excludes.
    #[must_use]
    pub fn matches(&self, query: &Query) -> bool {
        query.selects_with(self.id, &self.key_values, &|key: &str| self.get(key))
    }

    /// The document's position in the order of the query. `None` if the order excludes it.
    #[must_use]
    pub fn position(&self, query: &Query) -> Option<Position> {
        let values: BTreeMap<&str, Vec<u8>> = query
            .order_by
            .iter()
            .filter_map(|order| Some((order.key.as_str(), self.get(&order.key)?.encode())))
            .collect();
        Position::of(&query.order_by, self.id, |key| values.get(key).map(Vec::as_slice))
    }
}

/// The positions of all matches, in order.
#[must_use]
pub fn all(docs: &[Doc], query: &Query) -> Vec<Position> {
    let matching = docs.iter().filter(|doc| doc.matches(query));
    let mut positions: Vec<_> = matching.filter_map(|doc| doc.position(query)).collect();
    positions.sort_by(|a, b| a.compare(b, &query.order_by));
    positions
}

/// The page after this position. `None` gives the first page.
#[must_use]
pub fn page(docs: &[Doc], query: &Query, after: Option<&Position>) -> Page {
    let all = all(docs, query);
    let is_before = |position: &Position| after.is_some_and(|after| position.compare(after, &query.order_by).is_le());
    let rest = &all[all.partition_point(is_before)..];
    let page = &rest[..rest.len().min(query.page_limit())];
    let next = if page.len() < rest.len() { page.last().cloned() } else { None };
    Page { ids: page.iter().map(|position| position.id).collect(), next, total: all.len() }
}

/// The first match after the cursor by id. After the last match, the first one follows.
#[must_use]
pub fn round_robin(docs: &[Doc], query: &Query, cursor: Option<Id>) -> Option<Id> {
    let mut ids: Vec<_> = docs.iter().filter(|doc| doc.matches(query)).map(|doc| doc.id).collect();
    ids.sort_unstable();
    let after = ids.partition_point(|id| cursor.is_some_and(|cursor| *id <= cursor));
    ids.get(after).or_else(|| ids.first()).copied()
}
