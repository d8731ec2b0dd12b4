//! The latest part of a queue's history, in memory: `apply` checks dependencies against it. Readers get the history from the
//! [records](super::records), and only those entries from here that have none.
//!
//! ```text
//!  forgotten ◄── oldest ─[ part ][ part ][ part ]─ newest ◄── ack │ failure │ end of a lease │ cancelled work
//!                        at most `history_bytes` together
//! ```
//! If a command removes many waiting items, only the first ones are here, because they would push out all others.
//! All queues of a machine share [`limits::HISTORY_BYTES`]. If that is not enough, the longest history loses its oldest part.

mod endings;
mod transfer;

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision, reserved, words::JobState};

use super::{queues::add_job, rows::QueueRow};
use crate::{
    Context, Feature,
    limiter::Costs,
    limits,
    queue::Queues,
    shared_capacity::Sizes,
    table::{Row, Slot, Table},
    types::{
        item::Data,
        item_group::GroupTies,
        past_pause::PastPause,
        payload::{self, HasPayload, PayloadRef},
        queue_outcome::LeaseToken,
    },
};

pub(in crate::queue) use endings::NOT_IN_HISTORY;
pub use willow_model::words::WorkResult;

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 160;
/// Memory of a cost besides its unit.
const COST_BYTES: usize = 64;
/// The size of the id of a group.
const GROUP_BYTES: usize = 16;
/// A part that has so many bytes gets no more entries. A snapshot copies a part before it changes, so parts are small.
const PART_BYTES: usize = 8 * 1024;

/// The end of the work on an item. If the item is tried again, it gets another entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Counts the entries of the queue, from 0.
    pub number: u64,
    /// The item.
    pub item: Id,
    /// The key values of its channel.
    pub key_values: KeyValues,
    /// How it ended.
    pub result: WorkResult,
    /// Why it failed.
    pub reason: Option<Box<str>>,
    /// The name of the consumer.
    pub consumer: Option<Box<str>>,
    /// Which attempt it was.
    pub attempt: u32,
    /// How long the item had waited since it was due, in ms.
    pub waited_ms: u64,
    /// How long the consumer had it, in ms.
    pub worked_ms: u64,
    /// When it ended, in ms since the Unix epoch.
    pub ended_ms: u64,
    /// What the work has returned: JSON.
    #[serde(rename = "+5 output")]
    pub output: Option<Data>,
    /// The revision of the item's data.
    #[serde(rename = "+5 revision")]
    pub revision: Revision,
    /// What the consumer has said last about how far the work is, such as a link to its log.
    #[serde(rename = "+7 progress")]
    pub progress: Option<Box<str>>,
    /// The priority of the item.
    #[serde(rename = "+7 priority")]
    pub priority: i32,
    /// The weight of the item. 0 if the entry is too old to say this and the priority.
    #[serde(rename = "+7 weight")]
    pub weight: u32,
    /// Whether nothing else of its channel could be in flight beside it.
    #[serde(rename = "+7 runs_alone")]
    pub runs_alone: bool,
    /// When the item was enqueued, in ms since the Unix epoch. `None` if the entry is too old to say this.
    #[serde(rename = "+11 enqueued_ms")]
    pub enqueued_ms: Option<u64>,
    /// What the work has returned, if that is in the payload store. Then `output` is `None`.
    #[serde(rename = "+13 payload")]
    pub payload: Option<Box<PayloadRef>>,
    /// The costs of the item.
    #[serde(rename = "+14 costs")]
    pub costs: Costs,
    /// What its worker has reported as used.
    #[serde(rename = "+14 used")]
    pub used: Costs,
    /// Its groups, if it has any.
    #[serde(rename = "+15 groups")]
    pub groups: Option<Box<GroupTies>>,
    /// Whether the queue has made a record of it.
    #[serde(rename = "+20 is_recorded")]
    pub is_recorded: bool,
}

impl HasPayload for HistoryEntry {
    fn payload(&self) -> Option<PayloadRef> {
        self.payload.as_deref().copied()
    }

