//! Locker: locks and sessions.

use serde::{Deserialize, Serialize};

use crate::keys::{Id, KeyValues, KeyValuesInput, Revision, SessionId};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// How a lock is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LockMode {
    /// A mutex: it has a single holder.
    #[default]
    Exclusive,
    /// Others may share it, as with a read lock.
    Shared,
    /// There are `max_permits` permits, and each holder has some of them.
    Semaphore,
}

/// Acquires one lock (`key_values`), or several locks together (`locks`). You get either all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key_values": {"repo": "willow", "branch": "main"}, "mode": "exclusive", "ttl_ms": 30000, "wait_ms": 0,
    "owner": "deployer-7", "request_id": "0f2c8a52-6f0e-4d0b-9a3e-5b1c3d1a7c52"
})))]
pub struct AcquireRequest {
    /// The lock to acquire. Give either `key_values` or `locks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>))]
    pub key_values: Option<KeyValuesInput>,
    /// The locks to acquire: 1 to 64 different ones. `mode`, `permits` and `max_permits` are then part of each lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 64))]
    pub locks: Option<Vec<LockSpec>>,
    /// How to hold it. The default is `exclusive`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Only for a semaphore: how many permits to take, 1 to `max_permits`. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000000))]
    pub permits: Option<u32>,
    /// Only for a semaphore, and required there: how many permits may be in use, with yours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000000))]
    pub max_permits: Option<u32>,
    /// The session that will hold it. Without it, Willow starts a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionId>,
    /// The lease of the session, in ms. The default for a new session is 30 s. If you give a `session`, its lease
    /// changes to this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub ttl_ms: Option<u64>,
    /// The timeout: how long to wait for the locks, in ms. With 0, the default, the request does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 2592000000_i64))]
    pub wait_ms: Option<u64>,
    /// A name for the holder, shown to others. At most 256 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub owner: Option<String>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// One of several locks to acquire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct LockSpec {
    /// The key values of the lock.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// How to hold it. The default is `exclusive`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Only for a semaphore: how many permits to take. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000000))]
    pub permits: Option<u32>,
    /// Only for a semaphore, and required there: how many permits it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000000))]
    pub max_permits: Option<u32>,
}

/// The locks were acquired.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "session": "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11", "expires_in_ms": 30000,
    "locks": [{"lock": "0190163d-8694-739b-aea5-966c26f8ad91", "token": 17, "mode": "exclusive", "depth": 1}]
})))]
pub struct AcquireReply {
    /// The session that holds them. It is secret, and you need it to renew and release them.
    pub session: SessionId,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
    /// The locks, in the order of the request.
    pub locks: Vec<Grant>,
}

/// An acquired lock.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(as = LockGrant, example = json!({
    "lock": "0190163d-8694-739b-aea5-966c26f8ad91", "token": 17, "mode": "shared", "depth": 1
})))]
pub struct Grant {
    /// The id of the lock.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub lock: Id,
    /// The fencing token. It is larger than all earlier ones.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub token: Revision,
    /// How it is held.
    pub mode: LockMode,
    /// For a semaphore: how many permits are held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub permits: Option<u32>,
    /// For a semaphore: how many permits it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_permits: Option<u32>,
    /// Reentrancy depth: how many times you must release it until it is free.
    pub depth: u32,
}

/// A lock in its public form, without secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "0190163d-8694-739b-aea5-966c26f8ad91", "key_values": {"repo": "willow", "branch": "main"}, "revision": 17,
    "holders": [{"owner": "deployer-7", "mode": "exclusive", "token": 17, "depth": 1, "held_for_ms": 1200,
                 "expires_in_ms": 28800}],
    "holding": 1,
    "waiters": [{"owner": "deployer-9", "mode": "exclusive", "waiting_for_ms": 300, "position": 1}],
    "waiting": 1
})))]
pub struct Lock {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The name of its space. Only in responses about all spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub space: Option<String>,
    /// Its key values.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The revision at which it came into use.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// Who holds it. The first in the list has held it the longest. At most 100.
    pub holders: Vec<Holder>,
    /// The number of all holders.
    pub holding: u32,
    /// Who waits for it. The first in the list is the next. At most 100.
    pub waiters: Vec<LockWaiter>,
    /// The number of all waiters.
    pub waiting: u32,
}

