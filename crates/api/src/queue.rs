//! Queues: settings, life cycle, pauses, bulk commands.

mod bulk;

use serde::{Deserialize, Serialize};

use crate::{
    keys::{Id, KeyValues, KeyValuesInput, Revision},
    limiter::Limit,
    object::present,
    options::with_item_options,
    page::QueryInput,
    restored::Restored,
    taint::QueryTaints,
};

#[cfg(feature = "schema")]
use crate::{
    keys::{IdSchema, KeyValuesSchema},
    page::QuerySchema,
};

pub use willow_model::words::{PauseKind, Position, RescheduleTo};

pub use self::bulk::*;

/// Exponential backoff for retries: the delay before attempt n + 1 is `min(max_ms, initial_ms · factor^(n-1))`, then
/// changed at random by up to ± `jitter` of itself. Parts that an item leaves out come from its queue. Parts that the
/// queue leaves out, too, are as in the example.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1
})))]
pub struct Backoff {
    /// The first delay, in ms. With 0, the item is retried at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub initial_ms: Option<u64>,
    /// By this factor, each delay is longer than the one before: 1 to 1000, in steps of 0.001.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000))]
    pub factor: Option<f64>,
    /// The longest delay, in ms. At least `initial_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub max_ms: Option<u64>,
    /// How much the delay varies at random, as a share of it: 0 to 1, in steps of 0.001.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 0, maximum = 1))]
    pub jitter: Option<f64>,
}

with_item_options! {
    /// Options for the items of a queue that do not set them. If the queue does not set them either, items are not
    /// `updatable`, have 5 `max_attempts`, a lease of 30 s, `priority` 0 and `weight` 1, and go to the `back` when they
    /// fail. Responses contain all options.
    #[derive(Copy, Default)]
    #[cfg_attr(feature = "schema", schema(example = json!({
        "updatable": false, "max_attempts": 5,
        "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1},
        "retry_position": "back", "lease_ms": 30000, "priority": 0, "weight": 1
    })))]
    pub struct ItemDefaults {}
}

/// Adds a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "builds", "key_values": {"team": "ci"}, "max_items": 100000,
    "defaults": {"max_attempts": 3, "lease_ms": 60000}
})))]
pub struct CreateQueueRequest {
    /// Unique among queues. 1 to 128 bytes; not a UUID.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// Labels by which queries find the queue. They never change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
    /// which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_items: Option<Limit>,
    /// Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`, which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Limit>,
    /// The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records, and
    /// can still be redriven. With access control, these are the oldest of the identity that has added the most. The
    /// default is 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_dead_letters: Option<u64>,
    /// With 0, the queue has no history, and does not count its activity. The default is 262144. The size of the history
    /// is bounded by `keep_records_ms` and `max_record_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 16777216))]
    pub history_bytes: Option<u64>,
    /// Options for items that do not set them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<ItemDefaults>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// How long the data and results of finished items are kept, in ms. Their records stay for `keep_records_ms`. Under
    /// `max_bytes`, the oldest make room for new items. The default is a day. With 0, only the history has results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub keep_results_ms: Option<u64>,
    /// How long the records of finished jobs and of attempts are kept, in ms. The default is 7 days. With 0, there are
    /// none, and dead letters beyond `max_dead_letters` are discarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub keep_records_ms: Option<u64>,
    /// The maximum number of bytes of its records. The oldest successes are removed first, then failed attempts, and
    /// archived dead letters last. The default, also chosen by 0, is 256 MiB and does not count results that have not
    /// expired. Any other value bounds those, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_record_bytes: Option<u64>,
    /// Up to 3 keys that label its Prometheus metrics. The default is `["task"]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 3))]
    pub metric_keys: Option<Vec<String>>,
    /// What is enqueued when an item becomes a dead letter, unless the item or its task has a handler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureHandler>,
}

impl CreateQueueRequest {
    /// A queue with default settings.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            key_values: None,
            max_items: None,
            max_bytes: None,
            max_dead_letters: None,
            history_bytes: None,
            keep_results_ms: None,
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
            defaults: None,
            request_id: None,
        }
    }
}

/// Replaces all settings of a queue. Those that you leave out get their default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "max_items": 200000, "defaults": {"max_attempts": "unlimited"}
})))]
pub struct UpdateQueueRequest {
    /// Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`,
    /// which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_items: Option<Limit>,
    /// Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`. If you leave it out, it
    /// stays as it is, because older clients do not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Limit>,
    /// The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records. With
    /// access control, these are the oldest of the identity that has added the most. The default is 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_dead_letters: Option<u64>,
    /// With 0, the queue has no history, and does not count its activity. If you leave it out, it stays as it is, because
    /// older clients do not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 16777216))]
    pub history_bytes: Option<u64>,
    /// Options for items that do not set them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<ItemDefaults>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// How long the data and results of finished items are kept, in ms. If you leave it out, it stays as it is, because
    /// older clients do not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub keep_results_ms: Option<u64>,
    /// How long records are kept, in ms. With 0, there are none. If you leave it out, it stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub keep_records_ms: Option<u64>,
    /// The maximum number of bytes of its records. 0 restores the default. If you leave it out, it stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_record_bytes: Option<u64>,
    /// Up to 3 keys that label its Prometheus metrics. If you leave it out, they stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 3))]
    pub metric_keys: Option<Vec<String>>,
    /// What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
    /// out, it stays. `{}` removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureHandler>,
}

