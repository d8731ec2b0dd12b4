//! Checks what a session holds, for callers who may not use everything.

use std::ops::Bound::{Excluded, Unbounded};

use serde::{Deserialize, Serialize};
use willow_query::Filter;

use super::SessionId;
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    locker::Locker,
    table::Slot,
};

/// Asks whether all locks that a session holds match a condition. So a client that has lost the right to some locks cannot renew
/// them. True if there is no such session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckSession {
    /// The session.
    pub session: SessionId,
    /// The condition for the key values of the locks.
    pub condition: Filter,
}

declare_read! {
    CheckSession as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Session(it.session),
}

impl Answer for CheckSession {
    type Input<'a> = &'a Locker;
    type Reply = bool;
    /// The row of the last lock that was checked.
    type Progress = Option<u32>;

    fn answer(&self, last: &mut Option<u32>, locker: &Locker, lookup: Lookup<'_>) -> Answered<bool> {
        let session = locker.sessions.slot(&self.session).and_then(|slot| locker.sessions.get(slot));
        let Some(session) = session else { return Ok(Step::Done(true)) };
        let after = last.map_or(Unbounded, |last| Excluded(Slot::of_doc(last)));
        let next = session.held.range((after, Unbounded));
        for (count, slot) in next.enumerate() {
            if count == lookup.rows {
                return Ok(Step::Continue);
            }
            let key_values = &locker.lock(*slot).key_values;
            if !self.condition.matches(&|key: &str| key_values.get(key)) {
                return Ok(Step::Done(false));
            }
            *last = Some(slot.doc());
        }
        Ok(Step::Done(true))
    }
}
