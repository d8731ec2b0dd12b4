//! Global limits in a partition: those whose key values lack the partition key.
//!
//! A partition admits a request under such a limit only within its *loan* for the bucket. Without a loan, requests wait as if the
//! bucket were full. One lender reads what all partitions use and need, and sets the loans.
//!
//! **Invariant.** Usage never grows beyond the loan, so the larger of the two bounds all future usage until the lender raises the loan.
//! To drop a loan is therefore always safe.

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Key, KeyValues, Kind,
    bugs::{self, Bug},
};

use super::{
    denial::clamp,
    fairness::{NEWCOMER, Requester},
};
use crate::types::partition::TotalUsage;
use crate::{
    Feature, WaiterId,
    answer::Lookup,
    context::Context,
    limiter::{
        BucketId, Limiter,
        state::{
            bucket::{Bucket, pairs, values_of},
            rows::{BucketStarts, LimitRef, Waiter, WaiterKind, is_of_items},
        },
    },
    limits,
    table::{Row, Slot},
    types::partition::PartitionError,
};

/// Wait queues that one report looks at.
const LINES_PER_REPORT: usize = 256;
/// Waiters, weights or loans that are looked at to answer one question.
const SAMPLE: usize = 16;
/// The most [`LoanRequest`]s, and how long one counts. Its node repeats it until it has the loan.
const LOAN_REQUESTS: usize = 256;
/// It must outlast the round trips between two attempts, and since [`Feature::LoanCeilings`], it reserves nothing meanwhile.
const LOAN_REQUEST_MS: u64 = 3_000;
const RESERVING_LOAN_REQUEST_MS: u64 = 500;

/// A bucket of a global limit. It has the same name in all partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GlobalBucket {
    /// The rule or the override.
    limit: Id,
    values: Box<[u8]>,
}

impl GlobalBucket {
    /// The bucket of a rule or an override that has exactly these key values.
    #[must_use]
    pub fn new(limit: Id, key_values: &KeyValues) -> Self {
        let mut values = Vec::new();
        values_of(key_values, &pairs(key_values), &mut values);
        Self { limit, values: values.into() }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Loan {
    bucket: GlobalBucket,
    amount: u64,
    generation: u64,
    /// See [`SetLoans::for_increments`].
    #[serde(rename = "+23 is_for_increments")]
    is_for_increments: bool,
}

impl Row for Loan {
    type Key = GlobalBucket;

    fn key(&self) -> GlobalBucket {
        self.bucket.clone()
    }
}

/// A check needs a larger loan. It stands for the waiter that a check does not have.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::limiter) struct LoanRequest {
    bucket: GlobalBucket,
    amount: u64,
    until_ms: u64,
}

impl Row for LoanRequest {
    type Key = GlobalBucket;

    fn key(&self) -> GlobalBucket {
        self.bucket.clone()
    }
}

/// The state of a partition towards its lender.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Borrower {
    key: Key,
    /// Loans of other generations are void.
    generation: u64,
    /// The latest [`SetLoans::fence`].
    fence: (u64, u64),
    /// The number of the last definition that changed a limit.
    limits_defined: u64,
}

impl Row for Borrower {
    type Key = ();

    fn key(&self) {}
}

/// Sets loans of a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetLoans {
    /// The ticket of the lender, and the number of its command. Earlier commands are refused from now on.
    pub fence: (u64, u64),
    /// That of the report on which the amounts are based.
    pub generation: u64,
    /// The new amounts.
    pub loans: Vec<(GlobalBucket, u64)>,
    /// The buckets whose new loans no item may use. A heavy item waits for running ones to end, which may need holds to do so.
    #[serde(rename = "+23 for_increments")]
    pub for_increments: Vec<GlobalBucket>,
}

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
    /// The part of `used` that is items in flight. 0 under a window, like the next fields.
    #[serde(rename = "+23 used_by_items")]
    pub used_by_items: u64,
    /// Whether `need` is that of an item.
    #[serde(rename = "+23 is_need_of_item")]
    pub is_need_of_item: bool,
    /// What the first waiting increment would add to `used`, also if an item is ahead of it.
    #[serde(rename = "+23 increment_need")]
    pub increment_need: u64,
    /// See [`SetLoans::for_increments`].
    #[serde(rename = "+23 is_for_increments")]
    pub is_for_increments: bool,
}

impl BucketUsage {
    /// Whether its need is that of an item which fits only after one of those has ended that use so much in all partitions.
    #[must_use]
    pub const fn waits_for_items(&self, used_by_items: u64) -> bool {
        self.is_need_of_item && self.need > self.limit.saturating_sub(used_by_items)
    }
}

