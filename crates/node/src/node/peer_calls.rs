//! Answers the calls of other nodes.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use willow_core::Machine;
use willow_core::catalogue::{self, AddNode, NodeFacts, NodeState};
use willow_model::bugs::{self, Bug};

use super::Inner;
use crate::net::transport::Service;
use crate::net::wire::{self, Answer, Call, Hello, Joined, Refused, Request};
use crate::runtime::tasks::blocking;
use crate::{GroupId, NodeId, disk::identity};

impl Inner {
    pub(super) async fn answer(self: &Arc<Self>, request: &[u8]) -> Bytes {
        let answer = self.respond(request).await.unwrap_or_else(Answer::Refused);
        let layout = match answer {
            // The caller may be no member, and of an older version.
            Answer::Hello(_) | Answer::Joined(_) | Answer::Refused(_) => wire::layout_of(request),
            // A member may not know the version of the cluster yet. In its layout, a delivery would lose its payload.
            _ => self.peers.layout(),
        };
        wire::encode(layout, &answer)
    }

    pub(super) async fn respond(self: &Arc<Self>, request: &[u8]) -> Result<Answer, Refused> {
        let layout = wire::layout_of(request);
        let Request { cluster, from, to, group, call } = wire::decode(request)?;
        match call {
            Call::Hello => {
                return Ok(Answer::Hello(Hello { cluster: self.peers.cluster(), node: self.id.0, bootstraps: 0 }));
            }
            Call::Join { identity, facts } => return Ok(Answer::Joined(self.add_node(identity, facts).await)),
            _ => {}
        }
        if let Some(answer) = self.apply_fence(cluster, from, &call) {
            return answer;
        }
        self.check_addressee(cluster, from, to, &call)?;
        let is_removed =
            |machine: &Machine| machine.catalogue().node(from).is_some_and(|record| record.state == NodeState::Removed);
        if self.catalogue.replica.blocking_read(|state| is_removed(&state.machine)) {
            return Err(Refused::Removed);
        }
        self.peers.all_can_read(layout);
        match call {
            Call::Report => return Ok(Answer::Report(self.report())),
            Call::Problems => return Ok(Answer::Problems(self.problems())),
            Call::Scrub => return Ok(Answer::Scrub(self.scrub_report())),
            _ if self.has_diverged() => return Err(Refused::NotRunning),
            Call::Ping => return Ok(Answer::Pong(self.pong())),
            Call::Sleep(groups) => return Ok(Answer::Groups(self.sleep(from, &groups))),
            Call::StillLeads(groups) => return Ok(Answer::Groups(self.still_leads(&groups))),
            Call::Disk { capacity, is_fast } => {
                self.note_disk(NodeId(from), capacity, is_fast);
                return Ok(Answer::Noted);
            }
            Call::Memory(used) => {
                self.note_memory(NodeId(from), used);
                return Ok(Answer::Noted);
            }
            Call::ItemDisk { is_low, refuses_results } => {
                self.note_item_disk(NodeId(from), is_low, refuses_results);
                return Ok(Answer::Noted);
            }
            Call::Prepared { group } => {
                self.note_prepared(NodeId(from), GroupId(group));
                return Ok(Answer::Noted);
            }
            Call::Stalled => {
                self.note_stall(NodeId(from));
                return Ok(Answer::Noted);
            }
            Call::HoldMoves { backup, is_held } => return Ok(self.note_hold(backup, is_held)),
            Call::Payloads(ids) => return self.payloads.answer(ids).await,
            Call::Addresses(claims) => {
                // A node that has just failed calls no peer.
                self.learn_addresses(claims);
                if self.peers.why_unreached(NodeId(from)).is_some() {
                    self.suspect_address(NodeId(from));
                }
                return Ok(Answer::Addresses { node: self.id.0, claims: self.peers.address_claims() });
            }
            _ => {}
        }
        let group = self.group(GroupId(group)).ok_or(Refused::NoSuchGroup(group))?;
        match call {
            Call::LostEntries => self.has_lost_entries(group).await.map(|()| Answer::Noted),
            Call::LastEntry => Ok(Answer::LastEntry(self.last_entry(group.id).await)),
            Call::RestartGroup => Ok(Answer::Restarted(self.restart_here(group.id).await)),
            call => group.answer(from, call).await,
        }
    }

