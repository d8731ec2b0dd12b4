//! Time in the naive queue: handles deadlines in order, and delivers items right after they become available.

use willow_core::{Outcome, queue};

use super::{Item, Run, State};

impl Run {
    /// Lets time pass one deadline at a time, so that the naive queue sees them in order.
    pub(crate) fn pass(&mut self, ms: u64) {
        let end_ms = self.now() + ms;
        loop {
            let deadlines = self.items.iter().flat_map(|item| {
                let state = match item.state {
                    State::Waiting => None,
                    State::Delayed(at_ms) | State::InFlight(_, at_ms) => Some(at_ms),
                };
                let expiry = item.expires_ms.filter(|_| !item.expired);
                state.into_iter().chain(expiry)
            });
            let waits = self.waiting.values().map(|waiting| waiting.deadline_ms);
            let next_ms = deadlines.chain(waits).min().unwrap_or(u64::MAX).min(end_ms);
            self.fire(next_ms);
            if next_ms >= end_ms {
                return;
            }
        }
    }

    /// Handles everything that ends at one moment: first leases, then delays, then expiries, each by row. After each of
    /// them, consumers are served before the next.
    fn fire(&mut self, at_ms: u64) {
        self.logged.pass(at_ms - self.logged.now_ms);
        while let Some(at) = self.lowest(|item| matches!(item.state, State::InFlight(_, end) if end <= at_ms)) {
            self.fail(at, None, false, false);
            self.settle_now();
        }
        while let Some(at) = self.lowest(|item| matches!(item.state, State::Delayed(due) if due <= at_ms)) {
            self.items[at].state = State::Waiting;
            self.settle_now();
        }
        let is_over = |item: &Item| !item.expired && item.expires_ms.is_some_and(|end| end <= at_ms);
        while let Some(at) = self.lowest(is_over) {
            self.items[at].expired = true;
            if !matches!(self.items[at].state, State::InFlight(..)) {
                self.bury(at);
            }
            self.settle_now();
        }
        for (waiter, reply) in self.logged.take_resolved() {
            assert_eq!(reply, Ok(Outcome::Queue(queue::Outcome::Dequeued(vec![]))), "nothing was there for {waiter:?}");
            let waiting = self.waiting.remove(&waiter).expect("who waits");
            assert!(waiting.deadline_ms <= at_ms, "a wait ended early");
        }
        let late = self.waiting.values().find(|waiting| waiting.deadline_ms <= at_ms);
        assert!(late.is_none(), "waits past its deadline: {late:?}");
    }

    /// The item with the lowest row among those for which `of` is true.
    fn lowest(&self, of: impl Fn(&Item) -> bool) -> Option<usize> {
        let those = self.items.iter().enumerate().filter(|(_, item)| of(item));
        those.min_by_key(|(_, item)| item.row).map(|(at, _)| at)
    }
}
