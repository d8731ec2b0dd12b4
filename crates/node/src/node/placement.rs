//! Keeps groups spread over the zones, and rebuilds the replicas of nodes that stay away: see [`crate::membership::placement`].
//! The node that leads the catalogue does this. The leaders of groups 0 and 1 choose their voters by the same rule.

use std::collections::BTreeMap;

use willow_core::catalogue::{self, GroupCommand, GroupRecord, GroupState, NodeState};
use willow_core::version::Feature;
use willow_model::bugs::{self, Bug};

use super::Inner;
use crate::membership::balance::AT_ONCE;
use crate::membership::placement::Placement;
use crate::status::disks::DiskState;
use crate::status::zone_risks::{PlacedGroup, ZoneRisks};
use crate::{GroupId, NodeId};

impl Inner {
    /// See the module.
    pub(super) async fn keep_placement(&self) {
        if !self.catalogue.leader.is_this_node() {
            return;
        }
        self.note_away_nodes().await;
        let groups: Vec<GroupRecord> =
            self.catalogue.replica.blocking_read(|state| state.machine.catalogue().groups().cloned().collect());
        let mut placement = self.placement();
        // Each move copies a whole group, so only a few run at once.
        let mut moving = groups.iter().filter(|group| placement.is_moving(group)).count();
        for group in groups {
            if moving >= AT_ONCE {
                return;
            }
            // An operator may have chosen its nodes during the last change.
            let is_current = || self.group_record(GroupId(group.group)).as_ref() == Some(&group);
            let Some(nodes) = placement.correction(&group).filter(|_| is_current()) else { continue };
            tracing::info!(group = group.group, from = ?group.nodes, to = ?nodes, "moving replicas, so that the group survives failures");
            if let Err(error) = self.change_group(GroupCommand::Place { group: group.group, nodes, pin: false }).await {
                return tracing::debug!(group = group.group, %error, "could not move the replicas yet");
            }
            (moving, placement) = (moving + 1, self.placement());
        }
    }

    /// Keeps a new group off nodes that have stopped, but are not away yet. If this fails, their replicas are rebuilt later.
    pub(super) async fn avoid_silent_nodes(&self, group: GroupId) {
        let Some(nodes) = self.group_record(group).and_then(|record| self.placement().for_new_group(&record)) else {
            return;
        };
        if let Err(error) = self.change_group(GroupCommand::Place { group: group.0, nodes, pin: false }).await {
            tracing::debug!(%group, %error, "the new group keeps a node that does not answer");
        }
    }

    /// Tells the catalogue which nodes have not answered for too long, and which are back.
    async fn note_away_nodes(&self) {
        if !self.catalogue.version().has(Feature::Zones) || bugs::is_on(Bug::LostReplicaNotRebuilt) {
            return;
        }
        for record in self.records().into_iter().filter(|record| record.state == NodeState::Active) {
            let (node, links) = (NodeId(record.node), &self.peers.links);
            let is_away = match record.is_away {
                true => node != self.id && !links.answers(node),
                false => links.silent_ms(node).is_some_and(|ms| ms >= self.config.rebuild_after_ms),
            };
            if is_away == record.is_away {
                continue;
            }
            match self.change_catalogue(catalogue::Command::SetAway { node: node.0, is_away }).await {
                Ok(_) if is_away => {
                    tracing::warn!(%node, "the node stays away; its replicas are rebuilt where the zones allow it")
                }
                Ok(_) => tracing::info!(%node, "the node is back, and can get replicas again"),
                Err(error) => tracing::debug!(%node, %error, "could not update the state of the node yet"),
            }
        }
    }

    /// Where the groups are, as far as this node knows.
    pub(super) fn zone_risks(&self) -> ZoneRisks {
        let first = [(&self.catalogue, "catalogue"), (&self.data, "data")].map(|(group, name)| PlacedGroup {
            name: name.to_owned(),
            voters: group.consensus.membership().voters.into_iter().map(|node| node.0).collect(),
            is_pinned: false,
        });
        self.catalogue.replica.blocking_read(|state| {
            let catalogue = state.machine.catalogue();
            let names: BTreeMap<u32, &str> =
                state.machine.space_list().iter().map(|space| (space.group, &*space.name)).collect();
            let listed =
                catalogue.groups().filter(|group| group.state == GroupState::Active).map(|group| PlacedGroup {
                    name: names.get(&group.group).map_or_else(|| group.group.to_string(), |name| (*name).to_owned()),
                    voters: group.members.nodes.clone(),
                    is_pinned: group.is_pinned,
                });
            let nodes = catalogue.nodes().filter(|node| node.state == NodeState::Active).cloned().collect();
            let is_down = |node: &u64| self.peers.links.silent_ms(NodeId(*node)).is_some();
            let down = catalogue.nodes().map(|node| node.node).filter(is_down).collect();
            ZoneRisks { nodes, down, groups: first.into_iter().chain(listed).collect() }
        })
    }

    /// The nodes as this one sees them now.
    pub(super) fn placement(&self) -> Placement {
        let nodes: Vec<_> = self
            .catalogue
            .replica
            .blocking_read(|state| state.machine.catalogue().nodes_by_load().into_iter().cloned().collect());
        let answers = |node: &u64| *node == self.id.0 || self.peers.links.answers(NodeId(*node));
        let answering = nodes.iter().map(|record| record.node).filter(answers);
        let now_ms = self.catalogue.clock.monotonic_ms();
        let usable = answering.clone().filter(|node| self.peers.disks.of(NodeId(*node), now_ms) == DiskState::GOOD);
        Placement { usable: usable.collect(), answering: answering.collect(), nodes }
    }
}
