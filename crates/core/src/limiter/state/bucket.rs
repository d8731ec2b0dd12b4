//! Buckets: what is used under a limit, for each combination of values.
//!
//! Buckets are derived from the counters and the waiters; only [`super::rows::LineRow`] is stored. A bucket exists
//! while it counts something, while its wait queue has waiters, or while the queue watches it.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    ops::{Bound, Deref},
};

use foldhash::quality::FixedState;
use willow_model::{KeyValues, Origin, encoding::ENCODED_ANY, reserved::QUEUE_NAME};
use willow_query::NumbersByHash;

use super::{
    amounts_by_age::AmountsByAge,
    rows::{BucketKey, LimitRef, LineRow, Rule, Waiter},
};
use crate::{
    WaiterId,
    limiter::{BucketId, Demand},
    table::{Slot, chunked::ChunkedVec},
};
use std::hash::{BuildHasher as _, Hasher as _};

impl LimitRef {
    /// 0 for a rule, 1 for an override; and the index of its slot.
    const fn parts(self) -> (usize, usize) {
        match self {
            Self::Rule(slot) => (0, slot.index()),
            Self::Override(slot) => (1, slot.index()),
        }
    }
}

/// One bucket.
#[derive(Debug)]
pub(in crate::limiter) struct Bucket {
    /// The sum of its counters, in the unit of its rule. It is wider than a counter, so that it cannot overflow.
    pub(in crate::limiter) used: u128,
    /// The part of it that items in flight use.
    pub(in crate::limiter) used_by_items: u64,
    /// The sum of their weights. It is 0 only if there is no counter.
    weight: u128,
    pub(in crate::limiter) limit: LimitRef,
    /// The counters' values for the limit's keys; see [`values_of`].
    pub(in crate::limiter) values: Box<[u8]>,
    pub(in crate::limiter) line: Option<Box<Line>>,
}

/// Who waits for capacity in a bucket. See [`crate::limiter::admission::wait`].
#[derive(Debug, Default)]
pub(in crate::limiter) struct Line {
    /// The rule that its limit belongs to.
    pub(in crate::limiter) rule: Slot<Rule>,
    /// Waiters that this bucket blocks, by age: no younger request gets capacity here.
    pub(in crate::limiter) blocked_here: BTreeMap<WaiterId, Slot<Waiter>>,
    /// The amounts of those that also stand in the wait queue of their share.
    with_share: AmountsByKind,
    /// The amounts of the others.
    without_share: AmountsByKind,
    /// Waiters that another bucket blocks and that can reserve capacity here, each with the amount.
    pub(in crate::limiter) blocked_elsewhere: BTreeMap<WaiterId, u64>,
    /// The others that need capacity here, too. They are in nobody's way.
    pub(in crate::limiter) yielding: BTreeSet<WaiterId>,
    /// Waiters that want more than the limit allows at all. They wait until the limit changes, and block no other request.
    pub(in crate::limiter) can_never_fit: BTreeMap<WaiterId, Slot<Waiter>>,
    /// Claims that nothing blocks, and whose worker has yet to come for the item.
    pub(in crate::limiter) kept: KeptClaims,
    /// The id by which the queue knows the bucket, if it has been given one.
    pub(in crate::limiter) bucket_id: Option<BucketId>,
    /// Whether the wait queue is about to be served. Always false between commands.
    pub(in crate::limiter) is_due: bool,
    /// Its [`super::rows::LineRow`], if it has one.
    pub(in crate::limiter) row: Option<Slot<LineRow>>,
}

/// Which waiters of a wait queue count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::limiter) enum Among {
    All,
    Increments,
}

/// The most that a waiter of each kind may want to be found in a wait queue. With 0, none is.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct UpTo {
    pub(in crate::limiter) claims: u64,
    pub(in crate::limiter) increments: u64,
}

#[derive(Debug, Default)]
struct AmountsByKind {
    claims: AmountsByAge,
    increments: AmountsByAge,
}

impl AmountsByKind {
    fn first_up_to(&self, most: UpTo) -> Option<WaiterId> {
        [self.claims.first_up_to(most.claims), self.increments.first_up_to(most.increments)].into_iter().flatten().min()
    }
}

/// What a wait queue needs to know of a waiter to find it.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct Blocked {
    /// 0 is an estimate, and counts as 1.
    pub(in crate::limiter) amount: u64,
    pub(in crate::limiter) is_for_item: bool,
    pub(in crate::limiter) has_share: bool,
}

