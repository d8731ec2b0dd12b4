//! The cluster: its nodes and groups, and how they change.

use axum::{body::Body, response::Response};
use http::{HeaderValue, StatusCode, header};
use serde::Deserialize;
use willow_api::{
    Consistency, ErrorCode, Id, Problem,
    cluster::{Cluster, LeaderReply, LeavingReply, TransferLeaderRequest},
};
use willow_core::{SpaceNumber, space::GetSpace};
use willow_node::{GroupId, NodeId, SnapshotError};

use crate::{
    access::{Allowed, ClusterBackup, ClusterManage, ClusterRead, InCluster},
    caller::Caller,
    convert::{self, refusal},
    extract::{self, Args, Commas, Parameters},
    reply::{self, HandlerResult},
};

/// A call without query parameters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParams {}

pub(crate) async fn get_cluster(app: Allowed<ClusterRead, InCluster>, _: Parameters<NoParams>) -> HandlerResult {
    let mut status = app.backend.status().await.map_err(refusal::read_error)?;
    // A node that is out of service has no data to speak of, but must say what is wrong.
    let (revision, waiting) = match app.backend.outage() {
        Some(_) => (willow_model::Revision(0), 0),
        None => {
            app.read(SpaceNumber::DEFAULT, GetSpace, Consistency::Stale).await.map(|it| (it.revision, it.waiting))?
        }
    };
    let (id, answered_by) = (Id::from_u128(status.cluster), status.answered_by.0);
    let groups: Vec<_> = status.groups.iter().map(convert::cluster::group).collect();
    let (problems, warnings) = (std::mem::take(&mut status.problems), std::mem::take(&mut status.warnings));
    Ok(reply::json(&Cluster {
        id,
        answered_by,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        revision,
        waiting,
        nodes: convert::cluster::nodes(status, &groups),
        groups,
        problems,
        warnings,
    }))
}

pub(crate) async fn remove_node(
    app: Allowed<ClusterManage, InCluster>,
    Args(node): Args<u64>,
    _: Caller,
) -> HandlerResult {
    // Removing it twice is removing it once: the id of the request is not needed.
    let state = app.backend.remove_node(NodeId(node)).await.map_err(refusal::cluster_error)?;
    Ok(reply::json_with(StatusCode::ACCEPTED, &LeavingReply { node, state }))
}

pub(crate) async fn transfer_leader(
    app: Allowed<ClusterManage, InCluster>,
    Args(group): Args<u32>,
    body: extract::Body<TransferLeaderRequest>,
) -> HandlerResult {
    let (id, group) = (group, GroupId(group));
    let spaces = app.backend.spaces_stale().await;
    // Group 1 has the space `default`.
    if group != GroupId::CATALOGUE && !spaces.iter().any(|space| space.group == id) {
        let detail = format!("there is no group {group}; `willow cluster status` lists them");
        return Err(Problem::new(ErrorCode::GroupNotFound, detail).into());
    }
    let to = NodeId(body.value.node);
    app.backend.transfer_leader(group, to).await.map_err(refusal::cluster_error)?;
    Ok(reply::json(&LeaderReply { group: id, leader: to.0 }))
}

/// A backup for `willow server --restore`.
#[cfg(test)]
#[derive(utoipa::ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(super) struct BackupFile(#[allow(dead_code, reason = "only its schema is used")] Vec<u8>);

/// Query parameters of a backup.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct BackupParams {
    /// Only these spaces, separated by commas. `default` can be one of them. The default is all spaces.
    #[cfg_attr(test, param(value_type = String, example = "default"))]
    spaces: Commas<String>,
    /// Leave out spaces and partitions that are unavailable. The end of the file lists them as `missing`.
    allow_incomplete: bool,
}

pub(crate) async fn backup_cluster(
    app: Allowed<ClusterBackup, InCluster>,
    Parameters(params): Parameters<BackupParams>,
    _: Caller,
) -> HandlerResult {
    let backup = match params.allow_incomplete {
        true => app.backend.backup_available(params.spaces.0),
        false => app.backend.backup(params.spaces.0),
    };
    let backup = backup.await.map_err(refusal::backup_error)?;
    let parts = futures_util::stream::try_unfold(backup, |mut backup| async move {
        // An error ends the connection, so that the client sees that the file is not whole.
        let next = backup.next().await.inspect_err(|error| tracing::error!(%error, "a backup has failed"))?;
        Ok::<_, SnapshotError>(next.map(|part| (part, backup)))
    });
    let mut response = Response::new(Body::from_stream(parts));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}
