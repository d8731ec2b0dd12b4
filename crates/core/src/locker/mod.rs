//! Locker: exclusive, shared and semaphore locks on key values, with sessions, leases and FIFO waits.
//!
//! ```text
//!  Session ── lease ── held locks, waits          Lock ── holders (token, mode, depth)
//!     │ ends: waits end, locks go                   └──── wait queue: waiters, next first
//!     ▼                                                       │
//!  every lock that changed ──► serve: is the next waiter ◄────┘
//!                              first in *all* its wait queues, and compatible there?
//!                              then it is granted, and its other wait queues are served too
//! ```
//! Requests are served in the order of the wait queue. An acquire of several locks is in all their wait queues at once, always with
//! the same age, and holds nothing while it waits. So waiters never block each other in a cycle. If a session already
//! holds a lock, it can acquire it again without waiting, because the wait queue waits for this session.

mod acquire;
mod check_session;
mod command;
mod create_session;
mod downgrade;
mod end_session;
mod force_release;
mod get_session;
mod grant;
mod heartbeat;
mod history;
mod holders;
mod needs;
mod query_sessions;
mod release;
mod retry;
pub(crate) mod rows;
mod serve;
mod session;
mod shift;
mod transfer;
pub(crate) mod view;
mod wait;

pub use crate::types::{
    lock::{Acquired, Grant, HolderView, Mode, Outcome, Session, SessionId},
    lock_error::Error,
};
pub use acquire::{Acquire, LockRequest};
pub use check_session::CheckSession;
pub use command::Command;
pub use create_session::CreateSession;
pub use downgrade::Downgrade;
pub use end_session::EndSession;
pub use force_release::ForceRelease;
pub use get_session::GetSession;
pub use heartbeat::{HeartbeatLock, HeartbeatSession};
pub use history::{GrantEnd, PastHolder, QueryLockHistory};
pub(crate) use needs::LockNeed;
pub use query_sessions::{ListedSession, QuerySessions};
pub use release::Release;
pub use view::{
    GetLock, HOLDERS_IN_REFUSAL, HOLDERS_SHOWN, QueryLocks, ValidateLock, Validity, View, WAITERS_SHOWN, WaiterView,
};

use std::collections::BTreeSet;

use willow_model::{
    Id, Kind,
    bugs::{self, Bug},
};
use willow_query::{Index, Options};

use crate::{
    Context,
    context::{changes::NewChanges, jobs::Job, timer::Timer},
    table::{Slot, Snapshot, Table},
};
use rows::{Lock, SessionRow, Waiter};

/// All locks, sessions and wait queues of one machine.
#[derive(Debug, Default)]
pub struct Locker {
    sessions: Table<SessionRow>,
    locks: Table<Lock>,
    waiters: Table<Waiter>,
    histories: history::Histories,
    /// Derived: locks by their key values.
    index: LockIndex,
    /// Derived: the locks that a session waits for.
    awaited: BTreeSet<Slot<Lock>>,
    /// Empty between applies.
    changes: NewChanges,
}

#[derive(Debug)]
struct LockIndex(Index);

impl Default for LockIndex {
    fn default() -> Self {
        Self(Index::new(Options::default()))
    }
}

impl Locker {
    /// Number of locks in use.
    #[must_use]
    pub fn len(&self) -> usize {
        self.locks.len()
    }

    /// Whether no lock is in use.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// The key values of a lock that a session holds or waits for.
    pub(crate) fn key_values_of(&self, lock: Id) -> Option<&willow_model::KeyValues> {
        self.locks.by_key(&lock).map(|lock| &lock.key_values)
    }

    /// The key values of the locks that a session holds. `None` if it has ended.
    pub(crate) fn locks_held_by(
        &self,
        session: SessionId,
        now_ms: u64,
    ) -> Option<impl Iterator<Item = &willow_model::KeyValues>> {
        let session = self.session(self.live_session(session, now_ms).ok()?);
        Some(session.held.iter().map(|lock| &self.lock(*lock).key_values))
    }

