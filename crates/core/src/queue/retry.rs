//! Answers a retried request from the record. Shows the time that leases have left now.

use willow_model::Id;

use super::{
    ChannelView, Delivered, Delivery, Error, Queues, Settle, Settled, dispatch::take_items::delivery_view,
    reads::view::channel_view, state::rows::State,
};
use crate::{Context, access::Reach, ids::Selector};

/// The deliveries of a dequeue whose leases have not ended.
pub(super) fn running_deliveries(queues: &Queues, deliveries: &[Delivered], cx: &Context) -> Vec<Delivery> {
    let running = |delivered| delivery_view(queues, queues.running_item(delivered, cx.now_ms)?, cx);
    deliveries.iter().filter_map(running).collect()
}

/// Whether an item exists, and these grants do not cover it.
pub(super) fn is_outside(queues: &Queues, item: Id, reach: &Reach) -> bool {
    let channel = queues.items.by_key(&item).map(|item| queues.channel_row(item.channel));
    channel.is_some_and(|it| !reach.contains(Some(&queues.queue_row(it.queue).name), &it.key_values))
}

pub(super) fn lease_left(queues: &Queues, queue: &Selector, delivered: &Delivered, cx: &Context) -> Result<u64, Error> {
    let queue = queues.active_queue(queue)?;
    match &queues.item_row(queues.delivery(queue, delivered, cx.now_ms)?).state {
        State::InFlight(lease) => Ok(lease.expires_ms.saturating_sub(cx.clock_ms)),
        State::Waiting | State::Delayed { .. } => Err(Error::StaleLease { item: delivered.item }),
    }
}

/// The results of settled deliveries, with the time that renewed leases have left.
pub(super) fn settled_now(
    queues: &Queues,
    mut results: Vec<Result<Settled, Error>>,
    settle: &Settle,
    cx: &Context,
) -> Vec<Result<Settled, Error>> {
    for (result, settlement) in results.iter_mut().zip(&settle.settlements) {
        if let Ok(Settled::Extended { is_superseded, is_wanted_back, .. }) = *result {
            let left = lease_left(queues, &settle.queue, &settlement.delivered, cx);
            *result = left.map(|expires_in_ms| Settled::Extended { expires_in_ms, is_superseded, is_wanted_back });
        }
    }
    results
}

/// The channel whose metadata a command changed. `None` if the channel no longer exists.
pub(super) fn channel_now(queues: &Queues, queue: &Selector, channel: Id, cx: &Context) -> Option<ChannelView> {
    let (queue, channel) = (queues.find_queue(queue)?, queues.channels.slot(&channel)?);
    (queues.channel_row(channel).queue == queue)
        .then(|| channel_view(queues.channel_row(channel), &queues.items, cx.now_ms))
}
