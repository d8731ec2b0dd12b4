//! Queue: items in channels, which consumers dequeue by query, within the limits of the Limiter.
//!
//! ```text
//!  enqueue ──► Channel: items that are waiting │ delayed │ in flight
//!                 │ update_channel: is there an item to deliver?
//!                 ▼
//!              Pools: ready │ blocked, by limit or pause ◄── the limit has capacity, or the pause has ended
//!                 │ take_items: the first channel in the consumer's order that matches its query
//!                 ▼
//!              claim (Limiter) ──► denied: block_channel, try the next one
//!                 │ counted
//!                 ▼
//!              in flight (lease) ──► ack │ nack │ release │ the lease ends: the claim is released, exactly once
//! ```
//! Consumers that find nothing wait as rows, in groups with the same query and tolerations. If a command or a deadline
//! makes a channel available, it is offered to them right afterwards ([`serve_consumers`](dispatch::serve::serve_consumers)). So no wake-up is
//! lost, and only consumers that get something are woken.
//!
//! Which channels are tried, and in which order, depends on replicated rows alone. So what blocks a channel and which
//! blocked sets are open are rows, too.

pub(crate) mod admin;
mod command;
mod commands;
mod dispatch;
pub(crate) mod erase;
mod facade;
mod item_groups;
mod job;
mod moved;
pub(crate) mod reads;
pub(super) mod rebuild;
mod retry;
pub(crate) mod state;
mod transfer;
mod validate;

pub use crate::types::{
    attempt::{FailedAttempt, ItemDetails, PastAttempts},
    dequeue::{BatchOptions, Dequeue, Fair, Order, Toleration, TolerationOperator},
    item::{
        After, Backoff, Behind, Data, FailureHandler, Inherited, ItemChange, ItemOptions, ItemSource, JobDeclaration,
        JobOptions, NewItem, Other, Period, SomeBackoff, SomeItemOptions, TaskSettings, Timing,
    },
    item_group::{ItemGroupView, Member, MemberCounts},
    queue::{
        BulkProgress, ChannelView, Counts, FinishedCounts, LastDue, NO_MAX_BYTES, QueueConfig, QueueView, RecordCounts,
        ScheduleOwner, ScheduleView, Taint, Timetable,
    },
    queue_error::{DependencyProblem, Error, GroupConflict},
    queue_outcome::{
        Delivered, Delivery, Enqueued, How, ItemCancelled, LeaseToken, Nacked, Outcome, Redriven, Removed, Rescheduled,
        Resolved, SettleReply, Settled, SourceStatus,
    },
    task::{
        DerivedCost, JobFailure, NO_COMPATIBLE_WORKER, QueueDeclaration, QueueSettings, ScheduleInForce, TASK_KEY,
        TaskInForce, schedule_in_keys, task_of,
    },
};
pub use crate::types::{item_group::GroupTies, past_pause::PastPause};
pub use admin::cancel::{Cancel, CancelItem};
pub use admin::configure_queue::{ConfigureQueue, QueueChange};
pub use admin::create_queue::CreateQueue;
pub use admin::declare_queue::{DeclareQueue, incompatible_jobs};
pub use admin::delete_channel::DeleteChannel;
pub use admin::delete_queue::DeleteQueue;
pub use admin::delete_schedule::DeleteSchedule;
pub use admin::patch_metadata::{PatchMetadata, TaintEffect};
pub use admin::patch_queue::PatchQueue;
pub use admin::pause::{Pause, PauseKind};
pub use admin::pause_schedule::PauseSchedule;
pub use admin::prepare_channel::PrepareChannel;
pub use admin::purge::Purge;
pub use admin::purge_dead_letters::PurgeDeadLetters;
pub use admin::redrive::{Corrected, Redrive};
pub use admin::reschedule::{Reschedule, RescheduleTo};
pub use admin::resume::Resume;
pub use admin::set_schedule::SetSchedule;
pub use admin::shed_records::ShedRecords;
pub use admin::supply_segment::{SupplySegment, WantedSegment};
pub use admin::taint_channels::TaintChannels;
pub use admin::update_queue::UpdateQueue;
pub use command::Command;
pub use commands::ack::Ack;
pub use commands::add_due_item::AddDueItem;
pub use commands::await_result::AwaitResult;
pub use commands::enqueue::{Enqueue, RefusedItems};
pub use commands::enqueue_map::EnqueueMap;
pub use commands::extend::Extend;
pub use commands::nack::Nack;
pub use commands::release::Release;
pub use commands::resolve_sources::ResolveSources;
pub use commands::settle::{How as Settling, Report, Settle, Settlement, SnoozePause};
pub(crate) use dispatch::turns::FairKey;
pub use item_groups::commands::{ChangeItemGroup, CreateItemGroup, GroupChange};
pub use item_groups::reads::{GetGroupResults, GetItemGroup, GroupResults, MemberView, QueryItemGroups};
pub use moved::GetIsolatedQueues;
pub(crate) use moved::QueueCopy;
pub(crate) use reads::Services;
pub use reads::bulk::{CountArchivedLetters, GetBulkOperation};
pub use reads::causes::{CAUSES, Cause, CauseKind, QUEUES_NAMED};
pub use reads::count_items::CountItems;
pub use reads::count_items_ahead::{CountItemsAhead, ItemsAhead};
pub use reads::count_startable::{CountStartable, Startable};
pub use reads::explain::{ChannelExplanation, ExplainChannel, Reason};
pub use reads::find_holders::{FindHolders, HOLDERS_NAMED, Holder, HolderKind};
pub use reads::finished_items::{FinishedView, GetFinishedItem, QueryFinishedItems};
pub use reads::item_result::{GetItemResult, ItemResult};
pub use reads::jobs::{AttemptLog, FindEndedItems, GetJob, GetJobLogs, JobView, QueryJobs};
pub use reads::lookup::{FindUnknownKeys, GetChannel, GetItem, GetQueue, QueryChannels, QueryDeadLetters, QueryQueues};
pub use reads::lookup_items::QueryItems;
pub use reads::overview::{GetOverview, OLDEST_CHANNELS, Overview, OverviewTotals, WaitingChannel};
pub use reads::query_consumers::{QueryConsumers, WaitingConsumer};
pub use reads::query_history::{CountHistory, HistoryCounts, HistoryGroup, HistoryView, QueryHistory};
pub use reads::recent_consumers::{GetRecentConsumers, RecentConsumers, RecentRequest};
pub use reads::records::{
    field::error_of,
    figures::{Figures, Histogram},
};
pub use reads::stats::{GetMeters, GetStats, Stats, StatsGroup, StatsOf};
pub(crate) use reads::view::OLDEST_LOOKED_AT;
pub use reads::view::{Death, ItemState, ItemView};
pub use reads::watch_deliveries::{EndedDeliveries, WatchDeliveries};
pub use state::activity::{Activity, GetActivity};
pub use state::finished_items::Ending;
pub use state::history::{HistoryEntry, Minute, WorkResult};
pub use state::items::Position;
pub use state::query_taints::{GetQueryTaints, QueryTaints};
pub use state::records::meters::{Durations, METER_BUCKETS_MS, Meter};
pub use state::schedules::{DueSchedule, GetSchedule, IfMissed, QuerySchedules};
pub(crate) use transfer::check_size_limits;
pub(crate) use validate::{check_job_declaration, check_schedule, check_settings};
pub use willow_model::words::JobState;
pub use willow_model::words::{ItemGroupState, OnFailure};

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{Id, Kind, Revision};
use willow_query::{Index, Options};

