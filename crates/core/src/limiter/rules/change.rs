//! Creates and deletes rules and overrides, stage by stage. See [`crate::limiter::state::stage`].
//!
//! A command starts the change and continues it as long as its log entry has time. Mostly this is to the end. Otherwise
//! a job does the rest, and then the caller gets its answer.

use roaring::RoaringBitmap;

use crate::{
    Context, Refusal, Reply, WaiterId,
    context::jobs::Job,
    limiter::{
        Error, Limiter,
        state::rows::{CounterScan, LimitRef, Override, Rule, Stage},
    },
    table::Slot,
    types::limit::{Outcome, State},
};

/// What it costs to move a counter into other buckets, in rows.
const COST_OF_COUNTER: usize = 8;
/// What it costs to remove an override from its indexes, in rows.
const COST_OF_OVERRIDE: usize = 32;

impl Limiter {
    /// Continues to create, change or delete a rule.
    pub(crate) fn continue_rule(&mut self, slot: Slot<Rule>, cx: &mut Context) {
        self.continue_change(LimitRef::Rule(slot), cx);
    }

    /// Continues to create or delete an override.
    pub(crate) fn continue_override(&mut self, slot: Slot<Override>, cx: &mut Context) {
        self.continue_change(LimitRef::Override(slot), cx);
    }

    /// Continues a change as long as the entry has time.
    pub(in crate::limiter) fn continue_change(&mut self, limit: LimitRef, cx: &mut Context) {
        // Waiters come first: the change may have freed capacity for them.
        while let Some(stage) = self.rule_set.stage(limit)
            && self.continue_recheck(self.rule_set.rule_of(limit), cx)
            && self.continue_succession(self.rule_set.rule_of(limit), cx)
            && (matches!(limit, LimitRef::Override(_)) || self.continue_inheritance(self.rule_set.rule_of(limit), cx))
            && stage != Stage::Active
            && !self.awaits_item_scan(limit, stage)
            && self.scan_counters(limit, cx)
            && self.finish_stage(limit, stage, cx)
        {}
        if matches!(limit, LimitRef::Override(_))
            && self.rule_set.caller(limit).is_some()
            && self.state_of(limit) == Some(State::Active)
        {
            let view = self.view_of(limit, cx);
            self.answer_caller(limit, Ok(view.into()), cx);
        }
        self.serve_due(Vec::new(), cx);
        self.set_job(limit, cx);
    }

    /// The stage as readers see it. A new override or share is active when the waiters are under it.
    pub(in crate::limiter) fn state_of(&self, limit: LimitRef) -> Option<State> {
        let stage = self.rule_set.stage(limit)?;
        let awaits_recheck = matches!(stage, Stage::TakingOver(scan) if scan.next == Slot::MIN)
            && self.last_checked(self.rule_set.rule_of(limit)).is_some();
        Some(if awaits_recheck { State::Counting } else { stage.state() })
    }

    /// Adds or removes the job of a rule or an override, as its row says.
    pub(in crate::limiter) fn set_job(&mut self, limit: LimitRef, cx: &mut Context) {
        let is_changing = self.rule_set.stage(limit).is_some_and(|stage| stage != Stage::Active);
        let (job, is_open) = match limit {
            LimitRef::Rule(slot) => {
                let has_work = self
                    .rule_set
                    .rules
                    .get(slot)
                    .is_some_and(|it| it.recheck.is_some() || it.succession.is_some() || it.inheritance.is_some());
                (Job::Rule(slot.tag()), is_changing || has_work || self.item_scans.slot(&slot).is_some())
            }
            LimitRef::Override(slot) => (Job::Override(slot.tag()), is_changing),
        };
        if is_open {
            cx.jobs.add(job);
        } else {
            cx.jobs.remove(job);
        }
    }

