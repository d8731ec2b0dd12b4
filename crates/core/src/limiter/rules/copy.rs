//! Copies what limits a queue, when the queue moves to a space of its own.
//!
//! Others can count under these limits, too, with the key `_willow_queue_name`. What they have counted stays in the old
//! space, because they subtract it there. What has started under rules with a window counts in both spaces: it is not known which
//! part of it belongs to the queue.

use std::collections::BTreeMap;

use willow_model::{KeyValues, ValueRef, reserved};

use crate::{
    Context, Feature, LogVersion,
    limiter::{
        Costs, Limiter,
        state::{
            counters::Amounts,
            rows::{BucketStarts, Counter, Hold, ItemScan, LimitRef, LineRow, Override, Rule, RuleWindow, Stage},
        },
        tables,
    },
    table::{self, EncodedRow, Slot},
    types::limit::State,
};

/// Copies rules that can count the items of one queue, their overrides, and the counters of its items in flight.
#[derive(Debug)]
pub(crate) struct RuleCopy {
    queue: Box<str>,
    rules: BTreeMap<Slot<Rule>, Slot<Rule>>,
    version: LogVersion,
    overrides: BTreeMap<Slot<Override>, Slot<Override>>,
    counters: BTreeMap<Slot<Counter>, Slot<Counter>>,
}

impl RuleCopy {
    pub(crate) fn new(queue: &str, version: LogVersion) -> Self {
        Self {
            queue: queue.into(),
            rules: BTreeMap::new(),
            version,
            overrides: BTreeMap::new(),
            counters: BTreeMap::new(),
        }
    }

