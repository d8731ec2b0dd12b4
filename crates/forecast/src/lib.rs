//! Estimates when waiting items will start, and how wait times would have changed with other limits or workers.
//!
//! ```text
//!  ordinary reads ─► Workload: rules, items, history, workers        (a bounded copy)
//!                       │
//!        durations ◄────┼────► workers          how long similar work takes; who takes what, with how many slots
//!                       ▼
//!                    player: a Machine of its own, in virtual time
//!                       ├─► when      the future, many times, each with other durations ─► ranges
//!                       └─► what_if   the past, as it was and with a change             ─► waits by group
//! ```
//! The machine is the real one, so limits, shares, priorities and fair queuing behave as they do on the server.
//!
//! **Architecture invariants.** This crate is pure: the same workload gives the same result. All work is bounded by counts.
#![warn(missing_docs)]

mod dependencies;
mod durations;
mod fan_in;
mod keys;
mod player;
mod random;
mod stage;
mod usage;
pub mod what_if;
pub mod when;
mod workers;
mod workload;

pub use workload::{QUEUES_MAX, Source, WAITING_MAX, Workload};
