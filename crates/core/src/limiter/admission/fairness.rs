//! Who may overtake whom in a wait queue, and the capacity that is kept for those who were overtaken too often.
//!
//! The rules are explained in [`super::wait`] and [`super::starving`].

use crate::{
    Context, WaiterId,
    limiter::{
        Limiter,
        state::{
            bucket::{Among, Bucket, Line, pairs, values_of},
            rows::{LimitRef, LineRow, Waiter, is_of_items},
            target::{AppliedLimit, Target},
        },
    },
    limits,
    table::Slot,
};

/// The age of a request that comes now: younger than all who wait.
pub(in crate::limiter) const NEWCOMER: WaiterId = WaiterId(u64::MAX);

/// Up to this number of waiters, the capacity that is kept for them is added up. If there are more, no younger request gets
/// anything, unless it may pass some of them.
const RESERVED_FOR_MAX: usize = 64;

/// A running item can wait so long for a rate limit.
const SHORT_WINDOW_MS: u64 = 10_000;

/// Capacity in a bucket that is kept for waiters.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::limiter) struct Reserved {
    pub(in crate::limiter) amount: u128,
    /// For how many waiters.
    pub(in crate::limiter) waiters: usize,
}

impl Reserved {
    fn add(&mut self, amount: u64) {
        (self.amount, self.waiters) = (self.amount + u128::from(amount), self.waiters + 1);
    }
}

/// What decides which reservations a request has to respect.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct Requester {
    pub(in crate::limiter) age: WaiterId,
    /// Its amount, unless it is for an item.
    pub(in crate::limiter) increment: Option<u64>,
    /// Its share, if it is entitled.
    pub(in crate::limiter) share: Option<LimitRef>,
    /// See [`crate::limiter::LoanTerms::protected`].
    pub(in crate::limiter) protected: Option<u64>,
    /// The time, which matters only for an increment.
    pub(in crate::limiter) now_ms: u64,
}

impl Requester {
    /// An item that passes no reservation of an older waiter.
    pub(in crate::limiter) const fn item(age: WaiterId) -> Self {
        Self { age, increment: None, share: None, protected: None, now_ms: 0 }
    }
}

impl Limiter {
    /// The capacity under a limit that is kept for others than this request. Which waiter is first in its wait queue is another question.
    pub(in crate::limiter) fn reserved_under(&self, target: &Target, applied: AppliedLimit, age: WaiterId) -> Reserved {
        let Some(bucket) = applied.bucket.map(|bucket| self.buckets.get(bucket)) else { return Reserved::default() };
        let Some(line) = bucket.line.as_deref() else { return Reserved::default() };
        let may_pass_any = !line.blocked_elsewhere.is_empty() || self.kept_for_owners(line).waiters > 0;
        let is_entitled = may_pass_any && self.is_entitled(target, applied.limit, applied.requested, age);
        let share = is_entitled.then(|| self.share_of(target, applied.limit)).flatten().map(|share| share.limit);
        let increment = (!is_of_items(&target.key_values)).then_some(applied.requested);
        self.reserved_against(
            (line, bucket.limit),
            Requester { age, increment, share, protected: self.protected_in(bucket), now_ms: target.now_ms },
        )
    }

    /// The first in the wait queue of a bucket that an item, or else an increment, must not pass.
    ///
    /// Increments pass all claims unless only increments are in the way of the first one, because an item in flight may need a hold to
    /// finish. No other item starts meanwhile, and older waiters are served, so this ends. Under a global limit, the lender
    /// knows of the items in other partitions. They also pass one that waits for the next period of a quota.
    pub(in crate::limiter) fn first_in_line(
        &self,
        bucket: &Bucket,
        for_item: bool,
        now_ms: u64,
    ) -> Option<(WaiterId, Slot<Waiter>)> {
        let first = self.first_beside_shares(bucket, Among::All, now_ms)?;
        let passes_claims = !for_item
            && (self.may_wait_for_items(first.1, bucket, now_ms) || self.awaits_next_period(first.1, bucket, now_ms));
        if passes_claims { self.first_beside_shares(bucket, Among::Increments, now_ms) } else { Some(first) }
    }

    /// Whether a waiter is a claim for which the rest of a calendar period is too little, and so of no use. A loan can grow at any time.
    pub(super) fn awaits_next_period(&self, slot: Slot<Waiter>, bucket: &Bucket, now_ms: u64) -> bool {
        let terms = self.rule_set.terms(bucket.limit);
        !self.has_plain_wait_queues
            && terms.limit.calendar().is_some()
            && !self.is_global(bucket.limit)
            && is_of_items(&self.waiter(slot).key_values)
            && !terms.fits(self.used_in(bucket, now_ms), self.wanted(slot, bucket.limit))
    }

