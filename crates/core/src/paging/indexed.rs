//! Reads pages of a collection.
//!
//! docs/reference/query-language.md says what pages guarantee while things change.

use std::borrow::Cow;

use roaring::RoaringBitmap;
use willow_query::OrderBy;
use willow_query::{Index, PageSearch, Plan, Position, Query, Run};

use super::{Listing, PageRead, Shown, Source};
use crate::{
    answer::{Answered, Lookup, Step},
    cursor::{Match, Matches, Stop},
    limits,
};

/// How an index answers this query.
pub(crate) fn plan(index: &Index, query: &Query) -> Option<Plan> {
    let query = Query { limit: 1, page_token: None, pick: None, count: false, explain: true, ..query.clone() };
    let mut search = index.search_after(&query, None, limits::READ_ROWS);
    index.search_on(&mut search, None, limits::READ_ROWS);
    search.plan()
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
        order_by: &[OrderBy],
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
                page.note_position(|| index.position(doc, order_by));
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
            page.keep_search(search);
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
        let search = match page.take_search() {
            Some(search) => search,
            None => Box::new(match page.positions.as_ref().and_then(|positions| positions.after.clone()) {
                Some(after) => index.search_after(query, Some(after), run.budget),
                None => index.search(query, &run)?,
            }),
        };
        let Some(search) = self.read_on(search, &query.order_by, page, lookup.rows) else { return Ok(Step::Continue) };
        page.note_end(|| search.next().cloned());
        let willow_query::Page { next_page_token, count, plan, .. } = search.page(Vec::new(), &run);
        let unknown_keys = index.unknown_keys(query, *within);
        let listing = std::mem::take(&mut page.listing);
        Ok(Step::Done(Listing { next_page_token, count, plan, unknown_keys, ..listing }))
    }

    fn matches_after(&self, query: &Query, after: Option<Stop>, rows: usize) -> Matches {
        let after = after.map(|after| Position { values: Vec::new(), id: after.id });
        let (found, next) = self.index.matches_after(query, after, self.within, rows);
        let found = found.into_iter().filter_map(|doc| self.index.id(doc));
        let found = found.map(|id| Match::new(id, Stop::at(id))).collect();
        Matches { found, next: next.map(|next| Stop::at(next.id)) }
    }
}
