//! Finds matches in order, from a position on. It either walks through an index that has this order, or sorts
//! candidates. It chooses the way that should read fewer documents.
//!
//! A walk goes through the values of the first key in the order. Within each value, it goes through the values of the
//! next key, and within the last key through the documents by id. Each level can switch to sorting when few documents
//! are left. A walk can stop anywhere, and continue from the position of the last document. So it keeps to a work
//! budget, and switches to sorting if its estimate was wrong.
//! work budget, and gives way to sorting when its estimate proves wrong.

mod walk;

use std::ops::ControlFlow;

use willow_model::Id;

use super::bind::Bound;
use super::driver::{Driver, Set};
use super::top::Top;
use crate::ast::{Direction, Missing, OrderBy};
use crate::index::{Document, Index};
use crate::plan::compile::Test;
use crate::position::Position;
use crate::threshold::in_tests;

/// Documents that are tested together, so that their memory accesses overlap.
const BATCH: usize = in_tests(3, 128);
/// A group of equal values of at most this size is always sorted.
const SORT_ALWAYS: usize = in_tests(3, 512);
/// Sorting a candidate costs this many halves of what walking past one costs.
const SORT_COST_HALVES: usize = 3;

/// Why a walk stopped early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// It has found enough.
    Full,
    /// The work budget is used up.
    Spent,
}

/// The documents to find.
#[derive(Debug)]
pub(crate) struct Task<'a> {
    pub(crate) bound: &'a Bound<'a>,
    pub(crate) order_by: &'a [OrderBy],
    pub(crate) after: Option<Position>,
    pub(crate) want: usize,
    /// Documents that may be tested in this step.
    pub(crate) budget: usize,
    /// Up to this many documents may be sorted. If that exceeds `budget`, the caller sorts them in steps.
    pub(crate) sortable: usize,
    /// After this many more documents, the walk switches to sorting. `None` if this is not decided yet.
    pub(crate) rows_before_sort: Option<usize>,
}

/// How to continue.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    /// Nothing is left to do: enough was found, or everything was tested.
    Nothing,
    /// The budget is used up. Everything up to this position was tested. The number is the next `rows_before_sort`.
    Walk(Position, usize),
    /// All candidates after this position must be sorted, but they exceed the current budget.
    Sort(Option<Position>),
}

/// The matches, and how they were found.
#[derive(Debug)]
pub(crate) struct OrderedMatches {
    pub(crate) docs: Vec<u32>,
    pub(crate) next: Next,
    pub(crate) walked: bool,
    pub(crate) sorted: bool,
    pub(crate) estimate: usize,
    pub(crate) examined: usize,
}

struct Level<'a> {
    order: &'a OrderBy,
    key: Option<u32>,
    /// The filter's condition for this key.
    test: Option<&'a Test>,
    rows: usize,
}

/// What the outer levels of a walk have fixed: all documents of the scope share this.
#[derive(Clone, Copy)]
enum Scope {
    Term(u32),
    /// The key is absent. It has no number if no document has it.
    WithoutKey(Option<u32>),
}

struct Search<'a> {
    index: &'a Index,
    bound: &'a Bound<'a>,
    driver: Driver<'a>,
    /// Expected number of matches.
    matches: f64,
    levels: Vec<Level<'a>>,
    after: Option<Position>,
    want: usize,
    /// Total number of documents that may be tested.
    budget: usize,
    /// Documents that may be tested before the walk switches to sorting.
    rows_before_sort: usize,
    scope: Vec<Scope>,
    batch: Vec<u32>,
    out: Vec<u32>,
    examined: usize,
    /// The last tested document, and its scope.
    last: Option<(u32, Vec<Scope>)>,
    sorted: bool,
}

impl Index {
    /// The first `want` matches after a position.
    pub(crate) fn ordered(&self, task: Task<'_>) -> OrderedMatches {
        let (sortable, rows_before_sort) = (task.sortable, task.rows_before_sort);
        let mut search = Search::new(self, task);
        let candidates = search.driver.rows;
        let walk = search.walk_rows(0);
        let sortable = candidates <= sortable;
        let estimate = walk.min(candidates);
        if sortable && rows_before_sort.is_none() && prefer_sort(candidates, walk) {
            let next = search.sort_now_or_later();
            return search.found(false, estimate, next);
        }
        if sortable {
            search.rows_before_sort = rows_before_sort.unwrap_or_else(|| (2 * walk).max(2 * candidates));
        }
        let next = match search.walk_level(0, search.after.is_some()) {
            ControlFlow::Break(Stop::Spent) => match search.last_position() {
                Some(last) if search.examined >= search.rows_before_sort => {
                    search.after = Some(last);
                    search.sort_now_or_later()
                }
                Some(last) => Next::Walk(last, search.rows_before_sort.saturating_sub(search.examined)),
                None => Next::Nothing,
            },
            _ => Next::Nothing,
        };
        search.found(true, estimate, next)
    }

