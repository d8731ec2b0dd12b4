//! Channels: counts, metadata, taints, explain.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::Value;

pub use crate::taint::{QueryTaints, Taint};
use crate::{
    item::Item,
    item_group::ItemGroup,
    keys::{Id, KeyValues, KeyValuesInput, Revision},
    limiter::Blocking,
    page::QueryInput,
    queue::ItemCounts,
};

#[cfg(feature = "schema")]
use crate::{
    keys::{IdSchema, KeyValuesSchema},
    page::QuerySchema,
};

/// Replaces the taints for all channels that match a query, also for those that are created later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"namespace": {"eq": "prod"}}},
    "taints": [{"key": "frozen", "value": "", "effect": "NoSchedule"}]
})))]
pub struct TaintChannelsRequest {
    /// Selects channels by conditions on their keys and metadata. Leave it out for the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// The new taints, which replace those for the same query. At most 32. An empty list removes the old ones.
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub taints: Vec<Taint>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `true`, the new taints replace only those with the same keys, and the others stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_others: bool,
    /// The keys of taints to remove. The others stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub remove: Vec<String>,
}

/// The taints for a query were changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"unknown_keys": ["namepsace"]})))]
pub struct TaintChannelsReply {
    /// Keys in the query that no channel of the queue has yet. Check their spelling. At most 8 keys of a query are checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_keys: Vec<String>,
}

/// The taints that a queue has for queries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"query_taints": [
    {"query": {"where": {"namespace": {"eq": "prod"}}}, "taints": [{"key": "frozen", "value": "", "effect": "NoSchedule"}]}
]})))]
pub struct QueryTaintsReply {
    /// The taints for each query.
    pub query_taints: Vec<QueryTaints>,
}

/// A channel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad98", "key_values": {"repo": "willow", "os": "linux"},
    "metadata": {"tier": 1}, "taints": [], "revision": 30, "counts": {"waiting": 2, "delayed": 0, "in_flight": 1},
    "oldest_waiting_ms": 5300, "idle_ms": 900
})))]
pub struct Channel {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its key values, which are those of all its items.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Pairs that can change. Queries find them as `metadata.<key>`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub metadata: Option<KeyValues>,
    /// Its own taints. Its queue can have more, for all channels that match a query.
    pub taints: Vec<Taint>,
    /// The revision of the last change of its metadata or taints. This is also the `ETag`.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// How many items are in each state.
    pub counts: ItemCounts,
    /// The age of its oldest waiting item, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub oldest_waiting_ms: Option<u64>,
    /// The time since its last delivery, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub idle_ms: Option<u64>,
}

/// Changes a channel's metadata and taints.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"set": {"tier": 1, "note": null}, "taints": []})))]
pub struct PatchMetadataRequest {
    /// The new values of some keys. `null` removes a key. Keys that you leave out keep their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "distinct")]
    #[cfg_attr(feature = "schema", schema(value_type = BTreeMap<String, Option<crate::keys::Value>>))]
    pub set: BTreeMap<String, Option<Value>>,
    /// The new taints, which replace all old ones. At most 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub taints: Option<Vec<Taint>>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `true`, the new taints replace only those with the same keys, and the others stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_other_taints: bool,
    /// The keys of taints to remove. The others stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub remove_taints: Vec<String>,
}

/// Changes the metadata and taints of a channel, which is created if it does not exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "os": "linux"}, "taints": [{"key": "broken", "value": "", "effect": "NoSchedule"}]
})))]
pub struct PrepareChannelRequest {
    /// The key values of the channel.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The new values of some keys. `null` removes a key. Keys that you leave out keep their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "distinct")]
    #[cfg_attr(feature = "schema", schema(value_type = BTreeMap<String, Option<crate::keys::Value>>))]
    pub set: BTreeMap<String, Option<Value>>,
    /// The new taints, which replace all old ones. At most 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub taints: Option<Vec<Taint>>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `true`, the new taints replace only those with the same keys, and the others stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_other_taints: bool,
    /// The keys of taints to remove. The others stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub remove_taints: Vec<String>,
}

/// Refuses a key that is given twice. A plain map would keep the last value.
fn distinct<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, Option<Value>>, D::Error> {
    struct Visitor;

    impl<'de> serde::de::Visitor<'de> for Visitor {
        type Value = BTreeMap<String, Option<Value>>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("an object of keys and values")
        }

        fn visit_map<A: serde::de::MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
            let mut pairs = BTreeMap::new();
            while let Some(key) = access.next_key::<String>()? {
                let value = access.next_value()?;
                if pairs.contains_key(&key) {
                    return Err(serde::de::Error::custom(format_args!("the key {key:?} is given twice")));
                }
                pairs.insert(key, value);
            }
            Ok(pairs)
        }
    }

    deserializer.deserialize_map(Visitor)
}

/// The channel after a change of its metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"channel": {
    "id": "0190163d-8694-739b-aea5-966c26f8ad98", "key_values": {"repo": "willow", "os": "linux"},
    "metadata": {"tier": 1}, "taints": [], "revision": 31, "counts": {"waiting": 2, "delayed": 0, "in_flight": 1}
}})))]
pub struct PatchMetadataReply {
    /// Absent if the channel no longer exists, because it has neither items nor metadata now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub channel: Option<Channel>,
}

