//! Limits that have no capacity for a request: which ones, and how many callers wait for each.

use willow_model::KeyValues;

use crate::answer::Lookup;
use crate::{
    limiter::{
        BlockedItems, BucketId, BucketView, Claim, Limiter,
        admission::fairness::NEWCOMER,
        state::{
            bucket::{Line, pairs, values_of},
            rows::{BucketKey, LimitRef, WaiterKind},
        },
    },
    paging::scanned_rows::ScannedRow,
};

/// Callers of one wait queue that are looked at. Some of them may be channels, which the queue counts.
const CALLERS_LOOKED_AT: usize = 1000;

/// A limit, and the values of its bucket. The bucket need not exist, because a limit of 0 never counts anything.
#[derive(Clone, Debug)]
pub(crate) struct BucketOfLimit {
    limit: LimitRef,
    values: Box<[u8]>,
    /// Key values that count in it, if it may not exist.
    counter: Option<KeyValues>,
}

/// A limit that a request waits for.
#[derive(Debug)]
pub(crate) struct AwaitedLimit {
    pub(crate) bucket: BucketOfLimit,
    /// The id by which the queue knows the bucket.
    pub(crate) id: BucketId,
    /// The number of callers with an increment.
    pub(crate) callers: u64,
}

/// Where [`Limiter::next_awaited`] goes on.
#[derive(Debug, Default)]
pub(crate) struct AwaitedPosition(Option<BucketKey>);

impl Limiter {
    /// The next limit that callers or channels wait for, and the cost of finding it, in rows.
    pub(crate) fn next_awaited(&self, position: &mut AwaitedPosition) -> Option<(AwaitedLimit, usize)> {
        let (key, slot) = self.buckets.with_line_after(position.0.as_ref())?;
        let bucket = self.buckets.get(slot);
        let line = bucket.line.as_deref();
        let (callers, cost) = line.map_or((0, 0), |line| self.callers_in(line));
        let id = line.and_then(|line| line.bucket_id);
        let awaited = AwaitedLimit {
            bucket: BucketOfLimit { limit: bucket.limit, values: bucket.values.clone(), counter: None },
            id: id.unwrap_or_else(|| self.derive_bucket_id(bucket.limit, &bucket.values)),
            callers,
        };
        position.0 = Some(key.clone());
        Some((awaited, 1 + cost))
    }

    /// How many callers this wait queue blocks, and the cost of counting them, in rows. Those in the wait queue of another limit,
    /// too, are counted where they are blocked.
    pub(in crate::limiter) fn callers_in(&self, line: &Line) -> (u64, usize) {
        let waiting = line.blocked_here.len() + line.can_never_fit.len();
        let first = line.blocked_here.values().chain(line.can_never_fit.values()).take(CALLERS_LOOKED_AT);
        let is_claim = |kind: &WaiterKind| matches!(kind, WaiterKind::Claim);
        let claims = first.filter(|slot| self.waiters.get(**slot).is_some_and(|waiter| is_claim(&waiter.kind))).count();
        ((waiting - claims) as u64, waiting.min(CALLERS_LOOKED_AT))
    }

    /// The first limit that has no capacity for a claim.
    pub(crate) fn limit_in_the_way(
        &self,
        claim: &Claim,
        Lookup { now_ms, totals, .. }: Lookup<'_>,
    ) -> Option<(BucketId, BucketOfLimit)> {
        let target = self.target_for(&claim.counter, &claim.demand, now_ms);
        let applied = target.limits.iter().find(|applied| {
            !self.allows(&target, **applied, claim.waiter.unwrap_or(NEWCOMER))
                && !self.fits_in_total(applied.limit, &claim.counter, applied.requested, totals)
        })?;
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(applied.limit), &pairs(&claim.counter), &mut values);
        let bucket =
            BucketOfLimit { limit: applied.limit, values: values.into(), counter: Some(claim.counter.clone()) };
        Some((self.derive_bucket_id(bucket.limit, &bucket.values), bucket))
    }

    /// What people see of a bucket. `None` if its limit is gone.
    pub(crate) fn describe_bucket(
        &self,
        bucket: &BucketOfLimit,
        queues: &dyn BlockedItems,
        now_ms: u64,
    ) -> Option<BucketView> {
        self.rule_set.stage(bucket.limit)?;
        Some(self.bucket_row_of(bucket.limit, (&bucket.values, bucket.counter.as_ref()), queues, now_ms).view())
    }
}
