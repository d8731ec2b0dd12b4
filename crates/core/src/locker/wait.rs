//! Waiting for locks: how waiters join and leave the wait queues, and how a wait ends.

use willow_model::Id;

use super::{
    Acquired, Error, HOLDERS_IN_REFUSAL, Locker, Outcome, Session,
    rows::{Lock, Place, Waiter, Want},
    serve::Changes,
};
use crate::{Context, Feature, Refusal, WaiterId, context::timer::Timer, limits, table::Slot};

/// Positions in the wait queue are counted only up to this number, because a wait queue may have a hundred thousand waiters.
const POSITIONS_COUNTED: usize = 1000;

impl Locker {
    /// Puts a stored waiter into its wait queues, unless its caller is away.
    pub(super) fn link_waiter(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        let waiter = self.waiter(slot);
        let id = waiter.id;
        cx.timers.set(waiter.deadline_ms, Timer::LockWait(slot.tag()));
        cx.links.add(id, &waiter.within);
        let locks: Vec<_> = waiter.wants.iter().map(|want| want.lock).collect();
        let session = self.sessions.slot(&waiter.session).expect("a waiter's session is stored");
        self.session_mut(session).wanted.extend(locks.iter().map(|lock| (*lock, slot)));
        for lock in locks {
            self.lock_mut(lock).wanted += 1;
        }
        if cx.callers.is_in_line(id) {
            self.join_lines(slot);
        }
    }

    /// The waiter's position depends on its age, not on when it joins.
    fn join_lines(&mut self, slot: Slot<Waiter>) {
        let waiter = self.waiter(slot);
        let places: Vec<_> = waiter.wants.iter().map(|want| (want.lock, waiter.place(slot, want))).collect();
        for (lock, place) in places {
            self.lock_mut(lock).line.insert(place);
            self.awaited.insert(lock);
        }
    }

    /// Takes a waiter out of its wait queues. The caller then serves these wait queues.
    fn leave_lines(&mut self, slot: Slot<Waiter>) -> Changes {
        let waiter = self.waiter(slot);
        let places: Vec<_> = waiter.wants.iter().map(|want| (want.lock, waiter.place(slot, want))).collect();
        for (lock, place) in &places {
            self.leave_line(*lock, place);
        }
        Changes::of(places.into_iter().map(|(lock, _)| lock))
    }

    fn leave_line(&mut self, slot: Slot<Lock>, place: &Place) {
        let line = &mut self.lock_mut(slot).line;
        line.remove(place);
        if line.is_empty() {
            self.awaited.remove(&slot);
        }
    }

    /// Sets a waiter aside whose caller has gone away. Does nothing if it is not a waiter of the Locker.
    pub(crate) fn caller_leaves(&mut self, waiter: WaiterId, cx: &mut Context) {
        if let Some(slot) = self.waiters.slot(&waiter) {
            let changes = self.leave_lines(slot);
            self.serve(changes, cx);
        }
    }

    /// Puts a waiter whose caller is back into its wait queues. Does nothing if it is not a waiter of the Locker.
    pub(crate) fn caller_is_back(&mut self, waiter: WaiterId, cx: &mut Context) {
        let Some(slot) = self.waiters.slot(&waiter) else { return };
        let Waiter { session, wants, .. } = self.waiter(slot);
        let session = *session;
        // In the meantime, the lock may be used in another mode, or another session may wait for the same upgrade.
        let verdict = |want: &Want| self.verdict(self.lock(want.lock).id, want.mode, Some(session), cx.version);
        let verdicts = wants.iter().map(verdict);
        if let Err(error) = verdicts.collect::<Result<Vec<_>, _>>() {
            let changes = self.give_up(slot, error.into(), cx);
            return self.serve(changes, cx);
        }
        let locks: Vec<_> = wants.iter().map(|want| want.lock).collect();
        self.join_lines(slot);
        // It may be next in the wait queue, or want a lock that its session now holds.
        let session = self.sessions.slot(&session).expect("a waiter's session is stored");
        let held_anew = locks.iter().map(|lock| (session, *lock, slot)).collect();
        self.serve(Changes { held_anew, ..Changes::of(locks) }, cx);
    }

    /// When a wait times out, and its timer. `None` if it is not a waiter of the Locker.
    pub(crate) fn deadline_of(&mut self, waiter: WaiterId) -> Option<(&mut u64, Timer)> {
        let slot = self.waiters.slot(&waiter)?;
        Some((&mut self.waiters.get_mut(slot)?.deadline_ms, Timer::LockWait(slot.tag())))
    }

