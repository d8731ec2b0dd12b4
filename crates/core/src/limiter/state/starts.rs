//! What has started under a limit with a window: when, and how much.
//!
//! ```text
//!          ├──────── window ────────┤ now
//!   3   1  │ 2      1   5      1    │          12 started in all, 9 of them count
//!   forgotten
//! ```
//! Up to [`limits::STARTS`] starts are exact. If there are more, neighbours count together, with the time of the last one. So
//! there may be less capacity than the limit allows, for a moment, but never more.

use serde::{Deserialize, Serialize};
use willow_model::bugs::{self, Bug};

use crate::{
    limits,
    time_shift::{Shift, TimeShift, shift_fields},
};

/// The window of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::limiter) struct Window {
    /// Its length.
    pub(in crate::limiter) per_ms: u64,
    /// What started before this time does not count: see [`super::rows::RuleWindow`].
    pub(in crate::limiter) from_ms: u64,
    /// Of a window of the calendar: when everything leaves it.
    pub(in crate::limiter) until_ms: Option<u64>,
}

impl Window {
    pub(in crate::limiter) const fn sliding(per_ms: u64, from_ms: u64) -> Self {
        Self { per_ms, from_ms, until_ms: None }
    }

    /// When something that starts at `at_ms` leaves the window.
    pub(in crate::limiter) fn end_ms(self, at_ms: u64) -> u64 {
        match self.until_ms {
            Some(until_ms) if at_ms < until_ms => until_ms,
            _ => at_ms.saturating_add(self.per_ms),
        }
    }

    /// What started before this time has left the window, and stays away if the window changes.
    pub(in crate::limiter) fn counts_from_ms(self, now_ms: u64) -> u64 {
        let slides_from_ms = self.until_ms.map_or_else(|| (now_ms + 1).saturating_sub(self.per_ms), |_| 0);
        self.from_ms.max(slides_from_ms)
    }

    /// Whether two starts leave it at the same time.
    fn ends_both(self, one_ms: u64, other_ms: u64) -> bool {
        one_ms == other_ms || self.until_ms.is_some_and(|until_ms| one_ms.max(other_ms) < until_ms)
    }

    pub(super) fn contains(self, at_ms: u64, now_ms: u64) -> bool {
        if bugs::is_on(Bug::FixedWindow) {
            return at_ms / self.per_ms == now_ms / self.per_ms;
        }
        at_ms >= self.from_ms && self.end_ms(at_ms) > now_ms
    }
}

/// Something that started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Start {
    at_ms: u64,
    amount: u64,
}

/// What has started, in the order of time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) struct Starts(Vec<Start>);

shift_fields!(Start { at_ms: log_time, amount: count });

impl Shift for Starts {
    fn shift(&mut self, by: TimeShift) {
        self.0.shift(by);
    }
}

impl Starts {
    /// Adds something that starts at `at_ms`, and forgets what has left the window.
    pub(in crate::limiter) fn add(&mut self, at_ms: u64, amount: u64, window: Window, now_ms: u64) {
        self.0.retain(|start| window.contains(start.at_ms, now_ms));
        match self.0.last_mut() {
            Some(last) if last.at_ms >= at_ms || window.ends_both(last.at_ms, at_ms) => {
                last.amount = last.amount.saturating_add(amount)
            }
            Some(_) => self.0.push(Start { at_ms, amount }),
            // Most buckets of a gateway never get a second one.
            None => self.0 = vec![Start { at_ms, amount }],
        }
        if self.0.capacity() > 4 * self.0.len() {
            self.0.shrink_to(2 * self.0.len());
        }
        if self.0.len() > limits::STARTS {
            self.merge(window.per_ms);
        }
    }

    /// Takes back a part of what started at `at_ms`, unless that has left the window. Returns by how much the start was too small.
    pub(in crate::limiter) fn take_back(&mut self, at_ms: u64, amount: u64, window: Window, now_ms: u64) -> u64 {
        // It may count together with a later start, or with an earlier one of the same calendar period.
        let start = self.0.iter_mut().find(|start| {
            start.at_ms >= at_ms || window.ends_both(start.at_ms, at_ms) && start.at_ms >= window.from_ms
        });
        let Some(start) = start.filter(|_| window.contains(at_ms, now_ms)) else { return 0 };
        let taken = amount.min(start.amount);
        start.amount -= taken;
        self.0.retain(|start| start.amount > 0);
        amount - taken
    }

