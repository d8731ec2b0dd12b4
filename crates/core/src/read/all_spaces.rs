//! Queries over several spaces. Each space is asked for its part of the page, by an ordinary read. [`Merge`] puts the parts
//! together. No step reads two spaces at once, so they can be in different Raft groups.
//!
//! ```text
//!  Merge::first_part(a) ─► PartOf<QueryLocks> ─► space a ─► Part ─┐
//!  Merge::first_part(b) ─► PartOf<QueryLocks> ─► space b ─► Part ─┴─► Merge::add ─► further_parts … ─► finish ─► Listing
//! ```

mod cursor;
mod merge;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use willow_model::Key;
use willow_query::{Count, Index, PageSearch, Plan, Position, Run, plan::BUDGET_DEFAULT};

use crate::{
    Refusal, Space,
    answer::{Answer, Answered, Lookup, Step},
    limiter::{QueryCounters, QueryRules},
    locker::QueryLocks,
    paging::{Listing, PageRead, Shown, indexed::Indexed},
    queue::QueryQueues,
};

pub use super::collections::Collection;
pub use cursor::GetCursor;
pub use merge::{Merge, Place, Totals, first_part_limit};

/// Most resources that a part may test before it ends early. After that, the whole page ends there.
const BUDGET: usize = if cfg!(test) { 8 } else { BUDGET_DEFAULT };

/// Reads one space's part of a page over all spaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartOf<Q> {
    /// The query. Its page token is ignored.
    pub query: Q,
    /// The part starts after this position.
    pub after: Option<Position>,
    /// The part ends at this position, because the page has no space for anything after it.
    pub until: Option<Position>,
}

/// Reads one space's part of a page of locks.
pub type PartOfLocks = PartOf<QueryLocks>;
/// Reads one space's part of a page of rules.
pub type PartOfRules = PartOf<QueryRules>;
/// Reads one space's part of a page of counters.
pub type PartOfCounters = PartOf<QueryCounters>;
/// Reads one space's part of a page of queues.
pub type PartOfQueues = PartOf<QueryQueues>;

