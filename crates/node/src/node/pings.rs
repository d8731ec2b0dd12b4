//! Pings the other nodes: see [`crate::net::links`].

use std::sync::Arc;
use std::time::Duration;

use willow_core::catalogue::NodeState;

use super::Inner;
use crate::net::links::Pong;
use crate::net::peers::CallError;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, Refused};
use crate::{GroupId, Health, NodeId};

/// The pause between two pings, in ms.
pub(super) const PING_MS: u64 = 500;
/// A node that takes longer counts as unreachable.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

impl Inner {
    /// Pings each node in a task of its own, so that one that does not answer delays no other.
    pub(super) fn ping_nodes(self: &Arc<Self>) {
        for node in self.peers.links.start_pings(&self.other_nodes().collect()) {
            let this = Arc::downgrade(self);
            let (peers, clock) = (Arc::clone(&self.peers), Arc::clone(&self.config.clock));
            drop(self.tasks.spawn(Box::pin(async move {
                let sent_ms = clock.monotonic_ms();
                let answer = peers.call_within(PING_TIMEOUT, node, GroupId::CATALOGUE, Lane::Urgent, Call::Ping).await;
                let took_ms = clock.monotonic_ms().saturating_sub(sent_ms);
                match answer {
                    Ok(Answer::Pong(pong)) => {
                        peers.links.answered(node, took_ms, Some(pong.clone()));
                        this.upgrade().inspect(|this| this.note_known_access(node, &pong));
                    }
                    // An older version does not know this call.
                    Err(CallError::Refused(Refused::Malformed(_))) => peers.links.answered(node, took_ms, None),
                    _ => peers.links.failed(node, clock.monotonic_ms()),
                }
            })));
        }
    }

    pub(super) fn other_nodes(&self) -> impl Iterator<Item = NodeId> {
        let members = self.records().into_iter().filter(|record| record.state != NodeState::Removed);
        members.map(|record| NodeId(record.node)).filter(|node| *node != self.id)
    }

    /// Answers [`Call::Ping`].
    pub(super) fn pong(&self) -> Pong {
        let may_lead = self.health() == Health::Ready && self.repair_watch.groups() == 0;
        Pong { may_lead, distances: self.peers.links.distances(), access: self.known_access() }
    }
}
