//! What the commands of the Queue reply.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision};

use super::{
    attempt::ItemDetails,
    costs::Costs,
    item::{Data, JobOptions},
    item_group::ItemGroupView,
    payload::{HasPayload, PayloadRef},
    queue::{ChannelView, QueueView},
    queue_error::Error,
};

/// Results of Queue commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A queue was created or changed.
    Queue(Box<QueueView>),
    /// A queue is being deleted.
    Deleting,
    /// A result for each item, in order.
    Enqueued(Vec<Result<Enqueued, Error>>),
    /// The delivered items. Empty if the wait ended without one.
    Dequeued(Vec<Delivery>),
    /// A result for each item, in order.
    Acked(Vec<Result<(), Error>>),
    /// What happened to a failed item.
    Nacked(Nacked),
    /// An item was returned.
    Released,
    /// A lease was renewed.
    Extended {
        /// Remaining lease, in ms.
        expires_in_ms: u64,
        /// Whether others need the capacity that it has borrowed, and the lease is renewed no more.
        #[serde(rename = "+6 is_wanted_back")]
        is_wanted_back: bool,
    },
    /// A channel's metadata was changed. `None` if the channel was removed because it had nothing else.
    Channel(Option<ChannelView>),
    /// A pause started or ended.
    Paused,
    /// Items were removed.
    Removed(Removed),
    /// Dead letters were moved back.
    Redriven(Redriven),
    /// Deliveries were settled.
    Settled(SettleReply),
    /// An item was cancelled.
    ItemCancelled(ItemCancelled),
    /// A schedule was changed, or its item was added.
    Scheduled,
    /// Items were brought forward.
    Rescheduled(Rescheduled),
    /// The taints for a query were changed.
    ChannelsTainted,
    /// A result for each item, in order.
    SourcesResolved(Vec<Resolved>),
    /// The time of a wait for a result is over.
    Awaited,
    /// An item group was created or changed.
    ItemGroup(ItemGroupView),
    /// A segment was supplied, or records were shed.
    RecordsChanged,
    /// The group of a map, and a result for each of the members in the command.
    MapEnqueued(Box<(ItemGroupView, Vec<Result<Enqueued, Error>>)>),
    /// The members of a map were added, but its merge was refused. This is recorded like any effect, and the caller gets only the error.
    MergeRefused(Box<(ItemGroupView, Error)>),
}

/// The result of enqueuing an item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Enqueued {
    /// The item.
    pub item: Id,
    /// Its channel.
    pub channel: Id,
    /// The revision of the item's data.
    pub revision: Revision,
    /// What happened.
    pub how: How,
    /// The number of unfinished items that it depends on. `None` if it names no dependencies.
    #[serde(rename = "+9 waits_for")]
    pub waits_for: Option<u32>,
    /// The largest weight that its limits allow, if its own weight is larger.
    #[serde(rename = "+9 max_weight")]
    pub max_weight: Option<u64>,
    /// The positions in its `after` of the channels of which the queue has no trace. `None` if there are none.
    #[serde(rename = "+12 unknown_after")]
    pub unknown_after: Option<Box<[u8]>>,
    /// Whether one of its costs is larger than a limit allows at all.
    #[serde(rename = "+14 is_too_costly")]
    pub is_too_costly: bool,
}

impl Enqueued {
    /// A result that has nothing to say about dependencies or weight.
    #[must_use]
    pub const fn new(item: Id, channel: Id, revision: Revision, how: How) -> Self {
        Self {
            item,
            channel,
            revision,
            how,
            waits_for: None,
            max_weight: None,
            unknown_after: None,
            is_too_costly: false,
        }
    }
}

/// What an enqueue did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum How {
    /// A new item.
    Created,
    /// A waiting updatable item got new data.
    Updated,
    /// The idempotency key was already used.
    Duplicate,
}

/// An item that was delivered to a consumer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    /// The item.
    pub item: Id,
    /// The id of its channel.
    pub channel: Id,
    /// The channel's key values.
    pub key_values: KeyValues,
    /// The item's data.
    pub data: Data,
    /// The content type of the data.
    pub content_type: Box<str>,
    /// Number of deliveries, including this one.
    pub attempt: u32,
    /// The revision of the data. Newer data has a larger one.
    pub revision: Revision,
    /// The token for ack, nack, release and extend.
    pub token: LeaseToken,
    /// Remaining lease, in ms.
    pub expires_in_ms: u64,
    /// Its priority.
    pub priority: i32,
    /// Time since the item was enqueued, in ms.
    pub age_ms: u64,
    /// The trace to which it belongs.
    #[serde(rename = "+4 trace")]
    pub trace: Option<Arc<str>>,
    /// Its data, if that is in the payload store. Then `data` is empty.
    #[serde(rename = "+13 payload")]
    pub payload: Option<PayloadRef>,
    /// What it counts under rules with a unit.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
    /// The time that this attempt has left, in ms, if the item has a maximum runtime.
    #[serde(rename = "+14 timeout_in_ms")]
    pub timeout_in_ms: Option<u64>,
    /// Its group and its checkpoint.
    #[serde(rename = "+14 details")]
    pub details: Option<Box<ItemDetails>>,
    /// Whether the item becomes a dead letter if this attempt fails.
    #[serde(rename = "+21 is_last_attempt")]
    pub is_last_attempt: bool,
    /// The fields of its input, and its failure handler.
    #[serde(rename = "+21 job")]
    pub job: Option<Arc<JobOptions>>,
    /// Whether the item can have other data under the same id.
    #[serde(rename = "+23 is_versioned")]
    pub is_versioned: bool,
}

