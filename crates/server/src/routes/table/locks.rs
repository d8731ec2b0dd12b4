//! Locks and sessions.

#[cfg(test)]
use willow_api::{
    Page,
    chain::Chain,
    event::Event,
    facets::{FacetsReply, FacetsRequest},
    lock::{
        AcquireReply, AcquireRequest, CreateSessionRequest, EndSessionReply, ForceReleaseReply, Grant, HeldLockRequest,
        ListedSession, Lock, ReleaseReply, RenewedReply, Session, SessionRequest, ValidateReply, ValidateRequest,
    },
    lock_history::PastHolder,
    page::QuerySchema,
};

use crate::{
    access::{LocksForce, LocksRead, LocksUse},
    routes::{chains, events, facets, locks, sessions},
};

#[cfg(test)]
use crate::routes::{ReadParams, events::StreamParams, locks::ForceParams};

endpoints! { "locks"
    /// Acquire locks
    ///
    /// Acquires one or several locks for a session. You get either all of them or none. Without `session`, Willow
    /// starts a new session. With `wait_ms`, the request joins the wait queue. Each lock comes with a fencing token,
    /// which is larger than all earlier ones. In case the response is lost, send a `request_id`, and retry with the
    /// same one.
    post "/v1/locks" locks::acquire_locks {
        allowed: LocksUse, effect: Grants, time: Short, reply: Small, batched: true,
        parameters: [], body: [AcquireRequest],
        answers: [200 "The locks were acquired" AcquireReply],
        errors: [
            OutOfBounds, InvalidKeyValues, ReservedKey, DuplicateLock, LockHeld, LockModeMismatch, LockUpgradeDeadlock,
            TooManyLocks, SessionExpired, LockNotHeld, WaitCancelled, StillWaiting, TooManyWaiters,
        ],
    }

    /// Query locks
    ///
    /// Finds locks that have holders or waiters. The query can also use `_willow_holding`, `_willow_waiting`, and of
    /// the first holder `_willow_owner` and `_willow_held_for_ms`.
    post "/v1/locks/query" locks::query_locks {
        allowed: LocksRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Lock>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Query the history of locks
    ///
    /// Finds recent and current lock holders. Without `order_by`, the latest grants come first. The keys of the query
    /// are those of the locks. It can also use `_willow_lock`, `_willow_owner`, `_willow_token`,
    /// `_willow_began_ago_ms`, `_willow_ended_ago_ms`, `_willow_held_for_ms` and `_willow_end`. A lock remembers its
    /// last 100 grants, and a space some ten thousand.
    post "/v1/locks/history/query" locks::query_lock_history {
        allowed: LocksRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<PastHolder>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of locks
    ///
    /// Returns the keys of the locks that match a query, and the most frequent values of each key.
    post "/v1/locks/query/facets" facets::find_lock_facets {
        allowed: LocksRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Follow locks
    ///
    /// Sends an event whenever a matching lock gets another holder or waiter, or is not used any more. A renewed lease
    /// is not an event. The stream starts with the locks that are in use now. These are server-sent events
    /// (`text/event-stream`), so a browser can read it with `EventSource`, and `curl` needs `-N`. The data of each
    /// event is JSON. To resume a stream after an interruption, send the last id that you got in the header
    /// `Last-Event-ID`, to any node.
    get "/v1/locks/events" events::follow_locks {
        allowed: LocksRead, effect: Reads, time: Short, reply: Events, batched: false,
        parameters: [StreamParams], body: [],
        answers: [200 "The events" Event<Lock>, content_type = "text/event-stream"],
        errors: [InvalidParameter, InvalidQuery],
    }

    /// Get a lock
    ///
    /// Shows who holds the lock, and who waits for it. It never shows the secrets of sessions.
    get "/v1/locks/{lock}" locks::get_lock {
        allowed: LocksRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The lock" Lock],
        errors: [LockNotFound],
    }

    /// Get the chain of a lock
    ///
    /// Returns the wait chain: who holds the lock, which lock or limit that holder waits for, who holds that, and so
    /// on.
    get "/v1/locks/{lock}/chain" chains::get_lock_chain {
        allowed: LocksRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The chain" Chain],
        errors: [LockNotFound],
    }

    /// Force-release a lock
    ///
    /// Revokes a lock from all its holders. The next waiter gets it. Willow writes this to the audit log. The old
    /// holders notice it only at their next heartbeat. Until then, only the fencing token protects the resource from
    /// them.
    delete "/v1/locks/{lock}" locks::force_release_lock {
        allowed: LocksForce, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [ForceParams], body: [],
        answers: [200 "The lock was force-released" ForceReleaseReply],
        errors: [OutOfBounds, InvalidParameter, LockNotFound],
    }

    /// Heartbeat a lock
    ///
    /// Renews the lease of the session, if it still holds the lock. This renews all locks of the session.
    post "/v1/locks/{lock}/heartbeat" locks::heartbeat_lock {
        allowed: LocksUse, effect: Renews, time: Short, reply: Small, batched: true,
        parameters: [], body: [HeldLockRequest],
        answers: [200 "The lease was renewed" RenewedReply],
        errors: [SessionExpired, LockNotHeld, LockNotFound, StaleToken],
    }

    /// Release a lock
    ///
    /// Releases the lock. If the session has acquired it several times, it must release it as many times.
    post "/v1/locks/{lock}/release" locks::release_lock {
        allowed: LocksUse, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [HeldLockRequest],
        answers: [200 "The hold was released" ReleaseReply],
        errors: [SessionExpired, LockNotHeld, LockNotFound, StaleToken],
    }

    /// Downgrade a lock
    ///
    /// Turns an exclusive lock into a shared one. No other session can get it in between, and the token stays the same.
    post "/v1/locks/{lock}/downgrade" locks::downgrade_lock {
        allowed: LocksUse, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [HeldLockRequest],
        answers: [200 "The lock is shared now" Grant],
        errors: [SessionExpired, LockNotHeld, LockNotFound, StaleToken, LockModeMismatch],
    }

    /// Validate a fencing token
    ///
    /// Reports whether the lock is held with this token now. The resource that the lock protects can ask this. The
    /// response is never out of date, and nothing is renewed. If the lock is not held, no token is valid.
    post "/v1/locks/{lock}/validate" locks::validate_lock {
        allowed: LocksRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [ValidateRequest],
        answers: [200 "Whether the token is valid" ValidateReply],
        errors: [],
    }

    /// Start a session
    ///
    /// Starts a session, with which you can acquire locks. Its id is secret.
    post "/v1/sessions" sessions::create_session {
        allowed: LocksUse, effect: Grants, time: Short, reply: Small, batched: true,
        parameters: [], body: [Option<CreateSessionRequest>],
        answers: [201 "The session was started" Session],
        errors: [OutOfBounds],
    }

    /// Query sessions
    ///
    /// Sessions have no key values. A query can use `_willow_owner`, `_willow_locks`, `_willow_waiting` and `_willow_expires_in_ms`.
    /// You must be allowed to see all locks.
    post "/v1/sessions/query" sessions::query_sessions {
        allowed: LocksRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<ListedSession>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Heartbeat a session
    ///
    /// Renews the lease of the session. So it keeps its locks, and its positions in wait queues.
    post "/v1/sessions/heartbeat" sessions::heartbeat_session {
        allowed: LocksUse, effect: Renews, time: Short, reply: Small, batched: true,
        parameters: [], body: [SessionRequest],
        answers: [200 "The lease was renewed" RenewedReply],
        errors: [SessionExpired],
    }

    /// End a session
    ///
    /// Releases all locks of the session, and removes it from all wait queues.
    post "/v1/sessions/end" sessions::end_session {
        allowed: LocksUse, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [SessionRequest],
        answers: [200 "The session has ended" EndSessionReply],
        errors: [SessionExpired],
    }
}
