//! Who waits for whom, across locks, limits and the queue.
//!
//! ```text
//!  a call ── waits for ──► a lock or a limit ── is used by ──► a holding: an item, a grant, a hold
//!    ▲                                                              │
//!    └──────────── runs within it, as its caller has said ──────────┘
//! ```
//! Only the last step needs the help of callers. A holding is not given back while a call waits within it. So if these steps lead
//! back to where they started, and nothing else can free capacity, the calls wait for ever. [`search`] finds this out, [`refuse`]
//! ends a wait that would complete such a deadlock, and [`walk`] and [`deadlocks`] answer people.
//!
//! A call that waits for the result of an item needs the capacity that the item needs. Once the item runs, it waits for its worker.

mod deadlocks;
mod refuse;
mod search;
mod walk;

pub use deadlocks::{Deadlocks, FindDeadlocks};

pub use crate::types::chain::{Awaited, AwaitedItem, Chain, Circle, Denial, End, Link, OpenEnd, Party, PartyKind};

pub use walk::{GetHoldingChain, GetItemChain, GetLockChain};
pub use willow_model::Holding;
