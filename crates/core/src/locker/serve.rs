//! Serves the wait queue of a lock after a change, as far as the entry's budget allows. The rows store what is left, and a
//! job continues with it.
//!
//! ```text
//!  lock changed ──► first waiter ─── has all it wants? ──► granted ──► the wait queues it leaves changed, too
//!                        ▲                 │ no: all behind it wait on
//!                        └── next ◄────────┘ granted                   a session that waits for a lock twice
//!                                                                      has it with the first grant (`held_anew`)
//! ```

use std::collections::BTreeSet;

use super::{
    Locker, Outcome,
    rows::{Lock, SessionRow, Waiter, Want},
};
use crate::{
    Context,
    context::{jobs::Job, timer::Timer},
    limits,
    table::Slot,
};

/// Changes that may allow further grants.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Locks whose wait queues may continue.
    pub(super) lines: BTreeSet<Slot<Lock>>,
    /// A session, a lock that it now holds but for which it still waits, and the first such waiter to check.
    pub(super) held_anew: BTreeSet<(Slot<SessionRow>, Slot<Lock>, Slot<Waiter>)>,
}

impl Changes {
    pub(super) fn of(lines: impl IntoIterator<Item = Slot<Lock>>) -> Self {
        Self { lines: lines.into_iter().collect(), held_anew: BTreeSet::new() }
    }
}

impl SessionRow {
    /// The session's first waiter for a lock, starting with this slot.
    pub(super) fn next_wait_for(&self, lock: Slot<Lock>, from: Slot<Waiter>) -> Option<Slot<Waiter>> {
        self.wanted.range((lock, from)..=(lock, Slot::MAX)).next().map(|(_, waiter)| *waiter)
    }
}

impl Locker {
    /// Grants everything that can be granted now, and removes locks that no session uses.
    ///
    /// Only checks the first waiter in each wait queue, so the length of the wait queues does not matter.
    pub(super) fn serve(&mut self, mut changes: Changes, cx: &mut Context) {
        loop {
            if let Some((session, lock, from)) = changes.held_anew.pop_first() {
                self.serve_own(session, lock, from, &mut changes, cx);
            } else if let Some(lock) = changes.lines.pop_first() {
                self.serve_line(lock, &mut changes, cx);
            } else {
                return;
            }
        }
    }

    fn serve_line(&mut self, lock: Slot<Lock>, changes: &mut Changes, cx: &mut Context) {
        while let Some(next) = self.locks.get(lock).and_then(|lock| lock.line.first().copied()) {
            if cx.work.is_spent() {
                self.lock_mut(lock).unserved = true;
                cx.jobs.add(Job::LockLine(lock.tag()));
                return;
            }
            cx.work.spend(1);
            if !self.is_grantable(next.slot, cx) {
                return;
            }
            self.grant_waiter(next.slot, changes, cx);
        }
        self.drop_if_unused(lock, cx);
    }

    /// If a session waits twice for a lock, the first grant also satisfies the second wait, wherever it is in the wait queue.
    /// Otherwise it could stand behind others who wait for this very session.
    fn serve_own(
        &mut self,
        session: Slot<SessionRow>,
        lock: Slot<Lock>,
        mut from: Slot<Waiter>,
        changes: &mut Changes,
        cx: &mut Context,
    ) {
        while let Some(waiter) = self.sessions.get(session).and_then(|session| session.next_wait_for(lock, from)) {
            if cx.work.is_spent() {
                self.session_mut(session).held_anew.insert((lock, waiter));
                cx.jobs.add(Job::Session(session.tag()));
                return;
            }
            cx.work.spend(1);
            if self.is_grantable(waiter, cx) {
                self.grant_waiter(waiter, changes, cx);
            }
            from = waiter.next();
        }
    }

    /// Grants all locks that the waiter wants. The wait queues that it leaves have then changed.
    fn grant_waiter(&mut self, waiter: Slot<Waiter>, changes: &mut Changes, cx: &mut Context) {
        let id = self.waiter(waiter).id;
        let row = self.unlink_waiter(waiter, cx);
        cx.work.spend(limits::LOCK_COST * row.wants.len());
        let session = self.sessions.slot(&row.session).expect("an ended session's waiters are gone");
        if row.starts_session {
            let deadline_ms = cx.after(self.session(session).ttl_ms);
            self.session_mut(session).deadline_ms = Some(deadline_ms);
            cx.timers.set(deadline_ms, Timer::Session(session.tag()));
        }
        let give = |Want { lock, mode, .. }: &Want| self.give(*lock, *mode, session, changes, cx);
        let grants = row.wants.iter().map(give).collect();
        changes.lines.extend(row.wants.iter().map(|want| want.lock));
        let acquired = self.acquired(session, grants, cx.clock_ms);
        cx.resolve(id, Ok(Outcome::Acquired(acquired).into()));
    }

    /// Continues with a wait queue that an earlier entry did not finish.
    pub(crate) fn line_step(&mut self, lock: Slot<Lock>, cx: &mut Context) {
        self.lock_mut(lock).unserved = false;
        cx.jobs.remove(Job::LockLine(lock.tag()));
        self.serve(Changes::of([lock]), cx);
    }

    /// Continues with a session that an earlier entry did not finish.
    pub(crate) fn session_step(&mut self, session: Slot<SessionRow>, cx: &mut Context) {
        if self.session(session).ending {
            return self.end_some(session, cx);
        }
        let held_anew = std::mem::take(&mut self.session_mut(session).held_anew);
        cx.jobs.remove(Job::Session(session.tag()));
        let held_anew = held_anew.into_iter().map(|(lock, from)| (session, lock, from)).collect();
        self.serve(Changes { held_anew, ..Changes::default() }, cx);
    }

    /// Removes the lock if no session holds it or waits for it.
    fn drop_if_unused(&mut self, slot: Slot<Lock>, cx: &mut Context) {
        if let Some(lock) = self.locks.get(slot).filter(|lock| lock.is_unused()) {
            self.changes.add(lock.id, &lock.key_values, 0);
            self.remove_lock(slot, cx);
        }
    }

    /// Removes the row of a lock, with its job.
    pub(super) fn remove_lock(&mut self, slot: Slot<Lock>, cx: &mut Context) {
        if self.lock(slot).unserved {
            cx.jobs.remove(Job::LockLine(slot.tag()));
        }
        self.index.0.remove(slot.doc());
        self.locks.remove(slot);
    }
}