    /// Adds to what started at `at_ms`, which is still in the window.
    pub(in crate::limiter) fn add_earlier(&mut self, at_ms: u64, amount: u64, window: Window, now_ms: u64) {
        let later = self.0.partition_point(|start| start.at_ms < at_ms);
        match self.0.get_mut(later) {
            None => self.add(at_ms, amount, window, now_ms),
            Some(start) if window.ends_both(start.at_ms, at_ms) => start.amount = start.amount.saturating_add(amount),
            Some(_) => self.0.insert(later, Start { at_ms, amount }),
        }
        if self.0.len() > limits::STARTS {
            self.merge(window.per_ms);
        }
    }

    /// Adds the starts of another partition, each `shift_ms` later.
    pub(in crate::limiter) fn add_all(&mut self, other: &Self, shift_ms: u64, window: Window, now_ms: u64) {
        self.0.extend(
            other.0.iter().map(|start| Start { at_ms: start.at_ms.saturating_add(shift_ms), amount: start.amount }),
        );
        self.0.retain(|start| window.contains(start.at_ms, now_ms));
        self.0.sort_by_key(|start| start.at_ms);
        if self.0.len() > limits::STARTS {
            self.merge(window.per_ms);
        }
    }

    /// Adds as little as it takes to count at least as much as `other`, now and at all later times.
    pub(in crate::limiter) fn raise_to(&mut self, other: &Self, window: Window, now_ms: u64) {
        let own = self.within(window, now_ms).map(|start| (*start, 0));
        let mut both: Vec<_> = own.chain(other.within(window, now_ms).map(|start| (*start, 1))).collect();
        both.sort_by_key(|(start, _)| std::cmp::Reverse(start.at_ms));
        let (mut sums, mut most) = ([0_u64; 2], Self::default());
        for (Start { at_ms, amount }, of) in both {
            let before = sums[0].max(sums[1]);
            sums[of] = sums[of].saturating_add(amount);
            most.0.extend((sums[of] > before).then(|| Start { at_ms, amount: sums[of] - before }));
        }
        self.0.clear();
        self.add_all(&most, 0, window, now_ms);
    }

    /// Its latest starts, as far as it counts more than `other`.
    pub(in crate::limiter) fn beyond(&self, other: &Self, window: Window, now_ms: u64) -> Self {
        let mut skipped = other.begun(window, now_ms);
        let rest = self.within(window, now_ms).map(|start| {
            let known = start.amount.min(u64::try_from(skipped).unwrap_or(u64::MAX));
            skipped -= u128::from(known);
            Start { amount: start.amount - known, ..*start }
        });
        Self(rest.filter(|start| start.amount > 0).collect())
    }

    /// Takes back these starts, and returns those that it had.
    pub(in crate::limiter) fn subtract(&mut self, other: &Self, window: Window, now_ms: u64) -> Self {
        let mut taken = other.current(window, now_ms);
        for start in &mut taken.0 {
            let (before, mut left) = (self.begun(window, now_ms), start.amount);
            while left > 0 {
                left = self.take_back(start.at_ms, left, window, now_ms);
            }
            start.amount = u64::try_from(before - self.begun(window, now_ms)).unwrap_or(u64::MAX);
        }
        taken
    }

    pub(in crate::limiter) fn forget_before(&mut self, at_ms: u64) {
        self.0.retain(|start| start.at_ms >= at_ms);
    }

    /// What counts now. A calendar period does not know when its work has started, so that may have been just now.
    pub(in crate::limiter) fn for_other_window(&self, window: Window, now_ms: u64) -> Self {
        let mut current = self.current(window, now_ms);
        current
            .0
            .iter_mut()
            .filter(|_| window.until_ms.is_some())
            .for_each(|start| start.at_ms = start.at_ms.max(now_ms));
        current
    }

    pub(in crate::limiter) const fn len(&self) -> usize {
        self.0.len()
    }

