//! Lends the capacity of global limits to the partitions that ask for it.
//!
//! The lender takes a ticket from the home, and shows it to each partition before it trusts that partition's reports. From then on, no
//! earlier lender and no delayed command can raise a loan there. So the last report of a partition bounds its usage, even while it is
//! unreachable. Without such a report, the ceilings in the home do.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::sync::oneshot;
use willow_core::{
    Outcome,
    limiter::{BucketUsage, GetLoans, GlobalBucket, LoanReport, OnlyFor, Starving},
    limits,
    partition::{HomeCommand, MappedPartition, PartitionMap, PartitionOutcome},
};
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    allocation::{Borrower, Loan, allocate, serves_itself},
    exchange::{Agreement, Order},
    router::{Result, Router, all, unexpected, whole},
};
use crate::ProposeError;

/// An unused new loan is not recalled for this long and for [`PROTECTED_EXCHANGES`], so that a worker can come and use it.
const PROTECTED_MS: u64 = 50;
const PROTECTED_EXCHANGES: u64 = 3;
/// The same while the partition still waits for the loan of another limit.
const PROTECTED_IF_INCOMPLETE_MS: u64 = 1_000;
/// Capacity is idle for a few exchanges whenever it changes hands. So a partition that has more work keeps a loan for a turn of many.
const TURN_EXCHANGES: u64 = 100;
const TURN_MIN_MS: u64 = 500;
const TURN_MAX_MS: u64 = 2_000;
/// A partition that uses the whole limit goes this many turns to the back, and others in proportion. So their parts even out.
const TURNS_FOR_WHOLE_LIMIT: u64 = 4;
/// How soon items that lack another loan are told again to wait for it. Each time takes a write, and they may not be able to move.
const PASSED_AGAIN_MS: u64 = 500;
/// How long a partition keeps its position without a need. Its worker asks again within ten seconds.
const POSITION_KEPT_MS: u64 = 15_000;
/// A partition that has waited so long gets a position, which outlasts the lender. Shorter waits are not worth the write.
const LONG_WAIT_MS: u64 = 3_000;
/// The longest pause between two rounds while requests wait. It is a tenth of the time since the last change.
const POLL_MAX_MS: u64 = 200;
/// How long one read waits while no partition asks for anything.
const IDLE_MS: u64 = 2_000;
/// Rounds do not wait for a partition whose exchanges take longer. They use its report when it comes.
const PROMPT_MS: u64 = 500;
/// Buckets in one round.
const BUCKETS: usize = 512;
/// Those of a partition that are looked at to find the length of its turn.
const BUCKETS_COMPARED: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Lender {
    /// The ticket, and the number of the last command.
    fence: (u64, u64),
    accounts: Vec<Account>,
    /// The buckets that partitions have asked for, and that no round has handled yet.
    wanted: Vec<GlobalBucket>,
    changed_ms: u64,
    /// A moving average of how long an exchange takes that changes loans.
    exchange_ms: f64,
}

/// What the lender knows of one partition.
#[derive(Debug)]
struct Account {
    agreement: Agreement,
    running: Option<oneshot::Receiver<Exchanged>>,
    is_prompt: bool,
    /// Whether its last exchange has failed.
    is_down: bool,
    /// Whether it has reported in this round.
    is_current: bool,
    report: Option<LoanReport>,
    /// For each bucket: the last report, raised by the loans since, and the last grant.
    buckets: BTreeMap<GlobalBucket, (BucketUsage, Grant)>,
    /// The grants of buckets whose reports were forgotten. Without them, it would go ahead of the partitions that wait for their turn.
    earlier_grants: BTreeMap<GlobalBucket, Grant>,
    /// For its next exchange.
    new_loans: Vec<(GlobalBucket, Option<Id>, Loan)>,
}

/// The last time that a loan was raised.
#[derive(Clone, Copy, Debug, Default)]
struct Grant {
    /// 0 if it never was.
    at_ms: u64,
    /// Whether no report has shown yet that work has started under it.
    is_unused: bool,
    is_for_item: bool,
    /// The same as `at_ms` for a loan that only increments may use. That uses up no turn of the partition's items.
    for_increments_ms: u64,
    /// When the partition was last told that its items are passed.
    passed_ms: u64,
    /// The position at which the partition was served.
    position: Option<u64>,
    /// When it last had a need, or was first looked at.
    asked_ms: u64,
    /// Since when it has needed a larger loan, if it has since it was served.
    waits_since_ms: Option<u64>,
    /// See [`Borrower::behind_starving_ms`].
    behind_starving_ms: Option<u64>,
}

