//! The Queue's part of an erasure: see [`crate::erasure`]. Unlike a purge, it leaves no record of what it removes.

pub(crate) mod segments;

use willow_model::{Id, words::ItemGroupState};
use willow_query::Query;

use super::{
    CHANNEL_REMOVED, Queues, ROW_CHANGED, WorkResult,
    admin::{patch_metadata::set_metadata, resume::end_pauses},
    item_groups::{
        rows::ItemGroup,
        tasks::{begin_group_deletion, continue_group_task},
    },
    state::{
        channel::term,
        records::store::Unit,
        rows::{Item, PauseRow, QueueRow, State},
    },
    transfer,
};
use crate::{
    context::Context,
    limiter::Limiter,
    table::Slot,
    types::{
        erasure::{Counts, KeptKind, Position, QueueStage, Scan, Selection},
        transfer::{QueueRows, RowOwner},
    },
};

/// The most idempotency keys that go in one step. An updatable item can have very many.
const KEYS_AT_ONCE: usize = 4096;
/// Dependents stay delayed for so long if the erasure is interrupted and never repeated: ten years.
const HELD_BACK_MS: u64 = 3650 * 24 * 60 * 60 * 1000;
/// The cost of testing the queries of a cache, in rows.
const CACHE_TESTED: usize = 32;

impl QueueStage {
    /// Set if transfers go through the same rows.
    const fn rows(self) -> Option<QueueRows> {
        Some(match self {
            Self::Schedules => QueueRows::Schedules,
            Self::Dependents | Self::Items => QueueRows::Items,
            Self::Channels => QueueRows::Channels,
            Self::DeadLetters => QueueRows::DeadLetters,
            Self::Finished => QueueRows::Finished,
            Self::Groups | Self::DeletedGroups => QueueRows::Groups,
            Self::History => QueueRows::History,
            Self::OpenRecords => QueueRows::OpenRecords,
            Self::Queues => QueueRows::Queues,
            Self::ExpiredKeys => QueueRows::IdempotencyKeys,
            Self::Segments | Self::Meters | Self::MatchCaches | Self::FairCaches => return None,
        })
    }
}

pub(crate) fn next_row(queues: &Queues, stage: QueueStage, from: Position) -> Option<Position> {
    let row = match stage {
        QueueStage::Segments => return segments::next(queues, from),
        QueueStage::Meters => queues.meters.rows().next_used(from.row),
        QueueStage::MatchCaches => queues.match_caches.next_used(from.row),
        QueueStage::FairCaches => queues.fair_keys.caches().next_used(from.row),
        _ => transfer::next_row(queues, stage.rows()?, from.row),
    };
    row.map(|row| Position { row, ..from })
}

/// What a row counts as, if it must go.
pub(crate) fn test_row(queues: &Queues, stage: QueueStage, at: Position, scan: &mut Scan<'_>) -> Option<Counts> {
    let (selection, row) = (scan.selection, at.row);
    let has_value = || {
        let owner = stage.rows().map(|kind| transfer::owner_of_row(queues, kind, row));
        matches!(owner, Some(RowOwner::Resource(key_values)) if selection.is_in(key_values))
    };
    let names = |query: &Query| selection.is_named_by(query);
    let other = Counts::one(|it| &mut it.other);
    let (is_erasable, counts) = match stage {
        QueueStage::Schedules => {
            let schedule = queues.schedules.rows().at(row);
            // The app would create it again.
            if schedule.owner.is_some() && has_value() {
                scan.keep(KeptKind::DeclaredSchedule, &*queues.queue_row(schedule.queue).name);
            }
            (schedule.owner.is_none() && has_value(), Counts::one(|it| &mut it.schedules))
        }
        QueueStage::Dependents => (is_dependent(queues.items.at(row)) && has_value(), Counts::default()),
        QueueStage::Items => (has_value(), Counts::one(|it| &mut it.items)),
        QueueStage::Channels => {
            (queues.channels.at(row).meta.is_some() && has_value(), Counts::one(|it| &mut it.channels))
        }
        QueueStage::DeadLetters => (has_value(), Counts::one(|it| &mut it.dead_letters)),
        QueueStage::Finished => (has_value(), Counts::one(|it| &mut it.records)),
        QueueStage::Groups => {
            (!is_deleted(queues.item_groups.rows().at(row)) && has_value(), Counts::one(|it| &mut it.item_groups))
        }
        QueueStage::DeletedGroups => (is_deleted(queues.item_groups.rows().at(row)) && has_value(), Counts::default()),
        QueueStage::History => (has_value(), other),
        QueueStage::OpenRecords => {
            (has_value(), segments::counts_of(queues.records.open_rows().at(row).record.class(), 1))
        }
        QueueStage::Segments => (segments::may_have(queues, at, selection), Counts::default()),
        QueueStage::Meters => {
            let mut labels = queues.meters.rows().at(row).meter.labels.iter().flatten();
            (labels.any(|(key, value)| selection.is(key, value.as_ref())), other)
        }
        QueueStage::Queues => (test_queue(queues, Slot::at(row as usize), scan), other),
        QueueStage::MatchCaches => {
            scan.rows += CACHE_TESTED;
            (queues.match_caches.at(row).has_query(names), other)
        }
        QueueStage::FairCaches => {
            scan.rows += CACHE_TESTED;
            (queues.fair_keys.caches().at(row).has_query(names), other)
        }
        QueueStage::ExpiredKeys => {
            (queues.idempotency_keys.rows().at(row).expires_ms <= scan.now_ms, Counts::default())
        }
    };
    is_erasable.then_some(counts)
}

