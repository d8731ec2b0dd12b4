//! Returns an item to its channel, without counting the attempt.

use serde::{Deserialize, Serialize};

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{Queues, state::rows::Item},
    table::Slot,
    types::queue_outcome::{Delivered, Outcome, Settled},
};

/// Returns an item to its channel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// The queue.
    pub queue: Selector,
    /// The delivery.
    pub delivered: Delivered,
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
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.delivered.item),
    if_match: None,
    journal: None,
}

impl Release {
    /// Returns the item to its old position, without counting the attempt.
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let slot = queues.delivery(queue, &self.delivered, cx.now_ms)?;
        let delivery = queues.end_delivery(slot, false, limiter, cx);
        queues.return_item(slot, delivery, cx, limiter);
        Ok(Outcome::Released.into())
    }
}

/// Returns an item whose work has not started. It costs neither an attempt nor the quota of a rate limit.
pub(super) fn release_unstarted(
    queues: &mut Queues,
    slot: Slot<Item>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Settled {
    if let Some(charge) = queues.charge_of(slot) {
        limiter.refund_start(&charge, cx);
    }
    let delivery = queues.end_delivery(slot, false, limiter, cx);
    queues.return_item(slot, delivery, cx, limiter)
}
