//! Spaces.

use std::time::Duration;

use futures_util::{StreamExt as _, future::join_all, stream};
use http::StatusCode;
use serde::Deserialize;
use willow_api::partition::Scaling;
use willow_api::{
    Consistency,
    limiter::Limit,
    space::{CreateSpaceRequest, PatchSpaceRequest, Space, Spaces},
};
use willow_core::space_list::SpaceRecord;
use willow_core::{Command, SpaceNumber, command::ConfigureSpace, journal::AddEntry, space::GetSpace};
use willow_model::limits::PAGE_LIMIT;

use super::{changes::add_entry, paging::ListTokens};
use crate::{
    access::{Allowed, InCluster, SpaceList, SpacesManage, SpacesRead},
    app::App,
    caller::Caller,
    convert::{
        cluster::availability,
        out_of_bounds,
        refusal::{self, no_such_space},
        space as to,
    },
    extract::{Args, Body, Parameters},
    reply::{self, Failure, HandlerResult},
};

/// A response waits this long for the sizes of its spaces. Those of unreachable spaces are left out.
const SIZES_TIMEOUT: Duration = Duration::from_secs(1);
/// So many sizes are read at once.
const SIZES_AT_ONCE: usize = 32;

/// Adds the sizes to these spaces.
async fn add_sizes(app: &App, spaces: Vec<&mut Space>, consistency: Consistency) {
    let adding = stream::iter(spaces).for_each_concurrent(SIZES_AT_ONCE, |space| async move {
        if let Ok(view) = app.read(SpaceNumber(space.number), GetSpace, consistency).await {
            (space.data_bytes, space.max_bytes) = (Some(view.data_bytes), view.max_bytes);
        }
    });
    let _late = tokio::time::timeout(SIZES_TIMEOUT, adding).await;
}

/// A slow leader must not make a space look unpartitioned, or its scaling finished. So this node's own replica answers then.
async fn partitions_of(app: &App, space: SpaceNumber) -> Option<willow_node::Partitions> {
    for is_stale in [false, true] {
        if let Ok(Ok(partitions)) = tokio::time::timeout(SIZES_TIMEOUT, app.backend.partitions(space, is_stale)).await {
            return partitions;
        }
    }
    None
}

/// A space with its partitions and the progress of its move, but without its size.
pub(super) async fn describe(app: &App, record: SpaceRecord, all: &[SpaceRecord]) -> Space {
    let moved = app.backend.percent_moved(&record);
    let partitions = if record.role.is_some() { partitions_of(app, record.space).await } else { None };
    Space {
        partition_by: partitions.as_ref().map(|it| it.state.map.key.to_string()),
        partitions: partitions.as_ref().map(|it| it.state.hashed.widths().len() as u32),
        scaling: partitions.and_then(|it| it.percent_done).or(moved).map(|percent| Scaling { percent }),
        ..to::space(record, all)
    }
}

/// Refuses the names of the hidden spaces that store partitions.
pub(super) fn check_visible(name: &str) -> Result<(), Failure> {
    if name.contains('/') { Err(no_such_space(name).into()) } else { Ok(()) }
}

/// Like [`describe`], with the availability of each space.
async fn describe_all(app: &App, records: Vec<&SpaceRecord>, all: &[SpaceRecord]) -> Vec<Space> {
    let describing = join_all(records.iter().map(|record| describe(app, (*record).clone(), all)));
    let (mut spaces, survey) = tokio::join!(describing, app.backend.survey());
    for (space, record) in spaces.iter_mut().zip(records) {
        space.availability = survey.groups_of(record).map(|group| group.availability).max().map(availability);
    }
    spaces
}

/// The space with this name, without its size.
async fn find(app: &App, name: &str) -> Result<Space, Failure> {
    let spaces = app.backend.spaces(Consistency::Linearizable).await.map_err(refusal::read_error)?;
    let found = spaces.iter().filter(|space| *space.name == *name).collect();
    Ok(describe_all(app, found, &spaces).await.pop().ok_or_else(|| no_such_space(name))?)
}

pub(crate) async fn create_space(
    app: Allowed<SpacesManage, InCluster>,
    body: Body<CreateSpaceRequest>,
) -> HandlerResult {
    let request_id = body.caller.request_id;
    let created = app.backend.create_space(&body.value.name, request_id).await;
    let created = created.map_err(|error| refusal::propose_error(error, request_id.is_some()))?;
    add_entry(&app, (&created.name, created.space), AddEntry::SpaceCreated, body.caller).await;
    Ok(reply::json_with(StatusCode::CREATED, &to::space(created, &[])))
}

