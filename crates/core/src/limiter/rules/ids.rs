//! The ids of rules. Several rules can have the same key values.

use std::ops::Range;

use willow_model::{Id, KeyValues, Kind};

/// Rules that can have the same key values.
const WITH_SAME_KEYS: u8 = 8;
/// The same for rules that span queues. Shared limits differ only in their units, so there are more of them.
const SHARED_WITH_SAME_KEYS: u8 = 64;

const USUAL: u8 = WITH_SAME_KEYS + SHARED_WITH_SAME_KEYS;

/// The numbers that any rule can have among those with the same key values.
pub(in crate::limiter) const fn usual_numbers(spans_queues: bool) -> Range<u8> {
    if spans_queues { WITH_SAME_KEYS..USUAL } else { 0..WITH_SAME_KEYS }
}

/// Declared rules have twice as many, because each can stand beside its successor.
pub(in crate::limiter) fn numbers(spans_queues: bool) -> impl Iterator<Item = u8> {
    usual_numbers(spans_queues).chain(usual_numbers(spans_queues).map(|number| USUAL + number))
}

/// The id of the rule with this number among those with the same key values.
pub(in crate::limiter) fn id_of(key_values: &KeyValues, number: u8) -> Id {
    match number {
        0 => Id::derive(Kind::Rule, None, key_values.as_bytes()),
        _ => Id::derive(Kind::Rule, Some(id_of(key_values, 0)), &[number]),
    }
}

/// Its number among the rules with the same key values.
pub(in crate::limiter) fn number_of(rule: Id, key_values: &KeyValues) -> u8 {
    (0..2 * USUAL).find(|number| id_of(key_values, *number) == rule).unwrap_or(0)
}
