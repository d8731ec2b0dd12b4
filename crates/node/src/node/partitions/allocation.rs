//! Decides the loans for one bucket of a global limit.
//!
//! While there is free capacity, a partition that asks gets what it needs and a part of the rest, so it rarely asks again. Otherwise,
//! partitions take turns: the loans of the others are recalled, and what they give back goes to the one that has waited longest.
//! Free capacity is held back only for a need that has a waiter, and that can be met without the partitions that are unavailable.
//! While an item waits for running ones to end, only other items are held back, because those that run may need holds.
//!
//! A partition that has to wait gets a *position* if it cannot afford to lose its turn: it is next and needs more than one, it has waited for
//! seconds, or the limit has a window of more than a minute. Those are served first, in FIFO order, also by the next lender. While a partition
//! keeps capacity for a poll, its position is for that alone and ends with it, and its other work takes ordinary turns.
//!
//! Two reservations outlast a recall: what a partition keeps for a poll, and what a starving waiter needs while it waits for another
//! bucket. Starving waiters go first, in the same order in all buckets, so the oldest gets all its loans. A partition that has waited
//! behind some goes before all later ones, because there may always be another.

use std::ops::{
    ControlFlow::{self, Break, Continue},
    RangeBounds,
};

use willow_core::limiter::{BucketUsage, LoanTerms, OnlyFor};
use willow_model::bugs::{self, Bug};

/// One partition, as the lender sees it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Borrower {
    pub(super) usage: BucketUsage,
    /// See [`LoanTerms::position`].
    pub(super) position: Option<u64>,
    /// The `since_ms` of the last starving waiter that goes before it, if it has waited behind one since it was served.
    pub(super) behind_starving_ms: Option<u64>,
    /// Whether it has had a need a moment ago. It has none while its items are shown to polls, or between two requests.
    pub(super) has_asked_lately: bool,
    /// Whether it has waited for a larger loan for several seconds.
    pub(super) has_waited_long: bool,
    /// Partitions without a position are served in this order.
    pub(super) turn_ms: u64,
    /// The same while only increments are served.
    pub(super) increments_turn_ms: u64,
    /// Whether its loan must not be recalled now.
    pub(super) is_protected: bool,
    /// Otherwise, it keeps its loan for an unknown time.
    pub(super) is_available: bool,
    /// Whether its last loan was for items, and none has started.
    pub(super) has_idle_items: bool,
    /// Whether its starving waiter may get the bucket that blocks it only after running items have ended.
    pub(super) waits_for_items_elsewhere: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Loan {
    pub(super) amount: u64,
    pub(super) terms: LoanTerms,
}

impl Loan {
    fn new(amount: u64, only_for: Option<OnlyFor>) -> Self {
        Self { amount, terms: LoanTerms { only_for: only_for.filter(|_| amount > 0), ..LoanTerms::default() } }
    }

    pub(super) fn of(usage: &BucketUsage) -> Self {
        Self { amount: usage.loan, terms: usage.terms }
    }
}

/// Whether the loan of a partition passes from one job to the next without the lender.
pub(super) fn serves_itself(usage: &BucketUsage) -> bool {
    usage.terms.only_for.is_none() && usage.need <= usage.loan
}

/// The new loan of each borrower. Recalled capacity is lent only in a later round, when a report shows that it is unused.
pub(super) fn allocate(borrowers: &[Borrower]) -> Vec<Loan> {
    let mut round = Round::new(borrowers);
    let mut requests = Vec::new();
    for (at, &Borrower { usage, position, behind_starving_ms, turn_ms, .. }) in borrowers.iter().enumerate() {
        let (starving, behind_ms) = (usage.starving_elsewhere(), behind_starving_ms.unwrap_or(u64::MAX));
        let turn = match (usage.starving.filter(|_| starving.is_none()), position) {
            // It had its turn before all who wait, and then its loan became void.
            (_, Some(position)) if usage.terms.is_position_for_poll && usage.kept == 0 => {
                (0, Turn::Waiting(position, turn_ms))
            }
            (Some(waiter), _) => (waiter.since_ms, Turn::Starving),
            (None, Some(position)) if usage.kept == 0 && !bugs::is_on(Bug::NewcomerTakesLoan) => {
                (behind_ms, Turn::Waiting(position, turn_ms))
            }
            (None, _) => (behind_ms, Turn::Ordinary(turn_ms)),
        };
        requests.extend((usage.need > 0).then_some((turn, at, usage.need)));
        requests.extend(starving.map(|it| ((it.since_ms, Turn::Starving), at, usage.kept.saturating_add(it.amount))));
    }
    requests.retain(|(.., need)| *need <= round.obtainable);
    requests.sort_unstable();
    let held_back = requests.iter().enumerate().find(|(done, ((_, turn), at, need))| {
        let step = match turn {
            Turn::Starving if borrowers[*at].usage.starving_elsewhere().is_some() => round.reserve(*at, *need),
            _ => round.serve(*at, *need, &requests[done + 1..]),
        };
        step.is_break()
    });
    round.into_loans(held_back.map(|(_, (_, at, _))| *at))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Starving,
    Waiting(u64, u64),
    Ordinary(u64),
}

