//! The settings of queues, channels and schedules, and the views that show them.

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Key, KeyValues, Revision,
    words::{IfMissed, IfOverlapping, TaintEffect},
};
use willow_query::Query;

use super::{
    item::{FailureHandler, ItemOptions, NewItem},
    queue_error::Error,
};
use crate::{SpaceNumber, limits, queue::admin::pause::PauseKind};

/// Settings of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueueConfig {
    /// Most items in the queue (waiting, delayed and in flight). `None` means no limit.
    pub max_items: Option<u64>,
    /// Most dead letters in memory. Beyond that, the oldest of the identity that has added the most moves to the records.
    pub max_dead_letters: u64,
    /// Options of items that do not set them.
    pub defaults: ItemOptions,
    /// Most bytes of data in its items and dead letters. `None` means no limit in a stored queue, and no change in an update,
    /// because older clients do not know this setting. An update removes the limit with [`NO_MAX_BYTES`].
    #[serde(rename = "+12 max_bytes")]
    pub max_bytes: Option<u64>,
    /// How long finished items are kept, in ms. `None` means the default in a new queue, no change in an update, and 0 in a stored one.
    #[serde(rename = "+14 keep_results_ms")]
    pub keep_results_ms: Option<u64>,
    /// How long records are kept, in ms. Here and below, `None` means the default in a stored queue, and no change in an update.
    #[serde(rename = "+20 keep_records_ms")]
    pub keep_records_ms: Option<u64>,
    /// The most bytes of its records. An update restores the default with 0.
    #[serde(rename = "+20 max_record_bytes")]
    pub max_record_bytes: Option<u64>,
    /// The keys that label its metrics.
    #[serde(rename = "+20 metric_keys")]
    pub metric_keys: Option<Vec<Key>>,
    /// For items that have none of their own or of their task. In an update, `None` means no change.
    #[serde(rename = "+21 on_failure")]
    pub on_failure: Option<FailureHandler>,
}

impl QueueConfig {
    /// The setting or its default.
    #[must_use]
    pub fn keep_records_ms(&self) -> u64 {
        self.keep_records_ms.unwrap_or(limits::KEEP_RECORDS_DEFAULT_MS)
    }

    /// The setting or its default.
    pub fn metric_keys(&self) -> impl Iterator<Item = &str> {
        self.metric_keys.iter().flatten().map(Key::as_str).chain(self.metric_keys.is_none().then_some("task"))
    }
}

/// Removes the limit [`QueueConfig::max_bytes`].
pub const NO_MAX_BYTES: u64 = u64::MAX;

/// A queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueueView {
    /// Its id.
    pub id: Id,
    /// Its name.
    pub name: Box<str>,
    /// Its labels.
    pub key_values: Option<KeyValues>,
    /// Its settings.
    pub config: QueueConfig,
    /// Revision of its last change.
    pub revision: Revision,
    /// Whether the queue is being deleted.
    pub deleting: bool,
    /// The space that has the queue now. The numbers below and the settings are only known there.
    pub moved_to: Option<SpaceNumber>,
    /// The pauses.
    pub pauses: Vec<(PauseKind, Option<Query>)>,
    /// Number of items by state.
    pub counts: Counts,
    /// Number of channels.
    pub channels: u64,
    /// Number of dead letters.
    pub dead_letters: u64,
    /// Number of waiting consumers.
    pub consumers_waiting: u64,
    /// Bytes of data in its items and dead letters.
    #[serde(rename = "+12 data_bytes")]
    pub data_bytes: u64,
    /// When each of the pauses ends, in ms since the Unix epoch.
    #[serde(rename = "+14 pause_ends_ms")]
    pub pause_ends_ms: Vec<Option<u64>>,
    /// Its finished items.
    #[serde(rename = "+14 finished")]
    pub finished: FinishedCounts,
    /// Items that tie it to item groups or to other queues. It cannot be isolated while there are any.
    #[serde(rename = "+14 ties")]
    pub ties: u64,
    /// Its records.
    #[serde(rename = "+20 records")]
    pub records: RecordCounts,
}

