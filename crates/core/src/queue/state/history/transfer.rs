//! Single entries of histories, for transfers between partitions. A row number has the slot of the queue, then the entry's number.

use willow_model::Id;

use super::{Histories, HistoryEntry, HistoryPart, place};
use crate::{limits::ACTIVITY_MINUTES, queue::Minute};
use crate::{queue::state::rows::QueueRow, table::Slot};

const NUMBER_BITS: u32 = 44;

fn split(row: u64) -> (Slot<QueueRow>, u64) {
    (Slot::at((row >> NUMBER_BITS) as usize), row % (1 << NUMBER_BITS))
}

impl Histories {
    /// The first entry of a queue from this number on, and its part.
    fn entry_from(&self, queue: Slot<QueueRow>, number: u64) -> Option<(Slot<HistoryPart>, &HistoryEntry)> {
        let parts = &self.places.get(queue.index())?.parts;
        let entries =
            |part: &Slot<HistoryPart>| &self.parts.get(*part).expect("a queue knows the parts of its history").entries;
        let part =
            parts.get(parts.partition_point(|part| entries(part).back().is_none_or(|last| last.number < number)))?;
        Some((*part, entries(part).get(entries(part).partition_point(|entry| entry.number < number))?))
    }

    pub(in crate::queue) fn next_row(&self, from: u64) -> Option<u64> {
        let (first, number) = split(from);
        (first.index()..self.places.len()).find_map(|queue| {
            let (_, entry) = self.entry_from(Slot::at(queue), if queue == first.index() { number } else { 0 })?;
            Some((queue as u64) << NUMBER_BITS | entry.number)
        })
    }

    pub(in crate::queue) fn at(&self, row: u64) -> (Slot<QueueRow>, &HistoryEntry) {
        let (queue, number) = split(row);
        (queue, self.entry_from(queue, number).expect("the row was just found").1)
    }

    /// The last entry of an item.
    pub(in crate::queue) fn entry_of(&self, queue: Slot<QueueRow>, item: Id) -> Option<&HistoryEntry> {
        Some(self.entry_from(queue, self.last_of_item(queue, item)?.number)?.1)
    }

    pub(in crate::queue) fn import(&mut self, queue: Slot<QueueRow>, entry: HistoryEntry) {
        let row = self.row_mut(queue);
        let number = row.next;
        row.next += 1;
        self.add_entry(queue, HistoryEntry { number, ..entry });
    }

    pub(in crate::queue) fn import_minutes(&mut self, queue: Slot<QueueRow>, minutes: Vec<Minute>) {
        let own = &mut self.row_mut(queue).minutes;
        for minute in minutes {
            match own.binary_search_by_key(&minute.number, |own| own.number) {
                Ok(at) => own[at].add(&minute),
                Err(at) => own.insert(at, minute),
            }
        }
        own.drain(..own.len().saturating_sub(ACTIVITY_MINUTES as usize));
    }

    /// The last entry of an item or of a channel must go after the older ones, because the index cannot find those.
    pub(in crate::queue) fn can_remove_row(&self, row: u64) -> bool {
        let (queue, entry) = self.at(row);
        let lasts = [self.last_of_item(queue, entry.item), self.last_of_channel(queue, &entry.key_values)];
        lasts.into_iter().flatten().all(|last| last.number != entry.number || last.older == 0)
    }

    pub(in crate::queue) fn remove_row(&mut self, row: u64) {
        let (queue, number) = split(row);
        let Some((slot, entry)) = self.entry_from(queue, number).map(|(slot, entry)| (slot, entry.clone())) else {
            return;
        };
        self.resize(queue, |size| size - entry.bytes());
        let (index, part) = (place(&mut self.places, queue), self.parts.get_mut(slot).expect("it was just found"));
        index.forget(entry);
        part.entries.retain(|entry| entry.number != number);
        if part.entries.is_empty() {
            index.parts.retain(|part| *part != slot);
            self.parts.remove(slot);
        }
    }
}