impl Delivery {
    /// The bytes of its data and of its checkpoint.
    #[must_use]
    pub fn bytes(&self) -> usize {
        super::payload::length(&self.data, self.payload.as_ref())
            + self.details.as_ref().map_or(0, |details| details.past.bytes())
    }
}

impl HasPayload for Delivery {
    fn payload(&self) -> Option<PayloadRef> {
        self.payload
    }

    fn set_loaded(&mut self, data: Data) {
        (self.data, self.payload) = (data, None);
    }
}

/// What happened to a failed item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Nacked {
    /// The item is tried again.
    Retry {
        /// After this many ms.
        delay_ms: u64,
    },
    /// The item has had its last attempt, and is now a dead letter.
    DeadLetter,
    /// A newer item waits instead, so the failed one was dropped.
    Superseded,
    /// The work was cancelled meanwhile, so the item was dropped.
    Cancelled,
}

/// The answer to a [`Settle`](crate::queue::Settle).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SettleReply {
    /// A result for each delivery, in order.
    pub results: Vec<Result<Settled, Error>>,
    /// The next items. There are none if others have waited for them, or if it would take long to find some.
    pub next: Vec<Delivery>,
}

/// What happened to a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settled {
    /// The item is done.
    Done,
    /// The item waits once more, as the caller wanted.
    Again,
    /// The item has failed, and is tried again.
    Retry {
        /// After this many ms.
        delay_ms: u64,
    },
    /// The item has had its last attempt, and is now a dead letter.
    DeadLetter,
    /// A newer item waits instead, so this one was dropped.
    Superseded,
    /// The item was returned.
    Released,
    /// The lease was renewed.
    Extended {
        /// Remaining lease, in ms.
        expires_in_ms: u64,
        /// Whether a newer item waits instead. Then the consumer may stop early.
        is_superseded: bool,
        /// Whether others need the capacity that it has borrowed. Then the lease is renewed no more.
        #[serde(rename = "+6 is_wanted_back")]
        is_wanted_back: bool,
    },
    /// The work was cancelled meanwhile. The consumer has to stop, and nothing of the item comes back.
    Cancelled,
    /// The item is delivered again after its delay.
    Snoozed {
        /// Whether the pause that the worker asked for is in force. It is not if the queue has too many.
        is_paused: bool,
        /// Whether the worker has sent a signal that no adaptive limit has heeded.
        #[serde(rename = "+22 is_signal_ignored")]
        is_signal_ignored: bool,
    },
}

impl From<Nacked> for Settled {
    fn from(nacked: Nacked) -> Self {
        match nacked {
            Nacked::Retry { delay_ms } => Self::Retry { delay_ms },
            Nacked::DeadLetter => Self::DeadLetter,
            Nacked::Superseded => Self::Superseded,
            Nacked::Cancelled => Self::Cancelled,
        }
    }
}

/// The token for acknowledging a delivered item. It is valid for one delivery only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseToken {
    /// The revision of the delivery, which is its fencing token.
    pub revision: Revision,
    /// A random part that makes the token hard to guess.
    pub nonce: u32,
}

/// Identifies a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// The item.
    pub item: Id,
    /// Its lease token.
    pub token: LeaseToken,
}

/// The number of items that were removed at once. The rest follows in steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// Number of items so far.
    pub items: u64,
    /// Whether more items are removed in the background.
    pub continuing: bool,
}

/// The result of a redrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// Number of dead letters that were moved back.
    pub items: u64,
    /// Whether there are, or may be, more matching dead letters that can be moved back.
    pub more: bool,
    /// Matching dead letters that stay because a dependency has failed. 0 if there are `more`.
    #[serde(rename = "+12 blocked")]
    pub blocked: u64,
}

/// The number of items that were brought forward at once. The rest follows in steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rescheduled {
    /// Number of items so far.
    pub items: u64,
    /// Whether more items follow in the background.
    pub continuing: bool,
}

/// These add up the outcomes of an operation in several partitions.
impl Outcome {
    pub(crate) fn add_removed(&mut self, part: Self) {
        if let (Self::Removed(sum), Self::Removed(part)) = (self, part) {
            *sum = Removed { items: sum.items + part.items, continuing: sum.continuing || part.continuing };
        }
    }

    pub(crate) fn add_rescheduled(&mut self, part: Self) {
        if let (Self::Rescheduled(sum), Self::Rescheduled(part)) = (self, part) {
            *sum = Rescheduled { items: sum.items + part.items, continuing: sum.continuing || part.continuing };
        }
    }

    pub(crate) fn add_redriven(&mut self, part: Self) {
        if let (Self::Redriven(sum), Self::Redriven(part)) = (self, part) {
            let (items, blocked) = (sum.items + part.items, sum.blocked + part.blocked);
            *sum = Redriven { items, more: sum.more || part.more, blocked };
        }
    }
}

/// What happened to a cancelled item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemCancelled {
    /// It was removed.
    Removed,
    /// A consumer has it, and will be told to stop.
    Stopping,
}

/// What became of one item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolved {
    /// Whether it was added.
    pub status: SourceStatus,
    /// The last position of its source. New items need higher ones.
    pub last: u64,
}

/// Whether an item of a source was added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceStatus {
    /// It was added at this position.
    Added,
    /// It was not.
    NotAdded,
    /// The position is older than the queue's receipts.
    Forgotten,
}
