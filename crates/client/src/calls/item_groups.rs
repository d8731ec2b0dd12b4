//! Item groups: fan-out and fan-in.

use std::time::{Duration, Instant};

use http::Method;
use serde::Serialize;
use willow_api::{
    KeyValues, Page,
    item::{EnqueueBatchRequest, EnqueueResult, NewItem},
    item_group::{
        CreateItemGroupRequest, GetItemGroupRequest, GroupMember, ItemGroup, ItemGroupRequest, ItemGroupResults,
        ItemGroupResultsRequest, OnFailure, SealItemGroupRequest,
    },
    page::Query,
};
use willow_model::words::WorkResult;

use crate::{Client, Error, Pages, clock::millis, transport::Call};

/// The most members in one request.
const CHUNK_ITEMS: usize = 1000;
/// A request gets no further members once it has this size.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The longest wait that the server accepts.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

handle!(/// The item groups of a space.
    ItemGroups {});

/// One item group. Its members can be in any queue of the space.
#[derive(Clone, Debug)]
pub struct ItemGroupHandle {
    client: Client,
    key_values: KeyValues,
}

/// The members of an item group in the order of their indexes, fetched page by page.
#[derive(Debug)]
pub struct GroupResults {
    client: Client,
    /// `None` after the last page.
    request: Option<ItemGroupResultsRequest>,
    ready: std::vec::IntoIter<GroupMember>,
}

impl Client {
    /// Item groups.
    #[must_use]
    pub fn item_groups(&self) -> ItemGroups {
        ItemGroups { client: self.clone() }
    }

    /// One item group, by its key values.
    #[must_use]
    pub fn item_group(&self, key_values: KeyValues) -> ItemGroupHandle {
        ItemGroupHandle { client: self.clone(), key_values }
    }
}

impl ItemGroups {
    queries!((self) "/v1/item-groups/query".into() => ItemGroup);
}

impl ItemGroupHandle {
    /// Creates the group with the default settings, unless it exists.
    ///
    /// # Errors
    /// See [`Error`]. `ITEM_GROUP_CONFLICT` if it exists with other settings.
    pub async fn create(&self) -> Result<ItemGroup, Error> {
        self.create_with(None, None).await
    }

    /// The same with a failure policy, and with the time for which the group is kept after its last change.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn create_with(&self, on_failure: Option<OnFailure>, keep: Option<Duration>) -> Result<ItemGroup, Error> {
        let request = CreateItemGroupRequest::new(self.key_values.clone());
        self.change("", &CreateItemGroupRequest { on_failure, keep_ms: keep.map(millis), ..request }).await
    }

    /// Enqueues any number of members, numbered from `first_index`, and returns the next free index. If you repeat the
    /// call with the same items, none is added twice.
    ///
    /// # Errors
    /// See [`Error`]. It stops at the first request in which an item is rejected.
    pub async fn add(
        &self,
        queue: &str,
        first_index: u32,
        items: impl IntoIterator<Item = NewItem>,
    ) -> Result<u32, Error> {
        let (calls, mut items, mut index) = (self.client.queue(queue).items(), items.into_iter().fuse(), first_index);
        loop {
            let (mut chunk, mut bytes) = (Vec::new(), 0);
            while chunk.len() < CHUNK_ITEMS
                && bytes < CHUNK_BYTES
                && let Some(item) = items.next()
            {
                let item = NewItem { group: Some(self.key_values.clone().into()), group_index: Some(index), ..item };
                bytes += serde_json::to_vec(&item).map_or(0, |json| json.len());
                chunk.push(item);
                index = index.saturating_add(1);
            }
            if chunk.is_empty() {
                return Ok(index);
            }
            for result in calls.enqueue_batch(&EnqueueBatchRequest { items: chunk, request_id: None }).await?.results {
                if let EnqueueResult::Refused(refused) = result {
                    return Err(Error::Refused(refused.error));
                }
            }
        }
    }

    /// Declares that the group has all its members. With `total`, it must have exactly that many.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn seal(&self, total: Option<u32>) -> Result<ItemGroup, Error> {
        self.change("/seal", &SealItemGroupRequest { total, ..SealItemGroupRequest::new(self.key_values.clone()) })
            .await
    }

    /// Its state and its counts.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&self) -> Result<ItemGroup, Error> {
        self.wait(Duration::ZERO).await
    }

    /// Waits until the group has ended, but no longer than `wait`. Its state tells which of the two has happened.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn wait(&self, wait: Duration) -> Result<ItemGroup, Error> {
        let started = Instant::now();
        loop {
            let left = wait.saturating_sub(started.elapsed());
            let part = left.min(self.client.inner.options.wait_part).min(LONGEST_WAIT);
            let request =
                GetItemGroupRequest { key_values: self.key_values.clone().into(), wait_ms: Some(millis(part)) };
            let call = Call::new(Method::POST, "/v1/item-groups/get".into()).json(&request)?;
            let group: ItemGroup = self.client.read(Call { wait: part, ..call }).await?;
            if group.state.has_ended() || part == left {
                return Ok(group);
            }
        }
    }

    /// Its members with their results: all, or those that have ended with `result`.
    #[must_use]
    pub fn results(&self, result: Option<WorkResult>) -> GroupResults {
        let request = ItemGroupResultsRequest { result, ..ItemGroupResultsRequest::new(self.key_values.clone()) };
        GroupResults { client: self.client.clone(), request: Some(request), ready: Vec::new().into_iter() }
    }

    /// Cancels its unfinished members.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cancel(&self) -> Result<ItemGroup, Error> {
        self.change("/cancel", &ItemGroupRequest::new(self.key_values.clone())).await
    }

    /// Runs its failed and cancelled members again.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn retry(&self) -> Result<ItemGroup, Error> {
        self.change("/retry", &ItemGroupRequest::new(self.key_values.clone())).await
    }

    /// Deletes a group without unfinished members.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&self) -> Result<ItemGroup, Error> {
        self.change("/delete", &ItemGroupRequest::new(self.key_values.clone())).await
    }

    async fn change<B: Serialize>(&self, path: &str, request: &B) -> Result<ItemGroup, Error> {
        self.client.change(Call::new(Method::POST, format!("/v1/item-groups{path}")).json(request)?, None).await
    }
}

impl GroupResults {
    /// The next member. `None` at the end.
    ///
    /// # Errors
    /// See [`Error`]. You can call this again to continue.
    pub async fn next(&mut self) -> Result<Option<GroupMember>, Error> {
        while self.ready.as_slice().is_empty()
            && let Some(request) = &mut self.request
        {
            let page: ItemGroupResults = self.client.ask("/v1/item-groups/results".into(), &*request).await?;
            self.ready = page.items.into_iter();
            match page.next_page_token {
                Some(token) => request.page_token = Some(token),
                None => self.request = None,
            }
        }
        Ok(self.ready.next())
    }

    /// All remaining members.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn collect(mut self) -> Result<Vec<GroupMember>, Error> {
        let mut all = Vec::new();
        while let Some(member) = self.next().await? {
            all.push(member);
        }
        Ok(all)
    }
}
