//! Apps: queues, tasks, limits and schedules that are declared together, and the workers that run the tasks.

mod worker;

use serde::{Deserialize, Serialize};

use crate::{
    item::NewItem,
    limiter::{CreateRuleRequest, Limit},
    queue::{Backoff, CreateQueueRequest},
    schedule::{IfMissed, IfOverlapping},
};

pub use self::worker::*;
pub use crate::item::FailureHandler;
pub use willow_model::words::{DeclarationAction, DeclarationProblemKind, DeclaredKind};

/// What one version of an app declares.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"app": "shop", "version": "v42", "tasks": [{"name": "send_mail", "fields": ["to"], "limits": [{"limit": 100,
    "per_ms": 60000, "per": ["tenant"]}]}]}
)))]
pub struct Declaration {
    /// The name of the app. By default, the declaration belongs to the app with which it shares a task. A new app is
    /// named after its first task, or else `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    /// The name of the version, at most 128 bytes. The default is a hash of the declaration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The name of the pool of workers that runs these tasks. The pools of an app add up, and a declaration replaces only that of
    /// its own pool. One that declares nothing removes the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Queues with their settings. Those that tasks and schedules name are created, too. A queue is never deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<CreateQueueRequest>,
    /// Its tasks, at most 2000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<DeclaredTask>,
    /// Its rules, besides the limits of its tasks. Together, these are at most 1000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<CreateRuleRequest>,
    /// Its schedules, at most 200.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<DeclaredSchedule>,
}

/// A task. Its settings apply to the jobs that do not set their own, also to those that wait already.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct DeclaredTask {
    /// Its name: the value of the key `task` in its jobs.
    pub name: String,
    /// The name of its queue. The default is `tasks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Its earlier names, at most 7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// All fields of the input that this version knows, as paths such as `page.lang`. Absent if it takes any input
    /// whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<Vec<String>>,
    /// Identifies the types of the input: the language, a colon, and a hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// The number of attempts of a job, at least 1, or `"unlimited"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<Limit>,
    /// The delay between two attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// The lease of a delivery, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The timeout of an attempt, in ms, or 0 for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_runtime_ms: Option<u64>,
    /// What is enqueued when a job becomes a dead letter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureHandler>,
    /// Its limits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<DeclaredLimit>,
}

/// A concurrency limit or a rate limit of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct DeclaredLimit {
    /// The limit.
    pub limit: u64,
    /// The window of a rate limit, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_ms: Option<u64>,
    /// Each value of these keys has the limit for itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub per: Vec<String>,
    /// The unit of the `costs` that it counts. A job without such a cost counts 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// All tasks that declare a limit with this name share it, across queues and apps. If they declare different
    /// values, the lowest is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Each bucket finds its own limit, up to `limit`, from the signals `overloaded` and `down`, and has a circuit breaker. An
    /// adaptive rate limit is always paced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adaptive: bool,
    /// A rate limit spreads its starts evenly over its window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pace: bool,
    /// With pacing: how much may start at once after a quiet time. The default is 1. It implies `pace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1))]
    pub burst: Option<u64>,
}

/// A recurring item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct DeclaredSchedule {
    /// The name of its queue.
    pub queue: String,
    /// The item.
    pub item: NewItem,
    /// When it is added: 1 to 8 cron expressions.
    pub cron: Vec<String>,
    /// The time zone of these expressions. The default is `UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// What happens if the cluster was unavailable at a due time. The default is `add_one`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_missed: Option<IfMissed>,
    /// What happens if the previous item is still waiting or running. The default is `enqueue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_overlapping: Option<IfOverlapping>,
}

/// Applies a declaration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"declaration": {"app": "shop", "version": "v42", "tasks": [{"name": "send_mail", "fields": ["to"], "limits":
    [{"limit": 100, "per_ms": 60000, "per": ["tenant"]}]}]}, "dry_run": true}
)))]
pub struct ApplyRequest {
    /// The declaration.
    pub declaration: Declaration,
    /// Only shows what would change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    /// Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// Drops what operators have changed. Without `rule` and `queue`, this is everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"rule": "tasks.send_mail.concurrency"}
)))]
pub struct ResetRequest {
    /// Only of the rule with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// Only of the queue with this name, and of its schedules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Idempotency key: for ten minutes, a retry with the same id gets the recorded response. The header `Idempotency-
    /// Key` does the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// What a request has changed, or would change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"app": "shop", "version": "v42", "changes": [{"kind": "rule", "name": "tasks.send_mail.concurrency", "action":
    "update", "before": "5", "after": "10"}], "problems": []}
)))]
pub struct ApplyReply {
    /// The name of the app.
    pub app: String,
    /// The name of the version.
    pub version: String,
    /// The changes.
    pub changes: Vec<DeclarationChange>,
    /// What is not as the app declares, and stays so.
    pub problems: Vec<DeclarationProblem>,
}

/// One difference between what is declared and what exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DeclarationChange {
    /// The kind of the resource.
    pub kind: DeclaredKind,
    /// Its name.
    pub name: String,
    /// What happens to it.
    pub action: DeclarationAction,
    /// Its settings so far, as text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub before: Option<String>,
    /// Its new settings, as text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub after: Option<String>,
}

/// Something that is not as an app declares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DeclarationProblem {
    /// Its kind.
    pub kind: DeclarationProblemKind,
    /// The cause and the cure.
    pub detail: String,
}

/// The apps of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"apps": [{"name": "shop", "versions": [{"version": "v42", "workers": 3, "in_force": true, "introduced_ago_ms":
    95000}], "tasks": [{"queue": "tasks", "task": "send_mail", "version": "v42"}]}], "problems": [], "pending": []}
)))]
pub struct AppList {
    /// The apps, by name.
    pub apps: Vec<App>,
    /// What is not as they declare, and stays so.
    pub problems: Vec<DeclarationProblem>,
    /// What changes when a worker starts or a declaration is applied, such as a rule that was deleted.
    pub pending: Vec<DeclarationChange>,
}

/// An app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct App {
    /// Its name.
    pub name: String,
    /// Its versions, the newest first.
    pub versions: Vec<AppVersion>,
    /// Its tasks.
    pub tasks: Vec<AppTask>,
}

/// A version of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AppVersion {
    /// Its name.
    pub version: String,
    /// The name of its pool, if its declaration has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub pool: Option<String>,
    /// The number of its live workers.
    pub workers: u32,
    /// Whether its declaration is in force.
    pub in_force: bool,
    /// The time since it was introduced, in ms.
    pub introduced_ago_ms: u64,
}

/// A task of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AppTask {
    /// The name of its queue.
    pub queue: String,
    /// Its name.
    pub task: String,
    /// The version whose declaration of it is in force.
    pub version: String,
}

crate::object::object! {
    Declaration,
    DeclaredTask,
    DeclaredLimit,
    DeclaredSchedule,
    ApplyRequest,
    ResetRequest,
}

impl DeclarationProblem {
    /// The detail of the problem that ends by itself, once all partitions and isolated queues have a change.
    pub const PENDING: &str = "the declaration is not in force everywhere yet, because it is large or a partition is unavailable; \
        the server continues, and a dry run shows what is left";
}
