//! Searches for one page of a query in steps. The index may change between steps.
//!
//! ```text
//! search ─► Walk ─────────────────────────► Found ─► the page is done ─► Count, if asked for
//!            └─► Sort: the least of all candidates ─┘▲
//!           Pick: a random pick ──────────────────────┘
//! ```
//! A [`PageSearch`] contains no references to the index. It remembers documents that were found but not returned yet by
//! their position in the order, and tests them again. So every resource on a page matched when it was returned. A resource
//! that exists and does not change during the search is returned exactly once, in order.

use std::collections::VecDeque;

use roaring::RoaringBitmap;

use crate::ast::{OrderBy, Pick, Query};
use crate::index::Index;
use crate::page_token::{PageTokenError, PageTokens};
use crate::plan::{Bound, Count, Next, Page, Plan, Run, Searched, Task};
use crate::position::Position;
use crate::sample::Sampling;
use crate::scan::Candidates;
use crate::threshold::in_tests;

/// Most bytes of positions that are kept at once. A resource is larger than the values by which it is ordered, so a page
/// with more would be too large anyway.
const POSITIONS_BYTES: usize = in_tests(64, 1024 * 1024);

/// Most documents per step that were found earlier and are tested again. The caller may give some of them back.
const RECHECKED: usize = in_tests(3, 64);

/// A search for one page; see the module.
#[derive(Debug, Clone)]
pub struct PageSearch {
    query: Query,
    /// Empty if the query uses `pick`.
    order_by: Vec<OrderBy>,
    /// Most documents that may be tested. After that, the page ends early, or the count is estimated.
    budget: usize,
    stage: Stage,
    /// Found but not returned yet, in order.
    ahead: VecDeque<Position>,
    handed_out: usize,
    /// The position of the last returned document.
    last: Option<Position>,
    /// There are more matches than fit on the page.
    has_more: bool,
    /// The position where the budget ended the page.
    spent_at: Option<Position>,
    /// The page ends at this position, even if it is not full.
    until: Option<Position>,
    /// Everything up to `until` was found, and there may be more after it.
    is_past: bool,
    /// Whether a round robin starts again at the beginning if there is nothing after its cursor.
    wraps: bool,
    searched: Searched,
    plan: Option<Plan>,
    counting: Option<Counting>,
}

#[derive(Debug, Clone)]
enum Stage {
    /// Reads an index that has the requested order, from this position on.
    Walk {
        after: Option<Position>,
        rows_before_sort: Option<usize>,
    },
    /// Tests all candidates and keeps the first ones in the order.
    Sort(Box<Sort>),
    Pick(Box<Sampling>),
    /// There is nothing left to find for this page.
    Found,
}

#[derive(Debug, Clone)]
struct Sort {
    after: Option<Position>,
    candidates: Candidates,
    /// In order.
    least: Vec<Position>,
    /// Some matches were dropped, so the matches after the last kept one are unknown.
    is_cut: bool,
}

#[derive(Debug, Clone)]
enum Counting {
    Going(Box<Candidates>, u64),
    Done(Count),
}

impl PageSearch {
    const fn new(query: Query, budget: usize) -> Self {
        Self {
            query,
            order_by: Vec::new(),
            budget,
            stage: Stage::Found,
            ahead: VecDeque::new(),
            handed_out: 0,
            last: None,
            has_more: false,
            spent_at: None,
            until: None,
            is_past: false,
            wraps: false,
            searched: Searched::new(),
            plan: None,
            counting: None,
        }
    }

    /// Ends the page at this position, even if it is not full. Then [`PageSearch::next`] returns this position.
    #[must_use]
    pub fn until(self, until: Option<Position>) -> Self {
        Self { until, ..self }
    }

