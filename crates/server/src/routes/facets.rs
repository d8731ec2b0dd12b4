//! Which keys the matches of a query have, and the most frequent values of each key.

use willow_api::facets::FacetsRequest;
use willow_core::facets::FacetsOf;
use willow_model::fields::{self, Fields};

use super::ReadParams;
use crate::{
    access::{Allowed, LimitsRead, LocksRead, QueuesRead},
    convert::facets as to,
    extract::{Args, Body, Named, Parameters},
    reply::{self, HandlerResult},
    space::InSpace,
    views::queue_lists,
};

async fn answer(
    app: &InSpace,
    of: FacetsOf,
    body: Body<FacetsRequest>,
    fields: &Fields,
    params: ReadParams,
) -> HandlerResult {
    let find = to::find(of, body.value, fields)?;
    // If the server ends, the read fails anyway.
    let _turn = app.facet_turns.acquire().await;
    let facets = match find.of {
        FacetsOf::Queues => queue_lists::facets(app, find, params.consistency).await?,
        _ => app.read(find, params.consistency).await?,
    };
    Ok(reply::json(&to::reply(facets)))
}

pub(crate) async fn find_lock_facets(
    app: Allowed<LocksRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Locks, body, &fields::LOCKS, params).await
}

pub(crate) async fn find_rule_facets(
    app: Allowed<LimitsRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Rules, body, &fields::RULES, params).await
}

pub(crate) async fn find_counter_facets(
    app: Allowed<LimitsRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Counters, body, &fields::COUNTERS, params).await
}

pub(crate) async fn find_queue_facets(
    app: Allowed<QueuesRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Queues, body, &fields::QUEUES, params).await
}

pub(crate) async fn find_channel_facets(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Channels(queue), body, &fields::CHANNELS, params).await
}

pub(crate) async fn find_item_facets(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::Items(queue), body, &fields::ITEMS, params).await
}

pub(crate) async fn find_dead_letter_facets(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<FacetsRequest>,
) -> HandlerResult {
    answer(&app, FacetsOf::DeadLetters(queue), body, &fields::DEAD_LETTERS, params).await
}
