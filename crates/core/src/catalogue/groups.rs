//! The Raft groups of the cluster, and the nodes that should have them.
//!
//! ```text
//!  create ──► Founding ──report (a leader was elected)──► Active ──remove──► Removed     a number is never given
//!                                                           ▲ place (other nodes)        out twice
//! ```
//! The newest removed groups stay in the list as tombstones. An older number that is missing is that of a removed group.
//! Groups 0 and 1 are not in this list. They exist from the start, and have all active nodes as members.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Catalogue, NodeRecord, NodeState, zones};
use crate::{SpaceNumber, table::Row};

/// The number of the first group in the list.
pub const FIRST_GROUP: u32 = 2;
/// Most groups in a cluster. Removed ones do not count.
pub const GROUPS: usize = 10_000;
/// Most removed groups in a catalogue.
const TOMBSTONES: usize = 1_000;
/// Most nodes that a group may have. More of them would only make its writes slower.
pub const GROUP_NODES: usize = 7;

/// Among this many nodes, the zones decide which one replaces a leaving node. This bounds the work; the leader of the catalogue
/// corrects a placement that is not good afterwards.
const REPLACEMENT_CANDIDATES: usize = 64;

/// A change of the list of groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupCommand {
    /// Creates a group.
    Create(CreateGroup),
    /// Sets the nodes that a group should have. Its leader then changes its members.
    Place {
        /// The number of the group.
        group: u32,
        /// The wanted nodes.
        nodes: Vec<u64>,
        /// Whether the group must stay there. Otherwise, it may move to others that have less load.
        pin: bool,
    },
    /// The leader of a group reports its members. The first report makes the group active.
    Report {
        /// The number of the group.
        group: u32,
        /// The members.
        members: GroupMembers,
    },
    /// Removes a group with all its data.
    Remove {
        /// The number of the group.
        group: u32,
    },
    /// Gives all spaces of a group that has lost its majority to another one, which has begun with a copy of one replica, and
    /// removes the old group.
    Replace {
        /// The number of the old group.
        group: u32,
        /// The number of the new group. It must be active.
        by: u32,
        /// The wanted nodes of the new group.
        nodes: Vec<u64>,
        /// Whether it must stay there.
        pin: bool,
    },
}

declare! {
    GroupCommand as it;
    since: match it {
        Self::Create(_) | Self::Place { .. } | Self::Report { .. } | Self::Remove { .. } => LogVersion::FIRST,
        Self::Replace { .. } => Feature::RestartedGroups.since(),
    },
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Creates a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateGroup {
    /// A random number that the caller chose. If it is known already, it is the same group, and the first answer was
    /// lost.
    pub key: u128,
    /// The nodes that should have the group.
    pub nodes: Vec<u64>,
    /// How the group gets its first data.
    pub origin: GroupOrigin,
    /// Whether the group must stay on these nodes.
    pub pin: bool,
}

/// How a group gets its first data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupOrigin {
    /// It starts without data. Its nodes are its first members.
    Empty,
    /// It starts with a space that is detached from group 1. Its first members are the voters of group 1.
    Space(SpaceNumber),
}

/// The state of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupState {
    /// It has not had a leader yet.
    Founding,
    /// It serves.
    Active,
    /// It does not exist any more, and its nodes delete its data.
    Removed,
}

/// The members of a group, as its leader reported them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMembers {
    /// The index of the entry in the group's log that set these members. A later report has a greater one.
    pub index: u64,
    /// The nodes, with and without a vote.
    pub nodes: Vec<u64>,
}

/// A group in the catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    /// Its number. Numbers are never reused.
    pub group: u32,
    /// See [`CreateGroup::key`].
    pub key: u128,
    /// How it gets its first data.
    pub origin: GroupOrigin,
    /// The nodes that should have it.
    pub nodes: Vec<u64>,
    /// Whether an operator has chosen these nodes. Then it does not move to others that have less load.
    pub is_pinned: bool,
    /// The members that it has.
    pub members: GroupMembers,
    /// Whether it serves.
    pub state: GroupState,
}

impl Row for GroupRecord {
    type Key = u32;
    fn key(&self) -> u32 {
        self.group
    }
}

/// Why the list of groups was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GroupError {
    /// No group has this number.
    #[error("there is no group {group}")]
    NoSuchGroup {
        /// The number.
        group: u32,
    },
    /// The group has no leader yet.
    #[error("group {group} has just been created; try again")]
    Founding {
        /// The number.
        group: u32,
    },
    /// A group needs nodes that stay in the cluster.
    #[error("a group needs 1 to {GROUP_NODES} different nodes, and all of them must be active")]
    BadNodes,
    /// The limit is [`GROUPS`].
    #[error("the cluster has {GROUPS} groups and accepts no more; delete spaces that have dedicated nodes")]
    TooMany,
}

