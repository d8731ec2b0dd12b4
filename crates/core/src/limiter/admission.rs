//! Whether the limits allow an increment. The same code decides for new requests, for waiters, for claims of the queue,
//! and for `explain`.

pub(super) mod claim;
pub(super) mod crowded_out;
pub(super) mod denial;
pub(super) mod fairness;
pub(super) mod flow;
pub(super) mod loan_reports;
pub(super) mod loans;
pub(super) mod owner_demand;
pub(super) mod owners_first;
pub(super) mod preemption;
pub(super) mod reclaimed;
pub(super) mod shares;
pub(super) mod starving;
pub(super) mod unchecked;
pub(super) mod wait;
pub(super) mod waiting_items;
pub(super) mod watch;
pub(super) mod whole_buckets;

use willow_model::{Id, KeyValues};

use super::{
    Blocking, BucketId, Demand, Error, HoldView, Incremented, Limiter, RuleMode,
    admission::{
        denial::DetailBudget,
        fairness::{NEWCOMER, Reserved},
    },
    state::{
        bucket::{Bucket, pairs, values_of},
        counters::Amounts,
        rows::{Counter, Hold, HoldCharge, LimitRef},
        stage::CounterVersion,
        target::{AppliedLimit, Target},
    },
};
use crate::{Context, Feature, WaiterId, context::timer::Timer, limits, table::Slot};

/// An increment that is to be done.
#[derive(Clone, Debug)]
pub(super) struct PendingIncrement {
    pub(super) demand: Demand,
    pub(super) hold_ttl_ms: Option<u64>,
    /// Becomes the id of the hold.
    pub(super) entropy: u128,
    /// The waiter that it was, or [`NEWCOMER`].
    pub(super) age: WaiterId,
    /// Who gets the hold.
    pub(super) owner: Option<Box<str>>,
}

impl Limiter {
    /// Finds a counter and all limits that apply to it, with what counts under them now.
    pub(super) fn target(&self, key_values: &KeyValues, now_ms: u64) -> Target {
        let id = Counter::id_of(key_values);
        let mut target = match self.counters.rows.slot(&id) {
            Some(slot) => self.target_of_counter(id, key_values.clone(), slot),
            None => self.target_of_new_counter(id, key_values.clone(), CounterVersion::NEW),
        };
        target.now_ms = now_ms;
        if self.rule_set.has_bucket_rows() {
            self.look_up_starts(&mut target, now_ms);
        }
        target
    }

    /// The same, with what a request would count under each limit.
    pub(super) fn target_for(&self, key_values: &KeyValues, demand: &Demand, now_ms: u64) -> Target {
        let mut target = self.target(key_values, now_ms);
        for applied in &mut target.limits {
            applied.requested = self.needed(applied.limit, demand);
        }
        self.find_unchecked(&mut target, demand);
        target
    }

    /// The capacity that a request needs under a limit. With 0, the limit does not concern it.
    pub(in crate::limiter) fn needed(&self, limit: LimitRef, demand: &Demand) -> u64 {
        self.rule_set.unit(limit).map_or(demand.weight, |unit| self.needed_of(limit, demand.costs.get(unit)))
    }

    /// A cost of 0 is an estimate of usage that is reported afterwards. So it passes a rate limit only if 1 would.
    pub(in crate::limiter) fn needed_of(&self, limit: LimitRef, cost: Option<u64>) -> u64 {
        let is_budget = || !self.ignores_zero_costs && self.rule_set.terms(limit).limit.per_ms().is_some();
        cost.map_or(0, |cost| if cost == 0 { is_budget().into() } else { cost })
    }

    fn target_of_counter(&self, id: Id, key_values: KeyValues, slot: Slot<Counter>) -> Target {
        let applied = |bucket: &Slot<Bucket>| AppliedLimit::new(self.buckets.get(*bucket).limit, Some(*bucket));
        let mut limits: Vec<AppliedLimit> = self.counters.buckets_of(slot).iter().map(applied).collect();
        if self.rule_set.changing > 0 {
            let all: Vec<LimitRef> = limits.iter().map(|applied| applied.limit).collect();
            let in_force = self.rule_set.which_are_in_force(&all);
            limits.iter_mut().zip(in_force).for_each(|(applied, is_in_force)| applied.is_in_force = is_in_force);
        }
        Target { id, key_values, counter: Some(slot), limits, values: Vec::new(), now_ms: 0 }
    }

