//! The home decides how each transfer ends. The decision changes the map at once, and leaves a last step for each of the two partitions.
//! They take these steps independently, so one that is unreachable never keeps the other paused.

use super::{Aborts, LastStep, Partitioning};
use crate::{
    Feature, LogVersion, SpaceNumber,
    command::partition::{AbortReason, LostPartition, PartitionCommand, Transfer},
    limits,
    partition_map::{HOME, MappedPartition, PartitionIndex, ValueHash},
    types::partition::PartitionError,
};

impl Partitioning {
    /// Whether a partition has yet to leave an earlier transfer.
    #[must_use]
    pub fn has_last_step(&self, space: SpaceNumber) -> bool {
        self.last_steps.iter().any(|step| step.space == space)
    }

    /// Set if the partition was given up, and is still in the map.
    #[must_use]
    pub fn find_lost(&self, index: PartitionIndex) -> Option<LostPartition> {
        self.lost.iter().find(|lost| lost.index == index).copied()
    }

    /// The node that proposes a transfer may have read an older plan.
    pub(super) fn can_begin(&self, transfer: &Transfer, version: LogVersion) -> bool {
        let is_possible = || {
            self.is_planned(transfer)
                && self.find_lost(transfer.old_owner()) == transfer.lost
                && !self.has_last_step(transfer.from.1)
                && !self.has_last_step(transfer.to.1)
        };
        self.transfer.is_none()
            && transfer.epoch == self.map.epoch + 1
            && (!version.has(Feature::AbortableTransfers) || is_possible())
    }

    fn is_planned(&self, transfer: &Transfer) -> bool {
        self.map.owners.moves_to(&self.target()).into_iter().any(|(range, from, to)| {
            (from, to) == (transfer.old_owner(), transfer.to.0)
                && range.first <= transfer.range.first
                && transfer.range.last <= range.last
        })
    }

    pub(super) fn end_transfer(&mut self, now_ms: u64) {
        let Some(transfer) = self.transfer.take() else { return };
        let Transfer { epoch, range, from, to, .. } = transfer;
        self.map.owners.assign(range, to.0);
        self.map.partitions.insert(to.0, MappedPartition { space: to.1, epoch });
        self.use_epoch(&transfer);
        if transfer.is_abortable {
            self.last_steps.push(LastStep { space: from.1, epoch, command: PartitionCommand::Release(transfer) });
            self.last_steps.push(LastStep { space: to.1, epoch, command: PartitionCommand::Resume(transfer) });
        }
        let (old_owner, map) = (transfer.old_owner(), &mut self.map);
        if map.owners.ranges().all(|(_, owner)| owner != old_owner) {
            map.partitions.remove(&old_owner);
            self.journals.remove(&old_owner);
            self.lost.retain(|lost| lost.index != old_owner);
            if old_owner == HOME && map.old_requests_until_ms > 0 {
                map.old_requests_until_ms = now_ms.saturating_add(limits::REQUEST_ID_RETENTION_MS);
            }
        }
    }

    /// Changes nothing if it fails.
    pub(super) fn abort_transfer(&mut self, reason: AbortReason) -> Result<(), PartitionError> {
        let Some(transfer) = self.transfer else { return Ok(()) };
        let Transfer { epoch, from, to, is_abortable: true, .. } = transfer else {
            return Err(PartitionError::Scaling);
        };
        self.transfer = None;
        self.use_epoch(&transfer);
        self.last_steps.push(LastStep { space: from.1, epoch, command: PartitionCommand::Keep(transfer) });
        if transfer.is_first {
            // It has nothing else, so it is deleted, and need never answer again.
            self.replace_in_plan(to.0);
        } else {
            self.last_steps.push(LastStep { space: to.1, epoch, command: PartitionCommand::Discard(transfer) });
        }
        let count = self.aborts.map_or(0, |aborts| aborts.count).saturating_add(1);
        self.aborts = Some(Aborts { count, from: transfer.old_owner(), to: to.0, reason });
        Ok(())
    }

    fn use_epoch(&mut self, &Transfer { epoch, from, to, .. }: &Transfer) {
        self.map.epoch = epoch;
        for (index, _) in [from, to] {
            self.map.partitions.entry(index).and_modify(|partition| partition.epoch = epoch);
        }
    }

    /// Plans a new partition for the values that this one should have had.
    fn replace_in_plan(&mut self, old: PartitionIndex) {
        if self.target().ranges().any(|(_, owner)| owner == old) {
            let new = self.new_index();
            self.hashed.replace(old, new);
            self.isolated.iter_mut().filter(|it| it.index == old).for_each(|it| it.index = new);
        }
    }

    /// Ends the isolation of a value whose move is not complete. Returns false if there is no such move.
    pub(super) fn take_back(&mut self, hash: ValueHash) -> Result<bool, PartitionError> {
        let Some(at) = self.isolated.iter().position(|it| it.hash() == hash) else { return Ok(false) };
        let (own, neighbours) = (self.isolated[at].index, self.hashed.of(hash));
        let has_arrived = self.map.owners.of(hash) == own;
        if has_arrived {
            // Its neighbours may be moving instead.
            if self.map.owners.moves_to(&self.target()).iter().all(|(_, from, _)| *from != own) {
                return Ok(false);
            }
            self.hashed.replace(neighbours, own);
        }
        self.isolated.remove(at);
        if self.transfer.is_some_and(|transfer| !self.is_planned(&transfer)) {
            self.abort_transfer(AbortReason::TakenBack)?;
        }
        self.planned_width = self.width_to_move();
        Ok(true)
    }

    /// Changes nothing if it fails.
    pub(super) fn give_up(&mut self, lost: LostPartition) -> Result<(), PartitionError> {
        let index = lost.index;
        if index == HOME || self.find_lost(index).is_some() {
            return Ok(());
        }
        // The nodes that were chosen for it are lost.
        let isolated = self.isolated.iter().position(|it| it.index == index);
        if self.transfer.is_some_and(|transfer| transfer.from.0 == index || transfer.to.0 == index) {
            self.abort_transfer(AbortReason::GivenUp)?;
        }
        isolated.into_iter().for_each(|at| self.isolated[at].nodes.clear());
        self.replace_in_plan(index);
        if self.map.partitions.contains_key(&index) {
            self.lost.push(lost);
        }
        self.planned_width = self.width_to_move();
        Ok(())
    }
}
