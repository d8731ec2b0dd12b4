//! Tells a consumer at once when it has to stop its work, without a heartbeat.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Filter;

use super::Delivered;
use crate::{
    Space,
    limiter::Selector,
    read::{Answer, Answered, Lookup, Step},
};

/// Finds the deliveries that are cancelled, or no longer valid. If there are none, it waits for one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WatchDeliveries {
    /// The queue.
    pub queue: Selector,
    /// The deliveries.
    pub items: Vec<Delivered>,
    /// How long to wait, in ms.
    pub wait_ms: u64,
    /// An item counts as gone unless the key values of its channel pass this.
    pub within: Filter,
}

/// The progress of [`WatchDeliveries`].
#[derive(Debug, Default)]
pub struct DeliveryCheck {
    checked: usize,
    ended: Vec<Id>,
}

impl Answer for WatchDeliveries {
    /// Their items, in the order of the request.
    type Reply = Vec<Id>;
    type Progress = DeliveryCheck;

    fn answer(&self, check: &mut DeliveryCheck, space: &Space, lookup: Lookup<'_>) -> Answered<Vec<Id>> {
        let queues = &space.queues;
        let queue = queues.queue_to_read(&self.queue)?;
        let goes_on = |delivered| {
            queues.delivery(queue, delivered, lookup.now_ms).is_ok_and(|slot| {
                let key_values = &queues.channel_row(queues.item_row(slot).channel).key_values;
                !queues.extra(slot).is_cancelled && self.within.matches(&|key: &str| key_values.get(key))
            })
        };
        let in_this_step = (lookup.rows / (1 + self.within.rows_per_test())).max(1);
        for delivered in self.items.iter().skip(check.checked).take(in_this_step) {
            check.checked += 1;
            if !goes_on(delivered) {
                check.ended.push(delivered.item);
            }
        }
        if check.checked < self.items.len() {
            return Ok(Step::Continue);
        }
        let DeliveryCheck { ended, .. } = std::mem::take(check);
        if ended.is_empty() && self.wait_ms > 0 && !lookup.waits_no_longer {
            return Ok(Step::Wait { ms: self.wait_ms });
        }
        Ok(Step::Done(ended))
    }
}
