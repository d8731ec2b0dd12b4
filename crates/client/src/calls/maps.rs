//! Maps: an item group with its members and its merge, created together.

use http::Method;
use willow_api::{
    Id,
    item_group::{EnqueueMapReply, EnqueueMapRequest, ItemGroup},
};

use super::QueueHandle;
use crate::{Client, Error, transport::Call};

handle!(/// The maps of one queue.
    Maps { queue });

impl QueueHandle {
    /// Calls for the queue's maps.
    #[must_use]
    pub fn maps(&self) -> Maps {
        Maps { client: self.client.clone(), queue: self.queue.clone() }
    }
}

impl Maps {
    change! {
        /// Adds up to 1,000 members of a map. With the last one, the server seals the group and adds the merge. A repeat adds
        /// only what is missing.
        enqueue POST (self) format!("/v1/queues/{}/maps", self.queue), EnqueueMapRequest => EnqueueMapReply;
    }

    /// The item group of a merge or a member.
    ///
    /// # Errors
    /// See [`Error`]. `ITEM_GROUP_NOT_FOUND` if the job belongs to no map.
    pub async fn get(&self, item: Id) -> Result<ItemGroup, Error> {
        self.client.get(format!("/v1/queues/{}/maps/{item}", self.queue)).await
    }
}
