//! Moves the leadership of a group to another node.

use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::catalogue::NodeState;

use super::{Inner, Node, REPORT_TIMEOUT, TRANSFER_MS};
use crate::cluster::{ClusterError, NodeReport};
use crate::group::leader::Leader;
use crate::net::transport::Lane;
use crate::net::wire::Call;
use crate::runtime::tasks::timeout;
use crate::{GroupId, NodeId};

/// How often a node that does not have the group looks whether the leadership has moved, in ms.
const TRANSFER_PAUSE_MS: u64 = 100;

impl Node {
    /// Makes `to` the leader of `group`, and waits until it is.
    ///
    /// If `to` cannot lead, does not answer, or does not lead within five seconds.
    pub fn transfer_leader(&self, group: GroupId, to: NodeId) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(self.inner.transfer_leader(group, to))
    }
}

impl Inner {
    /// See [`Node::transfer_leader`].
    pub(super) async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ClusterError> {
        match self.records().iter().find(|record| record.node == to.0) {
            None => return Err(ClusterError::NoSuchNode(to)),
            Some(record) if record.state != NodeState::Active => return Err(ClusterError::CannotLead(to)),
            Some(_) => {}
        }
        // If only other nodes have the group, one of them must ask its leader.
        let Some(group) = self.group(group) else { return self.transfer_leader_elsewhere(group, to).await };
        let (voters, now_ms) = (group.consensus.membership().voters, group.clock.monotonic_ms());
        let disks = &self.peers.disks;
        if !voters.contains(&to) || disks.of(to, now_ms) < disks.of_most(&voters, now_ms) {
            return Err(ClusterError::CannotLead(to));
        }
        // While a leader hands over, it accepts no commands. So the other node must be reachable.
        if let Err(reason) = self.report_of(to).await {
            return Err(ClusterError::NoAnswer(to, reason));
        }
        let transferred = async {
            loop {
                let leader = group.leader.get();
                match leader {
                    Leader::OtherNode(node) if node == to => return,
                    Leader::ThisNode if self.id == to => return,
                    Leader::ThisNode => drop(group.consensus.transfer(to).await),
                    Leader::OtherNode(node) => {
                        let call = Call::Lead { node: to.0 };
                        drop(self.peers.call_within(REPORT_TIMEOUT, node, group.id, Lane::Client, call).await);
                    }
                    Leader::Unknown => {}
                }
                let moved = timeout(self.tasks.as_ref(), REPORT_TIMEOUT, group.leader.changed_from(leader));
                let _moved = moved.await;
            }
        };
        let limit = Duration::from_millis(TRANSFER_MS);
        timeout(self.tasks.as_ref(), limit, transferred).await.ok_or(ClusterError::Slow(TRANSFER_MS))
    }

    /// Asks the leader of a group that this node does not have, until `to` leads.
    async fn transfer_leader_elsewhere(&self, group: GroupId, to: NodeId) -> Result<(), ClusterError> {
        for _ in 0..TRANSFER_MS / TRANSFER_PAUSE_MS {
            let role = |report: &NodeReport| report.groups.iter().find(|it| it.group == group).map(|it| it.leader);
            let leader = match self.report_of(to).await {
                Err(reason) => return Err(ClusterError::NoAnswer(to, reason)),
                Ok(report) => role(&report).ok_or(ClusterError::CannotLead(to))?,
            };
            match leader {
                Some(leader) if leader == to => return Ok(()),
                Some(leader) => {
                    let call = Call::Lead { node: to.0 };
                    drop(self.peers.call_within(REPORT_TIMEOUT, leader, group, Lane::Client, call).await);
                }
                None => {}
            }
            self.tasks.sleep(Duration::from_millis(TRANSFER_PAUSE_MS)).await;
        }
        Err(ClusterError::Slow(TRANSFER_MS))
    }
}
