//! Pages whose query picks by round robin.
//!
//! ```text
//!  search the next matches ─► measure them ─► move the cursor ─► show the picked ones ─► count
//!     ▲                                              │
//!     └──────────── others took too many ────────────┘
//! ```
//! The command knows the size of each match, so the cursor never passes one for which the page has no space.

use std::collections::{BTreeSet, VecDeque};

use willow_model::Id;
use willow_query::Query;

use super::{BYTES_PER_ROW, Listing, PageRead, Source};
use crate::{
    Feature, LogVersion, Refusal,
    answer::{Answered, Lookup, Step},
    cursor::{AdvanceCursor, Advanced, CursorName, Match, Matches, PageSize, Stop},
    limits,
};

/// Matches that the first search finds besides twice the limit, in case others take some of them.
const SPARE_MATCHES: usize = 30;
/// If others keep taking the matches, a search finds up to this many, or those for [`PAGES_MAX`] pages.
const MATCHES_MAX: usize = 1024;
const PAGES_MAX: usize = 4;
/// How often a lookup searches again if others take everything that it finds.
const SEARCHES: usize = 10;
/// The cost of reading a resource by its id, in rows.
const ROWS_BY_ID: usize = 32;

/// The progress of a round-robin lookup.
#[derive(Debug)]
pub(crate) struct RoundRobin<V> {
    search: Search,
    /// Number of searches so far.
    searches: usize,
    stage: Stage,
    picked: Listing<V>,
    /// Counts all matches if the query asks for it, and finds unknown keys.
    all: PageRead<V>,
}

#[derive(Debug)]
enum Stage {
    Search,
    /// Notes the sizes of the matches, from this one on.
    Measure(usize),
    /// The cursor is being moved.
    Move,
    /// These were picked, and are still to be shown.
    Show(VecDeque<Id>),
    Count,
}

impl<V> RoundRobin<V> {
    pub(crate) fn new(name: CursorName, query: &Query, version: LogVersion) -> Self {
        let (name, shared) = match version.has(Feature::CursorsByQuery) {
            true => (name.for_conditions(&query.hash_of_conditions()), Some(name)),
            false => (name, None),
        };
        let has_limit = query.explicit_limit().is_some() && version.has(Feature::RoundRobinLimits);
        let limit = if has_limit { query.page_limit() } else { 1 };
        let search = Search::new(name, shared, limit, 2 * limit + SPARE_MATCHES);
        Self { search, searches: 1, stage: Stage::Search, picked: Listing::default(), all: PageRead::default() }
    }

    pub(crate) fn step(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        let mut rows = lookup.rows;
        while rows > 0 {
            match &mut self.stage {
                Stage::Search => {
                    self.search.step(query, source, lookup);
                    if self.search.state == State::Searching {
                        break;
                    }
                    self.stage = if self.search.matches.is_empty() { Stage::Count } else { Stage::Measure(0) };
                }
                Stage::Measure(next) => {
                    let Some(found) = self.search.matches.get_mut(*next).filter(|_| self.search.limit > 1) else {
                        self.stage = Stage::Move;
                        return Ok(Step::MoveCursor(self.search.command()));
                    };
                    found.bytes = saturating_u32(read_by_id(found.id, source, lookup, &mut rows)?.bytes);
                    *next += 1;
                }
                Stage::Move => self.stage = Stage::Show(self.search.picked(lookup.advanced.unwrap_or_default())),
                Stage::Show(ids) => match ids.pop_front() {
                    Some(id) => {
                        let mut one = read_by_id(id, source, lookup, &mut rows)?;
                        self.picked.bytes += one.bytes;
                        self.picked.items.append(&mut one.items);
                    }
                    // Others took the matches, or the picked ones are gone.
                    None if self.picked.items.is_empty() => self.search_again()?,
                    None => self.stage = Stage::Count,
                },
                Stage::Count => {
                    if query.count || self.picked.items.is_empty() {
                        let all = Query { pick: None, limit: 1, asks_default_limit: false, ..query.clone() };
                        let Step::Done(all) = source.read(&all, &mut self.all, lookup)? else { break };
                        (self.picked.count, self.picked.unknown_keys) = (all.count, all.unknown_keys);
                    }
                    return Ok(Step::Done(std::mem::take(&mut self.picked)));
                }
            }
        }
        Ok(Step::Continue)
    }

    /// Searches again from the current position of the cursor, for more matches.
    fn search_again(&mut self) -> Result<(), Refusal> {
        if self.searches == SEARCHES {
            return Err(Refusal::CursorBusy);
        }
        self.searches += 1;
        let Search { name, shared, limit, want, .. } = &self.search;
        let want = MATCHES_MAX.max(PAGES_MAX * limit).min(want * 2);
        (self.search, self.stage) = (Search::new(name.clone(), shared.clone(), *limit, want), Stage::Search);
        Ok(())
    }
}

