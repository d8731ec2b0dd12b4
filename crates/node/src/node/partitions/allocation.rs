//! Decides the loans for one bucket of a global limit.
//!
//! While there is free capacity, a partition that asks gets what it needs and a part of the rest, so it rarely asks again. Otherwise,
//! partitions take turns: the loans of the others are recalled, and what they give back goes to the one that has waited longest.

use willow_core::limiter::BucketUsage;
use willow_model::bugs::{self, Bug};

/// One partition, as the lender sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Borrower {
    pub(super) usage: BucketUsage,
    /// When it last got a loan.
    pub(super) granted_ms: u64,
    /// Whether its loan must not be recalled now.
    pub(super) is_protected: bool,
}

/// The most that the partition can come to use.
fn committed(usage: &BucketUsage) -> u64 {
    if bugs::is_on(Bug::CapacityLentTwice) { usage.loan } else { usage.loan.max(usage.used) }
}

/// The new loan of each borrower. Recalled capacity is lent only in a later round, when a report shows that it is unused.
pub(super) fn allocate(borrowers: &[Borrower]) -> Vec<u64> {
    let mut loans: Vec<u64> = borrowers.iter().map(|borrower| borrower.usage.loan).collect();
    let limit = borrowers.iter().map(|borrower| borrower.usage.limit).min().unwrap_or(0);
    let mut free = borrowers.iter().fold(limit, |free, borrower| free.saturating_sub(committed(&borrower.usage)));
    let mut asking: Vec<usize> = (0..borrowers.len()).filter(|at| borrowers[*at].usage.need > 0).collect();
    asking.sort_by_key(|at| borrowers[*at].granted_ms);
    for (served, &at) in asking.iter().enumerate() {
        let usage = &borrowers[at].usage;
        let lacking = usage.used.saturating_add(usage.need).saturating_sub(committed(usage));
        if lacking > free {
            let recalled =
                (0..loans.len()).filter(|other| !borrowers[*other].is_protected && !asking[..=served].contains(other));
            recalled.for_each(|other| loans[other] = 0);
            break;
        }
        let granted = lacking + (free - lacking) / (asking.len() - served + 1) as u64;
        (loans[at], free) = (committed(usage) + granted, free - granted);
    }
    loans
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn borrower(limit: u64, (used, loan, need, granted_ms): (u64, u64, u64, u64)) -> Borrower {
        Borrower { usage: BucketUsage { limit, used, loan, need, frees_in_ms: None }, granted_ms, is_protected: false }
    }

    #[test]
    fn an_idle_loan_is_recalled_and_then_lent_to_the_partition_that_has_waited_longest() {
        assert_eq!(allocate(&[(0, 1, 0, 9), (0, 0, 1, 5), (0, 0, 1, 2)].map(|it| borrower(1, it))), [0, 0, 0]);
        assert_eq!(allocate(&[(0, 0, 0, 9), (0, 0, 1, 5), (0, 0, 1, 2)].map(|it| borrower(1, it))), [0, 0, 1]);
    }

    proptest! {
        #[test]
        fn the_limit_holds_even_if_every_recall_is_lost(limit in 0..60_u64, parts in prop::collection::vec((0..9_u64, 0..9_u64, 0..5_u64, 0..9_u64), 1..8)) {
            let borrowers: Vec<_> = parts.into_iter().map(|part| borrower(limit, part)).collect();
            let before = borrowers.iter().map(|it| it.usage.loan.max(it.usage.used));
            let after: u64 = before.clone().zip(allocate(&borrowers)).map(|(before, loan)| before.max(loan)).sum();
            prop_assert!(after <= limit.max(before.sum()));
        }
    }
}
