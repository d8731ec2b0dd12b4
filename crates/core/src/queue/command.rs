//! The registry of the Queue's operations. The log knows each by its position, so new ones go at the end.

use willow_model::{Id, Kind};

use super::reads::lookup::GetChannel;
use crate::{
    Context,
    ids::id_of,
    limiter::{Limiter, Renewal},
};

operations! {
    /// Queue commands.
    Queue, Queues::apply(queues, limiter: Limiter, cx: Context);

    /// Adds a queue.
    CreateQueue(it) => it.apply(queues, cx),
        QueueView = Outcome::Queue(queue) => *queue;
    /// Replaces a queue's settings.
    UpdateQueue(it) => it.apply(queues, cx),
        QueueView = Outcome::Queue(queue) => *queue;
    /// Changes some settings of a queue.
    PatchQueue(it) => it.apply(queues, cx),
        QueueView = Outcome::Queue(queue) => *queue;
    /// Deletes a queue. Callers no longer see it at once; its rows are removed in steps.
    DeleteQueue(it) => it.apply(queues, limiter, cx),
        () = Outcome::Deleting => ();
    /// Adds items, or updates waiting ones.
    Enqueue(it) => it.apply(queues, limiter, cx),
        Vec<Result<Enqueued, Error>> = Outcome::Enqueued(answers) => answers;
    /// Takes items.
    Dequeue(it) => it.apply(queues, limiter, cx),
        Vec<Delivery> = Outcome::Dequeued(deliveries) => deliveries;
    /// Acknowledges items.
    Ack(it) => it.apply(queues, limiter, cx),
        Vec<Result<(), Error>> = Outcome::Acked(answers) => answers;
    /// Reports that an item failed. It is tried again or becomes a dead letter.
    Nack(it) => it.apply(queues, limiter, cx),
        Nacked = Outcome::Nacked(nacked) => nacked;
    /// Returns an item without counting the attempt.
    Release(it) => it.apply(queues, limiter, cx),
        () = Outcome::Released => ();
    /// Renews an item's lease.
    Extend(it) => it.apply(queues, limiter, cx),
        Renewal = Outcome::Extended { expires_in_ms, is_wanted_back } => Renewal { expires_in_ms, is_wanted_back };
    /// Changes a channel's metadata and taints.
    PatchMetadata(it) => it.apply(queues, limiter, cx),
        Option<ChannelView> = Outcome::Channel(channel) => channel;
    /// Removes a channel's waiting items and its metadata.
    DeleteChannel(it) => it.apply(queues, limiter, cx),
        Removed = Outcome::Removed(removed) => removed;
    /// Stops delivering items, or stops accepting new ones.
    Pause(it) => it.apply(queues, cx),
        () = Outcome::Paused => ();
    /// Ends a pause.
    Resume(it) => it.apply(queues, limiter, cx),
        () = Outcome::Paused => ();
    /// Removes waiting and delayed items by query.
    Purge(it) => it.apply(queues, limiter, cx),
        Removed = Outcome::Removed(removed) => removed;
    /// Moves dead letters back to their channels.
    Redrive(it) => it.apply(queues, limiter, cx),
        Redriven = Outcome::Redriven(redriven) => redriven;
    /// Removes dead letters.
    PurgeDeadLetters(it) => it.apply(queues, limiter, cx),
        Removed = Outcome::Removed(removed) => removed;
    /// Settles deliveries, and takes the next items.
    Settle(it) => it.apply(queues, limiter, cx),
        SettleReply = Outcome::Settled(reply) => reply;
    /// Removes an item, or stops the work on it.
    CancelItem(it) => it.apply(queues, limiter, cx),
        ItemCancelled = Outcome::ItemCancelled(cancelled) => cancelled;
    /// Removes items by query, and stops the work on them.
    Cancel(it) => it.apply(queues, limiter, cx),
        Removed = Outcome::Removed(removed) => removed;
    /// Changes the metadata and taints of a channel, which may not exist yet.
    PrepareChannel(it) => it.apply(queues, limiter, cx),
        Option<ChannelView> = Outcome::Channel(channel) => channel;
    /// Adds an item again and again.
    SetSchedule(it) => it.apply(queues, cx),
        () = Outcome::Scheduled => ();
    /// Ends this.
    DeleteSchedule(it) => it.apply(queues, cx),
        () = Outcome::Scheduled => ();
    /// Adds a recurring item that is due.
    AddDueItem(it) => it.apply(queues, limiter, cx),
        () = Outcome::Scheduled => ();
    /// Brings items forward.
    Reschedule(it) => it.apply(queues, limiter, cx),
        Rescheduled = Outcome::Rescheduled(rescheduled) => rescheduled;
    /// Creates or changes a queue, and the size of its history.
    ConfigureQueue(it) => it.apply(queues, cx),
        QueueView = Outcome::Queue(queue) => *queue;
    /// Taints all channels that match a query.
    TaintChannels(it) => it.apply(queues, cx),
        () = Outcome::ChannelsTainted => ();
    /// Settles positions of a source that are in doubt.
    ResolveSources(it) => it.apply(queues, cx),
        Vec<Resolved> = Outcome::SourcesResolved(answers) => answers;
    /// Records a wait for the result of an item.
    AwaitResult(it) => it.apply(queues, cx),
        () = Outcome::Awaited => ();
    /// Pauses or resumes a schedule.
    PauseSchedule(it) => it.apply(queues, cx),
        () = Outcome::Scheduled => ();
    /// Creates an item group.
    CreateItemGroup(it) => it.apply(queues, cx),
        ItemGroupView = Outcome::ItemGroup(group) => group;
    /// Seals, cancels, retries or deletes an item group.
    ChangeItemGroup(it) => it.apply(queues, limiter, cx),
        ItemGroupView = Outcome::ItemGroup(group) => group;
    /// Gives the machine a segment of archived dead letters.
    SupplySegment(it) => it.apply(queues, limiter, cx),
        () = Outcome::RecordsChanged => ();
    /// Gives up records, because a disk is nearly full.
    ShedRecords(it) => it.apply(queues, cx),
        () = Outcome::RecordsChanged => ();
    /// Stores what apps declare of a queue.
    DeclareQueue(it) => it.apply(queues, limiter, cx),
        () = Outcome::Scheduled => ();
    /// Adds members to a map, and its merge.
    EnqueueMap(it) => it.apply(queues, limiter, cx),
        (ItemGroupView, Vec<Result<Enqueued, Error>>) = Outcome::MapEnqueued(reply) => *reply;
}

impl Command {
    /// The id of the queue that the command is about. Item groups belong to no queue.
    #[must_use]
    pub fn queue(&self) -> Option<Id> {
        self.declaration().queue()
    }

    /// The channel that a replay of the command shows.
    #[must_use]
    pub fn replayed_channel(&self) -> Option<GetChannel> {
        let (queue, channel) = match self {
            Self::PatchMetadata(it) => (&it.queue, it.channel),
            Self::PrepareChannel(it) => {
                (&it.queue, Id::derive(Kind::Channel, Some(id_of(&it.queue)), it.key_values.as_bytes()))
            }
            _ => return None,
        };
        Some(GetChannel { queue: queue.clone(), channel })
    }
}
