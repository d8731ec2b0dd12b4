//! All rows of a space in one sequence, each with its owner.

use std::ops::ControlFlow;

use willow_model::Id;
use willow_model::Key;

use crate::partition_map::{HOME, ValueHash};
use crate::{
    Space, WaiterId,
    command::partition::Transfer,
    types::transfer::{RowKind, RowOwner, RowPosition},
};

/// See [`Space::cost_of_testing`].
pub(super) const ROW_TESTED: usize = 2;
const DECODED_BYTES_PER_ROW: usize = 32;

impl Transfer {
    /// Whether the sender loses a row.
    pub(crate) fn takes(&self, owner: RowOwner<'_>, key: &Key) -> bool {
        owner.hash(key).is_some_and(|hash| self.range.contains(hash))
            || self.is_last && matches!(owner, RowOwner::Partition)
    }

    /// Whether the receiver gets a row.
    pub(crate) fn brings(&self, owner: RowOwner<'_>, key: &Key) -> bool {
        self.takes(owner, key)
            || matches!(owner, RowOwner::Everyone)
            || self.is_first && matches!(owner, RowOwner::Definition)
    }
}

impl Space {
    pub(super) fn next_row(&self, kind: RowKind, from: u64) -> Option<u64> {
        match kind {
            RowKind::Lock(kind) => self.locker.next_row(kind, from),
            RowKind::Limit(kind) => self.limiter.next_row(kind, from),
            RowKind::Queue(kind) => self.queues.next_row(kind, from),
            RowKind::Requests => self.dedup.records.next_used(from),
            RowKind::Waits => self.dedup.wait_from(WaiterId(from)).map(|(waiter, _)| waiter.0),
        }
    }

    /// The owner of any resource. The history of `queue` is searched, too.
    pub(crate) fn owner_of_id(&self, id: Id, queue: Option<Id>) -> Option<RowOwner<'_>> {
        self.locker
            .owner_of_id(id)
            .or_else(|| self.limiter.owner_of_id(id))
            .or_else(|| self.queues.owner_of_id(id, queue))
    }

    /// The first row from this position on, if the kinds come in this order.
    pub(super) fn row_from(&self, at: RowPosition, kinds: impl Iterator<Item = RowKind>) -> Option<RowPosition> {
        let first = |kind, from| Some(RowPosition { kind, row: self.next_row(kind, from)? });
        first(at.kind, at.row)
            .or_else(|| kinds.skip_while(|kind| *kind != at.kind).skip(1).find_map(|kind| first(kind, 0)))
    }

    pub(crate) fn owner_of_row(&self, RowPosition { kind, row }: RowPosition, key: &Key) -> RowOwner<'_> {
        match kind {
            RowKind::Lock(kind) => self.locker.owner_of_row(kind, row),
            RowKind::Limit(kind) => self.limiter.owner_of_row(kind, row, key),
            RowKind::Queue(kind) => self.queues.owner_of_row(kind, row),
            RowKind::Requests if self.dedup.records.at(row).is_cancellation() => RowOwner::Everyone,
            RowKind::Requests if self.dedup.records.at(row).is_deadline_of_any_value() => RowOwner::Everyone,
            RowKind::Requests => {
                let record = self.dedup.records.at(row);
                let of_grant = || {
                    let mut hashes =
                        record.granted().into_iter().filter_map(|id| self.owner_of_id(id, None)?.hash(key));
                    hashes.next().filter(|first| hashes.all(|other| other == *first))
                };
                record
                    .value_hash
                    .or_else(of_grant)
                    .filter(|_| !record.is_waiting())
                    .map_or(RowOwner::Nobody, RowOwner::Value)
            }
            RowKind::Waits => self
                .locker
                .owner_of_wait(WaiterId(row))
                .or_else(|| self.limiter.owner_of_wait(WaiterId(row)))
                .unwrap_or(RowOwner::Nobody),
        }
    }

    /// The hashes that the record of a dequeue over several values follows: that of its anchor, and those of its items.
    pub(crate) fn followed_hashes(&self, RowPosition { kind, row }: RowPosition, key: &Key) -> Option<Vec<ValueHash>> {
        let record = (kind == RowKind::Requests)
            .then(|| self.dedup.records.at(row))
            .filter(|record| record.value_hash.is_none())?;
        let of_items = record.delivered()?.into_iter().filter_map(|item| self.owner_of_id(item, None)?.hash(key));
        Some(record.anchor().into_iter().chain(of_items).collect())
    }

    /// Whether the receiver gets a row.
    pub(crate) fn is_exported(&self, transfer: &Transfer, at: RowPosition, key: &Key) -> bool {
        let is_deleted = transfer.is_last && transfer.from.0 != HOME;
        match self.followed_hashes(at, key).filter(|_| transfer.copies_dequeues) {
            Some(hashes) => is_deleted || hashes.iter().any(|hash| transfer.range.contains(*hash)),
            None => transfer.brings(self.owner_of_row(at, key), key),
        }
    }

    /// Whether a row records a dequeue over several values. The sender keeps it, because some of its items may stay.
    pub(super) fn is_copied(&self, transfer: &Transfer, RowPosition { kind, row }: RowPosition) -> bool {
        let record = (transfer.copies_dequeues && kind == RowKind::Requests).then(|| self.dedup.records.at(row));
        record.is_some_and(|record| record.value_hash.is_none() && record.delivered().is_some())
    }

    /// What it costs to find the owner of a row, in rows of the work budget.
    pub(super) fn cost_of_testing(&self, RowPosition { kind, row }: RowPosition) -> usize {
        let is_decoded = kind == RowKind::Requests && self.dedup.records.at(row).value_hash.is_none();
        if is_decoded { self.dedup.records.at(row).bytes() / DECODED_BYTES_PER_ROW } else { ROW_TESTED }
    }

    /// Visits rows from `at` on, for one step of a read, and moves `at` behind them. Returns whether they were the last ones.
    pub(crate) fn visit_rows(
        &self,
        at: &mut RowPosition,
        rows: usize,
        mut visit: impl FnMut(RowPosition) -> ControlFlow<()>,
    ) -> bool {
        let mut spent = 0;
        while spent < rows {
            let Some(found) = self.row_from(*at, RowKind::ALL.into_iter()) else { return true };
            spent += self.cost_of_testing(found);
            *at = RowPosition { row: found.row + 1, ..found };
            if visit(found).is_break() {
                break;
            }
        }
        false
    }
}
