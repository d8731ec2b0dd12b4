//! Waits for the end of the work on an item.

use std::time::{Duration, Instant};

use http::Method;
use willow_api::{Id, item};

use super::Items;
use crate::{Error, transport::Call};

impl Items {
    /// How the work on an item has ended, and what it has returned. Waits for this, but for no longer than `wait`. Then
    /// [`ended`](item::ItemResult::ended) is false, and you can call this again.
    ///
    /// # Errors
    /// See [`Error`]. `ITEM_NOT_FOUND` if the history of the queue no longer has the item.
    pub async fn result(&self, item: Id, wait: Duration) -> Result<item::ItemResult, Error> {
        let end = Instant::now() + wait;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            // Proxies end calls that take too long.
            let part = left.min(self.client.inner.options.wait_part);
            let path = format!("/v1/queues/{}/items/{item}/result?wait_ms={}", self.queue, part.as_millis());
            let result: item::ItemResult =
                self.client.read(Call { wait: part, ..Call::new(Method::GET, path) }.within()).await?;
            if result.ended || part == left {
                return Ok(result);
            }
        }
    }
}
