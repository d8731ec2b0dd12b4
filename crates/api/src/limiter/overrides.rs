//! Overrides of a rule. Some of them are shares: they guarantee a part of the limit, and replace nothing.

use serde::{Deserialize, Serialize};

use super::{CalendarPeriod, Limit, RuleState};
use crate::keys::{Id, KeyValues, KeyValuesInput, Revision};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// Adds an override to a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "main-is-free", "key_values": {"repo": {"any": true}, "branch": "main"}, "limit": "unlimited"
})))]
pub struct CreateOverrideRequest {
    /// Unique among the rule's overrides. 1 to 128 bytes; not a UUID.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// The override applies to counters with these key values. It must have all keys of the rule. Where the rule has a
    /// value other than `any`, the override must have the same value. Only `_willow_queue_waiting` can be left out.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The limit of each bucket. For a share, it is `"unlimited"`, because the limit of the rule applies.
    pub limit: Limit,
    /// Makes this a share: this much of the rule's limit is guaranteed to counters with these key values. Others use it
    /// while it is idle. The keys of the rule can be left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guarantee: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
    /// month, the last day counts. The override then counts from its own creation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor_date: Option<String>,
}

impl CreateOverrideRequest {
    /// An override.
    #[must_use]
    pub fn new(name: impl Into<String>, key_values: impl Into<KeyValuesInput>, limit: Limit) -> Self {
        Self {
            name: name.into(),
            key_values: key_values.into(),
            limit,
            guarantee: None,
            anchor_date: None,
            request_id: None,
        }
    }

    /// A share: so much of the rule's limit is guaranteed to these key values, such as `team=search`.
    #[must_use]
    pub fn share(name: impl Into<String>, key_values: impl Into<KeyValuesInput>, guarantee: u64) -> Self {
        Self { guarantee: Some(guarantee), ..Self::new(name, key_values, Limit::Unlimited) }
    }
}

/// Replaces an override's limit, and its name if given.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"limit": 8})))]
pub struct UpdateOverrideRequest {
    /// The new name. Leave it out to keep the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: Option<String>,
    /// Must be the key values of the override, because these never change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// New limit. For a share, it is `"unlimited"`.
    pub limit: Limit,
    /// What a share guarantees from now on. Leave it out to keep the old value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guarantee: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// The anchor date. It cannot change, so if you give it, it must be the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor_date: Option<String>,
}

/// An override of a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad93", "rule": "0190163d-8694-739b-aea5-966c26f8ad92",
    "name": "main-is-free", "key_values": {"repo": {"any": true}, "branch": "main"}, "limit": "unlimited",
    "state": "active", "revision": 4, "overlaps": []
})))]
pub struct Override {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The id of its rule.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub rule: Id,
    /// Its name.
    pub name: String,
    /// The key values of the counters that it applies to.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The limit of each bucket.
    pub limit: Limit,
    /// The length of the window of its rule, in ms, if that has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub per_ms: Option<u64>,
    /// The calendar period that is the window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// Whether it is active.
    pub state: RuleState,
    /// Revision of its last change; also the `ETag`.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// A warning after its creation: the names of other overrides of this rule that may apply to the same counters. All
    /// of them are enforced. There are at most 100 names. Willow checks the first 1,000 overrides of the rule, or fewer
    /// if the server is busy.
    pub overlaps: Vec<String>,
    /// Only when it is created or changed: the isolated queues that this has no effect on, as for a rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_queues: Vec<String>,
    /// If this is a share: how much of the rule's limit is guaranteed to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub guarantee: Option<u64>,
    /// What the share uses now. Absent if the rule has a bucket for each value of a key: then see the list of buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub used: Option<u64>,
    /// How much of this is beyond its guarantee, and so borrowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub borrowed: Option<u64>,
    /// A date on which its calendar period starts. Absent if it has the periods of its rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub anchor_date: Option<String>,
}

crate::object::object! {
    CreateOverrideRequest,
    UpdateOverrideRequest,
}
