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

use super::{denial::clamp, fairness::NEWCOMER};
use crate::types::partition::TotalUsage;
use crate::{
    Feature, WaiterId,
    context::Context,
    limiter::{
        BucketId, Demand, Limiter,
        state::{
            bucket::{Bucket, pairs, values_of},
            rows::{BucketStarts, LimitRef, is_of_items},
        },
    },
    limits,
    table::{Row, Slot},
    types::partition::PartitionError,
};

/// Waiters, weights or loans that are looked at to answer one question.
pub(super) const SAMPLE: usize = 16;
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
    pub(super) values: Box<[u8]>,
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
    #[serde(rename = "+23 terms")]
    terms: LoanTerms,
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
    pub(super) bucket: GlobalBucket,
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
    /// The number of the last definition that voided the loans.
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
    /// One for each loan, or none.
    #[serde(rename = "+23 terms")]
    pub terms: Vec<LoanTerms>,
}

/// What the lender says with a loan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoanTerms {
    /// Who alone may use it.
    pub only_for: Option<OnlyFor>,
    /// The [`crate::limiter::Starving::since_ms`] of a waiter whose reservation increments must not pass.
    pub protected: Option<u64>,
    /// Whether other partitions have passed the items that wait here, because no worker waits for them, or should do so: see
    /// [`crate::limiter::BucketUsage::lacks_other_loan`].
    pub is_passed: bool,
    /// Its position among the partitions that are served in FIFO order. The partition stores it, so that it outlasts the lender and the loan.
    #[serde(rename = "+23 position")]
    pub position: Option<u64>,
    /// Whether that position is only for what the partition keeps for a poll, and ends with it.
    #[serde(rename = "+23 is_position_for_poll")]
    pub is_position_for_poll: bool,
}

