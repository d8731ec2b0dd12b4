//! What goes on in a space, at a glance.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    cause::Cause,
    chain::Deadlocks,
    history::Minute,
    keys::{Id, KeyValues},
    limiter::Bucket,
};

pub use crate::restored::Restored;

/// The activity in a space. Everything that you may not see is left out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "queues": {"total": 2, "waiting": 40, "delayed": 1, "in_flight": 8, "dead_letters": 3, "consumers_waiting": 0},
    "locks": {"held": 5, "waiting": 1},
    "minutes": [{
        "enqueued": 12, "started": 11, "done": 9, "failed": 1, "dead": 0, "cancelled": 0, "waited_ms": 5500,
        "worked_ms": 90000
    }],
    "oldest_waiting": [{
        "queue": "builds", "channel": "0190163d-8694-739b-aea5-966c26f8ad96",
        "key_values": {"repo": "willow", "os": "linux"}, "waits_ms": 61000
    }],
    "fullest_limits": [{
        "rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-branch", "mode": "enforce",
        "key_values": {"repo": "willow", "branch": "main"}, "used": 1, "limit": 1, "fullness": 100, "waiting": 0,
        "held_back": 0
    }],
    "causes": [{"kind": "no_worker", "waiting": 40, "queues": [{"queue": "builds", "waiting": 40}], "in_flight": 8, "consumers_waiting": 0}],
    "deadlocks": {"circles": [], "is_cut_short": false},
    "age_ms": 800
})))]
pub struct Overview {
    /// The sums of all queues. Absent if you may not see any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queues: Option<QueueTotals>,
    /// The locks. Absent if you may not see all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub locks: Option<LockTotals>,
    /// What all queues did in each of the last 60 minutes, the oldest first. The last one is not over yet.
    pub minutes: Vec<Minute>,
    /// The channels whose next items have waited longest, the longest first. At most 5. Paused channels are left out.
    pub oldest_waiting: Vec<WaitingChannel>,
    /// The limits that block the most work, and then those of which the largest part is used. At most 5. Limits that
    /// refuse nothing are left out.
    pub fullest_limits: Vec<Bucket>,
    /// What blocks work, the largest causes first. At most 10.
    #[serde(default)]
    pub causes: Vec<Cause>,
    /// The requests that wait for each other, as `GET /v1/deadlocks` lists them.
    #[serde(default)]
    pub deadlocks: Deadlocks,
    /// How many isolated queues are missing here, because their nodes do not answer. Absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub missing_queues: u64,
    /// How old this response is, in ms. It is cached for a few seconds, and shared between callers.
    pub age_ms: u64,
    /// Whether you may see only a part of the space. Absent if you may see all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restricted: bool,
    /// The last restore of the space from a backup, or restart of its group with data loss. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub restored: Option<Restored>,
    /// The id of the cluster. A server that starts without its data has a new one. Earlier releases leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<IdSchema>, nullable = false))]
    pub cluster_id: Option<Id>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The sums of all queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct QueueTotals {
    /// The number of queues.
    pub total: u64,
    /// Items that wait to be delivered.
    pub waiting: u64,
    /// Items that are not due yet.
    pub delayed: u64,
    /// Items that workers hold.
    pub in_flight: u64,
    /// Items that had their last attempt, or expired, also the archived ones.
    pub dead_letters: u64,
    /// Workers that wait for items.
    pub consumers_waiting: u64,
}

/// The locks of a space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LockTotals {
    /// Locks that are held.
    pub held: u64,
    /// Callers that wait for locks.
    pub waiting: u64,
}

/// A channel with items that wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct WaitingChannel {
    /// The name of its queue.
    pub queue: String,
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub channel: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How long its next item has been due, in ms.
    pub waits_ms: u64,
}
