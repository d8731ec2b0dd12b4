//! The deterministic machine behind Willow: locks, limits and the queue of one shard.
//!
//! ```text
//!            Batch { time_ms, envelopes }                    (one Raft log entry)
//!                        │
//!                        ▼
//!  ┌──────────────── Machine::apply ───────────────────────────────────────────┐
//!  │ 1. fire every timer due at time_ms   (expiry is a consequence of the log) │
//!  │ 2. a step of the jobs that earlier entries left over            (`jobs`)  │
//!  │ 3. each envelope: dedup ─► Command ─► Locker │ Limiter │ Queue            │
//!  │                                         │        ▲  │      │              │
//!  │                                         │        └──┼──────┘ a claim and  │
//!  │                                         ▼           ▼        its limits:  │
//!  │                               Tables (slots = doc ids), Timers   one apply│
//!  └───────────────────────┬───────────────────────────────────────────────────┘
//!                          ▼
//!        Applied { replies: one per envelope, effects: data for the edge }
//! ```
//!
//! **Architecture invariants.** Nothing here reads a clock, an RNG, a file, a socket or the
//! environment: time and entropy arrive in the [`Batch`]. No iteration over a hash map decides an
//! outcome. Everything that changes replicated state goes through [`Machine::apply`]. Two machines
//! fed the same batches have the same [`Machine::digest`], also when one of them was restored from
//! a snapshot on the way.
#![warn(missing_docs)]

mod answer;
#[macro_use]
mod declaration;

pub mod access;
pub mod catalogue;
pub mod chain;
pub mod changes;
#[macro_use]
pub mod command;
// After `command`, whose macros it uses.
pub mod apps;
mod context;
pub mod cursor;
mod dedup;
pub mod erasure;
mod ids;
pub mod journal;
pub mod limiter;
pub mod limits;
pub mod locker;
pub mod machine;
mod paging;
pub mod partition;
mod partition_map;
pub mod queue;
pub mod read;
pub mod scrub;
mod shared_capacity;
pub mod space;
pub mod space_list;
mod table;
mod time_shift;
mod types;
pub mod version;

pub use command::{
    Batch, Command, Envelope,
    operation::Operation,
    request::{self, CallId, PartOf, Request, RequestId},
};

use context::Context;

pub use ids::SpaceNumber;
pub use ids::WaiterId;
pub use ids::id_of;
pub use machine::{Applied, Machine, detach, snapshot};
pub use paging::{Listing, Shown};
pub use read::{Read, ReadOperation, ReadReply, Reading, all_spaces, facets, isolated};
pub use space::Space;
pub use types::effect::{self, Effect};
pub use types::outcome::{self, Outcome, Refusal, Reply};
pub use types::payload;
pub use version::{Feature, LogVersion};