/// The result of an exchange.
#[derive(Debug)]
struct Exchanged {
    agreement: Agreement,
    buckets: Vec<GlobalBucket>,
    report: Result<Option<LoanReport>>,
    has_set_loans: bool,
    took_ms: u64,
}

/// What a decision knows of all partitions alike.
#[derive(Clone, Copy)]
struct Terms {
    limits_defined: u64,
    /// That of any partition.
    usage: BucketUsage,
    now_ms: u64,
    exchange_ms: u64,
}

impl Lender {
    /// Returns the pause before the next round, if the space has global limits.
    pub(super) async fn round(&mut self, router: &Router) -> Result<Option<u64>> {
        let home = router.read_home(true).await?;
        let Some(state) = home.partitioning.filter(|state| home.has_global_limits && state.map.epoch > 0) else {
            return Ok(None);
        };
        self.open_accounts(router, &state.map).await?;
        let began_ms = router.now_ms();
        if self.is_idle() {
            self.await_requests(router, &state.map).await;
        }
        let has_waited = router.now_ms() - began_ms > POLL_MAX_MS;
        let buckets = self.wanted.split_off(self.wanted.len().saturating_sub(BUCKETS));
        self.exchange(router, &buckets).await;
        if self.wanted.is_empty() {
            let reports = self.accounts.iter().filter(|it| !it.is_down).filter_map(|it| it.report.as_ref());
            self.wanted = Vec::from_iter(reports.flat_map(|it| it.short.iter().cloned()).collect::<BTreeSet<_>>());
        }
        let now_ms = router.now_ms();
        buckets.iter().for_each(|bucket| self.decide(bucket, now_ms));
        let has_news = self.accounts.iter().any(|account| !account.new_loans.is_empty());
        if has_news {
            self.changed_ms = now_ms;
        }
        Ok(Some(if has_news || has_waited { 0 } else { ((now_ms - self.changed_ms) / 10).clamp(1, POLL_MAX_MS) }))
    }