fn is_deleted(group: &ItemGroup) -> bool {
    group.state() == ItemGroupState::Deleting
}

fn is_dependent(item: &Item) -> bool {
    item.rare.after.is_some() && matches!(item.state, State::Delayed { .. })
}

/// Whether a pause is for a time, and for nothing but the value. Workers make these when they snooze an item.
fn is_snooze(pause: &PauseRow, selection: &Selection) -> bool {
    pause.term().is_some_and(|of_pause| of_pause == term(&selection.key, selection.value.as_ref()))
}

fn test_queue(queues: &Queues, queue: Slot<QueueRow>, scan: &mut Scan<'_>) -> bool {
    let (selection, row) = (scan.selection, queues.queue_row(queue));
    let names = |query: &Option<Query>| query.as_ref().is_some_and(|query| selection.is_named_by(query));
    let (past, taints) = (queues.histories.row(queue).map(|history| &history.pauses), queues.query_taints.of(queue));
    scan.rows += row.pauses.len() + past.map_or(0, |past| past.len()) + taints.len();
    let (erased, others): (Vec<_>, Vec<_>) = row
        .pauses
        .iter()
        .filter(|pause| names(&pause.query))
        .partition(|pause| row.deleting || is_snooze(pause, selection));
    if !others.is_empty() {
        scan.keep(KeptKind::Pause, &*row.name);
    }
    if taints.iter().any(|taints| selection.is_named_in(&taints.filter)) {
        scan.keep(KeptKind::Taint, &*row.name);
    }
    !erased.is_empty() || past.into_iter().flatten().any(|pause| names(&pause.query))
}

/// Removes a row that [`test_row`] has selected, unless it is a segment. Returns false if it needs another step.
pub(crate) fn erase_row(
    queues: &mut Queues,
    (stage, row): (QueueStage, u64),
    selection: &Selection,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    if !forget_keys(queues, item_in(queues, stage, row), cx) {
        return false;
    }
    let (at, names) = (row as usize, |query: &Query| selection.is_named_by(query));
    match stage {
        QueueStage::Schedules => queues.schedules.remove(Slot::at(at)),
        QueueStage::Dependents => hold_back(queues, Slot::at(at), limiter, cx),
        QueueStage::Items => erase_item(queues, Slot::at(at), limiter, cx),
        QueueStage::Channels => {
            cx.work.spend(CHANNEL_REMOVED);
            set_metadata(queues, Slot::at(at), None, limiter);
            queues.channel_mut(Slot::at(at)).revision = cx.next_revision();
            queues.update_channel(Slot::at(at), limiter, cx);
        }
        QueueStage::DeadLetters => drop(queues.remove_dead_letter(Slot::at(at))),
        QueueStage::Finished => erase_finished(queues, queues.finished.rows().at(row).item.id, cx),
        // Members without the value go on without the group.
        QueueStage::Groups => begin_group_deletion(queues, Slot::at(at), cx),
        QueueStage::DeletedGroups => {
            continue_group_task(queues, Slot::at(at), limiter, cx);
            return queues.item_groups.rows().get(Slot::at(at)).is_none();
        }
        // Otherwise, the erasure has missed an older entry. Its next pass finds both.
        QueueStage::History if queues.histories.can_remove_row(row) => queues.histories.remove_row(row),
        QueueStage::History | QueueStage::Segments => {}
        QueueStage::OpenRecords => queues.records.remove(Unit::Open(Slot::at(at))),
        QueueStage::Meters => queues.meters.forget_series(Slot::at(at)),
        QueueStage::Queues => erase_pauses(queues, Slot::at(at), selection, limiter, cx),
        QueueStage::MatchCaches => {
            queues.match_caches.get_mut(Slot::at(at)).into_iter().for_each(|cache| cache.forget_queries(names));
        }
        QueueStage::FairCaches => {
            queues.fair_keys.tables().1.get_mut(Slot::at(at)).into_iter().for_each(|cache| cache.forget_queries(names));
        }
        QueueStage::ExpiredKeys => queues.idempotency_keys.forget(Slot::at(at)),
    }
    true
}

