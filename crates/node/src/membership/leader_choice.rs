//! Decides which voters of a group are suitable leaders: those in the preferred zone, and not much further from a majority than
//! the others.

use std::collections::{BTreeMap, BTreeSet};

use crate::NodeId;

/// A leader is too distant if a commit takes twice as long there as on the best voter, plus this many ms.
const TOLERANCE_MS: u64 = 50;

/// What is known of the nodes that could lead now.
#[derive(Debug, Default)]
pub(crate) struct LeaderChoice {
    /// The distances of each of them to the nodes that it reaches, in ms. `None` if it is too old to report them.
    pub(crate) candidates: BTreeMap<NodeId, Option<Vec<(NodeId, u64)>>>,
    /// The nodes in the zone in which leaders should be.
    pub(crate) preferred: BTreeSet<NodeId>,
}

impl LeaderChoice {
    /// Whether all nodes are equally suitable, as in most clusters.
    pub(crate) fn is_indifferent(&self) -> bool {
        let mut round_trips = self.candidates.values().flatten().flatten();
        self.preferred.is_empty() && round_trips.all(|(_, ms)| *ms <= TOLERANCE_MS)
    }

    /// The voters that should lead.
    pub(crate) fn suitable(&self, voters: &[NodeId]) -> Vec<NodeId> {
        let candidates = voters.iter().filter(|node| self.candidates.contains_key(node));
        let mut commits: Vec<_> = candidates.map(|node| (*node, self.commit_ms(*node, voters))).collect();
        commits.retain(|(_, commit_ms)| *commit_ms != Some(u64::MAX));
        if commits.iter().any(|(node, _)| self.preferred.contains(node)) {
            commits.retain(|(node, _)| self.preferred.contains(node));
        }
        let best_ms = commits.iter().filter_map(|(_, commit_ms)| *commit_ms).min().unwrap_or(0);
        commits.retain(|(_, commit_ms)| commit_ms.is_none_or(|ms| ms <= 2 * best_ms + TOLERANCE_MS));
        commits.into_iter().map(|(node, _)| node).collect()
    }

    /// The round-trip time from a voter to a majority, if it is known. `u64::MAX` if it reaches none.
    fn commit_ms(&self, node: NodeId, voters: &[NodeId]) -> Option<u64> {
        let round_trips = self.candidates.get(&node)?.as_ref()?;
        // A node that has just started reports no distance yet, but the other end of the link knows it.
        let back_ms = |to: &NodeId| Some(self.candidates.get(to)?.as_ref()?.iter().find(|(it, _)| *it == node)?.1);
        let to_voters = round_trips.iter().filter(|(to, _)| voters.contains(to));
        let mut times: Vec<u64> = to_voters.map(|(to, ms)| back_ms(to).unwrap_or(0).max(*ms)).collect();
        times.push(0);
        times.sort_unstable();
        Some(times.get(voters.len() / 2).copied().unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes with these round-trip times between 1 and 2, 1 and 3, and 2 and 3.
    fn suitable([a, b, c]: [u64; 3], preferred: &[u64], down: u64) -> Vec<u64> {
        let links = [(1, [(2, a), (3, b)]), (2, [(1, a), (3, c)]), (3, [(1, b), (2, c)])];
        let reached =
            |to: [(u64, u64); 2]| to.into_iter().filter(|(to, _)| *to != down).map(|(to, ms)| (NodeId(to), ms));
        let candidates = links
            .into_iter()
            .filter(|(node, _)| *node != down)
            .map(|(node, to)| (NodeId(node), Some(reached(to).collect())));
        let choice = LeaderChoice {
            candidates: candidates.collect(),
            preferred: preferred.iter().copied().map(NodeId).collect(),
        };
        choice.suitable(&[1, 2, 3].map(NodeId)).into_iter().map(|node| node.0).collect()
    }

    #[test]
    fn a_node_that_has_just_started_does_not_look_near() {
        let links = [(1, [(2, 300), (3, 300)]), (2, [(1, 300), (3, 300)]), (3, [(1, 0), (2, 0)])];
        let candidates = links.map(|(node, to)| (NodeId(node), Some(to.map(|(to, ms)| (NodeId(to), ms)).into())));
        let choice = LeaderChoice { candidates: candidates.into(), preferred: BTreeSet::new() };
        assert_eq!(choice.suitable(&[1, 2, 3].map(NodeId)).len(), 3);
    }

    #[test]
    fn a_distant_node_leads_only_if_its_zone_is_preferred() {
        assert_eq!(suitable([1, 30, 30], &[], 0), [1, 2, 3]);
        assert_eq!(suitable([300, 280, 310], &[], 0), [1, 2, 3]);
        assert_eq!(suitable([1, 120, 120], &[], 0), [1, 2]);
        assert_eq!(suitable([1, 120, 120], &[], 1), [2, 3]);
        assert_eq!(suitable([1, 120, 120], &[3], 0), [3]);
        assert_eq!(suitable([1, 120, 120], &[3], 3), [1, 2]);
    }
}
