//! Moves a space towards its plan: creates, places and deletes partitions, and runs one transfer after the other.
//!
//! All progress is stored in the home and in the two partitions of a transfer. So another node can continue at any point, and two
//! nodes at once do no harm.

use futures_util::future::try_join_all;
use willow_core::{
    Refusal,
    catalogue::NodeState,
    partition::{
        CheckPartitioning, Expectation, ExportRows, GetPartition, HOME, HashRange, HomeCommand, MeasureRange,
        PartitionCommand, PartitionError, PartitionIndex, Partitioning, PauseStage, Transfer,
    },
    space_list::{self, PartitionRole, SpaceRecord, SpaceState},
};
use willow_model::Key;

use super::router::{Result, Router};
use crate::{GroupId, PayloadError, ProposeError};

/// The size of a transfer, in rows. Both partitions are paused while it moves. One value is never split.
const TRANSFER_ROWS: u64 = if cfg!(test) { 300 } else { 10_000 };
/// Rows in one log entry.
const SHIPMENT_ROWS: u32 = if cfg!(test) { 40 } else { 1_000 };
/// Up to this many nodes, every node would store every partition anyway, so they share one group.
const SHARED_UP_TO_NODES: usize = 3;

impl Router {
    /// Does the next step. Returns the pause before another one, if there was something to do.
    pub(super) async fn scale(&self) -> Result<Option<u64>> {
        let home = self.read_home(true).await?;
        let Some(state) = home.partitioning else { return Ok(None) };
        if let Some(transfer) = state.transfer {
            let began_ms = self.now_ms();
            let rows = self.transfer(transfer, &state.map.key).await?;
            // The sender is often that of the next transfer, too, and its clients need their turn.
            return Ok(Some(if rows == 0 { 0 } else { (self.now_ms() - began_ms).min(1_000) }));
        }
        if !home.pending.is_empty() {
            self.push_definitions().await?;
        }
        if state.map.epoch == 0 && self.partition_records().is_empty() {
            self.check_or_abandon(&state.map.key).await?;
        }
        self.follow_plan_in_catalogue(&state).await?;
        let Some(transfer) = self.next_transfer(&state).await? else { return Ok(None) };
        self.order(self.home, HomeCommand::BeginTransfer(transfer)).await?;
        Ok(Some(0))
    }

    /// A resource without the key may have been added just before the space began to refuse them.
    pub(super) async fn check_or_abandon(&self, key: &Key) -> Result<()> {
        let checked = self.read(self.at_home(), CheckPartitioning(key.clone())).await;
        if let Err(error @ ProposeError::Refused(Refusal::Partition(_))) = &checked {
            tracing::warn!(space = self.home.0, %error, "the space is not partitioned");
            self.order(self.home, HomeCommand::Abandon).await?;
        }
        checked
    }

    /// The hidden spaces of the partitions, as far as this node knows.
    pub(super) fn partition_records(&self) -> Vec<(PartitionIndex, SpaceRecord)> {
        let own = |record: &SpaceRecord| match record.role {
            Some(PartitionRole::Partition { home, index }) if home == self.home => Some((index, record.clone())),
            _ => None,
        };
        self.node
            .inner
            .catalogue
            .replica
            .blocking_read(|state| state.machine.space_list().iter().filter_map(own).collect())
    }

    /// The nodes for the partition's own group, if it should have one. If there are none, the catalogue chooses them.
    pub(super) fn own_group(&self, state: &Partitioning, index: PartitionIndex) -> Option<Vec<u64>> {
        let active: Vec<_> = self
            .node
            .inner
            .records()
            .into_iter()
            .filter(|node| node.state == NodeState::Active)
            .map(|node| node.node)
            .collect();
        match state.isolated.iter().find(|isolated| isolated.index == index) {
            Some(isolated) if isolated.nodes.iter().all(|node| active.contains(node)) => Some(isolated.nodes.clone()),
            isolated => (isolated.is_some() || state.is_spread || active.len() > SHARED_UP_TO_NODES).then(Vec::new),
        }
    }