impl Catalogue {
    /// All groups in no particular order, including the last removed ones. Groups 0 and 1 are not in the list.
    pub fn groups(&self) -> impl Iterator<Item = &GroupRecord> {
        self.groups.iter().map(|(_, record)| record)
    }

    /// Whether a group was removed. If the list is a little old, a new group is not in it yet, and does not count as removed.
    #[must_use]
    pub fn is_group_removed(&self, group: u32) -> bool {
        let has_had = || group >= FIRST_GROUP && self.last_group().is_some_and(|last| group <= last);
        self.group(group).map_or_else(has_had, |record| record.state == GroupState::Removed)
    }

    fn last_group(&self) -> Option<u32> {
        self.groups().map(|record| record.group).max()
    }

    /// One group.
    #[must_use]
    pub fn group(&self, group: u32) -> Option<&GroupRecord> {
        self.groups.by_key(&group)
    }

    /// After a restore: gives out no number up to this one. See [`crate::machine::snapshot::backup`].
    pub(crate) fn begin_after(&mut self, group: u32, key: u128) {
        let (nodes, members) = (Vec::new(), GroupMembers::default());
        let (origin, state) = (GroupOrigin::Empty, GroupState::Removed);
        self.groups.insert(GroupRecord { group, key, origin, nodes, is_pinned: true, members, state });
    }

    pub(crate) fn apply_group(&mut self, command: GroupCommand) -> Result<GroupRecord, GroupError> {
        match command {
            GroupCommand::Create(create) => self.create_group(create),
            GroupCommand::Place { group, nodes, pin } => {
                let nodes = self.check_nodes(nodes)?;
                self.change_group(group, |record| match (record.state, record.origin) {
                    (GroupState::Removed, _) => Err(GroupError::NoSuchGroup { group }),
                    // These nodes are its first members.
                    (GroupState::Founding, GroupOrigin::Empty) => Err(GroupError::Founding { group }),
                    (GroupState::Founding, GroupOrigin::Space(_)) | (GroupState::Active, _) => {
                        (record.nodes, record.is_pinned) = (nodes, pin);
                        Ok(())
                    }
                })
            }
            GroupCommand::Report { group, members } => self.change_group(group, |record| {
                if record.state == GroupState::Removed {
                    return Err(GroupError::NoSuchGroup { group });
                }
                record.state = GroupState::Active;
                // A leader that was replaced may report late.
                if members.index >= record.members.index {
                    record.members = members;
                }
                Ok(())
            }),
            GroupCommand::Remove { group } => self.change_group(group, |record| {
                record.state = GroupState::Removed;
                Ok(())
            }),
            GroupCommand::Replace { group, by, nodes, pin } => {
                let is_active = |group: &u32| self.group(*group).is_some_and(|it| it.state == GroupState::Active);
                if let Some(group) = [group, by].into_iter().find(|group| !is_active(group)) {
                    return Err(GroupError::NoSuchGroup { group });
                }
                let new = self.apply_group(GroupCommand::Place { group: by, nodes, pin })?;
                self.apply_group(GroupCommand::Remove { group }).map(|_old| new)
            }
        }
    }

    fn create_group(&mut self, create: CreateGroup) -> Result<GroupRecord, GroupError> {
        let known = self.groups().find(|record| record.key == create.key).cloned();
        known.map_or_else(|| self.add_group(create), Ok)
    }

    pub(crate) fn add_group(
        &mut self,
        CreateGroup { key, nodes, origin, pin }: CreateGroup,
    ) -> Result<GroupRecord, GroupError> {
        let nodes = self.check_nodes(nodes)?;
        let group = self.last_group().map_or(FIRST_GROUP, |last| last + 1);
        let removed = || self.groups.iter().filter(|(_, record)| record.state == GroupState::Removed);
        let tombstones = removed().count();
        if self.groups.len() - tombstones >= GROUPS {
            return Err(GroupError::TooMany);
        }
        if tombstones >= TOMBSTONES
            && let Some((oldest, _)) = removed().min_by_key(|(_, record)| record.group)
        {
            self.groups.remove(oldest);
        }
        let (members, state) = (GroupMembers::default(), GroupState::Founding);
        let record = GroupRecord { group, key, origin, nodes, is_pinned: pin, members, state };
        self.groups.insert(record.clone());
        Ok(record)
    }

