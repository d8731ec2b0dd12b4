//! Connects [throttles](crate::limiter::state::throttle) to admission, and tells them how work has ended.

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
    reserved::QUEUE_NAME,
};

use super::denial::clamp;
use crate::{
    Context,
    access::Reach,
    limiter::{
        EndingWork, Error, Limiter,
        state::{
            bucket::{Bucket, bucket_of, pairs, values_of},
            rows::{BucketStarts, Counter, LimitRef, is_for_waiting},
            throttle::{Adaptation, FlowTerms, Load, Mark, Throttle, scaled},
        },
    },
    limits,
    table::Slot,
    types::limit::{
        Limit,
        flow::{AdaptiveView, Feedback, FlowControl, Signal},
    },
};

/// Refuses flow control that this rule cannot have.
pub(in crate::limiter) fn check_flow(
    flow: FlowControl,
    key_values: &KeyValues,
    limit: Limit,
    has_shares: bool,
) -> Result<(), Error> {
    let field = if flow.is_adaptive { "adaptive" } else { "pace" };
    let (field, bounds) = match flow.burst {
        None if !flow.is_adaptive => return Ok(()),
        Some(0) => ("burst", "at least 1"),
        Some(_) if limit.per_ms().is_none() => {
            ("pace", "only for a rate limit; give the rule a window, or turn pacing off")
        }
        _ if limit.most().is_none() => (field, "not for an unlimited rule; give it a number, or turn this off"),
        _ if is_for_waiting(key_values) => (field, "not for a rule on waiting items"),
        _ if has_shares => (field, "not for a rule with shares; use a second rule"),
        _ => return Ok(()),
    };
    Err(Error::OutOfBounds { field: field.into(), bounds: bounds.into() })
}

impl BucketStarts {
    fn throttle_for(&self, terms: FlowTerms) -> Option<&Throttle> {
        self.throttle.as_deref().filter(|it| it.generation == terms.generation)
    }

    pub(in crate::limiter) fn throttle_mut(&mut self, terms: FlowTerms) -> &mut Throttle {
        self.throttle.take_if(|it| it.generation != terms.generation);
        self.throttle.get_or_insert_with(|| Box::new(Throttle::new(terms.generation)))
    }
}

impl Limiter {
    /// Whether any rule is adaptive.
    pub(crate) const fn adapts(&self) -> bool {
        self.rule_set.adaptive > 0
    }

    fn throttle(&self, limit: LimitRef, values: &[u8]) -> Option<(FlowTerms, Option<&Throttle>)> {
        let terms = self.rule_set.flow_terms(limit)?;
        let row = self.row_key(limit, values).and_then(|key| self.starts.by_key(&key.id));
        Some((terms, row.and_then(|row| row.throttle_for(terms))))
    }

    /// How much flow control lets start in a bucket in which so much is `running`.
    pub(in crate::limiter) fn allowance(&self, limit: LimitRef, values: &[u8], running: u128, now_ms: u64) -> u64 {
        let Some((terms, throttle)) = self.throttle(limit, values) else { return u64::MAX };
        let new = Throttle::default();
        throttle.unwrap_or(&new).allowance(terms, clamp(running), now_ms)
    }

    pub(in crate::limiter) fn is_throttled(&self, bucket: &Bucket, now_ms: u64) -> bool {
        self.allowance(bucket.limit, &bucket.values, bucket.used, now_ms) == 0
    }

    /// When to serve a bucket whose requests wait for its throttle.
    pub(in crate::limiter) fn throttle_due_ms(&self, bucket: &Bucket, now_ms: u64) -> Option<u64> {
        let (terms, throttle) = self.throttle(bucket.limit, &bucket.values)?;
        let quiet_ms = throttle?.adaptation(now_ms).map(|it| it.quiet_ms().max(now_ms + 1));
        throttle?.opens_ms(terms, now_ms).into_iter().chain(quiet_ms).min()
    }

    /// In how many ms the pace or a pause of the bucket of these key values ends.
    pub(in crate::limiter) fn ms_until_open(
        &self,
        limit: LimitRef,
        key_values: &KeyValues,
        now_ms: u64,
    ) -> Option<u64> {
        self.bucket_opens_in_ms(limit, &self.flow_values(limit, key_values)?, now_ms)
    }

