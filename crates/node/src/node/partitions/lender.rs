//! Lends the capacity of global limits to the partitions that ask for it.
//!
//! The lender stores nothing. It takes a ticket from the home, and shows it to each partition before it trusts that partition's
//! reports. From then on, no earlier lender and no delayed command can raise a loan there. So the last report of a partition bounds
//! its usage, even while it is unreachable.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use willow_core::{
    Outcome,
    limiter::{BucketUsage, GetLoans, GlobalBucket, LoanReport, SetLoans},
    limits,
    partition::{HomeCommand, MappedPartition, PartitionCommand, PartitionMap, PartitionOutcome},
};

use super::{
    allocation::{Borrower, allocate},
    router::{Result, Router, all, is_stale, unexpected, whole},
};
use crate::ProposeError;

/// A new loan is not recalled for this long, so that a worker can come and use it.
const PROTECTED_MS: u64 = 50;
/// The same while the partition still waits for the loan of another limit.
const PROTECTED_IF_INCOMPLETE_MS: u64 = 1_000;
/// The longest pause between two rounds while requests wait. It is a tenth of the time since the last change.
const POLL_MAX_MS: u64 = 200;
/// How long one read waits while no partition asks for anything.
const IDLE_MS: u64 = 2_000;
/// A partition that takes longer is left out for the next rounds.
const TIMEOUT_MS: u64 = 2_000;
/// Buckets in one round.
const BUCKETS: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Lender {
    /// The ticket, and the number of the last command.
    fence: (u64, u64),
    accounts: Vec<Account>,
    /// The buckets that partitions have asked for, and that no round has handled yet.
    wanted: Vec<GlobalBucket>,
    changed_ms: u64,
}

/// What the lender knows of one partition.
#[derive(Debug)]
struct Account {
    partition: MappedPartition,
    /// Whether it has confirmed the last command.
    is_fenced: bool,
    /// Whether it has reported in this round.
    is_current: bool,
    is_outdated: bool,
    skipped_until_ms: u64,
    report: LoanReport,
    /// For each bucket: the last report, raised by the loans since, and the time of the last loan.
    buckets: BTreeMap<GlobalBucket, (BucketUsage, u64)>,
    new_loans: Vec<(GlobalBucket, u64)>,
}

impl Lender {
    /// Returns the pause before the next round, if the space has global limits.
    pub(super) async fn round(&mut self, router: &Router) -> Result<Option<u64>> {
        let home = router.read_home(true).await?;
        let Some(state) = home.partitioning.filter(|state| home.has_global_limits && state.map.epoch > 0) else {
            return Ok(None);
        };
        let is_idle = self.wanted.is_empty() && self.accounts.iter().all(|account| account.report.next.is_none());
        if is_idle && !self.await_requests(router, &state.map).await? {
            return Ok(Some(0));
        }
        if !self.accounts.iter().filter(|it| !it.is_outdated).map(|it| it.partition).eq(all(&state.map)) {
            let Outcome::Partition(PartitionOutcome::Ticket(ticket)) =
                router.order(router.home, HomeCommand::NewTicket).await?
            else {
                return Err(unexpected());
            };
            (self.fence, self.accounts) = ((ticket, 0), all(&state.map).into_iter().map(Account::new).collect());
        }
        let buckets = self.wanted.split_off(self.wanted.len().saturating_sub(BUCKETS));
        let (fence, searches) = (self.next_fence(), self.wanted.is_empty());
        join_all(self.accounts.iter_mut().map(|account| account.refresh(router, fence, &buckets, searches))).await;
        if searches {
            let current = self.accounts.iter().filter(|account| account.is_current);
            self.wanted = current
                .flat_map(|account| account.report.short.iter().cloned())
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect();
        }
        let now_ms = router.now_ms();
        buckets.iter().for_each(|bucket| self.decide(bucket, now_ms));
        if self.accounts.iter().any(|account| !account.new_loans.is_empty()) {
            let fence = self.next_fence();
            join_all(self.accounts.iter_mut().map(|account| account.send_loans(router, fence))).await;
            self.changed_ms = router.now_ms();
        }
        Ok(Some((now_ms.saturating_sub(self.changed_ms) / 10).clamp(1, POLL_MAX_MS)))
    }

    fn next_fence(&mut self) -> (u64, u64) {
        self.fence.1 += 1;
        self.fence
    }

