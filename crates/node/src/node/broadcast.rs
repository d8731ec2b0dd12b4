//! Sends a status report to all other nodes.

use std::sync::Arc;
use std::time::Duration;

use willow_core::catalogue::NodeState;

use super::Inner;
use crate::net::transport::Lane;
use crate::net::wire::Call;
use crate::{GroupId, NodeId};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Inner {
    /// Calls each other active node in the background, without retries. Reports are repeated or expire, so one may be lost.
    pub(super) fn broadcast(&self, call: &Call) {
        let others =
            self.records().into_iter().filter(|node| node.state == NodeState::Active && node.node != self.id.0);
        for node in others {
            let (peers, call) = (Arc::clone(&self.peers), call.clone());
            drop(self.tasks.spawn(Box::pin(async move {
                drop(peers.call_within(ANSWER_TIMEOUT, NodeId(node.node), GroupId::DATA, Lane::Urgent, call).await);
            })));
        }
    }
}
