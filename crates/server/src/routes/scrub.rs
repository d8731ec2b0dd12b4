//! Removes deleted data from the disks of all nodes, and reports how far they are.

use http::StatusCode;
use willow_api::scrub::{NodeScrub, Scrub};
use willow_node::ScrubStatus;

use super::cluster::NoParams;
use crate::{
    access::{Allowed, ClusterManage, ClusterRead, InCluster},
    caller::Caller,
    convert::refusal,
    extract::Parameters,
    reply::{self, HandlerResult},
};

pub(crate) async fn get_scrub(app: Allowed<ClusterRead, InCluster>, _: Parameters<NoParams>) -> HandlerResult {
    let status = app.backend.node().scrub_status().await.map_err(refusal::read_error)?;
    Ok(reply::json(&view(status)))
}

pub(crate) async fn start_scrub(
    app: Allowed<ClusterManage, InCluster>,
    _: Parameters<NoParams>,
    _: Caller,
) -> HandlerResult {
    let node = app.backend.node();
    // A second scrub does no harm, so a retry needs no request id.
    let requested = node.request_scrub(None, true).await.map_err(|error| refusal::propose_error(error, true))?;
    let status = node.scrub_status().await.map_err(refusal::read_error)?;
    Ok(reply::json_with(StatusCode::ACCEPTED, &view(ScrubStatus { requested, starts_in_ms: None, ..status })))
}

pub(crate) fn view(status: ScrubStatus) -> Scrub {
    let done = status.done();
    let nodes =
        status.nodes.into_iter().map(|it| NodeScrub { node: it.node.0, done: it.done, waits_for: it.waits_for });
    Scrub { requested: status.requested, done, starts_in_ms: status.starts_in_ms, nodes: nodes.collect() }
}
