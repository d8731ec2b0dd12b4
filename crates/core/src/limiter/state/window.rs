//! Rules with a window: they limit what starts within any span of this length, whatever has ended since.
//!
//! ```text
//!  increment, claim ──► BucketStarts: what has started in this bucket, and when     (a decrement does not change it)
//!                           │
//!       a request waits ────┤ the next start leaves the window ──► serve the wait queues of the bucket, notify the queue
//!       no request waits ───┘ the last start has left it       ──► the row is dropped
//! ```
//! **What counts.** A rule counts from the moment it gets its window. An override has the window of its rule. If it has the same
//! keys, both use the same row. So nothing is forgotten or counted twice when it is created or deleted. An override with more
//! keys has smaller buckets. It counts from its own creation, and the rule does not count what starts under it. The same
//! holds for one with an anchor date.
//!
//! **Time.** Something starts at the time of its log entry. The time of the machine may be behind this time, but never ahead. So
//! nothing leaves the window too early.

use willow_model::{
    Id, KeyValues, Kind, Revision,
    bugs::{self, Bug},
    limits::WEIGHT_UNIT,
};

use super::{
    bucket::{Bucket, are_short, bucket_of, pairs, values_of},
    rows::{BucketStarts, Counter, LimitRef, Rule},
    starts::{Starts, Window},
    throttle::Mark,
};
use crate::{
    Context, Feature,
    context::timer::Timer,
    limiter::{AnchorDate, Costs, Demand, Limiter},
    limits,
    table::Slot,
    types::limit::Limit,
};

/// The most bytes of key values that a row stores. Without them, its bucket is listed only while it has a counter or a waiter.
const STORED_BYTES_MAX: usize = 8 * 1024;

/// Where to find what has started in a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::limiter) struct StartsKey {
    pub(in crate::limiter) id: Id,
    pub(in crate::limiter) rule: Slot<Rule>,
    since: Revision,
    pub(in crate::limiter) anchor: Option<AnchorDate>,
}

/// What rate limits have counted for an item in flight or a hold.
#[derive(Debug)]
pub(crate) struct Charge<'a> {
    pub(crate) windows: &'a [Id],
    /// The time and the revision at which it started.
    pub(crate) at_ms: u64,
    pub(crate) at: Revision,
    pub(crate) demand: Demand,
}

/// An item or a hold that ends. Its counter still counts it.
#[derive(Debug)]
pub(crate) struct EndingWork {
    pub(crate) counter: KeyValues,
    /// The time and the revision at which it started.
    pub(crate) started: (u64, Revision),
    pub(crate) demand: Demand,
    pub(crate) is_hold: bool,
}

impl Limiter {
    /// `None` if the limit has no window.
    pub(in crate::limiter) fn starts_key(
        &self,
        limit: LimitRef,
        values: &[u8],
        now_ms: u64,
    ) -> Option<(StartsKey, Window)> {
        let (rule, anchor) = (self.rule_set.rule_of(limit), self.rule_set.own_anchor(limit));
        let (since, window) = self.rule_set.window(rule, anchor, now_ms)?;
        Some((self.key_since(since, limit, values), window))
    }

    /// The same without the window, and also for an adaptive concurrency limit.
    pub(in crate::limiter) fn row_key(&self, limit: LimitRef, values: &[u8]) -> Option<StartsKey> {
        let slot = self.rule_set.rule_of(limit);
        let adaptive =
            || Some(self.rule_set.rule(slot)).filter(|rule| rule.flow.is_adaptive).map(|rule| rule.generation);
        let since = self.rule_set.windows.by_key(&slot).map(|window| window.since).or_else(adaptive)?;
        Some(self.key_since(since, limit, values))
    }

    fn key_since(&self, since: Revision, limit: LimitRef, values: &[u8]) -> StartsKey {
        let (rule, anchor) = (self.rule_set.rule_of(limit), self.rule_set.own_anchor(limit));
        let mut bytes = [&since.0.to_be_bytes(), values].concat();
        bytes.extend(anchor.into_iter().flat_map(|anchor| anchor.0.to_be_bytes()));
        let id = Id::derive(Kind::Bucket, Some(self.rule_set.counts_starts_for(limit)), &bytes);
        StartsKey { id, rule, since, anchor }
    }

