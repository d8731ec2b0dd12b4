//! The commands for queues, channels, items, dead letters and schedules.

pub(crate) mod borrow;
pub(super) mod bulk;
pub(crate) mod channel;
pub(crate) mod dead_letter;
mod delivery;
pub(crate) mod find_item;
mod finished;
pub(crate) mod group;
pub(crate) mod history;
pub(super) mod import;
pub(crate) mod item;
mod jobs;
mod logs;
pub(crate) mod queue;
mod records;
pub(super) mod result;
pub(crate) mod schedule;
mod stats;
mod taint;
pub(super) mod when;
pub(crate) mod which;
pub(crate) mod work;
