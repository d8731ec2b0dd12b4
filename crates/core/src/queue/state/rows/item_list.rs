//! The items of a channel in one state, in the order in which they are delivered.

use std::{
    cmp::Ordering,
    collections::BTreeSet,
    ops::Bound::{Excluded, Unbounded},
};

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
    /// That of the items in `in_turn`.
    inverse_priority: i32,
    /// The items that stand where they were enqueued. Their position is also the revision of their data, so one set gives both orders.
    in_turn: BTreeSet<(i64, Slot<Item>)>,
    /// The others, and the revisions of their data.
    others: BTreeSet<ItemEntry>,
    revisions: BTreeSet<(Revision, Slot<Item>)>,
}

impl Many {
    fn is_in_turn(&self, entry: ItemEntry, revision: Revision) -> bool {
        entry.inverse_priority == self.inverse_priority && u64::try_from(entry.position) == Ok(revision.0)
    }

    fn entry(&self, &(position, item): &(i64, Slot<Item>)) -> ItemEntry {
        ItemEntry { inverse_priority: self.inverse_priority, position, item }
    }

    fn insert(&mut self, entry: ItemEntry, revision: Revision) {
        if self.is_in_turn(entry, revision) {
            self.in_turn.insert((entry.position, entry.item));
        } else {
            self.others.insert(entry);
            self.revisions.insert((revision, entry.item));
        }
    }

    fn remove(&mut self, entry: ItemEntry, revision: Revision) -> bool {
        if self.is_in_turn(entry, revision) {
            return self.in_turn.remove(&(entry.position, entry.item));
        }
        self.others.remove(&entry) && self.revisions.remove(&(revision, entry.item))
    }

    fn after(&self, after: Option<ItemEntry>) -> impl Iterator<Item = ItemEntry> + '_ {
        let start = match after.map(|after| (after.inverse_priority.cmp(&self.inverse_priority), after)) {
            None | Some((Ordering::Less, _)) => Unbounded,
            Some((Ordering::Equal, after)) => Excluded((after.position, after.item)),
            Some((Ordering::Greater, _)) => Excluded((i64::MAX, Slot::MAX)),
        };
        let mut in_turn = self.in_turn.range((start, Unbounded)).map(|it| self.entry(it)).peekable();
        let mut others = self.others.range((after.map_or(Unbounded, Excluded), Unbounded)).copied().peekable();
        std::iter::from_fn(move || {
            in_turn.next_if(|next| others.peek().is_none_or(|other| next < other)).or_else(|| others.next())
        })
    }
}

fn with_revision(&(position, item): &(i64, Slot<Item>)) -> (Revision, Slot<Item>) {
    (Revision(position.cast_unsigned()), item)
}

impl ItemList {
    pub(in crate::queue) fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::One(..) => 1,
            Self::Many(many) => many.in_turn.len() + many.others.len(),
        }
    }

    pub(in crate::queue) fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub(in crate::queue) fn first(&self) -> Option<ItemEntry> {
        match self {
            Self::Empty => None,
            Self::One(entry, _) => Some(*entry),
            Self::Many(many) => {
                many.in_turn.first().map(|it| many.entry(it)).into_iter().chain(many.others.first().copied()).min()
            }
        }
    }

    pub(in crate::queue) fn last(&self) -> Option<ItemEntry> {
        match self {
            Self::Empty => None,
            Self::One(entry, _) => Some(*entry),
            Self::Many(many) => many.in_turn.last().map(|it| many.entry(it)).max(many.others.last().copied()),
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
            Self::Many(many) => {
                let firsts = many.in_turn.first().map(with_revision).into_iter().chain(many.revisions.first().copied());
                firsts.min().map(|(_, item)| item)
            }
        }
    }

    /// The item with the newest data, and its revision.
    pub(in crate::queue) fn newest_item(&self) -> Option<(Revision, Slot<Item>)> {
        match self {
            Self::Empty => None,
            Self::One(entry, revision) => Some((*revision, entry.item)),
            Self::Many(many) => many.in_turn.last().map(with_revision).max(many.revisions.last().copied()),
        }
    }

    /// `revision` is that of the item's data.
    pub(in crate::queue) fn insert(&mut self, entry: ItemEntry, revision: Revision) {
        match self {
            Self::Empty => *self = Self::One(entry, revision),
            Self::One(other, of_other) => {
                let (in_turn, others, revisions) = Default::default();
                let mut many = Box::new(Many { inverse_priority: entry.inverse_priority, in_turn, others, revisions });
                many.insert(*other, *of_other);
                many.insert(entry, revision);
                *self = Self::Many(many);
            }
            Self::Many(many) => many.insert(entry, revision),
        }
    }

    /// `revision` must be what it was when the item came in.
    pub(in crate::queue) fn remove(&mut self, entry: ItemEntry, revision: Revision) {
        match self {
            Self::One(other, _) if *other == entry => *self = Self::Empty,
            Self::Many(many) => {
                let was_there = many.remove(entry, revision);
                debug_assert!(was_there, "an item is in the list of its state");
                if self.len() == 1
                    && let Some((last, revision)) = self.first().zip(self.newest())
                {
                    *self = Self::One(last, revision);
                }
            }
            Self::Empty | Self::One(..) => debug_assert!(false, "an item is in the list of its state"),
        }
    }

    /// Entries in order, after `after`.
    pub(in crate::queue) fn after(&self, after: Option<ItemEntry>) -> Box<dyn Iterator<Item = ItemEntry> + '_> {
        match self {
            Self::Empty => Box::new(std::iter::empty()),
            Self::One(entry, _) => {
                Box::new(std::iter::once(*entry).filter(move |entry| after.is_none_or(|after| *entry > after)))
            }
            Self::Many(many) => Box::new(many.after(after)),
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

    proptest::proptest! {
        /// Each step adds an item, or removes the one that has this slot.
        #[test]
        fn it_agrees_with_a_sorted_map(steps in proptest::collection::vec((0..12_u32, -1..2, -3..9_i64, 0..3_u64), 0..80)) {
            let (mut list, mut map) = (ItemList::default(), std::collections::BTreeMap::<ItemEntry, Revision>::new());
            for (slot, inverse_priority, position, later) in steps {
                let entry = ItemEntry { inverse_priority, position, item: Slot::of_doc(slot) };
                if let Some(old) = map.keys().copied().find(|old| old.item == entry.item) {
                    list.remove(old, map.remove(&old).unwrap());
                } else {
                    let revision = Revision(position.unsigned_abs() + later / 2);
                    list.insert(entry, revision);
                    map.insert(entry, revision);
                }
                let entries: Vec<_> = map.keys().copied().collect();
                assert_eq!(list.iter().collect::<Vec<_>>(), entries);
                assert!(list.after(Some(entry)).eq(entries.iter().copied().filter(|other| *other > entry)));
                assert_eq!((list.len(), list.first(), list.last()), (entries.len(), entries.first().copied(), entries.last().copied()));
                let revisions = || map.iter().map(|(entry, revision)| (*revision, entry.item));
                assert_eq!((list.oldest_item(), list.newest_item()), (revisions().min().map(|it| it.1), revisions().max()));
            }
        }
    }
}
