//! Decides which groups must move because of zones or lost nodes. [`zones::choose`] is the rule; load has no say here.

use std::collections::BTreeSet;

use willow_core::catalogue::{GroupRecord, GroupState, NodeRecord, zones};

/// The nodes on which replicas can be.
#[derive(Debug)]
pub(crate) struct Placement {
    /// The active nodes. The one with the fewest groups comes first.
    pub(crate) nodes: Vec<NodeRecord>,
    /// Those that answer.
    pub(crate) answering: BTreeSet<u64>,
    /// Those that answer, and whose disks can take another replica.
    pub(crate) usable: BTreeSet<u64>,
}

impl Placement {
    /// The nodes that the group should get. `None` if it should stay, or cannot move.
    pub(crate) fn correction(&self, group: &GroupRecord) -> Option<Vec<u64>> {
        if group.is_pinned || group.state != GroupState::Active || !self.has_majority(group) {
            return None;
        }
        Some(self.best(&group.nodes)).filter(|nodes| *nodes != group.nodes)
    }

    /// The nodes that a new group should get instead of those that the catalogue has chosen without knowing which ones answer.
    pub(crate) fn for_new_group(&self, group: &GroupRecord) -> Option<Vec<u64>> {
        if group.is_pinned || group.state != GroupState::Founding {
            return None;
        }
        let is_member = |node: &NodeRecord| group.nodes.contains(&node.node);
        let mut ranked: Vec<_> =
            self.nodes.iter().filter(|it| is_member(it) || self.usable.contains(&it.node)).collect();
        ranked.sort_by_key(|it| (!self.answering.contains(&it.node), !is_member(it)));
        Some(zones::choose(&ranked, group.nodes.len())).filter(|nodes| *nodes != group.nodes)
    }

    /// Whether the group has as many replicas, in as many zones, as one that the cluster has placed by itself.
    pub(crate) fn is_fully_replicated(&self, group: &GroupRecord) -> bool {
        let mut ranked: Vec<_> = self.nodes.iter().collect();
        ranked.sort_by_key(|it| !group.nodes.contains(&it.node));
        let wanted = zones::choose(&ranked, group.nodes.len().max(zones::REPLICAS));
        group.nodes == wanted && group.members.nodes == wanted
    }

    /// Whether the members of the group are changing, and nothing keeps that from ending.
    pub(crate) fn is_moving(&self, group: &GroupRecord) -> bool {
        let can_end = group.nodes.iter().all(|node| self.answering.contains(node)) && self.has_majority(group);
        group.state == GroupState::Active && group.nodes != group.members.nodes && can_end
    }

    /// Whether a replica can move for the sake of load, without being moved back.
    pub(crate) fn allows_move(&self, members: &[u64], from: u64, to: u64) -> bool {
        let mut moved: Vec<u64> = members.iter().map(|node| if *node == from { to } else { *node }).collect();
        moved.sort_unstable();
        self.best(&moved) == moved
    }

    /// The best nodes for a group, with as many of its `members` as possible.
    fn best(&self, members: &[u64]) -> Vec<u64> {
        let candidates = self.nodes.iter().filter(|it| members.contains(&it.node) || self.usable.contains(&it.node));
        let mut ranked: Vec<&NodeRecord> = candidates.collect();
        ranked.sort_by_key(|it| (!members.contains(&it.node), !self.answering.contains(&it.node)));
        zones::choose(&ranked, members.len().max(zones::REPLICAS))
    }

    /// The catalogue does not tell voters from learners, so members beyond the wanted number count as learners.
    fn has_majority(&self, group: &GroupRecord) -> bool {
        let answer = group.members.nodes.iter().filter(|node| self.answering.contains(node)).count();
        2 * answer > group.members.nodes.len().min(group.nodes.len())
    }
}

#[cfg(test)]
impl Placement {
    /// A letter for the zone of each node: upper case if the node is away, and `-` for no zone.
    pub(crate) fn of_zones(zones: &str) -> Self {
        use willow_core::catalogue::{NodeFacts, NodeState};
        let record = |(zone, node): (char, u64)| {
            let facts =
                NodeFacts { zone: zone.to_lowercase().to_string().replace('-', "").into(), ..NodeFacts::default() };
            NodeRecord { node, identity: 0, facts, state: NodeState::Active, is_away: zone.is_uppercase() }
        };
        let nodes: Vec<_> = zones.chars().zip(1..).map(record).collect();
        let answering: BTreeSet<u64> = nodes.iter().filter(|it| !it.is_away).map(|it| it.node).collect();
        Self { nodes, usable: answering.clone(), answering }
    }
}

#[cfg(test)]
mod tests {
    use willow_core::catalogue::{GroupMembers, GroupOrigin};

    use super::*;

    fn group(nodes: &[u64]) -> GroupRecord {
        let (nodes, members) = (nodes.to_vec(), GroupMembers { index: 1, nodes: nodes.to_vec() });
        GroupRecord {
            group: 2,
            key: 0,
            origin: GroupOrigin::Empty,
            nodes,
            is_pinned: false,
            members,
            state: GroupState::Active,
        }
    }

    #[test]
    fn a_group_moves_only_if_that_makes_it_safer() {
        let correction = |zones, nodes| Placement::of_zones(zones).correction(&group(nodes));
        assert_eq!(correction("aabbcc", &[2, 4, 6]), None);
        assert_eq!(correction("aabbcc", &[1, 2, 4]), Some(vec![1, 4, 5]));
        assert_eq!(correction("aabbCc", &[1, 3, 5]), Some(vec![1, 3, 6]));
        assert_eq!(correction("aabbCC", &[1, 3, 5]), None, "no other zone may have two replicas");
        assert_eq!(correction("aaBbCc", &[1, 3, 5]), None, "it has no majority");
        assert_eq!(correction("---", &[2]), Some(vec![1, 2, 3]));
        let pinned = GroupRecord { is_pinned: true, ..group(&[1, 2, 4]) };
        assert_eq!(Placement::of_zones("aabbcc").correction(&pinned), None);
    }

    #[test]
    fn a_new_group_avoids_silent_nodes_where_the_zones_allow_it() {
        let new = GroupRecord { state: GroupState::Founding, ..group(&[1, 3, 5]) };
        let mut placement = Placement::of_zones("aabbcc");
        assert_eq!(placement.for_new_group(&new), None);
        for (silent, expected) in [(5, Some(vec![1, 3, 6])), (6, None)] {
            placement.answering.remove(&silent);
            placement.usable.remove(&silent);
            assert_eq!(placement.for_new_group(&new), expected);
        }
    }

    #[test]
    fn a_node_that_has_just_stopped_keeps_its_replicas_and_gets_no_more() {
        let mut placement = Placement::of_zones("aabbCc");
        placement.answering.remove(&6);
        placement.usable.remove(&6);
        assert_eq!([[1, 3, 5], [1, 3, 6]].map(|nodes| placement.correction(&group(&nodes))), [None, None]);
    }
}
