//! Finds the value of a resource that a request names by its id.

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use willow_core::{
    RequestId,
    partition::{HOME, Locate, Location, PartitionError, PartitionMap, ValueHash},
};
use willow_model::{Id, KeyValues};

use super::router::{Result, Router, whole};

/// Ids whose values a node remembers for each space.
const REMEMBERED: usize = 20_000;

/// The value in key values. `kind` names the resource in the refusal.
pub(super) fn hash_of(map: &PartitionMap, kind: &str, key_values: &KeyValues) -> Result<ValueHash> {
    Ok(ValueHash::of_resource(&map.key, key_values)
        .ok_or_else(|| PartitionError::key_missing(&map.key, kind, key_values))?)
}

impl Router {
    /// The value of a lock, counter, hold, channel or item. If there is no such resource, any value will do: its partition gives
    /// the usual refusal.
    pub(super) async fn locate(
        &self,
        map: &PartitionMap,
        id: Id,
        queue: Option<Id>,
        request: Option<RequestId>,
    ) -> Result<ValueHash> {
        Ok(self.find(map, id, queue, request).await?.unwrap_or_default())
    }

    pub(super) async fn find(
        &self,
        map: &PartitionMap,
        id: Id,
        queue: Option<Id>,
        request: Option<RequestId>,
    ) -> Result<Option<ValueHash>> {
        if let Some(hash) = ValueHash::in_id(id).or_else(|| self.state.located.lock().get(&id).copied()) {
            return Ok(Some(hash));
        }
        Box::pin(self.ask_all(map, id, Locate { id: Some(id), queue, request })).await
    }

    /// An unreachable partition matters only if no other one has the resource.
    pub(super) async fn ask_all(&self, map: &PartitionMap, id: Id, locate: Locate) -> Result<Option<ValueHash>> {
        let mut asking: FuturesUnordered<_> =
            map.partitions.values().map(|partition| self.read(whole(*partition), locate)).collect();
        let mut unknown = Ok(None);
        while let Some(answer) = asking.next().await {
            match answer {
                Ok(Location::Value(hash)) => {
                    // In the home, an old session loses its value with its last lock.
                    if map.owners.of(hash) != HOME {
                        let mut located = self.state.located.lock();
                        if located.len() >= REMEMBERED {
                            located.clear();
                        }
                        located.insert(id, hash);
                    }
                    return Ok(Some(hash));
                }
                Ok(Location::Recorded(hash)) => unknown = Ok(Some(hash)),
                Ok(_) => {}
                Err(error) if !matches!(unknown, Ok(Some(_))) => unknown = Err(error),
                Err(_) => {}
            }
        }
        unknown
    }
}
