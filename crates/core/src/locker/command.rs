//! The Locker's part of the log: its commands. Their results are in [`crate::types`].

use serde::{Deserialize, Serialize};

use super::{Acquire, CreateSession, Downgrade, EndSession, ForceRelease, HeartbeatLock, HeartbeatSession, Release};

/// Locker commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Starts a session.
    CreateSession(CreateSession),
    /// Acquires one lock, or several at once.
    Acquire(Acquire),
    /// Releases a lock.
    Release(Release),
    /// Turns an exclusive lock into a shared one.
    Downgrade(Downgrade),
    /// Renews the lease of the session that holds a lock.
    HeartbeatLock(HeartbeatLock),
    /// Renews a session's lease.
    HeartbeatSession(HeartbeatSession),
    /// Ends a session and releases everything that it holds.
    EndSession(EndSession),
    /// Takes a lock from its holders by force.
    ForceRelease(ForceRelease),
}
