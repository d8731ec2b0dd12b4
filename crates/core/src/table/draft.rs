//! Tracks which rows of a table a draft snapshot lacks, or has in an old version.
//!
//! Old versions are always cleared before any row is added. So the draft never has a key twice, even if the key has moved to
//! another slot.

use roaring::RoaringBitmap;
use serde_bytes::ByteBuf;
use willow_model::bugs::{self, Bug};

/// What a slot adds to the size of an amendment besides its row, in bytes.
const SLOT_BYTES: usize = 8;
/// The most slots that one amendment clears.
const CLEARED_AT_ONCE: usize = 50_000;

/// See the module.
#[derive(Debug)]
pub(super) struct Drafting {
    /// Slots whose current content is not in the draft.
    missing: RoaringBitmap,
    /// Those of them that the draft has in an old version.
    outdated: RoaringBitmap,
    /// The draft may have rows of a table that this one has replaced.
    is_new: bool,
}

/// The next changes to the rows of a table in a draft.
#[derive(Debug, Default)]
pub(crate) struct Amendment {
    /// The slots to clear first. `None` means all.
    pub(crate) cleared: Option<Vec<u32>>,
    pub(crate) rows: Vec<(u32, ByteBuf)>,
    /// The slot at which the pass over the table continues. `None` at its end.
    pub(crate) next: Option<u32>,
}

impl Drafting {
    pub(super) fn of_slots(end: u32) -> Self {
        let mut missing = RoaringBitmap::new();
        missing.insert_range(0..end);
        Self { missing, outdated: RoaringBitmap::new(), is_new: true }
    }

    pub(super) fn note_change(&mut self, slot: u32) {
        if !bugs::is_on(Bug::DraftMissesChanges) && self.missing.insert(slot) {
            self.outdated.insert(slot);
        }
    }

    /// `encode` returns the row in a slot.
    pub(super) fn amend(&mut self, from: u32, bytes: usize, encode: impl Fn(u32) -> Option<ByteBuf>) -> Amendment {
        let outdated: Vec<u32> = self.outdated.iter().take(CLEARED_AT_ONCE).collect();
        self.outdated.remove_smallest(outdated.len() as u64);
        let cleared = (!std::mem::take(&mut self.is_new)).then_some(outdated);
        if !self.outdated.is_empty() {
            return Amendment { cleared, rows: Vec::new(), next: Some(from) };
        }
        let (mut rows, mut size, mut next) = (Vec::new(), 0, None);
        for slot in self.missing.range(from..) {
            if size >= bytes {
                next = Some(slot);
                break;
            }
            let row = encode(slot);
            size += SLOT_BYTES + row.as_ref().map_or(0, |row| row.len());
            rows.extend(row.map(|row| (slot, row)));
        }
        self.missing.remove_range(from..next.unwrap_or(u32::MAX));
        Amendment { cleared, rows, next }
    }
}