    /// Takes a waiter out of its wait queues and of the table.
    pub(super) fn unlink_waiter(&mut self, slot: Slot<Waiter>, cx: &mut Context) -> Waiter {
        let waiter = self.waiters.remove(slot).expect("a waiter in line is stored");
        if cx.timers.is_set(waiter.deadline_ms, Timer::LockWait(slot.tag())) {
            cx.timers.clear(waiter.deadline_ms, Timer::LockWait(slot.tag()));
        }
        if let Some(session) = self.sessions.slot(&waiter.session) {
            let session = self.session_mut(session);
            for want in &waiter.wants {
                session.wanted.remove(&(want.lock, slot));
            }
        }
        for want in &waiter.wants {
            self.leave_line(want.lock, &waiter.place(slot, want));
            self.lock_mut(want.lock).wanted -= 1;
        }
        waiter
    }

    /// Ends a wait without a grant. The caller serves the wait queues that it left.
    pub(super) fn give_up(&mut self, slot: Slot<Waiter>, why: Refusal, cx: &mut Context) -> Changes {
        let waiter = self.unlink_waiter(slot, cx);
        cx.work.spend(limits::LOCK_COST * waiter.wants.len());
        cx.resolve(waiter.id, Err(why));
        if waiter.starts_session {
            let session = self.sessions.slot(&waiter.session);
            session.into_iter().for_each(|session| self.remove_session(session, cx));
        }
        Changes::of(waiter.wants.iter().map(|want| want.lock))
    }

    /// Ends the wait of a caller whose deadline has come.
    pub(crate) fn wait_expired(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        self.refuse_wait(self.waiter(slot).id, Refusal::from, cx);
    }

    /// Ends a wait because the lock is held. Does nothing if it is not a waiter of the Locker.
    pub(crate) fn refuse_wait(&mut self, id: WaiterId, refusal: impl FnOnce(Error) -> Refusal, cx: &mut Context) {
        let Some(slot) = self.waiters.slot(&id) else { return };
        let waiter = self.waiter(slot);
        // All are available only if the session ends at this very moment, too.
        let missing = waiter.wants.iter().find(|want| !self.is_available(slot, want));
        let lock = self.lock(missing.unwrap_or(&waiter.wants[0]).lock).id;
        let why = refusal(self.held(lock, Some(id), cx));
        let changes = self.give_up(slot, why, cx);
        self.serve(changes, cx);
    }

    /// Cancels a wait. Does nothing if it is not a waiter of the Locker.
    pub(crate) fn cancel_wait(&mut self, waiter: WaiterId, why: &Refusal, cx: &mut Context) {
        if let Some(slot) = self.waiters.slot(&waiter) {
            let changes = self.give_up(slot, why.clone(), cx);
            self.serve(changes, cx);
        }
    }

    /// Undoes a grant whose answer did not reach the caller. Returns whether any of it was left.
    pub(crate) fn undo_lost_answer(&mut self, granted: &Outcome, cx: &mut Context) -> bool {
        match granted {
            Outcome::Acquired(acquired) => self.undo(acquired, cx),
            Outcome::Session(Session { session, .. }) => {
                self.live_session(*session, cx.now_ms).map(|slot| self.end(slot, cx)).is_ok()
            }
            _ => false,
        }
    }

    fn undo(&mut self, acquired: &Acquired, cx: &mut Context) -> bool {
        let mut is_undone = false;
        for grant in &acquired.locks {
            // Whatever has already ended needs no undoing.
            if let Ok((lock, token)) = self.find_grant(grant.lock, acquired.session, Some(grant.token), cx.now_ms) {
                self.undo_grant(lock, token, cx);
                self.serve(Changes::of([lock]), cx);
                is_undone = true;
            } else if let Ok((lock, token)) = self.find_grant(grant.lock, acquired.session, None, cx.now_ms)
                && self.is_upgrade_of((lock, token), grant.token)
                && cx.has(Feature::AddedGrants)
            {
                self.take_back(lock, token, cx);
                self.serve(Changes::of([lock]), cx);
                is_undone = true;
            }
        }
        self.end_if_idle(acquired.session, cx);
        is_undone
    }

    /// The error for a lock that is not available, for a waiter at this position in the wait queue.
    pub(super) fn held(&self, lock: Id, waiter: Option<WaiterId>, cx: &mut Context) -> Error {
        let Some(row) = self.locks.by_key(&lock) else {
            return Error::Held { lock, holders: Vec::new(), position: 1, retry_after_ms: None };
        };
        let holders = self.holders(row, HOLDERS_IN_REFUSAL, cx.now_ms);
        let position = match waiter {
            Some(waiter) => row.position(waiter, POSITIONS_COUNTED),
            None => row.line.len() + 1,
        };
        cx.work.spend(holders.len() + waiter.map_or(0, |_| position / 16));
        let all_shown = holders.len() == row.holders.len();
        let retry_after_ms = holders.iter().map(|holder| holder.expires_in_ms).min().filter(|_| all_shown);
        Error::Held { lock, holders, position: u32::try_from(position).unwrap_or(u32::MAX), retry_after_ms }
    }
}
