//! What producers and people do with items after they were added. Part of [`crate::item`].

use serde::{Deserialize, Serialize};
use willow_model::words::WorkResult;

use crate::{
    item::{ItemState, RawJson},
    keys::{Id, Revision},
    object::present,
    page::QueryInput,
};
#[cfg(feature = "schema")]
use crate::{keys::IdSchema, page::QuerySchema};

/// The result of an item, or its progress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "ended": true, "result": "done", "output": {"url": "https://example.com/report"}, "revision": 21
})))]
pub struct ItemResult {
    /// Whether the work has finished permanently. If not, poll again.
    pub ended: bool,
    /// The state of the item, as long as the work has not finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub state: Option<ItemState>,
    /// The progress of the work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// How the work has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub result: Option<WorkResult>,
    /// The result that the worker returned.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// Why there is no `output`, although the worker returned one: it was too large, or could not be encoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub output_error: Option<String>,
    /// Why the work has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// The revision of the data that was worked on. If it is larger than that of your data, newer data has replaced yours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<u64>))]
    pub revision: Option<Revision>,
}

/// Changes when items are due, or their priority: one, all that match, or all of the queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"branch": {"eq": "main"}}}, "delay_ms": 3600000
})))]
pub struct ChangeItemsRequest {
    /// Only this item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// Selects items by keys and fields. Leave it out for the whole queue. It can have only conditions. `ids` are those of
    /// channels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// They are due after this time, in ms. With 0, they are due now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub delay_ms: Option<u64>,
    /// They are due at this time, such as `2026-12-24T08:00:00+01:00`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub due_at: Option<String>,
    /// Their new priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Corrects the data of a dead letter, and moves it back to its channel.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"data": {"commit": "3f2a91c"}})))]
pub struct CorrectItemRequest {
    /// Its new data, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub data: Option<RawJson>,
    /// Its new data in base64, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 1398104))]
    pub data_base64: Option<String>,
    /// The content type of `data_base64`, at most 256 bytes. The default is `application/octet-stream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 256))]
    pub content_type: Option<String>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object! {
    ChangeItemsRequest,
    CorrectItemRequest,
}
