//! What a partition tells the lender of its [loans](super::loans): what it uses, needs and has reserved.

use serde::{Deserialize, Serialize};
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    denial::clamp,
    fairness::NEWCOMER,
    loans::{GlobalBucket, LoanRequest, LoanTerms, SAMPLE},
};
use crate::{
    Feature, WaiterId,
    answer::Lookup,
    limiter::{
        BucketId, Limiter,
        state::{
            bucket::{Among, Bucket},
            rows::{Waiter, WaiterKind, is_of_items},
        },
    },
    table::Slot,
};

/// Wait queues that one report looks at.
const LINES_PER_REPORT: usize = 256;

/// Reads what a partition uses and needs of global limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GetLoans {
    /// The buckets to report on.
    pub buckets: Vec<GlobalBucket>,
    /// The search for buckets that lack capacity continues after this one.
    pub after: Option<GlobalBucket>,
    /// How long to wait for such a bucket.
    pub wait_ms: u64,
}

declare_read! {
    GetLoans as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`GetLoans`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LoanReport {
    /// Changes whenever all loans become void.
    pub generation: u64,
    /// Partitions with the same number have the same limits. `None` while a new limit does not count all usage yet.
    pub limits_defined: Option<u64>,
    /// One for each bucket of the request.
    pub usage: Vec<BucketUsage>,
    /// Buckets in which requests wait for a larger loan.
    pub short: Vec<GlobalBucket>,
    /// Set if there may be more of those.
    pub next: Option<GlobalBucket>,
    /// Whether some queue has items that no limit is known to block.
    #[serde(rename = "+18 has_backlog")]
    pub has_backlog: bool,
}

/// Items that a bucket blocks. Only the queue knows whether a worker waits for them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BlockedWork {
    /// Those of the channel with this waiting claim.
    Claim(WaiterId),
    /// Those of this weight.
    Watch(BucketId, u64),
    /// Those of them that have the loans of all their other limits.
    WatchWithLoans(BucketId, u64),
}

/// Whether a worker waits for them.
pub(crate) type HasWorker<'a> = &'a mut dyn FnMut(BlockedWork) -> bool;

/// One partition's part of a global bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BucketUsage {
    /// The limit for all partitions together.
    pub limit: u64,
    /// What counts here.
    pub used: u64,
    /// The loan.
    pub loan: u64,
    /// What the next waiting request would add to `used`, if the loan is too small for that. Otherwise 0.
    pub need: u64,
    /// When the next start leaves the window.
    pub frees_in_ms: Option<u64>,
    /// Whether `need` is only that of a refused check, or of items that no worker asks for. No capacity is reserved for it.
    #[serde(rename = "+18 has_no_waiter")]
    pub has_no_waiter: bool,
    /// Names the usage of the bucket in [`crate::partition::Ceilings`].
    #[serde(rename = "+18 id")]
    pub id: Option<Id>,
    /// The part of `used` that is items in flight. 0 under a window.
    #[serde(rename = "+23 used_by_items")]
    pub used_by_items: u64,
    /// Whether `need` is that of an item.
    #[serde(rename = "+23 is_need_of_item")]
    pub is_need_of_item: bool,
    /// What the first waiting increment or a check would add to `used`, also if an item is ahead of it.
    #[serde(rename = "+23 increment_need")]
    pub increment_need: u64,
    /// Those of the loan.
    #[serde(rename = "+23 terms")]
    pub terms: LoanTerms,
    /// The part of the loan that is kept for workers that poll. `need` and `increment_need` include it.
    #[serde(rename = "+23 kept")]
    pub kept: u64,
    /// The waiter that has starved longest.
    #[serde(rename = "+23 starving")]
    pub starving: Option<Starving>,
    /// Whether `need` is only that of heavy items which lack another loan, too. That limit may block them for long.
    #[serde(rename = "+23 lacks_other_loan")]
    pub lacks_other_loan: bool,
    /// Whether the limit has a window of more than a minute.
    #[serde(rename = "+23 has_long_window")]
    pub has_long_window: bool,
}

/// A waiter that has lost a loan while it waited for another limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Starving {
    /// Such waiters are served in this order under all limits, so they cannot deadlock.
    pub since_ms: u64,
    /// What it needs of this bucket.
    pub amount: u64,
    /// Otherwise, it is an increment.
    pub is_item: bool,
    /// The [`BucketUsage::id`] of the bucket that it waits for, unless that is this one.
    pub blocked_by: Option<Id>,
    /// Whether that is no global bucket, and running items may be in its way there.
    pub waits_for_own_items: bool,
}

