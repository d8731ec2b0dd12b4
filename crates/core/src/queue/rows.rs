//! The rows that the Queue stores. Fields marked `skip` are derived, and rebuilt after a restore.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Origin, Revision, Value};
use willow_query::Query;

use super::{
    Data, Death, Delivered, Dequeue, Enqueued, ItemChange, ItemOptions, LeaseToken, PauseKind, QueueConfig,
    RescheduleTo, Taint,
    after::Held,
    item_list::{ItemEntry, ItemList},
    pool::inverse,
    positions::{FRONT_OF_QUEUE_END, is_before_priorities},
    receipts::Receipts,
};
use crate::{
    SpaceNumber, WaiterId,
    table::{Row, Slot},
};

/// A queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueueRow {
    pub(super) id: Id,
    pub(super) name: Box<str>,
    pub(super) key_values: Option<KeyValues>,
    pub(super) config: QueueConfig,
    pub(super) revision: Revision,
    /// Revision of its creation. It identifies the queue for rows that may outlive it; a new queue with the same name
    /// has another one.
    pub(super) created: Revision,
    /// Its contents are being removed.
    pub(super) deleting: bool,
    /// The space that has the queue now. Then only its name and its labels stay here.
    pub(super) moved_to: Option<SpaceNumber>,
    pub(super) pauses: Vec<PauseRow>,
    pub(super) purges: Vec<PurgeRow>,
    /// Buckets that have room for items of a weight. The sets that they block are still to be opened, in this queue and
    /// in those after it.
    pub(super) buckets_with_room: Vec<(Id, u64)>,
    /// Set while the queue is searched for all waiting consumers, one after the other.
    pub(super) sweep: Option<ConsumerSweep>,
    /// Whether it has work that continues in steps.
    pub(super) has_job: bool,
    /// The last position of each source: see [`super::sources`].
    #[serde(rename = "+6 sources")]
    pub(super) sources: BTreeMap<Box<str>, u64>,
    /// The latest items of each source.
    #[serde(rename = "+8 receipts")]
    pub(super) receipts: BTreeMap<Box<str>, Receipts>,
}

/// A search for all waiting consumers, by age. See [`super::background_search`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ConsumerSweep {
    /// The next consumer.
    pub(super) next: WaiterId,
    /// The last consumer.
    pub(super) until: WaiterId,
    /// More channels became available meanwhile: afterwards, the sweep starts again.
    pub(super) repeat: bool,
    /// Set if the sweep is only because of this open set. It ends when the set is closed again.
    pub(super) open_set: Option<BlockedBy>,
}

/// A search for one waiting consumer that takes more time than a log entry has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BackgroundSearch {
    /// The consumer: the oldest of those that want the same.
    pub(super) waiter: WaiterId,
    pub(super) queue: Slot<QueueRow>,
    /// Rows looked at so far.
    pub(super) rows: u64,
    /// The progress of the search.
    pub(super) scan: Option<Box<ChannelScan>>,
    /// More channels became available meanwhile: afterwards, the search starts again.
    pub(super) repeat: bool,
    /// Set if the search is only because of this open set. It ends when the set is closed again.
    pub(super) open_set: Option<BlockedBy>,
}

impl Row for BackgroundSearch {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.waiter
    }
}

/// A pause.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PauseRow {
    /// The revision at which it started.
    pub(super) id: Revision,
    pub(super) kind: PauseKind,
    pub(super) query: Option<Query>,
}

/// An unfinished purge, redrive or reschedule. It affects only items that were there when it started.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PurgeRow {
    pub(super) query: Query,
    /// Items that were created or became dead letters later are not affected.
    pub(super) until: Revision,
    pub(super) at: PurgePosition,
}

/// The progress of a purge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PurgePosition {
    /// Channels up to `after` are done, and of the next one the items up to `within`.
    Items { after: Option<Id>, within: (PurgedList, Option<ItemEntry>) },
    /// Dead letters that died up to `after` are done; `left` more may be purged or redriven.
    DeadLetters { after: Revision, left: u32, redrive: bool },
    /// Like `Items`, but the work on items in flight is cancelled, too.
    AllItems { after: Option<Id>, within: (PurgedList, Option<ItemEntry>) },
    /// Like `Items`, but they are brought forward, or changed.
    Rescheduled {
        after: Option<Id>,
        within: (PurgedList, Option<ItemEntry>),
        to: RescheduleTo,
        #[serde(rename = "+5 change")]
        change: Option<ItemChange>,
    },
}

/// A list of a channel that a purge goes through, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PurgedList {
    /// This comes first: an item that becomes due meanwhile is found among the waiting ones.
    Delayed,
    Waiting,
    InFlight,
}

