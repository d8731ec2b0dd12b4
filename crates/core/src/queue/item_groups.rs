//! Item groups: many items, in any queues of a space, that end as one.
//!
//! ```text
//!  create ─► open ── seal ──► running ── the last member ends ──► done │ failed │ cancelled ── `keep_ms` unused ──► deleted
//!                                ▲                                          │
//!                                └──────── retry, or a redriven member ─────┘
//! ```
//! A group counts its members as they end. To the items that wait for it, it is one dependency with the group's id. A member is always
//! an item or a finished item, so its result can be read and it can be retried for as long as the group exists.

pub(super) mod commands;
pub(super) mod members;
pub(super) mod merges;
pub(super) mod reads;
pub(super) mod rows;
pub(super) mod tasks;
