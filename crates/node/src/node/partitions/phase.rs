//! What a backup must know of a partitioned space, because it reads each Raft group at another moment.
//!
//! The snapshots fit together if the space is in the same steady [`Phase`] before and after them. A restored cluster then continues
//! from there, as a new leader would.

use std::collections::BTreeMap;

use willow_core::{
    SpaceNumber,
    partition::{Expectation, GetPartition, HOME, PartitionIndex, PauseStage, Transfer},
};

use super::{
    outages::PROBE_MS,
    router::{Result, Router},
};
use crate::Node;

/// The state of a home, as far as its partitions depend on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::node) struct Phase {
    /// The partitions that have values, or are receiving some. The others are empty, and a restored cluster creates them again.
    pub(in crate::node) partitions: BTreeMap<SpaceNumber, PartitionIndex>,
    epoch: u64,
    transfer: Option<Transfer>,
    /// The partitions that have yet to leave a transfer. Each can take this step at any time, and repeat it.
    finishing: Vec<SpaceNumber>,
    /// The number of the last definition, and how many of them some partition may lack.
    definitions: (u64, usize),
}

impl Phase {
    /// Whether no partition takes part in a transfer.
    pub(in crate::node) fn is_at_rest(&self) -> bool {
        self.transfer.is_none() && self.finishing.is_empty()
    }

    /// Whether snapshots from between this phase and a later one fit together. A single snapshot always agrees on the definitions.
    pub(in crate::node) fn lasts_until(&self, later: &Self, is_in_one_group: bool) -> bool {
        let definitions = if is_in_one_group { self.definitions } else { later.definitions };
        *self == Self { definitions, ..later.clone() }
    }
}

impl Node {
    /// Reads the phase of a partitioned space.
    pub(in crate::node) async fn phase(&self, home: SpaceNumber) -> Result<Phase> {
        let view = self.router(home).read_home(false).await?;
        let Some(state) = view.partitioning else { return Ok(Phase::default()) };
        let mapped = state.map.partitions.iter().map(|(index, partition)| (*index, partition.space));
        let partitions = mapped
            .chain(state.transfer.map(|transfer| transfer.to))
            .filter(|(index, _)| *index != HOME && state.find_lost(*index).is_none());
        Ok(Phase {
            partitions: partitions.map(|(index, space)| (space, index)).collect(),
            epoch: state.map.epoch,
            transfer: state.transfer,
            finishing: state.last_steps.iter().map(|step| step.space).collect(),
            definitions: (view.defined, view.pending.len()),
        })
    }

    /// Whether the partitions can be read in any order. During a transfer, this needs a frozen sender: the receiver then has a
    /// prefix of its rows, and no value changes hands before the home commits.
    pub(in crate::node) async fn is_steady(&self, home: SpaceNumber, phase: &Phase) -> bool {
        match phase.transfer {
            Some(transfer) => transfer.is_abortable && self.router(home).is_sender_frozen(transfer).await,
            None => true,
        }
    }
}

impl Router {
    async fn is_sender_frozen(&self, transfer: Transfer) -> bool {
        let view = self.within(PROBE_MS, self.read((transfer.from.1, Expectation::Any), GetPartition)).await;
        matches!(view.map(|view| view.pause), Ok(Some((epoch, PauseStage::Frozen(_)))) if epoch == transfer.epoch)
    }
}