    /// `None` if the rule of the row is gone, or has lost its window since.
    pub(in crate::limiter) fn window_of(&self, row: &BucketStarts, now_ms: u64) -> Option<Window> {
        let (since, window) = self.rule_set.window(row.rule, row.anchor, now_ms)?;
        (since == row.since).then_some(window)
    }

    /// What has started in a bucket and still counts. `None` if its limit has no window.
    pub(in crate::limiter) fn begun(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> Option<u128> {
        if self.rule_set.windows.is_empty() {
            return None;
        }
        let (key, window) = self.starts_key(limit, values, now_ms)?;
        Some(self.starts.by_key(&key.id).map_or(0, |row| row.starts.begun(window, now_ms)))
    }

    /// What has started in the bucket of a counter, and the window as it would be with these terms. `None` if nothing is known.
    pub(in crate::limiter) fn starts_within(
        &self,
        terms: Limit,
        limit: LimitRef,
        key_values: &KeyValues,
        now_ms: u64,
    ) -> Option<(&Starts, Window)> {
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        let (key, window) = self.starts_key(limit, &values, now_ms)?;
        let rule = self.rule_set.rule_of(limit);
        let window = if self.rule_set.rule(rule).limit.has_window_of(terms) {
            window
        } else {
            self.rule_set.window_as(rule, key.anchor, terms, window.counts_from_ms(now_ms), now_ms)?
        };
        Some((&self.starts.by_key(&key.id)?.starts, window))
    }

    /// Notes that something starts which this counter counts. Returns the rows that count it. Only what `is_held` has an end.
    pub(in crate::limiter) fn note_start(
        &mut self,
        counter: Slot<Counter>,
        demand: &Demand,
        is_held: bool,
        cx: &mut Context,
    ) -> Box<[Id]> {
        if !self.rule_set.has_bucket_rows() {
            return Box::default();
        }
        let keys = self.starts_keys_of(counter, demand, &[], cx.now_ms);
        cx.work.spend(keys.len() * limits::STARTS_COST);
        let mut parts = Vec::new();
        for &(key, window, limit) in &keys {
            let amount = demand.of(self.rule_set.unit(limit));
            if let Some(window) = window.filter(|_| amount > 0) {
                let counted = self.counters.row(counter).key_values.clone();
                parts.extend(self.add_start(key, window, (limit, &counted), amount, cx));
            }
            if let Some(terms) = self.rule_set.flow_terms(limit).filter(|_| self.needed(limit, demand) > 0)
                && let Some(row) = self.starts.slot(&key.id)
            {
                let mut buckets = self.counters.buckets_of(counter).iter().map(|bucket| self.buckets.get(*bucket));
                let running = buckets.find(|bucket| bucket.limit == limit).map_or(0, |bucket| bucket.used);
                self.starts.change_row(row, |row| {
                    row.throttle_mut(terms).note_start(terms, amount, is_held, cx.now_ms);
                    row.throttle_mut(terms).note_running(u64::try_from(running).unwrap_or(u64::MAX));
                });
            }
        }
        keys.iter().map(|(key, ..)| key.id).chain(parts).collect()
    }

    /// The rows that count a counter, each once, with those of retired rules that were `charged` for its work.
    fn starts_keys_of(
        &self,
        counter: Slot<Counter>,
        demand: &Demand,
        charged: &[Id],
        now_ms: u64,
    ) -> Vec<(StartsKey, Option<Window>, LimitRef)> {
        let keys = self.counters.buckets_of(counter).iter().filter_map(|bucket| {
            let of = self.buckets.get(*bucket);
            let with_window = self.starts_key(of.limit, &of.values, now_ms);
            let key = with_window.map(|(key, _)| key).or_else(|| self.row_key(of.limit, &of.values))?;
            Some((key, with_window.map(|(_, window)| window), of.limit))
        });
        let mut keys: Vec<_> = keys.collect();
        let key_values = &self.counters.row(counter).key_values;
        let mut retired =
            self.rule_set.retired_beside(keys.iter().map(|(key, ..)| key.rule), key_values, demand, now_ms);
        let counting = retired.len();
        retired.extend(charged.first().into_iter().flat_map(|_| self.rule_set.retired_matching(key_values)));
        for (at, rule) in retired.into_iter().enumerate() {
            let (limit, mut values) = (LimitRef::Rule(rule), Vec::new());
            values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
            let key =
                self.starts_key(limit, &values, now_ms).filter(|(key, _)| at < counting || charged.contains(&key.id));
            keys.extend(key.map(|(key, window)| (key, Some(window), limit)));
        }
        keys.sort_unstable_by_key(|(key, ..)| *key);
        keys.dedup_by_key(|(key, ..)| *key);
        keys
    }

    /// The windows of running work that gets costs in new units. Those of such a unit have not counted it, and so have nothing to refund.
    pub(crate) fn windows_without_new_units(
        &self,
        counter: &KeyValues,
        charge: &Charge<'_>,
        new: &Demand,
        now_ms: u64,
    ) -> Box<[Id]> {
        let slot = self.counters.rows.slot(&Counter::id_of(counter));
        let keys =
            slot.map(|slot| self.starts_keys_of(slot, &charge.demand, charge.windows, now_ms)).unwrap_or_default();
        let is_new = |unit| charge.demand.of(unit) == 0 && new.of(unit) > 0;
        let has_new_unit =
            |id: &Id| keys.iter().any(|(key, _, limit)| key.id == *id && is_new(self.rule_set.unit(*limit)));
        charge.windows.iter().copied().filter(|id| !has_new_unit(id)).collect()
    }

    /// Takes work that has not started out of its windows.
    pub(crate) fn refund_start(&mut self, charge: &Charge<'_>, cx: &mut Context) {
        self.refund(charge, |_| Some(0), cx);
    }

    /// Replaces the estimates in the windows by what was really used. The counter with these key values must still count the work.
    pub(crate) fn correct_start(&mut self, counter: &KeyValues, charge: &Charge<'_>, used: &Costs, cx: &mut Context) {
        let used = |unit: Option<&str>| used.get(unit.unwrap_or(WEIGHT_UNIT));
        let slot = self.counters.rows.slot(&Counter::id_of(counter));
        // First, because a refund lets others start.
        for (key, window, limit) in
            slot.map(|slot| self.starts_keys_of(slot, &charge.demand, charge.windows, cx.now_ms)).unwrap_or_default()
        {
            let (Some(window), unit) = (window, self.rule_set.unit(limit)) else { continue };
            let excess = used(unit).map_or(0, |used| used.saturating_sub(charge.demand.of(unit)));
            let is_in_window = charge.windows.contains(&key.id) && window.contains(charge.at_ms, cx.now_ms);
            let counts = is_in_window || cx.has(Feature::UsageAfterwards);
            if excess > 0 && counts && !bugs::is_on(Bug::ExcessUsageIgnored) {
                cx.work.spend(limits::STARTS_COST);
                let slot = self.starts_row(key, Some(window), (limit, counter), cx);
                let at_ms = if is_in_window { charge.at_ms } else { cx.after(0) };
                for slot in self.part_for_work(slot, counter, cx).into_iter().chain([slot]) {
                    self.starts.change(slot, |starts| starts.add_earlier(at_ms, excess, window, cx.now_ms));
                }
                if let Some(terms) = self.rule_set.flow_terms(limit) {
                    self.starts.change_row(slot, |row| row.throttle_mut(terms).charge(terms, excess, cx.now_ms));
                }
            }
        }
        self.refund(charge, used, cx);
    }

    /// Takes what was not `used` out of the windows, and serves those who wait for capacity. A window that has been reset since no longer
    /// has it.
    fn refund(&mut self, charge: &Charge<'_>, used: impl Fn(Option<&str>) -> Option<u64>, cx: &mut Context) {
        let inherited = self.heirs_of(charge);
        for id in charge.windows.iter().chain(&inherited) {
            cx.work.spend(limits::STARTS_COST);
            let Some((slot, row)) = self.starts.slot(id).zip(self.starts.by_key(id)) else { continue };
            let Some(window) =
                self.window_of(row, cx.now_ms).filter(|_| row.reset < charge.at || inherited.contains(id))
            else {
                continue;
            };
            let unit = self.rule_set.unit(LimitRef::Rule(row.rule));
            let Some(used) = used(unit) else { continue };
            // A transfer may have shifted the charge behind other starts.
            let may_be_later = !self.borrower.is_empty() && cx.has(Feature::MovedCharges);
            let unused = charge.demand.of(unit).saturating_sub(used);
            self.starts.change_row(slot, |BucketStarts { starts, throttle, .. }| {
                throttle.iter_mut().for_each(|throttle| throttle.refund(unused, window.per_ms));
                let mut left = starts.take_back(charge.at_ms, unused, window, cx.now_ms);
                while left > 0 && may_be_later {
                    left = starts.take_back(charge.at_ms, left, window, cx.now_ms);
                }
            });
            self.starts_due(slot, cx);
        }
    }

    /// Adds to what has started in the bucket of a limit where these key values count. Returns the part that has it, too.
    fn add_start(
        &mut self,
        key: StartsKey,
        window: Window,
        bucket: (LimitRef, &KeyValues),
        amount: u64,
        cx: &mut Context,
    ) -> Option<Id> {
        let slot = self.starts_row(key, Some(window), bucket, cx);
        let part = self.part_for_work(slot, bucket.1, cx);
        for slot in part.into_iter().chain([slot]) {
            self.starts.change(slot, |starts| starts.add(cx.after(0), amount, window, cx.now_ms));
        }
        part.map(|slot| self.starts[slot].id)
    }

    /// The row of such a bucket, created if it has none.
    pub(in crate::limiter) fn starts_row(
        &mut self,
        key: StartsKey,
        window: Option<Window>,
        (limit, counted): (LimitRef, &KeyValues),
        cx: &mut Context,
    ) -> Slot<BucketStarts> {
        let at_ms = cx.after(0);
        self.starts.slot(&key.id).unwrap_or_else(|| {
            let StartsKey { id, rule, since, anchor } = key;
            let due_ms = window.map_or(at_ms + limits::STARTS_FORGOTTEN_EVERY_MS, |window| {
                let is_exact = cx.has(Feature::WindowCleanup);
                forgotten_at_ms(
                    id,
                    window,
                    if is_exact { window.end_ms(at_ms) } else { at_ms.saturating_add(window.per_ms) },
                    cx,
                )
            });
            let key_values = Some(bucket_of(self.rule_set.pattern(limit), counted)).filter(|key_values| {
                // An heir finds its bucket by them.
                are_short(key_values)
                    || cx.has(Feature::LastingLimits) && self.rule_set.rule(rule).owner.is_some()
                    || (cx.has(Feature::LongBucketValues) && key_values.as_bytes().len() <= STORED_BYTES_MAX)
            });
            let (starts, awaited_by) = (Starts::default(), Vec::new());
            let reset = if window.is_some() && cx.has(Feature::UnstartedWork) { cx.revision() } else { Revision(0) };
            let slot = self.starts.insert(BucketStarts {
                id,
                rule,
                since,
                key_values,
                starts,
                awaited_by,
                due_ms,
                reset,
                anchor,
                throttle: None,
                heirs: None,
                attribution: None,
            });
            cx.timers.set(due_ms, Timer::Starts(slot.tag()));
            slot
        })
    }

    /// Corrects what has started in the windows that count only this counter. Others may have started something in all other
    /// windows.
    pub(in crate::limiter) fn set_begun(
        &mut self,
        key_values: &KeyValues,
        unit: Option<&str>,
        amount: u64,
        cx: &mut Context,
    ) {
        if self.rule_set.windows.is_empty() {
            return;
        }
        let keys = key_values.byte_pairs().count();
        for limit in self.target(key_values, cx.now_ms).limits.into_iter().map(|applied| applied.limit) {
            let pattern = self.rule_set.pattern(limit);
            if pattern.byte_pairs().count() != keys || self.rule_set.unit(limit) != unit {
                continue;
            }
            let mut values = Vec::new();
            values_of(pattern, &pairs(key_values), &mut values);
            let Some((key, window)) = self.starts_key(limit, &values, cx.now_ms) else { continue };
            cx.work.spend(limits::STARTS_COST);
            let before = self.starts.slot(&key.id);
            self.reset_predecessors(key.id, key_values, cx);
            if let Some(slot) = before {
                self.starts.change_row(slot, |row| {
                    (row.starts, row.attribution) = Default::default();
                    if cx.has(Feature::UnstartedWork) {
                        row.reset = cx.revision();
                    }
                });
            }
            if amount > 0 {
                self.add_start(key, window, (limit, key_values), amount, cx);
            }
            if let Some(slot) = before {
                self.starts_due(slot, cx);
            }
        }
    }

    /// Serves the wait queue of a bucket again when the next start leaves its window, or its throttle opens.
    pub(in crate::limiter) fn await_capacity(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        if !self.rule_set.has_bucket_rows() {
            return;
        }
        let of = self.buckets.get(bucket);
        // Requests of a share wait for the limit that it belongs to.
        let (limit, values) = self.bucket_around(of).unwrap_or_else(|| (of.limit, of.values.to_vec()));
        let Some(slot) = self.row_key(limit, &values).and_then(|key| self.starts.slot(&key.id)) else { return };
        let window = self.starts.get(slot).and_then(|row| self.window_of(row, cx.now_ms));
        let (bucket, throttled_ms) = ((of.limit, of.values.clone()), self.throttle_due_ms(of, cx.now_ms));
        let (terms, running) = (self.rule_set.flow_terms(limit), u64::try_from(of.used).unwrap_or(u64::MAX));
        self.starts.change_row(slot, |row| {
            terms
                .into_iter()
                .for_each(|terms| row.throttle_mut(terms).note_backlog(terms, running, Mark(cx.now_ms, cx.revision())));
            let next_end_ms = window.and_then(|window| row.starts.next_end_ms(window, cx.now_ms));
            let Some(next_ms) = next_end_ms.into_iter().chain(throttled_ms).min() else { return };
            if !row.awaited_by.contains(&bucket) {
                row.awaited_by.push(bucket);
            }
            if next_ms < row.due_ms {
                cx.timers.clear(row.due_ms, Timer::Starts(slot.tag()));
                cx.timers.set(next_ms, Timer::Starts(slot.tag()));
                row.due_ms = next_ms;
            }
        });
    }

    /// The same, but only if the bucket has waiters or is watched.
    pub(in crate::limiter) fn await_capacity_if_needed(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        if self.buckets.get(bucket).line.as_ref().is_some_and(|line| !line.blocked_here.is_empty())
            || self.is_watched(bucket)
        {
            self.await_capacity(bucket, cx);
        }
    }

    /// Something has left the window of a bucket: serves those who wait for capacity, or drops the row if nothing counts any more.
    pub(crate) fn starts_due(&mut self, slot: Slot<BucketStarts>, cx: &mut Context) {
        if self.starts.get(slot).is_none() {
            return;
        }
        let awaited_by = self.starts.change_row(slot, |row| std::mem::take(&mut row.awaited_by));
        self.schedule_removal(slot, cx);
        for (limit, values) in awaited_by {
            if let Some(bucket) = self.buckets.find(limit, &values) {
                self.note_quiet(bucket, cx.now_ms);
                self.mark_due(bucket);
            }
        }
        self.serve_due(Vec::new(), cx);
    }

    /// Drops a row that nothing awaits: now, or when its last start has left the window and its adaptation has expired.
    pub(super) fn schedule_removal(&mut self, slot: Slot<BucketStarts>, cx: &mut Context) {
        let (Some(row), timer) = (self.starts.get(slot), Timer::Starts(slot.tag())) else { return };
        if cx.timers.is_set(row.due_ms, timer) {
            cx.timers.clear(row.due_ms, timer);
        }
        let due = |window| Some(forgotten_at_ms(row.id, window, row.starts.last_end_ms(window, cx.now_ms)?, cx));
        let adapted_ms = self.adaptation_end_ms(row, cx.now_ms);
        let Some(due_ms) = self.window_of(row, cx.now_ms).and_then(due).into_iter().chain(adapted_ms).min() else {
            return drop(self.starts.remove(slot));
        };
        self.starts.change_row(slot, |row| {
            row.due_ms = due_ms;
            row.throttle.iter_mut().filter(|_| adapted_ms.is_none()).for_each(|throttle| throttle.forget_adaptation());
        });
        cx.timers.set(due_ms, timer);
    }

    pub(in crate::limiter) fn rebuild_starts(&self, cx: &mut Context) {
        self.starts.iter().for_each(|(slot, row)| cx.timers.set(row.due_ms, Timer::Starts(slot.tag())));
    }
}

/// When a row is dropped whose last start leaves the window at this time.
fn forgotten_at_ms(id: Id, window: Window, end_ms: u64, cx: &Context) -> u64 {
    let is_spread = window.until_ms.is_some() && cx.has(Feature::WindowCleanup);
    let delay_ms = if is_spread { id.to_u128() as u64 % limits::QUOTAS_FORGOTTEN_WITHIN_MS } else { 0 };
    end_ms.saturating_add(delay_ms).checked_next_multiple_of(limits::STARTS_FORGOTTEN_EVERY_MS).unwrap_or(u64::MAX)
}