/// A page with this resource. It is empty if the resource is gone.
fn read_by_id<V>(id: Id, source: &impl Source<V>, lookup: Lookup<'_>, rows: &mut usize) -> Result<Listing<V>, Refusal> {
    let only = Query { ids: Some(vec![id]), limit: 1, ..Query::default() };
    let mut page = PageRead::default();
    loop {
        if let Step::Done(listing) = source.read(&only, &mut page, lookup)? {
            *rows = rows.saturating_sub(ROWS_BY_ID + listing.bytes / BYTES_PER_ROW);
            return Ok(listing);
        }
    }
}

fn saturating_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// A search for the next matches after a cursor.
#[derive(Debug)]
struct Search {
    name: CursorName,
    /// Says where to start if the cursor is new.
    shared: Option<CursorName>,
    /// Where the cursor was when the search started. `None` before that.
    from: Option<Option<Stop>>,
    /// Everything up to here was searched.
    at: Option<Stop>,
    /// The search has reached the end, and continues from the start.
    wrapped: bool,
    matches: Vec<Match>,
    /// Their ids. An item that moves during the search can be found twice.
    ids: BTreeSet<Id>,
    state: State,
    /// How many matches are picked.
    limit: usize,
    /// How many matches are searched for, as long as they are easy to find.
    want: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Searching,
    /// There may be more matches.
    FoundSome,
    FoundAll,
}

impl Search {
    fn new(name: CursorName, shared: Option<CursorName>, limit: usize, want: usize) -> Self {
        let (matches, ids, state) = (Vec::new(), BTreeSet::new(), State::Searching);
        Self { name, shared, from: None, at: None, wrapped: false, matches, ids, state, limit, want }
    }

    /// The command that moves the cursor.
    fn command(&self) -> AdvanceCursor {
        let page = PageSize { matches: saturating_u32(self.limit), bytes: saturating_u32(limits::PAGE_BYTES) };
        AdvanceCursor {
            name: self.name.clone(),
            from: self.from.flatten(),
            matches: self.matches.clone(),
            is_all: self.state == State::FoundAll,
            shared: self.shared.clone(),
            page: (self.limit > 1).then_some(page),
        }
    }

    /// The matches that the command has picked.
    fn picked(&self, Advanced { id, more }: Advanced) -> VecDeque<Id> {
        let ids = self.matches.iter().map(|found| found.id);
        ids.clone().chain(ids).skip_while(|other| Some(*other) != id).take(1 + more as usize).collect()
    }

    /// Continues the search, as far as one step allows.
    fn step<V>(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) {
        if self.from.is_none() {
            self.at = lookup.cursors.last(&self.name).or_else(|| lookup.cursors.last(self.shared.as_ref()?));
            self.from = Some(self.at);
        }
        let query = Query { limit: saturating_u32(self.want - self.matches.len()), ..query.conditions() };
        let mut matches = source.matches_after(&query, self.at, lookup.rows);
        if lookup.version.has(Feature::FiniteRounds) {
            let stops = matches.found.iter_mut().map(|found| &mut found.stop).chain(&mut matches.next);
            for stop in stops.filter(|stop| stop.place.is_some()) {
                let arrived = self.at.filter(|at| at.id == stop.id).and_then(|at| at.arrived);
                stop.arrived = arrived.or(Some(lookup.revision));
            }
        }
        self.take(matches);
    }

    fn take(&mut self, Matches { found, next }: Matches) {
        let (from, wrapped) = (self.from.flatten(), self.wrapped);
        // In the second part of the round, everything after the start was already searched.
        let is_seen = |stop: Stop| wrapped && from.is_some_and(|from| stop > from);
        let at_end = next.is_none_or(is_seen) || found.last().is_some_and(|last| is_seen(last.stop));
        self.matches.extend(found.into_iter().filter(|found| !is_seen(found.stop) && self.ids.insert(found.id)));
        self.at = next;
        if self.matches.len() >= self.want {
            self.state = State::FoundSome;
        } else if at_end && !wrapped && from.is_some() {
            (self.wrapped, self.at) = (true, None);
        } else if at_end {
            self.state = State::FoundAll;
        } else if self.matches.len() >= self.needed() {
            self.state = State::FoundSome;
        }
    }

    /// With this many matches, the search ends after its step. One step finds at most a page, so a search for several pages
    /// goes on.
    fn needed(&self) -> usize {
        if self.limit == 1 { 1 } else { self.limit.max(self.want / 2) }
    }
}