impl BucketUsage {
    /// Whether it has an item that does not fit beside the items in flight, which use so much in all partitions.
    #[must_use]
    pub const fn waits_for_items(&self, used_by_items: u64) -> bool {
        self.is_need_of_item && self.need > self.limit.saturating_sub(used_by_items)
    }

    /// The starving waiter for which this bucket keeps capacity while it waits for another one.
    #[must_use]
    pub fn starving_elsewhere(&self) -> Option<Starving> {
        self.starving.filter(|it| it.blocked_by.is_some())
    }
}

impl Limiter {
    /// The Limiter's part of the answer.
    pub(crate) fn report_loans(&self, read: &GetLoans, lookup: Lookup<'_>, has_worker: HasWorker<'_>) -> LoanReport {
        let (mut short, next) = self.short_buckets(read.after.as_ref(), lookup.now_ms);
        for (_, LoanRequest { bucket, .. }) in self.loan_requests.iter() {
            if self.requested_loan(bucket, None, lookup.now_ms).is_some() && !short.contains(bucket) {
                short.push(bucket.clone());
            }
        }
        let usage = read.buckets.iter().map(|bucket| self.usage_of(bucket, lookup, has_worker).unwrap_or_default());
        LoanReport {
            generation: self.loan_generation().unwrap_or(0),
            limits_defined: self.limits_defined(),
            usage: usage.collect(),
            short,
            next,
            has_backlog: false,
        }
    }

    fn usage_of(&self, bucket: &GlobalBucket, lookup: Lookup<'_>, has_worker: HasWorker<'_>) -> Option<BucketUsage> {
        let (limit, now_ms) = (self.limit_of(bucket)?, lookup.now_ms);
        let slot = self.buckets.find(limit, &bucket.values);
        let window = self.starts_key(limit, &bucket.values, now_ms);
        let frees_ms = window.and_then(|(key, window)| self.starts.by_key(&key.id)?.starts.next_end_ms(window, now_ms));
        let awaited = slot.and_then(|slot| self.loan_needed(slot, now_ms, has_worker));
        let (mut terms, requested) = (self.loan_terms(bucket), self.requested_loan(bucket, None, now_ms));
        let need = awaited
            .or_else(|| Some((self.requested_loan(bucket, terms.protected, now_ms)?, false)))
            .or_else(|| self.loan_needed(slot?, now_ms, &mut |_| true));
        let has_ceilings = lookup.version.has(Feature::LoanCeilings);
        let has_details = lookup.version.has(Feature::BestItemFirst);
        let local = slot.filter(|_| has_details).map(|slot| self.buckets.get(slot));
        let (used, loan) = (self.used_of(limit, &bucket.values, now_ms), self.loan(bucket));
        let kept = local.and_then(|it| it.line.as_deref()).map_or(0, |line| clamp(line.kept.kept_from(NEWCOMER).0));
        if terms.is_position_for_poll && kept == 0 && !bugs::is_on(Bug::PollKeepsPosition) {
            (terms.position, terms.is_position_for_poll) = (None, false);
        }
        let has_window = self.rule_set.terms(limit).limit.per_ms().is_some();
        Some(BucketUsage {
            used_by_items: local.filter(|_| !has_window).map_or(0, |bucket| bucket.used_by_items),
            is_need_of_item: has_details && need.is_some_and(|(_, for_item)| for_item),
            increment_need: local
                .and_then(|it| self.increment_need(it, None, now_ms))
                .or_else(|| requested.filter(|_| has_details))
                .unwrap_or(0),
            terms,
            kept: kept.min(loan.saturating_sub(used)),
            starving: local.and_then(|bucket| self.starving_in(bucket, now_ms, has_worker)),
            lacks_other_loan: has_details
                && matches!(awaited, Some((2.., true)))
                && slot.is_some_and(|slot| self.lacks_other_loan(slot, now_ms, has_worker)),
            has_long_window: has_details && self.rule_set.terms(limit).limit.has_long_window(),
            limit: self.rule_set.terms(limit).headroom(0),
            used,
            loan,
            need: need.map_or(0, |(need, _)| need),
            frees_in_ms: frees_ms.map(|at_ms| at_ms.saturating_sub(now_ms)),
            has_no_waiter: has_ceilings && awaited.is_none() && !bugs::is_on(Bug::ReservationOutlivesDemand),
            id: has_ceilings.then(|| self.usage_id(limit, &bucket.values, now_ms)),
        })
    }

