//! An item as its producer describes it.

use std::{borrow::Cow, ops::Deref, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use willow_model::{Id, KeyValues, words::Position};

use super::{
    costs::{Costs, Unit},
    item_group::Member,
};
use crate::{Feature, LogVersion};

/// A new item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewItem {
    /// The key values of its channel.
    pub key_values: KeyValues,
    /// The item's data.
    pub data: Data,
    /// The content type of the data.
    pub content_type: Box<str>,
    /// The options. Those that are `None` come from the queue's defaults.
    pub options: SomeItemOptions,
    /// Earliest delivery, in ms from now.
    pub delay_ms: u64,
    /// If the item is not done after this time, it becomes a dead letter. In ms from now.
    pub expires_in_ms: Option<u64>,
    /// If the queue already has an item with the same key, the answer contains that item, and no new one is created. See also
    /// [`Period::idempotency_key`].
    pub idempotency_key: Option<Box<str>>,
    /// The trace to which it belongs, as a text for the tracing system.
    #[serde(rename = "+4 trace")]
    pub trace: Option<Arc<str>>,
    /// When it is due, besides its delay.
    #[serde(rename = "+5 timing")]
    pub timing: Option<Box<Timing>>,
    /// The system from which it comes, and its position there. The queue adds no item of a source twice.
    #[serde(rename = "+6 source")]
    pub source: Option<Box<ItemSource>>,
    /// What a delivery counts under rules with a unit.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
    /// The group that it joins.
    #[serde(rename = "+14 member")]
    pub member: Option<Box<Member>>,
    /// What its producer declares of its task.
    #[serde(rename = "+21 declared")]
    pub declared: Option<Box<JobDeclaration>>,
    /// Its own failure handler, instead of that of its task or its queue.
    #[serde(rename = "+21 on_failure")]
    pub on_failure: Option<Box<FailureHandler>>,
    /// The item that it is restored from. Such a copy never replaces a waiting item, whose data is newer.
    #[serde(rename = "+22 copy_of")]
    pub copy_of: Option<Box<Id>>,
    /// What earlier parts of its batch have refused.
    #[serde(rename = "+23 behind")]
    pub behind: Behind,
    /// What the server has built it from: a finished item, or the channel of a schedule. A retry is recognized by this, because the item may
    /// be another one then. It is not in the log.
    #[serde(skip)]
    pub read_from: Option<Box<Id>>,
}

/// The refused item of an earlier log entry that a new item must not overtake. A greater value includes the smaller ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Behind {
    /// There is none.
    #[default]
    Nothing,
    /// One of its channel, which is in strict order if that is the default of the queue.
    DefaultOrder,
    /// One of its channel in strict order.
    StrictOrder,
    /// One of a channel that it waits for.
    Dependency,
}

impl NewItem {
    /// The first version of the log that has its kinds of dependencies.
    pub(crate) fn since(&self) -> LogVersion {
        let is_older = |other: &Other| matches!(other, Other::Item(_) | Other::Channel(_));
        Feature::ItemGroups.since_if(!self.dependencies().iter().all(is_older))
    }

    /// Its data, and its equivalent data.
    pub(crate) fn forms(&self) -> [Option<&[u8]>; 2] {
        [Some(&self.data), self.declared.as_ref().and_then(|it| Some(it.equivalent_data.as_ref()?.as_bytes()))]
    }

    /// What it waits for.
    #[must_use]
    pub fn dependencies(&self) -> &[Other] {
        self.timing.as_ref().and_then(|timing| timing.after.as_ref()).map_or(&[], |after| &after.others)
    }
}

/// When a new item is due, besides its delay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// Not before this time, in ms since the Unix epoch.
    pub due_ms: Option<u64>,
    /// If it updates a delayed item, that item is postponed until the new one would be due, but for no longer than this since it was
    /// enqueued, in ms.
    pub postpone_max_ms: Option<u64>,
    /// Not before these have ended. If it updates an item, this replaces what that one waits for.
    pub after: Option<After>,
    /// For a rerun: the newest version that the server has seen in the channel. A newer one refuses the item.
    #[serde(rename = "+23 newest_known")]
    pub newest_known: Option<willow_model::Revision>,
}

/// The data of an item. It is shared, because every reply needs a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Data(Arc<[u8]>);

