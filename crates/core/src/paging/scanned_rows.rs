//! Pages of collections without an index. Each read goes through all their rows, in steps.
//!
//! People look at these collections, and programs seldom do. An index would make every change of them slower.

use std::{borrow::Cow, collections::BTreeSet};

use willow_model::{Id, Key, KeyValues, ValueRef, fields};
use willow_query::{Count, Missing, OrderBy, PageTokens, Position, Query, eval::pattern_matches};

use super::{
    Listing, PageRead, Shown,
    first_positions::{FirstPositions, PagePositions, rows_per_test},
};
use crate::answer::{Answered, Lookup, Step};

/// A collection without an index.
pub(crate) struct ScannedRows<'a, F, C> {
    /// The collection and its parent. Page tokens belong to them.
    pub(crate) scope: &'a [u8],
    /// One more than the highest number that has rows.
    pub(crate) end: usize,
    /// Returns the rows with a number, as they are at a time. Most numbers have one row or none.
    pub(crate) rows: F,
    /// How many stored rows must be read for a number.
    pub(crate) cost: C,
}

/// A row of such a collection.
pub(crate) trait ScannedRow {
    type View: Shown;

    /// Decides between equals.
    fn id(&self) -> Id;

    /// The key values.
    fn key_values(&self) -> Cow<'_, KeyValues>;

    /// The value of a key or a field.
    fn value(&self, key: &str) -> Option<ValueRef<'_>>;

    /// The row as readers see it.
    fn view(&self) -> Self::View;
}

/// The number of a row, and its position among those with the same number.
type RowNumber = (usize, usize);

/// An unfinished search.
#[derive(Debug)]
pub(crate) enum RowSearch {
    /// Tests all rows.
    Test {
        next: usize,
        places: FirstPositions<RowNumber>,
        /// Keys of the query that no row had so far. `None` before the first row.
        unknown_keys: Option<Vec<Key>>,
    },
    /// Shows what the test has found.
    Show(PagePositions<RowNumber>),
}

impl<F, C, I, R> ScannedRows<'_, F, C>
where
    F: Fn(usize, u64) -> I,
    C: Fn(usize) -> usize,
    I: IntoIterator<Item = R>,
    R: ScannedRow,
{
    /// Continues with a page. Must not be called for queries that pick by round robin.
    pub(crate) fn read(
        &self,
        query: &Query,
        page: &mut PageRead<R::View>,
        lookup: Lookup<'_>,
    ) -> Answered<Listing<R::View>> {
        let tokens = PageTokens::new(lookup.secret, self.scope, query);
        let search = match page.take_search() {
            Some(search) => *search,
            None => {
                let places = FirstPositions::of_page(query, &tokens, page, lookup)?;
                RowSearch::Test { next: 0, places, unknown_keys: None }
            }
        };
        let at_ms = page.at_ms.unwrap_or(lookup.now_ms);
        let (mut rows, rows_per_test) = (lookup.rows, rows_per_test(&query.order_by, &query.filter));
        let ids = query.ids.as_ref().map(|ids| ids.iter().copied().collect());
        let mut found = match search {
            RowSearch::Show(found) => found,
            RowSearch::Test { mut next, mut places, mut unknown_keys } => {
                while next < self.end {
                    if rows == 0 {
                        page.keep_search(Box::new(RowSearch::Test { next, places, unknown_keys }));
                        return Ok(Step::Continue);
                    }
                    rows = rows.saturating_sub((self.cost)(next).max(1));
                    for (at, row) in (self.rows)(next, at_ms).into_iter().enumerate() {
                        rows = rows.saturating_sub(rows_per_test);
                        unknown_keys
                            .get_or_insert_with(|| keys_of(query))
                            .retain(|key| row.value(key.as_str()).is_none());
                        if matches(query, ids.as_ref(), &row) {
                            places.add_row((next, at), || row.id(), |key| row.value(key));
                        }
                    }
                    next += 1;
                }
                page.listing.count = query.count.then_some(Count { value: places.count, exact: true });
                page.listing.unknown_keys = unknown_keys.unwrap_or_default();
                places.found()
            }
        };
        // Shows a row as it is now, even if it would have another position in the meantime. Otherwise, those that change all the
        // time would often be missing.
        let same = |place: &Position, &(number, at): &RowNumber| {
            let row = (self.rows)(number, lookup.now_ms).into_iter().nth(at)?;
            (row.id() == place.id).then(|| row.view())
        };
        if !found.show_on(page, &mut rows, rows_per_test, same) {
            page.keep_search(Box::new(RowSearch::Show(found)));
            return Ok(Step::Continue);
        }
        let mut listing = std::mem::take(&mut page.listing);
        listing.next_page_token = found.next().map(|place| tokens.seal_with(&place, &at_ms));
        Ok(Step::Done(listing))
    }
}

/// The keys of a query, without fields.
fn keys_of(query: &Query) -> Vec<Key> {
    let mut seen = BTreeSet::new();
    query.keys().filter(|key| fields::field(key.as_str()).is_none() && seen.insert(key.as_str())).cloned().collect()
}

fn matches(query: &Query, ids: Option<&BTreeSet<Id>>, row: &impl ScannedRow) -> bool {
    let is_excluded = |order: &OrderBy| order.missing == Missing::Exclude && row.value(&order.key).is_none();
    query.filter.matches(&|key: &str| row.value(key))
        && ids.is_none_or(|ids| ids.contains(&row.id()))
        && query.key_count.is_none_or(|count| count.contains(row.key_values().user_len()))
        && query.matching.as_ref().is_none_or(|probe| pattern_matches(&row.key_values(), probe))
        && !query.order_by.iter().any(is_excluded)
}
