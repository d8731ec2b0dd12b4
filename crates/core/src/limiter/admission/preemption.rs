//! Borrowed capacity comes back when it is needed by requests to which a share guarantees it.
//!
//! ```text
//!  search waits for 2 that are guaranteed to it, but others use them
//!     │ heartbeat of work that has borrowed 2 ──► asked to give them back; the lease goes on for 30 s at most
//!     │ heartbeat of other borrowed work      ──► enough is on its way, so the lease is renewed as usual
//!     ▼
//!  the work has saved what it needs and ends, or its lease ends ──► search gets the capacity
//! ```
//! How much was asked of whom is stored with the wait queue until it has been given back, even if no request waits there in the
//! meantime.
//!
//! A claim of the queue waits for one item. Behind it, there may be more in the same channel, which need capacity at the same
//! time. Only the queue knows them ([`NextItem`]). So a hold is asked for the first one only.

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::fairness::NEWCOMER;
use crate::{
    Context, Feature, WaiterId,
    context::work::Work,
    limiter::{
        BucketId, Demand, Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, LineRow},
            target::{AppliedLimit, Target},
        },
    },
    limits,
};

/// Waiters of each share that are looked at to find out how much is needed.
const NEEDED_BY: usize = 64;

/// Goes through the items for which waiting claims stand, as long as consumers wait for them. The first call for a claim is about the
/// item that it waits for, and each later one about the item behind. Returns what the item counts.
pub(crate) type NextItem<'a> = Box<dyn FnMut(WaiterId, &mut Work) -> Option<Demand> + 'a>;

/// An amount that was asked back, and the share to which it belongs.
type Asked = (Option<LimitRef>, u64);

impl LineRow {
    /// What was asked back and is still in use.
    fn asked(&self, now_ms: u64) -> &[Asked] {
        // If its limits have changed since it was asked, this wait queue is not told that it was given back.
        if now_ms <= self.asked_until_ms { &self.asked } else { &[] }
    }

    fn ask(&mut self, share: Option<LimitRef>, amount: u64, now_ms: u64, until_ms: u64) {
        if self.asked(now_ms).is_empty() {
            self.asked.clear();
        }
        self.asked_until_ms = until_ms;
        match self.asked.iter_mut().find(|(of, _)| *of == share) {
            Some((_, asked)) => *asked = asked.saturating_add(amount),
            None => self.asked.push((share, amount)),
        }
    }
}