    /// Whether a waiter is a claim that would not get the capacity of this bucket even without increments: items in flight use it, or it
    /// goes to older waiters, which may wait for such an item under other limits.
    pub(super) fn may_wait_for_items(&self, slot: Slot<Waiter>, bucket: &Bucket, now_ms: u64) -> bool {
        let (terms, amount) = (self.rule_set.terms(bucket.limit), self.wanted(slot, bucket.limit));
        let Waiter { id, key_values, .. } = self.waiter(slot);
        let running = if terms.limit.per_ms().is_none() { u128::from(bucket.used_by_items) } else { 0 };
        let is_behind = || self.first_beside_shares(bucket, Among::All, now_ms).is_some_and(|(first, _)| first < *id);
        !self.has_plain_wait_queues
            && bucket.line.is_some()
            && is_of_items(key_values)
            && terms.could_fit(amount)
            && (is_behind()
                || !terms.fits(running + self.reserved(bucket, *id), amount)
                || self.has_share_waiting_for_items(bucket)
                || self.is_lent_to_increments(bucket.limit, &bucket.values))
    }

    /// The same for the bucket that blocks it. Under a global limit, only the lender can rule that out.
    fn is_blocked_by_items(&self, id: WaiterId, protected: Option<u64>, now_ms: u64) -> bool {
        let Some(slot) = self.waiters.slot(&id) else { return false };
        let Some(bucket) = self.blocking_bucket(self.waiter(slot)) else { return false };
        let is_unknown = !self.has_plain_wait_queues
            && is_of_items(&self.waiter(slot).key_values)
            && self.is_global(bucket.limit)
            && self.rule_set.terms(bucket.limit).limit.per_ms().is_none();
        let is_protected = protected.is_some() && protected == self.waiter(slot).starves_since_ms;
        !is_protected && (is_unknown || self.may_wait_for_items(slot, bucket, now_ms))
    }

    pub(super) fn blocking_bucket(&self, waiter: &Waiter) -> Option<&Bucket> {
        let (limit, mut values) = (waiter.lines.as_ref()?.blocked_by, Vec::new());
        values_of(self.rule_set.pattern(limit), &pairs(&waiter.key_values), &mut values);
        Some(self.buckets.get(self.buckets.find(limit, &values)?))
    }

    /// What counts in a bucket now.
    pub(in crate::limiter) fn used_in(&self, bucket: &Bucket, now_ms: u64) -> u128 {
        self.begun(bucket.limit, &bucket.values, now_ms).unwrap_or(bucket.used)
    }

    /// The most that an item which comes now can get at once.
    pub(in crate::limiter) fn capacity_for_newcomers(&self, bucket: Slot<Bucket>, now_ms: u64) -> u64 {
        let bucket = self.buckets.get(bucket);
        if self.has_unchecked(bucket) {
            return 0;
        }
        if let Some((limit, values)) = self.bucket_around(bucket) {
            return self.capacity_for_share(bucket, (limit, &values), now_ms);
        }
        let terms = self.rule_set.terms(bucket.limit);
        match &bucket.line {
            _ if !terms.denies() => u64::MAX,
            None => terms.headroom(self.unavailable_in(bucket, true, now_ms)),
            Some(_) if self.first_in_line(bucket, true, now_ms).is_none() => {
                terms.headroom(self.unavailable_in(bucket, true, now_ms) + self.reserved(bucket, NEWCOMER))
            }
            Some(_) => 0,
        }
    }

    /// The capacity that is kept for ready claims, and for waiters who are older than `age`, are blocked elsewhere, and have been
    /// overtaken [`limits::OVERTAKING_MAX`] times.
    pub(in crate::limiter) fn reserved(&self, bucket: &Bucket, age: WaiterId) -> u128 {
        bucket
            .line
            .as_deref()
            .map_or(0, |line| self.reserved_against((line, bucket.limit), Requester::item(age)).amount)
    }

    /// The same for an increment of this age and amount that has no share.
    pub(super) fn reserved_against_increment(
        &self,
        bucket: &Bucket,
        (age, amount): (WaiterId, u64),
        protected: Option<u64>,
        now_ms: u64,
    ) -> u128 {
        let request = Requester { age, increment: Some(amount), share: None, protected, now_ms };
        bucket.line.as_deref().map_or(0, |line| self.reserved_against((line, bucket.limit), request).amount)
    }

    /// The same for any request. What is [reclaimed](super::reclaimed) for shares mostly includes what their claims have reserved.
    pub(in crate::limiter) fn reserved_against(
        &self,
        (line, limit): (&Line, LimitRef),
        request: Requester,
    ) -> Reserved {
        let (for_waiters, for_owners) = (self.reserved_for_waiters((line, limit), request), self.kept_for_owners(line));
        let passes_owners = || request.share.is_some() || line.kept.contains(request.age);
        if for_owners.amount <= for_waiters.amount || passes_owners() { for_waiters } else { for_owners }
    }

    fn kept_for_owners(&self, line: &Line) -> Reserved {
        line.row.and_then(|row| self.lines.get(row)).map(LineRow::kept_for_owners).unwrap_or_default()
    }

