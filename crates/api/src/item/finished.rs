//! Finished items, and failed attempts. Part of [`crate::item`].

use serde::{Deserialize, Serialize};
use willow_model::words::WorkResult;

use super::new_item::RawJson;
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    keys::{Costs, Id, KeyValues},
    object::present,
};

/// An attempt that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FailedAttempt {
    /// Its number. Numbers start again after a redrive.
    pub attempt: u32,
    /// The name of its worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// When it failed, such as `2026-12-24T08:00:00Z`.
    pub ended_at: String,
    /// How long it took, in ms.
    pub worked_ms: u64,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// Its traceback. Only the latest one is kept. It comes with the data of the item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub traceback: Option<String>,
}

/// An item that has ended, with its input and its result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad97", "key_values": {"tenant": "acme"}, "result": "done", "data":
    {"page": 7}, "content_type": "application/json", "data_bytes": 10, "output": {"words": 212}, "output_bytes": 13,
    "attempts": 1, "age_ms": 1900, "worked_ms": 400, "ended_ago_ms": 60000
})))]
pub struct FinishedItem {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How it ended: `done`, `dead` or `cancelled`.
    pub result: WorkResult,
    /// Its data, if that is JSON.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub data: Option<RawJson>,
    /// Its data otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_base64: Option<String>,
    /// Why its data or its traceback cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_error: Option<String>,
    /// The content type of its data.
    pub content_type: String,
    /// The length of its data.
    pub data_bytes: u64,
    /// Its result.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// Why its result is missing, although it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub output_error: Option<String>,
    /// The length of its result.
    pub output_bytes: u64,
    /// The number of its attempts.
    pub attempts: u32,
    /// Its last 10 failed attempts, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_attempts: Vec<FailedAttempt>,
    /// Why it was dead-lettered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// The worker of its last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// The last progress that a worker has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// What it counts under rules with a unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// The key values of its item group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub group: Option<KeyValues>,
    /// Its index in that group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub group_index: Option<u32>,
    /// The item groups that it depends on. Their results are kept until it has finished.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<KeyValuesSchema>))]
    pub after_groups: Vec<KeyValues>,
    /// What its last attempt has reported as used.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub used: Costs,
    /// The time from its enqueue to its end, in ms.
    pub age_ms: u64,
    /// How long its last attempt took, in ms.
    pub worked_ms: u64,
    /// The time since its end, in ms.
    pub ended_ago_ms: u64,
}
