//! What this node has measured of its links to the other nodes: whether they answer, and their round-trip times.
//!
//! Each node pings all others. The answer has the round-trip times of that node, so each node knows the distances between all.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The answer to a ping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pong {
    /// The node is ready: it does not start, stop, wait for a repair or have a bad disk.
    pub(crate) may_lead: bool,
    /// The nodes that answer it, each with its round-trip time in ms.
    pub(crate) round_trips: Vec<(NodeId, u64)>,
}

#[derive(Debug, Default)]
struct Link {
    /// The last three round-trip times in ms, the newest first.
    samples: Option<[u64; 3]>,
    /// The first and the last of the pings in a row that had no answer, in monotonic ms.
    failed: Option<(u64, u64)>,
    /// `None` if the node does not answer, or is too old to know pings.
    pong: Option<Pong>,
    is_pinging: bool,
}

impl Link {
    /// The median, so that one pause of a process changes nothing.
    fn round_trip_ms(&self) -> Option<u64> {
        let mut samples = self.samples?;
        samples.sort_unstable();
        Some(samples[1])
    }

    fn answers(&self) -> bool {
        self.samples.is_some() && self.failed.is_none()
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Links(Mutex<BTreeMap<NodeId, Link>>);

impl Links {
    /// Forgets all other nodes than these. Returns those to which no ping is on its way; the caller must ping them.
    pub(crate) fn start_pings(&self, nodes: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let mut links = self.0.lock();
        links.retain(|node, _| nodes.contains(node));
        let is_idle = |node: &NodeId| !std::mem::replace(&mut links.entry(*node).or_default().is_pinging, true);
        nodes.iter().copied().filter(is_idle).collect()
    }

    pub(crate) fn answered(&self, node: NodeId, took_ms: u64, pong: Option<Pong>) {
        if let Some(link) = self.0.lock().get_mut(&node) {
            let samples = link.samples.map_or([took_ms; 3], |[newest, older, _]| [took_ms, newest, older]);
            *link = Link { samples: Some(samples), failed: None, pong, is_pinging: false };
        }
    }

    pub(crate) fn failed(&self, node: NodeId, now_ms: u64) {
        if let Some(link) = self.0.lock().get_mut(&node) {
            let first_ms = link.failed.map_or(now_ms, |(first_ms, _)| first_ms);
            (link.failed, link.pong, link.is_pinging) = (Some((first_ms, now_ms)), None, false);
        }
    }

    /// The longest round-trip time to one of these nodes, in ms. A node that does not answer counts with its last one.
    pub(crate) fn round_trip_ms(&self, nodes: impl IntoIterator<Item = NodeId>) -> u64 {
        let links = self.0.lock();
        nodes.into_iter().filter_map(|node| links.get(&node)?.round_trip_ms()).max().unwrap_or(0)
    }

    /// The nodes that answer, each with its round-trip time in ms.
    pub(crate) fn round_trips(&self) -> Vec<(NodeId, u64)> {
        let links = self.0.lock();
        let answering = links.iter().filter(|(_, link)| link.answers());
        answering.filter_map(|(node, link)| Some((*node, link.round_trip_ms()?))).collect()
    }

    /// Whether the node has answered the last ping.
    pub(crate) fn answers(&self, node: NodeId) -> bool {
        self.0.lock().get(&node).is_some_and(Link::answers)
    }

    /// For how long the pings to a node have failed, in ms. `None` if the last one has not.
    pub(crate) fn silent_ms(&self, node: NodeId) -> Option<u64> {
        self.0.lock().get(&node)?.failed.map(|(first_ms, last_ms)| last_ms.saturating_sub(first_ms))
    }

    /// The last answer of each node that answers. It is `None` if the node is too old to know pings.
    pub(crate) fn pongs(&self) -> BTreeMap<NodeId, Option<Pong>> {
        self.0.lock().iter().filter(|(_, link)| link.answers()).map(|(node, link)| (*node, link.pong.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_answer_is_ignored_and_two_are_believed() {
        let (links, node) = (Links::default(), NodeId(2));
        assert_eq!(links.start_pings(&[node].into()), [node]);
        assert_eq!(links.start_pings(&[node].into()), [], "one ping at a time");
        let estimates = [1, 900, 2, 1, 300, 310].map(|took_ms| {
            links.answered(node, took_ms, None);
            links.round_trip_ms([node, NodeId(3)])
        });
        assert_eq!(estimates, [1, 1, 2, 2, 2, 300]);
        links.failed(node, 5_000);
        links.failed(node, 7_000);
        assert_eq!(
            (links.silent_ms(node), links.answers(node), links.round_trip_ms([node])),
            (Some(2_000), false, 300)
        );
        links.answered(node, 300, None);
        assert_eq!((links.silent_ms(node), links.round_trips()), (None, vec![(node, 300)]));
    }
}
