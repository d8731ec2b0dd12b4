//! The journal's part of an erasure. Entries stay, so that the journal still says who has changed something.

use super::{Entry, Journal};
use crate::{table::Slot, types::erasure::Selection};

/// Without it, an entry without its query would seem to be about the whole queue.
const REDACTED: &str = "its details were erased";

impl Entry {
    pub(crate) fn names(&self, selection: &Selection) -> bool {
        self.thing.key_values.as_ref().is_some_and(|key_values| selection.is_in(key_values))
            || self.query.as_ref().is_some_and(|query| selection.is_named_by(query))
    }
}

impl Journal {
    /// Removes the key values, the query, the settings and the reason of an entry.
    pub(crate) fn redact(&mut self, slot: Slot<Entry>) {
        self.unlink(slot);
        if let Some(entry) = self.entries.get_mut(slot) {
            (entry.thing.key_values, entry.query, entry.before, entry.after) = (None, None, None, None);
            entry.reason = Some(REDACTED.into());
        }
        self.link(slot);
    }
}
