//! The last holders of each lock, so that "who had it at 3 o'clock?" has an answer.
//!
//! A lock keeps [`limits::PAST_HOLDERS`] of them, and all locks of a space share [`limits::LOCK_HISTORY_BYTES`]. If that is not
//! enough, whole locks are forgotten. Programs that lock each order for a millisecond must not push out yesterday's deployment. So
//! the longer a lock was held, the longer it is remembered.

use std::{
    borrow::Cow,
    cell::OnceCell,
    collections::{BTreeSet, VecDeque},
};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Kind, Revision, ValueRef, fields};
use willow_query::{Direction, Missing, OrderBy, Query};

use super::{Locker, Mode, holders::Holder, rows::Lock};
use crate::{
    Context, Feature,
    answer::{Answer, Answered, Lookup},
    limits,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
    },
    table::{Row, Slot, Table},
    time_shift::shift_fields,
};

pub use willow_model::words::GrantEnd;

/// Memory of a lock's history besides its key values and its grants.
const ROW_BYTES: usize = 200;
/// Memory of a grant besides the name of its owner.
const GRANT_BYTES: usize = 80;
/// A lock is remembered longer than others by so many times the time that it was held.
const REMEMBERED_TIMES: u64 = 1000;
/// But not by more than this.
const REMEMBERED_MAX_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// The grants of a lock that have ended.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LockHistory {
    lock: Id,
    pub(super) key_values: KeyValues,
    /// In the order in which they ended.
    grants: VecDeque<PastGrant>,
    /// The lock with the smallest number is forgotten first.
    rank: u64,
}

impl Row for LockHistory {
    type Key = Id;
    fn key(&self) -> Id {
        self.lock
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct PastGrant {
    owner: Option<Box<str>>,
    mode: Mode,
    token: Revision,
    since_ms: u64,
    until_ms: u64,
    end: GrantEnd,
}

shift_fields! {
    LockHistory { lock, key_values, grants, rank: log_time }
    PastGrant { owner, mode, token, since_ms: log_time, until_ms: log_time, end }
}

impl PastGrant {
    fn bytes(&self) -> usize {
        GRANT_BYTES + self.owner.as_ref().map_or(0, |owner| owner.len())
    }
}

impl LockHistory {
    fn bytes(&self) -> usize {
        ROW_BYTES + self.key_values.as_bytes().len() + self.grants.iter().map(PastGrant::bytes).sum::<usize>()
    }
}

/// The histories of all locks of a space.
#[derive(Debug, Default)]
pub(super) struct Histories {
    pub(super) rows: Table<LockHistory>,
    /// Derived, like `bytes`.
    by_rank: BTreeSet<(u64, Slot<LockHistory>)>,
    bytes: usize,
}

impl Histories {
    pub(super) fn rebuild(&mut self) {
        self.by_rank = self.rows.iter().map(|(slot, row)| (row.rank, slot)).collect();
        self.bytes = self.rows.iter().map(|(_, row)| row.bytes()).sum();
    }

    fn add(&mut self, lock: &Lock, grant: PastGrant) {
        let slot = self.rows.slot(&lock.id).unwrap_or_else(|| {
            let row =
                LockHistory { lock: lock.id, key_values: lock.key_values.clone(), grants: VecDeque::new(), rank: 0 };
            self.bytes += row.bytes();
            self.rows.insert(row)
        });
        let row = self.rows.get_mut(slot).expect("it was just found");
        let held_ms = grant.until_ms.saturating_sub(grant.since_ms);
        let rank = grant.until_ms.saturating_add(held_ms.saturating_mul(REMEMBERED_TIMES).min(REMEMBERED_MAX_MS));
        if rank > row.rank || row.grants.is_empty() {
            self.by_rank.remove(&(std::mem::replace(&mut row.rank, rank), slot));
            self.by_rank.insert((rank, slot));
        }
        if row.grants.len() == limits::PAST_HOLDERS {
            self.bytes -= row.grants.pop_front().map_or(0, |oldest| oldest.bytes());
        }
        self.bytes += grant.bytes();
        // Most locks have a single grant, and would get space for four.
        row.grants.reserve_exact(usize::from(row.grants.is_empty()));
        row.grants.push_back(grant);
        self.trim();
    }

    pub(super) fn insert(&mut self, row: LockHistory) {
        self.bytes += row.bytes();
        self.by_rank.insert((row.rank, self.rows.insert(row)));
        self.trim();
    }

    pub(super) fn remove(&mut self, slot: Slot<LockHistory>) {
        if let Some(row) = self.rows.remove(slot) {
            self.bytes -= row.bytes();
            self.by_rank.remove(&(row.rank, slot));
        }
    }

    fn trim(&mut self) {
        while self.bytes > limits::LOCK_HISTORY_BYTES
            && let Some((_, forgotten)) = self.by_rank.pop_first()
        {
            self.bytes -= self.rows.remove(forgotten).map_or(0, |row| row.bytes());
        }
    }
}

impl Locker {
    /// Remembers a grant that ends now.
    pub(super) fn remember(&mut self, lock: Slot<Lock>, holder: &Holder, end: GrantEnd, cx: &Context) {
        if !cx.has(Feature::LockHistory) {
            return;
        }
        let Holder { session, mode, token, since_ms, .. } = *holder;
        let owner = self.sessions.by_key(&session).and_then(|session| session.owner.clone());
        let lock = self.locks.get(lock).expect("the caller's lock is stored");
        self.histories.add(lock, PastGrant { owner, mode, token, since_ms, until_ms: cx.now_ms, end });
    }
}

/// Reads a page of those who have had locks lately, or still have them. Without an order, the latest grants come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryLockHistory {
    /// The query. Its keys are those of the locks.
    pub query: Query,
}

declare_read! {
    QueryLockHistory as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

/// A past holder of a lock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PastHolder {
    /// The id of the lock.
    pub lock: Id,
    /// Its key values.
    pub key_values: KeyValues,
    /// The name that the holder gave itself.
    pub owner: Option<Box<str>>,
    /// How it held the lock.
    pub mode: Mode,
    /// Its fencing token.
    pub token: Revision,
    /// When it got the lock, in ms before now.
    pub began_ago_ms: u64,
    /// For how long it had the lock, in ms.
    pub held_for_ms: u64,
    /// How this ended.
    pub end: GrantEnd,
}

impl Shown for PastHolder {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

struct GrantRow<'a> {
    lock: Id,
    /// The id as text, if a query asks for it.
    lock_text: OnceCell<String>,
    key_values: &'a KeyValues,
    owner: Option<&'a str>,
    mode: Mode,
    token: Revision,
    began_ago_ms: u64,
    ended_ago_ms: u64,
    end: GrantEnd,
}

impl QueryLockHistory {
    /// The query, with the default order if it has none.
    #[must_use]
    pub fn ordered(&self) -> Cow<'_, Query> {
        let has_order = !self.query.order_by.is_empty() || self.query.pick.is_some();
        if has_order { Cow::Borrowed(&self.query) } else { Cow::Owned(latest_first(&self.query)) }
    }
}