    /// Takes a ticket if it has none that is valid. The account of a partition lasts until its values change.
    async fn open_accounts(&mut self, router: &Router, map: &PartitionMap) -> Result<()> {
        if self.accounts.is_empty() || self.accounts.iter().any(|it| it.agreement.is_outdated) {
            let Outcome::Partition(PartitionOutcome::Ticket(ticket)) =
                router.order(router.home, HomeCommand::NewTicket).await?
            else {
                return Err(unexpected());
            };
            (self.fence, self.accounts) = ((ticket, 0), Vec::new());
        }
        if !self.accounts.iter().map(|it| it.agreement.partition).eq(all(map)) {
            let mut old: BTreeMap<_, _> =
                self.accounts.drain(..).map(|it| (it.agreement.partition.space, it)).collect();
            let account = |it: MappedPartition| {
                old.remove(&it.space).map_or_else(|| Account::new(it), |old| old.continued_as(it))
            };
            self.accounts = all(map).into_iter().map(account).collect();
            self.changed_ms = router.now_ms();
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        let is_done = |it: &Account| {
            it.running.is_none()
                && it.new_loans.is_empty()
                && it.report.as_ref().is_some_and(|report| report.next.is_none())
        };
        self.wanted.is_empty() && self.accounts.iter().all(|account| account.is_down || is_done(account))
    }

    /// Waits until some partition may need a loan, but at most for about [`IDLE_MS`].
    async fn await_requests(&mut self, router: &Router, map: &PartitionMap) {
        let ask = |partition| {
            router.within(
                IDLE_MS + POLL_MAX_MS,
                router.read(whole(partition), GetLoans { wait_ms: IDLE_MS, ..GetLoans::default() }),
            )
        };
        let mut asking: FuturesUnordered<_> = all(map).into_iter().map(ask).collect();
        while let Some(answer) = asking.next().await {
            match answer {
                Ok(report) if !report.short.is_empty() => {
                    (self.wanted, self.changed_ms) = (report.short, router.now_ms());
                    return;
                }
                // The time is up, the search goes on, or the partition is moving.
                Ok(_) | Err(ProposeError::Refused(_)) => return,
                Err(_) => {}
            }
        }
    }

    /// Starts an exchange with each partition that is not in one, and takes in the results that come promptly.
    async fn exchange(&mut self, router: &Router, buckets: &[GlobalBucket]) {
        self.fence.1 += 2;
        let (fence, searches) = (self.fence, self.wanted.is_empty());
        self.accounts.iter_mut().for_each(|account| account.start(router, fence, buckets));
        let results = join_all(self.accounts.iter_mut().map(|account| account.finish(router))).await;
        for (account, exchanged) in self.accounts.iter_mut().zip(results) {
            account.is_current = false;
            let Some(exchanged) = exchanged else { continue };
            if exchanged.has_set_loans && exchanged.report.is_ok() {
                let weight = if self.exchange_ms == 0.0 { 1.0 } else { 1.0 / 8.0 };
                self.exchange_ms += (exchanged.took_ms as f64 - self.exchange_ms) * weight;
            }
            account.take_in(exchanged, searches);
        }
    }

    fn decide(&mut self, bucket: &GlobalBucket, now_ms: u64) {
        for (usage, grant) in self.accounts.iter_mut().filter_map(|account| account.buckets.get_mut(bucket)) {
            grant.asked_ms = if usage.need > 0 || grant.asked_ms == 0 { now_ms } else { grant.asked_ms };
            grant.waits_since_ms =
                (usage.need > 0 && !serves_itself(usage)).then(|| grant.waits_since_ms.unwrap_or(now_ms));
        }
        self.note_starving(bucket);
        let terms = self.accounts.iter().filter(|account| account.is_current).find_map(|account| {
            let (limits_defined, usage) = (account.report.as_ref()?.limits_defined?, account.buckets.get(bucket)?.0);
            Some(Terms { limits_defined, usage, now_ms, exchange_ms: self.exchange_ms as u64 })
        });
        let borrowers: Option<Vec<_>> =
            self.accounts.iter().map(|account| account.as_borrower(bucket, terms?)).collect();
        let Some(mut borrowers) = borrowers else { return };
        for (borrower, account) in borrowers.iter_mut().zip(&self.accounts) {
            borrower.waits_for_items_elsewhere =
                borrower.usage.starving_elsewhere().is_some_and(|it| self.waits_for_items(account, it));
        }
        let loans = allocate(&borrowers).into_iter().zip(&borrowers);
        for (account, (loan, borrower)) in self.accounts.iter_mut().zip(loans).filter(|(it, _)| it.is_current) {
            let Some((usage, grant)) = account.buckets.get_mut(bucket).filter(|(it, _)| Loan::of(it) != loan) else {
                continue;
            };
            // A grant counts from now on. A recall counts only when a report confirms it.
            let meets_need = usage.need > 0 && usage.used.saturating_add(usage.need) <= loan.amount;
            let is_same = (loan.amount, loan.terms.only_for) == (usage.loan, usage.terms.only_for);
            match loan.terms.only_for {
                Some(OnlyFor::Increments) if !is_same => (usage.increment_need, grant.for_increments_ms) = (0, now_ms),
                None if loan.amount > usage.loan || meets_need => {
                    (usage.need, grant.at_ms, grant.is_unused) = (0, now_ms, true);
                    (grant.is_for_item, grant.position) = (usage.is_need_of_item, borrower.position);
                    (grant.waits_since_ms, grant.behind_starving_ms) = (None, None);
                }
                _ => {}
            }
            usage.loan = usage.loan.max(loan.amount);
            if loan.terms.is_passed {
                grant.passed_ms = now_ms;
            }
            account.new_loans.push((bucket.clone(), usage.id, loan));
        }
    }

    /// Puts the partitions that begin to wait behind the present starving waiters.
    fn note_starving(&mut self, bucket: &GlobalBucket) {
        let known = self.accounts.iter().filter(|it| !it.is_down).filter_map(|it| it.buckets.get(bucket));
        let last_ms = known.filter_map(|(usage, _)| Some(usage.starving?.since_ms)).max();
        let last_ms = last_ms.filter(|_| !bugs::is_on(Bug::StarvingWaitersAlwaysFirst));
        let known = self.accounts.iter_mut().filter_map(|account| account.buckets.get_mut(bucket));
        for (usage, grant) in known.filter(|(usage, _)| usage.need > 0) {
            grant.behind_starving_ms = grant.behind_starving_ms.or(last_ms).filter(|_| !serves_itself(usage));
        }
    }

    /// See [`Borrower::waits_for_items_elsewhere`]. Whoever goes before it may do so in its turn.
    fn waits_for_items(&self, account: &Account, starving: Starving) -> bool {
        let short = account.report.iter().flat_map(|report| &report.short);
        let mut known = short.filter_map(|bucket| Some((bucket, account.buckets.get(bucket)?.0)));
        let Some((bucket, own)) = known.find(|(_, usage)| usage.id == starving.blocked_by) else {
            return starving.waits_for_own_items;
        };
        let mut all = self.accounts.iter().filter_map(|it| it.buckets.get(bucket));
        let is_earlier = |since_ms: u64| since_ms < starving.since_ms;
        own.waits_for_items(all.clone().map(|(it, _)| it.used_by_items).fold(0, u64::saturating_add))
            || all.any(|(other, grant)| {
                other.starving.is_some_and(|it| is_earlier(it.since_ms))
                    || other.need > 0 && grant.behind_starving_ms.is_some_and(is_earlier)
            })
    }
}

impl Account {
    fn new(partition: MappedPartition) -> Self {
        Self {
            agreement: Agreement::new(partition),
            running: None,
            is_prompt: true,
            is_down: false,
            is_current: false,
            report: None,
            buckets: BTreeMap::new(),
            earlier_grants: BTreeMap::new(),
            new_loans: Vec::new(),
        }
    }

