//! Queue: items in channels, which consumers dequeue by query, within the limits of the Limiter.
//!
//! ```text
//!  enqueue ──► Channel: items that are waiting │ delayed │ in flight
//!                 │ update_channel: is there an item to deliver?
//!                 ▼
//!              Pools: ready │ blocked, by limit or pause ◄── the limit has room, or the pause has ended
//!                 │ take_items: the first channel in the consumer's order that matches its query
//!                 ▼
//!              claim (Limiter) ──► denied: block_channel, try the next one
//!                 │ counted
//!                 ▼
//!              in flight (lease) ──► ack │ nack │ release │ the lease ends: the claim is released, exactly once
//! ```
//! Consumers that find nothing wait as rows, in groups with the same query and tolerations. If a command or a deadline
//! makes a channel available, it is offered to them right afterwards ([`Queues::serve_consumers`]). So no wake-up is
//! lost, and only consumers that get something are woken.
//!
//! Which channels are tried, and in which order, depends on replicated rows alone. So what blocks a channel and which
//! blocked sets are open are rows, too.

mod admin;
mod command;
mod commands;
mod dispatch;
mod job;
mod moved;
mod reads;
pub(super) mod rebuild;
mod repeat;
pub(crate) mod state;
mod validate;

pub use crate::types::queue_error::Error;
pub use admin::cancel::{Cancel, CancelItem, ItemCancelled};
pub use admin::configure_queue::{ConfigureQueue, QueueChange};
pub use admin::create_queue::{CreateQueue, QueueConfig};
pub use admin::delete_channel::DeleteChannel;
pub use admin::delete_queue::DeleteQueue;
pub use admin::delete_schedule::DeleteSchedule;
pub use admin::options::{SomeBackoff, SomeItemOptions};
pub use admin::patch_metadata::{PatchMetadata, Taint, TaintEffect};
pub use admin::patch_queue::PatchQueue;
pub(crate) use admin::pause::selection;
pub use admin::pause::{Pause, PauseKind};
pub use admin::prepare_channel::PrepareChannel;
pub use admin::purge::{Purge, Removed};
pub use admin::purge_dead_letters::PurgeDeadLetters;
pub use admin::redrive::{Corrected, Redrive, Redriven};
pub use admin::reschedule::{ItemChange, Reschedule, RescheduleTo, Rescheduled};
pub use admin::resume::Resume;
pub use admin::set_schedule::SetSchedule;
pub use admin::taint_channels::TaintChannels;
pub use admin::update_queue::UpdateQueue;
pub use command::{Command, Outcome};
pub use commands::ack::Ack;
pub use commands::add_due_item::AddDueItem;
pub use commands::dequeue::{Delivery, Dequeue, Fair, Order, Toleration, TolerationOperator};
pub use commands::enqueue::{Data, Enqueue, Enqueued, How, NewItem, Timing};
pub use commands::extend::Extend;
pub use commands::nack::{Nack, Nacked};
pub use commands::release::Release;
pub use commands::resolve_sources::{ResolveSources, Resolved};
pub use commands::settle::{How as Settling, Settle, SettleReply, Settled, Settlement};
pub(crate) use dispatch::fair_keys::FairKey;
pub(crate) use moved::QueueCopy;
pub use reads::causes::{CAUSES, Cause, CauseKind, QUEUES_NAMED};
pub use reads::count_items::CountItems;
pub use reads::count_items_ahead::{CountItemsAhead, ItemsAhead};
pub use reads::explain::{ChannelExplanation, ExplainChannel, Reason};
pub use reads::find_holders::{FindHolders, HOLDERS_NAMED, Holder, HolderKind};
pub use reads::item_result::{GetItemResult, ItemResult};
pub use reads::lookup::{FindUnknownKeys, GetChannel, GetItem, GetQueue, QueryChannels, QueryDeadLetters, QueryQueues};
pub(crate) use reads::lookup_items::ItemSearch;
pub use reads::lookup_items::QueryItems;
pub use reads::overview::{GetOverview, OLDEST_CHANNELS, Overview, OverviewTotals, WaitingChannel};
pub use reads::query_consumers::{QueryConsumers, WaitingConsumer};
pub use reads::query_history::{CountHistory, HistoryCounts, HistoryGroup, HistoryView, QueryHistory};
pub use reads::recent_consumers::{GetRecentConsumers, RecentConsumers, RecentRequest};
pub(crate) use reads::view::OLDEST_LOOKED_AT;
pub use reads::view::{ChannelView, Counts, Death, ItemState, ItemView, QueueView};
pub use reads::watch_deliveries::{EndedDeliveries, WatchDeliveries};
pub use state::activity::{Activity, GetActivity, Minute};
pub use state::after::{After, Other};
pub use state::history::{HistoryEntry, WorkResult};
pub(crate) use state::items::mix;
pub use state::items::{Backoff, Delivered, ItemOptions, LeaseToken, Position};
pub use state::once_per_period::Period;
pub use state::query_taints::{GetQueryTaints, QueryTaints};
pub use state::receipts::SourceStatus;
pub use state::schedules::{DueSchedule, GetSchedule, IfMissed, LastDue, QuerySchedules, ScheduleView, Timetable};
pub use state::sources::ItemSource;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use roaring::RoaringBitmap;
use willow_model::{Id, Kind, Revision};
use willow_query::{Compiled, Index, Options};

