//! Takes a lock away from all its holders. Their sessions continue, and notice it at the next heartbeat.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::{Error, GrantEnd, Locker, Outcome, serve::Changes, session::check_label};
use crate::{Context, Effect, Reply, limits, types::effect::Audit};

/// Takes a lock away from all its holders. This is written to the audit log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForceRelease {
    /// The id of the lock.
    pub lock: Id,
    /// The name of the caller, for the audit log.
    pub by: Option<Box<str>>,
    /// The reason, for the audit log.
    pub reason: Option<Box<str>>,
}

declare! {
    ForceRelease as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Id(it.lock),
    if_match: None,
    journal: Some(Change {
        by: it.by.clone(),
        reason: it.reason.clone(),
        ..Change::new(Action::ForceReleased, Target::Lock(it.lock))
    }),
}

impl Locker {
    pub(super) fn force_release(&mut self, command: ForceRelease, cx: &mut Context) -> Reply {
        check_label("by", command.by.as_deref())?;
        check_label("reason", command.reason.as_deref())?;
        let lock = command.lock;
        let slot = self.locks.slot(&lock).ok_or(Error::NoSuchLock { lock })?;
        let holders = std::mem::take(&mut self.lock_mut(slot).holders);
        cx.work.spend(holders.len());
        for holder in holders.iter().skip(holders.len().saturating_sub(limits::PAST_HOLDERS)) {
            self.remember(slot, holder, GrantEnd::Forced, cx);
        }
        for holder in holders.iter() {
            if let Some(session) = self.sessions.slot(&holder.session) {
                self.session_mut(session).held.remove(&slot);
            }
        }
        cx.effect(Effect::Audit(Audit {
            time_ms: cx.now_ms,
            action: "lock.force_release",
            resource: lock,
            by: command.by,
            reason: command.reason,
        }));
        self.serve(Changes::of([slot]), cx);
        Ok(Outcome::Forced { holders: u32::try_from(holders.len()).unwrap_or(u32::MAX) }.into())
    }
}