    /// Lets one start count with the next: that for which the least amount counts longer by the least time.
    pub(in crate::limiter) fn merge_smallest(&mut self) {
        let loss = |at: &usize| u128::from(self.0[*at].amount) * u128::from(self.0[at + 1].at_ms - self.0[*at].at_ms);
        let Some(at) = (0..self.0.len().saturating_sub(1)).min_by_key(loss) else { return };
        let merged = self.0.remove(at);
        self.0[at].amount = self.0[at].amount.saturating_add(merged.amount);
        self.0.shrink_to_fit();
    }

    /// Only what counts now.
    pub(in crate::limiter) fn current(&self, window: Window, now_ms: u64) -> Self {
        Self(self.within(window, now_ms).copied().collect())
    }

    /// Lets neighbours count together, until at least a fifth of the slots is free.
    fn merge(&mut self, per_ms: u64) {
        let mut part_ms = per_ms.div_ceil(limits::WINDOW_PARTS).max(1);
        // The window touches one part more than it has. Only if the time of the machine is behind, there may be others.
        while self.0.len() > limits::WINDOW_PARTS as usize + 1 {
            self.0.dedup_by(|later, start| {
                let is_same = later.at_ms / part_ms == start.at_ms / part_ms;
                if is_same {
                    *start = Start { at_ms: later.at_ms, amount: start.amount.saturating_add(later.amount) };
                }
                is_same
            });
            part_ms = part_ms.saturating_mul(2);
        }
    }

    fn within(&self, window: Window, now_ms: u64) -> impl DoubleEndedIterator<Item = &Start> {
        self.0.iter().filter(move |start| window.contains(start.at_ms, now_ms))
    }

    /// How much counts now.
    pub(in crate::limiter) fn begun(&self, window: Window, now_ms: u64) -> u128 {
        self.within(window, now_ms).map(|start| u128::from(start.amount)).sum()
    }

    /// How much counts now, and in how many ms it has started. `None` if it is a single start, which has no rate.
    pub(in crate::limiter) fn since_first(&self, window: Window, now_ms: u64) -> Option<(u128, u64)> {
        let first_ms =
            self.within(window, now_ms).next().filter(|_| self.within(window, now_ms).nth(1).is_some())?.at_ms;
        Some((self.begun(window, now_ms), now_ms.saturating_sub(first_ms)))
    }

    /// When the next start leaves the window.
    pub(in crate::limiter) fn next_end_ms(&self, window: Window, now_ms: u64) -> Option<u64> {
        self.within(window, now_ms).next().map(|start| window.end_ms(start.at_ms))
    }

    /// When the last start leaves the window.
    pub(in crate::limiter) fn last_end_ms(&self, window: Window, now_ms: u64) -> Option<u64> {
        self.within(window, now_ms).next_back().map(|start| window.end_ms(start.at_ms))
    }

