//! Says which groups would not survive the loss of a zone, and what else is wrong with the zones of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::catalogue::NodeRecord;

/// A warning names this many groups.
const NAMED: usize = 5;

/// Where a group is.
#[derive(Debug)]
pub(crate) struct PlacedGroup {
    /// What it holds, for people.
    pub(crate) name: String,
    pub(crate) voters: Vec<u64>,
    pub(crate) is_pinned: bool,
}

/// The active nodes of a cluster, and its groups.
#[derive(Debug)]
pub(crate) struct ZoneRisks {
    pub(crate) nodes: Vec<NodeRecord>,
    /// The nodes that do not answer.
    pub(crate) down: BTreeSet<u64>,
    pub(crate) groups: Vec<PlacedGroup>,
}

impl ZoneRisks {
    /// The number of groups that the loss of some zone would stop.
    pub(crate) fn groups_at_risk(&self) -> usize {
        let zones = self.zones();
        self.groups.iter().filter(|group| zones.values().any(|nodes| self.depends_on(group, nodes))).count()
    }

    /// Each has its cause and its cure. A cluster without zones has none, unless a node is away.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let (zones, mut warnings) = (self.zones(), Vec::new());
        for (zone, nodes) in &zones {
            let groups: Vec<_> = self.groups.iter().filter(|group| self.depends_on(group, nodes)).collect();
            let cure = match groups.iter().all(|group| group.is_pinned) {
                _ if groups.is_empty() => continue,
                _ if zones.len() < 3 => "A cluster needs nodes in three zones to survive the loss of one",
                _ if groups.iter().all(|group| has_majority_without(group, nodes)) => {
                    "Some of their voters in other zones are unreachable: start these nodes, or remove them"
                }
                true => "Their nodes were chosen with --nodes: choose three nodes in three zones",
                false => {
                    "Replicas move by themselves while the nodes of three zones are up, unless they were chosen with --nodes"
                }
            };
            warnings.push(format!("the loss of zone {zone} would stop {}. {cure}", names(&groups)));
        }
        if let Some(nodes) = self.ids(|node| node.facts.zone.is_empty()).filter(|_| !zones.is_empty()) {
            warnings.push(format!(
                "these nodes have no zone, so each counts as a zone of its own: {nodes}. Start them with --zone"
            ));
        }
        for (first, second) in zones.keys().flat_map(|first| zones.keys().map(move |second| (first, second))) {
            if first < second && first.to_lowercase() == second.to_lowercase() {
                warnings.push(format!(
                    "the zones {first} and {second} differ only in case, and count as two. If they are one, correct --zone"
                ));
            }
        }
        let wanted: BTreeSet<&str> = self.nodes.iter().map(|node| &*node.facts.leader_zone).collect();
        match wanted.first().filter(|zone| !zone.is_empty()) {
            _ if wanted.len() > 1 => {
                let of = |zone: &&str| {
                    let nodes = self.ids(|node| &*node.facts.leader_zone == *zone).unwrap_or_default();
                    format!("{} on {nodes}", if zone.is_empty() { "unset" } else { zone })
                };
                let values = wanted.iter().map(of).collect::<Vec<_>>().join("; ");
                warnings
                    .push(format!("the nodes have different values of --leader-zone ({values}). Give all the same"));
            }
            Some(zone) if !zones.contains_key(zone) => {
                warnings
                    .push(format!("leaders should be in zone {zone}, but no node is. Check --leader-zone and --zone"));
            }
            _ => {}
        }
        if let Some(nodes) = self.ids(|node| node.is_away) {
            warnings.push(format!(
                "these nodes have been unreachable for longer than --rebuild-after: {nodes}. Their replicas are rebuilt on other \
                 nodes, unless that would give one zone a majority. Start them, or remove them with `willow cluster remove`"
            ));
        }
        warnings
    }

    /// Whether the group has a majority now, but none without these nodes.
    fn depends_on(&self, group: &PlacedGroup, nodes: &BTreeSet<u64>) -> bool {
        has_majority_without(group, &self.down) && !has_majority_without(group, &(nodes | &self.down))
    }

    fn zones(&self) -> BTreeMap<&str, BTreeSet<u64>> {
        let mut zones: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| !node.facts.zone.is_empty()) {
            zones.entry(&node.facts.zone).or_default().insert(node.node);
        }
        zones
    }

    fn ids(&self, is_meant: impl Fn(&NodeRecord) -> bool) -> Option<String> {
        let ids: Vec<String> =
            self.nodes.iter().filter(|node| is_meant(node)).map(|node| node.node.to_string()).collect();
        (!ids.is_empty()).then(|| ids.join(", "))
    }
}

