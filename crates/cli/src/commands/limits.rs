//! The commands for rules, shares, counters and buckets.

mod adaptive;
pub(crate) mod bucket;
mod check;
pub(crate) mod counter;
mod isolated;
pub(crate) mod rule;
pub(crate) mod share;
