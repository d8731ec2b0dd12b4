//! Decides who may have a lock, and grants it.

use willow_model::{
    Id, Revision,
    bugs::{self, Bug},
};

use super::{
    Error, GrantEnd, Locker, SessionId,
    holders::{Holder, Shared},
    rows::{Lock, SessionRow, Waiter, Want},
    serve::Changes,
};
use crate::{
    Context, Feature, LogVersion, limits,
    table::Slot,
    types::lock::{Grant, Mode},
};

/// Whether a session can have a lock in some mode now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The lock is free.
    Free,
    /// The session already holds it. This grant is counted once more.
    Reenter(Revision),
    /// The session's shared grant is the only one, and becomes exclusive.
    Upgrade(Revision),
    /// The lock is not available.
    Blocked,
}

impl Locker {
    /// For a new caller, who must wait behind the wait queue.
    pub(super) fn verdict(
        &self,
        lock: Id,
        mode: Mode,
        session: Option<SessionId>,
        version: LogVersion,
    ) -> Result<Verdict, Error> {
        let Some(lock) = self.locks.by_key(&lock) else { return Ok(Verdict::Free) };
        if !self.same_kind(lock, mode, version) {
            return Err(Error::ModeMismatch { lock: lock.id });
        }
        let verdict = compatible(lock, mode, session);
        let upgrading = mode == Mode::Exclusive && lock.is_shared_by(session);
        if upgrading && verdict == Verdict::Blocked && self.other_upgrades(lock, session) {
            return Err(Error::UpgradeDeadlock { lock: lock.id });
        }
        let barging = bugs::is_on(Bug::BargingNewcomer);
        let line_first = verdict == Verdict::Free && !lock.line.is_empty() && !barging;
        Ok(if line_first { Verdict::Blocked } else { verdict })
    }

    /// Whether another session waits to upgrade. All waiting upgrades in a wait queue belong to one session, so the first one
    /// is enough. A retry of the session's own upgrade is not a deadlock.
    fn other_upgrades(&self, lock: &Lock, session: Option<SessionId>) -> bool {
        let first = lock.line.first().filter(|place| !place.not_upgrade);
        first.is_some_and(|place| Some(self.waiter(place.slot).session) != session)
    }

    /// Whether the lock's holders and waiters use it in the same way.
    fn same_kind(&self, lock: &Lock, mode: Mode, version: LogVersion) -> bool {
        let in_use = lock.holders.first().map(|holder| holder.mode).or_else(|| {
            let place = lock.line.first()?;
            let slot = self.locks.slot(&lock.id)?;
            self.waiter(place.slot).wants.iter().find(|want| want.lock == slot).map(|want| want.mode)
        });
        match (in_use, mode) {
            (None, _) => true,
            (Some(Mode::Semaphore { max_permits, .. }), Mode::Semaphore { max_permits: wanted, .. }) => {
                max_permits == wanted || version.has(Feature::MixedSemaphores)
            }
            (Some(Mode::Semaphore { .. }), _) | (Some(_), Mode::Semaphore { .. }) => false,
            (Some(Mode::Exclusive | Mode::Shared), Mode::Exclusive | Mode::Shared) => true,
        }
    }

    /// Grants a lock to a session. The caller has checked that it is available.
    pub(super) fn give(
        &mut self,
        lock: Slot<Lock>,
        mode: Mode,
        session: Slot<SessionRow>,
        changes: &mut Changes,
        cx: &mut Context,
    ) -> Grant {
        let id = self.session(session).id;
        let now_ms = cx.now_ms;
        let row = self.lock_mut(lock);
        let lock_id = row.id;
        let holder = match compatible(row, mode, Some(id)) {
            Verdict::Reenter(token) => {
                let holder = row.holders.get_mut(token).expect("the grant was just found");
                holder.depth = holder.depth.saturating_add(1);
                return Grant { lock: lock_id, token, mode: holder.mode, depth: holder.depth };
            }
            Verdict::Upgrade(shared) => {
                let shared = row.holders.remove(shared).expect("the grant was just found");
                let depth = shared.depth.saturating_add(1);
                let upgraded = Some(Shared { token: shared.token, depth: shared.depth });
                Holder { mode: Mode::Exclusive, token: cx.next_revision(), depth, upgraded, ..shared }
            }
            Verdict::Free | Verdict::Blocked => {
                let per_lock =
                    bugs::is_on(Bug::TokenPerLock).then(|| Revision(row.newest.map_or(1, |token| token.0 + 1)));
                let token = per_lock.unwrap_or_else(|| cx.next_revision());
                Holder { session: id, mode, token, depth: 1, since_ms: now_ms, upgraded: None }
            }
        };
        let grant = Grant { lock: lock_id, token: holder.token, mode: holder.mode, depth: holder.depth };
        row.newest = Some(holder.token);
        row.holders.add(holder);
        let session_row = self.session_mut(session);
        session_row.held.insert(lock);
        let is_semaphore = matches!(mode, Mode::Semaphore { .. });
        if !is_semaphore && session_row.next_wait_for(lock, Slot::MIN).is_some() {
            changes.held_anew.insert((session, lock, Slot::MIN));
        }
        grant
    }

