//! What clients hear of global limits. A partition knows only its own usage and its loan, so refusals and explanations are checked
//! against the usage of the others. A partition that is down is not asked, and counts with its ceilings.

use willow_core::{
    Feature, Refusal,
    limiter::{
        self, Blocking, BucketUsage, Explanation, GetLoans, GlobalBucket, Increment, LoanReport, Retry, Verdict,
    },
    partition::{GetCeilings, MappedPartition, PartitionMap, Route},
};
use willow_model::{
    Id, KeyValues,
    bugs::{self, Bug},
};

use super::{
    locate::hash_of,
    outages::{PROBE_MS, Patience},
    router::{Call, Executed, Result, Router, all, is_paused, is_stale, owner},
};
use crate::{ProposeError, Unavailable};

/// How long a request that does not want to wait still waits for capacity that is free, but not lent to its partition yet.
pub(super) const BORROW_MS: u64 = 5_000;
/// After this time, an increment checks again whether the capacity is still free.
const BORROW_STEP_MS: u64 = 300;
/// The lender sees an increment only while it waits. So over slow links, a step lasts for this many round trips.
const BORROW_STEP_ROUND_TRIPS: u64 = 60;
const BORROW_STEP_MAX_MS: u64 = 20_000;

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

/// A global bucket in all partitions together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Total {
    pub(super) limit: u64,
    /// With the most that partitions which are down can use.
    pub(super) used: u64,
    /// The smallest need of any partition.
    need: u64,
    pub(super) frees_in_ms: Option<u64>,
    /// The partitions with a waiter that does not fit yet. The free capacity is reserved for them.
    waiting: u32,
    /// Those of them that increments pass, because they wait for running items.
    waiting_for_items: u32,
    /// What is kept for polls and for starving waiters. Others can get the rest.
    kept: u64,
    /// The part of it that increments may get all the same. Only the lender knows whether they do.
    kept_for_items: u64,
}

impl Total {
    fn of(parts: &[BucketUsage], withheld: u64) -> Self {
        let limit = parts.iter().map(|part| part.limit).min().unwrap_or(0);
        let used = parts.iter().fold(withheld, |sum, part| sum.saturating_add(part.used));
        let sum = |of: fn(&BucketUsage) -> Option<u64>| parts.iter().filter_map(of).fold(0, u64::saturating_add);
        let reserves = |part: &&BucketUsage| {
            !part.has_no_waiter && part.need > limit.saturating_sub(used) && part.need <= limit.saturating_sub(withheld)
        };
        let used_by_items = sum(|it| Some(it.used_by_items));
        Self {
            limit,
            used,
            need: parts
                .iter()
                .map(|part| part.need.saturating_sub(part.kept))
                .filter(|need| *need > 0)
                .min()
                .unwrap_or(0),
            kept: sum(|it| Some(it.kept)).saturating_add(sum(|it| Some(it.starving_elsewhere()?.amount))),
            kept_for_items: sum(|it| Some(it.starving_elsewhere().filter(|it| it.is_item)?.amount)),
            frees_in_ms: parts.iter().filter_map(|part| part.frees_in_ms).min(),
            waiting: parts.iter().filter(reserves).count() as u32,
            waiting_for_items: parts.iter().filter(reserves).filter(|it| it.waits_for_items(used_by_items)).count()
                as u32,
        }
    }

    /// As an item sees it, or else an increment.
    pub(super) const fn seen_by(self, for_item: bool) -> Self {
        if for_item {
            self
        } else {
            let (waiting, kept) = (self.waiting - self.waiting_for_items, self.kept - self.kept_for_items);
            Self { waiting, kept, waiting_for_items: 0, kept_for_items: 0, ..self }
        }
    }

    pub(super) const fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    /// The part of the free capacity that no new request gets.
    pub(super) fn reserved(&self) -> u64 {
        if self.waiting > 0 { self.free() } else { self.kept.min(self.free()) }
    }

    /// At least so many waiters go before a new request that would fit otherwise.
    fn waiting_before(&self, amount: u64) -> u32 {
        if amount > self.free() || self.admits(amount) { 0 } else { self.waiting.max(1) }
    }

    /// Whether a new request lacks nothing but a loan.
    pub(super) const fn admits(&self, amount: u64) -> bool {
        amount <= self.free().saturating_sub(self.kept) && self.waiting == 0
    }
}

