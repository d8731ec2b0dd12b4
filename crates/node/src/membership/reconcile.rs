//! The leader of each group adds and removes members until they match the catalogue. It takes one step at a time. Each
//! step can be retried. So if the leader fails, the next one can continue.
//!
//! No step may leave the group without a majority that works. For example, a group on nodes 1, 2 and 3 has to move to 1 and
//! 3, while 3 is down. If its leader removed node 2, nothing could be written until 3 is back. So it waits for 3.

use std::collections::BTreeSet;

use willow_core::catalogue::{NodeRecord, NodeState, zones};

use crate::NodeId;
use crate::raft::{MemberChange, Membership};

/// A learner that has caught up, and lacks at most this many newer entries, can become a voter.
const CAUGHT_UP_ENTRIES: u64 = 256;
/// Most voters of a group that all nodes have. More would only make its writes slower. The others follow without a vote,
/// and replace a voter that leaves or is away.
const VOTERS: usize = 5;

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Change(MemberChange),
    /// This node must not stay a voter. So another one must lead first, and then remove it.
    TransferLeadership(NodeId),
}

/// What the leader knows.
pub(crate) struct LeaderView<'a> {
    pub(crate) me: NodeId,
    pub(crate) membership: &'a Membership,
    pub(crate) nodes: &'a [NodeRecord],
    /// The nodes that should have the group. `None` if all active nodes should.
    pub(crate) placed_on: Option<&'a [u64]>,
    pub(crate) last_index: u64,
    /// The members that have not answered lately, or have not caught up.
    pub(crate) silent: &'a BTreeSet<NodeId>,
    /// Leaving nodes that follow this group without a vote. A node needs the catalogue until it has left all other groups.
    pub(crate) still_following: &'a BTreeSet<NodeId>,
}

impl LeaderView<'_> {
    /// The next step. `matched` returns up to which entry a member has the leader's log.
    pub(crate) fn next(&self, matched: impl Fn(NodeId) -> Option<u64>) -> Option<Step> {
        let Membership { voters, learners, is_joint, .. } = self.membership;
        if *is_joint {
            return Some(Step::Change(MemberChange::CompleteJoint));
        }
        if !voters.contains(&self.me) && !learners.contains(&self.me) {
            // The last leader has begun to remove this node, and this node has just completed that. The library hands
            // over the leadership in a moment.
            return None;
        }
        // A failed node that is leaving still counts for the majority. So it is removed first.
        let stays = |node: &NodeId| learners.contains(node) && self.still_following.contains(node);
        let leaving = |node: &NodeId| self.state(*node).is_some_and(|state| state != NodeState::Active) && !stays(node);
        let members = || voters.iter().chain(learners);
        if let Some(node) = members().find(|node| leaving(node) && **node != self.me && self.can_spare(**node)) {
            return Some(Step::Change(MemberChange::Remove(*node)));
        }
        let is_ready = |node: NodeId| {
            let is_close = |index: u64| index.saturating_add(CAUGHT_UP_ENTRIES) >= self.last_index;
            matched(node).is_some_and(is_close) && !self.silent.contains(&node)
        };
        let wanted_voters = self.wanted_voters(is_ready);
        for record in self.nodes {
            let node = NodeId(record.node);
            if !self.is_wanted(record) && !self.still_following.contains(&node) {
                continue;
            }
            if learners.contains(&node) {
                if wanted_voters.contains(&node.0) && is_ready(node) {
                    return Some(Step::Change(MemberChange::Promote(node)));
                }
            } else if !voters.contains(&node) {
                return Some(Step::Change(MemberChange::AddLearner(node, record.facts.peer_addr.to_string())));
            }
        }
        // A member that works is removed only when all others vote. So the data is never on fewer nodes than wanted.
        let all_vote = wanted_voters.iter().all(|node| voters.contains(&NodeId(*node)));
        let is_surplus = |node: &NodeId| match self.placed_on {
            Some(nodes) => !nodes.contains(&node.0),
            None => voters.contains(node) && self.state(*node).is_some() && !wanted_voters.contains(&node.0),
        };
        let unwanted = |node: &NodeId| leaving(node) || all_vote && is_surplus(node);
        // Those that lag behind go first. While they count, a majority may need them.
        let others = members().filter(|node| unwanted(node) && **node != self.me && self.can_spare(**node));
        if let Some(node) = others.min_by_key(|node| matched(**node)) {
            let follows = self.placed_on.is_none() && !leaving(node);
            return Some(Step::Change(if follows { MemberChange::Demote(*node) } else { MemberChange::Remove(*node) }));
        }
        if unwanted(&self.me) {
            // Another one that must go, too, would only hand it back.
            let stays = voters.iter().filter(|node| !unwanted(node) && !self.silent.contains(node));
            return stays.max_by_key(|node| matched(**node)).map(|node| Step::TransferLeadership(*node));
        }
        None
    }

    /// The next step while the voters must stay as they are. A new node still becomes a learner, so that it can serve.
    pub(crate) fn next_without_voters(&self) -> Option<Step> {
        let Membership { voters, learners, is_joint, .. } = self.membership;
        let is_member = |node: NodeId| voters.contains(&node) || learners.contains(&node);
        let new = self.nodes.iter().find(|record| self.is_wanted(record) && !is_member(NodeId(record.node)))?;
        // Any change would complete a joint configuration.
        (!is_joint).then(|| Step::Change(MemberChange::AddLearner(NodeId(new.node), new.facts.peer_addr.to_string())))
    }

    /// In a group that all nodes have, the zones decide who votes. Among equals, a voter stays, and a learner that is ready goes first.
    fn wanted_voters(&self, is_ready: impl Fn(NodeId) -> bool) -> Vec<u64> {
        let mut wanted: Vec<&NodeRecord> = self.nodes.iter().filter(|record| self.is_wanted(record)).collect();
        if self.placed_on.is_some() {
            return wanted.into_iter().map(|record| record.node).collect();
        }
        wanted.sort_by_key(|record| {
            let node = NodeId(record.node);
            (node != self.me, !self.membership.voters.contains(&node), !is_ready(node))
        });
        zones::choose(&wanted, VOTERS)
    }

    /// Whether most of the other voters work, so that the group can go on without this member.
    fn can_spare(&self, member: NodeId) -> bool {
        let rest = || self.membership.voters.iter().filter(|node| **node != member);
        rest().filter(|node| !self.silent.contains(node)).count() > rest().count() / 2
    }

    fn is_wanted(&self, record: &NodeRecord) -> bool {
        record.state == NodeState::Active && self.placed_on.is_none_or(|nodes| nodes.contains(&record.node))
    }

    fn state(&self, node: NodeId) -> Option<NodeState> {
        self.nodes.iter().find(|record| record.node == node.0).map(|record| record.state)
    }
}

