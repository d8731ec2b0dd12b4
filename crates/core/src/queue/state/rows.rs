//! The rows that the Queue stores. Fields marked `skip` are derived, and rebuilt after a restore.

mod content_type;
mod item_layout;
pub(in crate::queue) mod item_list;
mod limit_history;
mod notes;
mod purge;
mod rare;
mod search;

use std::{collections::BTreeMap, num::NonZeroI64, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Origin, Revision, Value};
use willow_query::Query;

pub(in crate::queue) use self::content_type::ContentType;
pub(in crate::queue) use self::limit_history::{LimitHistory, Polls};
pub(in crate::queue) use self::notes::{ItemNotes, Membership};
pub(in crate::queue) use self::purge::{ArchivePosition, PurgePosition, PurgeRow, PurgedList, RedrivePass};
pub(in crate::queue) use self::rare::{Rare, RareFields};
pub(in crate::queue) use self::search::{BackgroundSearch, ConsumerSweep};
use super::{
    positions::{FRONT_OF_QUEUE_END, front_of_priorities, inverse, is_before_priorities, oversized},
    receipts::Receipts,
    rows::item_list::{ItemEntry, ItemList},
};
use crate::{
    SpaceNumber, WaiterId,
    limiter::{Demand, Unit},
    queue::{Death, PauseKind},
    table::{Row, Slot, tag::tagged},
    types::{
        dequeue::Dequeue,
        item::{Data, ItemOptions},
        payload::PayloadRef,
        queue::{BulkProgress, QueueConfig, Taint},
        queue_outcome::{Delivered, LeaseToken},
        task::QueueDeclaration,
    },
};

/// A queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueueRow {
    pub(in crate::queue) id: Id,
    pub(in crate::queue) name: Box<str>,
    pub(in crate::queue) key_values: Option<KeyValues>,
    pub(in crate::queue) config: QueueConfig,
    pub(in crate::queue) revision: Revision,
    /// Revision of its creation. It identifies the queue for rows that may outlive it; a new queue with the same name
    /// has another one.
    pub(in crate::queue) created: Revision,
    /// Its contents are being removed.
    pub(in crate::queue) deleting: bool,
    /// The space that has the queue now. Then only its name and its labels stay here.
    pub(in crate::queue) moved_to: Option<SpaceNumber>,
    pub(in crate::queue) pauses: Vec<PauseRow>,
    pub(in crate::queue) purges: Vec<PurgeRow>,
    /// Buckets that have capacity for items of a weight. The sets that they block are still to be opened, in this queue and
    /// in those after it.
    #[serde(rename = "buckets_with_room")]
    pub(in crate::queue) buckets_with_capacity: Vec<(Id, u64)>,
    /// Set while the queue is searched for all waiting consumers, one after the other.
    pub(in crate::queue) sweep: Option<ConsumerSweep>,
    /// Whether it has work that continues in steps.
    pub(in crate::queue) has_job: bool,
    /// The last position of each source: see [`super::sources`].
    #[serde(rename = "+6 sources")]
    pub(in crate::queue) sources: BTreeMap<Box<str>, u64>,
    /// The latest items of each source.
    #[serde(rename = "+8 receipts")]
    pub(in crate::queue) receipts: BTreeMap<Box<str>, Receipts>,
    /// When to look for expired finished items.
    #[serde(rename = "+14 finished_check_ms")]
    pub(in crate::queue) finished_check_ms: Option<u64>,
    /// Results that `max_bytes` has removed before their time.
    #[serde(rename = "+14 evicted_results")]
    pub(in crate::queue) evicted_results: u64,
    /// Set while its job checks the oversized items.
    #[serde(rename = "+15 oversized_recheck")]
    pub(in crate::queue) oversized_recheck: Option<OversizedRecheck>,
    /// Its running and its latest bulk operations.
    #[serde(rename = "+20 operations")]
    pub(in crate::queue) operations: Vec<(Id, BulkProgress)>,
    /// During a transfer to this partition: those of the sender.
    #[serde(rename = "+21 imported_operations")]
    pub(in crate::queue) imported_operations: Vec<(Id, BulkProgress)>,
    /// What apps declare of it.
    #[serde(rename = "+21 declared")]
    pub(in crate::queue) declared: Option<Arc<QueueDeclaration>>,
    /// Set while its jobs follow a change of the limits of their tasks: the next item to look at.
    #[serde(rename = "+22 recount_from")]
    pub(in crate::queue) recount_from: Option<u64>,
    /// The unfinished items of declared schedules that were removed, by channel. Their successors must not overlap with them.
    #[serde(rename = "+23 runs_of_removed_schedules")]
    pub(in crate::queue) runs_of_removed_schedules: BTreeMap<Id, Id>,
}