    /// Whether the page is complete, with its count if the query asks for one.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_found() && (!self.query.count || matches!(self.counting, Some(Counting::Done(_))))
    }

    fn is_found(&self) -> bool {
        self.ahead.is_empty() && matches!(self.stage, Stage::Found)
    }

    /// Ends the page here, even if it is not full.
    pub fn end_page(&mut self) {
        self.has_more |= !self.is_found();
        self.ahead.clear();
        self.stage = Stage::Found;
    }

    /// Where the next page starts. `None` if there is none.
    #[must_use]
    pub fn next(&self) -> Option<&Position> {
        match (self.has_more, self.is_past) {
            (true, _) => self.last.as_ref(),
            (false, true) => self.until.as_ref(),
            (false, false) => self.spent_at.as_ref(),
        }
    }

    /// The number of matches on all pages, if the query asks for it.
    #[must_use]
    pub fn count(&self) -> Option<Count> {
        match self.counting {
            Some(Counting::Done(count)) => Some(count),
            _ => None,
        }
    }

    /// How the query was answered, if the query asks for it.
    #[must_use]
    pub fn plan(self) -> Option<Plan> {
        self.plan
    }

    /// The finished page. `docs` are the returned documents.
    #[must_use]
    pub fn page(self, docs: Vec<u32>, run: &Run<'_>) -> Page {
        let next_page_token = self.next().map(|place| PageTokens::new(run.secret, run.scope, &self.query).seal(place));
        let count = self.count();
        let next_cursor = match self.query.pick {
            Some(Pick::RoundRobin { .. }) => self.last.map(|last| last.id).or(run.cursor),
            _ => None,
        };
        Page { docs, next_page_token, count, plan: self.plan, next_cursor }
    }

    /// How many documents to find. For a list, this is one more than the page holds, to know whether there is another
    /// page.
    fn wanted(&self) -> usize {
        self.query.page_limit() + usize::from(self.query.pick.is_none()) - self.handed_out
    }
}

impl Index {
    /// Starts a search for a page.
    ///
    /// # Errors
    /// If the page token does not belong to this query.
    pub fn search(&self, query: &Query, run: &Run<'_>) -> Result<PageSearch, PageTokenError> {
        let token = query.page_token.as_ref().filter(|_| query.pick.is_none());
        let after = token.map(|token| PageTokens::new(run.secret, run.scope, query).open(token)).transpose()?;
        let mut query = Query { page_token: None, ..query.clone() };
        let (mut order_by, mut wraps) = (Vec::new(), false);
        let stage = match &query.pick {
            None => {
                order_by.clone_from(&query.order_by);
                Stage::Walk { after, rows_before_sort: None }
            }
            Some(Pick::Random) => Stage::Pick(Box::new(Sampling::new(query.page_limit(), run.seed))),
            Some(Pick::RoundRobin { .. }) => {
                query.limit = 1;
                wraps = run.cursor.is_some();
                let after = run.cursor.map(|id| Position { values: Vec::new(), id });
                Stage::Walk { after, rows_before_sort: None }
            }
        };
        Ok(PageSearch { order_by, stage, wraps, ..PageSearch::new(query, run.budget) })
    }

    /// Starts a search for the page after this position.
    #[must_use]
    pub fn search_after(&self, query: &Query, after: Option<Position>, budget: usize) -> PageSearch {
        let stage = Stage::Walk { after, rows_before_sort: None };
        PageSearch { order_by: query.order_by.clone(), stage, ..PageSearch::new(query.clone(), budget) }
    }

    /// The matches after a position, and where to continue if there may be more. It stops at the query's limit, or after
    /// testing about `budget` documents. With `restrict`, only these documents can match.
    #[must_use]
    pub fn matches_after(
        &self,
        query: &Query,
        after: Option<Position>,
        restrict: Option<&RoaringBitmap>,
        budget: usize,
    ) -> (Vec<u32>, Option<Position>) {
        let mut search = self.search_after(query, after, budget);
        let mut docs = Vec::new();
        while !search.is_done() {
            docs.append(&mut self.search_on(&mut search, restrict, usize::MAX).0);
        }
        (docs, search.next().cloned())
    }

