//! The history of a queue: which work has ended lately, how, and how long it took.
//!
//! ```text
//!  forgotten ◄── oldest ─[ part ][ part ][ part ]─ newest ◄── ack │ failure │ end of a lease │ cancelled work
//!                        at most `history_bytes` together
//! ```
//! Items that are cancelled while they wait are here, too. But if a command removes many, the history has only the first ones,
//! because they would push out all others. [`super::activity`] counts them all.
//!
//! All queues of a machine share [`limits::HISTORY_BYTES`]. If that is not enough, the longest history loses its oldest part.

mod transfer;

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision, ValueRef, fields, reserved};

use super::{
    finished_items::Ending,
    queues::add_job,
    rows::{Item, QueueRow, State},
};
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
        payload::{self, Blob, HasPayload, PayloadRef},
    },
};

pub use willow_model::words::WorkResult;

/// Memory of an entry besides its texts.
const ENTRY_BYTES: usize = 160;
/// Readers of the history see this at once, and readers of the result only after the finished item is gone.
const NOT_IN_HISTORY: &str = "a large result is kept only until it expires (keep_results_ms) or is evicted (max_bytes)";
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

    /// Stores the output for the finished item. The entry shares it, unless it would push many others out of the history.
    fn ending(&mut self, cx: &mut Context) -> Ending {
        let output = self.output.take().map(|output| cx.store_blob(output));
        match &output {
            Some(large) if large.size() > limits::HISTORY_OUTPUT_BYTES => {
                self.output = Some(dropped_output(NOT_IN_HISTORY));
            }
            Some(Blob::Inline(data)) => self.output = Some(data.clone()),
            Some(Blob::Stored(payload)) => self.payload = Some(Box::new(*payload)),
            None => {}
        }
        let Self { result, worked_ms, ended_ms, .. } = *self;
        Ending { result, output, consumer: self.consumer.clone(), worked_ms, used: self.used.clone(), ended_ms }
    }

    /// Its value for a key of a query.
    pub(in crate::queue) fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        match fields::field(key) {
            None => self.key_values.get(key),
            Some("result") => Some(ValueRef::String(self.result.as_str())),
            Some("reason") => self.reason.as_deref().map(ValueRef::String),
            Some("consumer") => self.consumer.as_deref().map(ValueRef::String),
            Some("attempt") => Some(ValueRef::U32(self.attempt)),
            Some("waited_ms") => Some(ValueRef::U64(self.waited_ms)),
            Some("worked_ms") => Some(ValueRef::U64(self.worked_ms)),
            Some(_) => None,
        }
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
    pub(in crate::queue) result: WorkResult,
    /// The revision of the item's data.
    pub(in crate::queue) revision: Revision,
}

impl HistoryIndex {
    fn add(&mut self, entry: &HistoryEntry) {
        let last = LastEntry { number: entry.number, result: entry.result, revision: entry.revision };
        self.of_items.insert(entry.item, last);
        self.of_channels.insert(entry.key_values.clone(), last);
    }

    fn forget(&mut self, entry: HistoryEntry) {
        forget_if_last(&mut self.of_items, entry.item, entry.number);
        forget_if_last(&mut self.of_channels, entry.key_values, entry.number);
    }
}

fn forget_if_last<K: Ord>(entries: &mut BTreeMap<K, LastEntry>, key: K, number: u64) {
    if let Entry::Occupied(last) = entries.entry(key)
        && last.get().number == number
    {
        last.remove();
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

    pub(in crate::queue) fn has_entries(&self, queue: Slot<QueueRow>) -> bool {
        self.places.get(queue.index()).is_some_and(|place| !place.parts.is_empty())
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
        let row = self.row_mut(queue);
        entry.number = row.next;
        row.next += 1;
        self.add_entry(queue, entry);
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

    /// The work on an item has ended in this way. The item is still stored.
    pub(in crate::queue) fn remember_work(
        &mut self,
        slot: Slot<Item>,
        delivery: EndedDelivery,
        result: WorkResult,
        cx: &mut Context,
    ) {
        if !cx.has(Feature::QueueHistory) {
            return;
        }
        self.end_dependency(self.item_row(slot).id, result, cx);
        let item = self.item_row(slot);
        let channel = self.channel_row(item.channel);
        let queue = channel.queue;
        let EndedDelivery { consumer, due_ms, started_ms, output, progress, used, runs_again, .. } = delivery;
        let has_failed = matches!(result, WorkResult::Failed | WorkResult::Dead);
        let has_options = cx.has(Feature::HistoryDetails);
        let mut entry = HistoryEntry {
            number: 0,
            item: item.id,
            key_values: channel.key_values.clone(),
            result,
            reason: item.reason.clone().filter(|_| has_failed),
            consumer,
            attempt: item.attempts,
            waited_ms: started_ms.saturating_sub(due_ms),
            worked_ms: cx.now_ms.saturating_sub(started_ms),
            ended_ms: cx.now_ms,
            output,
            revision: if cx.has(Feature::ItemResults) { item.revision } else { Revision(0) },
            progress: progress.filter(|_| cx.has(Feature::HistoryDetails)),
            priority: if has_options { item.priority() } else { 0 },
            weight: if has_options { item.options.weight } else { 0 },
            runs_alone: has_options && item.runs_alone(),
            enqueued_ms: cx.has(Feature::HistoryEnqueueTimes).then_some(item.enqueued_ms),
            payload: None,
            costs: item.options.costs.clone(),
            groups: item.group_ties().filter(|_| cx.has(Feature::PausesAndGroupsInHistory)),
            used,
        };
        let worked_ms = entry.worked_ms;
        self.histories.count(queue, cx, |minute| match result {
            WorkResult::Done => {
                add(&mut minute.done);
                minute.worked_ms = minute.worked_ms.saturating_add(worked_ms);
            }
            WorkResult::Failed => add(&mut minute.failed),
            WorkResult::Dead => add(&mut minute.dead),
            WorkResult::Cancelled => add(&mut minute.cancelled),
        });
        let is_finished = !runs_again && result != WorkResult::Failed;
        if is_finished && self.is_kept(self.item_row(slot), result, entry.output.is_some()) {
            let ending = entry.ending(cx);
            self.keep_finished(slot, ending, cx);
        }
        self.histories.append(queue, entry, cx);
    }

    /// An item is cancelled while no worker is processing it. It is still stored.
    pub(in crate::queue) fn remember_cancelled(&mut self, slot: Slot<Item>, cx: &mut Context) {
        self.remember_unworked(slot, WorkResult::Cancelled, cx);
    }

    /// An item has ended while no worker is processing it. It is still stored.
    pub(in crate::queue) fn remember_unworked(&mut self, slot: Slot<Item>, result: WorkResult, cx: &mut Context) {
        let is_due = matches!(self.item_row(slot).state, State::Waiting);
        let due_ms = if is_due { self.due_since_ms(slot) } else { cx.now_ms };
        let delivery = EndedDelivery { due_ms, started_ms: cx.now_ms, ..EndedDelivery::default() };
        self.remember_work(slot, delivery, result, cx);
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
fn dropped_output(why: &str) -> Data {
    format!(r#"{{"{}":"{why}"}}"#, reserved::RESULT_ERROR).into_bytes().into()
}
