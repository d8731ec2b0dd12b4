//! A [recheck](crate::limiter::rules::recheck) may take several entries. Meanwhile, no request passes the waiters that it has yet to move.
//!
//! ```text
//!  bucket of the rule:      W3 W4 N ◄── N comes now. Only the override limits it, but it waits behind W3 and W4.
//!  bucket of the override:  W1 W2       The recheck moves them all here, by age.
//! ```
//! So a wait queue keeps its order after its limit has stopped applying, until it is empty. Requests for other buckets do not notice.

use std::{collections::BTreeMap, ops::Bound};

use willow_query::eval::pattern_matches;

use crate::{
    WaiterId,
    limiter::{
        Demand, Limiter,
        state::{
            bucket::{Bucket, pairs, values_of},
            rows::{LimitRef, Stage, Waiter, is_for_waiting},
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
};

/// The unchecked waiters of a wait queue that are compared with a request. It is behind all later ones, as it was before the change.
const COMPARED_MAX: usize = 16;

impl Limiter {
    /// Sets [`AppliedLimit::unchecked`], and adds the limits that no longer count the request but have such a waiter.
    pub(super) fn find_unchecked(&self, target: &mut Target, demand: &Demand) {
        // Without a limit, a request takes nothing from anybody.
        if self.waiters.is_empty() || self.enforced(target).next().is_none() {
            return;
        }
        for at in 0..target.limits.len() {
            target.limits[at].unchecked = self.first_unchecked(target, target.limits[at]);
        }
        if self.rule_set.changing == 0 || is_for_waiting(&target.key_values) {
            return;
        }
        for limit in self.rule_set.limits_while_changing(&target.key_values) {
            if target.limits.iter().all(|applied| applied.limit != limit) {
                let former = self.former_limit(target, limit, demand);
                let unchecked = self.first_unchecked(target, former);
                target.limits.extend(unchecked.is_some().then_some(AppliedLimit { unchecked, ..former }));
            }
        }
    }

    fn former_limit(&self, target: &Target, limit: LimitRef, demand: &Demand) -> AppliedLimit {
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(&target.key_values), &mut values);
        AppliedLimit {
            is_in_force: false,
            is_counted: false,
            begun: self.begun(limit, &values, target.now_ms),
            requested: self.needed(limit, demand),
            ..AppliedLimit::new(limit, self.buckets.find(limit, &values))
        }
    }

    /// The oldest unchecked waiter under this limit that will go before the request, and does not yet by its position.
    fn first_unchecked(&self, target: &Target, applied: AppliedLimit) -> Option<WaiterId> {
        let line = self.buckets.get(applied.bucket?).line.as_deref()?;
        let checked = self.last_checked(line.rule)?;
        if applied.requested == 0 || self.rule_set.is_share(applied.limit) {
            return None;
        }
        let is_of_rule = |it: &AppliedLimit| it.is_in_force && self.rule_set.rule_of(it.limit) == line.rule;
        let successors = || target.limits.iter().copied().filter(is_of_rule).map(|it| it.limit);
        // Of the rule's own wait queue, only some move to a new override or share.
        let is_new = |limit: &LimitRef| {
            matches!((applied.limit, limit), (LimitRef::Rule(_), LimitRef::Override(_)))
                && self.rule_set.stage(*limit) != Some(Stage::Active)
        };
        let new: Vec<_> = successors().filter(is_new).map(|limit| self.rule_set.pattern(limit)).collect();
        let goes_first = |slot: Slot<Waiter>| {
            (new.is_empty() || new.iter().any(|pattern| pattern_matches(pattern, &self.waiter(slot).key_values)))
                && successors().all(|limit| self.rule_set.terms(limit).could_fit(self.wanted(slot, limit)))
        };
        let first_of = |waiters: &BTreeMap<WaiterId, Slot<Waiter>>| {
            let mut unchecked = waiters.range((Bound::Excluded(checked), Bound::Unbounded)).enumerate();
            unchecked.find(|(at, (_, slot))| *at == COMPARED_MAX || goes_first(**slot)).map(|(_, (id, _))| *id)
        };
        let stay = applied.is_in_force && self.rule_set.terms(applied.limit).denies() && new.is_empty();
        let blocked = (!stay).then(|| first_of(&line.blocked_here)).flatten();
        blocked.into_iter().chain(first_of(&line.can_never_fit)).min()
    }

    /// Whether a request for this bucket may be behind an unchecked waiter. The recheck notifies its watchers afterwards.
    pub(super) fn has_unchecked(&self, bucket: &Bucket) -> bool {
        let Some(line) = bucket.line.as_deref() else { return false };
        let youngest = || line.blocked_here.keys().next_back().max(line.can_never_fit.keys().next_back());
        self.last_checked(line.rule).is_some_and(|checked| youngest().is_some_and(|id| *id > checked))
    }
}