    /// Continues the search, and tests about `rows` documents. Returns the next documents of the page in order, and how
    /// many were tested. If it returns none, call it again until [`PageSearch::is_done`]. With `restrict`, only these
    /// documents can match.
    pub fn search_on(
        &self,
        search: &mut PageSearch,
        restrict: Option<&RoaringBitmap>,
        rows: usize,
    ) -> (Vec<u32>, usize) {
        let compiled = self.compile(&search.query);
        let bound = self.bind(&compiled, restrict);
        let cost = bound.cost();
        let (rows, before) = ((rows / cost).max(1), search.searched.examined);
        if search.is_found() {
            return (Vec::new(), self.count_on(search, &bound, rows) * cost);
        }
        let mut docs = match search.ahead.is_empty() {
            true => self.find_more(search, &bound, rows),
            false => self.recheck(search, &bound, rows),
        };
        let remaining = search.query.page_limit() - search.handed_out;
        if docs.len() > remaining {
            docs.truncate(remaining);
            search.has_more = true;
            search.ahead.clear();
            search.stage = Stage::Found;
        }
        self.end_at_until(search, &mut docs);
        if let Some(&last) = docs.last() {
            search.last = Some(self.position(last, &search.order_by));
            search.handed_out += docs.len();
        }
        if search.query.explain {
            let budget_spent = search.spent_at.is_some() && !search.has_more;
            let plan = self.plan(&bound, search.query.pick.as_ref(), &search.order_by, &search.searched);
            search.plan = Some(Plan { found: search.handed_out as u64, budget_spent, ..plan });
        }
        (docs, (search.searched.examined - before) * cost)
    }

    /// Ends the search if it has come to the position where the page ends. Removes the documents after this position.
    fn end_at_until(&self, search: &mut PageSearch, docs: &mut Vec<u32>) {
        let PageSearch { until: Some(until), order_by, stage, ahead, .. } = &*search else { return };
        let is_in = |&doc: &u32| self.position(doc, order_by).compare(until, order_by).is_le();
        let count = docs.partition_point(is_in);
        let walked = match stage {
            // What was found but not returned yet comes before the position where the walk goes on.
            Stage::Walk { after: Some(after), .. } => ahead.is_empty() && after.compare(until, order_by).is_ge(),
            _ => false,
        };
        if walked || count < docs.len() {
            docs.truncate(count);
            search.ahead.clear();
            search.stage = Stage::Found;
            (search.has_more, search.is_past) = (false, true);
        }
    }

    /// Gives back documents of the last step: only the first `used` were taken, at least one. The search returns the
    /// others again.
    pub fn give_back(&self, search: &mut PageSearch, docs: &[u32], used: usize) {
        let PageSearch { order_by, ahead, handed_out, last, .. } = search;
        let (used, rest) = docs.split_at(used.min(docs.len()));
        rest.iter().rev().for_each(|&doc| ahead.push_front(self.position(doc, order_by)));
        *handed_out -= rest.len();
        *last = used.last().map(|&doc| self.position(doc, order_by));
    }

    /// The documents found earlier that still match and are still in the same position.
    fn recheck(&self, search: &mut PageSearch, bound: &Bound<'_>, rows: usize) -> Vec<u32> {
        let count = search.ahead.len().min(search.wanted()).min(rows).min(RECHECKED);
        search.searched.examined += count;
        let order_by = &search.order_by;
        let still = |place: Position| {
            let doc = self.find(place.id.to_u128())?;
            (self.holds(bound, doc) && self.position(doc, order_by) == place).then_some(doc)
        };
        search.ahead.drain(..count).filter_map(still).collect()
    }

