//! The settings of tasks, and the failures that handlers are enqueued for.

use willow_api::{
    item::{JobDeclaration, JobFailure},
    queue::ItemDefaults,
};
use willow_core::queue as core;

use super::{owned, queue};
use crate::reply::Failure;

pub(super) fn declaration(declared: JobDeclaration) -> Result<core::JobDeclaration, Failure> {
    let JobDeclaration {
        fields,
        schema,
        max_attempts,
        backoff,
        lease_ms,
        max_runtime_ms,
        on_failure,
        defaults,
        equivalent_data,
    } = declared;
    let core::SomeItemOptions { max_attempts, backoff, .. } =
        queue::options(ItemDefaults { max_attempts, backoff, ..ItemDefaults::default() })?;
    Ok(core::JobDeclaration {
        fields: fields.map(|fields| fields.into_iter().map(Into::into).collect()),
        schema: schema.map(Into::into),
        defaults: defaults.map(Into::into),
        equivalent_data: equivalent_data.map(Into::into),
        settings: core::TaskSettings {
            max_attempts,
            backoff,
            lease_ms,
            max_runtime_ms,
            on_failure: on_failure.map(queue::handler),
        },
    })
}

/// An untyped job gets a schema that no language has, so that its delivery can say that it was declared.
pub(super) fn of_job(mut declared: JobDeclaration) -> Result<core::JobDeclaration, Failure> {
    if declared.fields.is_none() {
        declared.schema.get_or_insert_with(|| "untyped".to_owned());
    }
    declaration(declared)
}

pub(super) fn declaration_out(
    core::JobDeclaration { fields, schema, settings, defaults, equivalent_data }: core::JobDeclaration,
) -> JobDeclaration {
    let core::TaskSettings { max_attempts, backoff, lease_ms, max_runtime_ms, on_failure } = settings;
    let ItemDefaults { max_attempts, backoff, .. } =
        queue::some_options_out(core::SomeItemOptions { max_attempts, backoff, ..Default::default() });
    let (fields, on_failure) = (fields.as_deref().map(texts), on_failure.map(queue::handler_out));
    JobDeclaration {
        fields,
        schema: owned(schema),
        max_attempts,
        backoff,
        lease_ms,
        max_runtime_ms,
        on_failure,
        defaults: owned(defaults),
        equivalent_data: owned(equivalent_data),
    }
}

pub(super) fn failure(failure: core::JobFailure) -> JobFailure {
    let core::JobFailure { item, queue, task, reason, death, attempts } = failure;
    let reason = Some(reason.map_or_else(|| "its worker gave no reason".into(), Into::into));
    JobFailure { item, queue: queue.into(), task: owned(task), reason, death, attempts }
}

pub(crate) fn texts(all: &[Box<str>]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

/// What a worker needs besides the data to read the input of a job.
pub(super) fn input_of(job: &core::JobOptions) -> Option<JobDeclaration> {
    let (fields, schema) = (job.fields.as_deref().map(texts), job.schema.as_deref().map(Into::into));
    let input =
        JobDeclaration { fields, schema, defaults: job.defaults.as_deref().map(Into::into), ..Default::default() };
    (input != JobDeclaration::default()).then_some(input)
}