impl Line {
    /// Adds a waiter to [`Line::blocked_here`].
    pub(in crate::limiter) fn block(&mut self, id: WaiterId, slot: Slot<Waiter>, blocked: Blocked) {
        self.blocked_here.insert(id, slot);
        let amounts = if blocked.has_share { &mut self.with_share } else { &mut self.without_share };
        if blocked.is_for_item { &mut amounts.claims } else { &mut amounts.increments }
            .insert(id, blocked.amount.max(1));
    }

    pub(in crate::limiter) fn unblock(&mut self, id: WaiterId) {
        if self.blocked_here.remove(&id).is_some() {
            for amounts in [&mut self.with_share, &mut self.without_share] {
                amounts.claims.remove(id);
                amounts.increments.remove(id);
            }
        }
    }

    /// The oldest of [`Line::blocked_here`] that wants no more than this.
    pub(in crate::limiter) fn first_up_to(&self, most: UpTo) -> Option<(WaiterId, Slot<Waiter>)> {
        let id = [&self.with_share, &self.without_share].into_iter().filter_map(|it| it.first_up_to(most)).min()?;
        Some((id, *self.blocked_here.get(&id)?))
    }

    /// The same of those that stand in the wait queue of no share.
    pub(in crate::limiter) fn first_without_share(&self, most: UpTo) -> Option<(WaiterId, Slot<Waiter>)> {
        let id = self.without_share.first_up_to(most)?;
        Some((id, *self.blocked_here.get(&id)?))
    }

    pub(in crate::limiter) const fn blocks_increments(&self) -> bool {
        !self.with_share.increments.is_empty() || !self.without_share.increments.is_empty()
    }

    fn is_idle(&self) -> bool {
        self.waiting() == 0 && self.bucket_id.is_none() && self.row.is_none() && !self.is_due
    }

    /// How many wait here, for whatever reason.
    pub(in crate::limiter) fn waiting(&self) -> usize {
        self.in_line() + self.can_never_fit.len() + self.kept.len()
    }

    /// Those of them that some bucket blocks, and that may get capacity when others give it back.
    pub(in crate::limiter) fn in_line(&self) -> usize {
        self.blocked_here.len() + self.blocked_elsewhere.len() + self.yielding.len()
    }
}

/// The capacity that a bucket keeps for ready claims.
#[derive(Debug, Default)]
pub(in crate::limiter) struct KeptClaims {
    amounts: BTreeMap<WaiterId, u64>,
    total: u128,
}

impl KeptClaims {
    pub(in crate::limiter) fn insert(&mut self, claim: WaiterId, amount: u64) {
        self.remove(claim);
        self.amounts.insert(claim, amount);
        self.total += u128::from(amount);
    }

    pub(in crate::limiter) fn remove(&mut self, claim: WaiterId) {
        self.total -= self.amounts.remove(&claim).map_or(0, u128::from);
    }

    pub(in crate::limiter) fn len(&self) -> usize {
        self.amounts.len()
    }

    pub(in crate::limiter) fn contains(&self, claim: WaiterId) -> bool {
        self.amounts.contains_key(&claim)
    }

    /// The amount and the number of the claims, unless the request of this age is one of them: each was ready beside the others.
    pub(in crate::limiter) fn kept_from(&self, age: WaiterId) -> (u128, usize) {
        if self.contains(age) { (0, 0) } else { (self.total, self.len()) }
    }
}

/// All buckets.
#[derive(Debug, Default)]
pub(in crate::limiter) struct Buckets {
    slots: ChunkedVec<Option<Bucket>>,
    free: Vec<Slot<Bucket>>,
    by_values: NumbersByHash,
    /// Buckets with a wait queue. Their order must not depend on the slots of buckets, which are not replicated.
    with_line: BTreeMap<BucketKey, Slot<Bucket>>,
    /// How many buckets of each rule, and of each override, count something: by slot.
    counting: [Vec<u32>; 2],
    /// For buckets that have only the hash of a value: key values that contain it. Only reads use them.
    long_values: BTreeMap<Slot<Bucket>, KeyValues>,
}

