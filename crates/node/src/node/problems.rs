//! Problems that only a person can solve, for `willow cluster status`. Often, the node concerned cannot say what is wrong with
//! it. So each node tells what it has seen of the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use willow_core::catalogue::NodeState;
use willow_model::Id;

use super::{Inner, REPORT_TIMEOUT, fencing};
use crate::cluster::Problem;
use crate::lineage::replaces;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call};
use crate::{GroupId, NodeId, Unavailable};

/// How long something counts that was seen, in ms. A node without a leader calls the others more often than this.
const SEEN_MS: u64 = 10_000;
/// The most nodes that are remembered.
const MOST: usize = 100;

/// What this node has seen of others lately, and until when it counts.
#[derive(Debug, Default)]
pub(super) struct Seen(Mutex<SeenNodes>);

#[derive(Debug, Default)]
struct SeenNodes {
    /// Members that call this node, which does not reach them.
    lost: BTreeMap<NodeId, u64>,
    /// New nodes that could not be added, by their addresses, with the reason.
    refused: BTreeMap<String, (String, u64)>,
    /// The cluster that has a member with the id and address of this node, which has created a cluster of its own.
    other_cluster: Option<(u128, u64)>,
    /// The texts of other problems, by what they are about.
    notes: BTreeMap<String, (String, u64)>,
}

impl Seen {
    pub(super) fn is_lost(&self, node: NodeId, now_ms: u64) {
        self.0.lock().lost.insert(node, now_ms.saturating_add(SEEN_MS));
    }

    pub(super) fn is_refused(&self, addr: &str, reason: &str, now_ms: u64) {
        let refused = &mut self.0.lock().refused;
        if refused.len() < MOST || refused.contains_key(addr) {
            refused.insert(addr.to_owned(), (reason.to_owned(), now_ms.saturating_add(SEEN_MS)));
        }
    }

    /// Reports a problem for a while, and logs it if it is new.
    pub(super) fn note(&self, about: String, text: String, now_ms: u64) {
        let notes = &mut self.0.lock().notes;
        notes.retain(|_, (_, until_ms)| now_ms < *until_ms);
        match notes.get(&about) {
            Some((known, _)) if *known == text => {}
            None if notes.len() >= MOST => return,
            _ => tracing::warn!("{text}"),
        }
        notes.insert(about, (text, now_ms.saturating_add(SEEN_MS)));
    }

    pub(super) fn is_wanted_by(&self, cluster: u128, now_ms: u64) {
        self.0.lock().other_cluster = Some((cluster, now_ms.saturating_add(SEEN_MS)));
    }

    pub(super) fn other_cluster(&self, now_ms: u64) -> Option<u128> {
        self.0.lock().other_cluster.filter(|(_, until_ms)| now_ms < *until_ms).map(|(cluster, _)| cluster)
    }

    fn forget_old(&self, now_ms: u64) {
        let mut seen = self.0.lock();
        seen.lost.retain(|_, until_ms| now_ms < *until_ms);
        seen.refused.retain(|_, (_, until_ms)| now_ms < *until_ms);
        seen.notes.retain(|_, (_, until_ms)| now_ms < *until_ms);
    }
}

/// What to do with a member whose disk lacks what the member has acknowledged, and that cannot be repaired.
fn lost_entries(node: NodeId) -> String {
    format!(
        "node {node} lacks entries that it had acknowledged: its disk has lost them, or an old copy of its data directory was put \
         back. It is not repaired, because the other voters are not a majority, or because it runs an older version. See the \
         runbook WillowNodeInRepair"
    )
}

impl Inner {
    /// A node runs, but the last call has not reached it. That call may be from before its restart, so this makes another one,
    /// whose success ends the problem.
    pub(super) fn suspect_address(&self, node: NodeId) {
        self.seen.is_lost(node, self.catalogue.clock.monotonic_ms());
        let peers = Arc::clone(&self.peers);
        drop(self.tasks.spawn(Box::pin(async move {
            drop(peers.call_within(REPORT_TIMEOUT, node, GroupId::DATA, Lane::Client, Call::Problems).await);
        })));
    }

