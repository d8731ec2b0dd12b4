//! How far one step of a purge or a redrive has come.

use crate::{queue::state::rows::DeadLetter, table::Slot};

/// Rows that are listed before they are purged, because an index cannot be read while it changes.
pub(in crate::queue) const LISTED: usize = 256;

/// The progress of one step of a purge.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Purged {
    /// Number of items that were removed, moved back, or brought forward.
    pub(in crate::queue) items: u64,
    /// Whether the purge is complete.
    pub(in crate::queue) is_done: bool,
    /// Whether there are, or may be, more matching items.
    pub(in crate::queue) more: bool,
    /// What a redrive has skipped in its latest pass.
    pub(in crate::queue) blocked: Option<Blocked>,
}

/// Dead letters that could not be redriven, because of a dependency.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Blocked {
    pub(in crate::queue) first: Slot<DeadLetter>,
    pub(in crate::queue) count: u64,
}
