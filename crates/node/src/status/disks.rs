//! Knows how well each node can write. A node with a full, broken or slow disk tells all others.
//!
//! Raft itself does not need to know this: a majority of the nodes is enough. But such a node should not lead. And if most
//! disks are nearly full, the leader must stop in time, although its own disk has capacity. Otherwise, not even commands that
//! free space could be committed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use willow_storage::log::Capacity;

use crate::NodeId;

/// How well a node can write. The greater, the better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiskState {
    /// What its log has capacity for. Nothing if its disk is broken.
    pub(crate) capacity: Capacity,
    /// Whether its writes end in time.
    pub(crate) is_fast: bool,
}

impl DiskState {
    pub(crate) const GOOD: Self = Self { capacity: Capacity::Enough, is_fast: true };
}

/// What a node has said last, and how long this counts, in monotonic ms.
#[derive(Clone, Copy, Debug)]
struct Report {
    state: DiskState,
    until_ms: u64,
}

/// The nodes whose disks are not good. All others are.
#[derive(Debug, Default)]
pub(crate) struct Disks(Mutex<BTreeMap<NodeId, Report>>);

impl Disks {
    /// Notes what a node says about its disk. This counts until `until_ms`.
    pub(crate) fn set(&self, node: NodeId, state: DiskState, until_ms: u64) {
        let mut reports = self.0.lock();
        if state == DiskState::GOOD {
            reports.remove(&node);
        } else {
            reports.insert(node, Report { state, until_ms });
        }
    }

    /// Whether all disks are good.
    pub(crate) fn are_good(&self, now_ms: u64) -> bool {
        let mut reports = self.0.lock();
        reports.retain(|_, report| now_ms < report.until_ms);
        reports.is_empty()
    }

    /// The disk of one node.
    pub(crate) fn of(&self, node: NodeId, now_ms: u64) -> DiskState {
        let reports = self.0.lock();
        let report = reports.get(&node).filter(|report| now_ms < report.until_ms);
        report.map_or(DiskState::GOOD, |report| report.state)
    }

    /// What the disks of most of these nodes can do, or more.
    pub(crate) fn of_most(&self, nodes: &BTreeSet<NodeId>, now_ms: u64) -> DiskState {
        let mut states: Vec<DiskState> = nodes.iter().map(|node| self.of(*node, now_ms)).collect();
        states.sort_unstable_by(|one, other| other.cmp(one));
        states.get(nodes.len() / 2).copied().unwrap_or(DiskState::GOOD)
    }

    /// What most of these nodes have capacity for. Fast disks count first: what a slow one still has to write may fill it, so
    /// its free space is not reliable.
    pub(crate) fn capacity_of_most(&self, nodes: &BTreeSet<NodeId>, now_ms: u64) -> Capacity {
        let mut states: Vec<DiskState> = nodes.iter().map(|node| self.of(*node, now_ms)).collect();
        states
            .sort_unstable_by_key(|state| Reverse((state.capacity > Capacity::Nothing, state.is_fast, state.capacity)));
        states.get(nodes.len() / 2).map_or(Capacity::Enough, |state| state.capacity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_can_do_what_most_of_its_disks_can() {
        let (disks, nodes) = (Disks::default(), BTreeSet::from([1, 2, 3].map(NodeId)));
        let full = DiskState { capacity: Capacity::Upkeep, is_fast: true };
        disks.set(NodeId(1), full, 100);
        assert_eq!((disks.of(NodeId(1), 0), disks.of_most(&nodes, 0)), (full, DiskState::GOOD));
        disks.set(NodeId(3), DiskState { capacity: Capacity::Nothing, is_fast: true }, 200);
        assert_eq!(disks.of_most(&nodes, 0), full);
        assert_eq!(disks.of_most(&nodes, 100), DiskState::GOOD, "a node that says nothing more is fine, or gone");
        assert!(!disks.are_good(199) && disks.are_good(200));
        assert_eq!(disks.of_most(&BTreeSet::from([NodeId(3)]), 0), DiskState::GOOD);
    }
    #[test]
    fn the_capacity_of_a_slow_disk_does_not_count() {
        let (disks, nodes) = (Disks::default(), BTreeSet::from([1, 2, 3].map(NodeId)));
        disks.set(NodeId(1), DiskState { capacity: Capacity::Enough, is_fast: false }, 100);
        assert_eq!(disks.capacity_of_most(&nodes, 0), Capacity::Enough);
        disks.set(NodeId(2), DiskState { capacity: Capacity::Freeing, is_fast: true }, 100);
        assert_eq!(disks.capacity_of_most(&nodes, 0), Capacity::Freeing);
        disks.set(NodeId(2), DiskState { capacity: Capacity::Nothing, is_fast: true }, 100);
        assert_eq!(disks.capacity_of_most(&nodes, 0), Capacity::Enough, "the slow one can still go on");
    }
}
