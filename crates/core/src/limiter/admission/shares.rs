//! Shares: parts of a limit that are guaranteed to some, and that others use while they are idle.
//!
//! ```text
//!  rule {service=llm}, at most 10           share {service=llm, team=search}, 4 guaranteed
//!  ├──────── 9 used ────────┤ 1 free        ├── 1 used ──┤ 3 are idle: others may have them
//!
//!  search wants 1 ──► within its guarantee ──► goes before all others in the wait queue
//!  search has 4, and wants 1 more ──► waits like any other request
//! ```
//! A share is stored as an override that replaces nothing: its counters count under their rule, and in a bucket of the share, too. All
//! shares of a rule have the same keys besides those of the rule, with concrete values. So a counter has one share at most.
//!
//! **Who goes first.** A request is *entitled* if its share stays within its guarantee. Of each share, only the first in the wait
//! queue can be, so that small requests do not overtake large ones of the same team. Those who are entitled go first, by age.
//! Then come all others, by age. What is used can change this at any time, so it is decided when a wait queue is served.
//!
//! **Wait queues.** A waiter that its rule blocks also stands in the wait queue of its share's bucket. This wait queue is never
//! served. It only says who is the first of this share.

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
    encoding::ENCODED_ANY,
};

use super::{
    denial::clamp,
    fairness::{NEWCOMER, Requester},
};
use crate::{
    Context, Feature, LogVersion, WaiterId,
    limiter::{
        BucketId, Demand, Error, Limiter,
        state::{
            bucket::{Bucket, Line, UpTo, bucket_of, pairs, values_around, values_of, values_within},
            rows::{Counter, LimitRef, Override, Rule, Waiter, is_for_waiting, is_of_items},
            target::{AppliedLimit, Target},
        },
    },
    limits,
    table::Slot,
    types::limit::{Lent, Limit},
};

/// Before log version 23: the waiters of a share that are looked at to find one that fits its guarantee.
const LOOKED_AT: usize = 16;

/// The first in the wait queue of a share.
pub(super) type First = (WaiterId, Slot<Waiter>);

/// A share, in one bucket of its rule.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct ShareInUse<'a> {
    pub(super) limit: LimitRef,
    pub(super) has_items_in_flight: bool,
    pub(in crate::limiter) guarantee: u64,
    pub(in crate::limiter) used: u128,
    pub(in crate::limiter) line: Option<&'a Line>,
}

impl ShareInUse<'_> {
    /// What is left of the guarantee.
    pub(in crate::limiter) fn rest(&self) -> u64 {
        rest_of(self.guarantee, self.used)
    }

    /// What is used of the guarantee.
    pub(super) fn kept(&self) -> u128 {
        self.used.min(self.guarantee.into())
    }
}

fn rest_of(guarantee: u64, used: u128) -> u64 {
    u64::try_from(used).map_or(0, |used| guarantee.saturating_sub(used))
}

impl Limiter {
    /// Refuses a guarantee that the rule cannot keep.
    pub(in crate::limiter) fn check_guarantee(
        &self,
        rule: Slot<Rule>,
        guarantee: u64,
        of: Option<Slot<Override>>,
    ) -> Result<(), Error> {
        let others = self.guaranteed(rule, of);
        match self.rule_set.rule(rule).limit.most() {
            Some(most) if guarantee > most.saturating_sub(others) => {
                let rest = most.saturating_sub(others);
                let bounds =
                    format!("at most {rest}, because the rule allows {most} and guarantees {others} to others");
                Err(Error::OutOfBounds { field: "guarantee".into(), bounds: bounds.into() })
            }
            _ => Ok(()),
        }
    }

    /// Refuses a new limit of a rule that has guaranteed more.
    pub(in crate::limiter) fn check_shares_fit(&self, rule: Slot<Rule>, limit: Limit) -> Result<(), Error> {
        let guaranteed = self.guaranteed(rule, None);
        if limit.most().is_none_or(|most| guaranteed <= most) {
            return Ok(());
        }
        let bounds =
            format!("at least {guaranteed}, because the shares of the rule guarantee this; make them smaller first");
        Err(Error::OutOfBounds { field: "limit".into(), bounds: bounds.into() })
    }

    /// What the shares of a rule guarantee, without one of them.
    fn guaranteed(&self, rule: Slot<Rule>, without: Option<Slot<Override>>) -> u64 {
        let shares = self.rule_set.shares_of(rule).filter(|share| Some(*share) != without);
        shares.fold(0, |sum, share| sum.saturating_add(self.rule_set.override_(share).guarantee.unwrap_or(0)))
    }

