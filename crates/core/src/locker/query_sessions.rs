//! Finds sessions. Any client that knows the id of a session can use its locks, so readers get another id.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Kind, ValueRef, fields};
use willow_query::Query;

use super::rows::SessionRow;
use crate::{
    answer::{Answer, Answered, Lookup},
    locker::Locker,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
    },
    table::Slot,
};

/// Reads a page of the sessions. They have no key values, only fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuerySessions {
    /// The query.
    pub query: Query,
}

declare_read! {
    QuerySessions as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

/// A session, without its secret id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedSession {
    /// Identifies it in lists.
    pub id: Id,
    /// The name that the holder gave itself.
    pub owner: Option<Box<str>>,
    /// How many locks it holds.
    pub locks: u64,
    /// How many locks it waits for.
    pub waiting: u64,
    /// Remaining lease, in ms. The full lease if it has not started, because an acquire still waits.
    pub expires_in_ms: u64,
}

impl Shown for ListedSession {
    fn bytes(&self) -> usize {
        self.owner.as_ref().map_or(0, |owner| owner.len())
    }
}

struct ListedRow<'a> {
    session: &'a SessionRow,
    now_ms: u64,
}

impl Answer for QuerySessions {
    type Input<'a> = &'a Locker;
    type Reply = Listing<ListedSession>;
    type Progress = PageRead<ListedSession>;

    fn answer(&self, page: &mut PageRead<ListedSession>, locker: &Locker, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let sessions = &locker.sessions;
        let row = |number, now_ms| {
            let session = sessions.get(Slot::at(number)).filter(|session| !session.ending)?;
            Some(ListedRow { session, now_ms })
        };
        let sessions = ScannedRows { scope: b"sessions", end: sessions.end().index(), rows: row, cost: |_| 1 };
        sessions.read(&self.query, page, lookup)
    }
}

impl ScannedRow for ListedRow<'_> {
    type View = ListedSession;

    fn id(&self) -> Id {
        Id::derive(Kind::Session, Some(Id::from_u128(self.session.id.0)), b"listed")
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Owned(KeyValues::none())
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        Some(match fields::field(key)? {
            "owner" => ValueRef::String(self.session.owner.as_deref()?),
            "locks" => ValueRef::U64(self.session.held.len() as u64),
            "waiting" => ValueRef::U64(self.session.wanted.len() as u64),
            "expires_in_ms" => ValueRef::U64(self.session.expires_in_ms(self.now_ms)),
            _ => return None,
        })
    }

    fn view(&self) -> ListedSession {
        ListedSession {
            id: self.id(),
            owner: self.session.owner.clone(),
            locks: self.session.held.len() as u64,
            waiting: self.session.wanted.len() as u64,
            expires_in_ms: self.session.expires_in_ms(self.now_ms),
        }
    }
}
