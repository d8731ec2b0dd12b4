//! Who waits for whom, and who has had a lock.

use willow_api::{
    Id, Page,
    chain::{Chain, Deadlocks},
    lock_history::PastHolder,
    page::Query,
};

use super::{Items, Locks};
use crate::{Client, Error, Pages};

handle!(/// Those who have had locks lately.
    LockHistory {});

impl Client {
    /// The calls that wait for each other.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn deadlocks(&self) -> Result<Deadlocks, Error> {
        self.get("/v1/deadlocks".into()).await
    }
}

impl Items {
    /// Which lock or limit an item waits for, who has it, what this one waits for, and so on.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn chain(&self, item: Id) -> Result<Chain, Error> {
        self.client.get(format!("/v1/queues/{}/items/{item}/chain", self.queue)).await
    }
}

impl Locks {
    /// Who has a lock, what this one waits for, and so on.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn chain(&self, lock: Id) -> Result<Chain, Error> {
        self.client.get(format!("/v1/locks/{lock}/chain")).await
    }

    /// Those who have had locks lately.
    #[must_use]
    pub fn history(&self) -> LockHistory {
        LockHistory { client: self.client.clone() }
    }
}

impl LockHistory {
    queries!((self) "/v1/locks/history/query".into() => PastHolder);
}
