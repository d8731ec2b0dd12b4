//! What clients hear of global limits. A partition knows only its own usage and its loan, so refusals and explanations are checked
//! against the usage of all partitions.

use willow_core::{
    Refusal,
    limiter::{self, Blocking, BucketUsage, Explanation, GetLoans, GlobalBucket, Increment, Retry, Verdict},
    partition::{PartitionMap, Route},
};
use willow_model::{Id, KeyValues};

use super::{
    locate::hash_of,
    router::{Call, Executed, Result, Router, all, owner},
};
use crate::ProposeError;

/// How long a request that does not want to wait still waits for capacity that is free, but not lent to its partition yet.
pub(super) const BORROW_MS: u64 = 5_000;
/// After this time, an increment checks again whether the capacity is still free.
const BORROW_STEP_MS: u64 = 300;

pub(super) fn global_bucket(
    map: &PartitionMap,
    rule: Id,
    override_: Option<Id>,
    bucket: Option<&KeyValues>,
) -> Option<GlobalBucket> {
    bucket
        .filter(|bucket| bucket.get(&map.key).is_none())
        .map(|bucket| GlobalBucket::new(override_.unwrap_or(rule), bucket))
}

impl Router {
    /// The usage of each bucket in all partitions together. `need` is the smallest one.
    pub(super) async fn total_usage(&self, map: &PartitionMap, buckets: Vec<GlobalBucket>) -> Result<Vec<BucketUsage>> {
        let mut totals = vec![BucketUsage::default(); buckets.len()];
        if buckets.is_empty() {
            return Ok(totals);
        }
        for report in self.read_each(&all(map), GetLoans { buckets, ..GetLoans::default() }).await? {
            for (total, part) in totals.iter_mut().zip(report.usage) {
                (total.limit, total.used) = (part.limit, total.used.saturating_add(part.used));
                total.need = [total.need, part.need].into_iter().filter(|need| *need > 0).min().unwrap_or(0);
                total.frees_in_ms = total.frees_in_ms.into_iter().chain(part.frees_in_ms).min();
            }
        }
        Ok(totals)
    }

    /// Whether one of these buckets has enough free capacity for some work that waits for it.
    pub(super) async fn is_loan_coming(&self, map: &PartitionMap, mut short: Vec<GlobalBucket>) -> Result<bool> {
        short.sort_unstable();
        short.dedup();
        Ok(self
            .total_usage(map, short)
            .await?
            .iter()
            .any(|total| total.used.saturating_add(total.need.max(1)) <= total.limit))
    }

    /// Shows the total usage of global limits, and removes those that only lack a loan. Returns these.
    pub(super) async fn correct_denials(
        &self,
        map: &PartitionMap,
        denied_by: &mut Vec<Blocking>,
    ) -> Result<Vec<Blocking>> {
        let bucket_of = |it: &Blocking| global_bucket(map, it.rule, it.override_, it.bucket.as_ref());
        let mut totals = self.total_usage(map, denied_by.iter().filter_map(bucket_of).collect()).await?.into_iter();
        let lacks_only_loan = |blocking: &mut Blocking| {
            let Some(total) = bucket_of(blocking).and_then(|_| totals.next()) else { return false };
            blocking.used = total.used;
            match &mut blocking.retry {
                Retry::Window { after_ms, .. } => {
                    *after_ms = after_ms.map(|own_ms| own_ms.max(total.frees_in_ms.unwrap_or(0)))
                }
                retry => *retry = Retry::Unknown,
            }
            total.used.saturating_add(blocking.requested) <= blocking.limit
        };
        Ok(denied_by.extract_if(.., lacks_only_loan).collect())
    }

    pub(super) async fn increment(&self, map: &PartitionMap, call: &Call, increment: &Increment) -> Executed {
        let (space, expects) = owner(map, hash_of(map, "counter", &increment.key_values)?);
        let (mut route, until_ms) = (Route { expects, ..Route::default() }, self.now_ms() + BORROW_MS);
        loop {
            let mut denied_by = match self.propose(space, Some(route), call, increment.clone().into()).await {
                Err(ProposeError::Refused(Refusal::Limit(limiter::Error::LimitReached { denied_by, .. }))) => denied_by,
                executed => return executed,
            };
            let unlent = Box::pin(self.correct_denials(map, &mut denied_by)).await?;
            if denied_by.is_empty() {
                if self.now_ms() + increment.wait_ms < until_ms {
                    route.borrow_ms = BORROW_STEP_MS;
                    continue;
                }
                denied_by = unlent;
            }
            let waits_ms: Option<Vec<u64>> = denied_by.iter().map(|blocking| blocking.retry.after_ms()).collect();
            let retry_after_ms = waits_ms.and_then(|all| all.into_iter().max());
            return Err(Refusal::from(limiter::Error::LimitReached { denied_by, retry_after_ms }).into());
        }
    }

    pub(super) async fn correct_explanation(&self, map: &PartitionMap, explanation: &mut Explanation) -> Result<()> {
        self.correct_denials(map, &mut explanation.denied_by).await?;
        explanation.allowed = explanation.denied_by.is_empty();
        let (mut buckets, mut shown) = (Vec::new(), Vec::new());
        for rule in &mut explanation.rules {
            let (Some(id), Verdict::Matched(limits)) = (rule.rule, &mut rule.verdict) else { continue };
            for limit in limits {
                if let Some(bucket) = global_bucket(map, id, limit.override_, limit.bucket.as_ref()) {
                    buckets.push(bucket);
                    shown.push(limit);
                }
            }
        }
        for (limit, total) in shown.into_iter().zip(self.total_usage(map, buckets).await?) {
            (limit.used, limit.allowed) = (total.used, limit.requested <= total.limit.saturating_sub(total.used));
        }
        Ok(())
    }
}
