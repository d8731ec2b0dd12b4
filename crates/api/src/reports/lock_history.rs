//! Who has had a lock.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    keys::{Id, KeyValues, Revision},
    lock::LockMode,
};

pub use willow_model::words::GrantEnd;

/// A recent or current holder of a lock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "lock": "0190163d-8694-739b-aea5-966c26f8ad91", "key_values": {"deploy": "prod"}, "owner": "deployer-7",
    "mode": "exclusive", "token": 17, "began_ago_ms": 3600000, "ended_ago_ms": 3480000, "held_for_ms": 120000, "end": "released"
})))]
pub struct PastHolder {
    /// The id of the lock.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub lock: Id,
    /// The key values of the lock.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The name that the holder gave itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub owner: Option<String>,
    /// How it held the lock.
    pub mode: LockMode,
    /// Its fencing token.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub token: Revision,
    /// When it got the lock, in ms before now.
    pub began_ago_ms: u64,
    /// When this ended, in ms before now. 0 if it still holds the lock.
    pub ended_ago_ms: u64,
    /// For how long it held the lock, in ms.
    pub held_for_ms: u64,
    /// How this ended.
    pub end: GrantEnd,
}
