//! Acquires one lock, or several at once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues, Origin};

use super::{
    Error, Grant, Locker, Mode, Outcome, SessionId,
    grant::Verdict,
    id,
    rows::{SessionRow, Waiter, Want},
    serve::Changes,
    session::{check_label, check_ttl},
};
use crate::{Context, Feature, LogVersion, Refusal, Reply, limits, table::Slot, types::lock::Acquired};

/// Acquires all `locks` or none.
///
/// If the session already holds a lock, it is counted once more under the same token, without waiting in the wait queue. A shared
/// lock becomes exclusive with a new token, if no other session shares it. Semaphores are different: each acquire takes
/// more permits, under a token of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Acquire {
    /// 1 to [`crate::limits::LOCKS_PER_ACQUIRE`] different locks.
    pub locks: Vec<LockRequest>,
    /// The session that will hold the locks. `None` starts a new one, whose id comes from the envelope's entropy. This
    /// session ends with its last lock, so lock and unlock leave nothing behind. Sessions of [`super::CreateSession`]
    /// do not end in this way.
    pub session: Option<SessionId>,
    /// The lease of the new session, or a new lease for the given one, in ms.
    pub ttl_ms: Option<u64>,
    /// How long to wait in the wait queue, in ms. With 0, it tries only once.
    pub wait_ms: u64,
    /// The name of the holder, shown to people. Only for a new session.
    pub owner: Option<Box<str>>,
    /// What the caller does not give back while it waits. At most [`Holding::MOST`].
    #[serde(rename = "+7 within")]
    pub within: Box<[Holding]>,
}

declare! {
    Acquire as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::units(it.locks.len()),
    new_keys: it.locks.iter().map(|lock| &lock.key_values),
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: true,
    may_wait: it.wait_ms > 0,
    queue: None,
    route: RouteBy::Custom(it.locks.first().map(|lock| ("lock", &lock.key_values))),
    if_match: None,
    journal: None,
}

/// A lock in an acquire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LockRequest {
    /// The key values.
    pub key_values: KeyValues,
    /// How to hold it.
    pub mode: Mode,
}

impl Locker {
    pub(super) fn acquire(&mut self, command: Acquire, cx: &mut Context) -> Reply {
        let ids = check(&command, cx.version)?;
        let session = match command.session {
            Some(session) => Some(self.live_session(session, cx.now_ms)?),
            None => None,
        };
        if let Some(row) = session.map(|slot| self.session(slot))
            && row.held.len() + row.wanted.len() + ids.len() > limits::LOCKS_PER_SESSION
        {
            return Err(Error::TooManyLocks.into());
        }
        self.check_capacity(usize::from(session.is_none()), ids.len())?;
        let mut blocked = None;
        for (id, request) in ids.iter().zip(&command.locks) {
            match self.verdict(*id, request.mode, command.session, cx.version)? {
                Verdict::Free | Verdict::Reenter(_) | Verdict::Upgrade(_) => {}
                Verdict::Blocked => blocked = blocked.or(Some(*id)),
            }
        }
        match blocked {
            None => Ok(Outcome::Acquired(self.take_at_once(&command, session, &ids, cx)).into()),
            Some(lock) if command.wait_ms == 0 => Err(self.held(lock, None, cx).into()),
            Some(_) => self.wait_in_line(command, session, &ids, cx),
        }
    }

    fn take_at_once(
        &mut self,
        command: &Acquire,
        session: Option<Slot<SessionRow>>,
        ids: &[Id],
        cx: &mut Context,
    ) -> Acquired {
        if let Some(slot) = session {
            self.use_session(slot, command.ttl_ms, cx);
        }
        let session = session.unwrap_or_else(|| self.start_session(command, cx));
        let mut grants = Vec::with_capacity(ids.len());
        let mut changes = Changes::default();
        for (id, request) in ids.iter().zip(&command.locks) {
            let lock = self.lock_row(*id, &request.key_values, cx);
            grants.push(self.give(lock, request.mode, session, &mut changes, cx));
        }
        let acquired = self.acquired(session, grants, cx.clock_ms);
        self.serve(changes, cx);
        acquired
    }