    fn find_more(&self, search: &mut PageSearch, bound: &Bound<'_>, rows: usize) -> Vec<u32> {
        let want = search.wanted();
        // A pick ends only when it has found enough, or when there is nothing more.
        let budget = if search.query.pick.is_some() { usize::MAX } else { search.budget };
        let PageSearch { order_by, stage, searched, wraps, .. } = search;
        match stage {
            Stage::Walk { after, rows_before_sort } => {
                let left = budget.saturating_sub(searched.examined).max(1);
                let (after, rows_before_sort) = (after.take(), rows_before_sort.take());
                let task =
                    Task { bound, order_by, after, want, budget: rows.min(left), sortable: budget, rows_before_sort };
                let found = self.ordered(task);
                searched.add(&found);
                *stage = match found.next {
                    Next::Nothing if *wraps && found.docs.is_empty() => {
                        *wraps = false;
                        Stage::Walk { after: None, rows_before_sort: None }
                    }
                    Next::Nothing => Stage::Found,
                    Next::Walk(after, _) if searched.examined >= budget => {
                        search.spent_at = Some(after);
                        Stage::Found
                    }
                    Next::Walk(after, rows_before_sort) => {
                        Stage::Walk { after: Some(after), rows_before_sort: Some(rows_before_sort) }
                    }
                    Next::Sort(after) => {
                        let candidates = self.candidates(bound);
                        Stage::Sort(Box::new(Sort { after, candidates, least: Vec::new(), is_cut: false }))
                    }
                };
                found.docs
            }
            Stage::Sort(sort) => {
                searched.sorted = true;
                searched.examined += self.sort_on(sort, bound, order_by, want, rows);
                if sort.candidates.is_done() {
                    let after = sort.least.last().filter(|_| sort.is_cut).cloned();
                    search.ahead = std::mem::take(&mut sort.least).into();
                    *stage =
                        after.map_or(Stage::Found, |after| Stage::Walk { after: Some(after), rows_before_sort: None });
                }
                Vec::new()
            }
            Stage::Pick(sampling) => {
                let is_new = sampling.is_new();
                searched.examined += self.sample_on(bound, sampling, rows);
                let Some(picked) = sampling.picked() else { return Vec::new() };
                // Documents from an earlier step may have changed, so test them again.
                let still =
                    picked.iter().copied().filter(|&doc| is_new || self.contains(doc) && self.holds(bound, doc));
                let picked = still.collect();
                *stage = Stage::Found;
                picked
            }
            Stage::Found => Vec::new(),
        }
    }

    /// Tests more candidates, and keeps the first `want` of all. Returns how many were tested.
    fn sort_on(&self, sort: &mut Sort, bound: &Bound<'_>, order_by: &[OrderBy], want: usize, rows: usize) -> usize {
        let Sort { after, candidates, least, is_cut } = sort;
        let (docs, looked_at) = self.next_matches(bound, candidates, rows);
        let all = usize::MAX;
        let task =
            Task { bound, order_by, after: after.clone(), want, budget: all, sortable: all, rows_before_sort: None };
        let mut found: Vec<Position> =
            self.first_of(task, &docs).into_iter().map(|doc| self.position(doc, order_by)).collect();
        if let Some(last) = least.last().filter(|_| *is_cut) {
            found.retain(|place| place.compare(last, order_by).is_lt());
        }
        least.append(&mut found);
        // Both parts are already sorted, so this only merges them.
        least.sort_by(|one, other| one.compare(other, order_by));
        let mut bytes = 0;
        let kept = least.iter().take(want).take_while(|place| {
            let fits = bytes < POSITIONS_BYTES;
            bytes += place.values.iter().flatten().map(|value| value.len()).sum::<usize>();
            fits
        });
        let kept = kept.count();
        // Of this step, too, at most `want` were kept.
        *is_cut |= kept < least.len() || kept >= want;
        least.truncate(kept);
        looked_at
    }

    /// Continues the count. Returns how many documents were tested.
    fn count_on(&self, search: &mut PageSearch, bound: &Bound<'_>, rows: usize) -> usize {
        match &mut search.counting {
            None => {
                search.counting = Some(match self.count_at_once(bound, search.budget) {
                    Some(count) => Counting::Done(count),
                    None => Counting::Going(Box::new(self.candidates(bound)), 0),
                });
                0
            }
            Some(Counting::Going(candidates, value)) => {
                let (docs, looked_at) = self.next_matches(bound, candidates, rows);
                *value += docs.len() as u64;
                if candidates.is_done() {
                    search.counting = Some(Counting::Done(Count { value: *value, exact: true }));
                }
                looked_at
            }
            Some(Counting::Done(_)) => 0,
        }
    }
}

#[cfg(test)]
mod tests;
