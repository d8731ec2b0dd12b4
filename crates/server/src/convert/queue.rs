//! Queues and channels.

use willow_api::{
    ErrorCode, Problem, QueryInput,
    channel::{Channel, PatchMetadataRequest, QueryTaints, Taint},
    limiter::Limit,
    queue::{
        Backoff, CreateQueueRequest, FailureHandler, ItemCounts, ItemDefaults, PatchQueueRequest, PauseKind, Queue,
        QueueRecords, QueueState, RemovedReply, StandingPause, WaitingConsumer,
    },
};
use willow_core::{limiter::Selector, queue as core};
use willow_model::{Key, KeyValues, Origin, Revision, Value, fields::Fields};
use willow_query::{Filter, Query};

use super::{invalid, misplaced, out_of_bounds, owned, some_key_values};
use crate::reply::Failure;

/// The default for the most dead letters of a queue.
const MAX_DEAD_LETTERS: u64 = 10_000;
/// The options of items if neither they nor their queue set them.
const DEFAULTS: core::ItemOptions = core::ItemOptions {
    updatable: false,
    max_attempts: Some(5),
    backoff: core::Backoff { initial_ms: 1000, factor_milli: 2000, max_ms: 60_000, jitter_milli: 100 },
    retry_position: core::Position::Back,
    lease_ms: willow_core::limits::LEASE_DEFAULT_MS,
    priority: 0,
    weight: 1,
    in_order: false,
    costs: willow_core::limiter::Costs::NONE,
    max_runtime_ms: None,
    inherited: core::Inherited::NONE,
    job: None,
};

pub(crate) fn waiting_consumer(consumer: core::WaitingConsumer) -> WaitingConsumer {
    let core::WaitingConsumer { consumer, query, max_items, waits_ms, ends_in_ms } = consumer;
    WaitingConsumer { consumer: consumer.map(Into::into), query: query.to_string(), max_items, waits_ms, ends_in_ms }
}

pub(crate) fn create(request: CreateQueueRequest) -> Result<core::CreateQueue, Failure> {
    Ok(core::CreateQueue {
        name: super::name(request.name)?,
        key_values: some_key_values(request.key_values.as_ref(), Origin::User, "key_values")?,
        config: config(
            request.max_items,
            request.max_bytes.and_then(bound),
            request.max_dead_letters,
            Keeping::new(
                (request.keep_results_ms, request.keep_records_ms, request.max_record_bytes),
                request.metric_keys,
                request.on_failure,
            )?,
            request.defaults,
        )?,
    })
}

pub(crate) fn removed(removed: core::Removed) -> RemovedReply {
    RemovedReply { items: removed.items, continuing: removed.continuing, operation: None }
}

/// The settings for what a queue does with its finished work. `None` is the default, or no change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Keeping {
    keep_results_ms: Option<u64>,
    keep_records_ms: Option<u64>,
    max_record_bytes: Option<u64>,
    metric_keys: Option<Vec<Key>>,
    on_failure: Option<core::FailureHandler>,
}

impl Keeping {
    pub(crate) fn new(
        (keep_results_ms, keep_records_ms, max_record_bytes): (Option<u64>, Option<u64>, Option<u64>),
        metric_keys: Option<Vec<String>>,
        on_failure: Option<FailureHandler>,
    ) -> Result<Self, Failure> {
        let key =
            |(at, key)| super::known_key(key, &Fields::none("the labels of metrics"), &format!("metric_keys[{at}]"));
        let metric_keys = metric_keys.map(|keys| keys.into_iter().enumerate().map(key).collect()).transpose()?;
        Ok(Self {
            keep_results_ms,
            keep_records_ms,
            max_record_bytes,
            metric_keys,
            on_failure: on_failure.map(handler),
        })
    }
}