    /// Copies a row if it belongs to the queue. The rows must come in the order of a snapshot.
    pub(crate) fn add(&mut self, to: &mut Limiter, table: u8, row: EncodedRow<'_>) -> Result<(), table::Error> {
        match table {
            tables::RULES => {
                let copied = to.rule_set.rules.add_copy(row, |rule| self.copy_of_rule(rule))?;
                self.rules.extend(copied.map(|copied| (Slot::of_doc(row.slot), copied)));
            }
            tables::OVERRIDES => {
                let of_copied = |it: Override| {
                    let rule = *self.rules.get(&it.rule).filter(|_| !is_ending(it.stage))?;
                    can_count(&it.key_values, &self.queue).then_some(Override {
                        rule,
                        stage: Stage::Active,
                        caller: None,
                        ..it
                    })
                };
                let copied = to.rule_set.overrides.add_copy(row, of_copied)?;
                self.overrides.extend(copied.map(|copied| (Slot::of_doc(row.slot), copied)));
            }
            tables::COUNTERS => {
                let is_own = |counter: &Counter| {
                    counter.key_values.get(reserved::QUEUE_NAME) == Some(ValueRef::String(&self.queue))
                };
                let of_items = |counter: Counter| {
                    (is_own(&counter) && counter.held > 0).then_some(Counter {
                        free: 0,
                        free_costs: Costs::NONE,
                        ..counter
                    })
                };
                let copied = to.counters.rows.add_copy(row, of_items)?;
                self.counters.extend(copied.map(|copied| (Slot::of_doc(row.slot), copied)));
            }
            tables::HOLDS => {
                let rows = &mut to.counters.rows;
                to.counters.holds.add_copy(row, |hold: Hold| {
                    let slot = *self.counters.get(&hold.counter)?;
                    let counter = rows.get_mut(slot)?;
                    counter.held = counter.held.saturating_sub(hold.amount);
                    counter.held_costs.subtract(&hold.costs);
                    if counter.held == 0 {
                        rows.remove(slot);
                    }
                    None
                })?;
            }
            tables::LINES if self.version.has(Feature::BestItemFirst) => {
                to.lines.add_copy(row, |line| self.preemptions_of(line))?;
            }
            tables::WINDOWS => {
                let of_copied =
                    |window: RuleWindow| Some(RuleWindow { rule: *self.rules.get(&window.rule)?, ..window });
                to.rule_set.windows.add_copy(row, of_copied)?;
            }
            tables::STARTS => {
                // Those who wait try again in the new space.
                let of_copied = |starts: BucketStarts| {
                    Some(BucketStarts { rule: *self.rules.get(&starts.rule)?, awaited_by: Vec::new(), ..starts })
                };
                to.starts.stored().add_copy(row, of_copied)?;
            }
            tables::ITEM_SCANS => {
                // The channels have other slots there, so all of them are counted again.
                let of_copied = |scan: ItemScan| Some(ItemScan { rule: *self.rules.get(&scan.rule)?, next: Slot::MIN });
                to.item_scans.add_copy(row, of_copied)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Its counters are counted anew, so it is complete at once.
    fn copy_of_rule(&self, rule: Rule) -> Option<Rule> {
        let is_kept = !is_ending(rule.stage) && can_count(&rule.key_values, &self.queue);
        let (stage, caller, recheck, succession) = (Stage::Active, None, None, None);
        let inheritance = rule.inheritance.as_ref().map(|it| it.restarted());
        is_kept.then_some(Rule { inheritance, stage, caller, recheck, succession, ..rule })
    }

    /// What has been asked back is not asked for a second time. That of other queues delays new preemptions until it is due.
    fn preemptions_of(&self, line: LineRow) -> Option<LineRow> {
        let copy_of = |limit| match limit {
            LimitRef::Rule(rule) => self.rules.get(&rule).copied().map(LimitRef::Rule),
            LimitRef::Override(share) => self.overrides.get(&share).copied().map(LimitRef::Override),
        };
        let asked: Vec<_> = line.asked.iter().map(|(share, amount)| (share.and_then(copy_of), *amount)).collect();
        let limit = copy_of(line.limit).filter(|_| !asked.is_empty())?;
        let reclaimed = line.reclaimed.iter().filter_map(|(share, need)| Some((copy_of(*share)?, *need))).collect();
        Some(LineRow { limit, asked, reclaimed, kept_until_ms: None, overtook: Vec::new(), is_unserved: false, ..line })
    }
}

impl Limiter {
    /// Removes what [`RuleCopy`] would leave out. The counters of other queues go with their items.
    pub(crate) fn keep_only_limits_of(&mut self, queue: &str, cx: &mut Context) {
        for hold in self.counters.holds.iter().map(|(_, hold)| hold.id).collect::<Vec<_>>() {
            self.release_if_held(hold, cx);
        }
        let counted = self.counters.rows.iter().filter(|(_, counter)| counter.free > 0);
        for (slot, free) in counted.map(|(slot, counter)| (slot, counter.free)).collect::<Vec<_>>() {
            let freed_buckets = self.subtract(slot, Amounts::free(free), cx);
            self.serve_due(freed_buckets, cx);
        }
        let goes = |stage, key_values: &KeyValues| !is_ending(stage) && !can_count(key_values, queue);
        let rules =
            self.rule_set.rules.iter().filter(|(_, rule)| !rule.is_retired && goes(rule.stage, &rule.key_values));
        for rule in rules.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.begin_rule_deletion(rule, cx);
        }
        let has_rule = |it: &Override| !is_ending(self.rule_set.rule(it.rule).stage);
        let overrides = self.rule_set.overrides.iter().filter(|(_, it)| has_rule(it) && goes(it.stage, &it.key_values));
        for override_ in overrides.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.begin_override_deletion(override_, cx);
        }
    }
}

/// Whether a rule or an override with these key values can apply to items of the queue.
fn can_count(key_values: &KeyValues, queue: &str) -> bool {
    match key_values.get(reserved::QUEUE_NAME) {
        None | Some(ValueRef::Any) => true,
        Some(name) => name == ValueRef::String(queue),
    }
}

fn is_ending(stage: Stage) -> bool {
    stage.state() == State::Deleting
}
