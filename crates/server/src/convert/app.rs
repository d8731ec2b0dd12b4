//! Declarations, apps and workers.

use willow_api::{
    app::{
        App, AppTask, AppVersion, ApplyReply, Declaration, DeclarationChange, DeclarationProblem, DeclaredLimit,
        DeclaredSchedule, DeclaredTask, RegisteredWorker, WorkerTask,
    },
    item::JobDeclaration,
    limiter::CreateRuleRequest,
    queue::CreateQueueRequest,
    schedule::SetScheduleRequest,
};
use willow_core::{
    apps as core,
    limiter::{CreateRule, Selector},
    queue::QueueSettings,
};
use willow_model::{Origin, fields::Fields, limits::PAIRS};

use super::{limiter, misplaced, out_of_bounds, owned, queue, schedule, task};
use crate::reply::Failure;

/// The queue of a task that names none.
const DEFAULT_QUEUE: &str = "tasks";

/// `now_ms` is in ms since the Unix epoch. The machine checks the bounds.
pub(crate) fn declaration(mut declaration: Declaration, now_ms: u64) -> Result<core::AppDeclaration, Failure> {
    let json = |declaration: &Declaration| serde_json::to_vec(declaration).map_err(|error| Failure::unexpected(&error));
    let source = json(&declaration)?.into();
    let (app, version) = (declaration.app.take(), declaration.version.take());
    let hash = blake3::hash(&json(&declaration)?);
    Ok(core::AppDeclaration {
        app: app.map(Into::into),
        version: version.map_or_else(|| hash.to_hex()[..12].into(), Into::into),
        digest: u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")),
        source,
        pool: declaration.pool.map(Into::into),
        new_queue: queue::config(None, None, None, queue::Keeping::default(), None)?,
        queues: each("queues", declaration.queues, declared_queue)?,
        tasks: each("tasks", declaration.tasks, declared_task)?,
        rules: each("rules", declaration.rules, |rule| declared_rule(rule, now_ms))?,
        schedules: each("schedules", declaration.schedules, |schedule| declared_schedule(schedule, now_ms))?,
    })
}

fn each<T, U>(field: &str, parts: Vec<T>, convert: impl Fn(T) -> Result<U, Failure>) -> Result<Vec<U>, Failure> {
    let at_its_place = |(at, part)| convert(part).map_err(|failure| failure.inside(format_args!("{field}[{at}].")));
    parts.into_iter().enumerate().map(at_its_place).collect()
}

fn refuse_request_id(id: Option<&String>) -> Result<(), Failure> {
    id.map_or(Ok(()), |_| Err(misplaced("request_id", "the id belongs to the whole request, beside `declaration`")))
}

fn declared_queue(request: CreateQueueRequest) -> Result<core::DeclaredQueue, Failure> {
    refuse_request_id(request.request_id.as_ref())?;
    let mut defaults = queue::options(request.defaults.unwrap_or_default()).map_err(|it| it.inside("defaults."))?;
    let CreateQueueRequest { max_items, max_bytes, max_dead_letters, history_bytes, .. } = request;
    let created = queue::create(request)?;
    let config = created.config;
    // A first delay beyond the default for the longest one raises that, too.
    if defaults.backoff.initial_ms == Some(config.defaults.backoff.max_ms) {
        defaults.backoff.max_ms = defaults.backoff.initial_ms;
    }
    let settings = QueueSettings {
        max_items: max_items.map(|_| config.max_items),
        max_bytes: max_bytes.map(queue::changed_max_bytes),
        max_dead_letters,
        history_bytes,
        keep_results_ms: config.keep_results_ms,
        keep_records_ms: config.keep_records_ms,
        max_record_bytes: config.max_record_bytes,
        metric_keys: config.metric_keys,
        on_failure: config.on_failure,
        defaults,
    };
    Ok(core::DeclaredQueue { name: created.name, key_values: created.key_values, settings })
}

fn declared_task(declared: DeclaredTask) -> Result<core::DeclaredTask, Failure> {
    let DeclaredTask { fields, schema, max_attempts, backoff, lease_ms, max_runtime_ms, on_failure, .. } = declared;
    let job = JobDeclaration {
        fields,
        schema,
        max_attempts,
        backoff,
        lease_ms,
        max_runtime_ms,
        on_failure,
        ..Default::default()
    };
    let job = task::declaration(job)?;
    let queue = declared.queue.as_deref().unwrap_or(DEFAULT_QUEUE).into();
    Ok(core::DeclaredTask {
        name: core::TaskName { queue, task: declared.name.into() },
        aliases: declared.aliases.into_iter().map(Into::into).collect(),
        fields: job.fields,
        schema: job.schema,
        settings: job.settings,
        limits: each("limits", declared.limits, declared_limit)?,
    })
}