    fn wait_in_line(
        &mut self,
        command: Acquire,
        session: Option<Slot<SessionRow>>,
        ids: &[Id],
        cx: &mut Context,
    ) -> Reply {
        let upgrades = |(id, request): (&Id, &LockRequest)| {
            let shared = self.locks.by_key(id).is_some_and(|lock| lock.is_shared_by(command.session));
            (request.mode == Mode::Exclusive && shared).then_some(*id)
        };
        let upgrade = ids.iter().zip(&command.locks).find_map(upgrades);
        // With a position at the front of one wait queue and further back in another, it could wait for a session that waits for
        // it.
        if let Some(lock) = upgrade.filter(|_| ids.len() > 1) {
            return Err(Error::UpgradeDeadlock { lock }.into());
        }
        let waiter = cx.new_waiter().ok_or(Refusal::TooManyWaiters)?;
        let starts_session = session.is_none();
        if let Some(slot) = session {
            self.use_session(slot, command.ttl_ms, cx);
        }
        let session = session.unwrap_or_else(|| self.start_waiting_session(&command, cx));
        let session = self.session(session).id;
        let mut wants = Vec::with_capacity(ids.len());
        for (id, request) in ids.iter().zip(&command.locks) {
            let lock = self.lock_row(*id, &request.key_values, cx);
            wants.push(Want { lock, mode: request.mode, upgrade: upgrade.is_some() });
        }
        let slot = self.waiters.insert(Waiter {
            id: waiter,
            session,
            wants,
            since_ms: cx.now_ms,
            deadline_ms: cx.after(command.wait_ms),
            starts_session,
            within: command.within,
        });
        self.link_waiter(slot, cx);
        Ok(crate::Outcome::Waiting(waiter))
    }

    pub(super) fn acquired(&self, session: Slot<SessionRow>, locks: Vec<Grant>, clock_ms: u64) -> Acquired {
        let session = self.session(session);
        Acquired { session: session.id, expires_in_ms: session.expires_in_ms(clock_ms), locks }
    }
}

/// Checks everything that does not depend on the state. Returns the ids of the locks.
fn check(command: &Acquire, version: LogVersion) -> Result<Vec<Id>, Error> {
    let out_of_bounds = |field: &str, bounds: String| Error::OutOfBounds { field: field.into(), bounds: bounds.into() };
    if !(1..=limits::LOCKS_PER_ACQUIRE).contains(&command.locks.len()) {
        return Err(out_of_bounds("locks", format!("1 to {} locks", limits::LOCKS_PER_ACQUIRE)));
    }
    let wait_max_ms = limits::wait_max_ms(version);
    if command.wait_ms > wait_max_ms {
        return Err(out_of_bounds("wait_ms", format!("0 to {wait_max_ms}")));
    }
    command.ttl_ms.map_or(Ok(()), |ttl_ms| check_ttl(ttl_ms, version))?;
    check_label("owner", command.owner.as_deref())?;
    if command.within.len() > Holding::MOST {
        return Err(out_of_bounds("within", format!("at most {}", Holding::MOST)));
    }
    // Before version 2, no lock had a reserved key, like metadata now.
    let origin = if version.has(Feature::ReservedKeys) { Origin::User } else { Origin::Metadata };
    for LockRequest { key_values, mode } in &command.locks {
        if let Err(error) = key_values.check(origin) {
            return Err(out_of_bounds("key_values", error.to_string()));
        }
        if let Mode::Semaphore { permits, max_permits } = *mode {
            if !(1..=limits::PERMITS_MAX).contains(&max_permits) {
                return Err(out_of_bounds("max_permits", format!("1 to {}", limits::PERMITS_MAX)));
            }
            if !(1..=max_permits).contains(&permits) {
                return Err(out_of_bounds("permits", "1 to max_permits".to_owned()));
            }
        }
    }
    let ids: Vec<Id> = command.locks.iter().map(|request| id(&request.key_values)).collect();
    let distinct: BTreeSet<Id> = ids.iter().copied().collect();
    if distinct.len() == ids.len() { Ok(ids) } else { Err(Error::DuplicateLock) }
}

impl Locker {
    /// Starts a session for an acquire that is granted at once.
    pub(super) fn start_session(&mut self, command: &Acquire, cx: &mut Context) -> Slot<SessionRow> {
        let ttl_ms = command.ttl_ms.unwrap_or(limits::LEASE_DEFAULT_MS);
        self.insert_session(ttl_ms, Some(cx.after(ttl_ms)), command.owner.clone(), true, cx)
    }

    /// Starts a session for an acquire that waits. Its lease starts with the grant, because no client knows the session
    /// before.
    pub(super) fn start_waiting_session(&mut self, command: &Acquire, cx: &mut Context) -> Slot<SessionRow> {
        let ttl_ms = command.ttl_ms.unwrap_or(limits::LEASE_DEFAULT_MS);
        self.insert_session(ttl_ms, None, command.owner.clone(), true, cx)
    }
}
