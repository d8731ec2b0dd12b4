//! The items of a channel in one state, in the order in which they are delivered.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use super::Item;
use crate::table::Slot;

/// An item and its position: larger priorities come first, then smaller positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::queue) struct ItemEntry {
    /// `!priority`, so that the largest priority sorts first.
    pub(in crate::queue) inverse_priority: i32,
    /// The revision at which it was put at the back, or minus the revision at which it was put in front.
    pub(in crate::queue) position: i64,
    pub(in crate::queue) item: Slot<Item>,
}

/// Most channels hold an item or two, some hold a million.
#[derive(Debug, Default)]
pub(in crate::queue) enum ItemList {
    #[default]
    Empty,
    One(ItemEntry, Revision),
    Many(Box<Many>),
}

/// A list of several items.
#[derive(Debug)]
pub(in crate::queue) struct Many {
    entries: BTreeSet<ItemEntry>,
    /// The revision of each item's data.
    revisions: BTreeSet<(Revision, Slot<Item>)>,
}

impl ItemList {
    pub(in crate::queue) fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::One(..) => 1,
            Self::Many(many) => many.entries.len(),
        }
    }

    pub(in crate::queue) fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub(in crate::queue) fn first(&self) -> Option<ItemEntry> {
        match self {
            Self::Empty => None,
            Self::One(entry, _) => Some(*entry),
            Self::Many(many) => many.entries.first().copied(),
        }
    }

    pub(in crate::queue) fn last(&self) -> Option<ItemEntry> {
        match self {
            Self::Empty => None,
            Self::One(entry, _) => Some(*entry),
            Self::Many(many) => many.entries.last().copied(),
        }
    }

    /// Revision of the newest data among its items.
    pub(in crate::queue) fn newest(&self) -> Option<Revision> {
        self.newest_item().map(|(revision, _)| revision)
    }

    /// The item with the oldest data.
    pub(in crate::queue) fn oldest_item(&self) -> Option<Slot<Item>> {
        match self {
            Self::Empty => None,
            Self::One(entry, _) => Some(entry.item),
            Self::Many(many) => many.revisions.first().map(|(_, item)| *item),
        }
    }

    /// The item with the newest data, and its revision.
    pub(in crate::queue) fn newest_item(&self) -> Option<(Revision, Slot<Item>)> {
        match self {
            Self::Empty => None,
            Self::One(entry, revision) => Some((*revision, entry.item)),
            Self::Many(many) => many.revisions.last().copied(),
        }
    }

    /// `revision` is that of the item's data.
    pub(in crate::queue) fn insert(&mut self, entry: ItemEntry, revision: Revision) {
        match self {
            Self::Empty => *self = Self::One(entry, revision),
            Self::One(other, of_other) => {
                let revisions = [(*of_other, other.item), (revision, entry.item)].into();
                *self = Self::Many(Box::new(Many { entries: [*other, entry].into(), revisions }));
            }
            Self::Many(many) => {
                many.entries.insert(entry);
                many.revisions.insert((revision, entry.item));
            }
        }
    }

    /// `revision` must be what it was when the item came in.
    pub(in crate::queue) fn remove(&mut self, entry: ItemEntry, revision: Revision) {
        match self {
            Self::One(other, _) if *other == entry => *self = Self::Empty,
            Self::Many(many) => {
                let was_there = many.entries.remove(&entry) && many.revisions.remove(&(revision, entry.item));
                debug_assert!(was_there, "an item is in the list of its state");
                if let (1, Some(last), Some((revision, _))) =
                    (many.entries.len(), many.entries.first(), many.revisions.first())
                {
                    *self = Self::One(*last, *revision);
                }
            }
            Self::Empty | Self::One(..) => debug_assert!(false, "an item is in the list of its state"),
        }
    }

    /// Entries in order, after `after`.
    pub(in crate::queue) fn after(&self, after: Option<ItemEntry>) -> Box<dyn Iterator<Item = ItemEntry> + '_> {
        use std::ops::Bound::{Excluded, Unbounded};
        match self {
            Self::Empty => Box::new(std::iter::empty()),
            Self::One(entry, _) => {
                Box::new(std::iter::once(*entry).filter(move |entry| after.is_none_or(|after| *entry > after)))
            }
            Self::Many(many) => {
                let start = after.map_or(Unbounded, Excluded);
                Box::new(many.entries.range((start, Unbounded)).copied())
            }
        }
    }

    pub(in crate::queue) fn iter(&self) -> Box<dyn Iterator<Item = ItemEntry> + '_> {
        self.after(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(priority: i32, position: i64) -> ItemEntry {
        ItemEntry { inverse_priority: !priority, position, item: Slot::of_doc(position.unsigned_abs() as u32) }
    }

    #[test]
    fn larger_priority_first_then_front_then_back() {
        let mut list = ItemList::default();
        for (priority, position) in [(0, 7), (i32::MIN, 1), (0, -8), (0, 5), (i32::MAX, 9)] {
            list.insert(entry(priority, position), Revision(position.unsigned_abs()));
        }
        assert_eq!(list.newest(), Some(Revision(9)));
        let order: Vec<i64> = list.iter().map(|entry| entry.position).collect();
        assert_eq!(order, [9, -8, 5, 7, 1]);
        let rest: Vec<i64> = list.after(Some(entry(0, 5))).map(|entry| entry.position).collect();
        assert_eq!(rest, [7, 1]);
        for position in [9, -8, 7, 1] {
            let found = list.iter().find(|entry| entry.position == position).unwrap();
            list.remove(found, Revision(position.unsigned_abs()));
        }
        assert!(matches!(list, ItemList::One(ItemEntry { position: 5, .. }, Revision(5))));
        list.remove(entry(0, 5), Revision(5));
        assert!(list.is_empty());
    }
}
