//! The content of a refusal: every limit that blocks the request, with a bounded size and cost.

use willow_model::KeyValues;

use super::fairness::NEWCOMER;
use crate::limiter::state::bucket::Pattern;
use crate::{
    Context,
    context::work::Work,
    limiter::{
        Error, Limiter,
        rules::rule_set::Terms,
        state::{
            bucket::bucket_of,
            rows::LimitRef,
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
    types::limit::{Blocking, Limit, Retry},
};

/// Counters of one bucket that are looked at to find out when leases give it capacity.
const RETRY_COUNTERS: usize = 64;
/// Holds of one bucket that are looked at for the same.
const RETRY_HOLDS: usize = 256;

/// Waiters of one bucket that are looked at to find out when its window has capacity.
const RETRY_WAITERS: usize = 16;

/// How much detail one answer may still give about its limits, all together.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct DetailBudget {
    /// Bytes for the key values of buckets. After that, limits are named without their bucket.
    bytes: usize,
    /// Rows to look at for `retry_after_ms`. After that, it is left out.
    rows: usize,
    /// How many rows it started with.
    all_rows: usize,
}

/// Rows that one answer may look at for `retry_after_ms`.
const DETAIL_ROWS: usize = 2_000;

impl Default for DetailBudget {
    fn default() -> Self {
        Self { bytes: 64 * 1024, rows: DETAIL_ROWS, all_rows: DETAIL_ROWS }
    }
}

impl Limiter {
    /// All limits that block a request which comes now.
    pub(in crate::limiter) fn blocking_limits(&self, target: &Target) -> impl Iterator<Item = AppliedLimit> {
        target.limits.iter().copied().filter(move |applied| !self.allows(target, *applied, NEWCOMER))
    }

    /// As [`Limiter::blocking_limits`], as a denial describes them.
    pub(in crate::limiter) fn describe_all_blocking(
        &self,
        target: &Target,
        now_ms: u64,
        budget: &mut DetailBudget,
    ) -> Vec<Blocking> {
        let blocking = self.blocking_limits(target);
        blocking.map(|applied| self.describe_blocking(applied, target, now_ms, budget)).collect()
    }

    /// The refusal that lists all limits which block the request.
    pub(in crate::limiter) fn denial(&self, target: &Target, cx: &mut Context) -> Error {
        let mut budget = DetailBudget::within(&cx.work);
        let denied_by = self.describe_all_blocking(target, cx.now_ms, &mut budget);
        budget.spend(&mut cx.work);
        cx.work.spend(denied_by.len());
        let all: Option<Vec<u64>> = denied_by.iter().map(|blocking| blocking.retry.after_ms()).collect();
        Error::LimitReached { denied_by, retry_after_ms: all.and_then(|all| all.into_iter().max()) }
    }

    /// A limit, as a denial describes it.
    pub(in crate::limiter) fn describe_blocking(
        &self,
        applied: AppliedLimit,
        target: &Target,
        now_ms: u64,
        budget: &mut DetailBudget,
    ) -> Blocking {
        let terms = self.rule_set.terms(applied.limit);
        self.describe_blocking_with(terms, applied, target, now_ms, budget)
    }

    /// The same as if the limit had these terms.
    pub(in crate::limiter) fn describe_blocking_with(
        &self,
        terms: Terms,
        applied: AppliedLimit,
        target: &Target,
        now_ms: u64,
        budget: &mut DetailBudget,
    ) -> Blocking {
        let key_values = &target.key_values;
        let rule = self.rule_set.rule(self.rule_set.rule_of(applied.limit));
        let override_ = match applied.limit {
            LimitRef::Rule(_) => None,
            LimitRef::Override(slot) => Some(self.rule_set.override_(slot)),
        };
        let bucket = budget.bucket(self.rule_set.pattern(applied.limit), key_values);
        let retry = match (terms.limit.per_ms(), &bucket) {
            (Some(per_ms), _) => {
                let after_ms = self.ms_until_capacity(applied, terms, key_values, now_ms);
                Retry::Window { per_ms, after_ms, calendar: terms.limit.calendar() }
            }
            (None, _) if applied.allowance == 0 => {
                self.ms_until_open(applied.limit, key_values, now_ms).map_or(Retry::Unknown, Retry::AfterLeases)
            }
            (None, Some(bucket)) => self.ms_until_leases_end(applied, terms, bucket, now_ms, budget),
            (None, None) => Retry::Unknown,
        };
        let adaptive = self.adaptive_view_of(applied.limit, key_values, now_ms);
        let is_interrupted = adaptive.as_ref().is_some_and(|it| it.limit == 0 || it.resumes_in_ms.is_some());
        let has_capacity = applied.begun.is_some_and(|begun| terms.fits(begun, applied.requested));
        Blocking {
            adaptive,
            is_paced: applied.allowance == 0 && has_capacity && !is_interrupted,
            rule: rule.id,
            rule_name: rule.name.clone(),
            override_: override_.map(|override_| override_.id),
            override_name: override_.map(|override_| override_.name.clone()),
            retry,
            bucket,
            used: clamp(self.used(applied)),
            requested: applied.requested,
            unit: rule.unit.clone(),
            limit: number(terms.limit),
            waiting: u32::try_from(self.waiters_ahead(target, applied).waiters).unwrap_or(u32::MAX),
            lent: self.lent(target, applied),
        }
    }

    /// When enough will have left the window of a limit, also for those who wait and go first. `None` if it is never enough.
    pub(in crate::limiter) fn ms_until_capacity(
        &self,
        applied: AppliedLimit,
        terms: Terms,
        key_values: &KeyValues,
        now_ms: u64,
    ) -> Option<u64> {
        let rest = number(terms.limit).checked_sub(applied.requested)?.saturating_sub(self.amount_ahead(applied));
        let starts = self.starts_within(terms.limit, applied.limit, key_values, now_ms);
        let window_ms = starts.map_or(0, |(starts, window)| starts.falls_to_ms(rest, window, now_ms) - now_ms);
        // Nobody knows how long a running probe takes.
        let open_ms = if applied.allowance == 0 { self.ms_until_open(applied.limit, key_values, now_ms)? } else { 0 };
        Some(window_ms.max(open_ms))
    }

    /// The amount of the requests in the wait queue here. Of a long wait queue, only the head counts.
    fn amount_ahead(&self, applied: AppliedLimit) -> u64 {
        let line = applied.bucket.and_then(|bucket| self.buckets.get(bucket).line.as_deref());
        let first = line.into_iter().flat_map(|line| line.blocked_here.values()).take(RETRY_WAITERS);
        first.fold(0, |sum, waiter| sum.saturating_add(self.wanted(*waiter, applied.limit)))
    }

    /// When ending leases will have made enough capacity. Unknown if they may not suffice, or if there are too many to look at.
    fn ms_until_leases_end(
        &self,
        applied: AppliedLimit,
        terms: Terms,
        bucket: &KeyValues,
        now_ms: u64,
        budget: &mut DetailBudget,
    ) -> Retry {
        let ends_ms = self.leases_end_ms(applied, terms, bucket, budget);
        ends_ms.map_or(Retry::Unknown, |ends_ms| Retry::AfterLeases(ends_ms.saturating_sub(now_ms)))
    }

    fn leases_end_ms(
        &self,
        applied: AppliedLimit,
        terms: Terms,
        bucket: &KeyValues,
        budget: &mut DetailBudget,
    ) -> Option<u64> {
        let (wanted, amount, unit) = (applied.bucket?, applied.requested, self.rule_set.unit(applied.limit));
        let enough = RETRY_COUNTERS + 2 * RETRY_HOLDS;
        if self.counters.holds.is_empty() || !terms.could_fit(amount) || budget.rows < enough {
            return None;
        }
        let counters = self.counters.index.matched_by(bucket, RETRY_COUNTERS)?;
        budget.rows -= counters.len();
        let mut ends = Vec::new();
        for counter in counters
            .into_iter()
            .map(Slot::of_doc)
            .filter(|counter| self.counters.buckets_of(*counter).contains(&wanted))
        {
            let of_counter = self.counters.holds_by_end.range((counter, 0, Slot::MIN)..=(counter, u64::MAX, Slot::MAX));
            ends.extend(of_counter.take(RETRY_HOLDS).map(|(_, at_ms, hold)| (*at_ms, *hold)));
            if ends.len() >= RETRY_HOLDS {
                break;
            }
        }
        budget.rows = budget.rows.saturating_sub(ends.len());
        if ends.len() >= RETRY_HOLDS {
            return None;
        }
        ends.sort_unstable();
        let mut used = self.used(applied);
        for (at_ms, hold) in ends {
            used = used.saturating_sub(self.counters.holds.get(hold).map_or(0, |hold| hold.demand().of(unit).into()));
            if terms.fits(used, amount) {
                return Some(at_ms);
            }
        }
        None
    }
}

impl DetailBudget {
    /// As much detail as the entry has time for.
    pub(in crate::limiter) fn within(work: &Work) -> Self {
        let rows = DETAIL_ROWS.min(work.left());
        Self { rows, all_rows: rows, ..Self::default() }
    }

    /// Subtracts the rows that were looked at from the entry's budget.
    pub(in crate::limiter) fn spend(self, work: &mut Work) {
        work.spend(self.all_rows - self.rows);
    }

    /// The values of a counter's bucket, with their keys. `None` if the answer has enough detail already.
    pub(in crate::limiter) fn bucket(&mut self, pattern: Pattern<'_>, key_values: &KeyValues) -> Option<KeyValues> {
        if self.bytes == 0 {
            return None;
        }
        let bucket = bucket_of(pattern, key_values);
        self.bytes = self.bytes.saturating_sub(bucket.as_bytes().len());
        Some(bucket)
    }
}

/// A sum for readers, at most 2^64 - 1.
pub(in crate::limiter) fn clamp(used: u128) -> u64 {
    u64::try_from(used).unwrap_or(u64::MAX)
}

/// A limit as a number.
pub(in crate::limiter) const fn number(limit: Limit) -> u64 {
    match limit.most() {
        Some(limit) => limit,
        None => u64::MAX,
    }
}

#[cfg(test)]
mod tests {
    use willow_encoding::{Layout, from_bytes, to_vec};

    use super::*;

    /// Nodes of version 0.2.0 read and write an `Option<u64>` here.
    #[test]
    fn a_denial_without_a_window_has_the_bytes_of_version_0_2_0() {
        for (retry, of_old) in [(Retry::Unknown, None), (Retry::AfterLeases(70_000), Some(70_000_u64))] {
            let bytes = to_vec(Layout::Fixed, &retry);
            assert_eq!(bytes, to_vec(Layout::Fixed, &of_old));
            assert_eq!(from_bytes::<Retry>(Layout::Fixed, &bytes).unwrap(), retry);
        }
    }
}
