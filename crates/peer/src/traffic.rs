//! The byte counters of a connection, which its reader and writer update and its keepalive checks.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the bytes on a connection. Any byte shows that the peer is alive, even one in the middle of a long frame.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    received: AtomicU64,
    written: AtomicU64,
}

impl Traffic {
    pub(crate) fn received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The bytes received and written so far.
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.received.load(Ordering::Relaxed), self.written.load(Ordering::Relaxed))
    }
}
