//! Rewrites the segments that have records of an erased value. The summary is made anew, so its filters forget the value, too.

use std::sync::Arc;

use willow_model::{
    Key,
    bugs::{self, Bug},
};

use super::forget_keys;
use crate::{
    context::Context,
    partition_map::ValueHash,
    payload::{Blob, HasPayload, PayloadRef},
    queue::{
        Queues,
        state::records::{
            bloom::hash_of_pair,
            reader::Reader,
            record::Class,
            segment::Segment,
            store::{SegmentRow, Unit},
        },
    },
    table::Slot,
    types::{
        erasure::{Counts, Parts, Position, Scan, Selection},
        item::Data,
    },
};

const CLASSES: u64 = Class::ALL.len() as u64;
/// The cost of decoding a record, in rows.
const DECODED: usize = 4;

/// The first segment from this position on, by queue, class and age.
pub(super) fn next(queues: &Queues, from: Position) -> Option<Position> {
    let slots =
        std::iter::successors(queues.queues.next_used(from.row / CLASSES), |at| queues.queues.next_used(at + 1));
    let mut rows = slots.flat_map(|queue| queue * CLASSES..(queue + 1) * CLASSES).filter(|row| *row >= from.row);
    rows.find_map(|row| {
        let start = Position { row, age: if row == from.row { from.age } else { (0, 0) }, ..from };
        first_in_stream(queues, start).map(|(age, _)| Position { age, ..start })
    })
}

fn first_in_stream(queues: &Queues, from: Position) -> Option<((u64, u64), Slot<SegmentRow>)> {
    let streams = queues.records.streams(Slot::at((from.row / CLASSES) as usize));
    let (age, slot) = streams.get((from.row % CLASSES) as usize)?.segments.range(from.age..).next()?;
    Some((*age, *slot))
}

fn slot_at(queues: &Queues, at: Position) -> Slot<SegmentRow> {
    first_in_stream(queues, at).expect("the segment was just found").1
}

pub(super) fn may_have(queues: &Queues, at: Position, Selection { key, value }: &Selection) -> bool {
    let segment = queues.records.segment(slot_at(queues, at));
    !bugs::is_on(Bug::ErasureSkipsSegments)
        && segment.may_have_key(key.as_bytes())
        && segment.pairs.may_contain(hash_of_pair(key.as_bytes(), &value.encode()))
}

pub(super) fn counts_of(class: Class, records: u64) -> Counts {
    match class {
        Class::DeadLetters => Counts { dead_letters: records, ..Counts::default() },
        Class::Plain | Class::Results | Class::Failures => Counts { records, ..Counts::default() },
    }
}

fn unreadable(segment: &Segment) -> Counts {
    Counts { unreadable_records: segment.rows.into(), ..Counts::default() }
}

/// The narrow and the wide part are enough to find records.
fn parts_of(segment: &Segment, with_bodies: bool) -> impl Iterator<Item = &Blob> {
    segment.parts().take(if with_bodies { 3 } else { 2 })
}

/// What must be loaded of a segment.
pub(crate) fn stored_parts(queues: &Queues, at: Position, with_bodies: bool) -> Vec<PayloadRef> {
    parts_of(queues.records.segment(slot_at(queues, at)), with_bodies).filter_map(HasPayload::payload).collect()
}

/// What is known of the bytes of a segment.
enum Contents {
    /// The bodies are left out if they are lost.
    Readable(Vec<Data>),
    /// No node has the narrow part, or the wide one.
    Lost,
}

/// `None` if these are the parts of another segment.
fn contents(segment: &Segment, with_bodies: bool, supplied: &Parts) -> Option<Contents> {
    let find = |part: &Blob| match part {
        Blob::Inline(data) => Some(Some(data.clone())),
        Blob::Stored(payload) => supplied.iter().find(|(other, _)| other == payload).map(|(_, data)| data.clone()),
    };
    let parts: Vec<Option<Data>> = parts_of(segment, with_bodies).map(find).collect::<Option<_>>()?;
    let has_heads = parts.iter().take(2).all(Option::is_some);
    Some(if has_heads { Contents::Readable(parts.into_iter().flatten().collect()) } else { Contents::Lost })
}

fn selected_rows(reader: &Reader<'_>, selection: &Selection) -> Vec<bool> {
    (0..reader.segment.rows as usize).map(|row| selection.is_in(&reader.key_values(row))).collect()
}

/// The records of a segment that have the value. `None` if these are not its parts.
pub(crate) fn count(queues: &Queues, at: Position, parts: &Parts, scan: &mut Scan<'_>) -> Option<Counts> {
    let segment = queues.records.segment(slot_at(queues, at));
    scan.rows += segment.rows as usize;
    let Contents::Readable(parts) = contents(segment, false, parts)? else { return Some(unreadable(segment)) };
    let selected = selected_rows(&Reader::new(segment, &parts), scan.selection);
    Some(counts_of(segment.class, selected.into_iter().map(u64::from).sum()))
}

/// Returns what it has removed. `None` if it needs another step, or other parts.
pub(crate) fn rewrite(
    queues: &mut Queues,
    at: Position,
    selection: &Selection,
    parts: &Parts,
    partition_key: Option<&Key>,
    cx: &mut Context,
) -> Option<Counts> {
    let slot = slot_at(queues, at);
    let SegmentRow { queue, sequence, segment } = queues.records.segment_rows().get(slot)?;
    let (queue, sequence, old) = (*queue, *sequence, Arc::clone(segment));
    let Contents::Readable(parts) = contents(&old, true, parts)? else {
        // Its other parts, and the payloads that it names, would stay on disk.
        queues.records.remove(Unit::Sealed(slot));
        return Some(unreadable(&old));
    };
    let reader = Reader::new(&old, &parts);
    let selected = selected_rows(&reader, selection);
    cx.work.spend(DECODED * selected.len());
    let (erased, staying): (Vec<usize>, Vec<usize>) = (0..selected.len()).partition(|row| selected[*row]);
    if erased.is_empty() {
        return Some(Counts::default());
    }
    if !forget_keys(queues, erased.iter().map(|row| reader.id(*row)), cx) {
        return None;
    }
    queues.records.remove(Unit::Sealed(slot));
    if !staying.is_empty() {
        let records: Vec<_> = staying.into_iter().map(|row| Arc::new(reader.record(row))).collect();
        let mut new = Segment::seal(&records, cx);
        new.keep_age(old.recorded_ms().last);
        // The value of the new anchor may belong to another partition, so no transfer from this one would take the segment along.
        let old_hash =
            |key| old.moves_with.unwrap_or_else(|| ValueHash::of_resource(key, &old.anchor).unwrap_or_default());
        new.moves_with = partition_key.filter(|_| old.class != Class::DeadLetters).map(old_hash);
        queues.records.restore_segment(queue, sequence, new);
    }
    Some(counts_of(old.class, erased.len() as u64))
}