/// Its order among the starving waiters and its turn there, the index of its borrower, and its need.
type Request = ((u64, Turn), usize, u64);

/// What a round has decided for one borrower.
struct Part {
    borrower: Borrower,
    loan: Loan,
    /// The most that it can come to use.
    committed: u64,
    /// What a recall leaves it for its reservations, beside its usage.
    reserved: u64,
    /// See [`LoanTerms::protected`].
    protected: Option<u64>,
    is_served: bool,
}

impl Part {
    fn lacking(&self, need: u64) -> u64 {
        self.borrower.usage.used.saturating_add(need).saturating_sub(self.committed)
    }

    fn may_be_recalled(&self) -> bool {
        self.borrower.is_available && !self.borrower.is_protected && !self.is_served
    }

    fn recalled(&self) -> Loan {
        let amount = if self.reserved == 0 { 0 } else { self.borrower.usage.used + self.reserved };
        Loan::new(amount, Some(OnlyFor::Reservations))
    }

    fn has_increment(&self, needs: impl RangeBounds<u64>) -> bool {
        self.borrower.is_available && !self.is_served && needs.contains(&self.borrower.usage.increment_need)
    }
}

/// Its steps break if the free capacity is held back from all later requests.
struct Round {
    parts: Vec<Part>,
    free: u64,
    /// The limit without what unavailable partitions may use.
    obtainable: u64,
    /// What is not free before running items end: their usage, and what is reserved for those who wait for some.
    bound_by_items: u64,
}

impl Round {
    fn new(borrowers: &[Borrower]) -> Self {
        let part = |borrower @ Borrower { usage, .. }| Part {
            borrower,
            loan: Loan::of(&usage),
            committed: if bugs::is_on(Bug::CapacityLentTwice) { usage.loan } else { usage.loan.max(usage.used) },
            reserved: usage.kept.min(usage.loan.saturating_sub(usage.used)),
            protected: None,
            is_served: false,
        };
        let parts: Vec<Part> = borrowers.iter().copied().map(part).collect();
        let limit = borrowers.iter().map(|borrower| borrower.usage.limit).min().unwrap_or(0);
        let unavailable = parts.iter().filter(|it| !it.borrower.is_available);
        Self {
            free: parts.iter().map(|it| it.committed).fold(limit, u64::saturating_sub),
            obtainable: unavailable.map(|it| it.committed).fold(limit, u64::saturating_sub),
            bound_by_items: borrowers.iter().map(|it| it.usage.used_by_items).fold(0, u64::saturating_add),
            parts,
        }
    }

    /// Serves the next request of a borrower. It also gets a part of what the `later` ones leave.
    fn serve(&mut self, at: usize, need: u64, later: &[Request]) -> ControlFlow<()> {
        let (Borrower { usage, position, .. }, lacking) = (self.parts[at].borrower, self.parts[at].lacking(need));
        if let Some(rest) = self.free.checked_sub(lacking) {
            let needs = later.iter().map(|(_, other, need)| self.parts[*other].lacking(*need));
            let rest = needs.fold(rest, |rest, lacking| rest.checked_sub(lacking).unwrap_or(rest));
            self.lend(at, lacking + rest / (later.len() as u64 + 2), None);
            // Only its next report shows whether it is the turn of a heavier item there.
            return if usage.has_long_window && position.is_some() { Break(()) } else { Continue(()) };
        }
        if !usage.has_no_waiter && usage.waits_for_items(self.bound_by_items) {
            return self.serve_only_increments(at);
        }
        // A need without a waiter holds others back only while idle loans return.
        let available = self.parts.iter().filter(|it| it.borrower.is_available);
        let unused =
            available.map(|it| it.borrower.usage.used + it.reserved).fold(self.obtainable, u64::saturating_sub);
        let reserves = !usage.has_no_waiter || need <= unused;
        let free = self.free;
        if reserves || lacking <= self.recallable(at).map(|it| it.loan.amount).fold(free, u64::saturating_add) {
            self.recallable(at).for_each(|other| other.loan = other.recalled());
        }
        if !reserves {
            return Continue(());
        }
        let own = &mut self.parts[at];
        own.loan.terms.only_for.take_if(|it| *it == OnlyFor::Increments);
        // With its old loan, it would get the next window without giving up its position.
        if usage.has_long_window && !later.is_empty() && own.may_be_recalled() && serves_itself(&usage) {
            own.loan = own.recalled();
        }
        Break(())
    }