impl Router {
    /// The total of each bucket. A partition that is merely late counts as unused: the lender decides, so this is safe.
    pub(super) async fn total_usage(
        &self,
        map: &PartitionMap,
        buckets: Vec<GlobalBucket>,
        patience: Patience,
    ) -> Result<Vec<Total>> {
        let count = buckets.len();
        if count == 0 {
            return Ok(Vec::new());
        }
        let (reports, down) =
            Box::pin(self.reports(map, GetLoans { buckets, ..GetLoans::default() }, patience)).await?;
        let first = reports.first().ok_or(ProposeError::Unavailable(Unavailable::NoLeader))?;
        let (mut withheld, local) = (vec![0_u64; count], Self { is_stale: true, ..self.clone() });
        for partition in down.into_iter().filter(|_| self.has(Feature::LoanCeilings)) {
            let Some(ceilings) = local.read(self.at_home(), GetCeilings(partition)).await? else { continue };
            // If the limits have changed since, nothing is lent.
            let is_valid = first.limits_defined == Some(ceilings.limits_defined);
            for (sum, usage) in withheld.iter_mut().zip(&first.usage) {
                let most = if is_valid { usage.id.map_or(0, |id| ceilings.of(id)) } else { usage.limit };
                *sum = sum.saturating_add(most).min(usage.limit);
            }
        }
        let parts = |at: usize| reports.iter().filter_map(|report| report.usage.get(at).copied()).collect::<Vec<_>>();
        Ok(withheld.into_iter().enumerate().map(|(at, withheld)| Total::of(&parts(at), withheld)).collect())
    }

    /// The reports that come in time, and the partitions that are down.
    async fn reports(
        &self,
        map: &PartitionMap,
        read: GetLoans,
        patience: Patience,
    ) -> Result<(Vec<LoanReport>, Vec<MappedPartition>)> {
        if bugs::is_on(Bug::LoanWaitsForAllPartitions) {
            return Ok((self.read_each(&all(map), read).await?, Vec::new()));
        }
        let (mut down, mut asked): (Vec<_>, Vec<_>) = all(map).into_iter().partition(|it| self.is_down(it.space));
        asked.retain(|it| patience == Patience::Full || self.outage(it.space).is_none_or(|outage| outage.is_paused));
        let mut reports = Vec::new();
        for (partition, answer) in asked.iter().zip(self.read_available(&asked, &read, patience).await) {
            match answer {
                Ok(report) => reports.push(report),
                Err(error @ ProposeError::Refused(_)) => {
                    if is_paused(&error) {
                        self.note_outage(partition.space, true);
                    }
                    return Err(error);
                }
                Err(_) => {
                    self.note_outage(partition.space, false);
                    down.extend((patience == Patience::Full).then_some(*partition));
                }
            }
        }
        if reports.is_empty() && patience == Patience::Brief {
            return Box::pin(self.reports(map, read, Patience::Full)).await;
        }
        Ok((reports, down))
    }

    /// Whether a dequeue goes on, because one of these buckets has enough free capacity for some work that waits for it.
    pub(super) async fn is_loan_coming(
        &self,
        map: &PartitionMap,
        mut short: Vec<GlobalBucket>,
        spent_ms: u64,
    ) -> Result<bool> {
        if spent_ms >= BORROW_MS {
            return if short.is_empty() { Ok(false) } else { self.check_lender().await.map(|()| false) };
        }
        short.sort_unstable();
        short.dedup();
        let totals = self.total_usage(map, short, Patience::after(spent_ms)).await?;
        Ok(totals.iter().any(|total| total.admits(total.need.max(1))))
    }

    /// A loan has not come in time. If nobody can lend, that is an outage, and no limit is reached.
    pub(super) async fn check_lender(&self) -> Result<()> {
        let router = Self { is_stale: false, ..self.clone() };
        let can_lend = bugs::is_on(Bug::MissingLenderLooksLikeLimit)
            || !self.node.inner.data.has_no_leader() && self.within(PROBE_MS, router.read_home(false)).await.is_ok();
        if can_lend { Ok(()) } else { Err(ProposeError::Unavailable(Unavailable::NoLeader)) }
    }

