//! The health of the node.

use http::StatusCode;
use willow_api::cluster::{HealthReply, HealthState};
use willow_node::Health;

use crate::{
    access::Public,
    convert::cluster::health,
    reply::{self, HandlerResult},
};

pub(crate) async fn livez(Public(app): Public) -> HandlerResult {
    let (status, reason) = health(&app.backend.health());
    Ok(reply::json(&HealthReply { status, reason }))
}

pub(crate) async fn readyz(Public(app): Public) -> HandlerResult {
    let stopping = app.stopping.is_cancelled();
    let (mut status, mut reason) = health(&if stopping { Health::Stopping } else { app.backend.health() });
    if status == HealthState::Ready && app.waits_for_administrator() {
        (status, reason) = (HealthState::Starting, Some("the cluster has no administrator yet".to_owned()));
    }
    let code = if status == HealthState::Ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok(reply::json_with(code, &HealthReply { status, reason }))
}
