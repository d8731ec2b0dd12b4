//! An operator's reset of a bucket also clears the retired rules that it has inherited from. Otherwise, a rollback would undo it.

use std::collections::BTreeSet;

use willow_model::{Id, KeyValues, Origin, ValueRef};

use super::{
    bucket::{pairs, values_of},
    rows::{BucketStarts, LimitRef, Rule},
    starts::Starts,
};
use crate::{Context, limiter::Limiter, limits, table::Slot};

/// The most rows that one reset looks at.
const PREDECESSORS: usize = 256;

impl Limiter {
    /// `row` is the id of the usage of the bucket with these key values.
    pub(super) fn reset_predecessors(&mut self, row: Id, key_values: &KeyValues, cx: &mut Context) {
        let retired: Vec<_> = self.rule_set.retired.iter().take(limits::DECLARED_IN_SPACE).copied().collect();
        cx.work.spend(4 * retired.len());
        let totals = retired.into_iter().filter_map(|rule| self.row_under(rule, key_values, cx.now_ms));
        let rows = totals.flat_map(|total| self.parts_of(total).into_iter().map(move |(_, part)| [total, part]));
        let mut rows: Vec<_> = rows.take(PREDECESSORS).collect();
        let own_parts = self.starts.slot(&row).into_iter().flat_map(|total| self.parts_of(total));
        let mut reset: BTreeSet<_> = own_parts.map(|(_, part)| self.starts[part].id).chain([row]).collect();
        let mut cleared = Vec::new();
        let is_inherited = |it: &BucketStarts, reset: &BTreeSet<Id>| {
            it.heirs.iter().flat_map(|heirs| &heirs.0).any(|(heir, _)| reset.contains(heir))
        };
        while let Some(at) = rows.iter().position(|[_, part]| is_inherited(&self.starts[*part], &reset)) {
            let [total, part] = rows.remove(at);
            reset.insert(self.starts[part].id);
            cleared.push([total, part]);
        }
        for [total, part] in cleared {
            cx.work.spend(2 * limits::STARTS_COST);
            let starts: Starts = self.starts.change(part, std::mem::take);
            if let Some(window) = self.window_of(&self.starts[total], cx.now_ms).filter(|_| total != part) {
                self.starts.change(total, |all| all.subtract(&starts, window, cx.now_ms));
            }
            self.starts.change_row(part, |row| row.reset = cx.revision());
        }
    }

    /// The usage of a rule's bucket with these values, whichever queue and task the rule names.
    fn row_under(&self, rule: Slot<Rule>, key_values: &KeyValues, now_ms: u64) -> Option<Slot<BucketStarts>> {
        let own = self.rule_set.rule(rule).key_values.iter().map(|(key, value)| {
            let value = if value == ValueRef::Any { key_values.get(key)? } else { value };
            Some((key, value.to_value()))
        });
        let bucket = KeyValues::collect(Origin::Willow, own.collect::<Option<Vec<_>>>()?).ok()?;
        let (limit, mut values) = (LimitRef::Rule(rule), Vec::new());
        values_of(self.rule_set.pattern(limit), &pairs(&bucket), &mut values);
        self.starts.slot(&self.starts_key(limit, &values, now_ms)?.0.id)
    }
}
