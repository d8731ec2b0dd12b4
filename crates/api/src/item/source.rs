//! Where items come from. Part of [`crate::item`].

use serde::{Deserialize, Serialize};

/// The position of an item in the system from which it comes, such as a table or a log. It provides deduplication:
/// nothing is added twice, however often and however late it is sent again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"name": "orders/0", "position": 17})))]
pub struct ItemSource {
    /// The name of the source, which you choose. 1 to 128 bytes. Identities do not share their sources.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// The position of the item in it. Later items have higher positions, and there can be gaps.
    #[cfg_attr(feature = "schema", schema(maximum = 9007199254740991_i64))]
    pub position: u64,
}

/// An item of a source, as it was sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"name": "orders/0", "position": 17, "id": "order-4711"})))]
pub struct SentItem {
    /// The name of its source.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// Its position in the source.
    #[cfg_attr(feature = "schema", schema(maximum = 9007199254740991_i64))]
    pub position: u64,
    /// Its `source_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub id: Option<String>,
}

/// Asks which items of a source were added, and closes the positions of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"name": "orders/0", "position": 17, "id": "order-4711"}]
})))]
pub struct ResolveSourcesRequest {
    /// 1 to 1000 items.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub items: Vec<SentItem>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// The outcomes for items of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"results": [{"status": "added", "last_position": 20}]})))]
pub struct ResolveSourcesReply {
    /// One result for each item, in order.
    pub results: Vec<SourceResult>,
}

/// The outcome for one item of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"status": "added", "last_position": 20})))]
pub struct SourceResult {
    /// Whether it was added.
    pub status: SourceStatus,
    /// The last position of its source. New items need higher ones.
    pub last_position: u64,
}

/// Whether an item of a source was added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SourceStatus {
    /// It was added at this position.
    Added,
    /// It was not added at this position, and never will be.
    NotAdded,
    /// The queue no longer knows, because it has added too many later items of the source.
    Forgotten,
}

crate::object::object! {
    ItemSource,
    SentItem,
    ResolveSourcesRequest,
}
