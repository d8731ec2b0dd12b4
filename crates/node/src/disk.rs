//! The data directory: the identity of the node, and each group's part of the log.

pub(crate) mod ballast;
pub(crate) mod group_log;
pub(crate) mod identity;
