//! Taints for all channels that match a query.

use willow_api::channel::{QueryTaintsReply, TaintChannelsReply, TaintChannelsRequest};
use willow_core::queue::{FindUnknownKeys, GetQueryTaints, TaintChannels};
use willow_query::{Filter, Query};

use super::hints::unknown_keys;
use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    convert::queue as to,
    extract::{Args, Body, Named, Parameters},
    reply::{self, HandlerResult},
    routes::ReadParams,
};

pub(crate) async fn taint_channels(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<TaintChannelsRequest>,
) -> HandlerResult {
    let TaintChannelsRequest { query, taints, keep_others, remove, .. } = body.value;
    let only_removes = to::removed_taints(keep_others, &remove);
    let filter = to::taint_filter(query.as_ref())?;
    let search = FindUnknownKeys { queue: queue.clone(), query: Query::of(filter.clone()) };
    let taints = taints.into_iter().map(to::taint).collect();
    app.propose(TaintChannels { queue, filter, taints, only_removes }, body.caller).await?;
    Ok(reply::json(&TaintChannelsReply { unknown_keys: unknown_keys(&app, Some(search)).await.unwrap_or_default() }))
}

pub(crate) async fn get_query_taints(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let taints = app.read(GetQueryTaints { queue, within: Filter::all() }, params.consistency).await?;
    Ok(reply::json(&QueryTaintsReply { query_taints: taints.into_iter().map(to::query_taints).collect() }))
}
