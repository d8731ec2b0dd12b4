//! Makes one partitioned space of copies that show its home and its partitions at different moments, or lack some of them.
//!
//! Each copy claims the hashes whose rows it has in full, and the claim with the latest epoch wins. Only the home's map is rewritten.
//! The restored cluster does the rest by the ordinary protocol: last steps end interrupted transfers and remove the rows of lost claims,
//! and hashes that no copy claims belong to a partition that was given up.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Revision;

use super::{
    Partition, PauseStage,
    home::{LastStep, Partitioning},
};
use crate::{
    LogVersion, Space, SpaceNumber,
    command::partition::{LostPartition, PartitionCommand, Transfer},
    partition_map::{HOME, HashRange, MappedPartition, Owners, PartitionIndex, ValueHash},
    space::Restored,
    types::transfer::RowPosition,
};

/// What one copy of a space says about its part in a partitioned space.
#[derive(Clone, Debug, Default)]
pub struct PartitionRows {
    pub(crate) partition: Option<Partition>,
    pub(crate) state: Option<Partitioning>,
    /// The number of definitions that a home still has for its partitions.
    pub(crate) pending: u64,
}

/// A copy of a home or of a partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionCopy<'a> {
    /// Its index in the map.
    pub index: PartitionIndex,
    /// Its space.
    pub space: SpaceNumber,
    /// Its state.
    pub rows: &'a PartitionRows,
}

/// Why a copy of a partition cannot continue with its home.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misfit {
    /// The home no longer has the definitions that the copy lacks.
    #[error("queues or rules have changed since")]
    OlderDefinitions,
    /// It has applied definitions that the home does not know.
    #[error("it has changes of queues or rules that the copy of its space lacks")]
    NewerDefinitions,
    /// Its rows are partly imported or removed, and no copy of the home says which.
    #[error("it shows an unknown transfer in progress")]
    UnknownTransfer,
    /// It has missed a step of a transfer.
    #[error("values have moved since")]
    OlderValues,
    /// An operator has given it up.
    #[error("it was given up")]
    GivenUp,
}

/// The result of [`Mender::mend`].
#[derive(Clone, Debug)]
pub struct Mended {
    /// Replaces the state of the home.
    pub state: Partitioning,
    /// The partitions of the old map that have values which no copy has.
    pub incomplete: BTreeSet<PartitionIndex>,
}

/// See the module.
#[derive(Debug)]
pub struct Mender<'a> {
    home: PartitionCopy<'a>,
    state: &'a Partitioning,
    /// All transfers that any copy of the home knows, by their epoch.
    transfers: BTreeMap<u64, Transfer>,
}

/// A copy that can be used.
struct Claimant<'a> {
    copy: PartitionCopy<'a>,
    partition: &'a Partition,
    /// The step that ends its pause.
    resume: Option<LastStep>,
}

impl PartitionRows {
    /// Whether this is a home with a map.
    #[must_use]
    pub fn has_map(&self) -> bool {
        self.state.is_some()
    }

    /// Checks that this replica of a partition can continue as it is with a running home, which has applied `defined`
    /// definitions, and still has the last `pending` of them.
    ///
    /// # Errors
    /// If it has missed something that the home will not repeat.
    pub fn check_follows(
        &self,
        (index, space): (PartitionIndex, SpaceNumber),
        home: &Partitioning,
        (defined, pending): (u64, u64),
    ) -> Result<(), Misfit> {
        if home.find_lost(index).is_some() {
            return Err(Misfit::GivenUp);
        }
        let step = home.last_steps.iter().find(|step| step.space == space).map(|step| &step.command);
        let Some(mapped) = home.map.partitions.get(&index) else { return Ok(()) };
        let partition = self.partition.as_ref().ok_or(Misfit::OlderValues)?;
        check_definitions(partition, defined, pending)?;
        let stage = partition.pause.filter(|(epoch, _)| *epoch == mapped.epoch).map(|(_, stage)| stage);
        let has_mapped_values = || partition.owns == owned_by(&home.map.owners, index);
        let follows = partition.epoch == mapped.epoch
            || match step {
                Some(PartitionCommand::Resume(_)) => stage == Some(PauseStage::Frozen(None)),
                Some(PartitionCommand::Release(_)) => stage.is_some_and(|stage| stage != PauseStage::Settling),
                Some(_) => stage.is_some() || partition.pause.is_none() && has_mapped_values(),
                None => false,
            };
        if follows { Ok(()) } else { Err(Misfit::OlderValues) }
    }

    /// Whether this replica of a home knows of a partition's last transfer, and of its last definition.
    #[must_use]
    pub fn knows(&self, epoch: u64, defined: u64) -> bool {
        let known = self.state.as_ref().map_or(0, |state| state.transfer.map_or(state.map.epoch, |it| it.epoch));
        epoch <= known && defined <= self.partition.as_ref().map_or(0, |home| home.defined)
    }
}

