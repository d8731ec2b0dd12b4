//! Makes the machine handle its deadlines. Nothing expires here: when a deadline has passed, the timer requests an
//! empty batch, called a tick. When it is applied, the machine handles the deadline.
//!
//! While there are deadlines and nothing else happens, there is a tick from time to time. It bounds how much longer a lease lasts if
//! all members restart at once, and none can tell how old the last batch is. The catalogue always has ticks, because tokens end by its time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use super::proposer::Proposer;
use crate::GroupId;
use crate::runtime::clock::LogClock;

/// There is no deadline.
const NEVER: u64 = u64::MAX;
/// After this time, another tick is requested for the same deadline, in ms. The first one may be lost when the
/// leadership moves, or may wait for a full disk.
const TICK_RETRY_MS: u64 = 100;
/// When there are ticks although no deadline has passed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuietTicks {
    /// After this time without an apply, in ms.
    pub(crate) after_ms: u64,
    /// Also if there is no deadline.
    pub(crate) always: bool,
}

impl QuietTicks {
    pub(crate) fn of(group: GroupId) -> Self {
        match group {
            GroupId::CATALOGUE => Self { after_ms: 5_000, always: true },
            GroupId::DATA => Self { after_ms: 5_000, always: false },
            // The groups of spaces sleep when they have nothing to do, and there may be many.
            _ => Self { after_ms: 60_000, always: false },
        }
    }
}

/// The next deadline of the machine after the last apply.
#[derive(Debug)]
pub(crate) struct Timer {
    next_ms: AtomicU64,
    /// The deadline for which the task sleeps. If an apply moves the deadline to a later time, the task need not wake.
    sleeping_until_ms: AtomicU64,
    /// The number of applies. It shows whether a tick was applied.
    applies: AtomicU64,
    /// A tick was requested. So the next apply wakes the task, whatever the deadline is.
    is_tick_requested: AtomicBool,
    changed: Notify,
}

impl Timer {
    pub(crate) fn new() -> Self {
        Self {
            next_ms: AtomicU64::new(NEVER),
            sleeping_until_ms: AtomicU64::new(NEVER),
            applies: AtomicU64::new(0),
            is_tick_requested: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    /// Sets the next deadline after an apply.
    pub(crate) fn set(&self, next_ms: Option<u64>) {
        let next_ms = next_ms.unwrap_or(NEVER);
        // This needs sequential consistency, and the reverse order in `run`. So either this function sees the deadline
        // for which the task sleeps, or the task sees the new deadline before it sleeps.
        self.next_ms.store(next_ms, Ordering::SeqCst);
        self.applies.fetch_add(1, Ordering::SeqCst);
        let is_earlier = next_ms < self.sleeping_until_ms.load(Ordering::SeqCst);
        if is_earlier || self.is_tick_requested.load(Ordering::SeqCst) {
            self.changed.notify_one();
        }
    }

    pub(crate) fn has_deadline(&self) -> bool {
        self.next_ms.load(Ordering::SeqCst) != NEVER
    }

    /// Requests a tick whenever a deadline passes, and in quiet times. Never ends.
    pub(crate) async fn run(self: Arc<Self>, clock: Arc<LogClock>, proposer: Arc<Proposer>, quiet: QuietTicks) {
        loop {
            let applies = self.applies.load(Ordering::SeqCst);
            let next_ms = self.next_ms.load(Ordering::SeqCst);
            if next_ms <= clock.now_ms() {
                self.is_tick_requested.store(true, Ordering::SeqCst);
                proposer.request_tick();
                self.applied_since(applies, &clock).await;
                self.is_tick_requested.store(false, Ordering::SeqCst);
                continue;
            }
            self.sleeping_until_ms.store(next_ms, Ordering::SeqCst);
            if self.next_ms.load(Ordering::SeqCst) < next_ms {
                continue;
            }
            if next_ms == NEVER && !quiet.always {
                self.changed.notified().await;
                continue;
            }
            let quiet_ms = clock.now_ms().saturating_add(quiet.after_ms);
            tokio::select! {
                biased;
                () = clock.sleep_until(next_ms.min(quiet_ms)) => {
                    // A single node knows from its own clocks how much time has passed.
                    if self.applies.load(Ordering::SeqCst) == applies && !clock.is_alone() {
                        proposer.request_tick();
                    }
                }
                () = self.changed.notified() => {}
            }
        }
    }

    /// Waits until something was applied after `applies`, or until the tick may be lost.
    async fn applied_since(&self, applies: u64, clock: &LogClock) {
        let give_up = clock.sleep(TICK_RETRY_MS);
        tokio::pin!(give_up);
        while self.applies.load(Ordering::SeqCst) == applies {
            tokio::select! {
                    biased;
                () = &mut give_up => return,
                () = self.changed.notified() => {}
            }
        }
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
