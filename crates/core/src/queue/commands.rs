//! The commands of producers and workers, one per file: its request, its reply, and the function that applies it.

pub(super) mod ack;
pub(super) mod add_due_item;
pub(super) mod await_result;
pub(super) mod dequeue;
pub(super) mod enqueue;
pub(super) mod enqueue_map;
pub(super) mod extend;
pub(super) mod nack;
pub(super) mod release;
pub(super) mod resolve_sources;
pub(super) mod settle;
