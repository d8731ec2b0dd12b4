//! The commands for locks and sessions.

pub(crate) mod lock;
pub(super) mod lock_history;
pub(crate) mod session;
