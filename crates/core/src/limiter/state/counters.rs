//! Counters and the buckets each is counted in.

use std::collections::BTreeSet;

use willow_model::Revision;
use willow_query::{Index, Options};

use super::{
    bucket::{Bucket, pairs, values_of},
    rows::{Counter, Hold, LimitRef, is_for_waiting, is_of_items},
    stage::CounterVersion,
    target::{AppliedLimit, Target},
};
use crate::{
    Context,
    limiter::{Costs, Demand, EndingWork, Limiter},
    table::{Slot, Table, chunked::ChunkedVec},
    types::limit::CounterView,
};

/// Stored counters and holds, with all that finds them.
#[derive(Debug)]
pub(in crate::limiter) struct Counters {
    pub(in crate::limiter) rows: Table<Counter>,
    pub(in crate::limiter) holds: Table<Hold>,
    /// Derived, like all below.
    pub(in crate::limiter) index: Index,
    /// The buckets in which each counter is counted, by its slot, in the order of their limits.
    buckets: ChunkedVec<Box<[Slot<Bucket>]>>,
    /// The holds of each counter by the end of their leases: (counter, end, hold).
    pub(in crate::limiter) holds_by_end: BTreeSet<(Slot<Counter>, u64, Slot<Hold>)>,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            rows: Table::default(),
            holds: Table::default(),
            index: Index::new(Options::default()),
            buckets: ChunkedVec::default(),
            holds_by_end: BTreeSet::new(),
        }
    }
}

impl Counters {
    pub(in crate::limiter) fn row(&self, slot: Slot<Counter>) -> &Counter {
        self.rows.get(slot).expect("a counter lives as long as something refers to it")
    }

    pub(in crate::limiter) fn row_mut(&mut self, slot: Slot<Counter>) -> &mut Counter {
        self.rows.get_mut(slot).expect("a counter lives as long as something refers to it")
    }

    /// The buckets in which a counter is counted.
    pub(in crate::limiter) fn buckets_of(&self, slot: Slot<Counter>) -> &[Slot<Bucket>] {
        self.buckets.get(slot.index()).map_or(&[], |buckets| buckets)
    }

    fn take_buckets_of(&mut self, slot: Slot<Counter>) -> Box<[Slot<Bucket>]> {
        self.buckets.get_mut(slot.index()).map(std::mem::take).unwrap_or_default()
    }

    pub(in crate::limiter) fn set_buckets_of(&mut self, slot: Slot<Counter>, buckets: Vec<Slot<Bucket>>) {
        let index = slot.index();
        while self.buckets.len() <= index {
            self.buckets.push(Box::default());
        }
        self.buckets[index] = buckets.into_boxed_slice();
    }
}

/// Added to a counter, or subtracted from it.
#[derive(Clone, Debug)]
pub(in crate::limiter) struct Amounts {
    demand: Demand,
    /// Whether it belongs to a hold or to an item in flight.
    is_held: bool,
}

impl Amounts {
    pub(in crate::limiter) fn free(demand: impl Into<Demand>) -> Self {
        Self { demand: demand.into(), is_held: false }
    }

    pub(in crate::limiter) fn held(demand: impl Into<Demand>) -> Self {
        Self { demand: demand.into(), is_held: true }
    }
}

impl Counter {
    fn part_mut(&mut self, is_held: bool) -> (&mut u64, &mut Costs) {
        if is_held { (&mut self.held, &mut self.held_costs) } else { (&mut self.free, &mut self.free_costs) }
    }
}

impl Limiter {
    pub(in crate::limiter) fn counter_view(&self, slot: Slot<Counter>) -> CounterView {
        let counter = self.counters.row(slot);
        CounterView {
            id: counter.id,
            key_values: counter.key_values.clone(),
            amount: counter.free.saturating_add(counter.held),
            held: counter.held,
            revision: counter.revision,
            costs: counter.total().costs,
        }
    }