    /// The first `want` documents after a position among `docs`, which all match.
    pub(crate) fn first_of(&self, task: Task<'_>, docs: &[u32]) -> Vec<u32> {
        let mut search = Search::new(self, task);
        search.driver.exact = true;
        let _full = search.sort(0, docs, search.after.is_some());
        search.out
    }

    /// The position of a document in an order. Absent keys have a position, too.
    #[must_use]
    pub fn position(&self, doc: u32, order_by: &[OrderBy]) -> Position {
        let document = &self.documents[doc];
        let values = order_by.iter().map(|order| {
            let term = self.names.key(order.key.as_str()).and_then(|key| self.term_of(document, key))?;
            Some(self.names.terms[term].value.as_slice().into())
        });
        Position { values: values.collect(), id: Id::from_u128(document.id) }
    }
}

const fn prefer_sort(candidates: usize, walk: usize) -> bool {
    candidates <= SORT_ALWAYS || candidates * SORT_COST_HALVES / 2 < walk
}

/// Expected number of rows to read until `want` matches are found.
fn rows_until(rows: usize, matches: f64, want: usize) -> usize {
    let want = want as f64;
    if matches <= want { rows } else { (rows as f64 * want / matches) as usize + 1 }
}

impl<'a> Search<'a> {
    fn new(index: &'a Index, task: Task<'a>) -> Self {
        let Task { bound, order_by, after, want, budget, .. } = task;
        let levels = order_by.iter().map(|order| {
            let key = index.names.key(order.key.as_str());
            let of_key = bound.conjuncts().iter().find_map(|part| match part {
                Bound::Range { key: other, test, rows } if Some(*other) == key => Some((*test, *rows)),
                Bound::Terms { key: other, test, rows, .. } if Some(*other) == key => Some((*test, *rows)),
                _ => None,
            });
            let rows = match (of_key, key) {
                (Some((_, rows)), _) => rows,
                (None, Some(_)) if order.missing == Missing::Exclude => {
                    key.map_or(0, |key| index.names.keys[key].payload.len as usize)
                }
                (None, _) => index.len(),
            };
            Level { order, key, test: of_key.map(|(test, _)| test), rows }
        });
        Self {
            index,
            bound,
            driver: index.driver(bound),
            matches: index.share(bound) * index.len() as f64,
            levels: levels.collect(),
            after,
            want,
            budget: budget.max(1),
            rows_before_sort: usize::MAX,
            scope: Vec::new(),
            batch: Vec::with_capacity(BATCH),
            out: Vec::new(),
            examined: 0,
            last: None,
            sorted: false,
        }
    }

    fn found(self, walked: bool, estimate: usize, next: Next) -> OrderedMatches {
        let Self { out: docs, sorted, examined, .. } = self;
        OrderedMatches { docs, next, walked, sorted, estimate, examined }
    }

    /// Sorts all candidates after the position, unless there are too many for this step.
    fn sort_now_or_later(&mut self) -> Next {
        if self.driver.rows > self.budget {
            return Next::Sort(self.after.take());
        }
        let _full = self.sort_all();
        Next::Nothing
    }

    /// The position up to which everything is done. A document may have been tested in a scope to which it does not
    /// belong. Then the values that the scope fixes come from the scope.
    fn last_position(&self) -> Option<Position> {
        let (doc, scope) = self.last.as_ref()?;
        let document = &self.index.documents[*doc];
        let values = self.levels.iter().enumerate().map(|(depth, level)| {
            let value = match scope.get(depth) {
                Some(Scope::Term(term)) => Some(self.index.names.terms[*term].value.as_slice()),
                Some(Scope::WithoutKey(_)) => None,
                None => self.value_of(level, document),
            };
            value.map(Into::into)
        });
        Some(Position { values: values.collect(), id: Id::from_u128(document.id) })
    }

    fn missing_wanted(&self) -> usize {
        self.want - self.out.len()
    }

    /// Number of rows that a walk through this level of the scope would read.
    fn walk_rows(&self, depth: usize) -> usize {
        let matches = self.matches * self.scope_share();
        let rows = match self.levels.get(depth) {
            Some(level) => level.rows,
            None => self.smallest_posting().map_or(self.index.len(), |posting| posting.len()),
        };
        rows_until(rows, matches, self.missing_wanted())
    }

    fn scope_share(&self) -> f64 {
        let all = self.index.len().max(1) as f64;
        let share = |scope: &Scope| match *scope {
            Scope::Term(term) => self.index.names.terms[term].payload.len() as f64 / all,
            Scope::WithoutKey(_) => self.absent_rows(scope) as f64 / all,
        };
        self.scope.iter().map(share).product()
    }

