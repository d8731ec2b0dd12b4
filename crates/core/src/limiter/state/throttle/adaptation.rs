//! The control law of an adaptive bucket, and its circuit breaker.
//!
//! ```text
//!   limit   peak ┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄╱│┄┄┄┄┄┄┄    a decrease takes 10 %, or half if it is the first or the fourth in a row
//!               │    ___──────────╯ │  __──     each round then closes half of the distance to the peak, waits below it,
//!               │_──╯               │─╯         and adds half of the distance beyond it
//!
//!   closed ── 5 × down ──► open ── backoff ──► probing ── success, overloaded ──► closed, at the smallest limit
//!                           ▲                     │
//!                           └── any other end ────┘
//! ```
//! Only work that started after the last decrease, or after the breaker last changed, moves the limit or the breaker.

use serde::{Deserialize, Serialize};
use willow_model::{
    Revision,
    bugs::{self, Bug},
};

use crate::{
    time_shift::shift_fields,
    types::limit::flow::{AdaptiveView, BreakerState},
};

/// So many `down` reports in a row open the breaker.
const DOWNS: u8 = 5;
/// The delay before the first probe, in ms. It doubles up to a sixteenth of the outage so far, within these bounds.
const FIRST_PROBE_MS: u64 = 1_000;
const LONGEST_PROBE_MS: (u64, u64) = (4_000, 60_000);
/// The longest that an item waits because it was a probe, in ms.
const PROBE_REST_MS: u64 = 15 * 60_000;
/// The longest pause that a signal can ask for, in ms.
const PAUSE_MAX_MS: u64 = 3_600_000;
/// A round of a rate limit is what starts in this time, in ms.
const ROUND_MS: u64 = 250;
/// Successes just below the peak before it is tried again. So about 1 call in this many is refused.
const PLATEAU: u64 = 64;
/// If nothing starts or ends for this long while work waits, the limit grows by a step, in ms. Otherwise, long jobs would hardly
/// ever raise it, and a job that waits for another under the same limit would wait for ever.
const QUIET_MS: u64 = 60_000;
/// After this time without activity, a bucket is back at its ceiling, in ms.
const EXPIRY_MS: u64 = 10 * 60_000;
/// The points of the history, and the age of the oldest, in ms.
const HISTORY: usize = 64;
const HISTORY_MS: u64 = 30 * 60_000;

/// A point in the log: its time, and its revision, which orders one millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::limiter) struct Mark(pub(in crate::limiter) u64, pub(in crate::limiter) Revision);

/// The work that reports, and the state of its bucket.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct Load {
    pub(in crate::limiter) started: Mark,
    /// What the work counts here. At least 1.
    pub(in crate::limiter) amount: u64,
    /// What is in use with it, or the rate at which work has started lately.
    pub(in crate::limiter) level: u64,
    /// Whether it is the only work that runs in the bucket.
    pub(in crate::limiter) is_alone: bool,
    pub(in crate::limiter) ceiling: u64,
    pub(in crate::limiter) per_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Breaker {
    opened_ms: u64,
    failed_probes: u64,
    is_probing: bool,
}

