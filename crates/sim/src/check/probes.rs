//! Reports the violations that probes have found. [`Property`] states what they check.

use super::{Violation, violation};
use crate::history::{History, Property};

/// Lists the violations of one property.
pub(super) fn check(history: &History, property: Property) -> Vec<Violation> {
    let broken = history.facts.broken.iter().filter(|broken| broken.property == property);
    broken.map(|broken| violation(property.name(), broken.what.clone(), [])).collect()
}