impl Limiter {
    /// Something that is in use is renewed. If it is borrowed and others need it, it has to be given back until this time.
    pub(crate) fn needed_back<'a>(
        &mut self,
        key_values: &KeyValues,
        demand: &Demand,
        items: &dyn Fn() -> NextItem<'a>,
        cx: &mut Context,
    ) -> Option<u64> {
        if demand.weight == 0 || !self.rule_set.has_any_shares() || bugs::is_on(Bug::LentCapacityKept) {
            return None;
        }
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        let is_needed = |applied: &AppliedLimit| self.is_needed_back(&target, *applied, items, &mut cx.work);
        if !target.limits.iter().any(is_needed) {
            return None;
        }
        let until_ms = cx.after(limits::GIVE_BACK_MS);
        // It comes back under all limits, whichever of them needs it.
        for applied in target.limits.iter().filter(|applied| applied.requested > 0) {
            let LimitRef::Rule(rule) = applied.limit else { continue };
            let Some(bucket) = applied.bucket.filter(|_| self.rule_set.has_shares(rule)) else { continue };
            let (row, share) = (self.line_row(bucket), self.share_of(&target, applied.limit).map(|share| share.limit));
            if let Some(line) = self.lines.get_mut(row) {
                line.ask(share, applied.requested, cx.now_ms, until_ms);
            }
        }
        Some(until_ms)
    }

    /// Whether others need this amount in the bucket of a limit.
    fn is_needed_back<'a>(
        &self,
        target: &Target,
        applied: AppliedLimit,
        items: &dyn Fn() -> NextItem<'a>,
        work: &mut Work,
    ) -> bool {
        let (Some(slot), terms) = (applied.bucket, self.rule_set.terms(applied.limit)) else { return false };
        // What has started within a window cannot be given back.
        if !applied.is_in_force || applied.requested == 0 || !terms.denies() || terms.limit.per_ms().is_some() {
            return false;
        }
        let bucket = self.buckets.get(slot);
        let Some(line) = bucket.line.as_deref().filter(|line| !line.blocked_here.is_empty()) else { return false };
        let asked: &[Asked] = line.row.and_then(|row| self.lines.get(row)).map_or(&[], |row| row.asked(target.now_ms));
        if let Some(share) = self.share_of(target, applied.limit)
            && let LimitRef::Override(of) = share.limit
        {
            let asked = asked.iter().find(|(of, _)| *of == Some(share.limit)).map_or(0, |(_, asked)| *asked);
            let kept = self.used(share).saturating_sub(u128::from(asked) + u128::from(applied.requested));
            if kept < self.rule_set.override_(of).guarantee.unwrap_or(0).into() {
                // At least a part of it is guaranteed to this share.
                return false;
            }
        }
        let coming = asked.iter().fold(terms.headroom(bucket.used), |sum, (_, asked)| sum.saturating_add(*asked));
        self.is_more_needed(bucket, coming, target.now_ms, items, work)
    }

    /// Whether those to whom a part of this bucket is guaranteed wait for more of it than what is coming.
    fn is_more_needed<'a>(
        &self,
        bucket: &Bucket,
        coming: u64,
        now_ms: u64,
        items: &dyn Fn() -> NextItem<'a>,
        work: &mut Work,
    ) -> bool {
        let (mut needed, mut fitting) = (0_u64, Vec::new());
        for share in self.share_buckets(bucket) {
            let Some(share) = self.share_in_use(self.buckets.get(share), now_ms) else { continue };
            let (mut rest, mut waiters) = (share.rest(), Vec::new());
            for (id, waiter) in share.line.into_iter().flat_map(|line| &line.blocked_here).take(NEEDED_BY) {
                let amount = self.wanted(*waiter, bucket.limit);
                if amount <= rest {
                    (rest, needed) = (rest - amount, needed.saturating_add(amount));
                    waiters.push(*id);
                }
            }
            fitting.push((rest, waiters));
        }
        if needed > coming {
            return true;
        }
        // All waiters come before the further items of one of them.
        let (mut next_item, unit) = (items(), self.rule_set.unit(bucket.limit));
        for waiter in fitting.iter().flat_map(|(_, waiters)| waiters) {
            next_item(*waiter, work);
        }
        for (mut rest, waiters) in fitting {
            for waiter in waiters {
                while rest > 0
                    && let Some(amount) =
                        next_item(waiter, work).map(|item| item.of(unit)).filter(|amount| *amount <= rest)
                {
                    (rest, needed) = (rest - amount, needed.saturating_add(amount));
                    if needed > coming {
                        return true;
                    }
                }
            }
        }
        false
    }

    /// Something has ended that had to be given back.
    pub(crate) fn gave_back(&mut self, key_values: &KeyValues, demand: &Demand, now_ms: u64) {
        let target = self.target_for(key_values, demand, now_ms);
        for applied in &target.limits {
            let line = applied.bucket.and_then(|bucket| self.buckets.get(bucket).line.as_deref());
            let share = self.share_of(&target, applied.limit).map(|share| share.limit);
            if let Some(row) = line.and_then(|line| line.row).and_then(|row| self.lines.get_mut(row)) {
                row.asked
                    .iter_mut()
                    .filter(|(of, _)| *of == share)
                    .for_each(|(_, asked)| *asked = asked.saturating_sub(applied.requested));
                row.asked.retain(|(_, asked)| *asked > 0);
            }
        }
    }

    /// Whether a claim has to wait although its share would allow it, because others use what is guaranteed to it. Returns the bucket
    /// that blocks it. Under a rate limit nothing is preempted, so only one claim of a share keeps its position, if no other limit blocks it.
    pub(crate) fn is_lent_out(&self, key_values: &KeyValues, demand: &Demand, cx: &Context) -> Option<BucketId> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        let blocked_by = self.first_blocking(&target, NEWCOMER)?;
        let bucket = self.buckets.get(blocked_by.bucket?);
        let share = self.share_of(&target, blocked_by.limit)?;
        let LimitRef::Override(of) = share.limit else { return None };
        let line = share.bucket.and_then(|share| self.buckets.get(share).line.as_deref());
        let waiters = line.into_iter().flat_map(|line| line.blocked_here.values()).take(NEEDED_BY);
        let waiting: u128 = waiters.map(|waiter| u128::from(self.wanted(*waiter, share.limit))).sum();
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
