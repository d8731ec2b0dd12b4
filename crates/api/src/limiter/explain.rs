//! Asking the limits without changing anything.

use serde::{Deserialize, Serialize};

use super::{AdaptiveLimit, Blocking, CalendarPeriod, Limit, RuleMode};
use crate::keys::{Costs, Id, KeyValues, KeyValuesInput, Revision};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// Asks whether an increment would succeed, and why. It changes nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "branch": "main"}, "amount": 1,
    "rules": [{"name": "two-per-repo", "key_values": {"repo": {"any": true}}, "limit": 2}]
})))]
pub struct ExplainRequest {
    /// The counter. It may have the key `_willow_queue_name`, to ask about the items of a queue. With `_willow_queue_waiting`, the
    /// question is whether another item may wait.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The amount, at least 1. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub amount: Option<u64>,
    /// Rules that you want to try out, at most 100. They are not stored. If one has the name of a stored rule, it
    /// replaces that rule in this response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 100))]
    pub rules: Vec<UnsavedRule>,
    /// The costs of the increment, by unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
}

/// A rule to try out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct UnsavedRule {
    /// Its name.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// The key values of the counters that it applies to.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The limit of each bucket.
    pub limit: Limit,
    /// The length of its window, in ms. A new rule counts from zero. If there is a stored rule with this name and these
    /// key values, the response is as if that rule were changed: leave this out to keep its window, and 0 removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub per_ms: Option<u64>,
    /// Its calendar window, instead of `per_ms`, in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<CalendarPeriod>,
    /// Whether it refuses requests. The default is `enforce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<RuleMode>,
    /// The unit that it counts. By default, this is that of the stored rule that it replaces, or none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

/// Whether an increment would succeed, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "revision": 12, "allowed": false,
    "rules": [
        {"rule": "0190163d-8694-739b-aea5-966c26f8ad92", "name": "one-build-per-branch",
         "key_values": {"repo": {"any": true}, "branch": {"any": true}}, "mode": "enforce", "verdict": "matched",
         "limits": [{"bucket": {"repo": "willow", "branch": "main"}, "used": 1, "requested": 1, "limit": 1,
                     "waiting": 0, "allowed": false}]},
        {"rule": "0190163d-8694-739b-aea5-966c26f8ad95", "name": "no-mac-builds",
         "key_values": {"repo": {"any": true}, "os": "mac"}, "mode": "enforce", "verdict": "missing_key", "key": "os"}
    ],
    "truncated": false,
    "denied_by": [{"rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-branch",
                   "bucket": {"repo": "willow", "branch": "main"}, "used": 1, "requested": 1, "limit": 1, "waiting": 0}]
})))]
pub struct Explanation {
    /// The revision of the data behind this response.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Whether an increment would succeed.
    pub allowed: bool,
    /// One entry for each rule that has a key in common with the counter, in the order of their names. At most 1000
    /// rules, and 1 MiB of key values.
    pub rules: Vec<RuleExplanation>,
    /// True if there are more rules than the list may have. `denied_by` is complete in any case.
    pub truncated: bool,
    /// Every limit that would refuse the increment.
    pub denied_by: Vec<Blocking>,
}

/// Whether a rule applies, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RuleExplanation {
    /// Its id. Absent for a rule that you only try out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub rule: Option<Id>,
    /// Its name.
    pub name: String,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Whether it refuses requests.
    pub mode: RuleMode,
    /// The result.
    pub verdict: Verdict,
    /// If the rule does not apply: the key that is missing or has another value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub key: Option<String>,
    /// If the rule applies: its limit, or the limits of the overrides that replace it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitExplanation>,
}

/// Whether a rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It applies.
    Matched,
    /// The counter does not have the key `key`.
    MissingKey,
    /// The counter has another value for `key`.
    ValueDiffers,
}

/// A limit of a rule that applies.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LimitExplanation {
    /// The override that has this limit. Absent if the limit is that of the rule.
    #[serde(default, rename = "override", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub override_: Option<Id>,
    /// The override's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub override_name: Option<String>,
    /// The key values of the bucket. Absent if they would make the response too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub bucket: Option<KeyValues>,
    /// The amount in use. If there is a window, this has started within it.
    pub used: u64,
    /// The amount that you ask for.
    pub requested: u64,
    /// The limit.
    pub limit: Limit,
    /// The length of the window, in ms, if the rule has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub per_ms: Option<u64>,
    /// The calendar period that is the window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// How many callers wait for this bucket, and go first.
    pub waiting: u32,
    /// Whether there is enough capacity, and no waiter is ahead.
    pub allowed: bool,
    /// The unit that the rule counts. Absent if it counts weights and amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unit: Option<String>,
    /// What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub adaptive: Option<AdaptiveLimit>,
}

crate::object::object! {
    ExplainRequest,
    UnsavedRule,
}
