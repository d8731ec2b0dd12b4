//! Plain data that leaves the machine: outcomes, refusals, effects, and the views and settings that they contain.
//!
//! These types are below all services, because a wait ends long after its command, in whichever code frees the resource. Each
//! service exports its own part.

pub mod effect;
pub(crate) mod limit_error;
pub(crate) mod lock_error;
pub mod outcome;
pub(crate) mod queue_error;
