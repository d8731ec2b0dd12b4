//! Spreads the replicas of a group over zones, so that the group keeps its majority when one zone is lost.
//!
//! A zone may have fewer than half of the replicas: one of three or four, two of five. That takes three zones. With fewer, the
//! replicas are spread as evenly as possible. A node without a zone counts as a zone of its own.

use std::collections::BTreeMap;

use willow_model::bugs::{self, Bug};

use super::NodeRecord;

/// A group gets this many replicas, unless an operator chooses its nodes. It is also the least that survives a failure.
pub const REPLICAS: usize = 3;

/// Nodes that may fail together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FailureDomain<'a> {
    Zone(&'a str),
    Node(u64),
}

impl NodeRecord {
    /// Whether the node is in the zone that it wants leaders to be in. Each node says this only of itself, so nodes with different
    /// settings cannot pass a leadership back and forth.
    #[must_use]
    pub fn is_preferred_leader(&self) -> bool {
        !self.facts.zone.is_empty() && self.facts.zone == self.facts.leader_zone
    }

    pub(super) fn failure_domain(&self) -> FailureDomain<'_> {
        if self.facts.zone.is_empty() || bugs::is_on(Bug::ZoneHoldsMajority) {
            FailureDomain::Node(self.node)
        } else {
            FailureDomain::Zone(&self.facts.zone)
        }
    }
}

/// Chooses up to `most` of the candidates for a group, and returns their ids in order. The best candidate comes first in `ranked`.
///
/// The zones decide first. A node that is away is chosen only if they leave no other choice, and one of the nodes is a preferred
/// leader if possible. Fewer nodes are chosen if only that survives the loss of a zone: three of four nodes in three zones.
#[must_use]
pub fn choose(ranked: &[&NodeRecord], most: usize) -> Vec<u64> {
    let mut order = ranked.to_vec();
    order.sort_by_key(|record| record.is_away);
    if let Some(at) = order.iter().position(|record| record.is_preferred_leader() && !record.is_away) {
        let preferred = order.remove(at);
        order.insert(0, preferred);
    }
    let most = most.min(order.len());
    let survives = (REPLICAS..=most).rev().find_map(|count| take(&order, count, most_in_zone(count)));
    let mut chosen = survives.unwrap_or_else(|| {
        // The loss of a zone may stop the group anyway, so it is better to have all replicas than to have them spread.
        let present = |nodes: &[&NodeRecord]| nodes.iter().filter(|record| !record.is_away).count();
        let wanted = present(&order).min(most);
        let mut spreads = (1..=most).filter_map(|in_zone| take(&order, most, in_zone));
        spreads.find(|nodes| present(nodes) == wanted).unwrap_or_default()
    });
    chosen.sort_unstable_by_key(|record| record.node);
    chosen.into_iter().map(|record| record.node).collect()
}

/// The most replicas that a group of this size can lose.
pub(super) fn most_in_zone(replicas: usize) -> usize {
    replicas.saturating_sub(1) / 2
}

/// The first `count` nodes of which no zone has more than `in_zone`. `None` if there are not so many.
fn take<'a>(order: &[&'a NodeRecord], count: usize, in_zone: usize) -> Option<Vec<&'a NodeRecord>> {
    let mut taken = BTreeMap::new();
    let fits = |record: &&'a NodeRecord| {
        let nodes: &mut usize = taken.entry(record.failure_domain()).or_default();
        *nodes += 1;
        *nodes <= in_zone
    };
    let nodes: Vec<_> = order.iter().copied().filter(fits).take(count).collect();
    (nodes.len() == count).then_some(nodes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::catalogue::{NodeFacts, NodeState};

    /// A letter for the zone of each node: upper case if the node is away, and `-` for no zone.
    fn nodes(zones: &str, leader_zone: &str) -> Vec<NodeRecord> {
        let record = |(zone, node): (char, u64)| {
            let name = zone.to_lowercase().to_string().replace('-', "");
            let facts = NodeFacts { zone: name.into(), leader_zone: leader_zone.into(), ..NodeFacts::default() };
            NodeRecord { node, identity: 0, facts, state: NodeState::Active, is_away: zone.is_uppercase() }
        };
        zones.chars().zip(1..).map(record).collect()
    }

    fn chosen(zones: &str, leader_zone: &str, most: usize) -> Vec<u64> {
        choose(&nodes(zones, leader_zone).iter().collect::<Vec<_>>(), most)
    }

    #[test]
    fn no_zone_gets_half_of_the_replicas() {
        assert_eq!(chosen("aabbcc", "", 3), [1, 3, 5]);
        assert_eq!(chosen("aaabbc", "", 5), [1, 2, 4, 5, 6]);
        assert_eq!(chosen("aabc", "", 5), [1, 3, 4], "two of four are no majority");
        assert_eq!(chosen("aaabc", "", 5), [1, 4, 5]);
        assert_eq!(chosen("abcd", "", 5), [1, 2, 3, 4]);
    }

    #[test]
    fn without_three_zones_the_group_keeps_its_size() {
        assert_eq!(chosen("------", "", 5), [1, 2, 3, 4, 5]);
        assert_eq!(chosen("aaab", "", 3), [1, 2, 4]);
        assert_eq!(chosen("aaaa", "", 5), [1, 2, 3, 4]);
        assert_eq!(chosen("aa", "", 3), [1, 2]);
        assert_eq!(chosen("", "", 3), [0; 0]);
    }

    #[test]
    fn a_node_that_is_away_is_replaced_where_the_zones_allow_it() {
        assert_eq!(chosen("abCac", "", 3), [1, 2, 5]);
        assert_eq!(chosen("abCad", "", 3), [1, 2, 5]);
        assert_eq!(chosen("abCab", "", 3), [1, 2, 3], "another zone would get the majority");
        assert_eq!(chosen("aaBa", "", 3), [1, 2, 4], "one zone has the majority anyway");
    }

    #[test]
    fn the_zone_of_the_leaders_gets_a_replica() {
        assert_eq!(chosen("abcd", "d", 3), [1, 2, 4]);
        assert_eq!(chosen("abcD", "d", 3), [1, 2, 3]);
    }

    proptest! {
        /// Otherwise, replicas would move for ever.
        #[test]
        fn a_choice_is_kept_and_survives_each_of_three_zones(zones in "[a-dA-D]{1,9}", most in 3_usize..8, turn in 0_usize..9) {
            let all = nodes(&zones, "b");
            let first = choose(&all.iter().collect::<Vec<_>>(), most);
            let mut ranked: Vec<_> = all.iter().collect();
            ranked.rotate_left(turn % all.len());
            ranked.sort_by_key(|record| !first.contains(&record.node));
            prop_assert_eq!(&choose(&ranked, most), &first);
            let in_zone = |zone: &str| all.iter().filter(|it| &*it.facts.zone == zone && first.contains(&it.node)).count();
            if ["a", "b", "c", "d"].iter().filter(|zone| zones.to_lowercase().contains(**zone)).count() >= 3 {
                prop_assert!(["a", "b", "c", "d"].iter().all(|zone| 2 * in_zone(zone) < first.len()));
            }
        }
    }
}
