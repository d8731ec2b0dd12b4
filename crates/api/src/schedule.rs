//! Schedules: items that are added again and again.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    item::NewItem,
    keys::{Id, KeyValues, KeyValuesInput, Revision},
};

pub use willow_model::words::{IfMissed, IfOverlapping};

/// Adds an item on a cron schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "item": {"key_values": {"repo": "willow", "kind": "nightly"}, "data": {"branch": "main"}},
    "cron": ["0 2 * * *"], "time_zone": "Europe/Berlin", "if_missed": "add_one"
})))]
pub struct SetScheduleRequest {
    /// The item. Each time, it is added as by `POST /v1/queues/{queue}/items`. It cannot have an `idempotency_key`.
    pub item: NewItem,
    /// When it is added: 1 to 8 cron expressions with the fields minute, hour, day of the month, month and day of the week.
    /// A field for seconds may come first.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 8))]
    pub cron: Vec<String>,
    /// The time zone of these expressions, by its IANA name. The default is `UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 256))]
    pub time_zone: Option<String>,
    /// What happens if the cluster was unavailable at a due time. The default is `add_one`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_missed: Option<IfMissed>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// What happens if the previous item is still waiting or running. The default is `enqueue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_overlapping: Option<IfOverlapping>,
}

/// The schedule of a recurring item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "channel": "0190163d-8694-739b-aea5-966c26f8ad98", "key_values": {"repo": "willow", "kind": "nightly"},
    "cron": ["0 2 * * *"], "time_zone": "Europe/Berlin", "if_missed": "add_one", "next_at": "2026-12-22T02:00:00+01:00",
    "last": {"was_due_at": "2026-12-21T02:00:00+01:00", "item": "0190163d-8694-739b-aea5-966c26f8ad99"}, "revision": 30,
    "item": {"key_values": {"repo": "willow", "kind": "nightly"}, "data": {"branch": "main"}}
})))]
pub struct Schedule {
    /// The id of the item's channel.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub channel: Id,
    /// The key values of the item. Each channel has at most one schedule.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// When the item is added.
    pub cron: Vec<String>,
    /// The time zone of these expressions.
    pub time_zone: String,
    /// What happens if the cluster was unavailable at a due time.
    pub if_missed: IfMissed,
    /// When the item is added next, in this time zone. Absent if the expressions match no time in the coming years.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next_at: Option<String>,
    /// What happened at the last due time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub last: Option<LastDue>,
    /// The revision of its last change.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// The item.
    pub item: NewItem,
    /// Whether its due times are skipped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Present if a due time is skipped while the previous item is waiting or running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub if_overlapping: Option<IfOverlapping>,
    /// What an app declares, if it owns the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub declared: Option<ScheduleDeclaration>,
}

/// What an app declares of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ScheduleDeclaration {
    /// The name of the app.
    pub app: String,
    /// The declared expressions.
    pub cron: Vec<String>,
    /// Their time zone.
    pub time_zone: String,
    /// Whether an operator has changed the schedule. That wins until the app is reset.
    pub overridden: bool,
}

/// What happened at a due time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "was_due_at": "2026-12-21T02:00:00+01:00", "item": "0190163d-8694-739b-aea5-966c26f8ad99"
})))]
pub struct LastDue {
    /// The due time.
    pub was_due_at: String,
    /// The item that was added. Absent if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// Why none was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub not_added: Option<String>,
}

/// Names the schedule of a recurring item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"repo": "willow", "kind": "nightly"}})))]
pub struct ScheduleActionRequest {
    /// The key values of the item.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object! {
    SetScheduleRequest,
    ScheduleActionRequest,
}
