//! Limits the work in one log entry.
//!
//! Work is counted in rows that are read, never in time, because every replica must stop at the same point. So the
//! number of rows must not depend on anything that may differ between replicas, such as estimates or caches that are
//! not replicated.

use willow_model::visits;

/// The number of rows that the current part of the entry may still read.
#[derive(Debug, Default)]
pub(crate) struct Work {
    left: usize,
    /// Rows read since the last call of [`Work::take_done`]. Only for measurements; not replicated.
    done: u64,
}

/// See [`Work::start_own`].
#[must_use]
pub(crate) struct OuterBudget {
    left: usize,
    allowed: usize,
}

impl Work {
    /// Starts a part of the entry, which may read this many rows.
    pub(crate) fn allow(&mut self, rows: usize) {
        self.left = visits::budget(rows);
    }

    /// Gives the next command a few rows, even if earlier ones have used up the budget.
    pub(crate) fn allow_at_least(&mut self, rows: usize) {
        self.left = self.left.max(visits::budget(rows));
    }

    /// Reserves three quarters of the rows for later commands, because the consequences of a command or a deadline may
    /// take long. Returns the number of reserved rows.
    pub(crate) fn set_aside(&mut self) -> usize {
        self.set_aside_but(self.left.div_ceil(4))
    }

    /// Reserves all but `rows` rows. Returns the number of reserved rows.
    pub(crate) fn set_aside_but(&mut self, rows: usize) -> usize {
        let aside = self.left.saturating_sub(rows);
        self.left -= aside;
        aside
    }

    /// Adds reserved rows again.
    pub(crate) fn give_back(&mut self, aside: usize) {
        self.left += aside;
    }

    /// Starts a bounded part that may read this many rows, however few are left. They count when it ends.
    pub(crate) fn start_own(&mut self, rows: usize) -> OuterBudget {
        let left = self.left;
        self.allow(rows);
        OuterBudget { left, allowed: self.left }
    }

    pub(crate) fn end_own(&mut self, outer: OuterBudget) {
        self.left = outer.left.saturating_sub(outer.allowed.saturating_sub(self.left));
    }

    /// Rows that may still be read.
    #[must_use]
    pub(crate) fn left(&self) -> usize {
        self.left
    }

    /// Whether the budget is used up. The caller then stores its progress and continues in a job.
    #[must_use]
    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Subtracts rows that were read.
    pub(crate) fn spend(&mut self, rows: usize) {
        self.left = self.left.saturating_sub(rows);
        self.done = self.done.saturating_add(rows as u64);
    }

    /// Number of rows read since the last call.
    pub(crate) fn take_done(&mut self) -> u64 {
        std::mem::take(&mut self.done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_never_goes_below_nothing() {
        let mut work = Work::default();
        assert!(work.is_spent());
        work.allow(3);
        work.spend(2);
        assert_eq!(work.left(), 1);
        work.spend(2);
        assert!(work.is_spent());
        work.allow_at_least(5);
        assert_eq!(work.left(), 5);
        let aside = work.set_aside();
        assert_eq!((work.left(), aside), (2, 3));
        work.spend(7);
        work.give_back(aside);
        assert_eq!(work.left(), 3);
    }
}