fn declared_limit(
    DeclaredLimit { limit, per_ms, per, unit, name, adaptive, pace, burst }: DeclaredLimit,
) -> Result<core::DeclaredLimit, Failure> {
    let key = |key| super::known_key(key, &Fields::none("limits"), "per");
    let mut per = per.into_iter().map(key).collect::<Result<Vec<_>, _>>()?;
    per.sort_unstable();
    per.dedup();
    // Its rule also has the queue and the task.
    if per.len() + 2 > PAIRS {
        return Err(out_of_bounds("per", &format!("at most {} keys", PAIRS - 2)));
    }
    for key in &per {
        let alone = willow_model::KeyValues::collect(Origin::Pattern, [(key.as_str(), willow_model::Value::Any)]);
        alone.map_err(|error| super::invalid::key_values(&error, "per"))?;
    }
    Ok(core::DeclaredLimit {
        limit,
        per_ms,
        per,
        unit: unit.map(Into::into),
        name: name.map(Into::into),
        flow: limiter::flow(adaptive, pace, burst),
    })
}

fn declared_rule(request: CreateRuleRequest, now_ms: u64) -> Result<CreateRule, Failure> {
    refuse_request_id(request.request_id.as_ref())?;
    limiter::create_rule(request, now_ms)
}

fn declared_schedule(declared: DeclaredSchedule, now_ms: u64) -> Result<core::DeclaredSchedule, Failure> {
    let DeclaredSchedule { queue, item, cron, time_zone, if_missed, if_overlapping } = declared;
    let request = SetScheduleRequest { item, cron, time_zone, if_missed, if_overlapping, request_id: None };
    let set = schedule::set(request, Selector::Name(queue.as_str().into()), now_ms)?;
    Ok(core::DeclaredSchedule { queue: queue.into(), item: set.item, timetable: set.timetable })
}

pub(crate) fn applied(declared: core::Declared) -> ApplyReply {
    ApplyReply {
        app: declared.app.into(),
        version: declared.version.into(),
        changes: declared.changes.into_iter().map(change).collect(),
        problems: declared.problems.into_iter().map(problem).collect(),
    }
}

pub(crate) fn change(
    core::DeclarationChange { kind, name, action, before, after }: core::DeclarationChange,
) -> DeclarationChange {
    DeclarationChange { kind, name: name.into(), action, before: owned(before), after: owned(after) }
}

pub(crate) fn problem(problem: core::DeclarationProblem) -> DeclarationProblem {
    DeclarationProblem { kind: problem.kind, detail: problem.detail.into() }
}

pub(crate) fn app(view: core::AppView) -> App {
    let version = |it: core::VersionView| AppVersion {
        version: it.name.into(),
        pool: owned(it.pool),
        workers: it.workers,
        in_force: it.is_in_force,
        introduced_ago_ms: it.age_ms,
    };
    let task = |(core::TaskName { queue, task }, version): (_, Box<str>)| AppTask {
        queue: queue.into(),
        task: task.into(),
        version: version.into(),
    };
    App {
        name: view.name.into(),
        versions: view.versions.into_iter().map(version).collect(),
        tasks: view.tasks.into_iter().map(task).collect(),
    }
}

pub(crate) fn worker_task(WorkerTask { queue, task, running }: WorkerTask) -> (core::TaskName, u32) {
    (core::TaskName { queue: queue.into(), task: task.into() }, running.unwrap_or(0))
}

pub(crate) fn worker(view: core::WorkerView) -> RegisteredWorker {
    let task = |(core::TaskName { queue, task }, running)| WorkerTask {
        queue: queue.into(),
        task: task.into(),
        running: Some(running),
    };
    RegisteredWorker {
        id: view.id,
        name: view.name.into(),
        app: view.app.into(),
        version: view.version.into(),
        in_force: view.is_in_force,
        slots: view.slots,
        busy: view.tasks.iter().map(|(_, running)| *running).fold(0, u32::saturating_add),
        // One without a name has the jobs of further tasks.
        tasks: view.tasks.into_iter().filter(|(name, _)| !name.queue.is_empty()).map(task).collect(),
        age_ms: view.age_ms,
        seen_ago_ms: view.seen_ago_ms,
    }
}