tagged!(QueueRow: Queue, Channel: Channel, Item: Item, Consumer: Consumer, LostDeliveries: LostDeliveries);

/// A pause.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct PauseRow {
    /// The revision at which it started.
    pub(in crate::queue) id: Revision,
    pub(in crate::queue) kind: PauseKind,
    pub(in crate::queue) query: Option<Query>,
    /// When it ends by itself.
    #[serde(rename = "+14 until_ms")]
    pub(in crate::queue) until_ms: Option<u64>,
    /// When it began.
    #[serde(rename = "+15 since_ms")]
    pub(in crate::queue) since_ms: Option<u64>,
}

/// How far the check of oversized items is.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct OversizedRecheck {
    pub(in crate::queue) after: Revision,
    /// A limit has changed meanwhile. To start over at once would never reach the last item if limits change often.
    pub(in crate::queue) repeats: bool,
}

impl Row for QueueRow {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl QueueRow {
    pub(in crate::queue) fn paused_whole(&self, kind: PauseKind) -> bool {
        self.pauses.iter().any(|pause| pause.kind == kind && pause.query.is_none())
    }
}

/// A channel.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Channel {
    pub(in crate::queue) id: Id,
    /// The row of its queue.
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) key_values: KeyValues,
    pub(in crate::queue) meta: Option<Box<Meta>>,
    /// The revision of the last change of its metadata, or of its creation.
    pub(in crate::queue) revision: Revision,
    /// What blocked it when it was last tried. It is stored, so that all replicas try the same channels.
    pub(in crate::queue) blocked_by: Option<BlockedBy>,
    /// Set while limits block it, first one and then another.
    pub(in crate::queue) limit_history: Option<Box<LimitHistory>>,
    /// Revision and time of its last delivery; 0 before the first.
    pub(in crate::queue) delivered: Revision,
    pub(in crate::queue) delivered_ms: u64,
    #[serde(skip)]
    pub(in crate::queue) state: ChannelState,
    /// Whether it has had an item in strict order since [`crate::Feature::UnbrokenOrder`]: see [`super::strict_order`].
    #[serde(rename = "+9 is_strict")]
    pub(in crate::queue) is_strict: bool,
    /// Its items up to this position were moved to the front of the queue together, and keep their order.
    #[serde(rename = "+9 front_until")]
    pub(in crate::queue) front_until: Option<NonZeroI64>,
    /// The unit of the limit that blocked it last.
    #[serde(rename = "+14 blocking_unit")]
    pub(in crate::queue) blocking_unit: Option<Unit>,
    /// Whether that limit has blocked a cost of 0, which then waits like one of 1.
    #[serde(rename = "+22 is_blocked_at_zero")]
    pub(in crate::queue) is_blocked_at_zero: bool,
    /// Whether it waits until that limit has any capacity, whatever its next item needs: see [`crate::queue::dispatch::denials`].
    #[serde(rename = "+23 waits_for_any")]
    pub(in crate::queue) waits_for_any: bool,
}

/// The metadata and taints of a channel.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct Meta {
    pub(in crate::queue) pairs: BTreeMap<Key, Value>,
    /// Sorted, without duplicates.
    pub(in crate::queue) taints: Vec<Taint>,
}

/// Why a channel that has items to deliver is not tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(in crate::queue) enum BlockedBy {
    /// The bucket has no capacity for this weight, and its next item needs at least that. If the rule has a unit, it is a cost in that unit.
    Limit { bucket: Id, weight: u64 },
    /// The pause with this id.
    Pause(Revision),
}