impl Limiter {
    /// Voids all loans, because limits have changed or usage moves. The first call makes limits without `key` global.
    pub(crate) fn void_loans(&mut self, key: &Key, limits_defined: u64) {
        let (generation, fence) = self.borrower.only().map(|old| (old.generation, old.fence)).unwrap_or_default();
        self.borrower.replace(Borrower { key: key.clone(), generation: generation + 1, fence, limits_defined });
    }

    /// Set in a partition.
    pub(crate) fn partition_key(&self) -> Option<&Key> {
        self.borrower.only().map(|borrower| &borrower.key)
    }

    /// Whether requests may be waiting for a loan.
    pub(crate) fn may_need_loans(&self) -> bool {
        !self.borrower.is_empty() && (self.buckets.with_line_after(None).is_some() || !self.loan_requests.is_empty())
    }

    /// Asks the lender for capacity, if the limit is global.
    pub(in crate::limiter) fn request_loan(
        &mut self,
        limit: LimitRef,
        key_values: &KeyValues,
        amount: u64,
        cx: &mut Context,
    ) {
        if !self.is_global(limit) || !self.rule_set.terms(limit).could_fit(amount) {
            return;
        }
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        let bucket = self.global_bucket(limit, &values);
        cx.work.spend(self.loan_requests.len());
        self.loan_requests.retain(|request| request.until_ms > cx.now_ms && request.bucket != bucket);
        if self.loan_requests.len() < LOAN_REQUESTS {
            let ttl_ms = if cx.has(Feature::LoanCeilings) { LOAN_REQUEST_MS } else { RESERVING_LOAN_REQUEST_MS };
            self.loan_requests.insert(LoanRequest { bucket, amount, until_ms: cx.after(ttl_ms) });
        }
    }

    fn requested_loan(&self, bucket: &GlobalBucket, now_ms: u64) -> Option<u64> {
        let request = self.loan_requests.by_key(bucket).filter(|request| request.until_ms > now_ms)?;
        let used = self.begun(self.limit_of(bucket)?, &bucket.values, now_ms)?;
        (used + u128::from(request.amount) > self.loan(bucket).into()).then_some(request.amount)
    }

    pub(in crate::limiter) fn is_global(&self, limit: LimitRef) -> bool {
        self.borrower.only().is_some_and(|borrower| self.rule_set.pattern(limit).get_encoded(&borrower.key).is_none())
    }

    /// Whether a bucket that the queue watches belongs to a global limit.
    pub(crate) fn is_borrowed(&self, bucket: BucketId) -> bool {
        self.known_bucket(bucket).is_some_and(|slot| self.is_global(self.buckets.get(slot).limit))
    }

    pub(in crate::limiter) fn global_bucket(&self, limit: LimitRef, values: &[u8]) -> GlobalBucket {
        let limit = match limit {
            LimitRef::Rule(slot) => self.rule_set.rule(slot).id,
            LimitRef::Override(slot) => self.rule_set.override_(slot).id,
        };
        GlobalBucket { limit, values: values.into() }
    }

    fn limit_of(&self, bucket: &GlobalBucket) -> Option<LimitRef> {
        let override_ = || self.rule_set.overrides.slot(&bucket.limit).map(LimitRef::Override);
        self.rule_set.rules.slot(&bucket.limit).map(LimitRef::Rule).or_else(override_)
    }

    fn loan(&self, bucket: &GlobalBucket) -> u64 {
        let generation = self.borrower.only().map(|borrower| borrower.generation);
        self.loans.by_key(bucket).filter(|loan| Some(loan.generation) == generation).map_or(0, |loan| loan.amount)
    }

    pub(in crate::limiter) fn is_lent_to_increments(&self, limit: LimitRef, values: &[u8]) -> bool {
        self.is_global(limit) && self.is_for_increments(&self.global_bucket(limit, values))
    }

    fn is_for_increments(&self, bucket: &GlobalBucket) -> bool {
        self.loans.by_key(bucket).is_some_and(|loan| loan.is_for_increments) && self.loan(bucket) > 0
    }

    /// The part of a global limit that this partition has not borrowed for an item, or else for an increment.
    fn withheld(&self, limit: LimitRef, values: &[u8], for_item: bool) -> u128 {
        let (most, bucket) = (self.rule_set.terms(limit).limit.most().unwrap_or(0), self.global_bucket(limit, values));
        most.saturating_sub(if for_item && self.is_for_increments(&bucket) { 0 } else { self.loan(&bucket) }).into()
    }

    /// The same for any limit, and the bucket in which these key values count.
    pub(in crate::limiter) fn withheld_from(&self, limit: LimitRef, key_values: &KeyValues) -> u128 {
        if !self.is_global(limit) {
            return 0;
        }
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        self.withheld(limit, &values, is_of_items(key_values))
    }