    /// Adds to a counter and to its buckets. Creates the counter if it does not exist. The sum was checked.
    pub(in crate::limiter) fn add(&mut self, target: &Target, amounts: Amounts, cx: &mut Context) -> Slot<Counter> {
        let revision = cx.next_revision();
        let slot = target.counter.unwrap_or_else(|| self.create_counter(target));
        let counter = self.counters.row_mut(slot);
        let Amounts { demand, is_held } = amounts;
        if !is_held && counter.free == 0 && cx.has(crate::Feature::AddedGrants) {
            counter.free_since = revision;
        }
        let (weight, costs) = counter.part_mut(is_held);
        *weight = weight.saturating_add(demand.weight);
        costs.add(&demand.costs);
        counter.revision = revision;
        let is_item = is_of_items(&counter.key_values);
        for bucket in self.counters.buckets_of(slot) {
            self.buckets.add(*bucket, &demand, self.rule_set.unit(self.buckets.get(*bucket).limit), is_item);
        }
        self.serve_again_if_share_is_used(slot);
        self.notify_owners(&target.limits, cx);
        self.update_buckets_if_rules_change(slot);
        slot
    }

    /// A counter that changes is counted as if all scans had passed it: see [`crate::limiter::state::stage`].
    fn update_buckets_if_rules_change(&mut self, slot: Slot<Counter>) {
        if self.rule_set.changing > 0 {
            self.update_buckets_of(slot);
        }
    }

    fn create_counter(&mut self, target: &Target) -> Slot<Counter> {
        let buckets = self.find_or_create_buckets(target);
        let slot = self.counters.rows.insert(Counter {
            id: target.id,
            key_values: target.key_values.clone(),
            free: 0,
            held: 0,
            revision: Revision(0),
            free_costs: Costs::NONE,
            held_costs: Costs::NONE,
            free_since: Revision(0),
        });
        self.counters.index.insert(slot.doc(), target.id, &target.key_values, &[]);
        self.counters.set_buckets_of(slot, buckets);
        slot
    }

    /// The buckets of a new counter, created where they do not exist.
    fn find_or_create_buckets(&mut self, target: &Target) -> Vec<Slot<Bucket>> {
        let mut start = 0;
        let find_or_create = |applied: &AppliedLimit| {
            let values = &target.values[std::mem::replace(&mut start, applied.end)..applied.end];
            let bucket = applied.bucket.unwrap_or_else(|| self.buckets.create(applied.limit, values));
            self.buckets.note_long_values(bucket, &target.key_values);
            bucket
        };
        target.limits.iter().filter(|applied| applied.is_counted).map(find_or_create).collect()
    }

    /// Subtracts from a counter and its buckets, and removes the counter at 0. The caller knows that the counter has so
    /// much.
    ///
    /// Returns the buckets that have a wait queue, in order. The caller gives their capacity to waiters with
    /// [`Limiter::serve_due`].
    #[must_use]
    pub(in crate::limiter) fn subtract(
        &mut self,
        slot: Slot<Counter>,
        amounts: Amounts,
        cx: &mut Context,
    ) -> Vec<Slot<Bucket>> {
        let counter = self.counters.row_mut(slot);
        let Amounts { mut demand, is_held } = amounts;
        let (weight, costs) = counter.part_mut(is_held);
        debug_assert!(*weight >= demand.weight, "more is taken than there is");
        *weight = weight.saturating_sub(demand.weight);
        if *weight == 0 {
            // No costs remain without a weight.
            demand.costs = std::mem::take(costs);
        }
        costs.subtract(&demand.costs);
        counter.revision = cx.next_revision();
        let (is_gone, is_item) = (counter.free == 0 && counter.held == 0, is_of_items(&counter.key_values));
        let buckets = if is_gone {
            self.counters.rows.remove(slot);
            self.counters.index.remove(slot.doc());
            self.counters.take_buckets_of(slot)
        } else {
            self.counters.buckets_of(slot).into()
        };
        // A counter may fall under hundreds of limits.
        cx.work.spend(buckets.len());
        buckets.iter().for_each(|bucket| self.notify_owner(*bucket, cx));
        let with_line =
            buckets.into_iter().filter(|bucket| self.subtract_from_bucket(*bucket, &demand, is_item)).collect();
        if !is_gone {
            self.update_buckets_if_rules_change(slot);
        }
        with_line
    }

    /// Subtracts from one bucket; true if it has a wait queue. Without a wait queue, an empty bucket is dropped.
    fn subtract_from_bucket(&mut self, bucket: Slot<Bucket>, demand: &Demand, is_item: bool) -> bool {
        self.buckets.subtract(bucket, demand, self.rule_set.unit(self.buckets.get(bucket).limit), is_item);
        self.notify_shares(bucket);
        let has_line = self.buckets.has_line(bucket);
        if !has_line {
            self.buckets.drop_if_unused(bucket);
        }
        has_line
    }

