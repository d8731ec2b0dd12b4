//! Registered workers. Part of [`crate::app`].

use serde::{Deserialize, Serialize};

use super::{Declaration, DeclarationChange, DeclarationProblem};
use crate::keys::Id;
#[cfg(feature = "schema")]
use crate::keys::IdSchema;

/// Registers a worker, or renews its lease.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"name": "mail-7f9c", "slots": 8, "tasks": [{"queue": "tasks", "task": "send_mail", "running": 3}]}
)))]
pub struct RegisterWorkerRequest {
    /// Its name: the `consumer` of its dequeues.
    pub name: String,
    /// How many jobs it can run at once.
    pub slots: u32,
    /// The tasks that it runs.
    pub tasks: Vec<WorkerTask>,
    /// What its app declares. Send it first, and whenever the response has `"registered": false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declaration: Option<Declaration>,
    /// With `false`, the declaration is in force only if it was applied before. The default is `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply: Option<bool>,
    /// How long it counts as alive without another request, in ms: 1000 to 600000. The default is 8000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// A hash of the declaration and the names of the tasks, which equal workers share. With it and without `declaration`, list only
    /// the tasks that have running jobs. If the response has `"registered": false`, send it again with the declaration and all tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
}

/// A task that a worker runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct WorkerTask {
    /// The name of its queue.
    pub queue: String,
    /// Its name.
    pub task: String,
    /// The number of its jobs that the worker is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u32>,
}

/// The registration of a worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"registered": true, "app": "shop", "version": "v42", "expires_in_ms": 8000, "tasks": [{"queue": "tasks",
    "task": "send_mail", "other_fields": ["dry_run"]}], "changes": [], "problems": []}
)))]
pub struct WorkerRegistration {
    /// If not, its lease has expired. Send the request again with the declaration.
    pub registered: bool,
    /// The name of its app.
    pub app: String,
    /// The name of its version. Send it with each dequeue.
    pub version: String,
    /// The time left until its lease expires, in ms.
    pub expires_in_ms: u64,
    /// What it must know of other versions of its tasks.
    pub tasks: Vec<TaskAdvice>,
    /// What its declaration has changed.
    pub changes: Vec<DeclarationChange>,
    /// What is not as it declares.
    pub problems: Vec<DeclarationProblem>,
    /// Whether the server knows its `profile`. If not, renew the lease without it, and with all tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_profile: bool,
}

/// What other versions have declared of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TaskAdvice {
    /// The name of its queue.
    pub queue: String,
    /// Its name.
    pub task: String,
    /// Fields that only other versions know. Decline a job that has one, unless the job lists its own `fields`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_fields: Vec<String>,
    /// Its other names and queues that have unfinished jobs. Run those, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_run: Vec<TaskName>,
}

/// A task in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TaskName {
    /// The name of the queue.
    pub queue: String,
    /// The name of the task.
    pub task: String,
}

/// The live workers of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"workers": [{"id": "0190163d-8694-739b-aea5-966c26f8ad97", "name": "mail-7f9c", "app": "shop", "version":
    "v42", "in_force": true, "slots": 8, "busy": 3, "tasks": [{"queue": "tasks", "task": "send_mail", "running":
    3}], "age_ms": 95000, "seen_ago_ms": 700}], "unserved": []}
)))]
pub struct WorkerList {
    /// The workers, by app and name.
    pub workers: Vec<RegisteredWorker>,
    /// Jobs that none of them can run.
    pub unserved: Vec<UnservedJobs>,
}

/// A live worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RegisteredWorker {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub id: Id,
    /// Its name.
    pub name: String,
    /// The name of its app.
    pub app: String,
    /// The name of its version.
    pub version: String,
    /// Whether the declaration of this version is in force.
    pub in_force: bool,
    /// How many jobs it can run at once.
    pub slots: u32,
    /// How many it was running at its last heartbeat.
    pub busy: u32,
    /// The tasks that it runs.
    pub tasks: Vec<WorkerTask>,
    /// The time since its registration, in ms.
    pub age_ms: u64,
    /// The time since its last heartbeat, in ms.
    pub seen_ago_ms: u64,
}

/// Waiting and delayed jobs that no live worker can run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct UnservedJobs {
    /// The name of their queue.
    pub queue: String,
    /// Their task. Absent for the sum of further tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub task: Option<String>,
    /// Their number.
    pub jobs: u64,
    /// Why, as text for people.
    pub reason: String,
}

crate::object::object! {
    RegisterWorkerRequest,
    WorkerTask,
}
