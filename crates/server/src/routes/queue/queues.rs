//! Queues: settings, pauses, dead letters.

use axum::response::Response;
use http::StatusCode;
use willow_api::{
    Consistency, ErrorCode, QueryInput,
    queue::{
        CreateQueueRequest, DeletingReply, DoneReply, PatchQueueRequest, PauseReply, Queue, QueueActionRequest,
        QueueState, UpdateQueueRequest,
    },
};
use willow_core::{
    limiter::Selector,
    queue::{
        ConfigureQueue, DeleteQueue, FindUnknownKeys, GetActivity, GetQueryTaints, GetQueue, Pause, PauseKind,
        QueryConsumers, QueryDeadLetters, QueryTaints, QueueChange, QueueView, Resume, UpdateQueue,
    },
};
use willow_model::fields;
use willow_query::Filter;

use super::{hints::unknown_keys, items::DataParams};
use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    caller::Caller,
    convert::{self, queue as to},
    extract::{Args, Body, IfMatch, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::{ReadParams, paging},
    space::{InSpace, InSpaces},
    views::{queue_lists, startable::Backlog},
};

/// The size of its history and its startable items are not in the view of a queue, so they have to be read.
async fn describe(app: &InSpace, view: QueueView, taints: Vec<QueryTaints>, consistency: Consistency) -> Queue {
    let query_taints = taints.into_iter().map(to::query_taints).collect();
    let activity = app.read(GetActivity { queue: Selector::Id(view.id) }, consistency).await.ok();
    let history_bytes = activity.as_ref().map(|activity| activity.history_bytes);
    let runnable = Backlog::of(app.number(), &view).runnable(app, consistency, activity.as_ref()).await;
    Queue {
        history_bytes,
        query_taints,
        startable: runnable.map(|it| it.startable),
        runnable: runnable.map(|it| it.total),
        startable_is_estimate: runnable.is_some_and(|it| it.is_estimate),
        ..to::queue(view, app.backend.log_time_ms())
    }
}

async fn taints_of(app: &InSpace, view: &QueueView, consistency: Consistency) -> Result<Vec<QueryTaints>, Failure> {
    match app.read(GetQueryTaints { queue: Selector::Id(view.id), within: Filter::all() }, consistency).await {
        // During an upgrade, the node that has the space may not know this read.
        Err(failure) if failure.0.code == ErrorCode::ChangePending => Ok(Vec::new()),
        taints => taints,
    }
}

/// The response to a change, which must not fail because of a later read.
async fn changed_reply(app: &InSpace, status: StatusCode, view: QueueView) -> Response {
    let taints = taints_of(app, &view, Consistency::Linearizable).await.unwrap_or_default();
    let queue = describe(app, view, taints, Consistency::Linearizable).await;
    reply::json_at(status, queue.revision, &queue)
}

/// Creates or changes a queue. Older nodes cannot read the command that also sets the size of its history, so it is only used if
/// this is needed.
async fn configure(app: &InSpace, change: QueueChange, history_bytes: Option<u64>, caller: Caller) -> HandlerResult {
    let status = if matches!(change, QueueChange::Create(_)) { StatusCode::CREATED } else { StatusCode::OK };
    let view = match (history_bytes, change) {
        (Some(history_bytes), change) => app.propose(ConfigureQueue { change, history_bytes }, caller).await,
        (None, QueueChange::Create(create)) => app.propose(create, caller).await,
        (None, QueueChange::Update(update)) => app.propose(update, caller).await,
        (None, QueueChange::Patch(patch)) => app.propose(patch, caller).await,
    };
    Ok(changed_reply(app, status, after_write(app, view?).await).await)
}

/// The response comes from a read after the write, because the replicated outcome shows only what every version of the log computes.
/// The outcome stands in if the read fails, or shows a later change.
async fn after_write(app: &InSpace, written: QueueView) -> QueueView {
    let read = app.read(GetQueue { queue: Selector::Id(written.id) }, Consistency::Linearizable).await;
    read.ok().filter(|view| view.revision == written.revision).unwrap_or(written)
}