    /// The key values of a new share, with those of its rule. Refuses it if it does not fit the others.
    pub(in crate::limiter) fn key_values_of_share(
        &self,
        rule: Slot<Rule>,
        given: &KeyValues,
        version: LogVersion,
    ) -> Result<KeyValues, Error> {
        let refuse = |bounds: String| Err(Error::OutOfBounds { field: "key_values".into(), bounds: bounds.into() });
        let pattern = &self.rule_set.rule(rule).key_values;
        if is_for_waiting(pattern) {
            return refuse("a rule on items that wait has no shares".to_owned());
        }
        if let Some((key, _)) =
            given.encoded_pairs().find(|(key, value)| pattern.get_encoded(key).is_some_and(|of| of != *value))
        {
            let key = key.into();
            return Err(if version.has(Feature::ShareRefusals) {
                Error::ShareOfRuleKey { key }
            } else {
                Error::NotNarrower { key }
            });
        }
        let own = || given.encoded_pairs().filter(|(key, _)| pattern.get_encoded(key).is_none());
        if own().next().is_none() || own().any(|(_, value)| value == ENCODED_ANY) {
            return refuse("a key that the rule does not have, with one value, such as team=search".to_owned());
        }
        if self.rule_set.shares_of(rule).count() >= limits::SHARES_PER_RULE {
            return Err(Error::TooMany);
        }
        if let Some(other) = self.rule_set.shares_of(rule).next() {
            let other = &self.rule_set.override_(other).key_values;
            let keys: Vec<&str> =
                other.encoded_pairs().map(|(key, _)| key).filter(|key| pattern.get_encoded(key).is_none()).collect();
            if !own().map(|(key, _)| key).eq(keys.iter().copied()) {
                return refuse(format!("the same keys as the other shares of the rule: {}", keys.join(" ")));
            }
        }
        let all = pattern.iter().filter(|(key, _)| given.get_encoded(key).is_none()).chain(given.iter());
        KeyValues::collect(willow_model::Origin::Pattern, all.map(|(key, value)| (key, value.to_value())))
            .map_err(|error| Error::OutOfBounds { field: "key_values".into(), bounds: error.to_string().into() })
    }

    /// The share of a request under this limit.
    pub(in crate::limiter) fn share_of(&self, target: &Target, limit: LimitRef) -> Option<AppliedLimit> {
        let LimitRef::Rule(rule) = limit else { return None };
        if !self.rule_set.has_shares(rule) {
            return None;
        }
        let is_share = |applied: &&AppliedLimit| {
            applied.is_in_force && self.rule_set.is_share(applied.limit) && self.rule_set.rule_of(applied.limit) == rule
        };
        target.limits.iter().find(is_share).copied()
    }

    /// Whether a waiter in the wait queue of this limit goes before a request of this age.
    pub(in crate::limiter) fn is_behind(&self, target: &Target, applied: AppliedLimit, age: WaiterId) -> bool {
        if applied.is_behind_unchecked(age) {
            return true;
        }
        let Some(bucket) = applied.bucket.map(|bucket| self.buckets.get(bucket)) else { return false };
        if bucket.line.as_ref().is_none_or(|line| line.blocked_here.is_empty() || line.kept.contains(age)) {
            return false;
        }
        let first = self.first_entitled_before(bucket, is_of_items(&target.key_values), target.now_ms);
        if self.is_entitled(target, applied.limit, applied.requested, age) {
            first.is_some_and(|(first, _)| first < age)
        } else {
            let request = (age, is_of_items(&target.key_values));
            let is_stalled = |share| self.is_behind_stall((bucket, &share), request, target.now_ms);
            first.is_some()
                || self.share_used_by(target, applied.limit).is_some_and(is_stalled)
                || self
                    .first_in_line(bucket, is_of_items(&target.key_values), target.now_ms)
                    .is_some_and(|(first, _)| first < age)
        }
    }

    pub(super) fn is_entitled(&self, target: &Target, limit: LimitRef, amount: u64, age: WaiterId) -> bool {
        self.share_used_by(target, limit).is_some_and(|share| amount <= share.rest() && self.is_first_of(&share, age))
    }

    fn is_first_of(&self, share: &ShareInUse<'_>, age: WaiterId) -> bool {
        self.first_of(share).is_none_or(|(first, _)| first >= age)
    }