impl Deref for Data {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl<T: Into<Arc<[u8]>>> From<T> for Data {
    fn from(bytes: T) -> Self {
        Self(bytes.into())
    }
}

impl Data {
    /// The bytes, without a copy.
    #[must_use]
    pub fn into_shared(self) -> Arc<[u8]> {
        self.0
    }
}

/// Writes all bytes at once. By default, serde writes and reads them one by one.
impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes: Cow<'de, [u8]> = serde_bytes::deserialize(deserializer)?;
        Ok(bytes.into())
    }
}

/// A content type, and the trace that an older version of the log has put behind it.
pub(crate) fn split_old_trace(content_type: &str) -> (&str, Option<&str>) {
    match content_type.split_once('\0') {
        Some((content_type, trace)) => (content_type, Some(trace)),
        None => (content_type, None),
    }
}

/// A change of waiting and delayed items. What is `None` stays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemChange {
    /// The item is due after this time, in ms.
    pub delay_ms: Option<u64>,
    /// The item is due at this time, in ms since the Unix epoch.
    pub due_ms: Option<u64>,
    /// Its new priority.
    pub priority: Option<i32>,
}

/// Options of an item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ItemOptions {
    /// Whether a later enqueue to its channel updates the item while it waits.
    pub updatable: bool,
    /// Number of deliveries before the item becomes a dead letter. `None` means no limit.
    pub max_attempts: Option<u32>,
    /// The delay between attempts.
    pub backoff: Backoff,
    /// The position of a failed item in its channel.
    pub retry_position: Position,
    /// Length of a lease (visibility timeout), in ms.
    pub lease_ms: u64,
    /// Items with a larger priority come first in their channel, and in the order `priority`.
    pub priority: i32,
    /// How much a delivery counts under the limits, at least 1. For example, the GPUs of a job.
    pub weight: u32,
    /// Whether it is done strictly in order: nothing else of its channel is in flight beside it, and if it fails, the others
    /// wait until it is tried again.
    #[serde(rename = "+5 in_order")]
    pub in_order: bool,
    /// What a delivery counts under rules with a unit. A queue has no default for this.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
    /// The longest time that one attempt may take, in ms. In an update of a queue's defaults, `None` means no change, and 0 no limit.
    #[serde(rename = "+14 max_runtime_ms")]
    pub max_runtime_ms: Option<u64>,
    /// Those of the options above that follow the declaration of its task. A queue has none.
    #[serde(rename = "+21 inherited")]
    pub inherited: Inherited,
    /// What only jobs, and items with a failure handler, have.
    #[serde(rename = "+21 job")]
    pub job: Option<Arc<JobOptions>>,
}

/// The options that a job has not set itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are those of `ItemOptions`")]
pub struct Inherited {
    pub max_attempts: bool,
    pub backoff: bool,
    pub lease: bool,
    pub max_runtime: bool,
}

impl Inherited {
    /// None of them.
    pub const NONE: Self = Self { max_attempts: false, backoff: false, lease: false, max_runtime: false };
    pub(crate) const ALL: Self = Self { max_attempts: true, backoff: true, lease: true, max_runtime: true };
}

/// See [`ItemOptions::job`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOptions {
    /// See [`JobDeclaration`].
    pub fields: Option<Vec<Box<str>>>,
    /// See [`JobDeclaration`].
    pub schema: Option<Box<str>>,
    /// The units of those costs that the server has added for the limits of its task.
    pub derived_units: Vec<Unit>,
    /// Its own failure handler.
    pub on_failure: Option<FailureHandler>,
    /// That of its task, as its producer has declared it.
    pub declared_handler: Option<FailureHandler>,
    /// See [`JobDeclaration`].
    #[serde(rename = "+23 defaults")]
    pub defaults: Option<Box<str>>,
    /// The costs that its producer has stated for limits which its task has left. They count again after a rollback.
    #[serde(rename = "+23 uncounted_costs")]
    pub uncounted_costs: Costs,
}

/// What the producer of a job declares of its task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JobDeclaration {
    /// The fields of the input that the job passes. `None` if its task is untyped.
    pub fields: Option<Vec<Box<str>>>,
    /// Identifies the types of the input.
    pub schema: Option<Box<str>>,
    /// They apply until the server has a declaration of the task.
    pub settings: TaskSettings,
    /// The producer's defaults of what the data leaves out.
    #[serde(rename = "+23 defaults")]
    pub defaults: Option<Box<str>>,
    /// The data that another library sends for the same job.
    #[serde(rename = "+23 equivalent_data")]
    pub equivalent_data: Option<Box<str>>,
}

/// What a task sets for those of its jobs that do not. What is `None` comes from the queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are those of `SomeItemOptions`")]
pub struct TaskSettings {
    pub max_attempts: Option<Option<u32>>,
    pub backoff: SomeBackoff,
    pub lease_ms: Option<u64>,
    pub max_runtime_ms: Option<u64>,
    pub on_failure: Option<FailureHandler>,
}

