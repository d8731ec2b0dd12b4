//! Answers a retried request from the record. Shows the time that leases have left now.

use willow_model::Id;

use super::{
    ChannelView, Delivered, Delivery, Error, Extend, QueueView, Queues, Settle, Settled,
    reads::view::{channel_view, queue_view},
    state::rows::State,
};
use crate::{Context, ids::Selector};

impl Queues {
    /// The deliveries of a dequeue whose leases have not ended.
    pub(crate) fn running(&self, deliveries: &[Delivered], cx: &Context) -> Vec<Delivery> {
        let running = |delivered: &Delivered| {
            let queue = self.channel_row(self.item_row(self.items.slot(&delivered.item)?).channel).queue;
            self.delivery_view(self.delivery(queue, delivered, cx.now_ms).ok()?, cx)
        };
        deliveries.iter().filter_map(running).collect()
    }

    /// The remaining lease after an extension, in ms.
    ///
    /// # Errors
    /// [`Error::StaleLease`] if the lease has ended since.
    pub(crate) fn left_of_extended(&self, extend: &Extend, cx: &Context) -> Result<u64, Error> {
        self.lease_left(&extend.queue, &extend.delivered, cx)
    }

    fn lease_left(&self, queue: &Selector, delivered: &Delivered, cx: &Context) -> Result<u64, Error> {
        let queue = self.active_queue(queue)?;
        match &self.item_row(self.delivery(queue, delivered, cx.now_ms)?).state {
            State::InFlight(lease) => Ok(lease.expires_ms.saturating_sub(cx.clock_ms)),
            State::Waiting | State::Delayed { .. } => Err(Error::StaleLease { item: delivered.item }),
        }
    }

    /// The results of settled deliveries, with the time that renewed leases have left.
    pub(crate) fn settled_now(
        &self,
        mut results: Vec<Result<Settled, Error>>,
        settle: &Settle,
        cx: &Context,
    ) -> Vec<Result<Settled, Error>> {
        for (result, settlement) in results.iter_mut().zip(&settle.settlements) {
            if let Ok(Settled::Extended { is_superseded, is_wanted_back, .. }) = *result {
                let left = self.lease_left(&settle.queue, &settlement.delivered, cx);
                *result = left.map(|expires_in_ms| Settled::Extended { expires_in_ms, is_superseded, is_wanted_back });
            }
        }
        results
    }

    /// The current state of a queue that a command created or changed.
    ///
    /// # Errors
    /// [`Error::NoSuchQueue`] if the queue has been deleted since.
    pub(crate) fn queue_now(&self, queue: Id) -> Result<QueueView, Error> {
        self.queues.slot(&queue).map(|slot| queue_view(self, slot)).ok_or(Error::NoSuchQueue)
    }

    /// The channel whose metadata a command changed. `None` if the channel no longer exists.
    pub(crate) fn channel_now(&self, queue: &Selector, channel: Id, cx: &Context) -> Option<ChannelView> {
        let (queue, channel) = (self.find_queue(queue)?, self.channels.slot(&channel)?);
        (self.channel_row(channel).queue == queue)
            .then(|| channel_view(self.channel_row(channel), &self.items, cx.now_ms))
    }
}
