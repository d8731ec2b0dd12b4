//! Claims of the queue: each item in flight counts under the limits of its channel.
//!
//! ```text
//!  claim ──► nothing blocks it: counted
//!    ▲   └─► blocked by a bucket ──► the queue watches the bucket (see `watch`), and claims again when it has capacity
//!    │                           └─► or the claim joins the wait queue, like an increment: wait_to_claim
//!    ├────────────────────────────── take_ready_claims ◄── nothing blocks it any more
//!    └── its worker polls again ◄──── keep_claim ◄──┘
//! ```
//! A watch is enough for most channels. A claim that needs capacity under several limits may never find all of them with
//! capacity at the same moment. So it can wait in the wait queue, and capacity is kept for it.

use willow_model::{Id, KeyValues, limits::WEIGHT_UNIT};

use super::{denial::DetailBudget, fairness::NEWCOMER};
use crate::{
    Context, Feature, WaiterId,
    limiter::{
        BucketId, Costs, Demand, Limiter, Unit,
        state::{
            counters::Amounts,
            rows::{Counter, Waiter, WaiterKind, WaiterLines},
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
    types::limit::Blocking,
};

/// What an item needs of the limits before it can start.
pub(crate) struct Claim {
    /// The key values of its channel, and `_willow_queue_name`.
    pub(crate) counter: KeyValues,
    pub(crate) demand: Demand,
    /// The position of its channel in the wait queue, if it has one.
    pub(crate) waiter: Option<WaiterId>,
}

/// The bucket that blocks a claim, and what the claim needs there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Denied {
    pub(crate) bucket: BucketId,
    pub(crate) amount: u64,
    pub(crate) unit: Option<Unit>,
}

impl Limiter {
    /// Counts an item of this weight as in flight, or returns the bucket that blocks it. It never waits. On success, it returns the
    /// windows that have counted the item, for [`Limiter::refund_start`].
    ///
    /// The key values are those of the channel and `_willow_queue_name`. The weight becomes a part of
    /// `CounterView::held`. A claim that waited in the wait queue passes its `waiter`. It goes before all younger ones. If it is
    /// blocked all the same, it stays in the wait queue.
    pub(crate) fn claim(
        &mut self,
        key_values: &KeyValues,
        demand: &Demand,
        waiter: Option<WaiterId>,
        cx: &mut Context,
    ) -> Result<Box<[Id]>, Denied> {
        if let Some(slot) = waiter.and_then(|claim| self.still_starving(claim, demand, cx.now_ms)) {
            return Err(self.denial_of_waiting(slot));
        }
        let has_capacity = waiter.is_some_and(|claim| self.has_kept_capacity(claim, demand, cx.now_ms));
        let waiter = waiter.and_then(|waiter| Some((waiter, self.leave_lines_to_claim(waiter)?)));
        let target = self.target_for(key_values, demand, cx.now_ms);
        let age = waiter.map_or(NEWCOMER, |(waiter, _)| waiter);
        if let Some(applied) = self.first_blocking(&target, age).filter(|_| !has_capacity) {
            let Some((_, slot)) = waiter else {
                // It has to wait for a full bucket anyway, and reserves nothing in the others meanwhile.
                let longest = cx.has(Feature::BestItemFirst).then(|| {
                    let full = self.longest_full(&target).unwrap_or(applied);
                    self.blocking_before_loan(&target, full).unwrap_or(full)
                });
                return Err(self.denial_by(self.blocking_owner(&target).or(longest).unwrap_or(applied), &target, cx));
            };
            self.rejoin_lines(slot, key_values, demand, cx);
            let denied = self.denial_of_waiting(slot);
            self.serve_due(Vec::new(), cx);
            return Err(denied);
        }
        let mut windows = Box::default();
        if demand.weight > 0 {
            // Items cannot sum up to more than 64 bits: each is in memory, with a 32-bit weight.
            self.note_overtaking(&target.limits, age, cx);
            self.use_reclaimed(&target, cx);
            self.count_shadow_denials(&target, cx);
            let counter = self.add(&target, Amounts::held(demand.clone()), cx);
            windows = self.note_start(counter, demand, true, cx);
        }
        if let Some((_, slot)) = waiter {
            self.remove_waiter(slot, cx);
        }
        // The counter may have left some buckets, and the waiter its wait queues: others may have capacity now.
        self.serve_due(Vec::new(), cx);
        // In an older log, a lease has no field for them.
        Ok(if cx.has(Feature::UnstartedWork) { windows } else { Box::default() })
    }

    pub(super) fn denial_by(&mut self, applied: AppliedLimit, target: &Target, cx: &mut Context) -> Denied {
        let (bucket, unit) = (self.watched_id(applied, target, cx), self.rule_set.shared_unit(applied.limit).cloned());
        Denied { bucket, amount: applied.requested, unit }
    }

    /// Whether it is this bucket that a waiting claim has no capacity in.
    pub(crate) fn waits_for(&mut self, claim: WaiterId, bucket: BucketId) -> bool {
        let slot = self.waiters.slot(&claim).filter(|slot| self.waiter(*slot).lines.is_some() && !self.is_kept(claim));
        slot.is_some_and(|slot| self.denial_of_waiting(slot).bucket == bucket)
    }

    /// The smallest limit of each unit, and of [`WEIGHT_UNIT`], that does not allow so much at all. A limit of 0 on the weight is left
    /// out, because it stops all items alike.
    pub(crate) fn exceeded_limits(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> Costs {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        let exceeded = |applied: &AppliedLimit| {
            let terms = self.rule_set.terms(applied.limit);
            let spares_some = self.rule_set.unit(applied.limit).is_some()
                && applied.requested > 0
                && cx.has(Feature::OversizedRechecks);
            let most =
                terms.limit.most().filter(|most| (*most > 0 || spares_some) && !terms.could_fit(applied.requested))?;
            Some((self.rule_set.unit(applied.limit).unwrap_or(WEIGHT_UNIT), most))
        };
        target.limits.iter().filter(|applied| applied.is_in_force).filter_map(exceeded).collect()
    }

    /// The watched buckets in which a new claim would count, each with the amount. None if it would be blocked.
    pub(crate) fn watched_if_admitted(
        &self,
        key_values: &KeyValues,
        demand: &Demand,
        cx: &mut Context,
    ) -> Vec<(BucketId, u64)> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        if self.first_blocking(&target, NEWCOMER).is_some() {
            return Vec::new();
        }
        let watched = |(slot, amount)| {
            let line = self.buckets.get(slot).line.as_ref().filter(|_| self.is_watched(slot))?;
            Some((line.bucket_id?, amount))
        };
        self.competing_in(target.limits.iter(), cx).into_iter().filter_map(watched).collect()
    }

    /// Takes back the claim of an item that is no longer in flight, then serves those who wait for the capacity.
    pub(crate) fn release_claim(&mut self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) {
        let Some(slot) = self.counters.rows.slot(&Counter::id_of(key_values)) else {
            debug_assert!(demand.weight == 0, "what is released was claimed before");
            return;
        };
        let weight = demand.weight.min(self.counters.row(slot).held);
        if weight == 0 {
            return;
        }
        let freed_buckets = self.subtract(slot, Amounts::held(Demand::new(weight, &demand.costs)), cx);
        self.serve_due(freed_buckets, cx);
    }

    /// All limits that block a claim of this weight, to explain it. If it waits in the wait queue, only those before it go first.
    pub(crate) fn explain_claim(
        &self,
        key_values: &KeyValues,
        demand: &Demand,
        waiter: Option<WaiterId>,
        now_ms: u64,
    ) -> Vec<Blocking> {
        let (target, mut budget) = (self.target_for(key_values, demand, now_ms), DetailBudget::default());
        let Some(age) = waiter else { return self.describe_all_blocking(&target, now_ms, &mut budget) };
        let blocking = target.limits.iter().filter(|applied| !self.allows(&target, **applied, age));
        let describe = |applied: &AppliedLimit| Blocking {
            waiting: self.count_older_waiters(*applied, age),
            ..self.describe_blocking(*applied, &target, now_ms, &mut budget)
        };
        blocking.map(describe).collect()
    }

    /// Puts a claim into the wait queues of all its limits, at the position of a new id. No call waits for it, and it has no deadline. It may be ready at
    /// once: see [`Limiter::take_ready_claims`].
    pub(crate) fn wait_to_claim(&mut self, id: WaiterId, key_values: &KeyValues, demand: &Demand, cx: &mut Context) {
        let slot = self.waiters.insert(Waiter::new(id, key_values.clone(), demand.clone(), WaiterKind::Claim));
        self.waiters_by_age.insert(id, slot);
        self.join_lines(slot, cx);
    }

    /// Gives a waiting claim to another item. It keeps its position, and what it has gained by waiting.
    pub(crate) fn move_claim(&mut self, claim: WaiterId, key_values: &KeyValues, demand: &Demand, cx: &mut Context) {
        let Some(slot) = self.leave_lines_to_claim(claim) else { return };
        self.rejoin_lines(slot, key_values, demand, cx);
        self.serve_due(Vec::new(), cx);
    }

    /// Removes a waiting claim, ready or not, and serves others.
    pub(crate) fn cancel_claim(&mut self, waiter: WaiterId, cx: &mut Context) {
        let Some(slot) = self.waiters.slot(&waiter) else { return };
        self.unanswered_claims.remove(&waiter);
        self.leave_lines(slot);
        self.remove_waiter(slot, cx);
        self.serve_due(Vec::new(), cx);
    }

    /// Waiting claims that nothing blocks any more, since the last call, in order.
    ///
    /// The queue must answer each of them before the command ends, with [`Limiter::claim`], [`Limiter::keep_claim`] or
    /// [`Limiter::cancel_claim`]. Until then, no younger request gets the capacity.
    pub(crate) fn take_ready_claims(&mut self) -> Vec<WaiterId> {
        std::mem::take(&mut self.ready_claims)
    }

    /// Keeps the capacity of a ready claim until it is made or cancelled. Others get the rest. False if a limit blocks it after all, or
    /// none can. It must not wait anew then, because it might be ready again at once, and so on for ever.
    pub(crate) fn keep_claim(&mut self, claim: WaiterId, cx: &mut Context) -> bool {
        let Some(slot) = self.waiters.slot(&claim) else { return false };
        let target = self.target_of_waiter(self.waiter(slot), cx.now_ms);
        cx.work.spend(target.limits.len());
        let limits: Vec<_> = self.enforced(&target).map(|applied| applied.limit).collect();
        let is_ready = self.first_blocking(&target, claim).is_none();
        let Some((blocked_by, also_needs)) = limits.split_first().filter(|_| is_ready) else { return false };
        self.leave_lines_to_claim(claim);
        if let Some(waiter) = self.waiters.get_mut(slot) {
            waiter.lines = Some(WaiterLines {
                blocked_by: *blocked_by,
                can_ever_fit: true,
                also_needs: also_needs.into(),
                share: None,
                is_kept: true,
                yields_under: Box::default(),
            });
        }
        self.link_kept_claim(slot);
        self.serve_due(Vec::new(), cx);
        true
    }

    pub(crate) fn is_kept(&self, claim: WaiterId) -> bool {
        self.waiters.by_key(&claim).and_then(|waiter| waiter.lines.as_ref()).is_some_and(|lines| lines.is_kept)
    }

    /// Whether just this demand is kept for a claim, and still fits. Then no waiter goes first.
    fn has_kept_capacity(&self, claim: WaiterId, demand: &Demand, now_ms: u64) -> bool {
        let waiter = self.waiters.by_key(&claim).filter(|waiter| self.is_kept(claim) && waiter.demand() == *demand);
        waiter.is_some_and(|waiter| self.first_blocking(&self.target_of_waiter(waiter, now_ms), claim).is_none())
    }

    pub(in crate::limiter) fn link_kept_claim(&mut self, slot: Slot<Waiter>) {
        let Waiter { id, key_values, lines, .. } = self.waiter(slot).clone();
        for limit in lines.iter().flat_map(WaiterLines::limits) {
            let (bucket, amount) = (self.bucket_of_limit(limit, &key_values), self.wanted(slot, limit));
            self.line(bucket).kept.insert(id, amount);
        }
    }

    /// Tells the queue that nothing blocks this claim any more.
    pub(in crate::limiter) fn report_ready_claim(&mut self, slot: Slot<Waiter>) {
        let Waiter { id, key_values, lines, .. } = self.waiter(slot).clone();
        if !self.unanswered_claims.insert(id) {
            return;
        }
        // Until the queue answers, no younger request takes the capacity in any of its wait queues.
        for limit in lines.iter().flat_map(|lines| lines.limits().skip(1)) {
            let bucket = self.bucket_of_limit(limit, &key_values);
            let line = self.line(bucket);
            line.blocked_elsewhere.remove(&id);
            line.yielding.remove(&id);
            self.block_in(bucket, slot, false);
        }
        self.ready_claims.push(id);
    }

    /// Takes a waiting claim out of its wait queues, so that they do not block the claim itself.
    fn leave_lines_to_claim(&mut self, waiter: WaiterId) -> Option<Slot<Waiter>> {
        let slot = self.waiters.slot(&waiter)?;
        self.unanswered_claims.remove(&waiter);
        self.leave_lines(slot);
        Some(slot)
    }

    /// Puts a claim that was blocked after all back into its wait queues, at its old position.
    fn rejoin_lines(&mut self, slot: Slot<Waiter>, key_values: &KeyValues, demand: &Demand, cx: &mut Context) {
        if let Some(waiter) = self.waiters.get_mut(slot) {
            (waiter.key_values, waiter.amount, waiter.costs) =
                (key_values.clone(), demand.weight, demand.costs.clone());
        }
        self.join_lines(slot, cx);
    }

    /// What blocks a waiting claim.
    fn denial_of_waiting(&mut self, slot: Slot<Waiter>) -> Denied {
        let Waiter { key_values, lines, .. } = self.waiter(slot).clone();
        let lines = lines.expect("a claim that waits is in a line");
        let bucket = self.bucket_of_limit(lines.share.unwrap_or(lines.blocked_by), &key_values);
        let (amount, unit) =
            (self.wanted(slot, lines.blocked_by), self.rule_set.shared_unit(lines.blocked_by).cloned());
        Denied { bucket: self.bucket_id(bucket), amount, unit }
    }
}
