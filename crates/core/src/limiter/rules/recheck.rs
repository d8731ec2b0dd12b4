//! After a change of a rule or its overrides, waiters and watchers under them are checked again, in steps. For requests that come meanwhile,
//! see [`crate::limiter::admission::unchecked`].

use std::ops::Bound;

use willow_model::bugs::{self, Bug};
use willow_query::eval::pattern_matches;

use crate::limiter::{
    Limiter,
    state::{
        bucket::Bucket,
        rows::{BucketKey, LimitRef, Override, Recheck, Rule, Waiter, WaiterLines},
    },
};
use crate::{Context, Feature, WaiterId, table::Slot};

/// What it costs to see whether a waiter is in a wait queue of the rule, in rows.
const COST_OF_WAITER: usize = 2;
/// What it costs to look up the next bucket and to notify its watchers, in rows.
const COST_OF_BUCKET: usize = 8;
/// What it costs to index an override under the rule's new name, in rows.
const COST_OF_NAME: usize = 16;

/// What a new waiter does of a recheck, in rows. This moves about four waiters.
const ROWS_FOR_NEW_WAITER: usize = 64;

/// [`Recheck::waiter`] when all are checked. Later waiters join the right wait queues by themselves.
const ALL_CHECKED: WaiterId = WaiterId(u64::MAX);

impl Limiter {
    /// Starts a recheck. If one is under way, it starts again, because it may have passed a waiter that this change
    /// concerns.
    pub(in crate::limiter) fn start_recheck(&mut self, rule: Slot<Rule>, is_renamed: bool, cx: &mut Context) {
        self.has_changed_limits = cx.has(Feature::OversizedRechecks);
        let first = (rule, LimitRef::Rule(Slot::MIN), Box::default());
        let has_lines = self.buckets.next_with_line(&first).is_some() || self.may_have_new_waiters();
        if let Some(row) = self.rule_set.rules.get_mut(rule) {
            let rename =
                if is_renamed { Some(Slot::MIN) } else { row.recheck.take().and_then(|recheck| recheck.rename) };
            let needs_recheck = has_lines || rename.is_some();
            row.recheck = needs_recheck.then_some(Recheck { waiter: WaiterId(0), bucket: first, rename });
        }
        self.set_job(LimitRef::Rule(rule), cx);
    }

    /// Whether a limit has changed since the last call.
    pub(crate) fn take_has_changed_limits(&mut self) -> bool {
        std::mem::take(&mut self.has_changed_limits)
    }

    /// Continues the recheck of a rule; true when nothing is left to do.
    pub(in crate::limiter) fn continue_recheck(&mut self, rule: Slot<Rule>, cx: &mut Context) -> bool {
        let recheck = self.rule_set.rules.get(rule).and_then(|rule| rule.recheck.clone());
        let Some(mut recheck) = recheck else { return true };
        let is_done = self.recheck_waiters(rule, &mut recheck.waiter, cx)
            && self.recheck_watches(&mut recheck.bucket, cx)
            && self.rename_on_overrides(rule, &mut recheck.rename, cx);
        if let Some(rule) = self.rule_set.rules.get_mut(rule) {
            rule.recheck = (!is_done).then_some(recheck);
        }
        self.set_job(LimitRef::Rule(rule), cx);
        is_done
    }

    /// Puts every waiter under the rule or its overrides into its wait queues anew, the oldest first.
    fn recheck_waiters(&mut self, rule: Slot<Rule>, last: &mut WaiterId, cx: &mut Context) -> bool {
        while let Some((id, slot)) = self.waiters_by_age.range((Bound::Excluded(*last), Bound::Unbounded)).next() {
            if cx.work.is_spent() {
                return false;
            }
            let (id, slot) = (*id, *slot);
            self.set_last_checked(rule, last, id);
            cx.work.spend(COST_OF_WAITER);
            if self.waits_under(slot, rule) || self.is_newly_blocked(slot, rule, cx) {
                self.leave_lines(slot);
                self.join_lines(slot, cx);
            }
        }
        if self.keeps_order_in_rechecks() {
            self.set_last_checked(rule, last, ALL_CHECKED);
        }
        self.serve_due(Vec::new(), cx);
        true
    }