    /// Moves a counter into the buckets where it belongs now, while a limit is created or deleted.
    pub(in crate::limiter) fn update_buckets_of(&mut self, slot: Slot<Counter>) {
        let counter = self.counters.row(slot);
        let (key_values, demand, is_item) =
            (counter.key_values.clone(), counter.total(), is_of_items(&counter.key_values));
        let limits = self.rule_set.limits_of(&key_values, CounterVersion { slot, revision: counter.revision });
        let old = self.counters.buckets_of(slot).to_vec();
        let before: Vec<LimitRef> = old.iter().map(|bucket| self.buckets.get(*bucket).limit).collect();
        if limits.iter().map(|(limit, _)| limit).eq(&before) {
            return;
        }
        let pairs = pairs(&key_values);
        let mut values = Vec::new();
        let find_or_create = |(limit, _): &(LimitRef, bool)| {
            if let Ok(at) = before.binary_search(limit) {
                return old[at];
            }
            values.clear();
            values_of(self.rule_set.pattern(*limit), &pairs, &mut values);
            let bucket = self.buckets.find_or_create(*limit, &values);
            self.buckets.note_long_values(bucket, &key_values);
            self.buckets.add(bucket, &demand, self.rule_set.unit(*limit), is_item);
            bucket
        };
        let buckets: Vec<_> = limits.iter().map(find_or_create).collect();
        for (bucket, limit) in old.iter().zip(&before) {
            if limits.binary_search_by_key(limit, |(limit, _)| *limit).is_err()
                && self.subtract_from_bucket(*bucket, &demand, is_item)
            {
                self.mark_due(*bucket);
            }
        }
        let is_used = !buckets.is_empty() || !is_for_waiting(&key_values);
        self.counters.set_buckets_of(slot, buckets);
        if !is_used {
            // No rule is left that limits how many items wait here.
            self.counters.rows.remove(slot);
            self.counters.index.remove(slot.doc());
        }
    }

    /// `None` if no rule is adaptive.
    pub(in crate::limiter) fn ending_hold(&self, hold: &Hold) -> Option<EndingWork> {
        let uncharged = (hold.since_ms.unwrap_or(0), Revision(0));
        let started = hold.charged.as_ref().map_or(uncharged, |it| (it.at_ms, it.at));
        let counter = self.adapts().then(|| self.counters.row(hold.counter).key_values.clone())?;
        Some(EndingWork { counter, started, demand: hold.demand(), is_hold: true })
    }

    /// Removes a hold and takes its amount off the counter.
    pub(in crate::limiter) fn end_hold(&mut self, hold: Slot<Hold>, cx: &mut Context) -> Option<u64> {
        if let Some(work) = self.ending_hold(self.counters.holds.get(hold)?) {
            self.note_end(&work, cx);
        }
        let Hold { counter, amount, expires_ms, give_back_ms, costs, .. } = self.counters.holds.remove(hold)?;
        let demand = Demand { weight: amount, costs };
        if give_back_ms.is_some() {
            let key_values = self.counters.row(counter).key_values.clone();
            self.gave_back(&key_values, &demand, cx.now_ms);
        }
        self.counters.holds_by_end.remove(&(counter, expires_ms, hold));
        let freed_buckets = self.subtract(counter, Amounts::held(demand), cx);
        self.serve_due(freed_buckets, cx);
        Some(amount)
    }

    /// Rebuilds what is derived of counters; rules are there already.
    pub(in crate::limiter) fn rebuild_counters(&mut self) {
        let slots: Vec<_> = self.counters.rows.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            let counter = self.counters.row(slot);
            let (id, demand, is_item) = (counter.id, counter.total(), is_of_items(&counter.key_values));
            let version = CounterVersion { slot, revision: counter.revision };
            let key_values = counter.key_values.clone();
            let buckets = self.find_or_create_buckets(&self.target_of_new_counter(id, key_values.clone(), version));
            if buckets.is_empty() && is_for_waiting(&key_values) {
                // The queue has just moved to this space, and a rule that was being deleted has not.
                self.counters.rows.remove(slot);
                continue;
            }
            self.counters.index.insert(slot.doc(), id, &key_values, &[]);
            for bucket in &buckets {
                self.buckets.add(*bucket, &demand, self.rule_set.unit(self.buckets.get(*bucket).limit), is_item);
            }
            self.counters.set_buckets_of(slot, buckets);
        }
    }
}
