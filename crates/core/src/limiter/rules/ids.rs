//! The ids of rules. Several rules can have the same key values.

use std::ops::Range;

use willow_model::{Id, KeyValues, Kind};

/// Rules that can have the same key values.
const WITH_SAME_KEYS: u8 = 8;
/// The same for rules that span queues. Shared limits differ only in their units, so there are more of them.
const SHARED_WITH_SAME_KEYS: u8 = 64;

/// The numbers that a rule can have among those with the same key values.
pub(in crate::limiter) const fn numbers(spans_queues: bool) -> Range<u8> {
    if spans_queues { WITH_SAME_KEYS..WITH_SAME_KEYS + SHARED_WITH_SAME_KEYS } else { 0..WITH_SAME_KEYS }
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
    numbers(false).chain(numbers(true)).find(|number| id_of(key_values, *number) == rule).unwrap_or(0)
}
