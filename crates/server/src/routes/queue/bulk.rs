//! Actions on many items: cancel, purge, bring forward, redrive. With `dry_run`, they only count.
//!
//! A large one continues in the background. The handler waits a moment for its final count, and otherwise returns its id.

use std::time::Duration;

use willow_api::{
    Consistency, ErrorCode, Id, Problem,
    item::{ChangeItemsRequest, CorrectItemRequest, IfFailed},
    queue::{
        BulkOperation, DeadLetterActionRequest, DoneReply, RedriveReply, RemoveItemsRequest, RemovedReply,
        RescheduleReply, RescheduleRequest, RescheduleTo,
    },
};
use willow_core::{
    Operation,
    limiter::Selector,
    queue::{
        BulkProgress, Cancel, CountArchivedLetters, CountItems, GetBulkOperation, GetItem, ItemState, Purge,
        PurgeDeadLetters, QueryDeadLetters, Redrive, Redriven, Removed, Reschedule,
    },
};
use willow_model::fields;
use willow_query::Query;

use crate::{
    access::{Allowed, QueuesManage},
    caller::Caller,
    convert,
    extract::{Args, Body, Named},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
    visibility::Restrict,
};

/// How long a request waits for the end of its operation.
const WAIT: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(20);

/// A retry of the request gets the same id.
fn operation_of(caller: &Caller) -> Id {
    caller.request_id.map_or_else(|| Id::from_u128(rand::random()), |request| request.operation())
}

