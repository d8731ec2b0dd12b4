//! A partition whose nodes are lost. If one replica is left, its group can restart from that. Otherwise, it is given up: the home records
//! this, and `scaling` then deletes the partition and gives its values to an empty one.

use willow_core::{
    partition::{Expectation, GetPartition, HomeCommand, LostPartition, PartitionError, PlanChange},
    snapshot::salvage::PartitionRows,
    space_list::{PartitionRole, SpaceRecord},
};

use super::router::Result;
use crate::{Node, ProposeError, cluster::RestartError, group::leader::LEADER_TIMEOUT_MS};

/// The pause between two reads of a partition that may be lost.
const PROBE_PAUSE_MS: u64 = 100;

impl Node {
    /// Refuses if the partition answers within the time that a request waits for a leader.
    pub(in crate::node) async fn give_up_partition(&self, record: &SpaceRecord) -> Result<()> {
        let Some(PartitionRole::Partition { home, index }) = record.role else {
            return Err(PartitionError::not_partitioned().into());
        };
        let router = self.router(home);
        let answering = async {
            while router.read((record.space, Expectation::Any), GetPartition).await.is_err() {
                router.sleep(PROBE_PAUSE_MS).await;
            }
            Ok(())
        };
        if router.within(LEADER_TIMEOUT_MS, answering).await.is_ok() {
            let why = format!(
                "the partition {} is available, and only a lost one can be given up; to take it off a node, use \
                 `willow cluster remove`, and to end an isolation, `willow space rejoin`",
                record.name
            );
            return Err(PartitionError::Unsupported(why.into()).into());
        }
        // Otherwise, it may be this node that cannot read.
        router.read_home(false).await?;
        let revision = self.inner.revision_after_loss(record);
        router.order(home, HomeCommand::GiveUp(LostPartition { index, revision })).await?;
        tracing::warn!(
            partition = &*record.name,
            group = record.group,
            "a partition is given up; its values start empty"
        );
        Ok(())
    }

    /// Forgets the nodes that an operator has chosen for an isolated value. Otherwise, its new group would wait for the lost ones.
    pub(in crate::node) async fn unpin_partition(&self, record: &SpaceRecord) -> Result<()> {
        let Some(PartitionRole::Partition { home, index }) = record.role else { return Ok(()) };
        let router = self.router(home);
        let isolated = router.read_home(false).await?.partitioning.map(|state| state.isolated).unwrap_or_default();
        let Some(pinned) = isolated.into_iter().find(|it| it.index == index && !it.nodes.is_empty()) else {
            return Ok(());
        };
        tracing::warn!(partition = &*record.name, nodes = ?pinned.nodes, "the partition is no longer pinned to its nodes");
        let change = PlanChange::Isolate { value: pinned.value, nodes: Vec::new() };
        router.order(home, HomeCommand::Plan { home, change, moves_neighbours: false }).await.map(drop)
    }

    /// Checks that the one replica that is left of a partition or a home has not missed what the rest of its space relies on.
    pub(in crate::node) async fn check_can_continue(
        &self,
        record: &SpaceRecord,
        replica: &PartitionRows,
    ) -> std::result::Result<(), RestartError> {
        let too_old = |why: &dyn std::fmt::Display, otherwise: &str| {
            RestartError::Refused(format!(
                "the replica of {} on node {} is too old: {why}. Bring back another of its nodes, or restore backups{otherwise}",
                record.name,
                self.id()
            ))
        };
        let unavailable = |error: ProposeError| {
            RestartError::Pending(format!("the rest of the space of {} does not answer: {error}", record.name))
        };
        let Some(PartitionRole::Partition { home, index }) = record.role else {
            let router = self.router(record.space);
            for (_, partition) in router.partition_records() {
                // One that does not answer is checked when it is restarted itself.
                let view = router.read((partition.space, Expectation::Any), GetPartition).await;
                if view.is_ok_and(|it| !replica.knows(it.pause.map_or(it.epoch, |(epoch, _)| epoch), it.defined)) {
                    return Err(too_old(&format_args!("{} has changed since", partition.name), ""));
                }
            }
            return Ok(());
        };
        let view = self.router(home).read_home(false).await.map_err(unavailable)?;
        let Some(state) = view.partitioning else { return Ok(()) };
        if state.transfer.is_some_and(|transfer| transfer.from.0 == index || transfer.to.0 == index) {
            let why = format!("{} is in a transfer, which is aborted within two minutes", record.name);
            return Err(RestartError::Pending(why));
        }
        let follows = replica.check_follows((index, record.space), &state, (view.defined, view.pending.len() as u64));
        let give_up = format!(", or give it up with `willow space delete {} --force`", record.name);
        follows.map_err(|misfit| too_old(&misfit, &give_up))
    }
}
