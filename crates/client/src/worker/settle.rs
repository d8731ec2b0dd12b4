//! Ends the work on several items with one call, which also takes the next ones.

use std::sync::Arc;

use futures_util::future::join_all;
use willow_api::item::{Delivery, DequeueRequest, SettleReply, SettleRequest, Settlement};

use super::{Item, PAUSE, Worker};
use crate::{Error, clock::Moment, policy::SETTLE_ITEM_BYTES};

/// An item whose end the server does not know yet.
pub(super) struct Ended {
    pub(super) settlement: Settlement,
    /// `None` if its work has not begun.
    pub(super) item: Option<Item>,
}

impl Ended {
    /// About how long its JSON is, at most.
    pub(super) fn bytes(&self) -> usize {
        let output = self.settlement.output.as_ref().map_or(0, |output| output.get().len());
        // JSON may need six bytes to escape one.
        SETTLE_ITEM_BYTES + output + 6 * self.settlement.reason.as_ref().map_or(0, String::len)
    }
}

/// The items that a call has brought.
pub(super) struct Taken {
    pub(super) deliveries: Vec<Delivery>,
    /// When the call was sent.
    pub(super) sent: Moment,
}

impl Worker {
    /// Settles items, and takes up to `wanted` others.
    pub(super) async fn settle_together(self: Arc<Self>, ended: Vec<Ended>, wanted: u32) -> Taken {
        let sent = Moment::now();
        let settlements = ended.iter().map(|ended| ended.settlement.clone()).collect();
        let reply = self.send_settlements(settlements, wanted, || ended.iter().any(is_valid)).await;
        let deliveries = match reply {
            // The server, or a proxy, may have refused only one of them, or their size.
            Err(error) if ended.len() > 1 && !self.may_succeed_later(&error) && !error.is_unknown() => {
                let alone = |ended| async {
                    let Ended { settlement, .. }: &Ended = ended;
                    next_of(self.send_settlements(vec![settlement.clone()], 0, || is_valid(ended)).await)
                };
                join_all(ended.iter().map(alone)).await;
                Vec::new()
            }
            reply => next_of(reply),
        };
        // The work may have left an item to a task that still runs.
        ended.iter().flat_map(|ended| &ended.item).for_each(|item| item.lease().end());
        Taken { deliveries, sent }
    }

    /// As long as a lease lasts, a result still counts when the server is back. So this goes on trying while `is_valid`.
    pub(super) async fn send_settlements(
        &self,
        items: Vec<Settlement>,
        wanted: u32,
        is_valid: impl Fn() -> bool,
    ) -> Result<SettleReply, Error> {
        let next = || DequeueRequest { wait_ms: None, max_items: Some(wanted), ..self.request.clone() };
        let mut request = SettleRequest { items, next: (wanted > 0).then(next), request_id: None };
        loop {
            let reply = self.insist(self.items.settle_call(&request)?, PAUSE, |_| is_valid()).await;
            match (reply, &mut request.items[..]) {
                // The work is done all the same.
                (Err(Error::Refused(problem)), [only]) if only.output.is_some() && !problem.retryable => {
                    let (item, reason) = (only.item, problem.detail);
                    tracing::warn!(%item, reason, "the item is settled, but its output cannot be stored");
                    only.output = None;
                }
                (reply, _) => return reply,
            }
        }
    }
}

fn is_valid(ended: &Ended) -> bool {
    ended.item.as_ref().is_some_and(|item| item.lease().valid_until().is_some())
}

/// Reports what has gone wrong, and returns the next items.
fn next_of(reply: Result<SettleReply, Error>) -> Vec<Delivery> {
    let Ok(reply) = reply.inspect_err(note_repeat) else { return Vec::new() };
    for result in reply.results {
        if let Some(error) = result.error {
            tracing::warn!(item = %result.item, error = error.detail, "the server refuses the result of an item");
        }
    }
    reply.next
}

pub(super) fn note_repeat(error: &Error) {
    tracing::warn!(%error, "an item will be redelivered, because its lease expired or its result did not arrive");
}
