//! Decides a check by a read, so that a refusal needs no log entry.

use serde::{Deserialize, Serialize};

use crate::{
    RequestId, Space,
    answer::{Answer, Answered, Lookup, Step},
    limiter::{Check, Checked},
};

/// The answer is that of the check, or `None` if the check must go through the log: it would count, or it is a retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PreviewCheck {
    /// The check.
    pub check: Check,
    /// Its id.
    pub request: Option<RequestId>,
}

declare_read! {
    PreviewCheck as it;
    since: Feature::Checks.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for PreviewCheck {
    type Input<'a> = &'a Space;
    type Reply = Option<Checked>;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        if self.request.is_some_and(|id| space.dedup.records.slot(&id).is_some()) {
            return Ok(Step::Done(None));
        }
        Ok(Step::Done(space.limiter.preview_check(&self.check, lookup.now_ms)?))
    }
}
