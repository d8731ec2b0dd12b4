//! The rows that a queue stores, and the state transitions of items and channels.

pub(super) mod activity;
mod byte_limit;
pub(super) mod changed_items;
pub(super) mod channel;
pub(super) mod dead_letters;
pub(super) mod dependencies;
pub(super) mod directory;
pub(super) mod finished_items;
pub(super) mod history;
pub(super) mod idempotency_keys;
pub(super) mod item_deadlines;
pub(super) mod item_extras;
pub(super) mod item_notes;
pub(super) mod items;
pub(super) mod once_per_period;
mod past_pauses;
pub(crate) mod pauses;
pub(crate) mod payloads;
pub(super) mod positions;
pub(super) mod query_taints;
pub(super) mod receipts;
pub(crate) mod rows;
pub(crate) mod schedules;
mod shift;
pub(super) mod sources;
pub(super) mod strict_order;
pub(super) mod trace;