    /// Sets capacity aside for a starving waiter that another bucket blocks.
    fn reserve(&mut self, at: usize, need: u64) -> ControlFlow<()> {
        let (borrower, lacking) = (self.parts[at].borrower, self.parts[at].lacking(need));
        let most = self.obtainable.saturating_sub(self.bound_by_items);
        let is_item = borrower.usage.starving.is_some_and(|it| it.is_item);
        let yields = is_item && (borrower.waits_for_items_elsewhere || need > most);
        let is_in_the_way =
            yields && self.parts.iter().any(|it| it.has_increment(most.saturating_sub(need) + 1..=most));
        if lacking <= self.free && !is_in_the_way {
            let part = &mut self.parts[at];
            (part.reserved, part.committed, self.free) = (need, part.committed + lacking, self.free - lacking);
            part.protected = borrower.usage.starving.map(|it| it.since_ms);
            if part.loan.amount < part.recalled().amount {
                part.loan = part.recalled();
            }
            self.bound_by_items += if yields { need } else { 0 };
            return Continue(());
        }
        self.parts[at].loan = Loan::new(self.parts[at].loan.amount, Some(OnlyFor::Reservations));
        if is_in_the_way {
            return self.serve_only_increments(at);
        }
        self.recallable(at).for_each(|other| other.loan = other.recalled());
        Break(())
    }

    /// The item of a borrower waits for running ones. Lends to the increments that fit beside those.
    fn serve_only_increments(&mut self, waiting: usize) -> ControlFlow<()> {
        let of_items = self.recallable(waiting).filter(|it| it.loan.terms.only_for != Some(OnlyFor::Increments));
        of_items.for_each(|other| other.loan = other.recalled());
        let most = self.obtainable.saturating_sub(self.bound_by_items);
        let mut asking: Vec<usize> =
            (0..self.parts.len()).filter(|at| self.parts[*at].has_increment(1..=most)).collect();
        asking.sort_by_key(|at| self.parts[*at].borrower.increments_turn_ms);
        for at in asking {
            let Part { borrower: Borrower { usage, .. }, reserved, .. } = self.parts[at];
            let lacking =
                self.parts[at].lacking(usage.increment_need.saturating_add(reserved.saturating_sub(usage.kept)));
            if lacking > self.free {
                // Also the loan of the waiting item, or what it cannot use would stay idle.
                self.recallable(at).for_each(|other| other.loan = other.recalled());
                break;
            }
            self.lend(at, lacking, Some(OnlyFor::Increments));
        }
        Break(())
    }

    fn lend(&mut self, at: usize, more: u64, only_for: Option<OnlyFor>) {
        let part = &mut self.parts[at];
        (part.committed, self.free) = (part.committed + more, self.free - more);
        (part.loan, part.is_served) = (Loan::new(part.committed, only_for), true);
    }

    fn recallable(&mut self, except: usize) -> impl Iterator<Item = &mut Part> {
        let parts = self.parts.iter_mut().enumerate();
        parts.filter(move |(at, part)| *at != except && part.may_be_recalled()).map(|(_, part)| part)
    }

