//! Named cursors for round robins, and lookups that use them.
//!
//! ```text
//!  reader ── where does the cursor stand? which are the next matches? ──► RoundRobin     (reads, in steps)
//!     ▲                                                                       │
//!     │ others took all of them: look again                                   ▼
//!     └──────────────────────────── AdvanceCursor: the first that nobody has taken meanwhile   (log)
//! ```
//! A search may have to read everything that is stored, so it does not go through the log. Only the move of the cursor
//! is a command. The command contains several matches, so that many callers can use a cursor at the same time.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::Query;

use crate::{
    Command, Context, Operation, Outcome, Refusal, Space,
    access::IdentityNumber,
    limits,
    paging::indexed::{Listing, PageRead, Source},
    read::{Answered, Lookup, Step},
    shared_room::SharedRoom,
    table::{Row, Slot, Table},
};

/// Number of matches in the first search, and the most if others keep taking them.
const MATCHES_FIRST: usize = 32;
const MATCHES_MAX: usize = 1024;
/// How often a lookup searches again if others take everything that it finds.
const SEARCHES: usize = 10;

/// Moves a named cursor to the next match that nobody has taken. Comes from [`Step::MoveCursor`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AdvanceCursor {
    name: CursorName,
    /// Where the search started.
    from: Option<Stop>,
    /// The next matches after that, in order.
    matches: Vec<Match>,
    /// Whether these are all matches. Then the first one follows the last one.
    is_all: bool,
}

/// A match that a round-robin lookup can pick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Match {
    pub(crate) id: Id,
    /// The new place of the cursor, if this match is picked.
    pub(crate) stop: Stop,
}

/// The result of moving a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advanced {
    /// The picked resource. `None` if others have taken all matches in the command. Then a new search is needed.
    pub id: Option<Id>,
}

impl From<AdvanceCursor> for Command {
    fn from(request: AdvanceCursor) -> Self {
        Self::AdvanceCursor(request)
    }
}

impl Operation for AdvanceCursor {
    type Reply = Advanced;

    fn reply(outcome: Outcome) -> Option<Advanced> {
        if let Outcome::Cursor(advanced) = outcome { Some(advanced) } else { None }
    }
}

impl AdvanceCursor {
    /// The first match after the current place of the cursor.
    fn pick(&self, now: Option<Stop>) -> Option<Match> {
        // Matches are in the order of the search: from its start to the end, then from the beginning to its start.
        let rank = |stop: Stop| (self.from.is_some_and(|from| stop <= from), stop);
        let next = match now {
            Some(now) if Some(now) != self.from => self.matches.iter().find(|next| rank(next.stop) > rank(now)),
            _ => self.matches.first(),
        };
        next.or_else(|| self.matches.first().filter(|_| self.is_all)).copied()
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
    /// The search has reached the end, and continues from the beginning.
    wrapped: bool,
    matches: Vec<Match>,
    state: State,
    want: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Searching,
    /// There may be more matches.
    FoundSome,
    FoundAll,
}

/// Matches in the order of the round.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    pub(crate) found: Vec<Match>,
    /// Where to continue. `None` if these are the last matches.
    pub(crate) next: Option<Stop>,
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
        self.take(source.matches_after(&query, self.at, lookup.rows));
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

    /// Searches again from the current place of the cursor, for more matches.
    fn search_again(&mut self) -> Result<(), Refusal> {
        if self.searches == SEARCHES {
            return Err(Refusal::CursorBusy);
        }
        self.searches += 1;
        self.search = Search::new(self.search.name.clone(), MATCHES_MAX.min(self.search.want * 2));
        Ok(())
    }
}

impl Space {
    /// The next place of a cursor, without moving it.
    pub(crate) fn next_of_cursor(&self, command: &AdvanceCursor) -> Advanced {
        Advanced { id: command.pick(self.cursors.last(&command.name)).map(|next| next.id) }
    }

    pub(crate) fn advance_cursor(&mut self, command: AdvanceCursor) -> Advanced {
        let next = command.pick(self.cursors.last(&command.name));
        if let Some(Match { stop, .. }) = next {
            self.cursors.advance(command.name, stop, &mut self.cx);
        }
        Advanced { id: next.map(|next| next.id) }
    }
}

/// The place of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Stop {
    /// This resource. For items, this channel.
    pub(crate) id: Id,
    /// For items: the inverse priority and the position of the last one, because it may be gone next time.
    pub(crate) place: Option<(i32, i64)>,
}

impl Stop {
    pub(crate) const fn at(id: Id) -> Self {
        Self { id, place: None }
    }
}

/// A stored cursor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    name: CursorName,
    last: Stop,
    used: Revision,
}

/// The name of a cursor, and what it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct CursorName {
    scope: Box<[u8]>,
    cursor: Box<str>,
}

impl CursorName {
    pub(crate) fn new(scope: &[u8], cursor: &str) -> Self {
        Self { scope: scope.into(), cursor: cursor.into() }
    }

    /// The identity that it belongs to, if any.
    fn identity(&self) -> Option<IdentityNumber> {
        IdentityNumber::of_name(&self.cursor)
    }
}

impl Row for Cursor {
    type Key = CursorName;
    fn key(&self) -> CursorName {
        self.name.clone()
    }
}

/// Named cursors of lookups or of dequeues.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    pub(crate) rows: Table<Cursor>,
    /// Derived: the cursors by the time of their last use. Identities share the room.
    by_use: SharedRoom<Option<IdentityNumber>, (Revision, Slot<Cursor>)>,
}

impl Cursors {
    pub(crate) fn last(&self, name: &CursorName) -> Option<Stop> {
        self.rows.by_key(name).map(|cursor| cursor.last)
    }

    pub(crate) fn advance(&mut self, name: CursorName, last: Stop, cx: &mut Context) {
        let used = cx.next_revision();
        if let Some(slot) = self.rows.slot(&name) {
            let cursor = self.rows.get_mut(slot).expect("its slot was just found");
            let identity = cursor.name.identity();
            self.by_use.remove(identity, (cursor.used, slot), 1);
            (cursor.last, cursor.used) = (last, used);
            self.by_use.insert(identity, (used, slot), 1);
            return;
        }
        if self.rows.len() >= limits::CURSORS
            && let Some((used, slot)) = self.by_use.next_to_go(cx.version)
            && let Some(cursor) = self.rows.remove(slot)
        {
            self.by_use.remove(cursor.name.identity(), (used, slot), 1);
        }
        let identity = name.identity();
        let slot = self.rows.insert(Cursor { name, last, used });
        self.by_use.insert(identity, (used, slot), 1);
    }

    pub(crate) fn rebuild(&mut self) {
        let Self { rows, by_use } = self;
        *by_use = SharedRoom::default();
        rows.iter().for_each(|(slot, cursor)| by_use.insert(cursor.name.identity(), (cursor.used, slot), 1));
    }
}
