//! Registers workers, and lists them.

use willow_api::{
    Consistency, ErrorCode, Id,
    app::{RegisterWorkerRequest, TaskAdvice, TaskName, WorkerList, WorkerRegistration},
    queue::DoneReply,
};
use willow_core::apps::{self, Declared, GetWorkerAdvice, GetWorkers, RegisterWorker, Rights, UnregisterWorker};

use super::{
    ReadParams,
    apps::{await_changes, declaration, in_isolated, rights},
};
use crate::{
    access::{Allowed, ItemsTake, QueuesRead},
    app::App,
    caller::Caller,
    convert::{app as to, task::texts},
    extract::{Args, Body, Parameters},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
    views::unserved,
    visibility,
};

/// After a rollback by force, the limits of the version that is left are back within 10 s.
const LEASE_DEFAULT_MS: u64 = 8000;

pub(crate) async fn register_worker(
    app: Allowed<ItemsTake>,
    Args(worker): Args<Id>,
    body: Body<RegisterWorkerRequest>,
) -> HandlerResult {
    let RegisterWorkerRequest { name, slots, tasks, declaration: sent, apply, lease_ms, profile } = body.value;
    let rights = rights(&app, apply == Some(false));
    let profile = profile.map(|name| profile_id(&app, &name, &rights));
    let declaration = sent.map(|sent| declaration(&app, sent)).transpose()?;
    let register = RegisterWorker {
        worker,
        name: name.into(),
        slots,
        tasks: tasks.into_iter().map(to::worker_task).collect(),
        lease_ms: lease_ms.unwrap_or(LEASE_DEFAULT_MS),
        declaration: declaration.map(|it| (it, rights)),
        only_queue: None,
        order: Vec::new(),
        profile,
        may_grow: false,
    };
    let propose = |only_queue, order| {
        propose_registration(&app, RegisterWorker { only_queue, order, ..register.clone() }, &body.caller)
    };
    body.caller.turn.wait().await;
    let Some(mut declared) = propose(None, Vec::new()).await? else {
        return Ok(reply::json(&WorkerRegistration {
            expires_in_ms: register.lease_ms,
            ..WorkerRegistration::default()
        }));
    };
    let order = std::mem::take(&mut declared.order);
    let registered = in_isolated(&mut declared, |queue| propose(queue, order.clone())).await;
    if !declared.changes.is_empty() || declared.is_pending {
        let failures = await_changes(&app, &declared).await;
        declared.problems.extend(failures);
    }
    let mut tasks = Vec::new();
    for advice in App::read(&app, app.number(), GetWorkerAdvice { worker }, Consistency::Linearizable).await? {
        tasks.push(task_advice(&app, advice).await);
    }
    tasks.retain(|advice| !advice.other_fields.is_empty() || !advice.also_run.is_empty());
    let has_profile = declared.has_profile;
    let willow_api::app::ApplyReply { app, version, changes, problems } = to::applied(declared);
    Ok(reply::json(&WorkerRegistration {
        registered,
        app,
        version,
        expires_in_ms: register.lease_ms,
        tasks,
        changes,
        problems,
        has_profile,
    }))
}

/// A worker shares a profile only with those that have its identity and its grants.
fn profile_id(app: &InSpace, name: &str, rights: &Rights) -> Id {
    let hash = blake3::hash(format!("{:?} {rights:?} {name}", app.grants_version().map(|(right, _)| right)).as_bytes());
    Id::from_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

async fn propose_registration(
    app: &InSpace,
    register: RegisterWorker,
    caller: &Caller,
) -> Result<Option<Declared>, Failure> {
    let reply = app.propose(register.clone(), caller.on_the_side()).await;
    let again = match reply.as_ref().map_err(|failure| failure.0.code) {
        Err(ErrorCode::MemoryFull) => RegisterWorker { may_grow: true, ..register },
        // The log has no profiles yet.
        Err(ErrorCode::ChangePending) if register.profile.is_some() => match register.declaration {
            Some(_) => RegisterWorker { profile: None, ..register },
            None => return Ok(None),
        },
        _ => return reply,
    };
    app.propose(again, caller.on_the_side()).await
}

async fn task_advice(app: &InSpace, advice: apps::TaskAdvice) -> TaskAdvice {
    let mut also_run = Vec::new();
    for name in advice.other_names {
        if unserved::has_jobs(app, &name).await {
            also_run.push(TaskName { queue: name.queue.into(), task: name.task.into() });
        }
    }
    let apps::TaskName { queue, task } = advice.task;
    TaskAdvice { queue: queue.into(), task: task.into(), other_fields: texts(&advice.other_fields), also_run }
}

pub(crate) async fn unregister_worker(
    app: Allowed<ItemsTake>,
    Args(worker): Args<Id>,
    caller: Caller,
) -> HandlerResult {
    let propose = |only_queue| app.propose(UnregisterWorker { worker, only_queue }, caller.on_the_side());
    caller.turn.wait().await;
    if let Some(mut declared) = propose(None).await? {
        in_isolated(&mut declared, propose).await;
    }
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn list_workers(
    app: Allowed<QueuesRead>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    if app.is_restricted() {
        return Err(visibility::whole_space());
    }
    let consistency = app.check_reader(params.consistency).await?;
    let view = App::read(&app, app.number(), GetWorkers, consistency).await?;
    let unserved = unserved::find(&app, app.number(), &view, consistency).await?;
    let mut workers: Vec<_> = view.workers.into_iter().map(to::worker).collect();
    workers.sort_by(|one, other| (&one.app, &one.name, one.id).cmp(&(&other.app, &other.name, other.id)));
    Ok(reply::json(&WorkerList { workers, unserved }))
}
