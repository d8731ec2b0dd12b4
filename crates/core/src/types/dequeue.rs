//! What a worker asks for. A waiting worker is stored with its request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::{Key, Value};
use willow_query::{OrderBy, Query};

use crate::{ids::Selector, queue::admin::patch_metadata::TaintEffect};

/// Takes items from matching channels.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Dequeue {
    /// The queue.
    pub queue: Selector,
    /// The channels. Only the filter, ids, key_count and matching of the query are used.
    pub query: Query,
    /// The order of the channels.
    pub order: Order,
    /// Taints that the consumer accepts.
    pub tolerations: Vec<Toleration>,
    /// Most items to take, 1 to [`crate::limits::BATCH_ITEMS`].
    pub max_items: u32,
    /// Length of the lease in ms. `None` means that of the item.
    pub lease_ms: Option<u64>,
    /// How long to wait for the first item, in ms.
    pub wait_ms: u64,
    /// The name of the consumer. It is shown to people, and tells which items share a process.
    pub consumer: Option<Box<str>>,
    /// The consumer may hold the items before it starts them. It then gets no item for its last attempt, which could be lost
    /// without having run. Such a request never waits.
    #[serde(rename = "+10 is_prefetch")]
    pub is_prefetch: bool,
    /// Collects a batch, instead of replying with the first items.
    #[serde(rename = "+14 batch")]
    pub batch: Option<Box<BatchOptions>>,
    /// The version of a worker that checks whether it knows the fields of a job. Others get only jobs that every version can run.
    #[serde(rename = "+21 version")]
    pub version: Option<Arc<str>>,
}

/// How a dequeue collects up to `max_items` items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOptions {
    /// How long to wait for more after the first item, in ms.
    pub fill_ms: u64,
    /// All items have the same value for this key as the first one, or lack it alike.
    pub key: Option<Key>,
}

/// The order of the channels.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Order {
    /// The channel whose next item is the oldest.
    Oldest,
    /// The channel whose next item has the highest priority, then the oldest.
    Priority,
    /// The next channel by id, after the last one that was delivered with this cursor.
    RoundRobin {
        /// The name of the cursor in this queue.
        cursor: Box<str>,
    },
    /// A random channel. All have the same chance.
    Random,
    /// The channel whose last delivery is longest ago. Channels without a delivery come first, oldest first.
    LongestIdle,
    /// Ordered by these keys or `metadata.<key>`s, then by channel id.
    By(Vec<OrderBy>),
    /// The values of a key take turns, whatever they have queued. In its turn, a value gives the item with the highest
    /// priority, then the oldest. Channels without the key count as one value.
    Fair(Box<Fair>),
}

impl Order {
    /// A weighted round robin over the values of this key. Values that are not listed have the weight 1.
    #[must_use]
    pub fn fair(key: Key, weights: Vec<(Value, u32)>) -> Self {
        Self::Fair(Box::new(Fair { key, weights }))
    }
}

/// A key whose values take turns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fair {
    /// The key, or `metadata.<key>`.
    pub key: Key,
    /// How many turns in a row these values have. All others have one.
    pub weights: Vec<(Value, u32)>,
}

/// A toleration for taints, as in Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Toleration {
    /// The key of the taint. `None` accepts every key, and needs `Exists`.
    pub key: Option<Box<str>>,
    /// How the value is compared.
    pub operator: TolerationOperator,
    /// The effect. `None` accepts every effect.
    pub effect: Option<TaintEffect>,
}

/// How the value of a toleration is compared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TolerationOperator {
    /// Accepts any value.
    Exists,
    /// Accepts this value.
    Equal(Box<str>),
}

/// Why a partition needs the request of a worker that polls or is busy. The more urgent reason is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AwaitedPoll {
    /// It shows that the worker comes back, so that it can reserve.
    InSeries {
        /// For how long it has done so. The longest series is continued, because a request reaches only one partition.
        lasted_ms: u64,
    },
    /// Capacity is reserved, and is idle or about to lapse unless that worker comes.
    ForReservation,
}