    /// Whether a waiter under the rule of a share counts in that share.
    pub(super) fn belongs_to(&self, waiter: WaiterId, share: LimitRef) -> bool {
        let mut wanted = self.rule_set.pattern(share).key_values.encoded_pairs().filter(|(_, it)| *it != ENCODED_ANY);
        let waiter = self.waiters.by_key(&waiter);
        waiter.is_some_and(|waiter| wanted.all(|(key, value)| waiter.key_values.get_encoded(key) == Some(value)))
    }

    /// The share of a request under this limit, and what is used of it.
    pub(in crate::limiter) fn share_used_by(&self, target: &Target, limit: LimitRef) -> Option<ShareInUse<'_>> {
        let applied = self.share_of(target, limit)?;
        let LimitRef::Override(share) = applied.limit else { return None };
        let line = applied.bucket.and_then(|bucket| self.buckets.get(bucket).line.as_deref());
        let guarantee = self.rule_set.override_(share).guarantee.unwrap_or(0);
        let has_items_in_flight = applied.bucket.is_some_and(|bucket| self.buckets.get(bucket).used_by_items > 0);
        Some(ShareInUse { limit: applied.limit, has_items_in_flight, guarantee, used: self.used(applied), line })
    }

    /// The oldest in the wait queue of a bucket who is entitled.
    pub(in crate::limiter) fn first_entitled(&self, bucket: &Bucket, now_ms: u64) -> Option<First> {
        self.all_entitled(bucket, now_ms).min()
    }

    /// The same that an item, or else an increment, must not pass. See [`Limiter::first_in_line`].
    pub(in crate::limiter) fn first_entitled_before(
        &self,
        bucket: &Bucket,
        for_item: bool,
        now_ms: u64,
    ) -> Option<First> {
        let first = self.first_entitled(bucket, now_ms)?;
        if for_item || !self.needs_items_to_end(first.1, bucket) && !self.awaits_next_period(first.1, bucket, now_ms) {
            return Some(first);
        }
        self.all_entitled(bucket, now_ms).filter(|(_, slot)| !is_of_items(&self.waiter(*slot).key_values)).min()
    }

    fn all_entitled(&self, bucket: &Bucket, now_ms: u64) -> impl Iterator<Item = First> {
        self.share_buckets(bucket).filter_map(move |share| {
            let share = self.share_in_use(self.buckets.get(share), now_ms)?;
            self.first_of(&share).filter(|(_, slot)| self.wanted(*slot, share.limit) <= share.rest())
        })
    }

    /// Whether the first who is entitled waits for an item in flight to end, and so does everybody behind it.
    pub(super) fn has_share_waiting_for_items(&self, bucket: &Bucket) -> bool {
        // Without a window, the time plays no part.
        self.rule_set.terms(bucket.limit).limit.per_ms().is_none()
            && self.first_entitled(bucket, 0).is_some_and(|(_, slot)| self.needs_items_to_end(slot, bucket))
    }

    fn needs_items_to_end(&self, slot: Slot<Waiter>, bucket: &Bucket) -> bool {
        let terms = self.rule_set.terms(bucket.limit);
        !self.has_plain_wait_queues
            && terms.limit.per_ms().is_none()
            && !terms.fits(bucket.used_by_items.into(), self.wanted(slot, bucket.limit))
    }

    /// The first in the wait queue of a share that its guarantee could ever serve.
    pub(super) fn first_of(&self, share: &ShareInUse<'_>) -> Option<First> {
        let line = share.line?;
        if !self.has_plain_wait_queues && !bugs::is_on(Bug::ShareHiddenByLargeWaiters) {
            return line.first_up_to(UpTo { claims: share.guarantee, increments: share.guarantee });
        }
        let first = line.blocked_here.iter().take(LOOKED_AT);
        first.map(|(id, slot)| (*id, *slot)).find(|(_, slot)| self.wanted(*slot, share.limit) <= share.guarantee)
    }

    pub(in crate::limiter) fn share_in_use<'a>(&'a self, bucket: &'a Bucket, now_ms: u64) -> Option<ShareInUse<'a>> {
        let LimitRef::Override(share) = bucket.limit else { return None };
        let guarantee = self.rule_set.override_(share).guarantee?;
        Some(ShareInUse {
            limit: bucket.limit,
            has_items_in_flight: bucket.used_by_items > 0,
            guarantee,
            used: self.used_in(bucket, now_ms),
            line: bucket.line.as_deref(),
        })
    }

    pub(super) fn shares_in_use(&self, bucket: &Bucket, now_ms: u64) -> impl Iterator<Item = ShareInUse<'_>> {
        self.share_buckets(bucket).filter_map(move |share| self.share_in_use(self.buckets.get(share), now_ms))
    }

    /// The buckets of the shares of this bucket, as far as they exist.
    pub(in crate::limiter) fn share_buckets(&self, bucket: &Bucket) -> impl Iterator<Item = Slot<Bucket>> {
        let shares = match bucket.limit {
            LimitRef::Rule(rule) if self.rule_set.has_shares(rule) => Some((rule, self.rule_set.shares_of(rule))),
            _ => None,
        };
        shares.into_iter().flat_map(move |(rule, shares)| {
            let pattern = &self.rule_set.rule(rule).key_values;
            shares.filter_map(move |share| {
                let limit = LimitRef::Override(share);
                let values = values_within(pattern, &bucket.values, self.rule_set.pattern(limit).key_values);
                self.buckets.find(limit, &values).filter(|_| self.rule_set.is_in_force(limit))
            })
        })
    }

    /// The limit and the values of the bucket to which the bucket of a share belongs.
    pub(in crate::limiter) fn bucket_around(&self, bucket: &Bucket) -> Option<(LimitRef, Vec<u8>)> {
        if !self.rule_set.is_share(bucket.limit) {
            return None;
        }
        let rule = self.rule_set.rule_of(bucket.limit);
        let pattern = &self.rule_set.rule(rule).key_values;
        Some((
            LimitRef::Rule(rule),
            values_around(pattern, &bucket.values, self.rule_set.pattern(bucket.limit).key_values),
        ))
    }

    /// [`Limiter::reserved`] for the items of a share, which get what they are entitled to of this `free` capacity.
    pub(in crate::limiter) fn reserved_beside_share(
        &self,
        bucket: &Bucket,
        age: WaiterId,
        share: &ShareInUse<'_>,
        free: u64,
    ) -> u128 {
        let all = self.reserved(bucket, age);
        let Some(line) = bucket.line.as_deref().filter(|_| all > 0 && self.is_first_of(share, age)) else { return all };
        let owner = Requester { share: Some(share.limit), ..Requester::item(age) };
        let own = self.reserved_against((line, bucket.limit), owner).amount;
        all.min(own.max(free.saturating_sub(share.rest()).into()))
    }

    /// The most that a request of this share which comes now can get at once.
    pub(in crate::limiter) fn capacity_for_share(
        &self,
        bucket: &Bucket,
        around: (LimitRef, &[u8]),
        now_ms: u64,
    ) -> u64 {
        let (limit, values) = around;
        let terms = self.rule_set.terms(limit);
        let around = self.buckets.find(limit, values).map(|around| self.buckets.get(around));
        let used = self.used_at(limit, values, now_ms);
        let share = self.share_in_use(bucket, now_ms);
        let reserved = around.map_or(0, |around| match &share {
            Some(share) => self.reserved_beside_share(around, NEWCOMER, share, terms.headroom(used)),
            None => self.reserved(around, NEWCOMER),
        });
        let headroom = terms.headroom(used + reserved);
        match (around, share) {
            _ if !terms.denies() => u64::MAX,
            (Some(around), Some(share)) if self.is_behind_stall((around, &share), (NEWCOMER, true), now_ms) => 0,
            _ if around.is_none_or(|around| self.first_in_line(around, true, now_ms).is_none()) => headroom,
            (Some(around), Some(share))
                if self.first_of(&share).is_none() && self.first_entitled(around, now_ms).is_none() =>
            {
                headroom.min(share.rest())
            }
            _ => 0,
        }
    }

    /// The bucket that the queue watches if this limit blocks a claim. Each share has its own, because there may be capacity for
    /// one share and not for others.
    pub(in crate::limiter) fn watched_id(
        &mut self,
        blocked_by: AppliedLimit,
        target: &Target,
        cx: &mut Context,
    ) -> BucketId {
        let is_behind_unchecked = blocked_by.unchecked.is_some();
        let watched = self.share_of(target, blocked_by.limit).filter(|_| !is_behind_unchecked).unwrap_or(blocked_by);
        let bucket = self.bucket_or_create(watched, target);
        self.await_capacity(bucket, cx);
        let id = self.bucket_id(bucket);
        if is_behind_unchecked {
            // This bucket may stay full for others, so the recheck has to end the watch.
            self.rule_set.set_epoch(self.rule_set.rule_of(watched.limit), cx.next_revision());
        }
        id
    }

    /// Notes that the shares of this bucket may have capacity.
    pub(in crate::limiter) fn notify_shares(&mut self, bucket: Slot<Bucket>) {
        if self.rule_set.has_any_shares() {
            let shares: Vec<_> = self.share_buckets(self.buckets.get(bucket)).collect();
            shares.into_iter().for_each(|share| self.notify_watchers(share));
        }
    }

    /// [`Limiter::await_capacity`] for the watched shares of a bucket. One that a waiter has blocked may have found the window empty, and
    /// so no start whose end it could wait for.
    pub(in crate::limiter) fn await_capacity_for_shares(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        if self.rule_set.has_any_shares() && cx.has(Feature::BestItemFirst) {
            let shares = self.share_buckets(self.buckets.get(bucket));
            let watched: Vec<_> = shares.filter(|share| self.is_watched(*share)).collect();
            watched.into_iter().for_each(|share| self.await_capacity(share, cx));
        }
    }

    /// A waiter whose share is used up now is no longer entitled, and a large increment may be crowded out. Then the wait queue may go on
    /// with another waiter.
    pub(in crate::limiter) fn serve_again_if_share_is_used(&mut self, counter: Slot<Counter>) {
        if !self.rule_set.has_any_shares() {
            return;
        }
        let buckets = self.counters.buckets_of(counter);
        let all = || buckets.iter().map(|bucket| self.buckets.get(*bucket));
        let has_increments =
            !self.has_plain_wait_queues && all().filter_map(|it| it.line.as_ref()).any(|it| it.blocks_increments());
        let has_waiters = |share: &Bucket| share.line.as_ref().is_some_and(|line| !line.blocked_here.is_empty());
        if all().any(|it| self.rule_set.is_share(it.limit) && (has_increments || has_waiters(it))) {
            let with_line: Vec<_> = buckets.iter().copied().filter(|bucket| self.buckets.has_line(*bucket)).collect();
            with_line.into_iter().for_each(|bucket| self.mark_due(bucket));
        }
    }

    /// The first in a wait queue costs more to find if its limit has shares.
    pub(in crate::limiter) fn spend_on_shares(&self, bucket: Slot<Bucket>, cx: &mut Context) {
        if let LimitRef::Rule(rule) = self.buckets.get(bucket).limit
            && self.rule_set.has_shares(rule)
        {
            cx.work.spend(self.rule_set.shares_of(rule).count());
        }
    }

    /// What is used of a share, if its rule has only one bucket.
    pub(in crate::limiter) fn used_of_share(&self, share: Slot<Override>, now_ms: u64) -> Option<u64> {
        let override_ = self.rule_set.override_(share);
        if override_.guarantee.is_none() || override_.key_values.contains_any() {
            return None;
        }
        let (limit, mut values) = (LimitRef::Override(share), Vec::new());
        values_of(&override_.key_values, &pairs(&override_.key_values), &mut values);
        Some(clamp(self.used_at(limit, &values, now_ms)))
    }

    /// What is used in the bucket with these values, which may not exist.
    pub(super) fn used_at(&self, limit: LimitRef, values: &[u8], now_ms: u64) -> u128 {
        let counted = || self.buckets.find(limit, values).map_or(0, |bucket| self.buckets.get(bucket).used);
        self.begun(limit, values, now_ms).unwrap_or_else(counted)
    }

    /// Whether any rule has shares.
    pub(crate) fn has_shares(&self) -> bool {
        self.rule_set.has_any_shares()
    }

    /// Who goes before a claim of this weight, because a limit has not more capacity than it has guaranteed to them: the key
    /// values of their work, under every such limit.
    pub(crate) fn owners_before(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> Vec<KeyValues> {
        let now_ms = cx.now_ms;
        let target = self.target_for(key_values, demand, now_ms);
        let mut owners = Vec::new();
        for applied in target.limits.iter().filter(|applied| applied.is_in_force && applied.requested > 0) {
            let (LimitRef::Rule(rule), terms) = (applied.limit, self.rule_set.terms(applied.limit)) else { continue };
            let headroom = terms.headroom(self.used(*applied));
            let is_within = self.rest_of_share(&target, applied.limit).is_some_and(|rest| applied.requested <= rest);
            if !terms.denies() || !self.rule_set.has_shares(rule) || is_within {
                continue;
            }
            cx.work.spend(self.rule_set.shares_of(rule).count());
            let bucket = bucket_of(self.rule_set.pattern(applied.limit), key_values);
            let idle: Vec<(u64, KeyValues)> = self.idle_shares(rule, &bucket, now_ms).collect();
            if idle.iter().fold(applied.requested, |sum, (rest, _)| sum.saturating_add(*rest)) > headroom {
                owners.extend(idle.into_iter().map(|(_, key_values)| key_values));
            }
        }
        owners
    }

    /// Whether a share would allow this to a request that comes now, if the limits had capacity.
    pub(crate) fn is_guaranteed(&self, key_values: &KeyValues, demand: &Demand, now_ms: u64) -> bool {
        self.guaranteed_under(key_values, demand, now_ms).next().is_some()
    }

    /// Whether that holds under a concurrency limit, whose capacity others have to give back.
    pub(crate) fn may_preempt(&self, key_values: &KeyValues, demand: &Demand, now_ms: u64) -> bool {
        self.guaranteed_under(key_values, demand, now_ms)
            .any(|limit| self.rule_set.terms(limit).limit.per_ms().is_none())
    }

    pub(super) fn guaranteed_under(
        &self,
        key_values: &KeyValues,
        demand: &Demand,
        now_ms: u64,
    ) -> impl Iterator<Item = LimitRef> {
        let target = self.target_for(key_values, demand, now_ms);
        (0..target.limits.len()).filter_map(move |at| {
            let applied = &target.limits[at];
            let rest = self.rest_of_share(&target, applied.limit)?;
            (1..=rest).contains(&applied.requested).then_some(applied.limit)
        })
    }

    /// Whether a request does not fit beside what shares use of their guarantees. They pass any reservation, so it might never fill.
    /// Its own share does not if the guarantee covers the request.
    pub(crate) fn is_crowded_out(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> bool {
        let target = self.target_for(key_values, demand, cx.now_ms);
        target.limits.iter().filter(|applied| applied.is_in_force && applied.requested > 1).any(|applied| {
            let Some(bucket) = applied.bucket else { return false };
            self.spend_on_shares(bucket, cx);
            let own = self.share_of(&target, applied.limit).map(|share| share.limit);
            let kept = self
                .shares_in_use(self.buckets.get(bucket), cx.now_ms)
                .filter(|share| {
                    Some(share.limit) != own
                        || applied.requested > share.guarantee && !bugs::is_on(Bug::OwnShareBlocksReservation)
                })
                .map(|share| share.kept())
                .sum();
            kept > 0
                && self.rule_set.terms(applied.limit).denies()
                && applied.requested > self.rule_set.terms(applied.limit).headroom(kept)
        })
    }

    /// What is left of the share of a request under this limit.
    pub(super) fn rest_of_share(&self, target: &Target, limit: LimitRef) -> Option<u64> {
        let applied = self.share_of(target, limit)?;
        let LimitRef::Override(share) = applied.limit else { return None };
        let guarantee = self.rule_set.override_(share).guarantee?;
        Some(rest_of(guarantee, self.used(applied)))
    }

    /// The shares of a rule that have something left of their guarantee in this bucket: how much, and the key values of their work.
    fn idle_shares(&self, rule: Slot<Rule>, bucket: &KeyValues, now_ms: u64) -> impl Iterator<Item = (u64, KeyValues)> {
        self.rule_set.shares_of(rule).filter_map(move |slot| {
            let (limit, share) = (LimitRef::Override(slot), self.rule_set.override_(slot));
            let own = share.key_values.iter().filter(|(key, _)| bucket.get_encoded(key).is_none());
            let all = bucket.iter().chain(own).map(|(key, value)| (key, value.to_value()));
            let key_values = KeyValues::collect(willow_model::Origin::Willow, all).ok()?;
            let mut values = Vec::new();
            values_of(&share.key_values, &pairs(&key_values), &mut values);
            let used = self.used_at(limit, &values, now_ms);
            let rest = rest_of(share.guarantee?, used);
            (rest > 0 && self.rule_set.is_in_force(limit)).then_some((rest, key_values))
        })
    }

    /// How much of what is guaranteed to a request is used by others.
    pub(in crate::limiter) fn lent(&self, target: &Target, applied: AppliedLimit) -> Option<Lent> {
        let LimitRef::Override(share) = self.share_of(target, applied.limit)?.limit else { return None };
        let (of, rest) = (self.rule_set.override_(share), self.rest_of_share(target, applied.limit)?);
        let amount = rest.saturating_sub(self.rule_set.terms(applied.limit).headroom(self.used(applied)));
        (amount > 0).then(|| Lent { share: of.name.clone(), amount })
    }
}
