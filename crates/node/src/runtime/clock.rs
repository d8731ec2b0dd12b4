//! The clock and the random numbers of the system. All other parts get the time and random bits with the command.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use willow_model::bugs::{self, Bug};

pub(crate) mod offsets;
#[cfg(all(test, feature = "sim"))]
pub(crate) mod skewed;

use crate::os;
use offsets::{Offset, Progress};

/// The longest single sleep. The wall clock may be changed meanwhile. So a deadline is noticed at most this much later.
const SLEEP_MAX_MS: u64 = 1_000;

/// If the clock is this far behind the log, a warning is logged, because the clock is or was wrong.
const BEHIND_MS: u64 = 10_000;

/// If the batches that a follower applies set its clock back by more than this, in ms, it asks the other members for the time.
const DOUBT_MS: i64 = 500;

/// How long the time goes on after a node has noticed that its group has no leader, in ms. A failover takes less.
const LEADERLESS_MS: u64 = 2_000;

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
/// last a little longer, but never shorter, even if the new leader's wall clock is wrong. A leader lets it run slightly faster until
/// it reaches its wall clock. If a group with deadlines stays without a leader, the time stands still.
///
/// A batch may be days old when a node applies it: after a restart, as a new member, or after a network partition. The clock is then
/// *in doubt*, until it has the [`Reading`] of a member that is not. A leader in doubt asks before it writes a batch.
///
/// The calendar does not need a steady time. Schedules and signed tokens go by the wall clock.
///
/// If this node is the only voter of a group, the time does not stand still while the node is down. After a restart, the
/// clocks of the computer say how much has passed: see [`Offset`].
#[derive(Debug)]
pub(crate) struct LogClock {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    is_only_voter: AtomicBool,
    /// This node leads, but is in doubt. It writes no batch meanwhile.
    is_held: AtomicBool,
    /// There is a new reason to ask the other members for the time.
    pub(crate) should_ask: Notify,
}

/// What a member knows of the time of a log. It is never too late for any batch up to `index`, so the latest reading is the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// The last entry that the member has applied.
    pub(crate) index: u64,
    pub(crate) log_ms: u64,
    pub(crate) is_in_doubt: bool,
}

#[derive(Debug, Default)]
struct State {
    /// The last known time of the log, and when it was.
    anchor: Anchor,
    /// The last entry from which the time was taken.
    index: u64,
    /// Whether this node has seen a time of the log, or has led it. Otherwise, it has only its wall clock, which others must not adopt.
    has_time: bool,
    /// The highest [`Anchor::zero_ms`] since the time was last known. `None` if it never was.
    known_zero_ms: Option<i64>,
    /// From when this node last ran, until it knows better.
    restarted: Option<Offset>,
    /// Another node has led the group since this one last did.
    is_following: bool,
    /// This node writes batches, so its time is that of the log.
    is_writing: bool,
    /// The monotonic time from which the clock stands still, because the group has no leader.
    stops_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Anchor {
    monotonic_ms: u64,
    log_ms: u64,
    /// The time that has passed since the clock last caught up, in ms.
    unused_ms: u64,
}

impl Anchor {
    const fn new(monotonic_ms: u64, log_ms: u64) -> Self {
        Self { monotonic_ms, log_ms, unused_ms: 0 }
    }

    /// The time of the log when the monotonic clock was 0. It changes only if the log's time does not run steadily.
    const fn zero_ms(self) -> i64 {
        self.log_ms.wrapping_sub(self.monotonic_ms) as i64
    }
}

impl State {
    fn is_in_doubt(&self) -> bool {
        !self.is_writing
            && self.known_zero_ms.is_none_or(|known_ms| known_ms.saturating_sub(self.anchor.zero_ms()) > DOUBT_MS)
    }

    /// Takes a later time, unless it does not account for all batches that this node has applied. One of them may come from a leader
    /// whose time was behind, and its leases would end early.
    fn adopt(&mut self, index: u64, anchor: Anchor) {
        if index >= self.index && anchor.zero_ms() > self.anchor.zero_ms() && !bugs::is_on(Bug::IdleClockSetBack) {
            self.anchor = anchor;
        }
    }

    /// The log had come at least as far as this node has noted before its restart.
    fn recall(&mut self, monotonic_ms: u64) {
        if let Some(Progress { index, log_ms }) = self.restarted.and_then(|offset| offset.progress) {
            self.adopt(index, Anchor::new(monotonic_ms, log_ms));
        }
    }