    /// Whether everything that the waiter wants is available, its caller is there, and its session is alive. If the
    /// session's lease ends at this very moment, it does not count as alive: its deadline will be handled next, and
    /// then the wait queue continues.
    pub(super) fn is_grantable(&self, waiter: Slot<Waiter>, cx: &Context) -> bool {
        let row = self.waiter(waiter);
        let alive = self.sessions.by_key(&row.session).is_some_and(|session| !session.is_over(cx.now_ms));
        let alive = alive || bugs::is_on(Bug::GrantToDeadSession);
        alive && cx.callers.is_here(row.id) && row.wants.iter().all(|want| self.is_available(waiter, want))
    }

    /// Whether the waiter is first in this wait queue and the lock is free for it. If the session already holds the lock, it
    /// need not be first, because the wait queue waits for this session.
    pub(super) fn is_available(&self, waiter: Slot<Waiter>, want: &Want) -> bool {
        let lock = self.lock(want.lock);
        let is_first = || lock.line.first().is_some_and(|place| place.slot == waiter);
        match compatible(lock, want.mode, Some(self.waiter(waiter).session)) {
            Verdict::Reenter(_) => true,
            Verdict::Free | Verdict::Upgrade(_) => is_first(),
            Verdict::Blocked => false,
        }
    }

    /// Subtracts one acquire. Returns how many are left.
    pub(super) fn take_back(&mut self, lock: Slot<Lock>, token: Revision, cx: &Context) -> u32 {
        let held = self.lock_mut(lock).holders.get_mut(token).expect("the caller's grant is stored");
        held.depth = held.depth.saturating_sub(1);
        held.upgraded = held.upgraded.and_then(|shared| {
            let depth = shared.depth.saturating_sub(1);
            (depth > 0).then_some(Shared { depth, ..shared })
        });
        let depth = held.depth;
        if depth == 0 {
            self.end_grant(lock, token, GrantEnd::Released, cx);
        }
        depth
    }

    /// Removes a grant, however often the session acquired it.
    pub(super) fn end_grant(&mut self, lock: Slot<Lock>, token: Revision, end: GrantEnd, cx: &Context) {
        let holders = &mut self.lock_mut(lock).holders;
        let Some(holder) = holders.remove(token) else { return };
        let holds_more = holders.of(holder.session).is_some();
        self.remember(lock, &holder, end, cx);
        if let Some(session) = self.sessions.slot(&holder.session).filter(|_| !holds_more) {
            self.session_mut(session).held.remove(&lock);
        }
    }

    /// Undoes one acquire whose answer did not reach the caller. If it had upgraded a shared grant, the shared grant
    /// remains with its old token, which is the only one that the caller knows. The newest token stays.
    pub(super) fn undo_grant(&mut self, lock: Slot<Lock>, token: Revision, cx: &Context) {
        let holders = &mut self.lock_mut(lock).holders;
        let held = holders.get_mut(token).expect("the caller's grant is stored");
        match held.upgraded {
            Some(Shared { token: shared, depth }) if held.depth > depth => {
                held.depth -= 1;
                if held.depth == depth
                    && let Some(held) = holders.remove(token)
                {
                    holders.add(Holder { mode: Mode::Shared, token: shared, upgraded: None, ..held });
                }
            }
            _ => {
                self.take_back(lock, token, cx);
            }
        }
    }

    /// Whether an exclusive grant still includes an acquire of the shared one with this token.
    pub(super) fn is_upgrade_of(&self, (lock, token): (Slot<Lock>, Revision), shared: Revision) -> bool {
        self.lock(lock).holders.get(token).and_then(|held| held.upgraded).is_some_and(|it| it.token == shared)
    }

    /// Finds the grant for a session's call: the lock's slot and the token.
    pub(super) fn find_grant(
        &self,
        lock: Id,
        session: SessionId,
        token: Option<Revision>,
        now_ms: u64,
    ) -> Result<(Slot<Lock>, Revision), Error> {
        self.live_session(session, now_ms)?;
        let slot = self.locks.slot(&lock).ok_or(Error::NoSuchLock { lock })?;
        if let Some(holder) = self.lock(slot).holder(session, token) {
            return Ok((slot, holder.token));
        }
        let held = self.lock(slot).holder(session, None).is_some();
        Err(if held { Error::StaleToken { lock } } else { Error::NotHeld { lock } })
    }
}

/// Whether the current holders allow this mode. Ignores the wait queue.
pub(super) fn compatible(lock: &Lock, mode: Mode, session: Option<SessionId>) -> Verdict {
    let holders = &lock.holders;
    let is_full = holders.len() >= limits::HOLDERS_PER_LOCK;
    if let Mode::Semaphore { permits, max_permits } = mode {
        let fits = holders.permits() + u64::from(permits) <= u64::from(max_permits);
        return if fits && !is_full { Verdict::Free } else { Verdict::Blocked };
    }
    let own = session.and_then(|session| holders.of(session));
    match (mode, own) {
        (Mode::Shared, Some(own)) => Verdict::Reenter(own.token),
        (_, Some(own)) if own.mode == Mode::Exclusive => Verdict::Reenter(own.token),
        (_, Some(own)) if holders.len() == 1 => Verdict::Upgrade(own.token),
        (_, Some(_)) => Verdict::Blocked,
        (Mode::Shared, None) => {
            // An exclusive holder is the only one, so checking the first holder is enough.
            let shared = holders.first().is_none_or(|holder| holder.mode == Mode::Shared);
            if shared && !is_full { Verdict::Free } else { Verdict::Blocked }
        }
        (_, None) if holders.is_empty() => Verdict::Free,
        (_, None) => Verdict::Blocked,
    }
}
