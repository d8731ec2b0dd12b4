//! Errors of the Locker.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use super::lock::HolderView;

/// Why a Locker command was refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// Another session holds the lock, or is ahead in the wait queue.
    #[error("the lock is held; wait with wait_ms, or retry later")]
    Held {
        /// The first lock in the request that is not available.
        lock: Id,
        /// The holders, with the oldest grant first. At most [`crate::locker::HOLDERS_IN_REFUSAL`].
        holders: Vec<HolderView>,
        /// The position in the wait queue that the caller would have had, or that it had when its wait ended. At most 1001.
        position: u32,
        /// When the leases in the way end, in ms. Until then, the lock becomes free only if a holder releases it.
        retry_after_ms: Option<u64>,
    },
    /// There is no such session, or its lease has ended.
    #[error("the session has expired or never existed; acquire again without it")]
    SessionExpired,
    /// The session does not hold the lock.
    #[error("this session does not hold the lock")]
    NotHeld {
        /// The id of the lock.
        lock: Id,
    },
    /// The session holds the lock with another token.
    #[error("the fencing token is out of date, because the lock was granted again; use the latest token")]
    StaleToken {
        /// The id of the lock.
        lock: Id,
    },
    /// No session holds the lock or waits for it.
    #[error("no such lock: it has no holders or waiters")]
    NoSuchLock {
        /// The id of the lock.
        lock: Id,
    },
    /// One side uses the lock as a semaphore, and the other does not. Before version 6 of the log, also if they use other
    /// `max_permits`.
    #[error("the lock is in use in another mode; use the same mode")]
    ModeMismatch {
        /// The id of the lock.
        lock: Id,
    },
    /// Two sessions want to upgrade a shared lock to an exclusive one, or one session wants to do this together with
    /// other locks. They could wait for each other forever.
    #[error(
        "waiting to upgrade this lock could deadlock, because another session waits to upgrade it too or because the request has other locks; release it and acquire it again"
    )]
    UpgradeDeadlock {
        /// The id of the lock.
        lock: Id,
    },
    /// A value is outside its bounds.
    #[error("{field} is out of bounds: {bounds}")]
    OutOfBounds {
        /// The field.
        field: Box<str>,
        /// The allowed values.
        bounds: Box<str>,
    },
    /// The request contains a lock twice.
    #[error("the same key values are listed twice in one acquire")]
    DuplicateLock,
    /// The session has reached its limit of locks that it holds or waits for.
    #[error("the session has reached its limit of locks; release some, or use another session")]
    TooManyLocks,
    /// The machine has reached its limit.
    #[error("the limit for {what} is reached; retry later")]
    Full {
        /// `locks` or `sessions`.
        what: Box<str>,
    },
}
