//! Reads pages of a collection.
//!
//! docs/reference/query-language.md says what pages guarantee while things change.

use std::borrow::Cow;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{Id, Key};
use willow_query::{Count, Index, PageSearch, Pick, Plan, Position, Query, Run};

use super::{scanned_rows::RowSearch, with_fields::FieldSearch};
use crate::{
    cursor::{CursorName, Match, Matches, RoundRobin, Stop},
    limiter::{CounterView, OverrideView, RuleView},
    limits, locker,
    queue::{self, ChannelView, ItemSearch, ItemView, QueueView},
    read::{Answered, Lookup, Step},
};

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
}

impl<V> Default for Listing<V> {
    fn default() -> Self {
        Self { items: Vec::new(), next_page_token: None, count: None, plan: None, unknown_keys: Vec::new(), bytes: 0 }
    }
}

impl<V> Listing<V> {
    /// The same page with other items.
    #[must_use]
    pub fn map<T>(self, item: impl FnMut(V) -> T) -> Listing<T> {
        let Self { items, next_page_token, count, plan, unknown_keys, bytes } = self;
        let items = items.into_iter().map(item).collect();
        Listing { items, next_page_token, count, plan, unknown_keys, bytes }
    }
}

/// The scope of page tokens and cursors for a collection that belongs to a parent.
pub(crate) fn scope(collection: &[u8], parent: Id) -> Vec<u8> {
    [collection, b" of ", parent.as_bytes()].concat()
}

/// A page that is being read: the results so far, and how to continue.
#[derive(Debug)]
pub struct PageRead<V> {
    pub(crate) search: Search,
    pub(crate) listing: Listing<V>,
    /// The time to which ages and other durations in the query refer. It is that of the first page.
    pub(crate) at_ms: Option<u64>,
    round_robin: Option<Box<RoundRobin<V>>>,
}

/// The progress of a search.
#[derive(Debug, Default)]
pub(crate) enum Search {
    #[default]
    NotBegun,
    Rows(Box<PageSearch>),
    Items(Box<ItemSearch>),
    Fields(Box<FieldSearch>),
    AllRows(Box<RowSearch>),
}

impl<V> Default for PageRead<V> {
    fn default() -> Self {
        Self { search: Search::NotBegun, listing: Listing::default(), at_ms: None, round_robin: None }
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

impl<V> PageRead<V> {
    /// Continues with the page.
    pub(crate) fn step(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        let Some(Pick::RoundRobin { cursor }) = &query.pick else { return source.read(query, self, lookup) };
        let begin = || Box::new(RoundRobin::new(CursorName::new(&source.scope(), cursor)));
        self.round_robin.get_or_insert_with(begin).step(query, source, lookup)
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

    /// Whether the page has reached its limit in bytes.
    pub(crate) fn is_large(&self) -> bool {
        self.listing.bytes >= limits::PAGE_BYTES
    }
}

/// How an index answers this query.
pub(crate) fn plan(index: &Index, query: &Query) -> Option<Plan> {
    let query = Query { limit: 1, page_token: None, pick: None, count: false, explain: true, ..query.clone() };
    let mut search = index.search_after(&query, None, limits::READ_ROWS);
    index.search_on(&mut search, None, limits::READ_ROWS);
    search.plan()
}

/// A collection that pages can be read from.
pub(crate) trait Source<V> {
    /// The collection and its parent. Page tokens and cursors belong to them.
    fn scope(&self) -> Cow<'_, [u8]>;

    /// Continues with a page. Must not be called for queries that pick by round robin.
    fn read(&self, query: &Query, page: &mut PageRead<V>, lookup: Lookup<'_>) -> Answered<Listing<V>>;

    /// The matches after a place, ordered by id, up to the query's limit. Reads about `rows` rows.
    fn matches_after(&self, query: &Query, after: Option<Stop>, rows: usize) -> Matches;
}

/// A collection with an index. `view` converts a row, given by its document number.
#[derive(Clone, Debug)]
pub struct Indexed<'a, F> {
    pub(crate) scope: &'a [u8],
    pub(crate) index: &'a Index,
    /// Only these rows.
    pub(crate) within: Option<&'a RoaringBitmap>,
    pub(crate) view: F,
}

impl<F> Indexed<'_, F> {
    /// Continues with a page, and reads about `rows` rows. Returns the search if the page is complete.
    pub(crate) fn read_on<V: Shown>(
        &self,
        mut search: Box<PageSearch>,
        page: &mut PageRead<V>,
        mut rows: usize,
    ) -> Option<Box<PageSearch>>
    where
        F: Fn(u32) -> V,
    {
        let Self { index, within, view, .. } = self;
        while rows > 0 && !search.is_done() {
            let (found, looked_at) = index.search_on(&mut search, *within, rows);
            rows = rows.saturating_sub(looked_at.max(1));
            for (used, &doc) in (1..).zip(&found) {
                rows = rows.saturating_sub(page.show(view(doc)));
                if page.is_large() || rows == 0 {
                    index.give_back(&mut search, &found, used);
                    break;
                }
            }
            if page.is_large() {
                search.end_page();
            }
        }
        if !search.is_done() {
            page.search = Search::Rows(search);
            return None;
        }
        Some(search)
    }
}

impl<V: Shown, F: Fn(u32) -> V> Source<V> for Indexed<'_, F> {
    fn scope(&self) -> Cow<'_, [u8]> {
        Cow::Borrowed(self.scope)
    }