/// Changes some settings of a queue. Those that you leave out stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "max_items": 300000, "defaults": {"priority": 5, "backoff": {"max_ms": 120000}}
})))]
pub struct PatchQueueRequest {
    /// Backpressure: the maximum number of items that it may hold (waiting, delayed and in flight), or `"unlimited"`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_items: Option<Limit>,
    /// Backpressure: the maximum number of bytes of data in its items and dead letters, or `"unlimited"`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_bytes: Option<Limit>,
    /// The maximum number of dead letters that it keeps in memory. The oldest beyond it are archived in its records. With
    /// access control, these are the oldest of the identity that has added the most.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_dead_letters: Option<u64>,
    /// With 0, the queue has no history, and does not count its activity.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false, maximum = 16777216))]
    pub history_bytes: Option<u64>,
    /// Options for items that do not set them. Those that you leave out here stay as they are, also inside `backoff`.
    /// An option cannot be `null`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub defaults: Option<ItemDefaults>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// How long the data and results of finished items are kept, in ms. This also applies to those that have finished
    /// already.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false, maximum = 31622400000_i64))]
    pub keep_results_ms: Option<u64>,
    /// How long records are kept, in ms. With 0, there are none. This also applies to those that exist already.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false, maximum = 31622400000_i64))]
    pub keep_records_ms: Option<u64>,
    /// The maximum number of bytes of its records. 0 restores the default.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_record_bytes: Option<u64>,
    /// Up to 3 keys that label its Prometheus metrics.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(nullable = false, max_items = 3))]
    pub metric_keys: Option<Vec<String>>,
    /// What is enqueued when an item becomes a dead letter, unless the item or its task has a handler. If you leave it
    /// out, it stays. `{}` removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureHandler>,
}

/// A queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad96", "name": "builds", "key_values": {"team": "ci"},
    "max_items": 100000, "max_dead_letters": 10000, "history_bytes": 262144,
    "defaults": {"updatable": false, "max_attempts": 3,
                 "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1},
                 "retry_position": "back", "lease_ms": 60000, "priority": 0, "weight": 1},
    "revision": 5, "state": "active", "pauses": [], "counts": {"waiting": 12, "delayed": 1, "in_flight": 3},
    "channels": 4, "dead_letters": 0, "data_bytes": 5120, "consumers_waiting": 0,
    "keep_results_ms": 86400000, "finished_items": 2, "finished_bytes": 640, "evicted_results": 0,
    "startable": 2, "runnable": 5, "keep_records_ms": 604800000, "max_record_bytes": 268435456, "metric_keys": ["task"],
    "records": {"jobs": 5200, "bytes": 412000, "archived_dead_letters": 0, "discarded_dead_letters": 0}
})))]
pub struct Queue {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The name of its space. Only in lists that have queues of several spaces: those about all spaces, and those with
    /// isolated queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub space: Option<String>,
    /// Its name.
    pub name: String,
    /// Its labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValues>,
    /// The maximum number of items that it may hold. Absent if there is no such limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_items: Option<u64>,
    /// The maximum number of bytes of data in its items and dead letters. Absent if there is no such limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_bytes: Option<u64>,
    /// The maximum number of dead letters that it keeps in memory. Older ones are archived.
    pub max_dead_letters: u64,
    /// With 0, it has no history. Only in responses about a single queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub history_bytes: Option<u64>,
    /// Options for items that do not set them.
    pub defaults: ItemDefaults,
    /// Revision of its last change; also the `ETag`.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Its state.
    pub state: QueueState,
    /// Its pauses and drains.
    pub pauses: Vec<StandingPause>,
    /// Its taints for queries. Only in responses about a single queue, and absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub query_taints: Vec<QueryTaints>,
    /// How many items are in each state.
    pub counts: ItemCounts,
    /// How many channels it has.
    pub channels: u64,
    /// How many dead letters it has in memory. `records` counts the archived ones.
    pub dead_letters: u64,
    /// How many bytes of data its items and dead letters have.
    #[serde(default)]
    pub data_bytes: u64,
    /// How many workers wait for an item.
    pub consumers_waiting: u64,
    /// How long it keeps the data and results of finished items, in ms.
    #[serde(default)]
    pub keep_results_ms: u64,
    /// The number of finished items that it keeps.
    #[serde(default)]
    pub finished_items: u64,
    /// The bytes of their data, results and tracebacks.
    #[serde(default)]
    pub finished_bytes: u64,
    /// How many results it has removed before their time, because of `max_bytes`.
    #[serde(default)]
    pub evicted_results: u64,
    /// How many items could start now if there were enough workers, given limits and pauses. Only in the response to
    /// calls on a single queue. Absent if it cannot be counted, as may happen during a rolling upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub startable: Option<u64>,
    /// `startable` plus the items in flight: how many worker slots the queue can keep busy now. Autoscale on this number.
    /// It is at least 1 for one to two minutes after an item has started, so that short jobs do not go unnoticed.
    /// Present whenever `startable` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub runnable: Option<u64>,
    /// True if the backlog is too large to count for each request. Then `startable` and `runnable` may be up to 15 s old,
    /// and may cover only a part of the backlog.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub startable_is_estimate: bool,
    /// How long it keeps the records of finished jobs and of attempts, in ms.
    #[serde(default)]
    pub keep_records_ms: u64,
    /// The maximum number of bytes of its records.
    #[serde(default)]
    pub max_record_bytes: u64,
    /// The keys that label its Prometheus metrics.
    #[serde(default)]
    pub metric_keys: Vec<String>,
    /// What its records hold.
    #[serde(default)]
    pub records: QueueRecords,
    /// What is enqueued when an item becomes a dead letter, unless the item or its task has a handler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub on_failure: Option<FailureHandler>,
    /// For an isolated queue: its last restore from a backup, or restart of its group with data loss. Only in the response
    /// to `GET` on a single queue. The overview has this for the other queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub restored: Option<Restored>,
}

