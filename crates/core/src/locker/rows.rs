//! The rows that the Locker stores. Fields marked `skip` are derived, and rebuilt after a restore.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues, Revision};

use super::{
    Mode, SessionId,
    holders::{Holder, Holders},
};
use crate::partition_map::ValueHash;
use crate::{
    WaiterId,
    table::{Row, Slot, tag::tagged},
};

/// A session. When it ends, all its locks are released.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionRow {
    pub(super) id: SessionId,
    pub(super) ttl_ms: u64,
    /// `None` while the acquire that starts the session waits. No client knows the session yet, so none could renew it.
    pub(super) deadline_ms: Option<u64>,
    pub(super) owner: Option<Box<str>>,
    /// Whether an acquire started the session. It then ends with its last lock.
    pub(super) implicit: bool,
    /// Whether the session has ended. A job releases its remaining locks.
    pub(super) ending: bool,
    /// Locks that the session got while it was waiting for them a second time. Each with the first of these waits that
    /// a job must still handle.
    pub(super) held_anew: BTreeSet<(Slot<Lock>, Slot<Waiter>)>,
    /// The locks that it holds.
    #[serde(skip)]
    pub(super) held: BTreeSet<Slot<Lock>>,
    /// The locks that it waits for, with the waiters.
    #[serde(skip)]
    pub(super) wanted: BTreeSet<(Slot<Lock>, Slot<Waiter>)>,
    /// Whether it ends because its lease has.
    #[serde(rename = "+7 has_expired")]
    pub(super) has_expired: bool,
    /// In a partitioned space: the value that all its locks have.
    #[serde(rename = "+16 value_hash")]
    pub(super) value_hash: Option<ValueHash>,
}

impl SessionRow {
    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        self.deadline_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Whether a job must continue with the session.
    pub(super) fn has_job(&self) -> bool {
        self.ending || !self.held_anew.is_empty()
    }

    /// Remaining lease, in ms. The full lease if it has not started.
    pub(super) fn expires_in_ms(&self, now_ms: u64) -> u64 {
        self.deadline_ms.map_or(self.ttl_ms, |at_ms| at_ms.saturating_sub(now_ms))
    }
}

tagged!(SessionRow: Session, Waiter: LockWaiter, Lock: Lock);

impl Row for SessionRow {
    type Key = SessionId;
    fn key(&self) -> SessionId {
        self.id
    }
}

/// A lock that a session holds or waits for.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lock {
    pub(super) id: Id,
    pub(super) key_values: KeyValues,
    pub(super) revision: Revision,
    /// The token of the newest grant.
    pub(super) newest: Option<Revision>,
    pub(super) holders: Holders,
    /// Something has changed, and a job must check who in the wait queue can have the lock now.
    pub(super) unserved: bool,
    /// The waiters, next first. Excludes those whose callers are away.
    #[serde(skip)]
    pub(super) line: BTreeSet<Place>,
    /// Number of waiters, including those whose callers are away.
    #[serde(skip)]
    pub(super) wanted: usize,
}

impl Row for Lock {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// A position in the wait queue. Upgrades come first, because all others wait for their shared locks to be released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) not_upgrade: bool,
    /// Waiter ids only grow, so they show the order of arrival.
    pub(super) waiter: WaiterId,
    /// The waiter's row.
    pub(super) slot: Slot<Waiter>,
}

/// An acquire that waits in the wait queues of all its locks.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(super) id: WaiterId,
    pub(super) session: SessionId,
    pub(super) wants: Vec<Want>,
    pub(super) since_ms: u64,
    pub(super) deadline_ms: u64,
    /// Whether the session was started for this waiter. It ends with the wait, unless the locks are granted.
    pub(super) starts_session: bool,
    /// What its caller does not give back while it waits.
    #[serde(rename = "+7 within")]
    pub(super) within: Box<[Holding]>,
}

impl Row for Waiter {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.id
    }
}

/// A lock that a waiter wants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Want {
    /// The lock's row. It exists as long as a session wants the lock.
    pub(super) lock: Slot<Lock>,
    pub(super) mode: Mode,
    pub(super) upgrade: bool,
}

impl Waiter {
    pub(super) fn place(&self, slot: Slot<Self>, want: &Want) -> Place {
        Place { not_upgrade: !want.upgrade, waiter: self.id, slot }
    }
}

impl Lock {
    /// The position in the wait queue, where 1 is next. Counts only up to `most`.
    pub(super) fn position(&self, waiter: WaiterId, most: usize) -> usize {
        self.line.iter().take(most).take_while(|place| place.waiter != waiter).count() + 1
    }

    pub(super) fn is_shared_by(&self, session: Option<SessionId>) -> bool {
        session.and_then(|session| self.holders.of(session)).is_some_and(|holder| holder.mode == Mode::Shared)
    }

    pub(super) fn is_unused(&self) -> bool {
        self.holders.is_empty() && self.wanted == 0
    }

    /// The grant of `session` with this `token`, or its newest grant.
    pub(super) fn holder(&self, session: SessionId, token: Option<Revision>) -> Option<&Holder> {
        match token {
            Some(token) => self.holders.get(token).filter(|holder| holder.session == session),
            None => self.holders.of(session),
        }
    }
}
