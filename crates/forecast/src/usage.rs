//! Predicts the usage that work will report, from how recent usage compares with its estimated costs.

use std::collections::BTreeMap;

use willow_core::{limiter::Costs, queue::HistoryEntry};
use willow_model::limits::{COST_MAX, WEIGHT_UNIT};

/// The newest attempts that count.
const SAMPLES_MAX: usize = 300;

/// For each unit that workers report: the sum of the usage, and that of the estimates. An estimate of 0 says nothing, so such work is
/// kept apart, and each counts as an estimate of 1.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageRatios([BTreeMap<Box<str>, (u128, u128)>; 2]);

impl UsageRatios {
    pub(crate) fn new<'a>(newest_first: impl Iterator<Item = &'a HistoryEntry>) -> Self {
        let mut sums: [BTreeMap<&str, (u128, u128)>; 2] = Default::default();
        for entry in newest_first.take(SAMPLES_MAX) {
            for (unit, cost) in estimates(entry.weight, &entry.costs) {
                let (used, estimated) = sums[usize::from(cost == 0)].entry(unit).or_default();
                *used += u128::from(entry.used.get(unit).unwrap_or(cost));
                *estimated += u128::from(cost.max(1));
            }
        }
        sums[0].retain(|_, (used, estimated)| used != estimated);
        Self(sums.map(|sums| sums.into_iter().map(|(unit, sums)| (unit.into(), sums)).collect()))
    }

    /// What work with these estimates will probably report.
    pub(crate) fn predict(&self, weight: u32, costs: &Costs) -> Costs {
        let corrected = estimates(weight, costs).filter_map(|(unit, cost)| {
            let (used, estimated) = self.0[usize::from(cost == 0)].get(unit)?;
            Some((unit, ((u128::from(cost.max(1)) * used + estimated / 2) / estimated).min(COST_MAX.into()) as u64))
        });
        corrected.collect()
    }
}

fn estimates(weight: u32, costs: &Costs) -> impl Iterator<Item = (&str, u64)> {
    costs.iter().chain([(WEIGHT_UNIT, weight.into())])
}
