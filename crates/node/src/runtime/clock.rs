//! The clock and the random numbers of the system. All other parts get the time and random bits with the command.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::sync::watch;
use willow_model::bugs::{self, Bug};

pub(crate) mod offsets;

use crate::os;
use offsets::Offset;

/// The longest single sleep. The wall clock may be changed meanwhile. So a deadline is noticed at most this much later.
const SLEEP_MAX_MS: u64 = 1_000;

/// If the clock is this far behind the log, a warning is logged, because the clock is or was wrong.
const BEHIND_MS: u64 = 10_000;

/// How much faster than real time the log's clock may run to catch up with the leader's wall clock: by one part in this
/// many. This shortens a lease by less than the margin that clients keep.
const SLEW: u64 = 200;
/// The most that a leader catches up at once, in ms. If its wall clock jumps, the time of the log must not jump, too.
const SLEW_MAX_MS: u64 = 1;

/// If the wall clock of a single node is set forward by more than this, it had no time at the start, as a small computer without a
/// battery. Then the log takes the new time at once.
const UNSET_MS: u64 = 24 * 60 * 60 * 1000;

/// A future that ends after a sleep.
pub type Sleep<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// A source of time.
pub trait Clock: Debug + Send + Sync + 'static {
    /// The wall clock, in ms since the Unix epoch. It may be wrong, and may be changed at any time.
    fn now_ms(&self) -> u64;

    /// The time since some moment, in ms. It never goes back, and it cannot be set. Time in which the computer slept counts,
    /// because the leases of others go on.
    fn monotonic_ms(&self) -> u64;

    /// Waits until [`Clock::monotonic_ms`] has grown by `ms`.
    fn sleep(&self, ms: u64) -> Sleep<'_>;

    /// Stands for the time since this computer was started. If it is the same after a restart of the node, [`Clock::monotonic_ms`] has
    /// gone on in between. `None` if this is not known.
    fn boot(&self) -> Option<String> {
        None
    }
}

/// The computer's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO))
    }

    fn monotonic_ms(&self) -> u64 {
        os::elapsed_ms()
    }

    fn sleep(&self, ms: u64) -> Sleep<'_> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn boot(&self) -> Option<String> {
        os::boot_id()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A clock for tests. It moves only with [`ManualClock::advance`].
#[derive(Debug)]
pub struct ManualClock {
    now_ms: watch::Sender<u64>,
}

impl ManualClock {
    /// A clock that shows `now_ms`.
    #[must_use]
    pub fn new(now_ms: u64) -> Self {
        Self { now_ms: watch::Sender::new(now_ms) }
    }

    /// Moves the clock forward, and wakes the tasks that have waited for this time.
    pub fn advance(&self, ms: u64) {
        self.now_ms.send_modify(|now_ms| *now_ms = now_ms.saturating_add(ms));
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        *self.now_ms.borrow()
    }

    fn monotonic_ms(&self) -> u64 {
        *self.now_ms.borrow()
    }

    fn sleep(&self, ms: u64) -> Sleep<'_> {
        let mut now_ms = self.now_ms.subscribe();
        let at_ms = self.now_ms().saturating_add(ms);
        Box::pin(async move {
            // The sender belongs to `self`, which outlives this future. So the channel cannot close.
            let _reached = now_ms.wait_for(|now_ms| *now_ms >= at_ms).await;
        })
    }
}

