//! Spaces.

#[cfg(test)]
use willow_api::space::{CreateSpaceRequest, IsolateSpaceRequest, PatchSpaceRequest, Space, Spaces};

use crate::{
    access::{SpacesManage, SpacesRead},
    routes::{erase, isolate, spaces},
};

#[cfg(test)]
use crate::routes::spaces::{DeleteParams, ListParams};
#[cfg(test)]
use willow_api::erasure::{EraseRequest, Erasure};

endpoints! { "spaces"
    /// Create a space
    ///
    /// Adds a separate set of locks, sessions, rules, counters and queues. Its endpoints have the same paths as those
    /// under `/v1`, but start with `/v1/spaces/{space}`. Nothing that happens in one space affects another.
    post "/v1/spaces" spaces::create_space {
        allowed: SpacesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [CreateSpaceRequest],
        answers: [201 "Created" Space],
        errors: [InvalidName, AlreadyExists, SpaceDeleting, TooManySpaces],
    }

    /// List spaces
    ///
    /// Lists the spaces by name: all of them, or with `limit` one page. `default` always exists. Its paths start with `/v1`.
    get "/v1/spaces" spaces::list_spaces {
        allowed: SpacesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ListParams], body: [],
        answers: [200 "The spaces" Spaces],
        errors: [InvalidParameter, OutOfBounds, PageTokenMismatch],
    }

    /// Get a space
    get "/v1/spaces/{space}" spaces::get_space {
        allowed: SpacesRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The space" Space],
        errors: [SpaceNotFound],
    }

    /// Change a space
    ///
    /// Limits the data in all queues of a space together. Above the limit, new items get `QUEUE_FULL`. Stored items stay. A
    /// queue that is isolated later takes a copy of the limit into its own space.
    patch "/v1/spaces/{space}" spaces::patch_space {
        allowed: SpacesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [PatchSpaceRequest],
        answers: [200 "The space" Space],
        errors: [SpaceNotFound],
    }

    /// Delete a space
    ///
    /// Deletes a space with all its locks, rules, counters and queues. Its waiting requests end with `SPACE_NOT_FOUND`.
    /// A new space with the same name continues with greater fencing tokens. The space `default` cannot be deleted.
    /// With `force`, the name can be that of a lost partition, such as `shop%2F3`. Its values then start again empty, with greater
    /// fencing tokens. This is refused while the partition is available.
    delete "/v1/spaces/{space}" spaces::delete_space {
        allowed: SpacesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [DeleteParams], body: [],
        answers: [202 "The space is being deleted" Space],
        errors: [SpaceNotFound, InvalidName, InvalidParameter, PartitionConflict, ChangePending],
    }

    /// Erase a value
    ///
    /// Removes everything in a space that has one key value: items, dead letters, records with their results and logs, item
    /// groups, schedules and the usage of limits. This includes partitions and isolated queues, and cannot be undone. A request
    /// works for about two seconds. Repeat it with its `resume_token` until the response has none. Afterwards, the nodes scrub
    /// their disks. An erasure that was interrupted can start again without a token.
    post "/v1/spaces/{space}/erase" erase::erase_value {
        allowed: SpacesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [EraseRequest],
        answers: [200 "The progress" Erasure],
        errors: [SpaceNotFound, InvalidKeyValues, ReservedKey, ChangePending],
    }

    /// Isolate a space
    ///
    /// Gives a space dedicated nodes, so that its load does not affect other spaces, and theirs does not affect it. The
    /// space stays available. Its callers notice a pause of less than a second. The response is sent as soon as the
    /// move is certain. The space has arrived when `moving_to` is gone. If the space was isolated before, it moves to
    /// the given nodes. In a partitioned space, every partition gets a Raft group of its own instead.
    post "/v1/spaces/{space}/isolate" isolate::isolate_space {
        allowed: SpacesManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [Option<IsolateSpaceRequest>],
        answers: [202 "The space is moving" Space],
        errors: [SpaceNotFound, SpaceDeleting, InvalidName, NodeNotFound, TooManySpaces, ChangePending, PartitionConflict],
    }
}
