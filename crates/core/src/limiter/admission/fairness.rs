//! Who may overtake whom in a wait queue, and the capacity that is kept for those who were overtaken too often.
//!
//! The rules are explained in [`super::wait`].

use crate::{
    Context, WaiterId,
    limiter::{
        Limiter,
        rules::rule_set::Terms,
        state::{
            bucket::{Bucket, Line, pairs, values_of},
            rows::{LimitRef, LineRow, Waiter, is_of_items},
            target::AppliedLimit,
        },
    },
    limits,
    table::Slot,
};

/// The age of a request that comes now: younger than all who wait.
pub(in crate::limiter) const NEWCOMER: WaiterId = WaiterId(u64::MAX);

/// Up to this number of waiters, the capacity that is kept for them is added up. If there are more, no younger request gets
/// anything.
const RESERVED_FOR_MAX: usize = 64;

/// The most claims that an increment passes.
const PASSED_MAX: usize = 64;

/// Capacity in a bucket that is kept for waiters.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::limiter) struct Reserved {
    pub(in crate::limiter) amount: u128,
    /// For how many waiters.
    pub(in crate::limiter) waiters: usize,
}

impl Limiter {
    /// Whether a bucket of which so much is used has capacity for `amount`, beside the capacity that is kept for those who are
    /// older than `age`. Which waiter is first in its wait queue is another question.
    pub(in crate::limiter) fn has_capacity_for(
        &self,
        used: u128,
        line: Option<&Line>,
        terms: Terms,
        amount: u64,
        (age, for_item): (WaiterId, bool),
    ) -> bool {
        if !terms.denies() {
            return true;
        }
        terms.fits(used + line.map_or(0, |line| self.reserved_against(line, age, for_item).amount), amount)
    }

    /// The first in the wait queue of a bucket that an item, or else an increment, must not pass.
    ///
    /// As long as the first claim waits for an item in flight to end, increments pass all claims, because that item may need a hold to
    /// finish. No other item starts meanwhile, so this ends. A partition does not know which items are in flight under a global limit.
    pub(in crate::limiter) fn first_in_line(
        &self,
        bucket: &Bucket,
        for_item: bool,
    ) -> Option<(WaiterId, Slot<Waiter>)> {
        let mut waiters = bucket.line.as_ref()?.blocked_here.iter().map(|(id, slot)| (*id, *slot));
        let first = waiters.next()?;
        let is_claim = |slot| is_of_items(&self.waiter(slot).key_values);
        if for_item || !self.waits_for_items(first.1, bucket) {
            return Some(first);
        }
        waiters
            .enumerate()
            .find(|(passed, (_, slot))| *passed == PASSED_MAX || !is_claim(*slot))
            .map(|(_, other)| other)
    }

    /// Whether a waiter is a claim that fits into this bucket only after an item in flight has ended.
    fn waits_for_items(&self, slot: Slot<Waiter>, bucket: &Bucket) -> bool {
        let (terms, amount) = (self.rule_set.terms(bucket.limit), self.wanted(slot, bucket.limit));
        !self.has_plain_wait_queues
            && is_of_items(&self.waiter(slot).key_values)
            && !self.is_global(bucket.limit)
            && terms.limit.per_ms().is_none()
            && terms.could_fit(amount)
            && !terms.fits(bucket.used_by_items.into(), amount)
    }

    /// The same for the bucket that blocks it.
    fn is_blocked_by_items(&self, id: WaiterId) -> bool {
        let Some(slot) = self.waiters.slot(&id) else { return false };
        let Waiter { key_values, lines: Some(lines), .. } = self.waiter(slot) else { return false };
        let mut values = Vec::new();
        values_of(self.rule_set.pattern(lines.blocked_by), &pairs(key_values), &mut values);
        self.buckets.find(lines.blocked_by, &values).is_some_and(|it| self.waits_for_items(slot, self.buckets.get(it)))
    }

    /// What counts in a bucket now.
    pub(in crate::limiter) fn used_in(&self, bucket: &Bucket, now_ms: u64) -> u128 {
        self.begun(bucket.limit, &bucket.values, now_ms).unwrap_or(bucket.used)
    }

    /// The most that a request which comes now can get at once.
    pub(in crate::limiter) fn capacity_for_newcomers(&self, bucket: Slot<Bucket>, now_ms: u64) -> u64 {
        let bucket = self.buckets.get(bucket);
        if let Some((limit, values)) = self.bucket_around(bucket) {
            return self.capacity_for_share(bucket, (limit, &values), now_ms);
        }
        let terms = self.rule_set.terms(bucket.limit);
        match &bucket.line {
            _ if !terms.denies() => u64::MAX,
            None => terms.headroom(self.unavailable_in(bucket, now_ms)),
            Some(line) if line.blocked_here.is_empty() => {
                terms.headroom(self.unavailable_in(bucket, now_ms) + self.reserved(line, NEWCOMER).amount)
            }
            Some(_) => 0,
        }
    }

    /// The capacity that is kept for ready claims, and for waiters who are older than `age`, are blocked elsewhere, and have been
    /// overtaken [`limits::OVERTAKING_MAX`] times.
    pub(in crate::limiter) fn reserved(&self, line: &Line, age: WaiterId) -> Reserved {
        self.reserved_against(line, age, true)
    }

    /// The same for an item, or else for an increment. That passes claims here as it does in [`Limiter::first_in_line`].
    pub(in crate::limiter) fn reserved_against(&self, line: &Line, age: WaiterId, for_item: bool) -> Reserved {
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
        // A waiter that is older than the first of them was overtaken by all of them.
        for (at, (id, amount)) in line.blocked_elsewhere.range(..age.min(overtook[0])).enumerate() {
            if at == RESERVED_FOR_MAX {
                reserved.amount = u64::MAX.into();
                return reserved;
            }
            if for_item || !self.is_blocked_by_items(*id) {
                reserved.amount += u128::from(*amount);
                reserved.waiters += 1;
            }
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
        let (overtook, asked) = (Vec::new(), Vec::new());
        let line = LineRow { limit, values, overtook, is_unserved: false, asked, asked_until_ms: 0 };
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
            && self.lines.get(row).is_some_and(|row| !row.is_unserved && (row.asked.is_empty() || !is_in_use))
        {
            self.lines.remove(row);
            self.line(bucket).row = None;
        }
        self.buckets.drop_if_unused(bucket);
    }
}
