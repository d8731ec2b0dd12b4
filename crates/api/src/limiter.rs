//! Limiter: rules, overrides, counters, holds, explain.

mod adaptive;
mod blocking;
mod bucket;
mod explain;
mod holder;
mod holds;
mod overrides;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
#[cfg(feature = "schema")]
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, OneOfBuilder, RefOr, Schema, Type},
};
use willow_model::reserved::QUEUE_WAITING;

use crate::keys::{Costs, Id, KeyValues, KeyValuesInput, Revision};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

pub use willow_model::words::{BreakerState, CalendarPeriod, RuleMode, Signal};

pub use adaptive::{AdaptiveLimit, LimitChange, ResetRuleRequest};
pub use blocking::Blocking;
pub use bucket::Bucket;
pub use explain::{ExplainRequest, Explanation, LimitExplanation, RuleExplanation, UnsavedRule, Verdict};
pub use holder::{LimitHolder, LimitHolderKind};
pub use holds::{HeartbeatHoldRequest, ListedHold, ReleaseHoldReply, ReleaseHoldRequest};
pub use overrides::{CreateOverrideRequest, Override, UpdateOverrideRequest};

/// A limit: a number, or no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// At most this many.
    At(u64),
    /// Any number.
    Unlimited,
}

const UNLIMITED: &str = "unlimited";

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::At(limit) => limit.fmt(f),
            Self::Unlimited => f.write_str(UNLIMITED),
        }
    }
}

impl Serialize for Limit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::At(limit) => serializer.serialize_u64(*limit),
            Self::Unlimited => serializer.serialize_str(UNLIMITED),
        }
    }
}

impl<'de> Deserialize<'de> for Limit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = Limit;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an integer of at least 0, or \"unlimited\"")
            }

            fn visit_u64<E>(self, limit: u64) -> Result<Limit, E> {
                Ok(Limit::At(limit))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Limit, E> {
                if text == UNLIMITED {
                    Ok(Limit::Unlimited)
                } else {
                    Err(E::invalid_value(de::Unexpected::Str(text), &self))
                }
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(feature = "schema")]
impl PartialSchema for Limit {
    fn schema() -> RefOr<Schema> {
        OneOfBuilder::new()
            .item(ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(0)).maximum(Some(u64::MAX as f64)))
            .item(ObjectBuilder::new().schema_type(Type::String).enum_values(Some([UNLIMITED])))
            .description(Some("An integer of at least 0, or `\"unlimited\"`."))
            .into()
    }
}

#[cfg(feature = "schema")]
impl ToSchema for Limit {}

/// The state of a rule or an override.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RuleState {
    /// Willow is still counting the existing counters. The rule or override limits nothing yet.
    Counting,
    /// It is in force.
    Active,
    /// It is being removed. A rule limits nothing any more. An override does until its counters are counted under the
    /// rule again.
    Deleting,
}

/// Adds a rule: a concurrency limit, or a rate limit if it has a window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "name": "one-build-per-branch", "key_values": {"repo": {"any": true}, "branch": {"any": true}}, "limit": 1,
    "mode": "enforce"
})))]
pub struct CreateRuleRequest {
    /// Unique among rules. 1 to 128 bytes; not a UUID.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: String,
    /// The rule applies to counters that have all these keys with the same values. `any` stands for every value. No other rule may have
    /// both the same key values and the same window. With the key `_willow_queue_waiting` and the value `true`, the rule limits how many
    /// items wait, and nothing else.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The limit of each bucket.
    pub limit: Limit,
    /// Makes the rule a rate limit with a sliding window of this length, in ms. The limit then counts what starts
    /// within any interval of this length, even if it has finished since. Without a window, the rule is a concurrency
    /// limit: it counts what is in use at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 31622400000_i64))]
    pub per_ms: Option<u64>,
    /// Makes the rule a rate limit with a calendar window, instead of `per_ms`. For example, a quota for each `month`
    /// resets on the first day of the month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<CalendarPeriod>,
    /// The time zone of `each`, such as `Europe/Berlin`. The default is `UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 64))]
    pub time_zone: Option<String>,
    /// Whether other rules may have the same key values, if they have another window, or none. The default is `true`.
    /// All of them are enforced, such as a concurrency limit of 4 and a rate limit of 100 per minute. A shadow rule can also be
    /// added beside an enforced rule with the same window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<bool>,
    /// Whether it refuses requests. The default is `enforce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<RuleMode>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// The unit that it counts, such as `tokens`. It then limits only what has a cost in this unit. By default, it counts
    /// the weights of items and the amounts of increments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 64))]
    pub unit: Option<String>,
    /// A date on which the week, month or year of the quota starts, such as the billing day `2026-03-15`. In a shorter
    /// month, the last day counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor_date: Option<String>,
    /// Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit breaker. An
    /// adaptive rate limit is always paced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adaptive: bool,
    /// A rate limit spreads its starts evenly over its window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pace: bool,
    /// With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub burst: Option<u64>,
}

