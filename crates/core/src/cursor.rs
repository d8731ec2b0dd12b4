//! Named cursors for round robins, and lookups that use them.
//!
//! ```text
//!  reader ── where does the cursor stand? which are the next matches? ──► RoundRobin     (reads, in steps)
//!     ▲                                                                       │
//!     │ others took all of them: look again                                   ▼
//!     └──────────────────────────── AdvanceCursor: the first that no reader has taken meanwhile   (log)
//! ```
//! A search may have to read everything that is stored, so it does not go through the log. Only the move of the cursor
//! is a command. The command contains several matches, so that many callers can use a cursor at the same time.
//!
//! A name has one cursor for each set of conditions, so that queries do not take each other's turns. It also has a shared
//! cursor, which follows all of them. New conditions start there. Otherwise, a caller whose conditions change with every
//! call would always get the first match.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use crate::{
    Context,
    access::identity::IdentityNumber,
    limits,
    shared_capacity::SharedCapacity,
    table::{Row, Slot, Table},
};

pub use crate::types::outcome::Advanced;

/// Moves a named cursor to the next match that no reader has taken. Comes from [`crate::answer::Step::MoveCursor`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AdvanceCursor {
    pub(crate) name: CursorName,
    /// Where the search started.
    pub(crate) from: Option<Stop>,
    /// The next matches after that, in order.
    pub(crate) matches: Vec<Match>,
    /// Whether these are all matches. Then the first one follows the last one.
    pub(crate) is_all: bool,
    /// The shared cursor of the name, which moves along.
    #[serde(rename = "+10 shared")]
    pub(crate) shared: Option<CursorName>,
    /// How many matches to pick, if more than one.
    #[serde(rename = "+10 page")]
    pub(crate) page: Option<PageSize>,
}

declare! {
    AdvanceCursor as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// A page is full when it has this many matches, or this many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageSize {
    pub(crate) matches: u32,
    pub(crate) bytes: u32,
}

/// A match that a round-robin lookup can pick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Match {
    pub(crate) id: Id,
    /// The new position of the cursor, if this match is picked.
    pub(crate) stop: Stop,
    /// Its size on a page. 0 if only one match is picked.
    #[serde(rename = "+10 bytes")]
    pub(crate) bytes: u32,
}

impl Match {
    pub(crate) const fn new(id: Id, stop: Stop) -> Self {
        Self { id, stop, bytes: 0 }
    }
}

impl AdvanceCursor {
    /// The matches after the current position of the cursor, and its new position. `None` if too few are left for the page.
    fn pick(&self, now: Option<Stop>) -> Option<(Advanced, Stop)> {
        // Matches are in the order of the search: from its start to the end, then from the beginning to its start.
        let rank = |stop: Stop| (self.from.is_some_and(|from| stop <= from), stop);
        let taken = match now {
            Some(now) if Some(now) != self.from => {
                self.matches.iter().take_while(|next| rank(next.stop) <= rank(now)).count()
            }
            _ => 0,
        };
        let (before, after) = self.matches.split_at(taken);
        let mut rest = after.iter().chain(if self.is_all { before } else { &[] });
        let first = rest.next()?;
        let (mut last, mut more, mut bytes) = (first, 0, first.bytes);
        while self.page.is_some_and(|page| more + 1 < page.matches && bytes < page.bytes) {
            match rest.next() {
                Some(next) => (last, more, bytes) = (next, more + 1, bytes.saturating_add(next.bytes)),
                None if self.is_all => break,
                None => return None,
            }
        }
        Some((Advanced { id: Some(first.id), more }, last.stop))
    }
}

/// Matches in the order of the round.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    pub(crate) found: Vec<Match>,
    /// Where to continue. `None` if these are the last matches.
    pub(crate) next: Option<Stop>,
}

/// The position of a cursor. Two are compared without `arrived`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Stop {
    /// This resource. For items, this channel.
    pub(crate) id: Id,
    /// For items: the inverse priority and the position of the last one, because it may be gone next time.
    pub(crate) place: Option<(i32, i64)>,
    /// For items: when the cursor came to this channel. Later items wait for the next round, so a growing channel cannot keep it.
    #[serde(rename = "+9 arrived")]
    pub(crate) arrived: Option<Revision>,
}

impl Stop {
    pub(crate) const fn at(id: Id) -> Self {
        Self { id, place: None, arrived: None }
    }

    pub(crate) const fn within(id: Id, place: (i32, i64)) -> Self {
        Self { id, place: Some(place), arrived: None }
    }
}

impl Ord for Stop {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.id, self.place).cmp(&(other.id, other.place))
    }
}

impl PartialOrd for Stop {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Stop {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Stop {}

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

    /// The cursor with this name for one set of conditions, given by their hash.
    pub(crate) fn for_conditions(&self, hash: &[u8]) -> Self {
        Self::new(&[&self.scope, &b" where "[..], hash].concat(), &self.cursor)
    }

    /// The identity that it belongs to, if any.
    fn identity(&self) -> Option<IdentityNumber> {
        IdentityNumber::of_name(&self.cursor)
    }
}

impl Cursor {
    /// Whether it goes through a collection that belongs to this parent.
    pub(crate) fn is_within(&self, parent: Id) -> bool {
        let of_parent = scope(b"", parent);
        self.name.scope.windows(of_parent.len()).any(|part| part == of_parent)
    }
}

/// The scope of page tokens and cursors for a collection that belongs to a parent.
pub(crate) fn scope(collection: &[u8], parent: Id) -> Vec<u8> {
    [collection, b" of ", parent.as_bytes()].concat()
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
    /// Derived: the cursors by the time of their last use. Identities share the capacity.
    by_use: SharedCapacity<Option<IdentityNumber>, (Revision, Slot<Cursor>)>,
}

impl Cursors {
    pub(crate) fn last(&self, name: &CursorName) -> Option<Stop> {
        self.rows.by_key(name).map(|cursor| cursor.last)
    }

    /// What the command would pick, without moving a cursor.
    pub(crate) fn peek(&self, command: &AdvanceCursor) -> Advanced {
        command.pick(self.last(&command.name)).map(|(picked, _)| picked).unwrap_or_default()
    }

    pub(crate) fn apply(&mut self, command: AdvanceCursor, cx: &mut Context) -> Advanced {
        let Some((picked, last)) = command.pick(self.last(&command.name)) else { return Advanced::default() };
        for name in [Some(command.name), command.shared].into_iter().flatten() {
            self.advance(name, last, cx);
        }
        picked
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
        *by_use = SharedCapacity::default();
        rows.iter().for_each(|(slot, cursor)| by_use.insert(cursor.name.identity(), (cursor.used, slot), 1));
    }
}
