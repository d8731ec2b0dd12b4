//! The buckets for which items compete. The queue watches the bucket of each share by itself, because there may be capacity for one
//! share and not for others. But the items of all shares, and those without one, take turns under the *whole* bucket.

use std::{cmp::Reverse, sync::Arc};

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::{claim::Denied, fairness::NEWCOMER};
use crate::{
    Context, WaiterId,
    limiter::{
        BucketId, Demand, Limit, Limiter,
        state::{
            bucket::{pairs, values_of, values_within},
            rows::LimitRef,
            target::{AppliedLimit, Target},
        },
    },
};

/// A bucket, with those of its shares.
#[derive(Clone, Debug)]
pub(crate) struct WholeBucket {
    pub(crate) id: BucketId,
    pub(crate) limit: Limit,
    /// The bucket itself and those of its shares, each with the most for which it can reserve. More would never fit, or not beside what
    /// shares use of their guarantees.
    pub(crate) parts: Arc<[(BucketId, u64)]>,
    /// What the request counts here.
    pub(crate) amount: u64,
    /// Whether its share guarantees that, so that it needs no turn.
    pub(crate) is_guaranteed: bool,
}

impl WholeBucket {
    /// Whether a claim that waits for so much of this bucket takes turns here.
    pub(crate) fn has(&self, bucket: BucketId, amount: u64) -> bool {
        self.parts.iter().any(|(part, most)| *part == bucket && amount <= *most)
    }

    pub(super) fn with_at_most(self, amount: u64) -> Self {
        Self { parts: self.parts.iter().map(|(part, most)| (*part, amount.min(*most))).collect(), ..self }
    }
}

