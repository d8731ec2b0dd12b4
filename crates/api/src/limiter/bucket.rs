//! What is used of each limit.

use serde::{Deserialize, Serialize};

use super::{AdaptiveLimit, CalendarPeriod, Limit, RuleMode};
use crate::keys::{Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// The count of a limit for one combination of values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-branch", "mode": "enforce",
    "key_values": {"repo": "willow", "branch": "main"}, "used": 3, "limit": 4, "fullness": 75, "waiting": 2,
    "held_back": 40
})))]
pub struct Bucket {
    /// The id of the rule.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub rule: Id,
    /// The rule's name.
    pub rule_name: String,
    /// Whether the rule refuses requests.
    pub mode: RuleMode,
    /// The id of the override, unless the limit is the rule's own.
    #[serde(default, rename = "override", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub override_: Option<Id>,
    /// The override's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub override_name: Option<String>,
    /// The values that the bucket has for the keys of the limit.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The amount in use. If there is a window, this has started within it.
    pub used: u64,
    /// The limit. `used` can be larger if the limit was lowered.
    pub limit: Limit,
    /// The length of the window, in ms, if the rule has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub per_ms: Option<u64>,
    /// The calendar period that is the window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// How much of the current limit is used, in percent. Absent if it is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub fullness: Option<u64>,
    /// How many callers and items wait for capacity in this bucket.
    pub waiting: u64,
    /// How many callers and items are blocked because this bucket is at capacity. In a query of buckets, items count
    /// once a worker has asked for them.
    #[serde(default)]
    pub held_back: u64,
    /// Set if the bucket counts only the items of this isolated queue, under its copy of the rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub isolated_queue: Option<String>,
    /// The unit that the rule counts. Absent if it counts weights and amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unit: Option<String>,
    /// What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub adaptive: Option<AdaptiveLimit>,
    /// Its rule spreads starts evenly, so work can wait although the window has capacity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paced: bool,
}
