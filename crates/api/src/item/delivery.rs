//! Requests about a delivery: ack, nack, release, extend. Part of [`crate::item`].

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::IdSchema;
use crate::{
    item::{Delivery, DequeueRequest, RawJson},
    keys::{Costs, Id, LeaseToken},
    limiter::Signal,
    object::present,
    problem::Problem,
    queue::Position,
};

/// The body of `ack` and `release`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"lease_token": "23-9f3a1c07"})))]
pub struct LeaseRequest {
    /// The lease token of the delivery.
    pub lease_token: LeaseToken,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Acknowledges several items. Each gets its own result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "lease_token": "23-9f3a1c07"}]
})))]
pub struct AckBatchRequest {
    /// 1 to 1000 deliveries.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub items: Vec<Delivered>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// One delivery of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct Delivered {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// The lease token of the delivery.
    pub lease_token: LeaseToken,
}

/// One result for each item, in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "results": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "acked": true}]
})))]
pub struct AckBatchReply {
    /// One for each item, in order.
    pub results: Vec<AckResult>,
}

/// The result of one ack in a batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AckResult {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// Whether it is done.
    pub acked: bool,
    /// Why it is not done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub error: Option<Box<Problem>>,
}

/// Reports an item as failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"lease_token": "23-9f3a1c07", "reason": "compiler crashed"})))]
pub struct NackRequest {
    /// The lease token of the delivery.
    pub lease_token: LeaseToken,
    /// The retry delay, in ms. It replaces the backoff.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub delay_ms: Option<u64>,
    /// Its new position in the channel. It replaces `retry_position`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// Why it failed. Willow stores this text with the item. At most 256 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub reason: Option<String>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// The outcome of a nack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"status": "retry", "delay_ms": 1000})))]
pub struct NackReply {
    /// Where it went.
    pub status: NackStatus,
    /// The retry delay, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub delay_ms: Option<u64>,
}

/// Where a failed item went.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum NackStatus {
    /// It is retried.
    Retry,
    /// It had its last attempt, and is dead-lettered.
    DeadLetter,
    /// A newer item waits in its place. The failed one is gone.
    Superseded,
    /// The work was cancelled. The item is gone.
    Cancelled,
}

/// Settles several deliveries, and takes the next items in the same request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "lease_token": "23-9f3a1c07", "action": "ack"}],
    "next": {"query": {"where": {"os": {"eq": "linux"}}}, "max_items": 1}
})))]
pub struct SettleRequest {
    /// 1 to 1000 deliveries.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub items: Vec<Settlement>,
    /// What to take afterwards. The request never waits for the next items, because you must know at once whether you
    /// have settled the others. So `wait_ms` is not allowed here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<DequeueRequest>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// What to do with one delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct Settlement {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// The lease token of the delivery.
    pub lease_token: LeaseToken,
    /// What to do with it.
    pub action: SettleAction,
    /// With `ack`: the item is delivered again after this delay, in ms. Earlier failures no longer count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub again_in_ms: Option<u64>,
    /// With `nack`: the retry delay, in ms. It replaces the backoff. With `snooze`: the delay. It is required unless
    /// there is a `signal`, which makes it `retry_after_ms` or 1 s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub delay_ms: Option<u64>,
    /// With `nack`: its new position in the channel. It replaces `retry_position`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// With `nack` or `decline`: why. Willow stores this text with the item. At most 256 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub reason: Option<String>,
    /// With `extend`: the new lease, in ms from now. By default, it is as long as the lease was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub lease_ms: Option<u64>,
    /// With `ack` or `nack`: the result of the work, any JSON of at most 1 MiB. The queue keeps it for its
    /// `keep_results_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub output: Option<RawJson>,
    /// With `nack`: the item is not retried, and is dead-lettered immediately.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub give_up: bool,
    /// The progress of the work, as human-readable text, such as `40%`, or a link to its log. At most
    /// 256 bytes. The next attempt gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub progress: Option<String>,
    /// With `release`: the work has not started, so rate limits do not count this delivery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unstarted: bool,
    /// What the work has really used, such as `{"tokens": 212}`. The difference to its costs is refunded to, or charged
    /// against, the windows in which it started. `weight` corrects the rules without a unit. Not with `extend` or
    /// `unstarted`.
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, u64>))]
    pub used: Costs,
    /// State for the next attempt: any JSON of at most 64 KiB. It replaces the last one. Not with `ack`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub checkpoint: Option<RawJson>,
    /// With `nack`: the stack trace or the last lines of the log. At most 16 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 16384))]
    pub traceback: Option<String>,
    /// With `snooze`: a key of the item, such as `tenant`. All items of the queue with the same value are paused for
    /// `delay_ms`, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_key: Option<String>,
    /// With `ack` or `nack`: what the attempt has logged, at most 64 KiB of UTF-8. Send the end of a longer log. The queue
    /// keeps it with the record of the attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 65536))]
    pub logs: Option<String>,
    /// With `decline`: the input is invalid for a task with this `schema`. Unless another version may accept it, the
    /// job is dead-lettered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_schema: Option<String>,
    /// With `snooze`, `nack`, `release` or `ack`: the service that the work calls is `overloaded` or `down`. Adaptive limits follow this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<Signal>,
    /// With `signal`: the delay that the service has asked for, in ms. If it is down, limits a rate or accepts nothing else, the
    /// bucket pauses for that long, but at most for an hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// With `signal`: the name of the rule, or of the shared limit, that it is for. By default, it is for every adaptive rule
    /// that applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub signal_rule: Option<String>,
}