/// What a queue has in its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCounts {
    /// The items that have their record, archived dead letters included.
    pub jobs: u64,
    /// The size of all records.
    pub bytes: u64,
    /// Dead letters beyond `max_dead_letters`.
    pub archived_dead_letters: u64,
    /// Those that retention has removed since the queue was created.
    pub discarded_dead_letters: u64,
    /// Set if a byte limit has shortened the retention: the records after this time are complete.
    pub truncated_ms: Option<u64>,
}

impl RecordCounts {
    /// Adds those of another partition.
    pub fn add(&mut self, other: Self) {
        self.jobs += other.jobs;
        self.bytes += other.bytes;
        self.archived_dead_letters += other.archived_dead_letters;
        self.discarded_dead_letters += other.discarded_dead_letters;
        self.truncated_ms = self.truncated_ms.max(other.truncated_ms);
    }
}

/// How far a bulk operation is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkProgress {
    /// The items that it has affected so far.
    pub items: u64,
    /// Whether it has ended.
    pub is_done: bool,
    /// Whether it has ended at `max_items` or at a full queue, although more may match.
    pub more: bool,
    /// The matching dead letters that stay, because of a dependency or because their segment is lost.
    pub blocked: u64,
}

impl BulkProgress {
    /// With the part of another partition.
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            items: self.items + other.items,
            is_done: self.is_done && other.is_done,
            more: self.more || other.more,
            blocked: self.blocked + other.blocked,
        }
    }
}

/// What a queue keeps of its finished items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedCounts {
    /// Their number.
    pub items: u64,
    /// The bytes of their data, results and tracebacks.
    pub bytes: u64,
    /// Results that were removed before their time because of `max_bytes`, since the queue was created.
    pub evicted: u64,
}

/// Numbers of items by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Items that are due.
    pub waiting: u64,
    /// Items that are not due yet.
    pub delayed: u64,
    /// Delivered items whose lease is running.
    pub in_flight: u64,
}

/// A channel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChannelView {
    /// Its id.
    pub id: Id,
    /// The key values.
    pub key_values: KeyValues,
    /// Its metadata, if any.
    pub metadata: Option<KeyValues>,
    /// Its taints.
    pub taints: Vec<Taint>,
    /// The revision of the last change of its metadata.
    pub revision: Revision,
    /// Number of items by state.
    pub counts: Counts,
    /// Age of the oldest waiting item, in ms.
    pub oldest_waiting_ms: Option<u64>,
    /// Time since the last delivery, in ms.
    pub idle_ms: Option<u64>,
}

/// Keeps consumers away, except those that tolerate it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Taint {
    /// Its key.
    pub key: Box<str>,
    /// The value, which may be empty.
    pub value: Box<str>,
    /// The effect.
    pub effect: TaintEffect,
}

/// When a recurring item is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timetable {
    /// Cron expressions. The item is due whenever one of them is.
    pub cron: Vec<Box<str>>,
    /// The IANA name of the time zone, such as `Europe/Berlin`.
    pub time_zone: Box<str>,
    /// What happens if the cluster was not there at a due time.
    pub if_missed: IfMissed,
    /// What happens if its previous item has not ended.
    #[serde(rename = "+21 if_overlapping")]
    pub if_overlapping: IfOverlapping,
}

/// The app that declares a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleOwner {
    /// Its name.
    pub app: Box<str>,
    /// What it declares.
    pub timetable: Timetable,
    /// Whether an operator has set another timetable or another item.
    pub is_overridden: bool,
}

/// What happened at the last due time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastDue {
    /// The due time, in ms since the Unix epoch.
    pub due_ms: u64,
    /// The item, or why the queue has refused it. `None` if this time was skipped.
    pub added: Option<Result<Id, Error>>,
}

/// A schedule, as others see it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduleView {
    /// The id of the item's channel.
    pub channel: Id,
    /// The item.
    pub item: NewItem,
    /// When it is due.
    pub timetable: Timetable,
    /// The revision of its last change.
    pub revision: Revision,
    /// The next due time, in ms since the Unix epoch.
    pub due_ms: Option<u64>,
    /// What happened at the last due time.
    pub last: Option<LastDue>,
    /// Whether its due times are skipped.
    #[serde(rename = "+14 is_paused")]
    pub is_paused: bool,
    /// The app that declares it.
    #[serde(rename = "+21 owner")]
    pub owner: Option<Box<ScheduleOwner>>,
}
