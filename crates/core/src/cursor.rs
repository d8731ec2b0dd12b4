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
}

/// A match that a round-robin lookup can pick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Match {
    pub(crate) id: Id,
    /// The new position of the cursor, if this match is picked.
    pub(crate) stop: Stop,
}

impl AdvanceCursor {
    /// The first match after the current position of the cursor.
    pub(crate) fn pick(&self, now: Option<Stop>) -> Option<Match> {
        // Matches are in the order of the search: from its start to the end, then from the beginning to its start.
        let rank = |stop: Stop| (self.from.is_some_and(|from| stop <= from), stop);
        let next = match now {
            Some(now) if Some(now) != self.from => self.matches.iter().find(|next| rank(next.stop) > rank(now)),
            _ => self.matches.first(),
        };
        next.or_else(|| self.matches.first().filter(|_| self.is_all)).copied()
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
    /// Derived: the cursors by the time of their last use. Identities share the capacity.
    by_use: SharedCapacity<Option<IdentityNumber>, (Revision, Slot<Cursor>)>,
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
        *by_use = SharedCapacity::default();
        rows.iter().for_each(|(slot, cursor)| by_use.insert(cursor.name.identity(), (cursor.used, slot), 1));
    }
}
