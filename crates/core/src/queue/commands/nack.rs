//! Reports that the work on an item failed.

use serde::{Deserialize, Serialize};

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{Position, Queues, state::items::Wishes, validate},
    types::queue_outcome::{Delivered, Outcome},
};

/// Reports a failed item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Nack {
    /// The queue.
    pub queue: Selector,
    /// The delivery.
    pub delivered: Delivered,
    /// Delay in ms, instead of the backoff.
    pub delay_ms: Option<u64>,
    /// The position in the channel, instead of the item's `retry_position`.
    pub position: Option<Position>,
    /// A reason for people, which is stored with the item.
    pub reason: Option<Box<str>>,
}

declare! {
    Nack as it;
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

impl Nack {
    /// Handles a failed item: it is tried again, becomes a dead letter, or is dropped if a newer one waits.
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        validate::delay("delay_ms", self.delay_ms.unwrap_or(0))?;
        validate::label("reason", self.reason.as_deref())?;
        let slot = queues.delivery(queue, &self.delivered, cx.now_ms)?;
        let delivery = queues.end_delivery(slot, false, limiter, cx);
        let wishes = Wishes { delay_ms: self.delay_ms, position: self.position, gives_up: false };
        queues.item_mut(slot).note_nack(self.reason);
        let nacked = queues.fail(slot, delivery, wishes, cx, limiter);
        Ok(Outcome::Nacked(nacked).into())
    }
}
