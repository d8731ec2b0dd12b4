//! The responses to clients.

use serde::{Deserialize, Serialize};

/// The response to a successful operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// A session started.
    Session {
        /// Its id.
        session: String,
        /// Remaining lease.
        expires_in_ms: u64,
    },
    /// A session ended.
    Ended,
    /// A lease was renewed.
    Renewed {
        /// Remaining lease.
        expires_in_ms: u64,
        /// Whether the capacity that it has borrowed is being reclaimed.
        #[serde(default)]
        is_wanted_back: bool,
    },
    /// All requested locks are held.
    Acquired {
        /// The session that holds them.
        session: String,
        /// Remaining lease.
        expires_in_ms: u64,
        /// The grants, in the order of the request.
        grants: Vec<Grant>,
    },
    /// A lock was released. The session still holds it `depth` times.
    Released {
        /// The number of times.
        depth: u32,
    },
    /// A lock was force-released.
    Forced,
    /// The state of a lock. `None` if it does not exist.
    Lock(Option<LockView>),
    /// A counter was incremented.
    Incremented {
        /// The new value of the counter.
        amount: u64,
        /// The hold, if one was requested.
        hold: Option<String>,
    },
    /// A counter was decremented.
    Decremented {
        /// The new value of the counter.
        amount: u64,
    },
    /// A hold was released.
    HoldReleased {
        /// The amount of the hold.
        amount: u64,
    },
    /// The value of a counter, including holds and deliveries. 0 if it does not exist.
    Counter {
        /// The value.
        amount: u64,
    },
    /// An item was added.
    Enqueued {
        /// The id of the item.
        item: String,
        /// The revision of its data.
        revision: u64,
        /// Whether the item is new.
        how: How,
    },
    /// The delivered items, if any.
    Delivered(Vec<Delivery>),
    /// An item was acknowledged.
    Acked,
    /// What happened to a failed item.
    Nacked(Nacked),
    /// An item was returned.
    Returned,
    /// An item was cancelled. If a worker has it, it will be notified.
    Cancelled,
    /// A lease was not renewed, because the item was cancelled. The delivery has ended.
    Stopped,
    /// A delivery was settled, and these are the next items.
    Settled(Box<super::Outcome>, Vec<Delivery>),
    /// The state of an item. `None` if it does not exist.
    Item(Option<ItemView>),
    /// A page of results.
    Page {
        /// The ids on the page.
        ids: Vec<String>,
        /// Whether this is the last page.
        last: bool,
    },
}

/// A lock that a session holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub lock: String,
    /// Its fencing token.
    pub token: u64,
    /// How often the session holds it.
    pub depth: u32,
}

/// The state of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockView {
    pub holders: Vec<Holder>,
    /// Owners of the waiting acquires, next first.
    pub waiters: Vec<String>,
}

/// A holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The owner of the acquire that started the session.
    pub owner: Option<String>,
    /// Its fencing token.
    pub token: u64,
}

/// What an enqueue did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum How {
    /// A new item.
    Created,
    /// The waiting item got new data.
    Updated,
    /// The item had been added before.
    Duplicate,
}

/// An item that was delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The id of the item.
    pub item: String,
    pub channel: String,
    /// The item's data.
    pub data: String,
    /// The revision of the data.
    pub revision: u64,
    /// Fencing token of the delivery.
    pub fence: u64,
    /// The token for acknowledging it.
    pub token: String,
    /// Number of deliveries so far.
    pub attempt: u32,
    /// How much it counts under the limits of its channel.
    pub weight: u64,
    /// Remaining lease.
    pub expires_in_ms: u64,
}

/// What happened to a failed item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Nacked {
    /// It is retried.
    Retry,
    /// It had its last attempt.
    DeadLetter,
    /// A newer item replaces it.
    Superseded,
    /// Its work was cancelled.
    Cancelled,
}

/// The state of an item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemView {
    /// Where it is.
    pub state: super::ItemState,
    /// The revision of its data.
    pub revision: u64,
    pub data: String,
}

/// Why an operation was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// Others hold the lock, or are waiting for it.
    Held,
    /// The session has ended.
    SessionExpired,
    /// The session does not hold the lock with this token, or the lock does not exist.
    NotHeld,
    LimitReached,
    /// The counter has less than the requested amount.
    Underflow,
    /// The hold was released, or its lease has ended.
    NoSuchHold,
    /// There is no such item.
    NoSuchItem,
    /// The lease of the delivery has ended.
    StaleLease,
    /// The request id was used for another request.
    RequestIdReused,
    /// A node of the cluster is too old for the call, or the node that was asked does not know yet that none is.
    TooNew,
    /// Anything else.
    Other(String),
}

impl Refusal {
    /// Whether the rejection means that the lease of a session, a hold or a delivery has ended.
    #[must_use]
    pub fn says_gone(&self) -> bool {
        matches!(self, Self::SessionExpired | Self::NotHeld | Self::NoSuchHold | Self::NoSuchItem | Self::StaleLease)
    }
}
