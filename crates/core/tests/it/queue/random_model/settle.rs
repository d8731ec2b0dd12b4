//! The ways in which the work on an item ends, on the machine and on the naive queue.

use willow_core::{
    Outcome,
    queue::{self, CancelItem, ItemCancelled, Nacked, Settle, SettleReply, Settled, Settling},
};
use willow_model::Revision;

use super::{
    BACKOFF_MAX_MS, BACKOFF_MS, Item, LEASE_MS, Run, State, Waiting,
    acts::request_of,
    name,
    ops::{Next, Settlement},
};

/// Of two states of an item that is not in flight, the one in which it can be delivered earlier.
pub(crate) fn earlier(one: &State, other: State) -> State {
    match (one, other) {
        (State::Delayed(one), State::Delayed(other)) => State::Delayed(*one.min(&other)),
        _ => State::Waiting,
    }
}

impl Run {
    pub(crate) fn is_superseded(&self, at: usize) -> bool {
        let item = &self.items[at];
        let newer = |other: &Item| {
            other.channel == item.channel
                && !matches!(other.state, State::InFlight(..))
                && other.revision > item.revision
        };
        item.updatable && self.items.iter().any(newer)
    }

    pub(crate) fn fail(&mut self, at: usize, delay_ms: Option<u64>, front: bool, gives_up: bool) -> Nacked {
        let Item { cancelled, attempts, earlier_failures, .. } = self.items[at];
        let failures = attempts + earlier_failures;
        let delay_ms = delay_ms.unwrap_or_else(|| (BACKOFF_MS << (failures - 1).min(9)).min(BACKOFF_MAX_MS));
        if cancelled {
            self.items.remove(at);
            return Nacked::Cancelled;
        }
        if self.is_superseded(at) {
            self.hand_over(at, delay_ms, failures);
            return Nacked::Superseded;
        }
        self.places += 1;
        let (place, now) = (self.places, self.now());
        let item = &mut self.items[at];
        if item.expired || item.attempts >= 3 || gives_up {
            self.bury(at);
            return Nacked::DeadLetter;
        }
        if !item.in_order {
            item.place = if front { -place } else { place };
        }
        item.state = if delay_ms == 0 { State::Waiting } else { State::Delayed(now + delay_ms) };
        Nacked::Retry { delay_ms }
    }

    pub(crate) fn hand_back(&mut self, at: usize) {
        let superseded = self.is_superseded(at);
        let item = &mut self.items[at];
        item.attempts -= 1;
        if item.cancelled {
            self.items.remove(at);
        } else if superseded {
            let failures = item.attempts + item.earlier_failures;
            self.hand_over(at, 0, failures);
        } else if item.expired {
            self.bury(at);
        } else {
            item.state = State::Waiting;
        }
    }

    /// Removes an item in whose place a newer one waits. The newer one is not due later than this one would be.
    pub(crate) fn hand_over(&mut self, at: usize, delay_ms: u64, failures: u32) {
        let old = self.items.remove(at);
        let due = self.due(delay_ms);
        let is_newer = |item: &&mut Item| {
            let waits = !matches!(item.state, State::InFlight(..));
            item.channel == old.channel && waits && item.updatable && item.revision > old.revision
        };
        if self.version > 1
            && let Some(newer) = self.items.iter_mut().find(is_newer)
        {
            newer.state = earlier(&newer.state, due);
            newer.priority = newer.priority.max(old.priority);
            newer.earlier_failures += failures;
        }
    }

    pub(crate) fn due(&self, delay_ms: u64) -> State {
        if delay_ms == 0 { State::Waiting } else { State::Delayed(self.now() + delay_ms) }
    }

    /// Removes items. Those in flight stay. If `is_cancelling`, they are cancelled.
    pub(crate) fn remove_items(&mut self, of: impl Fn(&Item) -> bool, is_cancelling: bool) {
        self.items.retain_mut(|item| {
            let (is_removed, is_running) = (of(item), matches!(item.state, State::InFlight(..)));
            item.cancelled |= is_removed && is_running && is_cancelling;
            !is_removed || is_running
        });
    }

