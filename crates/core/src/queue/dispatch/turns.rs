//! The channels of a queue, sorted by the values of a fairness key, and the caches of searches in this order.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Key, ValueRef,
    bugs::{self, Bug},
};

use super::channel_order::Rank;
use crate::{
    queue::state::{
        channel::value_of,
        rows::{Channel, PoolKey, QueueRow},
    },
    table::{Row, Slot, tag::tagged},
};

/// A key by which a queue sorts its channels.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FairKey {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) key: Key,
    /// Channels with ids up to this one are sorted.
    pub(in crate::queue) sorted_to: Option<Id>,
    /// Whether a consumer has asked for the key since the last check.
    pub(in crate::queue) is_used: bool,
    /// The time of the next check.
    pub(in crate::queue) check_ms: u64,
}

tagged!(FairKey: FairKey);

impl Row for FairKey {
    type Key = (Slot<QueueRow>, Key);
    fn key(&self) -> (Slot<QueueRow>, Key) {
        (self.queue, self.key.clone())
    }
}

impl FairKey {
    /// The same key after the queue has moved. All channels are sorted when the new space starts.
    pub(in crate::queue) fn moved_to(self, queue: Slot<QueueRow>) -> Self {
        Self { queue, sorted_to: Some(LAST_ID), ..self }
    }

    pub(super) fn is_sorted(&self) -> bool {
        self.sorted_to == Some(LAST_ID)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Enter,
    Leave,
}

/// Stands for a value of a key. Values take turns in the order of these numbers.
pub(in crate::queue) type Turn = u64;

/// The turn of channels that do not have the key.
const WITHOUT_KEY: Turn = 0;

/// A channel's position: by the value of its key, then by priority and age.
pub(in crate::queue) type TurnPlace = (Turn, Rank);

/// The channels of each pool, sorted by a key.
pub(in crate::queue) type SortedPools = BTreeMap<PoolKey, BTreeSet<TurnPlace>>;

/// The turn of a value. Equal numbers have the same one, whatever their type.
fn turn_of_value(value: ValueRef<'_>) -> Turn {
    let hash = blake3::hash(&value.equal_range().start);
    hash.as_bytes().first_chunk().map_or(WITHOUT_KEY, |start| Turn::from_be_bytes(*start))
}

/// The turn in which a channel has its share.
pub(in crate::queue) fn turn_of(channel: &Channel, key: &Key) -> Turn {
    if bugs::is_on(Bug::TurnForEachChannel) {
        return channel.id.to_u128() as Turn;
    }
    value_of(&channel.key_values, Some(channel), key).map_or(WITHOUT_KEY, turn_of_value)
}

/// After every id.
pub(super) const LAST_ID: Id = Id::from_bytes([0xFF; 16]);
