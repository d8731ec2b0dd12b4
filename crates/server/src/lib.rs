//! The REST server: HTTP in front of a [`willow_node::Node`].
//!
//! ```text
//!  socket ─► serve (time-outs, bounds) ─► router ─► extract ─► convert ─► Node::propose / read
//!         ◄─────────────────── reply / refusal ◄─── convert ◄─────────────┘
//! ```
//! **Architecture invariants.** The server has no state except counters: all answers come from the machine. The types
//! of the API are converted here and nowhere else. An exhaustive match gives each refusal its error code. Metrics and
//! the access log never contain keys, names or sessions of users.
#![warn(missing_docs)]
#![allow(unused_qualifications, reason = "the macros of utoipa expand to qualified paths")]

mod access;
mod all_spaces;
mod app;
mod audit;
mod backend;
mod caller;
mod chains;
mod config;
mod console;
mod convert;
mod extract;
mod follow;
mod forecasts;
mod log_file;
mod memory;
mod memory_limit;
mod metrics;
mod offline;
mod open_files;
mod openapi;
mod other_values;
mod overviews;
mod pages;
mod peering;
mod refusal;
mod reply;
mod room;
mod router;
mod routes;
mod serve;
mod shared_answers;
mod space;
mod threads;
mod trace_context;

#[cfg(test)]
mod tests;

pub use config::{Config, ConfigError, LogFormat, resolve};
pub use log_file::LogFile;
pub use memory::give_back as give_memory_back;
pub use offline::offline_backup;
pub use peering::PeeringError;
pub use serve::{Control, RestoredSpace, RunError, Server, recover, restore_space, run};
pub use willow_core::access::Role;
pub use willow_node::{BackupContents, BackupSpace, MadeOffline};
