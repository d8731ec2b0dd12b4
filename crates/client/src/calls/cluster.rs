//! Calls about the cluster itself.

use http::Method;
use willow_api::cluster::{Cluster, LeaderReply, LeavingReply, TransferLeaderRequest};

use crate::{Client, Error, transport::Call};

impl Client {
    /// The nodes and groups of the cluster, as the responding node sees them.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cluster(&self) -> Result<Cluster, Error> {
        self.read(Call::new(Method::GET, "/v1/cluster".into())).await
    }

    /// Removes a node from the cluster. The node may be down.
    ///
    /// # Errors
    /// `NODE_NOT_FOUND`, `LAST_NODE`. For others, see [`Error`].
    pub async fn remove_node(&self, node: u64) -> Result<LeavingReply, Error> {
        self.change(Call::new(Method::DELETE, format!("/v1/cluster/nodes/{node}")), None).await
    }

    /// Restarts a group that has lost its majority for good, from its newest intact replica. Changes that this replica lacks are
    /// lost. Returns when the new group serves, which can take minutes.
    ///
    /// # Errors
    /// `CANNOT_RESTART` if the group has a majority, or no suitable replica. For others, see [`Error`].
    pub async fn restart_group(&self, group: u32) -> Result<willow_api::cluster::RestartedGroup, Error> {
        let call = Call::new(Method::POST, format!("/v1/cluster/groups/{group}/restart"));
        self.read(Call { wait: std::time::Duration::from_secs(30 * 60), ..call }).await
    }

    /// Makes a node the leader of a group. Returns when it leads.
    ///
    /// # Errors
    /// `CANNOT_LEAD` if the node does not vote. For others, see [`Error`].
    pub async fn transfer_leader(&self, group: u32, node: u64) -> Result<LeaderReply, Error> {
        let call = Call::new(Method::POST, format!("/v1/cluster/groups/{group}/transfer-leader"));
        self.change(call.json(&TransferLeaderRequest { node })?, None).await
    }
}
