//! Reads one page of a collection, in bounded steps, with or without an index for its order.

pub(crate) mod draw;
pub(crate) mod facets;
pub(crate) mod first_positions;
pub(crate) mod indexed;
pub(crate) mod round_robin;
pub(crate) mod scanned_rows;
pub(crate) mod with_fields;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::Key;
use willow_query::{Count, Pick, Plan, Position, Query};

use crate::{
    answer::{Answered, Lookup},
    cursor::{CursorName, Matches, Stop},
    limits,
};
use round_robin::RoundRobin;

pub(crate) use crate::cursor::scope;

use std::any::Any;

/// One page of a collection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Listing<V> {
    /// The resources, in the query's order.
    pub items: Vec<V>,
    /// The token of the next page. `None` only at the end.
    pub next_page_token: Option<String>,
    /// The number of matches, if requested.
    pub count: Option<Count>,
    /// How the query was answered, if requested.
    pub plan: Option<Plan>,
    /// Keys in the query that no resource has.
    pub unknown_keys: Vec<Key>,
    /// Bytes of the items' key values and data.
    pub bytes: usize,
    /// Isolated queues whose part of the collection could not be read. Only the server sets this.
    #[serde(rename = "+11 missing_queues")]
    pub missing_queues: u64,
}

impl<V> Default for Listing<V> {
    fn default() -> Self {
        Self {
            items: Vec::new(),
            next_page_token: None,
            count: None,
            plan: None,
            unknown_keys: Vec::new(),
            bytes: 0,
            missing_queues: 0,
        }
    }
}

impl<V> Listing<V> {
    /// The same page with other items.
    #[must_use]
    pub fn map<T>(self, item: impl FnMut(V) -> T) -> Listing<T> {
        let Self { items, next_page_token, count, plan, unknown_keys, bytes, missing_queues } = self;
        let items = items.into_iter().map(item).collect();
        Listing { items, next_page_token, count, plan, unknown_keys, bytes, missing_queues }
    }
}

/// A page that is being read: the results so far, and how to continue.
#[derive(Debug)]
pub struct PageRead<V> {
    /// The progress of the search. Each kind of [`Source`] has its own type for it.
    search: Option<Box<dyn Any + Send + Sync>>,
    pub(crate) listing: Listing<V>,
    /// The time to which ages and other durations in the query refer. It is that of the first page.
    pub(crate) at_ms: Option<u64>,
    round_robin: Option<Box<RoundRobin<V>>>,
    /// Set if the page will be merged with those of other spaces.
    pub(crate) positions: Option<Box<Positions>>,
}

/// Where a page is in the order of its query.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    /// The page starts after this position.
    pub(crate) after: Option<Position>,
    /// Those of the resources on the page.
    pub(crate) shown: Vec<Position>,
    /// The last position that was looked at. Its resource may be gone.
    pub(crate) last: Option<Position>,
    /// The time of the first page, if it is known.
    pub(crate) at_ms: Option<u64>,
}

impl<V> Default for PageRead<V> {
    fn default() -> Self {
        Self { search: None, listing: Listing::default(), at_ms: None, round_robin: None, positions: None }
    }
}

impl<V> PageRead<V> {
    /// Continues with the page.
    pub(crate) fn step(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        let Some(Pick::RoundRobin { cursor }) = &query.pick else { return source.read(query, self, lookup) };
        let begin = || Box::new(RoundRobin::new(CursorName::new(&source.scope(), cursor), query, lookup.version));
        self.round_robin.get_or_insert_with(begin).step(query, source, lookup)
    }

    /// The search that the last step has kept. `None` in the first step.
    pub(crate) fn take_search<S: Any>(&mut self) -> Option<Box<S>> {
        self.search.take()?.downcast().ok()
    }

    /// Keeps a search for the next step.
    pub(crate) fn keep_search<S: Any + Send + Sync>(&mut self, search: Box<S>) {
        self.search = Some(search);
    }

    /// Adds a resource. Returns the number of rows that were read for it.
    pub(crate) fn show(&mut self, view: V) -> usize
    where
        V: Shown,
    {
        let bytes = view.bytes();
        self.listing.bytes += bytes;
        let rows = view.rows() + bytes / BYTES_PER_ROW;
        self.listing.items.push(view);
        rows
    }

    /// Notes the position of the next resource, if the page will be merged.
    pub(crate) fn note_position(&mut self, position: impl FnOnce() -> Position) {
        if let Some(positions) = &mut self.positions {
            positions.shown.push(position());
        }
    }

    /// Notes where the page ends, if it will be merged.
    pub(crate) fn note_end(&mut self, position: impl FnOnce() -> Option<Position>) {
        if let Some(positions) = &mut self.positions {
            positions.last = position();
        }
    }

    /// Whether the page has reached its limit in bytes.
    pub(crate) fn is_large(&self) -> bool {
        self.listing.bytes >= limits::PAGE_BYTES
    }
}

/// A resource on a page.
pub trait Shown {
    /// Approximate number of bytes on the page.
    fn bytes(&self) -> usize;

    /// Rows that must be read to show the resource, besides its own.
    fn rows(&self) -> usize {
        0
    }
}

/// Copying this many bytes takes as long as reading a row.
const BYTES_PER_ROW: usize = 1024;

/// A collection that pages can be read from.
pub(crate) trait Source<V> {
    /// The collection and its parent. Page tokens and cursors belong to them.
    fn scope(&self) -> Cow<'_, [u8]>;

    /// Continues with a page. Must not be called for queries that pick by round robin.
    fn read(&self, query: &Query, page: &mut PageRead<V>, lookup: Lookup<'_>) -> Answered<Listing<V>>;

    /// The matches after a position, ordered by id, up to the query's limit. Reads about `rows` rows.
    fn matches_after(&self, query: &Query, after: Option<Stop>, rows: usize) -> Matches;
}
