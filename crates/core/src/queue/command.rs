//! The Queue's part of the log: its commands. Their results are in [`crate::types`].

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{
    Ack, AddDueItem, AwaitResult, Cancel, CancelItem, ChangeItemGroup, ConfigureQueue, CreateItemGroup, CreateQueue,
    DeleteChannel, DeleteQueue, DeleteSchedule, Dequeue, Enqueue, Extend, Nack, PatchMetadata, PatchQueue, Pause,
    PauseSchedule, PrepareChannel, Purge, PurgeDeadLetters, Redrive, Release, Reschedule, ResolveSources, Resume,
    SetSchedule, Settle, TaintChannels, UpdateQueue,
};
use crate::ids::{id_of, queue_id};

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
    /// Records a wait for the result of an item.
    AwaitResult(AwaitResult),
    /// Pauses or resumes a schedule.
    PauseSchedule(PauseSchedule),
    /// Creates an item group.
    CreateItemGroup(CreateItemGroup),
    /// Seals, cancels, retries or deletes an item group.
    ChangeItemGroup(ChangeItemGroup),
}

impl Command {
    /// The id of the queue that the command is about. Item groups belong to no queue.
    #[must_use]
    pub fn queue(&self) -> Option<Id> {
        Some(match self {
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
            Self::AwaitResult(command) => id_of(&command.queue),
            Self::PauseSchedule(command) => id_of(&command.queue),
            Self::CreateItemGroup(_) | Self::ChangeItemGroup(_) => return None,
        })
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
