//! Decides the loans for one bucket of a global limit.
//!
//! While there is free capacity, a partition that asks gets what it needs and a part of the rest, so it rarely asks again. Otherwise,
//! partitions take turns: the loans of the others are recalled, and what they give back goes to the one that has waited longest.
//! Free capacity is held back only for a need that has a waiter, and that can be met without the partitions that are unavailable.
//! While an item waits for running ones to end, only other items are held back, because those that run may need holds.

use willow_core::limiter::BucketUsage;
use willow_model::bugs::{self, Bug};

/// One partition, as the lender sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Borrower {
    pub(super) usage: BucketUsage,
    /// Partitions are served in this order.
    pub(super) turn_ms: u64,
    /// The same while only increments are served.
    pub(super) increments_turn_ms: u64,
    /// Whether its loan must not be recalled now.
    pub(super) is_protected: bool,
    /// Otherwise, it keeps its loan for an unknown time.
    pub(super) is_available: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Loan {
    pub(super) amount: u64,
    /// Whether no item may use it.
    pub(super) is_for_increments: bool,
}

impl Loan {
    pub(super) const fn of(usage: &BucketUsage) -> Self {
        Self { amount: usage.loan, is_for_increments: usage.is_for_increments }
    }
}

/// The most that the partition can come to use.
fn committed(usage: &BucketUsage) -> u64 {
    if bugs::is_on(Bug::CapacityLentTwice) { usage.loan } else { usage.loan.max(usage.used) }
}

/// The new loan of each borrower. Recalled capacity is lent only in a later round, when a report shows that it is unused.
pub(super) fn allocate(borrowers: &[Borrower]) -> Vec<Loan> {
    let mut loans: Vec<Loan> = borrowers.iter().map(|borrower| Loan::of(&borrower.usage)).collect();
    let limit = borrowers.iter().map(|borrower| borrower.usage.limit).min().unwrap_or(0);
    let without = |all: u64, part: fn(&Borrower) -> u64| borrowers.iter().map(part).fold(all, u64::saturating_sub);
    let mut free = without(limit, |it| committed(&it.usage));
    let obtainable = without(limit, |it| if it.is_available { 0 } else { committed(&it.usage) });
    let unused = without(obtainable, |it| if it.is_available { it.usage.used } else { 0 });
    let used_by_items = borrowers.iter().fold(0, |sum: u64, it| sum.saturating_add(it.usage.used_by_items));
    let mut asking: Vec<usize> =
        (0..borrowers.len()).filter(|at| (1..=obtainable).contains(&borrowers[*at].usage.need)).collect();
    asking.sort_by_key(|at| borrowers[*at].turn_ms);
    let mut keeps: Vec<bool> = borrowers.iter().map(|it| it.is_protected || !it.is_available).collect();
    for (position, &at) in asking.iter().enumerate() {
        let usage = &borrowers[at].usage;
        let lacking = usage.used.saturating_add(usage.need).saturating_sub(committed(usage));
        if lacking <= free {
            let granted = lacking + (free - lacking) / (asking.len() - position + 1) as u64;
            loans[at] = Loan { amount: committed(usage) + granted, is_for_increments: false };
            (free, keeps[at]) = (free - granted, true);
            continue;
        }
        if !usage.has_no_waiter && usage.waits_for_items(used_by_items) {
            let recalled = loans.iter_mut().enumerate().filter(|(other, _)| *other != at && !keeps[*other]);
            recalled.filter(|(_, loan)| !loan.is_for_increments).for_each(|(_, loan)| *loan = Loan::default());
            let most = obtainable.saturating_sub(used_by_items);
            lend_to_increments(borrowers, (&mut loans, &mut keeps), &asking[..position], (free, most));
            break;
        }
        // A need without a waiter holds others back only while idle loans return.
        let reserves = !usage.has_no_waiter || usage.need <= unused;
        let recalled = (0..loans.len()).filter(|other| *other != at && !keeps[*other]);
        if reserves || lacking <= recalled.clone().map(|other| loans[other].amount).fold(free, u64::saturating_add) {
            recalled.for_each(|other| loans[other] = Loan::default());
        }
        if reserves {
            loans[at].is_for_increments = false;
            break;
        }
    }
    loans
}

