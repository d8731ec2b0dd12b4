//! Holds. The id of a hold is secret, so it is in the body of requests: the logs of proxies contain paths.

use serde::{Deserialize, Serialize};

use super::Signal;
use crate::keys::{Costs, Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// A hold in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "4e3c5b8e-5a0b-1f6e-3d5c-70a4c1b2d9f1", "key_values": {"repo": "willow", "branch": "main"}, "amount": 1,
    "ttl_ms": 30000, "expires_in_ms": 21500, "owner": "ann@build-7:4711"
})))]
pub struct ListedHold {
    /// Identifies the hold in lists. This is not the id with which its owner renews and releases it, because that one is
    /// secret.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The key values of its counter.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// How much it holds.
    pub amount: u64,
    /// The length of its lease, in ms.
    pub ttl_ms: u64,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
    /// The name of the holder, if it gave one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub owner: Option<String>,
    /// Its costs by unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
}

/// Renews a hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "hold": "9b1d8a52-0a51-4a52-8f39-0b8a7c1d2e3f", "ttl_ms": 30000
})))]
pub struct HeartbeatHoldRequest {
    /// Which hold.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub hold: Id,
    /// The new lease, in ms. By default, it is as long as before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub ttl_ms: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Releases a hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"hold": "9b1d8a52-0a51-4a52-8f39-0b8a7c1d2e3f"})))]
pub struct ReleaseHoldRequest {
    /// Which hold.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub hold: Id,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
    /// against, the windows in which it started. `weight` corrects the rules without a unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub used: Costs,
    /// The service that the work calls is `overloaded` or `down`. Adaptive limits follow this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<Signal>,
    /// With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing else, the
    /// bucket pauses for that long, but at most for an hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive rule
    /// that applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub signal_rule: Option<String>,
}

/// A hold was released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"amount": 1})))]
pub struct ReleaseHoldReply {
    /// The amount it held.
    pub amount: u64,
}

crate::object::object! {
    HeartbeatHoldRequest,
    ReleaseHoldRequest,
}