    /// When so much will have left the window that at most `rest` still counts, if nothing else starts.
    pub(in crate::limiter) fn falls_to_ms(&self, rest: u64, window: Window, now_ms: u64) -> u64 {
        let mut begun = self.begun(window, now_ms);
        let mut at_ms = now_ms;
        for start in self.within(window, now_ms) {
            if begun <= rest.into() {
                break;
            }
            begun -= u128::from(start.amount);
            at_ms = window.end_ms(start.at_ms);
        }
        at_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limiter::tests::random::Random;

    const WINDOW: Window = Window::sliding(60_000, 0);

    #[test]
    fn a_start_counts_until_the_window_has_passed() {
        let mut starts = Starts::default();
        starts.add(1_000, 2, WINDOW, 1_000);
        starts.add(1_500, 1, WINDOW, 1_500);
        starts.add(1_500, 4, WINDOW, 1_500);
        assert_eq!([1_500, 60_999, 61_000, 61_499, 61_500].map(|now_ms| starts.begun(WINDOW, now_ms)), [7, 7, 5, 5, 0]);
        assert_eq!(starts.next_end_ms(WINDOW, 1_500), Some(61_000));
        assert_eq!(starts.last_end_ms(WINDOW, 1_500), Some(61_500));
        assert_eq!(
            [7, 6, 5, 4, 0].map(|rest| starts.falls_to_ms(rest, WINDOW, 1_500)),
            [1_500, 61_000, 61_000, 61_500, 61_500]
        );
        let resized = |window: Window, per_ms, now_ms| Window::sliding(per_ms, window.counts_from_ms(now_ms));
        let shorter = resized(WINDOW, 100, 1_550);
        assert_eq!(starts.begun(shorter, 1_550), 5);
        // What had left the shorter window stays away, however often the length changes.
        let longer = resized(shorter, 60_000, 1_550);
        assert_eq!([longer, resized(longer, 50_000, 1_560)].map(|window| starts.begun(window, 1_560)), [5, 5]);
    }

    #[test]
    fn all_starts_leave_a_window_of_the_calendar_together() {
        let first = Window { per_ms: 1_000, from_ms: 1_000, until_ms: Some(2_000) };
        let next = Window { per_ms: 1_000, from_ms: 2_000, until_ms: Some(3_000) };
        let mut starts = Starts::default();
        for at_ms in 1_000..2_000 {
            starts.add(at_ms, 2, first, at_ms);
        }
        assert_eq!(
            (starts.0.len(), starts.begun(first, 1_999), starts.last_end_ms(first, 1_999)),
            (1, 2_000, Some(2_000))
        );
        assert_eq!((starts.falls_to_ms(0, first, 1_999), starts.begun(next, 2_000)), (2_000, 0));
        // The time of the machine may be behind that of its log.
        starts.add(2_003, 1, first, 1_999);
        assert_eq!((starts.begun(first, 1_999), starts.begun(next, 2_003)), (2_001, 1));
    }

    #[test]
    fn a_refund_takes_only_what_its_own_start_has_added() {
        let mut starts = Starts::default();
        for (at_ms, amount) in [(1_000, 2), (2_000, 3), (3_000, 4)] {
            starts.add(at_ms, amount, WINDOW, at_ms);
        }
        starts.take_back(2_000, 3, WINDOW, 3_000);
        assert_eq!([3_000, 61_000, 62_000, 63_000].map(|now_ms| starts.begun(WINDOW, now_ms)), [6, 4, 4, 0]);
        starts.add(61_500, 1, WINDOW, 61_500);
        starts.take_back(1_000, 2, WINDOW, 61_500);
        assert_eq!(starts.begun(WINDOW, 61_500), 5, "the start has left the window");

        let month = Window { per_ms: 1_000, from_ms: 1_000, until_ms: Some(2_000) };
        let mut starts = Starts::default();
        starts.add(1_100, 2, month, 1_100);
        starts.add(1_200, 3, month, 1_200);
        starts.take_back(1_200, 3, month, 1_300);
        assert_eq!(starts.begun(month, 1_300), 2);
    }

    /// Compares with a list of all starts.
    #[test]
    fn many_starts_take_little_memory_and_never_count_too_little() {
        for seed in 0..8 {
            let mut random = Random(seed);
            let (mut starts, mut all, mut now_ms) = (Starts::default(), Vec::new(), 1_000_000);
            let pause = 1 + random.below(300);
            for number in 0..3_000 {
                now_ms += random.below(pause);
                let amount = 1 + random.below(3);
                starts.add(now_ms, amount, WINDOW, now_ms);
                all.push((now_ms, amount));
                assert!(starts.0.len() <= limits::STARTS);
                if number % 10 > 0 {
                    continue;
                }
                let begun = |per_ms: u64| {
                    let within = all.iter().rev().take_while(|(at_ms, _)| at_ms + per_ms > now_ms);
                    within.map(|(_, amount)| u128::from(*amount)).sum::<u128>()
                };
                let counted = starts.begun(WINDOW, now_ms);
                let part_ms = WINDOW.per_ms / limits::WINDOW_PARTS;
                assert!(begun(WINDOW.per_ms) <= counted, "seed {seed}: too little at {now_ms}");
                assert!(counted <= begun(WINDOW.per_ms + part_ms), "seed {seed}: too much at {now_ms}");
            }
        }
    }

    #[test]
    fn memory_is_bounded_even_if_the_time_of_the_machine_stands_still() {
        let mut starts = Starts::default();
        for number in 0..100_000 {
            starts.add(number * 1_000, 1, WINDOW, 0);
            assert!(starts.0.len() <= limits::STARTS);
        }
        assert_eq!(starts.begun(WINDOW, 0), 100_000);
    }
}
