//! Checks in a partitioned space. As in any space, a refusal needs no log entry, also under a global limit.

use willow_core::{
    Operation as _, Outcome,
    limiter::{self, Check, CheckStatus, Checked, CheckedLimit},
    partition::{PartitionError, PartitionMap, ValueHash},
    read::PreviewCheck,
};

use super::{
    global_limits::{BORROW_MS, global_bucket},
    locate::hash_of,
    outages::Patience,
    router::{Call, Executed, Result, Router, Target, owner, unexpected},
};
use crate::write::receipt::Receipt;

/// The longest pause between two attempts while a check waits for a loan.
const POLL_MAX_MS: u64 = 40;

/// Entries without the key fall only under global limits, which every partition can count.
fn value_of(map: &PartitionMap, check: &Check) -> Result<ValueHash> {
    let mut hashes = check.entries.iter().filter_map(|entry| ValueHash::of_resource(&map.key, &entry.key_values));
    match (hashes.next(), check.entries.first()) {
        (Some(first), _) if hashes.all(|other| other == first) => Ok(first),
        (Some(_), _) => Err(PartitionError::across_values(&map.key, "all entries of a check").into()),
        (None, Some(entry)) => hash_of(map, "check", &entry.key_values),
        // Any partition refuses it.
        (None, None) => Ok(ValueHash::default()),
    }
}

impl Router {
    pub(super) async fn check(&self, map: &PartitionMap, call: &Call, mut check: Check) -> Executed {
        let (target, began_ms) = (owner(map, value_of(map, &check)?), self.now_ms());
        check.bound.max_bytes /= map.partitions.len() as u64;
        let (mut answer, mut asked_ms) = (self.preview(target, call, &check).await?, None);
        loop {
            // What came before it asked for loans may have been an election, which says nothing about slow partitions.
            let patience = Patience::after(asked_ms.map_or(0, |asked_ms| self.now_ms() - asked_ms));
            if let Some(mut checked) = answer
                && !self.lacks_only_loans(map, &mut checked, patience).await?
            {
                return Ok((limiter::Outcome::Checked(checked).into(), Receipt::default()));
            }
            let spent_ms = self.now_ms() - began_ms;
            if asked_ms.is_some() {
                self.sleep((spent_ms / 4).clamp(2, POLL_MAX_MS)).await;
            }
            // If it is refused, the partition asks for the loans.
            let (outcome, receipt) = self.send(target, call, check.clone().into()).await?;
            asked_ms.get_or_insert_with(|| self.now_ms());
            if spent_ms > BORROW_MS {
                if matches!(&outcome, Outcome::Limit(limiter::Outcome::Checked(it)) if !it.is_allowed() && !it.is_counted)
                {
                    Box::pin(self.check_lender()).await?;
                }
                return Ok((outcome, receipt));
            }
            answer = Some(Check::reply(outcome).ok_or_else(unexpected)?);
        }
    }

    /// See [`PreviewCheck`].
    async fn preview(&self, target: Target, call: &Call, check: &Check) -> Result<Option<Checked>> {
        let preview = || PreviewCheck { check: check.clone(), request: call.request };
        let stale = Self { is_stale: true, ..self.clone() };
        if self.node.previews_locally(target.0) && matches!(stale.read(target, preview()).await, Ok(None)) {
            return Ok(None);
        }
        self.read(target, preview()).await
    }

    /// Corrects the global limits that refuse by the usage of all partitions. Returns whether the check would pass with larger loans.
    async fn lacks_only_loans(&self, map: &PartitionMap, checked: &mut Checked, patience: Patience) -> Result<bool> {
        let bucket_of = |it: &CheckedLimit| {
            global_bucket(map, it.rule.0, it.override_.as_ref().map(|(id, _)| *id), it.bucket.as_ref())
        };
        // One that has enough of its loan left refuses because waiters go first.
        let is_short =
            |it: &CheckedLimit| it.is_partial && it.status == CheckStatus::Exceeded && it.remaining < it.requested;
        let has_short = checked.limits.iter().any(is_short);
        let short = checked.limits.iter_mut().filter(|it| is_short(it));
        let (buckets, short): (Vec<_>, Vec<_>) = short.filter_map(|it| Some((bucket_of(it)?, it))).unzip();
        for (limit, total) in short.into_iter().zip(self.total_usage(map, buckets, patience).await?) {
            (limit.remaining, limit.is_partial) = (total.free(), false);
            limit.reset_ms = total.frees_in_ms.unwrap_or(0);
            limit.retry_after_ms = limit.retry_after_ms.map(|own_ms| own_ms.max(limit.reset_ms));
            if total.seen_by(false).admits(limit.requested) {
                (limit.status, limit.retry_after_ms) = (CheckStatus::Ok, None);
            }
        }
        // A very long answer omits buckets. Their total usage is unknown, so the check waits for their loans, too.
        Ok(has_short && checked.refusing().all(is_short))
    }
}
