//! The usage of all rate limits of a space, and how much memory it takes.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, Index},
};

use willow_model::Revision;

use super::{
    rows::{Attribution, BucketStarts, Rule},
    starts::Starts,
};
use crate::table::{Slot, Table};

/// The memory of a row with its timer and its index entry, and that of one start with its spare capacity. Checks are decided by
/// these numbers, so they are the same on every platform, and can change only with a log version.
const ROW_BYTES: u64 = 200;
const START_BYTES: u64 = 24;
const THROTTLE_BYTES: u64 = 48;
const ATTRIBUTION_BYTES: u64 = 48;

#[derive(Debug, Default)]
pub(in crate::limiter) struct WindowTable {
    rows: Table<BucketStarts>,
    /// Derived.
    bytes: u64,
    /// Derived: the rows with an adaptation.
    adapted: BTreeSet<Slot<BucketStarts>>,
    /// Derived: the number of rows with each `rule` and `since`, and whether they are parts.
    counts: BTreeMap<(Slot<Rule>, Revision, bool), u32>,
}

fn bytes_of(row: &BucketStarts) -> u64 {
    let entries = |it: &Attribution| match it {
        Attribution::Only(_) => 0,
        Attribution::Divided(all) => all.len(),
        Attribution::Part { brought, .. } => brought.len(),
    };
    ROW_BYTES
        + row.attribution.as_deref().map_or(0, |it| ATTRIBUTION_BYTES + START_BYTES * entries(it) as u64)
        + START_BYTES * row.starts.len() as u64
        + THROTTLE_BYTES * u64::from(row.throttle.is_some())
        + row.key_values.as_ref().map_or(0, |values| values.as_bytes().len() as u64)
}

fn has_adaptation(row: &BucketStarts) -> bool {
    row.throttle.as_ref().is_some_and(|it| it.has_adaptation())
}

impl Deref for WindowTable {
    type Target = Table<BucketStarts>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Index<Slot<BucketStarts>> for WindowTable {
    type Output = BucketStarts;

    fn index(&self, slot: Slot<BucketStarts>) -> &BucketStarts {
        self.rows.get(slot).expect("its slot was just found")
    }
}

impl WindowTable {
    pub(in crate::limiter) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(in crate::limiter) const fn adapted(&self) -> &BTreeSet<Slot<BucketStarts>> {
        &self.adapted
    }

    /// The number of rows of a rule and its overrides, in the window that it has had `since` this revision.
    pub(in crate::limiter) fn count_of(&self, rule: Slot<Rule>, since: Revision) -> u32 {
        self.counts.get(&(rule, since, false)).copied().unwrap_or(0)
    }

    pub(in crate::limiter) fn has_rows_of(&self, rule: Slot<Rule>) -> bool {
        self.counts.range((rule, Revision(0), false)..=(rule, Revision(u64::MAX), true)).next().is_some()
    }

    pub(in crate::limiter) fn insert(&mut self, row: BucketStarts) -> Slot<BucketStarts> {
        self.bytes += bytes_of(&row);
        self.adapted.extend(has_adaptation(&row).then(|| self.rows.vacant()));
        *self.counts.entry((row.rule, row.since, row.total().is_some())).or_default() += 1;
        self.rows.insert(row)
    }

    pub(in crate::limiter) fn remove(&mut self, slot: Slot<BucketStarts>) -> Option<BucketStarts> {
        let row = self.rows.remove(slot)?;
        self.rows.shrink_around(slot);
        self.bytes -= bytes_of(&row);
        self.adapted.remove(&slot);
        match self.counts.get_mut(&(row.rule, row.since, row.total().is_some())) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.counts.remove(&(row.rule, row.since, row.total().is_some()))),
        }
        Some(row)
    }

    /// Changes a row that exists.
    pub(in crate::limiter) fn change_row<T>(
        &mut self,
        slot: Slot<BucketStarts>,
        change: impl FnOnce(&mut BucketStarts) -> T,
    ) -> T {
        let row = self.rows.get_mut(slot).expect("its slot was just found");
        self.bytes -= bytes_of(row);
        let had_adaptation = has_adaptation(row);
        let result = change(row);
        self.bytes += bytes_of(row);
        match (had_adaptation, has_adaptation(row)) {
            (false, true) => _ = self.adapted.insert(slot),
            (true, false) => _ = self.adapted.remove(&slot),
            _ => {}
        }
        result
    }

    pub(in crate::limiter) fn change<T>(
        &mut self,
        slot: Slot<BucketStarts>,
        change: impl FnOnce(&mut Starts) -> T,
    ) -> T {
        self.change_row(slot, |row| change(&mut row.starts))
    }

    /// For snapshots and copies. [`Self::rebuild`] must follow a change.
    pub(in crate::limiter) fn stored(&mut self) -> &mut Table<BucketStarts> {
        &mut self.rows
    }

    pub(in crate::limiter) fn rebuild(&mut self) {
        self.bytes = self.rows.iter().map(|(_, row)| bytes_of(row)).sum();
        self.adapted = self.rows.iter().filter(|(_, row)| has_adaptation(row)).map(|(slot, _)| slot).collect();
        self.counts.clear();
        for (_, row) in self.rows.iter() {
            *self.counts.entry((row.rule, row.since, row.total().is_some())).or_default() += 1;
        }
    }
}