use crate::{
    Context, Reply, WaiterId,
    access::IdentityNumber,
    changes::NewChanges,
    context::jobs::Job,
    cursor::Cursors,
    limiter::{Limiter, Selector},
    shared_room::SharedRoom,
    table::{Slot, Snapshot, Table},
};
use dispatch::background_search::BackgroundSearches;
use dispatch::consumer_groups::Groups;
use dispatch::fair_cache::FairCache;
use dispatch::fair_keys::{FairOrder, SortedPools};
use dispatch::match_cache::MatchCache;
use dispatch::pool::Pools;
use reads::recent_consumers::RecentRequests;
use state::history::{HistoryPart, HistoryPlace, HistorySizes, QueueHistory};
use state::idempotency_keys::KeyAges;
use state::item_extras::ItemExtra;
use state::query_taints::{CompiledTaints, QueueTaints};
use state::rows::{
    BackgroundSearch, BlockedBy, Channel, Consumer, DeadLetter, IdempotencyKey, Item, LostDeliveries, Offer, OpenSet,
    QueueRow,
};
use state::schedules::{Schedule, ScheduleIndex};

/// The cost of removing a row or changing its order, in rows, besides the rows that are read.
const ROW_CHANGED: usize = 16;
/// The same for an item with its channel, which are in a dozen indexes.
const CHANNEL_REMOVED: usize = 120;

/// All queues, channels, items and waiting consumers of one machine.
#[derive(Debug, Default)]
pub struct Queues {
    queues: Table<QueueRow>,
    channels: Table<Channel>,
    items: Table<Item>,
    consumers: Table<Consumer>,
    dead_letters: Table<DeadLetter>,
    idempotency_keys: Table<IdempotencyKey>,
    cursors: Cursors,
    open_sets: Table<OpenSet>,
    offers: Table<Offer>,
    match_caches: Table<MatchCache>,
    background_searches: Table<BackgroundSearch>,
    lost_deliveries: Table<LostDeliveries>,
    item_extras: Table<ItemExtra>,
    fair_keys: Table<FairKey>,
    fair_caches: Table<FairCache>,
    schedules: Table<Schedule>,
    histories: Table<QueueHistory>,
    history_parts: Table<HistoryPart>,
    query_taints: Table<QueueTaints>,

    // Derived from here on.
    /// By the slot of the queue.
    queue_states: Vec<Option<Box<QueueState>>>,
    by_name: BTreeMap<Box<str>, Slot<QueueRow>>,
    index: QueueIndex,
    schedule_index: ScheduleIndex,
    /// The items that wait for others, by each of these.
    held: BTreeSet<(Id, Slot<Item>)>,
    /// The queues that have not moved to another space.
    here: RoaringBitmap,
    /// The queues that have.
    moved: BTreeSet<Slot<QueueRow>>,
    /// Queues that have a closed set, by the bucket and the weight that the Limiter watches for them.
    watchers: BTreeMap<(Id, u64), BTreeSet<Slot<QueueRow>>>,
    key_ages: KeyAges,
    history_sizes: HistorySizes,
    /// Channels whose claims wait in the lines of the Limiter.
    waiting_claims: BTreeMap<WaiterId, Slot<Channel>>,
    /// Orders that are no longer used, and that still have to be freed.
    old_fair_orders: Vec<SortedPools>,
    /// Not replicated.
    recent_requests: RecentRequests,

    // Empty between applies.
    /// Items that were added, changed or removed.
    changes: NewChanges,
    /// Waiting claims that the Limiter has to be told to cancel.
    cancelled_claims: Vec<WaiterId>,
    /// Channels that became available while consumers wait.
    new_offers: VecDeque<Slot<Channel>>,
    /// Blocked sets that have just been opened.
    newly_open_sets: VecDeque<(Slot<QueueRow>, BlockedBy)>,
    /// Items that no longer wait for others.
    released: Vec<Slot<Item>>,
    /// Queues that are no longer paused as a whole.
    resumed_queues: VecDeque<Slot<QueueRow>>,
}

