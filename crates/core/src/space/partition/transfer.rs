//! A partition's steps in a transfer.
//!
//! ```text
//!                                                                    the home commits       the home aborts
//!  sender    Pause ─► Settling ─► Frozen ── export (reads) ─► Seal   Release ─► Removing    Keep
//!  receiver  Pause ─► Settling ─► Frozen ── Import, Import, …        Resume                 Discard ─► Removing
//! ```
//! Every command names the epoch of its transfer, and an aborted transfer uses up its epoch. So late and repeated ones change nothing.

use willow_model::{
    Key,
    bugs::{self, Bug},
};

use super::PauseStage;
use super::rows::ROW_TESTED;
use crate::{
    Effect, Feature, Outcome, Reply, Space, WaiterId,
    command::partition::Transfer,
    context::callers::NOT_DATED_MS,
    dedup::Record,
    limits,
    partition_map::ValueHash,
    queue::Data,
    table::Slot,
    time_shift::TimeShift,
    types::{
        partition::{PartitionError, PartitionOutcome},
        payload::PayloadRef,
        transfer::{Parcel, RowKind, RowPosition, Shipment},
    },
};
use crate::{
    limiter::Charge,
    types::transfer::{LimitRows, QueueRows},
};

/// What it costs to remove a row, in rows of the work budget.
const ROW_REMOVED: usize = 10;

/// A wait: its record, whether it keeps its position, and its row in the Locker or in the Limiter.
type MovedWait = (Record, bool, Option<Parcel>, Option<Parcel>);

const UNFINISHED: Reply = Ok(Outcome::Partition(PartitionOutcome::Unfinished));

impl Space {
    pub(super) fn pause(&mut self, transfer: Transfer, key: Key) -> Reply {
        if !self.is_partitioned() {
            self.become_partition(key, false);
        }
        if self.as_partition()?.epoch >= transfer.epoch || self.is_frozen() {
            return Ok(Outcome::Done);
        }
        self.partition_mut().pause = Some((transfer.epoch, PauseStage::Settling));
        self.void_loans();
        let sends_some = self.owns(ValueHash(transfer.range.first)) && !transfer.is_last;
        let splitting = (sends_some && self.cx.has(Feature::Records)).then_some(transfer.range);
        self.partition_mut().splitting = splitting;
        // It freezes only in a step that finds nothing to do, because each of these may cause more work.
        let mut is_settled = !self.has_jobs() && self.segment_to_split().is_none();
        while let Some(waiter) = self.queues.any_consumer().or_else(|| self.cx.callers.first_here()) {
            is_settled = false;
            if self.cx.work.is_spent() {
                break;
            }
            self.cx.work.spend(limits::DEADLINE_COST);
            self.send_away(waiter);
        }
        if !is_settled {
            return UNFINISHED;
        }
        self.partition_mut().pause = Some((transfer.epoch, PauseStage::Frozen(Some(RowPosition::default()))));
        Ok(Outcome::Done)
    }

    /// Tells a waiting caller to retry. In the wait queue of a lock or a limit, it keeps its position, as after a change of the leader.
    fn send_away(&mut self, waiter: WaiterId) {
        let reply = Err(PartitionError::Paused.into());
        if self.queues.is_waiting(waiter) {
            return self.queues.end_wait(waiter, reply, &mut self.cx);
        }
        self.dedup.forget_calls(waiter);
        self.leaves(waiter, NOT_DATED_MS, true);
        self.cx.effect(Effect::Resolve { waiter, reply });
    }

    pub(crate) fn export_row(
        &self,
        RowPosition { kind, row }: RowPosition,
        key: &Key,
        transfer: &Transfer,
        payloads: &mut Vec<PayloadRef>,
    ) -> Option<Parcel> {
        let windows = self
            .with_charge(RowPosition { kind, row }, |charge| {
                self.limiter.moving_windows(&charge, key, transfer.moves_charges, self.cx.now_ms)
            })
            .unwrap_or_default();
        match kind {
            RowKind::Lock(kind) => self.locker.export_row(kind, row, key),
            RowKind::Limit(kind) => self.limiter.export_row(kind, row, &windows, self.cx.now_ms),
            RowKind::Queue(kind) => self.queues.export_row((kind, row), key, windows, payloads),
            RowKind::Requests => Some(Parcel::of(&(
                self.dedup.records.at(row),
                self.owner_of_row(RowPosition { kind, row }, key)
                    .hash(key)
                    .filter(|_| !self.is_copied(transfer, RowPosition { kind, row })),
            ))),
            RowKind::Waits => {
                let (waiter, record) = self.dedup.wait_from(WaiterId(row))?;
                let wait = (
                    record,
                    self.cx.callers.is_in_line(waiter),
                    self.locker.export_wait(waiter),
                    self.limiter.export_wait(waiter),
                );
                Some(Parcel::of(&(wait, self.owner_of_row(RowPosition { kind, row }, key).hash(key))))
            }
        }
    }

