//! Admission control: the checks that a request passes before its handler runs, and what it holds until its response is
//! written.
//!
//! ```text
//!  request ─► routed ─► admit: origin, authentication, capacity, quota ─► router ─► admitted ─► response
//! ```

pub(crate) mod activity;
pub(crate) mod admit;
pub(crate) mod admitted;
pub(crate) mod connection;
mod cross_origin;
mod gateway;
mod host;
mod lineage;
pub(crate) mod overflow;
mod record;
pub(crate) mod routed;
mod streaming;
mod unread_replies;