impl Settlement {
    /// Does this with a delivery, without any options.
    #[must_use]
    pub fn new(item: Id, lease_token: LeaseToken, action: SettleAction) -> Self {
        let (again_in_ms, delay_ms, position, reason, lease_ms) = (None, None, None, None, None);
        let (output, give_up, progress, unstarted) = (None, false, None, false);
        Self {
            item,
            lease_token,
            action,
            again_in_ms,
            delay_ms,
            position,
            reason,
            lease_ms,
            output,
            give_up,
            progress,
            unstarted,
            used: Costs::new(),
            checkpoint: None,
            traceback: None,
            pause_key: None,
            logs: None,
            input_schema: None,
            signal: None,
            retry_after_ms: None,
            signal_rule: None,
        }
    }

    /// Releases a delivery whose work has not started.
    #[must_use]
    pub fn unstarted(item: Id, lease_token: LeaseToken) -> Self {
        Self { unstarted: true, ..Self::new(item, lease_token, SettleAction::Release) }
    }
}

/// What to do with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SettleAction {
    /// The work is done.
    Ack,
    /// The work has failed. The item is retried, or is dead-lettered.
    Nack,
    /// The item goes back to its old position. This does not count as an attempt.
    Release,
    /// The work continues, and the lease is renewed.
    Extend,
    /// Like `release`, but the item is only delivered again after `delay_ms`. In strict order, the items behind it wait.
    Snooze,
    /// This version of the worker cannot run the job. It waits for another one, without an attempt.
    Decline,
}

impl SettleAction {
    /// Its name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Nack => "nack",
            Self::Release => "release",
            Self::Extend => "extend",
            Self::Snooze => "snooze",
            Self::Decline => "decline",
        }
    }
}

/// The outcomes of the deliveries, and the next items.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "results": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "status": "done"}],
    "next": []
})))]
pub struct SettleReply {
    /// One for each delivery, in order.
    pub results: Vec<SettleResult>,
    /// The next items. If there are none, call `dequeue`, which can wait for some.
    pub next: Vec<Delivery>,
}

/// The outcome of one delivery. It has either `status` or `error`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct SettleResult {
    /// The item.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// What happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub status: Option<SettleStatus>,
    /// With `retry`: the retry delay, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub delay_ms: Option<u64>,
    /// With `extended`: the time left until the lease expires, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub expires_in_ms: Option<u64>,
    /// With `extended`: whether a newer item waits in its place. Then you may stop early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub superseded: Option<bool>,
    /// With `extended`: whether others need the capacity that it has borrowed (preemption). If so, save the work and
    /// return the item: its lease is not renewed beyond this time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wanted_back: bool,
    /// Why nothing happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub error: Option<Box<Problem>>,
    /// With `snoozed`: whether a pause for `pause_key` is in force. It is not if the queue has too many pauses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub paused: Option<bool>,
    /// With `snoozed`: the settlement had a `signal`, but no adaptive limit has heeded it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub signal_ignored: bool,
}

/// The outcome of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SettleStatus {
    /// It is done.
    Done,
    /// It waits once more, because of `again_in_ms`.
    Again,
    /// It has failed, and is retried.
    Retry,
    /// It had its last attempt, and is dead-lettered.
    DeadLetter,
    /// A newer item waits in its place. This one is gone.
    Superseded,
    /// It was returned.
    Released,
    /// The lease was renewed.
    Extended,
    /// The work was cancelled. Stop it. The item is gone.
    Cancelled,
    /// It is delivered again after its delay.
    Snoozed,
}

/// The outcome of cancelling an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = CancelItemReply, example = json!({"status": "stopping"})))]
pub struct CancelReply {
    /// Where it went.
    pub status: CancelStatus,
}

/// The outcome of cancelling an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CancelStatus {
    /// It was removed.
    Removed,
    /// It is in flight, and its worker is notified by its next request for the item. Until then, or until the lease
    /// expires, the item counts under the limits.
    Stopping,
}

/// Renews an item's lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"lease_token": "23-9f3a1c07", "lease_ms": 60000})))]
pub struct ExtendRequest {
    /// The lease token of the delivery.
    pub lease_token: LeaseToken,
    /// The new lease, in ms from now. By default, it is as long as the lease was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub lease_ms: Option<u64>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Waits until one of some deliveries is cancelled, or no longer valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "items": [{"item": "0190163d-8694-739b-aea5-966c26f8ad97", "lease_token": "23-9f3a1c07"}],
    "wait_ms": 20000
})))]
pub struct WatchRequest {
    /// 1 to 1000 deliveries.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub items: Vec<Delivered>,
    /// The long-poll timeout, in ms, at most 60000. With 0, the default, the request does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 60000))]
    pub wait_ms: Option<u64>,
}

/// The deliveries that have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "ended": ["0190163d-8694-739b-aea5-966c26f8ad97"], "cancelled": ["0190163d-8694-739b-aea5-966c26f8ad97"]
})))]
pub struct WatchReply {
    /// The items whose deliveries are cancelled, or no longer valid. It is empty if there were none within `wait_ms`.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<IdSchema>))]
    pub ended: Vec<Id>,
    /// Those of them that are cancelled, and still count under the limits. Stop their work, and only then settle them. Do not extend
    /// them meanwhile, because this ends them, too.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<IdSchema>))]
    pub cancelled: Vec<Id>,
}

crate::object::object! {
    WatchRequest,
    LeaseRequest,
    AckBatchRequest,
    Delivered,
    NackRequest,
    ExtendRequest,
    SettleRequest,
    Settlement,
}
