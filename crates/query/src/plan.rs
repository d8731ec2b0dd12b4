//! Turns a query into results.
//!
//! ```text
//! Query ── compile ──► Compiled: ranges of encodings per key       (reusable)
//!       ── bind ─────► Bound: terms, bitmaps, counts               (on the index as it is)
//!       ── driver ───► the cheapest superset of the matches
//!       ── ordered ──► walk the order, or sort the driver's documents
//!          sample, count: the other ways to answer
//! ```
//! [`crate::PageSearch`] does this in steps.
//!
//! Every plan tests documents with the same exact conditions. So plans differ only in their cost, never in their
//! results.

mod bind;
mod compile;
mod count;
mod driver;
mod explain;
mod ordered;
mod select;
mod top;

use roaring::RoaringBitmap;
use willow_model::Id;

pub(crate) use bind::Bound;
pub use compile::Compiled;
pub(crate) use compile::Test;
pub use count::Count;
pub use explain::{Access, Condition, Plan};
pub(crate) use ordered::{Next, OrderedMatches, Task};

use crate::ast::{OrderBy, Pick, Query};
use crate::index::Index;
use crate::page_token::{PageTokenError, Secret};

/// Default for the number of documents that a lookup may test before its page ends early. This takes some tens of
/// milliseconds.
pub const BUDGET_DEFAULT: usize = 250_000;

/// The inputs of a lookup besides the query.
#[derive(Debug, Clone, Copy)]
pub struct Run<'a> {
    /// The secret for page tokens.
    pub secret: &'a Secret,
    /// The queried collection and its parent, for page tokens.
    pub scope: &'a [u8],
    /// The seed for `pick: random`.
    pub seed: u64,
    /// The id at the named cursor of `pick: round_robin`.
    pub cursor: Option<Id>,
    /// If set, only these documents can match.
    pub restrict: Option<&'a RoaringBitmap>,
    /// Most documents that may be tested; see [`BUDGET_DEFAULT`]. After that, the page ends early, possibly without
    /// results, and has a token to continue. Random picks have no such limit.
    pub budget: usize,
}

impl<'a> Run<'a> {
    /// A lookup with default settings.
    #[must_use]
    pub const fn new(secret: &'a Secret, scope: &'a [u8]) -> Self {
        Self { secret, scope, seed: 0, cursor: None, restrict: None, budget: BUDGET_DEFAULT }
    }
}

/// The result of a lookup.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// The documents, in order.
    pub docs: Vec<u32>,
    /// The token of the next page. `None` only if there is no next page.
    pub next_page_token: Option<String>,
    /// Total number of matches on all pages, if requested.
    pub count: Option<Count>,
    /// How the query was answered, if requested.
    pub plan: Option<Plan>,
    /// After `pick: round_robin`: the new position of the cursor.
    pub next_cursor: Option<Id>,
}

impl Index {
    /// Answers a lookup in one call.
    ///
    /// # Errors
    /// If the page token does not belong to this query.
    pub fn run(&self, query: &Query, run: &Run<'_>) -> Result<Page, PageTokenError> {
        let mut search = self.search(query, run)?;
        let mut docs = Vec::new();
        while !search.is_done() {
            docs.append(&mut self.search_on(&mut search, run.restrict, usize::MAX).0);
        }
        Ok(search.page(docs, run))
    }

    /// Describes how a search worked.
    pub(crate) fn plan(
        &self,
        bound: &Bound<'_>,
        pick: Option<&Pick>,
        order_by: &[OrderBy],
        searched: &Searched,
    ) -> Plan {
        let driver = self.driver(bound);
        let access = match (pick, searched.walked, searched.sorted) {
            (Some(Pick::Random), ..) => Access::Sample,
            (_, true, false) => Access::Walk,
            (_, true, true) => Access::WalkThenSort,
            (_, false, _) => Access::Sort,
        };
        Plan {
            access,
            estimated_rows: searched.estimate.unwrap_or(driver.rows) as u64,
            driver: if searched.walked { explain::order_name(order_by) } else { self.driver_name(&driver) },
            actual_rows: searched.examined as u64,
            estimated_matches: (self.share(bound) * self.len() as f64).round() as u64,
            found: 0,
            budget_spent: false,
            conditions: self.conditions(bound),
        }
    }
}

/// The work that a search has done so far.
#[derive(Debug, Clone)]
pub(crate) struct Searched {
    pub(crate) walked: bool,
    pub(crate) sorted: bool,
    pub(crate) examined: usize,
    /// Expected number of tested documents.
    estimate: Option<usize>,
}

impl Searched {
    pub(crate) const fn new() -> Self {
        Self { walked: false, sorted: false, examined: 0, estimate: None }
    }

    pub(crate) fn add(&mut self, found: &OrderedMatches) {
        self.walked |= found.walked;
        self.sorted |= found.sorted;
        self.examined += found.examined;
        self.estimate.get_or_insert(found.estimate);
    }
}

#[cfg(test)]
mod tests;