    async fn follow_plan_in_catalogue(&self, state: &Partitioning) -> Result<()> {
        let (inner, planned, records) = (&self.node.inner, state.target().widths(), self.partition_records());
        let create = |index| async move {
            inner
                .add_space(
                    &inner.change_spaces(space_list::Command::CreatePartition { home: self.home, index }, None).await?,
                )
                .await
        };
        let missing: Vec<_> =
            planned.keys().copied().filter(|index| records.iter().all(|(other, _)| other != index)).collect();
        try_join_all(missing.into_iter().map(create)).await?;
        for (index, SpaceRecord { name, group, moving_to, state: progress, .. }) in self.partition_records() {
            if progress != SpaceState::Active || moving_to.is_some() || index > state.last_index {
                continue;
            }
            if !planned.contains_key(&index) {
                if !state.map.partitions.contains_key(&index) {
                    self.node.delete_space(&name, None).await?;
                }
                continue;
            }
            let nodes = self.own_group(state, index);
            let is_placed = inner.group_record(GroupId(group)).map_or_else(
                || nodes.is_none(),
                |group| match &nodes {
                    Some(nodes) if !nodes.is_empty() => group.is_pinned && group.nodes == *nodes,
                    _ => !group.is_pinned,
                },
            );
            if !is_placed {
                inner.isolate(space_list::Command::Isolate { name, nodes: nodes.unwrap_or_default() }, None).await?;
            }
        }
        Ok(())
    }

    /// `None` if all values are in place, or the receiver is not ready.
    async fn next_transfer(&self, state: &Partitioning) -> Result<Option<Transfer>> {
        let map = &state.map;
        let Some(&(range, from, to)) = map.owners.moves_to(&state.target()).first() else { return Ok(None) };
        // A receiver gets its own group first, so that its rows never burden all nodes.
        let is_ready = |(index, record): &(_, SpaceRecord)| {
            *index == to
                && record.state == SpaceState::Active
                && (record.group != GroupId::DATA.0 || self.own_group(state, to).is_none())
        };
        let Some((_, receiver)) = self.partition_records().into_iter().find(is_ready) else { return Ok(None) };
        // If it were unreachable, the transfer would block all definitions.
        self.read((receiver.space, Expectation::Any), GetPartition).await?;
        let sender = map.partitions[&from].space;
        let size = self.read((sender, Expectation::Any), MeasureRange { range, max_rows: TRANSFER_ROWS }).await?;
        let range = HashRange { last: size.cut.map_or(range.last, |cut| cut - 1), ..range };
        Ok(Some(Transfer {
            epoch: map.epoch + 1,
            range,
            from: (from, sender),
            to: (to, receiver.space),
            is_first: !map.partitions.contains_key(&to),
            is_last: map.owners.widths()[&from] == range.width(),
            moves_charges: self.node.inner.data.has_version(willow_core::Feature::MovedCharges.since()),
            copies_dequeues: self.node.inner.data.has_version(willow_core::Feature::AnchoredDequeues.since()),
        }))
    }

    /// Runs a transfer from wherever it is to its end. Returns the number of rows that this call has moved.
    async fn transfer(&self, transfer: Transfer, key: &Key) -> Result<usize> {
        let Transfer { epoch, from: (index, sender), to: (_, receiver), .. } = transfer;
        self.complete(receiver, PartitionCommand::Pause(transfer, key.clone())).await?;
        self.complete(sender, PartitionCommand::Pause(transfer, key.clone())).await?;
        let mut next = match self.read((receiver, Expectation::Any), GetPartition).await?.pause {
            Some((paused, PauseStage::Frozen(next))) if paused == epoch => next,
            _ => None,
        };
        let mut rows = 0;
        while let Some(from) = next {
            let shipment =
                self.read((sender, Expectation::Any), ExportRows { transfer, from, max_rows: SHIPMENT_ROWS }).await?;
            if !shipment.payloads.is_empty() && !self.node.inner.takes_payloads(receiver) {
                return Err(PartitionError::Paused.into());
            }
            // An item whose data is lost moves without it, and fails with that reason as it would have here.
            let loaded = self
                .node
                .load_payloads(&shipment.payloads)
                .await
                .into_iter()
                .filter(|data| *data != Err(PayloadError::Lost));
            let payloads = loaded.collect::<std::result::Result<_, _>>().map_err(|_| PartitionError::Paused)?;
            (next, rows) = (shipment.next, rows + shipment.row_count());
            self.order(receiver, PartitionCommand::Import { epoch, from, shipment, payloads }).await?;
        }
        if transfer.is_last && index != HOME {
            self.copy_journal(transfer.from, 0).await?;
        }
        self.complete(sender, PartitionCommand::Release(transfer)).await?;
        self.order(receiver, PartitionCommand::Resume(transfer)).await?;
        self.order(self.home, HomeCommand::EndTransfer(epoch)).await?;
        tracing::debug!(space = self.home.0, ?transfer, rows, "values have moved to another partition");
        Ok(rows)
    }
}
