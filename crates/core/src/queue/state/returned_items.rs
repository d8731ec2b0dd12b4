//! The latest items that were redriven, so that a scan which has passed their new place does not miss them. Not replicated.

use std::collections::VecDeque;

use willow_model::Id;

/// More than the entries between two steps of a read usually return.
const KEPT: usize = 16_384;

/// See the module.
#[derive(Debug, Default)]
pub(in crate::queue) struct ReturnedItems {
    latest: VecDeque<Id>,
    total: u64,
}

impl ReturnedItems {
    pub(in crate::queue) fn push(&mut self, item: Id) {
        if self.latest.len() == KEPT {
            self.latest.pop_front();
        }
        self.latest.push_back(item);
        self.total += 1;
    }

    /// How many there were so far.
    pub(in crate::queue) const fn total(&self) -> u64 {
        self.total
    }

    /// The item that came after so many others. `None` if it is forgotten.
    pub(in crate::queue) fn get(&self, number: u64) -> Option<Id> {
        let later = usize::try_from(self.total.checked_sub(number)?).ok()?;
        self.latest.get(self.latest.len().checked_sub(later)?).copied()
    }
}
