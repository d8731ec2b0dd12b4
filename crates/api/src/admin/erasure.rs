//! Erasure: the removal of everything that has one key value, such as all data of a customer.

use serde::{Deserialize, Serialize};

use crate::keys::KeyValuesInput;
#[cfg(feature = "schema")]
use crate::keys::KeyValuesSchema;

/// Starts or continues an erasure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"tenant": "acme"}})))]
pub struct EraseRequest {
    /// Exactly one pair. Everything whose key values have it is erased.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Only count what would be erased.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Let the nodes scrub their disks at once, instead of within ten minutes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub now: bool,
    /// The `resume_token` of the previous response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume_token: Option<String>,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(EraseRequest);

/// The progress of an erasure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "erased": {
        "items": 12, "dead_letters": 1, "records": 5400, "channels": 0, "item_groups": 0, "schedules": 1, "limit_usage": 2,
        "other": 130, "unreadable_records": 0
    },
    "kept": [{"kind": "override", "name": "per-tenant large"}],
    "in_use": false,
    "scrub": 3
})))]
pub struct Erasure {
    /// What this request and those before it have erased. In a dry run: what they would erase.
    pub erased: ErasedCounts,
    /// What names the value and stays, as far as this request has seen it. At most 100 entries.
    pub kept: Vec<KeptResource>,
    /// Whether clients have added data with the value until the end. Stop them, and repeat the erasure.
    pub in_use: bool,
    /// Present until the erasure is complete. Send the request again with this token, to any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub resume_token: Option<String>,
    /// The space or the partition whose move the erasure waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub waits_for: Option<String>,
    /// The number of the scrub that removes the data from the disks. Present once the erasure is complete, except in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub scrub: Option<u64>,
}

/// What an erasure has removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": 12, "dead_letters": 1, "records": 5400, "channels": 0, "item_groups": 0, "schedules": 1, "limit_usage": 2,
    "other": 130, "unreadable_records": 0
})))]
pub struct ErasedCounts {
    /// Waiting, delayed and running items.
    pub items: u64,
    /// Dead letters, archived ones included.
    pub dead_letters: u64,
    /// Records of attempts and of finished items, with their results and logs.
    pub records: u64,
    /// Channels with metadata or taints.
    pub channels: u64,
    /// Item groups.
    pub item_groups: u64,
    /// Schedules.
    pub schedules: u64,
    /// Counters, holds, and the usage of rate limits.
    pub limit_usage: u64,
    /// Entries of histories and of the journal, metrics, pauses, caches and recorded responses.
    pub other: u64,
    /// Records of any value that no node could read any more, and that may have had this one.
    pub unreadable_records: u64,
}

/// A setting or a lock that names an erased value. It stays, because its removal would change what other work may do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"kind": "override", "name": "per-tenant large"})))]
pub struct KeptResource {
    /// `rule`, `override`, `pause`, `taint`, `declared_schedule`, `lock` or `isolated_value`. Later versions may add others.
    pub kind: String,
    /// The name of a rule; the names of a rule and its override; the queue of a pause, a taint or a schedule; the id of a lock; or
    /// the index of a partition.
    pub name: String,
}