    /// Returns the nodes in order.
    fn check_nodes(&self, nodes: Vec<u64>) -> Result<Vec<u64>, GroupError> {
        let (count, nodes) = (nodes.len(), nodes.into_iter().collect::<BTreeSet<u64>>());
        let is_active = |node: &u64| self.node(*node).is_some_and(|record| record.state == NodeState::Active);
        let is_good = (1..=GROUP_NODES).contains(&count) && count == nodes.len() && nodes.iter().all(is_active);
        if is_good { Ok(nodes.into_iter().collect()) } else { Err(GroupError::BadNodes) }
    }

    fn change_group(
        &mut self,
        group: u32,
        change: impl FnOnce(&mut GroupRecord) -> Result<(), GroupError>,
    ) -> Result<GroupRecord, GroupError> {
        let slot = self.groups.slot(&group).ok_or(GroupError::NoSuchGroup { group })?;
        let record = self.groups.get_mut(slot).ok_or(GroupError::NoSuchGroup { group })?;
        change(record)?;
        Ok(record.clone())
    }

    /// The nodes for a new group: those with the fewest groups, in different zones.
    pub(crate) fn nodes_for_group(&self) -> Vec<u64> {
        zones::choose(&self.nodes_by_load(), zones::REPLICAS)
    }

    /// The active nodes. The one with the fewest groups comes first.
    #[must_use]
    pub fn nodes_by_load(&self) -> Vec<&NodeRecord> {
        self.by_load().into_iter().filter_map(|(_, node)| self.node(node)).collect()
    }

    /// The active nodes, each with the number of its groups. The least loaded one comes first.
    fn by_load(&self) -> BTreeSet<(usize, u64)> {
        let active = self.nodes().filter(|record| record.state == NodeState::Active).map(|record| record.node);
        let mut load: BTreeMap<u64, usize> = active.map(|node| (node, 0)).collect();
        let groups = self.groups().filter(|record| record.state != GroupState::Removed);
        for node in groups.flat_map(|record| &record.nodes) {
            load.entry(*node).and_modify(|groups| *groups += 1);
        }
        load.into_iter().map(|(node, groups)| (groups, node)).collect()
    }

