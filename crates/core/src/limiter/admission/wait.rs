//! Waiting for capacity: who waits in which wait queue, and who may go first.
//!
//! A request may need capacity in several buckets. It stands in the wait queue of each. One of those that have no capacity for it
//! blocks it. No younger request gets capacity there, not even for a smaller amount. In its other wait queues, it *yields*: the
//! bucket that blocks it may stay full for hours. Only when it has [come back](super::starving) to that bucket is capacity kept in the others.
//!
//! ```text
//!  W needs both a and b        a: full                       b: has capacity
//!  W ────────────────────────► blocked_here: W               yielding: W             younger ones overtake W
//!  W, for the third time ────► blocked_here: W               blocked_elsewhere: W    capacity for W is kept
//!
//!  a gains capacity ──► its wait queue is served from the head:
//!      nothing blocks the waiter ──► it is granted; next
//!      b blocks it               ──► now it is blocked in b, and may be overtaken in a; next
//!      a still has no capacity   ──► stop
//! ```
//! **Every waiter is eventually served.** A waiter holds nothing. Take the oldest one. No request overtakes it where it is blocked, so it keeps
//! moving between its limits, and after a few rounds, what is given back in any of them stays free until there is capacity for it. So at some time
//! there is capacity for it in every wait queue, and another waiter is the oldest.
//!
//! **No capacity stays idle for a slower limit**, such as a monthly quota. Of several limits that block it, a waiter waits for the one with
//! the longest window, and meanwhile yields under those with a shorter one, or none. The proof then holds for one length after the other.
//!
//! A waiter that wants more than a limit allows at all would block the wait queue for ever. So it stands aside
//! ([`Line::can_never_fit`](crate::limiter::state::bucket::Line)), and is tried again when the limit changes.
//!
//! If a limit has shares, those whose share is within its guarantee go first ([`super::shares`]). Then every waiter is served in
//! the end who fits beside all guarantees. Who wants more may have to wait as long as others use what is guaranteed to them,
//! and is passed meanwhile.
//!
//! Claims of the queue wait in the same wait queues ([`super::claim`]), where increments may pass them ([`Limiter::first_in_line`]).

use willow_model::{Id, Revision};