    /// Whether `totals` show that a limit has capacity for a request, so that at most a loan is missing.
    pub(in crate::limiter) fn fits_in_total(
        &self,
        limit: LimitRef,
        key_values: &KeyValues,
        amount: u64,
        totals: &[TotalUsage],
    ) -> bool {
        totals.iter().any(|total| {
            total.rule == self.rule_set.rule(self.rule_set.rule_of(limit)).id
                && total.key_values.iter().count() == self.rule_set.pattern(limit).iter().count()
                && total
                    .key_values
                    .iter()
                    .all(|(key, _)| key_values.get_encoded(key) == total.key_values.get_encoded(key))
                && self.rule_set.terms(limit).fits(total.used.into(), amount)
        })
    }

    /// What is used here, or is not borrowed for an item, or else for an increment.
    pub(in crate::limiter) fn unavailable_in(&self, bucket: &Bucket, for_item: bool, now_ms: u64) -> u128 {
        self.used_in(bucket, now_ms)
            + if self.is_throttled(bucket, now_ms) { u64::MAX.into() } else { 0 }
            + if self.is_global(bucket.limit) { self.withheld(bucket.limit, &bucket.values, for_item) } else { 0 }
    }

    pub(crate) fn set_loans(&mut self, command: SetLoans, cx: &mut Context) -> Result<(), PartitionError> {
        let SetLoans { fence, generation, loans, for_increments } = command;
        let is_newest = |borrower: &&mut Borrower| borrower.fence <= fence || bugs::is_on(Bug::OldLenderAccepted);
        let borrower = self.borrower.get_mut(Slot::MIN).filter(is_newest).ok_or(PartitionError::StaleMap)?;
        borrower.fence = fence;
        if borrower.generation != generation {
            return Ok(());
        }
        for (bucket, amount) in loans {
            cx.work.spend(limits::STARTS_COST);
            if let Some(slot) = self.limit_of(&bucket).and_then(|limit| self.buckets.find(limit, &bucket.values)) {
                self.mark_due(slot);
            }
            self.loans.slot(&bucket).and_then(|old| self.loans.remove(old));
            if self.loans.len() >= limits::LOANS {
                self.loans.remove(Slot::at((cx.next_revision().0 % limits::LOANS as u64) as usize));
            }
            if amount > 0 {
                self.loan_requests.slot(&bucket).and_then(|served| self.loan_requests.remove(served));
                let is_for_increments = for_increments.contains(&bucket);
                self.loans.insert(Loan { bucket, amount, generation, is_for_increments });
            }
        }
        self.serve_due(Vec::new(), cx);
        Ok(())
    }

    /// See [`BucketUsage::need`], and whether that is for an item. Items count only if they have a worker.
    fn loan_needed(&self, slot: Slot<Bucket>, now_ms: u64, has_worker: HasWorker<'_>) -> Option<(u64, bool)> {
        let bucket = self.buckets.get(slot);
        let is_item = |(_, waiter): (WaiterId, Slot<Waiter>)| is_of_items(&self.waiter(waiter).key_values);
        let for_item = self.first_in_line(bucket, true).is_none_or(is_item);
        let passing = || {
            let headroom = self.rule_set.terms(bucket.limit).headroom(self.unavailable_in(bucket, false, now_ms));
            let passes = for_item && self.first_in_line(bucket, false).is_some_and(|first| !is_item(first));
            self.increment_need(bucket).filter(|need| passes && *need > headroom)
        };
        let first = self.need_of_first(bucket, for_item, now_ms, has_worker);
        first.map(|need| (need, for_item)).or_else(|| Some((passing()?, false)))
    }

