//! What a queue did lately.

use willow_api::{QueryInput, history::CountHistoryRequest};
use willow_core::queue::{GetActivity, QueryHistory};
use willow_model::fields;

use crate::{
    access::{Allowed, QueuesRead},
    convert::{self, history as to},
    extract::{Args, Body, Named, Parameters},
    reply::{self, HandlerResult},
    routes::{ReadParams, paging},
};

pub(crate) async fn query_history(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::HISTORY)?;
    let mut entries = app.read(QueryHistory { queue, query }, params.consistency).await?;
    super::payloads::outputs(&app, entries.items.iter_mut().map(|view| &mut view.entry).collect()).await;
    Ok(paging::page(app.is_restricted(), entries, to::entry))
}

pub(crate) async fn count_history(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<CountHistoryRequest>,
) -> HandlerResult {
    let count = to::count(queue, body.value)?;
    let keys = count.group_by.clone();
    Ok(reply::json(&to::counts(&keys, app.read(count, params.consistency).await?)))
}

pub(crate) async fn get_activity(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    Ok(reply::json(&to::activity(&app.read(GetActivity { queue }, params.consistency).await?)))
}
