//! Renews the lease of an item in flight.

use serde::{Deserialize, Serialize};

use super::settle::renew;
use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{Queues, validate},
    types::{
        limit::Renewal,
        queue_outcome::{Delivered, Outcome},
    },
};

/// Renews the lease of a delivery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Extend {
    /// The queue.
    pub queue: Selector,
    /// The delivery.
    pub delivered: Delivered,
    /// New length of the lease, in ms from now. `None` keeps the old length.
    pub lease_ms: Option<u64>,
}

declare! {
    Extend as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::Renewal,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.delivered.item),
    if_match: None,
    journal: None,
}

impl Extend {
    /// Restarts the lease.
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        if let Some(lease_ms) = self.lease_ms {
            validate::lease(lease_ms, cx.version)?;
        }
        let slot = queues.delivery(queue, &self.delivered, cx.now_ms)?;
        let Renewal { expires_in_ms, is_wanted_back } = renew(queues, slot, self.lease_ms, limiter, cx)?;
        Ok(Outcome::Extended { expires_in_ms, is_wanted_back }.into())
    }
}