    /// The same for a counter that is counted in no buckets yet.
    pub(super) fn target_of_new_counter(&self, id: Id, key_values: KeyValues, counter: CounterVersion) -> Target {
        let limits = self.rule_set.limits_of(&key_values, counter);
        let mut applied = Vec::with_capacity(limits.len());
        let mut values = Vec::new();
        if !limits.is_empty() {
            let pairs = pairs(&key_values);
            values.reserve(limits.len() * 32);
            for (limit, is_in_force) in limits {
                let start = values.len();
                values_of(self.rule_set.pattern(limit), &pairs, &mut values);
                let bucket = self.buckets.find(limit, &values[start..]);
                applied.push(AppliedLimit { is_in_force, end: values.len(), ..AppliedLimit::new(limit, bucket) });
            }
        }
        Target { id, key_values, counter: None, limits: applied, values, now_ms: 0 }
    }

    fn look_up_starts(&self, target: &mut Target, now_ms: u64) {
        let mut start = 0;
        for applied in &mut target.limits {
            let values = &target.values[std::mem::replace(&mut start, applied.end)..applied.end];
            let values = applied.bucket.map_or(values, |bucket| &self.buckets.get(bucket).values);
            applied.begun = self.begun(applied.limit, values, now_ms);
            let running = applied.bucket.map_or(0, |bucket| self.buckets.get(bucket).used);
            applied.allowance = self.allowance(applied.limit, values, running, now_ms);
        }
    }

    /// What counts under the limit now.
    pub(super) fn used(&self, applied: AppliedLimit) -> u128 {
        applied.begun.unwrap_or_else(|| applied.bucket.map_or(0, |bucket| self.buckets.get(bucket).used))
    }

    /// The waiters that go before a request which comes now, and the capacity that is kept for them.
    pub(super) fn waiters_ahead(&self, target: &Target, applied: AppliedLimit) -> Reserved {
        let line = applied.bucket.and_then(|bucket| self.buckets.get(bucket).line.as_deref());
        line.filter(|_| applied.requested > 0).map_or_else(Reserved::default, |line| {
            let reserved = self.reserved_under(target, applied, NEWCOMER);
            if !self.is_behind(target, applied, NEWCOMER) {
                return reserved;
            }
            Reserved { amount: u64::MAX.into(), waiters: reserved.waiters + line.blocked_here.len().max(1) }
        })
    }

    /// How many go before a waiter of this age, for an answer that explains this. Of a long wait queue, only the head counts.
    pub(super) fn count_older_waiters(&self, applied: AppliedLimit, age: WaiterId) -> u32 {
        let line = applied.bucket.and_then(|bucket| self.buckets.get(bucket).line.as_deref());
        let older = line.map_or(0, |line| {
            line.blocked_here.range(..age).take(limits::READ_ROWS).count() + line.kept.kept_from(age).1
        });
        u32::try_from(older).unwrap_or(u32::MAX)
    }

    /// Whether the limit allows the request of a waiter of this age, or of a [`NEWCOMER`].
    pub(super) fn allows(&self, target: &Target, applied: AppliedLimit, age: WaiterId) -> bool {
        let terms = self.rule_set.terms(applied.limit);
        if !applied.is_in_force || !terms.denies() || applied.requested == 0 {
            return !applied.is_behind_unchecked(age);
        }
        let taken = self.used(applied) + self.withheld_from(applied.limit, &target.key_values, age);
        applied.allowance > 0
            && terms.fits(taken + self.reserved_under(target, applied, age).amount, applied.requested)
            && !self.is_behind(target, applied, age)
    }

    /// The first limit that blocks the request.
    pub(super) fn first_blocking(&self, target: &Target, age: WaiterId) -> Option<AppliedLimit> {
        target.limits.iter().copied().find(|applied| !self.allows(target, *applied, age))
    }

    /// Does an increment that nothing blocks. Also counts what shadow rules would have denied.
    pub(super) fn admit(
        &mut self,
        target: &Target,
        increment: PendingIncrement,
        cx: &mut Context,
    ) -> Result<Incremented, Error> {
        let demand = increment.demand.clone();
        self.check_sum(target, &demand)?;
        self.note_overtaking(&target.limits, increment.age, cx);
        self.use_reclaimed(target, cx);
        self.note_overtaken_watches(&target.limits, cx);
        target.limits.iter().for_each(|applied| self.note_long_window(target, *applied, cx));
        let shadow_denied_by = self.count_shadow_denials(target, cx);
        let part = if increment.hold_ttl_ms.is_some() { Amounts::held } else { Amounts::free };
        let slot = self.add(target, part(demand.clone()), cx);
        let windows = self.note_start(slot, &demand, increment.hold_ttl_ms.is_some(), cx);
        let hold = self.store_hold(slot, increment, windows, cx);
        let Demand { weight: amount, costs } = demand;
        Ok(Incremented { counter: self.counter_view(slot), amount, hold, shadow_denied_by, costs })
    }

