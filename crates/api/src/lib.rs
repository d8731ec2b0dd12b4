//! The types of the REST API: a request and a reply for each call, and the table of error codes. The server, the client
//! and the command line use them.
//!
//! ```text
//! client, cli ──► request struct ──JSON──► server ──► core::Command
//!             ◄── reply struct   ◄──JSON──         ◄── core::Outcome
//!             ◄── Problem { code: ErrorCode, … }   ◄── core::Refusal
//! ```
//! **Architecture invariants.** These types are separate from the types of the log, so that the API and the log can
//! change independently. The server converts between them. Unknown fields are refused in requests, and ignored in
//! replies, so that an older client can talk to a newer server. Times are durations in ms. Only schedules and changes have a date.
//!
//! The default feature `schema` implements `utoipa::ToSchema` for the types.
#![warn(missing_docs)]
#![cfg_attr(feature = "schema", allow(unused_qualifications, reason = "ToSchema expands to qualified paths"))]

mod admin;
pub mod app;
pub mod calls;
pub mod chain;
pub mod channel;
pub mod check;
pub mod code;
pub mod event;
pub mod item;
pub mod item_group;
pub mod job;
pub mod keys;
pub mod limiter;
pub mod lock;
mod object;
mod options;
mod order;
pub mod page;
pub mod path;
pub mod problem;
pub mod query_text;
pub mod queue;
mod reports;
pub mod request;
mod restored;
pub mod schedule;
mod taint;

pub use admin::backup;
pub use admin::erasure;
pub use admin::scrub;
pub use admin::{access, changes, cluster, login, partition, restore, space};
pub use code::ErrorCode;
pub use keys::{Costs, Id, KeyValues, KeyValuesInput, Revision};
pub use object::read_reply;
pub use page::{Consistency, Page, QueryInput};
pub use problem::Problem;
pub use reports::{cause, facets, forecast, history, lock_history, overview};
