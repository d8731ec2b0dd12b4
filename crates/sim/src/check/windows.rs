//! **Rate limits are never exceeded.** At most `limit` starts happen in any span of log time of the window's length, wherever the
//! span starts, and whatever has ended since. Clients do not see log time. But while a lease of this length would certainly not
//! have ended, everything that starts is in one window.

use std::collections::BTreeSet;

use super::issued::Issued;
use super::{Violation, violation};
use crate::history::{Action, Answer, History, Micros, OpId};

const NAME: &str = "windows are never exceeded";

/// Something that started between two times.
#[derive(Clone, Copy, Debug)]
struct Start {
    from_us: Micros,
    until_us: Micros,
    amount: u64,
    operation: OpId,
}

/// Lists windows in which too much certainly started.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    if history.setup.windows.is_empty() {
        return vec![];
    }
    let issued = Issued::new(history);
    let mut violations = Vec::new();
    for window in &history.setup.windows {
        let mut starts = starts(history, &issued, &window.counters);
        starts.sort_by_key(|start| start.from_us);
        for (place, first) in starts.iter().enumerate() {
            let end_us = history.lease_end_us(first.from_us, window.per_ms);
            let later = starts[place..].iter().take_while(|start| start.from_us < end_us);
            let within: Vec<&Start> = later.filter(|start| start.until_us < end_us).collect();
            let begun: u64 = within.iter().map(|start| start.amount).sum();
            if begun > window.limit {
                let what = format!("{begun} of {} began within {} ms", window.limit, window.per_ms);
                let operations: Vec<OpId> = within.iter().map(|start| start.operation).collect();
                violations.push(violation(NAME, what, operations));
                break;
            }
        }
    }
    violations
}

fn starts(history: &History, issued: &Issued, counters: &BTreeSet<String>) -> Vec<Start> {
    let mut starts = Vec::new();
    for call in history.first_calls() {
        match (&call.action, call.answer()) {
            (Action::Increment { counter, amount, .. }, Some(_)) if counters.contains(counter) => {
                let until_us = call.completed_us.unwrap_or(Micros::MAX);
                starts.push(Start { from_us: call.invoked_us, until_us, amount: *amount, operation: call.id });
            }
            (_, Some(Answer::Delivered(deliveries))) => {
                let counted = deliveries.iter().filter(|delivery| counters.contains(&delivery.channel));
                starts.extend(counted.map(|delivery| {
                    // The tokens of different partitions say nothing about time.
                    let (from_us, until_us) = if history.setup.tenants.is_empty() {
                        (issued.not_before(delivery.fence), issued.not_after(delivery.fence))
                    } else {
                        (call.invoked_us, call.completed_us.unwrap_or(Micros::MAX))
                    };
                    Start { from_us, until_us, amount: delivery.weight, operation: call.id }
                }));
            }
            _ => {}
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{Script, delivery};
    use crate::history::Window;

    /// Three may start within a second.
    fn script() -> Script {
        let mut script = Script::new();
        let counters = BTreeSet::from(["c".to_owned()]);
        script.history.setup.windows = vec![Window { counters, limit: 3, per_ms: 1000 }];
        increment(&mut script, 0, 10, 2);
        script.delivered(500, 510, delivery("i", 1, 2, "x"));
        script.acked(520, 530, "i", 2);
        script
    }

    fn increment(script: &mut Script, from_ms: u64, to_ms: u64, amount: u64) {
        let action = Action::Increment { counter: "c".to_owned(), amount, hold_ttl_ms: Some(1), wait_ms: 0 };
        script.ok(from_ms, to_ms, action, Answer::Incremented { amount, hold: Some("h".to_owned()) });
    }

    #[test]
    fn a_full_window_is_fine_and_so_is_the_next_one() {
        let mut script = script();
        increment(&mut script, 980, 1020, 2);
        assert_eq!(check(&script.history), vec![], "the first may have left the window");
    }

    #[test]
    fn what_has_ended_still_counts() {
        let mut script = script();
        increment(&mut script, 900, 910, 1);
        assert!(script.fails(check));
    }

    #[test]
    fn a_window_can_start_anywhere() {
        let mut script = script();
        increment(&mut script, 1100, 1110, 2);
        assert_eq!(check(&script.history), vec![]);
        increment(&mut script, 1300, 1310, 1);
        assert!(script.fails(check));
    }
}