    /// Number of sessions.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Number of waiting acquires.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiters.len()
    }

    /// The tables with their tags in snapshots.
    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        vec![(10, &mut self.sessions), (11, &mut self.locks), (12, &mut self.waiters), (13, &mut self.histories.rows)]
    }

    /// Rebuilds the wait queues, the locks of sessions, the deadlines and the index.
    pub(crate) fn rebuild(&mut self, cx: &mut Context) {
        let rows: Vec<_> = self.sessions.iter().map(|(slot, _)| slot).collect();
        for slot in rows {
            let session = self.session(slot);
            if session.has_job() {
                cx.jobs.add(Job::Session(slot.tag()));
            }
            if let Some(at_ms) = session.deadline_ms.filter(|_| !session.ending) {
                cx.timers.set(at_ms, Timer::Session(slot.tag()));
            }
        }
        let mut held = Vec::new();
        for (slot, lock) in self.locks.iter() {
            self.index.0.insert(slot.doc(), lock.id, &lock.key_values, &[]);
            held.extend(lock.holders.iter().map(|holder| (holder.session, slot)));
            if lock.unserved {
                cx.jobs.add(Job::LockLine(slot.tag()));
            }
        }
        for (session, lock) in held {
            let session = self.sessions.slot(&session).expect("a holder's session is stored");
            self.session_mut(session).held.insert(lock);
        }
        let rows: Vec<_> = self.waiters.iter().map(|(slot, _)| slot).collect();
        for slot in rows {
            if bugs::is_on(Bug::WaiterNotRestored) {
                continue;
            }
            self.link_waiter(slot, cx);
            cx.callers.add(self.waiter(slot).id);
        }
        self.histories.rebuild();
        self.changes.clear();
    }

    /// Drops all locks and sessions. No request may be waiting for one.
    pub(crate) fn discard(self, cx: &mut Context) {
        for (slot, session) in self.sessions.iter() {
            cx.jobs.remove(Job::Session(slot.tag()));
            let timer = Timer::Session(slot.tag());
            if let Some(at_ms) = session.deadline_ms.filter(|at_ms| cx.timers.is_set(*at_ms, timer)) {
                cx.timers.clear(at_ms, timer);
            }
        }
        self.locks.iter().for_each(|(slot, _)| cx.jobs.remove(Job::LockLine(slot.tag())));
    }

    /// The locks that have changed since the last call.
    pub(crate) fn changes(&mut self) -> &mut NewChanges {
        &mut self.changes
    }

    fn session(&self, slot: Slot<SessionRow>) -> &SessionRow {
        self.sessions.get(slot).expect("the caller's session is stored")
    }

    fn session_mut(&mut self, slot: Slot<SessionRow>) -> &mut SessionRow {
        self.sessions.get_mut(slot).expect("the caller's session is stored")
    }

    fn lock(&self, slot: Slot<Lock>) -> &Lock {
        self.locks.get(slot).expect("the caller's lock is stored")
    }

    fn lock_mut(&mut self, slot: Slot<Lock>) -> &mut Lock {
        let lock = self.locks.get_mut(slot).expect("the caller's lock is stored");
        self.changes.add(lock.id, &lock.key_values, 0);
        lock
    }

    fn waiter(&self, slot: Slot<Waiter>) -> &Waiter {
        self.waiters.get(slot).expect("a waiter in line is stored")
    }

    /// The session's row, if its lease has not ended. A lease that ends at this very moment counts as ended: its
    /// deadline will be handled next, and must not be moved.
    fn live_session(&self, id: SessionId, now_ms: u64) -> Result<Slot<SessionRow>, Error> {
        let slot = self.sessions.slot(&id).ok_or(Error::SessionExpired)?;
        if self.session(slot).is_over(now_ms) { Err(Error::SessionExpired) } else { Ok(slot) }
    }

    /// The lock's row. It is created for the first holder or waiter.
    fn lock_row(&mut self, id: Id, key_values: &willow_model::KeyValues, cx: &mut Context) -> Slot<Lock> {
        if let Some(slot) = self.locks.slot(&id) {
            return slot;
        }
        let slot = self.locks.insert(Lock {
            id,
            key_values: key_values.clone(),
            revision: cx.next_revision(),
            newest: None,
            holders: holders::Holders::default(),
            unserved: false,
            line: BTreeSet::new(),
            wanted: 0,
        });
        self.index.0.insert(slot.doc(), id, key_values, &[]);
        slot
    }
}

/// The id of a lock.
#[must_use]
pub fn id(key_values: &willow_model::KeyValues) -> Id {
    Id::derive(Kind::Lock, None, key_values.as_bytes())
}