    /// Some buckets in which requests wait for a larger loan, and where to continue.
    pub(crate) fn short_buckets(
        &self,
        after: Option<&GlobalBucket>,
        now_ms: u64,
    ) -> (Vec<GlobalBucket>, Option<GlobalBucket>) {
        let key_of = |bucket: &GlobalBucket| {
            self.limit_of(bucket).map(|limit| (self.rule_set.rule_of(limit), limit, bucket.values.clone()))
        };
        let (mut last, mut short) = (after.and_then(key_of), Vec::new());
        for _ in 0..LINES_PER_REPORT {
            let Some(((rule, limit, values), slot)) = self.buckets.with_line_after(last.as_ref()) else {
                return (short, None);
            };
            let is_global = self.is_global(*limit);
            let bucket = self.buckets.get(slot);
            let is_held_back =
                || self.protected_in(bucket).is_some() && self.increment_need(bucket, None, now_ms).is_some();
            let is_needed = || self.loan_needed(slot, now_ms, &mut |_| true).is_some();
            if is_global && (is_needed() || is_held_back() || self.starves_without_loan(bucket, now_ms)) {
                short.push(self.global_bucket(*limit, values));
            }
            // These bytes sort after all values, so the other buckets of a local limit are skipped.
            last = Some((*rule, *limit, if is_global { values.clone() } else { [u8::MAX; 35].into() }));
        }
        (short, last.map(|(_, limit, values)| self.global_bucket(limit, &values)))
    }

    /// See [`BucketUsage::need`], and whether that is for an item. Items count only if they have a worker.
    fn loan_needed(&self, slot: Slot<Bucket>, now_ms: u64, has_worker: HasWorker<'_>) -> Option<(u64, bool)> {
        let bucket = self.buckets.get(slot);
        if let Some(kept) = self.kept_without_loan(bucket, now_ms) {
            return Some((kept, true));
        }
        let is_item = |(_, waiter): (WaiterId, Slot<Waiter>)| is_of_items(&self.waiter(waiter).key_values);
        let for_item = self.first_in_line(bucket, true, now_ms).is_none_or(is_item);
        let passing = || {
            let headroom = self.rule_set.terms(bucket.limit).headroom(self.unavailable_in(bucket, false, now_ms));
            let passes = self.first_in_line(bucket, false, now_ms).is_some_and(|first| !is_item(first));
            self.increment_need(bucket, self.protected_in(bucket), now_ms).filter(|need| passes && *need > headroom)
        };
        let first = self.need_of_first(bucket, for_item, now_ms, has_worker);
        first.map(|need| (need, for_item)).or_else(|| Some((passing()?, false)))
    }

    fn lacks_other_loan(&self, slot: Slot<Bucket>, now_ms: u64, has_worker: HasWorker<'_>) -> bool {
        let mut with_loans = |work| match work {
            BlockedWork::Watch(bucket, weight) => has_worker(BlockedWork::WatchWithLoans(bucket, weight)),
            other => has_worker(other),
        };
        !bugs::is_on(Bug::OtherLoanNeverTried) && self.loan_needed(slot, now_ms, &mut with_loans).is_none()
    }

    /// What is kept for polls, if the loan that covered it is void or was recalled.
    fn kept_without_loan(&self, bucket: &Bucket, now_ms: u64) -> Option<u64> {
        let kept = Some(clamp(bucket.line.as_ref()?.kept.kept_from(NEWCOMER).0)).filter(|kept| *kept > 0)?;
        let loan = self.loan(&self.global_bucket(bucket.limit, &bucket.values));
        let is_covered = self.used_in(bucket, now_ms) + u128::from(kept) <= loan.into();
        (!is_covered && self.rule_set.terms(bucket.limit).could_fit(kept)).then_some(kept)
    }

    /// Whether a starving waiter reserves capacity that no loan covers. If no other partition wants the bucket, nothing else renews a void loan.
    fn starves_without_loan(&self, bucket: &Bucket, now_ms: u64) -> bool {
        let starving = self.starving_in(bucket, now_ms, &mut |_| true).filter(|it| it.blocked_by.is_some());
        starving.is_some_and(|it| self.loan(&self.global_bucket(bucket.limit, &bucket.values)) < it.amount)
            && !bugs::is_on(Bug::ReservedLoanStaysVoid)
    }