impl Answer for QueryLockHistory {
    type Input<'a> = &'a Locker;
    type Reply = Listing<PastHolder>;
    type Progress = PageRead<PastHolder>;

    fn answer(&self, page: &mut PageRead<PastHolder>, locker: &Locker, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let query = self.ordered();
        // Even numbers are slots of histories, and odd ones are slots of locks.
        let past = |number: usize| locker.histories.rows.get(Slot::at(number / 2)).filter(|_| number.is_multiple_of(2));
        let held = |number: usize| locker.locks.get(Slot::at(number / 2)).filter(|_| !number.is_multiple_of(2));
        let grants = ScannedRows {
            scope: b"lock history",
            end: 2 * locker.histories.rows.end().index().max(locker.locks.end().index()),
            rows: |number, now_ms| {
                let past = past(number).into_iter().flat_map(move |history| past_rows(history, now_ms));
                past.chain(held(number).into_iter().flat_map(move |lock| locker.held_rows(lock, now_ms)))
            },
            cost: |number| {
                1 + past(number).map_or(0, |past| past.grants.len())
                    + held(number).map_or(0, |lock| lock.holders.len().min(super::HOLDERS_SHOWN))
            },
        };
        grants.read(&query, page, lookup)
    }
}

fn latest_first(query: &Query) -> Query {
    let key = Key::new(fields::key_of("token")).expect("the name of a field is a key");
    Query { order_by: vec![OrderBy { key, direction: Direction::Desc, missing: Missing::Last }], ..query.clone() }
}

fn past_rows(history: &LockHistory, now_ms: u64) -> impl Iterator<Item = GrantRow<'_>> {
    history.grants.iter().map(move |grant| GrantRow {
        lock: history.lock,
        lock_text: OnceCell::new(),
        key_values: &history.key_values,
        owner: grant.owner.as_deref(),
        mode: grant.mode,
        token: grant.token,
        began_ago_ms: now_ms.saturating_sub(grant.since_ms),
        ended_ago_ms: now_ms.saturating_sub(grant.until_ms),
        end: grant.end,
    })
}

impl Locker {
    fn held_rows<'a>(&'a self, lock: &'a Lock, now_ms: u64) -> impl Iterator<Item = GrantRow<'a>> {
        lock.holders.iter().take(super::HOLDERS_SHOWN).map(move |holder| GrantRow {
            lock: lock.id,
            lock_text: OnceCell::new(),
            key_values: &lock.key_values,
            owner: self.sessions.by_key(&holder.session).and_then(|session| session.owner.as_deref()),
            mode: holder.mode,
            token: holder.token,
            began_ago_ms: now_ms.saturating_sub(holder.since_ms),
            ended_ago_ms: 0,
            end: GrantEnd::Held,
        })
    }
}

impl GrantRow<'_> {
    const fn held_for_ms(&self) -> u64 {
        self.began_ago_ms.saturating_sub(self.ended_ago_ms)
    }
}

impl ScannedRow for GrantRow<'_> {
    type View = PastHolder;

    fn id(&self) -> Id {
        Id::derive(Kind::Lock, Some(self.lock), &self.token.0.to_be_bytes())
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Borrowed(self.key_values)
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        match fields::field(key) {
            None => self.key_values.get(key),
            Some("lock") => Some(ValueRef::String(self.lock_text.get_or_init(|| self.lock.to_string()))),
            Some("owner") => self.owner.map(ValueRef::String),
            Some("token") => Some(ValueRef::U64(self.token.0)),
            Some("began_ago_ms") => Some(ValueRef::U64(self.began_ago_ms)),
            Some("ended_ago_ms") => Some(ValueRef::U64(self.ended_ago_ms)),
            Some("held_for_ms") => Some(ValueRef::U64(self.held_for_ms())),
            Some("end") => Some(ValueRef::String(self.end.as_str())),
            Some(_) => None,
        }
    }

    fn view(&self) -> PastHolder {
        let Self { lock, mode, token, began_ago_ms, end, .. } = *self;
        let (key_values, owner) = (self.key_values.clone(), self.owner.map(Into::into));
        PastHolder { lock, key_values, owner, mode, token, began_ago_ms, held_for_ms: self.held_for_ms(), end }
    }
}
