//! Items: enqueue, dequeue, ack, nack, release, extend, inspect.

mod delivery;
mod fair;
mod finished;
mod new_item;
mod positions;
mod source;
mod task;
mod upkeep;

use serde::{Deserialize, Serialize};

use crate::{
    keys::{Costs, Id, KeyValues, LeaseToken, Revision},
    limiter::Limit,
    object::present,
    page::QueryInput,
    problem::Problem,
    queue::{Backoff, Position},
};
#[cfg(feature = "schema")]
use crate::{
    keys::{IdSchema, KeyValuesSchema},
    page::QuerySchema,
};

pub use willow_model::words::{CalendarPeriod, Death, Direction, Missing, TaintEffect};

pub use self::{delivery::*, fair::*, finished::*, new_item::*, positions::*, source::*, task::*, upkeep::*};
pub use crate::{
    order::{OrderBy, RoundRobin},
    queue::IfFailed,
};

/// Adds several items. Each gets its own result. If one is refused, the others are still added, unless it has a
/// `source`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"key_values": {"repo": "willow", "os": "linux"}, "data": {"commit": "3f2a91c"}},
              {"key_values": {"repo": "willow", "os": "mac"}, "data": {"commit": "3f2a91c"}}]
})))]
pub struct EnqueueBatchRequest {
    /// 1 to 1000 items.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub items: Vec<NewItem>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// What an enqueue did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "item": "0190163d-8694-739b-aea5-966c26f8ad97", "channel": "0190163d-8694-739b-aea5-966c26f8ad98",
    "revision": 21, "status": "created"
})))]
pub struct EnqueueReply {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// Its channel.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub channel: Id,
    /// The item's current revision.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Whether it is new.
    pub status: EnqueueStatus,
    /// With `after`: the number of unfinished items that it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub waits_for: Option<u32>,
    /// The positions in `after`, from 0, of channels that are neither in the queue nor in its history. The item does not wait
    /// for them, so check their key values.
    #[serde(default, skip_serializing_if = "Positions::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<u32>))]
    pub unknown_after: Positions,
    /// Only if the item's weight exceeds a limit: that limit. The item cannot start until the limit is raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_weight: Option<u64>,
    /// Whether one of its costs is more than a limit allows at all. It then waits until that limit is raised.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cost_exceeds_limit: bool,
}

/// Whether an item was created or updated, or existed already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum EnqueueStatus {
    /// A new item.
    Created,
    /// A waiting updatable item got new data.
    Updated,
    /// Deduplicated: the idempotency key was used before, so nothing was added.
    Duplicate,
}

/// One result for each item, in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "results": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "channel": "0190163d-8694-739b-aea5-966c26f8ad98",
                 "revision": 21, "status": "created"},
                {"error": {"type": "/docs/errors/QUEUE_FULL", "title": "The queue is full", "status": 429,
                           "code": "QUEUE_FULL", "detail": "the queue is full (1 items); retry when some are done",
                           "retryable": true, "max_items": 1}}]
})))]
pub struct EnqueueBatchReply {
    /// One for each item, in order.
    pub results: Vec<EnqueueResult>,
}

/// The result for one item of a batch. A refused item has only `error`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum EnqueueResult {
    /// It was added.
    Added(EnqueueReply),
    /// It was refused.
    Refused(ItemError),
}

/// Why one item of a batch was refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ItemError {
    /// Why.
    pub error: Box<Problem>,
}

/// Which matching channel goes first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DequeueOrder {
    /// FIFO: the channel whose next item was enqueued first, whatever its priority.
    Oldest,
    /// The channel whose next item has the highest priority. Among equals, the oldest item goes first.
    #[default]
    Priority,
    /// Channels take turns. The cursor remembers whose turn it is.
    RoundRobin(RoundRobin),
    /// A random one. All have the same chance.
    Random,
    /// The channel that had no delivery for the longest time.
    LongestIdle,
    /// In the order of these keys, or of metadata as `metadata.<key>`. The channel id decides between equals. At most 8
    /// keys.
    OrderBy(Vec<OrderBy>),
    /// Fair queuing: the values of a key take turns, such as one item for each namespace, however many a namespace has
    /// queued. In its turn, a value gives its item with the highest priority. Among equals, the oldest item goes first.
    /// Channels without the key count as one value. Workers with the same query and tolerations share their turns.
    Fair(Fair),
}

/// How a toleration's value compares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum TolerationOperator {
    /// This `value`.
    #[default]
    Equal,
    /// Any value.
    Exists,
}

/// Selects taints that a worker tolerates, as in Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key": "gpu", "operator": "Exists", "effect": "NoSchedule"})))]
pub struct Toleration {
    /// The key of the taint. Without it, every key is tolerated. Then the operator must be `Exists`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub key: Option<String>,
    /// How values are compared. The default is `Equal`.
    #[serde(default)]
    pub operator: TolerationOperator,
    /// The value for `Equal`. The default is an empty value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub value: Option<String>,
    /// The effect of the taint. Without it, every effect is tolerated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,
}

