//! Errors of the Queue.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Origin, Revision, reserved};

use super::limit::Blocking;
use crate::limits;

/// Why a Queue command was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// There is no such queue.
    #[error("no such queue; create it with POST /v1/queues")]
    NoSuchQueue,
    /// The queue is being deleted.
    #[error("the queue is being deleted; retry when it is gone")]
    QueueDeleting,
    /// The machine has reached its limit of queues.
    #[error("the limit for queues is reached; delete unused queues")]
    TooManyQueues,
    /// The name is already in use.
    #[error("the queue {name:?} exists already; use it, change its settings, or choose another name")]
    AlreadyExists {
        /// Its id.
        existing: Id,
        /// Its name.
        name: Box<str>,
    },
    /// The revision in `If-Match` is out of date.
    #[error("the revision is {current}; read it again, then retry the edit")]
    RevisionMismatch {
        /// The current revision.
        current: Revision,
    },
    /// The queue already has `max_items` items.
    #[error("the queue is full ({max_items} items); retry when some are done")]
    QueueFull {
        /// The limit.
        max_items: u64,
    },
    /// The queue, or this channel, accepts no new items.
    #[error("the queue is draining and takes no new items")]
    Draining,
    /// There is no such channel.
    #[error(
        "no such channel: it has no items and no metadata; find channels with POST /v1/queues/{{queue}}/channels/query"
    )]
    NoSuchChannel,
    /// There is no such item.
    #[error("no such item: it was acknowledged or removed, or never existed")]
    NoSuchItem,
    /// The lease token does not belong to the current delivery.
    #[error("the lease token is out of date, because the lease expired or the item was delivered again")]
    StaleLease {
        /// The item.
        item: Id,
    },
    /// The queue has no pause with this query.
    #[error("the queue has no pause with this query")]
    NoSuchPause,
    /// The queue has reached its limit of pauses.
    #[error("the queue has too many pauses, or their queries are too long together; resume some")]
    TooManyPauses,
    /// A value is outside its bounds.
    #[error("{field} is out of bounds: {bounds}")]
    OutOfBounds {
        /// The field.
        field: Box<str>,
        /// The allowed values.
        bounds: Box<str>,
    },
    /// The query cannot be used here.
    #[error("the query was refused: {reason}")]
    BadQuery {
        /// The reason.
        reason: Box<str>,
    },
    /// The channel has reached its limit of metadata.
    #[error("the channel has too many metadata pairs or taints; remove some")]
    TooMuchMetadata,
    /// The work on an item was cancelled.
    #[error("the work on this item was cancelled; stop it")]
    Cancelled {
        /// The item.
        item: Id,
    },
    /// There is no schedule for these key values.
    #[error("there is no schedule for these key values; find schedules with POST /v1/queues/{{queue}}/schedules/query")]
    NoSuchSchedule,
    /// The queue has reached its limit of schedules.
    #[error("the queue has too many schedules; delete some")]
    TooManySchedules,
    /// The queue has no taints for this query.
    #[error("the queue has no taints for this query; list them with GET /v1/queues/{{queue}}/taints")]
    NoSuchQueryTaints,
    /// The queue has reached its limit of queries with taints.
    #[error("the queue has taints for too many queries, or these queries are too long together; remove some")]
    TooManyQueryTaints,
    /// Rules limit how many items wait, and one of them has no capacity for another.
    #[error("{}", backlog_full(.denied_by))]
    BacklogFull {
        /// All limits without capacity.
        denied_by: Vec<Blocking>,
    },
    /// The queue has had this item of its source before.
    #[error("the queue already has all items of this source up to position {last}, so this one was not added again")]
    AlreadyAdded {
        /// The last position of the source.
        last: u64,
    },
    /// An earlier item of the same call was refused. It has a source or is in strict order, so those after it have to wait.
    #[error(
        "an earlier item of this request was refused, so this one was not tried; send it again after that one, or \
         without it"
    )]
    EarlierItemRefused,
    /// The queue has reached its limit of sources.
    #[error(
        "the queue has items of {} sources, and cannot have more; use these names again, or another queue",
        limits::SOURCES_PER_QUEUE
    )]
    TooManySources,
    /// The source is beyond the position of the item, and there is no receipt for the item.
    #[error("the source has reached position {last}, and the queue has no receipt for this item, so nothing was added")]
    PositionPassed {
        /// The last position of the source.
        last: u64,
    },
    /// The idempotency key was used for an item with other key values or data.
    #[error("the idempotency key was used for item {item}, which has other key values or data, so nothing was added")]
    IdempotencyKeyReused {
        /// The item that the key belongs to.
        item: Id,
    },
    /// A dependency is not known to have succeeded, and will not run.
    #[error("the dependency {name} {problem}")]
    UnmetDependency {
        /// An item, or the key values of a channel.
        name: Box<str>,
        /// What is wrong with it.
        problem: DependencyProblem,
    },
    /// The data would take the queue over its `max_bytes`.
    #[error(
        "the queue is full ({data_bytes} of {max_bytes} bytes, including dead letters); retry when some items are done, or purge \
         dead letters and delete finished item groups"
    )]
    QueueBytesFull {
        /// The limit.
        max_bytes: u64,
        /// What the queue has.
        data_bytes: u64,
    },
    /// The data would take the space over its `max_bytes`.
    #[error(
        "the space is full: its queues may have {max_bytes} bytes together, including dead letters; retry when some items are \
         done, or raise the limit with `willow space update`"
    )]
    SpaceBytesFull {
        /// The limit.
        max_bytes: u64,
    },
    /// The space has no group with these key values.
    #[error(
        "there is no item group {name}: it was never created, has expired or was deleted. An isolated queue cannot use the groups of \
         its former space"
    )]
    NoSuchItemGroup {
        /// Its key values.
        name: Box<str>,
    },
    /// The state of the group does not allow this.
    #[error("the item group {name} {conflict}")]
    ItemGroupConflict {
        /// Its key values.
        name: Box<str>,
        /// What is in the way.
        conflict: GroupConflict,
    },
    /// A read needs a segment that no node has.
    #[error(
        "some records that ended {} s ago or earlier are damaged, and no node has a copy; ask only for newer ones, restore a \
         backup, or shorten `keep_records_ms` until they are gone",
        ago_ms / 1000
    )]
    RecordsLost {
        /// The time since the newest of them, in ms.
        ago_ms: u64,
    },
    /// A slow read needs a segment of dead letters that was rewritten and freed meanwhile.
    #[error("dead letters were redriven or removed while the query was reading them; retry it")]
    RecordsMoved,
    /// A schedule has skipped a due time.
    #[error("skipped, because the previous item {item} is still waiting or running")]
    PreviousRunUnfinished {
        /// That item.
        item: Id,
    },
    /// A released task layer or an earlier version has made this schedule.
    #[error("skipped, because the app {app} now declares other schedules")]
    ScheduleSuperseded {
        /// The name of that app.
        app: Box<str>,
    },
}

