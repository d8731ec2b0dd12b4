//! Finished items.

use willow_api::item::FinishedItem;
use willow_core::queue as core;

use super::{costs_out, item, owned};

pub(crate) fn finished(view: core::FinishedView, data_error: Option<String>) -> FinishedItem {
    let core::FinishedView { item, ending, output_bytes, ended_ago_ms } = view;
    let (item, (output, output_error)) = (item::item(item), item::output(ending.output.as_ref()));
    FinishedItem {
        id: item.id,
        key_values: item.key_values,
        result: ending.result,
        data: item.data,
        data_base64: item.data_base64,
        data_error,
        content_type: item.content_type,
        data_bytes: item.data_bytes,
        output,
        output_error,
        output_bytes,
        attempts: item.attempts,
        failed_attempts: item.failed_attempts,
        reason: item.reason.filter(|_| ending.result == core::WorkResult::Dead),
        consumer: owned(ending.consumer),
        progress: item.last_progress,
        costs: item.costs,
        group: item.group,
        group_index: item.group_index,
        after_groups: item.after_groups,
        used: costs_out(&ending.used),
        age_ms: item.age_ms,
        worked_ms: ending.worked_ms,
        ended_ago_ms,
    }
}

/// A new item like this one, whose data is loaded. It depends on the same groups, so that it can read their results.
pub(crate) fn again(view: core::ItemView) -> core::NewItem {
    let costs = view.options.stated_costs();
    let core::ItemOptions {
        updatable,
        max_attempts,
        backoff,
        retry_position,
        lease_ms,
        priority,
        weight,
        in_order,
        costs: _,
        max_runtime_ms,
        inherited,
        job,
    } = view.options;
    let backoff = core::SomeBackoff {
        initial_ms: Some(backoff.initial_ms),
        factor_milli: Some(backoff.factor_milli),
        max_ms: Some(backoff.max_ms),
        jitter_milli: Some(backoff.jitter_milli),
    };
    let core::JobOptions { fields, schema, on_failure, declared_handler, defaults, .. } =
        job.as_deref().cloned().unwrap_or_default();
    let settings = core::TaskSettings {
        max_attempts: Some(max_attempts),
        backoff,
        lease_ms: Some(lease_ms),
        max_runtime_ms: Some(max_runtime_ms.unwrap_or(0)),
        on_failure: declared_handler,
    };
    // What a job has inherited follows its task again.
    let options = core::SomeItemOptions {
        updatable: Some(updatable),
        max_attempts: settings.max_attempts.filter(|_| !inherited.max_attempts),
        backoff: if inherited.backoff { core::SomeBackoff::default() } else { backoff },
        retry_position: Some(retry_position),
        lease_ms: settings.lease_ms.filter(|_| !inherited.lease),
        priority: Some(priority),
        weight: Some(weight),
        in_order: Some(in_order),
        max_runtime_ms: settings.max_runtime_ms.filter(|_| !inherited.max_runtime),
    };
    let is_job = inherited != core::Inherited::NONE || fields.is_some() || settings.on_failure.is_some();
    let others: Vec<_> =
        view.details.into_iter().flat_map(|details| details.after_groups).map(core::Other::Group).collect();
    let after = (!others.is_empty()).then_some(core::After {
        others,
        ignores_failures: false,
        ended: Vec::new(),
        within: None,
    });
    let timing = after.map(|after| Box::new(core::Timing { after: Some(after), ..core::Timing::default() }));
    core::NewItem {
        options,
        costs,
        timing,
        declared: is_job
            .then(|| Box::new(core::JobDeclaration { fields, schema, settings, defaults, equivalent_data: None })),
        on_failure: on_failure.map(Box::new),
        ..core::NewItem::new(view.key_values, view.data.unwrap_or_default(), &view.content_type)
    }
}
