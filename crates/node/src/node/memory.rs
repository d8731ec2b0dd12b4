//! Refuses commands for which a node that would store them has no memory, whichever node receives them.

use willow_core::{Command, Feature, SpaceNumber};

use super::{Inner, Node};
use crate::NodeId;
use crate::net::wire::Call;
use crate::status::memory::{MemoryReports, MemoryUse, VALID_MS};

/// How often a node repeats that its use is not normal, in ms.
pub(super) const REPEAT_MS: u64 = 1_000;

impl Node {
    /// Notes how much of its memory limit this process uses. The other nodes hear of a change at once.
    pub fn set_memory_use(&self, used: MemoryUse) {
        let inner = &self.inner;
        if used != self.memory_use() {
            inner.peers.memory.set(inner.id, used, u64::MAX);
            inner.report_memory(used);
        }
    }

    /// What [`Node::set_memory_use`] has noted last.
    #[must_use]
    pub fn memory_use(&self) -> MemoryUse {
        self.inner.memory_use()
    }

    /// A node that would have to store this command, but has no memory for it.
    #[must_use]
    pub fn lacks_memory(&self, space: SpaceNumber, command: &Command) -> Option<(NodeId, MemoryUse)> {
        let reports = &self.inner.peers.memory;
        if reports.is_empty() || !command.stores_more() {
            return None;
        }
        self.inner.first_that_stores(reports, self.inner.storing(space, command), |used| used.refuses(command))
    }
}

impl Inner {
    /// The spaces that would store what this command adds.
    pub(super) fn storing(&self, space: SpaceNumber, command: &Command) -> Vec<SpaceNumber> {
        let space = self.space_of_queue(space, || command.itself().queue());
        self.partitioned.storing(space, command).unwrap_or_else(|| vec![space])
    }

    /// A node that has one of these spaces, and `refuses` by its report.
    pub(super) fn first_that_stores(
        &self,
        reports: &MemoryReports,
        spaces: Vec<SpaceNumber>,
        refuses: impl Fn(MemoryUse) -> bool,
    ) -> Option<(NodeId, MemoryUse)> {
        // The first group with data has no record, because every node has it.
        let groups: std::collections::BTreeSet<_> = spaces.into_iter().map(|space| self.group_of(space)).collect();
        let groups: Vec<_> = groups.into_iter().map(|group| self.group_record(group)).collect();
        let stores = |node: &NodeId| {
            groups.iter().any(|group| {
                group
                    .as_ref()
                    .is_none_or(|group| group.nodes.contains(&node.0) || group.members.nodes.contains(&node.0))
            })
        };
        let reports = reports.current(self.catalogue.clock.monotonic_ms());
        reports.into_iter().find(|(node, used)| stores(node) && refuses(*used))
    }

    /// Whether some node is near its memory limit.
    pub(super) fn is_memory_low(&self) -> bool {
        let reports = &self.peers.memory;
        !reports.is_empty()
            && reports.current(self.catalogue.clock.monotonic_ms()).iter().any(|(_, used)| *used != MemoryUse::Normal)
    }

    fn memory_use(&self) -> MemoryUse {
        let reports = self.peers.memory.current(self.catalogue.clock.monotonic_ms());
        reports.into_iter().find(|(node, _)| *node == self.id).map(|(_, used)| used).unwrap_or_default()
    }

    /// Reports again if the use is not normal.
    pub(super) fn repeat_memory_report(&self) {
        match self.memory_use() {
            MemoryUse::Normal => {}
            used => self.report_memory(used),
        }
    }

    fn report_memory(&self, used: MemoryUse) {
        if self.data.has_version(Feature::MemoryReports.since()) {
            self.broadcast(&Call::Memory(used));
        }
    }

    /// Another node has reported its use.
    pub(super) fn note_memory(&self, node: NodeId, used: MemoryUse) {
        self.peers.memory.set(node, used, self.catalogue.clock.monotonic_ms().saturating_add(VALID_MS));
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    use openraft::AsyncRuntime;
    use openraft_rt_sim::SimRuntime;

    use super::*;
    use crate::GroupId;
    use crate::testing::commands::take_lock;
    use crate::testing::queue::{builds, create, dequeue, enqueue, propose};
    use crate::testing::{Cluster, sleep_ms, until};

    #[test]
    fn the_nodes_that_store_a_queue_decide_whether_it_takes_items() {
        SimRuntime::with_seed(1).block_on(async {
            let mut cluster = Cluster::of(4).await;
            let (entry, stores) = (cluster.node(1).clone(), [2, 3, 4].map(NodeId));
            propose(&entry, create()).await;
            entry.isolate_queue(builds(), "builds", &stores, None).await.unwrap();
            let members = || entry.inner.group_record(GroupId(2)).map(|group| group.members.nodes);
            until("the queue has left node 1", || members() == Some(vec![2, 3, 4])).await;
            let refuses = |command: Command| entry.lacks_memory(SpaceNumber::DEFAULT, &command).map(|(node, _)| node.0);
            let refusals = || [enqueue(1).into(), take_lock("a"), dequeue(0).into()].map(refuses);

            entry.set_memory_use(MemoryUse::Full);
            assert_eq!(refusals(), [None, Some(1), None], "node 1 stores the locks, but not the queue");
            entry.set_memory_use(MemoryUse::Normal);
            cluster.node(3).set_memory_use(MemoryUse::High);
            sleep_ms(3 * VALID_MS).await;
            assert_eq!(refusals(), [Some(3), None, None]);
            cluster.node(3).set_memory_use(MemoryUse::Normal);
            sleep_ms(100).await;
            assert_eq!(refusals(), [None; 3]);

            cluster.node(3).set_memory_use(MemoryUse::Full);
            sleep_ms(100).await;
            assert_eq!(refusals(), [Some(3), Some(3), None]);
            cluster.crash(2);
            sleep_ms(VALID_MS + REPEAT_MS).await;
            assert_eq!(refusals(), [None; 3], "a node that is down blocks nothing");
        });
    }
}
