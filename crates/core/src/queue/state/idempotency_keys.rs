//! Idempotency keys: if an item is enqueued again with the same key, the answer is the same, and no second item is
//! created. If the key comes with other key values or data, the item is refused.
//!
//! Keys are forgotten after some time, or if there are too many. Each queue may have a number of keys and bytes. If it has too
//! many, the identity with the most in it loses its oldest. If all queues together have too many, the identity with the most
//! loses the oldest of its busiest queue. So neither a busy queue nor a busy identity pushes out the keys of others.
//!
//! The keys of a [`Period`] stay until it has ended. So they have capacity of their own, and are refused if there is none.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use willow_model::{Id, Revision};

use crate::{
    Context, Feature, LogVersion,
    access::identity::IdentityNumber,
    limits,
    queue::{Error, validate::out_of_bounds},
    shared_capacity::{SharedCapacity, Sizes},
    table::{Slot, Table},
    types::{
        item::{NewItem, Period},
        queue_outcome::Enqueued,
    },
};
use crate::{partition_map::ValueHash, table::Row};

/// The memory of a key beside its text, which is stored twice.
const ROW_BYTES: usize = 240;

/// When a key may be forgotten, and its row.
type Age = (u64, Slot<IdempotencyKey>);

/// A key, and the fingerprints of the item that it comes with: that of its data, and that of its equivalent data.
pub(in crate::queue) type Key = (Box<str>, [Option<u64>; 2]);

