//! When a waiter keeps the capacity of its other limits, while it waits for one.
//!
//! Nobody knows how long the work in its way will run, and what is kept is idle for that long. So it yields until it has *come back* to the
//! limit that blocks it: that limit has had capacity for it, which it has lost while it waited for another.
//!
//! | The waiter | Keeps the others |
//! |---|---|
//! | any | after two unused turns there, if it is the first in the wait queue |
//! | has lost a loan to other partitions, and *starves*: the lender keeps its loans | after one |
//! | has lost the capacity of a window of more than a minute | after one |
//! | has lost the capacity of a window three times, and *insists* on it | after one, and there also the faster ones |
//! | waits for borrowers, who are preempted only while its other limits have capacity | after [`limits::OVERTAKING_MAX`] have overtaken it |
//!
//! Before [`Feature::BestItemFirst`], the last line holds for all.
//!
//! **No deadlock.** The work in its way may need one of the kept limits to end. So while it waits for a concurrency limit, it keeps them only a little
//! longer than its earlier waits there have taken, and then yields until its next turn. That time grows until it outlasts the jobs under that limit.
//! What the owner of a share reserves to reclaim its guarantee has no such timeout.

use willow_model::bugs::{self, Bug};

use crate::{
    Context, Feature, WaiterId,
    context::timer::Timer,
    limiter::{
        Demand, Limit, Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, LimitWait, LineRow, Waiter, WaiterKind},
            target::{AppliedLimit, Target},
        },
    },
    limits,
    table::Slot,
};

/// To insist can keep other limits idle for as long as the window, so it must have had the capacity this often.
const WINDOW_TURNS: usize = 3;

/// The unused turns after which a waiter reserves its other limits. With one, most requests of a busy tenant would keep a shared limit idle for the length of a job.
const TURNS_TO_KEEP: u8 = 2;
/// Such a reservation times out after this, plus 1.5 times its longest wait.
const KEEP_MIN_MS: u64 = 1000;

/// What a waiter has under a limit while another one blocks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Yields,
    /// It reserves after it has been overtaken often enough.
    Counts,
    Reserves,
}

impl Waiter {
    pub(super) fn stop_keeping(&mut self, now_ms: u64) {
        self.keeps_until_ms = None;
        if let Some(wait) = self.waits.last_mut() {
            // It may have caused the delay itself, so only what comes from now on makes its longest wait longer.
            (wait.keeps_others, wait.since_ms) = (false, now_ms.saturating_sub(wait.longest_ms));
        }
    }

    /// Also if it insists on a window, or has lost a long one.
    fn starves(&self) -> bool {
        self.starves_since_ms.is_some()
            || self.unused_windows_ms.iter().any(|ms| self.insists_on(*ms) || Limit::is_long_window(*ms))
    }

    fn insists_on(&self, window_ms: u64) -> bool {
        self.unused_windows_ms.iter().filter(|it| **it == window_ms).count() >= WINDOW_TURNS
    }
}

impl Limiter {
    /// A waiter that is in no wait queue is about to wait for this limit.
    pub(super) fn note_wait(
        &mut self,
        slot: Slot<Waiter>,
        target: &Target,
        blocked_by: AppliedLimit,
        cx: &mut Context,
    ) {
        let has_moved = self.waiter(slot).waits.last().is_none_or(|last| last.limit != blocked_by.limit);
        if self.has_plain_wait_queues || target.limits.len() < 2 || !has_moved {
            return;
        }
        let (limit, came_first) = (blocked_by.limit, !self.is_behind(target, blocked_by, self.waiter(slot).id));
        let has_window = self.rule_set.terms(limit).limit.per_ms().is_some();
        let Some(waiter) = self.waiters.get_mut(slot) else { return };
        let before = waiter.waits.iter().find(|wait| wait.limit == limit);
        let (unused_turns, longest_ms) = before.map_or((0, 0), |wait| (wait.unused_turns, wait.longest_ms));
        let keeps_others = came_first && unused_turns >= TURNS_TO_KEEP - u8::from(waiter.starves());
        waiter.waits.retain(|wait| wait.limit != limit && target.limits.iter().any(|it| it.limit == wait.limit));
        waiter.waits.push(LimitWait { limit, unused_turns, came_first, keeps_others, since_ms: cx.now_ms, longest_ms });
        let lasts = keeps_others && !has_window && !bugs::is_on(Bug::ReservationDeadlocks);
        let until_ms = lasts.then(|| cx.after(longest_ms.saturating_add(longest_ms / 2 + KEEP_MIN_MS)));
        cx.timers.reset(Timer::Keeping(slot.tag()), std::mem::replace(&mut waiter.keeps_until_ms, until_ms), until_ms);
    }