/// The index of queues by their labels and name.
#[derive(Debug)]
struct QueueIndex(Index);

impl Default for QueueIndex {
    fn default() -> Self {
        Self(Index::new(Options::default()))
    }
}

/// Derived state of one queue.
#[derive(Debug)]
struct QueueState {
    /// Channels; documents are rows.
    index: Index,
    pools: Pools,
    /// The channels that are in pools, sorted by the keys that consumers ask for.
    fair_orders: BTreeMap<Slot<FairKey>, FairOrder>,
    groups: Groups,
    searches: BackgroundSearches,
    /// Queries of the pauses that stop deliveries, by the ids of the pauses.
    pauses: Vec<(Revision, Compiled)>,
    query_taints: Vec<CompiledTaints>,
    /// Channels with an [`Offer`].
    offers: BTreeSet<Slot<Channel>>,
    counts: Counts,
    /// Dead letters; documents are rows.
    dead_letter_index: Index,
    dead_letters_by_age: BTreeSet<(Revision, Slot<DeadLetter>)>,
    /// The same by the identities that have added them.
    dead_letter_room: SharedRoom<Option<IdentityNumber>, (Revision, Slot<DeadLetter>)>,
    history: HistoryPlace,
    /// Options and content type of the item enqueued last: most are like it and share them.
    last_options: Arc<ItemOptions>,
    last_content_type: Arc<str>,
}

impl QueueState {
    fn new(config: &QueueConfig) -> Self {
        Self {
            index: Index::new(Options::default()),
            pools: Pools::default(),
            fair_orders: BTreeMap::new(),
            groups: Groups::default(),
            searches: BackgroundSearches::default(),
            pauses: vec![],
            query_taints: vec![],
            offers: BTreeSet::new(),
            counts: Counts::default(),
            dead_letter_index: Index::new(Options::default()),
            dead_letters_by_age: BTreeSet::new(),
            dead_letter_room: SharedRoom::default(),
            history: HistoryPlace::default(),
            last_options: Arc::new(config.defaults.clone()),
            last_content_type: "".into(),
        }
    }
}

/// The tags of tables in snapshots that are also copied one by one: see [`moved`].
mod tables {
    pub(super) const QUEUES: u8 = 30;
    pub(super) const CHANNELS: u8 = 31;
    pub(super) const ITEMS: u8 = 32;
    pub(super) const CONSUMERS: u8 = 33;
    pub(super) const DEAD_LETTERS: u8 = 34;
    pub(super) const IDEMPOTENCY_KEYS: u8 = 35;
    pub(super) const CURSORS: u8 = 36;
    pub(super) const LOST_DELIVERIES: u8 = 41;
    pub(super) const ITEM_EXTRAS: u8 = 42;
    pub(super) const FAIR_KEYS: u8 = 43;
    pub(super) const HISTORIES: u8 = 45;
    pub(super) const HISTORY_PARTS: u8 = 46;
    pub(super) const SCHEDULES: u8 = 47;
    pub(super) const QUERY_TAINTS: u8 = 48;
}

impl Queues {
    pub(crate) fn apply(&mut self, command: Command, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        match command {
            Command::CreateQueue(command) => self.create_queue(command, cx),
            Command::UpdateQueue(command) => self.update_queue(command, cx),
            Command::PatchQueue(command) => self.patch_queue(&command, cx),
            Command::DeleteQueue(command) => self.delete_queue(&command, limiter, cx),
            Command::Enqueue(command) => self.enqueue(command, limiter, cx),
            Command::Dequeue(command) => self.dequeue(command, limiter, cx),
            Command::Ack(command) => self.ack(&command, limiter, cx),
            Command::Nack(command) => self.nack(command, limiter, cx),
            Command::Release(command) => self.release(&command, limiter, cx),
            Command::Extend(command) => self.extend(&command, limiter, cx),
            Command::PatchMetadata(command) => self.patch_metadata(command, limiter, cx),
            Command::DeleteChannel(command) => self.delete_channel(&command, limiter, cx),
            Command::Pause(command) => self.pause(command, cx),
            Command::Resume(command) => self.resume(&command, limiter, cx),
            Command::Purge(command) => self.purge(command, limiter, cx),
            Command::Redrive(command) => self.redrive(&command, limiter, cx),
            Command::PurgeDeadLetters(command) => self.purge_dead_letters(&command, limiter, cx),
            Command::Settle(command) => self.settle(command, limiter, cx),
            Command::CancelItem(command) => self.cancel_item(&command, limiter, cx),
            Command::Cancel(command) => self.cancel(command, limiter, cx),
            Command::PrepareChannel(command) => self.prepare_channel(command, limiter, cx),
            Command::SetSchedule(command) => self.set_schedule(command, cx),
            Command::DeleteSchedule(command) => self.delete_schedule(&command, cx),
            Command::AddDueItem(command) => self.add_due_item(&command, limiter, cx),
            Command::Reschedule(command) => self.reschedule(command, limiter, cx),
            Command::ConfigureQueue(command) => self.configure_queue(command, cx),
            Command::TaintChannels(command) => self.taint_channels(command, cx),
            Command::ResolveSources(command) => self.resolve_sources(command, cx),
        }
    }

