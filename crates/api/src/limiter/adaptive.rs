//! Adaptive limits: what a bucket has learned, and how to reset it.

use serde::{Deserialize, Serialize};

use super::BreakerState;
use crate::keys::KeyValuesInput;
#[cfg(feature = "schema")]
use crate::keys::KeyValuesSchema;

/// What a bucket of an adaptive rule has learned from signals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"limit": 7, "lowered_ago_ms": 3000, "breaker": "closed"})))]
pub struct AdaptiveLimit {
    /// The current limit. It is 0 unless the circuit breaker is closed.
    pub limit: u64,
    /// The time since it was last lowered, in ms. Absent if it is back at the configured limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub lowered_ago_ms: Option<u64>,
    /// The state of its circuit breaker.
    pub breaker: BreakerState,
    /// When work starts again, in ms: after the delay that the service has asked for, or as the next probe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub resumes_in_ms: Option<u64>,
    /// Up to 64 of its changes in the last 30 minutes, the oldest first. Only in queries of buckets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<LimitChange>,
}

/// An earlier value of an adaptive limit. It lasted until the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LimitChange {
    /// The time since the change, in ms.
    pub ago_ms: u64,
    /// The limit from then on. 0 is an open circuit breaker.
    pub limit: u64,
}

impl AdaptiveLimit {
    /// Such as `7 of 200, lowered 3 s ago`.
    #[must_use]
    pub fn describe(&self, ceiling: u64) -> String {
        let resumes = self.resumes_in_ms.map(|ms| rounded(ms.next_multiple_of(1000)));
        let state = match (self.breaker, resumes, self.lowered_ago_ms) {
            (BreakerState::Probing, ..) => ", circuit breaker open, a probe is running".to_owned(),
            (BreakerState::Open, Some(wait), _) => format!(", circuit breaker open, next probe in {wait}"),
            (BreakerState::Open, None, _) => ", circuit breaker open, a probe is due".to_owned(),
            (BreakerState::Closed, Some(wait), _) => format!(", paused for {wait} by Retry-After"),
            (BreakerState::Closed, None, Some(ms)) => format!(", lowered {} ago", rounded(ms)),
            (BreakerState::Closed, None, None) => String::new(),
        };
        format!("{} of {ceiling}{state}", self.limit)
    }
}

fn rounded(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

/// Returns buckets of an adaptive rule to the configured limit, and closes their circuit breakers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"repo": "willow", "branch": "main"}})))]
pub struct ResetRuleRequest {
    /// One bucket: a value for each key for which the rule has `any`. By default, all buckets are reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object! {
    ResetRuleRequest,
}
