//! Gives up a partition whose nodes are lost. The home records this, and `scaling` then deletes the partition and gives its values to an
//! empty one.

use willow_core::{
    partition::{Expectation, GetPartition, HomeCommand, LostPartition, PartitionError},
    space_list::{PartitionRole, SpaceRecord},
};

use super::router::Result;
use crate::{Node, group::leader::LEADER_TIMEOUT_MS};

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
}
