//! Pages of collections whose resources have fields. An index finds the resources that may match, and each of them is
//! tested.

use std::borrow::Cow;

use willow_model::{ValueRef, fields};
use willow_query::{Count, PageTokens, Position, Query, Scan};

use super::{
    Listing, PageRead, Shown, Source,
    first_positions::{FirstPositions, PagePositions, position_of, rows_per_test},
    indexed::{Indexed, plan},
};
use crate::{
    answer::{Answered, Lookup, Step},
    cursor::{Matches, Stop},
};

/// A collection with an index, and the fields of its resources.
#[derive(Debug)]
pub(crate) struct WithFields<'a, F, G, H> {
    rows: Indexed<'a, F>,
    field: G,
    cost: H,
}

/// An unfinished search.
#[derive(Debug)]
pub(crate) enum FieldSearch {
    /// Tests all resources that may match.
    Scan {
        candidates: Box<Scan>,
        /// Documents that are still to be tested.
        ahead: Vec<u32>,
        places: FirstPositions,
    },
    /// Shows what the scan has found.
    Show(PagePositions),
}

impl<'a, F, G, H> WithFields<'a, F, G, H>
where
    G: Fn(u32, &str, u64) -> Option<ValueRef<'a>>,
    H: Fn(u32) -> usize,
{
    /// `field` returns a field of a document. Its last argument is the time to which durations refer. `cost` is the
    /// number of rows that must be read for the fields of a document, besides its own.
    pub(crate) fn new(rows: Indexed<'a, F>, field: G, cost: H) -> Self {
        Self { rows, field, cost }
    }
}

impl<'a, V, F, G, H> Source<V> for WithFields<'a, F, G, H>
where
    V: Shown,
    F: Fn(u32) -> V,
    G: Fn(u32, &str, u64) -> Option<ValueRef<'a>>,
    H: Fn(u32) -> usize,
{
    fn scope(&self) -> Cow<'_, [u8]> {
        self.rows.scope()
    }

    fn read(&self, query: &Query, page: &mut PageRead<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        if query.fields().next().is_none() {
            return self.rows.read(query, page, lookup);
        }
        let Indexed { scope, index, within, view } = &self.rows;
        let (divided, tokens) = (query.divide(), PageTokens::new(lookup.secret, scope, query));
        let search = match page.take_search() {
            Some(search) => *search,
            None => FieldSearch::Scan {
                candidates: Box::new(index.scan(&divided.keys)),
                ahead: Vec::new(),
                places: FirstPositions::of_page(query, &tokens, page, lookup)?,
            },
        };
        let at_ms = page.at_ms.unwrap_or(lookup.now_ms);
        let value = |doc: u32, key: &str| match fields::field(key) {
            Some(field) => (self.field)(doc, field, at_ms),
            None => index.value(doc, key),
        };
        let compiled = index.compile(&divided.keys);
        let holds = |doc: u32| {
            within.is_none_or(|within| within.contains(doc))
                && index.matches(doc, &compiled)
                && divided.rest.matches(&|key: &str| value(doc, key))
        };
        let (mut rows, rows_per_test) = (lookup.rows, rows_per_test(&query.order_by, &divided.rest));
        let mut found = match search {
            FieldSearch::Show(found) => found,
            FieldSearch::Scan { mut candidates, mut ahead, mut places } => {
                while !ahead.is_empty() || !candidates.is_done() {
                    if rows == 0 {
                        page.keep_search(Box::new(FieldSearch::Scan { candidates, ahead, places }));
                        return Ok(Step::Continue);
                    }
                    let Some(doc) = ahead.pop() else {
                        let looked_at;
                        (ahead, looked_at) = index.scan_on(&mut candidates, rows);
                        rows = rows.saturating_sub(looked_at.max(1));
                        continue;
                    };
                    rows = rows.saturating_sub(rows_per_test + (self.cost)(doc));
                    if holds(doc)
                        && let Some(id) = index.id(doc)
                    {
                        places.add(id, |key| value(doc, key));
                    }
                }
                page.listing.count = query.count.then_some(Count { value: places.count, exact: true });
                places.found()
            }
        };
        let same = |place: &Position, (): &()| {
            let doc = index.doc(place.id).filter(|doc| holds(*doc))?;
            (position_of(&query.order_by, place.id, |key| value(doc, key)) == *place).then(|| view(doc))
        };
        if !found.show_on(page, &mut rows, rows_per_test, same) {
            page.keep_search(Box::new(FieldSearch::Show(found)));
            return Ok(Step::Continue);
        }
        let mut listing = std::mem::take(&mut page.listing);
        listing.next_page_token = found.next().map(|place| tokens.seal_with(&place, &at_ms));
        listing.unknown_keys = index.unknown_keys(query, *within);
        listing.plan = if query.explain { plan(index, &divided.keys) } else { None };
        Ok(Step::Done(listing))
    }

    /// A round robin tests no fields: see [`Query::check_fields`].
    fn matches_after(&self, query: &Query, after: Option<Stop>, rows: usize) -> Matches {
        self.rows.matches_after(query, after, rows)
    }
}