    fn set_loaded(&mut self, data: Data) {
        (self.output, self.payload) = (Some(data), None);
    }
}

impl HistoryEntry {
    /// Approximate size, with its output. It must be the same on all replicas.
    fn bytes(&self) -> usize {
        let texts = [&self.reason, &self.consumer, &self.progress].into_iter().flatten().map(|text| text.len());
        let output = payload::length(self.output.as_deref().unwrap_or_default(), self.payload.as_deref());
        let costs: usize = self.costs.iter().chain(self.used.iter()).map(|(unit, _)| unit.len() + COST_BYTES).sum();
        let groups = self.groups.as_ref().map_or(0, |groups| GROUP_BYTES * (3 + groups.after.len()));
        ENTRY_BYTES + costs + groups + self.key_values.as_bytes().len() + texts.sum::<usize>() + output
    }
}

/// What a queue did in one minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Minute {
    /// Minutes since the Unix epoch.
    pub number: u64,
    /// Items that were added.
    pub enqueued: u32,
    /// Items that a consumer got.
    pub started: u32,
    /// Items that were acknowledged.
    pub done: u32,
    /// Attempts that failed. The item is tried again, or a newer one replaces it.
    pub failed: u32,
    /// Items that had their last attempt, or expired.
    pub dead: u32,
    /// Items that were removed before they were done.
    pub cancelled: u32,
    /// How long all `started` items had waited together, in ms.
    pub waited_ms: u64,
    /// How long the work on all `done` items took together, in ms.
    pub worked_ms: u64,
}

/// Counts one more.
pub(in crate::queue) fn add(count: &mut u32) {
    *count = count.saturating_add(1);
}

/// What is known of a delivery that has ended.
#[derive(Debug, Default)]
pub(in crate::queue) struct EndedDelivery {
    pub(in crate::queue) consumer: Option<Box<str>>,
    /// The version of that worker.
    pub(in crate::queue) version: Option<std::sync::Arc<str>>,
    /// Since when the item had waited.
    pub(in crate::queue) due_ms: u64,
    /// When it was delivered.
    pub(in crate::queue) started_ms: u64,
    /// What the work has returned.
    pub(in crate::queue) output: Option<Data>,
    /// What the consumer has said last about how far the work is.
    pub(in crate::queue) progress: Option<Box<str>>,
    pub(in crate::queue) used: Costs,
    pub(in crate::queue) traceback: Option<Data>,
    /// It has succeeded, but its item is not finished.
    pub(in crate::queue) runs_again: bool,
    /// What the attempt has logged.
    pub(in crate::queue) logs: Option<Data>,
    /// Set if its lease has ended, so that its worker has said nothing yet.
    pub(in crate::queue) expired_lease: Option<LeaseToken>,
    /// No worker had the item.
    pub(in crate::queue) is_unworked: bool,
    /// How the item ends, if the result does not say it.
    pub(in crate::queue) end: Option<JobState>,
}

/// What a queue remembers besides the entries of its history. Queues that were never used have no such row.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueueHistory {
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// The most bytes of all entries. `None` is the default.
    pub(in crate::queue) max_bytes: Option<u64>,
    /// The number of the next entry.
    pub(in crate::queue) next: u64,
    /// The minutes in which something happened, oldest first.
    pub(in crate::queue) minutes: VecDeque<Minute>,
    /// The last pauses that have ended.
    #[serde(rename = "+15 pauses")]
    pub(in crate::queue) pauses: VecDeque<PastPause>,
}

impl Row for QueueHistory {
    type Key = Slot<QueueRow>;
    fn key(&self) -> Slot<QueueRow> {
        self.queue
    }
}

/// Some entries of a history that follow each other.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HistoryPart {
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// The number of its first entry, also after this one was forgotten.
    pub(in crate::queue) begin: u64,
    /// Bytes of all entries that it ever had.
    pub(in crate::queue) bytes: usize,
    pub(in crate::queue) entries: VecDeque<HistoryEntry>,
}

