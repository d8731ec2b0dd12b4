//! What waiters need, and who is in their way, for [`crate::chain`].

use willow_model::Id;

use super::{
    Error, Locker, Mode, SessionId,
    grant::{Verdict, compatible},
    holders::Holder,
    rows::Lock,
};
use crate::{
    WaiterId,
    chain::Holding,
    types::chain::{Awaited, Need, Party, PartyKind},
};

/// A lock, as a request wants it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockNeed {
    pub(crate) lock: Id,
    mode: Mode,
    session: Option<SessionId>,
}

impl LockNeed {
    /// How much a holder takes of what is needed: its permits, or 1 if it excludes the one who needs it.
    fn taken_by(&self, holder: &Holder) -> u64 {
        match (self.mode, holder.mode) {
            (_, Mode::Semaphore { permits, .. }) => permits.into(),
            (Mode::Shared, Mode::Shared) => 0,
            _ => u64::from(Some(holder.session) != self.session),
        }
    }
}

impl Locker {
    /// The locks that a waiter cannot have now. `None` if it is not a waiter of the Locker.
    pub(crate) fn needs_of(&self, waiter: WaiterId) -> Option<Vec<Need<LockNeed>>> {
        let slot = self.waiters.slot(&waiter)?;
        let row = self.waiter(slot);
        let missing = row.wants.iter().filter(|want| !self.is_available(slot, want));
        Some(missing.map(|want| need(self.lock(want.lock), want.mode, Some(row.session), Some(waiter))).collect())
    }

    /// What a new request would need: one permit of a semaphore, or else the whole lock.
    pub(crate) fn need_of_newcomer(&self, lock: Id) -> Result<Need<LockNeed>, Error> {
        let row = self.locks.by_key(&lock).ok_or(Error::NoSuchLock { lock })?;
        let mode = match row.holders.first().map(|holder| holder.mode) {
            Some(Mode::Semaphore { max_permits, .. }) => Mode::Semaphore { permits: 1, max_permits },
            _ => Mode::Exclusive,
        };
        let need = need(row, mode, None, None);
        // A client that asks about a lock wants to hear of its holders, even if there are permits left.
        Ok(Need { has_capacity: row.holders.is_empty(), ..need })
    }

    /// How much a grant takes of what a request needs.
    pub(crate) fn in_the_way_of(&self, need: &LockNeed, holding: Holding) -> u64 {
        self.holder_with(holding).map_or(0, |holder| need.taken_by(holder))
    }

    /// `None` if the grant has ended, or belongs to another space.
    fn holder_with(&self, holding: Holding) -> Option<&Holder> {
        let Holding::Lock { lock, token, .. } = holding else { return None };
        let holder = self.locks.by_key(&lock)?.holders.get(token)?;
        (holding == Holding::of_grant(lock, token, holder.session.0)).then_some(holder)
    }

    /// The grants that take a part of what a request needs, the oldest first.
    pub(crate) fn holders_in_the_way(&self, need: &LockNeed) -> impl Iterator<Item = Holding> {
        let holders = self.locks.by_key(&need.lock).into_iter().flat_map(|lock| lock.holders.iter());
        let holders = holders.filter(|holder| need.taken_by(holder) > 0);
        holders.map(|holder| Holding::of_grant(need.lock, holder.token, holder.session.0))
    }

    pub(crate) fn has_line(&self, lock: Id) -> bool {
        self.locks.by_key(&lock).is_some_and(|lock| !lock.line.is_empty())
    }

    pub(crate) fn awaited_lock(&self, need: &LockNeed) -> Awaited {
        let key_values = self.key_values_of(need.lock).expect("a lock that is needed is stored").clone();
        Awaited::Lock { lock: need.lock, key_values }
    }

    pub(crate) fn holder_of(&self, holding: Holding, now_ms: u64) -> Option<Party> {
        let holder = self.holder_with(holding)?;
        let name = self.sessions.by_key(&holder.session)?.owner.clone();
        Some(Party { kind: PartyKind::Holder, name, for_ms: Some(now_ms.saturating_sub(holder.since_ms)) })
    }

    pub(crate) fn name_of_waiter(&self, waiter: WaiterId) -> Option<&str> {
        self.sessions.by_key(&self.waiters.by_key(&waiter)?.session)?.owner.as_deref()
    }
}

fn need(lock: &Lock, mode: Mode, session: Option<SessionId>, waiter: Option<WaiterId>) -> Need<LockNeed> {
    let others_may_keep = match mode {
        Mode::Semaphore { permits, max_permits } => max_permits.saturating_sub(permits),
        Mode::Exclusive | Mode::Shared => 0,
    };
    Need {
        resource: LockNeed { lock: lock.id, mode, session },
        others_may_keep: Some(others_may_keep.into()),
        has_capacity: compatible(lock, mode, session) != Verdict::Blocked,
        first_in_line: lock.line.first().map(|place| place.waiter).filter(|first| Some(*first) != waiter),
    }
}
