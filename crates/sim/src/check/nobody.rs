//! **No orphaned grants.** When everything is quiet, everything that is held belongs to a client that was sent a response. The
//! node of the holder of a lock has written the response to its acquire. An item in flight was part of a response. A counter is
//! the sum of the acknowledged increments minus the decrements. The reason is that a grant is revoked if its response could not
//! be written, and that disconnected clients get nothing. Whether the client read the response does not matter, because the
//! server cannot know.
//!
//! A node that dies cannot report which of its callers have disconnected. So if a node has died since a call was made, this call
//! may have got something without a response, unless its caller was told that it is cancelled.

use std::collections::{BTreeMap, BTreeSet};

use super::{Violation, violation};
use crate::history::{Action, Answer, Census, History, ItemState, Micros, OpId, Operation};

const NAME: &str = "nothing for nobody";

/// Lists everything that is held but that no client knows about.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let Some(census) = &history.facts.census else { return vec![] };
    if census.overdue_ms.saturating_mul(1000) > history.facts.bound_us {
        // Some ended leases were not handled yet, so it is not quiet. The liveness checker reports this.
        return vec![];
    }
    let mut violations = locks(history, census);
    violations.extend(items(history, census));
    violations.extend(counters(history, census));
    violations
}

fn locks(history: &History, census: &Census) -> Vec<Violation> {
    let acquires = history.first_calls().filter_map(|operation| match &operation.action {
        Action::Acquire { owner, .. } => Some((&**owner, operation)),
        _ => None,
    });
    let acquires: BTreeMap<&str, &Operation> = acquires.collect();
    let mut violations = Vec::new();
    for (lock, owner) in &census.holders {
        let Some(acquire) = acquires.get(&**owner) else { continue };
        if !acquire.is_ok() && !is_excused(history, acquire) {
            let what = format!("lock {lock} is held by {owner}, who was never told: {:?}", acquire.outcome);
            violations.push(violation(NAME, what, [acquire.id]));
        }
    }
    violations
}

fn items(history: &History, census: &Census) -> Vec<Violation> {
    let mut delivered: BTreeSet<&str> = BTreeSet::new();
    // By queue: calls that may have taken something without a response, and whether one of them is excused.
    let mut unheard: BTreeMap<&str, (Vec<OpId>, bool)> = BTreeMap::new();
    for operation in history.first_calls() {
        let Action::Dequeue { queue, .. } = &operation.action else { continue };
        if let Some(Answer::Delivered(deliveries)) = operation.answer() {
            delivered.extend(deliveries.iter().map(|delivery| &*delivery.item));
        } else {
            let (operations, excused) = unheard.entry(queue).or_default();
            operations.push(operation.id);
            *excused |= is_excused(history, operation);
        }
    }
    let mut violations = Vec::new();
    for item in census.items.iter().filter(|item| item.state == ItemState::InFlight) {
        let (operations, excused) = unheard.get(&*item.queue).cloned().unwrap_or_default();
        if !delivered.contains(&*item.item) && !excused {
            let what = format!("item {} of queue {} is in flight, and nobody was given it", item.item, item.queue);
            violations.push(violation(NAME, what, operations));
        }
    }
    violations
}

fn counters(history: &History, census: &Census) -> Vec<Violation> {
    let mut sums: BTreeMap<&str, i128> = BTreeMap::new();
    let mut unsure: BTreeSet<&str> = BTreeSet::new();
    for operation in history.first_calls() {
        match &operation.action {
            Action::Increment { counter, amount, hold_ttl_ms: None, .. } => {
                if operation.is_ok() {
                    *sums.entry(counter).or_default() += i128::from(*amount);
                } else if is_excused(history, operation) {
                    unsure.insert(counter);
                }
            }
            Action::Decrement { counter, amount } => {
                if operation.is_ok() {
                    *sums.entry(counter).or_default() -= i128::from(*amount);
                } else if operation.is_unknown() {
                    unsure.insert(counter);
                }
            }
            _ => {}
        }
    }
    let mut violations = Vec::new();
    for counter in census.counters.iter().filter(|counter| !unsure.contains(&*counter.counter)) {
        let counted = i128::from(counter.amount) - i128::from(counter.held);
        let sum = sums.get(&*counter.counter).copied().unwrap_or(0);
        if counted != sum {
            let what = format!("counter {}: {counted} counted, and callers know of {sum}", counter.counter);
            violations.push(violation(NAME, what, []));
        }
    }
    violations
}

/// Whether the call may have got something without a response that we know of: its node could not report that the response was
/// not written, or it is unknown what was written.
fn is_excused(history: &History, operation: &Operation) -> bool {
    let over_us = operation.completed_us.unwrap_or(Micros::MAX).saturating_add(history.facts.bound_us);
    let mut deaths = history.facts.deaths_us.iter();
    operation.is_unread()
        && (!history.facts.knows_all_answers
            || deaths.any(|died_us| (operation.invoked_us..=over_us).contains(died_us)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{MS, Script, acquire, delivery, dequeue};
    use crate::history::{CANCELLED, CounterCensus, Outcome, Stored};

    fn in_flight(item: &str) -> Stored {
        Stored {
            queue: "q".to_owned(),
            channel: "c".to_owned(),
            item: item.to_owned(),
            revision: 1,
            data: "x".to_owned(),
            state: ItemState::InFlight,
        }
    }

    fn increment() -> Action {
        Action::Increment { counter: "n".to_owned(), amount: 2, hold_ttl_ms: None, wait_ms: 0 }
    }

    /// One resource of each kind is held when everything is quiet.
    fn held(mut script: Script) -> Script {
        let counters = vec![CounterCensus { counter: "n".to_owned(), amount: 2, held: 0 }];
        let holders = vec![("l".to_owned(), "me".to_owned())];
        let items = vec![in_flight("i")];
        script.history.facts.knows_all_answers = true;
        script.history.facts.census = Some(Census { counters, holders, items, ..Census::default() });
        script
    }

    #[test]
    fn grants_that_somebody_knows_are_fine() {
        let mut script = Script::new();
        script.granted(0, 10, 1);
        script.delivered(0, 10, delivery("i", 1, 2, "x"));
        script.ok(0, 10, increment(), Answer::Incremented { amount: 2, hold: None });
        assert_eq!(check(&held(script).history), vec![]);
    }

    #[test]
    fn grants_that_nobody_knows_are_found() {
        let mut script = Script::new();
        for action in [acquire(), dequeue(), increment()] {
            script.unknown(0, action);
        }
        let mut script = held(script);
        assert_eq!(check(&script.history).len(), 3);
        // It is allowed if a node died that knew about it.
        script.history.facts.deaths_us = vec![5 * MS];
        assert_eq!(check(&script.history), vec![]);
        // But not if the caller was told that everything was undone.
        for operation in &mut script.history.operations {
            operation.outcome = Outcome::Unknown(CANCELLED.to_owned());
        }
        assert_eq!(check(&script.history).len(), 3);
    }

    /// With real processes, it is unknown whether a response was written before the caller disconnected.
    #[test]
    fn grants_of_real_processes_may_have_unread_answers() {
        let mut script = Script::new();
        for action in [acquire(), dequeue(), increment()] {
            script.unknown(0, action);
        }
        let mut script = held(script);
        script.history.facts.knows_all_answers = false;
        assert_eq!(check(&script.history), vec![]);
    }
}
