//! The ids of rules. Several rules can have the same key values.

use willow_model::{Id, KeyValues, Kind};

/// Rules that can have the same key values.
pub(in crate::limiter) const WITH_SAME_KEYS: u8 = 8;

/// The id of the rule with this number among those with the same key values.
pub(in crate::limiter) fn id_of(key_values: &KeyValues, number: u8) -> Id {
    match number {
        0 => Id::derive(Kind::Rule, None, key_values.as_bytes()),
        _ => Id::derive(Kind::Rule, Some(id_of(key_values, 0)), &[number]),
    }
}

/// Its number among the rules with the same key values.
pub(in crate::limiter) fn number_of(rule: Id, key_values: &KeyValues) -> u8 {
    (0..WITH_SAME_KEYS).find(|number| id_of(key_values, *number) == rule).unwrap_or(0)
}
