//! Pages whose query picks by round robin.

use willow_query::Query;

use super::{Listing, PageRead, Source};
use crate::{
    Feature, Refusal,
    answer::{Answered, Lookup, Step},
    cursor::{AdvanceCursor, CursorName, Match, Matches, Stop},
};

/// The progress of a round-robin lookup.
#[derive(Debug)]
pub(crate) struct RoundRobin<V> {
    search: Search,
    /// Number of searches so far.
    searches: usize,
    /// Whether the cursor is being moved to one of the matches.
    is_moving: bool,
    /// The picked resource, once it is known.
    picked: Option<Listing<V>>,
    /// Counts all matches if the query asks for it, and finds unknown keys.
    all: PageRead<V>,
}

impl<V> RoundRobin<V> {
    pub(crate) fn new(name: CursorName) -> Self {
        let (search, all) = (Search::new(name, MATCHES_FIRST), PageRead::default());
        Self { search, searches: 1, is_moving: false, picked: None, all }
    }

    pub(crate) fn step(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) -> Answered<Listing<V>> {
        if std::mem::take(&mut self.is_moving) {
            self.picked = Self::show_picked(source, lookup)?;
            if self.picked.is_none() {
                self.search_again()?;
            }
        }
        if self.picked.is_none() {
            self.search.step(query, source, lookup);
            if self.search.state == State::Searching {
                return Ok(Step::Continue);
            }
            if let Some(command) = self.search.command() {
                self.is_moving = true;
                return Ok(Step::MoveCursor(command));
            }
        }
        let mut listing = self.picked.take().unwrap_or_default();
        if query.count || listing.items.is_empty() {
            let all = Query { pick: None, limit: 1, ..query.clone() };
            let Step::Done(all) = source.read(&all, &mut self.all, lookup)? else {
                self.picked = Some(listing);
                return Ok(Step::Continue);
            };
            (listing.count, listing.unknown_keys) = (all.count, all.unknown_keys);
        }
        Ok(Step::Done(listing))
    }

    /// The resource to which the cursor was moved. `None` if others took all matches, or if the resource is gone.
    fn show_picked(source: &impl Source<V>, lookup: Lookup<'_>) -> Result<Option<Listing<V>>, Refusal> {
        let Some(id) = lookup.advanced.and_then(|advanced| advanced.id) else { return Ok(None) };
        let only = Query { ids: Some(vec![id]), limit: 1, ..Query::default() };
        let mut page = PageRead::default();
        loop {
            if let Step::Done(listing) = source.read(&only, &mut page, lookup)? {
                return Ok(Some(listing).filter(|listing| !listing.items.is_empty()));
            }
        }
    }

    /// Searches again from the current position of the cursor, for more matches.
    fn search_again(&mut self) -> Result<(), Refusal> {
        if self.searches == SEARCHES {
            return Err(Refusal::CursorBusy);
        }
        self.searches += 1;
        self.search = Search::new(self.search.name.clone(), MATCHES_MAX.min(self.search.want * 2));
        Ok(())
    }
}

/// A search for the next matches after a cursor.
#[derive(Debug)]
struct Search {
    name: CursorName,
    /// Where the cursor was when the search started. `None` before that.
    from: Option<Option<Stop>>,
    /// Everything up to here was searched.
    at: Option<Stop>,
    /// The search has reached the end, and continues from the start.
    wrapped: bool,
    matches: Vec<Match>,
    state: State,
    want: usize,
}

impl Search {
    fn new(name: CursorName, want: usize) -> Self {
        let (matches, state) = (Vec::new(), State::Searching);
        Self { name, from: None, at: None, wrapped: false, matches, state, want }
    }

    /// The command that moves the cursor. `None` if nothing matches.
    fn command(&self) -> Option<AdvanceCursor> {
        let is_all = self.state == State::FoundAll;
        let (name, matches) = (self.name.clone(), self.matches.clone());
        (!matches.is_empty()).then(|| AdvanceCursor { name, from: self.from.flatten(), matches, is_all })
    }

    /// Continues the search, as far as one step allows.
    fn step<V>(&mut self, query: &Query, source: &impl Source<V>, lookup: Lookup<'_>) {
        if self.from.is_none() {
            self.at = lookup.cursors.last(&self.name);
            self.from = Some(self.at);
        }
        let Query { filter, key_count, matching, ids, .. } = query.clone();
        let limit = u32::try_from(self.want - self.matches.len()).unwrap_or(u32::MAX);
        // Ordered by id, without a pick.
        let query = Query { filter, key_count, matching, ids, limit, ..Query::default() };
        let mut matches = source.matches_after(&query, self.at, lookup.rows);
        if lookup.version.has(Feature::FiniteRounds) {
            for stop in matches.found.iter_mut().map(|found| &mut found.stop).filter(|stop| stop.place.is_some()) {
                let arrived = self.at.filter(|at| at.id == stop.id).and_then(|at| at.arrived);
                stop.arrived = arrived.or(Some(lookup.revision));
            }
        }
        self.take(matches);
    }

    fn take(&mut self, Matches { found, next }: Matches) {
        let from = self.from.flatten();
        // In the second part of the round, everything after the start was already searched.
        let is_seen = |stop: Stop| self.wrapped && from.is_some_and(|from| stop > from);
        let at_end = next.is_none_or(is_seen) || found.last().is_some_and(|last| is_seen(last.stop));
        let new: Vec<Match> = found.into_iter().filter(|found| !is_seen(found.stop)).collect();
        self.matches.extend(new);
        self.at = next;
        if self.matches.len() >= self.want {
            self.state = State::FoundSome;
        } else if at_end && !self.wrapped && from.is_some() {
            (self.wrapped, self.at) = (true, None);
        } else if at_end {
            self.state = State::FoundAll;
        } else if !self.matches.is_empty() {
            self.state = State::FoundSome;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Searching,
    /// There may be more matches.
    FoundSome,
    FoundAll,
}

/// Number of matches in the first search, and the most if others keep taking them.
const MATCHES_FIRST: usize = 32;

const MATCHES_MAX: usize = 1024;

/// How often a lookup searches again if others take everything that it finds.
const SEARCHES: usize = 10;
