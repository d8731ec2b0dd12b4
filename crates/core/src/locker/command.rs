//! The registry of the Locker's operations. The log knows each by its position, so new ones go at the end.

operations! {
    /// Locker commands.
    Lock, Locker::apply(locker, cx: Context);

    /// Starts a session.
    CreateSession(it) => locker.create_session(it, cx),
        Session = Outcome::Session(session) => session;
    /// Acquires one lock, or several at once.
    Acquire(it) => locker.acquire(it, cx),
        Acquired = Outcome::Acquired(acquired) => acquired;
    /// Releases a lock.
    Release(it) => locker.release(&it, cx),
        u32 = Outcome::Released { depth } => depth;
    /// Turns an exclusive lock into a shared one.
    Downgrade(it) => locker.downgrade(&it, cx),
        Grant = Outcome::Downgraded(grant) => grant;
    /// Renews the lease of the session that holds a lock.
    HeartbeatLock(it) => locker.heartbeat_lock(&it, cx),
        u64 = Outcome::Renewed { expires_in_ms } => expires_in_ms;
    /// Renews a session's lease.
    HeartbeatSession(it) => locker.heartbeat_session(&it, cx),
        u64 = Outcome::Renewed { expires_in_ms } => expires_in_ms;
    /// Ends a session and releases everything that it holds.
    EndSession(it) => locker.end_session(&it, cx),
        u32 = Outcome::Ended { released } => released;
    /// Takes a lock from its holders by force.
    ForceRelease(it) => locker.force_release(it, cx),
        u32 = Outcome::Forced { holders } => holders;
}
