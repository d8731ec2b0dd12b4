//! What this node has measured of its links to the other nodes: whether they answer, and their round-trip times.
//!
//! Each node pings all others. The *round-trip time* is what the last pings took, so it includes the load of both nodes. The *distance*
//! is the least of half a minute. A busy node looks slow, but not distant: otherwise, each leader would flee from its own load.
//! The answer to a ping has the distances of that node, so each node knows those between all.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The distance is the least of this many round-trip times.
const SAMPLES: usize = 60;

/// The answer to a ping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pong {
    /// The node is ready: it does not start, stop, wait for a repair or have a bad disk.
    pub(crate) may_lead: bool,
    /// The nodes that answer it, each with its distance in ms.
    pub(crate) distances: Vec<(NodeId, u64)>,
    #[serde(rename = "+23 access")]
    pub(crate) access: Option<KnownAccess>,
}

/// How well a node knows the identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownAccess {
    /// See [`willow_core::access::Directory::changes`].
    pub(crate) changes: u64,
    /// Whether it has every change that it has helped to commit. After a restart or a loss of data, it may not.
    pub(crate) is_witness: bool,
    /// Whether it is in contact with the leader of the catalogue, or as that leader with a majority.
    pub(crate) has_contact: bool,
}

#[derive(Debug, Default)]
struct Link {
    /// The last round-trip times in ms, the newest first.
    samples: VecDeque<u64>,
    /// The first and the last of the pings in a row that had no answer, in monotonic ms.
    failed: Option<(u64, u64)>,
    /// `None` if the node does not answer, or is too old to know pings.
    pong: Option<Pong>,
    is_pinging: bool,
}

impl Link {
    /// The median of the last three, so that one pause of a process changes nothing.
    fn round_trip_ms(&self) -> Option<u64> {
        let first = self.samples.back()?;
        let mut last = [0, 1, 2].map(|at| *self.samples.get(at).unwrap_or(first));
        last.sort_unstable();
        Some(last[1])
    }

    /// Zero until there are enough samples to tell distance from load.
    fn distance_ms(&self) -> u64 {
        self.samples.iter().min().copied().filter(|_| self.samples.len() == SAMPLES).unwrap_or(0)
    }

    fn answers(&self) -> bool {
        !self.samples.is_empty() && self.failed.is_none()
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
            link.samples.truncate(SAMPLES - 1);
            link.samples.push_front(took_ms);
            (link.failed, link.pong, link.is_pinging) = (None, pong, false);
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

    /// The nodes that answer, each with its distance in ms.
    pub(crate) fn distances(&self) -> Vec<(NodeId, u64)> {
        self.0
            .lock()
            .iter()
            .filter(|(_, link)| link.answers())
            .map(|(node, link)| (*node, link.distance_ms()))
            .collect()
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
    fn a_busy_node_is_not_distant() {
        let (links, node) = (Links::default(), NodeId(2));
        links.start_pings(&[node].into());
        let distance_after = |pings: usize, took_ms: fn(usize) -> u64| {
            (0..pings).for_each(|ping| links.answered(node, took_ms(ping), None));
            links.distances()[0].1
        };
        assert_eq!(distance_after(SAMPLES - 1, |_| 400), 0, "it may have been busy since it started");
        assert_eq!(distance_after(2 * SAMPLES, |ping| if ping % 50 == 0 { 2 } else { 400 }), 2);
        assert_eq!(distance_after(SAMPLES, |_| 120), 120);
    }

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
