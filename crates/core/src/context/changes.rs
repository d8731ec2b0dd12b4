//! The latest changes of locks and items, in a fixed number of bytes. They are not replicated. See [`crate::changes`].

use std::collections::VecDeque;

use willow_model::{Id, KeyValues};

use crate::{SpaceNumber, limits};

/// Changes in one space that are not in a [`ChangeLog`] yet.
#[derive(Debug, Default)]
pub(crate) struct NewChanges(Vec<Change>);

impl NewChanges {
    /// Notes that a resource was added, changed or removed.
    pub(crate) fn add(&mut self, id: Id, key_values: &KeyValues, queue: u32) {
        // Most commands change a row several times.
        if self.0.last().is_none_or(|last| last.id != id) {
            let (space, index) = (SpaceNumber::DEFAULT, 0);
            self.0.push(Change { id, key_values: key_values.clone(), queue, space, index });
        }
    }

    /// Forgets all changes.
    pub(crate) fn clear(&mut self) {
        self.0 = Vec::new();
    }
}

/// A resource that was added, changed or removed.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) id: Id,
    pub(crate) key_values: KeyValues,
    /// The row of its queue. 0 for locks.
    pub(crate) queue: u32,
    pub(crate) space: SpaceNumber,
    /// The log entry that changed it.
    pub(crate) index: u64,
}

impl Change {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key_values.as_bytes().len()
    }
}

/// The last changes of one kind of resource, in all spaces of a machine.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    pub(crate) changes: VecDeque<Change>,
    pub(crate) bytes: usize,
    /// The number of changes that were removed from the front.
    pub(crate) removed: u64,
    /// All changes by later entries are here.
    pub(crate) complete_after: u64,
    /// The entry after which it started. A node can replace its machine while a client waits.
    pub(crate) began_after: u64,
}

impl ChangeLog {
    fn extend(&mut self, new: &mut NewChanges, space: SpaceNumber, index: u64) {
        for change in new.0.drain(..) {
            let change = Change { space, index, ..change };
            self.bytes += change.bytes();
            self.changes.push_back(change);
        }
        while self.bytes > limits::CHANGE_BYTES
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.removed += 1;
            self.complete_after = oldest.index;
        }
    }

    /// The first change by a later entry than this one. `None` if some of these changes are gone.
    pub(crate) fn first_after(&self, index: u64) -> Option<NextChange> {
        let is_complete = index >= self.complete_after;
        let number = || self.removed + self.changes.partition_point(|change| change.index <= index) as u64;
        is_complete.then(|| NextChange { number: number(), began_after: self.began_after })
    }

    /// The changes from this one on. `None` if some of them are gone.
    pub(crate) fn starting_with(&self, next: NextChange) -> Option<impl Iterator<Item = &Change>> {
        let number = Some(next.number).filter(|_| next.began_after == self.began_after)?;
        let skipped = usize::try_from(number.checked_sub(self.removed)?).ok()?;
        Some(self.changes.range(skipped.min(self.changes.len())..))
    }
}

/// A position in a [`ChangeLog`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextChange {
    /// How many changes were before it.
    pub(crate) number: u64,
    pub(crate) began_after: u64,
}

/// All changes that a machine remembers.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) locks: ChangeLog,
    pub(crate) items: ChangeLog,
    /// The Raft group of the machine.
    pub(crate) group: u32,
    /// The last entry that was applied, or the one that is being applied.
    pub(crate) index: u64,
    /// Whether this entry is applied in steps, and others follow.
    pub(crate) is_partial: bool,
    /// Whether there are new ones since the node has asked.
    pub(crate) has_new: bool,
    /// The number of changes of items for which the node has asked.
    pub(crate) items_taken: u64,
}

impl Changes {
    /// The last entry whose changes are all here.
    pub(crate) fn last_complete(&self) -> u64 {
        self.index.saturating_sub(u64::from(self.is_partial))
    }

    /// Takes over what has just changed in a space.
    pub(crate) fn take_from(&mut self, number: SpaceNumber, locks: &mut NewChanges, items: &mut NewChanges) {
        if locks.0.is_empty() && items.0.is_empty() {
            return;
        }
        self.has_new = true;
        self.locks.extend(locks, number, self.index);
        self.items.extend(items, number, self.index);
    }
}
