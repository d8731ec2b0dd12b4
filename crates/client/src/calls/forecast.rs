//! When items start, and what other limits or workers would have changed.

use willow_api::{
    Id,
    forecast::{ItemStart, ItemStarts, ItemStartsRequest, WhatIfReply, WhatIfRequest},
};

use super::{Items, Queues};
use crate::Error;

impl Items {
    /// Estimates when a consumer gets this item.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn when(&self, item: Id) -> Result<ItemStart, Error> {
        self.client.get(format!("/v1/queues/{}/items/{item}/when", self.queue)).await
    }

    /// Does the same for up to 1000 items.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn when_batch(&self, request: &ItemStartsRequest) -> Result<ItemStarts, Error> {
        self.client.ask(format!("/v1/queues/{}/items/when", self.queue), request).await
    }
}

impl Queues {
    /// Plays the history of queues again with other limits, shares or workers. Nothing is changed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn what_if(&self, request: &WhatIfRequest) -> Result<WhatIfReply, Error> {
        self.client.ask("/v1/what-if".into(), request).await
    }
}
