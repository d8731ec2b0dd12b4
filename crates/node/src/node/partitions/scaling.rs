//! Moves a space towards its plan: creates, places and deletes partitions, and runs one transfer after the other.
//!
//! All progress is stored in the home and in the two partitions of a transfer. So another node can continue at any point, and two
//! nodes at once do no harm.

use std::collections::BTreeMap;

use futures_util::future::{join_all, try_join_all};
use willow_core::{
    Feature, Refusal, SpaceNumber,
    catalogue::NodeState,
    partition::{
        CheckPartitioning, Expectation, GetPartition, HOME, HashRange, HomeCommand, MeasureRange, PartitionIndex,
        Partitioning, Transfer,
    },
    space_list::{self, PartitionRole, SpaceRecord, SpaceState},
};
use willow_model::{
    Key,
    bugs::{self, Bug},
    visits,
};

use super::{
    outages::PROBE_MS,
    router::{Result, Router},
    transfer::Ending,
};
use crate::{GroupId, ProposeError};

/// The size of a transfer, in rows. Both partitions are paused while it moves. One value is never split.
fn transfer_rows() -> u64 {
    if cfg!(test) { 300 } else { visits::bound(300, 10_000) as u64 }
}
/// Up to this many nodes, every node would store every partition anyway, so they share one group.
const SHARED_UP_TO_NODES: usize = 3;
/// The pause before an aborted move is tried again. It doubles with each abort, because each attempt pauses the sender.
const FIRST_DELAY_MS: u64 = 5_000;
const DELAY_MAX_MS: u64 = 300_000;

/// Hashes that have to move, with their old and their new owner.
type Move = (HashRange, PartitionIndex, PartitionIndex);

/// The moves that have failed, by their old owner and their first hash. A new leader tries them at once.
#[derive(Debug, Default)]
pub(super) struct Delays(BTreeMap<(PartitionIndex, u32), Delay>);

#[derive(Clone, Copy, Debug, Default)]
struct Delay {
    length_ms: u64,
    until_ms: u64,
}

impl Delays {
    fn until_ms(&self, &(range, from, _): &Move) -> u64 {
        self.0.get(&(from, range.first)).map_or(0, |delay| delay.until_ms)
    }

    fn of(&mut self, from: PartitionIndex, range: HashRange) -> &mut Delay {
        self.0.entry((from, range.first)).or_default()
    }
}

impl Router {
    /// Does the next step. Returns the pause before another one, if there was something to do.
    pub(super) async fn scale(&self, delays: &mut Delays) -> Result<Option<u64>> {
        let home = self.read_home(true).await?;
        let Some(state) = home.partitioning else { return Ok(None) };
        self.start_last_steps(&state);
        if let Some(transfer) = state.transfer {
            let began_ms = self.now_ms();
            return Ok(Some(match self.transfer(transfer, &state).await? {
                Ending::Moved { rows: 0 } | Ending::Interrupted => 0,
                // The sender is often that of the next transfer, too, and its clients need their turn.
                Ending::Moved { .. } => (self.now_ms() - began_ms).min(1_000),
                Ending::Aborted => {
                    let delay = delays.of(transfer.old_owner(), transfer.range);
                    delay.length_ms = (2 * delay.length_ms).clamp(FIRST_DELAY_MS, DELAY_MAX_MS);
                    delay.until_ms = self.now_ms() + delay.length_ms;
                    0
                }
            }));
        }
        self.delete_unused_partitions(&state).await?;
        if !state.lost.is_empty() {
            // This fails until the lost partitions have left the map, but reaches the others.
            let _in_part = self.within(PROBE_MS, self.push_definitions()).await;
        } else if !home.pending.is_empty() {
            self.push_definitions().await?;
        }
        if state.map.epoch == 0 && self.partition_records().is_empty() {
            self.check_or_abandon(&state.map.key).await?;
        }
        if self.node.inner.are_moves_held() {
            return Ok(None);
        }
        self.follow_plan_in_catalogue(&state).await?;
        let Some(transfer) = self.next_transfer(&state, delays).await? else { return Ok(None) };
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
        // The partition of a large value moves to its nodes only when the neighbours have left it.
        let has_other_values = || state.map.owners.widths().get(&index).is_some_and(|width| *width > 1);
        match state.isolated.iter().find(|isolated| isolated.index == index && !has_other_values()) {
            Some(isolated) if isolated.nodes.iter().all(|node| active.contains(node)) => Some(isolated.nodes.clone()),
            isolated => (isolated.is_some() || state.is_spread || active.len() > SHARED_UP_TO_NODES).then(Vec::new),
        }
    }

