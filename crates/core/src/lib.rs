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

mod paging;
#[macro_use]
mod operation;

pub mod access;
pub mod all_spaces;
mod callers;
pub mod catalogue;
pub mod chain;
pub mod changes;
mod chunked;
pub mod command;
mod context;
pub mod cursor;
mod dedup;
pub mod detach;
pub mod effect;
pub mod facets;
mod jobs;
pub mod journal;
pub mod limiter;
pub mod limits;
pub mod locker;
pub mod machine;
pub mod outcome;
mod placement;
pub mod queue;
pub mod read;
mod repeat;
pub mod request;
mod selector;
mod shared_room;
pub mod snapshot;
pub mod space;
pub mod space_list;
mod table;
mod timer;
pub mod version;
mod work;

pub use command::{Batch, Command, Envelope};
use context::Context;
pub use effect::Effect;
pub use machine::{Applied, Machine};
pub use operation::Operation;
pub use outcome::{Outcome, Refusal, Reply, WaiterId};
pub use paging::page::Listing;
pub use read::{Read, ReadOperation, ReadReply, Reading};
pub use request::{CallId, Request, RequestId};
pub use space::{Space, SpaceNumber};
pub use version::{Feature, LogVersion};
