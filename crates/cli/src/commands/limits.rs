//! The commands for rules, shares, counters and buckets.

pub(crate) mod bucket;
pub(crate) mod counter;
pub(crate) mod rule;
pub(crate) mod share;
