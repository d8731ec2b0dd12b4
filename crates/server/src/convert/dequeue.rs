//! Dequeues, with their orders and tolerations.

use willow_api::item::{self as wire, DequeueOrder, DequeueRequest, Fair, Toleration, TolerationOperator};
use willow_core::{limiter::Selector, limits, queue as core};
use willow_query::{OrderBy, Pick, Query};

use super::{chosen_name, label, misplaced, order_key, out_of_bounds};
use crate::reply::Failure;

pub(crate) fn dequeue(request: DequeueRequest, queue: Selector) -> Result<core::Dequeue, Failure> {
    if request.tolerations.len() > limits::TOLERATIONS {
        return Err(out_of_bounds("tolerations", &format!("at most {}", limits::TOLERATIONS)));
    }
    if request.prefetch && request.wait_ms.is_some_and(|wait_ms| wait_ms > 0) {
        return Err(misplaced("prefetch", "a prefetch never waits; leave out `prefetch` or `wait_ms`"));
    }
    let is_batch = request.batch_wait_ms.is_some() || request.batch_key.is_some();
    if is_batch && request.prefetch {
        return Err(misplaced("prefetch", "a batch cannot be prefetched"));
    }
    let key = request.batch_key.map(|key| order_key(key, "batch_key")).transpose()?;
    let tolerations = request.tolerations.into_iter().enumerate().map(|(at, toleration)| tolerate(toleration, at));
    let tolerations = tolerations.collect::<Result<_, _>>()?;
    let (query, limit) = super::query_with_limit(request.query.as_ref())?;
    // The Python and TypeScript workers leave out `max_items` to get one item, and would drop any others. They name themselves.
    let max_items = request.max_items.or_else(|| limit.filter(|_| request.consumer.is_none())).unwrap_or(1);
    Ok(core::Dequeue {
        queue,
        tolerations,
        order: order_with(&query, order(request.order.unwrap_or_default())?)?,
        query,
        max_items: limit.map_or(max_items, |limit| limit.min(max_items)),
        lease_ms: request.lease_ms,
        wait_ms: request.wait_ms.unwrap_or(0),
        consumer: label(request.consumer, "consumer")?,
        is_prefetch: request.prefetch,
        batch: is_batch.then(|| Box::new(core::BatchOptions { fill_ms: request.batch_wait_ms.unwrap_or(0), key })),
        version: request.version.map(Into::into),
    })
}

/// What to take after others were settled.
pub(crate) fn next(request: DequeueRequest, queue: Selector) -> Result<core::Dequeue, Failure> {
    if request.wait_ms.is_some_and(|wait_ms| wait_ms > 0) {
        let hint = "this request never waits for the next items; if there are none, call dequeue, which can wait";
        return Err(misplaced("next.wait_ms", hint));
    }
    if request.batch_wait_ms.is_some() || request.batch_key.is_some() {
        return Err(misplaced("next", "this request never waits, so it cannot collect a batch; call dequeue"));
    }
    if request.request_id.is_some() {
        return Err(misplaced("next.request_id", "the id belongs to the whole request, beside `items`"));
    }
    dequeue(request, queue)
}

/// The order of the query applies unless the request has another than the default. Released command lines always name the default.
fn order_with(query: &Query, requested: core::Order) -> Result<core::Order, Failure> {
    use core::Order;
    match (&query.pick, requested) {
        (None, Order::Priority) if !query.order_by.is_empty() => Ok(Order::By(query.order_by.clone())),
        (Some(Pick::Random), Order::Priority | Order::Random) => Ok(Order::Random),
        (Some(Pick::RoundRobin { cursor }), Order::Priority) => {
            chosen_name(cursor, "query.pick.round_robin.cursor")?;
            Ok(Order::RoundRobin { cursor: cursor.clone() })
        }
        (None, order) | (Some(Pick::RoundRobin { .. }), order @ Order::RoundRobin { .. }) => Ok(order),
        (Some(_), _) => Err(misplaced("order", "the query picks in another order than `order`; leave out one of them")),
    }
}

fn order(order: DequeueOrder) -> Result<core::Order, Failure> {
    Ok(match order {
        DequeueOrder::Oldest => core::Order::Oldest,
        DequeueOrder::Priority => core::Order::Priority,
        DequeueOrder::Random => core::Order::Random,
        DequeueOrder::LongestIdle => core::Order::LongestIdle,
        DequeueOrder::RoundRobin(round_robin) => {
            let bytes = willow_model::limits::CURSOR_NAME_BYTES;
            if !(1..=bytes).contains(&round_robin.cursor.len()) {
                return Err(out_of_bounds("order.round_robin.cursor", &format!("1 to {bytes} bytes")));
            }
            chosen_name(&round_robin.cursor, "order.round_robin.cursor")?;
            core::Order::RoundRobin { cursor: round_robin.cursor.into() }
        }
        DequeueOrder::OrderBy(keys) => {
            let most = willow_model::limits::QUERY_ORDER_KEYS;
            if !(1..=most).contains(&keys.len()) {
                return Err(out_of_bounds("order.order_by", &format!("1 to {most} keys")));
            }
            let keys = keys.into_iter().enumerate().map(|(at, by)| order_by(by, at));
            core::Order::By(keys.collect::<Result<_, _>>()?)
        }
        DequeueOrder::Fair(Fair { key, weights }) => {
            let key = order_key(key, "order.fair")?;
            core::Order::fair(key, weights.into_iter().map(|of| (of.value, of.weight)).collect())
        }
    })
}

fn order_by(by: wire::OrderBy, at: usize) -> Result<OrderBy, Failure> {
    Ok(OrderBy {
        key: order_key(by.key, &format!("order.order_by[{at}].key"))?,
        direction: by.direction,
        missing: by.missing,
    })
}

fn tolerate(toleration: Toleration, at: usize) -> Result<core::Toleration, Failure> {
    let field = |name: &str| format!("tolerations[{at}].{name}");
    let operator = match (toleration.operator, toleration.value) {
        (TolerationOperator::Exists, None) => core::TolerationOperator::Exists,
        (TolerationOperator::Exists, Some(_)) => {
            return Err(misplaced(&field("value"), "`Exists` cannot have a value; use `Equal`"));
        }
        (TolerationOperator::Equal, value) => core::TolerationOperator::Equal(value.unwrap_or_default().into()),
    };
    if toleration.key.is_none() && operator != core::TolerationOperator::Exists {
        return Err(misplaced(&field("key"), "give a key, or `\"operator\": \"Exists\"` to tolerate every key"));
    }
    Ok(core::Toleration { key: toleration.key.map(Into::into), operator, effect: toleration.effect })
}
