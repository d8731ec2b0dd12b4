//! Acknowledges items whose work is done.

use serde::{Deserialize, Serialize};

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::{Costs, Limiter},
    queue::{Error, Queues, state::rows::QueueRow, validate},
    table::Slot,
    types::queue_outcome::{Delivered, Outcome},
};

/// Acknowledges items.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ack {
    /// The queue.
    pub queue: Selector,
    /// 1 to [`crate::limits::BATCH_ITEMS`] items. Each has its own result.
    pub items: Vec<Delivered>,
}

declare! {
    Ack as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::units(it.items.len()),
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
}

impl Queues {
    pub(in crate::queue) fn ack(&mut self, command: &Ack, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = self.active_queue(&command.queue)?;
        validate::batch("items", command.items.len())?;
        let answers = command.items.iter().map(|delivered| self.ack_one(queue, delivered, limiter, cx));
        Ok(Outcome::Acked(answers.collect()).into())
    }

    fn ack_one(
        &mut self,
        queue: Slot<QueueRow>,
        delivered: &Delivered,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Result<(), Error> {
        let slot = self.delivery(queue, delivered, cx.now_ms)?;
        self.finish(slot, (None, Costs::NONE), limiter, cx);
        Ok(())
    }
}
