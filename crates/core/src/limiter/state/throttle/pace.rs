//! Spreads starts evenly, as a leaky bucket in integers: a start adds its amount times the window, and each millisecond drains the limit.

use serde::{Deserialize, Serialize};

use crate::time_shift::shift_fields;

/// A start that is late by at most this many ms does not delay the next. Otherwise, each round trip would cost throughput. Only a
/// bucket in which work has waited gets all of it.
const SLACK_MS: u128 = 100;
const IDLE_SLACK_MS: u128 = 20;
/// How long work counts as waiting after the pace has let it start, in ms.
const BACKLOG_MS: u64 = 1_000;

/// `limit` in `per_ms`, and at most `burst` at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    pub(super) limit: u64,
    pub(super) per_ms: u64,
    pub(super) burst: u64,
}

impl Rate {
    fn per_unit(self) -> u128 {
        self.per_ms.into()
    }

    /// What drains in 1 ms.
    fn drain(self) -> u128 {
        self.limit.max(1).into()
    }

    fn slack(self) -> u128 {
        SLACK_MS * self.drain()
    }

    /// Work starts up to this level.
    fn threshold(self) -> u128 {
        u128::from(self.burst.saturating_sub(1)) * self.per_unit() + self.slack()
    }
}

/// The level of the bucket at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Pace {
    level: u128,
    at_ms: u64,
    /// Until then, work counts as waiting.
    backlog_until_ms: u64,
}

shift_fields!(Pace { level, at_ms: log_time, backlog_until_ms: log_time });

impl Pace {
    /// Like the window, the pace forgets any amount after `per_ms`, also if its rate has fallen since.
    fn bounded_level(self, rate: Rate) -> u128 {
        self.level.min(rate.threshold() + rate.per_unit() * rate.drain())
    }

    pub(super) fn level_at(self, rate: Rate, now_ms: u64) -> u128 {
        self.bounded_level(rate).saturating_sub(u128::from(now_ms.saturating_sub(self.at_ms)) * rate.drain())
    }

    pub(super) fn drain(&mut self, rate: Rate, now_ms: u64) {
        (self.level, self.at_ms) = (self.level_at(rate, now_ms), self.at_ms.max(now_ms));
    }

    /// The level on which the next start builds. One that is later than the slack begins afresh, unless starts are due more often than
    /// anybody could take them one by one.
    fn level_for_start(self, rate: Rate, now_ms: u64) -> u128 {
        let slack = rate.drain() * if self.has_backlog(now_ms) { SLACK_MS } else { IDLE_SLACK_MS };
        match (self.level_at(rate, now_ms), rate.slack() - slack) {
            (level, least) if level > least => level,
            (_, least) if rate.per_unit() < slack => least,
            _ => rate.slack(),
        }
    }

    /// Work waits for the next start.
    pub(super) fn note_backlog(&mut self, rate: Rate, now_ms: u64) {
        if self.opens_ms(rate) > now_ms {
            self.backlog_until_ms = self.opens_ms(rate).saturating_add(BACKLOG_MS);
        }
    }

    const fn has_backlog(self, now_ms: u64) -> bool {
        now_ms < self.backlog_until_ms
    }

    /// Call [`Pace::drain`] first.
    pub(super) fn charge(&mut self, rate: Rate, amount: u64) {
        self.level = self.level_for_start(rate, self.at_ms) + u128::from(amount) * rate.per_unit();
        self.level = self.bounded_level(rate);
    }

    /// The same backlog of starts at another rate.
    pub(super) fn converted(self, old: Rate, new: Rate) -> Self {
        let starts = self.bounded_level(old).saturating_sub(old.slack());
        Self { level: new.slack() + starts.saturating_mul(new.per_unit()) / old.per_unit(), ..self }
    }

    pub(super) fn refund(&mut self, amount: u64, per_ms: u64) {
        self.level = self.level.saturating_sub(u128::from(amount) * u128::from(per_ms));
    }

    /// How many starts of amount 1 are due.
    pub(super) fn allowance(self, rate: Rate, now_ms: u64) -> u64 {
        let free = rate.threshold().checked_sub(self.level_for_start(rate, now_ms));
        free.map_or(0, |free| u64::try_from(free / rate.per_unit() + 1).unwrap_or(u64::MAX))
    }

    /// When the next start is due.
    pub(super) fn opens_ms(self, rate: Rate) -> u64 {
        match self.bounded_level(rate).saturating_sub(rate.threshold()).div_ceil(rate.drain()) {
            0 => 0,
            wait_ms => self.at_ms.saturating_add(u64::try_from(wait_ms).unwrap_or(u64::MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the starts of a caller who tries as often as it can, every `step_ms`.
    fn starts(rate: Rate, step_ms: usize, until_ms: u64) -> Vec<u64> {
        let (mut pace, mut starts) = (Pace::default(), Vec::new());
        for now_ms in (0..until_ms).step_by(step_ms) {
            while pace.allowance(rate, now_ms) > 0 {
                pace.drain(rate, now_ms);
                pace.charge(rate, 1);
                starts.push(now_ms);
            }
            pace.note_backlog(rate, now_ms);
            assert!(pace.opens_ms(rate) > now_ms && pace.allowance(rate, pace.opens_ms(rate)) > 0);
        }
        starts
    }

    #[test]
    fn starts_are_evenly_spaced_after_their_burst() {
        let rate = Rate { limit: 100, per_ms: 60_000, burst: 1 };
        assert_eq!(starts(rate, 1, 2000), [0, 600, 1200, 1800]);
        assert_eq!(starts(Rate { burst: 3, ..rate }, 1, 1300), [0, 0, 0, 600, 1200]);
    }

    #[test]
    fn a_start_delays_the_next_by_at_most_a_window_after_the_rate_has_fallen() {
        let (mut pace, rate) = (Pace::default(), Rate { limit: 100_000, per_ms: 2000, burst: 1 });
        pace.charge(rate, 90_000);
        let lower = Rate { limit: 100, ..rate };
        assert_eq!((pace.opens_ms(lower), pace.allowance(lower, 1999), pace.allowance(lower, 2000)), (2000, 0, 1));
    }

    #[test]
    fn a_caller_with_a_round_trip_gets_the_whole_rate() {
        for limit in [7, 90, 10_000] {
            let count = starts(Rate { limit, per_ms: 1000, burst: 1 }, 73, 10_002).len() as u64;
            assert!(count.abs_diff(10 * limit) <= 2 + limit / 40, "{count} starts at {limit} per second");
        }
    }
}