    /// Moves the counters that match a limit into the buckets where they belong now; true when all are done.
    fn scan_counters(&mut self, limit: LimitRef, cx: &mut Context) -> bool {
        let pattern = self.rule_set.pattern(limit).key_values.clone();
        let index = &self.counters.index;
        let Some(CounterScan { next, .. }) = self.rule_set.scan(limit) else { return true };
        let few = index.rows_to_match(&pattern);
        if next == Slot::MIN && few * (1 + COST_OF_COUNTER) <= cx.work.left() {
            // There are few, and the index finds them.
            cx.work.spend(1 + few * (1 + COST_OF_COUNTER));
            let counters = index.matched_by(&pattern, few).unwrap_or_default();
            self.rule_set.set_scan(limit, Slot::MAX);
            counters.into_iter().for_each(|counter| self.update_buckets_of(Slot::of_doc(counter)));
            return true;
        }
        let mut next = next;
        while next < Slot::MAX {
            if cx.work.is_spent() {
                return false;
            }
            let rows = 1 + cx.work.left() / (1 + COST_OF_COUNTER);
            let found = self.counters.index.matched_from(&pattern, next.doc(), rows);
            cx.work.spend(1 + found.rows + found.docs.len() * COST_OF_COUNTER);
            next = found.next.map_or(Slot::MAX, Slot::of_doc);
            self.rule_set.set_scan(limit, next);
            found.docs.into_iter().for_each(|counter| self.update_buckets_of(Slot::of_doc(counter)));
        }
        true
    }

    /// After the scan of a stage: starts the next stage, or removes the limit. False if this has to wait.
    fn finish_stage(&mut self, limit: LimitRef, stage: Stage, cx: &mut Context) -> bool {
        let next = match (stage, limit) {
            (Stage::Counting(_), LimitRef::Rule(_)) | (Stage::TakingOver(_) | Stage::Active, _) => Stage::Active,
            (Stage::Counting(_), LimitRef::Override(slot)) => {
                // Channels that the rule blocks may fall under the override now: they are tried again.
                self.rule_set.set_epoch(self.rule_set.rule_of(limit), self.rule_set.override_(slot).revision);
                Stage::TakingOver(CounterScan::start(cx))
            }
            (Stage::HandingBack { .. }, _) => {
                Stage::Removing { counted: CounterScan::DONE, scan: CounterScan::start(cx) }
            }
            (Stage::Removing { .. }, _) => return self.remove_limit(limit, cx),
        };
        self.enter_stage(limit, next, cx);
        if matches!(stage, Stage::Counting(_)) && self.state_of(limit) == Some(State::Active) {
            let view = self.view_of(limit, cx);
            self.answer_caller(limit, Ok(view.into()), cx);
        }
        true
    }

    /// Starts a stage. If this changes which limits are in force, waiters are checked again.
    pub(in crate::limiter) fn enter_stage(&mut self, limit: LimitRef, stage: Stage, cx: &mut Context) {
        let before = self.rule_set.stage(limit).is_some_and(Stage::is_in_force);
        self.rule_set.set_stage(limit, stage);
        // A new rule cannot make capacity available for any waiter, but one may be too large for it.
        let is_new_rule = matches!(limit, LimitRef::Rule(_)) && stage.is_in_force();
        if before != stage.is_in_force() && (!is_new_rule || self.may_have_new_waiters()) {
            self.start_recheck(self.rule_set.rule_of(limit), false, cx);
        }
    }

