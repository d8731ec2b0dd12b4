//! Finished items, which a queue keeps with their data and results.

use http::Method;
use willow_api::{
    Id, Page,
    item::{EnqueueReply, FinishedItem},
    page::Query,
};

use super::QueueHandle;
use crate::{Client, Error, Pages, transport::Call};

handle!(/// Finished items of one queue.
    FinishedItems { queue, with_data });

impl QueueHandle {
    /// Calls for the queue's finished items.
    #[must_use]
    pub fn finished_items(&self) -> FinishedItems {
        FinishedItems { client: self.client.clone(), queue: self.queue.clone(), with_data: String::new() }
    }
}

impl FinishedItems {
    /// One item, with its data, its result and its failed attempts.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self, item: Id) -> Result<FinishedItem, Error> {
        self.client.get(format!("/v1/queues/{}/finished-items/{item}", self.queue)).await
    }

    /// Enqueues a new item with the same key values, data, costs and options.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn rerun(&self, item: Id) -> Result<EnqueueReply, Error> {
        let path = format!("/v1/queues/{}/finished-items/{item}/rerun", self.queue);
        self.client.change(Call::new(Method::POST, path), None).await
    }

    /// Queries also return data and results. Then a page may have fewer items.
    #[must_use]
    pub fn with_data(self) -> Self {
        Self { with_data: "?data=true".to_owned(), ..self }
    }

    queries!((self) format!("/v1/queues/{}/finished-items/query{}", self.queue, self.with_data) => FinishedItem);
}