    /// Also notes the positions, with a new one for the borrower that is `next`. Notes whose items are passed for lack of a waiting worker:
    /// they get no loan, or lose one that they have not used. Items that hold others back although they lack another loan, too, are told the
    /// same, and then wait for that one first.
    fn into_loans(self, next: Option<usize>) -> Vec<Loan> {
        let has_lent = self.parts.iter().any(|part| part.is_served);
        let waiting = self.parts.iter().filter(|part| !part.is_served && part.borrower.usage.need > 0).count();
        let last = self.parts.iter().filter_map(|part| part.borrower.position).max().unwrap_or(0);
        let loan_of = |(at, Part { borrower, mut loan, protected, is_served, .. })| {
            let usage = borrower.usage;
            let had_turn = is_served && loan.terms.only_for.is_none();
            let keeps_position = usage.need > 0 && (usage.has_long_window || !serves_itself(&usage));
            let needs_position =
                usage.has_long_window || borrower.has_waited_long || next == Some(at) && usage.need > 1;
            let position = borrower.position.or_else(|| needs_position.then_some(last + 1));
            // What is kept for a poll must be lent again if the loan becomes void.
            let for_poll = borrower.position.filter(|_| usage.kept > 0);
            let is_pausing = usage.has_long_window && usage.need == 0 && borrower.has_asked_lately;
            let in_pause = usage.terms.position.filter(|_| is_pausing);
            loan.terms.position = position.filter(|_| !had_turn && keeps_position).or(for_poll).or(in_pause);
            loan.terms.is_position_for_poll =
                loan.terms.position.is_some() && (usage.kept > 0 || usage.terms.is_position_for_poll);
            loan.terms.protected = protected;
            loan.terms.is_passed = has_lent && !is_served && usage.is_need_of_item && usage.has_no_waiter
                || usage.lacks_other_loan && !is_served && waiting > 1
                || borrower.has_idle_items && loan.amount < usage.loan;
            loan
        };
        self.parts.into_iter().enumerate().map(loan_of).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use willow_core::limiter::Starving;
    use willow_model::Id;

    use super::*;

    fn borrower(limit: u64, (used, loan, need, turn_ms): (u64, u64, u64, u64)) -> Borrower {
        let usage = BucketUsage { limit, used, loan, need, ..BucketUsage::default() };
        Borrower { usage, turn_ms, increments_turn_ms: turn_ms, is_available: true, ..Borrower::default() }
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
        assert_eq!(allocate(&borrowers)[2..], [Loan::default(), Loan::new(1, Some(OnlyFor::Increments))]);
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

    #[test]
    fn a_recall_leaves_what_is_kept_for_a_poll() {
        let mut borrowers = [(1, 4, 0, 9), (0, 0, 1, 5)].map(|it| borrower(4, it));
        borrowers[0].usage.kept = 2;
        assert_eq!(allocate(&borrowers), [Loan::new(3, Some(OnlyFor::Reservations)), Loan::default()]);
    }

    #[test]
    fn a_void_loan_for_a_poll_is_renewed_before_those_who_have_waited_behind_starving_waiters() {
        let mut borrowers = [(0, 0, 3, 9), (0, 0, 3, 5)].map(|it| borrower(4, it));
        (borrowers[0].position, borrowers[1].behind_starving_ms) = (Some(7), Some(10));
        assert_eq!(amounts(&borrowers), [0, 3]);
        borrowers[0].usage.terms.is_position_for_poll = true;
        assert_eq!(amounts(&borrowers), [3, 0]);
    }

    fn starving(since_ms: u64, amount: u64, is_elsewhere: bool) -> Starving {
        Starving {
            since_ms,
            amount,
            is_item: true,
            blocked_by: is_elsewhere.then(|| Id::from_u128(1)),
            waits_for_own_items: false,
        }
    }

    #[test]
    fn a_starving_waiter_loses_its_loan_only_to_an_older_one_or_to_a_hold_that_it_may_wait_for() {
        let mut borrowers = [(0, 4, 0, 9), (0, 0, 1, 5)].map(|it| borrower(4, it));
        borrowers[0].usage.starving = Some(starving(20, 4, true));
        for (since_ms, loan) in [(None, 4), (Some(10), 0), (Some(30), 4)] {
            borrowers[1].usage.starving = since_ms.map(|since_ms| starving(since_ms, 1, false));
            assert_eq!(amounts(&borrowers), [loan, 0]);
        }
        borrowers[1].usage.increment_need = 1;
        assert_eq!(amounts(&borrowers), [4, 0]);
        borrowers[0].waits_for_items_elsewhere = true;
        assert_eq!(amounts(&borrowers), [0, 0]);
    }

    proptest! {
        #[test]
        fn the_limit_holds_even_if_every_recall_is_lost(limit in 0..60_u64, parts in prop::collection::vec((0..9_u64, 0..9_u64, 0..5_u64, 0..9_u64), 1..8)) {
            let mut borrowers: Vec<_> = parts.into_iter().map(|part| borrower(limit, part)).collect();
            for it in &mut borrowers {
                (it.usage.has_no_waiter, it.is_available) = (it.turn_ms % 2 == 0, it.turn_ms % 5 != 0);
                (it.usage.is_need_of_item, it.usage.used_by_items) = (it.turn_ms % 3 != 0, it.usage.used / 2);
                (it.usage.increment_need, it.usage.kept) = (it.turn_ms % 4, it.usage.loan % 3);
                let mix = it.turn_ms + it.usage.used;
                it.usage.starving = (mix % 3 == 0).then(|| starving(mix, 1 + mix % 5, mix % 2 == 0));
                it.waits_for_items_elsewhere = mix % 4 == 0;
                it.behind_starving_ms = (mix % 5 < 2).then_some(it.turn_ms);
            }
            let before = borrowers.iter().map(|it| it.usage.loan.max(it.usage.used));
            let after: u64 = before.clone().zip(amounts(&borrowers)).map(|(before, loan)| before.max(loan)).sum();
            prop_assert!(after <= limit.max(before.sum()));
        }
    }
}
