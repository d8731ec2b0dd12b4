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

impl Queues {
    /// Returns the item to its old position, without counting the attempt.
    pub(in crate::queue) fn release(&mut self, command: &Release, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = self.active_queue(&command.queue)?;
        let slot = self.delivery(queue, &command.delivered, cx.now_ms)?;
        let delivery = self.end_delivery(slot, false, limiter, cx);
        self.return_item(slot, delivery, cx, limiter);
        Ok(Outcome::Released.into())
    }

    /// Returns an item whose work has not started. It costs neither an attempt nor the quota of a rate limit.
    pub(in crate::queue) fn release_unstarted(
        &mut self,
        slot: Slot<Item>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Settled {
        if let Some(charge) = self.charge_of(slot) {
            limiter.refund_start(&charge, cx);
        }
        let delivery = self.end_delivery(slot, false, limiter, cx);
        self.return_item(slot, delivery, cx, limiter)
    }
}
