//! The partitions of a space.

#[cfg(test)]
use willow_api::partition::{IsolateValueRequest, Partitions, RejoinValueRequest, SetPartitionsRequest, TopValues};

#[cfg(test)]
use crate::routes::{ReadParams, partitions::TopParams};
use crate::{
    access::{Nothing, QueuesRead, SpacesManage},
    routes::partitions,
};

endpoints! { "spaces"
    /// Get the partition map
    ///
    /// Shows which partition has which hashes, and which node leads it. Clients can use this to send a request straight to
    /// that node. An outdated map costs only a detour.
    get "/v1/partitions" partitions::get_partitions {
        allowed: Nothing, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The map, which is empty for a space without partitions" Partitions],
        errors: [],
    }

    /// Partition a space
    ///
    /// Spreads the locks, counters and items of a space over partitions by the value of one key, or raises the number of its
    /// partitions. The space stays available, and shows `scaling` until its values have moved. This cannot be undone. The space
    /// `default` cannot be partitioned.
    put "/v1/partitions" partitions::set_partitions {
        allowed: SpacesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [SetPartitionsRequest],
        answers: [202 "The space is scaling" Partitions],
        errors: [OutOfBounds, InvalidKeyValues, PartitionKeyMissing, AcrossPartitions, PartitionConflict, ChangePending],
    }

    /// Isolate a value
    ///
    /// Gives one value of the partition key a partition and a Raft group of its own, so that its load does not affect the other
    /// values. If it is isolated already, its group moves to the given nodes.
    post "/v1/partitions/isolate" partitions::isolate_value {
        allowed: SpacesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [IsolateValueRequest],
        answers: [202 "The value is moving" Partitions],
        errors: [InvalidKeyValues, NodeNotFound, PartitionConflict, ChangePending],
    }

    /// End the isolation of a value
    ///
    /// Returns an isolated value to its hash partition. Nothing changes if it is not isolated. If its isolation is still under
    /// way, this takes it back.
    post "/v1/partitions/rejoin" partitions::rejoin_value {
        allowed: SpacesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [RejoinValueRequest],
        answers: [202 "The value is moving" Partitions],
        errors: [InvalidKeyValues, PartitionConflict, ChangePending],
    }

    /// List the busiest values
    ///
    /// Names the values of the partition key with the most writes and the largest backlogs. You must be allowed to read all locks,
    /// limits and queues of the space.
    get "/v1/partitions/top" partitions::get_top_values {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [TopParams], body: [],
        answers: [200 "The values" TopValues],
        errors: [OutOfBounds, PartitionConflict],
    }
}
