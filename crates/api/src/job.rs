//! Jobs: items in any state, unfinished or finished, with their logs and statistics.

mod stats;

use serde::{Deserialize, Serialize};
use willow_model::words::{Death, WorkResult};

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    item::{FailedAttempt, RawJson},
    keys::{Costs, Id, KeyValues},
    object::present,
};

pub use willow_model::words::JobState;

pub use self::stats::*;

/// An item in any state. Once it has finished, this is its record, which the queue keeps for `keep_records_ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad97", "key_values": {"task": "ocr", "tenant": "acme"}, "state": "dead",
    "attempts": 3, "priority": 0, "age_ms": 95000, "content_type": "application/json", "data_bytes": 10,
    "output_bytes": 0, "death": "attempts_exhausted", "reason": "TimeoutError: no response in 30 s",
    "error": "TimeoutError", "consumer": "worker-7", "waited_ms": 300, "worked_ms": 30000, "ended_ago_ms": 1200,
    "data": {"page": 7}
})))]
pub struct Job {
    /// The id of the item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Its state.
    pub state: JobState,
    /// The number of its attempts.
    pub attempts: u32,
    /// Its priority.
    pub priority: i32,
    /// The time since it was enqueued, in ms.
    pub age_ms: u64,
    /// The content type of its data.
    pub content_type: String,
    /// The length of its data.
    pub data_bytes: u64,
    /// The length of its result.
    pub output_bytes: u64,
    /// Why it was dead-lettered. A dead letter that was deleted keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub death: Option<Death>,
    /// The reason for its last failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// The reason up to its first `: `, such as the type of an exception.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub error: Option<String>,
    /// The worker of its current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// The last progress that a worker has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// How long it has waited since it was due, in ms. Once it has started, this is the wait before its last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub waited_ms: Option<u64>,
    /// How long its current or last attempt took, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub worked_ms: Option<u64>,
    /// The time since its end, in ms. Absent if it is unfinished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ended_ago_ms: Option<u64>,
    /// Its data, if that is JSON. Lists contain data only if you ask for it by `data=true`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub data: Option<RawJson>,
    /// Its data in base64, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_base64: Option<String>,
    /// Why its data is absent although it was requested, for example because it is no longer kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_error: Option<String>,
    /// Its result. It comes with the data.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// Why its result is missing, although it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub output_error: Option<String>,
    /// Its last 10 failed attempts, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_attempts: Vec<FailedAttempt>,
    /// The key values of its item group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub group: Option<KeyValues>,
    /// Its index in that group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub group_index: Option<u32>,
    /// The item groups that it depends on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<KeyValuesSchema>))]
    pub after_groups: Vec<KeyValues>,
    /// What it counts under rules with a unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// What its last attempt has reported as used.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub used: Costs,
    /// True for a dead letter that is on disk, because it exceeds `max_dead_letters`. It can still be redriven.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub archived: bool,
    /// If it is a failure handler: the item that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub failure: Option<crate::item::JobFailure>,
    /// The item that it was restored from, as by `willow cluster restore --queue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub copy_of: Option<Id>,
    /// The fields of the input that its producer has passed. Only with its data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
}

/// What the attempts of a job have logged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"attempts": [{
    "attempt": 1, "result": "failed", "ended_ago_ms": 5000, "worked_ms": 30000, "consumer": "worker-7",
    "reason": "TimeoutError: no response in 30 s", "logs": "fetching page 7\n"
}]})))]
pub struct JobLogs {
    /// Its last 20 attempts that have ended, oldest first.
    pub attempts: Vec<AttemptLog>,
}

/// An attempt that has ended, with its logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AttemptLog {
    /// Its number. Numbers start again after a redrive.
    pub attempt: u32,
    /// How it ended.
    pub result: WorkResult,
    /// The time since its end, in ms.
    pub ended_ago_ms: u64,
    /// How long it took, in ms.
    pub worked_ms: u64,
    /// The name of its worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// Its traceback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub traceback: Option<String>,
    /// What it has logged, if the worker sent that. The text can contain any character, so escape it for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub logs: Option<String>,
    /// Why its logs or its traceback cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub logs_error: Option<String>,
    /// The version of its worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub version: Option<String>,
}