impl Row for QueueRow {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl QueueRow {
    pub(super) fn paused_whole(&self, kind: PauseKind) -> bool {
        self.pauses.iter().any(|pause| pause.kind == kind && pause.query.is_none())
    }
}

/// A channel.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Channel {
    pub(super) id: Id,
    /// The row of its queue.
    pub(super) queue: Slot<QueueRow>,
    pub(super) key_values: KeyValues,
    pub(super) meta: Option<Box<Meta>>,
    /// The revision of the last change of its metadata, or of its creation.
    pub(super) revision: Revision,
    /// What blocked it when it was last tried. It is stored, so that all replicas try the same channels.
    pub(super) blocked_by: Option<BlockedBy>,
    /// Set while limits block it, first one and then another.
    pub(super) limit_history: Option<Box<LimitHistory>>,
    /// Revision and time of its last delivery; 0 before the first.
    pub(super) delivered: Revision,
    pub(super) delivered_ms: u64,
    #[serde(skip)]
    pub(super) state: ChannelState,
}

/// Which limits have blocked a channel. See [`super::waiting_claims`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LimitHistory {
    /// The bucket that blocked it last.
    pub(super) bucket: Id,
    /// How often this was another bucket than before.
    pub(super) changes: u32,
    /// The channel's claim, if it waits in the lines of the Limiter.
    pub(super) waiter: Option<WaiterId>,
}

/// The metadata and taints of a channel.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Meta {
    pub(super) pairs: BTreeMap<Key, Value>,
    /// Sorted, without duplicates.
    pub(super) taints: Vec<Taint>,
}

/// Why a channel that has items to deliver is not tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum BlockedBy {
    /// The bucket has no room for the weight of its next item.
    Limit { bucket: Id, weight: u64 },
    /// The pause with this id.
    Pause(Revision),
}

/// Derived state of a channel.
#[derive(Debug, Default)]
pub(super) struct ChannelState {
    pub(super) waiting: ItemList,
    pub(super) delayed: ItemList,
    pub(super) in_flight: ItemList,
    /// Its waiting or delayed updatable item: there is at most one.
    pub(super) updatable: Option<Slot<Item>>,
    /// How it stands in its pool; `None` if it is in none.
    pub(super) pool_entry: Option<PoolEntry>,
    /// Its waiting items, as its pool counts them.
    pub(super) pooled_items: u32,
    /// The key values of the counter for its items in flight; kept while there are some.
    pub(super) counter: Option<KeyValues>,
}

/// A place in the queue, the oldest first. Two numbers, because items that were moved to the front come before all others.
pub(super) type Place = (u64, u64);

/// A place in the order of priorities, the most urgent first.
pub(super) type Turn = (u64, u64);

/// What the orders of a pool depend on. It is a copy from the next item and the channel, so that the channel can be
/// found in the orders after these have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PoolEntry {
    pub(super) priority: i32,
    /// Place of the next item in the queue.
    pub(super) place: Place,
    /// The channel's last delivery.
    pub(super) delivered: Revision,
    pub(super) weight: u32,
    /// Whether the next item goes before all priorities.
    pub(super) is_before_priorities: bool,
}

impl Row for Channel {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

impl Channel {
    pub(super) fn taints(&self) -> &[Taint] {
        self.meta.as_ref().map_or(&[], |meta| &meta.taints)
    }

    pub(super) fn items(&self) -> usize {
        self.state.waiting.len() + self.state.delayed.len() + self.state.in_flight.len()
    }

    /// The time of its last delivery.
    pub(super) fn last_delivery(&self) -> Option<u64> {
        (self.delivered.0 > 0).then_some(self.delivered_ms)
    }

    /// The metadata as key values. `None` if there is none.
    pub(super) fn metadata(&self) -> Option<KeyValues> {
        let meta = self.meta.as_ref().filter(|meta| !meta.pairs.is_empty())?;
        let pairs = meta.pairs.iter().map(|(key, value)| (key.as_str(), value.clone()));
        KeyValues::collect(Origin::Metadata, pairs).ok()
    }
}

/// An item.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Item {
    pub(super) id: Id,
    /// The row of its channel.
    pub(super) channel: Slot<Channel>,
    pub(super) attempts: u32,
    /// Its place in the order of enqueuing: revision of its creation, or of its redrive.
    pub(super) sequence: Revision,
    /// See [`ItemEntry`].
    pub(super) position: i64,
    /// The revision of its data.
    pub(super) revision: Revision,
    pub(super) enqueued_ms: u64,
    /// Its timer is set unless it has fired, which `expired` says.
    pub(super) expires_ms: Option<u64>,
    /// Whether the item expired while it was in flight.
    pub(super) expired: bool,
    pub(super) state: State,
    pub(super) data: Data,
    pub(super) content_type: Arc<str>,
    pub(super) options: Arc<ItemOptions>,
    pub(super) reason: Option<Box<str>>,
    /// See [`super::trace`].
    #[serde(rename = "+4 trace")]
    pub(super) trace: Option<Arc<str>>,
    /// What holds it back while it is delayed.
    #[serde(rename = "+5 after")]
    pub(super) after: Option<Box<Held>>,
}

