//! The Queue's part of the log: its commands and their results.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{
    Ack, AddDueItem, Cancel, CancelItem, ChannelView, ConfigureQueue, CreateQueue, DeleteChannel, DeleteQueue,
    DeleteSchedule, Delivery, Dequeue, Enqueue, Enqueued, Error, Extend, ItemCancelled, Nack, Nacked, PatchMetadata,
    PatchQueue, Pause, PrepareChannel, Purge, PurgeDeadLetters, QueueView, Redrive, Redriven, Release, Removed,
    Reschedule, Rescheduled, ResolveSources, Resolved, Resume, SetSchedule, Settle, SettleReply, TaintChannels,
    UpdateQueue, id_of, queue_id,
};

/// Queue commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Adds a queue.
    CreateQueue(CreateQueue),
    /// Replaces a queue's settings.
    UpdateQueue(UpdateQueue),
    /// Changes some settings of a queue.
    PatchQueue(PatchQueue),
    /// Deletes a queue. Callers no longer see it at once; its rows are removed in steps.
    DeleteQueue(DeleteQueue),
    /// Adds items, or updates waiting ones.
    Enqueue(Enqueue),
    /// Takes items.
    Dequeue(Dequeue),
    /// Acknowledges items.
    Ack(Ack),
    /// Reports that an item failed. It is tried again or becomes a dead letter.
    Nack(Nack),
    /// Returns an item without counting the attempt.
    Release(Release),
    /// Renews an item's lease.
    Extend(Extend),
    /// Changes a channel's metadata and taints.
    PatchMetadata(PatchMetadata),
    /// Removes a channel's waiting items and its metadata.
    DeleteChannel(DeleteChannel),
    /// Stops delivering items, or stops accepting new ones.
    Pause(Pause),
    /// Ends a pause.
    Resume(Resume),
    /// Removes waiting and delayed items by query.
    Purge(Purge),
    /// Moves dead letters back to their channels.
    Redrive(Redrive),
    /// Removes dead letters.
    PurgeDeadLetters(PurgeDeadLetters),
    /// Settles deliveries, and takes the next items.
    Settle(Settle),
    /// Removes an item, or stops the work on it.
    CancelItem(CancelItem),
    /// Removes items by query, and stops the work on them.
    Cancel(Cancel),
    /// Changes the metadata and taints of a channel, which may not exist yet.
    PrepareChannel(PrepareChannel),
    /// Adds an item again and again.
    SetSchedule(SetSchedule),
    /// Ends this.
    DeleteSchedule(DeleteSchedule),
    /// Adds a recurring item that is due.
    AddDueItem(AddDueItem),
    /// Brings items forward.
    Reschedule(Reschedule),
    /// Creates or changes a queue, and the size of its history.
    ConfigureQueue(ConfigureQueue),
    /// Taints all channels that match a query.
    TaintChannels(TaintChannels),
    /// Settles positions of a source that are in doubt.
    ResolveSources(ResolveSources),
}

impl Command {
    /// The id of the queue that the command is about.
    #[must_use]
    pub fn queue(&self) -> Id {
        match self {
            Self::CreateQueue(command) => queue_id(&command.name),
            Self::UpdateQueue(command) => id_of(&command.queue),
            Self::PatchQueue(command) => id_of(&command.queue),
            Self::DeleteQueue(command) => id_of(&command.queue),
            Self::Enqueue(command) => id_of(&command.queue),
            Self::Dequeue(command) => id_of(&command.queue),
            Self::Ack(command) => id_of(&command.queue),
            Self::Nack(command) => id_of(&command.queue),
            Self::Release(command) => id_of(&command.queue),
            Self::Extend(command) => id_of(&command.queue),
            Self::PatchMetadata(command) => id_of(&command.queue),
            Self::DeleteChannel(command) => id_of(&command.queue),
            Self::Pause(command) => id_of(&command.queue),
            Self::Resume(command) => id_of(&command.queue),
            Self::Purge(command) => id_of(&command.queue),
            Self::Redrive(command) => id_of(&command.queue),
            Self::PurgeDeadLetters(command) => id_of(&command.queue),
            Self::Settle(command) => id_of(&command.queue),
            Self::CancelItem(command) => id_of(&command.queue),
            Self::Cancel(command) => id_of(&command.queue),
            Self::PrepareChannel(command) => id_of(&command.queue),
            Self::SetSchedule(command) => id_of(&command.queue),
            Self::DeleteSchedule(command) => id_of(&command.queue),
            Self::AddDueItem(command) => id_of(&command.queue),
            Self::Reschedule(command) => id_of(&command.queue),
            Self::ConfigureQueue(command) => command.queue(),
            Self::TaintChannels(command) => id_of(&command.queue),
            Self::ResolveSources(command) => id_of(&command.queue),
        }
    }

    /// The query of the command, if it has one.
    pub(crate) fn query(&self) -> Option<&Query> {
        match self {
            Self::Dequeue(command) => Some(&command.query),
            Self::Pause(command) => command.query.as_ref(),
            Self::Resume(command) => command.query.as_ref(),
            Self::Purge(command) => command.query.as_ref(),
            Self::Redrive(command) => command.query.as_ref(),
            Self::PurgeDeadLetters(command) => command.query.as_ref(),
            _ => None,
        }
    }
}

/// Results of Queue commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A queue was created or changed.
    Queue(QueueView),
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
        /// Whether others need the room that it has borrowed, and the lease is renewed no more.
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
}

impl From<Outcome> for crate::Outcome {
    fn from(outcome: Outcome) -> Self {
        Self::Queue(outcome)
    }
}

impl From<Command> for crate::Command {
    fn from(command: Command) -> Self {
        Self::Queue(command)
    }
}
