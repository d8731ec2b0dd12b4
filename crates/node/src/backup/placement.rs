//! Where the spaces of a backup were, and where a restore puts them.
//!
//! Node ids mean nothing in another cluster. There, a node counts as the same if it has the same peer address.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_core::catalogue::{Catalogue, NodeRecord, zones};
use willow_core::space_list::{PlannedGroup, SpaceRecord};

/// The Raft group that a space had to itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPlacement {
    /// The ids of its nodes, with their peer addresses.
    pub nodes: BTreeMap<u64, String>,
    /// Whether an operator had chosen them.
    pub is_pinned: bool,
}

impl BackupPlacement {
    /// `None` if the space is in the shared group.
    pub(crate) fn of(catalogue: &Catalogue, space: &SpaceRecord) -> Option<Self> {
        let Some(group) = catalogue.group(space.moving_to.unwrap_or(space.group)) else {
            return space.planned.as_deref().map(Self::of_plan);
        };
        let with_address = |node: &u64| Some((*node, catalogue.node(*node)?.facts.peer_addr.to_string()));
        Some(Self { nodes: group.nodes.iter().filter_map(with_address).collect(), is_pinned: group.is_pinned })
    }

    /// The space still waits for its nodes after an earlier restore. They get ids that no node has.
    fn of_plan(plan: &PlannedGroup) -> Self {
        let nodes = (UNKNOWN_NODE..).zip(plan.peer_addrs.iter().map(ToString::to_string)).collect();
        Self { nodes, is_pinned: plan.is_pinned }
    }

    /// What a new cluster remembers of it.
    pub(crate) fn plan(&self) -> PlannedGroup {
        PlannedGroup {
            peer_addrs: self.nodes.values().map(|addr| addr.as_str().into()).collect(),
            is_pinned: self.is_pinned,
        }
    }

    /// Names the nodes for an operator.
    pub(crate) fn describe(&self) -> String {
        let name = |(node, addr): (&u64, &String)| if addr.is_empty() { format!("node {node}") } else { addr.clone() };
        self.nodes.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

/// Far above the number of nodes that a catalogue can have.
const UNKNOWN_NODE: u64 = 1 << 32;

/// The nodes for the group of a restored space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// In order.
    pub(crate) nodes: Vec<u64>,
    pub(crate) is_pinned: bool,
}

/// Chooses the nodes for the spaces of one restore.
#[derive(Debug)]
pub(crate) struct Placer {
    /// The nodes that can take a replica. The one that should get the next comes first.
    pub(crate) usable: Vec<NodeRecord>,
    /// Whether the backup is one of this cluster.
    pub(crate) is_same_cluster: bool,
}

impl Placer {
    /// The usable node that stands for this one of the backup.
    pub(crate) fn successor(&self, node: u64, peer_addr: &str) -> Option<u64> {
        let by_id = self.usable.iter().find(|it| self.is_same_cluster && it.node == node);
        let by_address = || self.usable.iter().find(|it| *it.facts.peer_addr == *peer_addr);
        by_id.or_else(by_address).map(|it| it.node)
    }

    /// Places a space as it was, as far as possible. One that was in the shared group gets `replicas`. Also returns what has changed.
    pub(crate) fn place(&mut self, old: Option<&BackupPlacement>, replicas: usize) -> (Place, Option<String>) {
        let old_nodes = old.iter().flat_map(|old| &old.nodes);
        let mut kept: Vec<u64> = old_nodes.filter_map(|(node, addr)| self.successor(*node, addr)).collect();
        kept.sort_unstable();
        kept.dedup();
        let replicas = old.map_or(replicas, |old| old.nodes.len());
        let is_pinned = old.is_some_and(|old| old.is_pinned) && kept.len() == replicas;
        let mut ranked: Vec<&NodeRecord> = self.usable.iter().collect();
        ranked.sort_by_key(|it| !kept.contains(&it.node));
        let nodes = if is_pinned { kept } else { zones::choose(&ranked, replicas.max(zones::REPLICAS)) };
        self.usable.sort_by_key(|it| nodes.contains(&it.node));

        let now = list(&nodes);
        let change = match old {
            Some(old) if old.is_pinned && !is_pinned => Some(format!(
                "was pinned to {}, which are not all available in this cluster; it is on nodes {now}, and not pinned",
                old.describe()
            )),
            _ if nodes.len() < replicas => {
                Some(format!("has only {} of its {replicas} replicas, on nodes {now}", nodes.len()))
            }
            _ => None,
        };
        (Place { nodes, is_pinned }, change)
    }
}

/// `1,2,3`, as the command line takes it.
pub(crate) fn list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use willow_core::catalogue::{NodeFacts, NodeState};

    use super::*;

    /// Node N has the address `host-N`.
    fn placer(nodes: &[u64], is_same_cluster: bool) -> Placer {
        let record = |node: &u64| {
            let facts = NodeFacts { peer_addr: format!("host-{node}").into(), ..NodeFacts::default() };
            NodeRecord { node: *node, identity: 0, facts, state: NodeState::Active, is_away: false }
        };
        Placer { usable: nodes.iter().map(record).collect(), is_same_cluster }
    }

    fn old(nodes: &[(u64, &str)], is_pinned: bool) -> BackupPlacement {
        BackupPlacement { nodes: nodes.iter().map(|(node, addr)| (*node, (*addr).to_owned())).collect(), is_pinned }
    }

    #[test]
    fn pinned_nodes_are_found_by_id_or_by_address() {
        let pinned = old(&[(4, "host-1"), (5, "host-2")], true);
        let place = |nodes: &[u64], is_same| placer(nodes, is_same).place(Some(&pinned), 5);
        assert_eq!(place(&[1, 2, 3, 4, 5], true), (Place { nodes: vec![4, 5], is_pinned: true }, None));
        assert_eq!(place(&[1, 2, 3, 4, 5], false), (Place { nodes: vec![1, 2], is_pinned: true }, None));
        let (moved, change) = place(&[3, 4, 5, 2], false);
        assert_eq!(moved, Place { nodes: vec![2, 3, 4], is_pinned: false });
        assert!(change.is_some_and(|change| change.starts_with("was pinned to host-1, host-2, which")));
    }

    #[test]
    fn the_number_of_replicas_is_kept_or_reported() {
        let (place, change) = placer(&[1, 2, 3, 4, 5, 6], true).place(None, 5);
        assert_eq!((place.nodes, change), (vec![1, 2, 3, 4, 5], None));
        let (_, change) = placer(&[1, 2, 3, 4], true).place(None, 5);
        assert_eq!(change.as_deref(), Some("has only 4 of its 5 replicas, on nodes 1,2,3,4"));
    }

    #[test]
    fn the_spaces_of_a_restore_are_spread() {
        let mut placer = placer(&[1, 2, 3, 4, 5, 6], false);
        assert_eq!([(); 2].map(|()| placer.place(None, 3).0.nodes), [[1, 2, 3], [4, 5, 6]]);
    }
}
