//! A cluster that is created from a backup has one node, and all spaces in the shared group. This gives them their own groups back
//! when the nodes for them have joined. The node that leads the catalogue does it.

use willow_core::catalogue::{GroupCommand, NodeRecord, zones};
use willow_core::space_list::{self, PlannedGroup, SpaceRecord, SpaceState};

use super::Inner;
use crate::ProposeError;

impl Inner {
    /// See the module. One space moves at a time.
    pub(in crate::node) async fn restore_planned_groups(&self) {
        if !self.catalogue.leader.is_this_node() {
            return;
        }
        let waiting: Vec<SpaceRecord> = self.catalogue.replica.blocking_read(|state| {
            let list = state.machine.space_list();
            let is_any_moving = list.iter().any(|space| space.moving_to.is_some());
            let waits = |space: &&SpaceRecord| space.planned.is_some() && space.state == SpaceState::Active;
            list.iter().filter(|space| !is_any_moving && waits(space)).cloned().collect()
        });
        if waiting.is_empty() {
            return;
        }
        let placement = self.placement();
        let usable: Vec<&NodeRecord> =
            placement.nodes.iter().filter(|it| placement.usable.contains(&it.node)).collect();
        let mut possible = waiting.into_iter().filter_map(|space| {
            let plan = space.planned?;
            Some((space.name, nodes_for(&plan, &usable)?, plan.is_pinned))
        });
        let Some((name, nodes, is_pinned)) = possible.next() else { return };
        tracing::info!(space = &*name, ?nodes, "the restored space gets its own group back");
        if let Err(error) = self.isolate_as_planned(name, nodes, is_pinned).await {
            tracing::debug!(%error, "could not isolate the restored space yet");
        }
    }

    async fn isolate_as_planned(&self, name: Box<str>, nodes: Vec<u64>, is_pinned: bool) -> Result<(), ProposeError> {
        let pinned_to = if is_pinned { nodes.clone() } else { Vec::new() };
        let record = self.isolate(space_list::Command::Isolate { name, nodes: pinned_to }, None).await?;
        if let Some(group) = record.moving_to.filter(|_| !is_pinned && nodes.len() > zones::REPLICAS) {
            self.change_group(GroupCommand::Place { group, nodes, pin: false }).await?;
        }
        Ok(())
    }
}

/// `None` if the cluster does not have the nodes yet. The best one comes first in `usable`.
fn nodes_for(plan: &PlannedGroup, usable: &[&NodeRecord]) -> Option<Vec<u64>> {
    if plan.is_pinned {
        let node_at = |addr: &str| usable.iter().find(|it| *it.facts.peer_addr == *addr).map(|it| it.node);
        return plan.peer_addrs.iter().map(|addr| node_at(addr)).collect();
    }
    (usable.len() >= plan.peer_addrs.len()).then(|| zones::choose(usable, plan.peer_addrs.len()))
}