impl<'a> Mender<'a> {
    /// `home` is the copy that is restored, and `others` are all copies of the home. `None` if it has no map.
    pub fn new(
        space: SpaceNumber,
        home: &'a PartitionRows,
        others: impl Iterator<Item = &'a PartitionRows>,
    ) -> Option<Self> {
        let state = home.state.as_ref()?;
        let states = others.filter_map(|rows| rows.state.as_ref()).chain([state]);
        let transfers = states.flat_map(|state| state.last_steps.iter().filter_map(transfer_of).chain(state.transfer));
        let transfers = transfers.map(|transfer| (transfer.epoch, transfer)).collect();
        Some(Self { home: PartitionCopy { index: HOME, space, rows: home }, state, transfers })
    }

    /// Checks that a copy of a partition can be used.
    ///
    /// # Errors
    /// If it cannot.
    pub fn check(&self, copy: PartitionCopy<'a>) -> Result<(), Misfit> {
        self.claimant(copy).map(drop)
    }

    /// The state with which the home continues. `copies` has at most one for each index. Those that the new map lacks must not
    /// be restored. `unused` is a number that no space has, and that the restored cluster takes for that of a deleted one.
    #[must_use]
    pub fn mend(&self, copies: &[PartitionCopy<'a>], unused: SpaceNumber) -> Mended {
        let all = copies.iter().chain([&self.home]);
        let claimants: Vec<Claimant<'_>> = all.filter_map(|copy| self.claimant(*copy).ok()?).collect();
        let mut claims: Vec<_> = claimants.iter().flat_map(Claimant::claims).collect();
        claims.sort_by_key(|(rank, ..)| *rank);
        let mut state = self.state.clone();
        state.last_index = copies.iter().map(|copy| copy.index).fold(state.last_index, Ord::max);
        let nobody = state.last_index + 1;
        let mut owners = Owners::all(nobody);
        claims.into_iter().for_each(|(_, range, index)| owners.assign(range, index));

        (state.transfer, state.last_steps, state.lost) = (None, Vec::new(), Vec::new());
        state.map.epoch = claimants.iter().map(Claimant::epoch).fold(state.map.epoch, Ord::max);
        state.map.partitions.clear();
        let widths = owners.widths();
        for claimant in claimants.iter().filter(|it| it.copy.index == HOME || widths.contains_key(&it.copy.index)) {
            let PartitionCopy { index, space, .. } = claimant.copy;
            let epoch = claimant.add_steps(&mut state, &owned_by(&owners, index));
            if widths.contains_key(&index) {
                state.map.partitions.insert(index, MappedPartition { space, epoch });
            }
        }
        if widths.contains_key(&nobody) {
            state.last_index = nobody;
            state.map.partitions.insert(nobody, MappedPartition { space: unused, epoch: 0 });
            let revision = self.state.lost.iter().map(|lost| lost.revision).max().unwrap_or_default();
            state.lost.push(LostPartition { index: nobody, revision });
        }
        if !widths.contains_key(&HOME) && state.map.old_requests_until_ms == u64::MAX {
            state.map.old_requests_until_ms = 0;
        }
        state.journals.retain(|index, _| widths.contains_key(index));
        let unclaimed = self.state.map.owners.moves_to(&owners).into_iter().filter(|(.., to)| *to == nobody);
        let incomplete = unclaimed.map(|(_, from, _)| from).filter(|from| self.state.find_lost(*from).is_none());
        let incomplete = incomplete.collect();
        state.map.owners = owners;
        Mended { state, incomplete }
    }

    /// `None` if the copy has never had values.
    fn claimant(&self, copy: PartitionCopy<'a>) -> Result<Option<Claimant<'a>>, Misfit> {
        if self.state.find_lost(copy.index).is_some() {
            return Err(Misfit::GivenUp);
        }
        let Some(partition) = &copy.rows.partition else { return Ok(None) };
        let defined = self.home.rows.partition.as_ref().map_or(0, |home| home.defined);
        check_definitions(partition, defined, self.home.rows.pending)?;
        let Some((epoch, stage)) = partition.pause else { return Ok(Some(Claimant { copy, partition, resume: None })) };
        let known = self.transfers.get(&epoch).copied();
        let (sent, received) = (known.filter(|it| it.from.1 == copy.space), known.filter(|it| it.to.1 == copy.space));
        let is_untouched = stage == PauseStage::Settling || stage == PauseStage::Frozen(Some(RowPosition::default()));
        let command = match (stage, sent, received) {
            _ if is_untouched => {
                // The sender of a lost range does not own it afterwards, and any other does. So this changes no owner.
                let (hash, lost) = (ValueHash(0), LostPartition { index: copy.index, revision: Revision(0) });
                let lost = (!partition.owns.of(hash)).then_some(lost);
                PartitionCommand::Keep(Transfer { lost, ..own_transfer(copy, epoch, HashRange::of(hash)) })
            }
            (PauseStage::Removing(_), Some(transfer), _) => PartitionCommand::Release(transfer),
            (_, Some(transfer), _) => PartitionCommand::Keep(transfer),
            (PauseStage::Frozen(None), _, Some(transfer)) => PartitionCommand::Resume(transfer),
            (_, _, Some(transfer)) => PartitionCommand::Discard(transfer),
            (_, None, None) => return Err(Misfit::UnknownTransfer),
        };
        Ok(Some(Claimant { copy, partition, resume: Some(LastStep { space: copy.space, epoch, command }) }))
    }
}

impl Claimant<'_> {
    /// Its epoch once it has resumed.
    fn epoch(&self) -> u64 {
        self.resume.as_ref().map_or(self.partition.epoch, |step| step.epoch)
    }

    /// The ranges that it owns once it has resumed, each with its rank. Imported rows yield to a sender that has left their
    /// transfer and still owns them, because that transfer was aborted.
    fn claims(&self) -> Vec<((u64, bool), HashRange, PartitionIndex)> {
        let (rank, index) = ((self.partition.epoch, true), self.copy.index);
        let owned = self.partition.owns.ranges().filter(|(_, owns)| *owns).map(|(range, _)| (rank, range, index));
        let regained = match self.resume.as_ref().map(|step| &step.command) {
            Some(PartitionCommand::Keep(transfer)) if transfer.lost.is_none() => Some((rank, transfer.range, index)),
            Some(PartitionCommand::Resume(transfer)) => Some(((transfer.epoch, false), transfer.range, index)),
            _ => None,
        };
        owned.chain(regained).collect()
    }

    /// Adds the steps after which it has only the rows of `won`. Returns its epoch then.
    fn add_steps(&self, state: &mut Partitioning, won: &Owners<bool>) -> u64 {
        let (space, mut epoch, mut claimed) = (self.copy.space, self.epoch(), Owners::all(false));
        self.claims().into_iter().for_each(|(_, range, _)| claimed.assign(range, true));
        state.last_steps.extend(self.resume.clone());
        let lost = claimed.moves_to(won);
        for (at, (range, ..)) in lost.iter().enumerate() {
            // A step is confirmed by its epoch, so each has its own.
            state.map.epoch += 2;
            epoch = state.map.epoch;
            let is_last = at + 1 == lost.len() && *won == Owners::all(false);
            let transfer = Transfer { is_last, ..own_transfer(self.copy, epoch, *range) };
            let pause = PartitionCommand::Pause(transfer, state.map.key.clone());
            state.last_steps.push(LastStep { space, epoch: epoch - 1, command: pause });
            state.last_steps.push(LastStep { space, epoch, command: PartitionCommand::Release(transfer) });
        }
        epoch
    }
}

impl Space {
    /// See [`PartitionRows`].
    #[must_use]
    pub fn partition_rows(&self) -> PartitionRows {
        let (partition, state) = (self.partition.only().cloned(), self.home.state.only().cloned());
        PartitionRows { partition, state, pending: self.home.definitions.len() as u64 }
    }