/// Derived state of a channel.
#[derive(Debug, Default)]
pub(in crate::queue) struct ChannelState {
    pub(in crate::queue) waiting: ItemList,
    pub(in crate::queue) delayed: ItemList,
    pub(in crate::queue) in_flight: ItemList,
    /// Those of the delayed items that are in strict order.
    pub(in crate::queue) delayed_in_order: ItemList,
    /// Its waiting or delayed updatable item: there is at most one.
    pub(in crate::queue) updatable: Option<Slot<Item>>,
    /// How it stands in its pool; `None` if it is in none.
    pub(in crate::queue) pool_entry: Option<PoolEntry>,
    /// Its waiting items, as its pool counts them.
    pub(in crate::queue) pooled_items: u32,
    /// The key values of the counter for its items in flight; kept while there are some.
    pub(in crate::queue) counter: Option<KeyValues>,
}

/// A position in the queue, the oldest first. Two numbers, because items that were moved to the front come before all others.
pub(in crate::queue) type Place = (u64, u64);

/// A position in the order of priorities, the most urgent first.
pub(in crate::queue) type Turn = (u64, u64);

/// What the orders of a pool depend on. It is a copy from the next item and the channel, so that the channel can be
/// found in the orders after these have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct PoolEntry {
    pub(in crate::queue) priority: i32,
    /// Position of the next item in the queue.
    pub(in crate::queue) place: Place,
    /// The channel's last delivery.
    pub(in crate::queue) delivered: Revision,
    pub(in crate::queue) weight: u32,
    /// Whether the next item goes before all priorities.
    pub(in crate::queue) is_before_priorities: bool,
    /// See [`Item::is_oversized`].
    pub(in crate::queue) is_oversized: bool,
}

impl Row for Channel {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl Channel {
    pub(in crate::queue) fn taints(&self) -> &[Taint] {
        self.meta.as_ref().map_or(&[], |meta| &meta.taints)
    }

    pub(in crate::queue) fn items(&self) -> usize {
        self.state.waiting.len() + self.state.delayed.len() + self.state.in_flight.len()
    }

    /// The revision of its newest data, in any state.
    pub(in crate::queue) fn newest(&self) -> Option<Revision> {
        let state = &self.state;
        state.waiting.newest().max(state.delayed.newest()).max(state.in_flight.newest())
    }

    /// The time of its last delivery.
    pub(in crate::queue) fn last_delivery(&self) -> Option<u64> {
        (self.delivered.0 > 0).then_some(self.delivered_ms)
    }

    /// The metadata as key values. `None` if there is none.
    pub(in crate::queue) fn metadata(&self) -> Option<KeyValues> {
        let meta = self.meta.as_ref().filter(|meta| !meta.pairs.is_empty())?;
        let pairs = meta.pairs.iter().map(|(key, value)| (key.as_str(), value.clone()));
        KeyValues::collect(Origin::Metadata, pairs).ok()
    }
}

/// An item. A queue can have millions, so the row is small; [`item_layout`] says how it is stored.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(in crate::queue) id: Id,
    /// The row of its channel.
    pub(in crate::queue) channel: Slot<Channel>,
    pub(in crate::queue) attempts: u32,
    /// Its position in the order of enqueuing: revision of its creation, or of its redrive.
    pub(in crate::queue) sequence: Revision,
    /// See [`ItemEntry`].
    pub(in crate::queue) position: i64,
    /// The revision of its data.
    pub(in crate::queue) revision: Revision,
    pub(in crate::queue) enqueued_ms: u64,
    /// Whether the item expired while it was in flight.
    pub(in crate::queue) expired: bool,
    pub(in crate::queue) state: State,
    pub(in crate::queue) data: Data,
    pub(in crate::queue) content_type: ContentType,
    pub(in crate::queue) options: Arc<ItemOptions>,
    /// Whether its weight exceeded a limit when this was last checked. It then stands behind the other items of its channel, unless
    /// it is in strict order.
    pub(in crate::queue) is_oversized: bool,
    /// How many of its latest attempts in a row ended with an expired lease: see [`crate::queue::dispatch::crash_suspects`].
    pub(in crate::queue) expired_leases: u8,
    /// Its data, if that is in the payload store. Then `data` is empty.
    pub(in crate::queue) payload: Option<Box<PayloadRef>>,
    pub(in crate::queue) rare: Rare,
}

/// The state of an item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::queue) enum State {
    Waiting,
    Delayed { due_ms: u64 },
    InFlight(Box<Lease>),
}

