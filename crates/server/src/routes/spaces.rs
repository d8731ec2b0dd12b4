//! Spaces.

use http::StatusCode;
use serde::Deserialize;
use willow_api::{
    Consistency,
    space::{CreateSpaceRequest, Spaces},
};
use willow_core::journal::AddEntry;

use super::changes::add_entry;
use crate::{
    access::{Allowed, InCluster, SpaceList, SpacesManage, SpacesRead},
    caller::Caller,
    convert::{
        refusal::{self, no_such_space},
        space as to,
    },
    extract::{Args, Body, Parameters},
    reply::{self, HandlerResult},
};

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

pub(crate) async fn list_spaces(app: Allowed<SpacesRead, SpaceList>, _: Caller) -> HandlerResult {
    let spaces = app.backend.spaces(Consistency::Linearizable).await.map_err(refusal::read_error)?;
    let shown = spaces.iter().filter(|space| app.shows(&space.name)).cloned();
    Ok(reply::json(&Spaces { spaces: shown.map(|space| to::space(space, &spaces)).collect() }))
}

pub(crate) async fn get_space(
    app: Allowed<SpacesRead, SpaceList>,
    Args(name): Args<String>,
    _: Caller,
) -> HandlerResult {
    let spaces = app.backend.spaces(Consistency::Linearizable).await.map_err(refusal::read_error)?;
    let found = spaces
        .iter()
        .find(|space| *space.name == *name && app.shows(&name))
        .cloned()
        .ok_or_else(|| no_such_space(&name))?;
    Ok(reply::json(&to::space(found, &spaces)))
}

/// Query parameters of the deletion of a space.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct DeleteParams {
    /// Delete the space even if its nodes are lost. If they are running but unreachable, they may still serve callers of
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
    Ok(reply::json_with(StatusCode::ACCEPTED, &to::space(deleted, &[])))
}
