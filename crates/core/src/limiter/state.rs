//! The rows that the Limiter stores, and the usage of buckets and windows.

mod amounts_by_age;
pub(super) mod bucket;
pub(crate) mod calendar;
pub(super) mod counters;
pub(super) mod parts;
mod predecessors;
pub(crate) mod rows;
mod shift;
pub(super) mod stage;
pub(super) mod starts;
pub(super) mod target;
pub(super) mod throttle;
pub(super) mod window;
pub(super) mod window_sweep;
pub(super) mod window_table;