    /// Tables with their snapshot tags.
    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        vec![
            (tables::QUEUES, &mut self.queues),
            (tables::CHANNELS, &mut self.channels),
            (tables::ITEMS, &mut self.items),
            (tables::CONSUMERS, &mut self.consumers),
            (tables::DEAD_LETTERS, &mut self.dead_letters),
            (tables::IDEMPOTENCY_KEYS, &mut self.idempotency_keys),
            (tables::CURSORS, &mut self.cursors.rows),
            (37, &mut self.open_sets),
            (38, &mut self.offers),
            (39, &mut self.match_caches),
            (40, &mut self.background_searches),
            (tables::LOST_DELIVERIES, &mut self.lost_deliveries),
            (tables::ITEM_EXTRAS, &mut self.item_extras),
            (tables::FAIR_KEYS, &mut self.fair_keys),
            (44, &mut self.fair_caches),
            (tables::SCHEDULES, &mut self.schedules),
            (tables::HISTORIES, &mut self.histories),
            (tables::HISTORY_PARTS, &mut self.history_parts),
            (tables::QUERY_TAINTS, &mut self.query_taints),
        ]
    }

    /// A queue that exists and is not being deleted.
    fn active_queue(&self, selector: &Selector) -> Result<Slot<QueueRow>, Error> {
        let slot = self.find_queue(selector).ok_or(Error::NoSuchQueue)?;
        if self.queue_row(slot).deleting { Err(Error::QueueDeleting) } else { Ok(slot) }
    }

    fn find_queue(&self, selector: &Selector) -> Option<Slot<QueueRow>> {
        match selector {
            Selector::Id(id) => self.queues.slot(id),
            Selector::Name(name) => self.by_name.get(name).copied(),
        }
    }

    fn queue_row(&self, slot: Slot<QueueRow>) -> &QueueRow {
        self.queues.get(slot).expect("a channel's or consumer's queue is stored")
    }

    fn queue_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueRow {
        self.queues.get_mut(slot).expect("a channel's or consumer's queue is stored")
    }

    fn state(&self, slot: Slot<QueueRow>) -> &QueueState {
        self.queue_states[slot.index()].as_ref().expect("a stored queue has derived state")
    }

    fn state_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueState {
        self.queue_states[slot.index()].as_mut().expect("a stored queue has derived state")
    }

    /// Sets up what is derived from a stored queue.
    fn link_queue(&mut self, slot: Slot<QueueRow>, cx: &mut Context) {
        let row = self.queues.get(slot).expect("the caller's queue is stored");
        if self.queue_states.len() <= slot.index() {
            self.queue_states.resize_with(slot.index() + 1, || None);
        }
        self.queue_states[slot.index()] = Some(Box::new(QueueState::new(&row.config)));
        self.by_name.insert(row.name.clone(), slot);
        let labels = row.key_values.clone().unwrap_or_else(willow_model::KeyValues::none);
        let name = willow_model::ValueRef::String(&row.name);
        self.index.0.insert(slot.doc(), row.id, &labels, &[(willow_model::reserved::QUEUE_NAME, name)]);
        if row.has_job {
            cx.jobs.add(Job::Queue(slot));
        }
        self.link_place(slot);
        self.compile_pauses(slot);
        self.compile_query_taints(slot);
    }
}

/// The id of a queue by its name.
pub(crate) fn queue_id(name: &str) -> Id {
    Id::derive(Kind::Queue, None, name.as_bytes())
}

/// The id of the queue that a command names, whether there is one or not.
pub(crate) fn id_of(queue: &Selector) -> Id {
    match queue {
        Selector::Id(id) => *id,
        Selector::Name(name) => queue_id(name),
    }
}

/// The id of an item by its channel and the revision of its creation.
pub(crate) fn item_id(channel: Id, created: Revision) -> Id {
    Id::derive(Kind::Item, Some(channel), &created.0.to_be_bytes())
}