    /// Leaves out the time for which the clock has stood still.
    fn skip_standstill(&mut self, monotonic_ms: u64) {
        let Some(stops_at_ms) = self.stops_at_ms.filter(|at_ms| *at_ms < monotonic_ms) else { return };
        let Anchor { monotonic_ms: anchor_ms, log_ms, .. } = self.anchor;
        self.anchor =
            Anchor::new(monotonic_ms.max(anchor_ms), log_ms.saturating_add(stops_at_ms.saturating_sub(anchor_ms)));
    }

    fn go_on(&mut self, monotonic_ms: u64) {
        self.skip_standstill(monotonic_ms);
        self.stops_at_ms = None;
    }

    fn end_doubt(&mut self) {
        (self.known_zero_ms, self.restarted) = (Some(self.anchor.zero_ms()), None);
    }
}

impl LogClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let state = Mutex::new(State { anchor: Anchor::new(clock.monotonic_ms(), 0), ..State::default() });
        Self { clock, state, is_only_voter: false.into(), is_held: false.into(), should_ask: Notify::new() }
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
        self.state.lock().restarted = Some(offset);
    }

    /// This node begins to lead the group, and has applied everything before. If it is alone and has just started, the time continues
    /// by what has passed since the node last ran. Otherwise, a clock in doubt is held until [`LogClock::settle`].
    pub(crate) fn start_leading(&self) {
        let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
        let mut state = self.state.lock();
        let has_followed = std::mem::take(&mut state.is_following);
        state.go_on(monotonic_ms);
        state.has_time = true;
        if !self.is_alone() {
            state.is_writing = !state.is_in_doubt();
            self.is_held.store(!state.is_writing, Ordering::Relaxed);
            return self.should_ask.notify_one();
        }
        if let Some(offset) = state.restarted.filter(|_| !has_followed) {
            let log_ms = self.at(&mut state, monotonic_ms, wall_ms);
            let expected_ms = offset.log_ms(monotonic_ms, wall_ms);
            if expected_ms > log_ms {
                state.anchor = Anchor::new(monotonic_ms, expected_ms);
            } else if log_ms - expected_ms > BEHIND_MS {
                tracing::warn!(
                    behind_ms = log_ms - expected_ms,
                    "the clock of this computer is behind the time of the log, which continues from its own time"
                );
            }
        }
        state.end_doubt();
        state.is_writing = true;
    }

    /// This node does not lead any more.
    pub(crate) fn stop_leading(&self) {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.is_held.store(false, Ordering::Relaxed);
    }

    /// Sets whether the group has deadlines but no leader, as far as this node knows. Clients cannot renew their leases then. If
    /// only this node is cut off, its clock falls behind, and so comes into doubt.
    pub(crate) fn set_leaderless(&self, is_leaderless: bool) {
        let monotonic_ms = self.clock.monotonic_ms();
        let mut state = self.state.lock();
        if is_leaderless {
            state.stops_at_ms.get_or_insert_with(|| monotonic_ms.saturating_add(LEADERLESS_MS));
        } else if state.stops_at_ms.is_some() {
            state.go_on(monotonic_ms);
            self.should_ask.notify_one();
        }
    }

    /// The other node that leads the group has the time.
    pub(crate) fn follow(&self) {
        self.state.lock().is_following = true;
        self.should_ask.notify_one();
    }

    /// Whether the time may be far behind that of the other members.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.state.lock().is_in_doubt()
    }

    /// Whether this node leads, but must ask the other members for the time before it writes a batch.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Acquire)
    }

    /// What this node knows. It had applied the entry `index` before this call.
    pub(crate) fn reading(&self, index: u64) -> Reading {
        let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
        let mut state = self.state.lock();
        if !state.has_time && !bugs::is_on(Bug::EmptyReplicaTellsTime) {
            return Reading { index, log_ms: 0, is_in_doubt: true };
        }
        state.recall(monotonic_ms);
        Reading { index, log_ms: self.at(&mut state, monotonic_ms, wall_ms), is_in_doubt: state.is_in_doubt() }
    }

    /// Takes the reading of another member.
    pub(crate) fn learn(&self, reading: Reading) {
        let anchor = Anchor::new(self.clock.monotonic_ms(), reading.log_ms);
        let mut state = self.state.lock();
        if !state.is_in_doubt() {
            return;
        }
        state.adopt(reading.index, anchor);
        if !reading.is_in_doubt {
            (state.known_zero_ms, state.restarted) = (Some(anchor.zero_ms()), None);
        }
    }

    /// The last batch was new when this node applied it.
    pub(crate) fn trust_last_batch(&self) {
        self.state.lock().end_doubt();
    }

    /// This leader has asked all members. If none knew the time, all were down, and it continues from where the log had come. The
    /// downtime counts only if it can end nothing, and if the monotonic clock has measured it: wall clocks may be wrong after a boot.
    pub(crate) fn settle(&self, has_deadlines: bool) {
        let monotonic_ms = self.clock.monotonic_ms();
        let mut state = self.state.lock();
        if !self.is_held() {
            return;
        }
        state.recall(monotonic_ms);
        if let Some(Offset { zero_ms: Some(zero_ms), progress: Some(progress), .. }) = state.restarted
            && !has_deadlines
        {
            state.adopt(progress.index, Anchor::new(monotonic_ms, zero_ms.saturating_add(monotonic_ms)));
        }
        state.end_doubt();
        state.is_writing = true;
        self.is_held.store(false, Ordering::Release);
    }

    /// The current time of the log.
    pub(crate) fn now_ms(&self) -> u64 {
        let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
        self.at(&mut self.state.lock(), monotonic_ms, wall_ms)
    }

    /// What a restart needs to know. This node had applied the entry `index` before this call.
    pub(crate) fn offset(&self, index: u64) -> Offset {
        let (monotonic_ms, wall_ms) = (self.clock.monotonic_ms(), self.clock.now_ms());
        let mut state = self.state.lock();
        if let Some(offset) = state.restarted {
            return offset;
        }
        let log_ms = self.at(&mut state, monotonic_ms, wall_ms);
        Offset {
            behind_ms: wall_ms.saturating_sub(log_ms),
            zero_ms: Some(log_ms.saturating_sub(monotonic_ms)),
            progress: (state.has_time && !self.is_alone()).then_some(Progress { index, log_ms }),
        }
    }

    fn at(&self, state: &mut State, monotonic_ms: u64, wall_ms: u64) -> u64 {
        state.skip_standstill(monotonic_ms);
        let anchor = state.anchor;
        // Another thread may have read the monotonic clock later, and taken the lock first.
        let monotonic_ms = monotonic_ms.max(anchor.monotonic_ms);
        let passed_ms = monotonic_ms - anchor.monotonic_ms;
        let steady_ms = anchor.log_ms.saturating_add(passed_ms);
        // A log without any batch has no time yet.
        let is_free = anchor.log_ms == 0
            || wall_ms.saturating_sub(steady_ms) > UNSET_MS && self.is_alone() && state.restarted.is_none()
            || bugs::is_on(Bug::LeaseShortenedOnFailover);
        // Otherwise, the readings of a follower would spread its wrong wall clock.
        let behind_ms = if state.is_following && !is_free { 0 } else { wall_ms.saturating_sub(steady_ms) };
        let unused_ms = anchor.unused_ms.saturating_add(passed_ms).min(SLEW * SLEW_MAX_MS);
        let caught_up_ms = if is_free { behind_ms } else { behind_ms.min(unused_ms / SLEW) };
        let unused_ms = unused_ms.saturating_sub(caught_up_ms.saturating_mul(SLEW));
        state.anchor = Anchor { monotonic_ms, log_ms: steady_ms.saturating_add(caught_up_ms), unused_ms };
        state.anchor.log_ms
    }

    /// Continues from the entry `index`, which has the time `log_ms`. Another node has written it, or this node before its start.
    pub(crate) fn observe(&self, index: u64, log_ms: u64) {
        let anchor = Anchor::new(self.clock.monotonic_ms(), log_ms);
        let mut state = self.state.lock();
        let was_in_doubt = state.is_in_doubt();
        let before_ms = state.anchor.zero_ms();
        state.known_zero_ms = state.known_zero_ms.map(|known_ms| known_ms.max(before_ms));
        (state.anchor, state.index, state.stops_at_ms, state.has_time) = (anchor, index, None, true);
        if state.is_in_doubt() && !was_in_doubt {
            self.should_ask.notify_one();
        }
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
