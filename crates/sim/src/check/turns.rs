//! **Fair queuing is round-robin.** Let workers be fair by a key, and let an item with the value v wait until it is delivered.
//! Between the delivery of v before it and this one, each other value has at most one delivery that certainly started while the
//! item was there. So a value with few items is served soon, however many the others have.
//!
//! If the response to a dequeue was lost, the values of its items have had their turn, and the items go back. So each item that
//! such a call may have taken allows one delivery more. So does each transfer between partitions, because the receiver continues its
//! own rotation.

use std::collections::BTreeMap;

use super::issued::Issued;
use super::{Violation, violation};
use crate::history::{Action, Answer, History, How, Micros, OpId};

const NAME: &str = "values take turns";

struct Turn<'a> {
    value: &'a str,
    item: &'a str,
    attempt: u32,
    fence: u64,
    operation: OpId,
}

/// Lists items that waited for more than a turn of another value.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let turns = turns(history);
    if turns.is_empty() {
        return vec![];
    }
    let issued = Issued::new(history);
    let (added, lost) = (added(history), lost(history));
    let mut violations = Vec::new();
    for (place, turn) in turns.iter().enumerate().filter(|(_, turn)| turn.attempt == 1) {
        let Some((added_us, enqueue)) = added.get(turn.item) else { continue };
        let before = turns[..place].iter().rev().take_while(|other| other.value != turn.value);
        let mut others: BTreeMap<&str, Vec<OpId>> = BTreeMap::new();
        for other in before.take_while(|other| issued.not_before(other.fence) >= *added_us) {
            others.entry(other.value).or_default().push(other.operation);
        }
        let Some((value, mut operations)) = others.into_iter().max_by_key(|(_, turns)| turns.len()) else { continue };
        let until_us = issued.not_after(turn.fence);
        let may_be_lost = lost.iter().filter(|lost| lost.from_us <= until_us && lost.until_us >= *added_us);
        let transfers = history.facts.transfers_us.iter().filter(|ended_us| *ended_us >= added_us).count();
        let most = 1 + transfers + may_be_lost.map(|lost| lost.items).sum::<usize>();
        if operations.len() > most {
            let what = format!("{value} had {} turns while {} waited for one", operations.len(), turn.value);
            operations.extend([*enqueue, turn.operation]);
            violations.push(violation(NAME, what, operations));
        }
    }
    violations
}

/// All deliveries to fair workers, in their order.
fn turns(history: &History) -> Vec<Turn<'_>> {
    let mut turns = Vec::new();
    for call in history.first_calls() {
        let Some(Answer::Delivered(deliveries)) = call.answer() else { continue };
        turns.extend(deliveries.iter().filter_map(|delivery| {
            let value = history.setup.turns.get(&delivery.channel)?;
            let (item, attempt, fence) = (&*delivery.item, delivery.attempt, delivery.fence);
            Some(Turn { value, item, attempt, fence, operation: call.id })
        }));
    }
    turns.sort_by_key(|turn| turn.fence);
    turns
}

/// When each item was certainly there.
fn added(history: &History) -> BTreeMap<&str, (Micros, OpId)> {
    let calls = history.first_calls().filter_map(|call| match call.answer() {
        Some(Answer::Enqueued { item, how: How::Created, .. }) => Some((&**item, (call.completed_us?, call.id))),
        _ => None,
    });
    calls.collect()
}

/// Items that a dequeue may have taken without its caller knowing.
struct Lost {
    from_us: Micros,
    until_us: Micros,
    items: usize,
}

fn lost(history: &History) -> Vec<Lost> {
    let lost = history.first_calls().filter_map(|call| {
        let Action::Dequeue { max_items, lease_ms, .. } = call.action else { return None };
        let (from_us, until_us) = (call.invoked_us, call.over_us().unwrap_or(Micros::MAX));
        let lost = Lost { from_us, until_us, items: max_items as usize };
        (call.is_unknown() || call.may_have_lost(lease_ms)).then_some(lost)
    });
    lost.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{Script, delivery, dequeue};

    /// There is one item of `b`, and then many of `a`.
    fn script(channels: &[&str]) -> Script {
        let mut script = Script::new();
        script.history.setup.turns = ["a", "b"].map(|value| (value.to_owned(), value.to_owned())).into();
        script.enqueued(0, 10, "b", 1, "x");
        for (place, channel) in (1_u32..).zip(channels) {
            let (fence, from_ms) = (u64::from(place) + 1, u64::from(place) * 100);
            let mut delivery = delivery(if *channel == "b" { "b" } else { "other" }, 1, fence, "x");
            delivery.channel = (*channel).to_owned();
            script.delivered(from_ms, from_ms + 10, delivery);
        }
        script
    }

    #[test]
    fn one_turn_of_each_other_value_is_fine() {
        assert_eq!(check(&script(&["a", "b", "a", "a"]).history), vec![]);
    }

    #[test]
    fn two_turns_of_another_value_are_found() {
        assert!(script(&["a", "a", "b"]).fails(check));
    }

    #[test]
    fn a_transfer_allows_one_more_turn_to_items_that_were_there() {
        for (ended_us, violations) in [(9_000, 1), (150_000, 0)] {
            let mut script = script(&["a", "a", "b"]);
            script.history.facts.transfers_us.push(ended_us);
            assert_eq!(check(&script.history).len(), violations);
        }
    }

    #[test]
    fn a_value_may_have_had_its_turn_in_a_call_without_an_answer() {
        let mut script = script(&["a", "a", "b"]);
        script.unknown(150, dequeue());
        assert_eq!(check(&script.history), vec![]);
    }

    #[test]
    fn a_value_may_have_had_its_turn_in_a_call_that_was_answered_after_its_leases() {
        let nothing = || Answer::Delivered(vec![]);
        let (mut late, mut soon) = (script(&["a", "a", "b"]), script(&["a", "a", "b"]));
        late.ok(150, 1150, dequeue(), nothing());
        soon.ok(150, 1149, dequeue(), nothing());
        assert_eq!((check(&late.history).len(), check(&soon.history).len()), (0, 1));
    }
}
