//! Indexes the main tables, and the derived state of the queues, by slot.

use std::ops::{Index, IndexMut};

use super::rows::{Channel, DeadLetter, Item, QueueRow};
use crate::{
    queue::QueueState,
    table::{Slot, Table},
};

/// The derived state of each queue, by its slot. Indexing panics if the queue is not stored.
#[derive(Debug, Default)]
pub(in crate::queue) struct QueueStates(Vec<Option<Box<QueueState>>>);

impl QueueStates {
    pub(super) fn insert(&mut self, slot: Slot<QueueRow>, state: QueueState) {
        if self.0.len() <= slot.index() {
            self.0.resize_with(slot.index() + 1, || None);
        }
        self.0[slot.index()] = Some(Box::new(state));
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<QueueRow>) {
        self.0[slot.index()] = None;
    }
}

impl Index<Slot<QueueRow>> for QueueStates {
    type Output = QueueState;

    fn index(&self, slot: Slot<QueueRow>) -> &QueueState {
        self.0[slot.index()].as_ref().expect("a stored queue has derived state")
    }
}

impl IndexMut<Slot<QueueRow>> for QueueStates {
    fn index_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueState {
        self.0[slot.index()].as_mut().expect("a stored queue has derived state")
    }
}

/// `table[slot]` for a row that is known to be stored.
macro_rules! index_by_slot {
    ($($row:ty: $invariant:literal,)*) => {$(
        impl Index<Slot<$row>> for Table<$row> {
            type Output = $row;

            fn index(&self, slot: Slot<$row>) -> &$row {
                self.get(slot).expect($invariant)
            }
        }
    )*};
}

index_by_slot! {
    QueueRow: "a channel's or consumer's queue is stored",
    Channel: "an item's or an index's channel is stored",
    Item: "an item in a list is stored",
    DeadLetter: "the caller's dead letter is stored",
}

impl IndexMut<Slot<QueueRow>> for Table<QueueRow> {
    fn index_mut(&mut self, slot: Slot<QueueRow>) -> &mut QueueRow {
        self.get_mut(slot).expect("a channel's or consumer's queue is stored")
    }
}

impl IndexMut<Slot<Channel>> for Table<Channel> {
    fn index_mut(&mut self, slot: Slot<Channel>) -> &mut Channel {
        self.get_mut(slot).expect("an item's or an index's channel is stored")
    }
}