    fn absent_rows(&self, scope: &Scope) -> usize {
        match *scope {
            Scope::WithoutKey(Some(key)) => self.index.len() - self.index.names.keys[key].payload.len as usize,
            Scope::Term(_) | Scope::WithoutKey(None) => self.index.len(),
        }
    }

    /// The smallest set that contains the scope.
    fn scope_driver(&self) -> Driver<'a> {
        let sets = self.scope.iter().map(|scope| match *scope {
            Scope::Term(term) => (Set::Term(term), self.index.names.terms[term].payload.len()),
            Scope::WithoutKey(Some(key)) => (Set::Absent(key), self.absent_rows(scope) + self.index.len() / 512),
            Scope::WithoutKey(None) => (Set::Everything, self.index.len()),
        });
        let least = sets.min_by_key(|(_, rows)| *rows);
        let (set, rows) = least.unwrap_or((Set::Everything, usize::MAX));
        Driver { set, rows, exact: false }
    }

    /// Sorts all candidates after the position.
    fn sort_all(&mut self) -> ControlFlow<Stop> {
        self.scope.clear();
        self.batch.clear();
        let docs = self.index.collect(&self.driver);
        self.sort(0, &docs, self.after.is_some())
    }

    /// Adds the matches among `docs`, ordered by the levels from `depth` on.
    fn sort(&mut self, depth: usize, docs: &[u32], resuming: bool) -> ControlFlow<Stop> {
        self.sorted = true;
        self.examined += docs.len();
        let mut top = Top::new(self.missing_wanted());
        let matches_all = self.driver.exact && self.scope.is_empty();
        for &doc in docs {
            if (matches_all || self.passes(doc)) && (!resuming || self.is_after(doc)) {
                top.push(self.head(depth, doc), doc, |a, b| self.compare(depth, a, b));
            }
        }
        let found = top.into_sorted(|a, b| self.compare(depth, a, b));
        self.out.extend(found);
        if self.out.len() >= self.want {
            return ControlFlow::Break(Stop::Full);
        }
        if self.examined >= self.rows_allowed() {
            // The group is complete, including its documents that do not match.
            let in_scope = docs.iter().copied().filter(|&doc| self.in_scope(&self.index.documents[doc]));
            let last = in_scope.max_by(|&a, &b| self.compare(depth, a, b));
            // If a group is continued, all of it may be before the position. That is not progress, but every page must
            // make some.
            if let Some(doc) = last.filter(|&doc| self.is_after(doc)) {
                self.last = Some((doc, self.scope.clone()));
            }
        }
        self.stop_if_spent()
    }

    #[inline]
    fn passes(&self, doc: u32) -> bool {
        self.index.holds(self.bound, doc) && (self.scope.is_empty() || self.in_scope(&self.index.documents[doc]))
    }

    fn in_scope(&self, document: &Document) -> bool {
        self.scope.iter().all(|scope| match *scope {
            Scope::Term(term) => self.index.terms_of(document).contains(&term),
            Scope::WithoutKey(key) => key.is_none_or(|key| self.index.term_of(document, key).is_none()),
        })
    }

    fn value_of(&self, level: &Level<'_>, document: &Document) -> Option<&'a [u8]> {
        let term = self.index.term_of(document, level.key?)?;
        Some(self.index.names.terms[term].value.as_slice())
    }

    /// The first part of a document's order from `depth` on, as a number.
    fn head(&self, depth: usize, doc: u32) -> u128 {
        let document = &self.index.documents[doc];
        let Some(level) = self.levels.get(depth) else {
            return document.id;
        };
        let Some(value) = self.value_of(level, document) else {
            return if level.order.missing == Missing::First { 0 } else { 2 << 64 };
        };
        let word = level.key.map_or(0, |key| self.index.names.keys[key].payload.values.word(value));
        1 << 64 | u128::from(if level.order.direction == Direction::Asc { word } else { !word })
    }

    fn compare(&self, depth: usize, a: u32, b: u32) -> std::cmp::Ordering {
        let (a, b) = (&self.index.documents[a], &self.index.documents[b]);
        let levels = self.levels.iter().skip(depth);
        let orders = levels.map(|level| level.order.compare(self.value_of(level, a), self.value_of(level, b)));
        orders.into_iter().find(|order| order.is_ne()).unwrap_or_else(|| a.id.cmp(&b.id))
    }

    /// Whether a document comes after the end of the previous page.
    fn is_after(&self, doc: u32) -> bool {
        let Some(after) = &self.after else {
            return true;
        };
        let document = &self.index.documents[doc];
        let pairs = self.levels.iter().zip(&after.values);
        let mut orders =
            pairs.map(|(level, value)| level.order.compare(self.value_of(level, document), value.as_deref()));
        orders.find(|order| order.is_ne()).unwrap_or_else(|| document.id.cmp(&after.id.to_u128())).is_gt()
    }
}