/// Why an item group refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GroupConflict {
    /// It accepts no more members.
    #[error("is sealed, and accepts no more items; use other key values, or delete the group first")]
    Sealed,
    /// It was created with other settings.
    #[error(
        "exists with another `on_failure` or `keep_ms`; use the same settings or other key values, or delete it first"
    )]
    OtherSettings,
    /// Another item has this index.
    #[error("has an item with other key values or data at index {0}; give each item an index of its own")]
    IndexTaken(u32),
    /// Members are still being cancelled.
    #[error("is still being cancelled; retry when its workers have stopped")]
    Cancelling,
    /// It is being deleted.
    #[error("is being deleted; retry when it is gone")]
    Deleting,
    /// It has unfinished members.
    #[error("has {0} unfinished items; cancel it first, or wait until they have ended")]
    Unfinished(u32),
    /// Members are gone with their queue.
    #[error(
        "has lost {0} items and their results, because their queue was deleted or isolated; delete the group, and add them again"
    )]
    MembersLost(u32),
    /// It is a map with another number of members.
    #[error("is a map of {0} jobs, and this one has another number; give each map an id of its own")]
    OtherTotal(u32),
    /// It is a map with another merge.
    #[error("is a map whose merge has another task, queue or input; give each map an id of its own")]
    OtherMerge,
    /// It is a map whose merge cannot come back.
    #[error("has lost its merge, which was purged or whose queue is gone; delete the group, and enqueue the map again")]
    MergeLost,
}

/// Why a dependency cannot be met.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum DependencyProblem {
    /// It is a dead letter, or its channel has one.
    #[error("is a dead letter")]
    DeadLetter,
    /// It was removed before it succeeded.
    #[error("has failed or was cancelled")]
    Unsuccessful,
    /// The queue has no trace of this id.
    #[error("is neither in this queue nor in its history, so it is not known to have succeeded")]
    Unknown,
    /// No channel has exactly these key values, but channels with further ones have unfinished work.
    #[error("is not a channel, but only a part of the key values of channels with unfinished work")]
    Partial,
}

fn backlog_full(denied_by: &[Blocking]) -> String {
    let limit = |of: &Blocking| {
        let (name, of_channels) = (of.override_name.as_ref().unwrap_or(&of.rule_name), of.bucket.as_ref());
        let pairs = of_channels.into_iter().flatten().filter(|(key, _)| *key != reserved::QUEUE_WAITING);
        let pairs = KeyValues::collect(Origin::Willow, pairs.map(|(key, value)| (key, value.to_value())));
        let with = pairs.map_or_else(|_| String::new(), |pairs| format!(" with {pairs}"));
        format!("{} items wait{with}, and {name:?} allows {}", of.used, of.limit)
    };
    let limits: Vec<String> = denied_by.iter().map(limit).collect();
    format!("{}; enqueue again when workers have taken some, or raise the limit", limits.join("; "))
}
