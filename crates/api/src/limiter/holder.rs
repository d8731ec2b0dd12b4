//! Who uses a limit.

use serde::{Deserialize, Serialize};

use crate::keys::{Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// A holder of a part of a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "kind": "item", "key_values": {"repo": "willow", "branch": "main"}, "amount": 1, "queue": "builds",
    "item": "0190163d-8694-739b-aea5-966c26f8ad99", "consumer": "ci-worker-3", "held_for_ms": 95000, "expires_in_ms": 25000
})))]
pub struct LimitHolder {
    /// What it is.
    pub kind: LimitHolderKind,
    /// The key values of the item or the counter.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How much of the limit it uses.
    pub amount: u64,
    /// The queue of an item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// The id of an item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub item: Option<Id>,
    /// The name of the worker that has the item, or of the owner of the hold, if it gave one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// The time since the item was delivered or the hold began, in ms. Absent if a later item of the same channel was delivered since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub held_for_ms: Option<u64>,
    /// The time until the lease expires, unless it is renewed, in ms. Absent for a counter, which has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub expires_in_ms: Option<u64>,
}

/// What uses a part of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LimitHolderKind {
    /// An item in flight.
    Item,
    /// A hold.
    Hold,
    /// Increments without a hold.
    Counter,
}