impl Row for HistoryPart {
    type Key = (Slot<QueueRow>, u64);
    fn key(&self) -> (Slot<QueueRow>, u64) {
        (self.queue, self.begin)
    }
}

/// Where the history of a queue is. Derived.
#[derive(Debug, Default)]
struct HistoryIndex {
    row: Option<Slot<QueueHistory>>,
    /// Oldest first.
    parts: VecDeque<Slot<HistoryPart>>,
    /// Bytes of all entries.
    bytes: usize,
    of_items: BTreeMap<Id, LastEntry>,
    of_channels: BTreeMap<KeyValues, LastEntry>,
}

/// The newest entry of an item or of a channel.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct LastEntry {
    number: u64,
    /// How many older entries the item or the channel has.
    older: u32,
    pub(in crate::queue) result: WorkResult,
    /// The revision of the item's data.
    pub(in crate::queue) revision: Revision,
    /// The number and the revision of the newest entry that is no cancellation.
    pub(in crate::queue) attempted: Option<(u64, Revision)>,
}

impl HistoryIndex {
    fn add(&mut self, entry: &HistoryEntry) {
        let attempted = (entry.result != WorkResult::Cancelled).then_some((entry.number, entry.revision));
        let last =
            LastEntry { number: entry.number, older: 0, result: entry.result, revision: entry.revision, attempted };
        let follow = |old: &mut LastEntry| {
            *old = LastEntry { older: old.older + 1, attempted: attempted.or(old.attempted), ..last }
        };
        self.of_items.entry(entry.item).and_modify(follow).or_insert(last);
        self.of_channels.entry(entry.key_values.clone()).and_modify(follow).or_insert(last);
    }

    fn forget(&mut self, entry: HistoryEntry) {
        forget_if_last(&mut self.of_items, entry.item, entry.number);
        forget_if_last(&mut self.of_channels, entry.key_values, entry.number);
    }
}

fn forget_if_last<K: Ord>(entries: &mut BTreeMap<K, LastEntry>, key: K, number: u64) {
    match entries.entry(key) {
        Entry::Occupied(last) if last.get().number == number => drop(last.remove()),
        Entry::Occupied(mut last) => {
            last.get_mut().older = last.get().older.saturating_sub(1);
            last.get_mut().attempted.take_if(|(of, _)| *of == number);
        }
        Entry::Vacant(_) => {}
    }
}

/// The histories of all queues of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct Histories {
    rows: Table<QueueHistory>,
    parts: Table<HistoryPart>,
    /// Derived, like the fields below. By the slot of the queue.
    places: Vec<HistoryIndex>,
    sizes: Sizes<Slot<QueueRow>, 1024>,
    bytes: usize,
}

impl Histories {
    pub(in crate::queue) fn row(&self, queue: Slot<QueueRow>) -> Option<&QueueHistory> {
        self.rows.get(self.places.get(queue.index())?.row?)
    }

    pub(in crate::queue) fn row_mut(&mut self, queue: Slot<QueueRow>) -> &mut QueueHistory {
        let place = place(&mut self.places, queue);
        let row = *place.row.get_or_insert_with(|| {
            self.rows.insert(QueueHistory {
                queue,
                max_bytes: None,
                next: 0,
                minutes: VecDeque::new(),
                pauses: VecDeque::new(),
            })
        });
        self.rows.get_mut(row).expect("a queue knows the row of its history")
    }

    /// The most bytes of a queue's history.
    pub(in crate::queue) fn max_bytes(&self, queue: Slot<QueueRow>) -> u64 {
        self.row(queue).and_then(|row| row.max_bytes).unwrap_or(limits::HISTORY_BYTES_DEFAULT)
    }

    fn add_entry(&mut self, queue: Slot<QueueRow>, entry: HistoryEntry) {
        let bytes = entry.bytes();
        self.resize(queue, |size| size + bytes);
        let index = place(&mut self.places, queue);
        index.add(&entry);
        let parts = &mut index.parts;
        let last = parts.back().and_then(|last| self.parts.get_mut(*last));
        if let Some(part) = last.filter(|part| part.bytes < PART_BYTES) {
            part.bytes += bytes;
            part.entries.push_back(entry);
            return;
        }
        let part = HistoryPart { queue, begin: entry.number, bytes, entries: VecDeque::from([entry]) };
        parts.push_back(self.parts.insert(part));
    }