/// A restriction of a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnlyFor {
    /// Claims whose capacity is kept for a poll, and starving waiters.
    Reservations,
    /// Those, and all increments. A heavy item waits for running ones to end, which may need holds to do so.
    Increments,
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

    /// What a refused check needs if this waiter is `protected`, unless the loan allows that already.
    pub(super) fn requested_loan(&self, bucket: &GlobalBucket, protected: Option<u64>, now_ms: u64) -> Option<u64> {
        let request = self.loan_requests.by_key(bucket).filter(|request| request.until_ms > now_ms)?;
        let limit = self.limit_of(bucket)?;
        let local = self.buckets.find(limit, &bucket.values).map(|slot| self.buckets.get(slot));
        let reserved =
            local.map_or(0, |it| self.reserved_against_increment(it, (NEWCOMER, request.amount), protected, now_ms));
        let need = u128::from(request.amount) + reserved;
        let used = self.begun(limit, &bucket.values, now_ms)?;
        let usable = self.usable_loan(bucket, false, NEWCOMER);
        (used + need > usable.into() || protected != self.loan_terms(bucket).protected).then_some(clamp(need))
    }

    pub(in crate::limiter) fn is_global(&self, limit: LimitRef) -> bool {
        self.borrower.only().is_some_and(|borrower| self.rule_set.pattern(limit).get_encoded(&borrower.key).is_none())
    }

    /// Whether a claim would need a loan.
    pub(crate) fn has_global_limit(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> bool {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        self.enforced(&target).any(|applied| self.is_global(applied.limit))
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

    pub(super) fn limit_of(&self, bucket: &GlobalBucket) -> Option<LimitRef> {
        let override_ = || self.rule_set.overrides.slot(&bucket.limit).map(LimitRef::Override);
        self.rule_set.rules.slot(&bucket.limit).map(LimitRef::Rule).or_else(override_)
    }

    pub(super) fn loan_generation(&self) -> Option<u64> {
        self.borrower.only().map(|borrower| borrower.generation)
    }

    fn valid_loan(&self, bucket: &GlobalBucket) -> Option<&Loan> {
        self.loans.by_key(bucket).filter(|loan| Some(loan.generation) == self.loan_generation())
    }

    pub(super) fn loan(&self, bucket: &GlobalBucket) -> u64 {
        self.valid_loan(bucket).map_or(0, |loan| loan.amount)
    }

    pub(super) fn loan_terms(&self, bucket: &GlobalBucket) -> LoanTerms {
        let LoanTerms { position, is_position_for_poll, .. } =
            self.loans.by_key(bucket).map(|loan| loan.terms).unwrap_or_default();
        LoanTerms {
            position,
            is_position_for_poll,
            ..self.valid_loan(bucket).map(|loan| loan.terms).unwrap_or_default()
        }
    }

    /// See [`LoanTerms::protected`].
    pub(super) fn protected_in(&self, bucket: &Bucket) -> Option<u64> {
        self.is_global(bucket.limit)
            .then(|| self.loan_terms(&self.global_bucket(bucket.limit, &bucket.values)).protected)?
    }

    pub(in crate::limiter) fn is_lent_to_increments(&self, limit: LimitRef, values: &[u8]) -> bool {
        self.is_global(limit)
            && self.loan_terms(&self.global_bucket(limit, values)).only_for == Some(OnlyFor::Increments)
    }

    /// The loan that an item of this age may use, or else an increment.
    fn usable_loan(&self, bucket: &GlobalBucket, for_item: bool, age: WaiterId) -> u64 {
        let is_usable = |loan: &&Loan| match loan.terms.only_for {
            None => true,
            Some(OnlyFor::Increments) if !for_item => true,
            Some(_) => self.is_kept(age) || self.waiters.by_key(&age).is_some_and(|it| it.starves_since_ms.is_some()),
        };
        self.valid_loan(bucket).filter(is_usable).map_or(0, |loan| loan.amount)
    }

    /// The rest of a global limit.
    fn withheld(&self, limit: LimitRef, values: &[u8], for_item: bool, age: WaiterId) -> u128 {
        let (most, bucket) = (self.rule_set.terms(limit).limit.most().unwrap_or(0), self.global_bucket(limit, values));
        most.saturating_sub(self.usable_loan(&bucket, for_item, age)).into()
    }

    /// The same for any limit, and the bucket in which these key values count.
    pub(in crate::limiter) fn withheld_from(&self, limit: LimitRef, key_values: &KeyValues, age: WaiterId) -> u128 {
        if !self.is_global(limit) {
            return 0;
        }
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        self.withheld(limit, &values, is_of_items(key_values), age)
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
            + if self.is_global(bucket.limit) {
                self.withheld(bucket.limit, &bucket.values, for_item, NEWCOMER)
            } else {
                0
            }
    }

    pub(crate) fn set_loans(&mut self, command: SetLoans, cx: &mut Context) -> Result<(), PartitionError> {
        let SetLoans { fence, generation, loans, terms } = command;
        let is_newest = |borrower: &&mut Borrower| borrower.fence <= fence || bugs::is_on(Bug::OldLenderAccepted);
        let borrower = self.borrower.get_mut(Slot::MIN).filter(is_newest).ok_or(PartitionError::StaleMap)?;
        borrower.fence = fence;
        if borrower.generation != generation {
            return Ok(());
        }
        let terms = terms.into_iter().chain(std::iter::repeat(LoanTerms::default()));
        for ((bucket, amount), terms) in loans.into_iter().zip(terms) {
            cx.work.spend(limits::STARTS_COST);
            if let Some(limit) = self.limit_of(&bucket).filter(|_| terms.is_passed) {
                self.note_passed_elsewhere(limit, &bucket.values, cx);
            }
            if let Some(slot) = self.limit_of(&bucket).and_then(|limit| self.buckets.find(limit, &bucket.values)) {
                self.mark_due(slot);
            }
            self.loans.slot(&bucket).and_then(|old| self.loans.remove(old));
            if self.loans.len() >= limits::LOANS {
                self.loans.remove(Slot::at((cx.next_revision().0 % limits::LOANS as u64) as usize));
            }
            if amount > 0 {
                self.loan_requests.slot(&bucket).and_then(|served| self.loan_requests.remove(served));
            }
            if amount > 0 || terms.position.is_some() {
                self.loans.insert(Loan { bucket, amount, generation, terms: LoanTerms { is_passed: false, ..terms } });
            }
        }
        self.serve_due(Vec::new(), cx);
        Ok(())
    }

    /// See [`crate::limiter::BucketUsage::id`]. Limits that share a window have the same one.
    pub(in crate::limiter) fn usage_id(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> Id {
        let without_window = || Id::derive(Kind::Bucket, Some(self.global_bucket(limit, &[]).limit), values);
        self.starts_key(limit, values, now_ms).map_or_else(without_window, |(key, _)| key.id)
    }

    /// The [`crate::limiter::BucketUsage::id`] and the amount of a stored loan, unless it is void.
    pub(in crate::limiter) fn loan_in(&self, row: &Loan, now_ms: u64) -> Option<(Id, u64)> {
        let id = self.usage_id(self.limit_of(&row.bucket)?, &row.bucket.values, now_ms);
        Some((id, self.loan(&row.bucket))).filter(|(_, amount)| *amount > 0)
    }

    /// Whether this is a partition that has borrowed anything, or is about to.
    pub(crate) fn has_loans(&self) -> bool {
        !self.loans.is_empty()
    }

    /// Whether a part of some loan is unused.
    pub(crate) fn has_spare_loan(&self, now_ms: u64) -> bool {
        self.loans.iter().take(SAMPLE).any(|(_, Loan { bucket, .. })| {
            self.limit_of(bucket).is_some_and(|limit| self.used_of(limit, &bucket.values, now_ms) < self.loan(bucket))
        })
    }

    pub(super) fn used_of(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> u64 {
        let counted = || Some(self.buckets.get(self.buckets.find(limit, values)?).used);
        clamp(self.begun(limit, values, now_ms).or_else(counted).unwrap_or(0))
    }

    /// The number of the last definition that voided the loans. `None` while a new limit does not count all usage yet.
    pub(super) fn limits_defined(&self) -> Option<u64> {
        self.borrower.only().filter(|_| self.rule_set.changing == 0).map(|borrower| borrower.limits_defined)
    }

    /// Whether a row may be the window of a global limit.
    pub(in crate::limiter) fn may_be_global(&self, row: &BucketStarts) -> bool {
        let has_key = |values: &KeyValues| self.borrower.only().is_some_and(|it| values.get_encoded(&it.key).is_some());
        self.is_global(LimitRef::Rule(row.rule)) && !row.key_values.as_ref().is_some_and(has_key)
    }
}
