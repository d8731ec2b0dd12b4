//! Clocks for simulated clusters: each node has another wall clock, and days can pass at once.

use std::cell::Cell;
use std::sync::Arc;

use super::{Clock, Sleep};
use crate::Config;

pub(crate) const HOUR_MS: u64 = 60 * 60 * 1000;

thread_local! {
    /// How far all monotonic clocks and all wall clocks have jumped, in ms.
    static JUMPS: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
}

/// Lets time pass without simulating it.
pub(crate) fn skip(ms: u64) {
    JUMPS.set((JUMPS.get().0 + ms, JUMPS.get().1 + ms));
}

/// Sets all wall clocks forward.
pub(crate) fn set_forward(ms: u64) {
    JUMPS.set((JUMPS.get().0, JUMPS.get().1 + ms));
}

/// Gives a node its clock. That of node 1 is right, and the others are a minute ahead or behind, in turn.
pub(crate) fn skew(config: &mut Config) {
    let skew_ms = match config.peering.as_ref().map_or("", |peering| &peering.peer_addr) {
        "n2:1" | "n4:1" | "n6:1" => 60_000,
        "n3:1" | "n5:1" => -60_000,
        _ => 0,
    };
    config.clock = Arc::new(Skewed { clock: Arc::clone(&config.clock), skew_ms });
}

/// The same without differences.
pub(crate) fn no_skew(config: &mut Config) {
    config.clock = Arc::new(Skewed { clock: Arc::clone(&config.clock), skew_ms: 0 });
}

#[derive(Debug)]
struct Skewed {
    clock: Arc<dyn Clock>,
    skew_ms: i64,
}

impl Clock for Skewed {
    fn now_ms(&self) -> u64 {
        (self.clock.now_ms() + JUMPS.get().1).saturating_add_signed(self.skew_ms)
    }

    fn monotonic_ms(&self) -> u64 {
        self.clock.monotonic_ms() + JUMPS.get().0
    }

    fn sleep(&self, ms: u64) -> Sleep<'_> {
        self.clock.sleep(ms)
    }

    fn boot(&self) -> Option<String> {
        Some("first".to_owned())
    }
}
