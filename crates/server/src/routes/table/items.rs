//! Items.

#[cfg(test)]
use willow_api::{
    Page,
    chain::Chain,
    channel::ItemExplanation,
    event::Event,
    facets::{FacetsReply, FacetsRequest},
    history::{Activity, CountHistoryRequest, HistoryCounts, HistoryEntry},
    item::{
        AckBatchReply, AckBatchRequest, CancelReply, ChangeItemsRequest, CorrectItemRequest, DequeueReply,
        DequeueRequest, EnqueueBatchReply, EnqueueBatchRequest, EnqueueReply, EnqueueRequest, ExtendRequest,
        FinishedItem, Item, ItemResult, LeaseRequest, NackReply, NackRequest, ResolveSourcesReply,
        ResolveSourcesRequest, SettleReply, SettleRequest, WatchReply, WatchRequest,
    },
    lock::RenewedReply,
    page::QuerySchema,
    queue::{
        DeadLetterActionRequest, DoneReply, RedriveReply, RemoveItemsRequest, RemovedReply, RescheduleReply,
        RescheduleRequest,
    },
};

use crate::{
    access::{ItemsAdd, ItemsTake, QueuesManage, QueuesRead},
    routes::{
        chains, events, facets,
        queue::{bulk, explain, finished, history, items, queues, results, sources, watch},
    },
};

#[cfg(test)]
use crate::routes::{
    ReadParams,
    events::StreamParams,
    queue::{
        items::{DataParams, ItemParams},
        results::ResultParams,
    },
};