/// See [`IdempotencyKey::fingerprint`]. The id of a channel stands for its key values.
pub(in crate::queue) fn fingerprint(channel: Id, data: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new().update(&channel.to_u128().to_le_bytes()).update(data).finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// The idempotency keys of all queues of a space. A queue is given by the revision at which it was created.
#[derive(Debug, Default)]
pub(in crate::queue) struct IdempotencyKeys {
    rows: Table<IdempotencyKey>,
    ages: KeyAges,
}

impl IdempotencyKeys {
    pub(in crate::queue) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The first use of a key, unless the key has expired.
    fn first_use(&self, queue: Revision, name: &str, cx: &Context) -> Option<&IdempotencyKey> {
        let find = |hash| self.rows.by_key(&(queue, name.into(), hash)).filter(|row| row.expires_ms > cx.now_ms);
        // In a partition, each value has its own keys. Those from before the partitions apply to all values.
        cx.value_hash.and_then(|hash| find(Some(hash))).or_else(|| find(None))
    }

    /// The reply to that.
    pub(in crate::queue) fn first_reply(
        &self,
        queue: Revision,
        (name, fingerprints): &Key,
        cx: &Context,
    ) -> Result<Option<&Enqueued>, Error> {
        match self.first_use(queue, name, cx) {
            Some(row) if row.fingerprint.is_some() && !row.has_one_of(*fingerprints) => {
                Err(Error::IdempotencyKeyReused { item: row.enqueued.item })
            }
            row => Ok(row.map(|row| &row.enqueued)),
        }
    }

    /// The reply if the key of a new item was first used for the same data in this channel.
    pub(in crate::queue) fn first_reply_in(
        &self,
        (queue, channel): (Revision, Id),
        new: &NewItem,
        cx: &Context,
    ) -> Option<&Enqueued> {
        let row = self.first_use(queue, new.idempotency_key.as_deref()?, cx)?;
        let is_same = || row.has_one_of(new.forms().map(|data| Some(fingerprint(channel, data?))));
        (row.enqueued.channel == channel && is_same()).then_some(&row.enqueued)
    }

    /// Refuses another key of a period if there is no capacity. If one were forgotten too early, its item would be added twice.
    pub(in crate::queue) fn check_capacity_for_period(&self, queue: Revision) -> Result<(), Error> {
        let of_queue = self.ages.of_periods_by_queue.get(&queue).copied().unwrap_or(0);
        if of_queue < limits::ONCE_PER_KEYS_OF_QUEUE && self.ages.of_periods < limits::ONCE_PER_KEYS {
            return Ok(());
        }
        let bounds = format!(
            "at most {} channels of a queue, and {} of all queues, in periods that have not ended; use shorter periods",
            limits::ONCE_PER_KEYS_OF_QUEUE,
            limits::ONCE_PER_KEYS
        );
        Err(out_of_bounds("once_per", bounds))
    }

    /// Remembers the answer to the first use of a key.
    pub(in crate::queue) fn remember(&mut self, queue: Revision, key: Key, enqueued: Enqueued, cx: &Context) {
        let (name, [fingerprint, equivalent]) = key;
        if let Some(slot) = self.rows.slot(&(queue, name.clone(), cx.value_hash)) {
            // It is too old. Otherwise the item would not have been enqueued.
            self.forget(slot);
        }
        let period = Period::of_stored_key(&name);
        while period.is_none()
            && let Some(slot) = self.ages.to_forget(queue, cx.version)
        {
            self.forget(slot);
        }
        let expires_ms = period
            .map_or_else(|| cx.after(limits::REQUEST_ID_RETENTION_MS), |period| period.remembered_until_ms(cx.now_ms));
        self.insert(IdempotencyKey {
            queue,
            name,
            enqueued,
            expires_ms,
            fingerprint,
            value_hash: cx.value_hash,
            equivalent,
        });
    }

    pub(in crate::queue) const fn rows(&self) -> &Table<IdempotencyKey> {
        &self.rows
    }

    /// One of the keys with which an item was enqueued or updated.
    pub(in crate::queue) fn any_of(&self, item: Id) -> Option<Slot<IdempotencyKey>> {
        self.ages.by_item.range((item, Slot::MIN)..=(item, Slot::MAX)).next().map(|(_, slot)| *slot)
    }

    pub(in crate::queue) fn insert(&mut self, row: IdempotencyKey) {
        self.ages.insert(self.rows.vacant(), &row);
        self.rows.insert(row);
    }

    /// Forgets up to two old keys. This is done at least once for each new key, so old ones do not pile up.
    pub(in crate::queue) fn forget_old(&mut self, now_ms: u64) {
        for _ in 0..2 {
            match self.ages.all.first() {
                Some(&(at_ms, slot)) if at_ms <= now_ms => self.forget(slot),
                _ => return,
            }
        }
    }

    pub(in crate::queue) fn forget(&mut self, slot: Slot<IdempotencyKey>) {
        if let Some(row) = self.rows.remove(slot) {
            self.ages.remove(slot, &row);
        }
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<IdempotencyKey> {
        &mut self.rows
    }

    pub(in crate::queue) fn rebuild(&mut self) {
        self.rows.iter().for_each(|(slot, row)| self.ages.insert(slot, row));
    }
}

impl IdempotencyKey {
    fn has_one_of(&self, fingerprints: [Option<u64>; 2]) -> bool {
        [self.fingerprint, self.equivalent].iter().any(|known| known.is_some() && fingerprints.contains(known))
    }
}

/// All keys by age, with their bytes. Derived.
#[derive(Debug, Default)]
struct KeyAges {
    all: BTreeSet<Age>,
    /// For erasures: a key does not have the key values of its item.
    by_item: BTreeSet<(Id, Slot<IdempotencyKey>)>,
    bytes: usize,
    /// The keys of each queue, given by the revision at which it was created. Its identities share the capacity.
    by_queue: Quotas<Revision, Option<IdentityNumber>>,
    /// The keys of each identity. Its queues share the capacity.
    by_identity: Quotas<Option<IdentityNumber>, Revision>,
    /// How many keys of periods there are, and how many of them each queue has. They do not count toward a shared capacity.
    of_periods: usize,
    of_periods_by_queue: BTreeMap<Revision, usize>,
}

#[derive(Debug)]
struct Quotas<K, O> {
    by_scope: BTreeMap<K, SharedCapacity<O, Age>>,
    sizes: Sizes<K>,
}

impl<K, O> Default for Quotas<K, O> {
    fn default() -> Self {
        Self { by_scope: BTreeMap::new(), sizes: Sizes::default() }
    }
}

impl<K: Copy + Ord, O: Copy + Ord> Quotas<K, O> {
    fn insert(&mut self, scope: K, owner: O, age: Age, bytes: usize) {
        self.by_scope.entry(scope).or_default().insert(owner, age, bytes);
        self.sizes.add(scope, bytes);
    }

    fn remove(&mut self, scope: K, owner: O, age: Age, bytes: usize) {
        let Some(keys) = self.by_scope.get_mut(&scope) else { return };
        keys.remove(owner, age, bytes);
        if keys.len() == 0 {
            self.by_scope.remove(&scope);
        }
        self.sizes.subtract(scope, bytes);
    }

    fn largest(&self) -> Option<&SharedCapacity<O, Age>> {
        self.by_scope.get(&self.sizes.largest()?)
    }
}

impl KeyAges {
    fn insert(&mut self, slot: Slot<IdempotencyKey>, row: &IdempotencyKey) {
        let (age, bytes, identity) = ((row.expires_ms, slot), bytes(row), IdentityNumber::of_name(&row.name));
        self.all.insert(age);
        self.by_item.insert((row.enqueued.item, slot));
        if Period::of_stored_key(&row.name).is_some() {
            self.of_periods += 1;
            *self.of_periods_by_queue.entry(row.queue).or_default() += 1;
            return;
        }
        self.bytes += bytes;
        self.by_queue.insert(row.queue, identity, age, bytes);
        self.by_identity.insert(identity, row.queue, age, bytes);
    }

    fn remove(&mut self, slot: Slot<IdempotencyKey>, row: &IdempotencyKey) {
        let (age, bytes, identity) = ((row.expires_ms, slot), bytes(row), IdentityNumber::of_name(&row.name));
        self.all.remove(&age);
        self.by_item.remove(&(row.enqueued.item, slot));
        if Period::of_stored_key(&row.name).is_some() {
            self.of_periods -= 1;
            if let Entry::Occupied(mut keys) = self.of_periods_by_queue.entry(row.queue) {
                *keys.get_mut() -= 1;
                if *keys.get() == 0 {
                    keys.remove();
                }
            }
            return;
        }
        self.bytes -= bytes;
        self.by_queue.remove(row.queue, identity, age, bytes);
        self.by_identity.remove(identity, row.queue, age, bytes);
    }

    /// The key that must be forgotten before this queue may have another one.
    fn to_forget(&self, queue: Revision, version: LogVersion) -> Option<Slot<IdempotencyKey>> {
        let is_full = |keys: &&SharedCapacity<_, _>| {
            keys.len() >= limits::IDEMPOTENCY_KEYS_OF_QUEUE || keys.size() >= limits::IDEMPOTENCY_BYTES_OF_QUEUE
        };
        let next = match self.by_queue.by_scope.get(&queue).filter(is_full) {
            Some(keys) => keys.next_to_go(version),
            None if self.all.len() - self.of_periods < limits::IDEMPOTENCY_KEYS
                && self.bytes < limits::IDEMPOTENCY_BYTES =>
            {
                None
            }
            None if !version.has(Feature::FairEviction) => self.by_queue.largest()?.next_to_go(version),
            None => self.by_identity.largest()?.next_to_go(version),
        };
        next.map(|(_, slot)| slot)
    }
}

fn bytes(row: &IdempotencyKey) -> usize {
    ROW_BYTES + 2 * row.name.len()
}

/// An idempotency key, and the answer to its first use.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct IdempotencyKey {
    /// Identifies the queue. A new queue with the same name has another revision.
    pub(in crate::queue) queue: Revision,
    pub(in crate::queue) name: Box<str>,
    pub(in crate::queue) enqueued: Enqueued,
    pub(in crate::queue) expires_ms: u64,
    /// A hash of the item's key values and data. `None` for the key of a period, which stands for any data.
    #[serde(rename = "+9 fingerprint")]
    pub(in crate::queue) fingerprint: Option<u64>,
    /// The value of its item, if it was added to a partitioned space.
    #[serde(rename = "+16 value_hash")]
    pub(in crate::queue) value_hash: Option<ValueHash>,
    /// The fingerprint of the item's equivalent data.
    #[serde(rename = "+23 equivalent")]
    pub(in crate::queue) equivalent: Option<u64>,
}

impl Row for IdempotencyKey {
    type Key = (Revision, Box<str>, Option<ValueHash>);
    fn key(&self) -> Self::Key {
        (self.queue, self.name.clone(), self.value_hash)
    }
}
