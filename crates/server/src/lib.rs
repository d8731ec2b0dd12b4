//! The REST server: HTTP in front of a [`willow_node::Node`].
//!
//! ```text
//!  socket ─► http ─► admission ─► router ─► extract ─► routes ─► convert ─► space ─► Node::propose / read
//!         ◄──────────────────────────────── reply ◄─────────── convert ◄───────────────────┘
//! ```
//! **Architecture invariants.** The server has no state except counters: all responses come from the machine. The types
//! of the API are converted here and nowhere else. An exhaustive match gives each refusal its error code. Metrics and
//! the access log never contain keys, names or sessions of users.
#![warn(missing_docs)]
#![cfg_attr(test, allow(unused_qualifications, reason = "the macros of utoipa expand to qualified paths"))]

mod access;
mod admission;
mod app;
mod audit;
mod auth;
mod backend;
pub mod backups;
mod caches;
mod caller;
mod config;
mod console;
mod convert;
mod extract;
mod http;
mod json;
mod lifecycle;
mod metrics;
mod openapi;
mod os;
mod pages;
mod reply;
mod resources;
mod restores;
mod router;
mod routes;
mod space;
mod trace_context;
mod views;
mod visibility;

#[cfg(test)]
mod tests;

pub use audit::log_file::LogFile;
pub use config::{Config, ConfigError, LogFormat, WindowOverflow, resolve};
pub use lifecycle::offline::offline_backup;
pub use lifecycle::peering::PeeringError;
pub use lifecycle::{Control, RestoreFrom, RunError, Server, recover, restore_space, run};
pub use resources::memory::give_back as give_memory_back;
pub use willow_core::access::Role;
pub use willow_node::{BackupContents, BackupSpace, MadeOffline};
pub use willow_node::{Combined, RestoreError, combine};
