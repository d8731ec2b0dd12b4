//! A wait chain: which lock or limit a request waits for, who holds it, what that holder waits for, and so on.

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues};

use super::{limit_error, lock_error};
use crate::WaiterId;

/// What a party waits for, who holds it, what that holder waits for, and so on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Chain {
    /// The party of each link waits for what the next link names.
    pub links: Vec<Link>,
    /// Why it does not go on.
    pub end: End,
    /// The last holding, if no call of this space waits within it. A call in the space of an isolated queue may, and the reverse.
    #[serde(rename = "+11 open_end")]
    pub open_end: Option<OpenEnd>,
}

/// Where a chain may go on in another space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenEnd {
    /// What the last party has.
    pub holding: Holding,
    /// Whether the chain's first wait cannot end before this is released, whatever other holders do.
    pub is_required: bool,
}

impl Chain {
    /// A deadlock that starts with the first link.
    pub(crate) const fn circle(links: Vec<Link>) -> Self {
        Self { links, end: End::Circle(0), open_end: None }
    }
}

/// Something that is waited for, and the party that blocks it there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Link {
    /// The lock or the limit.
    pub awaited: Awaited,
    /// Who is in the way. `None` only in the last link: see [`End::Nobody`] and [`Awaited::Item`].
    pub party: Option<Party>,
    /// How many others have a part of it, and wait for ever, too.
    pub others_stuck: u64,
    /// Set if the wait is for the result of this item. Then it is the item that needs what is awaited.
    #[serde(rename = "+11 result_of")]
    pub result_of: Option<AwaitedItem>,
    /// Whether the awaited limit has enough free capacity, but keeps it for another request.
    #[serde(rename = "+12 is_reserved")]
    pub is_reserved: bool,
}

/// An item whose result a client waits for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AwaitedItem {
    /// The name of its queue.
    pub queue: Box<str>,
    /// Its id.
    pub item: Id,
    /// The key values of its channel.
    pub key_values: KeyValues,
}

/// What a party waits for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Awaited {
    /// Capacity under a limit.
    Limit {
        /// The id of the rule.
        rule: Id,
        /// Its name.
        rule_name: Box<str>,
        /// The values of the bucket.
        key_values: KeyValues,
        /// What counts there.
        used: u64,
        /// What is allowed.
        limit: u64,
    },
    /// A lock.
    Lock {
        /// Its id.
        lock: Id,
        /// Its key values.
        key_values: KeyValues,
    },
    /// The end of an item that no limit blocks. The party is its worker, if it has one.
    Item(Id),
}

/// A blocking party.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Party {
    /// How it is in the way.
    pub kind: PartyKind,
    /// The name that it gave itself.
    pub name: Option<Box<str>>,
    /// For how long, in ms, if this is known.
    pub for_ms: Option<u64>,
}

/// How a party blocks the wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartyKind {
    /// It works on an item.
    Item {
        /// The name of the queue.
        queue: Box<str>,
        /// The id of the item.
        item: Id,
        /// The key values of its channel.
        key_values: KeyValues,
    },
    /// It has the lock.
    Holder,
    /// It has a hold on the counter with these key values.
    Hold(KeyValues),
    /// It has incremented the counter with these key values, without a hold.
    Counter(KeyValues),
    /// It is first in the wait queue of the lock.
    FirstInLine,
}

/// Why a chain does not go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The last party waits for no lock and no limit. Without links, this is so for what the chain was asked about.
    Works,
    /// The last party waits for what the link with this number names, from 0. No party in this cycle can go on.
    Circle(u32),
    /// The last party does not say who it is.
    Unnamed,
    /// A call with the name of the last party waits, but does not say within which work it runs.
    Unlinked,
    /// No blocking party could give something back: the limit has a window, allows too little, or keeps its capacity for others.
    Nobody,
    /// There is more than one answer can look at.
    TooLong,
}

/// The refusal of a call that would wait for itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Circle {
    /// What the call would have heard at the end of its wait.
    pub denial: Denial,
    /// Starts with what the call wants, and ends with its caller.
    pub chain: Chain,
}

/// Why a wait has ended without a grant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Denial {
    /// The lock is held.
    Lock(lock_error::Error),
    /// The limit is reached.
    Limit(limit_error::Error),
}

/// Something that a wait needs, and cannot have now.
#[derive(Debug)]
pub(crate) struct Need<R> {
    pub(crate) resource: R,
    /// How much others may keep, so that there is capacity for the wait. `None` if capacity does not depend on what others give
    /// back.
    pub(crate) others_may_keep: Option<u128>,
    /// Whether only the wait queue is in the way.
    pub(crate) has_capacity: bool,
    /// Who must get a lock before it. Only the first in the wait queue counts, so that long wait queues cost nothing.
    pub(crate) first_in_line: Option<WaiterId>,
}

impl<R> Need<R> {
    pub(crate) fn map<T>(self, convert: impl FnOnce(R) -> T) -> Need<T> {
        let Self { resource, others_may_keep, has_capacity, first_in_line } = self;
        Need { resource: convert(resource), others_may_keep, has_capacity, first_in_line }
    }
}