    /// Forgets the oldest entries while there are too many bytes. Returns false if the log entry has no time left for this.
    pub(in crate::queue) fn trim(&mut self, queue: Slot<QueueRow>, cx: &mut Context) -> bool {
        let max_bytes = self.max_bytes(queue);
        self.forget_entries(queue, max_bytes, 0, cx)
    }

    /// Forgets the history of a queue that is being deleted. Returns whether this is done.
    pub(in crate::queue) fn delete(&mut self, queue: Slot<QueueRow>, cx: &mut Context) -> bool {
        if !self.forget_entries(queue, 0, 0, cx) {
            return false;
        }
        if let Some(row) = place(&mut self.places, queue).row.take() {
            self.rows.remove(row);
        }
        true
    }

    /// Forgets the oldest entries while there are more than `max_bytes`. After `at_least` bytes, it stops if the log entry has
    /// no time left, and returns false.
    fn forget_entries(&mut self, queue: Slot<QueueRow>, max_bytes: u64, at_least: usize, cx: &mut Context) -> bool {
        let mut freed = 0;
        while self.bytes_used(queue) as u64 > max_bytes {
            if freed >= at_least && cx.work.is_spent() {
                return false;
            }
            freed += self.forget_oldest(queue);
            cx.work.spend(1);
        }
        true
    }

    /// Returns the bytes of the oldest entry.
    fn forget_oldest(&mut self, queue: Slot<QueueRow>) -> usize {
        let index = place(&mut self.places, queue);
        let Some(&slot) = index.parts.front() else { return 0 };
        let part = self.parts.get_mut(slot).expect("a queue knows the parts of its history");
        let oldest = part.entries.pop_front();
        let bytes = oldest.as_ref().map_or(0, HistoryEntry::bytes);
        oldest.into_iter().for_each(|entry| index.forget(entry));
        if part.entries.is_empty() {
            index.parts.pop_front();
            self.parts.remove(slot);
        }
        self.resize(queue, |size| size - bytes);
        bytes
    }

    fn resize(&mut self, queue: Slot<QueueRow>, change: impl FnOnce(usize) -> usize) {
        let history = place(&mut self.places, queue);
        let before = history.bytes;
        history.bytes = change(before);
        let after = history.bytes;
        self.bytes = self.bytes + after - before;
        if after > before {
            self.sizes.add(queue, after - before);
        } else {
            self.sizes.subtract(queue, before - after);
        }
    }

    pub(in crate::queue) fn rebuild(&mut self) {
        for (slot, row) in self.rows.iter() {
            place(&mut self.places, row.queue).row = Some(slot);
        }
        let mut parts: Vec<_> = self.parts.iter().map(|(slot, part)| (part.key(), slot)).collect();
        parts.sort_unstable();
        for ((queue, _), slot) in parts {
            let part = self.parts.get(slot).expect("its slot was just found");
            let bytes = part.entries.iter().map(HistoryEntry::bytes).sum::<usize>();
            let index = place(&mut self.places, queue);
            index.parts.push_back(slot);
            part.entries.iter().for_each(|entry| index.add(entry));
            self.resize(queue, |size| size + bytes);
        }
    }

    /// The queue with the longest history loses its oldest entries.
    pub(in crate::queue) fn free(&mut self, bytes: usize) {
        let mut freed = 0;
        while freed < bytes
            && let Some(queue) = self.sizes.largest_or_any()
        {
            let before = freed;
            while freed < before + PART_BYTES && self.bytes_used(queue) > 0 {
                freed += self.forget_oldest(queue);
            }
        }
    }

    fn bytes_used(&self, queue: Slot<QueueRow>) -> usize {
        self.places.get(queue.index()).map_or(0, |place| place.bytes)
    }