impl Breaker {
    fn backoff_ms(self, now_ms: u64) -> u64 {
        let longest_ms = (now_ms.saturating_sub(self.opened_ms) / 16).clamp(LONGEST_PROBE_MS.0, LONGEST_PROBE_MS.1);
        (FIRST_PROBE_MS << self.failed_probes.min(16)).min(longest_ms)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Point {
    at_ms: u64,
    limit: u64,
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Adaptation {
    /// `None` at the ceiling, which may change.
    lowered_to: Option<u64>,
    lowered_ms: u64,
    /// The level that was last refused. 0 if none was.
    peak: u64,
    /// The last decrease, or change of the breaker.
    changed: Mark,
    /// The most that has run at once since then. A refusal may be reported after the successes beside it.
    most_running: u64,
    /// Decreases without a success in between.
    decreases: u8,
    /// What ran at the last decrease, and has not been refused since: an upper bound of the capacity.
    unrefused: u64,
    /// When it last held work back.
    held_back: Mark,
    /// The amount of the successes since the limit last changed.
    succeeded: u64,
    downs: u8,
    breaker: Option<Breaker>,
    paused_until_ms: u64,
    active_ms: u64,
    history: Vec<Point>,
}

shift_fields! {
    Breaker { opened_ms: log_time, failed_probes: count, is_probing }
    Point { at_ms: log_time, limit: count }
    Adaptation {
        lowered_to: count, lowered_ms: log_time, peak: count, changed, most_running: count, held_back, decreases, unrefused: count, succeeded: count,
        downs, breaker, paused_until_ms: log_time, active_ms: log_time, history,
    }
}

impl Adaptation {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { active_ms: now_ms, ..Self::default() }
    }

    /// The limit while the breaker is closed.
    pub(super) fn limit(&self, ceiling: u64) -> u64 {
        self.lowered_to.map_or(ceiling, |limit| limit.min(ceiling))
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.breaker.is_none()
    }

    pub(super) const fn paused_until_ms(&self) -> u64 {
        self.paused_until_ms
    }

    pub(super) fn expires_ms(&self) -> u64 {
        self.active_ms.max(self.paused_until_ms).saturating_add(EXPIRY_MS)
    }

    /// The allowance during a pause, or while the breaker is not closed. A probe is gone if nothing is `running`.
    pub(super) fn interruption(&self, running: u64, now_ms: u64) -> Option<u64> {
        if now_ms < self.paused_until_ms {
            return Some(0);
        }
        let is_probing = |it: Breaker| it.is_probing && running > 0 && !bugs::is_on(Bug::BreakerProbesWithAll);
        self.breaker.map(|breaker| u64::from(!is_probing(breaker)))
    }

    pub(super) fn note_start(&mut self, will_report: bool, now_ms: u64) {
        match &mut self.breaker {
            Some(breaker) if will_report => breaker.is_probing = true,
            // It uses up a turn, but cannot keep the state alive.
            Some(breaker) => self.paused_until_ms = now_ms.saturating_add(breaker.backoff_ms(now_ms)),
            None => {}
        }
        if will_report {
            self.active_ms = now_ms;
        }
    }

    pub(super) fn note_running(&mut self, running: u64) {
        self.most_running = self.most_running.max(running);
    }

    pub(super) fn note_held_back(&mut self, now: Mark) {
        self.held_back = now;
    }

    /// Work has succeeded. The limit grows only if it `holds_back` other work, or has done so while this one ran.
    pub(in crate::limiter) fn succeeded(&mut self, load: Load, holds_back: bool, now: Mark) {
        // Refusals return much sooner than successes, so older work must end a series of decreases, too.
        (self.active_ms, self.decreases) = (now.0, 0);
        if load.started < self.changed || self.close_breaker(load, now) {
            return;
        }
        self.downs = 0;
        let Some(limit) = self.lowered_to.filter(|_| holds_back || self.held_back >= load.started) else { return };
        self.succeeded = self.succeeded.saturating_add(load.amount);
        let round =
            load.per_ms.map_or(limit, |per_ms| scaled(limit, ROUND_MS, per_ms).max(load.amount.saturating_mul(2)));
        let plateau = PLATEAU.saturating_mul(load.amount).clamp(round.saturating_mul(2), round.saturating_mul(8));
        let reaches_peak = limit < self.peak && self.next_limit(limit) >= self.peak;
        if self.succeeded >= if reaches_peak { plateau } else { round } {
            self.set_limit(self.next_limit(limit), load.ceiling, now.0);
        }
    }

    fn next_limit(&self, limit: u64) -> u64 {
        limit.saturating_add((limit.abs_diff(self.peak) / 2).min(limit).max(limit / 32).max(1))
    }

    pub(in crate::limiter) fn overloaded(&mut self, load: Load, retry_after_ms: Option<u64>, now: Mark) {
        self.active_ms = now.0;
        if load.started < self.changed && !bugs::is_on(Bug::EveryRefusalLowers) {
            self.unrefused = self.unrefused.saturating_sub(load.amount);
        } else if !self.close_breaker(load, now) {
            self.decrease(load, now);
        }
        // A concurrency limit that still gets calls through would lose most of its throughput to pauses.
        if load.per_ms.is_some() || load.is_alone || self.decreases > 1 {
            self.pause(retry_after_ms, now.0);
        }
    }

    fn decrease(&mut self, load: Load, now: Mark) {
        let most_running = std::mem::take(&mut self.most_running);
        let reached = if load.per_ms.is_some() { load.level } else { load.level.max(most_running) };
        let mut level = self.limit(load.ceiling).min(reached);
        if self.decreases > 0 && load.per_ms.is_none() {
            level = level.min(self.unrefused.saturating_add(load.amount));
        }
        let is_far_off = self.peak == 0 || self.decreases >= 3;
        let lowered = if is_far_off { level / 2 } else { scaled(level, 9, 10) };
        (self.peak, self.unrefused) = (level.max(1), reached.saturating_sub(load.amount));
        (self.decreases, self.downs) = (self.decreases.saturating_add(1), 0);
        (self.changed, self.lowered_ms) = (now, now.0);
        self.set_limit(lowered.max(load.amount).min(self.limit(load.ceiling)), load.ceiling, now.0);
    }

    /// Returns how long the item must wait, in ms. The longer the outage, the more other items are tried before a probe is again, so
    /// that no number of items which fail by themselves can keep the breaker open.
    pub(in crate::limiter) fn down(&mut self, load: Load, retry_after_ms: Option<u64>, now: Mark) -> u64 {
        self.active_ms = now.0;
        if load.started < self.changed {
            return 0;
        }
        self.pause(retry_after_ms, now.0);
        if let Some(breaker) = self.breaker {
            let next_probe_ms = self.paused_until_ms.saturating_sub(now.0);
            let rest_ms = (now.0.saturating_sub(breaker.opened_ms) / 2).max(3 * breaker.backoff_ms(now.0));
            return next_probe_ms + rest_ms.min(PROBE_REST_MS);
        }
        self.downs += 1;
        if self.downs == DOWNS {
            self.breaker = Some(Breaker { opened_ms: now.0, failed_probes: 0, is_probing: false });
            (self.changed, self.lowered_ms, self.downs) = (now, now.0, 0);
            self.peak = self.peak.max(self.limit(load.ceiling));
            self.pause(Some(FIRST_PROBE_MS), now.0);
            self.record(0, load.ceiling, now.0);
        }
        0
    }

    /// Whether work that started then is the probe.
    pub(in crate::limiter) fn is_probe(&self, started: Mark) -> bool {
        self.breaker.is_some_and(|breaker| breaker.is_probing) && started >= self.changed
    }

    /// The probe has ended, and has not closed the breaker.
    pub(in crate::limiter) fn end_probe(&mut self, now_ms: u64) {
        let Some(breaker) = &mut self.breaker else { return };
        (breaker.is_probing, breaker.failed_probes) = (false, breaker.failed_probes + 1);
        let backoff_ms = breaker.backoff_ms(now_ms);
        self.pause(Some(backoff_ms), now_ms);
    }

    /// Returns whether it was open.
    fn close_breaker(&mut self, load: Load, now: Mark) -> bool {
        if self.breaker.take().is_none() {
            return false;
        }
        (self.changed, self.decreases, self.most_running) = (now, 0, 0);
        let start = if load.per_ms.is_some() { self.limit(load.ceiling) / 16 } else { 0 };
        self.set_limit(start.max(load.amount), load.ceiling, now.0);
        true
    }

    fn pause(&mut self, for_ms: Option<u64>, now_ms: u64) {
        let until_ms = for_ms.map_or(0, |ms| now_ms.saturating_add(ms.min(PAUSE_MAX_MS)));
        self.paused_until_ms = self.paused_until_ms.max(until_ms);
    }

    /// When [`Adaptation::note_quiet`] is due, if work waits.
    pub(in crate::limiter) const fn quiet_ms(&self) -> u64 {
        self.active_ms.saturating_add(QUIET_MS)
    }

    /// Work has waited, and nothing else has happened.
    pub(in crate::limiter) fn note_quiet(&mut self, holds_back: bool, ceiling: u64, now_ms: u64) {
        self.active_ms = now_ms;
        if let Some(limit) =
            self.lowered_to.filter(|_| holds_back && self.is_closed() && now_ms >= self.paused_until_ms)
        {
            self.set_limit(self.next_limit(limit), ceiling, now_ms);
        }
    }

    fn set_limit(&mut self, limit: u64, ceiling: u64, now_ms: u64) {
        (self.lowered_to, self.succeeded) = ((limit < ceiling).then_some(limit), 0);
        self.record(limit.min(ceiling), ceiling, now_ms);
    }

    fn record(&mut self, limit: u64, ceiling: u64, now_ms: u64) {
        if self.history.is_empty() {
            self.history.push(Point { at_ms: now_ms, limit: ceiling });
        }
        self.history.push(Point { at_ms: now_ms, limit });
        let outdated =
            self.history.iter().skip(1).take_while(|it| it.at_ms.saturating_add(HISTORY_MS) < now_ms).count();
        self.history.drain(..outdated);
        if self.history.len() > HISTORY {
            // The step that matters least to a chart: short, and small.
            let area = |at: &usize| {
                let [before, point, after] = [at - 1, *at, at + 1].map(|at| self.history[at]);
                u128::from(after.at_ms.saturating_sub(point.at_ms)) * u128::from(point.limit.abs_diff(before.limit))
            };
            let least = (1..HISTORY).min_by_key(area).unwrap_or_default();
            self.history.remove(least);
        }
    }

    /// `None` until something has changed.
    pub(in crate::limiter) fn view(&self, ceiling: u64, with_history: bool, now_ms: u64) -> Option<AdaptiveView> {
        let resumes_in_ms = self.paused_until_ms.checked_sub(now_ms).filter(|ms| *ms > 0);
        let (limit, breaker) = match self.breaker {
            None => (self.limit(ceiling), BreakerState::Closed),
            Some(Breaker { is_probing: false, .. }) => (0, BreakerState::Open),
            Some(Breaker { is_probing: true, .. }) => (0, BreakerState::Probing),
        };
        let points = self.history.iter().filter(|_| with_history);
        (!self.history.is_empty() || resumes_in_ms.is_some()).then(|| AdaptiveView {
            limit,
            lowered_ago_ms: (limit < ceiling).then(|| now_ms.saturating_sub(self.lowered_ms)),
            breaker,
            resumes_in_ms,
            history: points.map(|it| (now_ms.saturating_sub(it.at_ms), it.limit)).collect(),
        })
    }
}

/// `amount * times / per`, rounded down.
pub(in crate::limiter) fn scaled(amount: u64, times: u64, per: u64) -> u64 {
    u64::try_from(u128::from(amount) * u128::from(times) / u128::from(per.max(1))).unwrap_or(u64::MAX)
}