use crate::{
    access::identity::IdentityNumber,
    context::changes::NewChanges,
    cursor::Cursors,
    partition_map::ValueHash,
    shared_capacity::SharedCapacity,
    table::{Slot, Table},
};
use dispatch::{
    background_search::{BackgroundSearches, SearchOrders},
    blocked_sets::BlockedSets,
    consumer_groups::Groups,
    crash_suspects::CrashSuspects,
    fair_keys::{FairKeys, FairOrder},
    heavy_items::HeavyChannels,
    match_cache::MatchCache,
    oversized_items::OversizedItems,
    pool::Pools,
    serve::Offers,
    waiting_claims::WaitingClaims,
};
use item_groups::rows::ItemGroups;
use reads::recent_consumers::RecentRequests;
use state::{
    dead_letters::DeadLettersByChannel,
    dependencies::dependents::Dependents,
    directory::Directory,
    finished_items::FinishedItems,
    history::Histories,
    idempotency_keys::IdempotencyKeys,
    item_extras::ItemExtras,
    item_notes::Ties,
    pauses::PauseIndex,
    query_taints::{CompiledTaints, TaintsByQueue},
    recent::Recent,
    records::{meters::Meters, store::Records},
    rows::{Channel, Consumer, DeadLetter, Item, LostDeliveries, QueueRow, ResultWait},
    schedules::Schedules,
    tables::QueueStates,
};

/// The cost of removing a row or changing its order, in rows, besides the rows that are read.
const ROW_CHANGED: usize = 16;
/// The same for an item with its channel, which are in a dozen indexes.
const CHANNEL_REMOVED: usize = 120;