    fn increment_need(&self, bucket: &Bucket) -> Option<u64> {
        let line = bucket.line.as_deref()?;
        let (age, amount) =
            line.increments_here.first_key_value().map(|(age, it)| (*age, self.wanted(*it, bucket.limit)))?;
        let request = Requester { age, increment: Some(amount), share: None };
        let need = amount.saturating_add(clamp(self.reserved_against((line, bucket.limit), request).amount));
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

    /// See [`BucketUsage::id`]. Limits that share a window have the same one.
    pub(in crate::limiter) fn usage_id(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> Id {
        let without_window = || Id::derive(Kind::Bucket, Some(self.global_bucket(limit, &[]).limit), values);
        self.starts_key(limit, values, now_ms).map_or_else(without_window, |(key, _)| key.id)
    }

    /// The [`BucketUsage::id`] and the amount of a stored loan, unless it is void.
    pub(in crate::limiter) fn loan_in(&self, row: &Loan, now_ms: u64) -> Option<(Id, u64)> {
        let id = self.usage_id(self.limit_of(&row.bucket)?, &row.bucket.values, now_ms);
        Some((id, self.loan(&row.bucket))).filter(|(_, amount)| *amount > 0)
    }

    /// Whether this is a partition that has borrowed anything.
    pub(crate) fn has_loans(&self) -> bool {
        !self.loans.is_empty()
    }

    /// Whether a part of some loan is unused.
    pub(crate) fn has_spare_loan(&self, now_ms: u64) -> bool {
        self.loans.iter().take(SAMPLE).any(|(_, Loan { bucket, .. })| {
            self.limit_of(bucket).is_some_and(|limit| self.used_of(limit, &bucket.values, now_ms) < self.loan(bucket))
        })
    }

    fn used_of(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> u64 {
        let counted = || Some(self.buckets.get(self.buckets.find(limit, values)?).used);
        clamp(self.begun(limit, values, now_ms).or_else(counted).unwrap_or(0))
    }

    fn usage_of(&self, bucket: &GlobalBucket, lookup: Lookup<'_>, has_worker: HasWorker<'_>) -> Option<BucketUsage> {
        let (limit, now_ms) = (self.limit_of(bucket)?, lookup.now_ms);
        let slot = self.buckets.find(limit, &bucket.values);
        let window = self.starts_key(limit, &bucket.values, now_ms);
        let frees_ms = window.and_then(|(key, window)| self.starts.by_key(&key.id)?.starts.next_end_ms(window, now_ms));
        let awaited = slot.and_then(|slot| self.loan_needed(slot, now_ms, has_worker));
        let need = awaited
            .or_else(|| Some((self.requested_loan(bucket, now_ms)?, false)))
            .or_else(|| self.loan_needed(slot?, now_ms, &mut |_| true));
        let has_ceilings = lookup.version.has(Feature::LoanCeilings);
        let has_items =
            lookup.version.has(Feature::BestItemFirst) && self.rule_set.terms(limit).limit.per_ms().is_none();
        let running = slot.filter(|_| has_items).map(|slot| self.buckets.get(slot));
        Some(BucketUsage {
            used_by_items: running.map_or(0, |bucket| bucket.used_by_items),
            is_need_of_item: has_items && need.is_some_and(|(_, for_item)| for_item),
            increment_need: running.and_then(|bucket| self.increment_need(bucket)).unwrap_or(0),
            is_for_increments: self.is_for_increments(bucket),
            limit: self.rule_set.terms(limit).headroom(0),
            used: self.used_of(limit, &bucket.values, now_ms),
            loan: self.loan(bucket),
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
            if is_global && self.loan_needed(slot, now_ms, &mut |_| true).is_some() {
                short.push(self.global_bucket(*limit, values));
            }
            // These bytes sort after all values, so the other buckets of a local limit are skipped.
            last = Some((*rule, *limit, if is_global { values.clone() } else { [u8::MAX; 35].into() }));
        }
        (short, last.map(|(_, limit, values)| self.global_bucket(limit, &values)))
    }

    /// The number of the last definition that changed a limit. `None` while a new limit does not count all usage yet.
    fn limits_defined(&self) -> Option<u64> {
        self.borrower.only().filter(|_| self.rule_set.changing == 0).map(|borrower| borrower.limits_defined)
    }

    /// The Limiter's part of the answer.
    pub(crate) fn report_loans(&self, read: &GetLoans, lookup: Lookup<'_>, has_worker: HasWorker<'_>) -> LoanReport {
        let (mut short, next) = self.short_buckets(read.after.as_ref(), lookup.now_ms);
        for (_, LoanRequest { bucket, .. }) in self.loan_requests.iter() {
            if self.requested_loan(bucket, lookup.now_ms).is_some() && !short.contains(bucket) {
                short.push(bucket.clone());
            }
        }
        let usage = read.buckets.iter().map(|bucket| self.usage_of(bucket, lookup, has_worker).unwrap_or_default());
        LoanReport {
            generation: self.borrower.only().map_or(0, |borrower| borrower.generation),
            limits_defined: self.limits_defined(),
            usage: usage.collect(),
            short,
            next,
            has_backlog: false,
        }
    }

    /// Whether a row may be the window of a global limit.
    pub(in crate::limiter) fn may_be_global(&self, row: &BucketStarts) -> bool {
        let has_key = |values: &KeyValues| self.borrower.only().is_some_and(|it| values.get_encoded(&it.key).is_some());
        self.is_global(LimitRef::Rule(row.rule)) && !row.key_values.as_ref().is_some_and(has_key)
    }
}
