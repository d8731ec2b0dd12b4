//! Decides which leader or replica should move to another node, so that all nodes have about the same load.
//!
//! Each move makes the loads clearly more equal, so with steady load they end after a few. A move costs something itself: for a
//! moment, its group has no leader, or another member that needs all data. So there are only a few at once, and each has
//! nodes of its own.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::Placement;
use crate::{GroupId, NodeId};

/// A leader has this many times the work of a follower: it also collects commands, and sends them to the others.
const LEADER_WORK: u64 = 2;
/// Loads that differ by less than one part in ten of the average count as equal.
const EQUAL: u64 = 10;
/// To move a replica, it must be this many times better than to move a leader, because all data has to be copied.
const REPLICA_COSTS: u128 = 2;
/// A group is in use if it has at least this part of the load of the busiest one.
const USED: u64 = 16;
/// It differs clearly from the usual load if it has less than this part of it, or more than this many times as much.
const LITTLE: u64 = 8;
const MUCH: u64 = 2;
/// Most moves at once.
pub(crate) const AT_ONCE: usize = 3;
/// With less work than this on the busiest node, nothing is moved, in units per second. A unit is a command that a follower
/// applies.
const BUSY: u64 = 500;

/// The load of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupLoad {
    pub(crate) group: GroupId,
    pub(crate) leader: NodeId,
    /// All voters, with the leader.
    pub(crate) voters: Vec<NodeId>,
    /// Commands per second.
    pub(crate) commands: u64,
    /// Whether its replicas may move.
    pub(crate) is_movable: bool,
    /// The voters that may lead it: see [`super::leader_choice`].
    pub(crate) may_lead: Vec<NodeId>,
}

/// A change that makes the loads more equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    Leader { group: GroupId, to: NodeId },
    Replica { group: GroupId, from: NodeId, to: NodeId },
}

impl Move {
    fn make(self, groups: &mut [GroupLoad]) {
        let (Self::Leader { group: id, .. } | Self::Replica { group: id, .. }) = self;
        let Some(group) = groups.iter_mut().find(|group| group.group == id) else { return };
        match self {
            Self::Leader { to, .. } => group.leader = to,
            Self::Replica { from, to, .. } => {
                group.voters.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
            }
        }
    }

    /// The two nodes that have work with the move.
    fn nodes(self, groups: &[GroupLoad]) -> [NodeId; 2] {
        match self {
            Self::Leader { group: id, to } => {
                [groups.iter().find(|group| group.group == id).map_or(to, |group| group.leader), to]
            }
            Self::Replica { from, to, .. } => [from, to],
        }
    }
}

/// The best next moves, which can be made at the same time. Empty if nothing would gain clearly.
pub(crate) fn next_moves(nodes: &[NodeId], placement: &Placement, mut groups: Vec<GroupLoad>) -> Vec<Move> {
    count_slow_groups(&mut groups);
    let (mut moves, mut busy) = (Vec::new(), BTreeSet::new());
    while moves.len() < AT_ONCE
        && let Some(next) = next_move(nodes, placement, &groups, &busy)
    {
        busy.extend(next.nodes(&groups));
        next.make(&mut groups);
        moves.push(next);
    }
    moves
}

/// A node with too much work answers slowly. Then callers who wait for each answer send less, and its groups seem to have
/// little load. So groups that are in use count as equal, unless they differ clearly.
fn count_slow_groups(groups: &mut [GroupLoad]) {
    let most = groups.iter().map(|group| group.commands).max().unwrap_or(0);
    let used = groups.iter().map(|group| group.commands).filter(|commands| *commands >= (most / USED).max(1));
    let (count, sum) = used.fold((0, 0), |(count, sum), commands| (count + 1, sum + commands));
    let usual = sum / u64::max(count, 1);
    let is_usual = |group: &&mut GroupLoad| (usual / LITTLE..=usual * MUCH).contains(&group.commands);
    groups.iter_mut().filter(is_usual).for_each(|group| group.commands = usual);
}