    /// Shows the total usage of global limits, and removes those that only lack a loan. Returns these.
    pub(super) async fn correct_denials(
        &self,
        map: &PartitionMap,
        (denied_by, for_item): (&mut Vec<Blocking>, bool),
        patience: Patience,
    ) -> Result<Vec<Blocking>> {
        let bucket_of = |it: &Blocking| global_bucket(map, it.rule, it.override_, it.bucket.as_ref());
        let buckets = denied_by.iter().filter_map(bucket_of).collect();
        let mut totals = self.total_usage(map, buckets, patience).await?.into_iter();
        let lacks_only_loan = |blocking: &mut Blocking| {
            let Some(total) = bucket_of(blocking).and_then(|_| totals.next()) else { return false };
            let total = total.seen_by(for_item);
            blocking.used = total.used;
            blocking.waiting = blocking.waiting.max(total.waiting_before(blocking.requested));
            match &mut blocking.retry {
                Retry::Window { after_ms, .. } => {
                    *after_ms = after_ms.map(|own_ms| own_ms.max(total.frees_in_ms.unwrap_or(0)))
                }
                retry => *retry = Retry::Unknown,
            }
            total.admits(blocking.requested)
        };
        Ok(denied_by.extract_if(.., lacks_only_loan).collect())
    }

    pub(super) async fn increment(&self, map: &PartitionMap, call: &Call, increment: &Increment) -> Executed {
        let (space, expects) = owner(map, hash_of(map, "counter", &increment.key_values)?);
        let (mut route, began_ms) = (Route { expects, ..Route::default() }, self.now_ms());
        loop {
            let mut denied_by = match self.propose(space, Some(route), call, increment.clone().into()).await {
                Err(ProposeError::Refused(Refusal::Limit(limiter::Error::LimitReached { denied_by, .. }))) => denied_by,
                executed => return executed,
            };
            let refused_ms = self.now_ms();
            let patience = Patience::after(refused_ms - began_ms);
            // Other values may have moved during its wait. Another attempt of the command would wait again.
            let mut retries = self.retries();
            let unlent = loop {
                match Box::pin(self.correct_denials(&*self.map()?, (&mut denied_by, false), patience)).await {
                    Err(error) if is_stale(&error) || is_paused(&error) => self.recover(error, &mut retries).await?,
                    unlent => break unlent?,
                }
            };
            if denied_by.is_empty() {
                if self.now_ms() + increment.wait_ms < began_ms + BORROW_MS {
                    // An election slows only the write, and a partition that is down only the read.
                    let write_ms = (refused_ms - began_ms).saturating_sub(increment.wait_ms);
                    let round_trip_ms = write_ms.min(self.now_ms() - refused_ms);
                    let step_ms = (BORROW_STEP_ROUND_TRIPS * round_trip_ms).clamp(BORROW_STEP_MS, BORROW_STEP_MAX_MS);
                    route.borrow_ms = if route.borrow_ms == 0 { step_ms } else { route.borrow_ms };
                    call.check_may_retry()?;
                    continue;
                }
                Box::pin(self.check_lender()).await?;
                denied_by = unlent;
            }
            let waits_ms: Option<Vec<u64>> = denied_by.iter().map(|blocking| blocking.retry.after_ms()).collect();
            let retry_after_ms = waits_ms.and_then(|all| all.into_iter().max());
            return Err(Refusal::from(limiter::Error::LimitReached { denied_by, retry_after_ms }).into());
        }
    }

    pub(super) async fn correct_explanation(&self, map: &PartitionMap, explanation: &mut Explanation) -> Result<()> {
        self.correct_denials(map, (&mut explanation.denied_by, false), Patience::Full).await?;
        explanation.allowed = explanation.denied_by.is_empty();
        let bucket_of = |it: &Blocking| global_bucket(map, it.rule, it.override_, it.bucket.as_ref());
        let denying: Vec<_> = explanation.denied_by.iter().filter_map(bucket_of).collect();
        let (mut buckets, mut shown) = (Vec::new(), Vec::new());
        for rule in &mut explanation.rules {
            let (Some(id), Verdict::Matched(limits)) = (rule.rule, &mut rule.verdict) else { continue };
            for limit in limits {
                if let Some(bucket) = global_bucket(map, id, limit.override_, limit.bucket.as_ref()) {
                    limit.allowed = !denying.contains(&bucket);
                    buckets.push(bucket);
                    shown.push(limit);
                }
            }
        }
        for (limit, total) in shown.into_iter().zip(self.total_usage(map, buckets, Patience::Full).await?) {
            limit.waiting = limit.waiting.max(total.seen_by(false).waiting_before(limit.requested));
            limit.used = total.used;
        }
        Ok(())
    }
}
