//! The home of a partitioned space: the map, the plan that it moves towards, and what all partitions share.

mod transfers;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Key, Revision, Value};
use willow_query::Position;

use super::ceilings::{self, StoredCeilings};
use crate::{
    Context, Feature, Outcome, Refusal, Reply, Space, SpaceNumber,
    command::partition::{AbortReason, Definition, HomeCommand, LostPartition, PartitionCommand, PlanChange, Transfer},
    limits,
    partition_map::{HOME, HashRange, MappedPartition, Owners, PartitionIndex, PartitionMap, ValueHash},
    table::{Row, Slot, Table},
    types::{
        partition::{PartitionError, PartitionOutcome},
        transfer::RowKind,
    },
};

/// Empty except in the home of a partitioned space.
#[derive(Debug, Default)]
pub(crate) struct Home {
    pub(crate) state: Table<Partitioning>,
    /// Those that some partition may lack.
    pub(crate) definitions: Table<Definition>,
    pub(crate) cursors: Table<SharedCursor>,
    pub(crate) ceilings: Table<StoredCeilings>,
}

/// The map of a space, and its plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Partitioning {
    /// Where the values are.
    pub map: PartitionMap,
    /// Where they should be, except for the isolated ones.
    pub hashed: Owners<PartitionIndex>,
    /// The values that should have a partition of their own.
    pub isolated: Vec<IsolatedValue>,
    /// Whether an operator wants a Raft group for every partition.
    pub is_spread: bool,
    /// The highest index that was given out.
    pub last_index: PartitionIndex,
    /// The transfer that is in progress.
    pub transfer: Option<Transfer>,
    /// The last entry that was copied from the journal of each partition.
    pub journals: BTreeMap<PartitionIndex, u64>,
    /// How many hashes had to move after the last change of the plan.
    planned_width: u64,
    /// What partitions still have to do in transfers that were committed or aborted. At most one step for each.
    #[serde(rename = "+18 last_steps")]
    pub last_steps: Vec<LastStep>,
    /// The partitions that were given up, for as long as they are in the map.
    #[serde(rename = "+18 lost")]
    pub lost: Vec<LostPartition>,
    /// The transfers that were aborted since a change of the plan last started a move.
    #[serde(rename = "+18 aborts")]
    pub aborts: Option<Aborts>,
}

/// The step with which a partition leaves a transfer. Until it is confirmed, the partition takes part in no other one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastStep {
    /// The partition.
    pub space: SpaceNumber,
    /// That of the transfer.
    pub epoch: u64,
    /// What it has to do.
    pub command: PartitionCommand,
}

/// How many transfers were aborted, and the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aborts {
    /// Their number.
    pub count: u32,
    /// The partition that has kept the values.
    pub from: PartitionIndex,
    /// The receiver.
    pub to: PartitionIndex,
    /// Why.
    pub reason: AbortReason,
}

/// A value with a partition of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IsolatedValue {
    /// The value.
    pub value: Value,
    /// Its partition.
    pub index: PartitionIndex,
    /// The nodes that an operator has chosen for it.
    pub nodes: Vec<u64>,
}

/// A round-robin cursor over all partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SharedCursor {
    name: [u8; 16],
    pub(crate) position: Position,
    pub(crate) revision: Revision,
}

impl Row for Partitioning {
    type Key = ();

    fn key(&self) {}
}

impl Row for Definition {
    type Key = u64;

    fn key(&self) -> u64 {
        self.number
    }
}

impl Row for SharedCursor {
    type Key = [u8; 16];

    fn key(&self) -> [u8; 16] {
        self.name
    }
}

impl IsolatedValue {
    /// The hash of the value.
    #[must_use]
    pub fn hash(&self) -> ValueHash {
        ValueHash::of(self.value.as_ref())
    }
}

impl Partitioning {
    /// Where all values should be.
    #[must_use]
    pub fn target(&self) -> Owners<PartitionIndex> {
        let mut target = self.hashed.clone();
        self.isolated.iter().for_each(|isolated| target.assign(HashRange::of(isolated.hash()), isolated.index));
        target
    }

    fn width_to_move(&self) -> u64 {
        self.map.owners.moves_to(&self.target()).iter().map(|(range, ..)| range.width()).sum()
    }

    /// How much of the last change is done, from 0 to 99. `None` if all values are where they should be.
    #[must_use]
    pub fn percent_done(&self) -> Option<u32> {
        let left = Some(self.width_to_move()).filter(|left| *left > 0)?;
        Some((self.planned_width.saturating_sub(left) * 100 / self.planned_width.max(left)) as u32)
    }