/// The time of a group's log, in ms since the Unix epoch. The leader writes it into batches, and all deadlines use it.
///
/// It continues from the last batch that was applied, by the time that has passed on this computer since. So a new
/// leader continues where the old one was, minus the time that the batch needed to get here. After a failover, leases
/// last a little longer, but never shorter, even if the new leader's wall clock is wrong. Without a leader, the time
/// stands still. A leader lets it run slightly faster until it reaches its wall clock.
///
/// The calendar does not need a steady time. Schedules and signed tokens go by the wall clock.
///
/// If this node is the only voter of a group, the time does not stand still while the node is down. After a restart, the
/// clocks of the computer say how much has passed: see [`Offset`].
#[derive(Debug)]
pub(crate) struct LogClock {
    clock: Arc<dyn Clock>,
    /// The last known time of the log, and when it was.
    anchor: Mutex<Anchor>,
    is_only_voter: AtomicBool,
    /// After a restart, until this node leads.
    restarted: Mutex<Option<Offset>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Anchor {
    monotonic_ms: u64,
    log_ms: u64,
    /// The time that has passed since the clock last caught up, in ms.
    unused_ms: u64,
}

impl LogClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let anchor = Anchor { monotonic_ms: clock.monotonic_ms(), ..Anchor::default() };
        let (anchor, restarted) = (Mutex::new(anchor), Mutex::default());
        Self { clock, anchor, is_only_voter: AtomicBool::new(false), restarted }
    }

    /// Sets whether this node is the only voter of the group, and the only node of the cluster.
    pub(crate) fn set_only_voter(&self, is_only_voter: bool) {
        self.is_only_voter.store(is_only_voter, Ordering::Relaxed);
    }

    /// Whether this node is the only voter of the group, and the only node of the cluster.
    pub(crate) fn is_alone(&self) -> bool {
        self.is_only_voter.load(Ordering::Relaxed)
    }

    /// This node has just started, with data. `offset` is from when it last ran.
    pub(crate) fn restarted(&self, offset: Offset) {
        *self.restarted.lock() = Some(offset);
    }

    /// This node begins to lead the group, and has applied everything before. If it is the only voter and has just started, the
    /// time continues by what has passed since the node last ran.
    pub(crate) fn start_leading(&self) {
        let restarted = self.restarted.lock().take();
        let Some(offset) = restarted.filter(|_| self.is_alone()) else { return };
        let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
        let (log_ms, expected_ms) = (self.at(monotonic_ms, wall_ms), offset.log_ms(monotonic_ms, wall_ms));
        if expected_ms > log_ms {
            *self.anchor.lock() = Anchor { monotonic_ms, log_ms: expected_ms, unused_ms: 0 };
        } else if log_ms - expected_ms > BEHIND_MS {
            tracing::warn!(
                behind_ms = log_ms - expected_ms,
                "the clock of this computer is behind the time of the log, which continues from its own time"
            );
        }
    }

    /// The other node that leads the group has the time.
    pub(crate) fn follow(&self) {
        *self.restarted.lock() = None;
    }

    /// The current time of the log.
    pub(crate) fn now_ms(&self) -> u64 {
        self.at(self.clock.monotonic_ms(), self.clock.now_ms())
    }

    /// How the time of the log compares with the clocks, if a restart needs to know this.
    pub(crate) fn offset(&self) -> Option<Offset> {
        let is_needed = self.is_alone() && self.restarted.lock().is_none();
        is_needed.then(|| {
            let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
            let log_ms = self.at(monotonic_ms, wall_ms);
            let zero_ms = Some(log_ms.saturating_sub(monotonic_ms));
            Offset { behind_ms: wall_ms.saturating_sub(log_ms), zero_ms }
        })
    }

    fn at(&self, monotonic_ms: u64, wall_ms: u64) -> u64 {
        let mut anchor = self.anchor.lock();
        let passed_ms = monotonic_ms.saturating_sub(anchor.monotonic_ms);
        let steady_ms = anchor.log_ms.saturating_add(passed_ms);
        let behind_ms = wall_ms.saturating_sub(steady_ms);
        // A log without any batch has no time yet.
        let is_free = anchor.log_ms == 0
            || behind_ms > UNSET_MS && self.is_alone() && self.restarted.lock().is_none()
            || bugs::is_on(Bug::LeaseShortenedOnFailover);
        let unused_ms = anchor.unused_ms.saturating_add(passed_ms).min(SLEW * SLEW_MAX_MS);
        let caught_up_ms = if is_free { behind_ms } else { behind_ms.min(unused_ms / SLEW) };
        let unused_ms = unused_ms.saturating_sub(caught_up_ms.saturating_mul(SLEW));
        *anchor = Anchor { monotonic_ms, log_ms: steady_ms.saturating_add(caught_up_ms), unused_ms };
        anchor.log_ms
    }

    /// Continues from a batch with the time `log_ms`. Another node has written it, or this node before its start.
    pub(crate) fn observe(&self, log_ms: u64) {
        *self.anchor.lock() = Anchor { monotonic_ms: self.clock.monotonic_ms(), log_ms, unused_ms: 0 };
    }

    /// Waits until [`LogClock::now_ms`] has reached `at_ms`.
    pub(crate) async fn sleep_until(&self, at_ms: u64) {
        loop {
            let now_ms = self.now_ms();
            if now_ms >= at_ms {
                return;
            }
            self.clock.sleep((at_ms - now_ms).min(SLEEP_MAX_MS)).await;
        }
    }

    /// Waits for `ms`.
    pub(crate) async fn sleep(&self, ms: u64) {
        self.clock.sleep(ms).await;
    }

    /// See [`Clock::monotonic_ms`].
    pub(crate) fn monotonic_ms(&self) -> u64 {
        self.clock.monotonic_ms()
    }
}

/// The source of the random bits in an [`willow_core::Envelope`].
pub trait Entropy: Debug + Send + Sync + 'static {
    /// 128 new random bits.
    fn draw(&self) -> u128;
}

/// A number for something that other nodes refer to. A late message about something else does not fit it, not even if it
/// comes from before a restart.
pub(crate) fn unique_number(entropy: &dyn Entropy) -> u64 {
    entropy.draw() as u64
}

/// 256 new random bits.
pub(crate) fn secret(entropy: &dyn Entropy) -> [u8; 32] {
    let mut secret = [0; 32];
    secret[..16].copy_from_slice(&entropy.draw().to_le_bytes());
    secret[16..].copy_from_slice(&entropy.draw().to_le_bytes());
    secret
}

/// Cryptographically secure random bits.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn draw(&self) -> u128 {
        rand::random()
    }
}

#[cfg(test)]
mod tests;
