//! Asks all nodes for their reports, from which [`crate::cluster::availability`] derives the state of each group.
//!
//! A survey runs only on request. The readiness probe cannot wait for one, so a leader of group 1 whose commits have stalled
//! tells the other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use willow_core::catalogue::{GroupState, NodeRecord, NodeState};

use super::{Inner, Node};
use crate::cluster::availability::{self, Listed};
use crate::cluster::{ClusterStatus, NodeReport, NodeStatus, Survey};
use crate::group::leader::Leader;
use crate::net::wire::Call;
use crate::status::stats::load;
use crate::{GroupId, NodeId, ReadError};

/// Every client of a partitioned space asks for the leaders, so a survey is reused for this time, in ms.
const REUSED_MS: u64 = 500;
/// How long a node believes that its leader is stalled, in ms. The leader repeats it at each of its checks.
const STALL_VALID_MS: u64 = 2_000;

/// What a node remembers of the state of the others.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    /// It is locked during a survey, so that concurrent requests share one.
    last: tokio::sync::Mutex<Option<LastSurvey>>,
    /// The leader of group 1 that has reported a stall, and until when this counts.
    stalled_leader: Mutex<Option<(NodeId, u64)>>,
}

#[derive(Debug)]
struct LastSurvey {
    survey: Arc<Survey>,
    finished_ms: u64,
    /// The last entry of the catalogue at its start.
    catalogue_index: u64,
}

impl Node {
    /// The state of the cluster, with a report of every node that answers within a second. It includes the nodes that
    /// this node knows.
    ///
    /// [`ReadError::Removed`] if this node was removed, because what it knows of the cluster is old.
    pub fn status(&self) -> BoxFuture<'_, Result<ClusterStatus, ReadError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let (Survey { nodes, groups }, mut problems) = futures_util::join!(inner.survey(), inner.all_problems());
            if inner.peers.is_removed() {
                return Err(ReadError::Removed);
            }
            problems.extend(availability::problems(&groups));
            let warnings = inner.zone_risks().warnings();
            Ok(ClusterStatus {
                cluster: inner.peers.cluster(),
                answered_by: inner.id,
                nodes,
                groups,
                problems,
                warnings,
            })
        })
    }

    /// The nodes and groups as in [`Node::status`], but possibly from half a second ago. It needs no leader, and wakes no group.
    pub fn survey(&self) -> BoxFuture<'_, Arc<Survey>> {
        Box::pin(async move {
            let catalogue = &self.inner.catalogue;
            let catalogue_index = || load(&catalogue.replica.stats.applied_index);
            let (asked_ms, asked_index) = (catalogue.clock.monotonic_ms(), catalogue_index());
            let mut last = self.inner.surveys.last.lock().await;
            let is_recent = |last: &&LastSurvey| {
                asked_ms < last.finished_ms.saturating_add(REUSED_MS) && asked_index <= last.catalogue_index
            };
            if let Some(last) = last.as_ref().filter(is_recent) {
                return Arc::clone(&last.survey);
            }
            let catalogue_index = catalogue_index();
            let survey = Arc::new(self.inner.survey().await);
            let finished_ms = catalogue.clock.monotonic_ms();
            *last = Some(LastSurvey { survey: Arc::clone(&survey), finished_ms, catalogue_index });
            survey
        })
    }
}

impl Inner {
    pub(super) async fn survey(&self) -> Survey {
        let members = self.records().into_iter().filter(|record| record.state != NodeState::Removed);
        let nodes = join_all(members.map(|record| self.node_status(record))).await;
        let answered = nodes.iter().filter_map(|node| Some((node.id, node.report.as_ref().ok()?)));
        let mut reports: BTreeMap<NodeId, &NodeReport> = answered.collect();
        // A catalogue that is new or in repair may lack this node.
        let own = (!reports.contains_key(&self.id)).then(|| self.report());
        reports.extend(own.iter().map(|report| (self.id, report)));
        let groups = availability::derive(self.listed_for(&nodes, &reports), &reports);
        Survey { nodes, groups }
    }

    async fn node_status(&self, record: NodeRecord) -> NodeStatus {
        let NodeRecord { node, facts, state, .. } = record;
        let report = self.report_of(NodeId(node)).await;
        // Without a leader, the catalogue may have an old address.
        let peer_addr = self.peers.address(NodeId(node)).unwrap_or_else(|| facts.peer_addr.into());
        let (id, links) = (NodeId(node), &self.peers.links);
        let zone = Some(facts.zone.into_string()).filter(|zone| !zone.is_empty());
        let round_trip_ms = links.answers(id).then(|| links.round_trip_ms([id]));
        NodeStatus { id, peer_addr, client_url: facts.client_url.into(), state, zone, round_trip_ms, report }
    }

    /// The groups in the catalogue, and those of the reports that it does not know yet.
    fn listed_for(&self, nodes: &[NodeStatus], reports: &BTreeMap<NodeId, &NodeReport>) -> Listed {
        self.catalogue.replica.blocking_read(|state| {
            let (catalogue, spaces) = (state.machine.catalogue(), state.machine.space_list());
            let records = catalogue.groups().filter(|record| record.state != GroupState::Removed);
            let mut groups: BTreeMap<_, _> =
                records.map(|record| (GroupId(record.group), Some(record.clone()))).collect();
            for replica in reports.values().flat_map(|report| &report.groups) {
                if !groups.contains_key(&replica.group) && !catalogue.is_group_removed(replica.group.0) {
                    groups.insert(replica.group, None);
                }
            }
            let spaces = spaces.iter().map(|space| (GroupId(space.moving_to.unwrap_or(space.group)), space));
            let isolated = spaces.filter(|(group, _)| *group > GroupId::DATA);
            let spaces = isolated.map(|(group, space)| (group, space.clone())).collect();
            Listed { nodes: nodes.iter().map(|node| node.id).collect(), groups, spaces }
        })
    }

    /// Tells the other nodes if this one leads group 1, and cannot commit. They still hear its heartbeats.
    pub(super) fn report_stall(&self) {
        if self.data.progress_watch.lock().is_stalled() {
            self.broadcast(&Call::Stalled);
        }
    }

    /// Answers [`Call::Stalled`].
    pub(super) fn note_stall(&self, leader: NodeId) {
        if self.data.leader.get() == Leader::OtherNode(leader) {
            let until_ms = self.catalogue.clock.monotonic_ms().saturating_add(STALL_VALID_MS);
            *self.surveys.stalled_leader.lock() = Some((leader, until_ms));
        }
    }

    /// Whether the leader of group 1 cannot commit with the other voters.
    pub(super) fn is_data_stalled(&self) -> bool {
        match self.data.leader.get() {
            Leader::ThisNode => !self.data.leader.is_this_node_alone() && self.data.progress_watch.lock().is_stalled(),
            Leader::OtherNode(leader) => {
                let stalled = *self.surveys.stalled_leader.lock();
                stalled.is_some_and(|(node, until_ms)| node == leader && self.catalogue.clock.monotonic_ms() < until_ms)
            }
            Leader::Unknown => false,
        }
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
