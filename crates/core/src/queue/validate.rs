//! Checks the values in commands. The server checks them, too; the checks here protect the state.

use willow_model::{KeyValues, Origin, limits as model_limits};
use willow_query::Query;

use super::{
    Backoff, Data, Error, FailureHandler, Inherited, ItemOptions, JobDeclaration, NewItem, QueueConfig, QueueSettings,
    Timetable, Timing,
};
use crate::{Context, Feature, LogVersion, access::chosen_part, limits, types::item::split_old_trace};

/// Largest growth factor of a backoff, in thousandths.
const FACTOR_MAX_MILLI: u64 = 1_000_000;
/// Largest weight of an item. Keeps sums of weights far from an overflow.
const WEIGHT_MAX: u64 = 1_000_000;

pub(super) fn out_of_bounds(field: &str, bounds: impl Into<Box<str>>) -> Error {
    Error::OutOfBounds { field: field.into(), bounds: bounds.into() }
}

pub(super) fn range(field: &str, value: u64, min: u64, max: u64) -> Result<(), Error> {
    if (min..=max).contains(&value) { Ok(()) } else { Err(out_of_bounds(field, format!("{min} to {max}"))) }
}

pub(super) fn batch(field: &str, len: usize) -> Result<(), Error> {
    range(field, len as u64, 1, limits::BATCH_ITEMS as u64)
}

pub(super) fn step(field: &str, items: u32, version: LogVersion) -> Result<(), Error> {
    let most = if version.has(Feature::Records) { u32::MAX.into() } else { limits::ROWS_PER_STEP as u64 };
    range(field, u64::from(items), 1, most)
}

pub(super) fn length(field: &str, len: usize, max: usize) -> Result<(), Error> {
    if len <= max { Ok(()) } else { Err(out_of_bounds(field, format!("at most {max}"))) }
}

pub(super) fn lease(lease_ms: u64, version: LogVersion) -> Result<(), Error> {
    range("lease_ms", lease_ms, limits::LEASE_MIN_MS, limits::lease_max_ms(version))
}

pub(super) fn label(field: &str, text: Option<&str>) -> Result<(), Error> {
    match text {
        Some(text) if text.len() > limits::LABEL_BYTES => {
            Err(out_of_bounds(field, format!("at most {} bytes", limits::LABEL_BYTES)))
        }
        _ => Ok(()),
    }
}

pub(super) fn output(output: Option<&Data>, version: LogVersion) -> Result<(), Error> {
    let most =
        if version.has(Feature::KeptResults) { model_limits::OUTPUT_BYTES } else { limits::HISTORY_OUTPUT_BYTES };
    length("output", output.map_or(0, |output| output.len()), most)
}

pub(super) fn query(query: &Query) -> Result<(), Error> {
    query.check().map_err(|error| Error::BadQuery { reason: error.to_string().into() })
}

fn backoff(backoff: &Backoff) -> Result<(), Error> {
    range("backoff.initial_ms", backoff.initial_ms, 0, limits::ITEM_DELAY_MAX_MS)?;
    range("backoff.max_ms", backoff.max_ms, 0, limits::ITEM_DELAY_MAX_MS)?;
    if backoff.max_ms < backoff.initial_ms {
        return Err(out_of_bounds(
            "backoff.max_ms",
            format!("at least backoff.initial_ms, which is {}", backoff.initial_ms),
        ));
    }
    range("backoff.factor", u64::from(backoff.factor_milli), 1000, FACTOR_MAX_MILLI)?;
    range("backoff.jitter", u64::from(backoff.jitter_milli), 0, 1000)
}

pub(super) fn options(options: &ItemOptions, version: LogVersion) -> Result<(), Error> {
    if options.max_attempts == Some(0) {
        return Err(out_of_bounds("max_attempts", "at least 1"));
    }
    backoff(&options.backoff)?;
    lease(options.lease_ms, version)?;
    if let Some(ms @ 1..) = options.max_runtime_ms {
        range("max_runtime_ms", ms, limits::LEASE_MIN_MS, limits::ITEM_DELAY_MAX_MS)?;
    }
    range("weight", u64::from(options.weight), 1, WEIGHT_MAX)
}

pub(super) fn config(config: &QueueConfig, version: LogVersion) -> Result<(), Error> {
    delay("keep_results_ms", config.keep_results_ms.unwrap_or(0))?;
    delay("keep_records_ms", config.keep_records_ms.unwrap_or(0))?;
    config.on_failure.iter().try_for_each(handler)?;
    length("metric_keys", config.metric_keys().count(), limits::METRIC_KEYS)?;
    options(&config.defaults, version).map_err(|error| match error {
        Error::OutOfBounds { field, bounds } => out_of_bounds(&format!("defaults.{field}"), bounds),
        other => other,
    })
}

pub(super) fn delay(field: &str, delay_ms: u64) -> Result<(), Error> {
    range(field, delay_ms, 0, limits::ITEM_DELAY_MAX_MS)
}

/// Checks the reserved keys of a new item. The counter of its channel needs capacity for another one.
pub(super) fn key_values(key_values: &KeyValues) -> Result<(), Error> {
    if key_values.reserved_keys().next().is_none() {
        return Ok(());
    }
    key_values.check(Origin::User).map_err(|error| out_of_bounds("key_values", error.to_string()))
}

/// Checks the length of a name that a caller has chosen. If it belongs to an identity, its number does not count.
pub(super) fn chosen_name(field: &str, name: &str, max: usize, version: LogVersion) -> Result<(), Error> {
    let chosen = if version.has(Feature::AccessControl) { chosen_part(name) } else { name };
    range(field, chosen.len() as u64, 1, max as u64)
}