    fn new_index(&mut self) -> PartitionIndex {
        self.last_index += 1;
        self.last_index
    }

    fn change(&mut self, change: PlanChange, moves_neighbours: bool) -> Result<(), PartitionError> {
        let find = |isolated: &[IsolatedValue], value: &Value| {
            isolated.iter().position(|it| it.hash() == ValueHash::of(value.as_ref()))
        };
        match change {
            PlanChange::Resize { key, partitions } => self.resize(&key, partitions)?,
            PlanChange::Spread => self.is_spread = true,
            PlanChange::Isolate { value, nodes } => match find(&self.isolated, &value) {
                Some(at) => self.isolated[at].nodes = nodes,
                None if self.isolated.len() >= limits::ISOLATED_VALUES => {
                    return Err(unsupported(format!(
                        "a space can have {} isolated values; let one rejoin first",
                        limits::ISOLATED_VALUES
                    )));
                }
                None => {
                    let (old, new) = (self.hashed.of(ValueHash::of(value.as_ref())), self.new_index());
                    if moves_neighbours {
                        self.hashed.replace(old, new);
                    }
                    self.isolated.push(IsolatedValue { value, index: if moves_neighbours { old } else { new }, nodes });
                }
            },
            PlanChange::Rejoin(value) => {
                let isolated = find(&self.isolated, &value).map(|at| self.isolated.remove(at));
                if let Some(isolated) = isolated.filter(|_| moves_neighbours) {
                    self.hashed.replace(self.hashed.of(isolated.hash()), isolated.index);
                }
            }
        }
        Ok(())
    }

    fn resize(&mut self, key: &Key, partitions: u32) -> Result<(), PartitionError> {
        let old = self.hashed.widths().len() as u32;
        if *key != self.map.key {
            return Err(unsupported(format!(
                "the space is partitioned by `{}`, and its key cannot change; create another space",
                self.map.key
            )));
        }
        if !(old..=limits::PARTITIONS).contains(&partitions) {
            return Err(unsupported(format!(
                "the number of partitions can only grow; choose {old} to {}",
                limits::PARTITIONS
            )));
        }
        let new: Vec<_> = (old..partitions).map(|_| self.new_index()).collect();
        self.hashed.add_owners(&new);
        Ok(())
    }
}

fn move_cursor(
    cursors: &mut Table<SharedCursor>,
    (name, if_match): ([u8; 16], Revision),
    position: Position,
    cx: &mut Context,
) -> Result<(), Refusal> {
    if cursors.by_key(&name).map_or(Revision(0), |cursor| cursor.revision) != if_match {
        return Err(Refusal::CursorBusy);
    }
    let revision = cx.next_revision();
    if if_match == Revision(0) && cursors.len() >= limits::CURSORS {
        cursors.remove(Slot::at((revision.0 % limits::CURSORS as u64) as usize));
    }
    cursors.replace(SharedCursor { name, position, revision });
    Ok(())
}

fn unsupported(why: String) -> PartitionError {
    PartitionError::Unsupported(why.into())
}

