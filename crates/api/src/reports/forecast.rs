//! Forecasts: when items begin, and what other limits or workers would have changed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::Value;

#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};
use crate::{
    keys::{Id, KeyValuesInput},
    limiter::Limit,
};

/// When an item will start. It has either `estimate` or `unknown`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "item": "0190163d-8694-739b-aea5-966c26f8ad99", "ahead": 2,
    "estimate": {"likely_in_ms": 420000, "earliest_in_ms": 180000, "latest_in_ms": 1200000}
})))]
pub struct ItemStart {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// How many of the items that wait now start before it, and could go to the same workers. Without an estimate, this
    /// is how many have their turn before it. Absent if it does not wait, or if too many are before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ahead: Option<u64>,
    /// When a worker gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub estimate: Option<StartEstimate>,
    /// Why there is no estimate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unknown: Option<UnknownStart>,
}

/// When a worker gets an item, in ms from now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StartEstimate {
    /// The median: the item is as likely to start before this as after it.
    pub likely_in_ms: u64,
    /// The start of a range in which about four out of five items start.
    pub earliest_in_ms: u64,
    /// The end of this range.
    pub latest_in_ms: u64,
}

/// Why the start of an item cannot be estimated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct UnknownStart {
    /// `not_waiting`, `no_history`, `paused`, `no_worker`, `after_others`, `held_back` or `too_far`. Later versions may have more.
    pub reason: String,
    /// The reason as a human-readable phrase.
    pub detail: String,
}

/// Asks when some items will start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"items": ["0190163d-8694-739b-aea5-966c26f8ad99"]})))]
pub struct ItemStartsRequest {
    /// The items.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<IdSchema>, min_items = 1, max_items = 1000))]
    pub items: Vec<Id>,
}

/// The estimated starts of some items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"items": [{
    "item": "0190163d-8694-739b-aea5-966c26f8ad99", "ahead": 0,
    "unknown": {"reason": "paused", "detail": "its channel is paused"}
}]})))]
pub struct ItemStarts {
    /// One result for each item, in the same order. Items that are gone have the reason `not_waiting`.
    pub items: Vec<ItemStart>,
}

/// Simulates past wait times with other limits, shares or workers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "queue": "builds", "since_ms": 86400000, "workers": [{"add": 2}], "group_by": ["repo"]
})))]
pub struct WhatIfRequest {
    /// The name or id of the queue. Without it, the simulation covers the queues whose history has work under the
    /// changed rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// From when, in ms before now. By default, as far as the history reaches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Other limits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 20))]
    pub limits: Vec<WhatIfLimit>,
    /// Other shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 20))]
    pub shares: Vec<WhatIfShare>,
    /// More or fewer workers. This needs `queue`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 20))]
    pub workers: Vec<WhatIfWorkers>,
    /// Work with the same values of these keys is one group. By default, these are the keys of the changed rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 4))]
    pub group_by: Option<Vec<String>>,
}

/// Another limit of a rule, or of one of its overrides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct WhatIfLimit {
    /// The name or id of the rule.
    pub rule: String,
    /// The name or id of the override.
    #[serde(default, rename = "override", skip_serializing_if = "Option::is_none")]
    pub override_: Option<String>,
    /// The limit of each bucket. A window stays as it is.
    pub limit: Limit,
}

/// A new share of a rule, or another guarantee for one that exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct WhatIfShare {
    /// The name or id of the rule.
    pub rule: String,
    /// Whose share it is. The keys of the rule can be left out.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// How much of the limit is guaranteed. 0 removes the share.
    pub guarantee: u64,
}

/// A different number of worker slots. A worker has a slot for each item that it can have at the same time. Give either
/// `add` or `places`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct WhatIfWorkers {
    /// The number of slots to add, or to remove if it is negative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = -100000, maximum = 100000))]
    pub add: Option<i32>,
    /// The total number of slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 100000))]
    pub places: Option<u32>,
    /// The name of a worker. Only workers that ask for the same items change. Without it, all kinds of workers keep
    /// their proportions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub like: Option<String>,
}

/// The actual and the simulated wait times.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "since_ms": 86400000, "queues": [{"name": "builds", "places": 4, "changed_places": 6}], "group_by": [], "groups": [],
    "total": {
        "values": {}, "count": 310,
        "real": {"mean_ms": 95000, "median_ms": 41000, "p90_ms": 280000, "max_ms": 610000, "still_waiting": 0},
        "unchanged": {"mean_ms": 94000, "median_ms": 41000, "p90_ms": 278000, "max_ms": 608000, "still_waiting": 0},
        "changed": {"mean_ms": 12000, "median_ms": 0, "p90_ms": 45000, "max_ms": 130000, "still_waiting": 0}
    },
    "gaps": [{"reason": "not_in_history", "detail": "locks, holds and earlier settings are not recorded in the history"}]
})))]
pub struct WhatIfReply {
    /// How far the response reaches back, in ms.
    pub since_ms: u64,
    /// The queues that were simulated.
    pub queues: Vec<WhatIfQueue>,
    /// The keys of the groups.
    pub group_by: Vec<String>,
    /// At most 100 groups. Those that change most come first.
    pub groups: Vec<WhatIfGroup>,
    /// All work.
    pub total: WhatIfGroup,
    /// The limitations of the simulation, the most important first.
    pub gaps: Vec<WhatIfGap>,
}

/// A queue that was simulated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct WhatIfQueue {
    /// Its name.
    pub name: String,
    /// The number of slots of its workers, as far as it was observed.
    pub places: u32,
    /// The same with the changes.
    pub changed_places: u32,
}

/// Work with the same values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct WhatIfGroup {
    /// The values by key. Keys that the work does not have are left out.
    #[cfg_attr(feature = "schema", schema(value_type = BTreeMap<String, crate::keys::Value>))]
    pub values: BTreeMap<String, Value>,
    /// The number of attempts.
    pub count: u64,
    /// What really happened.
    pub real: WhatIfWaits,
    /// The same work, simulated without the changes. The closer this is to `real`, the more you can trust `changed`.
    pub unchanged: WhatIfWaits,
    /// The same work, simulated with the changes.
    pub changed: WhatIfWaits,
}

/// How long some work waited, in ms. Work that has not started counts with its wait until now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct WhatIfWaits {
    /// The average.
    pub mean_ms: u64,
    /// The median.
    pub median_ms: u64,
    /// The 90th percentile.
    pub p90_ms: u64,
    /// The longest wait.
    pub max_ms: u64,
    /// How many have not started yet.
    pub still_waiting: u64,
}

/// A limitation of a simulation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct WhatIfGap {
    /// `short_history`, `poor_fit`, `rule_unused`, `too_much`, `other_users`, `places`, `queries`, `options`, `durations`,
    /// `cancelled` or `not_in_history`. Later versions may have more.
    pub reason: String,
    /// The reason as a human-readable phrase.
    pub detail: String,
}

crate::object::object! {
    ItemStartsRequest,
    WhatIfRequest,
    WhatIfLimit,
    WhatIfShare,
    WhatIfWorkers,
}