    /// The same account if the partition still has the same values. Otherwise, only its turns are left.
    fn continued_as(mut self, partition: MappedPartition) -> Self {
        if self.agreement.partition == partition {
            return self;
        }
        self.forget_reports(true);
        Self { earlier_grants: self.earlier_grants, ..Self::new(partition) }
    }

    /// A loan that has become void before it was used costs no turn.
    fn forget_reports(&mut self, are_loans_void: bool) {
        if self.earlier_grants.len() > limits::LOANS {
            self.earlier_grants.clear();
        }
        let grants = std::mem::take(&mut self.buckets).into_iter().map(|(bucket, (_, grant))| (bucket, grant));
        let counts = |grant: &Grant| !(are_loans_void && grant.is_unused || bugs::is_on(Bug::LenderForgetsTurns));
        self.earlier_grants.extend(grants.filter(|(_, grant)| counts(grant)));
    }

    /// `None` if its usage of the bucket is unknown, or it has other limits.
    fn as_borrower(&self, bucket: &GlobalBucket, terms: Terms) -> Option<Borrower> {
        let Some((report, &(usage, grant))) = self.report.as_ref().zip(self.buckets.get(bucket)) else {
            let ceilings = self.agreement.ceilings.as_ref().filter(|_| !bugs::is_on(Bug::LoanWaitsForAllPartitions));
            let loan = ceilings.filter(|it| it.limits_defined == terms.limits_defined)?.of(terms.usage.id?);
            let usage = BucketUsage { limit: terms.usage.limit, loan, ..BucketUsage::default() };
            return Some(Borrower { usage, is_protected: true, is_available: !self.is_down, ..Borrower::default() });
        };
        // Loans of several limits change hands one after the other, which takes longer.
        let held =
            self.buckets.values().take(BUCKETS_COMPARED).filter(|(usage, _)| usage.used > 0).count().max(1) as u64;
        let turn_ms = (TURN_EXCHANGES * held * terms.exchange_ms).clamp(TURN_MIN_MS, TURN_MAX_MS);
        let new_ms = if grant.is_unused { PROTECTED_MS + PROTECTED_EXCHANGES * terms.exchange_ms } else { 0 };
        // Work under two global limits needs both loans at once. Only the earlier one is kept, so partitions cannot block each other.
        let is_incomplete = grant.is_unused && report.short.iter().any(|other| other > bucket);
        let is_busy = usage.used > 0 && (report.has_backlog || !report.short.is_empty());
        let protected_ms = match (is_incomplete, is_busy) {
            (true, _) => new_ms + PROTECTED_IF_INCOMPLETE_MS,
            (false, true) => new_ms.max(turn_ms),
            (false, false) => new_ms,
        };
        // Its turn lasts as long as its loan passes from one job to the next. Otherwise, it could stay first, and keep that loan for ever.
        let served_ms =
            if serves_itself(&usage) { grant.at_ms.max(terms.now_ms.saturating_sub(turn_ms)) } else { grant.at_ms };
        let part = (usage.used as f64 / usage.limit.max(1) as f64).min(1.0);
        let forgets = bugs::is_on(Bug::NewLenderHasNoTurns) || bugs::is_on(Bug::LenderForgetsTurns);
        // A light item has asked for the loan, but it is the turn of a heavy one.
        let was_too_small = grant.is_unused && usage.loan > usage.used;
        let position = usage.terms.position.or_else(|| grant.position.filter(|_| was_too_small));
        let lacks_other_loan = usage.lacks_other_loan && terms.now_ms >= grant.passed_ms + PASSED_AGAIN_MS;
        let usage = BucketUsage { lacks_other_loan, ..usage };
        (report.limits_defined == Some(terms.limits_defined)).then_some(Borrower {
            usage: if self.is_down { BucketUsage { need: 0, starving: None, ..usage } } else { usage },
            position: position.filter(|_| !forgets),
            behind_starving_ms: grant.behind_starving_ms,
            has_asked_lately: terms.now_ms < grant.asked_ms + POSITION_KEPT_MS,
            has_waited_long: grant.waits_since_ms.is_some_and(|since_ms| terms.now_ms >= since_ms + LONG_WAIT_MS),
            turn_ms: 1 + served_ms + (part * (TURNS_FOR_WHOLE_LIMIT * turn_ms) as f64) as u64,
            increments_turn_ms: grant.for_increments_ms,
            is_protected: grant.at_ms > 0 && terms.now_ms < grant.at_ms + protected_ms,
            is_available: !self.is_down,
            has_idle_items: grant.is_for_item && grant.is_unused,
            waits_for_items_elsewhere: false,
        })
    }

