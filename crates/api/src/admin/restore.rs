//! The restore of a space into a running cluster.

use serde::{Deserialize, Serialize};

use crate::Problem;

/// One line of the response to a restore. It has one of these fields. The last line has `restored` or `error`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"progress": "reading the backup"})))]
pub struct RestoreEvent {
    /// What the restore does or waits for, as text for people. It is repeated every second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// The space can be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub restored: Option<RestoredSpace>,
    /// The restore has failed, and nothing of the space is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub error: Option<Box<Problem>>,
}

/// A space that was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "team-a", "number": 7, "group": 4, "revision": 1798718400000000_i64, "age_ms": 95000,
    "notes": ["team-a has 2 replicas instead of 3, on nodes 1,2"]
})))]
pub struct RestoredSpace {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: u64,
    /// Its Raft group.
    pub group: u32,
    /// Everything that comes from the backup has a lower revision, and every later change a higher one.
    #[serde(default)]
    pub revision: u64,
    /// The time since the last change that the backup has, in ms. With partitions or isolated queues, the longest one.
    #[serde(default)]
    pub age_ms: u64,
    /// The id of the backup, if it came from the server's backup storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub backup: Option<String>,
    /// How it differs from the space in the backup: other nodes, fewer replicas, other names, or missing data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}