    /// Admission reads it from the row.
    fn set_last_checked(&mut self, rule: Slot<Rule>, last: &mut WaiterId, id: WaiterId) {
        *last = id;
        if let Some(recheck) = self.rule_set.rules.get_mut(rule).and_then(|rule| rule.recheck.as_mut()) {
            recheck.waiter = id;
        }
    }

    /// The youngest waiter that the recheck of a rule has passed, as long as others may follow.
    pub(in crate::limiter) fn last_checked(&self, rule: Slot<Rule>) -> Option<WaiterId> {
        let last = self.rule_set.rules.get(rule)?.recheck.as_ref()?.waiter;
        (last != ALL_CHECKED && self.keeps_order_in_rechecks()).then_some(last)
    }

    fn keeps_order_in_rechecks(&self) -> bool {
        !self.has_plain_wait_queues && !bugs::is_on(Bug::NewcomersPassRecheck)
    }

    /// A new waiter makes the recheck of its rule longer, so it does a part of that. Otherwise, a busy rule might never be done.
    pub(in crate::limiter) fn recheck_ahead_of(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        let blocked_by = self.waiters.get(slot).and_then(|waiter| Some(waiter.lines.as_ref()?.blocked_by));
        let rule = blocked_by.map(|limit| self.rule_set.rule_of(limit));
        if let Some(rule) = rule.filter(|rule| self.last_checked(*rule).is_some()) {
            let outer = cx.work.start_own(ROWS_FOR_NEW_WAITER);
            self.continue_recheck(rule, cx);
            cx.work.end_own(outer);
        }
    }

    /// Whether a rule may begin to block waiters that are not in its wait queues, because it is new or has denied nothing.
    pub(super) fn may_have_new_waiters(&self) -> bool {
        !self.waiters.is_empty() && !self.has_plain_wait_queues && !bugs::is_on(Bug::NewRuleIgnoresWaiters)
    }

    /// Whether it does that to this one. Where it waits now, it would hold others back in vain.
    fn is_newly_blocked(&self, slot: Slot<Waiter>, rule: Slot<Rule>, cx: &mut Context) -> bool {
        let waiter = self.waiter(slot);
        let matches = || pattern_matches(&self.rule_set.rule(rule).key_values, &waiter.key_values);
        if !self.may_have_new_waiters() || waiter.lines.is_none() || !matches() {
            return false;
        }
        let target = self.target_of_waiter(waiter, cx.now_ms);
        cx.work.spend(target.limits.len());
        target.limits.iter().any(|it| self.rule_set.rule_of(it.limit) == rule && !self.allows(&target, *it, waiter.id))
    }

    fn waits_under(&self, slot: Slot<Waiter>, rule: Slot<Rule>) -> bool {
        self.waiter(slot).lines.iter().flat_map(WaiterLines::limits).any(|limit| self.rule_set.rule_of(limit) == rule)
    }

    /// Notifies the watchers of every bucket: it may have capacity now, or limit nothing any more.
    fn recheck_watches(&mut self, last: &mut BucketKey, cx: &mut Context) -> bool {
        while let Some((key, bucket)) = self.buckets.next_with_line(last) {
            if cx.work.is_spent() {
                return false;
            }
            *last = key.clone();
            cx.work.spend(COST_OF_BUCKET);
            self.recheck_watches_of(bucket, cx);
        }
        true
    }

    fn recheck_watches_of(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        let of = self.buckets.get(bucket);
        let Some(id) = of.line.as_ref().and_then(|line| line.bucket_id) else { return };
        if self.rule_set.is_in_force(of.limit) && self.derive_bucket_id(of.limit, &of.values) == id {
            self.retry_heavy_watches(id, cx);
            self.notify_watchers(bucket);
            self.await_capacity_if_needed(bucket, cx);
        } else {
            self.end_watches(bucket);
        }
    }

    /// Indexes the overrides of a rule under its new name.
    fn rename_on_overrides(&mut self, rule: Slot<Rule>, next: &mut Option<Slot<Override>>, cx: &mut Context) -> bool {
        while let Some(from) = *next {
            if cx.work.is_spent() {
                return false;
            }
            cx.work.spend(COST_OF_NAME);
            let overrides = self.rule_set.overrides_of(rule);
            let override_ = overrides.and_then(|overrides| overrides.range(from.doc()..).next()).map(Slot::of_doc);
            *next = override_.map(Slot::next);
            override_.into_iter().for_each(|override_| self.rule_set.index_rule_name(override_));
        }
        true
    }
}