/// A holder of a lock, in its public form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Holder {
    /// The name that it gave itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub owner: Option<String>,
    /// How it holds the lock.
    pub mode: LockMode,
    /// For a semaphore: how many permits are held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub permits: Option<u32>,
    /// For a semaphore: how many permits it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_permits: Option<u32>,
    /// Its fencing token.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub token: Revision,
    /// How many times it has acquired the lock without releasing it.
    pub depth: u32,
    /// How long it has held the lock, in ms.
    pub held_for_ms: u64,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
}

/// A waiter for a lock, in its public form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LockWaiter {
    /// The name that it gave itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub owner: Option<String>,
    /// How it wants the lock.
    pub mode: LockMode,
    /// For a semaphore: how many permits it wants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub permits: Option<u32>,
    /// For a semaphore: how many permits it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub max_permits: Option<u32>,
    /// How long it has waited, in ms.
    pub waiting_for_ms: u64,
    /// Its position in the wait queue. 1 is next.
    pub position: u32,
}

/// The body of `heartbeat`, `release` and `downgrade`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "session": "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11", "token": 17
})))]
pub struct HeldLockRequest {
    /// The session that holds the lock.
    pub session: SessionId,
    /// The fencing token of the lock. If the session does not hold the lock with this token, the request is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<u64>))]
    pub token: Option<Revision>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// A lock was released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"depth": 0})))]
pub struct ReleaseReply {
    /// How many more times you must release it until it is free. 0 if it is free now.
    pub depth: u32,
}

/// A lease was renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"expires_in_ms": 30000})))]
pub struct RenewedReply {
    /// The time left until the lease expires, in ms.
    pub expires_in_ms: u64,
    /// Whether others need the capacity that a hold or an item has borrowed (preemption). If so, save the work and
    /// release it: the lease is not renewed beyond this time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wanted_back: bool,
}

/// Asks whether a fencing token is valid. This renews nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"token": 17})))]
pub struct ValidateRequest {
    /// The token that a client has presented to the protected resource.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub token: Revision,
}

/// Whether a fencing token is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"valid": true, "expires_in_ms": 28000, "newest_token": 17})))]
pub struct ValidateReply {
    /// True if the lock is held with this token now. In any case, the resource must refuse a token that is smaller than
    /// one it has seen before, because a lease alone does not guarantee mutual exclusion.
    pub valid: bool,
    /// If it is valid: the time left until the holder's lease expires, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub expires_in_ms: Option<u64>,
    /// The newest token of this lock. Absent if the lock is not in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<u64>))]
    pub newest_token: Option<Revision>,
}

/// A lock was force-released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"holders": 1})))]
pub struct ForceReleaseReply {
    /// How many sessions have lost it.
    pub holders: u32,
}

/// Starts a session. It does not hold any lock yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"ttl_ms": 30000, "owner": "deployer-7"})))]
pub struct CreateSessionRequest {
    /// The lease, in ms. The default is 30 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub ttl_ms: Option<u64>,
    /// A name for the holder, shown to others. At most 256 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub owner: Option<String>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// A session, as its owner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "session": "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11", "expires_in_ms": 30000
})))]
pub struct Session {
    /// The secret that identifies it.
    pub session: SessionId,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
}

/// A session in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "7d1e0a52-2c4f-8a17-b6d3-95e0f4c8a3b2", "owner": "ann@build-7:4711", "locks": 2, "waiting": 0,
    "expires_in_ms": 21500
})))]
pub struct ListedSession {
    /// Identifies the session in lists. This is not the id with which its owner uses it, because that one is secret.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The name that its owner gave.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub owner: Option<String>,
    /// How many locks it holds.
    pub locks: u64,
    /// How many locks it waits for.
    pub waiting: u64,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
}

/// The body of `heartbeat` and `end` of a session. The id is secret, so it is not part of the path: the logs of proxies
/// contain paths.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"session": "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11"})))]
pub struct SessionRequest {
    /// Which session.
    pub session: SessionId,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header
    /// `Idempotency-Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// A session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"released": 2})))]
pub struct EndSessionReply {
    /// How many locks were released.
    pub released: u32,
}

crate::object::object! {
    AcquireRequest,
    LockSpec,
    HeldLockRequest,
    ValidateRequest,
    CreateSessionRequest,
    SessionRequest,
}