    /// Waits until some partition may need a loan.
    async fn await_requests(&mut self, router: &Router, map: &PartitionMap) -> Result<bool> {
        let ask = |partition| {
            router.within(
                IDLE_MS + POLL_MAX_MS,
                router.read(whole(partition), GetLoans { wait_ms: IDLE_MS, ..GetLoans::default() }),
            )
        };
        let (mut asking, mut idle): (FuturesUnordered<_>, _) = (all(map).into_iter().map(ask).collect(), Ok(false));
        while let Some(answer) = asking.next().await {
            match answer {
                Ok(report) if report.short.is_empty() && report.next.is_none() => {}
                Ok(report) => {
                    if !report.short.is_empty() {
                        (self.wanted, self.changed_ms) = (report.short, router.now_ms());
                    }
                    return Ok(true);
                }
                // A partition is moving. The next round looks at all of them without waiting.
                Err(ProposeError::Refused(_)) => return Ok(true),
                Err(error) => idle = Err(error),
            }
        }
        idle
    }

    fn decide(&mut self, bucket: &GlobalBucket, now_ms: u64) {
        let defined = self.accounts.first().and_then(|account| account.report.limits_defined);
        let borrowers: Option<Vec<_>> =
            self.accounts.iter().map(|account| account.as_borrower(bucket, defined?, now_ms)).collect();
        let Some(borrowers) = borrowers else { return };
        for ((account, before), loan) in self.accounts.iter_mut().zip(&borrowers).zip(allocate(&borrowers)) {
            if loan != before.usage.loan {
                account.new_loans.push((bucket.clone(), loan));
            }
        }
    }
}

impl Account {
    fn new(partition: MappedPartition) -> Self {
        let (report, buckets, new_loans) = Default::default();
        Self {
            partition,
            is_fenced: false,
            is_current: false,
            is_outdated: false,
            skipped_until_ms: 0,
            report,
            buckets,
            new_loans,
        }
    }

    /// `None` if its usage of the bucket is unknown, or it has other limits than the first partition.
    fn as_borrower(&self, bucket: &GlobalBucket, limits_defined: u64, now_ms: u64) -> Option<Borrower> {
        let &(usage, granted_ms) =
            self.buckets.get(bucket).filter(|_| self.report.limits_defined == Some(limits_defined))?;
        // Work under two global limits needs both loans at once. Only the earlier one is kept, so partitions cannot block each other.
        let is_incomplete = usage.used < usage.loan && self.report.short.iter().any(|other| other > bucket);
        let protected_ms = if is_incomplete { PROTECTED_IF_INCOMPLETE_MS } else { PROTECTED_MS };
        let need = if self.is_current { usage.need } else { 0 };
        Some(Borrower {
            usage: BucketUsage { need, ..usage },
            granted_ms,
            is_protected: !self.is_current || now_ms < granted_ms + protected_ms,
        })
    }

    async fn refresh(&mut self, router: &Router, fence: (u64, u64), buckets: &[GlobalBucket], searches: bool) {
        self.is_current = false;
        if router.now_ms() < self.skipped_until_ms
            || !self.is_fenced && !self.set_loans(router, fence, Vec::new()).await
        {
            return;
        }
        let after = self.report.next.clone();
        let read = router
            .read(whole(self.partition), GetLoans { buckets: buckets.to_vec(), after: after.clone(), wait_ms: 0 });
        let report = match router.within(TIMEOUT_MS, read).await {
            Ok(report) => report,
            Err(error) => return self.note_failure(router, &error),
        };
        if report.limits_defined != self.report.limits_defined || self.buckets.len() > limits::LOANS {
            self.buckets.clear();
        }
        buckets
            .iter()
            .zip(&report.usage)
            .for_each(|(bucket, usage)| self.buckets.entry(bucket.clone()).or_default().0 = *usage);
        (self.report, self.is_current) =
            (LoanReport { next: if searches { report.next } else { after }, ..report }, true);
    }

    async fn send_loans(&mut self, router: &Router, fence: (u64, u64)) {
        let loans = std::mem::take(&mut self.new_loans);
        if !loans.is_empty() {
            self.set_loans(router, fence, loans.clone()).await;
        }
        // A grant counts even if its outcome is unknown. A recall counts only when a report confirms it.
        for (bucket, loan) in loans {
            if let Some((usage, granted_ms)) = self.buckets.get_mut(&bucket).filter(|(usage, _)| loan > usage.loan) {
                (usage.loan, *granted_ms) = (loan, router.now_ms());
            }
        }
    }

    async fn set_loans(&mut self, router: &Router, fence: (u64, u64), loans: Vec<(GlobalBucket, u64)>) -> bool {
        let command = PartitionCommand::SetLoans(SetLoans { fence, generation: self.report.generation, loans });
        let sent = router.within(TIMEOUT_MS, router.order(self.partition.space, command)).await;
        // Another lender has been there.
        self.is_outdated |= sent.as_ref().is_err_and(is_stale);
        self.is_fenced = sent.inspect_err(|error| self.note_failure(router, error)).is_ok();
        self.is_fenced
    }

    fn note_failure(&mut self, router: &Router, error: &ProposeError) {
        self.report.next = None;
        if !matches!(error, ProposeError::Refused(_)) {
            self.skipped_until_ms = router.now_ms() + TIMEOUT_MS;
        }
    }
}
