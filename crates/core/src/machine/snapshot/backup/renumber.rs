//! A space that is restored into a running cluster gets a new number, and so do its partitions and isolated queues. This changes the
//! rows that name them.

use std::collections::BTreeMap;

use crate::{
    Space, SpaceNumber,
    command::partition::{PartitionCommand, Transfer},
    partition_map::PartitionIndex,
    space::partition::home::Partitioning,
    table::Slot,
};

/// What the numbers in a backup become.
#[derive(Clone, Debug, Default)]
pub struct Renumbering {
    /// The spaces that are restored together. All others count as deleted.
    pub spaces: BTreeMap<SpaceNumber, SpaceNumber>,
    /// The nodes that the cluster has. A value that was isolated on any other gets nodes of the cluster's choice.
    pub nodes: BTreeMap<u64, u64>,
}

/// What a restored space refers to, and is not restored with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// Partitions that own values, and were not given up. The space cannot work without them.
    pub partitions: Vec<PartitionIndex>,
    /// Isolated queues. Their names become free.
    pub queues: Vec<Box<str>>,
}

impl Renumbering {
    fn space(&self, old: SpaceNumber) -> SpaceNumber {
        self.spaces.get(&old).copied().unwrap_or(SpaceNumber::DELETED)
    }

    /// The derived data of the space must not be built yet.
    pub(super) fn apply(&self, space: &mut Space) -> Gaps {
        space.mark_loans_as_foreign();
        let queues = space.queues.renumber_moved(|old| self.space(old));
        let partitions = space.home.state.get_mut(Slot::MIN).map(|state| self.of_home(state)).unwrap_or_default();
        Gaps { partitions, queues }
    }

    /// Returns the partitions that are missing.
    fn of_home(&self, state: &mut Partitioning) -> Vec<PartitionIndex> {
        for partition in state.map.partitions.values_mut() {
            partition.space = self.space(partition.space);
        }
        state.transfer.iter_mut().for_each(|transfer| self.of_transfer(transfer));
        for step in &mut state.last_steps {
            step.space = self.space(step.space);
            if let PartitionCommand::Release(transfer)
            | PartitionCommand::Resume(transfer)
            | PartitionCommand::Keep(transfer)
            | PartitionCommand::Discard(transfer) = &mut step.command
            {
                self.of_transfer(transfer);
            }
        }
        for value in &mut state.isolated {
            let nodes: Option<Vec<u64>> = value.nodes.iter().map(|node| self.nodes.get(node).copied()).collect();
            value.nodes = nodes.unwrap_or_default();
            value.nodes.sort_unstable();
            value.nodes.dedup();
        }
        let absent = state.map.partitions.iter().filter(|(_, partition)| partition.space == SpaceNumber::DELETED);
        absent.map(|(index, _)| *index).filter(|index| state.find_lost(*index).is_none()).collect()
    }

    fn of_transfer(&self, transfer: &mut Transfer) {
        (transfer.from.1, transfer.to.1) = (self.space(transfer.from.1), self.space(transfer.to.1));
    }
}
