//! The cluster, as one of its nodes sees it.

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use crate::keys::IdSchema;
use crate::keys::{Id, Revision};

pub use willow_model::words::{NodeState, Role};

/// The header in which a restored cluster names its id. A client sends it back, so that the replaced cluster refuses its requests.
pub const CLUSTER_HEADER: &str = "willow-cluster";

/// The cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "id": "7b0f5a9e-6a53-4c1e-8d0a-2f9f7f1f5c3e", "answered_by": 1, "version": "0.1.0", "revision": 42, "waiting": 0,
    "nodes": [
        {"id": 1, "state": "active", "peer_addr": "10.0.0.1:7171", "client_url": "http://10.0.0.1:7070",
         "health": "ready", "version": "0.1.0",
         "disk": {"log_bytes": 67108864, "snapshot_bytes": 0, "payload_bytes": 0, "free_bytes": 21474836480_u64},
         "groups": [{"group": 1, "role": "leader", "term": 3, "leader": 1, "last_index": 512, "committed_index": 512,
                     "applied_index": 512, "snapshot_index": 0, "lag": 0}]},
        {"id": 2, "state": "active", "peer_addr": "10.0.0.2:7171", "client_url": "http://10.0.0.2:7070",
         "health": "unreachable", "reason": "10.0.0.2:7171 cannot be reached: connection refused", "groups": []}
    ],
    "groups": [{"id": 1, "name": "data", "leader": 1, "term": 3, "committed_index": 512, "voters": [1, 2], "learners": [],
                "availability": "unavailable", "live_replicas": 1, "replicas": 2, "reason": "node 2 does not answer"}]
})))]
pub struct Cluster {
    /// Its id. A restored cluster has a new one, which begins like that of the cluster that it replaces.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// The node that answers. The response reflects its view.
    #[serde(default)]
    pub answered_by: u64,
    /// Version of the software of the node that answers.
    pub version: String,
    /// The newest revision that the answering node knows of.
    #[cfg_attr(feature = "schema", schema(value_type = u64))]
    pub revision: Revision,
    /// How many requests in the space `default` wait for a lock, for capacity under a limit, or for an item, as far as the
    /// answering node knows.
    pub waiting: u64,
    /// Its nodes, in the order of their ids, without those that were removed.
    pub nodes: Vec<Node>,
    /// Its Raft groups, by id, including those of which no node responds.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// Problems that only an operator can solve, each with its cause and what to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Risks that stop nothing yet, such as a zone whose loss would, each with its cause and what to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Node {
    /// Its id. No other node ever gets the same id.
    pub id: u64,
    /// Whether it belongs to the cluster, or is leaving it.
    #[serde(default)]
    pub state: NodeState,
    /// Where the other nodes reach it: `host:port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub peer_addr: Option<String>,
    /// Where clients reach it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub client_url: Option<String>,
    /// Whether it accepts writes.
    pub health: HealthState,
    /// Why it does not accept writes, or why nothing is known about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// Version of its software.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub version: Option<String>,
    /// Its disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub disk: Option<Disk>,
    /// Its part in each group, in the order of the group ids. Empty if nothing is known about it.
    #[serde(default)]
    pub groups: Vec<NodeGroup>,
    /// Its failure domain, if it was started with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub zone: Option<String>,
    /// The round-trip time to it from the node that answers, if that is another node and reaches it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub round_trip_ms: Option<u64>,
}

/// A node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Disk {
    /// Bytes of its log.
    pub log_bytes: u64,
    /// Bytes of its newest snapshot of all data.
    pub snapshot_bytes: u64,
    /// Bytes of its payload store, which has the item data and results above 1 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub payload_bytes: Option<u64>,
    /// Free bytes, if the node knows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub free_bytes: Option<u64>,
}

/// A node's part in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct NodeGroup {
    /// Which group.
    pub group: u32,
    /// What the node does in it.
    pub role: Role,
    /// The node's term.
    pub term: u64,
    /// The leader of the group, as far as this node knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub leader: Option<u64>,
    /// Last entry in the node's log.
    pub last_index: u64,
    /// Last entry that the node knows to be committed.
    pub committed_index: u64,
    /// Last entry that the node has applied.
    pub applied_index: u64,
    /// Last entry in the node's newest snapshot.
    pub snapshot_index: u64,
    /// How many committed entries this node has not applied yet.
    pub lag: u64,
}

/// A Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Group {
    /// Its id.
    pub id: u32,
    /// What it stores: `catalogue` (the lists of nodes, groups and spaces), `data` (the space `default`, and all others
    /// that were not isolated), or the name of a space that was isolated.
    pub name: String,
    /// Its leader. Absent if no reachable node reports that it is the leader. `availability` says whether it can commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub leader: Option<u64>,
    /// The newest term that any node is in.
    pub term: u64,
    /// Last entry that any node knows to be committed.
    pub committed_index: u64,
    /// The nodes that vote in it, according to its leader. If there is none, according to the node with the newest
    /// term. If none of its nodes responds, according to the catalogue.
    #[serde(default)]
    pub voters: Vec<u64>,
    /// The nodes that follow it without a vote, because they are catching up.
    #[serde(default)]
    pub learners: Vec<u64>,
    /// Whether it can commit, and has all its replicas. Older servers omit this and the following fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub availability: Option<Availability>,
    /// How many of its voters respond, can write, are not in repair, and follow the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub live_replicas: Option<u32>,
    /// How many replicas it should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub replicas: Option<u32>,
    /// Why it is `degraded` or `unavailable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
}

/// Whether a Raft group serves, as the responding node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    /// It can commit, and all its replicas are live.
    Available,
    /// It is new, and no node has opened it yet.
    Starting,
    /// It can commit, but has fewer live replicas than it should.
    Degraded,
    /// It cannot commit, so its requests fail. This includes the moment of an election.
    Unavailable,
}

/// Whether a node accepts writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// It reads its log after a start, or looks for a leader.
    Starting,
    /// It accepts reads and writes.
    Ready,
    /// It cannot write to its disk, is in repair, or has no leader that commits. In a cluster, others do its work, if they can.
    ReadOnly,
    /// It is shutting down, and accepts no new requests.
    Stopping,
    /// It did not respond to the node that received the request.
    Unreachable,
}

/// Makes another node the leader of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schema(example = json!({"node": 2})))]
pub struct TransferLeaderRequest {
    /// The new leader. It must be a voter in the group.
    pub node: u64,
}

/// The leader of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"group": 1, "leader": 2})))]
pub struct LeaderReply {
    /// The group.
    pub group: u32,
    /// Its leader.
    pub leader: u64,
}

/// A group that had lost its majority continues as a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"group": 4, "new_group": 9, "node": 2})))]
pub struct RestartedGroup {
    /// The old group, which no longer exists.
    pub group: u32,
    /// The group that has its spaces now.
    pub new_group: u32,
    /// The node whose replica was used.
    pub node: u64,
}

/// A node is leaving the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"node": 3, "state": "leaving"})))]
pub struct LeavingReply {
    /// The node.
    pub node: u64,
    /// `leaving`: it has left as soon as the cluster no longer lists it. `removed`: it had left before this request.
    pub state: NodeState,
}

/// The response of `/livez` and `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"status": "ready"})))]
pub struct HealthReply {
    /// Whether it accepts writes.
    pub status: HealthState,
    /// If it does not: why, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
}