fn hash(limit: LimitRef, values: &[u8]) -> u32 {
    let (kind, slot) = limit.parts();
    let mut hasher = FixedState::default().build_hasher();
    hasher.write_u64((kind as u64) << 32 | slot as u64);
    hasher.write(values);
    hasher.finish() as u32
}

impl Buckets {
    pub(in crate::limiter) fn get(&self, slot: Slot<Bucket>) -> &Bucket {
        self.slots[slot.index()].as_ref().expect("a bucket lives as long as something refers to it")
    }

    fn get_mut(&mut self, slot: Slot<Bucket>) -> &mut Bucket {
        self.slots[slot.index()].as_mut().expect("a bucket lives as long as something refers to it")
    }

    /// The bucket in a slot, if there is one.
    pub(in crate::limiter) fn at(&self, slot: Slot<Bucket>) -> Option<&Bucket> {
        self.slots.get(slot.index())?.as_ref()
    }

    /// One more than the highest slot that was ever used.
    pub(in crate::limiter) fn end(&self) -> usize {
        self.slots.len()
    }

    pub(in crate::limiter) fn find(&self, limit: LimitRef, values: &[u8]) -> Option<Slot<Bucket>> {
        let same = |number| {
            let bucket = self.get(Slot::of_doc(number));
            bucket.limit == limit && *bucket.values == *values
        };
        self.by_values.find(hash(limit, values), same).map(Slot::of_doc)
    }

    pub(in crate::limiter) fn find_or_create(&mut self, limit: LimitRef, values: &[u8]) -> Slot<Bucket> {
        self.find(limit, values).unwrap_or_else(|| self.create(limit, values))
    }

