//! Which values cause the load of a partition, in bounded memory.

use std::collections::BTreeMap;

use willow_model::{Value, ValueRef};

use crate::partition_map::ValueHash;

/// Counts are exact up to this number of values.
const VALUES: usize = 512;
/// The load is that of the current period and the one before it.
const PERIOD_MS: u64 = 15_000;

/// The values with the highest counts (Misra and Gries, 1982). A count may be too low by `2 / VALUES` of the total.
#[derive(Clone, Debug, Default)]
pub struct HeavyHitters(pub(crate) BTreeMap<ValueHash, (u64, Option<Value>)>);

impl HeavyHitters {
    pub(crate) fn add<'a>(&mut self, hash: ValueHash, value: impl FnOnce() -> Option<ValueRef<'a>>, amount: u64) {
        let (count, known) = self.0.entry(hash).or_default();
        *count += amount;
        if known.is_none() {
            *known = value().map(ValueRef::to_value);
        }
        if self.0.len() > VALUES {
            let mut counts: Vec<u64> = self.0.values().map(|(count, _)| *count).collect();
            let median = *counts.select_nth_unstable(VALUES / 2).1;
            self.0.values_mut().for_each(|(count, _)| *count = count.saturating_sub(median));
            self.0.retain(|_, (count, _)| *count > 0);
        }
    }
}

/// The operations of the last 15 to 30 seconds.
#[derive(Debug, Default)]
pub(crate) struct RecentLoad([(u64, HeavyHitters); 2]);

impl RecentLoad {
    pub(super) fn count<'a>(
        &mut self,
        hash: ValueHash,
        value: impl FnOnce() -> Option<ValueRef<'a>>,
        operations: u64,
        now_ms: u64,
    ) {
        let period = now_ms / PERIOD_MS;
        let current = &mut self.0[(period % 2) as usize];
        if current.0 != period {
            *current = (period, HeavyHitters::default());
        }
        current.1.add(hash, value, operations);
    }

    /// Operations per minute. A value may come twice, and then the sum counts.
    pub(crate) fn per_minute(&self, now_ms: u64) -> impl Iterator<Item = (ValueHash, Option<&Value>, u64)> {
        let recent = self.0.iter().filter(move |(period, _)| period + 1 >= now_ms / PERIOD_MS);
        let measured_ms = PERIOD_MS + now_ms % PERIOD_MS;
        recent
            .flat_map(|(_, counts)| &counts.0)
            .map(move |(hash, (count, value))| (*hash, value.as_ref(), count * 60_000 / measured_ms))
    }
}
