//! **Cancelled work stops.** Once the cancellation of an item was acknowledged, no later call gets the item. When everything is
//! quiet, it is gone, unless a worker still has it.

use std::collections::BTreeMap;

use super::{Violation, violation};
use crate::history::{Action, Answer, History, ItemState, Micros, OpId};

const NAME: &str = "cancelled work stops";

/// Lists cancelled items that came back.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut cancelled: BTreeMap<&str, (Micros, OpId)> = BTreeMap::new();
    for operation in history.first_calls().filter(|operation| operation.is_ok()) {
        if let (Action::Cancel { item, .. }, Some(completed_us)) = (&operation.action, operation.completed_us) {
            let first = cancelled.entry(item).or_insert((completed_us, operation.id));
            *first = (completed_us, operation.id).min(*first);
        }
    }
    let mut violations = Vec::new();
    for operation in history.first_calls() {
        let Some(Answer::Delivered(deliveries)) = operation.answer() else { continue };
        for delivery in deliveries {
            if let Some((cancelled_us, by)) = cancelled.get(&*delivery.item)
                && *cancelled_us < operation.invoked_us
            {
                let what = format!("item {} was cancelled, and then delivered", delivery.item);
                violations.push(violation(NAME, what, [*by, operation.id]));
            }
        }
    }
    let stored = history.facts.census.iter().flat_map(|census| &census.items);
    for item in stored.filter(|item| item.state != ItemState::InFlight) {
        if let Some((_, by)) = cancelled.get(&*item.item) {
            violations.push(violation(NAME, format!("item {} was cancelled, and is still there", item.item), [*by]));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{Script, delivery};

    fn script() -> Script {
        let mut script = Script::new();
        script.enqueued(0, 10, "i", 1, "x");
        script.delivered(20, 30, delivery("i", 1, 2, "x"));
        let cancel = Action::Cancel { queue: "q".to_owned(), item: "i".to_owned() };
        script.ok(40, 50, cancel, Answer::Cancelled);
        script
    }

    #[test]
    fn a_delivery_before_the_cancellation_is_fine() {
        assert_eq!(check(&script().history), vec![]);
    }

    #[test]
    fn a_delivery_after_the_cancellation_is_found() {
        let mut script = script();
        script.delivered(60, 70, delivery("i", 1, 3, "x"));
        assert!(script.fails(check));
    }
}