impl CreateRuleRequest {
    /// An enforced rule.
    #[must_use]
    pub fn new(name: impl Into<String>, key_values: impl Into<KeyValuesInput>, limit: Limit) -> Self {
        let (name, key_values) = (name.into(), key_values.into());
        Self {
            name,
            key_values,
            limit,
            per_ms: None,
            each: None,
            time_zone: None,
            beside: None,
            unit: None,
            anchor_date: None,
            mode: None,
            request_id: None,
            adaptive: false,
            pace: false,
            burst: None,
        }
    }

    /// An enforced rule that limits how many items wait, and not what is in use.
    ///
    /// # Errors
    /// If there are too many reserved keys.
    pub fn on_waiting_items(
        name: impl Into<String>,
        key_values: &KeyValues,
        limit: Limit,
    ) -> Result<Self, willow_model::Error> {
        Ok(Self::new(name, key_values.with_reserved(QUEUE_WAITING, true)?, limit))
    }

    /// The same rule with a window: the limit counts what begins within any time of this length.
    #[must_use]
    pub fn per(self, window: std::time::Duration) -> Self {
        Self { per_ms: Some(u64::try_from(window.as_millis()).unwrap_or(u64::MAX)), ..self }
    }
}

/// Replaces a rule's limit and mode, and its name if given.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"limit": 2, "mode": "enforce"})))]
pub struct UpdateRuleRequest {
    /// The new name. Leave it out to keep the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub name: Option<String>,
    /// Must be the key values of the rule, because these never change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// New limit.
    pub limit: Limit,
    /// New length of the window, in ms. Leave it out to keep the old one. 0 removes the window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub per_ms: Option<u64>,
    /// New calendar window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<CalendarPeriod>,
    /// The new time zone of the calendar, such as `Europe/Berlin`. Leave it out to keep the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 64))]
    pub time_zone: Option<String>,
    /// New mode.
    pub mode: RuleMode,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// The unit. It cannot change, so if you give it, it must be the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The anchor date. It cannot change, so if you give it, it must be the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor_date: Option<String>,
    /// Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit breaker. An
    /// adaptive rate limit is always paced. Leave it out to keep the setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adaptive: Option<bool>,
    /// A rate limit spreads its starts evenly over its window. Leave it out to keep the setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace: Option<bool>,
    /// With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub burst: Option<u64>,
}

/// A rule: a concurrency limit, or a rate limit if it has a window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad92", "name": "one-build-per-branch",
    "key_values": {"repo": {"any": true}, "branch": {"any": true}}, "limit": 1, "mode": "enforce", "state": "active", "revision": 3,
    "overrides": 0, "buckets": 2, "shadow_denials": 0
})))]
pub struct Rule {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The name of its space. Only in responses about all spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub space: Option<String>,
    /// Its name.
    pub name: String,
    /// The key values of the counters that it applies to.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The limit of each bucket.
    pub limit: Limit,
    /// The length of its sliding window, in ms, if it is a rate limit. The limit then counts what starts within any
    /// interval of this length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub per_ms: Option<u64>,
    /// The calendar period that is the window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// The time zone of `each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub time_zone: Option<String>,
    /// Whether it refuses requests.
    pub mode: RuleMode,
    /// Whether it is active.
    pub state: RuleState,
    /// Revision of its last change; also the `ETag`.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// How many overrides it has.
    pub overrides: u32,
    /// How many of its buckets count work in progress. When you read a rate limit, this is at least the number of
    /// buckets with usage in its window, including those of its overrides.
    pub buckets: u32,
    /// How many requests it would have refused while it was in the mode `shadow`.
    pub shadow_denials: u64,
    /// Only when a rule is created or changed: the isolated queues of this space that it would apply to. They have their own
    /// rules, so this has no effect on them. At most 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_queues: Vec<String>,
    /// The unit that the rule counts. Absent if it counts weights and amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unit: Option<String>,
    /// A date on which its calendar period starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub anchor_date: Option<String>,
    /// What an app declares, if it owns the rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub declared: Option<RuleDeclaration>,
    /// Whether it is a shared limit of tasks. Then all queues count in the same buckets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit breaker. An
    /// adaptive rate limit is always paced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adaptive: bool,
    /// A rate limit spreads its starts evenly over its window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pace: bool,
    /// With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub burst: Option<u64>,
}

