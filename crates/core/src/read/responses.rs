//! Finds the recorded response to a retried request whose command the server can no longer build.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::{Answer, Answered, Lookup, Step};
use crate::{Operation as _, Space, command::request::Attempt, queue};

/// Finds the response to a request that has enqueued a copy of something: see [`queue::NewItem::read_from`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindEnqueuedCopy {
    /// The queue.
    pub queue: Id,
    /// The request.
    pub attempt: Attempt,
}

declare_read! {
    FindEnqueuedCopy as it;
    since: Feature::AddedGrants.since(),
    queue: Some(it.queue),
    with_isolated: false,
    route: ReadRoute::Sum(None, |found, part| *found = found.take().or(part)),
}

impl Answer for FindEnqueuedCopy {
    type Input<'a> = &'a Space;
    type Reply = Option<queue::Enqueued>;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<Self::Reply> {
        let results = space.recorded_outcome(self.attempt).and_then(queue::Enqueue::reply);
        Ok(Step::Done(results.and_then(|mut results| results.pop()?.ok())))
    }
}
