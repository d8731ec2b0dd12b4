//! Waiters that get the capacity of one limit, and lose it again and again while they wait for another.
//!
//! The reservations of [`super::wait`] prevent that, with two exceptions:
//!
//! | What it loses | To whom | Then |
//! |---|---|---|
//! | a loan | other partitions | It *starves*, and the lender keeps its loans. |
//! | the capacity of a window | increments, which pass claims, or other partitions | It *insists* on that window: it keeps its other positions while it waits there. |
//!
//! In both cases, it reserves at once wherever it has a position.

use willow_model::bugs::{self, Bug};

use crate::{
    Context, Feature, WaiterId,
    limiter::{
        Demand, Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, LineRow, Waiter, WaiterKind},
            target::Target,
        },
    },
    limits,
    table::Slot,
};

/// To insist can keep other limits idle for as long as the window, so it must have had the capacity this often.
const WINDOW_TURNS: usize = 3;

impl Waiter {
    /// Also if it insists on a window.
    pub(super) fn starves(&self) -> bool {
        self.starves_since_ms.is_some() || self.unused_windows_ms.iter().any(|ms| self.insists_on(*ms))
    }

    fn insists_on(&self, window_ms: u64) -> bool {
        self.unused_windows_ms.iter().filter(|it| **it == window_ms).count() >= WINDOW_TURNS
    }
}

impl Limiter {
    /// A bucket has capacity for a waiter, but another one blocks it.
    pub(super) fn note_unused_turn(
        &mut self,
        (slot, target): (Slot<Waiter>, &Target),
        bucket: Slot<Bucket>,
        cx: &Context,
    ) {
        if !cx.has(Feature::BestItemFirst) || bugs::is_on(Bug::LoansNeverMeet) {
            return;
        }
        let limit = self.buckets.get(bucket).limit;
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