    /// What this node has seen.
    pub(super) fn problems(&self) -> Vec<Problem> {
        self.seen.forget_old(self.catalogue.clock.monotonic_ms());
        let mut problems = self.own_problems();
        let members = self.records().into_iter().filter(|record| record.state == NodeState::Active);
        for node in members.map(|record| NodeId(record.node)) {
            if self.groups().iter().any(|group| group.leader.is_this_node() && group.consensus.has_lost_entries(node)) {
                problems.push(Problem { about: format!("entries of {node}"), text: lost_entries(node) });
            }
            if let Some((addr, other)) = self.peers.taken_by_other_cluster(node) {
                let text = self.other_cluster_at(&addr, node, other);
                problems.push(Problem { about: format!("cluster of {node}"), text });
            }
            if self.seen.0.lock().lost.contains_key(&node)
                && let Some(reason) = self.peers.why_unreached(node)
            {
                let text = format!(
                    "node {node} runs, but the others do not reach it at the address that it has told them: {reason}. Start it \
                     with the right --peer-addr"
                );
                problems.push(Problem { about: format!("address of {node}"), text });
            }
        }
        problems.extend(self.seen.0.lock().refused.iter().map(|(addr, (reason, _))| Problem {
            about: format!("address {addr}"),
            text: format!(
                "a new node cannot join, because the others do not find it at {addr}: {reason}. Start it with the right \
                 --peer-addr"
            ),
        }));
        let note = |(about, (text, _)): (&String, &(String, u64))| Problem { about: about.clone(), text: text.clone() };
        problems.extend(self.seen.0.lock().notes.iter().map(note));
        problems
    }

    /// What to do if a node of the cluster `other` has the address of a member.
    fn other_cluster_at(&self, addr: &str, node: NodeId, other: Id) -> String {
        let own = self.peers.fence.cluster;
        if replaces(own, other) {
            return fencing::predecessor(&format!("at {addr}, the address of node {node}, a node"), other, false);
        }
        let found = format!("a node of another cluster answers at {addr}, the address of node {node}");
        if self.peers.fence.yields_to(other) {
            format!("{found}. It belongs to the restored cluster {other}, which has the only copy of all changes since")
        } else if replaces(other, own) {
            format!(
                "{found}. It belongs to the restored cluster {other}, whose fence was lifted, so both clusters serve. Stop \
                 that one, and save its changes with `willow cluster backup --data-dir`"
            )
        } else {
            format!(
                "{found}. If an older version has restored it from a backup, stop this cluster. If node {node} has lost its \
                 data directory, it has created a second cluster. Stop it, move its data directory aside, and start it with \
                 --join. Then run `willow cluster remove {node}`"
            )
        }
    }

    /// What is wrong with the state of this node, and with the groups that it leads.
    fn own_problems(&self) -> Vec<Problem> {
        let (me, mut problems) = (self.id, Vec::new());
        problems.extend(self.peers.outage.get().and_then(|outage| match outage {
            Unavailable::Repairing => None,
            // It concerns all nodes, and explains most other problems, which are sorted after it.
            Unavailable::Fenced(_) => Some(Problem { about: "a fence".to_owned(), text: outage.to_string() }),
            _ => Some(Problem { about: format!("state of {me}"), text: format!("node {me}: {outage}") }),
        }));
        problems.extend(self.payload_problem());
        problems.extend(self.scrub_problem());
        problems.extend(self.backup_problem());
        let stuck = self.repair_watch.stuck(self.catalogue.clock.monotonic_ms());
        if !stuck.is_empty() {
            let groups = stuck.iter().map(GroupId::to_string).collect::<Vec<_>>().join(", ");
            let text = format!(
                "node {me} has lost data on its disk, and its repair needs a majority of the voters without it in these groups: \
                 {groups}. Start the other nodes. If a group has fewer than three voters, or most of them have lost data, see \
                 the runbook WillowNodeInRepair"
            );
            problems.push(Problem { about: format!("entries of {me}"), text });
        }
        problems.extend(self.digest_checks.undecided().into_iter().map(|(group, evidence)| Problem {
            about: format!("digests of {group}"),
            text: format!(
                "{evidence}, and no majority of the voters agrees, so none has stopped. Start the other nodes, or see the runbook \
                 WillowReplicaDiverged"
            ),
        }));
        problems
    }

    /// What any node has seen. Nodes that do not answer soon are left out, and so are those with an older version.
    pub(super) async fn all_problems(&self) -> Vec<String> {
        let others = self.records().into_iter().filter(|record| record.state != NodeState::Removed);
        let others = others.map(|record| NodeId(record.node)).filter(|node| *node != self.id);
        let asked = join_all(others.map(|node| async move {
            match self.peers.call_within(REPORT_TIMEOUT, node, GroupId::DATA, Lane::Client, Call::Problems).await {
                Ok(Answer::Problems(problems)) => problems,
                _ => Vec::new(),
            }
        }));
        let others = asked.await.into_iter().flatten();
        let mut all = BTreeMap::new();
        for Problem { about, text } in self.problems().into_iter().chain(others) {
            all.entry(about).or_insert(text);
        }
        all.into_values().collect()
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
