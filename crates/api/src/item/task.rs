//! What a job has besides the fields of any item. Part of [`crate::item`].

use serde::{Deserialize, Serialize};
use willow_model::words::Death;

#[cfg(feature = "schema")]
use crate::keys::IdSchema;
pub use crate::queue::FailureHandler;
use crate::{keys::Id, limiter::Limit, queue::Backoff};

/// What the producer of a job declares of its task. The settings apply only until the server has a declaration of that
/// task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!(
    {"fields": ["to"], "schema": "py:5d41402abc4b", "max_attempts": 3}
)))]
pub struct JobDeclaration {
    /// The fields of the input that this job passes, as paths such as `page.lang`. A worker that does not know one of
    /// them declines the job.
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
    #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
    pub lease_ms: Option<u64>,
    /// The timeout of an attempt, in ms, or 0 for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
    pub max_runtime_ms: Option<u64>,
    /// What is enqueued when a job becomes a dead letter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureHandler>,
    /// The producer's defaults of the fields that the data leaves out, as JSON text of at most 64 KiB. They are for workers that have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<String>,
    /// The data that another library version sends for the same job, of at most 64 KiB. A repeat with the same `idempotency_key`
    /// or group index and either form is a duplicate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equivalent_data: Option<String>,
}

/// The item whose failure a handler was enqueued for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct JobFailure {
    /// Its id.
    #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
    pub item: Id,
    /// The name of its queue.
    pub queue: String,
    /// Its value of the key `task`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub task: Option<String>,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub reason: Option<String>,
    /// Why it was not retried.
    pub death: Death,
    /// The number of its attempts.
    pub attempts: u32,
}

crate::object::object! {
    JobDeclaration,
}