impl Space {
    pub(super) fn apply_to_home(&mut self, command: HomeCommand) -> Reply {
        if let HomeCommand::Plan { home, change, moves_neighbours } = command {
            return self.change_plan(home, change, moves_neighbours);
        }
        let is_paused = self.is_paused();
        let Home { state, definitions, cursors, ceilings: stored } = &mut self.home;
        let state = state.get_mut(Slot::MIN).ok_or(PartitionError::StaleMap)?;
        match command {
            HomeCommand::Abandon if state.map.epoch == 0 && state.transfer.is_none() => {
                definitions.retain(|_| false);
                self.home.state.remove(Slot::MIN);
                self.partition.remove(Slot::MIN);
            }
            HomeCommand::BeginTransfer(transfer) if state.can_begin(&transfer, self.cx.version) => {
                // A lost partition never applies them, and the home sends what it has applied itself.
                if !definitions.is_empty() && transfer.lost.is_none() {
                    return Err(PartitionError::Paused.into());
                }
                state.transfer = Some(transfer);
            }
            HomeCommand::EndTransfer(epoch) if epoch == state.map.epoch + 1 => self.end_transfer_at_home(),
            HomeCommand::AbortTransfer(epoch, reason) if epoch == state.map.epoch + 1 => {
                state.abort_transfer(reason)?
            }
            HomeCommand::Plan { .. }
            | HomeCommand::Abandon
            | HomeCommand::BeginTransfer(_)
            | HomeCommand::EndTransfer(_)
            | HomeCommand::AbortTransfer(..) => {}
            HomeCommand::ConfirmStep(space, epoch) => {
                state.last_steps.retain(|it| (it.space, it.epoch) != (space, epoch))
            }
            HomeCommand::GiveUp(lost) => state.give_up(lost)?,
            HomeCommand::TrimDefinitions(last) => definitions.retain(|definition| definition.number > last),
            HomeCommand::ClaimCeilings { space, fence } => {
                let claimed = ceilings::claim(stored, &state.map, (space, fence))?;
                return Ok(Outcome::Partition(PartitionOutcome::Ceilings(claimed)));
            }
            HomeCommand::SetCeilings { space, fence, ceilings } => ceilings::set(stored, (space, fence), ceilings)?,
            HomeCommand::NewTicket => {
                return Ok(Outcome::Partition(PartitionOutcome::Ticket(self.cx.next_revision().0)));
            }
            HomeCommand::BindSession(..) | HomeCommand::ForgetSession(..) if is_paused => {
                return Err(PartitionError::Paused.into());
            }
            HomeCommand::BindSession(session, hash) => {
                let session = self.locker.bind_session(session, hash, &state.map.key, &self.cx)?;
                return Ok(Outcome::Partition(PartitionOutcome::Session(session)));
            }
            HomeCommand::ForgetSession(session, hash) => {
                if !self.owns(hash) {
                    self.locker.forget_session(session, &mut self.cx);
                }
            }
            HomeCommand::CopyJournal(index, _) if !state.map.partitions.contains_key(&index) => {}
            HomeCommand::CopyJournal(index, entries) => {
                let last = state.journals.entry(index).or_default();
                for entry in entries {
                    if entry.number > *last {
                        *last = entry.number;
                        self.journal.add(entry);
                    }
                }
            }
            HomeCommand::MoveCursor { cursor: name, if_match, to: position } => {
                move_cursor(cursors, (name, if_match), position, &mut self.cx)?;
            }
        }
        Ok(Outcome::Done)
    }

    /// The partition that replaces a lost one starts without the declared schedules.
    fn end_transfer_at_home(&mut self) {
        let Some(state) = self.home.state.get_mut(Slot::MIN) else { return };
        let is_replaced = state.transfer.is_some_and(|transfer| transfer.lost.is_some());
        state.end_transfer(self.cx.now_ms);
        if is_replaced {
            self.apps.plan_after_move(true, &mut self.cx);
        }
    }

    fn change_plan(&mut self, home: SpaceNumber, change: PlanChange, moves_neighbours: bool) -> Reply {
        let old = self.home.state.only();
        let mut state = match (old, &change) {
            (Some(old), _) => old.clone(),
            (None, PlanChange::Resize { key, .. }) => self.first_plan(home, key),
            (None, _) => return Err(PartitionError::not_partitioned().into()),
        };
        if let PlanChange::Rejoin(value) = &change
            && self.cx.has(Feature::AbortableTransfers)
            && state.take_back(ValueHash::of(value.as_ref()))?
        {
            self.home.state.replace(state);
            return Ok(Outcome::Done);
        }
        state.change(change, moves_neighbours)?;
        if old.is_none_or(|old| old.target() != state.target()) {
            if old.is_some_and(|old| old.percent_done().is_some()) {
                return Err(PartitionError::Scaling.into());
            }
            (state.planned_width, state.aborts) = (state.width_to_move(), None);
        }
        if old.is_none() {
            self.become_partition(state.map.key.clone(), true);
        }
        self.home.state.replace(state);
        Ok(Outcome::Done)
    }

    /// The home has everything, and one partition should.
    fn first_plan(&self, space: SpaceNumber, key: &Key) -> Partitioning {
        let was_used =
            RowKind::ALL.into_iter().any(|kind| kind != RowKind::Requests && self.next_row(kind, 0).is_some());
        let map = PartitionMap {
            key: key.clone(),
            epoch: 0,
            owners: Owners::all(HOME),
            partitions: [(HOME, MappedPartition { space, epoch: 0 })].into(),
            old_requests_until_ms: if was_used { u64::MAX } else { 0 },
        };
        let (isolated, journals) = Default::default();
        Partitioning {
            map,
            hashed: Owners::all(1),
            isolated,
            is_spread: false,
            last_index: 1,
            transfer: None,
            journals,
            planned_width: 0,
            last_steps: Vec::new(),
            lost: Vec::new(),
            aborts: None,
        }
    }
}