pub(crate) fn config(
    max_items: Option<Limit>,
    max_bytes: Option<u64>,
    max_dead_letters: Option<u64>,
    Keeping { keep_results_ms, keep_records_ms, max_record_bytes, metric_keys, on_failure }: Keeping,
    defaults: Option<ItemDefaults>,
) -> Result<core::QueueConfig, Failure> {
    let mut defaults = defaults.unwrap_or_default();
    if let Some(Backoff { initial_ms: Some(initial_ms), max_ms: max_ms @ None, .. }) = &mut defaults.backoff {
        // Who wants an hour after the first failure should not have to know that our longest delay is a minute.
        *max_ms = Some(DEFAULTS.backoff.max_ms.max(*initial_ms));
    }
    Ok(core::QueueConfig {
        max_items: max_items.and_then(bound),
        max_bytes,
        keep_results_ms,
        keep_records_ms,
        max_record_bytes,
        metric_keys,
        on_failure,
        max_dead_letters: max_dead_letters.unwrap_or(MAX_DEAD_LETTERS),
        defaults: DEFAULTS.with(&options(defaults).map_err(|failure| failure.inside("defaults."))?),
    })
}

pub(crate) fn patch(
    queue: Selector,
    request: PatchQueueRequest,
    if_match: Option<Revision>,
) -> Result<core::PatchQueue, Failure> {
    let defaults = options(request.defaults.unwrap_or_default()).map_err(|failure| failure.inside("defaults."))?;
    let numbers = (request.keep_results_ms, request.keep_records_ms, request.max_record_bytes);
    let keeping = Keeping::new(numbers, request.metric_keys, request.on_failure)?;
    let settings = (request.max_items, request.max_bytes, request.max_dead_letters, request.history_bytes);
    if settings == Default::default() && keeping == Keeping::default() && defaults == core::SomeItemOptions::default() {
        return Err(Problem::new(ErrorCode::InvalidField, "give at least one setting to change").into());
    }
    let max_items = request.max_items.map(bound);
    Ok(core::PatchQueue {
        queue,
        max_items,
        max_bytes: request.max_bytes.map(changed_max_bytes),
        max_dead_letters: request.max_dead_letters,
        defaults,
        if_match,
        keep_results_ms: keeping.keep_results_ms,
        keep_records_ms: keeping.keep_records_ms,
        max_record_bytes: keeping.max_record_bytes,
        metric_keys: keeping.metric_keys,
        on_failure: keeping.on_failure,
    })
}

pub(crate) fn changed_max_bytes(limit: Limit) -> u64 {
    bound(limit).unwrap_or(core::NO_MAX_BYTES)
}

/// `None` means that there is no limit.
fn bound(limit: Limit) -> Option<u64> {
    match limit {
        Limit::At(limit) => Some(limit),
        Limit::Unlimited => None,
    }
}

/// The options that are set.
pub(crate) fn options(given: ItemDefaults) -> Result<core::SomeItemOptions, Failure> {
    let attempts = given.max_attempts.map(|attempts| max_attempts(attempts, "max_attempts"));
    Ok(core::SomeItemOptions {
        updatable: given.updatable,
        max_attempts: attempts.transpose()?,
        backoff: backoff(given.backoff.unwrap_or_default(), "backoff")?,
        retry_position: given.retry_position,
        lease_ms: given.lease_ms,
        priority: given.priority,
        weight: given.weight,
        in_order: given.in_order,
        max_runtime_ms: given.max_runtime_ms,
    })
}

/// `None` means that there is no limit.
fn max_attempts(attempts: Limit, field: &str) -> Result<Option<u32>, Failure> {
    match attempts {
        Limit::Unlimited => Ok(None),
        Limit::At(attempts) => match u32::try_from(attempts) {
            Ok(attempts) if attempts >= 1 => Ok(Some(attempts)),
            _ => Err(out_of_bounds(field, &format!("1 to {}, or \"unlimited\"", u32::MAX))),
        },
    }
}

pub(crate) fn max_attempts_out(attempts: Option<u32>) -> Limit {
    attempts.map_or(Limit::Unlimited, |attempts| Limit::At(attempts.into()))
}

/// The largest factor between two delays. More would be a mistake.
const FACTOR_MAX: f64 = 1000.0;

fn backoff(backoff: Backoff, field: &str) -> Result<core::SomeBackoff, Failure> {
    let milli = |name: &str, number: Option<f64>, least: f64, most: f64| {
        let wrong = || out_of_bounds(&format!("{field}.{name}"), &format!("{least} to {most}"));
        number.map(|number| thousandths(number, (least, most)).ok_or_else(wrong)).transpose()
    };
    Ok(core::SomeBackoff {
        initial_ms: backoff.initial_ms,
        factor_milli: milli("factor", backoff.factor, 1.0, FACTOR_MAX)?,
        max_ms: backoff.max_ms,
        jitter_milli: milli("jitter", backoff.jitter, 0.0, 1.0)?,
    })
}