pub(crate) async fn create_queue(app: Allowed<QueuesManage>, body: Body<CreateQueueRequest>) -> HandlerResult {
    let history_bytes = body.value.history_bytes;
    configure(&app, QueueChange::Create(to::create(body.value)?), history_bytes, body.caller).await
}

pub(crate) async fn query_queues(
    app: Allowed<QueuesRead, InSpaces>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::QUEUES)?;
    let queues = queue_lists::query(&app, query, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), queues, |queue| queue))
}

pub(crate) async fn query_consumers(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::CONSUMERS)?;
    let consumers = app.read(QueryConsumers { queue, query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), consumers, to::waiting_consumer))
}

pub(crate) async fn get_queue(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetQueue { queue: queue.clone() }, params.consistency).await?;
    let taints = taints_of(&app, &view, params.consistency).await?;
    let restored = app.restore_of_isolated(&queue, params.consistency).await?.map(convert::space::restored);
    let queue = Queue { restored, ..describe(&app, view, taints, params.consistency).await };
    Ok(reply::json_at(StatusCode::OK, queue.revision, &queue))
}

pub(crate) async fn update_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    IfMatch(if_match): IfMatch,
    body: Body<UpdateQueueRequest>,
) -> HandlerResult {
    let UpdateQueueRequest { max_items, max_bytes, max_dead_letters, history_bytes, defaults, .. } = body.value;
    let UpdateQueueRequest { keep_results_ms, keep_records_ms, max_record_bytes, metric_keys, on_failure, .. } =
        body.value;
    let keeping = to::Keeping::new((keep_results_ms, keep_records_ms, max_record_bytes), metric_keys, on_failure)?;
    let config = to::config(max_items, max_bytes.map(to::changed_max_bytes), max_dead_letters, keeping, defaults)?;
    let update = QueueChange::Update(UpdateQueue { queue, config, if_match });
    configure(&app, update, history_bytes, body.caller).await
}

pub(crate) async fn patch_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    IfMatch(if_match): IfMatch,
    body: Body<PatchQueueRequest>,
) -> HandlerResult {
    let history_bytes = body.value.history_bytes;
    configure(&app, QueueChange::Patch(to::patch(queue, body.value, if_match)?), history_bytes, body.caller).await
}

pub(crate) async fn delete_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    IfMatch(if_match): IfMatch,
    caller: Caller,
) -> HandlerResult {
    app.propose(DeleteQueue { queue, if_match }, caller).await?;
    Ok(reply::json_with(StatusCode::ACCEPTED, &DeletingReply { state: QueueState::Deleting }))
}

async fn pause(app: &InSpace, queue: Selector, body: Body<QueueActionRequest>, kind: PauseKind) -> HandlerResult {
    let query = convert::condition(body.value.query.as_ref(), &convert::COMMANDS)?;
    let search = query.clone().map(|query| FindUnknownKeys { queue: queue.clone(), query });
    app.propose(Pause { queue, query, kind, for_ms: body.value.for_ms }, body.caller).await?;
    Ok(reply::json(&PauseReply { unknown_keys: unknown_keys(app, search).await.unwrap_or_default() }))
}

pub(crate) async fn pause_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<QueueActionRequest>,
) -> HandlerResult {
    pause(&app, queue, body, PauseKind::Dequeue).await
}

pub(crate) async fn drain_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<QueueActionRequest>,
) -> HandlerResult {
    pause(&app, queue, body, PauseKind::Enqueue).await
}

pub(crate) async fn resume_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<QueueActionRequest>,
) -> HandlerResult {
    if body.value.for_ms.is_some() {
        return Err(convert::misplaced("for_ms", "`for_ms` belongs to a pause or a drain"));
    }
    let query = convert::some_query(body.value.query.as_ref())?;
    app.propose(Resume { queue, query }, body.caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn query_dead_letters(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<DataParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::DEAD_LETTERS)?;
    let mut items = app.read(QueryDeadLetters { queue, query, with_data: params.data }, params.consistency).await?;
    let with_data = super::payloads::items(&app, &mut items).await;
    Ok(paging::page(app.is_restricted(), items, with_data))
}
