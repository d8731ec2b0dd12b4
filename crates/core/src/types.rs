//! Plain data that leaves the machine: outcomes, refusals, effects, and the views and settings that they contain.
//!
//! These types are below all services, because a wait ends long after its command, in whichever code frees the resource. Each
//! service exports its own part.

pub(crate) mod app;
pub(crate) mod attempt;
pub(crate) mod chain;
pub(crate) mod costs;
pub(crate) mod dequeue;
pub mod effect;
pub(crate) mod erasure;
pub(crate) mod item;
pub(crate) mod item_group;
pub(crate) mod journal;
pub(crate) mod limit;
pub(crate) mod limit_error;
pub(crate) mod lock;
pub(crate) mod lock_error;
pub mod outcome;
pub(crate) mod partition;
pub(crate) mod past_pause;
pub mod payload;
pub(crate) mod queue;
pub(crate) mod queue_error;
pub(crate) mod queue_outcome;
mod shift;
pub(crate) mod task;
pub(crate) mod transfer;