pub(super) fn data(data: &Data, content_type: &str) -> Result<(), Error> {
    length("data", data.len(), model_limits::ITEM_DATA_BYTES)?;
    label("content_type", Some(content_type))
}

/// Checks a new item, except its options and its key values.
pub(super) fn item(item: &NewItem, cx: &Context) -> Result<(), Error> {
    item_at(item, cx.version, (cx.now_ms, cx.after(limits::ITEM_DELAY_MAX_MS)))
}

fn item_at(item: &NewItem, version: LogVersion, (now_ms, latest_ms): (u64, u64)) -> Result<(), Error> {
    item.on_failure.as_deref().map_or(Ok(()), handler)?;
    let content_type = if version.has(Feature::TraceInContentType) {
        split_old_trace(&item.content_type).0
    } else {
        &item.content_type
    };
    data(&item.data, content_type)?;
    item.costs.check().map_err(|bounds| out_of_bounds("costs", bounds))?;
    if item.member.is_some() && item.options.updatable == Some(true) {
        return Err(out_of_bounds("updatable", "false for an item in a group, because each member must run"));
    }
    delay("delay_ms", item.delay_ms)?;
    let (none, timing) = (Timing::default(), item.timing.as_deref());
    let timing = timing.unwrap_or(&none);
    if let Some(expires_in_ms) = item.expires_in_ms {
        range("expires_in_ms", expires_in_ms, 1, limits::ITEM_DELAY_MAX_MS)?;
        let due_in_ms = timing.due_ms.map_or(0, |due_ms| due_ms.saturating_sub(now_ms)).max(item.delay_ms);
        if version.has(Feature::DueTimes) && expires_in_ms <= due_in_ms {
            return Err(out_of_bounds("expires_in_ms", format!("more than {due_in_ms}, when the item is due")));
        }
    }
    if timing.due_ms.is_some_and(|due_ms| due_ms > latest_ms) {
        return Err(out_of_bounds("due_at", "at most 366 days from now"));
    }
    delay("postpone_max_ms", timing.postpone_max_ms.unwrap_or(0))?;
    if let Some(key) = &item.idempotency_key {
        chosen_name("idempotency_key", key, model_limits::IDEMPOTENCY_KEY_BYTES, version)?;
    }
    Ok(())
}

/// Checks only sizes: the machine does not know the calendar.
fn timetable(timetable: &Timetable) -> Result<(), Error> {
    range("cron", timetable.cron.len() as u64, 1, limits::CRON_EXPRESSIONS as u64)?;
    let texts = timetable.cron.iter().map(|cron| ("cron", cron)).chain([("time_zone", &timetable.time_zone)]);
    texts.into_iter().try_for_each(|(field, text)| range(field, text.len() as u64, 1, limits::LABEL_BYTES as u64))
}

/// Checks a schedule, except its due times, which [`item`] does.
pub(crate) fn check_schedule(
    new: &NewItem,
    times: &Timetable,
    defaults: &ItemOptions,
    version: LogVersion,
) -> Result<(), Error> {
    item_at(new, version, (u64::MAX, u64::MAX))?;
    key_values(&new.key_values)?;
    options(&defaults.with(&new.options), version)?;
    new.declared.iter().try_for_each(|declared| check_job_declaration(declared, defaults))?;
    timetable(times)?;
    let (field, why) = match () {
        () if new.idempotency_key.is_some() => ("idempotency_key", "only the first one would be added"),
        () if new.source.is_some() => ("source", "it has no position"),
        () if new.member.is_some() => ("group", "a group ends"),
        () => return Ok(()),
    };
    Err(out_of_bounds(field, format!("a recurring item has none, because {why}")))
}

fn handler(FailureHandler { task, queue }: &FailureHandler) -> Result<(), Error> {
    task.iter().try_for_each(|task| range("on_failure.task", task.len() as u64, 1, limits::LABEL_BYTES as u64))?;
    let name = queue.as_deref().map_or(Ok(()), willow_model::check_name);
    name.map_err(|error| out_of_bounds("on_failure.queue", error.to_string()))
}

/// Checks what a producer or an app declares of a task in a queue with these defaults.
pub(crate) fn check_job_declaration(declared: &JobDeclaration, defaults: &ItemOptions) -> Result<(), Error> {
    let JobDeclaration { fields, schema, settings, defaults: of_input, equivalent_data } = declared;
    for (field, text) in [("defaults", of_input), ("equivalent_data", equivalent_data)] {
        length(field, text.as_deref().map_or(0, str::len), limits::JOB_DEFAULTS_BYTES)?;
    }
    length("fields", fields.as_ref().map_or(0, Vec::len), limits::TASK_FIELDS)?;
    fields.iter().flatten().try_for_each(|field| label("fields", Some(field)))?;
    length("schema", schema.as_deref().map_or(0, str::len), limits::VERSION_BYTES)?;
    settings.on_failure.iter().try_for_each(handler)?;
    let mut own = ItemOptions { inherited: Inherited::ALL, ..defaults.clone() };
    own.inherit(settings, defaults);
    options(&own, LogVersion::NEWEST)
}

/// Checks the declared settings of a queue that is created with `new_queue`.
pub(crate) fn check_settings(settings: &QueueSettings, new_queue: &QueueConfig) -> Result<(), Error> {
    config(&settings.to_patch("".into()).applied_to(new_queue), LogVersion::NEWEST)?;
    range("history_bytes", settings.history_bytes.unwrap_or(0), 0, limits::HISTORY_BYTES_OF_QUEUE)
}