/// Takes items of the channels that match.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"os": {"in": ["linux", "mac"]}}}, "order": "oldest", "max_items": 1, "lease_ms": 60000,
    "wait_ms": 0, "consumer": "runner-3"
})))]
pub struct DequeueRequest {
    /// Selects channels. Leave it out for all channels. Its `pick` or `order_by` replaces the default order, and its `limit`
    /// caps the number of items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Which of them goes first: `"priority"` (the default), `"oldest"`, `"random"`, `"longest_idle"`, `{"round_robin":
    /// {"cursor": …}}`, `{"order_by": […]}` or `{"fair": "namespace"}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<DequeueOrder>,
    /// Taints that the worker tolerates, at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 32))]
    pub tolerations: Vec<Toleration>,
    /// The batch size: the maximum number of items to take, 1 to 1000. The default is 1, or without `consumer` the `limit` of
    /// the query. One request returns at most a few hundred items, and fewer if their data exceeds 16 MiB. Dequeue again to get
    /// more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000))]
    pub max_items: Option<u32>,
    /// The lease (visibility timeout), in ms. The default is that of the item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub lease_ms: Option<u64>,
    /// The long-poll timeout: how long to wait for the first item, in ms. With 0, the default, the request does not
    /// wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 2592000000_i64))]
    pub wait_ms: Option<u64>,
    /// The name of the worker's process, at most 256 bytes. Willow displays it, and uses it to keep apart items that may have
    /// crashed a worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub consumer: Option<String>,
    /// The worker may hold the items before it starts them. It then gets no item that has only one attempt left, nor any behind
    /// such an item: dequeue without `prefetch` when a slot is free. Cannot be combined with `wait_ms`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prefetch: bool,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// Batching: after the first item, wait up to this long for `max_items` items, in ms. This comes on top of `wait_ms`.
    /// The leases start with the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 3600000))]
    pub batch_wait_ms: Option<u64>,
    /// Batching: all items have the same value for this key as the first one, or lack it alike.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_key: Option<String>,
    /// The version of a registered worker. It must decline jobs with fields that it does not know. Without it, you get
    /// only jobs that every version of their task can run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The items that were taken. Empty if none arrived before the timeout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "channel": "0190163d-8694-739b-aea5-966c26f8ad98",
               "key_values": {"repo": "willow", "os": "linux"}, "data": {"commit": "3f2a91c"},
               "content_type": "application/json", "attempt": 1, "revision": 21, "lease_token": "23-9f3a1c07",
               "expires_in_ms": 60000, "priority": 0, "age_ms": 12}]
})))]
pub struct DequeueReply {
    /// The items that were taken.
    pub items: Vec<Delivery>,
    /// If there are no items: keys in the query that no channel of the queue has. Check their spelling. At most 8 keys
    /// of a query are checked. The key of a `fair` order can also be here if there are items.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_keys: Vec<String>,
    /// If there are no items: values in the query that a channel has with another type. Here, they have that type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub other_values: Option<KeyValues>,
}

/// An item that was handed to a worker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Delivery {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// Its channel.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub channel: Id,
    /// The channel's key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Its data, if it is JSON.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub data: Option<RawJson>,
    /// Its data in base64, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_base64: Option<String>,
    /// The content type of the data.
    pub content_type: String,
    /// The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub traceparent: Option<String>,
    /// How many times it was delivered, including this time.
    pub attempt: u32,
    /// The revision of the item's data. Newer data has a larger one.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Needed to ack, nack, release or extend the delivery. The number before the hyphen is a fencing token.
    pub lease_token: LeaseToken,
    /// The time left until the lease expires, in ms.
    pub expires_in_ms: u64,
    /// Its priority.
    pub priority: i32,
    /// The time since it was enqueued, in ms.
    pub age_ms: u64,
    /// What it counts under rules with a unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// The key values of its item group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub group: Option<KeyValues>,
    /// Its index in that group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub group_index: Option<u32>,
    /// The item groups that it depends on. Their results are kept until it has finished.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<KeyValuesSchema>))]
    pub after_groups: Vec<KeyValues>,
    /// The time that this attempt has left, in ms, if the item has a `max_runtime_ms`. Stop the work then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub timeout_in_ms: Option<u64>,
    /// The last state that an earlier attempt has saved.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub checkpoint: Option<RawJson>,
    /// The last progress that an earlier attempt has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub last_progress: Option<String>,
    /// The fields of the input that its producer has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub fields: Option<Vec<String>>,
    /// Whether it becomes a dead letter if this attempt fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_attempt: bool,
    /// If it is a failure handler: the item that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub failure: Option<JobFailure>,
    /// True if it was enqueued with `declared`. Its producer is then a task layer that reads the current wire forms.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declared: bool,
    /// True if the item can have other data under the same id. Deduplicate it by `item` and `revision` together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub versioned: bool,
    /// Its producer's defaults of the fields that the data leaves out, as JSON text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub defaults: Option<String>,
}

