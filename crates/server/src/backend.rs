//! The node, as the server sees it. Tests put something before it that lets calls fail.

use std::{future::Future, ops::Deref, pin::Pin};

use willow_api::Consistency;
use willow_core::{Command, ReadReply, Refusal, RequestId, SpaceNumber, space_list::SpaceRecord};
use willow_node::{
    Caller, ClusterError, ClusterStatus, GroupId, Health, Node, NodeId, NodeState, NodeStatus, ProposeError, Proposed,
    ReadError, SpaceRead,
};

/// A boxed future, for a trait that is used as an object.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A node, or something in front of one. All other methods are those of the node itself.
pub(crate) trait Backend: std::fmt::Debug + Send + Sync + 'static {
    fn node(&self) -> &Node;

    /// See [`Node::propose_in`].
    fn propose(
        &self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        from: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        self.node().propose_in(space, command, request_id, from)
    }

    /// See [`Node::read_in`].
    fn read(&self, read: SpaceRead) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        self.node().read_in(read)
    }

    /// See [`Node::directory_now_ms`].
    fn now_ms(&self) -> u64 {
        self.node().directory_now_ms()
    }

    /// See [`Node::has_new_directory`].
    fn has_new_directory(&self) -> bool {
        self.node().has_new_directory()
    }

    /// See [`Node::catch_up_on_rights`].
    fn catch_up_on_rights(&self, is_stale_read: bool) -> BoxFuture<'_, Result<(), ReadError>> {
        self.node().catch_up_on_rights(is_stale_read)
    }

    /// See [`Node::spaces`] and [`Node::spaces_stale`]. Without the hidden spaces of partitions.
    fn spaces(&self, consistency: Consistency) -> BoxFuture<'_, Result<Vec<SpaceRecord>, ReadError>> {
        Box::pin(async move {
            let mut spaces = match consistency {
                Consistency::Linearizable => self.node().spaces().await?,
                Consistency::Stale => self.node().spaces_stale().await,
            };
            spaces.retain(|space| space.partition_of().is_none());
            Ok(spaces)
        })
    }

    /// See [`Node::delete_space`], and [`Node::delete_lost_space`] for `force`.
    fn delete_space(
        &self,
        name: &str,
        force: bool,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        match force {
            true => self.node().delete_lost_space(name, request_id),
            false => self.node().delete_space(name, request_id),
        }
    }

    /// See [`Node::health`].
    fn health(&self) -> Health {
        self.node().health()
    }

    /// See [`Node::status`]. The node that responds is always in it.
    fn status(&self) -> BoxFuture<'_, Result<ClusterStatus, ReadError>> {
        Box::pin(async move {
            let mut status = self.node().status().await?;
            if !status.nodes.iter().any(|node| node.id == status.answered_by) {
                // Its catalogue does not contain it yet, or no longer does.
                let (peer_addr, client_url) = (String::new(), String::new());
                let (id, report) = (status.answered_by, Ok(self.node().report()));
                status.nodes.push(NodeStatus {
                    id,
                    peer_addr,
                    client_url,
                    state: NodeState::Active,
                    zone: None,
                    round_trip_ms: None,
                    report,
                });
            }
            Ok(status)
        })
    }

    /// See [`Node::remove_node`].
    fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<NodeState, ClusterError>> {
        self.node().remove_node(node)
    }

    /// See [`Node::transfer_leader`].
    fn transfer_leader(&self, group: GroupId, to: NodeId) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.node().transfer_leader(group, to)
    }
}

impl Backend for Node {
    fn node(&self) -> &Node {
        self
    }
}

impl Deref for dyn Backend {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.node()
    }
}
