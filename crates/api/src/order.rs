//! Ordering, for queries and for dequeues. Part of [`crate::item`].

use serde::{Deserialize, Serialize};
use willow_model::words::{Direction, Missing};

/// A named cursor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct RoundRobin {
    /// Its name. Each queue has its own cursors, and queries with different conditions have their own positions.
    /// 1 to 128 bytes.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub cursor: String,
}

/// One key to order by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct OrderBy {
    /// The key, or `metadata.` and a metadata key.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 137))]
    pub key: String,
    /// The direction. The default is `asc`.
    #[serde(default)]
    pub direction: Direction,
    /// The position of channels without the key. The default is `last`.
    #[serde(default)]
    pub missing: Missing,
}

crate::object::object!(RoundRobin, OrderBy);
