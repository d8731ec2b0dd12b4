//! Queues and their channels.

#[cfg(test)]
use willow_api::{
    Page,
    channel::{
        Channel, ChannelExplanation, PatchMetadataReply, PatchMetadataRequest, PrepareChannelRequest, QueryTaintsReply,
        TaintChannelsReply, TaintChannelsRequest,
    },
    facets::{FacetsReply, FacetsRequest},
    item::EnqueueReply,
    page::QuerySchema,
    queue::{
        CreateQueueRequest, DeletingReply, DoneReply, PatchQueueRequest, PauseReply, Queue, QueueActionRequest,
        RemovedReply, UpdateQueueRequest, WaitingConsumer,
    },
    schedule::{Schedule, ScheduleActionRequest, SetScheduleRequest},
    space::{IsolateQueueRequest, Space},
};

use crate::{
    access::{QueuesManage, QueuesRead, SpacesManage},
    routes::{
        facets, isolate,
        queue::{channels, explain, queues, schedules, taints},
    },
};

#[cfg(test)]
use crate::routes::ReadParams;

endpoints! { "queue"
    /// Create a queue
    post "/v1/queues" queues::create_queue {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateQueueRequest],
        answers: [201 "Created" Queue],
        errors: [OutOfBounds, InvalidName, InvalidKeyValues, ReservedKey, AlreadyExists, QueueDeleting, TooManyQueues],
    }

    /// Query queues
    post "/v1/queues/query" queues::query_queues {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Queue>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of queues
    ///
    /// Returns the keys of the queues that match a query, and the most frequent values of each key.
    post "/v1/queues/query/facets" facets::find_queue_facets {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Get a queue
    get "/v1/queues/{queue}" queues::get_queue {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The queue" Queue],
        errors: [QueueNotFound],
    }

    /// Replace a queue's settings
    ///
    /// Replaces all settings. Those that you leave out get their default. To change only some settings, use `PATCH`. Items
    /// that are already in the queue keep their options.
    put "/v1/queues/{queue}" queues::update_queue {
        allowed: QueuesManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [UpdateQueueRequest],
        answers: [200 "Changed" Queue],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting, RevisionMismatch],
    }

    /// Change a queue
    ///
    /// Changes the settings that you give, and keeps the others. Items that are already in the queue keep their options.
    patch "/v1/queues/{queue}" queues::patch_queue {
        allowed: QueuesManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [PatchQueueRequest],
        answers: [200 "Changed" Queue],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting, RevisionMismatch],
    }

    /// Delete a queue
    ///
    /// Removes the queue and its contents. The response is sent immediately, and callers no longer see the queue.
    /// Willow removes its contents in the background.
    delete "/v1/queues/{queue}" queues::delete_queue {
        allowed: QueuesManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [202 "The queue is being deleted" DeletingReply],
        errors: [QueueNotFound, QueueDeleting, RevisionMismatch],
    }

    /// Query waiting workers
    ///
    /// Finds the workers that wait for items of the queue. They have no key values. A query can use `_willow_consumer`,
    /// `_willow_max_items`, `_willow_waits_ms` and `_willow_ends_in_ms`. You must be allowed to see the whole queue.
    post "/v1/queues/{queue}/consumers/query" queues::query_consumers {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<WaitingConsumer>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Pause a queue
    ///
    /// Stops deliveries from the whole queue, or from the channels that match. This includes channels that are created
    /// later.
    post "/v1/queues/{queue}/pause" queues::pause_queue {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<QueueActionRequest>],
        answers: [200 "Paused" PauseReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting, TooManyPauses],
    }

    /// Drain a queue
    ///
    /// Refuses new items for the whole queue, or for the channels that match, so that they become empty.
    post "/v1/queues/{queue}/drain" queues::drain_queue {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<QueueActionRequest>],
        answers: [200 "Draining" PauseReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting, TooManyPauses],
    }

    /// Resume a queue
    ///
    /// Ends the pause and the drain that have exactly this query. Without a query, it ends those of the whole queue.
    post "/v1/queues/{queue}/resume" queues::resume_queue {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<QueueActionRequest>],
        answers: [200 "Resumed" DoneReply],
        errors: [InvalidQuery, QueueNotFound, QueueDeleting, PauseNotFound],
    }

    /// Isolate a queue
    ///
    /// Gives a queue dedicated nodes, so that its load does not affect others. The queue goes to a new space, with
    /// copies of the rules that can count its items. Clients can continue to use it through its old space. Only new
    /// rules for it belong in the new one. As with a space, the response is sent as soon as the move is certain, and
    /// the queue has arrived when `moving_to` is gone from the new space. If the queue was isolated before, it moves to
    /// the given nodes.
    post "/v1/queues/{queue}/isolate" isolate::isolate_queue {
        allowed: SpacesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<IsolateQueueRequest>],
        answers: [202 "The queue is moving" Space],
        errors: [
            QueueNotFound, InvalidName, AlreadyExists, RulesAreShared, QueueHasDependencies, NodeNotFound, TooManySpaces, SpaceDeleting,
            ChangePending,
        ],
    }

    /// Prepare a channel
    ///
    /// Changes the metadata and taints of a channel by its key values. If the channel does not exist yet, it is created. So you can
    /// taint a channel before its first item is there, and no item is delivered without the taint.
    post "/v1/queues/{queue}/channels" channels::prepare_channel {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [PrepareChannelRequest],
        answers: [200 "Changed" PatchMetadataReply],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, QueueNotFound, QueueDeleting, TooMuchMetadata],
    }

    /// Taint channels
    ///
    /// Replaces the taints for all channels that match a query, or for the whole queue. This includes channels that are
    /// created later. From now on, only workers that tolerate the taints get items of these channels. An empty list of
    /// taints removes the old ones; the query must be exactly the same.
    put "/v1/queues/{queue}/taints" taints::taint_channels {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [TaintChannelsRequest],
        answers: [200 "Changed" TaintChannelsReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting, TaintNotFound, TooManyTaints],
    }

    /// List taints for queries
    ///
    /// Lists the taints that the queue has for all channels that match a query. Each channel can also have its own. If you may see only some
    /// channels, you see only taints that were set for these.
    get "/v1/queues/{queue}/taints" taints::get_query_taints {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The taints for each query" QueryTaintsReply],
        errors: [QueueNotFound],
    }

    /// Set a schedule
    ///
    /// Adds an item on a cron schedule, once for each due time. Replaces the schedule for the same key values, if there
    /// is one. Items that were added already stay. If another request deletes the schedule meanwhile, the response has
    /// what was set, with the revision 0.
    put "/v1/queues/{queue}/schedules" schedules::set_schedule {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [SetScheduleRequest],
        answers: [200 "Set" Schedule],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, QueueNotFound, QueueDeleting, TooManySchedules],
    }

    /// Query schedules
    ///
    /// Finds schedules by the key values of their items.
    post "/v1/queues/{queue}/schedules/query" schedules::query_schedules {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Schedule>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Pause a schedule
    ///
    /// Its due times are skipped until it is resumed. Setting it again does not resume it.
    post "/v1/queues/{queue}/schedules/pause" schedules::pause_schedule {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ScheduleActionRequest],
        answers: [200 "The schedule" Schedule],
        errors: [InvalidKeyValues, QueueNotFound, QueueDeleting, ScheduleNotFound],
    }

    /// Resume a schedule
    ///
    /// Its item is added again from the next due time on.
    post "/v1/queues/{queue}/schedules/resume" schedules::resume_schedule {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ScheduleActionRequest],
        answers: [200 "The schedule" Schedule],
        errors: [InvalidKeyValues, QueueNotFound, QueueDeleting, ScheduleNotFound],
    }

    /// Delete a schedule
    ///
    /// The item is not added any more. Those that were added already stay.
    post "/v1/queues/{queue}/schedules/delete" schedules::delete_schedule {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ScheduleActionRequest],
        answers: [200 "Deleted" DoneReply],
        errors: [InvalidKeyValues, QueueNotFound, QueueDeleting, ScheduleNotFound],
    }

    /// Add a recurring item now
    ///
    /// Adds the item of a schedule at once. This changes nothing about the times at which it is due.
    post "/v1/queues/{queue}/schedules/run" schedules::run_schedule {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ScheduleActionRequest],
        answers: [201 "A new item" EnqueueReply] [200 "A waiting item was updated" EnqueueReply],
        errors: [
            InvalidKeyValues, QueueNotFound, QueueDeleting, QueueDraining, QueueFull, BacklogFull, ScheduleNotFound,
        ],
    }

    /// Query channels
    ///
    /// Finds channels. A query can also use their metadata, as `metadata.<key>`, and fields such as `_willow_waiting`.
    post "/v1/queues/{queue}/channels/query" channels::query_channels {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Channel>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of channels
    ///
    /// Returns the keys of the channels that match a query, and the most frequent values of each key.
    post "/v1/queues/{queue}/channels/query/facets" facets::find_channel_facets {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [QueueNotFound, InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Get a channel
    get "/v1/queues/{queue}/channels/{channel}" channels::get_channel {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The channel" Channel],
        errors: [QueueNotFound, ChannelNotFound],
    }

    /// Delete a channel
    ///
    /// Removes a channel with its items and its metadata. If one of them is in flight, the next request of its worker
    /// for the item tells the worker to stop.
    delete "/v1/queues/{queue}/channels/{channel}" channels::delete_channel {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "Its items were removed" RemovedReply],
        errors: [QueueNotFound, QueueDeleting, ChannelNotFound],
    }

    /// Change a channel's metadata
    ///
    /// Sets and removes pairs of the metadata, and replaces the taints. A channel exists as long as it has items, metadata
    /// or taints.
    patch "/v1/queues/{queue}/channels/{channel}/metadata" channels::patch_channel_metadata {
        allowed: QueuesManage, effect: Edits, time: Short, reply: Small, batched: false,
        parameters: [], body: [PatchMetadataRequest],
        answers: [200 "Changed" PatchMetadataReply],
        errors: [
            OutOfBounds, InvalidKeyValues, ReservedKey, QueueNotFound, QueueDeleting, ChannelNotFound, TooMuchMetadata,
            RevisionMismatch,
        ],
    }

    /// Explain a channel
    ///
    /// Reports why workers get no items from this channel. It can be empty, delayed, paused, tainted, or at a limit. Or
    /// no waiting worker matches, or an updatable item is in flight. The response lists all reasons. It also says who
    /// uses the limits, and how many items of the queue are delivered before the next one of this channel.
    get "/v1/queues/{queue}/channels/{channel}/explain" explain::explain_channel {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The reasons" ChannelExplanation],
        errors: [QueueNotFound, ChannelNotFound],
    }
}