    pub(in crate::queue) fn last_of_item(&self, queue: Slot<QueueRow>, item: Id) -> Option<LastEntry> {
        self.places.get(queue.index())?.of_items.get(&item).copied()
    }

    pub(in crate::queue) fn last_of_channel(&self, queue: Slot<QueueRow>, key_values: &KeyValues) -> Option<LastEntry> {
        self.places.get(queue.index())?.of_channels.get(key_values).copied()
    }

    /// The entry with this number, if it is still here.
    pub(in crate::queue) fn entry(&self, queue: Slot<QueueRow>, number: u64) -> Option<&HistoryEntry> {
        self.entries_before(queue, number.saturating_add(1)).next().filter(|entry| entry.number == number)
    }

    /// The entries of a queue whose numbers are below `end`, newest first.
    pub(in crate::queue) fn entries_before(
        &self,
        queue: Slot<QueueRow>,
        end: u64,
    ) -> impl Iterator<Item = &HistoryEntry> {
        let part = |slot: &Slot<HistoryPart>| self.parts.get(*slot).expect("a queue knows the parts of its history");
        let slots = self.places.get(queue.index()).into_iter().flat_map(move |place| {
            place.parts.iter().take(place.parts.partition_point(|slot| part(slot).begin < end)).rev()
        });
        slots.flat_map(move |slot| part(slot).entries.iter().rev()).filter(move |entry| entry.number < end)
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn tables(&mut self) -> (&mut Table<QueueHistory>, &mut Table<HistoryPart>) {
        (&mut self.rows, &mut self.parts)
    }

    fn append(&mut self, queue: Slot<QueueRow>, mut entry: HistoryEntry, cx: &mut Context) {
        if entry.bytes() as u64 > self.max_bytes(queue) {
            let has_output = entry.payload.take().is_some() || entry.output.is_some();
            let why = "it is larger than the history of the queue";
            entry.output = (has_output && cx.has(Feature::DroppedResults)).then(|| dropped_output(why));
        }
        let bytes = entry.bytes();
        let Some(max_bytes) = self.max_bytes(queue).checked_sub(bytes as u64) else { return };
        self.forget_entries(queue, max_bytes, bytes, cx);
        if let Some((inline, payload)) = entry.output.take().map(|output| cx.store(output)) {
            (entry.output, entry.payload) = (payload.is_none().then_some(inline), payload);
        }
        if !cx.has(Feature::Records) {
            entry.number = self.next_number(queue);
        }
        self.add_entry(queue, entry);
    }

    /// Entries and records are numbered together.
    pub(in crate::queue) fn next_number(&mut self, queue: Slot<QueueRow>) -> u64 {
        let row = self.row_mut(queue);
        row.next += 1;
        row.next - 1
    }
}

impl Queues {
    /// Bytes of the histories of all queues.
    pub(crate) const fn history_bytes(&self) -> usize {
        self.histories.bytes
    }

    /// Changes the most bytes of a queue's history.
    pub(in crate::queue) fn set_history_bytes(&mut self, queue: Slot<QueueRow>, max_bytes: u64, cx: &mut Context) {
        let row = self.histories.row_mut(queue);
        row.max_bytes = Some(max_bytes);
        if max_bytes == 0 {
            (row.minutes, row.pauses) = Default::default();
        }
        if !self.histories.trim(queue, cx) {
            add_job(&mut self.queues, queue, cx);
        }
    }
}

/// Like a method of [`Histories`], while its tables are in use.
fn place(places: &mut Vec<HistoryIndex>, queue: Slot<QueueRow>) -> &mut HistoryIndex {
    if places.len() <= queue.index() {
        places.resize_with(queue.index() + 1, HistoryIndex::default);
    }
    &mut places[queue.index()]
}

/// What stands in the place of an output that is not stored.
pub(in crate::queue) fn dropped_output(why: &str) -> Data {
    format!(r#"{{"{}":"{why}"}}"#, reserved::RESULT_ERROR).into_bytes().into()
}
