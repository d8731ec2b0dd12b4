//! What the Locker replies.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

/// Results of Locker commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A session started.
    Session(Session),
    /// All requested locks are held.
    Acquired(Acquired),
    /// A lock was released. The session still holds it `depth` times.
    Released {
        /// 0 if the session no longer holds it.
        depth: u32,
    },
    /// The lock is shared now.
    Downgraded(Grant),
    /// The lease was renewed.
    Renewed {
        /// Remaining lease, in ms.
        expires_in_ms: u64,
    },
    /// A session ended, and released this many locks.
    Ended {
        /// Number of locks.
        released: u32,
    },
    /// A lock was taken away from this many sessions.
    Forced {
        /// Number of sessions.
        holders: u32,
    },
}

/// A session, as shown to its owner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Session {
    /// The secret id.
    pub session: SessionId,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
}

/// The result of an acquire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Acquired {
    /// The session that holds the locks.
    pub session: SessionId,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
    /// The locks, in the order of the request.
    pub locks: Vec<Grant>,
}

/// A lock that a session holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Grant {
    /// The id of the lock.
    pub lock: Id,
    /// The fencing token. It is larger than that of any earlier grant.
    pub token: Revision,
    /// How it is held.
    pub mode: Mode,
    /// How many releases are needed to free it.
    pub depth: u32,
}

/// How a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// By one session only.
    Exclusive,
    /// Together with other shared holders.
    Shared,
    /// Together with others, up to `max_permits` permits in all.
    Semaphore {
        /// Permits of this holder or waiter, at least 1.
        permits: u32,
        /// How many permits may be in use together with these. Each caller brings its own number, so the size of a semaphore
        /// changes with the programs that use it.
        max_permits: u32,
    },
}

/// The secret id of a session. Any client that knows it can use the session's locks. It never appears in lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u128);

impl std::fmt::Debug for SessionId {
    /// Hides the secret, because debug output may end up in logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionId(…)")
    }
}

/// A holder, without the secret of its session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HolderView {
    /// The name that the holder gave itself.
    pub owner: Option<Box<str>>,
    /// How it holds the lock.
    pub mode: Mode,
    /// Its fencing token.
    pub token: Revision,
    /// How often it acquired the lock.
    pub depth: u32,
    /// How long it has held the lock, in ms.
    pub held_for_ms: u64,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
}
