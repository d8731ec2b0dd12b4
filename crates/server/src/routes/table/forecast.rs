//! Forecasts.

#[cfg(test)]
use willow_api::forecast::{ItemStart, ItemStarts, ItemStartsRequest, WhatIfReply, WhatIfRequest};

use crate::{access::QueuesRead, routes::queue::forecast};

#[cfg(test)]
use crate::routes::ReadParams;

endpoints! { "queue"
    /// Estimate when an item will start
    ///
    /// Reports when a worker will probably get this item, or why there is no estimate. The estimate comes from the
    /// history of similar work, the limits, the workers, and what is ahead. It is cached for up to five minutes, and
    /// shared between callers. It depends on the whole queue, so you must be allowed to see all of it.
    get "/v1/queues/{queue}/items/{item}/when" forecast::estimate_start {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The estimate, or why there is none" ItemStart],
        errors: [QueueNotFound, ItemNotFound],
    }

    /// Estimate when items will start
    ///
    /// Does the same for up to 1000 items, such as those of a page. This costs hardly more than one.
    post "/v1/queues/{queue}/items/when" forecast::estimate_starts {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [ItemStartsRequest],
        answers: [200 "One result for each item" ItemStarts],
        errors: [OutOfBounds, QueueNotFound],
    }

    /// Simulate other limits or workers
    ///
    /// Replays the history of queues with other limits, shares or workers, and returns the simulated wait times.
    /// Nothing is changed. You must be allowed to see the rules that you name, and everything in the queues.
    post "/v1/what-if" forecast::what_if {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [WhatIfRequest],
        answers: [200 "The actual and the simulated wait times" WhatIfReply],
        errors: [OutOfBounds, InvalidKeyValues, QueueNotFound, RuleNotFound, OverrideNotFound],
    }
}
