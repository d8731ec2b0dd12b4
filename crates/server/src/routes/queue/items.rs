//! Items.

use http::StatusCode;
use serde::Deserialize;
use willow_api::{
    Consistency, ErrorCode, Id, Problem, QueryInput,
    item::{
        self as wire, AckBatchReply, AckBatchRequest, AckResult, DequeueReply, DequeueRequest, EnqueueBatchReply,
        EnqueueBatchRequest, EnqueueRequest, EnqueueResult, EnqueueStatus, ExtendRequest, ItemError, ItemState,
        LeaseRequest, NackRequest, SettleRequest,
    },
    queue::DoneReply,
};
use willow_core::{
    command::request::{Attempt, Fingerprint},
    id_of,
    limiter::Selector,
    limits,
    queue::{
        self, Ack, CancelItem, Delivery, Dequeue, Enqueue, Extend, FindUnknownKeys, GetItem, Nack, NewItem, Order,
        QueryItems, Release, Settle, SettleReply,
    },
    read::FindEnqueuedCopy,
};
use willow_model::fields;
use willow_query::{Direction, Missing, OrderBy};

use super::batches::{ACKS_AT_ONCE, Answer, Batch, item_parts, settlement_parts};
use super::hints::unknown_keys;
use super::payloads;
use crate::{
    access::{Allowed, ItemsAdd, ItemsTake, QueuesManage, QueuesRead},
    caller::Caller,
    convert::{self, item as to, refusal},
    extract::{Args, Body, Commas, Named, Parameters},
    reply::{self, Failure, HandlerResult, shutting_down},
    routes::paging,
    space::InSpace,
    views::other_values,
};

/// Query parameters of a lookup of items.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct DataParams {
    /// The read consistency. With `linearizable`, the default, the response includes all changes that were acknowledged
    /// before the request. With `stale`, it may be out of date.
    #[cfg_attr(test, param(inline))]
    pub(crate) consistency: Consistency,
    /// Whether to include the data of the items. Then a page may have fewer items.
    pub(crate) data: bool,
}

/// The only response to a batch of one item.
fn only<T>(mut answers: Vec<Result<T, queue::Error>>) -> Result<T, Failure> {
    let answer = answers.pop().ok_or_else(|| Failure::unexpected(&"no answer to one item"))?;
    answer.map_err(|error| refusal::queue_item(error).into())
}

/// Adds one item.
pub(in crate::routes) async fn add(app: &InSpace, queue: Selector, item: NewItem, caller: Caller) -> HandlerResult {
    let answers = super::dependencies::enqueue(app, Enqueue { queue, items: vec![item] }, caller).await.map_err(
        |mut failure| {
            // There is no list in the request.
            let field = failure.0.facts.field.take();
            failure.0.facts.field = field.map(|field| field.trim_start_matches("items[0].").to_owned());
            failure
        },
    )?;
    let done = match only(answers) {
        Ok(done) => done,
        Err(mut failure) => {
            app.hide_limits(std::iter::once(&mut *failure.0)).await?;
            return Err(failure);
        }
    };
    respond(&done)
}

fn respond(done: &queue::Enqueued) -> HandlerResult {
    let done = to::enqueued(done);
    let is_new = done.status == EnqueueStatus::Created;
    Ok(reply::json_with(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &done))
}

/// Adds the item that was built from `original`. A retry gets the first response, even if that has changed or is gone.
pub(super) async fn add_copy(
    app: &InSpace,
    queue: Selector,
    original: Id,
    item: Result<NewItem, Failure>,
    caller: Caller,
) -> HandlerResult {
    let (failure, id) = match (item, caller.request_id) {
        (Ok(item), _) => return add(app, queue, NewItem { read_from: Some(Box::new(original)), ..item }, caller).await,
        (Err(failure), Some(id)) if !failure.0.code.is_retryable() => (failure, id),
        (Err(failure), _) => return Err(failure),
    };
    let find =
        FindEnqueuedCopy { queue: id_of(&queue), attempt: Attempt { id, command: Fingerprint::of_copy(original) } };
    match app.read(find, Consistency::Linearizable).await {
        Ok(Some(done)) => respond(&done),
        // During an upgrade, some nodes do not know this read.
        Err(unknown) if unknown.0.code.is_retryable() && unknown.0.code != ErrorCode::ChangePending => Err(unknown),
        _ => Err(failure),
    }
}

