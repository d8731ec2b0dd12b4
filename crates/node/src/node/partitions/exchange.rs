//! One exchange between the lender and one partition. Each runs in a task of its own, so a slow partition delays no other.
//!
//! ```text
//!  raise the ceilings in the home ─► set the loans ─► read the report ─► list what is borrowed, and store it as the ceilings
//!  if a grant exceeds them           if they change                     after a change of limits, and now and then
//! ```

use std::sync::Arc;

use willow_core::{
    Command, Feature, Outcome, SpaceNumber,
    limiter::{GetLoans, GlobalBucket, ListBorrowed, LoanReport, LoanTerms, SetLoans},
    limits,
    partition::{Ceilings, HomeCommand, MappedPartition, PartitionCommand, PartitionOutcome},
};
use willow_model::Id;

use super::{
    allocation::Loan,
    outages::PROBE_MS,
    router::{Result, Router, is_stale, unexpected, whole},
};

/// Ceilings are lowered this seldom, so that a partition whose turn comes again needs no write to the home.
const RELIST_MS: u64 = 10_000;

/// What the lender wants of an exchange.
#[derive(Debug)]
pub(super) struct Order {
    /// The exchange also uses the next number.
    pub(super) fence: (u64, u64),
    /// Each with the id of its ceiling.
    pub(super) loans: Vec<(GlobalBucket, Option<Id>, Loan)>,
    /// Upper bounds that the lender knows from reports. Ceilings are lowered to them.
    pub(super) bounds: Vec<(Id, u64)>,
    pub(super) read: GetLoans,
}

/// What the lender has agreed with one partition, and with the home about it.
#[derive(Clone, Debug)]
pub(super) struct Agreement {
    pub(super) partition: MappedPartition,
    /// Whether another lender has been there since.
    pub(super) is_outdated: bool,
    /// An upper bound of what the partition can use. `None` if there is none.
    pub(super) ceilings: Option<Arc<Ceilings>>,
    /// Whether the home refuses earlier lenders, and whether it is known to have exactly these ceilings.
    is_claimed: bool,
    is_stored: bool,
    /// Whether the partition has confirmed the last command.
    is_fenced: bool,
    generation: u64,
    /// How long to wait for each answer. It grows with the time that the last report took.
    timeout_ms: u64,
    /// The limits under which the ceilings were listed.
    listed_for: Option<u64>,
    /// When to list them again, if they may have become too high.
    relist_ms: Option<u64>,
}

impl Agreement {
    pub(super) const fn new(partition: MappedPartition) -> Self {
        Self {
            partition,
            is_outdated: false,
            ceilings: None,
            is_claimed: false,
            is_stored: true,
            is_fenced: false,
            generation: 0,
            timeout_ms: PROBE_MS,
            listed_for: None,
            relist_ms: None,
        }
    }

    /// Returns no report after claiming the ceilings, because the lender needs these at once if the partition is down.
    pub(super) async fn exchange(&mut self, router: &Router, order: Order) -> Result<Option<LoanReport>> {
        let Order { fence, loans, bounds, read } = order;
        let has_ceilings = router.has(Feature::LoanCeilings);
        if has_ceilings && !self.is_claimed {
            return self.claim(router, fence).await.map(|()| None);
        }
        self.adjust_ceilings(&loans, &bounds);
        self.store_ceilings(router, fence).await?;
        if !loans.is_empty() {
            self.relist_ms.get_or_insert_with(|| router.now_ms() + RELIST_MS);
        }
        if !loans.is_empty() || !self.is_fenced {
            // Older logs have no terms.
            let has_terms = loans.iter().any(|(.., loan)| loan.terms != LoanTerms::default());
            let terms = loans.iter().filter(|_| has_terms).map(|(.., loan)| loan.terms).collect();
            let loans = loans.into_iter().map(|(bucket, _, loan)| (bucket, loan.amount)).collect();
            let command = PartitionCommand::SetLoans(SetLoans { fence, generation: self.generation, loans, terms });
            self.is_fenced = false;
            self.order(router, self.partition.space, command.into()).await?;
            self.is_fenced = true;
        }
        let began_ms = router.now_ms();
        let report = router.within(self.timeout_ms, router.read(whole(self.partition), read)).await?;
        self.generation = report.generation;
        self.timeout_ms = PROBE_MS + 2 * (router.now_ms() - began_ms).min(PROBE_MS);
        if let Some(limits_defined) = report.limits_defined.filter(|_| has_ceilings)
            && (self.listed_for != Some(limits_defined) || self.relist_ms.is_some_and(|ms| ms <= router.now_ms()))
        {
            self.list(router, limits_defined).await;
            self.store_ceilings(router, (fence.0, fence.1 + 1)).await?;
        }
        Ok(Some(report))
    }

