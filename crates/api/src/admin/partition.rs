//! Partitioned spaces: one space over many nodes.

use serde::{Deserialize, Serialize};

use super::cluster::Availability;
#[cfg(feature = "schema")]
use crate::keys::KeyValuesSchema;
use crate::keys::{KeyValues, KeyValuesInput};

/// Partitions a space, or raises the number of its partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key": "tenant", "partitions": 16})))]
pub struct SetPartitionsRequest {
    /// The partition key. Every lock, counter and item of the space must have it. It cannot change, and is needed only the first time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub key: Option<String>,
    /// The number of hash partitions. It can only grow.
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 256))]
    pub partitions: u32,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Gives one value of the partition key a partition and a Raft group of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"tenant": "acme"}})))]
pub struct IsolateValueRequest {
    /// The partition key with the value.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// The ids of 1 to 7 nodes. Without this, Willow chooses the three nodes that have the fewest groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(max_items = 7))]
    pub nodes: Vec<u64>,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Returns an isolated value to its hash partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key_values": {"tenant": "acme"}})))]
pub struct RejoinValueRequest {
    /// The partition key with the value.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValuesInput,
    /// Idempotency key: a retry with the same id is not applied twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

crate::object::object!(SetPartitionsRequest);
crate::object::object!(IsolateValueRequest);
crate::object::object!(RejoinValueRequest);

/// The partition map of a space.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "key": "tenant", "hash_partitions": 1, "epoch": 1, "ranges": [{"first": 0, "partition": 1}],
    "partitions": [{"index": 1, "group": 1, "nodes": [1, 2, 3], "leader": 1, "share": 1.0}]
})))]
pub struct Partitions {
    /// The partition key. Absent if the space is not partitioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub key: Option<String>,
    /// How many hash partitions the space has when it is done scaling. Isolated values have further ones.
    pub hash_partitions: u32,
    /// Grows whenever a transfer of values has ended.
    pub epoch: u64,
    /// Present while values or Raft groups move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub scaling: Option<Scaling>,
    /// The partitions that have values now.
    pub partitions: Vec<Partition>,
    /// Which partition has which hashes, in ascending order. A range ends where the next one starts.
    pub ranges: Vec<HashRange>,
    /// Present if transfers were aborted since the partitions were last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub aborts: Option<TransferAborts>,
}

/// The aborted transfers of a space. Their values have stayed where they were. Willow retries a move until it is done or taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "count": 1, "sender": 1, "receiver": 2, "reason": "the receiver did not take the rows in time"
})))]
pub struct TransferAborts {
    /// How many transfers were aborted.
    pub count: u32,
    /// The index of the partition that should have sent values in the last one.
    pub sender: u32,
    /// The index of the partition that should have received them.
    pub receiver: u32,
    /// Why the last one was aborted. The text is for people, and may change.
    pub reason: String,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"index": 1, "group": 1, "nodes": [1, 2, 3], "leader": 1, "share": 1.0})))]
pub struct Partition {
    /// Its number, which is never reused. 0 has the values that have not moved yet when a space is first partitioned.
    pub index: u32,
    /// The Raft group that has its data.
    pub group: u32,
    /// The nodes that store it.
    pub nodes: Vec<u64>,
    /// The node that leads its group. Absent if that is unknown, or if the group cannot commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub leader: Option<u64>,
    /// The URL of that node. Any node accepts any request, but this one does not have to forward it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub leader_url: Option<String>,
    /// Its part of all hashes, from 0 to 1.
    pub share: f64,
    /// The value for which it exists. Absent for a hash partition, and if you may not see everything in the space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<KeyValuesSchema>, nullable = false))]
    pub isolated: Option<KeyValues>,
    /// Whether its group can commit, and has all its replicas. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub availability: Option<Availability>,
    /// How many replicas of its group are live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub live_replicas: Option<u32>,
    /// How many replicas its group should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub replicas: Option<u32>,
}

/// Consecutive hashes that one partition has.
#[derive(Clone, Debug, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"first": 0, "partition": 1})))]
pub struct HashRange {
    /// The first hash.
    pub first: u64,
    /// The index of the partition.
    pub partition: u32,
}

/// The progress of a move.
#[derive(Clone, Debug, Copy, Eq, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"percent": 40})))]
pub struct Scaling {
    /// How much is done, from 0 to 99.
    pub percent: u32,
}

/// The values that cause the most load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"values": [
    {"key_values": {"tenant": "acme"}, "partition": 3, "isolated": false, "operations_per_minute": 9000, "items": 120}
]})))]
pub struct TopValues {
    /// Those with the most operations or the most items, in the order of their operations.
    pub values: Vec<ValueLoad>,
}

/// The load of one value. With more than 512 active values in its partition, the numbers are lower bounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"key_values": {"tenant": "acme"}, "partition": 3, "isolated": false, "operations_per_minute": 9000, "items": 120}
)))]
pub struct ValueLoad {
    /// The partition key with the value.
    #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
    pub key_values: KeyValues,
    /// The index of its partition.
    pub partition: u32,
    /// Whether it is isolated.
    pub isolated: bool,
    /// Its writes in the last 15 to 30 seconds, scaled to a minute. Each item of a batch counts.
    pub operations_per_minute: u64,
    /// Its unfinished items in all queues.
    pub items: u64,
}