    /// Its positions under all other limits that can deny it.
    pub(super) fn positions_beside(
        &self,
        slot: Slot<Waiter>,
        target: &Target,
        blocked_by: AppliedLimit,
    ) -> Vec<(AppliedLimit, Position)> {
        let waiter = self.waiter(slot);
        let has_come_back = waiter.waits.last().is_some_and(|wait| wait.limit == blocked_by.limit && wait.keeps_others);
        let reclaims = self.can_reclaim(target, blocked_by);
        let counts = self.has_plain_wait_queues
            || reclaims && !bugs::is_on(Bug::OwnerWaitsForOneLimit)
            || bugs::is_on(Bug::ReservesWhileBlocked);
        // What borrowers have given back must not be lent again while its owner gets a loan, or reclaims another share.
        let is_given_back = |other: AppliedLimit| {
            self.can_reclaim(target, other)
                && (reclaims || self.is_global(blocked_by.limit) && self.was_reclaimed(other, target.now_ms))
        };
        let position = |other: AppliedLimit| {
            if self.is_slower(blocked_by.limit, other.limit) && !self.insists_on(waiter.id, blocked_by.limit) {
                Position::Yields
            } else if has_come_back || is_given_back(other) {
                Position::Reserves
            } else if counts {
                Position::Counts
            } else {
                Position::Yields
            }
        };
        self.enforced(target).filter(|it| it.limit != blocked_by.limit).map(|it| (it, position(it))).collect()
    }

    /// A bucket has capacity for a waiter, but another one blocks it.
    pub(super) fn note_unused_turn(
        &mut self,
        (slot, target): (Slot<Waiter>, &Target),
        bucket: Slot<Bucket>,
        cx: &Context,
    ) {
        let limit = self.buckets.get(bucket).limit;
        let present = self.waiters.get_mut(slot).and_then(|waiter| waiter.waits.last_mut());
        if let Some(wait) = present.filter(|wait| wait.limit == limit) {
            wait.unused_turns = wait.unused_turns.saturating_add(wait.came_first.into());
            // Behind others, it has also waited for their jobs.
            let waited_ms = if wait.came_first { cx.now_ms.saturating_sub(wait.since_ms) } else { 0 };
            wait.longest_ms = wait.longest_ms.max(waited_ms);
        }
        if !cx.has(Feature::BestItemFirst) || bugs::is_on(Bug::LoansNeverMeet) {
            return;
        }
        let (is_global, window_ms) = (self.is_global(limit), self.rule_set.terms(limit).limit.per_ms());
        let loans_needed = self.enforced(target).filter(|applied| self.is_global(applied.limit)).count();
        let Some(waiter) = self.waiters.get_mut(slot) else { return };
        if is_global || waiter.kind == WaiterKind::Claim {
            waiter.unused_windows_ms.extend(window_ms.filter(|ms| !waiter.insists_on(*ms)));
        }
        waiter.loans = waiter.loans.saturating_add(is_global.into());
        if waiter.loans as usize >= loans_needed.max(2) {
            waiter.starves_since_ms.get_or_insert(cx.now_ms);
        }
    }

    /// A starving claim that the same limit still blocks. It must stay there, because the lender decides by that limit who may pass it.
    pub(super) fn still_starving(&self, claim: WaiterId, demand: &Demand, now_ms: u64) -> Option<Slot<Waiter>> {
        let slot = self.waiters.slot(&claim).filter(|_| !self.unanswered_claims.contains(&claim))?;
        let waiter = Some(self.waiter(slot)).filter(|it| it.starves_since_ms.is_some() && it.demand() == *demand)?;
        let blocked_by = waiter.lines.as_ref().filter(|lines| !lines.is_kept)?.blocked_by;
        let target = self.target_of_waiter(waiter, now_ms);
        target.limits.iter().any(|it| it.limit == blocked_by && !self.allows(&target, *it, claim)).then_some(slot)
    }

    /// Whether all limits of a claim have [long windows](Limit::has_long_window).
    pub(crate) fn needs_only_long_windows(&self, claim: WaiterId, now_ms: u64) -> bool {
        let target = self.waiters.by_key(&claim).map(|waiter| self.target_of_waiter(waiter, now_ms));
        target.is_some_and(|it| self.enforced(&it).all(|it| self.rule_set.terms(it.limit).limit.has_long_window()))
    }

    pub(super) fn insists_on(&self, waiter: WaiterId, limit: LimitRef) -> bool {
        let window_ms = self.rule_set.terms(limit).limit.per_ms();
        window_ms.is_some_and(|ms| self.waiters.by_key(&waiter).is_some_and(|it| it.insists_on(ms)))
    }

    /// Keeps capacity for a waiter that is blocked elsewhere, and so for all older ones, as if it had been overtaken often enough.
    pub(super) fn reserve_at_once(&mut self, waiter: WaiterId, bucket: Slot<Bucket>) {
        let (younger, row) = (WaiterId(waiter.0 + 1), self.line_row(bucket));
        let Some(LineRow { overtook, .. }) = self.lines.get_mut(row) else { return };
        overtook.retain(|age| *age > younger);
        overtook.resize(limits::OVERTAKING_MAX, younger);
        overtook.sort_unstable();
    }
}