    /// Refuses a call that is meant for another cluster or another node.
    fn check_addressee(&self, cluster: u128, from: u64, to: u64, call: &Call) -> Result<(), Refused> {
        // A node that looks for the members of its cluster may ask any node.
        let is_for_any = to == 0 && matches!(call, Call::Addresses(_));
        if is_for_any && cluster != self.peers.cluster() {
            return Err(Refused::OtherCluster(self.peers.cluster()));
        }
        if cluster != self.peers.cluster() {
            self.wrong_node_logged.call_once(|| {
                tracing::error!("a node of another cluster expects one of its members here; check the data directory");
            });
            // A restored cluster may still be asked for votes by what is left of the old one. Only a leader proves that it works.
            let is_second = self.has_founded || matches!(call, Call::Append(_));
            if to == self.id.0 && is_second && !self.peers.has_peers() && !bugs::is_on(Bug::SecondClusterServes) {
                self.seen.is_wanted_by(cluster, self.catalogue.clock.monotonic_ms());
                self.update_outage();
            }
            return Err(Refused::OtherCluster(self.peers.cluster()));
        }
        if to != self.id.0 && !is_for_any {
            self.wrong_node_logged.call_once(|| {
                tracing::warn!(
                    "node {from} expects node {to} here, but the data directory belongs to node {}. This resolves \
                     itself if nodes have new addresses. Otherwise, check whether the directory was copied",
                    self.id
                );
            });
            return Err(Refused::OtherNode(self.id.0));
        }
        Ok(())
    }

    async fn add_node(&self, identity: u128, facts: NodeFacts) -> Result<Joined, String> {
        if let Err(reason) = self.peers.check_address(&facts.peer_addr).await {
            self.seen.is_refused(&facts.peer_addr, &reason, self.catalogue.clock.monotonic_ms());
            return Err(reason);
        }
        self.check_in_service().map_err(|outage| outage.to_string())?;
        if !self.peers.has_peers() {
            let (vfs, dir) = (Arc::clone(&self.config.vfs), self.config.data_dir.clone());
            let noted = blocking(self.tasks.as_ref(), move || identity::note_peers(vfs.as_ref(), &dir)).await;
            noted.ok_or("the data directory could not be written")?.map_err(|error| error.to_string())?;
            self.peers.note_peers();
        }
        let add = catalogue::Command::Add(AddNode { identity, facts: self.storable(facts), is_founder: false });
        let record = self.change_catalogue(add).await.map_err(|error| error.to_string())?;
        Ok(Joined { cluster: self.peers.cluster(), node: record.node })
    }
}

/// Answers the calls of other nodes, as long as the node exists.
#[derive(Debug)]
pub(super) struct NodeService(pub(super) Weak<Inner>);

impl Service for NodeService {
    fn answer(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        let node = self.0.upgrade();
        Box::pin(async move {
            match node {
                Some(node) => node.answer(&request).await,
                None => wire::encode(wire::layout_of(&request), &Answer::Refused(Refused::NotRunning)),
            }
        })
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    use openraft::AsyncRuntime;
    use openraft_rt_sim::SimRuntime;
    use willow_encoding::Layout;

    use super::*;
    use crate::testing::{Cluster, until};

    #[test]
    fn a_member_that_does_not_know_the_version_yet_gets_all_fields() {
        SimRuntime::with_seed(1).block_on(async {
            let cluster = Cluster::of(3).await;
            let node = &cluster.node(1).inner;
            until("the version has risen", || node.peers.layout() == Layout::Growing).await;
            let layout_of_answer = async |cluster: u128, call: Call| {
                let request = Request { cluster, from: 3, to: node.id.0, group: 0, call };
                wire::layout_of(&node.answer(&wire::encode(Layout::Fixed, &request)).await)
            };
            assert_eq!(layout_of_answer(node.peers.cluster(), Call::Report).await, Layout::Growing);
            assert_eq!(layout_of_answer(0, Call::Report).await, Layout::Fixed, "a stranger may be old");
            assert_eq!(layout_of_answer(0, Call::Hello).await, Layout::Fixed);
        });
    }
}