/// The best move between nodes that are not `busy`.
fn next_move(nodes: &[NodeId], placement: &Placement, groups: &[GroupLoad], busy: &BTreeSet<NodeId>) -> Option<Move> {
    let loads = loads(nodes, groups);
    let average = loads.values().sum::<u64>() / (loads.len() as u64).max(1);
    if loads.values().max().is_none_or(|busiest| *busiest < BUSY) {
        return None;
    }
    let load = |node: &NodeId| loads.get(node).copied().filter(|_| !busy.contains(node));
    // How much more equal the loads get if `work` moves: half of what the sum of their squares loses. `None` if that is not
    // much, or if the other node would get as much load as this one had.
    let gain = |from: &NodeId, to: &NodeId, work: u64| {
        let rest = load(from)?.checked_sub(load(to)?)?.checked_sub(work)?;
        (work > 0 && rest >= (average / EQUAL).max(1)).then(|| u128::from(work) * u128::from(rest))
    };
    let leaders = groups.iter().flat_map(|group| {
        let work = group.commands * (LEADER_WORK - 1);
        let others = group.voters.iter().filter(|node| **node != group.leader && group.may_lead.contains(node));
        others.filter_map(move |to| {
            let gain = gain(&group.leader, to, work)?.saturating_mul(REPLICA_COSTS);
            Some((gain, Move::Leader { group: group.group, to: *to }))
        })
    });
    let replicas = groups.iter().filter(|group| group.is_movable).flat_map(|group| {
        let followers = group.voters.iter().filter(|node| **node != group.leader);
        followers.flat_map(move |from| {
            let others = nodes.iter().filter(|node| !group.voters.contains(node));
            others.filter_map(move |to| {
                let moved = Move::Replica { group: group.group, from: *from, to: *to };
                let gain = gain(from, to, group.commands)?;
                let voters: Vec<u64> = group.voters.iter().map(|node| node.0).collect();
                placement.allows_move(&voters, from.0, to.0).then_some((gain, moved))
            })
        })
    });
    let best = |one: (u128, Move), other: (u128, Move)| if other.0 > one.0 { other } else { one };
    leaders.chain(replicas).reduce(best).map(|(_, best)| best)
}

fn loads(nodes: &[NodeId], groups: &[GroupLoad]) -> BTreeMap<NodeId, u64> {
    let mut loads: BTreeMap<NodeId, u64> = nodes.iter().map(|node| (*node, 0)).collect();
    for group in groups {
        for node in &group.voters {
            let work = if *node == group.leader { LEADER_WORK } else { 1 };
            loads.entry(*node).and_modify(|load| *load += work * group.commands);
        }
    }
    loads
}

/// Whether there is too little load to balance by.
pub(crate) fn is_quiet(nodes: &[NodeId], groups: &[GroupLoad]) -> bool {
    loads(nodes, groups).values().all(|load| *load < BUSY)
}