fn has_majority_without(group: &PlacedGroup, nodes: &BTreeSet<u64>) -> bool {
    2 * group.voters.iter().filter(|node| !nodes.contains(node)).count() > group.voters.len()
}

fn names(groups: &[&PlacedGroup]) -> String {
    let named = groups.iter().take(NAMED).map(|group| &*group.name).collect::<Vec<_>>().join(", ");
    match groups.len().saturating_sub(NAMED) {
        0 => format!("these groups: {named}"),
        more => format!("these groups: {named}, and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::placement::Placement;

    fn warnings(zones: &str, leader_zone: &str, voters: &[u64], is_pinned: bool) -> String {
        let mut nodes = Placement::of_zones(zones).nodes;
        nodes.iter_mut().for_each(|node| node.facts.leader_zone = leader_zone.into());
        let down = nodes.iter().filter(|node| node.is_away).map(|node| node.node).collect();
        let groups = vec![PlacedGroup { name: "shop/1".to_owned(), voters: voters.to_vec(), is_pinned }];
        ZoneRisks { nodes, down, groups }.warnings().join("\n")
    }

    #[test]
    fn each_warning_has_its_cause_and_its_cure() {
        assert_eq!(warnings("---", "", &[1, 2, 3], false), "");
        assert_eq!(warnings("abc", "c", &[1, 2, 3], false), "");
        assert_eq!(
            warnings("aab", "", &[1, 2, 3], false),
            "the loss of zone a would stop these groups: shop/1. A cluster needs nodes in three zones to survive the loss of one"
        );
        assert!(
            warnings("aabc", "", &[1, 2, 3, 4], true)
                .contains("zone a would stop these groups: shop/1. Their nodes were")
        );
        assert!(warnings("ab-", "", &[1, 2, 3], false).contains("a zone of its own: 3. Start them with --zone"));
        assert!(warnings("abc", "d", &[1, 2, 3], false).contains("in zone d, but no node is"));
        assert!(warnings("abC", "", &[1, 2, 3], false).contains("longer than --rebuild-after: 3."));
    }

    #[test]
    fn settings_that_differ_by_mistake_are_named() {
        let mut nodes = Placement::of_zones("aba").nodes;
        (nodes[2].facts.zone, nodes[1].facts.leader_zone) = ("A".into(), "b".into());
        let warnings = ZoneRisks { nodes, down: BTreeSet::new(), groups: Vec::new() }.warnings();
        assert!(warnings[0].starts_with("the zones A and a differ only in case"), "{warnings:?}");
        assert!(warnings[1].contains("--leader-zone (unset on 1, 3; b on 2)"), "{warnings:?}");
    }

    #[test]
    fn voters_that_are_down_count_as_lost() {
        let all = [1, 2, 3, 4, 5];
        assert_eq!(warnings("abcab", "", &all, false), "");
        let one_down = warnings("Abcab", "", &all, false);
        assert!(one_down.starts_with("the loss of zone b would stop these groups: shop/1. Some of their voters"));
        assert_eq!(one_down.matches("the loss of zone").count(), 1);
        assert!(!warnings("ABCab", "", &all, false).contains("the loss of zone"), "it has stopped already");
    }
}
