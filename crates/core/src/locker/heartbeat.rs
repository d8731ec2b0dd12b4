//! Renews a session's lease: always, or only if the session still holds a certain lock.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use super::{Locker, Outcome, SessionId};
use crate::{Context, Reply};

/// Renews the lease of a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatSession {
    /// Whose.
    pub session: SessionId,
}

declare! {
    HeartbeatSession as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::Renewal,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Session(it.session),
    if_match: None,
    journal: None,
}

/// Renews the session's lease if the session still holds the lock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatLock {
    /// The id of the lock.
    pub lock: Id,
    /// The session that holds the lock.
    pub session: SessionId,
    /// If given, the session must hold the lock with this token.
    pub token: Option<Revision>,
}

declare! {
    HeartbeatLock as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::Renewal,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Session(it.session),
    if_match: None,
    journal: None,
}

impl Locker {
    pub(super) fn heartbeat_session(&mut self, command: &HeartbeatSession, cx: &mut Context) -> Reply {
        let slot = self.live_session(command.session, cx.now_ms)?;
        let expires_in_ms = self.renew(slot, cx);
        Ok(Outcome::Renewed { expires_in_ms }.into())
    }

    pub(super) fn heartbeat_lock(&mut self, command: &HeartbeatLock, cx: &mut Context) -> Reply {
        self.find_grant(command.lock, command.session, command.token, cx.now_ms)?;
        let slot = self.sessions.slot(&command.session).expect("a holder's session is stored");
        let expires_in_ms = self.renew(slot, cx);
        Ok(Outcome::Renewed { expires_in_ms }.into())
    }
}