    /// Deletes the partitions that have no values and will get none, and those that were given up. Their nodes need not answer.
    async fn delete_unused_partitions(&self, state: &Partitioning) -> Result<()> {
        let planned = state.target().widths();
        let is_unused = |(index, record): &(PartitionIndex, SpaceRecord)| {
            let has_values = state.map.partitions.contains_key(index) && state.find_lost(*index).is_none();
            // What this node knows of the home may be older than a new partition.
            let is_known = *index <= state.last_index && record.state != SpaceState::Creating;
            is_known && !has_values && !planned.contains_key(index) && record.moving_to.is_none()
        };
        let delete = |(index, record): (PartitionIndex, SpaceRecord)| {
            // Any other has passed its revision on with its values, or has never granted anything.
            let revision = state.find_lost(index).map(|lost| lost.revision).unwrap_or_default();
            self.node.inner.delete_partition(record, revision)
        };
        let unused: Vec<_> = self.partition_records().into_iter().filter(is_unused).collect();
        join_all(unused.into_iter().map(delete)).await.into_iter().collect()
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
            if progress != SpaceState::Active || moving_to.is_some() || !planned.contains_key(&index) {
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

    /// `None` if all values are in place, or no move can begin now.
    async fn next_transfer(&self, state: &Partitioning, delays: &mut Delays) -> Result<Option<Transfer>> {
        let (mut moves, records) = (state.map.owners.moves_to(&state.target()), self.partition_records());
        if moves.is_empty() {
            delays.0.clear();
        }
        // Values without a partition go first, and a move that fails does not hold back the others.
        moves.retain(|it| delays.until_ms(it) <= self.now_ms());
        moves.sort_by_key(|it| (delays.until_ms(it), state.find_lost(it.1).is_none()));
        let with_receiver = |it: Move| Some((it, self.ready_receiver(state, &records, it)?));
        let Some((chosen, receiver)) = moves.into_iter().find_map(with_receiver) else { return Ok(None) };
        let planned = self.plan_transfer(state, chosen, receiver).await;
        if matches!(planned, Err(ProposeError::Unavailable(_))) {
            delays.of(chosen.1, chosen.0).until_ms = self.now_ms();
        }
        planned.map(Some)
    }

    /// The space of the receiver, if both partitions are free for a transfer.
    fn ready_receiver(
        &self,
        state: &Partitioning,
        records: &[(PartitionIndex, SpaceRecord)],
        (_, from, to): Move,
    ) -> Option<SpaceNumber> {
        let (_, receiver) = records.iter().find(|(index, _)| *index == to)?;
        let old_owner = state.map.partitions[&from].space;
        let is_sender_ready = match state.find_lost(from) {
            // Its group is removed first, so that no node sends it a request if it returns.
            Some(_) => self.is_deleted(old_owner) && !state.has_last_step(self.home),
            None => !state.has_last_step(old_owner),
        };
        // A receiver gets its own group first, so that its rows never burden all nodes.
        let is_placed = || receiver.group != GroupId::DATA.0 || self.own_group(state, to).is_none();
        let is_free = receiver.state == SpaceState::Active && !state.has_last_step(receiver.space);
        (is_sender_ready && is_free && is_placed()).then_some(receiver.space)
    }

    async fn plan_transfer(
        &self,
        state: &Partitioning,
        (mut range, from, to): Move,
        receiver: SpaceNumber,
    ) -> Result<Transfer> {
        let (map, lost) = (&state.map, state.find_lost(from));
        // If it were unreachable, the transfer would pause the sender in vain.
        self.read((receiver, Expectation::Any), GetPartition).await?;
        let sender = if lost.is_some() { (HOME, self.home) } else { (from, map.partitions[&from].space) };
        let size = self.read((sender.1, Expectation::Any), MeasureRange { range, max_rows: transfer_rows() }).await?;
        range.last = size.cut.map_or(range.last, |cut| cut - 1);
        let has = |feature: Feature| self.node.inner.data.has_version(feature.since());
        Ok(Transfer {
            epoch: map.epoch + 1,
            range,
            from: sender,
            to: (to, receiver),
            is_first: !map.partitions.contains_key(&to),
            is_last: lost.is_none() && map.owners.widths()[&from] == range.width(),
            moves_charges: has(Feature::MovedCharges),
            copies_dequeues: has(Feature::AnchoredDequeues),
            is_abortable: has(Feature::AbortableTransfers) && !bugs::is_on(Bug::TransferNeverAborted),
            lost,
        })
    }
}
