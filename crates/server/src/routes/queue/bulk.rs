//! Actions on many items: cancel, purge, bring forward, redrive. With `dry_run`, they only count.

use willow_api::{
    Consistency, Id,
    item::{ChangeItemsRequest, CorrectItemRequest, IfFailed},
    queue::{
        DeadLetterActionRequest, DoneReply, RedriveReply, RemoveItemsRequest, RemovedReply, RescheduleReply,
        RescheduleRequest, RescheduleTo,
    },
};
use willow_core::{
    Operation,
    limiter::Selector,
    limits,
    queue::{
        Cancel, CountItems, GetItem, ItemState, Purge, PurgeDeadLetters, QueryDeadLetters, Redrive, Redriven, Removed,
        Reschedule,
    },
};
use willow_model::fields;
use willow_query::Query;

use crate::{
    access::{Allowed, QueuesManage},
    convert::{self, queue as to},
    extract::{Args, Body, Named},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
    visibility::Restrict,
};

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
    operation: impl FnOnce(Selector, Option<Query>) -> O,
) -> HandlerResult
where
    O: Operation<Reply = Removed> + Restrict + Clone,
{
    let query = convert::condition(body.value.query.as_ref(), &fields::ITEMS)?;
    if body.value.dry_run {
        let items = count(app, queue, query, states).await?;
        return Ok(reply::json(&RemovedReply { items, continuing: false }));
    }
    Ok(reply::json(&to::removed(app.propose(operation(queue, query), body.caller).await?)))
}

pub(crate) async fn purge_queue(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<RemoveItemsRequest>,
) -> HandlerResult {
    remove(&app, queue, body, &[ItemState::Waiting, ItemState::Delayed], |queue, query| Purge { queue, query }).await
}

pub(crate) async fn cancel_items(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<RemoveItemsRequest>,
) -> HandlerResult {
    let states = [ItemState::Waiting, ItemState::Delayed, ItemState::InFlight];
    remove(&app, queue, body, &states, |queue, query| Cancel { queue, query }).await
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
        return Ok(reply::json(&RescheduleReply { items, continuing: false }));
    }
    let done = app.propose(Reschedule { queue, item, query, to: place, change: None }, body.caller).await?;
    Ok(reply::json(&RescheduleReply { items: done.items, continuing: done.continuing }))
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
    let reschedule = Reschedule { queue, item, query, to: RescheduleTo::Now, change: Some(change) };
    let done = app.propose(reschedule, body.caller).await?;
    Ok(reply::json(&RescheduleReply { items: done.items, continuing: done.continuing }))
}

/// Checks how many dead letters to process.
fn max_items(max_items: Option<u32>) -> Result<u32, Failure> {
    let most = u32::try_from(limits::ROWS_PER_STEP).unwrap_or(u32::MAX);
    let max_items = max_items.unwrap_or(most);
    if (1..=most).contains(&max_items) {
        Ok(max_items)
    } else {
        Err(convert::out_of_bounds("max_items", &format!("1 to {most}")))
    }
}

/// How many dead letters match.
async fn count_dead_letters(app: &InSpace, queue: Selector, query: Option<Query>) -> Result<u64, Failure> {
    let query = Query { limit: 1, count: true, ..query.unwrap_or_default() };
    let page = app.read(QueryDeadLetters { queue, query, with_data: false }, Consistency::Linearizable).await?;
    Ok(page.count.map_or(0, |count| count.value))
}

pub(crate) async fn redrive_dead_letters(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<DeadLetterActionRequest>,
) -> HandlerResult {
    let query = convert::condition(body.value.query.as_ref(), &fields::DEAD_LETTERS)?;
    let max_items = max_items(body.value.max_items)?;
    if body.value.dry_run {
        let (all, most) = (count_dead_letters(&app, queue, query).await?, max_items.into());
        return Ok(reply::json(&RedriveReply { items: all.min(most), more: all > most, blocked: None }));
    }
    let ignores_failures = body.value.if_failed == Some(IfFailed::Continue);
    let redrive = Redrive { ignores_failures, ..Redrive::new(queue, query, max_items) };
    let Redriven { items, more, blocked } = app.propose(redrive, body.caller).await?;
    Ok(reply::json(&RedriveReply { items, more, blocked: (blocked > 0).then_some(blocked) }))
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
        let items = count_dead_letters(&app, queue, query).await?.min(max_items.into());
        return Ok(reply::json(&RemovedReply { items, continuing: false }));
    }
    let removed = app.propose(PurgeDeadLetters { queue, query, max_items }, body.caller).await?;
    Ok(reply::json(&to::removed(removed)))
}