/// All queues, channels, items and waiting consumers of one space.
///
/// Nearly every command changes the first tables together. Each of the other features is a part with private fields, which
/// only its own module can change.
#[derive(Debug, Default)]
pub struct Queues {
    queues: Table<QueueRow>,
    channels: Table<Channel>,
    items: Table<Item>,
    dead_letters: Table<DeadLetter>,
    consumers: Table<Consumer>,
    match_caches: Table<MatchCache>,
    lost_deliveries: Table<LostDeliveries>,
    result_waits: Table<ResultWait>,
    /// See [`crate::command::ConfigureSpace`]. Replicated in the header of the space.
    pub(crate) max_bytes: Option<u64>,
    /// Derived.
    queue_states: QueueStates,
    /// Derived. The bytes of the data of all items and dead letters.
    data_bytes: u64,

    // The parts in `state`.
    directory: Directory,
    extras: ItemExtras,
    dependents: Dependents,
    idempotency_keys: IdempotencyKeys,
    schedules: Schedules,
    histories: Histories,
    query_taints: TaintsByQueue,
    finished: FinishedItems,
    records: Records,
    meters: Meters,
    ties: Ties,
    item_groups: ItemGroups,

    // The parts in `dispatch`.
    blocked_sets: BlockedSets,
    crash_suspects: CrashSuspects,
    heavy_channels: HeavyChannels,
    oversized_items: OversizedItems,
    offers: Offers,
    waiting_claims: WaitingClaims,
    fair_keys: FairKeys,
    background_searches: BackgroundSearches,

    cursors: Cursors,
    /// Not replicated.
    recent_requests: RecentRequests,
    /// The same by the end of their waits, if those were long.
    ended_waits: RecentRequests,
    returned: state::returned_items::ReturnedItems,
    /// Items that were added, changed or removed. Empty between applies.
    changes: NewChanges,
    /// For the journal. Empty between applies, too.
    completed_operations: Vec<(Id, u64)>,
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
    /// Waiting consumers that another partition counts, and whose callers are here.
    consumer_copies: usize,
    searches: SearchOrders,
    pauses: PauseIndex,
    query_taints: Vec<CompiledTaints>,
    /// Channels with an [`Offer`](state::rows::Offer).
    offers: BTreeSet<Slot<Channel>>,
    counts: Counts,
    /// The bytes of the data of its items and dead letters.
    data_bytes: u64,
    /// Dead letters; documents are rows.
    dead_letter_index: Index,
    dead_letters_by_age: BTreeSet<(Revision, Slot<DeadLetter>)>,
    /// The same by the identities that have added them.
    dead_letter_capacity: SharedCapacity<Option<IdentityNumber>, (Revision, Slot<DeadLetter>)>,
    dead_letters_by_channel: DeadLettersByChannel,
    options: Recent<ItemOptions>,
    content_types: Recent<Box<str>>,
}

impl QueueState {
    /// The waiting consumers that readers see.
    fn consumers_waiting(&self) -> u64 {
        self.groups.waiting().saturating_sub(self.consumer_copies) as u64
    }

    fn new() -> Self {
        Self {
            index: Index::new(Options::default()),
            pools: Pools::default(),
            fair_orders: BTreeMap::new(),
            groups: Groups::default(),
            consumer_copies: 0,
            searches: SearchOrders::default(),
            pauses: PauseIndex::default(),
            query_taints: vec![],
            offers: BTreeSet::new(),
            counts: Counts::default(),
            data_bytes: 0,
            dead_letter_index: Index::new(Options::default()),
            dead_letters_by_age: BTreeSet::new(),
            dead_letter_capacity: SharedCapacity::default(),
            dead_letters_by_channel: DeadLettersByChannel::default(),
            options: Recent::default(),
            content_types: Recent::default(),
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
    pub(super) const FINISHED_ITEMS: u8 = 60;
    pub(super) const ENDED_DEPENDENCIES: u8 = 61;
    pub(super) const RECORD_BOOKS: u8 = 90;
    pub(super) const OPEN_RECORDS: u8 = 91;
    pub(super) const SEGMENTS: u8 = 92;
    pub(super) const METERS: u8 = 93;
}

/// The id of an item by its channel and the revision of its creation.
/// In a partition, it has the hash of its value instead of the channel. The revisions of a value never repeat.
/// The salt of its space changes the first 64 bits.
pub(crate) fn item_id(channel: Id, created: Revision, hash: Option<ValueHash>, salt: u64) -> Id {
    let derived = || Id::derive(Kind::Item, Some(channel), &created.0.to_be_bytes()).to_u128();
    hash.map_or_else(|| Id::from_u128(derived() ^ u128::from(salt) << 64), |hash| hash.salted_id(created.0, salt))
}

/// The salt with which [`item_id`] has made this id.
pub(crate) fn salt_of(item: Id, channel: Id, created: Revision) -> u64 {
    let difference = |hash| item.to_u128() ^ item_id(channel, created, hash, 0).to_u128();
    let untagged = difference(None);
    (if untagged as u64 == 0 { untagged } else { difference(ValueHash::in_id(item)) } >> 64) as u64
}
