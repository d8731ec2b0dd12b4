//! Who waits for whom, across locks, limits and the queue.
//!
//! ```text
//!  a call ── waits for ──► a lock or a limit ── is used by ──► a holding: an item, a grant, a hold
//!    ▲                                                              │
//!    └──────────── runs within it, as its caller has said ──────────┘
//! ```
//! Only the last step needs the help of callers. A holding is not given back while a call waits within it. So if these steps lead
//! back to where they began, and nobody else can make room, the calls wait for ever. [`search`] finds this out, [`refuse`] ends
//! a wait that would close such a circle, and [`walk`] and [`deadlocks`] answer people.

mod deadlocks;
mod refuse;
mod search;
mod walk;

pub(crate) use crate::context::links::Links;
pub use deadlocks::{Deadlocks, FindDeadlocks};
pub use refuse::{Circle, Denial};
pub(crate) use search::{Need, Resource};
use serde::{Deserialize, Serialize};
pub use walk::{GetItemChain, GetLockChain};
pub use willow_model::Holding;
use willow_model::{Id, KeyValues};

/// What somebody waits for, who has it, what this one waits for, and so on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Chain {
    /// The party of each link waits for what the next link names.
    pub links: Vec<Link>,
    /// Why it does not go on.
    pub end: End,
}

/// Something that is waited for, and somebody who is in the way there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Link {
    /// The lock or the limit.
    pub awaited: Awaited,
    /// Who is in the way. `None` only in the last link: see [`End::Nobody`].
    pub party: Option<Party>,
    /// How many others have a part of it, and wait for ever, too.
    pub others_stuck: u64,
}

/// What somebody waits for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Awaited {
    /// Room under a limit.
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
}

/// Somebody who is in the way.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Party {
    /// How it is in the way.
    pub kind: PartyKind,
    /// The name that it gave itself.
    pub name: Option<Box<str>>,
    /// For how long, in ms, if this is known.
    pub for_ms: Option<u64>,
}

/// How somebody is in the way.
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
    /// It is first in the line of the lock.
    FirstInLine,
}

/// Why a chain does not go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The last party waits for no lock and no limit. Without links, this is so for what the chain was asked about.
    Works,
    /// The last party waits for what the link with this number names, from 0. Nobody in this circle can go on.
    Circle(u32),
    /// The last party does not say who it is.
    Unnamed,
    /// A call with the name of the last party waits, but does not say within which work it runs.
    Unlinked,
    /// Nobody is in the way who could give something back: the limit has a window, allows too little, or keeps its room for others.
    Nobody,
    /// There is more than one answer can look at.
    TooLong,
}
