//! The cluster, and what concerns everything.

#[cfg(test)]
use willow_api::{
    calls::{CallsReply, CallsRequest},
    chain::Deadlocks,
    changes::{Changes, QueryChangesRequest},
    cluster::{Cluster, HealthReply, LeaderReply, LeavingReply, TransferLeaderRequest},
    overview::Overview,
    query_text::{ParseQueryReply, ParseQueryRequest},
    request::{CancelReply, CancelRequest},
    scrub::Scrub,
};

use crate::{
    access::{ClusterBackup, ClusterManage, ClusterRead, Nothing, Public},
    routes::scrub,
    routes::{calls, chains, changes, cluster, operations, overview, query_text, requests},
};

#[cfg(test)]
use crate::routes::{
    ReadParams,
    cluster::{BackupFile, BackupParams},
};

use crate::routes::restart_group;
#[cfg(test)]
use willow_api::cluster::RestartedGroup;

use crate::restores::route as restore;
#[cfg(test)]
use crate::restores::route::RestoreParams;
#[cfg(test)]
use willow_api::restore::RestoreEvent;

endpoints! { "operations"
    /// Get an overview
    ///
    /// Reports what blocks waiting work, and what is in flight or fails in the space. Callers with the same visibility
    /// share a cached response for a few seconds, so polling is cheap. What you may not see is left out.
    get "/v1/overview" overview::get_overview {
        allowed: Nothing, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The overview" Overview],
        errors: [],
    }

    /// List deadlocks
    ///
    /// Finds requests that wait for each other in a cycle. A request that would deadlock is refused, but a deadlock can
    /// also arise when a limit is lowered, for example. Only requests with the header `Willow-Within` count. Deadlocks
    /// that you may not see completely are left out.
    get "/v1/deadlocks" chains::list_deadlocks {
        allowed: Nothing, effect: Reads, time: Long, reply: Small, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The circles" Deadlocks],
        errors: [],
    }

    /// Cancel a request
    ///
    /// Send this if a program exits before it has the response to its request. If the request is still waiting, it
    /// leaves the wait queue. If it was given locks, a session, an amount or items, Willow revokes them. All other
    /// changes stay. If the request arrives only later, it is refused with `WAIT_CANCELLED`.
    post "/v1/requests/cancel" requests::cancel_request {
        allowed: Nothing, effect: Cancels, time: Short, reply: Small, batched: false,
        parameters: [], body: [CancelRequest],
        answers: [200 "The request neither waits nor holds anything now" CancelReply],
        errors: [],
    }

    /// Send a batch of requests
    ///
    /// Serves up to 1000 requests as if each had been sent alone, with the space and the headers `Authorization` and
    /// `Willow-Client` of this request. They are not one transaction, and have no order. This is for short `POST`
    /// requests with a small response, such as locks, counters, heartbeats and new items. A query, a dequeue, a settle
    /// and a request with `wait_ms` get `INVALID_FIELD` as their response. The clients use this automatically for
    /// requests that are ready at the same moment.
    post "/v1/calls" calls::send_calls {
        allowed: Nothing, effect: Batches, time: Short, reply: Small, batched: false,
        parameters: [], body: [CallsRequest],
        answers: [200 "One response for each request" CallsReply],
        errors: [OutOfBounds],
    }

    /// Convert the text of a query
    ///
    /// Converts a query from the text of the command line to the JSON that all other endpoints take, or says what is
    /// wrong with the text, and where.
    post "/v1/query/parse" query_text::parse_query {
        allowed: Nothing, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [ParseQueryRequest],
        answers: [200 "The query, or the syntax error" ParseQueryReply],
        errors: [],
    }

    /// Query changes
    ///
    /// Reports who has changed rules, queues and other settings, and when, the newest first. It also has pauses, purges
    /// and force-released locks, but no normal work. You see the changes of what you may see. A space remembers about a
    /// thousand changes.
    post "/v1/changes/query" changes::query_changes {
        allowed: Nothing, effect: Queries, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [Option<QueryChangesRequest>],
        answers: [200 "The changes" Changes],
        errors: [OutOfBounds, PageTokenMismatch],
    }

    /// Get the cluster
    ///
    /// Shows all nodes and groups, as the node that answers sees them. It asks the other nodes. Those that do not answer
    /// are `unreachable`.
    get "/v1/cluster" cluster::get_cluster {
        allowed: ClusterRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The cluster" Cluster],
        errors: [NodeRemoved],
    }

    /// Remove a node
    ///
    /// Removes a node from all groups, even if it is permanently down. The response is sent as soon as this is decided.
    /// The node is `leaving` until it is done. No other node ever gets its id.
    delete "/v1/cluster/nodes/{node}" cluster::remove_node {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [202 "The node is leaving, or was removed before" LeavingReply],
        errors: [NodeNotFound, LastNode],
    }

    /// Transfer the leadership of a group
    ///
    /// The response is sent when the node has become the leader.
    post "/v1/cluster/groups/{group}/transfer-leader" cluster::transfer_leader {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [TransferLeaderRequest],
        answers: [200 "The node is the leader" LeaderReply],
        errors: [NodeNotFound, GroupNotFound, CannotLead, ChangePending],
    }

    /// Restart a group from one replica
    ///
    /// For a partition or an isolated space that has lost its majority for good. It continues as a new group, with the
    /// newest intact replica on a running node. **Acknowledged changes that this replica lacks are lost**, and the other
    /// members delete theirs. Fencing tokens continue above all earlier ones. The response takes at least eight seconds.
    post "/v1/cluster/groups/{group}/restart" restart_group::restart_group {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The new group serves" RestartedGroup],
        errors: [GroupNotFound, CannotRestart, ChangePending],
    }

    /// Make a backup
    ///
    /// Sends all spaces, or the chosen ones. Everything that was acknowledged before the request is included. Spaces of
    /// one Raft group are from the same point in time. The end of the file lists the spaces with their points in time,
    /// and has the BLAKE3 checksum. If the stream ends without it, the backup is not complete.
    post "/v1/cluster/backup" cluster::backup_cluster {
        allowed: ClusterBackup, effect: Reads, time: Long, reply: File, batched: false,
        parameters: [BackupParams], body: [],
        answers: [200 "The file" BackupFile, content_type = "application/octet-stream"],
        errors: [InvalidParameter, SpaceNotFound],
    }

    /// Get the progress of scrubs
    ///
    /// Shows how far each node is with removing deleted data from its log, snapshots and payload files. An erasure and the
    /// deletion of a space request such a scrub, which starts within 10 minutes.
    get "/v1/cluster/scrub" scrub::get_scrub {
        allowed: ClusterRead, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The progress" Scrub],
        errors: [],
    }

    /// Start a scrub
    ///
    /// Makes all nodes remove the deleted data of all spaces from their disks now. They have finished when `done` of
    /// `GET /v1/cluster/scrub` has reached `requested` of this response.
    post "/v1/cluster/scrub" scrub::start_scrub {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [202 "The scrub has started" Scrub],
        errors: [],
    }

    /// Restore a space
    ///
    /// Restores one space of a backup as a new space, with its partitions and isolated queues. Send the backup file as the
    /// body, with the content type `application/octet-stream`, or name a backup of the server's storage. The response has
    /// one JSON object on each line, and the last one has the result. If the connection ends before that, the restore is
    /// cancelled. The space appears only when it is complete.
    post "/v1/cluster/restore" restore::restore_space {
        allowed: ClusterManage, effect: Changes, time: Long, reply: File, batched: false,
        parameters: [RestoreParams], body: [],
        answers: [200 "The progress, and then the result" RestoreEvent, content_type = "application/x-ndjson"],
        errors: [
            AlreadyExists, InvalidName, SpaceDeleting, ChangePending, RequestTimeout, BackupNotFound, BackupUnreadable,
            BackupStorageFailed,
        ],
    }

    /// Check whether the process is alive
    ///
    /// Liveness probe. Returns 200 as long as the process works. If there is no response, restart the process.
    get "/livez" operations::livez {
        allowed: Public, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The process is alive" HealthReply],
        errors: [],
    }

    /// Check whether the node accepts writes
    ///
    /// Readiness probe. Returns 200 if the node accepts writes. Otherwise, it returns 503, with the reason and what to
    /// do. It fails while group 1 cannot commit, and while this node repairs any of its groups. It does not fail because an
    /// isolated space or a partition is unavailable: `GET /v1/cluster` shows that.
    get "/readyz" operations::readyz {
        allowed: Public, effect: Reads, time: Short, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "The node accepts writes" HealthReply] [503 "The node does not accept writes" HealthReply],
        errors: [],
    }
}