    /// Creates a bucket, which must not exist yet.
    pub(in crate::limiter) fn create(&mut self, limit: LimitRef, values: &[u8]) -> Slot<Bucket> {
        debug_assert!(self.find(limit, values).is_none(), "a bucket is made once");
        let bucket = Some(Bucket { used: 0, used_by_items: 0, weight: 0, limit, values: values.into(), line: None });
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot.index()] = bucket;
                slot
            }
            None => {
                self.slots.push(bucket);
                Slot::of_doc(u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 buckets"))
            }
        };
        self.by_values.insert(hash(limit, values), slot.doc());
        slot
    }

    /// Notes key values that count in a bucket, so that it can show its long values.
    pub(in crate::limiter) fn note_long_values(&mut self, slot: Slot<Bucket>, key_values: &KeyValues) {
        let values = &self.get(slot).values;
        if values.len() > blake3::OUT_LEN && split_values(values).any(|value| value.is_none()) {
            self.long_values.entry(slot).or_insert_with(|| key_values.clone());
        }
    }

    pub(in crate::limiter) fn long_values(&self, slot: Slot<Bucket>) -> Option<&KeyValues> {
        self.long_values.get(&slot)
    }

    pub(in crate::limiter) fn add(&mut self, slot: Slot<Bucket>, demand: &Demand, unit: Option<&str>, is_item: bool) {
        let (bucket, amount) = (self.get_mut(slot), demand.of(unit));
        bucket.weight += u128::from(demand.weight);
        bucket.used_by_items = bucket.used_by_items.wrapping_add(if is_item { amount } else { 0 });
        let first = bucket.used == 0 && amount > 0;
        bucket.used += u128::from(amount);
        if first {
            let limit = bucket.limit;
            *self.counting_mut(limit) += 1;
        }
    }

    /// Subtracts an amount that was added before. The caller then calls [`Buckets::drop_if_unused`].
    pub(in crate::limiter) fn subtract(
        &mut self,
        slot: Slot<Bucket>,
        demand: &Demand,
        unit: Option<&str>,
        is_item: bool,
    ) {
        let (bucket, amount) = (self.get_mut(slot), demand.of(unit));
        bucket.weight = bucket.weight.saturating_sub(demand.weight.into());
        bucket.used_by_items = bucket.used_by_items.wrapping_sub(if is_item { amount } else { 0 });
        debug_assert!(bucket.used >= u128::from(amount), "more is taken off a bucket than was added");
        let before = bucket.used;
        bucket.used = before.saturating_sub(u128::from(amount));
        if before > 0 && bucket.used == 0 {
            let limit = bucket.limit;
            *self.counting_mut(limit) -= 1;
        }
    }

    fn counting_mut(&mut self, limit: LimitRef) -> &mut u32 {
        let (kind, slot) = limit.parts();
        let counting = &mut self.counting[kind];
        if counting.len() <= slot {
            counting.resize(slot + 1, 0);
        }
        &mut counting[slot]
    }

    /// How many buckets of a limit count something.
    pub(in crate::limiter) fn counting(&self, limit: LimitRef) -> u32 {
        let (kind, slot) = limit.parts();
        self.counting[kind].get(slot).copied().unwrap_or(0)
    }

    /// Drops the wait queue if no waiter is left in it, and the bucket if it also counts nothing.
    pub(in crate::limiter) fn drop_if_unused(&mut self, slot: Slot<Bucket>) {
        let Some(bucket) = self.slots.get_mut(slot.index()).and_then(Option::as_mut) else { return };
        if let Some(line) = &bucket.line {
            if !line.is_idle() {
                return;
            }
            self.with_line.remove(&(line.rule, bucket.limit, bucket.values.clone()));
            bucket.line = None;
        }
        if bucket.weight == 0 {
            self.by_values.remove(hash(bucket.limit, &bucket.values), slot.doc());
            self.slots[slot.index()] = None;
            self.long_values.remove(&slot);
            self.free.push(slot);
        }
    }

    pub(in crate::limiter) fn has_line(&self, slot: Slot<Bucket>) -> bool {
        self.get(slot).line.is_some()
    }

    /// The bucket's wait queue, to change it; `rule` is the one that its limit belongs to.
    pub(in crate::limiter) fn line(&mut self, slot: Slot<Bucket>, rule: Slot<Rule>) -> &mut Line {
        let bucket = self.slots[slot.index()].as_mut().expect("a bucket lives as long as something refers to it");
        bucket.line.get_or_insert_with(|| {
            self.with_line.insert((rule, bucket.limit, bucket.values.clone()), slot);
            Box::new(Line { rule, ..Line::default() })
        })
    }

    /// The next bucket that has a wait queue, of whichever rule.
    pub(in crate::limiter) fn with_line_after(&self, after: Option<&BucketKey>) -> Option<(&BucketKey, Slot<Bucket>)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let (key, slot) = self.with_line.range((from, Bound::Unbounded)).next()?;
        Some((key, *slot))
    }

    /// The next bucket of the same rule that has a wait queue.
    pub(in crate::limiter) fn next_with_line(&self, after: &BucketKey) -> Option<(&BucketKey, Slot<Bucket>)> {
        let (key, slot) = self.with_line.range((Bound::Excluded(after), Bound::Unbounded)).next()?;
        (key.0 == after.0).then_some((key, *slot))
    }

    /// All buckets with their slots. The order may differ between replicas.
    #[cfg(test)]
    pub(in crate::limiter) fn iter(&self) -> impl Iterator<Item = (Slot<Bucket>, &Bucket)> {
        (0..).zip(self.slots.iter()).filter_map(|(number, bucket)| Some((Slot::of_doc(number), bucket.as_ref()?)))
    }
}

/// Longer values are replaced by their hash, because a counter may have 127 KB of values under hundreds of limits.
const VALUE_BYTES_MAX: usize = 64;
/// Instead of a length, it says that a hash follows.
const HASHED: u16 = u16::MAX;

/// The pairs of a counter, split once for all its limits: each key with its value, as buckets have it.
pub(in crate::limiter) type Pairs<'a> = Vec<(&'a [u8], Cow<'a, [u8]>)>;

/// The pairs of key values, in their order.
pub(in crate::limiter) fn pairs(key_values: &KeyValues) -> Pairs<'_> {
    let hash = |value: &'_ [u8]| blake3::hash(value).as_bytes().to_vec();
    let pair = |(key, value)| {
        let value: &[u8] = value;
        (key, if value.len() > VALUE_BYTES_MAX { Cow::Owned(hash(value)) } else { Cow::Borrowed(value) })
    };
    key_values.byte_pairs().map(pair).collect()
}

/// The key values of a limit. Their keys divide its counters into buckets.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct Pattern<'a> {
    pub(in crate::limiter) key_values: &'a KeyValues,
    /// Then the name of the queue does not, and its buckets have `any` instead.
    pub(in crate::limiter) spans_queues: bool,
}

impl Deref for Pattern<'_> {
    type Target = KeyValues;
    fn deref(&self) -> &KeyValues {
        self.key_values
    }
}

