//! A dry run of admission, so that a read can tell how many items the limits would allow together.

use std::collections::BTreeMap;

use willow_model::{Key, KeyValues, reserved};

use crate::{
    limiter::{
        Claim, Demand, GlobalBucket, Limiter,
        admission::fairness::NEWCOMER,
        state::{
            bucket::{pairs, values_of},
            rows::LimitRef,
            target::AppliedLimit,
        },
    },
    table::Slot,
};

/// A rule with more overrides is assumed to have one with additional keys.
const OVERRIDES_CHECKED: u64 = 256;

/// What a dry run has admitted so far. It contains no slots, because rules may change between its steps.
#[derive(Debug, Default)]
pub(crate) struct DryRun {
    local: BTreeMap<GlobalBucket, u64>,
    /// In a partition: the buckets of global limits.
    pub(crate) global: BTreeMap<GlobalBucket, u64>,
}

/// The free capacity of one bucket.
struct Capacity {
    limit: LimitRef,
    bucket: GlobalBucket,
    free: u64,
    /// What is left of the allowance of its throttle. The last item may take more.
    allowance: u64,
    taken: u64,
}

impl Capacity {
    /// How many items with this demand it admits.
    fn items(&self, limiter: &Limiter, demand: &Demand) -> u64 {
        match (demand.of(limiter.rule_set.unit(self.limit)), limiter.needed(self.limit, demand)) {
            (0, needed) if needed <= self.free.min(self.allowance) => u64::MAX,
            (0, _) => 0,
            (amount, _) => (self.free / amount).min(self.allowance.div_ceil(amount)),
        }
    }
}

/// The capacity that the enforced limits have for the items of one channel.
pub(crate) struct Headroom<'a> {
    limiter: &'a Limiter,
    buckets: Vec<Capacity>,
}

/// A limit that has no capacity for an item.
#[derive(Clone, Copy)]
pub(crate) struct FullLimit<'a> {
    limiter: &'a Limiter,
    limit: LimitRef,
    free: u64,
}

impl DryRun {
    /// Follows [`Limiter::allows`], but ignores loans. `totals` replace the usage of this partition.
    pub(crate) fn headroom<'a>(
        &self,
        limiter: &'a Limiter,
        claim: &Claim,
        totals: &BTreeMap<GlobalBucket, u64>,
        now_ms: u64,
    ) -> Headroom<'a> {
        let (target, age) = (limiter.target(&claim.counter, now_ms), claim.waiter.unwrap_or(NEWCOMER));
        let pairs = pairs(&claim.counter);
        let capacity = |applied: AppliedLimit, most: u64, reserved: u128| {
            let mut values = Vec::new();
            values_of(limiter.rule_set.pattern(applied.limit), &pairs, &mut values);
            let bucket = limiter.global_bucket(applied.limit, &values);
            let used = totals.get(&bucket).map_or_else(|| limiter.used(applied), |total| (*total).into());
            let admitted = self.local.get(&bucket).or_else(|| self.global.get(&bucket)).copied().unwrap_or(0);
            let free =
                u64::try_from(used + reserved + u128::from(admitted)).map_or(0, |used| most.saturating_sub(used));
            Capacity {
                limit: applied.limit,
                bucket,
                free,
                allowance: applied.allowance.saturating_sub(admitted),
                taken: 0,
            }
        };
        let mut buckets = Vec::new();
        for applied in target.limits.iter().copied().filter(|applied| applied.is_in_force) {
            let terms = limiter.rule_set.terms(applied.limit);
            let is_behind = |of, requested| limiter.is_behind(&target, AppliedLimit { requested, ..of }, age);
            let mut most = terms.denies().then(|| if is_behind(applied, 1) { 0 } else { terms.headroom(0) });
            if let LimitRef::Override(slot) = applied.limit
                && let share = limiter.rule_set.override_(slot)
                && let Some(guarantee) = share.guarantee
                && target.limits.iter().any(|of| of.limit == LimitRef::Rule(share.rule) && is_behind(*of, u64::MAX))
            {
                // A share passes the waiters of its rule only within its guarantee.
                most = Some(most.map_or(guarantee, |most| most.min(guarantee)));
            }
            let reserved = applied.bucket.map(|bucket| limiter.buckets.get(bucket)).map_or(0, |bucket| {
                match limiter.share_used_by(&target, applied.limit) {
                    Some(share) => {
                        limiter.reserved_beside_share(bucket, age, &share, terms.headroom(limiter.used(applied)))
                    }
                    None => limiter.reserved(bucket, age),
                }
            });
            buckets.extend(most.map(|most| capacity(applied, most, reserved)));
        }
        Headroom { limiter, buckets }
    }

    /// Records what a channel has taken, so that it is missing for the next ones.
    pub(crate) fn record(&mut self, headroom: Headroom<'_>) {
        for Capacity { limit, bucket, taken, .. } in headroom.buckets.into_iter().filter(|it| it.taken > 0) {
            let admitted = if headroom.limiter.is_global(limit) { &mut self.global } else { &mut self.local };
            let sum = admitted.entry(bucket).or_default();
            *sum = sum.saturating_add(taken);
        }
    }
}