    /// Removes a limit that nothing refers to any more. False if something does, or if the entry has no time left.
    fn remove_limit(&mut self, limit: LimitRef, cx: &mut Context) -> bool {
        self.serve_due(Vec::new(), cx);
        let rule = self.rule_set.rule_of(limit);
        let first = match limit {
            LimitRef::Rule(_) => LimitRef::Rule(Slot::MIN),
            LimitRef::Override(_) => limit,
        };
        let with_line = self.buckets.next_with_line(&(rule, first, Box::default()));
        if with_line.is_some_and(|((_, of, _), _)| matches!(limit, LimitRef::Rule(_)) || *of == limit) {
            return false;
        }
        match limit {
            LimitRef::Override(slot) => {
                self.answer_caller(limit, Ok(Outcome::Deleted.into()), cx);
                self.rule_set.remove_override(slot);
            }
            LimitRef::Rule(slot) => {
                while let Some(child) = self.rule_set.overrides_of(slot).and_then(RoaringBitmap::min).map(Slot::of_doc)
                {
                    if cx.work.is_spent() {
                        return false;
                    }
                    cx.work.spend(COST_OF_OVERRIDE);
                    self.answer_caller(LimitRef::Override(child), Err(Error::NoSuchRule.into()), cx);
                    self.rule_set.remove_override(child);
                    cx.jobs.remove(Job::Override(child.tag()));
                }
                self.answer_caller(limit, Ok(Outcome::Deleted.into()), cx);
                if self.rule_set.retire(slot) {
                    return true;
                }
                let had_rows =
                    self.rule_set.rule(slot).limit.per_ms().is_some() || self.rule_set.rule(slot).flow.is_adaptive;
                self.rule_set.remove_rule(slot);
                if had_rows {
                    self.start_window_sweep(cx);
                }
            }
        }
        true
    }

    /// Answers the command that started a change: at once if the change is done, else when it is.
    pub(in crate::limiter) fn answer_when_done(
        &mut self,
        limit: LimitRef,
        done: bool,
        now: Outcome,
        cx: &mut Context,
    ) -> Reply {
        if !done && let Some(caller) = cx.new_waiter() {
            self.rule_set.set_caller(limit, Some(caller));
            self.change_callers.insert(caller, limit);
            return Ok(crate::Outcome::Waiting(caller));
        }
        // If too many callers wait already, the answer says how far the change is.
        Ok(now.into())
    }

    /// Answers the caller that waits for a change, if there is one.
    pub(in crate::limiter) fn answer_caller(&mut self, limit: LimitRef, reply: Reply, cx: &mut Context) {
        if let Some(caller) = self.rule_set.caller(limit) {
            self.rule_set.set_caller(limit, None);
            self.change_callers.remove(&caller);
            cx.resolve(caller, reply);
        }
    }

    /// Whether a caller waits for the change of a rule or an override.
    pub(crate) fn awaits_change(&self, caller: WaiterId) -> bool {
        self.change_callers.contains_key(&caller)
    }

    /// Forgets a caller that waits for a change. The change continues. False if it is not such a caller.
    pub(in crate::limiter) fn forget_caller(&mut self, caller: WaiterId, why: &Refusal, cx: &mut Context) -> bool {
        let Some(limit) = self.change_callers.get(&caller).copied() else { return false };
        self.answer_caller(limit, Err(why.clone()), cx);
        true
    }

    /// A rule or an override, as the caller that creates it sees it.
    pub(in crate::limiter) fn view_of(&self, limit: LimitRef, cx: &mut Context) -> Outcome {
        match limit {
            LimitRef::Rule(slot) => Outcome::Rule(self.rule_view(slot)),
            LimitRef::Override(slot) => {
                let mut view = self.override_view(slot);
                let siblings = self.rule_set.overrides_of(self.rule_set.rule_of(limit)).map_or(0, RoaringBitmap::len);
                let looked_at = SIBLINGS.min(cx.work.left()).min(usize::try_from(siblings).unwrap_or(usize::MAX));
                cx.work.spend(looked_at);
                view.overlaps = self.overlaps(slot, looked_at);
                Outcome::Override(view)
            }
        }
    }

    /// Rebuilds callers and jobs after a restore.
    pub(in crate::limiter) fn rebuild_changes(&mut self, cx: &mut Context) {
        let rules = self.rule_set.rules.iter().map(|(slot, _)| LimitRef::Rule(slot));
        let overrides = self.rule_set.overrides.iter().map(|(slot, _)| LimitRef::Override(slot));
        let limits: Vec<LimitRef> = rules.chain(overrides).collect();
        for limit in limits {
            self.set_job(limit, cx);
            if let Some(caller) = self.rule_set.caller(limit) {
                self.change_callers.insert(caller, limit);
                cx.callers.add(caller);
            }
        }
    }
}

/// Overrides of the same rule that are read to find overlapping ones.
pub(in crate::limiter) const SIBLINGS: usize = 1000;