/// The progress of an operation when it has ended, or after [`WAIT`]. `None` if the queue does not know it, as during an upgrade.
async fn follow(app: &InSpace, queue: &Selector, operation: Id) -> Option<BulkProgress> {
    let deadline = tokio::time::Instant::now() + WAIT;
    loop {
        let read = GetBulkOperation { queue: queue.clone(), operation };
        let progress = tokio::time::timeout(WAIT, app.read(read, Consistency::Linearizable)).await.ok()?.ok()??;
        if progress.is_done || tokio::time::Instant::now() >= deadline {
            return Some(progress);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// The reply for an operation whose first step has ended like this.
async fn completed(
    app: &InSpace,
    queue: &Selector,
    operation: Id,
    Removed { items, continuing }: Removed,
) -> RemovedReply {
    let later = if continuing { follow(app, queue, operation).await } else { None };
    later.map_or(RemovedReply { items, continuing, operation: None }, |it| RemovedReply {
        // Before log version 21, a partition that is removed takes its count along.
        items: it.items.max(items),
        continuing: !it.is_done || it.more,
        operation: (!it.is_done).then_some(operation),
    })
}

async fn reschedule(app: &InSpace, reschedule: Reschedule, caller: Caller) -> HandlerResult {
    let (queue, id) = (reschedule.queue.clone(), operation_of(&caller));
    let operation = reschedule.item.is_none().then_some(id);
    let first = app.propose(Reschedule { operation, ..reschedule }, caller).await?;
    let first = Removed { items: first.items, continuing: first.continuing };
    let RemovedReply { items, continuing, operation } = completed(app, &queue, id, first).await;
    Ok(reply::json(&RescheduleReply { items, continuing, operation }))
}

pub(crate) async fn get_bulk_operation(
    app: Allowed<QueuesManage>,
    Args((Named(queue), operation)): Args<(Named, Id)>,
) -> HandlerResult {
    let progress = app.read(GetBulkOperation { queue, operation }, Consistency::Linearizable).await?;
    let unknown = || {
        let detail = "no such operation: a queue remembers only its latest ones; its final count is in the journal";
        Problem::new(ErrorCode::ItemNotFound, detail)
    };
    let BulkProgress { items, is_done, more, blocked } = progress.ok_or_else(unknown)?;
    Ok(reply::json(&BulkOperation { items, done: is_done, more, blocked: (is_done && blocked > 0).then_some(blocked) }))
}

/// How many items an action on these states would affect.
async fn count(app: &InSpace, queue: Selector, query: Option<Query>, states: &[ItemState]) -> Result<u64, Failure> {
    app.read(CountItems { queue, query, states: states.to_vec() }, Consistency::Linearizable).await
}

/// Removes items, or only counts those in these states.
async fn remove<O>(
    app: &InSpace,
    queue: Selector,
    body: Body<RemoveItemsRequest>,
    states: &[ItemState],
    command: impl FnOnce(Selector, Option<Query>, Option<Id>) -> O,
) -> HandlerResult
where
    O: Operation<Reply = Removed> + Restrict + Clone,
{
    let query = convert::condition(body.value.query.as_ref(), &fields::ITEMS)?;
    if body.value.dry_run {
        let items = count(app, queue, query, states).await?;
        return Ok(reply::json(&RemovedReply { items, continuing: false, operation: None }));
    }
    let operation = operation_of(&body.caller);
    let first = app.propose(command(queue.clone(), query, Some(operation)), body.caller).await?;
    Ok(reply::json(&completed(app, &queue, operation, first).await))
}

pub(crate) async fn purge_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<RemoveItemsRequest>,
) -> HandlerResult {
    remove(&app, queue, body, &[ItemState::Waiting, ItemState::Delayed], |queue, query, operation| Purge {
        queue,
        query,
        operation,
        within: None,
    })
    .await
}

pub(crate) async fn cancel_items(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<RemoveItemsRequest>,
) -> HandlerResult {
    let states = [ItemState::Waiting, ItemState::Delayed, ItemState::InFlight];
    remove(&app, queue, body, &states, |queue, query, operation| Cancel { queue, query, operation, within: None }).await
}

pub(crate) async fn reschedule_items(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<RescheduleRequest>,
) -> HandlerResult {
    let RescheduleRequest { to: place, item, query, dry_run, .. } = body.value;
    let query = convert::condition(query.as_ref(), &fields::ITEMS)?;
    if item.is_some() && query.is_some() {
        return Err(convert::misplaced("query", "give `item` or `query`, not both"));
    }
    if dry_run {
        let states: &[ItemState] = match place {
            RescheduleTo::Front => &[ItemState::Waiting, ItemState::Delayed],
            RescheduleTo::Now => &[ItemState::Delayed],
        };
        let items = match item {
            Some(item) => {
                let view = app.read(GetItem { queue, item }, Consistency::Linearizable).await?;
                u64::from(states.contains(&view.state))
            }
            None => count(&app, queue, query, states).await?,
        };
        return Ok(reply::json(&RescheduleReply { items, continuing: false, operation: None }));
    }
    reschedule(&app, Reschedule { queue, item, query, to: place, change: None, operation: None }, body.caller).await
}

pub(crate) async fn change_items(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<ChangeItemsRequest>,
) -> HandlerResult {
    let change = convert::item::change(&body.value)?;
    let ChangeItemsRequest { item, query, .. } = body.value;
    let query = convert::condition(query.as_ref(), &fields::ITEMS)?;
    if item.is_some() && query.is_some() {
        return Err(convert::misplaced("query", "give `item` or `query`, not both"));
    }
    let change = Reschedule { queue, item, query, to: RescheduleTo::Now, change: Some(change), operation: None };
    reschedule(&app, change, body.caller).await
}

/// Checks how many dead letters to process.
fn max_items(max_items: Option<u32>) -> Result<u32, Failure> {
    match max_items {
        Some(0) => Err(convert::out_of_bounds("max_items", "at least 1")),
        most => Ok(most.unwrap_or(u32::MAX)),
    }
}

/// How many dead letters match, in memory and in the records.
async fn count_dead_letters(
    app: &InSpace,
    queue: Selector,
    query: Option<Query>,
    redrives: bool,
) -> Result<u64, Failure> {
    let query = query.unwrap_or_default();
    let archived = CountArchivedLetters { queue: queue.clone(), query: query.clone(), redrives };
    let query = Query { limit: 1, count: true, ..query };
    let page = app.read(QueryDeadLetters { queue, query, with_data: false }, Consistency::Linearizable).await?;
    let is_pending =
        |count: &Result<u64, Failure>| count.as_ref().is_err_and(|failure| failure.0.code == ErrorCode::ChangePending);
    let mut count = app.read(archived.clone(), Consistency::Linearizable).await;
    if is_pending(&count) {
        count = app.read(CountArchivedLetters { redrives: false, ..archived }, Consistency::Linearizable).await;
    }
    // An even older log has no archive.
    let archived = if is_pending(&count) { 0 } else { count? };
    Ok(archived + page.count.map_or(0, |count| count.value))
}

pub(crate) async fn redrive_dead_letters(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<DeadLetterActionRequest>,
) -> HandlerResult {
    let query = convert::condition(body.value.query.as_ref(), &fields::DEAD_LETTERS)?;
    let max_items = max_items(body.value.max_items)?;
    if body.value.dry_run {
        let (all, most) = (count_dead_letters(&app, queue, query, true).await?, max_items.into());
        return Ok(reply::json(&RedriveReply {
            items: all.min(most),
            more: all > most,
            blocked: None,
            operation: None,
        }));
    }
    let ignores_failures = body.value.if_failed == Some(IfFailed::Continue);
    let id = operation_of(&body.caller);
    let redrive = Redrive { ignores_failures, operation: Some(id), ..Redrive::new(queue.clone(), query, max_items) };
    let Redriven { items, more, blocked } = app.propose(redrive, body.caller).await?;
    let later = if more { follow(&app, &queue, id).await } else { None };
    let BulkProgress { items, is_done, more, blocked } =
        later.unwrap_or(BulkProgress { items, is_done: true, more, blocked });
    // With partitions, `max_items` can be used up before the last one was asked.
    let more = more || !is_done || (later.is_some() && items >= max_items.into());
    let blocked = (blocked > 0 && !more).then_some(blocked);
    Ok(reply::json(&RedriveReply { items, more, blocked, operation: (!is_done).then_some(id) }))
}

pub(crate) async fn correct_dead_letter(
    app: Allowed<QueuesManage>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    body: Body<CorrectItemRequest>,
) -> HandlerResult {
    let corrected = Some(Box::new(convert::item::correction(item, body.value)?));
    app.propose(Redrive { corrected, ..Redrive::new(queue, None, 1) }, body.caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn purge_dead_letters(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<DeadLetterActionRequest>,
) -> HandlerResult {
    let query = convert::condition(body.value.query.as_ref(), &fields::DEAD_LETTERS)?;
    let max_items = max_items(body.value.max_items)?;
    if body.value.if_failed.is_some() {
        return Err(convert::misplaced("if_failed", "`if_failed` belongs to a redrive"));
    }
    if body.value.dry_run {
        let items = count_dead_letters(&app, queue, query, false).await?.min(max_items.into());
        return Ok(reply::json(&RemovedReply { items, continuing: false, operation: None }));
    }
    let id = operation_of(&body.caller);
    let purge = PurgeDeadLetters { queue: queue.clone(), query, max_items, operation: Some(id) };
    let first = app.propose(purge, body.caller).await?;
    Ok(reply::json(&completed(&app, &queue, id, first).await))
}