    fn start(&mut self, router: &Router, fence: (u64, u64), buckets: &[GlobalBucket]) {
        if self.running.is_some() {
            return;
        }
        let after = self.report.as_ref().and_then(|report| report.next.clone());
        let read = GetLoans { buckets: buckets.to_vec(), after, wait_ms: 0 };
        let order = Order { fence, loans: std::mem::take(&mut self.new_loans), bounds: self.bounds(), read };
        let ((sender, running), mut agreement, own) = (oneshot::channel(), self.agreement.clone(), router.clone());
        self.running = Some(running);
        let inner = &router.node.inner;
        inner.running.push(inner.tasks.spawn(Box::pin(async move {
            let (buckets, has_set_loans, began_ms) =
                (order.read.buckets.clone(), !order.loans.is_empty(), own.now_ms());
            let report = agreement.exchange(&own, order).await;
            let took_ms = own.now_ms() - began_ms;
            let _closed = sender.send(Exchanged { agreement, buckets, report, has_set_loans, took_ms });
        })));
    }

    /// What a partition that is down can use at most. Requests and later lenders learn it from its ceilings.
    fn bounds(&self) -> Vec<(Id, u64)> {
        let defined = self.report.as_ref().and_then(|report| report.limits_defined);
        if !self.is_down || self.agreement.ceilings.as_ref().is_none_or(|it| Some(it.limits_defined) != defined) {
            return Vec::new();
        }
        let mut bounds = BTreeMap::<Id, u64>::new();
        for (id, usage) in self.buckets.values().filter_map(|(usage, _)| Some((usage.id?, usage))) {
            let bound = bounds.entry(id).or_default();
            *bound = usage.loan.max(usage.used).max(*bound);
        }
        bounds.into_iter().collect()
    }

    /// `None` if the exchange goes on.
    async fn finish(&mut self, router: &Router) -> Option<Exchanged> {
        let (running, limit_ms) = (self.running.as_mut()?, if self.is_prompt { PROMPT_MS } else { 0 });
        let result = match limit_ms {
            0 => running.try_recv().ok(),
            _ => router.within(limit_ms, async { running.await.map_err(|_| unexpected()) }).await.ok(),
        };
        self.is_prompt = result.as_ref().is_some_and(|it| it.took_ms < PROMPT_MS);
        self.running.take_if(|running| result.is_some() || running.is_terminated());
        result
    }

    fn take_in(&mut self, Exchanged { agreement, buckets, report, .. }: Exchanged, searches: bool) {
        let old = std::mem::replace(&mut self.agreement, agreement);
        self.is_down = report.is_err();
        let Ok(Some(mut report)) = report else { return };
        let (limits_defined, after) = self.report.take().map(|old| (old.limits_defined, old.next)).unwrap_or_default();
        if report.limits_defined != limits_defined || self.buckets.len() > limits::LOANS {
            self.forget_reports(report.limits_defined != limits_defined);
        }
        // Buckets that no round asks about would keep their old usage for ever.
        if let Some(ceilings) = self.agreement.ceilings.as_ref().filter(|new| old.ceilings.as_ref() != Some(*new)) {
            for (usage, _) in self.buckets.values_mut() {
                let most = usage.id.map_or(u64::MAX, |id| ceilings.of(id));
                (usage.used, usage.loan) = (usage.used.min(most), usage.loan.min(most));
            }
        }
        for (bucket, usage) in buckets.into_iter().zip(std::mem::take(&mut report.usage)) {
            let earlier = self.earlier_grants.remove(&bucket).unwrap_or_default();
            let (known, grant) = self.buckets.entry(bucket).or_insert((usage, earlier));
            grant.is_unused &= usage.used <= known.used && usage.used < usage.loan;
            *known = usage;
        }
        (self.report, self.is_current) =
            (Some(LoanReport { next: if searches { report.next } else { after }, ..report }), true);
    }
}