/// The item that is enqueued when another one becomes a dead letter. Without a task and a queue, there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureHandler {
    /// Its value of the key `task`. `None` is that of the failed item.
    pub task: Option<Box<str>>,
    /// The name of its queue. `None` is that of the failed item.
    pub queue: Option<Box<str>>,
}

impl FailureHandler {
    /// Whether it only removes another handler.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.task.is_none() && self.queue.is_none()
    }
}

/// Exponential backoff. The delay before attempt n+1 is `min(max, initial · factor^(n-1))`. It then changes randomly by
/// up to ± `jitter` of itself.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// First delay in ms. With 0, the item is retried at once.
    pub initial_ms: u64,
    /// Growth in thousandths: 2000 doubles the delay.
    pub factor_milli: u32,
    /// Longest delay, ms.
    pub max_ms: u64,
    /// Jitter as a part of the delay, in thousandths (0–1000).
    pub jitter_milli: u32,
}

/// Some of the [`ItemOptions`]. Those that are `None` do not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SomeItemOptions {
    /// See [`ItemOptions`].
    pub updatable: Option<bool>,
    /// See [`ItemOptions`]. The inner `None` means no limit.
    pub max_attempts: Option<Option<u32>>,
    /// See [`ItemOptions`].
    pub backoff: SomeBackoff,
    /// See [`ItemOptions`].
    pub retry_position: Option<Position>,
    /// See [`ItemOptions`].
    pub lease_ms: Option<u64>,
    /// See [`ItemOptions`].
    pub priority: Option<i32>,
    /// See [`ItemOptions`].
    pub weight: Option<u32>,
    /// See [`ItemOptions`].
    #[serde(rename = "+5 in_order")]
    pub in_order: Option<bool>,
    /// See [`ItemOptions`]. 0 means no limit.
    #[serde(rename = "+14 max_runtime_ms")]
    pub max_runtime_ms: Option<u64>,
}

/// Some parts of a [`Backoff`]. Those that are `None` do not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SomeBackoff {
    /// See [`Backoff`].
    pub initial_ms: Option<u64>,
    /// See [`Backoff`].
    pub factor_milli: Option<u32>,
    /// See [`Backoff`].
    pub max_ms: Option<u64>,
    /// See [`Backoff`].
    pub jitter_milli: Option<u32>,
}

/// A period of the calendar, in ms since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    /// Its start.
    pub start_ms: u64,
    /// The start of the next one.
    pub end_ms: u64,
}

/// What a new item waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct After {
    /// Items and groups of the same space. The history says how those that are no longer there have ended.
    pub others: Vec<Other>,
    /// Whether it is delivered even if one of them fails. Otherwise, it becomes a dead letter then.
    pub ignores_failures: bool,
    /// Those of the items that the server has found in the records, and whether each has succeeded.
    #[serde(rename = "+20 ended")]
    pub ended: Vec<(Id, bool)>,
    /// Items that these grants do not cover count as unknown. `None` is all.
    #[serde(rename = "+23 within")]
    pub within: Option<crate::access::Reach>,
}

/// One or more items that another one waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Other {
    /// This item, in whichever queue.
    Item(Id),
    /// All items that the channel with these key values has now.
    Channel(KeyValues),
    /// This item of the queue with this name, whose history then says how it has ended.
    ItemIn(Box<str>, Id),
    /// Like `Channel`, in the queue with this name.
    ChannelIn(Box<str>, KeyValues),
    /// The group with these key values.
    Group(KeyValues),
}

/// The position of an item in the system from which it comes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemSource {
    /// The name of the source.
    pub name: Box<str>,
    /// The position of the item in it. Later items have higher ones. There can be gaps.
    pub position: u64,
    /// Tells the item from another one with the same position: see [`ItemSource::hash_id`].
    #[serde(rename = "+8 id")]
    pub id: Option<u64>,
    /// When the item was created there, in ms since the Unix epoch. Its delay and its expiry count from then.
    #[serde(rename = "+8 created_ms")]
    pub created_ms: Option<u64>,
}

impl NewItem {
    /// Its own failure handler, and that which its producer declares for its task.
    pub fn handlers(&self) -> impl Iterator<Item = &FailureHandler> {
        self.on_failure.as_deref().into_iter().chain(self.declared.iter().flat_map(|it| &it.settings.on_failure))
    }
}
