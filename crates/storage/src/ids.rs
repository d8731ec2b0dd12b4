//! The identifiers that callers give to the log.

/// A Raft group of this node. Many groups share one log.
pub type GroupId = u32;

/// The key of a small durable value of a group (vote, committed index, …). Callers define the keys.
pub type StateKey = u16;
