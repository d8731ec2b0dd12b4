//! Finished items.

use willow_api::{Consistency, ErrorCode, Id, Problem, QueryInput};
use willow_core::{
    limiter::Selector,
    queue::{FinishedView, GetFinishedItem, GetJob, ItemView, NewItem, QueryFinishedItems, QueryJobs},
};
use willow_model::{Key, Revision, fields};
use willow_query::{Filter, Op, Query};

use super::{
    items::{DataParams, add_copy},
    payloads,
};
use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    caller::Caller,
    convert::{self, finished as to},
    extract::{Args, Body, Named, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::{ReadParams, paging},
    space::InSpace,
};

/// Returns for each item why something of it cannot be read.
async fn load(app: &InSpace, views: &mut [FinishedView]) -> Vec<Option<String>> {
    let outputs = views.iter_mut().filter_map(|view| view.ending.output.as_mut()).collect();
    payloads::outputs(app, outputs).await;
    let items = views.iter_mut().map(|view| &mut view.item).collect();
    payloads::load_views(app, items).await
}

async fn find(
    app: &InSpace,
    queue: Selector,
    item: Id,
    consistency: Consistency,
) -> Result<(FinishedView, Option<String>), Failure> {
    let mut view = match app.read(GetFinishedItem { queue, item, within: Filter::all() }, consistency).await {
        Err(failure) if failure.0.code == ErrorCode::ItemNotFound => {
            let detail = "no such finished item: it is unfinished, a dead letter, was cancelled, or is no longer kept";
            let advice = "a queue keeps their data for its `keep_results_ms`; `GET /v1/queues/{queue}/jobs/{item}` finds any job";
            return Err(Problem::new(ErrorCode::ItemNotFound, detail).advise(advice).into());
        }
        found => found?,
    };
    let error = load(app, std::slice::from_mut(&mut view)).await.pop().flatten();
    Ok((view, error))
}

pub(crate) async fn get_finished_item(
    app: Allowed<QueuesRead>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let (view, error) = find(&app, queue, item, params.consistency).await?;
    Ok(reply::json(&to::finished(view, error)))
}

pub(crate) async fn query_finished_items(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<DataParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::FINISHED_ITEMS)?;
    let mut page = app.read(QueryFinishedItems { queue, query, with_data: params.data }, params.consistency).await?;
    let mut errors = load(&app, &mut page.items).await.into_iter();
    Ok(paging::page(app.is_restricted(), page, |view| to::finished(view, errors.next().flatten())))
}

pub(crate) async fn rerun_item(
    app: Allowed<QueuesManage>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    caller: Caller,
) -> HandlerResult {
    let again = again(&app, &queue, item).await;
    add_copy(&app, queue, item, again, caller).await
}

/// The new item of a rerun.
async fn again(app: &InSpace, queue: &Selector, item: Id) -> Result<NewItem, Failure> {
    let (view, error) = find(app, queue.clone(), item, Consistency::Linearizable).await?;
    if let Some(error) = error.filter(|_| view.item.payload.is_some()) {
        return Err(Problem::new(ErrorCode::ItemNotFound, format!("the item cannot run again: {error}")).into());
    }
    let newest = if view.item.options.updatable { Some(check_is_newest(app, queue, &view.item).await?) } else { None };
    let mut again = to::again(view.item);
    if newest.is_some() {
        again.timing.get_or_insert_default().newest_known = newest;
    }
    Ok(again)
}

/// Refuses an updatable item whose channel has got other data since. A rerun would undo that version, or replace it while it waits.
/// Returns the newest revision with the same data.
async fn check_is_newest(app: &InSpace, queue: &Selector, item: &ItemView) -> Result<Revision, Failure> {
    let latest: Query = "order by @age_ms asc limit 100".parse().map_err(|error| Failure::unexpected(&error))?;
    let pairs = item
        .key_values
        .iter()
        .filter_map(|(key, value)| Some(Filter::term(Key::new(key).ok()?, Op::Eq(value.to_value()))));
    let query = Query { filter: Filter::and(pairs), ..latest };
    let jobs = app.read(QueryJobs { queue: queue.clone(), query, with_data: false }, Consistency::Linearizable).await?;
    let newer = jobs
        .items
        .into_iter()
        .map(|job| job.item)
        .filter(|it| it.channel == item.channel && it.revision > item.revision);
    let Some(newest) = newer.max_by_key(|it| it.revision) else { return Ok(item.revision) };
    let data_of =
        |item| app.read(GetJob { queue: queue.clone(), item, within: Filter::all() }, Consistency::Linearizable);
    let (old, new) = (data_of(item.id).await?.item, data_of(newest.id).await?.item);
    if (old.data, old.payload) == (new.data, new.payload) {
        return Ok(newest.revision);
    }
    let detail = format!("the item {} is a newer version; to go back to the old data, enqueue it", newest.id);
    Err(Problem::new(ErrorCode::RevisionMismatch, detail).into())
}
