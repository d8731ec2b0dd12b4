//! The calls for items, channels and schedules of a queue.

use std::time::Duration;

use http::Method;
use willow_api::{Id, Page, Revision, channel, item, lock, page::Query, queue, schedule};

use super::{Channels, Items, Schedules, if_match};
use crate::{Error, Events, Pages, transport::Call};

impl Items {
    change! {
        /// Adds an item, or updates a waiting one.
        enqueue POST (self) format!("/v1/queues/{}/items", self.queue), item::EnqueueRequest => item::EnqueueReply;
        /// Adds several items. Each has its own result.
        enqueue_batch POST (self) format!("/v1/queues/{}/items/batch", self.queue), item::EnqueueBatchRequest => item::EnqueueBatchReply;
        /// Says which items of a source were added, and closes the positions of the others.
        resolve_sources POST (self) format!("/v1/queues/{}/sources/resolve", self.queue), item::ResolveSourcesRequest => item::ResolveSourcesReply;
        /// Acknowledges several items. Each has its own result.
        ack_batch POST (self) format!("/v1/queues/{}/items/ack", self.queue), item::AckBatchRequest => item::AckBatchReply;
        /// Acknowledges an item: the work is done.
        ack POST (self, item: Id) format!("/v1/queues/{}/items/{item}/ack", self.queue), item::LeaseRequest => queue::DoneReply;
        /// Reports that the work on an item failed.
        nack POST (self, item: Id) format!("/v1/queues/{}/items/{item}/nack", self.queue), item::NackRequest => item::NackReply;
        /// Returns an item to the queue without counting a failed attempt.
        release POST (self, item: Id) format!("/v1/queues/{}/items/{item}/release", self.queue), item::LeaseRequest => queue::DoneReply;
        /// Renews an item's lease.
        extend POST (self, item: Id) format!("/v1/queues/{}/items/{item}/extend", self.queue), item::ExtendRequest => lock::RenewedReply;
    }

    /// Settles several deliveries, and takes the next items in the same call. It never waits for them.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn settle(&self, request: &item::SettleRequest) -> Result<item::SettleReply, Error> {
        self.client.change(self.settle_call(request)?, request.request_id.as_deref()).await
    }

    /// Settles one delivery.
    ///
    /// # Errors
    /// See [`Error`]. `STALE_LEASE` if the lease has ended.
    pub async fn settle_one(&self, settlement: item::Settlement) -> Result<item::SettleResult, Error> {
        let request = item::SettleRequest { items: vec![settlement], next: None, request_id: None };
        match self.settle(&request).await?.results.pop() {
            Some(item::SettleResult { error: Some(problem), .. }) => Err(Error::Refused(problem)),
            result => result.ok_or_else(|| Error::Protocol("the reply has no result".into())),
        }
    }

    pub(crate) fn settle_call(&self, request: &item::SettleRequest) -> Result<Call, Error> {
        let call = Call::new(Method::POST, format!("/v1/queues/{}/settle", self.queue)).json(request)?;
        Ok(Call { is_grant: request.next.is_some(), ..call })
    }

    /// Takes items. The reply is empty if none became available within `wait_ms`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn dequeue(&self, request: &item::DequeueRequest) -> Result<item::DequeueReply, Error> {
        self.client.change(self.dequeue_call(request)?, request.request_id.as_deref()).await
    }

    pub(crate) fn dequeue_call(&self, request: &item::DequeueRequest) -> Result<Call, Error> {
        let path = format!("/v1/queues/{}/dequeue", self.queue);
        let wait_ms = request.wait_ms.unwrap_or(0).saturating_add(request.batch_wait_ms.unwrap_or(0));
        Ok(Call::new(Method::POST, path).json(request)?.waits_ms(Some(wait_ms)))
    }

    /// Waits until one of these deliveries is cancelled, or no longer valid. Guards and workers do this themselves.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch(&self, request: &item::WatchRequest) -> Result<item::WatchReply, Error> {
        let call = Call::new(Method::POST, format!("/v1/queues/{}/deliveries/watch", self.queue)).json(request)?;
        self.client.read(Call { wait: Duration::from_millis(request.wait_ms.unwrap_or(0)), ..call }).await
    }

    /// One item, live or dead.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, item: Id) -> Result<item::Item, Error> {
        self.client.get(format!("/v1/queues/{}/items/{item}", self.queue)).await
    }

    /// Follows the live items that match the query. It can have only conditions for key values.
    #[must_use]
    pub fn follow(&self, query: &Query) -> Events<item::Item> {
        Events::new(&self.client, &format!("/v1/queues/{}/items/events", self.queue), query)
    }

    /// Explains why an item is not in flight yet, and how many items are delivered before it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn explain(&self, item: Id) -> Result<channel::ItemExplanation, Error> {
        self.client.get(format!("/v1/queues/{}/items/{item}/explain", self.queue)).await
    }

    /// Removes an item. If a consumer works on it, the consumer is told to stop.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cancel(&self, item: Id) -> Result<item::CancelReply, Error> {
        let path = format!("/v1/queues/{}/items/{item}", self.queue);
        self.client.change(Call::new(Method::DELETE, path), None).await
    }

    /// Limits queries to items in these states. An empty list means all states.
    #[must_use]
    pub fn in_states(self, states: &[item::ItemState]) -> Self {
        let states: Vec<&str> = states.iter().map(|state| state.as_str()).collect();
        Self { states: states.join(","), ..self }
    }

    /// Queries also return the data of the items. Then a page may have fewer items.
    #[must_use]
    pub fn with_data(self) -> Self {
        Self { with_data: "&data=true".to_owned(), ..self }
    }

    queries!((self) format!("/v1/queues/{}/items/query?states={}{}", self.queue, self.states, self.with_data) => item::Item);
}