    pub(crate) fn settle_delivery(&mut self, settlement: Settlement, then: Option<Next>) {
        if self.version == 1 {
            return;
        }
        let Settlement { delivery, how } = settlement;
        self.with_delivery(delivery, |run, at, delivered| {
            let deadline_ms = run.now();
            let by = then.map(|Next { query, order, max_items }| Waiting {
                query,
                tolerant: false,
                order,
                max_items,
                deadline_ms,
            });
            let next = by.as_ref().map(|by| Box::new(request_of(by, 0)));
            let settlements = vec![queue::Settlement { delivered, how: how.clone(), report: None }];
            let before = run.logged.revision();
            let reply = run.apply(Settle { queue: name(), settlements, next });
            let Ok(Outcome::Queue(queue::Outcome::Settled(SettleReply { results, next }))) = reply else {
                panic!("{reply:?}")
            };
            assert_eq!(results, [Ok(run.settled(at, &how, before))]);
            // Those who waited come first.
            run.settle_now();
            if let Some(by) = by {
                let request = run.logged.last_request.expect("it takes items");
                run.take(&next, &by, request);
            }
        });
    }

    /// Does the same with the naive item.
    fn settled(&mut self, at: usize, how: &Settling, before: Revision) -> Settled {
        let is_cancelled = self.items[at].cancelled;
        match how {
            Settling::Snooze { .. } | Settling::Decline { .. } => unreachable!("this model never delays an item so"),
            Settling::Ack { again_in_ms: None, .. } => {
                self.items.remove(at);
                if is_cancelled { Settled::Cancelled } else { Settled::Done }
            }
            Settling::Ack { again_in_ms: Some(delay_ms), .. } => self.again(at, *delay_ms, before),
            Settling::Nack { delay_ms, gives_up, .. } => match self.fail(at, *delay_ms, false, *gives_up) {
                Nacked::Retry { delay_ms } => Settled::Retry { delay_ms },
                Nacked::DeadLetter => Settled::DeadLetter,
                Nacked::Superseded => Settled::Superseded,
                Nacked::Cancelled => Settled::Cancelled,
            },
            Settling::Release | Settling::ReleaseUnstarted => {
                let settled = match &self.items[at] {
                    Item { cancelled: true, .. } => Settled::Cancelled,
                    _ if self.is_superseded(at) => Settled::Superseded,
                    Item { expired: true, .. } => Settled::DeadLetter,
                    _ => Settled::Released,
                };
                self.hand_back(at);
                settled
            }
            Settling::Extend { .. } if is_cancelled => {
                self.items.remove(at);
                Settled::Cancelled
            }
            Settling::Extend { .. } => {
                let is_superseded = self.is_superseded(at);
                let end_ms = self.now() + LEASE_MS;
                if let State::InFlight(_, end) = &mut self.items[at].state {
                    *end = end_ms;
                }
                Settled::Extended { expires_in_ms: LEASE_MS, is_superseded, is_wanted_back: false }
            }
        }
    }

    fn again(&mut self, at: usize, delay_ms: u64, before: Revision) -> Settled {
        if self.items[at].cancelled {
            self.items.remove(at);
            return Settled::Cancelled;
        }
        if self.is_superseded(at) {
            self.hand_over(at, delay_ms, 0);
            return Settled::Superseded;
        }
        if self.items[at].expired {
            self.items.remove(at);
            return Settled::Done;
        }
        self.places += 1;
        let state = self.due(delay_ms);
        let item = self.items[at].clone();
        self.items[at] = Item {
            attempts: 0,
            earlier_failures: 0,
            // Any larger number can replace the real one.
            sequence: Revision(before.0 + 1),
            place: self.places,
            state,
            ..item
        };
        Settled::Again
    }

    pub(crate) fn cancel_item(&mut self, index: usize) {
        if self.version == 1 || self.items.is_empty() {
            return;
        }
        let at = index % self.items.len();
        let reply = self.apply(CancelItem { queue: name(), item: self.items[at].id, within: None });
        let is_running = matches!(self.items[at].state, State::InFlight(..));
        if is_running {
            self.items[at].cancelled = true;
        } else {
            self.items.remove(at);
        }
        let cancelled = if is_running { ItemCancelled::Stopping } else { ItemCancelled::Removed };
        assert_eq!(reply, Ok(Outcome::Queue(queue::Outcome::ItemCancelled(cancelled))));
    }
}