/// Why workers get no items from a channel. It lists all reasons.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "revision": 40,
    "channel": {"id": "0190163d-8694-739b-aea5-966c26f8ad98", "key_values": {"repo": "willow", "os": "linux"},
                "taints": [], "revision": 30, "counts": {"waiting": 1, "delayed": 0, "in_flight": 1}},
    "eligible": false,
    "reasons": [{"reason": "limited", "denied_by": [
        {"rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-repo",
         "bucket": {"repo": "willow"}, "used": 1, "requested": 1, "limit": 1, "waiting": 0, "retry_after_ms": 41000,
         "holders": [{"kind": "item", "key_values": {"repo": "willow", "os": "mac"}, "amount": 1, "queue": "builds",
                      "item": "0190163d-8694-739b-aea5-966c26f8ad99", "held_for_ms": 95000, "expires_in_ms": 25000}]}]}],
    "matching_consumers": 2,
    "ahead": {"in_channel": 0, "in_queue": 17, "more": false}
})))]
pub struct ChannelExplanation {
    /// The revision of the data behind this response.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// The channel.
    pub channel: Channel,
    /// Whether a worker would get an item now, if its query and its tolerations match.
    pub eligible: bool,
    /// The reasons, and other facts that matter.
    pub reasons: Vec<Reason>,
    /// How many waiting workers match, by their query and their tolerations. Willow checks at most 5,000 different
    /// queries.
    pub matching_consumers: u64,
    /// How many items are delivered before its next one. Absent if none waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ahead: Option<ItemsAhead>,
    /// With the reason `paused`: the time until the last pause ends, in ms. Absent unless all of them end by themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub pause_ends_in_ms: Option<u64>,
    /// With the reason `limited`: true if no capacity is reserved for it, because its worker did not ask again within 15 seconds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub poll_overdue: bool,
    /// With the reason `after`: the item groups among the dependencies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after_groups: Vec<ItemGroup>,
    /// Present if its items are jobs of a task that no registered worker runs: a sentence that says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unserved: Option<String>,
}

/// How many waiting items are delivered before an item, if workers take the most urgent first. Items that a limit
/// blocks count, too, but not those that are paused, or tainted for others. Only items that you may see are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"in_channel": 2, "in_queue": 17, "more": false})))]
pub struct ItemsAhead {
    /// Items of the same channel.
    pub in_channel: u64,
    /// Items of the whole queue, with those of the same channel.
    pub in_queue: u64,
    /// True if there are more. Willow counts at most 5,000.
    pub more: bool,
}

/// Why an item is not in flight.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "item": {
        "id": "0190163d-8694-739b-aea5-966c26f8ad99", "channel": "0190163d-8694-739b-aea5-966c26f8ad98",
        "key_values": {"repo": "willow", "os": "linux"}, "state": "waiting", "content_type": "application/json", "data_bytes": 19,
        "revision": 30, "updatable": false, "attempts": 0, "max_attempts": 5,
        "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1}, "retry_position": "back",
        "lease_ms": 30000, "priority": 0, "weight": 1, "age_ms": 5300
    },
    "ahead": {"in_channel": 2, "in_queue": 17, "more": false}
})))]
pub struct ItemExplanation {
    /// The item, without its data.
    pub item: Item,
    /// How many items are delivered before it. Absent if it does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub ahead: Option<ItemsAhead>,
    /// Why workers get no items from its channel. Absent for a dead letter, which has left its channel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub channel: Option<ChannelExplanation>,
}

/// A reason why workers get no items from a channel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum Reason {
    /// It has no waiting items.
    Empty,
    /// Its items are delayed.
    NotDue {
        /// The time until the first of them can be delivered, in ms. Willow checks the first 5,000.
        due_in_ms: u64,
    },
    /// It is paused.
    Paused {
        /// The pauses.
        pauses: Vec<PauseScope>,
    },
    /// It has taints, so only workers that tolerate them get items.
    Tainted {
        /// All of its taints, also those for queries.
        taints: Vec<Taint>,
        /// The queries that match the channel and have taints.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        by_query: Vec<QueryTaints>,
    },
    /// Some limits do not have enough capacity.
    Limited {
        /// The limits.
        denied_by: Vec<Blocking>,
    },
    /// No waiting worker matches, by its query and its tolerations.
    NoConsumerMatches {
        /// How many workers wait for an item of this queue.
        waiting: u64,
    },
    /// Its items have unfinished dependencies.
    After {
        /// Some of the dependencies, without their data. Empty if you may not see all items.
        items: Vec<Item>,
    },
    /// An item is in flight, and the next one waits until it is done, because they are updatable or processed in FIFO
    /// order.
    InFlight {
        /// The number.
        items: u64,
    },
}

/// The channels that a pause applies to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PauseScope {
    /// Selects the channels. Absent for the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
}

crate::object::object! {
    PatchMetadataRequest,
    PrepareChannelRequest,
    TaintChannelsRequest,
}