#[cfg(test)]
mod tests {
    use willow_core::catalogue::NodeFacts;

    use super::*;

    fn node(node: u64, state: NodeState) -> NodeRecord {
        let facts = NodeFacts { peer_addr: format!("n{node}").into(), ..NodeFacts::default() };
        NodeRecord { node, identity: u128::from(node), facts, state, is_away: false }
    }

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn next(voters: &[u64], learners: &[u64], nodes: &[NodeRecord], matched: u64) -> Option<Step> {
        next_placed(voters, learners, nodes, None, matched)
    }

    fn next_placed(
        voters: &[u64],
        learners: &[u64],
        nodes: &[NodeRecord],
        placed_on: Option<&[u64]>,
        matched: u64,
    ) -> Option<Step> {
        let membership = Membership { voters: set(voters), learners: set(learners), ..Membership::default() };
        let silent = &BTreeSet::new();
        let view = LeaderView {
            me: NodeId(1),
            membership: &membership,
            nodes,
            placed_on,
            last_index: 1000,
            silent,
            still_following: silent,
        };
        view.next(|node| (node.0 != 4).then_some(matched))
    }

    #[test]
    fn a_new_node_learns_first_and_votes_when_it_has_caught_up() {
        let nodes = [node(1, NodeState::Active), node(2, NodeState::Active)];
        assert_eq!(
            next(&[1], &[], &nodes, 0),
            Some(Step::Change(MemberChange::AddLearner(NodeId(2), "n2".to_owned())))
        );
        assert_eq!(next(&[1], &[2], &nodes, 743), None);
        assert_eq!(next(&[1], &[2], &nodes, 744), Some(Step::Change(MemberChange::Promote(NodeId(2)))));
        assert_eq!(next(&[1, 2], &[], &nodes, 1000), None);
    }

    #[test]
    fn a_dead_node_goes_before_its_replacement_is_promoted() {
        let nodes = [
            node(1, NodeState::Active),
            node(2, NodeState::Active),
            node(3, NodeState::Leaving),
            node(4, NodeState::Active),
            node(5, NodeState::Removed),
        ];
        assert_eq!(next(&[1, 2, 3], &[4], &nodes, 1000), Some(Step::Change(MemberChange::Remove(NodeId(3)))));
        assert_eq!(next(&[1, 2], &[4], &nodes, 1000), None, "nothing is known of 4 yet");
        assert_eq!(next(&[1, 2], &[5], &nodes, 1000), Some(Step::Change(MemberChange::Remove(NodeId(5)))));
    }

    #[test]
    fn a_leader_that_is_to_leave_hands_over_first() {
        let nodes = [node(1, NodeState::Leaving), node(2, NodeState::Active), node(3, NodeState::Active)];
        assert_eq!(next(&[1, 2, 3], &[], &nodes, 1000), Some(Step::TransferLeadership(NodeId(3))));
        assert_eq!(next(&[1], &[2, 3], &nodes, 5), None, "nobody else could lead yet");
        let joint = Membership { voters: set(&[1, 2]), is_joint: true, ..Membership::default() };
        let silent = &BTreeSet::new();
        let view = LeaderView {
            me: NodeId(1),
            membership: &joint,
            nodes: &nodes,
            placed_on: None,
            last_index: 1,
            silent,
            still_following: silent,
        };
        assert_eq!(view.next(|_| None), Some(Step::Change(MemberChange::CompleteJoint)));
        assert_eq!(next(&[2], &[], &nodes, 1000), None, "it was removed, so only the next leader may add node 3");
    }