    /// Continues after `revision`, although the last entries of its log may be lost. They may have recalled loans.
    pub(crate) fn continue_after_loss(&mut self, revision: Revision, version: LogVersion) {
        self.cx.revision = self.cx.revision.max(revision.0);
        self.restored = Restored::mark(Revision(self.cx.revision), self.cx.now_ms, version);
        if self.is_partitioned() {
            self.home.ceilings.retain(|_| false);
            self.void_loans();
        }
    }
}

fn check_definitions(partition: &Partition, defined: u64, pending: u64) -> Result<(), Misfit> {
    match partition.defined {
        own if own > defined => Err(Misfit::NewerDefinitions),
        own if own + pending < defined => Err(Misfit::OlderDefinitions),
        _ => Ok(()),
    }
}

fn owned_by(owners: &Owners<PartitionIndex>, index: PartitionIndex) -> Owners<bool> {
    let mut owned = Owners::all(false);
    owners.ranges().filter(|(_, owner)| *owner == index).for_each(|(range, _)| owned.assign(range, true));
    owned
}

fn transfer_of(step: &LastStep) -> Option<Transfer> {
    use PartitionCommand::{Discard, Keep, Release, Resume};
    match step.command {
        Release(transfer) | Resume(transfer) | Keep(transfer) | Discard(transfer) => Some(transfer),
        _ => None,
    }
}

/// A transfer in which no other partition takes part.
const fn own_transfer(copy: PartitionCopy<'_>, epoch: u64, range: HashRange) -> Transfer {
    let own = (copy.index, copy.space);
    Transfer {
        epoch,
        range,
        from: own,
        to: own,
        is_first: false,
        is_last: false,
        moves_charges: false,
        copies_dequeues: true,
        is_abortable: true,
        lost: None,
    }
}
