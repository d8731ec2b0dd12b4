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

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::{denial::clamp, owner_demand::NextItem, reclaimed::Need};
use crate::{
    Context, Feature, WaiterId,
    context::work::Work,
    limiter::{
        Demand, Limiter,
        state::{
            rows::{LimitRef, LineRow},
            target::{AppliedLimit, Target},
        },
    },
    limits,
};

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
        let needs = |it: &AppliedLimit| Some((it.bucket?, self.needs_under(&target, *it, items, &mut cx.work)?));
        let (bucket, needs) = target.limits.iter().find_map(needs)?;
        if cx.has(Feature::BestItemFirst) {
            let row = self.line_row(bucket);
            self.lines.get_mut(row)?.reclaim_for(needs, cx.now_ms);
        }
        let until_ms = cx.after(limits::GIVE_BACK_MS);
        self.note_asked(&target, until_ms, cx);
        Some(until_ms)
    }

    /// Work has arrived from another partition that had to be given back until this time. Returns the time if it still has to.
    pub(crate) fn import_preemption(
        &mut self,
        (key_values, demand): (&KeyValues, &Demand),
        until_ms: Option<u64>,
        cx: &Context,
    ) -> Option<u64> {
        let until_ms = until_ms.filter(|_| cx.has(Feature::BestItemFirst))?;
        self.note_asked(&self.target_for(key_values, demand, cx.now_ms), cx.after(limits::GIVE_BACK_MS), cx);
        Some(until_ms)
    }

    fn note_asked(&mut self, target: &Target, until_ms: u64, cx: &Context) {
        // It comes back under all limits, whichever of them needs it.
        for applied in target.limits.iter().filter(|applied| applied.requested > 0) {
            let LimitRef::Rule(rule) = applied.limit else { continue };
            let Some(bucket) = applied.bucket.filter(|_| self.rule_set.has_shares(rule)) else { continue };
            let (row, share) = (self.line_row(bucket), self.share_of(target, applied.limit).map(|share| share.limit));
            if let Some(line) = self.lines.get_mut(row) {
                line.ask(share, applied.requested, cx.now_ms, until_ms);
            }
        }
    }

    /// What shares need of the bucket of a limit, if that takes this amount.
    fn needs_under<'a>(
        &self,
        target: &Target,
        applied: AppliedLimit,
        items: &dyn Fn() -> NextItem<'a>,
        work: &mut Work,
    ) -> Option<Vec<Need>> {
        let (slot, terms) = (applied.bucket?, self.rule_set.terms(applied.limit));
        // What has started within a window cannot be given back.
        if !applied.is_in_force || applied.requested == 0 || !terms.denies() || terms.limit.per_ms().is_some() {
            return None;
        }
        let bucket = self.buckets.get(slot);
        let line = bucket.line.as_deref().filter(|line| !line.blocked_here.is_empty())?;
        let asked: &[Asked] = line.row.and_then(|row| self.lines.get(row)).map_or(&[], |row| row.asked(target.now_ms));
        let asked_of = |share| asked.iter().find(|(of, _)| *of == share).map_or(0, |(_, asked)| u128::from(*asked));
        let mut coming = asked.iter().fold(terms.headroom(bucket.used), |sum, (_, asked)| sum.saturating_add(*asked));
        if let Some(share) = self.share_of(target, applied.limit)
            && let LimitRef::Override(of) = share.limit
        {
            let guarantee = u128::from(self.rule_set.override_(of).guarantee.unwrap_or(0));
            let staying = self.used(share).saturating_sub(asked_of(Some(share.limit)));
            if staying.saturating_sub(applied.requested.into()) < guarantee {
                if staying <= guarantee || self.has_plain_wait_queues {
                    return None;
                }
                // Only a part of it is borrowed, so all work without a share goes first.
                let in_shares: u128 = self.share_buckets(bucket).map(|share| self.buckets.get(share).used).sum();
                coming = coming.saturating_add(clamp(bucket.used.saturating_sub(in_shares + asked_of(None))));
            }
        }
        if !self.has_plain_wait_queues {
            // What exceeds a lowered limit frees nothing.
            coming = coming.saturating_sub(clamp(bucket.used).saturating_sub(terms.headroom(0)));
        }
        self.needs_above((bucket, target), coming, items, work)
    }

    /// Whether a claim waits for capacity that has been asked back.
    pub(crate) fn awaits_preempted(&self, claim: WaiterId, now_ms: u64) -> bool {
        let row = || self.lines.get(self.blocking_bucket(self.waiters.by_key(&claim)?)?.line.as_ref()?.row?);
        row().is_some_and(|row| !row.asked(now_ms).is_empty())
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
}