/// Adds to a counter if every limit allows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "branch": "main"}, "amount": 1, "hold": {"ttl_ms": 30000}, "wait_ms": 0
})))]
pub struct IncrementRequest {
    /// Which counter.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The amount, at least 1. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub amount: Option<u64>,
    /// Binds the amount to a lease. When the lease expires, the amount is released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<HoldSpec>,
    /// The timeout: how long to wait for capacity under the limits, in ms. With 0, the default, the request does not
    /// wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 2592000000_i64))]
    pub wait_ms: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `hold`: a name for the holder, shown to others. At most 256 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub owner: Option<String>,
    /// What it counts under rules with a unit, such as `{"tokens": 1500}`. At most 8 units, each from 0 to 10^12.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
}

/// The lease of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct HoldSpec {
    /// The length of the lease, in ms.
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub ttl_ms: u64,
}

/// The counter was incremented.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "counter": {"id": "0190163d-8694-739b-aea5-966c26f8ad94", "key_values": {"repo": "willow", "branch": "main"},
                "amount": 1, "held": 1, "revision": 9},
    "hold": {"id": "9b1d8a52-0a51-4a52-8f39-0b8a7c1d2e3f", "expires_in_ms": 30000},
    "shadow_denied_by": []
})))]
pub struct IncrementReply {
    /// The counter.
    pub counter: Counter,
    /// The hold, if you asked for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub hold: Option<Hold>,
    /// Rules in the mode `shadow` that would have refused the request.
    pub shadow_denied_by: Vec<Blocking>,
}

/// A hold as its owner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Hold {
    /// Its id. Keep it secret, because any client that knows it can renew or release the hold.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
}

/// A counter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad94", "key_values": {"repo": "willow", "branch": "main"},
    "amount": 3, "held": 1, "revision": 9
})))]
pub struct Counter {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The name of its space. Only in responses about all spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub space: Option<String>,
    /// What it counts.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The whole amount.
    pub amount: u64,
    /// The part of the amount that belongs to holds and to items in flight.
    pub held: u64,
    /// Revision of its last change.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Its costs by unit, with those of holds and items in flight.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
}

/// Subtracts an amount from a counter. The part that belongs to holds and to items in flight stays.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "branch": "main"}, "amount": 1
})))]
pub struct DecrementRequest {
    /// Which counter.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The amount, at least 1. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub amount: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// The costs to subtract. With the last of the amount, all costs that are left go.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
}

/// Sets a counter without checking any limit. This is for repairs. The part that belongs to holds and to items in
/// flight stays.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "branch": "main"}, "amount": 0
})))]
pub struct SetCounterRequest {
    /// Which counter.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The new amount, without holds and items in flight. With 0, the counter is removed, unless it has such parts.
    pub amount: u64,
    /// With `true`, the counter stays as it is, and `amount` is what has started in the windows that count only these
    /// key values. So 0 resets the quota of a customer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_begun: Option<bool>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// With `only_begun`: sets the windows that count this unit, instead of those without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

/// What an app declares of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RuleDeclaration {
    /// The name of the app.
    pub app: String,
    /// The declared limit. Absent if the app no longer declares the rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub limit: Option<Limit>,
    /// Whether an operator has changed the rule. That wins until the app is reset.
    pub overridden: bool,
}

crate::object::object! {
    CreateRuleRequest,
    UpdateRuleRequest,
    IncrementRequest,
    HoldSpec,
    DecrementRequest,
    SetCounterRequest,
}
