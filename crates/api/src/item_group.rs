//! Item groups: fan-out and fan-in.

use serde::{Deserialize, Serialize};
use willow_model::words::WorkResult;

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    item::{EnqueueResult, ItemState, NewItem, RawJson},
    keys::{Id, KeyValues, KeyValuesInput},
    object::present,
};

pub use willow_model::words::{ItemGroupState, OnFailure};

/// Creates an item group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"tenant": "acme", "doc": 7}, "on_failure": "fail"
})))]
pub struct CreateItemGroupRequest {
    /// The key values of the group.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// What happens if a member is dead-lettered or cancelled. The default is `fail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
    /// How long the group and its results are kept after its last change, in ms. The default is a day. It never expires
    /// while it has unfinished members or dependents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 60000, maximum = 31622400000_i64))]
    pub keep_ms: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-Key`
    /// does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

impl CreateItemGroupRequest {
    /// For the group with these key values, without any options.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self { key_values: key_values.into(), on_failure: None, keep_ms: None, request_id: None }
    }
}

/// Seals an item group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"tenant": "acme", "doc": 7}, "total": 10000
})))]
pub struct SealItemGroupRequest {
    /// The key values of the group.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// If you give it, the group must have exactly so many members. So a refused item cannot go unnoticed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-Key`
    /// does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

impl SealItemGroupRequest {
    /// For the group with these key values, without any options.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self { key_values: key_values.into(), total: None, request_id: None }
    }
}

/// Names the item group to cancel, to retry or to delete.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"tenant": "acme", "doc": 7}
})))]
pub struct ItemGroupRequest {
    /// The key values of the group.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-Key`
    /// does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

impl ItemGroupRequest {
    /// For the group with these key values, without any options.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self { key_values: key_values.into(), request_id: None }
    }
}

/// Reads an item group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"tenant": "acme", "doc": 7}
})))]
pub struct GetItemGroupRequest {
    /// The key values of the group.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// How long to wait for its end, in ms, at most 60000. With 0, the default, the request does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 60000))]
    pub wait_ms: Option<u64>,
}

impl GetItemGroupRequest {
    /// For the group with these key values, without any options.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self { key_values: key_values.into(), wait_ms: None }
    }
}

/// Reads a page of the members of an item group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"tenant": "acme", "doc": 7}, "limit": 100
})))]
pub struct ItemGroupResultsRequest {
    /// The key values of the group.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Only the members that have ended in this way. `failed` means `dead` here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<WorkResult>,
    /// The most members. The default is 100. With large results, a page has fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000))]
    pub limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_token: Option<String>,
}

impl ItemGroupResultsRequest {
    /// For the group with these key values, without any options.
    #[must_use]
    pub fn new(key_values: impl Into<KeyValuesInput>) -> Self {
        Self { key_values: key_values.into(), result: None, limit: None, page_token: None }
    }
}

/// An item group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad97", "key_values": {"tenant": "acme", "doc": 7}, "state": "running",
    "sealed": true, "on_failure": "fail", "keep_ms": 86400000, "total": 10000, "pending": 2787, "done": 7210,
    "failed": 3, "cancelled": 0, "age_ms": 95000
})))]
pub struct ItemGroup {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Its state.
    pub state: ItemGroupState,
    /// Whether it accepts no more members.
    pub sealed: bool,
    /// What happens if a member is dead-lettered or cancelled.
    pub on_failure: OnFailure,
    /// How long it is kept after its last change, in ms.
    pub keep_ms: u64,
    /// The number of its members.
    pub total: u32,
    /// Members that have not ended.
    pub pending: u32,
    /// Members that have succeeded.
    pub done: u32,
    /// Members that were dead-lettered.
    pub failed: u32,
    /// Members that were cancelled or purged, or whose queue was deleted.
    pub cancelled: u32,
    /// The time since its creation, in ms.
    pub age_ms: u64,
    /// The time since its end, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ended_ago_ms: Option<u64>,
    /// Up to 10 of the unfinished items and dead letters that depend on it. Empty if you may not see all items.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependents: Vec<GroupDependent>,
    /// The merge, if it is a map that has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub merge: Option<GroupDependent>,
}

/// An item that depends on an item group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct GroupDependent {
    /// The name of its queue.
    pub queue: String,
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
}

/// A page of the members of an item group, in the order of their indexes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"index": 0, "queue": "pages", "item": "0190163d-8694-739b-aea5-966c26f8ad97", "key_values":
    {"tenant": "acme"}, "result": "done", "output": {"words": 212}}]
})))]
pub struct ItemGroupResults {
    /// The members.
    pub items: Vec<GroupMember>,
    /// Pass it as `page_token` for the next page. Absent on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next_page_token: Option<String>,
}

/// A member of an item group. It has either `result` or `state`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct GroupMember {
    /// Its index.
    pub index: u32,
    /// The name of its queue.
    pub queue: String,
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How it has ended: `done`, `dead` or `cancelled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub result: Option<WorkResult>,
    /// Its state, if it has not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub state: Option<ItemState>,
    /// Its result.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// Why its result is missing, although it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub output_error: Option<String>,
    /// Why it last failed, unless it has succeeded since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
}

/// Adds members to a map. Send the same request for each part of them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"key_values": {"task": "ocr", "map": "m7"}, "items": [{"key_values": {"task": "ocr"}, "data": {"page": 1}}],
    "total": 1, "merge": {"queue": "tasks", "item": {"key_values": {"task": "index"}, "data": {"language": "en"}}}}
)))]
pub struct EnqueueMapRequest {
    /// The key values of its group, such as `task` and a random `map`. In a partitioned space, the server adds the
    /// partition key.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Up to 1000 members.
    pub items: Vec<NewItem>,
    /// The index of the first of them. The default is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_index: Option<u32>,
    /// The number of all members.
    pub total: u32,
    /// The item that runs after all of them, and reads their results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<MapMerge>,
    /// What happens if a member is dead-lettered or cancelled. The default is `fail`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
    /// How long the group and its results are kept after its last change, in ms. The default is a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 60000, maximum = 31622400000_i64))]
    pub keep_ms: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. If members were rejected, or without
    /// an id, a repeated request adds only what is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// The merge of a map.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct MapMerge {
    /// The name of its queue.
    pub queue: String,
    /// The item.
    pub item: NewItem,
}

/// A map, and what became of the members in the request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"group": {"id": "0190163d-8694-739b-aea5-966c26f8ad97", "key_values": {"task": "ocr", "map": "m7"}, "state":
    "running", "sealed": true, "on_failure": "fail", "keep_ms": 86400000, "total": 1, "pending": 1, "done": 0,
    "failed": 0, "cancelled": 0, "age_ms": 0}, "results": []}
)))]
pub struct EnqueueMapReply {
    /// Its group.
    pub group: ItemGroup,
    /// One for each member, in order. If one is refused, the map stays open until it is sent again.
    pub results: Vec<EnqueueResult>,
}

crate::object::object! {
    EnqueueMapRequest,
    MapMerge,
    CreateItemGroupRequest,
    SealItemGroupRequest,
    ItemGroupRequest,
    GetItemGroupRequest,
    ItemGroupResultsRequest,
}