/// Lends the `free` capacity to increments that need no more than the `most` that running items leave. The `served` have had their turn.
fn lend_to_increments(
    borrowers: &[Borrower],
    (loans, keeps): (&mut [Loan], &mut [bool]),
    served: &[usize],
    (mut free, most): (u64, u64),
) {
    let asks = |at: &usize| borrowers[*at].is_available && (1..=most).contains(&borrowers[*at].usage.increment_need);
    let mut asking: Vec<usize> = (0..borrowers.len()).filter(|at| asks(at) && !served.contains(at)).collect();
    asking.sort_by_key(|at| borrowers[*at].increments_turn_ms);
    for at in asking {
        let usage = &borrowers[at].usage;
        let lacking = usage.used.saturating_add(usage.increment_need).saturating_sub(committed(usage));
        if lacking > free {
            // Also the loan of the waiting item, or what it cannot use would stay idle.
            (0..loans.len())
                .filter(|other| *other != at && !keeps[*other])
                .for_each(|other| loans[other] = Loan::default());
            return;
        }
        loans[at] = Loan { amount: committed(usage) + lacking, is_for_increments: true };
        (free, keeps[at]) = (free - lacking, true);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn borrower(limit: u64, (used, loan, need, turn_ms): (u64, u64, u64, u64)) -> Borrower {
        let usage = BucketUsage { limit, used, loan, need, ..BucketUsage::default() };
        Borrower { usage, turn_ms, increments_turn_ms: turn_ms, is_protected: false, is_available: true }
    }

    fn amounts(borrowers: &[Borrower]) -> Vec<u64> {
        allocate(borrowers).into_iter().map(|loan| loan.amount).collect()
    }

    #[test]
    fn only_increments_get_loans_while_an_item_waits_for_running_ones() {
        let mut borrowers = [(2, 0, 0, 9), (0, 0, 4, 1), (0, 0, 1, 5), (0, 0, 1, 6)].map(|it| borrower(4, it));
        (borrowers[1].usage.is_need_of_item, borrowers[2].usage.is_need_of_item) = (true, true);
        borrowers[3].usage.increment_need = 1;
        assert_eq!(amounts(&borrowers), [0, 0, 0, 0], "holds end by themselves");
        borrowers[0].usage.used_by_items = 1;
        assert_eq!(allocate(&borrowers)[2..], [Loan::default(), Loan { amount: 1, is_for_increments: true }]);
    }

    #[test]
    fn capacity_is_held_back_only_for_a_waiter_that_can_get_enough() {
        let mut borrowers = [(1, 0, 0, 9), (0, 0, 4, 1), (0, 0, 1, 5)].map(|it| borrower(4, it));
        assert_eq!(amounts(&borrowers), [0, 0, 0]);
        borrowers[1].usage.has_no_waiter = true;
        assert_eq!(amounts(&borrowers), [0, 0, 2]);
        (borrowers[1].usage.has_no_waiter, borrowers[0].is_available) = (false, false);
        assert_eq!(amounts(&borrowers), [0, 0, 2]);
    }

    #[test]
    fn an_idle_loan_is_recalled_and_then_lent_to_the_partition_that_has_waited_longest() {
        assert_eq!(amounts(&[(0, 1, 0, 9), (0, 0, 1, 5), (0, 0, 1, 2)].map(|it| borrower(1, it))), [0, 0, 0]);
        assert_eq!(amounts(&[(0, 0, 0, 9), (0, 0, 1, 5), (0, 0, 1, 2)].map(|it| borrower(1, it))), [0, 0, 1]);
    }

    proptest! {
        #[test]
        fn the_limit_holds_even_if_every_recall_is_lost(limit in 0..60_u64, parts in prop::collection::vec((0..9_u64, 0..9_u64, 0..5_u64, 0..9_u64), 1..8)) {
            let mut borrowers: Vec<_> = parts.into_iter().map(|part| borrower(limit, part)).collect();
            for it in &mut borrowers {
                (it.usage.has_no_waiter, it.is_available) = (it.turn_ms % 2 == 0, it.turn_ms % 5 != 0);
                (it.usage.is_need_of_item, it.usage.used_by_items) = (it.turn_ms % 3 != 0, it.usage.used / 2);
                it.usage.increment_need = it.turn_ms % 4;
            }
            let before = borrowers.iter().map(|it| it.usage.loan.max(it.usage.used));
            let after: u64 = before.clone().zip(amounts(&borrowers)).map(|(before, loan)| before.max(loan)).sum();
            prop_assert!(after <= limit.max(before.sum()));
        }
    }
}
