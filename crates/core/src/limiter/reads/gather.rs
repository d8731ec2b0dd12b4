//! Gathers the data for an explanation in steps, so that the read never blocks the machine for long.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, ValueRef, reserved};
use willow_query::{Direction, Filter, Missing, Op, OrderBy, Position, Query, eval::pattern_matches};

use crate::{
    limiter::{
        Costs, CreateRule, Limiter, Selector,
        state::{
            bucket::bucket_of,
            rows::{Rule, is_for_waiting},
        },
    },
    table::Slot,
};

/// The data for an explanation so far. It contains no references to the machine.
#[derive(Clone, Debug, Default)]
pub struct Gathered {
    /// What the bucket of each unsaved rule counts. The last sum may be incomplete.
    pub(in crate::limiter) sums: Vec<u128>,
    /// Where the sum continues. `None` if the last one is complete.
    next: Option<u32>,
    /// Stored rules that have a key of the counter, by name.
    pub(in crate::limiter) rules: Vec<Id>,
    /// Where the list of rules continues.
    next_rule: Option<Position>,
    is_listed: bool,
}

impl Gathered {
    /// Whether there are more rules than an explanation lists.
    pub(in crate::limiter) const fn is_truncated(&self) -> bool {
        self.next_rule.is_some()
    }
}

impl Limiter {
    /// Reads at most `rows` rows. Returns true when everything is gathered. Other calls can change counters between the
    /// steps of a sum.
    pub(in crate::limiter) fn gather(&self, read: &ExplainLimits, gathered: &mut Gathered, mut rows: usize) -> bool {
        while gathered.next.is_some() || gathered.sums.len() < read.rules.len() {
            if rows == 0 {
                return false;
            }
            rows = self.sum_bucket(read, gathered, rows);
        }
        while !gathered.is_listed {
            if rows == 0 {
                return false;
            }
            self.list_rules(read, gathered, rows);
            rows = 0;
        }
        true
    }

    /// Continues with the sum for an unsaved rule, whose bucket is not stored. Returns how many rows may still be read.
    fn sum_bucket(&self, read: &ExplainLimits, gathered: &mut Gathered, rows: usize) -> usize {
        if gathered.next.is_none() {
            gathered.sums.push(0);
        }
        let from = gathered.next.take().unwrap_or(0);
        let rule = &read.rules[gathered.sums.len() - 1];
        // What would have started under a rule with a window is not known.
        let has_window = rule.limit.of_new_rule().per_ms().is_some();
        if has_window || !pattern_matches(&rule.key_values, &read.key_values) || self.stored_as(rule).is_some() {
            return rows - 1;
        }
        let bucket = bucket_of(&rule.key_values, &read.key_values);
        let index = &self.counters.index;
        let few = index.rows_to_match(&bucket);
        let (counters, left) = if from == 0 && few <= rows {
            (index.matched_by(&bucket, few).unwrap_or_default(), rows - few)
        } else {
            let found = index.matched_from(&bucket, from, rows);
            gathered.next = found.next;
            (found.docs, rows - found.rows)
        };
        let amount = |doc: &u32| {
            let counter = self.counters.row(Slot::of_doc(*doc));
            let is_counted = !is_for_waiting(&counter.key_values);
            if is_counted { u128::from(counter.total().of(rule.unit.as_deref())) } else { 0 }
        };
        *gathered.sums.last_mut().expect("it was just added") += counters.iter().map(amount).sum::<u128>();
        left.saturating_sub(1)
    }

    /// The stored rule that an unsaved one changes: it has the same name and key values.
    pub(in crate::limiter) fn stored_as(&self, rule: &CreateRule) -> Option<Slot<Rule>> {
        let slot = self.rule_set.find_rule(&Selector::Name(rule.name.clone()))?;
        let stored = self.rule_set.rule(slot);
        (stored.key_values == rule.key_values && (rule.unit.is_none() || rule.unit == stored.unit)).then_some(slot)
    }

    /// Continues to list the stored rules that have a key of the counter.
    fn list_rules(&self, read: &ExplainLimits, gathered: &mut Gathered, rows: usize) {
        let exists = |(key, _): (&str, ValueRef<'_>)| Some(Filter::term(Key::new(key).ok()?, Op::Exists(true)));
        let name = Key::new(reserved::RULE_NAME).expect("a reserved key is a key");
        let query = Query {
            order_by: vec![OrderBy { key: name, direction: Direction::Asc, missing: Missing::Last }],
            limit: u32::try_from(EXPLAINED_RULES - gathered.rules.len()).unwrap_or(u32::MAX),
            ..Query::of(Filter::or(read.key_values.iter().filter_map(exists)))
        };
        let (found, next) = self.rule_set.rule_index.matches_after(&query, gathered.next_rule.take(), None, rows);
        gathered.rules.extend(found.into_iter().map(|doc| self.rule_set.rule(Slot::of_doc(doc)).id));
        gathered.next_rule = next;
        gathered.is_listed = gathered.next_rule.is_none() || gathered.rules.len() >= EXPLAINED_RULES;
    }
}

/// Asks whether an increment would be allowed, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExplainLimits {
    /// The key values of the counter.
    pub key_values: KeyValues,
    /// The amount of the increment.
    pub amount: u64,
    /// Unsaved rules. If one has the name of a stored rule, it replaces that one. It gets the overrides of the stored
    /// rule if their key values are the same, and its window unless it has one.
    pub rules: Vec<CreateRule>,
    /// The costs of the increment.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
}

declare_read! {
    ExplainLimits as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// Rules listed in one explanation.
pub const EXPLAINED_RULES: usize = 1000;
