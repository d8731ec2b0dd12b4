//! A borrower waits while the queue still hands out the items of a share.
//!
//! ```text
//!  a borrower is next in a wait queue ──► does it need what is guaranteed to others? ──► no: it is served
//!                                             │ yes, and the queue may have more items for them
//!                                             └──► the job of the wait queue asks the queue first, which puts a claim ahead of it
//! ```
//! The Limiter knows only of items that a limit has denied. Those that wait for a later entry are known only to the queue.
//! A borrower also waits during a [recheck](crate::limiter::rules::recheck), which goes by age and may bring younger waiters of a share.

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::fairness::NEWCOMER;
use crate::{
    Context, Feature, WaiterId,
    limiter::{
        BucketId, Command, Costs, Demand, Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, LineRow, Waiter},
            target::{AppliedLimit, Target},
        },
    },
    limits,
    table::Slot,
};

/// The most wait queues that are looked at for [`Limiter::unreported_watches`].
const UNSERVED_LINES_MAX: usize = 16;
/// The most rules with a job that are looked at for [`Limiter::waits_for_recheck`].
const CHANGING_RULES_MAX: usize = 64;

impl Limiter {
    /// [`Limiter::owners_before`], if nothing blocks the request. It is a waiter, or comes now.
    pub(crate) fn owners_passed_by(
        &self,
        (key_values, demand, waiter): (&KeyValues, &Demand, Option<WaiterId>),
        cx: &mut Context,
    ) -> Vec<KeyValues> {
        if !self.has_shares() || !cx.has(Feature::BestItemFirst) || bugs::is_on(Bug::BorrowersPassHandOut) {
            return Vec::new();
        }
        let target = self.target_for(key_values, demand, cx.now_ms);
        if self.first_blocking(&target, waiter.unwrap_or(NEWCOMER)).is_some() {
            return Vec::new();
        }
        self.owners_before(key_values, demand, cx)
    }

    /// The same for an increment or a check, while jobs are under way.
    pub(crate) fn owners_passed_by_command(&self, command: &Command, cx: &mut Context) -> Vec<KeyValues> {
        if !self.has_shares() || cx.jobs.is_empty() {
            return Vec::new();
        }
        let mut passed_by = |key_values: &KeyValues, amount: u64, costs: &Costs| {
            // The command is refused later.
            let is_valid = !key_values.contains_any() && costs.check().is_ok();
            if is_valid {
                self.owners_passed_by((key_values, &Demand::new(amount, costs), None), cx)
            } else {
                Vec::new()
            }
        };
        match command {
            Command::Increment(it) => passed_by(&it.key_values, it.amount, &it.costs),
            Command::Check(it) => {
                let entries = it.entries.iter().take(limits::CHECK_ENTRIES);
                entries.flat_map(|it| passed_by(&it.key_values, it.amount, &it.costs)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The same for the waiter that the job of a wait queue serves next.
    pub(crate) fn owners_passed_in_line(&self, row: Slot<LineRow>, cx: &mut Context) -> Vec<KeyValues> {
        let next = self.has_shares().then(|| self.next_in_line(self.bucket_of_row(row)?, cx.now_ms)).flatten();
        next.map_or_else(Vec::new, |(_, slot)| self.owners_passed_by_waiter(slot, cx))
    }

    fn owners_passed_by_waiter(&self, slot: Slot<Waiter>, cx: &mut Context) -> Vec<KeyValues> {
        let waiter = self.waiter(slot);
        self.owners_passed_by((&waiter.key_values, &waiter.demand(), Some(waiter.id)), cx)
    }

    /// Whether only the job of its wait queue may serve this waiter.
    pub(super) fn waits_for_owners(&self, slot: Slot<Waiter>, bucket: Option<Slot<Bucket>>, cx: &mut Context) -> bool {
        let row = || self.lines.get(self.row_of_line(bucket?)?);
        self.has_shares()
            && (cx.jobs.queues().next().is_some() || row().is_some_and(|row| row.is_unserved))
            && !self.owners_passed_by_waiter(slot, cx).is_empty()
    }

    /// Whether it needs what is guaranteed to others, whose waiters a recheck may still bring.
    pub(super) fn waits_for_recheck(&self, slot: Slot<Waiter>, cx: &mut Context) -> bool {
        self.has_shares()
            && cx.jobs.rules().take(CHANGING_RULES_MAX).any(|rule| self.last_checked(rule.row()).is_some())
            && !bugs::is_on(Bug::RecheckServesBorrowersFirst)
            && !self.owners_passed_by_waiter(slot, cx).is_empty()
    }

    /// The limit under which a waiter that nothing blocks [waits for owners](Limiter::waits_for_owners).
    pub(super) fn limit_with_owners(
        &self,
        slot: Slot<Waiter>,
        target: &Target,
        cx: &mut Context,
    ) -> Option<AppliedLimit> {
        let has_shares = |limit| matches!(limit, LimitRef::Rule(rule) if self.rule_set.has_shares(rule));
        let mut shared = target.limits.iter().filter(|it| it.is_in_force && it.requested > 0 && has_shares(it.limit));
        let lent = shared.find(|it| self.waits_for_recheck(slot, cx) || self.waits_for_owners(slot, it.bucket, cx));
        lent.copied().filter(|_| !bugs::is_on(Bug::RejoiningWaitersPassHandOut))
    }

    /// The claim of a share is ready. More of its items may follow, so the borrowers behind it are left to the job.
    pub(super) fn expect_more_owners(&mut self, claim: Slot<Waiter>, bucket: Slot<Bucket>, cx: &mut Context) {
        let is_owner = self.waiter(claim).lines.as_ref().is_some_and(|lines| lines.share.is_some());
        if is_owner && self.line(bucket).blocked_here.len() > 1 && cx.has(Feature::BestItemFirst) {
            self.serve_later(bucket, cx);
        }
    }

    /// Watches that have capacity, but for whose report earlier entries had no time: the lightest of each bucket.
    pub(crate) fn unreported_watches(&self, cx: &mut Context) -> Vec<(BucketId, u64)> {
        let buckets = cx.jobs.limit_lines().take(UNSERVED_LINES_MAX).filter_map(|row| self.bucket_of_row(row.row()));
        let with_shares = buckets.flat_map(|bucket| self.share_buckets(self.buckets.get(bucket)).chain([bucket]));
        let watches = with_shares.inspect(|_| cx.work.spend(1)).filter_map(|it| self.watch_that_fits(it, cx.now_ms));
        watches.take(UNSERVED_LINES_MAX).collect()
    }

    fn bucket_of_row(&self, row: Slot<LineRow>) -> Option<Slot<Bucket>> {
        self.lines.get(row).and_then(|line| self.buckets.find(line.limit, &line.values))
    }

    /// The bucket in which a share guarantees the capacity for a claim.
    pub(crate) fn guaranteed_in(&self, key_values: &KeyValues, demand: &Demand, now_ms: u64) -> Option<BucketId> {
        let target = self.target_for(key_values, demand, now_ms);
        let limit = self.guaranteed_under(key_values, demand, now_ms).next()?;
        let applied = target.limits.iter().find(|applied| applied.limit == limit)?;
        Some(self.derive_bucket_id(limit, &self.values_under(&target, *applied)))
    }
}
