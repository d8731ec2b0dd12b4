//! The handlers of the work queue: queues, channels, items, schedules and their reports.

mod batches;
pub(super) mod bulk;
pub(super) mod channels;
mod dependencies;
pub(super) mod explain;
pub(super) mod finished;
pub(super) mod forecast;
mod hints;
pub(super) mod history;
pub(super) mod item_groups;
pub(super) mod items;
pub(super) mod jobs;
pub(super) mod maps;
mod payloads;
pub(super) mod queues;
pub(super) mod results;
pub(super) mod schedules;
pub(super) mod sources;
pub(super) mod taints;
pub(super) mod watch;