/// A delivery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::queue) struct Lease {
    pub(in crate::queue) token: LeaseToken,
    pub(in crate::queue) expires_ms: u64,
    pub(in crate::queue) lease_ms: u64,
    pub(in crate::queue) consumer: Option<Box<str>>,
    /// How far the work is, as a text for people.
    #[serde(rename = "+5 progress")]
    pub(in crate::queue) progress: Option<Box<str>>,
    /// What its consumer has asked for, if limits have shares and it does not simply take everything.
    #[serde(rename = "+9 request")]
    pub(in crate::queue) request: Option<Arc<Dequeue>>,
    /// The windows of rate limits that count this delivery.
    #[serde(rename = "+10 windows")]
    pub(in crate::queue) windows: Box<[Id]>,
    /// When the attempt reaches its maximum runtime. The lease never lasts longer.
    #[serde(rename = "+14 timeout_ms")]
    pub(in crate::queue) timeout_ms: Option<u64>,
    /// The version of its worker.
    #[serde(rename = "+21 version")]
    pub(in crate::queue) version: Option<Arc<str>>,
}

impl Lease {
    /// When it started. Only true until it is renewed: see [`super::item_extras`].
    pub(in crate::queue) const fn started_ms(&self) -> u64 {
        self.expires_ms.saturating_sub(self.lease_ms)
    }
}

impl Row for Item {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl Item {
    pub(in crate::queue) fn entry(&self, item: Slot<Self>) -> ItemEntry {
        if self.is_oversized && !self.options.in_order {
            let position = oversized(&self.options, self.sequence);
            return ItemEntry { inverse_priority: i32::MAX, position, item };
        }
        // In a channel that is done in order, a priority is only for the whole channel.
        let priority = if self.options.in_order { 0 } else { self.priority() };
        ItemEntry { inverse_priority: !priority, position: self.position, item }
    }

    /// What a delivery counts under limits.
    pub(in crate::queue) fn demand(&self) -> Demand {
        Demand::new(self.options.weight.into(), &self.options.costs)
    }

    /// Whether it is dead-lettered if the attempt with this number fails.
    pub(in crate::queue) fn is_last_attempt(&self, attempt: u32) -> bool {
        self.options.max_attempts.is_some_and(|max| attempt >= max)
    }

    /// Its worker has reported a failure, and so has survived the attempt.
    pub(in crate::queue) fn note_nack(&mut self, reason: Option<Box<str>>) {
        self.rare.change(|rare| rare.reason = reason);
        self.expired_leases = 0;
    }

    /// Whether no other item of its channel is in flight beside it.
    pub(in crate::queue) fn runs_alone(&self) -> bool {
        self.options.updatable || self.options.in_order
    }

    /// Its priority among others. An item that was moved to the front goes before all of them.
    pub(in crate::queue) fn priority(&self) -> i32 {
        if is_before_priorities(self.position) { i32::MAX } else { self.options.priority }
    }

    /// Its position, or the one at the front if its channel was moved there. A dead letter has no channel.
    pub(in crate::queue) fn position_in(&self, channel: Option<&Channel>) -> i64 {
        let is_moved = channel
            .and_then(|channel| channel.front_until)
            .is_some_and(|last| (1..=last.get()).contains(&self.position));
        if is_moved { front_of_priorities(self.sequence) } else { self.position }
    }

    /// Its position among all waiting items of the queue.
    pub(in crate::queue) fn place(&self, channel: Option<&Channel>) -> Place {
        if self.position_in(channel) < FRONT_OF_QUEUE_END { (0, self.sequence.0) } else { (self.sequence.0, 0) }
    }

    /// Its position if the most urgent items come first, and then the oldest.
    pub(in crate::queue) fn turn(&self, channel: Option<&Channel>) -> Turn {
        let (first, second) = self.place(channel);
        let is_first = is_before_priorities(self.position_in(channel));
        if is_first { (0, second) } else { (inverse(self.options.priority), first) }
    }

    /// Whether it was moved to the front of its queue.
    pub(in crate::queue) fn is_in_front(&self) -> bool {
        self.position < FRONT_OF_QUEUE_END
    }
}

/// A waiting dequeue. A smaller waiter id has waited longer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Consumer {
    pub(in crate::queue) waiter: WaiterId,
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) dequeue: Arc<Dequeue>,
    pub(in crate::queue) deadline_ms: u64,
    /// Random bits from its envelope, for random choices when it gets something later.
    pub(in crate::queue) entropy: u64,
    /// What it has collected: see [`crate::queue::dispatch::batches`].
    #[serde(rename = "+14 batch")]
    pub(in crate::queue) batch: Vec<Delivered>,
    #[serde(rename = "+14 batch_bytes")]
    pub(in crate::queue) batch_bytes: usize,
    /// It also waits in another partition, which counts it.
    #[serde(rename = "+16 is_copy")]
    pub(in crate::queue) is_copy: bool,
}