pub(crate) async fn enqueue_item(
    app: Allowed<ItemsAdd>,
    Args(Named(queue)): Args<Named>,
    body: Body<EnqueueRequest>,
) -> HandlerResult {
    let (item, _taken) = body.value.split();
    let item = to::new_item(item, app.backend.wall_clock_ms())?;
    add(&app, queue, item, body.caller).await
}

pub(crate) async fn enqueue_items(
    app: Allowed<ItemsAdd>,
    Args(Named(queue)): Args<Named>,
    body: Body<EnqueueBatchRequest>,
) -> HandlerResult {
    check_batch(body.value.items.len())?;
    let now_ms = app.backend.wall_clock_ms();
    let new_item =
        |(at, item)| to::new_item(item, now_ms).map_err(|failure| failure.inside(format_args!("items[{at}].")));
    let items = body.value.items.into_iter().enumerate().map(new_item).collect::<Result<Vec<_>, _>>()?;
    let parts = item_parts(items);
    // As in one log entry, one forbidden item refuses all.
    if parts.len() > 1 {
        app.authorize(Enqueue { queue: queue.clone(), items: parts.concat() }).await?;
    }
    let (mut batch, mut is_stopped) = (Batch::new(&app, &body.caller, parts), false);
    while let Some((items, caller)) = batch.next_items() {
        let have_sources: Vec<bool> = items.iter().map(|item| item.source.is_some()).collect();
        let answers = if is_stopped {
            Ok(items.iter().map(|_| Err(queue::Error::EarlierItemRefused)).collect())
        } else {
            super::dependencies::enqueue(&app, Enqueue { queue: queue.clone(), items }, caller).await
        };
        // As in one log entry: if an item of a source is refused, those after it have to wait.
        let is_refused = |answer: &Answer<_>| answer.as_ref().is_err_and(|error| error.code != ErrorCode::AlreadyAdded);
        let answers = batch.add(have_sources.len(), answers)?;
        is_stopped |= answers.iter().zip(have_sources).any(|(answer, has_source)| has_source && is_refused(answer));
    }
    let mut answers = batch.finish().await;
    app.hide_limits(answers.iter_mut().filter_map(|answer| answer.as_mut().err().map(|error| &mut **error))).await?;
    let result = |answer| match answer {
        Ok(done) => EnqueueResult::Added(to::enqueued(&done)),
        Err(error) => EnqueueResult::Refused(ItemError { error }),
    };
    Ok(reply::json(&EnqueueBatchReply { results: answers.into_iter().map(result).collect() }))
}

pub(in crate::routes) fn check_batch(items: usize) -> Result<(), Failure> {
    if (1..=limits::BATCH_ITEMS).contains(&items) {
        Ok(())
    } else {
        Err(convert::out_of_bounds("items", &format!("1 to {} items", limits::BATCH_ITEMS)))
    }
}

/// Looks for keys of a dequeue that may be misspelled: those of its query, and that of a fair order.
fn search_unknown_keys(dequeue: &Dequeue) -> FindUnknownKeys {
    let mut query = dequeue.query.clone();
    query.order_by = match &dequeue.order {
        Order::Fair(fair) => {
            vec![OrderBy { key: fair.key.clone(), direction: Direction::Asc, missing: Missing::Last }]
        }
        _ => vec![],
    };
    FindUnknownKeys { queue: dequeue.queue.clone(), query }
}

/// Whether the channel of an item does not have the key by which a dequeue is fair. Its metadata is not known here.
fn lacks_fair_key(delivery: &Delivery, search: &FindUnknownKeys) -> bool {
    let mut keys = search.query.order_by.iter().map(|by| &by.key);
    keys.any(|key| key.metadata_key().is_none() && delivery.key_values.get(key).is_none())
}

/// About how many bytes of JSON a delivery has besides its data.
const DELIVERY_BYTES: usize = 300;

