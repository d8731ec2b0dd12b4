//! What the owners of shares wait for, and could start if borrowers were [preempted](super::preemption).
//!
//! A claim of the queue waits for one item. Behind it, there may be more in the same channel, which need capacity at the same
//! time. Only the queue knows them, and whether each has a worker ([`NextItem`]).

use std::collections::BTreeMap;

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::{claim::Denied, fairness::NEWCOMER, reclaimed::Need};
use crate::{
    Context, Feature, WaiterId,
    context::work::Work,
    limiter::{
        BucketId, Demand, Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, Waiter, WaiterKind},
            target::{AppliedLimit, Target},
        },
    },
    limits::RECLAIMED_AT_ONCE,
};

/// Goes through the items for which waiting claims stand, as long as consumers wait for them. The first call for a claim is about the
/// item that it waits for, and each later one about the item behind. Returns what the item counts.
pub(crate) type NextItem<'a> = Box<dyn FnMut(WaiterId, &mut Work) -> Option<Demand> + 'a>;

/// Amounts by the limit and the values of a bucket.
type Planned = BTreeMap<(LimitRef, Vec<u8>), u64>;

impl Limiter {
    /// What the owners of this bucket could start if a `borrower` stopped, unless what is coming is enough for it.
    pub(super) fn needs_above<'a>(
        &self,
        (bucket, borrower): (&Bucket, &Target),
        coming: u64,
        items: &dyn Fn() -> NextItem<'a>,
        work: &mut Work,
    ) -> Option<Vec<Need>> {
        // An older log counts every waiter, whether or not it could start, and stores no needs.
        let counts_all = self.has_plain_wait_queues;
        let (mut next_item, unit) = (items(), self.rule_set.unit(bucket.limit));
        let (mut needed, mut fitting, mut planned) = (0_u64, Vec::new(), Planned::new());
        for of_share in self.share_buckets(bucket).map(|slot| self.buckets.get(slot)) {
            let Some(share) = self.share_in_use(of_share, borrower.now_ms) else { continue };
            let (mut rest, mut waiters, mut is_stopped) = (share.rest(), Vec::new(), false);
            for slot in share.line.into_iter().flat_map(|line| line.blocked_here.values()).take(RECLAIMED_AT_ONCE) {
                let (waiter, amount) = (self.waiter(*slot), self.wanted(*slot, bucket.limit));
                // It will be the first of its share without being entitled, and so nobody behind it is.
                is_stopped = amount > rest
                    && amount <= share.guarantee
                    && !counts_all
                    && !bugs::is_on(Bug::PreemptsBehindLargerRequest);
                if is_stopped {
                    break;
                }
                if amount <= rest
                    && let Some(more) = self.plan_start((waiter, &waiter.demand()), borrower, &planned, work)
                    && (counts_all || waiter.kind != WaiterKind::Claim || next_item(waiter.id, work).is_some())
                {
                    (rest, needed) = (rest - amount, needed.saturating_add(amount));
                    planned.extend(more);
                    waiters.push(waiter);
                }
                if counts_all && needed > coming {
                    return Some(Vec::new());
                }
            }
            // Their further items would stand behind that waiter, too.
            waiters.retain(|_| !is_stopped);
            fitting.push(((of_share.limit, share.rest()), rest, waiters));
        }
        // All waiters come before the further items of one of them.
        for waiter in fitting.iter().flat_map(|(.., waiters)| waiters).filter(|_| counts_all) {
            next_item(waiter.id, work);
        }
        let mut needs = Vec::new();
        for ((share, unused), mut rest, waiters) in fitting {
            for waiter in waiters {
                while rest > 0
                    && let Some(item) = next_item(waiter.id, work).filter(|item| item.of(unit) <= rest)
                    && let Some(more) = self.plan_start((waiter, &item), borrower, &planned, work)
                {
                    (rest, needed) = (rest - item.of(unit), needed.saturating_add(item.of(unit)));
                    planned.extend(more);
                    if counts_all && needed > coming {
                        return Some(needs);
                    }
                }
            }
            needs.extend((rest < unused).then_some((share, unused - rest)));
        }
        (needed > coming).then_some(needs)
    }

    /// The new amounts of the other limits of a waiter, if they allow this beside what is planned, or the `borrower` would make room there.
    fn plan_start(
        &self,
        (waiter, demand): (&Waiter, &Demand),
        borrower: &Target,
        planned: &Planned,
        work: &mut Work,
    ) -> Option<Planned> {
        if self.has_plain_wait_queues {
            return Some(Planned::new());
        }
        let target = (!work.is_spent()).then(|| self.target_for(&waiter.key_values, demand, borrower.now_ms))?;
        work.spend(target.limits.len());
        let is_freed = |applied: &AppliedLimit| {
            applied.begun.is_none() && borrower.limits.iter().any(|it| it.requested > 0 && it.bucket == applied.bucket)
        };
        let plan = |applied: AppliedLimit| {
            let bucket = (applied.limit, self.values_under(&target, applied));
            let sum = planned.get(&bucket).unwrap_or(&0).saturating_add(applied.requested);
            let terms = self.rule_set.terms(applied.limit);
            let fits = if is_freed(&applied) {
                terms.could_fit(sum)
            } else {
                let reserved = self.reserved_under(&target, applied, waiter.id).amount;
                applied.allowance > 0
                    && terms.fits(self.used(applied) + reserved, sum)
                    && !self.is_behind(&target, applied, waiter.id)
            };
            fits.then_some((bucket, sum))
        };
        self.enforced(&target).filter(|applied| !self.can_reclaim(&target, *applied)).map(plan).collect()
    }

    /// Whether this is a concurrency limit, and the share of the request guarantees it the capacity.
    pub(super) fn can_reclaim(&self, target: &Target, applied: AppliedLimit) -> bool {
        !self.has_plain_wait_queues
            && self.rest_of_share(target, applied.limit).is_some_and(|rest| (1..=rest).contains(&applied.requested))
            && self.rule_set.terms(applied.limit).limit.per_ms().is_none()
    }

    /// The first such limit that blocks the request. It has to wait there, or no borrower would hear of it.
    pub(super) fn first_to_reclaim(&self, target: &Target, age: WaiterId) -> Option<AppliedLimit> {
        target.limits.iter().copied().find(|it| self.can_reclaim(target, *it) && !self.allows(target, *it, age))
    }

    /// The other limits that block a claim. A missing loan says nothing about that.
    fn obstacles(&self, target: &Target, age: WaiterId) -> impl Iterator<Item = AppliedLimit> {
        self.enforced(target).filter(move |other| {
            let is_unknown = self.is_global(other.limit) && self.rule_set.terms(other.limit).could_fit(other.requested);
            !is_unknown && !self.can_reclaim(target, *other) && !self.allows(target, *other, age)
        })
    }

    /// One that makes it useless to reclaim what is `lent`. A concurrency limit may be full of the very borrowers that would stop, so
    /// as many claims wait all the same as the guarantee covers.
    fn lasting_obstacle(&self, target: &Target, lent: AppliedLimit, age: WaiterId) -> Option<AppliedLimit> {
        let share = self.share_used_by(target, lent.limit)?;
        let older = share.line.into_iter().flat_map(|line| line.blocked_here.range(..age)).take(RECLAIMED_AT_ONCE);
        let waiting = older.map(|(_, slot)| self.wanted(*slot, lent.limit)).fold(lent.requested, u64::saturating_add);
        self.obstacles(target, age)
            .find(|it| waiting > share.rest() || it.begun.is_some() || self.used(*it) <= share.used)
    }

    /// The limit that a new claim waits for if its share is lent out.
    pub(super) fn blocking_owner(&self, target: &Target) -> Option<AppliedLimit> {
        let lent = self.first_to_reclaim(target, NEWCOMER)?;
        self.lasting_obstacle(target, lent, NEWCOMER).or(Some(lent))
    }

    /// What would deny a new claim even if it got its share.
    pub(crate) fn denial_beside_share(
        &mut self,
        key_values: &KeyValues,
        demand: &Demand,
        cx: &mut Context,
    ) -> Option<Denied> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        self.first_to_reclaim(&target, NEWCOMER)?;
        let obstacle = self.obstacles(&target, NEWCOMER).next()?;
        Some(self.denial_by(obstacle, &target, cx))
    }

    /// Whether a claim waits for borrowers, and no other limit makes that useless.
    pub(crate) fn is_reclaiming(&self, claim: WaiterId, now_ms: u64) -> bool {
        let Some(waiter @ Waiter { lines: Some(lines), .. }) = self.waiters.by_key(&claim) else { return false };
        let target = self.target_of_waiter(waiter, now_ms);
        let lent = target.limits.iter().find(|it| it.limit == lines.blocked_by && self.can_reclaim(&target, **it));
        lent.is_some_and(|lent| self.lasting_obstacle(&target, *lent, claim).is_none())
    }

    /// Whether a claim has to wait although its share would allow it, because others use what is guaranteed to it. Returns the bucket
    /// that blocks it. Under a rate limit nothing is preempted, so only one claim of a share keeps its position, if no other limit blocks it.
    pub(crate) fn is_lent_out(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> Option<BucketId> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        let blocked_by = self.blocking_owner(&target).or_else(|| self.first_blocking(&target, NEWCOMER))?;
        let bucket = self.buckets.get(blocked_by.bucket?);
        let share = self.share_of(&target, blocked_by.limit)?;
        let LimitRef::Override(of) = share.limit else { return None };
        let line = share.bucket.and_then(|share| self.buckets.get(share).line.as_deref());
        let waiters = line.into_iter().flat_map(|line| line.blocked_here.values()).take(RECLAIMED_AT_ONCE);
        // Those that may wait in vain must not use up the guarantee.
        let can_reclaim = self.can_reclaim(&target, blocked_by);
        let counts = |slot: &&_| {
            !can_reclaim || {
                let waiter = self.waiter(**slot);
                let target = self.target_of_waiter(waiter, cx.now_ms);
                cx.work.spend(target.limits.len());
                self.obstacles(&target, waiter.id).next().is_none()
            }
        };
        let waiting: u128 = waiters.filter(counts).map(|waiter| u128::from(self.wanted(*waiter, share.limit))).sum();
        let is_guaranteed =
            self.used(share) + waiting + u128::from(share.requested) <= self.rule_set.override_(of).guarantee?.into();
        let can_come_back = self.rule_set.terms(blocked_by.limit).limit.per_ms().is_none();
        let is_next = || {
            let allows =
                |other: &AppliedLimit| other.limit == blocked_by.limit || self.allows(&target, *other, NEWCOMER);
            line.is_none_or(|line| line.blocked_here.is_empty()) && target.limits.iter().all(allows)
        };
        (is_guaranteed && (can_come_back || cx.has(Feature::BestItemFirst) && is_next()))
            .then(|| self.derive_bucket_id(bucket.limit, &bucket.values))
    }
}