/// Query parameters of the list of spaces.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ListParams {
    /// The maximum number of spaces on a page. Without it, the response has all of them.
    #[cfg_attr(test, param(value_type = u32, required = false, minimum = 1, maximum = 1000))]
    limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[cfg_attr(test, param(value_type = String, required = false))]
    page_token: Option<String>,
}

pub(crate) async fn list_spaces(
    app: Allowed<SpacesRead, SpaceList>,
    Parameters(ListParams { limit, page_token }): Parameters<ListParams>,
    _: Caller,
) -> HandlerResult {
    if limit.is_some_and(|limit| !(1..=PAGE_LIMIT).contains(&limit)) {
        return Err(out_of_bounds("limit", &format!("1 to {PAGE_LIMIT}")));
    }
    let tokens = ListTokens::new(&"spaces");
    let after: Option<Box<str>> = tokens.open(page_token.as_deref())?;
    let all = app.backend.spaces(Consistency::Linearizable).await.map_err(refusal::read_error)?;
    let mut shown =
        all.iter().filter(|space| after.as_ref().is_none_or(|after| space.name > *after) && app.shows(&space.name));
    let page = shown.by_ref().take(limit.map_or(usize::MAX, |limit| limit as usize));
    let mut spaces = describe_all(&app, page.collect(), &all).await;
    let next_page_token = shown.next().and_then(|_| spaces.last()).map(|last| tokens.seal(&last.name));
    let with_sizes = spaces.iter_mut().filter(|space| app.shows_size(&space.name)).collect();
    // A linearizable read would wake every sleeping group.
    add_sizes(&app, with_sizes, Consistency::Stale).await;
    Ok(reply::json(&Spaces { spaces, next_page_token }))
}

pub(crate) async fn get_space(
    app: Allowed<SpacesRead, SpaceList>,
    Args(name): Args<String>,
    _: Caller,
) -> HandlerResult {
    if !app.shows(&name) {
        return Err(no_such_space(&name).into());
    }
    let mut space = find(&app, &name).await?;
    if app.shows_size(&name) {
        add_sizes(&app, vec![&mut space], Consistency::Linearizable).await;
    }
    Ok(reply::json(&space))
}

pub(crate) async fn patch_space(
    app: Allowed<SpacesManage, InCluster>,
    Args(name): Args<String>,
    body: Body<PatchSpaceRequest>,
) -> HandlerResult {
    let max_bytes = if let Limit::At(bytes) = body.value.max_bytes { Some(bytes) } else { None };
    let mut space = find(&app, &name).await?;
    let (number, configure) = (SpaceNumber(space.number), || Command::ConfigureSpace(ConfigureSpace { max_bytes }));
    let limit_of =
        async |space| Ok::<_, Failure>(app.read(space, GetSpace, Consistency::Linearizable).await?.max_bytes);
    // An isolated queue has a copy of the limit, which follows unless it was changed there. These come first, so a retry finds the rest.
    let old = limit_of(number).await?;
    let spaces = app.backend.spaces(Consistency::Linearizable).await.map_err(refusal::read_error)?;
    for isolated in spaces.iter().filter(|other| other.queue_from() == Some(number)) {
        if limit_of(isolated.space).await? == old {
            app.propose((&isolated.name, isolated.space), configure(), body.caller.on_the_side()).await?;
        }
    }
    app.propose((&name, number), configure(), body.caller).await?;
    add_sizes(&app, vec![&mut space], Consistency::Linearizable).await;
    Ok(reply::json(&Space { max_bytes, ..space }))
}

/// Query parameters of the deletion of a space.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct DeleteParams {
    /// Delete the space even if nodes that store it are lost, or give up a lost partition. If they are running but unreachable, they may still serve callers of
    /// the deleted space for some time.
    #[cfg_attr(test, param(required = false))]
    force: bool,
}

pub(crate) async fn delete_space(
    app: Allowed<SpacesManage, InCluster>,
    Args(name): Args<String>,
    Parameters(DeleteParams { force }): Parameters<DeleteParams>,
    caller: Caller,
) -> HandlerResult {
    let deleted = app.backend.delete_space(&name, force, caller.request_id).await;
    let deleted = deleted.map_err(|error| refusal::propose_error(error, caller.request_id.is_some()))?;
    if let (Some(home), Some((home_name, index))) = (deleted.partition_of(), name.split_once('/')) {
        let entry = AddEntry::PartitionsChanged(format!("partition {index} was given up").into());
        add_entry(&app, (home_name, home), entry, caller).await;
    }
    Ok(reply::json_with(StatusCode::ACCEPTED, &to::space(deleted, &[])))
}