/// The state of an item.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum State {
    Waiting,
    Delayed { due_ms: u64 },
    InFlight(Box<Lease>),
}

/// A delivery.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) token: LeaseToken,
    pub(super) expires_ms: u64,
    pub(super) lease_ms: u64,
    pub(super) consumer: Option<Box<str>>,
    /// How far the work is, as a text for people.
    #[serde(rename = "+5 progress")]
    pub(super) progress: Option<Box<str>>,
}

impl Lease {
    /// When it began. Only true until it is renewed: see [`super::item_extras`].
    pub(super) const fn started_ms(&self) -> u64 {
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
    pub(super) fn entry(&self, item: Slot<Self>) -> ItemEntry {
        // In a channel that is done in order, a priority is only for the whole channel.
        let priority = if self.options.in_order { 0 } else { self.priority() };
        ItemEntry { inverse_priority: !priority, position: self.position, item }
    }

    /// Whether no other item of its channel is in flight beside it.
    pub(super) fn runs_alone(&self) -> bool {
        self.options.updatable || self.options.in_order
    }

    /// Its priority among others. An item that was moved to the front goes before all of them.
    pub(super) fn priority(&self) -> i32 {
        if is_before_priorities(self.position) { i32::MAX } else { self.options.priority }
    }

    /// Its place among all waiting items of the queue.
    pub(super) fn place(&self) -> Place {
        if self.is_in_front() { (0, self.sequence.0) } else { (self.sequence.0, 0) }
    }

    /// Its place if the most urgent items come first, and then the oldest.
    pub(super) fn turn(&self) -> Turn {
        let (first, second) = self.place();
        if is_before_priorities(self.position) { (0, second) } else { (inverse(self.options.priority), first) }
    }

    /// Whether it was moved to the front of its queue.
    pub(super) fn is_in_front(&self) -> bool {
        self.position < FRONT_OF_QUEUE_END
    }
}

/// A waiting dequeue. A smaller waiter id has waited longer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Consumer {
    pub(super) waiter: WaiterId,
    pub(super) queue: Slot<QueueRow>,
    pub(super) dequeue: Arc<Dequeue>,
    pub(super) deadline_ms: u64,
    /// Random bits from its envelope, for random choices when it gets something later.
    pub(super) entropy: u64,
}

/// A search that reads every channel once, in the order of their rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ChannelScan {
    /// All rows before this one were read.
    pub(super) next: Slot<Channel>,
    /// The best channels so far, as many as the consumer wants.
    pub(super) best: Vec<Slot<Channel>>,
}

impl ChannelScan {
    /// A scan that has read every channel and found none.
    pub(super) fn complete() -> Box<Self> {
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
    pub(super) since: Revision,
    /// Returned from the last to the first, so that the items of a channel get their old order.
    pub(super) deliveries: Vec<Delivered>,
}

impl Row for LostDeliveries {
    type Key = Revision;
    fn key(&self) -> Revision {
        self.since
    }
}

/// A dead letter. It stores its channel's key values, because it can outlive the channel.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct DeadLetter {
    pub(super) queue: Slot<QueueRow>,
    pub(super) channel: Id,
    pub(super) key_values: KeyValues,
    pub(super) item: Item,
    pub(super) death: Death,
    /// The revision at which it became a dead letter. The oldest are removed first.
    pub(super) died: Revision,
}

impl Row for DeadLetter {
    type Key = Id;
    fn key(&self) -> Id {
        self.item.id
    }
}

/// An idempotency key, and the answer to its first use.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct IdempotencyKey {
    /// Identifies the queue. A new queue with the same name has another revision.
    pub(super) queue: Revision,
    pub(super) name: Box<str>,
    pub(super) enqueued: Enqueued,
    pub(super) expires_ms: u64,
}

impl Row for IdempotencyKey {
    type Key = (Revision, Box<str>);
    fn key(&self) -> (Revision, Box<str>) {
        (self.queue, self.name.clone())
    }
}

/// A channel that became available, and that has not been offered to all waiting consumers yet.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) channel: Slot<Channel>,
    /// The next consumer to ask.
    pub(super) next: WaiterId,
}

impl Row for Offer {
    type Key = Slot<Channel>;
    fn key(&self) -> Slot<Channel> {
        self.channel
    }
}

/// A set of blocked channels that is open. See [`super::blocked_sets`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OpenSet {
    pub(super) queue: Slot<QueueRow>,
    pub(super) blocked_by: BlockedBy,
    /// It is not searched; instead, its channels become ready, in steps.
    pub(super) is_emptying: bool,
}

impl Row for OpenSet {
    type Key = (Slot<QueueRow>, BlockedBy);
    fn key(&self) -> (Slot<QueueRow>, BlockedBy) {
        (self.queue, self.blocked_by)
    }
}
