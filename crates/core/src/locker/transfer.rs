//! Moves sessions, locks and their waiters between partitions. Tokens and positions in wait queues stay the same.

use std::collections::BTreeSet;

use willow_model::{Id, Key, KeyValues};

use super::{
    Error, Locker, SessionId,
    rows::{Lock, SessionRow, Waiter},
};
use crate::{
    WaiterId,
    context::{Context, timer::Timer},
    partition_map::ValueHash,
    table::Slot,
    time_shift::TimeShift,
    types::{
        partition::{BoundSession, PartitionError},
        transfer::{LockRows, Parcel, RowOwner},
    },
};

impl Locker {
    pub(crate) fn next_row(&self, kind: LockRows, from: u64) -> Option<u64> {
        match kind {
            LockRows::Sessions => self.sessions.next_used(from),
            LockRows::Locks => self.locks.next_used(from),
            LockRows::Histories => self.histories.rows.next_used(from),
        }
    }

    pub(crate) fn owner_of_row(&self, kind: LockRows, row: u64) -> RowOwner<'_> {
        match kind {
            LockRows::Sessions => self.owner_of_session(self.sessions.at(row)),
            LockRows::Locks => RowOwner::Resource(&self.locks.at(row).key_values),
            LockRows::Histories => RowOwner::Resource(&self.histories.rows.at(row).key_values),
        }
    }

    fn locks_of<'a>(&'a self, session: &'a SessionRow) -> impl Iterator<Item = &'a KeyValues> {
        session.held.iter().chain(session.wanted.iter().map(|(lock, _)| lock)).map(|lock| &self.lock(*lock).key_values)
    }

    fn owner_of_session<'a>(&'a self, session: &'a SessionRow) -> RowOwner<'a> {
        let by_locks = || self.locks_of(session).next().map_or(RowOwner::Nobody, RowOwner::Resource);
        session.value_hash.map_or_else(by_locks, RowOwner::Value)
    }

    /// The owner of the lock or the session with this id.
    pub(crate) fn owner_of_id(&self, id: Id) -> Option<RowOwner<'_>> {
        let session = || Some(self.owner_of_session(self.sessions.by_key(&SessionId(id.to_u128()))?));
        self.key_values_of(id).map(RowOwner::Resource).or_else(session)
    }

    /// Whether a partitioned space can have this row.
    pub(crate) fn check_row(&self, kind: LockRows, row: u64, key: &Key) -> Result<(), PartitionError> {
        if kind != LockRows::Sessions {
            return Ok(());
        }
        let hash =
            |lock| ValueHash::of_resource(key, lock).ok_or_else(|| PartitionError::key_missing(key, "lock", lock));
        let hashes = self.locks_of(self.sessions.at(row)).map(hash).collect::<Result<BTreeSet<_>, _>>()?;
        if hashes.len() > 1 { Err(PartitionError::across_values(key, "all locks of a session")) } else { Ok(()) }
    }

    /// Rows that exist only for a waiter travel with it.
    pub(crate) fn export_row(&self, kind: LockRows, row: u64, key: &Key) -> Option<Parcel> {
        match kind {
            LockRows::Sessions => {
                let session = self.sessions.at(row);
                session.deadline_ms.map(|_| Parcel::of(&(session, self.owner_of_session(session).hash(key))))
            }
            LockRows::Locks => Some(self.locks.at(row)).filter(|lock| !lock.holders.is_empty()).map(Parcel::of),
            LockRows::Histories => Some(Parcel::of(self.histories.rows.at(row))),
        }
    }

    pub(crate) fn import_row(&mut self, kind: LockRows, parcel: &Parcel, shift: TimeShift, cx: &mut Context) {
        match kind {
            LockRows::Sessions => {
                let (session, value_hash): (SessionRow, _) = parcel.open(shift);
                let deadline_ms = session.deadline_ms.map(|at_ms| at_ms.saturating_add(shift.legacy_ms));
                self.add_session(SessionRow { deadline_ms, value_hash, ..session }, cx);
            }
            LockRows::Locks => {
                let lock: Lock = parcel.open(shift);
                let slot = self.locks.vacant();
                self.index.0.insert(slot.doc(), lock.id, &lock.key_values, &[]);
                for holder in lock.holders.iter() {
                    let session = self.sessions.slot(&holder.session).expect("sessions arrive before their locks");
                    self.session_mut(session).held.insert(slot);
                }
                self.locks.insert(lock);
            }
            LockRows::Histories => self.histories.insert(parcel.open(shift)),
        }
    }

    fn add_session(&mut self, session: SessionRow, cx: &mut Context) {
        if self.sessions.slot(&session.id).is_none() {
            cx.timers.reset(Timer::Session(self.sessions.vacant().tag()), None, session.deadline_ms);
            self.sessions.insert(session);
        }
    }

    pub(crate) fn remove_row(&mut self, kind: LockRows, row: u64, key: &Key, cx: &mut Context) {
        match kind {
            LockRows::Sessions => self.drop_session(Slot::at(row as usize), cx),
            LockRows::Locks => {
                let slot = Slot::at(row as usize);
                for session in self.lock(slot).holders.iter().map(|holder| holder.session).collect::<Vec<_>>() {
                    self.pin_session(session, key).held.remove(&slot);
                }
                self.remove_lock(slot, cx);
            }
            LockRows::Histories => self.histories.remove(Slot::at(row as usize)),
        }
    }

    /// Stores the value of a session that is older than the partitions, before it loses the locks that tell it.
    fn pin_session(&mut self, session: SessionId, key: &Key) -> &mut SessionRow {
        let slot = self.sessions.slot(&session).expect("a session outlives its locks and waits");
        let hash = self.owner_of_session(self.session(slot)).hash(key);
        let session = self.session_mut(slot);
        session.value_hash = hash;
        session
    }

    fn drop_session(&mut self, slot: Slot<SessionRow>, cx: &mut Context) {
        cx.timers.reset(Timer::Session(slot.tag()), self.session(slot).deadline_ms, None);
        self.remove_session(slot, cx);
    }

    pub(crate) fn owner_of_wait(&self, waiter: WaiterId) -> Option<RowOwner<'_>> {
        Some(RowOwner::Resource(&self.lock(self.waiters.by_key(&waiter)?.wants.first()?.lock).key_values))
    }

    pub(crate) fn export_wait(&self, waiter: WaiterId) -> Option<Parcel> {
        let waiter = self.waiters.by_key(&waiter)?;
        let locks: Vec<_> = waiter.wants.iter().map(|want| &self.lock(want.lock).key_values).collect();
        Some(Parcel::of(&(waiter, self.sessions.by_key(&waiter.session)?, locks)))
    }

    pub(crate) fn import_wait(&mut self, id: WaiterId, parcel: &Parcel, shift: TimeShift, cx: &mut Context) {
        let (mut waiter, session, locks): (Waiter, SessionRow, Vec<KeyValues>) = parcel.open(shift);
        self.add_session(session, cx);
        for (want, key_values) in waiter.wants.iter_mut().zip(&locks) {
            want.lock = self.lock_row(super::id(key_values), key_values, cx);
        }
        let slot = self.waiters.insert(Waiter {
            id,
            deadline_ms: waiter.deadline_ms.saturating_add(shift.legacy_ms),
            ..waiter
        });
        self.link_waiter(slot, cx);
    }

    /// Call this before a wait that has moved is cancelled here.
    pub(crate) fn pin_session_of_wait(&mut self, waiter: WaiterId, key: &Key) {
        if let Some(session) = self.waiters.by_key(&waiter).map(|waiter| waiter.session) {
            self.pin_session(session, key);
        }
    }

    /// Gives a session this value, unless it has one.
    pub(crate) fn bind_session(
        &mut self,
        id: SessionId,
        hash: ValueHash,
        key: &Key,
        cx: &Context,
    ) -> Result<BoundSession, Error> {
        self.live_session(id, cx.now_ms)?;
        let session = self.pin_session(id, key);
        let hash = *session.value_hash.get_or_insert(hash);
        Ok(BoundSession {
            hash,
            id,
            ttl_ms: session.ttl_ms,
            expires_in_ms: session.expires_in_ms(cx.now_ms),
            owner: session.owner.clone(),
        })
    }

    /// Whether a session has got its value. From then on, only its partition may renew or end it.
    pub(crate) fn is_bound(&self, id: SessionId) -> bool {
        self.sessions.by_key(&id).is_some_and(|session| session.value_hash.is_some())
    }

    pub(crate) fn adopt_session(&mut self, session: BoundSession, cx: &mut Context) {
        let BoundSession { hash, id, ttl_ms, expires_in_ms, owner } = session;
        let (deadline_ms, value_hash) = (Some(cx.after(expires_in_ms)), Some(hash));
        let (held_anew, held, wanted) = Default::default();
        let (implicit, ending, has_expired) = Default::default();
        self.add_session(
            SessionRow {
                id,
                ttl_ms,
                deadline_ms,
                owner,
                implicit,
                ending,
                held_anew,
                held,
                wanted,
                has_expired,
                value_hash,
            },
            cx,
        );
    }

    /// Removes a session that a partition has adopted.
    pub(crate) fn forget_session(&mut self, id: SessionId, cx: &mut Context) {
        if let Some(slot) = self.sessions.slot(&id).filter(|slot| self.locks_of(self.session(*slot)).next().is_none()) {
            self.drop_session(slot, cx);
        }
    }
}
