//! Keeps a client that has seen a restored cluster from using the one that it replaces.
//!
//! ```text
//!  restored cluster ── Willow-Cluster: ID ──► client ── Willow-Cluster: ID ──► old cluster ──► CLUSTER_REPLACED
//! ```
//! A cluster that was never restored sends no header, so its calls pay only for one lookup.

use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue};
use willow_api::{ErrorCode, Id, Problem, cluster::CLUSTER_HEADER};
use willow_node::{Node, restore_time_ms};

use crate::reply::Failure;

const WILLOW_CLUSTER: HeaderName = HeaderName::from_static(CLUSTER_HEADER);

/// Refuses a client that has seen a successor of this cluster. Any client can send the header, so it affects only its own request.
pub(super) fn check(node: &Node, headers: &HeaderMap) -> Result<(), Failure> {
    let Some(value) = headers.get(WILLOW_CLUSTER) else { return Ok(()) };
    let Some(seen) = value.to_str().ok().and_then(|text| text.parse::<Id>().ok()) else {
        let detail =
            "it is not the id of a cluster; send the value of the response header with this name, or leave it out";
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).at("Willow-Cluster").into());
    };
    if !node.is_replaced_by(seen) {
        return Ok(());
    }
    let is_ahead = restore_time_ms(seen).is_some_and(|time_ms| time_ms > node.wall_clock_ms());
    let clock =
        if is_ahead { " Its restore time is in the future, so its clock or that of this server is wrong." } else { "" };
    let detail = format!(
        "this client has used cluster {seen}, which was restored from a backup and replaces the cluster of this server.{clock} Use \
         its servers. If it was only a trial, restart the client without its addresses. If this cluster was meant to replace it, \
         restore again with --unfence {seen}, so that fencing tokens keep increasing"
    );
    Err(Problem::new(ErrorCode::ClusterReplaced, detail).into())
}

/// Names the cluster in a response, if it was restored.
pub(super) fn announce(node: &Node, response: &mut Response) {
    if let Some(Ok(id)) = node.restored_cluster().map(|id| HeaderValue::try_from(id.to_string())) {
        response.headers_mut().insert(WILLOW_CLUSTER, id);
    }
}
