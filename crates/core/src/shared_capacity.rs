//! Capacity that several owners share. If it is full, the owner who has the most loses the oldest. So no owner can evict what
//! others have by adding very much.
//!
//! ```text
//!  full:   a ■■■■■■■■   b ■■   c ■        the first one of a goes
//! ```

use std::collections::{BTreeMap, BTreeSet};

use crate::{Feature, LogVersion};

/// What is in the capacity. This is derived from rows, and rebuilt with them.
///
/// `T` starts with the age of a thing. Its default must be the smallest value. Owners with less than `STEP` count as if they
/// had nothing, and others in whole steps. So the order of owners rarely changes.
#[derive(Debug, PartialEq)]
pub(crate) struct SharedCapacity<O, T, const STEP: usize = 1> {
    things: BTreeSet<(O, T)>,
    owners: Sizes<O, STEP>,
    size: usize,
}

/// How much each owner has.
#[derive(Debug, PartialEq)]
pub(crate) struct Sizes<O, const STEP: usize = 1> {
    sizes: BTreeMap<O, usize>,
    /// In steps.
    by_size: BTreeSet<(usize, O)>,
}

impl<O: Copy + Ord, T: Copy + Ord + Default, const STEP: usize> SharedCapacity<O, T, STEP> {
    pub(crate) fn insert(&mut self, owner: O, thing: T, size: usize) {
        self.things.insert((owner, thing));
        self.owners.add(owner, size);
        self.size += size;
    }

    /// Removes a thing, which must have been inserted with the same owner and size.
    pub(crate) fn remove(&mut self, owner: O, thing: T, size: usize) {
        self.things.remove(&(owner, thing));
        self.owners.subtract(owner, size);
        self.size -= size;
    }

    /// Number of things.
    pub(crate) fn len(&self) -> usize {
        self.things.len()
    }

    /// The sum of all sizes.
    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    /// The oldest thing of the owner who has the most. `None` if no owner has a whole step.
    pub(crate) fn next_to_go(&self, version: LogVersion) -> Option<T> {
        if !version.has(Feature::FairEviction) {
            // This version has no identities. So there is only one owner, and this takes no time.
            return self.owners.sizes.keys().filter_map(|owner| self.oldest_of(*owner)).min();
        }
        self.oldest_of(self.owners.largest()?)
    }

    fn oldest_of(&self, owner: O) -> Option<T> {
        self.things.range((owner, T::default())..).next().map(|(_, thing)| *thing)
    }
}

impl<O: Copy + Ord, const STEP: usize> Sizes<O, STEP> {
    pub(crate) fn add(&mut self, owner: O, size: usize) {
        self.change(owner, |before| before + size);
    }

    pub(crate) fn subtract(&mut self, owner: O, size: usize) {
        self.change(owner, |before| before - size);
    }

    fn change(&mut self, owner: O, change: impl FnOnce(usize) -> usize) {
        let size = self.sizes.entry(owner).or_default();
        let before = *size;
        let after = change(before);
        *size = after;
        if after == 0 {
            self.sizes.remove(&owner);
        }
        if before / STEP != after / STEP {
            self.by_size.remove(&(before / STEP, owner));
            if after >= STEP {
                self.by_size.insert((after / STEP, owner));
            }
        }
    }

    /// The owner who has the most. `None` if no owner has a whole step.
    pub(crate) fn largest(&self) -> Option<O> {
        self.by_size.last().map(|(_, owner)| *owner)
    }

    /// The owner who has the most. If no owner has a whole step, any owner who has something.
    pub(crate) fn largest_or_any(&self) -> Option<O> {
        self.largest().or_else(|| self.sizes.keys().next().copied())
    }
}

impl<O, T, const STEP: usize> Default for SharedCapacity<O, T, STEP> {
    fn default() -> Self {
        Self { things: BTreeSet::new(), owners: Sizes::default(), size: 0 }
    }
}

impl<O, const STEP: usize> Default for Sizes<O, STEP> {
    fn default() -> Self {
        Self { sizes: BTreeMap::new(), by_size: BTreeSet::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: LogVersion = Feature::FairEviction.since();

    #[test]
    fn the_owner_with_the_most_loses_its_oldest() {
        let mut capacity = SharedCapacity::<char, u64>::default();
        assert_eq!(capacity.next_to_go(NEW), None);
        for (owner, age) in [('a', 1), ('b', 2), ('b', 3), ('c', 4), ('b', 5)] {
            capacity.insert(owner, age, 1);
        }
        assert_eq!((capacity.next_to_go(NEW), capacity.len(), capacity.size()), (Some(2), 5, 5));
        assert_eq!(capacity.next_to_go(LogVersion::FIRST), Some(1), "the oldest of all");
        capacity.remove('b', 2, 1);
        capacity.insert('c', 6, 7);
        assert_eq!(capacity.next_to_go(NEW), Some(4), "the size counts, and not the number");
        for (owner, age, size) in [('a', 1, 1), ('b', 3, 1), ('c', 4, 1), ('b', 5, 1), ('c', 6, 7)] {
            capacity.remove(owner, age, size);
        }
        assert_eq!(capacity, SharedCapacity::default());
    }

    #[test]
    fn small_owners_count_as_if_they_had_nothing() {
        let mut capacity = SharedCapacity::<char, u64, 10>::default();
        capacity.insert('a', 1, 9);
        capacity.insert('b', 2, 5);
        assert_eq!(capacity.next_to_go(NEW), None);
        capacity.insert('b', 3, 5);
        capacity.insert('a', 4, 2);
        capacity.insert('a', 5, 8);
        assert_eq!(capacity.next_to_go(NEW), Some(2), "both have one step, so the last owner counts as the largest");
        capacity.insert('a', 6, 1);
        assert_eq!(capacity.next_to_go(NEW), Some(1));
    }
}
