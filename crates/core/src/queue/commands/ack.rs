//! Acknowledges items whose work is done.

use serde::{Deserialize, Serialize};

use super::settle::finish;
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

impl Ack {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        validate::batch("items", self.items.len())?;
        let answers = self.items.iter().map(|delivered| ack_one(queues, queue, delivered, limiter, cx));
        Ok(Outcome::Acked(answers.collect()).into())
    }
}

fn ack_one(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    delivered: &Delivered,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<(), Error> {
    let slot = queues.delivery(queue, delivered, cx.now_ms)?;
    queues.ending_work(slot, limiter).iter().for_each(|work| limiter.note_success(work, cx));
    finish(queues, slot, (None, Costs::NONE, None), limiter, cx);
    Ok(())
}
