//! Lists what a partition has borrowed or uses of all global limits.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::Id;

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::{Limiter, admission::denial::clamp},
    limits,
    table::Slot,
};

/// Reads the larger of loan and usage for every global bucket. The answer is an upper bound until the next grant: the loans are read
/// first, and usage that starts during the read is within them.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListBorrowed;

declare_read! {
    ListBorrowed as it;
    since: Feature::LoanCeilings.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`ListBorrowed`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Borrowed {
    /// By [`crate::limiter::BucketUsage::id`].
    pub amounts: BTreeMap<Id, u64>,
    /// Whether some usage exceeds its loan, so that its amount will fall without a recall.
    pub exceeds_loans: bool,
}

/// The next row to read.
#[derive(Clone, Copy, Debug)]
pub enum Position {
    Loan(usize),
    Bucket(usize),
    Window(usize),
}

impl Default for Position {
    fn default() -> Self {
        Self::Loan(0)
    }
}

impl Answer for ListBorrowed {
    type Input<'a> = &'a Limiter;
    /// `None` if there are more than [`limits::CEILINGS`] buckets.
    type Reply = Option<Borrowed>;
    type Progress = (Position, Borrowed);

    fn answer(&self, (at, found): &mut Self::Progress, limiter: &Limiter, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let now_ms = lookup.now_ms;
        for _ in 0..lookup.rows.max(1) {
            let (entry, next) = match *at {
                Position::Loan(row) if row >= limiter.loans.end().index() => (None, Position::Bucket(0)),
                Position::Loan(row) => {
                    let loan = limiter.loans.get(Slot::at(row));
                    (loan.and_then(|loan| limiter.loan_in(loan, now_ms)), Position::Loan(row + 1))
                }
                Position::Bucket(row) if row >= limiter.buckets.end() => (None, Position::Window(0)),
                Position::Bucket(row) => (limiter.global_count(row, now_ms), Position::Bucket(row + 1)),
                Position::Window(row) if row >= limiter.starts.end().index() => {
                    return Ok(Step::Done(Some(std::mem::take(found))));
                }
                Position::Window(row) => (limiter.global_starts(row, now_ms), Position::Window(row + 1)),
            };
            if let Some((id, amount)) = entry.filter(|(_, amount)| *amount > 0) {
                let most = found.amounts.entry(id).or_default();
                found.exceeds_loans |= amount > *most && !matches!(at, Position::Loan(_));
                *most = amount.max(*most);
            }
            if found.amounts.len() > limits::CEILINGS {
                return Ok(Step::Done(None));
            }
            *at = next;
        }
        Ok(Step::Continue)
    }
}

impl Limiter {
    /// What the bucket in this row counts, if its limit is global and has no window.
    fn global_count(&self, row: usize, now_ms: u64) -> Option<(Id, u64)> {
        let bucket = self.buckets.at(Slot::at(row)).filter(|it| it.used > 0 && self.is_global(it.limit))?;
        let has_window = self.starts_key(bucket.limit, &bucket.values, now_ms).is_some();
        (!has_window).then(|| (self.usage_id(bucket.limit, &bucket.values, now_ms), clamp(bucket.used)))
    }

    /// What has started in the window in this row, if its limit is global.
    fn global_starts(&self, row: usize, now_ms: u64) -> Option<(Id, u64)> {
        let row = self.starts.get(Slot::at(row)).filter(|row| row.total().is_none())?;
        let window = self.window_of(row, now_ms)?;
        self.may_be_global(row).then(|| (row.id, clamp(row.starts.begun(window, now_ms))))
    }
}
