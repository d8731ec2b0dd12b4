//! Finds the references to payloads in the encoded rows of a snapshot. A payload that this misses would be freed too early.

use willow_encoding::{Error, Layout, from_bytes};
use willow_model::bugs::{self, Bug};

use super::{
    finished_items::FinishedItem,
    history::HistoryPart,
    records::store::{OpenRecord, SegmentRow},
    rows::{DeadLetter, Item},
};
use crate::{
    payload::{HasPayload, PayloadRef},
    queue::tables,
};

/// Whether rows of this table can refer to payloads.
pub(crate) const fn has_payloads(table: u8) -> bool {
    matches!(
        table,
        tables::ITEMS
            | tables::DEAD_LETTERS
            | tables::HISTORY_PARTS
            | tables::FINISHED_ITEMS
            | tables::OPEN_RECORDS
            | tables::SEGMENTS
    )
}

/// Adds the references of a row to `found`.
pub(crate) fn collect(table: u8, layout: Layout, row: &[u8], found: &mut Vec<PayloadRef>) -> Result<(), Error> {
    match table {
        tables::ITEMS if bugs::is_on(Bug::PayloadFreedTooEarly) => {}
        tables::ITEMS => found.extend(from_bytes::<Item>(layout, row)?.payloads()),
        tables::DEAD_LETTERS => found.extend(from_bytes::<DeadLetter>(layout, row)?.item.payloads()),
        tables::HISTORY_PARTS => {
            found.extend(from_bytes::<HistoryPart>(layout, row)?.entries.iter().filter_map(HasPayload::payload));
        }
        tables::FINISHED_ITEMS => {
            let FinishedItem { item, ending, .. } = from_bytes(layout, row)?;
            found.extend(item.payloads().chain(ending.output.and_then(|output| output.payload())));
        }
        tables::OPEN_RECORDS => found.extend(from_bytes::<OpenRecord>(layout, row)?.record.payloads()),
        tables::SEGMENTS if bugs::is_on(Bug::SegmentFreedTooEarly) => {}
        tables::SEGMENTS => found.extend(from_bytes::<SegmentRow>(layout, row)?.segment.payloads()),
        _ => {}
    }
    Ok(())
}

impl Item {
    pub(in crate::queue) fn payloads(&self) -> impl Iterator<Item = PayloadRef> {
        let past = self.rare.notes.iter().flat_map(|notes| notes.past.blobs()).filter_map(HasPayload::payload);
        self.payload.as_deref().copied().into_iter().chain(past)
    }
}
