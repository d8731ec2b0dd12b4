//! Starts a session without locks.

use serde::{Deserialize, Serialize};

use super::{
    Locker, Outcome,
    session::{check_label, check_ttl},
};
use crate::{Context, Reply, types::lock::Session};

/// Starts a session. Its id is the envelope's entropy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateSession {
    /// Length of the lease, in ms.
    pub ttl_ms: u64,
    /// The name of the holder, shown to people.
    pub owner: Option<Box<str>>,
}

declare! {
    CreateSession as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: true,
    may_wait: false,
    queue: None,
    route: RouteBy::Home,
    if_match: None,
    journal: None,
}

impl Locker {
    pub(super) fn create_session(&mut self, command: CreateSession, cx: &mut Context) -> Reply {
        check_ttl(command.ttl_ms, cx.version)?;
        check_label("owner", command.owner.as_deref())?;
        self.check_capacity(1, 0)?;
        let slot = self.insert_session(command.ttl_ms, Some(cx.after(command.ttl_ms)), command.owner, false, cx);
        let session = self.session(slot).id;
        Ok(Outcome::Session(Session { session, expires_in_ms: command.ttl_ms }).into())
    }
}
