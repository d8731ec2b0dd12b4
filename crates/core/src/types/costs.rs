//! What a request counts under limits: its weight, and its costs by unit.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::limits::{COST_MAX, UNIT_BYTES, UNITS, WEIGHT_UNIT};

/// The name of what a rule counts, such as `tokens`.
pub type Unit = Arc<str>;

/// Amounts by unit, sorted by name. Most requests have none, and then this takes one word.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Costs(Option<Arc<Vec<(Unit, u64)>>>);

impl Costs {
    /// No costs.
    pub const NONE: Self = Self(None);

    /// Whether no unit is named.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn entries(&self) -> &[(Unit, u64)] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The units and their amounts.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, u64)> {
        self.entries().iter().map(|(unit, amount)| (&**unit, *amount))
    }

    fn position(&self, unit: &str) -> Result<usize, usize> {
        self.entries().binary_search_by(|(other, _)| (**other).cmp(unit))
    }

    /// The amount of a unit, if it is named.
    #[must_use]
    pub fn get(&self, unit: &str) -> Option<u64> {
        self.position(unit).ok().map(|at| self.entries()[at].1)
    }

    /// What counts under a rule with this unit. A rule without one counts the weight.
    #[must_use]
    pub fn counted(&self, unit: Option<&str>, weight: u64) -> u64 {
        unit.map_or(weight, |unit| self.get(unit).unwrap_or(0))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (unit, amount) in other.entries().iter().filter(|(_, amount)| *amount > 0) {
            let position = self.position(unit);
            let entries = Arc::make_mut(self.0.get_or_insert_default());
            match position {
                Ok(at) => entries[at].1 = entries[at].1.saturating_add(*amount),
                Err(at) => entries.insert(at, (Arc::clone(unit), *amount)),
            }
        }
    }

    /// Units that reach 0 are removed.
    pub(crate) fn subtract(&mut self, other: &Self) {
        for (unit, amount) in other.iter() {
            let (Ok(at), Some(entries)) = (self.position(unit), &mut self.0) else { continue };
            let entries = Arc::make_mut(entries);
            entries[at].1 = entries[at].1.saturating_sub(amount);
            if entries[at].1 == 0 {
                entries.remove(at);
            }
            self.0.take_if(|entries| entries.is_empty());
        }
    }

    /// These costs, but of no unit more than `most` has.
    pub(crate) fn within(&self, most: &Self) -> Self {
        self.iter().map(|(unit, amount)| (unit, amount.min(most.get(unit).unwrap_or(0)))).collect()
    }

    /// Checks the costs of a request.
    ///
    /// # Errors
    /// The bounds that they exceed.
    pub fn check(&self) -> Result<(), String> {
        self.check_usage()?;
        self.iter().try_for_each(|(unit, _)| check_unit(unit))
    }

    /// Checks reported usage, which may also name [`WEIGHT_UNIT`].
    ///
    /// # Errors
    /// The bounds that it exceeds.
    pub fn check_usage(&self) -> Result<(), String> {
        let units = || self.iter().map(|(unit, _)| unit).filter(|unit| *unit != WEIGHT_UNIT);
        if units().count() > UNITS || self.iter().any(|(_, amount)| amount > COST_MAX) {
            return Err(format!("at most {UNITS} units, each with an amount of 0 to {COST_MAX}"));
        }
        units().try_for_each(check_unit)
    }
}

impl<U: Into<Unit>> FromIterator<(U, u64)> for Costs {
    /// If a unit appears twice, the smaller amount counts.
    fn from_iter<I: IntoIterator<Item = (U, u64)>>(entries: I) -> Self {
        let mut entries: Vec<(Unit, u64)> = entries.into_iter().map(|(unit, amount)| (unit.into(), amount)).collect();
        entries.sort_unstable();
        entries.dedup_by(|(later, _), (unit, _)| later == unit);
        entries.shrink_to_fit();
        Self((!entries.is_empty()).then(|| Arc::new(entries)))
    }
}

/// Returns the bounds that the name exceeds.
pub(crate) fn check_unit(unit: &str) -> Result<(), String> {
    if unit == WEIGHT_UNIT {
        return Err(format!("a unit other than `{WEIGHT_UNIT}`; rules without a unit count the weight"));
    }
    let is_allowed = |c: char| c.is_alphanumeric() || "_-./".contains(c);
    if (1..=UNIT_BYTES).contains(&unit.len()) && unit.is_ascii() && unit.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!("the name of a unit has 1 to {UNIT_BYTES} ASCII letters, digits, `_`, `-`, `.` or `/`"))
}

/// Everything that a request or an item counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// The weight of an item, or the amount of an increment.
    pub(crate) weight: u64,
    pub(crate) costs: Costs,
}

impl Demand {
    pub(crate) fn new(weight: u64, costs: &Costs) -> Self {
        Self { weight, costs: costs.clone() }
    }

    /// What counts under a rule with this unit.
    pub(crate) fn of(&self, unit: Option<&str>) -> u64 {
        self.costs.counted(unit, self.weight)
    }
}

impl From<u64> for Demand {
    fn from(weight: u64) -> Self {
        Self { weight, costs: Costs::NONE }
    }
}
