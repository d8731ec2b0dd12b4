//! What keeps work from running.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::page::QuerySchema;
use crate::{
    channel::Taint,
    limiter::{Bucket, LimitHolder},
    lock::Lock,
    page::QueryInput,
};

/// A cause that blocks work, with the amount of work that it blocks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "kind": "limit", "waiting": 10, "queues": [{"queue": "builds", "waiting": 10}],
    "limit": {
        "rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-branch", "mode": "enforce",
        "key_values": {"repo": "willow", "branch": "main"}, "used": 1, "limit": 1, "fullness": 100, "waiting": 1,
        "held_back": 10
    },
    "holders": [{
        "kind": "item", "key_values": {"repo": "willow", "branch": "main"}, "amount": 1, "queue": "builds",
        "item": "0190163d-8694-739b-aea5-966c26f8ad99", "consumer": "ci-worker-3", "held_for_ms": 95000,
        "expires_in_ms": 25000
    }]
})))]
pub struct Cause {
    /// What it is.
    pub kind: CauseKind,
    /// Items and callers that wait because of it.
    pub waiting: u64,
    /// The queues of these items, the one with the most first. At most 5.
    pub queues: Vec<QueueOfCause>,
    /// The limit that is at capacity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub limit: Option<Bucket>,
    /// Some of the holders that use the limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<LimitHolder>,
    /// The lock that is held, with its first holders and waiters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub lock: Option<Lock>,
    /// The channels that are paused. Absent if the whole queue is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// The taints that no free worker tolerates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<Taint>,
    /// Without a worker: the items of the queue that workers are busy with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub in_flight: Option<u64>,
    /// Without a worker: the workers that wait for other items of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumers_waiting: Option<u64>,
}

/// What blocks the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// A limit is at capacity.
    Limit,
    /// A lock is held.
    Lock,
    /// A pause.
    Pause,
    /// Only workers that tolerate some taints may take the items.
    Taints,
    /// An earlier item of the same channel has to finish first.
    EarlierItem,
    /// No free worker asks for the items.
    NoWorker,
}

/// Items of a queue that wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct QueueOfCause {
    /// The name of the queue.
    pub queue: String,
    /// How many of its items wait for this reason.
    pub waiting: u64,
}
