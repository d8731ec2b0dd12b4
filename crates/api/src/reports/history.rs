//! The history of a queue: which work has ended lately, and what happened in each minute.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::Value;

use crate::{
    item::RawJson,
    keys::{Costs, Id, KeyValues},
    object::present,
    page::QueryInput,
};
#[cfg(feature = "schema")]
use crate::{
    keys::{IdSchema, KeyValuesSchema},
    page::QuerySchema,
};

pub use willow_model::words::WorkResult;

/// A finished attempt. If an item is retried, each attempt has an entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "item": "0190163d-8694-739b-aea5-966c26f8ad99", "key_values": {"repo": "willow", "os": "linux"}, "result": "failed",
    "reason": "exit code 1", "consumer": "worker-7", "attempt": 1, "waited_ms": 300, "worked_ms": 42000,
    "ended_ago_ms": 5000
})))]
pub struct HistoryEntry {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// The key values of its channel.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How the work ended.
    pub result: WorkResult,
    /// Why it failed, if the worker said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// The name of the worker, if it gave one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// Which attempt it was, from 1.
    pub attempt: u32,
    /// How long the item had waited since it was due, in ms.
    pub waited_ms: u64,
    /// How long the worker had the item, in ms.
    pub worked_ms: u64,
    /// The time from the enqueue until the work ended, in ms. It includes delays, dependencies and earlier attempts. Absent in
    /// entries that an older server recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub age_ms: Option<u64>,
    /// When the work ended, in ms before now.
    pub ended_ago_ms: u64,
    /// The result that the worker returned.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// The last progress that the worker reported, such as a link to its log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// The costs of the item.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// What its worker has reported as used.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub used: Costs,
}

/// Counts the entries of a history by the values of some keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"repo": {"eq": "willow"}}}, "group_by": ["_willow_result", "os"]
})))]
pub struct CountHistoryRequest {
    /// Which entries to count. Leave it out for all. Its `limit` is the maximum number of groups in the response, 100
    /// by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Entries with the same values of these keys are in the same group. 1 to 4 keys. By default, these are
    /// `_willow_result` and `_willow_reason`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 4))]
    pub group_by: Option<Vec<String>>,
}

/// How many entries a history has in each group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "groups": [{"values": {"_willow_result": "done", "os": "linux"}, "count": 40, "worked_ms": 1200000}], "others": 0
})))]
pub struct HistoryCounts {
    /// The groups, the largest first.
    pub groups: Vec<HistoryGroup>,
    /// How many entries are in all other groups together.
    pub others: u64,
}

/// Entries of a history with the same values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HistoryGroup {
    /// The values by key. Keys that the entries do not have are left out.
    #[cfg_attr(feature = "schema", schema(value_type = BTreeMap<String, crate::keys::Value>))]
    pub values: BTreeMap<String, Value>,
    /// The number of entries.
    pub count: u64,
    /// How long the work took in total, in ms.
    pub worked_ms: u64,
}

/// What a queue did in the last hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"minutes": [{
    "enqueued": 12, "started": 11, "done": 9, "failed": 1, "dead": 0, "cancelled": 0, "waited_ms": 5500, "worked_ms": 90000
}]})))]
pub struct Activity {
    /// 60 minutes, the oldest first. The last one is the current minute, which is not over yet.
    pub minutes: Vec<Minute>,
}

/// What a queue did in one minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Minute {
    /// Items that were added.
    pub enqueued: u32,
    /// Items that workers got. An item that is retried counts again.
    pub started: u32,
    /// Items that were acknowledged.
    pub done: u32,
    /// Attempts that failed. The item is retried, or a newer version replaces it.
    pub failed: u32,
    /// Items that had their last attempt, or expired.
    pub dead: u32,
    /// Items that were removed before they were done.
    pub cancelled: u32,
    /// How long all `started` items had waited together since they were due, in ms. Divide it by `started` for the average.
    pub waited_ms: u64,
    /// How long the work on all `done` items took together, in ms. Divide it by `done` for the average.
    pub worked_ms: u64,
}

crate::object::object! {
    CountHistoryRequest,
}