impl Limiter {
    /// The buckets in which a claim competes. Within the guarantee of its share, it does so only with that share. None if it would be
    /// denied, unless the bucket has some capacity, and the claim `would_reserve` its amount there.
    pub(crate) fn contested_by(
        &self,
        (key_values, demand, waiter): (&KeyValues, &Demand, Option<WaiterId>),
        would_reserve: impl FnOnce(BucketId, u64) -> bool,
        cx: &mut Context,
    ) -> Vec<WholeBucket> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        if let Some(applied) = self.first_blocking(&target, waiter.unwrap_or(NEWCOMER))
            && (self.longest_full(&target).is_some()
                || !would_reserve(self.part_id(&target, applied), applied.requested))
        {
            // Within its guarantee, it is about to reserve, which it must do in its turn, too.
            let is_within = self.rest_of_share(&target, applied.limit).is_some_and(|rest| applied.requested <= rest);
            return self.guaranteed_part(&target, applied).filter(|_| is_within).into_iter().collect();
        }
        let mut buckets = Vec::new();
        for applied in self.enforced(&target) {
            let whole = self.whole_bucket_of(&target, applied, cx);
            buckets.extend(whole.is_guaranteed.then(|| self.guaranteed_part(&target, applied)).flatten());
            // A claim may have begun to wait in its turn, when its share was used up.
            buckets.extend(Some(whole).filter(|whole| !whole.is_guaranteed || waiter.is_some()));
        }
        buckets
    }

    /// The guarantee of a request's share, as a bucket by itself. Only the work of this share takes turns under it.
    pub(super) fn guaranteed_part(&self, target: &Target, applied: AppliedLimit) -> Option<WholeBucket> {
        let LimitRef::Override(share) = self.share_of(target, applied.limit)?.limit else { return None };
        let (id, guarantee) = (self.part_id(target, applied), self.rule_set.override_(share).guarantee?);
        let limit = self.rule_set.terms(applied.limit).limit;
        Some(WholeBucket {
            id,
            limit,
            parts: [(id, guarantee)].into(),
            amount: applied.requested,
            is_guaranteed: false,
        })
    }

    /// What would deny a claim, other than a lack of capacity for which it can reserve in one of the `shared` buckets.
    pub(crate) fn denial_beside(
        &mut self,
        shared: &[WholeBucket],
        (key_values, demand, waiter): (&KeyValues, &Demand, Option<WaiterId>),
        cx: &mut Context,
    ) -> Option<Denied> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        let is_beside = |applied: &AppliedLimit| {
            let part = self.part_id(&target, *applied);
            !shared.iter().any(|bucket| bucket.has(part, applied.requested))
        };
        let age = waiter.unwrap_or(NEWCOMER);
        let blocking = self.enforced(&target).filter(|it| !self.allows(&target, *it, age)).filter(is_beside);
        // Otherwise, it could move between two busy limits for as long as a third one blocks it.
        let applied = blocking.min_by_key(|it| {
            let terms = self.rule_set.terms(it.limit);
            let lasts = (terms.could_fit(it.requested), !terms.limit.has_long_window());
            Some(lasts).filter(|_| !bugs::is_on(Bug::BlockedChannelsGoFirst))
        })?;
        Some(self.denial_by(applied, &target, cx))
    }

    /// Those of [`Limiter::buckets_to_watch`] that block a request. A global one may lack only a loan, unless others wait there.
    pub(crate) fn blocking_buckets(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> Vec<BucketId> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        let blocks = |it: &AppliedLimit| {
            let is_known = !self.is_global(it.limit)
                || self.is_behind(&target, *it, NEWCOMER)
                || !self.rule_set.terms(it.limit).could_fit(it.requested);
            is_known && !self.allows(&target, *it, NEWCOMER)
        };
        self.enforced(&target).filter(blocks).map(|applied| self.part_id(&target, applied)).collect()
    }

    /// The whole bucket to which a watched one belongs.
    pub(crate) fn whole_bucket_around(&self, id: BucketId, amount: u64, cx: &mut Context) -> Option<WholeBucket> {
        let bucket = self.buckets.get(self.known_bucket(id)?);
        let (limit, values) = self.bucket_around(bucket).unwrap_or_else(|| (bucket.limit, bucket.values.to_vec()));
        Some(self.whole_bucket(limit, &values, amount, cx))
    }

    /// The limits that can deny a request.
    pub(in crate::limiter) fn enforced(&self, target: &Target) -> impl Iterator<Item = AppliedLimit> {
        let can_deny = |it: &AppliedLimit| it.is_in_force && it.requested > 0 && self.rule_set.terms(it.limit).denies();
        target.limits.iter().copied().filter(can_deny)
    }

    /// Of the limits that have no capacity at all for a request which comes now, the one that probably stays full longest. Under another,
    /// its channel would be in the way of those that can start.
    pub(super) fn longest_full(&self, target: &Target) -> Option<AppliedLimit> {
        let is_full =
            |applied: &AppliedLimit| !self.allows(target, AppliedLimit { requested: 1, ..*applied }, NEWCOMER);
        self.enforced(target).filter(is_full).min_by_key(|applied| {
            let (terms, keys) =
                (self.rule_set.terms(applied.limit), self.rule_set.pattern(applied.limit).iter().count());
            (terms.could_fit(1), self.is_global(applied.limit), Reverse((terms.limit.per_ms(), keys)))
        })
    }

    /// A limit that blocks a request, and for which it has to wait before it reserves a loan of this `global` one. Another global limit
    /// mostly lacks only a loan itself, so it counts only if it is slower, has waiters or never allows so much.
    pub(super) fn blocking_before_loan(&self, target: &Target, global: AppliedLimit) -> Option<AppliedLimit> {
        let comes_first = |other: &AppliedLimit| {
            !self.is_global(other.limit)
                || self.is_slower(other.limit, global.limit)
                || self.is_behind(target, *other, NEWCOMER) && !self.is_slower(global.limit, other.limit)
                || !self.rule_set.terms(other.limit).could_fit(other.requested)
        };
        let others = self.enforced(target).filter(|other| other.limit != global.limit && self.is_global(global.limit));
        others.filter(comes_first).find(|other| !self.allows(target, *other, NEWCOMER))
    }

    /// Whether a request that waits for a loan in this bucket could not use it, because another limit has begun to block it. With
    /// `needs_loans`, every other loan that it lacks counts as that.
    pub(crate) fn is_blocked_beside_loan(
        &self,
        (bucket, needs_loans): (BucketId, bool),
        (key_values, demand): (&KeyValues, &Demand),
        now_ms: u64,
    ) -> bool {
        let target = self.target_for(key_values, demand, now_ms);
        let Some(global) = self.enforced(&target).find(|it| self.part_id(&target, *it) == bucket) else { return false };
        let blocks = |other: AppliedLimit| other.limit != global.limit && !self.allows(&target, other, NEWCOMER);
        if needs_loans {
            self.enforced(&target).any(blocks)
        } else {
            self.blocking_before_loan(&target, global).is_some()
        }
    }

    pub(super) fn whole_bucket_of(&self, target: &Target, applied: AppliedLimit, cx: &mut Context) -> WholeBucket {
        let is_guaranteed = self.rest_of_share(target, applied.limit).is_some_and(|rest| applied.requested <= rest);
        WholeBucket {
            is_guaranteed,
            ..self.whole_bucket(applied.limit, &self.values_under(target, applied), applied.requested, cx)
        }
    }

    pub(super) fn whole_bucket(&self, limit: LimitRef, values: &[u8], amount: u64, cx: &mut Context) -> WholeBucket {
        let id = self.derive_bucket_id(limit, values);
        let mut used_of_guarantees = vec![(id, 0, 0)];
        if let LimitRef::Rule(rule) = limit {
            for slot in self.rule_set.shares_of(rule) {
                cx.work.spend(1);
                let (limit, share) = (LimitRef::Override(slot), self.rule_set.override_(slot));
                let values = values_within(&self.rule_set.rule(rule).key_values, values, &share.key_values);
                let guarantee = share.guarantee.unwrap_or(0);
                let used = self.used_at(limit, &values, cx.now_ms).min(guarantee.into());
                used_of_guarantees.push((self.derive_bucket_id(limit, &values), used, guarantee));
            }
        }
        let (terms, all) =
            (self.rule_set.terms(limit), used_of_guarantees.iter().map(|(_, used, _)| used).sum::<u128>());
        let parts = used_of_guarantees.into_iter().map(|(part, own, guarantee)| {
            let guarantee = if bugs::is_on(Bug::OwnShareBlocksReservation) { u64::MAX } else { guarantee };
            (part, terms.headroom(all - own).min(guarantee).max(terms.headroom(all)).max(1))
        });
        WholeBucket { id, limit: terms.limit, parts: parts.collect(), amount, is_guaranteed: false }
    }

    /// The buckets that the queue may have to watch for a request, one for each limit.
    pub(crate) fn buckets_to_watch(&self, key_values: &KeyValues, demand: &Demand, cx: &mut Context) -> Vec<BucketId> {
        let target = self.target_for(key_values, demand, cx.now_ms);
        cx.work.spend(target.limits.len());
        self.enforced(&target).map(|applied| self.part_id(&target, applied)).collect()
    }

    /// The id of the bucket that the queue watches if this limit denies the request.
    fn part_id(&self, target: &Target, applied: AppliedLimit) -> BucketId {
        let part = self.share_of(target, applied.limit).unwrap_or(applied);
        self.derive_bucket_id(part.limit, &self.values_under(target, part))
    }

    pub(super) fn values_under(&self, target: &Target, applied: AppliedLimit) -> Vec<u8> {
        let mut values = Vec::new();
        match applied.bucket {
            Some(bucket) => values.extend_from_slice(&self.buckets.get(bucket).values),
            None => values_of(self.rule_set.pattern(applied.limit), &pairs(&target.key_values), &mut values),
        }
        values
    }
}
