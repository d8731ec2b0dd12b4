//! Sessions: each has a lease, and holds locks.

use std::collections::BTreeSet;

use willow_model::bugs::{self, Bug};

use super::{Error, GrantEnd, Locker, rows::SessionRow, serve::Changes};
use crate::{
    Context, Feature, LogVersion,
    context::{jobs::Job, timer::Timer},
    limits,
    table::Slot,
    types::lock::SessionId,
};

impl Locker {
    /// Ends a session whose lease has ended.
    pub(crate) fn session_expired(&mut self, slot: Slot<SessionRow>, cx: &mut Context) {
        if bugs::is_on(Bug::GrantToDeadSession) && !self.session(slot).wanted.is_empty() {
            return;
        }
        self.session_mut(slot).has_expired = cx.has(Feature::LockHistory);
        self.end(slot, cx);
    }

    /// Gives the session a new lease if the acquire contains one.
    pub(super) fn use_session(&mut self, slot: Slot<SessionRow>, ttl_ms: Option<u64>, cx: &mut Context) {
        let Some(ttl_ms) = ttl_ms else { return };
        self.session_mut(slot).ttl_ms = ttl_ms;
        self.renew(slot, cx);
    }

    /// Restarts the lease. Returns its length in ms.
    pub(super) fn renew(&mut self, slot: Slot<SessionRow>, cx: &mut Context) -> u64 {
        let session = self.session(slot);
        let (ttl_ms, before) = (session.ttl_ms, session.deadline_ms);
        let Some(before) = before else { return ttl_ms };
        let deadline_ms = cx.after(ttl_ms);
        if deadline_ms != before && !bugs::is_on(Bug::RenewalForgotten) {
            cx.timers.clear(before, Timer::Session(slot.tag()));
            cx.timers.set(deadline_ms, Timer::Session(slot.tag()));
            self.session_mut(slot).deadline_ms = Some(deadline_ms);
        }
        ttl_ms
    }

    /// Ends a session that was started by an acquire, if it has no locks left.
    pub(super) fn end_if_idle(&mut self, session: SessionId, cx: &mut Context) {
        let Some(slot) = self.sessions.slot(&session) else { return };
        let session = self.session(slot);
        if session.implicit && session.held.is_empty() && session.wanted.is_empty() {
            self.end(slot, cx);
        }
    }

    /// Ends a session. From now on no client can use it. Its waits end, and its locks go to the next in the wait queue, as far as
    /// the budget allows. A job does the rest. Returns how many locks it held.
    pub(super) fn end(&mut self, slot: Slot<SessionRow>, cx: &mut Context) -> u32 {
        let session = self.session_mut(slot);
        let held = session.held.len();
        session.ending = true;
        session.held_anew.clear();
        let deadline_ms = session.deadline_ms.replace(cx.now_ms);
        if let Some(at_ms) = deadline_ms
            && cx.timers.is_set(at_ms, Timer::Session(slot.tag()))
        {
            cx.timers.clear(at_ms, Timer::Session(slot.tag()));
        }
        self.end_some(slot, cx);
        u32::try_from(held).unwrap_or(u32::MAX)
    }

    /// Continues to end a session.
    pub(super) fn end_some(&mut self, slot: Slot<SessionRow>, cx: &mut Context) {
        loop {
            // If the session was started for a wait, it ends with this wait.
            let Some(session) = self.sessions.get(slot) else { return };
            let (id, wait, held) = (session.id, session.wanted.first().copied(), session.held.first().copied());
            if wait.is_none() && held.is_none() {
                return self.remove_session(slot, cx);
            }
            if cx.work.is_spent() {
                cx.jobs.add(Job::Session(slot.tag()));
                return;
            }
            // Ends the waits first, so that no lock is granted to the ended session.
            let changes = if let Some((_, waiter)) = wait {
                self.give_up(waiter, Error::SessionExpired.into(), cx)
            } else {
                let lock = held.expect("it has no waits, so it holds something");
                cx.work.spend(limits::LOCK_COST);
                let token = self.lock(lock).holder(id, None).expect("what a session holds has it as a holder").token;
                let end = if self.session(slot).has_expired { GrantEnd::Expired } else { GrantEnd::Released };
                self.end_grant(lock, token, end, cx);
                Changes::of([lock])
            };
            self.serve(changes, cx);
        }
    }

    pub(super) fn remove_session(&mut self, slot: Slot<SessionRow>, cx: &mut Context) {
        if self.session(slot).has_job() {
            cx.jobs.remove(Job::Session(slot.tag()));
        }
        self.sessions.remove(slot);
    }

    /// Refuses the request if the machine has reached its limits.
    pub(super) fn check_capacity(&self, sessions: usize, locks: usize) -> Result<(), Error> {
        for (what, more, stored, most) in [
            ("sessions", sessions, self.sessions.len(), limits::SESSIONS),
            ("locks", locks, self.locks.len(), limits::LOCKS),
        ] {
            if more > 0 && stored.saturating_add(more) > most {
                return Err(Error::Full { what: what.into() });
            }
        }
        Ok(())
    }

    pub(super) fn insert_session(
        &mut self,
        ttl_ms: u64,
        deadline_ms: Option<u64>,
        owner: Option<Box<str>>,
        implicit: bool,
        cx: &mut Context,
    ) -> Slot<SessionRow> {
        // The id looks like a version 4 UUID (RFC 9562), as all ids for clients do. If the same entropy comes twice,
        // the next free id is used, which is just as secret.
        let id_from = |random| {
            SessionId(cx.value_hash.map_or_else(|| uuid_v4(random), |hash| hash.tagged_session(uuid_v4(random))))
        };
        let mut id = id_from(cx.entropy);
        while self.sessions.slot(&id).is_some() {
            id = id_from(id.0.wrapping_add(1));
        }
        let slot = self.sessions.insert(SessionRow {
            id,
            ttl_ms,
            deadline_ms,
            owner,
            implicit,
            ending: false,
            has_expired: false,
            value_hash: cx.value_hash,
            held_anew: BTreeSet::new(),
            held: BTreeSet::new(),
            wanted: BTreeSet::new(),
        });
        if let Some(at_ms) = deadline_ms {
            cx.timers.set(at_ms, Timer::Session(slot.tag()));
        }
        slot
    }
}

/// Refuses a label that is too long.
pub(super) fn check_label(field: &str, label: Option<&str>) -> Result<(), Error> {
    if label.is_none_or(|label| label.len() <= limits::LABEL_BYTES) {
        return Ok(());
    }
    Err(Error::OutOfBounds { field: field.into(), bounds: format!("at most {} bytes", limits::LABEL_BYTES).into() })
}

/// Refuses a lease that is too short or too long.
pub(super) fn check_ttl(ttl_ms: u64, version: LogVersion) -> Result<(), Error> {
    let max_ms = limits::lease_max_ms(version);
    if (limits::LEASE_MIN_MS..=max_ms).contains(&ttl_ms) {
        return Ok(());
    }
    let bounds = format!("{} to {max_ms} ms", limits::LEASE_MIN_MS);
    Err(Error::OutOfBounds { field: "ttl_ms".into(), bounds: bounds.into() })
}

/// Sets the version and variant bits of a random UUID.
fn uuid_v4(random: u128) -> u128 {
    random & !(0xF << 76) & !(0x3 << 62) | 0x4 << 76 | 0x2 << 62
}