    /// Replaces a leaving node in all groups by active nodes: in a zone that keeps the group spread, the one with the fewest groups.
    pub(super) fn replace_in_groups(&mut self, leaving: u64) {
        let mut by_load = self.by_load();
        let has_it = |record: &GroupRecord| record.state != GroupState::Removed && record.nodes.contains(&leaving);
        let affected: Vec<_> = self.groups.iter().filter(|(_, record)| has_it(record)).map(|(slot, _)| slot).collect();
        for slot in affected {
            let Some(record) = self.groups.get_mut(slot) else { continue };
            record.nodes.retain(|node| *node != leaving);
            let zone = |node: &u64| self.nodes.by_key(node).map(NodeRecord::failure_domain);
            let unfitness = |(_, node): &&(usize, u64)| {
                let in_zone = 1 + record.nodes.iter().filter(|member| zone(member) == zone(node)).count();
                let excess = in_zone.saturating_sub(zones::most_in_zone(record.nodes.len() + 1));
                (excess, self.nodes.by_key(node).is_some_and(|node| node.is_away))
            };
            // At most `GROUP_NODES` nodes are skipped.
            let others = by_load.iter().filter(|(_, node)| !record.nodes.contains(node));
            if let Some((groups, node)) = others.take(REPLACEMENT_CANDIDATES).min_by_key(unfitness).copied() {
                by_load.remove(&(groups, node));
                by_load.insert((groups + 1, node));
                record.nodes.push(node);
                record.nodes.sort_unstable();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AddNode, Command, NodeFacts};
    use super::*;

    fn catalogue(nodes: u64) -> Catalogue {
        let mut catalogue = Catalogue::default();
        for node in 1..=nodes {
            let add = AddNode { identity: u128::from(node), facts: NodeFacts::default(), is_founder: node == 1 };
            assert_eq!(catalogue.apply(Command::Add(add)).unwrap().node, node);
        }
        catalogue
    }

    fn create(catalogue: &mut Catalogue, key: u128, nodes: &[u64]) -> Result<GroupRecord, GroupError> {
        let create = CreateGroup { key, nodes: nodes.to_vec(), origin: GroupOrigin::Empty, pin: true };
        catalogue.apply_group(GroupCommand::Create(create))
    }

    fn report(catalogue: &mut Catalogue, group: u32, index: u64, nodes: &[u64]) -> Result<GroupRecord, GroupError> {
        let members = GroupMembers { index, nodes: nodes.to_vec() };
        catalogue.apply_group(GroupCommand::Report { group, members })
    }

    #[test]
    fn a_number_is_given_once_and_a_repeated_request_gets_the_same() {
        let mut catalogue = catalogue(3);
        assert_eq!(create(&mut catalogue, 7, &[3, 1]).unwrap().nodes, [1, 3]);
        assert_eq!(create(&mut catalogue, 8, &[2]).unwrap().group, FIRST_GROUP + 1);
        assert_eq!(create(&mut catalogue, 7, &[2]).unwrap().group, FIRST_GROUP);
        let removed = catalogue.apply_group(GroupCommand::Remove { group: FIRST_GROUP }).unwrap();
        assert_eq!(removed.state, GroupState::Removed);
        assert_eq!(create(&mut catalogue, 9, &[2]).unwrap().group, FIRST_GROUP + 2, "a removed number is not free");
        assert_eq!(report(&mut catalogue, FIRST_GROUP, 5, &[1]), Err(GroupError::NoSuchGroup { group: FIRST_GROUP }));
        for bad in [&[][..], &[1, 1], &[4], &[1, 2, 3, 4, 5, 6, 7, 8]] {
            assert_eq!(create(&mut catalogue, 10, bad), Err(GroupError::BadNodes), "{bad:?}");
        }
    }

    /// An operator isolates and deletes spaces for ever.
    #[test]
    fn removed_groups_need_no_capacity_and_their_numbers_do_not_return() {
        let mut catalogue = catalogue(1);
        let stays = create(&mut catalogue, 1, &[1]).unwrap().group;
        let count = 2 * TOMBSTONES as u32;
        for n in 1..=count {
            let group = create(&mut catalogue, u128::from(n) + 1, &[1]).unwrap().group;
            assert_eq!(group, stays + n);
            catalogue.apply_group(GroupCommand::Remove { group }).unwrap();
        }
        assert_eq!(catalogue.groups().count(), TOMBSTONES + 1);
        let is_removed = |group: u32| catalogue.is_group_removed(group);
        assert!((stays + 1..=stays + count).all(is_removed));
        assert!([0, 1, stays, stays + count + 1].into_iter().all(|group| !is_removed(group)));
    }

    #[test]
    fn members_change_only_when_the_group_has_a_leader_and_late_reports_change_nothing() {
        let mut catalogue = catalogue(3);
        let group = create(&mut catalogue, 7, &[1]).unwrap().group;
        let place = GroupCommand::Place { group, nodes: vec![2], pin: true };
        assert_eq!(catalogue.apply_group(place.clone()), Err(GroupError::Founding { group }));
        assert_eq!(report(&mut catalogue, group, 0, &[1]).unwrap().state, GroupState::Active);
        assert_eq!(catalogue.apply_group(place).unwrap().nodes, [2]);
        assert_eq!(report(&mut catalogue, group, 9, &[1, 2]).unwrap().members.nodes, [1, 2]);
        assert_eq!(report(&mut catalogue, group, 4, &[1]).unwrap().members.nodes, [1, 2]);
    }

    #[test]
    fn new_groups_and_replacements_keep_to_the_zones() {
        let mut catalogue = catalogue(6);
        for (zone, node) in ["a", "a", "b", "b", "c", "c"].into_iter().zip(1..) {
            let facts = NodeFacts { zone: zone.into(), ..NodeFacts::default() };
            catalogue.apply(Command::Announce { node, facts }).unwrap();
        }
        assert_eq!(catalogue.nodes_for_group(), [1, 3, 5]);
        let group = create(&mut catalogue, 1, &[1, 3, 5]).unwrap().group;
        catalogue.apply(Command::SetAway { node: 2, is_away: true }).unwrap();
        assert_eq!(catalogue.nodes_for_group(), [1, 4, 6]);
        catalogue.apply(Command::Remove { node: 5 }).unwrap();
        assert_eq!(catalogue.group(group).unwrap().nodes, [1, 3, 6]);
    }

    #[test]
    fn the_groups_of_a_leaving_node_go_to_the_nodes_with_the_fewest() {
        let mut catalogue = catalogue(5);
        for (key, nodes) in [[1, 2, 3], [1, 2, 4], [1, 2, 3]].iter().enumerate() {
            create(&mut catalogue, key as u128, nodes).unwrap();
        }
        catalogue.apply(Command::Remove { node: 2 }).unwrap();
        let nodes: Vec<_> = catalogue.groups().map(|record| record.nodes.clone()).collect();
        assert_eq!(nodes, [[1, 3, 5], [1, 4, 5], [1, 3, 4]]);
        // Without another node, the group becomes smaller.
        for node in [3, 4] {
            catalogue.apply(Command::Remove { node }).unwrap();
        }
        assert!(catalogue.groups().all(|record| record.nodes == [1, 5]));
    }
}
