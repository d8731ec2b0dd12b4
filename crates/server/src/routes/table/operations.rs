//! The cluster, and what concerns everything.

use willow_api::{
    calls::{CallsReply, CallsRequest},
    chain::Deadlocks,
    changes::{Changes, QueryChangesRequest},
    cluster::{Cluster, HealthReply, LeaderReply, LeavingReply, TransferLeaderRequest},
    overview::Overview,
    query_text::{ParseQueryReply, ParseQueryRequest},
    request::{CancelReply, CancelRequest},
};

use crate::{
    access::{ClusterBackup, ClusterManage, ClusterRead, Nothing, Public},
    routes::{
        ReadParams,
        cluster::{BackupFile, BackupParams},
    },
};

endpoints! { "operations"
    /// Get an overview
    ///
    /// Says what is in the way of the work that waits, and what runs and fails in the space. Callers who may see the same share an answer
    /// for some seconds, so it costs little to ask often. What you may not see is left out.
    get "/v1/overview" overview::get_overview {
        allowed: Nothing, effect: Reads, time: Short, reply: Small,
        parameters: [ReadParams], body: [],
        answers: [200 "The overview" Overview],
        errors: [],
    }

    /// List deadlocks
    ///
    /// Finds calls that wait for each other in a circle. A call that would close one is refused, but a circle can also come about if a
    /// limit is lowered, for example. Only calls with the header `Willow-Within` count. Circles of which you may not see a part are left
    /// out.
    get "/v1/deadlocks" chains::list_deadlocks {
        allowed: Nothing, effect: Reads, time: Long, reply: Small,
        parameters: [ReadParams], body: [],
        answers: [200 "The circles" Deadlocks],
        errors: [],
    }

    /// Cancel a request
    ///
    /// Send this if a program ends before it has the answer to its request. If the request is still waiting, it leaves the
    /// line. If it was given locks, a session, an amount or items, Willow takes them back. All other changes stay. If the
    /// request arrives only later, it is refused with `WAIT_CANCELLED`.
    post "/v1/requests/cancel" requests::cancel_request {
        allowed: Nothing, effect: Cancels, time: Short, reply: Small,
        parameters: [], body: [CancelRequest],
        answers: [200 "The request neither waits nor holds anything now" CancelReply],
        errors: [],
    }

    /// Send several calls
    ///
    /// Serves up to 1000 calls as if each had come alone, with the space and the headers `Authorization` and `Willow-Client` of
    /// this request. They are not one transaction, and have no order. This is for short `POST` calls with a small reply, such as
    /// locks, counters, heartbeats and new items. A query, a dequeue, a settle and a call with `wait_ms` get `INVALID_FIELD` as
    /// their answer. The clients use this by themselves for calls that are ready at the same moment.
    post "/v1/calls" calls::send_calls {
        allowed: Nothing, effect: Carries, time: Short, reply: Small,
        parameters: [], body: [CallsRequest],
        answers: [200 "One response for each request" CallsReply],
        errors: [OutOfBounds],
    }

    /// Convert the text of a query
    ///
    /// Converts a query from the text of the command line to the JSON that all other calls take, or says what is wrong with
    /// the text, and where.
    post "/v1/query/parse" query_text::parse_query {
        allowed: Nothing, effect: Reads, time: Short, reply: Small,
        parameters: [], body: [ParseQueryRequest],
        answers: [200 "The query, or the syntax error" ParseQueryReply],
        errors: [],
    }

    /// Query changes
    ///
    /// Says who has changed rules, queues and other settings, and when, the newest first. It also has pauses, purges and locks that were
    /// taken away, but no normal work. You see the changes of what you may see. A space remembers about a thousand changes.
    post "/v1/changes/query" changes::query_changes {
        allowed: Nothing, effect: Queries, time: Long, reply: Large,
        parameters: [ReadParams], body: [Option<QueryChangesRequest>],
        answers: [200 "The changes" Changes],
        errors: [OutOfBounds],
    }

    /// Get the cluster
    ///
    /// Shows all nodes and groups, as the node that answers sees them. It asks the other nodes. Those that do not answer
    /// are `unreachable`.
    get "/v1/cluster" cluster::get_cluster {
        allowed: ClusterRead, effect: Reads, time: Short, reply: Small,
        parameters: [], body: [],
        answers: [200 "The cluster" Cluster],
        errors: [NodeRemoved],
    }

    /// Remove a node
    ///
    /// Removes a node from all groups, even if it is down for good. The answer comes as soon as this is decided. The node
    /// is `leaving` until it is done. No other node ever gets its id.
    delete "/v1/cluster/nodes/{node}" cluster::remove_node {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small,
        parameters: [], body: [],
        answers: [202 "The node is leaving, or was removed before" LeavingReply],
        errors: [NodeNotFound, LastNode],
    }

    /// Make a node lead a group
    ///
    /// The answer comes when the node leads.
    post "/v1/cluster/groups/{group}/transfer-leader" cluster::transfer_leader {
        allowed: ClusterManage, effect: Changes, time: Short, reply: Small,
        parameters: [], body: [TransferLeaderRequest],
        answers: [200 "The node is the leader" LeaderReply],
        errors: [NodeNotFound, GroupNotFound, CannotLead, ChangePending],
    }

    /// Make a backup
    ///
    /// Sends all spaces, or the chosen ones. Everything that was acknowledged before the call is included. Spaces of one Raft
    /// group are of the same moment. The end of the file lists the spaces with their moments, and has the BLAKE3 checksum. If
    /// the stream ends without it, the backup is not complete.
    post "/v1/cluster/backup" cluster::backup_cluster {
        allowed: ClusterBackup, effect: Reads, time: Long, reply: File,
        parameters: [BackupParams], body: [],
        answers: [200 "The file" BackupFile, content_type = "application/octet-stream"],
        errors: [InvalidParameter, SpaceNotFound],
    }

    /// Check whether the process is alive
    ///
    /// Answers 200 as long as the process works. If there is no answer, restart the process.
    get "/livez" operations::livez {
        allowed: Public, effect: Reads, time: Short, reply: Small,
        parameters: [], body: [],
        answers: [200 "The process is alive" HealthReply],
        errors: [],
    }

    /// Check whether the node accepts writes
    ///
    /// Answers 200 if it does. Otherwise, it answers 503, with the reason and what to do.
    get "/readyz" operations::readyz {
        allowed: Public, effect: Reads, time: Short, reply: Small,
        parameters: [], body: [],
        answers: [200 "The node accepts writes" HealthReply] [503 "The node does not accept writes" HealthReply],
        errors: [],
    }
}