pub(crate) async fn dequeue_items(
    app: Allowed<ItemsTake>,
    Args(Named(queue)): Args<Named>,
    body: Body<DequeueRequest>,
) -> HandlerResult {
    let dequeue = convert::dequeue::dequeue(body.value, queue)?;
    let search = search_unknown_keys(&dequeue);
    let deliveries = app.propose(dequeue, body.caller.clone()).await?;
    let deliveries = payloads::deliveries(&app, &search.queue, deliveries, &body.caller).await;
    // With a misspelled key, an order is not fair, but there are items.
    let may_be_misspelled = deliveries.iter().all(|delivery| lacks_fair_key(delivery, &search));
    let unknown_keys = if may_be_misspelled { Box::pin(unknown_keys(&app, Some(search.clone()))).await } else { None };
    // If those cannot be read, this would wait for a partition that is down.
    let may_have_other_type = deliveries.is_empty() && unknown_keys.is_some();
    let other_values =
        if may_have_other_type { Box::pin(other_values::of_channels(&app, &search)).await } else { None };
    let unknown_keys = unknown_keys.unwrap_or_default();
    let bytes = deliveries.iter().map(|delivery| delivery.bytes() + DELIVERY_BYTES).sum();
    let reply =
        || DequeueReply { items: deliveries.into_iter().map(to::delivery).collect(), unknown_keys, other_values };
    app.make_reply(bytes, move || reply::json(&reply())).await
}

pub(crate) async fn ack_items(
    app: Allowed<ItemsTake>,
    Args(Named(queue)): Args<Named>,
    body: Body<AckBatchRequest>,
) -> HandlerResult {
    check_batch(body.value.items.len())?;
    let delivered = body.value.items.iter().map(|item| to::delivered(item.item, item.lease_token));
    let delivered: Vec<queue::Delivered> = delivered.collect();
    let mut batch = Batch::new(&app, &body.caller, delivered.chunks(ACKS_AT_ONCE).collect());
    while let Some((items, caller)) = batch.next_part() {
        batch.add(items.len(), app.propose(Ack { queue: queue.clone(), items: items.to_vec() }, caller).await)?;
    }
    let answers = batch.finish().await;
    let result = |(item, answer): (&queue::Delivered, Result<(), Box<Problem>>)| AckResult {
        item: item.item,
        acked: answer.is_ok(),
        error: answer.err(),
    };
    Ok(reply::json(&AckBatchReply { results: delivered.iter().zip(answers).map(result).collect() }))
}

pub(crate) async fn ack_item(
    app: Allowed<ItemsTake>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    body: Body<LeaseRequest>,
) -> HandlerResult {
    let items = vec![to::delivered(item, body.value.lease_token)];
    only(app.propose(Ack { queue, items }, body.caller).await?)?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn nack_item(
    app: Allowed<ItemsTake>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    body: Body<NackRequest>,
) -> HandlerResult {
    let NackRequest { lease_token, delay_ms, position, reason, .. } = body.value;
    let nack = Nack {
        queue,
        delivered: to::delivered(item, lease_token),
        delay_ms,
        position,
        reason: convert::label(reason, "reason")?,
    };
    let nacked = app.propose(nack, body.caller).await?;
    Ok(reply::json(&to::nacked(nacked)))
}

pub(crate) async fn release_item(
    app: Allowed<ItemsTake>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    body: Body<LeaseRequest>,
) -> HandlerResult {
    let release = Release { queue, delivered: to::delivered(item, body.value.lease_token) };
    app.propose(release, body.caller).await?;
    Ok(reply::json(&DoneReply {}))
}

pub(crate) async fn extend_item(
    app: Allowed<ItemsTake>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    body: Body<ExtendRequest>,
) -> HandlerResult {
    let ExtendRequest { lease_token, lease_ms, .. } = body.value;
    let extend = Extend { queue, delivered: to::delivered(item, lease_token), lease_ms };
    let renewal = app.propose(extend, body.caller).await?;
    Ok(reply::json(&convert::limiter::renewed(renewal)))
}

pub(crate) async fn settle_items(
    app: Allowed<ItemsTake>,
    Args(Named(queue)): Args<Named>,
    body: Body<SettleRequest>,
) -> HandlerResult {
    let SettleRequest { items, next, .. } = body.value;
    check_batch(items.len())?;
    if next.is_some() {
        body.caller.check_unread_replies()?;
    }
    let settlements = items.into_iter().enumerate().map(|(at, item)| convert::settlement::settlement(item, at));
    let settlements = settlements.collect::<Result<Vec<_>, _>>()?;
    let mut next = next.map(|next| convert::dequeue::next(next, queue.clone())).transpose()?;
    let (mut batch, mut taken) = (Batch::new(&app, &body.caller, settlement_parts(&settlements)), Vec::new());
    while let Some((part, caller)) = batch.next_part() {
        let next = next.take_if(|_| batch.is_last()).map(Box::new);
        let reply = app.propose(Settle { queue: queue.clone(), settlements: part.to_vec(), next }, caller).await;
        let results = reply.map(|SettleReply { results, next }| {
            taken = next;
            results
        });
        batch.add(part.len(), results)?;
    }
    let answers = if taken.is_empty() { batch.finish().await } else { batch.into_answers() };
    let accepted = settlements.iter().zip(&answers).filter(|(_, answer)| answer.is_ok());
    for feedback in accepted.filter_map(|(of, _)| of.report.as_ref()?.feedback.as_ref()) {
        app.metrics.signals.count(feedback.signal);
    }
    let results = settlements
        .iter()
        .zip(answers)
        .map(|(of, answer)| convert::settlement::settled(of.delivered.item, answer))
        .collect();
    let taken = payloads::deliveries(&app, &queue, taken, &body.caller).await;
    let bytes = taken.iter().map(|delivery| delivery.bytes() + DELIVERY_BYTES).sum();
    let reply = || wire::SettleReply { results, next: taken.into_iter().map(to::delivery).collect() };
    app.make_reply(bytes, move || reply::json(&reply())).await
}

pub(crate) async fn cancel_item(
    app: Allowed<QueuesManage>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    caller: Caller,
) -> HandlerResult {
    let cancelled = app.propose(CancelItem { queue, item, within: None }, caller).await?;
    Ok(reply::json(&to::cancelled(cancelled)))
}

/// Query parameters of a lookup of live items.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ItemParams {
    /// The read consistency. With `linearizable`, the default, the response includes all changes that were acknowledged
    /// before the request. With `stale`, it may be out of date.
    #[cfg_attr(test, param(inline))]
    consistency: Consistency,
    /// Whether to include the data of the items. Then a page may have fewer items.
    data: bool,
    /// Only items in these states: `waiting`, `delayed`, `in_flight`, separated by commas. The default is all of them.
    #[cfg_attr(test, param(value_type = String, example = "waiting,in_flight"))]
    states: Commas<ItemState>,
}

