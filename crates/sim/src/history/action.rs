//! The operations of clients.

use serde::{Deserialize, Serialize};

/// How a lock is acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// By one session only.
    Exclusive,
    /// Together with other shared holders.
    Shared,
    /// A number of permits of a semaphore.
    Semaphore {
        /// Number of permits.
        permits: u32,
        /// Total number of permits.
        max_permits: u32,
    },
}

/// An operation. The test chooses the names of locks, counters, queues and channels. Sessions, holds, items and tokens
/// have the names that the server gave them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Starts a session.
    CreateSession {
        /// Length of its lease.
        ttl_ms: u64,
    },
    EndSession {
        session: String,
    },
    /// Renews a session's lease.
    RenewSession {
        session: String,
    },
    /// Acquires all of these locks, or none.
    Acquire {
        /// The locks, and how to hold them.
        locks: Vec<(String, Mode)>,
        /// The session that will hold them. `None` starts a new one.
        session: Option<String>,
        /// Length of the session's lease.
        ttl_ms: u64,
        /// How long to wait for the locks.
        wait_ms: u64,
        /// A label that others can see. It is unique for each acquire, so that readers can tell who waits.
        owner: String,
    },
    /// Releases a lock.
    Release {
        lock: String,
        /// The session that holds it.
        session: String,
        /// The token of the grant.
        token: Option<u64>,
    },
    /// Renews the lease of the session that holds a lock.
    RenewLock {
        lock: String,
        /// The session that holds it.
        session: String,
        /// The token of the grant.
        token: Option<u64>,
    },
    /// Force-releases a lock from all its holders.
    ForceRelease {
        lock: String,
    },
    ReadLock {
        lock: String,
        /// Whether the response may be stale.
        stale: bool,
    },
    /// Adds to a counter.
    Increment {
        counter: String,
        amount: u64,
        /// If given, the amount belongs to a hold with a lease of this length.
        hold_ttl_ms: Option<u64>,
        /// How long to wait for capacity.
        wait_ms: u64,
    },
    /// Subtracts from a counter.
    Decrement {
        counter: String,
        amount: u64,
    },
    RenewHold {
        hold: String,
    },
    /// Releases a hold.
    ReleaseHold {
        hold: String,
    },
    ReadCounter {
        counter: String,
        /// Whether the response may be stale.
        stale: bool,
    },
    /// Enqueues an item, or updates a waiting one.
    Enqueue {
        queue: String,
        channel: String,
        /// The data. It is different for each enqueue of a run.
        data: String,
        /// Whether the item can be updated while it waits.
        updatable: bool,
    },
    /// Dequeues items.
    Dequeue {
        queue: String,
        /// The maximum number of items.
        max_items: u32,
        /// Length of each lease.
        lease_ms: u64,
        /// How long to wait for the first item.
        wait_ms: u64,
    },
    /// Acknowledges an item.
    Ack {
        queue: String,
        /// The id of the item.
        item: String,
        /// The token of the delivery.
        token: String,
    },
    /// Reports that an item failed.
    Nack {
        queue: String,
        /// The id of the item.
        item: String,
        /// The token of the delivery.
        token: String,
    },
    /// Returns an item.
    Return {
        queue: String,
        /// The id of the item.
        item: String,
        /// The token of the delivery.
        token: String,
    },
    /// Renews an item's lease.
    Extend {
        queue: String,
        /// The id of the item.
        item: String,
        /// The token of the delivery.
        token: String,
    },
    /// Settles a delivery and takes the next items in one call. Histories record this as two operations.
    Settle {
        /// An [`Action::Ack`], [`Action::Nack`] or [`Action::Return`].
        settlement: Box<Self>,
        /// An [`Action::Dequeue`] that does not wait.
        next: Box<Self>,
    },
    /// Cancels an item.
    Cancel {
        queue: String,
        /// The id of the item.
        item: String,
    },
    ReadItem {
        queue: String,
        /// The id of the item.
        item: String,
        /// Whether the response may be stale.
        stale: bool,
    },
    /// Reads a page of items.
    Page {
        /// The queue.
        shelf: String,
        /// The id of the walk through all pages.
        walk: u64,
        /// Whether this is the first page of the walk.
        first: bool,
    },
}

impl Action {
    /// The delivery that the operation is about: queue, item and token.
    #[must_use]
    pub fn delivery(&self) -> Option<(&str, &str, &str)> {
        match self {
            Self::Ack { queue, item, token }
            | Self::Nack { queue, item, token }
            | Self::Return { queue, item, token }
            | Self::Extend { queue, item, token } => Some((queue, item, token)),
            _ => None,
        }
    }

    /// The queue that the operation is about.
    #[must_use]
    pub fn queue(&self) -> Option<&str> {
        match self {
            Self::Enqueue { queue, .. }
            | Self::Dequeue { queue, .. }
            | Self::Cancel { queue, .. }
            | Self::ReadItem { queue, .. }
            | Self::Page { shelf: queue, .. } => Some(queue),
            Self::Settle { next, .. } => next.queue(),
            _ => self.delivery().map(|(queue, ..)| queue),
        }
    }

    /// Whether the operation changes nothing.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(self, Self::ReadLock { .. } | Self::ReadCounter { .. } | Self::ReadItem { .. } | Self::Page { .. })
    }

    /// Whether the operation is a read whose response may be stale.
    #[must_use]
    pub fn is_stale_read(&self) -> bool {
        matches!(
            self,
            Self::ReadLock { stale: true, .. }
                | Self::ReadCounter { stale: true, .. }
                | Self::ReadItem { stale: true, .. }
        )
    }
}