/// The state of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ItemState {
    /// It can be delivered.
    Waiting,
    /// It is not due yet.
    Delayed,
    /// A worker holds it, and the lease has not expired.
    InFlight,
    /// It is a dead letter.
    Dead,
}

impl ItemState {
    /// Its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Delayed => "delayed",
            Self::InFlight => "in_flight",
            Self::Dead => "dead",
        }
    }
}

/// An item in its public form, without its lease token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad97", "channel": "0190163d-8694-739b-aea5-966c26f8ad98",
    "key_values": {"repo": "willow", "os": "linux"}, "state": "waiting", "data": {"commit": "3f2a91c"},
    "content_type": "application/json", "data_bytes": 20, "revision": 21, "updatable": false, "attempts": 0,
    "max_attempts": 5, "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1},
    "retry_position": "back", "lease_ms": 30000, "priority": 0, "weight": 1, "age_ms": 1200
})))]
pub struct Item {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its channel.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub channel: Id,
    /// The channel's key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// Its state.
    pub state: ItemState,
    /// Whether the work on it was cancelled. The worker that holds it is notified by its next request for the item, and
    /// then the item is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// Its data, if it is JSON. Lists contain data only if you ask for it by `data=true`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub data: Option<RawJson>,
    /// Its data in base64, if it is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_base64: Option<String>,
    /// Why its data is absent although it was requested, for example because it is damaged on all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub data_error: Option<String>,
    /// The content type of the data.
    pub content_type: String,
    /// The trace to which the work on it belongs, like the header `traceparent` of W3C Trace Context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub traceparent: Option<String>,
    /// Size of the data.
    pub data_bytes: u64,
    /// The revision of its data. Newer data has a larger one.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Whether a newer item replaces it while it waits.
    pub updatable: bool,
    /// How many times it was delivered.
    pub attempts: u32,
    /// After this many deliveries, it is dead-lettered.
    pub max_attempts: Limit,
    /// The retry backoff: the delay between two attempts.
    pub backoff: Backoff,
    /// Its new position in the channel if an attempt fails.
    pub retry_position: Position,
    /// The lease of a delivery (visibility timeout), in ms.
    pub lease_ms: u64,
    /// Its priority.
    pub priority: i32,
    /// How much it counts under the limits.
    pub weight: u32,
    /// Whether the items of its channel are processed in strict FIFO order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_order: bool,
    /// True if it was moved to the front of its queue, and waits there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub front: bool,
    /// The time since it was enqueued, in ms.
    pub age_ms: u64,
    /// The time until it can be delivered, in ms. A dead letter has it if it was not due yet when a dependency failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub due_in_ms: Option<u64>,
    /// The time until it expires, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub expires_in_ms: Option<u64>,
    /// The time left until its lease expires, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub lease_expires_in_ms: Option<u64>,
    /// How long it has waited since it was due, in ms. If it is in flight, this is how long it had waited before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub waited_ms: Option<u64>,
    /// How long its worker has held it, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub worked_ms: Option<u64>,
    /// The worker that holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub consumer: Option<String>,
    /// Its dependencies: the items that must finish before it is due.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<IdSchema>))]
    pub after: Vec<Id>,
    /// What happens if a dependency fails. Absent for `give_up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub if_failed: Option<IfFailed>,
    /// The progress that the worker reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub progress: Option<String>,
    /// The reason for its last failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// Why it was dead-lettered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub death: Option<Death>,
    /// What it counts under rules with a unit.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub costs: Costs,
    /// The key values of its item group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub group: Option<KeyValues>,
    /// Its index in that group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub group_index: Option<u32>,
    /// The item groups that it depends on. Their results are kept until it has finished.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<KeyValuesSchema>))]
    pub after_groups: Vec<KeyValues>,
    /// The longest time that one attempt may take, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_runtime_ms: Option<u64>,
    /// The last state that a worker has saved. It comes with the data.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub checkpoint: Option<RawJson>,
    /// The last progress that an earlier attempt has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub last_progress: Option<String>,
    /// Its last 10 failed attempts, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_attempts: Vec<FailedAttempt>,
    /// The name of its queue. Only where it is named as a dependency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// If it is a failure handler: the item that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub failure: Option<JobFailure>,
    /// The version of the worker that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub version: Option<String>,
    /// Its own failure handler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub on_failure: Option<FailureHandler>,
    /// The item that it was restored from, as by `willow cluster restore --queue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub copy_of: Option<Id>,
    /// With its data: the `fields`, the `schema` and the `defaults` that its producer has declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub declared: Option<JobDeclaration>,
}

crate::object::object! {
    EnqueueBatchRequest,
    Toleration,
    DequeueRequest,
}
