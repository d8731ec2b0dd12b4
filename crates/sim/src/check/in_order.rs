//! **Ordering and dependencies hold.** Fences of deliveries and revisions of items come from one counter. So:
//! - If a channel is strict FIFO, nothing of it is delivered between two deliveries of the same item.
//! - If an item depends on the items of another channel, none of them is delivered after it.

use std::collections::BTreeMap;

use super::{Violation, violation};
use crate::history::{Answer, Delivery, History, OpId};

const NAME: &str = "work is in order";

/// Lists items that were overtaken, or that started too early.
#[must_use]
pub(super) fn check(history: &History) -> Vec<Violation> {
    let mut channels: BTreeMap<&str, Vec<(&Delivery, OpId)>> = BTreeMap::new();
    for operation in history.first_calls() {
        let Some(Answer::Delivered(deliveries)) = operation.answer() else { continue };
        for delivery in deliveries.iter().filter(|delivery| history.setup.in_order.contains_key(&delivery.channel)) {
            channels.entry(&delivery.channel).or_default().push((delivery, operation.id));
        }
    }
    let mut violations = Vec::new();
    for deliveries in channels.values_mut() {
        deliveries.sort_by_key(|(delivery, _)| delivery.fence);
        let mut last: BTreeMap<&str, usize> = BTreeMap::new();
        for (place, (delivery, operation)) in deliveries.iter().enumerate() {
            if let Some(before) = last.insert(&delivery.item, place)
                && before + 1 < place
            {
                let what = format!("others have overtaken item {}, which had failed", delivery.item);
                violations.push(violation(NAME, what, [deliveries[before + 1].1, *operation]));
            }
        }
    }
    for (channel, after) in &history.setup.in_order {
        let of = |channel: &str| channels.get(channel).map_or(&[][..], Vec::as_slice);
        let others = after.as_deref().map_or(&[][..], of);
        for (delivery, operation) in of(channel) {
            let late =
                |(other, _): &&(&Delivery, OpId)| other.revision < delivery.revision && other.fence > delivery.fence;
            if let Some((other, by)) = others.iter().find(late) {
                let what = format!("item {} began before item {} had ended", delivery.item, other.item);
                violations.push(violation(NAME, what, [*operation, *by]));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::testing::{Script, delivery};

    /// Deliveries of these items, each with its revision. Those with a capital letter belong to the second channel.
    fn script(items: &[(&str, u64)]) -> Script {
        let mut script = Script::new();
        script.history.setup.in_order = [("a".to_owned(), None), ("A".to_owned(), Some("a".to_owned()))].into();
        for (place, (item, revision)) in (1..).zip(items) {
            let is_first = item.chars().all(char::is_lowercase);
            let channel = if is_first { "a" } else { "A" }.to_owned();
            let delivery = Delivery { channel, ..delivery(item, *revision, 100 + place, "x") };
            script.delivered(place * 100, place * 100 + 10, delivery);
        }
        script
    }

    #[test]
    fn a_failed_item_comes_back_before_the_others() {
        assert_eq!(check(&script(&[("x", 1), ("x", 1), ("y", 2), ("Z", 3)]).history), vec![]);
        assert!(script(&[("x", 1), ("y", 2), ("x", 1)]).fails(check));
    }

    #[test]
    fn an_item_begins_when_the_others_have_ended() {
        assert_eq!(check(&script(&[("Z", 1), ("x", 2)]).history), vec![], "the other one is newer");
        assert!(script(&[("Z", 2), ("x", 1)]).fails(check));
    }
}
