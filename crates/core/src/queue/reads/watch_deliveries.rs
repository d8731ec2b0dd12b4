//! Tells a consumer at once when it has to stop its work, without a heartbeat.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Filter;

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    queue::Queues,
    types::queue_outcome::Delivered,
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

declare_read! {
    WatchDeliveries as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// The answer to [`WatchDeliveries`]: items, in the order of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedDeliveries {
    /// Those whose deliveries are cancelled, or no longer valid.
    pub ended: Vec<Id>,
    /// Those of them that are cancelled, and still count under the limits.
    pub cancelled: Vec<Id>,
}

/// The progress of [`WatchDeliveries`].
#[derive(Debug, Default)]
pub struct DeliveryCheck {
    checked: usize,
    found: EndedDeliveries,
}

impl Answer for WatchDeliveries {
    type Input<'a> = &'a Queues;
    type Reply = EndedDeliveries;
    type Progress = DeliveryCheck;

    fn answer(&self, check: &mut DeliveryCheck, queues: &Queues, lookup: Lookup<'_>) -> Answered<EndedDeliveries> {
        let queue = queues.queue_to_read(&self.queue)?;
        let valid = |delivered| {
            queues.delivery(queue, delivered, lookup.now_ms).ok().filter(|slot| {
                let key_values = &queues.channel_row(queues.item_row(*slot).channel).key_values;
                self.within.matches(&|key: &str| key_values.get(key))
            })
        };
        let in_this_step = (lookup.rows / (1 + self.within.rows_per_test())).max(1);
        for delivered in self.items.iter().skip(check.checked).take(in_this_step) {
            check.checked += 1;
            match valid(delivered) {
                Some(slot) if queues.extra(slot).is_cancelled => check.found.cancelled.push(delivered.item),
                Some(_) => continue,
                None => {}
            }
            check.found.ended.push(delivered.item);
        }
        if check.checked < self.items.len() {
            return Ok(Step::Continue);
        }
        let DeliveryCheck { found, .. } = std::mem::take(check);
        if found.ended.is_empty() && self.wait_ms > 0 && !lookup.waits_no_longer {
            return Ok(Step::Wait { ms: self.wait_ms });
        }
        Ok(Step::Done(found))
    }
}