    async fn claim(&mut self, router: &Router, fence: (u64, u64)) -> Result<()> {
        let claim = HomeCommand::ClaimCeilings { space: self.partition.space, fence };
        let Outcome::Partition(PartitionOutcome::Ceilings(stored)) =
            self.order(router, router.home, claim.into()).await?
        else {
            return Err(unexpected());
        };
        self.ceilings = stored.filter(|ceilings| ceilings.epoch == self.partition.epoch).map(Arc::new);
        self.listed_for = self.ceilings.as_ref().map(|ceilings| ceilings.limits_defined);
        (self.is_claimed, self.relist_ms) = (true, Some(router.now_ms() + RELIST_MS));
        Ok(())
    }

    fn adjust_ceilings(&mut self, loans: &[(GlobalBucket, Option<Id>, Loan)], bounds: &[(Id, u64)]) {
        let Some(ceilings) = &mut self.ceilings else { return };
        for &(id, bound) in bounds {
            if bound < ceilings.of(id) {
                Arc::make_mut(ceilings).amounts.insert(id, bound);
                self.is_stored = false;
            }
        }
        for &(_, id, Loan { amount, .. }) in loans {
            if let Some(id) = id.filter(|id| amount > ceilings.of(*id)) {
                Arc::make_mut(ceilings).amounts.insert(id, amount);
                self.is_stored = false;
            }
        }
        // During an upgrade, a partition may not name its buckets yet.
        if ceilings.amounts.len() > limits::CEILINGS || loans.iter().any(|(_, id, _)| id.is_none()) {
            (self.ceilings, self.is_stored) = (None, false);
        }
    }

    async fn list(&mut self, router: &Router, limits_defined: u64) {
        let listed =
            router.within(self.timeout_ms, router.read(whole(self.partition), ListBorrowed)).await.ok().flatten();
        let is_final = listed.as_ref().is_some_and(|listed| !listed.exceeds_loans);
        (self.listed_for, self.relist_ms) = (Some(limits_defined), (!is_final).then(|| router.now_ms() + RELIST_MS));
        let epoch = self.partition.epoch;
        let ceilings = listed.map(|listed| Arc::new(Ceilings { epoch, limits_defined, amounts: listed.amounts }));
        self.is_stored &= ceilings == self.ceilings;
        self.ceilings = ceilings;
    }

    async fn store_ceilings(&mut self, router: &Router, fence: (u64, u64)) -> Result<()> {
        if !self.is_stored {
            let (space, ceilings) = (self.partition.space, self.ceilings.as_deref().cloned());
            self.order(router, router.home, HomeCommand::SetCeilings { space, fence, ceilings }.into()).await?;
            self.is_stored = true;
        }
        Ok(())
    }

    async fn order(&mut self, router: &Router, space: SpaceNumber, command: Command) -> Result<Outcome> {
        let sent = router.within(self.timeout_ms, router.order(space, command)).await;
        self.is_outdated |= sent.as_ref().is_err_and(is_stale);
        sent
    }
}
