//! Spaces: separate sets of locks, limits and queues in one cluster.

use serde::{Deserialize, Serialize};

use super::{cluster::Availability, partition::Scaling};
use crate::limiter::Limit;

pub use willow_model::words::SpaceState;

/// Adds a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"name": "team-a"})))]
pub struct CreateSpaceRequest {
    /// Unique in the cluster. 1 to 64 letters, digits, `-`, `_` and `.`. The first one is a letter or a digit.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 64))]
    pub name: String,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(CreateSpaceRequest);

/// Changes the settings of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"max_bytes": 1_000_000_000})))]
pub struct PatchSpaceRequest {
    /// Backpressure: the maximum number of bytes of data in the items and dead letters of all its queues, or `"unlimited"`.
    pub max_bytes: Limit,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(PatchSpaceRequest);

/// Gives a space dedicated nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"nodes": [4, 5, 6]})))]
pub struct IsolateSpaceRequest {
    /// The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
    /// the fewest groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 7))]
    pub nodes: Vec<u64>,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(IsolateSpaceRequest);

/// Gives a queue its own space and dedicated nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "space": "nightly-builds", "nodes": [4, 5, 6], "copy_rules": true
})))]
pub struct IsolateQueueRequest {
    /// The name of the new space. By default, it has the name of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 64))]
    pub space: Option<String>,
    /// The ids of 1 to 7 nodes. Three survive the failure of one. Without this, Willow chooses the three nodes that have
    /// the fewest groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 7))]
    pub nodes: Vec<u64>,
    /// Some rules may count the items of the queue together with others. This gives the queue its own copies, so that it
    /// can use each of these limits alone. Without this, such rules prevent the move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy_rules: bool,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(IsolateQueueRequest);

/// A space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"name": "team-a", "number": 3, "group": 1, "state": "active"})))]
pub struct Space {
    /// Its name.
    pub name: String,
    /// Its number. No other space ever gets the same.
    pub number: u64,
    /// The Raft group that has its data.
    pub group: u32,
    /// The new group that its data is moving to. Absent if it is not moving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub moving_to: Option<u32>,
    /// Its state.
    pub state: SpaceState,
    /// The bytes of data in the items and dead letters of its queues. An isolated queue counts in its own space. Absent if the
    /// space cannot be read now, or if you may neither manage spaces nor read all its queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_bytes: Option<u64>,
    /// The limit on `data_bytes`. Absent if there is none, or if `data_bytes` is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_bytes: Option<u64>,
    /// The queue for which the space was made, when it was isolated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// The space that the queue comes from. Requests that name the queue there are forwarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue_from: Option<String>,
    /// Its partition key. Absent if it is not partitioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub partition_by: Option<String>,
    /// The number of its hash partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub partitions: Option<u32>,
    /// Present while its data moves to other partitions or nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub scaling: Option<Scaling>,
    /// The worst availability among its Raft group and those of its partitions. Present when you get or list spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub availability: Option<Availability>,
}

/// All spaces, or a page of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "spaces": [{"name": "default", "number": 0, "group": 1, "state": "active"}]
})))]
pub struct Spaces {
    /// By name. `default` always exists.
    pub spaces: Vec<Space>,
    /// Send this token to get the next page. It is absent if there are no more spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next_page_token: Option<String>,
}
