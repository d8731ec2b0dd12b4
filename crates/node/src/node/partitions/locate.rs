//! Finds the value of a resource that a request names by its id.

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use willow_core::{
    Outcome, Refusal, RequestId,
    locker::SessionId,
    partition::{
        HOME, HomeCommand, Locate, Location, PartitionCommand, PartitionError, PartitionMap, PartitionOutcome,
        ValueHash,
    },
};
use willow_model::{Id, KeyValues};

use super::router::{Result, Router, unexpected, whole};
use crate::ProposeError;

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
    async fn ask_all(&self, map: &PartitionMap, id: Id, locate: Locate) -> Result<Option<ValueHash>> {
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

    /// The value of a session. One that was created without a lock lives in the home, until it acquires one with the value `wanted`.
    /// `None` if it is still there, or has ended.
    pub(super) async fn locate_session(
        &self,
        map: &PartitionMap,
        session: SessionId,
        wanted: Option<ValueHash>,
        request: Option<RequestId>,
    ) -> Result<Option<ValueHash>> {
        let id = Id::from_u128(session.0);
        if let Some(hash) = ValueHash::in_session(session.0).or_else(|| self.state.located.lock().get(&id).copied()) {
            return Ok(Some(hash));
        }
        // The home comes first, because sessions move from there to a partition.
        let locate = Locate { id: Some(id), queue: None, request };
        match (self.read(self.at_home(), locate).await?, wanted) {
            (Location::Value(hash) | Location::Recorded(hash), _) => Ok(Some(hash)),
            (Location::Bound(hash), _) | (Location::Here, Some(hash)) => {
                Box::pin(self.bind(map, session, hash)).await.map(Some)
            }
            (Location::Here, None) => Ok(None),
            (Location::Unknown, _) => Box::pin(self.ask_all(map, id, locate)).await,
        }
    }

    async fn bind(&self, map: &PartitionMap, session: SessionId, hash: ValueHash) -> Result<ValueHash> {
        let bound = match self.order(self.home, HomeCommand::BindSession(session, hash)).await {
            Ok(Outcome::Partition(PartitionOutcome::Session(bound))) => bound,
            // Another request may just have moved it.
            Err(ProposeError::Refused(Refusal::Lock(_))) => return Err(PartitionError::StaleMap.into()),
            other => return Err(other.err().unwrap_or_else(unexpected)),
        };
        let hash = bound.hash;
        self.order(map.owner(hash).space, PartitionCommand::AdoptSession(bound)).await?;
        self.order(self.home, HomeCommand::ForgetSession(session, hash)).await?;
        Ok(hash)
    }
}