impl Channels {
    /// One channel.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, channel: Id) -> Result<channel::Channel, Error> {
        self.client.get(format!("/v1/queues/{}/channels/{channel}", self.queue)).await
    }

    /// Removes the channel's waiting items and its metadata.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self, channel: Id) -> Result<queue::RemovedReply, Error> {
        let call = Call::new(Method::DELETE, format!("/v1/queues/{}/channels/{channel}", self.queue));
        self.client.change(call, None).await
    }

    change! {
        /// Changes metadata and taints of a channel, which is created if it does not exist.
        prepare POST (self) format!("/v1/queues/{}/channels", self.queue), channel::PrepareChannelRequest => channel::PatchMetadataReply;
    }

    /// Changes metadata and taints. With `revision`, only if the channel still has this revision.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn patch_metadata(
        &self,
        channel: Id,
        request: &channel::PatchMetadataRequest,
        revision: Option<Revision>,
    ) -> Result<channel::PatchMetadataReply, Error> {
        let path = format!("/v1/queues/{}/channels/{channel}/metadata", self.queue);
        let call = if_match(Call::new(Method::PATCH, path).json(request)?, revision);
        self.client.change(call, request.request_id.as_deref()).await
    }

    /// Explains why the channel's items are not delivered, and how many others are delivered before the next one.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn explain(&self, channel: Id) -> Result<channel::ChannelExplanation, Error> {
        self.client.get(format!("/v1/queues/{}/channels/{channel}/explain", self.queue)).await
    }

    queries!((self) format!("/v1/queues/{}/channels/query", self.queue) => channel::Channel);
}

impl Schedules {
    change! {
        /// Adds an item again and again. Replaces the schedule for the same key values.
        set PUT (self) format!("/v1/queues/{}/schedules", self.queue), schedule::SetScheduleRequest => schedule::Schedule;
        /// Ends this.
        delete POST (self) format!("/v1/queues/{}/schedules/delete", self.queue), schedule::ScheduleActionRequest => queue::DoneReply;
        /// Skips the due times of a schedule until it is resumed.
        pause POST (self) format!("/v1/queues/{}/schedules/pause", self.queue),
            schedule::ScheduleActionRequest => schedule::Schedule;
        /// Resumes a schedule from its next due time on.
        resume POST (self) format!("/v1/queues/{}/schedules/resume", self.queue),
            schedule::ScheduleActionRequest => schedule::Schedule;
        /// Adds the item of a schedule at once.
        run POST (self) format!("/v1/queues/{}/schedules/run", self.queue), schedule::ScheduleActionRequest => item::EnqueueReply;
    }

    queries!((self) format!("/v1/queues/{}/schedules/query", self.queue) => schedule::Schedule);
}