endpoints! { "queue"
    /// Purge a queue
    ///
    /// Removes waiting and delayed items: all of the queue, or those that match. Items in flight stay.
    post "/v1/queues/{queue}/purge" bulk::purge_queue {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<RemoveItemsRequest>],
        answers: [200 "The items were removed" RemovedReply],
        errors: [InvalidQuery, QueueNotFound, QueueDeleting],
    }

    /// Query dead letters
    ///
    /// Lists the dead-letter queue: items that had their last attempt, or expired.
    post "/v1/queues/{queue}/dead-letters/query" queues::query_dead_letters {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [DataParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Item>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of dead letters
    ///
    /// Returns the keys of the dead letters that match a query, and the most frequent values of each key. With the key
    /// `_willow_reason`, it says why most of them failed.
    post "/v1/queues/{queue}/dead-letters/query/facets" facets::find_dead_letter_facets {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [QueueNotFound, InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Redrive dead letters
    ///
    /// Moves dead letters back to their channels, also archived ones, the oldest first, but after their dependencies. Their attempts count from 0
    /// again. A dead letter stays if one of its dependencies remains a dead letter, or was cancelled. If only such dead letters
    /// match, the request is refused.
    post "/v1/queues/{queue}/dead-letters/redrive" bulk::redrive_dead_letters {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<DeadLetterActionRequest>],
        answers: [200 "The dead letters were moved" RedriveReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting, QueueFull, QueueDraining],
    }

    /// Purge dead letters
    ///
    /// Deletes dead letters, also archived ones. Their records stay, without their data.
    post "/v1/queues/{queue}/dead-letters/purge" bulk::purge_dead_letters {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<DeadLetterActionRequest>],
        answers: [200 "The dead letters were deleted" RemovedReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting],
    }

    /// Query the history of a queue
    ///
    /// Finds the attempts that have ended, the newest first, as long as the queue keeps their records. A query can also use
    /// `_willow_result`, `_willow_reason`, `_willow_error`, `_willow_consumer`, `_willow_attempt`, `_willow_waited_ms`,
    /// `_willow_worked_ms` and `_willow_ended_ago_ms`. Its `ids` are those of items.
    post "/v1/queues/{queue}/history/query" history::query_history {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<HistoryEntry>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Count the history of a queue
    ///
    /// Counts recently finished work by outcome, or counts the entries of the history by other keys.
    post "/v1/queues/{queue}/history/count" history::count_history {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<CountHistoryRequest>],
        answers: [200 "The entry counts" HistoryCounts],
        errors: [QueueNotFound, InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Get the activity of a queue
    ///
    /// Counts what the queue did in each of the last 60 minutes. This is about the whole queue, so you must be allowed to see all of
    /// it. If you may see only some channels, count their history.
    get "/v1/queues/{queue}/activity" history::get_activity {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The last 60 minutes" Activity],
        errors: [QueueNotFound],
    }

    /// Enqueue an item
    ///
    /// Adds an item to the channel that has its key values. If the last waiting item of this channel is `updatable`, that
    /// item gets the new data and a new revision instead.
    post "/v1/queues/{queue}/items" items::enqueue_item {
        allowed: ItemsAdd, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [EnqueueRequest],
        answers:
            [201 "A new item" EnqueueReply]
            [200 "A waiting item was updated, or the item existed already" EnqueueReply],
        errors: [
            ItemGroupNotFound, ItemGroupConflict, OutOfBounds, InvalidKeyValues, ReservedKey, QueueNotFound, QueueDeleting, QueueDraining, QueueFull,
            BacklogFull, AlreadyAdded, PositionPassed, TooManySources, IdempotencyKeyReused,
        ],
    }

    /// Enqueue items
    ///
    /// Adds up to 1000 items. Each gets its own result. If one is refused, the others are still added, unless it has a
    /// `source`. But if one is malformed, the whole request is refused. If the items have more than 1 MiB together,
    /// Willow adds them in several steps.
    post "/v1/queues/{queue}/items/batch" items::enqueue_items {
        allowed: ItemsAdd, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [EnqueueBatchRequest],
        answers: [200 "One result for each item" EnqueueBatchReply],
        errors: [OutOfBounds, InvalidKeyValues, ReservedKey, QueueNotFound, QueueDeleting],
    }

    /// Resolve items of a source
    ///
    /// Reports for up to 1000 items of a source whether they were added. The response is final: the queue accepts
    /// nothing more at these positions, or below them. So you can send an item that was not added again, with a new
    /// position, even if an earlier request is still in transit. The queue keeps receipts for the last 1000 items of
    /// each source.
    post "/v1/queues/{queue}/sources/resolve" sources::resolve_sources {
        allowed: ItemsAdd, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ResolveSourcesRequest],
        answers: [200 "One result for each item" ResolveSourcesReply],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting],
    }

    /// Dequeue items
    ///
    /// Takes items from the channels that match, in the order that you choose. You only get items that all limits allow
    /// now, and they count under these limits at once. With `wait_ms`, the request waits for the first item (long
    /// polling). Each item has a lease token. Acknowledge the item before its lease expires, or extend the lease.
    post "/v1/queues/{queue}/dequeue" items::dequeue_items {
        allowed: ItemsTake, effect: Grants, time: Short, reply: Large, batched: false,
        parameters: [], body: [Option<DequeueRequest>],
        answers: [200 "The items. Empty if none arrived before the timeout." DequeueReply],
        errors: [
            OutOfBounds, InvalidQuery, InvalidKeyValues, QueueNotFound, QueueDeleting, WaitCancelled, StillWaiting,
            TooManyWaiters,
        ],
    }

    /// Ack items
    ///
    /// Reports up to 1000 items as done. Each gets its own result. If there are many, Willow does this in several
    /// steps.
    post "/v1/queues/{queue}/items/ack" items::ack_items {
        allowed: ItemsTake, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [AckBatchRequest],
        answers: [200 "One result for each item" AckBatchReply],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting],
    }

    /// Settle deliveries and take the next items
    ///
    /// Acks, nacks, releases or extends up to 1000 deliveries. Each gets its own result. With `next`, the same request
    /// takes the next items, so that a worker needs one request for each item. It never waits for them.
    post "/v1/queues/{queue}/settle" items::settle_items {
        allowed: ItemsTake, effect: Grants, time: Short, reply: LargeWithNext, batched: false,
        parameters: [], body: [SettleRequest],
        answers: [200 "One result for each delivery, and the next items" SettleReply],
        errors: [OutOfBounds, InvalidQuery, InvalidKeyValues, QueueNotFound, QueueDeleting],
    }

    /// Watch deliveries
    ///
    /// Waits until one of up to 1000 deliveries is cancelled, or no longer valid. So a worker can stop its work
    /// immediately, instead of at its next heartbeat. The request changes nothing: a cancelled item counts under the
    /// limits until its worker extends or settles it.
    post "/v1/queues/{queue}/deliveries/watch" watch::watch_deliveries {
        allowed: ItemsTake, effect: Watches, time: Short, reply: Small, batched: false,
        parameters: [], body: [WatchRequest],
        answers: [200 "The deliveries that have ended" WatchReply],
        errors: [OutOfBounds, QueueNotFound],
    }

    /// Cancel an item
    ///
    /// Removes an item, or a dead letter. If it is in flight, the next request of its worker for the item tells the
    /// worker to stop, and the item is never redelivered.
    delete "/v1/queues/{queue}/items/{item}" items::cancel_item {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "What happened" CancelReply],
        errors: [QueueNotFound, QueueDeleting, ItemNotFound],
    }

    /// Cancel work
    ///
    /// Removes all items of the queue, or those that match. Workers that hold some of them are told to stop with their
    /// next request for the item, and these items are never redelivered.
    post "/v1/queues/{queue}/cancel" bulk::cancel_items {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<RemoveItemsRequest>],
        answers: [200 "The items were removed, or will be" RemovedReply],
        errors: [InvalidQuery, QueueNotFound, QueueDeleting],
    }

    /// Bring items forward
    ///
    /// Moves waiting and delayed items to the front of the queue, or makes delayed ones due now: one item, those that
    /// match, or all. Items in flight stay as they are.
    post "/v1/queues/{queue}/reschedule" bulk::reschedule_items {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [RescheduleRequest],
        answers: [200 "The items were brought forward" RescheduleReply],
        errors: [InvalidQuery, QueueNotFound, QueueDeleting, ItemNotFound],
    }

    /// Change items
    ///
    /// Changes when waiting and delayed items are due, or their priority: one item, those that match, or all. Items in
    /// flight stay as they are, and so do items that would expire before they are due.
    post "/v1/queues/{queue}/items/change" bulk::change_items {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ChangeItemsRequest],
        answers: [200 "The items were changed" RescheduleReply],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, QueueDeleting, ItemNotFound],
    }

    /// Correct a dead letter
    ///
    /// Gives a dead letter other data, and moves it back to its channel. Its attempts count from 0 again.
    post "/v1/queues/{queue}/dead-letters/{item}/correct" bulk::correct_dead_letter {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CorrectItemRequest],
        answers: [200 "The item is waiting again" DoneReply],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting, QueueFull, ItemNotFound],
    }

    /// Get the result of an item
    ///
    /// Returns the outcome and the output of an item. With `wait_ms`, the request waits for this. It covers finished items,
    /// those in the history, and dead letters. With `Willow-Within`, the wait appears in wait chains.
    get "/v1/queues/{queue}/items/{item}/result" results::get_item_result {
        allowed: ItemsAdd, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ResultParams], body: [],
        answers: [200 "The result, or the progress" ItemResult],
        errors: [OutOfBounds, InvalidQuery, QueueNotFound, ItemNotFound],
    }

    /// Get a finished item
    ///
    /// Returns its data, its result, its failed attempts and its last traceback. The queue keeps it for its
    /// `keep_results_ms`.
    get "/v1/queues/{queue}/finished-items/{item}" finished::get_finished_item {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The item" FinishedItem],
        errors: [QueueNotFound, ItemNotFound],
    }

    /// Query finished items
    ///
    /// Finds the finished items that the queue keeps, by their key values, and by `_willow_result`, `_willow_attempts`,
    /// `_willow_output_bytes` and `_willow_ended_ago_ms`. By default, the latest come first.
    post "/v1/queues/{queue}/finished-items/query" finished::query_finished_items {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [DataParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<FinishedItem>],
        errors: [QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Run a finished item again
    ///
    /// Enqueues a new item with the same key values, data, costs and options. It is in no group, but depends on the same
    /// groups. An updatable item is refused if it has a newer version.
    post "/v1/queues/{queue}/finished-items/{item}/rerun" finished::rerun_item {
        allowed: QueuesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [201 "The item was added" EnqueueReply] [200 "A waiting item was updated" EnqueueReply],
        errors: [QueueNotFound, QueueDeleting, QueueFull, QueueDraining, BacklogFull, ItemNotFound, ItemGroupNotFound, RevisionMismatch],
    }

    /// Query items
    ///
    /// Finds items that are not dead letters. Nothing is taken. The query can test the key values of their channels, and fields
    /// such as `_willow_state` and `_willow_attempts`.
    post "/v1/queues/{queue}/items/query" items::query_items {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ItemParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<Item>],
        errors: [InvalidParameter, QueueNotFound, InvalidQuery, PageTokenMismatch],
    }

    /// Find the keys of items
    ///
    /// Returns the keys of the items that match a query, and the most frequent values of each key. The numbers are
    /// those of items, not of channels.
    post "/v1/queues/{queue}/items/query/facets" facets::find_item_facets {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [Option<FacetsRequest>],
        answers: [200 "The keys and values" FacetsReply],
        errors: [QueueNotFound, InvalidQuery, InvalidKeyValues, OutOfBounds],
    }

    /// Follow items
    ///
    /// Sends an event whenever a matching item is added, delivered, changed or removed. A renewed lease is not an
    /// event. An item is removed when it is acknowledged, when it is dead-lettered, and when it is deleted. The stream
    /// starts with the items that the queue has now. They come without their data. See `GET /v1/locks/events` for the
    /// format, and how to resume.
    get "/v1/queues/{queue}/items/events" events::follow_items {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Events, batched: false,
        parameters: [StreamParams], body: [],
        answers: [200 "The events" Event<Item>, content_type = "text/event-stream"],
        errors: [QueueNotFound, InvalidParameter, InvalidQuery],
    }

    /// Get an item
    ///
    /// Shows one item with its data. It can be a dead letter, too.
    get "/v1/queues/{queue}/items/{item}" items::get_item {
        allowed: QueuesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The item" Item],
        errors: [QueueNotFound, ItemNotFound],
    }

    /// Ack an item
    ///
    /// Reports an item as done. Willow removes it, and it no longer counts under the limits.
    post "/v1/queues/{queue}/items/{item}/ack" items::ack_item {
        allowed: ItemsTake, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [LeaseRequest],
        answers: [200 "Done" DoneReply],
        errors: [QueueNotFound, QueueDeleting, ItemNotFound, StaleLease],
    }

    /// Nack an item
    ///
    /// Reports an item as failed. It is retried after its backoff. After its last attempt, it is dead-lettered. If it
    /// is updatable and a newer item waits, it is removed.
    post "/v1/queues/{queue}/items/{item}/nack" items::nack_item {
        allowed: ItemsTake, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [NackRequest],
        answers: [200 "The new status of the item" NackReply],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting, ItemNotFound, StaleLease],
    }

    /// Release an item
    ///
    /// Returns an item to its old position in its channel. This does not count as an attempt.
    post "/v1/queues/{queue}/items/{item}/release" items::release_item {
        allowed: ItemsTake, effect: Changes, time: Short, reply: Small, batched: true,
        parameters: [], body: [LeaseRequest],
        answers: [200 "The item is waiting again" DoneReply],
        errors: [QueueNotFound, QueueDeleting, ItemNotFound, StaleLease],
    }

    /// Extend an item's lease
    ///
    /// Renews the lease (visibility timeout) of an item. This is the heartbeat of its worker.
    post "/v1/queues/{queue}/items/{item}/extend" items::extend_item {
        allowed: ItemsTake, effect: Renews, time: Short, reply: Small, batched: true,
        parameters: [], body: [ExtendRequest],
        answers: [200 "The lease was renewed" RenewedReply],
        errors: [OutOfBounds, QueueNotFound, QueueDeleting, ItemNotFound, StaleLease],
    }

    /// Get the chain of an item
    ///
    /// Returns the wait chain: which limit has no capacity for the item, who uses that limit, which lock or limit that
    /// holder waits for, and so on. If the item is in flight, the chain starts with what its worker waits for. It ends
    /// with a party that is working, or in a deadlock.
    get "/v1/queues/{queue}/items/{item}/chain" chains::get_item_chain {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The chain" Chain],
        errors: [QueueNotFound, ItemNotFound],
    }

    /// Explain an item
    ///
    /// Reports why this item is not in flight yet: how many items are delivered before it, and why workers get no items
    /// from its channel.
    get "/v1/queues/{queue}/items/{item}/explain" explain::explain_item {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "Its position, and the reasons" ItemExplanation],
        errors: [QueueNotFound, ItemNotFound, ChannelNotFound],
    }
}
