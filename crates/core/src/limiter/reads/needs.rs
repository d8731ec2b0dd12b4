//! What waiters need, and who is in their way, for [`crate::chain`].

use willow_model::{Id, KeyValues};

use super::users::User;
use crate::limiter::state::bucket::bucket_of;
use crate::types::partition::TotalUsage;
use crate::{
    WaiterId,
    limiter::{
        Claim, Demand, Limiter,
        admission::fairness::NEWCOMER,
        state::{
            bucket::Bucket,
            rows::{Counter, LimitRef, WaiterKind, is_of_items},
            target::{AppliedLimit, Target},
        },
    },
    limits,
    table::Slot,
    types::chain::{Awaited, Need, Party, PartyKind},
};

/// Stands for a bucket as long as nothing changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BucketNumber(usize);

/// A limit that has no capacity for a request.
#[derive(Clone, Debug)]
pub(crate) struct LimitNeed {
    /// `None` if nothing counts there.
    pub(crate) number: Option<BucketNumber>,
    limit: LimitRef,
    /// The key values of the request that needs it.
    key_values: KeyValues,
    /// The current limit.
    most: u64,
    used: u64,
    requested: u64,
    /// The request would fit, if no other one went first.
    pub(crate) is_reserved: bool,
}

impl Limiter {
    /// The limits that have no capacity for a waiter. There are none if it is not a waiter of the Limiter. Also returns how many
    /// limits apply to it.
    pub(crate) fn needs_of(&self, waiter: WaiterId, now_ms: u64) -> (Vec<Need<LimitNeed>>, usize) {
        let Some(row) = self.waiters.by_key(&waiter) else { return (Vec::new(), 0) };
        let target = self.target_of_waiter(row, now_ms);
        (self.needs(&target, waiter), target.limits.len())
    }

    /// The limits that have no capacity for a claim, and how many limits apply to it.
    pub(crate) fn needs_of_claim(&self, claim: &Claim, now_ms: u64) -> (Vec<Need<LimitNeed>>, usize) {
        let target = self.target_for(&claim.counter, &claim.demand, now_ms);
        (self.needs(&target, claim.waiter.unwrap_or(NEWCOMER)), target.limits.len())
    }

    fn needs(&self, target: &Target, age: WaiterId) -> Vec<Need<LimitNeed>> {
        let blocking = self.enforced(target).filter(|applied| !self.allows(target, *applied, age));
        blocking.map(|applied| self.need(applied, target, age)).collect()
    }

    fn need(&self, applied: AppliedLimit, target: &Target, age: WaiterId) -> Need<LimitNeed> {
        let (limit, used, amount) = (applied.limit, self.used(applied), applied.requested);
        let terms = self.rule_set.terms(limit);
        let is_reserved = terms.fits(used, amount) && applied.allowance > 0;
        // Under a window, time makes capacity available. Under shares, borrowers must give it back, and the wait queue has
        // another order.
        let is_plain = applied.begun.is_none() && !self.rule_set.has_shares(self.rule_set.rule_of(limit));
        // The first in the wait queue stays there until this limit has capacity for it. Then it may wait in another wait queue,
        // and be overtaken here.
        let first = applied
            .bucket
            .and_then(|it| self.first_in_line(self.buckets.get(it), is_of_items(&target.key_values), target.now_ms));
        let first = first.filter(|(first, _)| *first < age);
        let amount = first.map_or(amount, |(_, first)| amount.max(self.wanted(first, limit)));
        let others_may_keep = terms.headroom(0).checked_sub(amount).filter(|_| is_plain);
        let need = LimitNeed {
            number: applied.bucket.map(|bucket| BucketNumber(bucket.index())),
            limit,
            key_values: target.key_values.clone(),
            most: self
                .adaptive_view_of(limit, &target.key_values, target.now_ms)
                .map_or_else(|| terms.headroom(0), |it| it.limit),
            used: u64::try_from(used).unwrap_or(u64::MAX),
            is_reserved,
            requested: applied.requested,
        };
        Need {
            resource: need,
            others_may_keep: others_may_keep.map(u128::from),
            has_capacity: terms.fits(used, amount),
            first_in_line: None,
        }
    }

    pub(crate) fn lacks_only_loan(&self, need: &LimitNeed, totals: &[TotalUsage]) -> bool {
        self.fits_in_total(need.limit, &need.key_values, need.requested, totals)
    }

    /// The id of a hold's counter, and what the hold counts.
    pub(crate) fn counted(&self, hold: Id) -> Option<(Id, Demand)> {
        let hold = self.counters.holds.by_key(&hold)?;
        Some((self.counters.row(hold.counter).id, hold.demand()))
    }

    /// The id of the counter with these key values.
    pub(crate) fn counter_id(key_values: &KeyValues) -> Id {
        Counter::id_of(key_values)
    }

    pub(crate) fn buckets_of_counter(&self, counter: Id) -> impl Iterator<Item = BucketNumber> {
        self.bucket_slots(counter).iter().map(|bucket| BucketNumber(bucket.index()))
    }

    /// How much of a demand counts in a bucket.
    pub(crate) fn counted_in(&self, bucket: BucketNumber, demand: &Demand) -> u64 {
        demand.of(self.rule_set.unit(self.buckets.get(Slot::at(bucket.0)).limit))
    }

    fn bucket_slots(&self, counter: Id) -> &[Slot<Bucket>] {
        self.counters.rows.slot(&counter).map_or(&[], |slot| self.counters.buckets_of(slot))
    }

    /// Whether a request waits for capacity in one of the buckets of a counter.
    pub(crate) fn has_line_over(&self, counter: Id) -> bool {
        let mut lines =
            self.bucket_slots(counter).iter().filter_map(|bucket| self.buckets.get(*bucket).line.as_deref());
        lines.any(|line| line.in_line() > 0)
    }

    /// Some of the counters that use a limit, each with up to `holds` holds.
    pub(crate) fn users_in_the_way(&self, need: &LimitNeed, holds: usize) -> Vec<User> {
        let has_window = self.rule_set.terms(need.limit).limit.per_ms().is_some();
        let bucket = need.number.map(|number| Slot::at(number.0)).filter(|_| !has_window);
        let users =
            |bucket| self.users_in(bucket, &self.values_of_need(need), 0, limits::DEADLOCK_ROWS / 8, holds).found;
        bucket.map(users).unwrap_or_default()
    }

    /// The values of the bucket.
    fn values_of_need(&self, need: &LimitNeed) -> KeyValues {
        bucket_of(self.rule_set.pattern(need.limit), &need.key_values)
    }

    pub(crate) fn awaited_limit(&self, need: &LimitNeed) -> Awaited {
        let rule = self.rule_set.rule(self.rule_set.rule_of(need.limit));
        Awaited::Limit {
            rule: rule.id,
            rule_name: rule.name.clone(),
            key_values: self.values_of_need(need),
            used: need.used,
            limit: need.most,
        }
    }

    pub(crate) fn owner_of(&self, hold: Id, now_ms: u64) -> Option<Party> {
        let hold = self.counters.holds.by_key(&hold)?;
        let kind = PartyKind::Hold(self.counters.row(hold.counter).key_values.clone());
        Some(Party {
            kind,
            name: hold.owner.clone(),
            for_ms: hold.since_ms.map(|since_ms| now_ms.saturating_sub(since_ms)),
        })
    }

    pub(crate) fn name_of_waiter(&self, waiter: WaiterId) -> Option<&str> {
        match &self.waiters.by_key(&waiter)?.kind {
            WaiterKind::Increment { owner, .. } => owner.as_deref(),
            WaiterKind::Claim => None,
        }
    }
}