/// New nodes for a few of these groups, which even out the number of replicas per node. This is for a quiet cluster. In a busy one,
/// it would undo the moves by load.
pub(crate) fn spread_evenly(
    nodes: &[NodeId],
    placement: &Placement,
    groups: Vec<(u32, Vec<u64>)>,
) -> Vec<(u32, Vec<u64>)> {
    let count = |node: &NodeId| (node.0, groups.iter().filter(|(_, members)| members.contains(&node.0)).count());
    let mut counts: BTreeMap<u64, usize> = nodes.iter().map(count).collect();
    let place = |(group, members): (u32, Vec<u64>)| {
        let (inside, outside): (Vec<_>, Vec<_>) = counts.iter().partition(|(node, _)| members.contains(node));
        let pairs = inside.iter().flat_map(|from| outside.iter().map(move |to| (from, to)));
        let gains = pairs.filter(|((_, most), (_, fewest))| **most > **fewest + 1);
        let allowed = gains.filter(|((from, _), (to, _))| placement.allows_move(&members, **from, **to));
        let best = allowed.max_by_key(|((_, most), (to, fewest))| (**most - **fewest, std::cmp::Reverse(**to)));
        let (from, to) = best.map(|((from, _), (to, _))| (**from, **to))?;
        counts.entry(from).and_modify(|count| *count -= 1);
        counts.entry(to).and_modify(|count| *count += 1);
        Some((group, members.into_iter().map(|node| if node == from { to } else { node }).collect()))
    };
    groups.into_iter().filter_map(place).take(AT_ONCE).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn nodes(count: u64) -> Vec<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    fn group(group: u32, voters: &[u64], commands: u64) -> GroupLoad {
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        GroupLoad { group: GroupId(group), leader: voters[0], voters, commands, is_movable: true, may_lead: nodes(9) }
    }

    fn next_moves(nodes: &[NodeId], groups: Vec<GroupLoad>) -> Vec<Move> {
        super::next_moves(nodes, &Placement::of_zones(&"-".repeat(nodes.len())), groups)
    }

    /// Makes all moves. Returns how many rounds there were.
    fn settle(nodes: &[NodeId], groups: &mut [GroupLoad]) -> usize {
        for round in 0..1_000 {
            let moves = next_moves(nodes, groups.to_vec());
            if moves.is_empty() {
                return round;
            }
            for next in moves {
                if let Move::Replica { group, from, to } = next {
                    let group = groups.iter().find(|load| load.group == group).expect("it is one of them");
                    assert!(group.is_movable && group.leader != from && !group.voters.contains(&to));
                }
                next.make(groups);
            }
        }
        panic!("it never ends");
    }

    #[test]
    fn leaders_are_spread_first() {
        let mut groups: Vec<_> = (2..8).map(|id| group(id, &[1, 2, 3], 1_000)).collect();
        assert!(matches!(&*next_moves(&nodes(3), groups.clone()), [Move::Leader { .. }, ..]));
        assert!(settle(&nodes(3), &mut groups) <= 6);
        for node in nodes(3) {
            assert_eq!(groups.iter().filter(|group| group.leader == node).count(), 2);
        }
    }

    #[test]
    fn new_nodes_take_their_share() {
        let mut groups: Vec<_> = (2..26).map(|id| group(id, &[1, 2, 3], 500)).collect();
        let rounds = settle(&nodes(9), &mut groups);
        let loads = loads(&nodes(9), &groups);
        let (least, most) = (loads.values().min().unwrap(), loads.values().max().unwrap());
        assert!(*least * 4 >= *most * 3, "{loads:?}");
        assert!(rounds <= 40, "{rounds} rounds");
    }

    #[test]
    fn a_node_that_is_too_slow_gives_away_groups() {
        let mut groups: Vec<_> = (2..11).map(|id| group(id, &[1, 2, 3], 100)).collect();
        groups.extend((11..20).map(|id| group(id, &[4, 5, 6], 600)));
        groups.push(group(20, &[1, 2, 3], 0));
        settle(&nodes(6), &mut groups);
        let led = |node| groups.iter().filter(|group| group.leader == node && group.commands > 0).count();
        assert!(nodes(6).into_iter().all(|node| (2..=4).contains(&led(node))), "{groups:?}");
    }

    #[test]
    fn moves_keep_to_the_zones_and_to_the_nodes_that_may_lead() {
        let placement = Placement::of_zones("abcabc");
        let mut groups: Vec<_> =
            (2..14).map(|id| GroupLoad { may_lead: vec![NodeId(1)], ..group(id, &[1, 2, 3], 500) }).collect();
        while let Some(next) = super::next_moves(&nodes(6), &placement, groups.clone()).first() {
            assert!(matches!(next, Move::Replica { from, to, .. } if from.0 % 3 == to.0 % 3), "{next:?}");
            next.make(&mut groups);
        }
        assert!(groups.iter().any(|group| group.voters.contains(&NodeId(5))));
        let places = spread_evenly(&nodes(6), &placement, (2..8).map(|id| (id, vec![1, 2, 3])).collect());
        assert_eq!(places, [(2, vec![4, 2, 3]), (3, vec![1, 5, 3]), (4, vec![1, 2, 6])]);
    }

    #[test]
    fn quiet_clusters_and_fixed_groups_stay() {
        let quiet: Vec<_> = (2..8).map(|id| group(id, &[1, 2, 3], 10)).collect();
        assert_eq!(next_moves(&nodes(6), quiet), []);
        let mut fixed = vec![group(2, &[1], 10_000)];
        fixed[0].is_movable = false;
        assert_eq!(next_moves(&nodes(6), fixed), []);
        // Nothing would gain: the other node would only be the busier one.
        assert_eq!(next_moves(&nodes(2), vec![group(2, &[1, 2], 10_000)]), []);
    }

    proptest! {
        #[test]
        fn it_always_ends(loads in prop::collection::vec((0_u64..5_000, 0_u64..7), 1..30)) {
            let mut groups: Vec<_> = loads.iter().zip(2..).map(|((commands, first), id)| {
                group(id, &[first % 7 + 1, (first + 1) % 7 + 1, (first + 2) % 7 + 1], *commands)
            }).collect();
            settle(&nodes(7), &mut groups);
        }
    }
}