impl<'a> Headroom<'a> {
    /// The number of limits.
    pub(crate) fn limits(&self) -> usize {
        self.buckets.len()
    }

    /// Admits up to `items` items with this demand, and returns their number.
    pub(crate) fn take(&mut self, demand: &Demand, items: u64) -> u64 {
        let limiter = self.limiter;
        let items = self.buckets.iter().map(|it| it.items(limiter, demand)).fold(items, u64::min);
        for bucket in &mut self.buckets {
            let amount = demand.of(limiter.rule_set.unit(bucket.limit)) * items;
            (bucket.free, bucket.taken) = (bucket.free - amount, bucket.taken + amount);
            bucket.allowance = bucket.allowance.saturating_sub(amount);
        }
        items
    }

    /// Whether a dequeue would set the item aside: see [`Limiter::exceeded_limits`].
    pub(crate) fn is_oversized(&self, demand: &Demand) -> bool {
        let rules = &self.limiter.rule_set;
        self.buckets.iter().any(|bucket| {
            let (terms, unit) = (rules.terms(bucket.limit), rules.unit(bucket.limit));
            !terms.could_fit(demand.of(unit)) && (unit.is_some() || terms.headroom(0) > 0)
        })
    }

    /// Of the limits that block this demand, the one with the fewest keys, which tends to block the most channels.
    pub(crate) fn widest_blocking(&self, demand: &Demand) -> Option<FullLimit<'a>> {
        let limiter = self.limiter;
        let blocking = self.buckets.iter().filter(|it| it.items(limiter, demand) == 0);
        let full = blocking.map(|it| FullLimit { limiter, limit: it.limit, free: it.free.min(it.allowance) });
        full.min_by_key(|it| it.key_names().count())
    }
}

impl<'a> FullLimit<'a> {
    fn pattern(self) -> &'a KeyValues {
        self.limiter.rule_set.pattern(self.limit).key_values
    }

    fn key_names(self) -> impl Iterator<Item = &'a str> {
        self.pattern().encoded_pairs().map(|(key, _)| key).filter(|key| *key != reserved::QUEUE_NAME)
    }

    /// The keys of a channel that select its bucket.
    pub(crate) fn keys(self) -> Vec<Key> {
        self.key_names().filter_map(|key| Key::new(key).ok()).collect()
    }

    /// Whether it certainly blocks every item of the queue that has the same values for these keys. Adds its cost to `rows`.
    pub(crate) fn blocks_all(self, rows: &mut usize) -> bool {
        let rules = &self.limiter.rule_set;
        if self.free > 0 || rules.unit(self.limit).is_some() {
            return false;
        }
        let (replaceable, keys) = (matches!(self.limit, LimitRef::Rule(_)), self.pattern().byte_pairs().count());
        let overrides = rules.overrides_of(rules.rule_of(self.limit));
        overrides.filter(|_| replaceable || rules.is_share(self.limit)).is_none_or(|overrides| {
            let has_same_keys = |doc| rules.override_(Slot::of_doc(doc)).key_values.byte_pairs().count() <= keys;
            overrides.len() <= OVERRIDES_CHECKED && overrides.iter().inspect(|_| *rows += 1).all(has_same_keys)
        })
    }
}

impl Limiter {
    /// Whether this is a partition, in which a limit may block an item only for lack of a loan.
    pub(crate) fn borrows(&self) -> bool {
        !self.borrower.is_empty()
    }
}
