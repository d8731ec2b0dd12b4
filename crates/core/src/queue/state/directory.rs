//! Finds the queues of a space by name, by their labels, and by whether they have moved to another space.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use willow_model::Revision;
use willow_model::{KeyValues, ValueRef, reserved};
use willow_query::{Index, Options};

use super::rows::QueueRow;
use crate::table::Slot;

/// Derived from the rows of the queues.
#[derive(Debug)]
pub(in crate::queue) struct Directory {
    by_name: BTreeMap<Box<str>, Slot<QueueRow>>,
    by_creation: BTreeMap<Revision, Slot<QueueRow>>,
    /// By labels and name.
    index: Index,
    here: RoaringBitmap,
    moved: BTreeSet<Slot<QueueRow>>,
    /// The names of those of which apps declare anything.
    declared: BTreeSet<Box<str>>,
}

impl Default for Directory {
    fn default() -> Self {
        Self {
            by_name: BTreeMap::new(),
            by_creation: BTreeMap::new(),
            index: Index::new(Options::default()),
            here: RoaringBitmap::new(),
            moved: BTreeSet::new(),
            declared: BTreeSet::new(),
        }
    }
}

impl Directory {
    pub(in crate::queue) fn insert(&mut self, slot: Slot<QueueRow>, row: &QueueRow) {
        self.by_name.insert(row.name.clone(), slot);
        self.by_creation.insert(row.created, slot);
        let labels = row.key_values.clone().unwrap_or_else(KeyValues::none);
        self.index.insert(slot.doc(), row.id, &labels, &[(reserved::QUEUE_NAME, ValueRef::String(&row.name))]);
        self.set_moved(slot, row.moved_to.is_some());
        self.note_declaration(row);
    }

    pub(in crate::queue) fn note_declaration(&mut self, row: &QueueRow) {
        self.declared.remove(&row.name);
        self.declared.extend(row.declared.is_some().then(|| row.name.clone()));
    }

    pub(in crate::queue) const fn declared(&self) -> &BTreeSet<Box<str>> {
        &self.declared
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<QueueRow>, row: &QueueRow) {
        self.by_name.remove(&row.name);
        self.by_creation.remove(&row.created);
        self.index.remove(slot.doc());
        self.declared.remove(&row.name);
        self.moved.remove(&slot);
        self.here.remove(slot.doc());
    }

    pub(in crate::queue) fn set_moved(&mut self, slot: Slot<QueueRow>, has_moved: bool) {
        if has_moved {
            self.here.remove(slot.doc());
            self.moved.insert(slot);
        } else {
            self.moved.remove(&slot);
            self.here.insert(slot.doc());
        }
    }

    pub(in crate::queue) fn find(&self, name: &str) -> Option<Slot<QueueRow>> {
        self.by_name.get(name).copied()
    }

    pub(in crate::queue) const fn index(&self) -> &Index {
        &self.index
    }

    /// The queues that have not moved, if others have. `None` if all are here.
    pub(in crate::queue) fn only_here(&self) -> Option<&RoaringBitmap> {
        (!self.moved.is_empty()).then_some(&self.here)
    }

    pub(in crate::queue) const fn moved(&self) -> &BTreeSet<Slot<QueueRow>> {
        &self.moved
    }

    pub(in crate::queue) fn created_at(&self, revision: Revision) -> Option<Slot<QueueRow>> {
        self.by_creation.get(&revision).copied()
    }
}