/// What the records of a queue hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct QueueRecords {
    /// How many finished jobs have a record.
    #[serde(default)]
    pub jobs: u64,
    /// The size of the records, in bytes.
    #[serde(default)]
    pub bytes: u64,
    /// How many dead letters are archived, because they exceed `max_dead_letters`. They can still be redriven.
    #[serde(default)]
    pub archived_dead_letters: u64,
    /// How many dead letters the retention has removed since the queue was created.
    #[serde(default)]
    pub discarded_dead_letters: u64,
    /// Only if a byte limit has shortened the retention: the records are complete for this long before now, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub complete_for_ms: Option<u64>,
}

/// The state of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum QueueState {
    /// It hands out items and takes new ones. If it has `pauses`, this is not true for the channels that they select.
    Active,
    /// It hands out no items, because the whole queue is paused.
    Paused,
    /// It takes no new items, because the whole queue is being drained.
    Draining,
    /// It is gone for callers, and Willow is removing its contents.
    Deleting,
    /// Only in lists: it is isolated, and its nodes do not respond. Its numbers are unknown, and shown as 0. It is listed even
    /// if the query has conditions on them.
    Unreachable,
}

/// How many items are in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ItemCounts {
    /// They can be delivered.
    pub waiting: u64,
    /// They are not due yet.
    pub delayed: u64,
    /// A worker holds them, and the lease has not expired.
    pub in_flight: u64,
}

/// A pause or a drain of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StandingPause {
    /// What stops.
    pub kind: PauseKind,
    /// The channels that it applies to. Absent for the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// When it ends by itself, such as `2026-12-24T08:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ends_at: Option<String>,
}

/// The queue is being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"state": "deleting"})))]
pub struct DeletingReply {
    /// Always `deleting`. The queue is gone for callers, and Willow removes its contents in the background.
    pub state: QueueState,
}

/// Pauses, drains or resumes the whole queue, or the channels that match.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"query": {"where": {"branch": {"eq": "main"}}}})))]
pub struct QueueActionRequest {
    /// Selects channels. Leave it out for the whole queue. Only the filter of the query matters here. A pause also
    /// applies to channels that are created later. To end it, send the same query again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `pause` or `drain`: it ends by itself after this time, in ms. If the same pause exists, this replaces its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 31622400000_i64))]
    pub for_ms: Option<u64>,
}

/// The queue, or a part of it, is paused or is being drained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"unknown_keys": ["brnach"]})))]
pub struct PauseReply {
    /// Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are
    /// checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_keys: Vec<String>,
}

/// What happens to an item if one of its dependencies fails, that is, is dead-lettered or cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum IfFailed {
    /// It is dead-lettered, too.
    GiveUp,
    /// It is delivered anyway, when the other dependencies have finished.
    Continue,
}

/// An empty response. The request has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({})))]
pub struct DoneReply {}

/// A worker that waits for items of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "consumer": "worker-7", "query": "os = \"linux\"", "max_items": 1, "waits_ms": 12000, "ends_in_ms": 18000
})))]
pub struct WaitingConsumer {
    /// The name that it gave.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// The query for the channels that it wants items of. Empty if it takes all.
    pub query: String,
    /// How many items it takes at most.
    pub max_items: u32,
    /// How long it has waited, in ms.
    pub waits_ms: u64,
    /// The time left until it stops waiting, in ms.
    pub ends_in_ms: u64,
}

/// The item that is enqueued, exactly once, when another one becomes a dead letter. It has the same data and the same
/// key values, and its delivery has `failure`. Without `task` and `queue`, there is no handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"task": "refund"}
)))]
pub struct FailureHandler {
    /// Its value of the key `task`. The default is that of the failed item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The name of its queue. The default is that of the failed item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
}

crate::object::object! {
    Backoff,
    FailureHandler,
    ItemDefaults,
    CreateQueueRequest,
    UpdateQueueRequest,
    PatchQueueRequest,
    QueueActionRequest,
}