    /// The same for the values of a bucket.
    pub(in crate::limiter) fn bucket_opens_in_ms(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> Option<u64> {
        let (terms, throttle) = self.throttle(limit, values)?;
        Some(throttle?.opens_ms(terms, now_ms)? - now_ms)
    }

    /// The same, after a check has added so much.
    pub(in crate::limiter) fn ms_until_open_after(
        &self,
        limit: LimitRef,
        key_values: &KeyValues,
        added: u64,
        now_ms: u64,
    ) -> Option<u64> {
        let (terms, throttle) = self.throttle(limit, &self.flow_values(limit, key_values)?)?;
        let mut throttle = throttle.cloned().unwrap_or_default();
        if added > 0 {
            throttle.note_start(terms, added, false, now_ms);
        }
        Some(throttle.opens_ms(terms, now_ms)? - now_ms)
    }

    fn flow_values(&self, limit: LimitRef, key_values: &KeyValues) -> Option<Vec<u8>> {
        let mut values = self.rule_set.flow_terms(limit).map(|_| Vec::new())?;
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        Some(values)
    }

    pub(in crate::limiter) fn adaptive_view(
        &self,
        (limit, values): (LimitRef, &[u8]),
        with_history: bool,
        now_ms: u64,
    ) -> Option<AdaptiveView> {
        let (terms, throttle) = self.throttle(limit, values)?;
        throttle?.adaptation(now_ms)?.view(terms.ceiling, with_history, now_ms)
    }

    /// The same for the bucket of these key values, without its history.
    pub(in crate::limiter) fn adaptive_view_of(
        &self,
        limit: LimitRef,
        key_values: &KeyValues,
        now_ms: u64,
    ) -> Option<Box<AdaptiveView>> {
        self.adaptive_view((limit, &self.flow_values(limit, key_values)?), false, now_ms).map(Box::new)
    }

    /// When the adaptation in a row expires. `None` if it has none that is in force.
    pub(in crate::limiter) fn adaptation_end_ms(&self, row: &BucketStarts, now_ms: u64) -> Option<u64> {
        let throttle = row.throttle.as_deref()?;
        self.rule_set.rules.get(row.rule).filter(|rule| rule.generation == throttle.generation)?;
        throttle.expires_ms(now_ms)
    }

    /// The adaptive buckets in which work counts, each row once.
    fn adaptive_buckets(&self, work: &EndingWork, cx: &mut Context) -> Vec<(Slot<Bucket>, FlowTerms, u64)> {
        let Some(counter) = self.counters.rows.slot(&Counter::id_of(&work.counter)) else { return Vec::new() };
        let adaptive = |slot: &Slot<Bucket>| {
            let Bucket { limit, values, .. } = self.buckets.get(*slot);
            let terms = self.rule_set.flow_terms(*limit).filter(|it| it.flow.is_adaptive)?;
            let amount = self.needed(*limit, &work.demand);
            let id = self.row_key(*limit, values).filter(|_| amount > 0 && self.rule_set.is_in_force(*limit))?.id;
            Some((id, (*slot, terms, amount)))
        };
        let mut found: Vec<_> = self.counters.buckets_of(counter).iter().filter_map(adaptive).collect();
        found.sort_by_key(|(id, (_, terms, _))| (*id, terms.ceiling));
        found.dedup_by_key(|(id, _)| *id);
        cx.work.spend(found.len() * limits::STARTS_COST);
        found.into_iter().map(|(_, bucket)| bucket).collect()
    }

    /// The row of a bucket, if it has an adaptation.
    fn adapted_row(
        &self,
        bucket: Slot<Bucket>,
        terms: FlowTerms,
        now_ms: u64,
    ) -> Option<(Slot<BucketStarts>, &Adaptation)> {
        let Bucket { limit, values, .. } = self.buckets.get(bucket);
        let slot = self.starts.slot(&self.row_key(*limit, values)?.id)?;
        Some((slot, self.starts.get(slot)?.throttle_for(terms)?.adaptation(now_ms)?))
    }

    fn adapt<T>(
        &mut self,
        row: Slot<BucketStarts>,
        terms: FlowTerms,
        now_ms: u64,
        change: impl FnOnce(&mut Adaptation) -> T,
    ) -> T {
        self.starts.change_row(row, |row| row.throttle_mut(terms).adapt(terms, now_ms, change))
    }

    fn load(&self, (slot, terms, amount): (Slot<Bucket>, FlowTerms, u64), work: &EndingWork, now_ms: u64) -> Load {
        let bucket = self.buckets.get(slot);
        let rate = self.starts_key(bucket.limit, &bucket.values, now_ms).map(|(key, window)| {
            let starts = self.starts.by_key(&key.id).and_then(|row| row.starts.since_first(window, now_ms));
            starts.map_or(terms.ceiling, |(begun, ms)| scaled(clamp(begun), window.per_ms, ms))
        });
        let (started, running) = (Mark(work.started.0, work.started.1), clamp(bucket.used));
        let (level, is_alone) = (rate.unwrap_or(running), running <= amount);
        Load { started, amount, level, is_alone, ceiling: terms.ceiling, per_ms: terms.per_ms }
    }

    fn has_waiting_work(&self, bucket: Slot<Bucket>) -> bool {
        self.is_watched(bucket) || self.buckets.get(bucket).line.as_ref().is_some_and(|it| !it.blocked_here.is_empty())
    }

    /// Work has succeeded. The caller then releases it, which serves those who wait.
    pub(crate) fn note_success(&mut self, work: &EndingWork, cx: &mut Context) {
        for adaptive @ (bucket, terms, _) in self.adaptive_buckets(work, cx) {
            let Some((row, _)) = self.adapted_row(bucket, terms, cx.now_ms) else { continue };
            // A request for a hold that does not wait leaves no trace.
            let holds_back =
                self.has_waiting_work(bucket) || work.is_hold && self.is_throttled(self.buckets.get(bucket), cx.now_ms);
            let (load, now) = (self.load(adaptive, work, cx.now_ms), Mark(cx.after(0), cx.next_revision()));
            self.adapt(row, terms, cx.now_ms, |it| it.succeeded(load, holds_back, now));
        }
    }

    /// Work has met a service that is overloaded or down. Returns how long it must wait before it runs again, in ms, or `None` if no
    /// bucket has heeded the signal. The caller then releases it.
    pub(crate) fn note_signal(&mut self, work: &EndingWork, feedback: &Feedback, cx: &mut Context) -> Option<u64> {
        let mut rest_ms = None;
        for adaptive @ (bucket, terms, _) in self.adaptive_buckets(work, cx) {
            let Bucket { limit, values, .. } = self.buckets.get(bucket);
            let (limit, key) = (*limit, self.row_key(*limit, values));
            let has_memory = self.starts.adapted().len() < limits::ADAPTED_BUCKETS
                || self.adapted_row(bucket, terms, cx.now_ms).is_some();
            let is_addressed = feedback.is_for(&self.rule_set.rule(self.rule_set.rule_of(limit)).name)
                && feedback.within.as_ref().is_none_or(|reach| {
                    self.covers_bucket(reach, limit, &work.counter) || bugs::is_on(Bug::SignalExceedsGrant)
                });
            let Some(key) = key.filter(|_| has_memory && is_addressed) else { continue };
            let load = self.load(adaptive, work, cx.now_ms);
            let window = self.rule_set.window(key.rule, key.anchor, cx.now_ms).map(|(_, window)| window);
            let row = self.starts_row(key, window, (limit, &work.counter), cx);
            let now = Mark(cx.after(0), cx.next_revision());
            let rest = self.adapt(row, terms, cx.now_ms, |it| match feedback.signal {
                Signal::Down => it.down(load, feedback.retry_after_ms, now),
                Signal::Overloaded => {
                    it.overloaded(load, feedback.retry_after_ms, now);
                    0
                }
            });
            rest_ms = rest_ms.max(Some(rest));
        }
        rest_ms
    }

    /// Whether grants cover all work in the bucket of a counter. A signal holds all of it back.
    fn covers_bucket(&self, reach: &Reach, limit: LimitRef, counter: &KeyValues) -> bool {
        let bucket = bucket_of(self.rule_set.pattern(limit), counter);
        match self.rule_set.rule(self.rule_set.rule_of(limit)).owner.as_ref().filter(|it| !it.queues.is_empty()) {
            Some(owner) => owner.queues.iter().all(|queue| reach.contains(Some(queue), &bucket)),
            None => reach.contains(bucket.get(QUEUE_NAME).and_then(|queue| queue.as_str()), &bucket),
        }
    }

    /// Work ends, for whatever reason. If it was a probe, the next one is due after a backoff. The caller then releases it.
    pub(crate) fn note_end(&mut self, work: &EndingWork, cx: &mut Context) {
        for (bucket, terms, _) in self.adaptive_buckets(work, cx) {
            let started = Mark(work.started.0, work.started.1);
            if let Some((row, _)) = self.adapted_row(bucket, terms, cx.now_ms).filter(|(_, it)| it.is_probe(started)) {
                self.adapt(row, terms, cx.now_ms, |it| it.end_probe(cx.now_ms));
            }
        }
    }

    /// The timer of a bucket has fired. If work has waited there while nothing happened, its limit grows.
    pub(in crate::limiter) fn note_quiet(&mut self, bucket: Slot<Bucket>, now_ms: u64) {
        let Some(terms) = self.rule_set.flow_terms(self.buckets.get(bucket).limit) else { return };
        let quiet = self.adapted_row(bucket, terms, now_ms).filter(|(_, it)| it.quiet_ms() <= now_ms);
        if let Some((row, _)) = quiet.filter(|_| self.has_waiting_work(bucket)) {
            let holds_back = self.is_throttled(self.buckets.get(bucket), now_ms);
            self.adapt(row, terms, now_ms, |it| it.note_quiet(holds_back, terms.ceiling, now_ms));
        }
    }
}