/// The item of which a row is a trace.
fn item_in(queues: &Queues, stage: QueueStage, row: u64) -> Option<Id> {
    match stage {
        QueueStage::Items => Some(queues.items.at(row).id),
        QueueStage::DeadLetters => Some(queues.dead_letters.at(row).item.id),
        QueueStage::Finished => Some(queues.finished.rows().at(row).item.id),
        QueueStage::History => Some(queues.histories.at(row).1.item),
        QueueStage::OpenRecords => Some(queues.records.open_rows().at(row).record.item),
        _ => None,
    }
}

/// Forgets the idempotency keys of these items. Returns false if some are left for another step.
fn forget_keys(queues: &mut Queues, items: impl IntoIterator<Item = Id>, cx: &mut Context) -> bool {
    let mut left = KEYS_AT_ONCE;
    for item in items {
        while let Some(key) = queues.idempotency_keys.any_of(item) {
            if left == 0 {
                return false;
            }
            left -= 1;
            cx.work.spend(ROW_CHANGED);
            queues.idempotency_keys.forget(key);
        }
    }
    true
}

fn hold_back(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    queues.unlink_item(slot, cx);
    let item = queues.item_mut(slot);
    item.state = State::Delayed { due_ms: cx.after(HELD_BACK_MS) };
    item.rare.change(|rare| rare.after = None);
    let channel = item.channel;
    queues.link_item(slot, cx);
    queues.update_channel(channel, limiter, cx);
}

/// For its group and its dependents, the item counts as cancelled. Its worker finds that it no longer exists.
fn erase_item(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let item = queues.item_row(slot);
    let (id, channel, membership) = (item.id, item.channel, item.membership());
    queues.end_dependency(id, WorkResult::Cancelled, cx);
    queues.member_lost(membership, None, cx);
    if matches!(queues.item_row(slot).state, State::InFlight(_)) {
        queues.end_delivery(slot, false, limiter, cx);
        queues.remove_ended_item(slot, cx);
    } else {
        queues.remove_item(slot, cx);
    }
    queues.update_channel(channel, limiter, cx);
    if queues.channels.get(channel).is_none() {
        cx.work.spend(CHANNEL_REMOVED);
    }
}

fn erase_finished(queues: &mut Queues, item: Id, cx: &mut Context) {
    // It may have become a dead letter after their stage. Without this row, it would keep a group that has forgotten it.
    queues.dead_letters.slot(&item).and_then(|letter| queues.remove_dead_letter(letter));
    if let Some(finished) = queues.finished.take(item) {
        queues.member_lost(finished.item.membership(), Some(finished.ending.result), cx);
    }
}

fn erase_pauses(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    selection: &Selection,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let names = |query: &Option<Query>| query.as_ref().is_some_and(|query| selection.is_named_by(query));
    if queues.queue_row(queue).deleting {
        // The row of an isolated queue stays in its old space, where nothing is delivered any more.
        let stale: Vec<_> = queues.queue_mut(queue).pauses.extract_if(.., |pause| names(&pause.query)).collect();
        stale.iter().for_each(|pause| queues.state_mut(queue).pauses.remove(pause));
    } else if queues.queue_row(queue).pauses.iter().any(|pause| is_snooze(pause, selection)) {
        end_pauses(queues, queue, |pause| is_snooze(pause, selection), limiter, cx);
    }
    if queues.histories.row(queue).is_some() {
        queues.histories.row_mut(queue).pauses.retain(|pause| !names(&pause.query));
    }
}