impl<'a> From<&'a KeyValues> for Pattern<'a> {
    fn from(key_values: &'a KeyValues) -> Self {
        Self { key_values, spans_queues: false }
    }
}

impl Pattern<'_> {
    fn is_spanned(self, key: &[u8]) -> bool {
        self.spans_queues && key == QUEUE_NAME.as_bytes() && self.get_encoded(QUEUE_NAME) == Some(ENCODED_ANY)
    }
}

/// Appends the values that `pairs` have for the keys of `pattern` to `out`, each after its length. Together with the
/// limit, they identify a bucket. The pattern must match.
pub(in crate::limiter) fn values_of<'a>(pattern: impl Into<Pattern<'a>>, pairs: &Pairs<'_>, out: &mut Vec<u8>) {
    let (pattern, mut rest) = (pattern.into(), pairs.iter());
    for (key, _) in pattern.byte_pairs() {
        if pattern.is_spanned(key) {
            push_value(ENCODED_ANY, false, out);
            continue;
        }
        let Some((_, value)) = rest.find(|(other, _)| *other == key) else {
            debug_assert!(false, "{} does not match", pattern.key_values);
            return;
        };
        push_value(value, matches!(value, Cow::Owned(_)), out);
    }
}

fn push_value(value: &[u8], is_hash: bool, out: &mut Vec<u8>) {
    let len = if is_hash { HASHED } else { u16::try_from(value.len()).unwrap_or(HASHED) };
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(value);
}

/// The reverse of [`values_of`]: encoded, in the order of the pattern's keys. `None` for long values, because their hash does not
/// show them.
pub(in crate::limiter) fn split_values(mut values: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        let (len, rest) = values.split_first_chunk()?;
        let len = u16::from_be_bytes(*len);
        let (value, rest) = rest.split_at_checked(if len == HASHED { blake3::OUT_LEN } else { len.into() })?;
        values = rest;
        Some((len != HASHED).then_some(value))
    })
}

/// The parts of the values of a bucket, each with its length.
fn parts(mut values: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = u16::from_be_bytes(*values.first_chunk()?);
        let len = if len == HASHED { blake3::OUT_LEN } else { len.into() };
        let (part, rest) = values.split_at_checked(size_of::<u16>() + len)?;
        values = rest;
        Some(part)
    })
}

/// The values of the bucket of a share, which lies within this bucket of its rule. The share has all keys of the rule.
pub(in crate::limiter) fn values_within(rule: &KeyValues, values: &[u8], share: &KeyValues) -> Vec<u8> {
    let (mut keys, mut parts) = (rule.byte_pairs().map(|(key, _)| key).peekable(), parts(values));
    let mut within = Vec::with_capacity(values.len() + 32);
    for pair in pairs(share) {
        if keys.next_if_eq(&pair.0).is_some() {
            within.extend_from_slice(parts.next().unwrap_or_default());
        } else {
            push_value(&pair.1, matches!(pair.1, Cow::Owned(_)), &mut within);
        }
    }
    within
}

/// The reverse of [`values_within`].
pub(in crate::limiter) fn values_around(rule: &KeyValues, values: &[u8], share: &KeyValues) -> Vec<u8> {
    let mut keys = rule.byte_pairs().map(|(key, _)| key).peekable();
    let of_rule = share.byte_pairs().zip(parts(values)).filter(|((key, _), _)| keys.next_if_eq(key).is_some());
    of_rule.flat_map(|(_, part)| part).copied().collect()
}

/// Whether none of these values is replaced by its hash.
pub(in crate::limiter) fn are_short(key_values: &KeyValues) -> bool {
    key_values.byte_pairs().all(|(_, value)| value.len() <= VALUE_BYTES_MAX)
}

/// `key_values` reduced to the keys of a pattern that matches them.
pub(in crate::limiter) fn bucket_of<'a>(pattern: impl Into<Pattern<'a>>, key_values: &KeyValues) -> KeyValues {
    let pattern = pattern.into();
    let value_of = |key: &str, own| if pattern.is_spanned(key.as_bytes()) { Some(own) } else { key_values.get(key) };
    let pairs = pattern.iter().filter_map(|(key, own)| Some((key, value_of(key, own)?.to_value())));
    KeyValues::collect(Origin::Willow, pairs).unwrap_or_else(|_| pattern.key_values.clone())
}
