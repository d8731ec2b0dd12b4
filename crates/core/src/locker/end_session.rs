//! Ends a session: its waits end, and its locks go to the next in the wait queue.

use serde::{Deserialize, Serialize};

use super::{Locker, Outcome, SessionId};
use crate::{Context, Reply};

/// Ends a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EndSession {
    /// The session.
    pub session: SessionId,
}

declare! {
    EndSession as it;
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
    pub(super) fn end_session(&mut self, command: &EndSession, cx: &mut Context) -> Reply {
        let slot = self.live_session(command.session, cx.now_ms)?;
        let released = self.end(slot, cx);
        Ok(Outcome::Ended { released }.into())
    }
}
