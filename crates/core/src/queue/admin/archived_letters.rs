//! Redrives and purges the dead letters that have moved to the records. They are older than those in memory, so they come first.
//!
//! ```text
//!  the operation reaches a segment ──► it waits ──► the leader loads the segment ──► SupplySegment ──► it continues
//! ```

use std::{ops::Bound, sync::Arc};

use willow_model::words::JobState;
use willow_query::Query;

use super::{
    purge_progress::Purged,
    return_dead_letter::{is_queue_full, return_dead_letter},
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        CHANNEL_REMOVED, Queues, ROW_CHANGED,
        reads::{fields::is_selected, records::pruning::may_have_dead_letter},
        state::{
            records::{
                record::{Class, Record},
                segment::Segment,
                store::{SegmentRow, Unit},
            },
            rows::{ArchivePosition, PurgePosition, PurgeRow, QueueRow},
        },
    },
    table::Slot,
};

/// The segment that an operation needs next.
pub(in crate::queue) fn next_segment(
    queues: &Queues,
    queue: Slot<QueueRow>,
    purge: &PurgeRow,
) -> Option<Slot<SegmentRow>> {
    let after = purge.archive?.segment.map_or(Bound::Unbounded, Bound::Excluded);
    queues
        .records
        .stream(queue, Class::DeadLetters)?
        .segments
        .range((after, Bound::Unbounded))
        .next()
        .map(|(_, it)| *it)
}

/// Continues until it needs a segment, or until only `spare` rows are left. Afterwards, `purge.archive` is `None` if the dead
/// letters in memory come next.
pub(super) fn continue_archive(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    purge: &mut PurgeRow,
    spare: usize,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Purged {
    let mut purged = Purged { more: true, ..Purged::default() };
    while let Some(at) = purge.archive.filter(|_| cx.work.left() > spare) {
        cx.work.spend(1 + purge.query.filter.rows_per_test() + purge.query.ids.as_ref().map_or(0, Vec::len) / 4);
        if let Some(slot) = next_segment(queues, queue, purge) {
            if may_have_dead_letter(queues.records.segment(slot), &purge.query) {
                purged.is_done = must_stop(queues, queue, purge);
                // Otherwise, the job would use the whole entry to find this again and again.
                cx.work.spend(limits::JOB_ROWS / 8);
                break;
            }
            pass_segment(queues, slot, purge);
            continue;
        }
        let open = queues.records.stream(queue, Class::DeadLetters).map(|stream| &stream.open);
        let Some(entry) = open.and_then(|open| open.iter().find(|entry| entry.sequence > at.open)).copied() else {
            purge.archive = None;
            break;
        };
        let record = Arc::clone(queues.records.record(entry.slot));
        if selects(queues, queue, purge, &record, cx) {
            if must_stop(queues, queue, purge) {
                return Purged { is_done: true, ..purged };
            }
            queues.records.remove(Unit::Open(entry.slot));
            purged.items += take(queues, queue, purge, Arc::unwrap_or_clone(record), limiter, cx);
        }
        purge.archive = Some(ArchivePosition { open: entry.sequence, ..at });
    }
    purged
}

/// Takes what the operation selects out of its next segment, which has these records.
pub(super) fn take_from_segment(
    queues: &mut Queues,
    (queue, slot): (Slot<QueueRow>, Slot<SegmentRow>),
    records: Vec<Record>,
    purge: &mut PurgeRow,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Purged {
    pass_segment(queues, slot, purge);
    let (selected, mut staying): (Vec<_>, Vec<_>) =
        records.into_iter().partition(|record| selects(queues, queue, purge, record, cx));
    let mut purged = Purged { more: true, ..Purged::default() };
    if selected.is_empty() {
        return purged;
    }
    let (newest_ms, sequence) = queues.records.segment_rows().get(slot).expect("the caller's segment is stored").age();
    queues.records.remove(Unit::Sealed(slot));
    for record in selected {
        purged.is_done = purged.is_done || must_stop(queues, queue, purge);
        if purged.is_done {
            staying.push(record);
        } else {
            purged.items += take(queues, queue, purge, record, limiter, cx);
        }
    }
    if !staying.is_empty() {
        let staying: Vec<_> = staying.into_iter().map(Arc::new).collect();
        let mut segment = Segment::seal(&staying, cx);
        // An older one could fall behind the position of another operation, which would skip it.
        if cx.has(Feature::StableSegmentAges) {
            segment.keep_age(newest_ms);
        }
        queues.records.restore_segment(queue, sequence, segment);
    }
    purged
}

/// No node has the next segment. A purge of everything needs nothing from it, and removes it. Other operations skip it.
pub(super) fn take_lost_segment(queues: &mut Queues, slot: Slot<SegmentRow>, purge: &mut PurgeRow) -> Purged {
    pass_segment(queues, slot, purge);
    let rows = queues.records.segment(slot).rows;
    match &mut purge.at {
        PurgePosition::DeadLetters { left, redrive: false, .. } if *left >= rows && purge.query == Query::default() => {
            *left -= rows;
            queues.records.remove(Unit::Sealed(slot));
            Purged { items: rows.into(), more: true, ..Purged::default() }
        }
        _ => {
            purge.unreadable += u64::from(rows);
            Purged::default()
        }
    }
}

fn pass_segment(queues: &Queues, slot: Slot<SegmentRow>, purge: &mut PurgeRow) {
    purge.archive.iter_mut().for_each(|at| at.segment = queues.records.segment_rows().get(slot).map(SegmentRow::age));
}

fn selects(queues: &Queues, queue: Slot<QueueRow>, purge: &PurgeRow, record: &Record, cx: &mut Context) -> bool {
    cx.work.spend(ROW_CHANGED + purge.query.filter.rows_per_test());
    let letter = record.to_dead_letter(queue, queues.queue_row(queue));
    letter.is_some_and(|(letter, _)| is_selected(&purge.query, &letter, cx.now_ms))
}

fn must_stop(queues: &Queues, queue: Slot<QueueRow>, purge: &PurgeRow) -> bool {
    let PurgePosition::DeadLetters { left, redrive, .. } = purge.at else { return true };
    left == 0 || (redrive && is_queue_full(queues.queue_row(queue), queues.state(queue)))
}

/// Redrives or purges a dead letter that was removed from the records. Returns 0 if it only moves to the memory.
fn take(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    purge: &mut PurgeRow,
    record: Record,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> u64 {
    let PurgePosition::DeadLetters { left, redrive, .. } = &mut purge.at else { return 0 };
    let Some((letter, added_by)) = record.to_dead_letter(queue, queues.queue_row(queue)) else { return 0 };
    cx.work.spend(CHANNEL_REMOVED);
    if !*redrive {
        queues.record_deleted(queue, record, JobState::Purged, cx);
    } else if letter.item.dependencies().is_empty() {
        return_dead_letter(queues, letter, added_by, false, limiter, cx);
    } else {
        // The passes over the dead letters in memory return it after its dependencies.
        queues.returned.push(letter.item.id);
        queues.insert_dead_letter(letter, added_by);
        return 0;
    }
    *left -= 1;
    1
}
