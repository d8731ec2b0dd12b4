//! Who has changed something, and when.

use serde::{Deserialize, Serialize};

use crate::keys::Id;
#[cfg(feature = "schema")]
use crate::keys::IdSchema;

/// A kind of resource that users change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Changed {
    /// Rules, and their overrides.
    Rule,
    /// Overrides of rules.
    Override,
    /// Locks that were force-released.
    Lock,
    /// Queues, and their channels and schedules.
    Queue,
    /// Metadata and taints of channels.
    Channel,
    /// Recurring items.
    Schedule,
    /// The space itself.
    Space,
}

/// Queries the change journal. All fields are optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"of": "rule", "limit": 20})))]
pub struct QueryChangesRequest {
    /// Only changes of this kind of resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<Changed>,
    /// Only changes of the resource with this id or name, and of what belongs to it. It may be deleted by now. Locks,
    /// channels and schedules have no names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Only changes in the queue with this id or name. If it is isolated, only this finds its changes since then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// At most this many. The default is 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000))]
    pub limit: Option<u32>,
    /// Only changes with smaller numbers. For the next page, this is the `next` of the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
    /// The `next_page_token` of the previous page. Only `limit` may differ from the request for that page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_token: Option<String>,
}

/// Changes, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "changes": [{
        "number": 1234, "at": "2026-12-21T14:03:07Z", "by": "alice", "what": "rule.updated", "summary": "limit 4 → 2",
        "id": "0190163d-8694-739b-aea5-966c26f8ad91", "name": "one-build-per-branch"
    }],
    "next": 1234
})))]
pub struct Changes {
    /// The changes.
    pub changes: Vec<Change>,
    /// If there are more, the value of `before` for the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next: Option<u64>,
    /// Send this token with the same request to get the next page. It is absent only on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub next_page_token: Option<String>,
    /// How many isolated queues were unreachable, so that their changes are missing. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub missing_queues: Option<u64>,
}

/// A change in the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Change {
    /// Later changes in the same space have greater numbers.
    pub number: u64,
    /// When it was, in UTC.
    pub at: String,
    /// Who it was: the name of the identity. Without access control, only a force-release of a lock can carry a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub by: Option<String>,
    /// The kind of resource, and what was done with it, such as `rule.created`, `queue.paused` or
    /// `lock.force_released`. There may be new ones in the future.
    pub what: String,
    /// A human-readable summary of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub summary: Option<String>,
    /// The id of the resource. Spaces have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub id: Option<Id>,
    /// Its name. For locks, channels and schedules, these are the key values as text.
    pub name: String,
    /// The name of the rule, for an override.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub rule: Option<String>,
    /// The name of the queue, for a queue, a channel and a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub queue: Option<String>,
    /// The reason for a force-release of a lock, if one was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
}

crate::object::object! {
    QueryChangesRequest,
}
