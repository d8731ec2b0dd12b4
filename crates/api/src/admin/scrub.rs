//! Scrubs, which remove deleted data from the disks of all nodes.

use serde::{Deserialize, Serialize};

/// How far the nodes are with removing deleted data from their disks. Scrubs are numbered, and each includes all earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "requested": 4, "done": 3,
    "nodes": [{"node": 1, "done": 4}, {"node": 2, "done": 3, "waits_for": "the log to be compacted"}]
})))]
pub struct Scrub {
    /// The number of the last scrub that was requested. 0 if there is none.
    pub requested: u64,
    /// The last scrub that all nodes are known to have finished. 0 while a node does not respond.
    pub done: u64,
    /// The time until the last scrub is due, in ms. Absent if it is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub starts_in_ms: Option<u64>,
    /// All nodes of the cluster.
    pub nodes: Vec<NodeScrub>,
}

/// How far one node is with the scrubs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"node": 2, "done": 3, "waits_for": "the log to be compacted"})))]
pub struct NodeScrub {
    /// The node.
    pub node: u64,
    /// The last scrub that it has finished. Absent if it does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub done: Option<u64>,
    /// What an unfinished scrub is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub waits_for: Option<String>,
}
