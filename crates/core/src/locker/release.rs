//! Releases a lock.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use super::{Locker, Outcome, SessionId, serve::Changes};
use crate::{Context, Reply};

/// Releases a lock. A session must release it as often as it has acquired it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// The id of the lock.
    pub lock: Id,
    /// The session that holds the lock.
    pub session: SessionId,
    /// If given, the session must hold the lock with this token.
    pub token: Option<Revision>,
}

declare! {
    Release as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Session(it.session),
    if_match: None,
    journal: None,
}

impl Locker {
    pub(super) fn release(&mut self, command: &Release, cx: &mut Context) -> Reply {
        let (lock, token) = self.find_grant(command.lock, command.session, command.token, cx.now_ms)?;
        let depth = self.take_back(lock, token, cx);
        if depth == 0 {
            self.serve(Changes::of([lock]), cx);
            self.end_if_idle(command.session, cx);
        }
        Ok(Outcome::Released { depth }.into())
    }
}