    fn increment_need(&self, bucket: &Bucket, protected: Option<u64>, now_ms: u64) -> Option<u64> {
        let (age, slot) = self.first_beside_shares(bucket, Among::Increments, now_ms)?;
        let amount = self.wanted(slot, bucket.limit);
        let need =
            amount.saturating_add(clamp(self.reserved_against_increment(bucket, (age, amount), protected, now_ms)));
        self.rule_set.terms(bucket.limit).could_fit(need).then_some(need)
    }

    fn need_of_first(&self, bucket: &Bucket, for_item: bool, now_ms: u64, has_worker: HasWorker<'_>) -> Option<u64> {
        let (line, terms) = (bucket.line.as_deref()?, self.rule_set.terms(bucket.limit));
        let headroom = terms.headroom(self.unavailable_in(bucket, for_item, now_ms));
        let first = line.blocked_here.first_key_value();
        let reserved = clamp(self.reserved(bucket, first.map_or(NEWCOMER, |(age, _)| *age)));
        let amount = match first {
            Some((_, waiter)) => {
                // A check has no place in the wait queue, so under a window, one may be behind any claim.
                let is_awaited = terms.limit.per_ms().is_some()
                    || line.blocked_here.iter().enumerate().any(|(position, (id, waiter))| {
                        position == SAMPLE
                            || self.waiter(*waiter).kind != WaiterKind::Claim
                            || has_worker(BlockedWork::Claim(*id))
                    })
                    || line.bucket_id.is_some_and(|id| self.awaited_weight_above(id, 0, has_worker).is_some());
                is_awaited.then(|| self.wanted(*waiter, bucket.limit))?
            }
            None => self.awaited_weight_above(line.bucket_id?, headroom.saturating_sub(reserved), has_worker)?,
        };
        Some(amount.saturating_add(reserved)).filter(|need| *need > headroom && terms.could_fit(*need))
    }

    /// The smallest weight of blocked items that have a worker, and that is larger than `headroom`. Of very many, some are assumed to have one.
    fn awaited_weight_above(&self, bucket: BucketId, headroom: u64, has_worker: HasWorker<'_>) -> Option<u64> {
        let above = |weight: &u64| self.watched_weight_above(bucket, *weight);
        let mut weights = std::iter::successors(above(&headroom), above).enumerate();
        let (_, weight) =
            weights.find(|(at, weight)| *at == SAMPLE || has_worker(BlockedWork::Watch(bucket, *weight)))?;
        Some(weight)
    }

    /// The waiter that has starved longest, of those that need this bucket.
    fn starving_in(&self, bucket: &Bucket, now_ms: u64, has_worker: HasWorker<'_>) -> Option<Starving> {
        let line = bucket.line.as_deref()?;
        let ids = line.blocked_here.keys().take(1).chain(line.blocked_elsewhere.keys().take(SAMPLE));
        let starving = |id: &WaiterId| {
            let slot = self.waiters.slot(id)?;
            let waiter = self.waiter(slot);
            let (since_ms, blocking) = (waiter.starves_since_ms?, self.blocking_bucket(waiter)?);
            let is_item = waiter.kind == WaiterKind::Claim;
            let is_local = !self.is_global(blocking.limit);
            // No other waiter of the partition must be in its way, because that one may need the loans which this one keeps.
            let need = clamp(self.reserved(blocking, *id)).saturating_add(self.wanted(slot, blocking.limit));
            let is_next = self.first_in_line(blocking, true, now_ms) == Some((*id, slot))
                && self.rule_set.terms(blocking.limit).could_fit(need)
                && (!is_item || has_worker(BlockedWork::Claim(*id)));
            let waits_for_own_items = is_local && self.may_wait_for_items(slot, blocking, now_ms);
            let blocked_by =
                (blocking.limit != bucket.limit).then(|| self.usage_id(blocking.limit, &blocking.values, now_ms));
            is_next.then(|| Starving {
                since_ms,
                amount: self.wanted(slot, bucket.limit),
                is_item,
                blocked_by,
                waits_for_own_items,
            })
        };
        ids.filter_map(starving).min_by_key(|it| it.since_ms)
    }
}