    #[test]
    fn five_nodes_vote_and_the_others_only_follow() {
        let nodes: Vec<_> =
            (1..=7).map(|id| node(id, if id == 2 { NodeState::Leaving } else { NodeState::Active })).collect();
        assert_eq!(next(&[1, 3, 5, 6, 7], &[4], &nodes, 1000), None);
        assert_eq!(next(&[1, 2, 3, 5, 6], &[7], &nodes, 1000), Some(Step::Change(MemberChange::Remove(NodeId(2)))));
        assert_eq!(next(&[1, 3, 5, 6], &[4, 7], &nodes, 1000), Some(Step::Change(MemberChange::Promote(NodeId(7)))));
    }

    #[test]
    fn the_voters_follow_the_zones_and_a_learner_replaces_one_that_is_away() {
        let mut nodes: Vec<_> = (1..=7).map(|id| node(id, NodeState::Active)).collect();
        nodes.iter_mut().zip("aaabbcc".chars()).for_each(|(node, zone)| node.facts.zone = zone.to_string().into());
        let change = |change| Some(Step::Change(change));
        assert_eq!(next(&[1, 2, 3, 4, 5], &[6, 7], &nodes, 1000), change(MemberChange::Promote(NodeId(6))));
        assert_eq!(next(&[1, 2, 3, 5, 6, 7], &[4], &nodes, 1000), change(MemberChange::Demote(NodeId(3))));
        assert_eq!(next(&[1, 2, 5, 6, 7], &[3, 4], &nodes, 1000), None);
        nodes[1].is_away = true;
        assert_eq!(next(&[1, 2, 5, 6, 7], &[3, 4], &nodes, 1000), change(MemberChange::Promote(NodeId(3))));
        assert_eq!(next(&[1, 2, 3, 5, 6, 7], &[4], &nodes, 1000), change(MemberChange::Demote(NodeId(2))));
    }

    /// The group moves from nodes 1 and 2 to nodes 2 and 3, and this node leads it.
    #[test]
    fn a_group_moves_without_ever_having_fewer_replicas() {
        let nodes = [1, 2, 3, 4].map(|id| node(id, NodeState::Active));
        let next = |voters: &[u64], learners: &[u64]| next_placed(voters, learners, &nodes, Some(&[2, 3]), 1000);
        assert_eq!(next(&[1, 2], &[]), Some(Step::Change(MemberChange::AddLearner(NodeId(3), "n3".to_owned()))));
        assert_eq!(next(&[1, 2], &[3]), Some(Step::Change(MemberChange::Promote(NodeId(3)))));
        assert_eq!(next(&[1, 2, 3], &[4]), Some(Step::Change(MemberChange::Remove(NodeId(4)))));
        assert_eq!(next(&[1, 2, 3], &[]), Some(Step::TransferLeadership(NodeId(3))));
        assert_eq!(next_placed(&[1, 2], &[], &nodes, Some(&[1, 2]), 1000), None);
    }

    #[test]
    fn no_step_takes_away_the_majority() {
        let next = |voters: &[u64], learners: &[u64], placed_on: &[u64], leaving: &[u64], silent: &[u64]| {
            let state = |id| if leaving.contains(&id) { NodeState::Leaving } else { NodeState::Active };
            let nodes = [1, 2, 3, 4].map(|id| node(id, state(id)));
            let membership = Membership { voters: set(voters), learners: set(learners), ..Membership::default() };
            let (placed_on, silent) = (Some(placed_on), &set(silent));
            let me = NodeId(1);
            LeaderView {
                me,
                membership: &membership,
                nodes: &nodes,
                placed_on,
                last_index: 9,
                silent,
                still_following: &set(&[]),
            }
            .next(|_| Some(9))
        };
        let remove = |node| Some(Step::Change(MemberChange::Remove(NodeId(node))));
        assert_eq!(next(&[1, 2, 3], &[], &[1, 3], &[], &[3]), None, "1 and 3 could not write");
        assert_eq!(next(&[1, 2, 3], &[], &[3], &[], &[3]), None, "1 and 2 do not hand the leadership to each other");
        assert_eq!(next(&[1, 2, 3], &[], &[1, 3], &[], &[]), remove(2));
        assert_eq!(next(&[1, 2, 3], &[], &[1, 2], &[], &[3]), remove(3));
        assert_eq!(next(&[1, 2, 3], &[], &[1], &[], &[3]), remove(3), "2 can go after that");
        assert_eq!(next(&[1, 2, 3], &[], &[1, 3], &[2], &[3]), None);
        assert_eq!(next(&[1, 2, 3], &[], &[1], &[2, 3], &[3]), remove(3));
        assert_eq!(next(&[1], &[2], &[1, 2], &[], &[2]), None);
        assert_eq!(next(&[1, 2, 3], &[], &[2, 3], &[], &[3]), Some(Step::TransferLeadership(NodeId(2))));
    }
}