pub(crate) async fn query_items(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ItemParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    if params.states.0.contains(&ItemState::Dead) {
        return Err(Problem::new(ErrorCode::InvalidParameter, "dead letters are no longer in their channels")
            .advise("list them with `POST /v1/queues/{queue}/dead-letters/query`")
            .at("states")
            .into());
    }
    let query = convert::query(&body.value, &fields::ITEMS)?;
    let states: Vec<_> = params.states.0.into_iter().map(to::state).collect();
    let read = async |query, with_data| {
        let read = QueryItems { queue: queue.clone(), query, states: states.clone(), with_data };
        app.read(read, params.consistency).await
    };
    let mut items = read(query.clone(), params.data).await?;
    let with_data = payloads::items(&app, &mut items).await;
    let first = async |query| Some(read(query, false).await.ok()?.items.pop()?.key_values);
    let other_values = other_values::find(&query, &items, first).await;
    Ok(paging::page_with_hint(app.is_restricted(), items, other_values, with_data))
}

pub(crate) async fn get_item(
    app: Allowed<QueuesRead>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(params): Parameters<crate::routes::ReadParams>,
) -> HandlerResult {
    let view = app.read(GetItem { queue, item }, params.consistency).await?;
    Ok(reply::json(&payloads::item(&app, view).await))
}

/// The longest wait of a read, in ms. Callers who wait for longer send the request again.
const READ_WAIT_MAX_MS: u64 = 60_000;
/// A read waits in parts of so many ms. It may go to another node, which has to respond within 10 s.
const READ_WAIT_PART_MS: u64 = 5000;

/// Reads until the reply is final, or until `wait_ms` are over. `read` gets the time for which it may wait.
pub(in crate::routes) async fn read_until<T, F: Future<Output = Result<T, Failure>>>(
    app: &InSpace,
    mut wait_ms: u64,
    read: impl Fn(u64) -> F,
    is_final: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    if wait_ms > READ_WAIT_MAX_MS {
        return Err(convert::out_of_bounds("wait_ms", &format!("0 to {READ_WAIT_MAX_MS}; then call again")));
    }
    let _waiting = (wait_ms > 0).then(|| app.metrics.long_poll());
    loop {
        let part_ms = wait_ms.min(READ_WAIT_PART_MS);
        wait_ms -= part_ms;
        let reply = tokio::select! {
            biased;
            () = app.stopping.cancelled() => return Err(shutting_down()),
            reply = app.unless_revoked(read(part_ms)) => reply?,
        };
        if wait_ms == 0 || is_final(&reply) {
            return Ok(reply);
        }
    }
}
