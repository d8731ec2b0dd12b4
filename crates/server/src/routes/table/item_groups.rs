//! Item groups.

#[cfg(test)]
use willow_api::{
    Page,
    item_group::{
        CreateItemGroupRequest, EnqueueMapReply, EnqueueMapRequest, GetItemGroupRequest, ItemGroup, ItemGroupRequest,
        ItemGroupResults, ItemGroupResultsRequest, SealItemGroupRequest,
    },
    page::QuerySchema,
};

#[cfg(test)]
use crate::routes::ReadParams;
use crate::{
    access::{ItemsAdd, Nothing, QueuesManage, QueuesRead},
    routes::queue::{item_groups, maps},
};

endpoints! { "queue"
    /// Create an item group
    ///
    /// Fan-out and fan-in: items of any queue of the space join the group with `group`, and others wait for all of them
    /// with `after`. If the group exists with the same settings, this returns it.
    post "/v1/item-groups" item_groups::create_item_group {
        allowed: ItemsAdd, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ReservedKey, OutOfBounds, ItemGroupConflict],
    }

    /// Enqueue a map
    ///
    /// Creates an item group and adds its members. With the last of them, it seals the group and adds the merge. A repeated
    /// request adds only what is missing. Cancelling the group or the merge cancels both, and retrying the members brings the
    /// merge back.
    post "/v1/queues/{queue}/maps" maps::enqueue_map {
        allowed: ItemsAdd, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [EnqueueMapRequest],
        answers: [200 "The group, and a result for each member" EnqueueMapReply],
        errors: [
            InvalidKeyValues, ReservedKey, OutOfBounds, QueueNotFound, QueueDeleting, QueueFull, QueueDraining, BacklogFull,
            ItemGroupNotFound, ItemGroupConflict,
        ],
    }

    /// Get a map
    ///
    /// Returns the item group of a merge or of a member. You need `queues.read`, `items.add` or `items.take`.
    get "/v1/queues/{queue}/maps/{item}" maps::get_map {
        allowed: Nothing, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The group" ItemGroup],
        errors: [QueueNotFound, ItemNotFound, ItemGroupNotFound, Forbidden],
    }

    /// Seal an item group
    ///
    /// The group has all its members. It ends when they have.
    post "/v1/item-groups/seal" item_groups::seal_item_group {
        allowed: ItemsAdd, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [SealItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ItemGroupNotFound, OutOfBounds],
    }

    /// Get an item group
    ///
    /// Returns its state and its counts, in constant time. With `wait_ms`, the request waits for its end. You need
    /// `queues.read`, `items.add` or `items.take`.
    post "/v1/item-groups/get" item_groups::get_item_group {
        allowed: Nothing, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [GetItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ItemGroupNotFound, OutOfBounds, Forbidden],
    }

    /// Get the results of an item group
    ///
    /// Returns a page of its members with their results, in the order of their indexes. You need `queues.read`, `items.add`
    /// or `items.take`.
    post "/v1/item-groups/results" item_groups::get_item_group_results {
        allowed: Nothing, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [], body: [ItemGroupResultsRequest],
        answers: [200 "One page" ItemGroupResults],
        errors: [InvalidKeyValues, ItemGroupNotFound, ItemGroupConflict, OutOfBounds, PageTokenMismatch, Forbidden],
    }

    /// Query item groups
    ///
    /// Finds groups by their key values, and by `_willow_state`, `_willow_total`, `_willow_pending`, `_willow_done`,
    /// `_willow_failed`, `_willow_cancelled` and `_willow_age_ms`. By default, the newest come first.
    post "/v1/item-groups/query" item_groups::query_item_groups {
        allowed: QueuesRead, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QuerySchema>],
        answers: [200 "One page" Page<ItemGroup>],
        errors: [InvalidQuery, PageTokenMismatch],
    }

    /// Cancel an item group
    ///
    /// Cancels its unfinished members, and those that are added later. A large group is cancelled in the background. A
    /// group that has ended stays as it is. The merge of a map is cancelled, too.
    post "/v1/item-groups/cancel" item_groups::cancel_item_group {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ItemGroupNotFound],
    }

    /// Retry an item group
    ///
    /// Runs its failed and cancelled members again, and redrives the items that were dead-lettered because of the group. A
    /// member stays as it is if its queue is full, or if a dependency of it has failed.
    post "/v1/item-groups/retry" item_groups::retry_item_group {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ItemGroupNotFound, ItemGroupConflict],
    }

    /// Delete an item group
    ///
    /// Deletes a group without unfinished members. Items that still wait for it fail. The results of its members stay for
    /// the `keep_results_ms` of their queues.
    post "/v1/item-groups/delete" item_groups::delete_item_group {
        allowed: QueuesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [ItemGroupRequest],
        answers: [200 "The group" ItemGroup],
        errors: [InvalidKeyValues, ItemGroupNotFound, ItemGroupConflict],
    }
}
