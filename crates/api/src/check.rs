//! Checks: a request counts under all of its rate limits, or under none.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    keys::{Costs, Id, KeyValues, KeyValuesInput},
    limiter::CalendarPeriod,
};

/// Counts a request if every rate limit allows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "entries": [{"key_values": {"tenant": 7}}, {"key_values": {"tenant": 7, "user": "ann"}, "costs": {"tokens": 1500}}]
})))]
pub struct CheckRequest {
    /// 1 to 64 sets of key values that describe the request. A bucket into which several of them fall counts the
    /// largest of their amounts, once.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 64))]
    pub entries: Vec<CheckEntry>,
    /// Idempotency key: for ten minutes, a retry of a check that has counted gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// One set of key values of a check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"tenant": 7}, "amount": 1})))]
pub struct CheckEntry {
    /// The key values that select the rules and their buckets.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// What it counts under rules without a unit. The default is 1. With 0, it counts nothing there, and passes if 1
    /// would.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<u64>,
    /// What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12. A cost
    /// of 0 passes if 1 would.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// This has been used already. It counts in any case, also beyond a limit, and refuses nothing. If it has `costs`, its
    /// `amount` is 0 by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub already_used: bool,
}

/// Whether a request may pass, and the state of its rate limits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "allowed": true, "limit": 100, "remaining": 99, "reset_ms": 60000,
    "limits": [{"rule": "0190163d-8694-739b-aea5-966c26f8ad94", "rule_name": "per-tenant", "bucket": {"tenant": 7},
                "limit": 100, "per_ms": 60000, "requested": 1, "remaining": 99, "reset_ms": 60000, "status": "ok",
                "shadow": false, "partial": false, "entries": [0, 1]}]
})))]
pub struct CheckReply {
    /// Whether the request may pass. If not, it has counted nowhere.
    pub allowed: bool,
    /// The deciding limit: the refusing one with the longest wait, or else the enforced one with capacity for the
    /// fewest further requests. Absent if there is none that you may see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub limit: Option<u64>,
    /// The capacity that is left under the deciding limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub remaining: Option<u64>,
    /// When the oldest usage leaves the window of the deciding limit, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reset_ms: Option<u64>,
    /// When a refused request will fit all limits, in ms, if nothing else counts until then. Absent if this is not
    /// known, or if the request is larger than a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub retry_after_ms: Option<u64>,
    /// Each bucket that applies, once. Unlimited ones and those of rules that you may not see are left out.
    pub limits: Vec<CheckedLimit>,
}

/// One bucket of a check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct CheckedLimit {
    /// The id of the rule.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub rule: Id,
    /// Its name.
    pub rule_name: String,
    /// The name of the override that replaces the limit of the rule, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub override_name: Option<String>,
    /// The key values of the bucket. Absent if they would make the response too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub bucket: Option<KeyValues>,
    /// The limit.
    pub limit: u64,
    /// The length of the window, in ms. For a calendar period, its greatest length, such as 31 days for a month.
    pub per_ms: u64,
    /// The calendar period that is the window. Absent for a sliding window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// The unit that the rule counts. Absent if it counts amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unit: Option<String>,
    /// The capacity that the request needs in this bucket.
    pub requested: u64,
    /// The capacity that is left after the check.
    pub remaining: u64,
    /// When the oldest usage leaves the window, in ms. 0 if there is no usage.
    pub reset_ms: u64,
    /// If the limit is exceeded: when the request will fit, in ms. Absent if it is larger than the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub retry_after_ms: Option<u64>,
    /// The result for this bucket.
    pub status: CheckStatus,
    /// Whether the rule is in shadow mode, and so refuses nothing.
    pub shadow: bool,
    /// Whether `remaining` covers only what one partition has borrowed of a global limit. More may be left.
    pub partial: bool,
    /// The positions of the entries that fall into this bucket, from 0.
    pub entries: Vec<u32>,
}

impl CheckedLimit {
    /// Whether it refuses the request.
    #[must_use]
    pub fn refuses(&self) -> bool {
        !self.shadow && matches!(self.status, CheckStatus::Exceeded | CheckStatus::MemoryFull)
    }

    /// The refusing limit with the longest wait, or else the enforced one with capacity for the fewest further requests. A `partial`
    /// one decides only if it refuses.
    pub fn deciding<'a>(limits: impl IntoIterator<Item = &'a Self>) -> Option<&'a Self> {
        limits.into_iter().filter(|limit| !limit.shadow && (!limit.partial || limit.refuses())).min_by_key(|limit| {
            let wait_ms = limit.refuses().then(|| limit.retry_after_ms.unwrap_or(u64::MAX));
            (Reverse(wait_ms), limit.remaining / limit.requested.max(1), limit.remaining, Reverse(limit.reset_ms))
        })
    }
}

/// The result of a check for one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    /// The limit has capacity.
    Ok,
    /// The limit has no capacity, or waiters go first.
    Exceeded,
    /// There is no memory for a new bucket, so the request is refused.
    MemoryFull,
    /// There is no memory for a new bucket, so the request does not count under this limit.
    Untracked,
}

crate::object::object! {
    CheckRequest,
    CheckEntry,
}