fn thousandths(number: f64, (least, most): (f64, f64)) -> Option<u32> {
    // This is at most a million, so it fits.
    (least..=most).contains(&number).then(|| (number * 1000.0).round() as u32)
}

pub(crate) fn backoff_out(backoff: core::Backoff) -> Backoff {
    Backoff {
        initial_ms: Some(backoff.initial_ms),
        factor: Some(f64::from(backoff.factor_milli) / 1000.0),
        max_ms: Some(backoff.max_ms),
        jitter: Some(f64::from(backoff.jitter_milli) / 1000.0),
    }
}

/// `now_ms` is the time of the log.
pub(crate) fn queue(view: core::QueueView, now_ms: u64) -> Queue {
    let core::RecordCounts { jobs, bytes, archived_dead_letters, discarded_dead_letters, truncated_ms } = view.records;
    let complete_for_ms = truncated_ms.map(|then_ms| now_ms.saturating_sub(then_ms));
    let is_all_paused = |kind| view.pauses.contains(&(kind, None));
    let state = match () {
        () if view.deleting => QueueState::Deleting,
        () if is_all_paused(PauseKind::Dequeue) => QueueState::Paused,
        () if is_all_paused(PauseKind::Enqueue) => QueueState::Draining,
        () => QueueState::Active,
    };
    Queue {
        id: view.id,
        space: None,
        name: view.name.into(),
        key_values: view.key_values,
        max_items: view.config.max_items,
        max_bytes: view.config.max_bytes,
        max_dead_letters: view.config.max_dead_letters,
        history_bytes: None,
        defaults: defaults(&view.config.defaults),
        revision: view.revision,
        state,
        pauses: view
            .pauses
            .into_iter()
            .zip(view.pause_ends_ms.into_iter().chain(std::iter::repeat(None)))
            .map(standing_pause)
            .collect(),
        query_taints: vec![],
        counts: counts(view.counts),
        channels: view.channels,
        dead_letters: view.dead_letters,
        data_bytes: view.data_bytes,
        keep_results_ms: view.config.keep_results_ms.unwrap_or(0),
        keep_records_ms: view.config.keep_records_ms(),
        max_record_bytes: view.config.max_record_bytes.unwrap_or(willow_core::limits::RECORD_BYTES_DEFAULT),
        metric_keys: view.config.metric_keys().map(str::to_owned).collect(),
        on_failure: view.config.on_failure.map(handler_out),
        records: QueueRecords { jobs, bytes, archived_dead_letters, discarded_dead_letters, complete_for_ms },
        finished_items: view.finished.items,
        finished_bytes: view.finished.bytes,
        evicted_results: view.finished.evicted,
        startable: None,
        runnable: None,
        startable_is_estimate: false,
        restored: None,
        consumers_waiting: view.consumers_waiting,
    }
}

pub(super) fn defaults(options: &core::ItemOptions) -> ItemDefaults {
    ItemDefaults {
        updatable: Some(options.updatable),
        max_attempts: Some(max_attempts_out(options.max_attempts)),
        backoff: Some(backoff_out(options.backoff)),
        retry_position: Some(options.retry_position),
        lease_ms: Some(options.lease_ms),
        priority: Some(options.priority),
        weight: Some(options.weight),
        // The Rust client of earlier releases does not know this field, and refuses the whole reply.
        in_order: options.in_order.then_some(true),
        max_runtime_ms: options.max_runtime_ms,
    }
}

fn standing_pause(((kind, query), end_ms): ((PauseKind, Option<Query>), Option<u64>)) -> StandingPause {
    StandingPause {
        kind,
        query: query.map(QueryInput::from),
        ends_at: end_ms.map(|end_ms| willow_node::on_the_clock(end_ms, super::UTC)),
    }
}

fn counts(counts: core::Counts) -> ItemCounts {
    ItemCounts { waiting: counts.waiting, delayed: counts.delayed, in_flight: counts.in_flight }
}