    /// # Errors
    /// If the counter would need more than 64 bits, or would have too many units.
    pub(super) fn check_sum(&self, target: &Target, demand: &Demand) -> Result<(), Error> {
        let Some(slot) = target.counter else { return Ok(()) };
        let counter = self.counters.row(slot);
        counter.free.checked_add(counter.held).and_then(|sum| sum.checked_add(demand.weight)).ok_or(Error::Overflow)?;
        if demand.costs.is_empty() {
            return Ok(());
        }
        let mut costs = counter.total().costs;
        costs.add(&demand.costs);
        if costs.iter().len() > limits::UNITS_PER_COUNTER {
            let bounds = format!("at most {} different units in one counter", limits::UNITS_PER_COUNTER);
            return Err(Error::OutOfBounds { field: "costs".into(), bounds: bounds.into() });
        }
        if costs.iter().any(|(_, sum)| sum == u64::MAX) { Err(Error::Overflow) } else { Ok(()) }
    }

    /// The shadow limits that would have denied the increment. Each of their rules counts one denial.
    pub(super) fn count_shadow_denials(&mut self, target: &Target, cx: &mut Context) -> Vec<Blocking> {
        if self.rule_set.shadows == 0 {
            return Vec::new();
        }
        let past = |applied: &&AppliedLimit| {
            let terms = self.rule_set.terms(applied.limit);
            applied.is_in_force
                && terms.mode == RuleMode::Shadow
                && !terms.fits(self.used(**applied), applied.requested)
        };
        let past: Vec<AppliedLimit> = target.limits.iter().filter(past).copied().collect();
        self.add_shadow_denials(past.iter().copied());
        let mut budget = DetailBudget::within(&cx.work);
        let describe = |applied| self.describe_blocking(applied, target, cx.now_ms, &mut budget);
        let denials = past.into_iter().map(describe).collect();
        budget.spend(&mut cx.work);
        denials
    }

    /// Counts one denial for each rule of these limits.
    pub(super) fn add_shadow_denials(&mut self, exceeded: impl Iterator<Item = AppliedLimit>) {
        let mut rules: Vec<_> = exceeded.map(|applied| self.rule_set.rule_of(applied.limit)).collect();
        rules.sort_unstable();
        rules.dedup();
        for rule in rules {
            if let Some(rule) = self.rule_set.rules.get_mut(rule) {
                rule.shadow_denials = rule.shadow_denials.saturating_add(1);
            }
        }
    }

    fn store_hold(
        &mut self,
        counter: Slot<Counter>,
        increment: PendingIncrement,
        windows: Box<[Id]>,
        cx: &mut Context,
    ) -> Option<HoldView> {
        let PendingIncrement { demand: Demand { weight: amount, costs }, hold_ttl_ms, entropy, owner, .. } = increment;
        let ttl_ms = hold_ttl_ms?;
        let mut id = Id::from_u128(entropy);
        while self.counters.holds.slot(&id).is_some() {
            // Entropy should never repeat. If it does, the hold gets another id.
            id = Id::derive(willow_model::Kind::Hold, Some(id), &cx.revision().0.to_be_bytes());
        }
        let expires_ms = cx.after(ttl_ms);
        let since_ms = cx.has(Feature::HoldStartTimes).then_some(cx.now_ms);
        let is_charged = !windows.is_empty() && cx.has(Feature::NamedCosts);
        let charged = is_charged.then(|| Box::new(HoldCharge { windows, at_ms: cx.after(0), at: cx.next_revision() }));
        let hold =
            Hold { id, counter, amount, ttl_ms, expires_ms, give_back_ms: None, owner, since_ms, costs, charged };
        let hold = self.counters.holds.insert(hold);
        self.counters.holds_by_end.insert((counter, expires_ms, hold));
        cx.timers.set(expires_ms, Timer::Hold(hold.tag()));
        Some(HoldView { id, expires_in_ms: ttl_ms })
    }

    /// Computes the id by which the queue knows a bucket.
    pub(super) fn derive_bucket_id(&self, limit: LimitRef, values: &[u8]) -> BucketId {
        let (parent, epoch) = match limit {
            LimitRef::Rule(slot) => (self.rule_set.rule(slot).id, self.rule_set.rule(slot).epoch),
            // A new override may replace the limit to which a share belongs.
            LimitRef::Override(slot) if self.rule_set.is_share(limit) => {
                let share = self.rule_set.override_(slot);
                (share.id, self.rule_set.rule(share.rule).epoch)
            }
            LimitRef::Override(slot) => (self.rule_set.override_(slot).id, willow_model::Revision(0)),
        };
        let mut bytes = epoch.0.to_be_bytes().to_vec();
        bytes.extend_from_slice(values);
        Id::derive(willow_model::Kind::Bucket, Some(parent), &bytes)
    }
}