    fn read(&self, query: &Query, page: &mut PageRead<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        let Self { scope, index, within, .. } = self;
        let run = Run { seed: lookup.seed, ..Run::new(lookup.secret, scope) };
        let search = match std::mem::take(&mut page.search) {
            Search::Rows(search) => search,
            _ => Box::new(index.search(query, &run)?),
        };
        let Some(search) = self.read_on(search, page, lookup.rows) else { return Ok(Step::Continue) };
        let willow_query::Page { next_page_token, count, plan, .. } = search.page(Vec::new(), &run);
        let unknown_keys = index.unknown_keys(query, *within);
        let listing = std::mem::take(&mut page.listing);
        Ok(Step::Done(Listing { next_page_token, count, plan, unknown_keys, ..listing }))
    }

    fn matches_after(&self, query: &Query, after: Option<Stop>, rows: usize) -> Matches {
        let after = after.map(|after| Position { values: Vec::new(), id: after.id });
        let (found, next) = self.index.matches_after(query, after, self.within, rows);
        let found = found.into_iter().filter_map(|doc| self.index.id(doc));
        let found = found.map(|id| Match { id, stop: Stop::at(id) }).collect();
        Matches { found, next: next.map(|next| Stop::at(next.id)) }
    }
}

impl Shown for locker::View {
    fn bytes(&self) -> usize {
        let owners = self.holders.iter().map(|holder| &holder.owner);
        let owners = owners.chain(self.waiters.iter().map(|waiter| &waiter.owner));
        self.key_values.as_bytes().len() + owners.flatten().map(|owner| owner.len()).sum::<usize>()
    }

    fn rows(&self) -> usize {
        // Each with its session.
        2 * (self.holders.len() + self.waiters.len())
    }
}

impl Shown for RuleView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl Shown for OverrideView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl Shown for CounterView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

impl Shown for QueueView {
    fn bytes(&self) -> usize {
        let queries = self.pauses.iter().filter_map(|(_, query)| query.as_ref());
        let labels = self.key_values.as_ref().map_or(0, |key_values| key_values.as_bytes().len());
        labels + queries.map(|query| query.to_json().len()).sum::<usize>()
    }
}

impl Shown for ChannelView {
    fn bytes(&self) -> usize {
        let metadata = self.metadata.as_ref().map_or(0, |metadata| metadata.as_bytes().len());
        let taints = self.taints.iter().map(|taint| taint.key.len() + taint.value.len());
        self.key_values.as_bytes().len() + metadata + taints.sum::<usize>()
    }

    fn rows(&self) -> usize {
        // To find the age of the oldest item.
        usize::try_from(self.counts.waiting).unwrap_or(usize::MAX).min(queue::OLDEST_LOOKED_AT)
    }
}

impl Shown for ItemView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len() + self.data.as_ref().map_or(0, |data| data.len())
    }
}
