//! Tells the node what has changed.

use willow_model::Id;

use crate::context::changes::{ChangeLog, Changes, NextChange};

impl crate::Machine {
    /// Says that the next batch is this entry in the log of this group.
    /// Only callers of [`FindChanges`](crate::changes::FindChanges) need it.
    pub fn begin_entry(&mut self, group: u32, index: u64) {
        let changes = &mut self.changes;
        (changes.group, changes.index) = (group, index);
    }

    /// Says that the machine has the state after this entry, and that earlier changes are unknown.
    pub fn restored_at(&mut self, group: u32, index: u64) {
        let gone = || ChangeLog { complete_after: index, began_after: index, ..ChangeLog::default() };
        self.changes = Changes { locks: gone(), items: gone(), group, index, ..Changes::default() };
    }

    /// Whether locks or items have changed since the last call.
    pub fn take_has_changes(&mut self) -> bool {
        std::mem::take(&mut self.changes.has_new)
    }

    /// The items that have changed since the last call. `None` if there were too many to remember them.
    pub fn take_changed_items(&mut self) -> Option<impl Iterator<Item = Id>> {
        let Changes { items, items_taken, .. } = &mut self.changes;
        let number = std::mem::replace(items_taken, items.removed + items.changes.len() as u64);
        let changes = items.starting_with(NextChange { number, began_after: items.began_after })?;
        Some(changes.map(|change| change.id))
    }
}
