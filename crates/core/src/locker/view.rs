//! Locks as readers see them, without the secrets of sessions.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision, ValueRef};
use willow_query::Query;

use super::{Error, Locker, Mode, holders::Holder, rows::Lock};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    paging::{Listing, PageRead, Shown, indexed::Indexed, with_fields::WithFields},
    table::Slot,
    types::lock::HolderView,
};

/// A lock, without the secret of its session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// Its id.
    pub id: Id,
    /// The key values.
    pub key_values: KeyValues,
    /// The revision at which the lock was created.
    pub revision: Revision,
    /// The holders, with the oldest grant first. At most [`HOLDERS_SHOWN`].
    pub holders: Vec<HolderView>,
    /// Total number of holders.
    pub holding: u32,
    /// The waiters, next first. At most [`WAITERS_SHOWN`].
    pub waiters: Vec<WaiterView>,
    /// Total number of waiters.
    pub waiting: u32,
}

/// A waiter, without the secret of its session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaiterView {
    /// The name that the waiter gave itself.
    pub owner: Option<Box<str>>,
    /// How it wants the lock.
    pub mode: Mode,
    /// How long it has waited, in ms.
    pub waiting_for_ms: u64,
    /// Its position in the wait queue, where 1 is next.
    pub position: u32,
}

/// Holders listed in one [`View`].
pub const HOLDERS_SHOWN: usize = 100;

/// Holders listed in one refusal. This is a small number, because a thousand callers may be refused at once.
pub const HOLDERS_IN_REFUSAL: usize = 16;

/// Waiters listed in one [`View`].
pub const WAITERS_SHOWN: usize = 100;

/// The answer to [`ValidateLock`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validity {
    /// Whether the token is held now.
    pub valid: bool,
    /// The remaining lease of the holder in ms, if the token is held.
    pub expires_in_ms: Option<u64>,
    /// The newest token of this lock, for comparison.
    pub newest_token: Option<Revision>,
}

/// Reads a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLock {
    /// The id of the lock.
    pub lock: Id,
}

declare_read! {
    GetLock as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Id(it.lock),
}

impl Answer for GetLock {
    type Input<'a> = &'a Locker;
    type Reply = View;
    type Progress = ();

    fn answer(&self, (): &mut (), locker: &Locker, lookup: Lookup<'_>) -> Answered<View> {
        let slot = locker.locks.slot(&self.lock).ok_or(Error::NoSuchLock { lock: self.lock })?;
        Ok(Step::Done(locker.view(slot, lookup.now_ms)))
    }
}

/// Reads a page of the locks that a session holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryLocks {
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryLocks as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

impl Answer for QueryLocks {
    type Input<'a> = &'a Locker;
    type Reply = Listing<View>;
    type Progress = PageRead<View>;

    fn answer(&self, page: &mut PageRead<View>, locker: &Locker, lookup: Lookup<'_>) -> Answered<Listing<View>> {
        let field = |doc, field: &str, at_ms| locker.field_of_lock(doc, field, at_ms);
        page.step(&self.query, &WithFields::new(locker.collection(lookup.now_ms), field, |_| 1), lookup)
    }
}

/// Checks whether a fencing token is held now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidateLock {
    /// The id of the lock.
    pub lock: Id,
    /// The token.
    pub token: Revision,
}

declare_read! {
    ValidateLock as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Id(it.lock),
}

impl Answer for ValidateLock {
    type Input<'a> = &'a Locker;
    type Reply = Validity;
    type Progress = ();

    fn answer(&self, (): &mut (), locker: &Locker, lookup: Lookup<'_>) -> Answered<Validity> {
        let Some(lock) = locker.locks.by_key(&self.lock) else {
            return Ok(Step::Done(Validity { valid: false, expires_in_ms: None, newest_token: None }));
        };
        let holder = lock.holders.get(self.token);
        let session = holder.and_then(|holder| locker.sessions.by_key(&holder.session));
        // A lease that ends at this very moment counts as ended, even if its deadline was not handled yet.
        let deadline_ms = session.and_then(|session| session.deadline_ms).filter(|at_ms| *at_ms > lookup.now_ms);
        Ok(Step::Done(Validity {
            valid: deadline_ms.is_some(),
            expires_in_ms: deadline_ms.map(|at_ms| at_ms.saturating_sub(lookup.now_ms)),
            newest_token: lock.newest,
        }))
    }
}

