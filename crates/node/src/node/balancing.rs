//! Measures the load of all groups, and moves leaders and replicas: see [`crate::membership::balance`]. The node that leads the
//! catalogue does this.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use willow_core::catalogue::{GroupCommand, GroupRecord, GroupState, NodeState};

use super::Inner;
use crate::cluster::{GroupReport, Role};
use crate::membership::balance::{GroupLoad, Move, next_moves};
use crate::membership::balance::{is_quiet, spread_evenly};
use crate::membership::leader_choice::LeaderChoice;
use crate::membership::placement::Placement;
use crate::status::disks::DiskState;
use crate::{GroupId, NodeId};

/// How often the load is measured, in ms. At most a few leaders or replicas move each time.
pub(super) const BALANCE_MS: u64 = 2_000;

/// A sample changes the measured rate by one part in this many of the difference. So a load that goes up and down does not
/// cause moves back and forth.
const STEADY: u64 = 4;

/// The number of commands that each leader had applied when it was asked last.
#[derive(Debug, Default)]
pub(super) struct LoadSamples(Mutex<BTreeMap<GroupId, LoadSample>>);

#[derive(Clone, Copy, Debug)]
struct LoadSample {
    leader: NodeId,
    at_ms: u64,
    commands: u64,
    /// Commands per second before this sample.
    rate: Option<u64>,
}

impl LoadSamples {
    /// Commands per second since the last sample. A new leader has counted less, so it keeps the rate of the last one for
    /// one sample. `None` if this is the first sample.
    fn rate(&self, group: GroupId, leader: NodeId, at_ms: u64, commands: u64) -> Option<u64> {
        let mut samples = self.0.lock();
        let rate = samples.get(&group).and_then(|last| {
            let passed_ms = at_ms.saturating_sub(last.at_ms).max(1);
            let counted = commands.checked_sub(last.commands).filter(|_| last.leader == leader);
            counted.map_or(last.rate, |commands| {
                let now = commands.saturating_mul(1_000) / passed_ms;
                Some(last.rate.map_or(now, |before| (before.saturating_mul(STEADY - 1).saturating_add(now)) / STEADY))
            })
        });
        samples.insert(group, LoadSample { leader, at_ms, commands, rate });
        rate
    }
}

impl Inner {
    /// Makes the next moves, if there are some that gain clearly.
    pub(super) async fn balance(&self) {
        if !self.catalogue.leader.is_this_node() {
            return;
        }
        let active = self.records().into_iter().filter(|node| node.state == NodeState::Active && !node.is_away);
        let nodes: Vec<NodeId> = active.map(|node| NodeId(node.node)).collect();
        let asking = nodes.iter().map(|node| async { (*node, self.report_of(*node).await) });
        let reports = futures_util::future::join_all(asking).await;
        let groups = reports.iter().flat_map(|(node, report)| {
            let groups = report.iter().flat_map(|report| &report.groups);
            groups.filter(|group| group.role == Role::Leader).map(|group| (*node, group))
        });
        // Each group gets its sample, even if another one has none yet.
        let choice = self.leader_choice();
        let loads: Vec<Option<GroupLoad>> = groups.map(|(leader, report)| self.load(leader, report, &choice)).collect();
        let loads: Option<Vec<GroupLoad>> = loads.into_iter().collect();
        // Without all of them, a move might make things worse.
        let is_complete = reports.iter().all(|(_, report)| report.is_ok()) && !self.is_group_changing();
        let Some(loads) = loads.filter(|_| is_complete) else { return };
        // A node that cannot write well gets nothing, and gives its groups away by itself.
        let now_ms = self.catalogue.clock.monotonic_ms();
        let is_good = |node: &NodeId| self.peers.disks.of(*node, now_ms) == DiskState::GOOD;
        let good: Vec<NodeId> = nodes.iter().copied().filter(is_good).collect();
        let placement = self.placement();
        if is_quiet(&good, &loads) && self.spread_partitions(&good, &placement).await {
            return;
        }
        let moves = next_moves(&good, &placement, loads).into_iter().map(|next| async move {
            tracing::info!(?next, "moving load to another node");
            match next {
                Move::Leader { group, to } => {
                    if let Err(error) = self.transfer_leader(group, to).await {
                        tracing::debug!(%group, %error, "could not move the leader");
                    }
                }
                Move::Replica { group, from, to } => self.move_replica(group, from, to).await,
            }
        });
        futures_util::future::join_all(moves).await;
    }

    fn load(&self, leader: NodeId, report: &GroupReport, choice: &LeaderChoice) -> Option<GroupLoad> {
        let at_ms = self.catalogue.clock.monotonic_ms();
        let commands = self.loads.rate(report.group, leader, at_ms, report.commands)?;
        let is_movable = self.group_record(report.group).is_some_and(|record| !record.is_pinned);
        let (voters, may_lead) = (report.voters.clone(), choice.suitable(&report.voters));
        Some(GroupLoad { group: report.group, leader, voters, commands, is_movable, may_lead })
    }

    /// Gives new nodes their share of the partitions, even without load. Returns whether a group moves.
    async fn spread_partitions(&self, nodes: &[NodeId], placement: &Placement) -> bool {
        let groups = self.catalogue.replica.blocking_read(|state| {
            let partitions = state.machine.space_list().iter().filter(|space| space.partition_of().is_some());
            let groups = partitions
                .filter_map(|space| state.machine.catalogue().group(space.group))
                .filter(|group| !group.is_pinned);
            groups.map(|group| (group.group, group.nodes.clone())).collect()
        });
        let places = spread_evenly(nodes, placement, groups);
        for (group, nodes) in places.clone() {
            if let Err(error) = self.change_group(GroupCommand::Place { group, nodes, pin: false }).await {
                tracing::debug!(%group, %error, "could not move the partition");
            }
        }
        !places.is_empty()
    }

    /// Whether some group does not have the members that it should have.
    fn is_group_changing(&self) -> bool {
        let is_changing = |record: &GroupRecord| match record.state {
            GroupState::Removed => false,
            GroupState::Founding => true,
            GroupState::Active => record.nodes != record.members.nodes,
        };
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().groups().any(is_changing))
    }

    async fn move_replica(&self, group: GroupId, from: NodeId, to: NodeId) {
        let Some(record) = self.group_record(group) else { return };
        let nodes = record.nodes.iter().map(|node| if *node == from.0 { to.0 } else { *node }).collect();
        let place = GroupCommand::Place { group: group.0, nodes, pin: false };
        if let Err(error) = self.change_group(place).await {
            tracing::debug!(%group, %error, "could not move the replica");
        }
    }
}