use super::{PendingIncrement, denial::DetailBudget, fairness::Requester, starving::Position};
use crate::{
    Context, Outcome, Refusal, Reply, WaiterId,
    context::{jobs::Job, timer::Timer},
    limiter::{
        Demand, Error, Limiter,
        state::{
            bucket::{Blocked, Bucket, Line, pairs, values_of},
            counters::Amounts,
            rows::{LimitRef, LineRow, Waiter, WaiterKind, WaiterLines, is_of_items},
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
    types::limit::Increment,
};

/// What it costs to try to serve a waiter, in rows, beside [`COST_OF_LIMIT`] for each of its limits.
const COST_OF_TRY: usize = 8;
/// What a limit costs, in rows: its bucket is looked up, and its wait queue changes.
const COST_OF_LIMIT: usize = 4;

impl Limiter {
    /// Lets an increment wait that a limit blocks.
    pub(in crate::limiter) fn wait(&mut self, command: Increment, cx: &mut Context) -> Reply {
        self.note_passed_watches(&command, cx);
        let Some(id) = cx.new_waiter() else { return Err(Refusal::TooManyWaiters) };
        let deadline_ms = cx.after(command.wait_ms);
        let Increment { key_values, amount, hold_ttl_ms, wait_ms: _, owner, within, costs } = command;
        cx.links.add(id, &within);
        let kind = WaiterKind::Increment { hold_ttl_ms, entropy: cx.entropy, deadline_ms, owner, within };
        let slot = self.waiters.insert(Waiter::new(id, key_values, Demand { weight: amount, costs }, kind));
        self.waiters_by_age.insert(id, slot);
        cx.timers.set(deadline_ms, Timer::IncrementWait(slot.tag()));
        self.join_lines(slot, cx);
        self.recheck_ahead_of(slot, cx);
        Ok(Outcome::Waiting(id))
    }

    /// The wait queue of a bucket, created if it has none.
    pub(in crate::limiter) fn line(&mut self, bucket: Slot<Bucket>) -> &mut Line {
        let of = self.buckets.get(bucket);
        let rule = of.line.as_ref().map_or_else(|| self.rule_set.rule_of(of.limit), |line| line.rule);
        self.buckets.line(bucket, rule)
    }

    pub(in crate::limiter) fn waiter(&self, slot: Slot<Waiter>) -> &Waiter {
        self.waiters.get(slot).expect("a waiter in a line is stored")
    }

    /// The capacity that a waiter needs under a limit.
    pub(in crate::limiter) fn wanted(&self, slot: Slot<Waiter>, limit: LimitRef) -> u64 {
        let waiter = self.waiter(slot);
        self.rule_set.unit(limit).map_or(waiter.amount, |unit| self.needed_of(limit, waiter.costs.get(unit)))
    }

    pub(in crate::limiter) fn target_of_waiter(&self, waiter: &Waiter, now_ms: u64) -> Target {
        self.target_for(&waiter.key_values, &waiter.demand(), now_ms)
    }

    /// Puts a waiter that is in no wait queue into those of all its limits, at the position of its age. If nothing blocks it, it
    /// is served at once, unless its client is away. The caller then calls [`Limiter::serve_due`].
    pub(in crate::limiter) fn join_lines(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        let (id, target) = (self.waiter(slot).id, self.target_of_waiter(self.waiter(slot), cx.now_ms));
        cx.work.spend(COST_OF_TRY + COST_OF_LIMIT * target.limits.len());
        match self.where_to_wait(&target, id) {
            Some(blocked_by) => self.wait_for(slot, &target, blocked_by, cx),
            None if self.waiter(slot).kind == WaiterKind::Claim => {
                // It stays in the wait queue until the queue has answered.
                self.hold_position(slot, &target, cx);
                self.report_ready_claim(slot);
            }
            None if !cx.may_grant_to(id) => self.hold_position(slot, &target, cx),
            None => match self.limit_with_owners(slot, &target, cx) {
                Some(lent) => {
                    self.enter_lines(slot, &target, lent, cx);
                    let bucket = self.bucket_or_create(lent, &target);
                    self.mark_due(bucket);
                }
                None => self.grant(slot, &target, cx),
            },
        }
    }

    /// Puts a waiter that nothing blocks into the wait queue of its first limit, if it has one.
    fn hold_position(&mut self, slot: Slot<Waiter>, target: &Target, cx: &mut Context) {
        if let Some(first) = target.limits.iter().find(|applied| applied.is_in_force && applied.requested > 0) {
            self.enter_lines(slot, target, *first, cx);
        }
    }

    /// The limit at which a request has to wait: the first that never allows so much, or else the slowest that blocks it.
    ///
    /// A bucket runs empty for whoever waits there, and in vain if another one stays full. So a waiter tries new limits first, and does
    /// not return to one before its present one has had capacity.
    pub(in crate::limiter) fn where_to_wait(&self, target: &Target, age: WaiterId) -> Option<AppliedLimit> {
        let waits = self.waiters.by_key(&age).map_or(&[][..], |waiter| &waiter.waits);
        let is_new = |applied: &AppliedLimit| waits.iter().all(|wait| wait.limit != applied.limit);
        let blocking = |is_wanted: &dyn Fn(&AppliedLimit) -> bool| {
            target.limits.iter().copied().find(|it| is_wanted(it) && !self.allows(target, *it, age))
        };
        let present = waits.last().and_then(|wait| blocking(&|it| it.limit == wait.limit));
        let first_blocking = present
            .or_else(|| self.first_to_reclaim(target, age))
            .or_else(|| blocking(&is_new))
            .or_else(|| blocking(&|it| !is_new(it)))?;
        let never_fits = |applied: &&AppliedLimit| {
            applied.is_in_force && !self.rule_set.terms(applied.limit).could_fit(applied.requested)
        };
        let slower = |slowest: AppliedLimit, other: &AppliedLimit| {
            let may_move = present.is_none() || is_new(other);
            if may_move && self.is_slower(other.limit, slowest.limit) && !self.allows(target, *other, age) {
                *other
            } else {
                slowest
            }
        };
        Some(
            target
                .limits
                .iter()
                .find(never_fits)
                .copied()
                .unwrap_or_else(|| target.limits.iter().fold(first_blocking, slower)),
        )
    }

    /// Whether a limit has a longer window than another.
    pub(super) fn is_slower(&self, limit: LimitRef, other: LimitRef) -> bool {
        let window_ms = |limit| self.rule_set.terms(limit).limit.per_ms();
        !self.has_plain_wait_queues && window_ms(limit) > window_ms(other)
    }

    /// Moves a claim on if a slower limit has begun to block it, and serves the increments that may pass it by now. Both depend on other
    /// buckets than the one whose changes they hear of.
    pub(crate) fn recheck_claim(&mut self, claim: WaiterId, cx: &mut Context) {
        let Some(slot) = self.waiters.slot(&claim) else { return };
        let target = self.target_of_waiter(self.waiter(slot), cx.now_ms);
        cx.work.spend(COST_OF_TRY + COST_OF_LIMIT * target.limits.len());
        let (Some(lines), Some(blocked_by)) = (&self.waiter(slot).lines, self.where_to_wait(&target, claim)) else {
            return;
        };
        if self.is_slower(blocked_by.limit, lines.blocked_by) {
            self.leave_lines(slot);
            self.join_lines(slot, cx);
        } else {
            target.limits.iter().filter_map(|applied| applied.bucket).for_each(|bucket| self.mark_due(bucket));
        }
        self.serve_due(Vec::new(), cx);
    }

    fn wait_for(&mut self, slot: Slot<Waiter>, target: &Target, blocked_by: AppliedLimit, cx: &mut Context) {
        self.note_wait(slot, target, blocked_by, cx);
        self.enter_lines(slot, target, blocked_by, cx);
    }

    /// The [reservation](super::starving) of a waiter has timed out. It is not served here, because its caller may be away.
    pub(crate) fn keeping_lapsed(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        let Some(waiter) = self.waiters.get_mut(slot) else { return };
        waiter.stop_keeping(cx.now_ms);
        let Some(limit) = waiter.lines.as_ref().filter(|lines| !lines.is_kept).map(|lines| lines.blocked_by) else {
            return;
        };
        let target = self.target_of_waiter(self.waiter(slot), cx.now_ms);
        cx.work.spend(COST_OF_TRY + COST_OF_LIMIT * target.limits.len());
        if let Some(blocked_by) = target.limits.iter().find(|applied| applied.limit == limit) {
            self.leave_lines(slot);
            self.enter_lines(slot, &target, *blocked_by, cx);
            self.serve_due(Vec::new(), cx);
        }
    }

    fn enter_lines(&mut self, slot: Slot<Waiter>, target: &Target, blocked_by: AppliedLimit, cx: &mut Context) {
        let id = self.waiter(slot).id;
        let can_ever_fit = self.rule_set.terms(blocked_by.limit).could_fit(blocked_by.requested);
        let bucket = self.bucket_or_create(blocked_by, target);
        let (mut also_needs, mut yields_under, mut share) = (Vec::new(), Vec::new(), None);
        if can_ever_fit {
            let others = self.positions_beside(slot, target, blocked_by);
            self.block_in(bucket, slot, self.share_of(target, blocked_by.limit).is_some());
            self.await_capacity(bucket, cx);
            for (applied, position) in others {
                let bucket = self.bucket_or_create(applied, target);
                if position == Position::Yields {
                    self.line(bucket).yielding.insert(id);
                    yields_under.push(applied.limit);
                    continue;
                }
                self.line(bucket).blocked_elsewhere.insert(id, applied.requested);
                also_needs.push(applied.limit);
                if position == Position::Reserves {
                    self.reserve_at_once(id, bucket);
                }
            }
            if let Some(applied) = self.share_of(target, blocked_by.limit) {
                let bucket = self.bucket_or_create(applied, target);
                self.block_in(bucket, slot, true);
                share = Some(applied.limit);
            }
        } else {
            self.line(bucket).can_never_fit.insert(id, slot);
        }
        if let Some(waiter) = self.waiters.get_mut(slot) {
            waiter.lines = Some(WaiterLines {
                blocked_by: blocked_by.limit,
                can_ever_fit,
                also_needs: also_needs.into(),
                share,
                is_kept: false,
                yields_under: yields_under.into(),
            });
        }
    }

    pub(super) fn block_in(&mut self, bucket: Slot<Bucket>, slot: Slot<Waiter>, has_share: bool) {
        let (id, is_for_item) = (self.waiter(slot).id, is_of_items(&self.waiter(slot).key_values));
        let amount = self.wanted(slot, self.buckets.get(bucket).limit);
        self.line(bucket).block(id, slot, Blocked { amount, is_for_item, has_share });
    }

    /// The bucket of a limit that applies, created if there is none.
    pub(in crate::limiter) fn bucket_or_create(&mut self, applied: AppliedLimit, target: &Target) -> Slot<Bucket> {
        applied.bucket.unwrap_or_else(|| self.bucket_of_limit(applied.limit, &target.key_values))
    }

    pub(in crate::limiter) fn bucket_of_limit(
        &mut self,
        limit: LimitRef,
        key_values: &willow_model::KeyValues,
    ) -> Slot<Bucket> {
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(limit), &pairs(key_values), &mut values);
        let bucket = self.buckets.find_or_create(limit, &values);
        self.buckets.note_long_values(bucket, key_values);
        bucket
    }

    /// Takes a waiter out of all its wait queues. This may make capacity available for others: the caller serves them.
    pub(in crate::limiter) fn leave_lines(&mut self, slot: Slot<Waiter>) {
        let Some(waiter) = self.waiters.get_mut(slot) else { return };
        let Some(lines) = waiter.lines.take() else { return };
        let (id, key_values) = (waiter.id, waiter.key_values.clone());
        for limit in lines.limits().chain(lines.share) {
            let bucket = self.bucket_of_limit(limit, &key_values);
            let line = self.line(bucket);
            line.unblock(id);
            line.blocked_elsewhere.remove(&id);
            line.yielding.remove(&id);
            line.can_never_fit.remove(&id);
            line.kept.remove(id);
            self.mark_due(bucket);
        }
    }

    /// Sets a waiter aside whose caller has gone away. Does nothing if it is not a waiter of the Limiter.
    pub(crate) fn caller_leaves(&mut self, waiter: WaiterId, cx: &mut Context) {
        if let Some(slot) = self.waiters.slot(&waiter) {
            self.leave_lines(slot);
            self.serve_due(Vec::new(), cx);
        }
    }

    /// Puts a waiter whose caller is back into its wait queues. Does nothing if it is not a waiter of the Limiter.
    pub(crate) fn caller_is_back(&mut self, waiter: WaiterId, cx: &mut Context) {
        if let Some(slot) = self.waiters.slot(&waiter) {
            // If it was gone only for a moment, it still stands there.
            self.leave_lines(slot);
            self.join_lines(slot, cx);
            self.serve_due(Vec::new(), cx);
        }
    }

    /// Notes that the bucket may have capacity for a waiter in its wait queue.
    pub(in crate::limiter) fn mark_due(&mut self, bucket: Slot<Bucket>) {
        if !self.buckets.has_line(bucket) {
            self.drop_if_unused(bucket);
        } else if !std::mem::replace(&mut self.line(bucket).is_due, true) {
            self.due_buckets.push_back(bucket);
        }
    }

    /// Serves the wait queues of these buckets and of all that are due, in order. Then it notifies those who watch them.
    pub(in crate::limiter) fn serve_due(&mut self, freed_buckets: Vec<Slot<Bucket>>, cx: &mut Context) {
        self.serve_due_after_owners(freed_buckets, None, cx);
    }

    /// The same, if the queue has [no items that go before](super::owners_first) the waiter `cleared`.
    fn serve_due_after_owners(
        &mut self,
        freed_buckets: Vec<Slot<Bucket>>,
        cleared: Option<WaiterId>,
        cx: &mut Context,
    ) {
        freed_buckets.into_iter().for_each(|bucket| self.mark_due(bucket));
        while let Some(bucket) = self.due_buckets.pop_front() {
            self.line(bucket).is_due = false;
            if self.buckets.get(bucket).used == 0 {
                // Its rule may be going.
                self.stop_keeping(bucket, cx);
            }
            self.serve_line(bucket, cleared, cx);
            self.notify_watchers(bucket);
            self.notify_shares(bucket);
            self.await_capacity_for_shares(bucket, cx);
            self.await_capacity_if_needed(bucket, cx);
            self.drop_if_unused(bucket);
        }
    }

    fn serve_line(&mut self, bucket: Slot<Bucket>, cleared: Option<WaiterId>, cx: &mut Context) {
        while let Some((id, slot)) = self.next_in_line(bucket, cx.now_ms) {
            self.spend_on_shares(bucket, cx);
            if cx.work.is_spent() || self.has_owner_to_try(bucket, cx) {
                return self.serve_later(bucket, cx);
            }
            let waiter = self.waiter(slot);
            if waiter.kind != WaiterKind::Claim && !cx.callers.is_here(id) {
                // Its caller has a moment to come back.
                return;
            }
            if self.waits_for_recheck(slot, cx) || cleared != Some(id) && self.waits_for_owners(slot, Some(bucket), cx)
            {
                return self.serve_later(bucket, cx);
            }
            let target = self.target_of_waiter(waiter, cx.now_ms);
            cx.work.spend(COST_OF_TRY + COST_OF_LIMIT * target.limits.len());
            match self.where_to_wait(&target, id) {
                // The recheck serves it, and then this wait queue.
                Some(blocked_by) if blocked_by.bucket == Some(bucket) && blocked_by.is_behind_unchecked(id) => return,
                Some(blocked_by) => {
                    self.note_unused_turn((slot, &target), bucket, cx);
                    self.leave_lines(slot);
                    self.wait_for(slot, &target, blocked_by, cx);
                }
                None if self.waiter(slot).kind == WaiterKind::Claim => {
                    self.expect_more_owners(slot, bucket, cx);
                    return self.report_ready_claim(slot);
                }
                None => {
                    self.leave_lines(slot);
                    self.grant(slot, &target, cx);
                }
            }
        }
    }

    /// The first in the wait queue, if the bucket has capacity for it or can never have.
    pub(super) fn next_in_line(&self, bucket: Slot<Bucket>, now_ms: u64) -> Option<(WaiterId, Slot<Waiter>)> {
        let bucket = self.buckets.get(bucket);
        let line = bucket.line.as_deref().filter(|_| !self.rule_set.is_share(bucket.limit))?;
        let increment =
            || self.first_in_line(bucket, false, now_ms).filter(|(_, it)| !is_of_items(&self.waiter(*it).key_values));
        let first = self.first_entitled_before(bucket, false, now_ms);
        let other = first.is_none().then(increment).flatten();
        let entitled = first.or_else(|| other.is_none().then(|| self.first_entitled(bucket, now_ms)).flatten());
        let (age, slot) = entitled.or(other).or_else(|| self.first_in_line(bucket, true, now_ms))?;
        let (waiter, amount, terms) =
            (self.waiter(slot), self.wanted(slot, bucket.limit), self.rule_set.terms(bucket.limit));
        let share = entitled.and_then(|_| waiter.lines.as_ref()?.share);
        let request = Requester {
            age,
            increment: (!is_of_items(&waiter.key_values)).then_some(amount),
            share,
            protected: self.protected_in(bucket),
            now_ms,
        };
        let taken = self.unavailable_in(bucket, request.increment.is_none(), now_ms)
            + self.reserved_against((line, bucket.limit), request).amount;
        (!terms.denies() || terms.fits(taken, amount) || !terms.could_fit(amount)).then_some((age, slot))
    }

    /// Leaves a wait queue to a job, because the entry has no time left, or the items of a share go first.
    pub(in crate::limiter) fn serve_later(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        let row = self.line_row(bucket);
        if let Some(line) = self.lines.get_mut(row) {
            line.is_unserved = true;
        }
        cx.jobs.add(Job::LimitLine(row.tag()));
    }

    /// Continues with a wait queue that an earlier entry had no time for. `is_cleared` says that the queue has no item of
    /// [`Limiter::owners_passed_in_line`] to hand out.
    pub(crate) fn continue_line(&mut self, row: Slot<LineRow>, is_cleared: bool, cx: &mut Context) {
        cx.jobs.remove(Job::LimitLine(row.tag()));
        let Some(line) = self.lines.get_mut(row) else { return };
        line.is_unserved = false;
        let (limit, values) = (line.limit, line.values.clone());
        let bucket = self.buckets.find_or_create(limit, &values);
        let cleared = self.next_in_line(bucket, cx.now_ms).map(|(id, _)| id).filter(|_| is_cleared);
        self.serve_due_after_owners(vec![bucket], cleared, cx);
    }

    /// Does a waiting increment, which is in no wait queue any more and which nothing blocks.
    fn grant(&mut self, slot: Slot<Waiter>, target: &Target, cx: &mut Context) {
        let waiter @ Waiter { id, kind, .. } = self.waiter(slot);
        let WaiterKind::Increment { hold_ttl_ms, entropy, owner, .. } = kind.clone() else { return };
        let increment = PendingIncrement { demand: waiter.demand(), hold_ttl_ms, entropy, age: *id, owner };
        let reply = match self.admit(target, increment, cx) {
            Ok(incremented) => Ok(crate::limiter::Outcome::Incremented(incremented).into()),
            Err(error) => Err(error.into()),
        };
        self.end_wait(slot, reply, cx);
    }

    /// Removes a waiting increment, which is in no wait queue any more, with its final answer.
    fn end_wait(&mut self, slot: Slot<Waiter>, reply: Reply, cx: &mut Context) {
        let Some(waiter) = self.remove_waiter(slot, cx) else { return };
        if let WaiterKind::Increment { deadline_ms, .. } = waiter.kind {
            // While this very deadline is being fired, it is not set.
            if cx.timers.is_set(deadline_ms, Timer::IncrementWait(slot.tag())) {
                cx.timers.clear(deadline_ms, Timer::IncrementWait(slot.tag()));
            }
            cx.resolve(waiter.id, reply);
        }
    }

    pub(in crate::limiter) fn remove_waiter(&mut self, slot: Slot<Waiter>, cx: &mut Context) -> Option<Waiter> {
        let waiter = self.waiters.remove(slot)?;
        cx.timers.reset(Timer::Keeping(slot.tag()), waiter.keeps_until_ms, None);
        self.waiters_by_age.remove(&waiter.id);
        Some(waiter)
    }

    /// Ends the wait of an increment whose deadline has come.
    pub(crate) fn wait_expired(&mut self, slot: Slot<Waiter>, cx: &mut Context) {
        if let Some(waiter) = self.waiters.get(slot) {
            self.refuse_wait(waiter.id, Refusal::from, cx);
        }
    }

    /// When a wait times out, and its timer. `None` if it is not a waiting increment.
    pub(crate) fn deadline_of(&mut self, waiter: WaiterId) -> Option<(&mut u64, Timer)> {
        let slot = self.waiters.slot(&waiter)?;
        let WaiterKind::Increment { deadline_ms, .. } = &mut self.waiters.get_mut(slot)?.kind else { return None };
        Some((deadline_ms, Timer::IncrementWait(slot.tag())))
    }

    /// Ends a wait because a limit is reached. Does nothing if it is not a waiter of the Limiter.
    pub(crate) fn refuse_wait(&mut self, id: WaiterId, refusal: impl FnOnce(Error) -> Refusal, cx: &mut Context) {
        let Some(slot) = self.waiters.slot(&id) else { return };
        let waiter = self.waiter(slot).clone();
        self.leave_lines(slot);
        let target = self.target_of_waiter(&waiter, cx.now_ms);
        let mut denial = self.denial(&target, cx);
        if let Error::LimitReached { denied_by, .. } = &mut denial
            && denied_by.is_empty()
            && let Some(lines) = waiter.lines
            && let Some(applied) = target.limits.iter().find(|applied| applied.limit == lines.blocked_by)
        {
            // Nothing blocks a new increment now: only this waiter was in the wait queue, or its limit changed. Name that
            // limit.
            let mut budget = DetailBudget::default();

            denied_by.push(self.describe_blocking(*applied, &target, cx.now_ms, &mut budget));
        }
        self.end_wait(slot, Err(refusal(denial)), cx);
        self.serve_due(Vec::new(), cx);
    }

    /// Cancels a wait. Does nothing if it is not a waiter of the Limiter.
    pub(crate) fn cancel_wait(&mut self, waiter: WaiterId, why: &Refusal, cx: &mut Context) {
        if self.forget_caller(waiter, why, cx) {
            return;
        }
        if let Some(slot) = self.waiters.slot(&waiter) {
            self.leave_lines(slot);
            self.end_wait(slot, Err(why.clone()), cx);
            self.serve_due(Vec::new(), cx);
        }
    }

    /// Undoes an increment whose answer did not reach the caller, and which gave its counter this revision. Returns whether any of it was left.
    pub(crate) fn undo_lost_answer(
        &mut self,
        counter: (Id, Revision),
        added: &Demand,
        hold: Option<Id>,
        cx: &mut Context,
    ) -> bool {
        match hold {
            Some(hold) => self.release_if_held(hold, cx).is_some(),
            None => self.undo_increment(counter, added, cx),
        }
    }

    fn undo_increment(&mut self, (counter, revision): (Id, Revision), added: &Demand, cx: &mut Context) -> bool {
        let Some(slot) = self.counters.rows.slot(&counter) else { return false };
        // Less may be left if a request has set the counter or decremented it since.
        let row = self.counters.row(slot);
        let left = Demand { weight: added.weight.min(row.free), costs: added.costs.within(&row.free_costs) };
        let is_left = left.weight > 0 && row.free_since <= revision;
        if is_left {
            let freed_buckets = self.subtract(slot, Amounts::free(left), cx);
            self.serve_due(freed_buckets, cx);
        }
        is_left
    }

    /// Rebuilds the wait queues after a restore. The rules are there already.
    pub(in crate::limiter) fn rebuild_lines(&mut self, cx: &mut Context) {
        let rows: Vec<_> = self.lines.iter().map(|(row, _)| row).collect();
        for row in rows {
            let Some(line) = self.lines.get(row) else { continue };
            let is_unserved = line.is_unserved;
            cx.timers.reset(Timer::Reclaimed(row.tag()), None, line.kept_until_ms);
            let bucket = self.buckets.find_or_create(line.limit, &line.values);
            self.line(bucket).row = Some(row);
            if is_unserved {
                cx.jobs.add(Job::LimitLine(row.tag()));
            }
        }
        let slots: Vec<_> = self.waiters.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            let Waiter { id, key_values, kind, lines, keeps_until_ms, .. } = self.waiter(slot).clone();
            cx.timers.reset(Timer::Keeping(slot.tag()), None, keeps_until_ms);
            self.waiters_by_age.insert(id, slot);
            if let WaiterKind::Increment { deadline_ms, within, .. } = kind {
                cx.links.add(id, &within);
                cx.callers.add(id);
                cx.timers.set(deadline_ms, Timer::IncrementWait(slot.tag()));
            }
            let Some(lines) = lines else { continue };
            if lines.is_kept {
                self.link_kept_claim(slot);
                continue;
            }
            let bucket = self.bucket_of_limit(lines.blocked_by, &key_values);
            if lines.can_ever_fit {
                self.block_in(bucket, slot, lines.share.is_some());
            } else {
                self.line(bucket).can_never_fit.insert(id, slot);
            }
            for limit in lines.also_needs {
                let (bucket, amount) = (self.bucket_of_limit(limit, &key_values), self.wanted(slot, limit));
                self.line(bucket).blocked_elsewhere.insert(id, amount);
            }
            for limit in lines.yields_under {
                let bucket = self.bucket_of_limit(limit, &key_values);
                self.line(bucket).yielding.insert(id);
            }
            if let Some(share) = lines.share {
                let bucket = self.bucket_of_limit(share, &key_values);
                self.block_in(bucket, slot, true);
            }
        }
    }
}