    /// What rate limits have counted for the hold or the item in a row.
    fn with_charge<T>(&self, RowPosition { kind, row }: RowPosition, work: impl FnOnce(Charge<'_>) -> T) -> Option<T> {
        let charge = match kind {
            RowKind::Limit(LimitRows::Holds) => self.limiter.charge_of_hold(row),
            RowKind::Queue(QueueRows::Items) => self.queues.charge_of_item(row),
            _ => None,
        };
        Some(self.limiter.with_heirs(charge?, work))
    }

    /// The parts of global windows that move with a row. The last transfer of a partition moves these windows whole.
    pub(crate) fn export_charge(&self, at: RowPosition, key: &Key, transfer: &Transfer) -> Vec<(RowKind, Parcel)> {
        if !transfer.moves_charges || transfer.is_last || bugs::is_on(Bug::MovedChargeDropped) {
            return Vec::new();
        }
        let parcels = self.with_charge(at, |charge| self.limiter.export_charge(&charge, key, self.cx.now_ms));
        parcels.into_iter().flatten().map(|parcel| (RowKind::Limit(LimitRows::Windows), parcel)).collect()
    }

    fn give_up_charge(&mut self, position: RowPosition, key: &Key) {
        let global = self.with_charge(position, |Charge { windows, at_ms, at, demand }| {
            (
                Vec::from_iter(windows.iter().copied().filter(|id| self.limiter.is_global_window(*id, key))),
                at_ms,
                at,
                demand,
            )
        });
        let Some((windows, at_ms, at, demand)) = global else { return };
        self.limiter.refund_start(&Charge { windows: &windows, at_ms, at, demand }, &mut self.cx);
    }

    pub(super) fn import(
        &mut self,
        (epoch, from): (u64, RowPosition),
        shipment: &Shipment,
        payloads: Vec<Data>,
    ) -> Result<(), PartitionError> {
        let partition = self.as_partition()?;
        // After an abort, a new definition can reach either partition before the news of the abort does.
        let has_other_definitions =
            partition.epoch > 0 && partition.defined != shipment.defined && self.cx.has(Feature::AbortableTransfers);
        if partition.pause != Some((epoch, PauseStage::Frozen(Some(from)))) || has_other_definitions {
            return Err(PartitionError::StaleMap);
        }
        let partition = self.partition_mut();
        partition.pause = Some((epoch, PauseStage::Frozen(shipment.next)));
        (partition.defined, partition.limits_defined) = (shipment.defined, shipment.limits_defined);
        if !bugs::is_on(Bug::TokensRestartAfterTransfer) {
            self.cx.revision = self.cx.revision.max(shipment.revision);
        }
        payloads.into_iter().for_each(|data| drop(self.cx.store(data)));
        let shift = self.shift_of(shipment);
        for (kind, parcel) in &shipment.rows {
            match *kind {
                RowKind::Lock(kind) => self.locker.import_row(kind, parcel, shift, &mut self.cx),
                RowKind::Limit(kind) => self.limiter.import_row(kind, parcel, shift, &mut self.cx),
                RowKind::Queue(kind) => self.queues.import_row(kind, parcel, shift, &mut self.limiter, &mut self.cx),
                RowKind::Requests => {
                    let (mut record, hash): (Record, _) = parcel.open(shift);
                    record.value_hash = hash;
                    self.dedup.import(record, None, self.cx.version);
                }
                RowKind::Waits => {
                    let (mut wait, hash): (MovedWait, _) = parcel.open(shift);
                    wait.0.value_hash = hash;
                    self.import_wait(wait, shift);
                }
            }
        }
        Ok(())
    }

    /// Waits arrive in the order of their ids, so their new ids keep their order.
    fn import_wait(&mut self, (record, is_in_line, of_lock, of_limit): MovedWait, shift: TimeShift) {
        let Self { cx, dedup, locker, limiter, .. } = self;
        let waiter = cx.new_waiter_without_caller();
        if dedup.import(record, Some(waiter), cx.version) {
            cx.callers.add(waiter);
            cx.callers.leaves(waiter, NOT_DATED_MS, is_in_line, &mut cx.timers);
            of_lock.iter().for_each(|parcel| locker.import_wait(waiter, parcel, shift, cx));
            of_limit.iter().for_each(|parcel| limiter.import_wait(waiter, parcel, shift, cx));
        }
    }

    pub(super) fn seal(&mut self, transfer: Transfer) -> Result<(), PartitionError> {
        let partition = self.as_partition()?;
        if partition.epoch >= transfer.epoch {
            return Ok(());
        }
        if !matches!(partition.pause, Some((epoch, PauseStage::Frozen(_))) if epoch == transfer.epoch) {
            return Err(PartitionError::StaleMap);
        }
        let partition = self.partition_mut();
        partition.pause = Some((transfer.epoch, PauseStage::Frozen(None)));
        partition.owns.assign(transfer.range, false);
        Ok(())
    }

    pub(super) fn keep(&mut self, transfer: Transfer) -> Result<(), PartitionError> {
        if self.as_partition()?.epoch < transfer.epoch {
            // The home has never owned the values of a lost partition.
            self.partition_mut().owns.assign(transfer.range, transfer.lost.is_none());
            self.resume(transfer.epoch);
        }
        Ok(())
    }

    pub(super) fn discard(&mut self, transfer: Transfer) -> Reply {
        if self.is_frozen() {
            self.queues.end_import_of_operations(false);
            // The last transfer of a partition merges whole global windows into those of the receiver. They cannot be told apart
            // again, so that usage counts twice until it leaves its window. This can only refuse more.
            let moves_charges = transfer.moves_charges && !transfer.is_last;
            return self.release(Transfer { is_last: false, moves_charges, ..transfer });
        }
        if self.as_partition()?.epoch < transfer.epoch {
            self.resume(transfer.epoch);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn release(&mut self, transfer: Transfer) -> Reply {
        let partition = self.as_partition()?;
        let mut at = match partition.pause {
            _ if partition.epoch >= transfer.epoch => return Ok(Outcome::Done),
            Some((_, PauseStage::Frozen(_))) => RowPosition { kind: RowKind::Waits, row: 0 },
            Some((_, PauseStage::Removing(at))) => at,
            _ => return Err(PartitionError::StaleMap.into()),
        };
        let key = partition.key.clone();
        self.partition_mut().owns.assign(transfer.range, false);
        // The value of a request may be known only from what it has granted, so it goes before that.
        let first = [RowKind::Waits, RowKind::Requests];
        let kinds = || first.into_iter().chain(RowKind::ALL.into_iter().rev().filter(|kind| !first.contains(kind)));
        while let Some(found) = self.row_from(at, kinds()) {
            if self.cx.work.is_spent() {
                self.partition_mut().pause = Some((transfer.epoch, PauseStage::Removing(found)));
                return UNFINISHED;
            }
            self.cx.work.spend(if transfer.copies_dequeues { self.cost_of_testing(found) } else { ROW_TESTED });
            if !self.is_copied(&transfer, found) && transfer.takes(self.owner_of_row(found, &key), &key) {
                self.cx.work.spend(ROW_REMOVED);
                if transfer.moves_charges {
                    self.give_up_charge(found, &key);
                }
                self.remove_row(found, &key);
            }
            at = RowPosition { row: found.row + 1, ..found };
        }
        self.resume(transfer.epoch);
        Ok(Outcome::Done)
    }

    fn remove_row(&mut self, RowPosition { kind, row }: RowPosition, key: &Key) {
        match kind {
            RowKind::Lock(kind) => self.locker.remove_row(kind, row, key, &mut self.cx),
            RowKind::Limit(kind) => self.limiter.remove_row(kind, row, &mut self.cx),
            RowKind::Queue(kind) => self.queues.remove_row(kind, row, &mut self.limiter, &mut self.cx),
            RowKind::Requests => drop(self.dedup.remove(Slot::at(row as usize))),
            RowKind::Waits => {
                self.locker.pin_session_of_wait(WaiterId(row), key);
                self.end_wait(WaiterId(row));
            }
        }
    }

    pub(super) fn take_over(&mut self, transfer: Transfer) -> Result<(), PartitionError> {
        let partition = self.as_partition()?;
        if partition.epoch >= transfer.epoch {
            return Ok(());
        }
        if partition.pause != Some((transfer.epoch, PauseStage::Frozen(None))) {
            return Err(PartitionError::StaleMap);
        }
        self.partition_mut().owns.assign(transfer.range, true);
        self.cx.revision = self.cx.revision.max(transfer.lost.map_or(0, |lost| lost.revision.0));
        self.queues.end_import_of_operations(transfer.is_last);
        self.resume(transfer.epoch);
        Ok(())
    }

    fn resume(&mut self, epoch: u64) {
        let partition = self.partition_mut();
        (partition.epoch, partition.pause, partition.splitting) = (epoch, None, None);
        self.void_loans();
    }
}