    /// An entitled request respects only the reservations of its own share, and none that is younger than a waiter that it passes. That waiter
    /// may have a reservation under another limit, and then each of the three would wait for the next.
    ///
    /// An increment passes claims as it does in [`Limiter::first_in_line`]. Under a window that is short, or on which the claim
    /// [insists](super::starving), it gets just enough to go on, because a claim that waits for a window loses its other positions.
    fn reserved_for_waiters(&self, (line, limit): (&Line, LimitRef), request: Requester) -> Reserved {
        let Requester { age, increment, share, protected, now_ms } = request;
        let overtook = line.row.and_then(|row| self.lines.get(row)).map_or(&[][..], |row| &row.overtook);
        let (amount, waiters) = line.kept.kept_from(age);
        let mut reserved = Reserved { amount, waiters };
        if waiters > 0 && self.rule_set.flow_terms(LimitRef::Rule(line.rule)).is_some() {
            // Any other start could use up what the throttle allows.
            reserved.amount = u64::MAX.into();
        }
        if overtook.len() < limits::OVERTAKING_MAX {
            return reserved;
        }
        let (terms, share) = (self.rule_set.terms(limit), share.filter(|_| !self.has_plain_wait_queues));
        let is_short = terms.limit.per_ms().is_some_and(|window_ms| window_ms <= SHORT_WINDOW_MS);
        let (mut has_passed, mut in_part) = (false, Reserved::default());
        let first = share.and_then(|_| line.blocked_here.keys().next()).map_or(age, |first| age.min(*first));
        // A waiter that is older than the first of them was overtaken by all of them.
        for (at, (id, amount)) in line.blocked_elsewhere.range(..first.min(overtook[0])).enumerate() {
            if at == RESERVED_FOR_MAX {
                if share.is_some() || has_passed {
                    break;
                }
                reserved.amount = u64::MAX.into();
                return reserved;
            }
            if share.is_some_and(|share| !self.belongs_to(*id, share)) {
                continue;
            }
            if increment.is_none() || !self.is_blocked_by_items(*id, protected, now_ms) {
                reserved.add(*amount);
                continue;
            }
            has_passed = true;
            if is_short || self.insists_on(*id, limit) {
                in_part.add(*amount);
            }
        }
        if let Some(amount) = increment {
            reserved.amount += in_part.amount.min(terms.headroom(reserved.amount + u128::from(amount)).into());
            reserved.waiters += in_part.waiters;
        }
        reserved
    }

    /// Notes that a request of this age gets capacity, and so overtakes older waiters that are blocked elsewhere.
    pub(in crate::limiter) fn note_overtaking(&mut self, limits: &[AppliedLimit], age: WaiterId, cx: &Context) {
        for bucket in limits.iter().filter(|applied| applied.requested > 0).filter_map(|applied| applied.bucket) {
            let Some(line) = &self.buckets.get(bucket).line else { continue };
            let Some((youngest_overtaken, _)) = line.blocked_elsewhere.range(..age).next_back() else { continue };
            let youngest_overtaken = *youngest_overtaken;
            let row = self.line_row(bucket);
            let Some(row) = self.lines.get_mut(row) else { continue };
            let is_full = row.overtook.len() >= limits::OVERTAKING_MAX;
            if is_full && youngest_overtaken < row.overtook[0] {
                // Capacity is kept for all of them already.
                continue;
            }
            // A newcomer is younger than all who wait now, and older than all who will.
            let age = age.min(WaiterId(cx.last_waiter + 1));
            let at = row.overtook.partition_point(|other| *other <= age);
            row.overtook.insert(at, age);
            if is_full {
                row.overtook.remove(0);
            }
        }
    }

    /// The row of a bucket's wait queue, created if it has none.
    pub(in crate::limiter) fn line_row(&mut self, bucket: Slot<Bucket>) -> Slot<LineRow> {
        if let Some(row) = self.line(bucket).row {
            return row;
        }
        let of = self.buckets.get(bucket);
        let (limit, values) = (of.limit, of.values.clone());
        let (overtook, asked, reclaimed) = Default::default();
        let line = LineRow {
            limit,
            values,
            overtook,
            is_unserved: false,
            asked,
            asked_until_ms: 0,
            reclaimed,
            kept_until_ms: None,
        };
        let row = self.lines.insert(line);
        self.line(bucket).row = Some(row);
        row
    }

    /// Drops what is no longer needed: the row of the bucket's wait queue, the wait queue, and the bucket.
    pub(in crate::limiter) fn drop_if_unused(&mut self, bucket: Slot<Bucket>) {
        let is_in_use = self.buckets.get(bucket).used > 0;
        if let Some(line) = &self.buckets.get(bucket).line
            && let Some(row) = line.row
            && line.blocked_here.is_empty()
            && line.blocked_elsewhere.is_empty()
            && self.lines.get(row).is_some_and(|row| {
                !row.is_unserved && row.kept_until_ms.is_none() && (row.asked.is_empty() || !is_in_use)
            })
        {
            self.lines.remove(row);
            self.line(bucket).row = None;
        }
        self.buckets.drop_if_unused(bucket);
    }
}