impl Locker {
    /// The next lock that a session waits for, from this one on, with the number of waiters.
    pub(crate) fn next_awaited(&self, from: Slot<Lock>) -> Option<(Slot<Lock>, u64)> {
        let slot = *self.awaited.range(from..).next()?;
        Some((slot, self.lock(slot).line.len() as u64))
    }

    /// What people see of a lock. `None` if there is none in this slot any more.
    pub(crate) fn describe(&self, slot: Slot<Lock>, now_ms: u64) -> Option<View> {
        self.locks.get(slot).map(|_| self.view(slot, now_ms))
    }

    /// One of [`willow_model::fields::LOCKS`].
    pub(crate) fn field_of_lock(&self, doc: u32, field: &str, at_ms: u64) -> Option<ValueRef<'_>> {
        let lock = self.lock(Slot::of_doc(doc));
        Some(match field {
            "owner" => ValueRef::String(self.sessions.by_key(&lock.holders.first()?.session)?.owner.as_deref()?),
            "held_for_ms" => ValueRef::U64(at_ms.saturating_sub(lock.holders.first()?.since_ms)),
            "holding" => ValueRef::U64(lock.holders.len() as u64),
            "waiting" => ValueRef::U64(lock.line.len() as u64),
            _ => return None,
        })
    }

    fn view(&self, slot: Slot<Lock>, now_ms: u64) -> View {
        let lock = self.lock(slot);
        let waiters = lock.line.iter().take(WAITERS_SHOWN).zip(1..).filter_map(|(place, position)| {
            let waiter = self.waiters.get(place.slot)?;
            let want = waiter.wants.iter().find(|want| want.lock == slot)?;
            Some(WaiterView {
                owner: self.sessions.by_key(&waiter.session).and_then(|session| session.owner.clone()),
                mode: want.mode,
                waiting_for_ms: now_ms.saturating_sub(waiter.since_ms),
                position,
            })
        });
        View {
            id: lock.id,
            key_values: lock.key_values.clone(),
            revision: lock.revision,
            holders: self.holders(lock, HOLDERS_SHOWN, now_ms),
            holding: u32::try_from(lock.holders.len()).unwrap_or(u32::MAX),
            waiters: waiters.collect(),
            waiting: u32::try_from(lock.line.len()).unwrap_or(u32::MAX),
        }
    }

    pub(super) fn holders(&self, lock: &Lock, most: usize, now_ms: u64) -> Vec<HolderView> {
        let view = |holder: &Holder| {
            let session = self.sessions.by_key(&holder.session);
            let deadline_ms = session.and_then(|session| session.deadline_ms).unwrap_or(now_ms);
            HolderView {
                owner: session.and_then(|session| session.owner.clone()),
                mode: holder.mode,
                token: holder.token,
                depth: holder.depth,
                held_for_ms: now_ms.saturating_sub(holder.since_ms),
                expires_in_ms: deadline_ms.saturating_sub(now_ms),
            }
        };
        lock.holders.iter().take(most).map(view).collect()
    }
}

impl Shown for View {
    fn bytes(&self) -> usize {
        let owners = self.holders.iter().map(|holder| &holder.owner);
        let owners = owners.chain(self.waiters.iter().map(|waiter| &waiter.owner));
        self.key_values.as_bytes().len() + owners.flatten().map(|owner| owner.len()).sum::<usize>()
    }

    fn rows(&self) -> usize {
        // Each with its session.
        2 * (self.holders.len() + self.waiters.len())
    }
}

impl QueryLocks {
    /// Page tokens and cursors belong to this name.
    pub(crate) const SCOPE: &[u8] = b"locks";
}

impl Locker {
    /// The locks, as a source of pages.
    pub(crate) fn collection(&self, now_ms: u64) -> Indexed<'_, impl Fn(u32) -> View> {
        let view = move |doc| self.view(Slot::of_doc(doc), now_ms);
        Indexed { scope: QueryLocks::SCOPE, index: &self.index.0, within: None, view }
    }
}
