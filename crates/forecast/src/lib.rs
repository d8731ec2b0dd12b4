//! Says when waiting items will begin, and who would have waited how long with other limits or workers.
//!
//! ```text
//!  ordinary reads ─► Workload: rules, items, history, consumers      (a bounded copy)
//!                       │
//!        durations ◄────┼────► workers          what like work takes; who takes what, and how many at once
//!                       ▼
//!                    player: a Machine of its own, in virtual time
//!                       ├─► when      the future, many times, each with other durations ─► ranges
//!                       └─► what_if   the past, as it was and with a change             ─► waits by group
//! ```
//! The machine is the real one, so limits, shares, priorities and fair turns mean what they mean on the server.
//!
//! **Architecture invariants.** This crate is pure: the same workload gives the same answer. All work is bounded by counts.
#![warn(missing_docs)]

mod durations;
mod keys;
mod player;
mod random;
mod stage;
pub mod what_if;
pub mod when;
mod workers;
mod workload;

pub use workload::{QUEUES_MAX, Source, WAITING_MAX, Workload};
