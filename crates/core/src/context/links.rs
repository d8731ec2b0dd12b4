//! Which calls wait within which holdings.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{Id, Revision};

use crate::{WaiterId, chain::Holding};

/// The waits whose callers have said what they run within. Derived from the rows of these waits.
#[derive(Debug, Default)]
pub(crate) struct Links {
    by_waiter: BTreeMap<WaiterId, Box<[Holding]>>,
    by_holding: BTreeMap<Holding, BTreeSet<WaiterId>>,
}

impl Links {
    pub(crate) fn add(&mut self, waiter: WaiterId, within: &[Holding]) {
        if within.is_empty() {
            return;
        }
        for holding in within {
            self.by_holding.entry(*holding).or_default().insert(waiter);
        }
        self.by_waiter.insert(waiter, within.into());
    }

    pub(crate) fn remove(&mut self, waiter: WaiterId) {
        for holding in self.by_waiter.remove(&waiter).into_iter().flatten() {
            if let Some(waiters) = self.by_holding.get_mut(&holding)
                && waiters.remove(&waiter)
                && waiters.is_empty()
            {
                self.by_holding.remove(&holding);
            }
        }
    }

    /// What a call runs within.
    pub(crate) fn around(&self, waiter: WaiterId) -> &[Holding] {
        self.by_waiter.get(&waiter).map_or(&[], |within| within)
    }

    /// The calls that wait within a holding, the oldest first.
    pub(crate) fn within(&self, holding: Holding) -> impl Iterator<Item = WaiterId> {
        self.by_holding.get(&holding).into_iter().flatten().copied()
    }

    /// The oldest call that is not older than this one.
    pub(crate) fn first_from(&self, waiter: WaiterId) -> Option<WaiterId> {
        self.by_waiter.range(waiter..).next().map(|(waiter, _)| *waiter)
    }

    /// The grants of a lock within which a call waits.
    pub(crate) fn of_lock(&self, lock: Id) -> impl Iterator<Item = Holding> {
        let [first, last] = [0, u64::MAX].map(|end| Holding::of_grant(lock, Revision(end), end.into()));
        self.by_holding.range(first..=last).map(|(holding, _)| *holding)
    }

    /// The items and holds within which a call waits.
    pub(crate) fn under_limits(&self) -> impl Iterator<Item = Holding> {
        self.by_holding.keys().copied().take_while(|holding| !matches!(holding, Holding::Lock { .. }))
    }
}
