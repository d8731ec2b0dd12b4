//! Restarts a Raft group that has lost its majority.

use willow_api::{ErrorCode, Problem, cluster::RestartedGroup};
use willow_node::{GroupId, RestartError};

use crate::{
    access::{Allowed, ClusterManage, InCluster},
    caller::Caller,
    extract::Args,
    reply::{self, HandlerResult},
};

pub(crate) async fn restart_group(
    app: Allowed<ClusterManage, InCluster>,
    Args(group): Args<u32>,
    _: Caller,
) -> HandlerResult {
    // A group is restarted at most once, because its number goes with it. So the id of the request is not needed.
    let restarted = app.backend.node().restart_group(GroupId(group)).await.map_err(|error| {
        let code = match error {
            RestartError::NoSuchGroup(_) => ErrorCode::GroupNotFound,
            RestartError::Refused(_) => ErrorCode::CannotRestart,
            RestartError::Pending(_) => ErrorCode::ChangePending,
        };
        Problem::new(code, error.to_string())
    })?;
    Ok(reply::json(&RestartedGroup { group, new_group: restarted.group.0, node: restarted.node.0 }))
}
