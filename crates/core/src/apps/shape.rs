//! What a rule counts. This identifies a declared rule, and not its name.

use std::collections::BTreeSet;

use willow_encoding::Layout;
use willow_model::{KeyValues, ValueRef, reserved::QUEUE_NAME};

use super::declaration::TaskName;
use crate::{
    limiter::{AnchorDate, CreateRule, Limit, RuleMode, RuleView},
    queue::TASK_KEY,
};

/// Key values, unit and window. Rules with one shape differ only in their names and their terms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape(Vec<u8>);

impl Shape {
    fn new(
        counts: (&KeyValues, Option<&str>, bool),
        limit: Limit,
        zone: Option<&str>,
        anchor: Option<AnchorDate>,
    ) -> Self {
        let zone = zone.filter(|zone| limit.calendar().is_some() && *zone != "UTC");
        Self(willow_encoding::to_vec(Layout::Growing, &(counts, limit.with_most(None), zone, anchor)))
    }

    pub(super) fn of_new(rule: &CreateRule) -> Self {
        let zone = rule.zone.as_ref().map(|zone| &*zone.name);
        Self::new((&rule.key_values, rule.unit.as_deref(), rule.spans_queues), rule.limit, zone, rule.anchor)
    }

    /// As it was declared, whatever an operator has changed.
    pub(super) fn of(rule: &RuleView) -> Self {
        let counts = (&rule.key_values, rule.unit.as_deref(), rule.spans_queues);
        Self::new(counts, as_declared(rule).0, rule.time_zone.as_deref(), rule.anchor)
    }
}

pub(super) fn as_declared(rule: &RuleView) -> (Limit, RuleMode) {
    rule.owner.as_ref().and_then(|owner| owner.declared).unwrap_or((rule.limit, rule.mode))
}

/// Hashes of the work that a rule counts, each with the unit in which producers state its cost. Usage follows these to other rules.
pub(super) type Subjects = BTreeSet<u64>;

fn subject<'a>(pairs: impl Iterator<Item = (&'a str, ValueRef<'a>)>, unit: Option<&str>) -> u64 {
    let mut fixed: Vec<_> =
        pairs.filter(|(_, it)| *it != ValueRef::Any).map(|(key, it)| (key, it.to_value())).collect();
    fixed.sort_by_key(|(key, _)| *key);
    let hash = blake3::hash(&willow_encoding::to_vec(Layout::Growing, &(fixed, unit)));
    u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// That of a rule which selects its work by key values.
pub(super) fn subject_of_keys(key_values: &KeyValues, unit: Option<&str>) -> u64 {
    subject(key_values.iter(), unit)
}

/// The jobs with one name.
pub(super) fn subject_of_task(name: &TaskName, unit: Option<&str>) -> u64 {
    subject([(QUEUE_NAME, ValueRef::String(&name.queue)), (TASK_KEY, ValueRef::String(&name.task))].into_iter(), unit)
}

/// The keys whose values have a bucket each.
pub(super) fn bucket_keys(key_values: &KeyValues, spans_queues: bool) -> impl Iterator<Item = &str> {
    let keys = key_values.iter().filter(|(_, value)| *value == ValueRef::Any).map(|(key, _)| key);
    keys.filter(move |key| !spans_queues || *key != QUEUE_NAME)
}