declare_read! {
    PartOfLocks as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

declare_read! {
    PartOfRules as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

declare_read! {
    PartOfCounters as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

declare_read! {
    PartOfQueues as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// One space's part of a page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Part<V> {
    /// The resources, in the query's order.
    pub items: Vec<Placed<V>>,
    /// Why there are no more.
    pub end: PartEnd,
    /// The number of matches in the space, if requested. Exact if the query picks at random.
    pub count: Option<Count>,
    /// How the query was answered, if requested.
    pub plan: Option<Plan>,
    /// Keys in the query that no resource of the space has. `None` if the space has no resources of this kind.
    pub unknown_keys: Option<Vec<Key>>,
}

/// A resource with its position in the query's order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Placed<V> {
    /// Its position.
    pub position: Position,
    /// The resource.
    pub view: V,
    /// Approximate size, in bytes.
    pub bytes: usize,
}

/// Where a part ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartEnd {
    /// The space has no more matches.
    NoMore,
    /// The part has everything up to [`PartOf::until`].
    Until,
    /// The part has everything up to this position. After that, it was full, too large, or took too much work.
    At(Position),
}

impl<Q> PartOf<Q> {
    /// The same part of another read.
    pub fn map<R>(self, read: impl FnOnce(Q) -> R) -> PartOf<R> {
        PartOf { query: read(self.query), after: self.after, until: self.until }
    }
}

impl<V: Shown> Part<V> {
    /// A listing with the positions of its resources. If it has a page token, the part ends at `last`.
    pub(super) fn of_listing(
        listing: Listing<V>,
        positions: impl IntoIterator<Item = Position>,
        last: Option<Position>,
    ) -> Self {
        let Listing { items, next_page_token, count, plan, unknown_keys, .. } = listing;
        let place = |(view, position): (V, Position)| Placed { position, bytes: view.bytes(), view };
        let items = items.into_iter().zip(positions).map(place).collect();
        let end = last.filter(|_| next_page_token.is_some()).map_or(PartEnd::NoMore, PartEnd::At);
        Self { items, end, count, plan, unknown_keys: Some(unknown_keys) }
    }
}

impl<V> Part<V> {
    /// The same part with other resources.
    pub fn map<T>(self, view: impl Fn(V) -> T) -> Part<T> {
        let Self { items, end, count, plan, unknown_keys } = self;
        Part { items: items.into_iter().map(|placed| placed.map(&view)).collect(), end, count, plan, unknown_keys }
    }
}

impl<V> Placed<V> {
    /// Another resource at the same position.
    pub fn map<T>(self, view: impl FnOnce(V) -> T) -> Placed<T> {
        Placed { position: self.position, view: view(self.view), bytes: self.bytes }
    }
}

impl<V: Shown> Shown for Placed<V> {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn rows(&self) -> usize {
        self.view.rows()
    }
}

impl<Q: Collection> PartOf<Q> {
    /// Starts the search. A random pick also counts exactly, so that each match in each space has the same chance.
    fn search(&self, index: &Index, lookup: &Lookup<'_>) -> Result<PageSearch, Refusal> {
        let query = self.query.query();
        if query.pick.is_some() {
            let run = Run { seed: lookup.seed, budget: usize::MAX, ..Run::new(lookup.secret, b"") };
            return Ok(index.search(query, &run)?);
        }
        Ok(index.search_after(query, self.after.clone(), BUDGET).until(self.until.clone()))
    }

    fn end(&self, next: Option<&Position>) -> PartEnd {
        let Some(next) = next else { return PartEnd::NoMore };
        let order_by = &self.query.query().order_by;
        match &self.until {
            Some(until) if next.compare(until, order_by).is_ge() => PartEnd::Until,
            _ => PartEnd::At(next.clone()),
        }
    }
}

impl<Q: Collection> Answer for PartOf<Q> {
    type Input<'a> = &'a Space;
    type Reply = Part<Q::View>;
    type Progress = PageRead<Placed<Q::View>>;

    fn answer(&self, page: &mut Self::Progress, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let query = self.query.query();
        let Indexed { scope, index, within, view } = Q::of(space, lookup.now_ms);
        let placed = |doc| {
            let view = view(doc);
            Placed { position: index.position(doc, &query.order_by), bytes: view.bytes(), view }
        };
        let search = match page.take_search() {
            Some(search) => search,
            None => Box::new(self.search(index, &lookup)?),
        };
        let Some(search) =
            (Indexed { scope, index, within, view: placed }).read_on(search, &query.order_by, page, lookup.rows)
        else {
            return Ok(Step::Continue);
        };
        let end = self.end(search.next());
        let unknown_keys = (!index.is_empty()).then(|| index.unknown_keys(query, None));
        let items = std::mem::take(&mut page.listing).items;
        let (count, plan) = (search.count(), search.plan());
        Ok(Step::Done(Part { items, end, count, plan, unknown_keys }))
    }
}

/// Reads the key that authenticates page tokens over all spaces. They belong to no space, so the server makes them, with
/// the key of the space `default`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetPageTokenKey;

declare_read! {
    GetPageTokenKey as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The key of page tokens over all spaces.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageTokenKey(pub [u8; 32]);

impl std::fmt::Debug for PageTokenKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PageTokenKey")
    }
}

impl Answer for GetPageTokenKey {
    type Input<'a> = &'a Space;
    type Reply = PageTokenKey;
    type Progress = ();

    fn answer(&self, (): &mut (), _: &Space, lookup: Lookup<'_>) -> Answered<PageTokenKey> {
        Ok(Step::Done(PageTokenKey(*blake3::keyed_hash(lookup.secret, b"all spaces").as_bytes())))
    }
}