pub(crate) fn channel(view: core::ChannelView) -> Channel {
    Channel {
        id: view.id,
        key_values: view.key_values,
        metadata: view.metadata,
        taints: view.taints.into_iter().map(taint_out).collect(),
        revision: view.revision,
        counts: counts(view.counts),
        oldest_waiting_ms: view.oldest_waiting_ms,
        idle_ms: view.idle_ms,
    }
}

/// `None` if all taints are replaced.
pub(crate) fn removed_taints(keeps_others: bool, keys: &[String]) -> Option<Vec<Box<str>>> {
    (keeps_others || !keys.is_empty()).then(|| keys.iter().map(|key| key.as_str().into()).collect())
}

pub(crate) fn taint(taint: Taint) -> core::Taint {
    core::Taint { key: taint.key.into(), value: taint.value.into(), effect: taint.effect }
}

pub(crate) fn taint_out(taint: core::Taint) -> Taint {
    let core::Taint { key, value, effect } = taint;
    Taint { key: key.into(), value: value.into(), effect }
}

/// The condition for channels with taints. Without a query, these are all.
pub(crate) fn taint_filter(query: Option<&QueryInput>) -> Result<Filter, Failure> {
    let Some(query) = super::condition(query, &super::COMMANDS)? else { return Ok(Filter::all()) };
    if query != Query::of(query.filter.clone()) {
        let detail = "taints are for conditions on keys and metadata; leave out `ids`, `key_count` and `matching`";
        return Err(Problem::new(ErrorCode::InvalidQuery, detail).at("query").into());
    }
    Ok(query.filter)
}

pub(crate) fn query_taints(core::QueryTaints { filter, taints }: core::QueryTaints) -> QueryTaints {
    let query = (!filter.is_all()).then(|| Query::of(filter).into());
    QueryTaints { query, taints: taints.into_iter().map(taint_out).collect() }
}

/// Pairs to set or remove, and taints.
pub(crate) type MetadataPatch = (Vec<(Key, Option<Value>)>, Option<Vec<core::Taint>>);

pub(crate) fn metadata(request: PatchMetadataRequest) -> Result<MetadataPatch, Failure> {
    if request.set.is_empty() && request.taints.is_none() && request.remove_taints.is_empty() {
        return Err(misplaced("set", "give `set`, `taints` or both"));
    }
    let pairs = request.set.into_iter().map(|(key, value)| {
        let field = format!("set.{key}");
        let bad = |error: willow_model::Error| Failure::from(invalid::key_values(&error, field.clone()));
        if let Some(value) = &value {
            KeyValues::builder(Origin::Metadata).push(key.as_str(), value.clone()).map_err(bad)?;
        }
        Ok((Key::new(key).map_err(bad)?, value))
    });
    let set = pairs.collect::<Result<_, Failure>>()?;
    Ok((set, request.taints.map(|taints| taints.into_iter().map(taint).collect())))
}

pub(crate) fn handler(FailureHandler { task, queue }: FailureHandler) -> core::FailureHandler {
    core::FailureHandler { task: task.map(Into::into), queue: queue.map(Into::into) }
}

pub(super) fn handler_out(core::FailureHandler { task, queue }: core::FailureHandler) -> FailureHandler {
    FailureHandler { task: owned(task), queue: owned(queue) }
}

pub(super) fn some_options_out(some: core::SomeItemOptions) -> ItemDefaults {
    let thousandths = |number: u32| f64::from(number) / 1000.0;
    let backoff = Backoff {
        initial_ms: some.backoff.initial_ms,
        factor: some.backoff.factor_milli.map(thousandths),
        max_ms: some.backoff.max_ms,
        jitter: some.backoff.jitter_milli.map(thousandths),
    };
    ItemDefaults {
        updatable: some.updatable,
        max_attempts: some.max_attempts.map(max_attempts_out),
        backoff: (backoff != Backoff::default()).then_some(backoff),
        retry_position: some.retry_position,
        lease_ms: some.lease_ms,
        priority: some.priority,
        weight: some.weight,
        in_order: some.in_order,
        max_runtime_ms: some.max_runtime_ms,
    }
}