/// A search that reads every channel once, in the order of their rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct ChannelScan {
    /// All rows before this one were read.
    pub(in crate::queue) next: Slot<Channel>,
    /// The best channels so far, as many as the consumer wants.
    pub(in crate::queue) best: Vec<Slot<Channel>>,
}

impl ChannelScan {
    /// A scan that has read every channel and found none.
    pub(in crate::queue) fn complete() -> Box<Self> {
        Box::new(Self { next: Slot::MAX, best: vec![] })
    }
}

impl Row for Consumer {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.waiter
    }
}

/// Deliveries whose answer did not reach the consumer, and that are still to be returned to their channels.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LostDeliveries {
    /// When this was noticed.
    pub(in crate::queue) since: Revision,
    /// Returned from the last to the first, so that the items of a channel get their old order.
    pub(in crate::queue) deliveries: Vec<Delivered>,
}

impl Row for LostDeliveries {
    type Key = Revision;
    fn key(&self) -> Revision {
        self.since
    }
}

/// A dead letter. It stores its channel's key values, because it can outlive the channel.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct DeadLetter {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) channel: Id,
    pub(in crate::queue) key_values: KeyValues,
    pub(in crate::queue) item: Item,
    pub(in crate::queue) death: Death,
    /// The revision at which it became a dead letter. The oldest are removed first.
    pub(in crate::queue) died: Revision,
    #[serde(rename = "+20 died_ms")]
    pub(in crate::queue) died_ms: Option<u64>,
    /// How long it had waited before its last attempt.
    #[serde(rename = "+20 waited_ms")]
    pub(in crate::queue) waited_ms: u64,
    /// It is beyond `max_dead_letters`, but stays in memory as long as a group of its own or one that it waits for.
    #[serde(rename = "+20 is_pinned")]
    pub(in crate::queue) is_pinned: bool,
}

impl Row for DeadLetter {
    type Key = Id;
    fn key(&self) -> Id {
        self.item.id
    }
}

/// A channel that became available, and that has not been offered to all waiting consumers yet.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct Offer {
    pub(in crate::queue) channel: Slot<Channel>,
    /// The next consumer to ask.
    pub(in crate::queue) next: WaiterId,
}

impl Row for Offer {
    type Key = Slot<Channel>;
    fn key(&self) -> Slot<Channel> {
        self.channel
    }
}

/// A set of blocked channels that is open. See [`crate::queue::dispatch::blocked_sets`].
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct OpenSet {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) blocked_by: BlockedBy,
    /// It is not searched; instead, its channels become ready, in steps.
    pub(in crate::queue) is_emptying: bool,
}

impl Row for OpenSet {
    type Key = (Slot<QueueRow>, BlockedBy);
    fn key(&self) -> (Slot<QueueRow>, BlockedBy) {
        (self.queue, self.blocked_by)
    }
}

/// Which pool of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(in crate::queue) struct PoolKey {
    /// What blocks its channels; `None` if they are ready.
    pub(in crate::queue) blocked_by: Option<BlockedBy>,
    pub(in crate::queue) tainted: bool,
}

/// What holds an item back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) struct Held {
    /// The items and groups that have not been done yet, in order. They stay after a failure, for a redrive.
    pub(in crate::queue) others: Vec<Id>,
    pub(super) ignores_failures: bool,
    /// The item that has failed. Then it no longer waits, and becomes a dead letter.
    pub(in crate::queue) failed: Option<Id>,
    /// When the item would have been due, if that was after the failure. It counts again after a redrive.
    #[serde(rename = "+11 due_ms")]
    pub(in crate::queue) due_ms: Option<u64>,
}

/// A client that waits for the result of an item. The row may outlive the item.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResultWait {
    pub(in crate::queue) waiter: WaiterId,
    pub(in crate::queue) item: Id,
    pub(in crate::queue) deadline_ms: u64,
    pub(in crate::queue) within: Box<[willow_model::Holding]>,
}

tagged!(ResultWait: ResultWait);

impl Row for ResultWait {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.waiter
    }
}
