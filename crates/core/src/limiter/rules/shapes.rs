//! Limits how many rules and overrides can apply to one counter.
//!
//! The *shape* of a pattern is its set of keys, each marked as concrete or `any`. A counter has only one value for each
//! key, so it matches at most one pattern of each shape. Rules with the same key values have different shapes. So at most one rule of
//! each shape applies to it, and at most one override of each combined shape of rule and override.

use std::collections::BTreeMap;

use willow_model::{KeyValues, encoding::ENCODED_ANY};

use super::ids::number_of;
use crate::{
    limiter::{Error, state::rows::Rule},
    limits,
};

/// The shapes in use, with the number of patterns that have each.
#[derive(Debug, Default)]
pub(in crate::limiter) struct Shapes(BTreeMap<Box<[u8]>, u32>);

impl Shapes {
    /// Refuses a pattern if there would be too many shapes.
    pub(in crate::limiter) fn check(&self, shape: &[u8]) -> Result<(), Error> {
        let fits = self.0.len() < limits::SHAPES || self.0.contains_key(shape);
        if fits { Ok(()) } else { Err(Error::TooManyShapes) }
    }

    pub(in crate::limiter) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::limiter) fn add(&mut self, shape: Box<[u8]>) {
        *self.0.entry(shape).or_default() += 1;
    }

    pub(in crate::limiter) fn remove(&mut self, shape: &[u8]) {
        if let Some(count) = self.0.get_mut(shape) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(shape);
            }
        }
    }
}

/// The shape of an override, together with its rule.
pub(in crate::limiter) fn shape_of_override(rule: &Rule, key_values: &KeyValues) -> Box<[u8]> {
    shape_of(number_of(rule.id, &rule.key_values), &[&rule.key_values, key_values])
}

/// The shape of a rule, or of a rule together with an override. `number` is that of the rule among those with its key values.
pub(in crate::limiter) fn shape_of(number: u8, patterns: &[&KeyValues]) -> Box<[u8]> {
    let mut shape = vec![0xfc; number.into()];
    for pattern in patterns {
        for (key, value) in pattern.encoded_pairs() {
            shape.extend_from_slice(key.as_bytes());
            // These bytes do not appear in keys.
            shape.push(if value == ENCODED_ANY { 0xff } else { 0xfe });
        }
        shape.push(0xfd);
    }
    shape.into()
}
