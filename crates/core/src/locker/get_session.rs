//! Shows a session to its owner.

use serde::{Deserialize, Serialize};

use super::{Session, SessionId};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    locker::Locker,
};

/// Asks how much of its lease a session has left, without renewing it. `None` if it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSession {
    /// The session.
    pub session: SessionId,
}

declare_read! {
    GetSession as it;
    since: Feature::AddedGrants.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Session(it.session),
}

impl Answer for GetSession {
    type Input<'a> = &'a Locker;
    type Reply = Option<Session>;
    type Progress = ();

    fn answer(&self, (): &mut (), locker: &Locker, lookup: Lookup<'_>) -> Answered<Option<Session>> {
        let row = locker.live_session(self.session, lookup.now_ms).ok().map(|slot| locker.session(slot));
        Ok(Step::Done(
            row.map(|row| Session { session: self.session, expires_in_ms: row.expires_in_ms(lookup.now_ms) }),
        ))
    }
}
