//! The finished items that `apply` needs, and that therefore stay in memory. All others are in the [records](super::records).
//!
//! ```text
//!                                kept                              if `max_bytes` is reached
//!  a member of a group           as long as the group              new items are refused
//!  a dead letter with a result   for `keep_results_ms`             the oldest are evicted, and counted
//! ```
//! Before [`Feature::Records`], so did every item with a result, and the latest successes without one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision};

use super::{
    queues::add_job,
    rows::{Item, QueueRow},
};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    context::timer::Timer,
    limiter::Costs,
    limits,
    payload::Blob,
    queue::{Queues, WorkResult},
    table::{Row, Slot, Table},
    types::queue::FinishedCounts,
};

/// Expired items are removed at most this often, in ms.
const CHECK_EVERY_MS: u64 = 1000;
/// The cost of removing one, in rows.
const REMOVED: usize = 4;

/// How an item has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// Never [`WorkResult::Failed`].
    pub result: WorkResult,
    /// What the work has returned: JSON.
    pub output: Option<Blob>,
    /// The consumer of the last attempt.
    pub consumer: Option<Box<str>>,
    /// How long that attempt took, in ms.
    pub worked_ms: u64,
    /// What it has reported as used.
    pub used: Costs,
    /// When it ended, in ms since the Unix epoch.
    pub ended_ms: u64,
    /// How long the item had waited before that attempt, in ms.
    #[serde(rename = "+20 waited_ms")]
    pub waited_ms: u64,
}

/// A finished item. Like a dead letter, it outlives its channel.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct FinishedItem {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) channel: Id,
    pub(in crate::queue) key_values: KeyValues,
    pub(in crate::queue) item: Item,
    pub(in crate::queue) ending: Ending,
    pub(in crate::queue) added_by: Option<IdentityNumber>,
}

impl Row for FinishedItem {
    type Key = Id;
    fn key(&self) -> Id {
        self.item.id
    }
}

/// The lines of the table in the module's comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Member,
    WithResult,
    Recent,
}

impl FinishedItem {
    fn class(&self) -> Class {
        match (self.item.membership(), &self.ending.output) {
            (Some(_), _) => Class::Member,
            _ if self.ending.result == WorkResult::Cancelled && self.item.merged_group().is_some() => Class::Member,
            (None, Some(_)) => Class::WithResult,
            (None, None) => Class::Recent,
        }
    }

    fn bytes(&self) -> u64 {
        let past = self.item.rare.notes.as_ref().map_or(0, |notes| notes.past.bytes());
        self.item.data_bytes() + (past + self.ending.output.as_ref().map_or(0, Blob::size)) as u64
    }
}

/// The finished items of one class in one queue.
#[derive(Debug, Default)]
struct ByAge {
    /// When each has ended, and the revision of its data.
    items: BTreeSet<(u64, Revision, Slot<FinishedItem>)>,
    bytes: u64,
}

impl ByAge {
    fn oldest(&self) -> Option<(u64, Slot<FinishedItem>)> {
        self.items.first().map(|(ended_ms, _, slot)| (*ended_ms, *slot))
    }
}

/// The finished items of one class in all queues.
#[derive(Debug, Default)]
struct ClassIndex {
    by_queue: BTreeMap<Slot<QueueRow>, ByAge>,
    items: usize,
    bytes: u64,
}

/// The finished items of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct FinishedItems {
    rows: Table<FinishedItem>,
    /// Derived. By [`Class`].
    classes: [ClassIndex; 3],
}

impl FinishedItems {
    pub(in crate::queue) const fn rows(&self) -> &Table<FinishedItem> {
        &self.rows
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<FinishedItem> {
        &mut self.rows
    }

    pub(in crate::queue) fn insert(&mut self, row: FinishedItem) {
        let slot = self.rows.insert(row);
        self.link(slot);
    }

    pub(in crate::queue) fn link(&mut self, slot: Slot<FinishedItem>) {
        let row = self.rows.get(slot).expect("the caller's row is stored");
        let (class, bytes) = (&mut self.classes[row.class() as usize], row.bytes());
        let of_queue = class.by_queue.entry(row.queue).or_default();
        of_queue.items.insert((row.ending.ended_ms, row.item.revision, slot));
        of_queue.bytes += bytes;
        (class.items, class.bytes) = (class.items + 1, class.bytes + bytes);
    }

    fn remove(&mut self, slot: Slot<FinishedItem>) -> FinishedItem {
        let row = self.rows.remove(slot).expect("an indexed row is stored");
        let (class, bytes) = (&mut self.classes[row.class() as usize], row.bytes());
        let of_queue = class.by_queue.get_mut(&row.queue).expect("a stored row is indexed");
        of_queue.items.remove(&(row.ending.ended_ms, row.item.revision, slot));
        of_queue.bytes -= bytes;
        if of_queue.items.is_empty() {
            class.by_queue.remove(&row.queue);
        }
        (class.items, class.bytes) = (class.items - 1, class.bytes - bytes);
        row
    }

    pub(in crate::queue) fn take(&mut self, item: Id) -> Option<FinishedItem> {
        Some(self.remove(self.rows.slot(&item)?))
    }

    /// Removes any finished item of a queue.
    pub(in crate::queue) fn take_any(&mut self, queue: Slot<QueueRow>) -> Option<FinishedItem> {
        let (_, slot) = self.all_of(queue).find_map(ByAge::oldest)?;
        Some(self.remove(slot))
    }

    fn of(&self, queue: Slot<QueueRow>, class: Class) -> Option<&ByAge> {
        self.classes[class as usize].by_queue.get(&queue)
    }

    fn all_of(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = &ByAge> {
        self.classes.iter().filter_map(move |class| class.by_queue.get(&queue))
    }

    /// The oldest item of each class that can be removed, in the order of eviction.
    fn oldest(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = (u64, Slot<FinishedItem>)> {
        [Class::Recent, Class::WithResult].into_iter().filter_map(move |class| self.of(queue, class)?.oldest())
    }

    /// The number of finished members of groups in a queue.
    pub(in crate::queue) fn members(&self, queue: Slot<QueueRow>) -> u64 {
        self.of(queue, Class::Member).map_or(0, |members| members.items.len() as u64)
    }

    /// The bytes that cannot be evicted: of a queue, and of the space.
    pub(super) fn pinned_bytes(&self, queue: Slot<QueueRow>) -> (u64, u64) {
        (self.of(queue, Class::Member).map_or(0, |members| members.bytes), self.classes[Class::Member as usize].bytes)
    }

    /// One that has expired, or is no longer among the latest.
    fn outdated(&self, row: &QueueRow, queue: Slot<QueueRow>, now_ms: u64) -> Option<Slot<FinishedItem>> {
        let keep_ms = row.config.keep_results_ms.unwrap_or(0);
        let is_crowded = self.classes[Class::Recent as usize].items > limits::RECENT_ITEMS_OF_SPACE;
        let most = if is_crowded { 1 } else { limits::RECENT_ITEMS };
        let too_many = self
            .of(queue, Class::Recent)
            .filter(|recent| recent.items.len() > most || recent.bytes > limits::RECENT_ITEM_BYTES);
        let expired = || self.oldest(queue).find(|(ended_ms, _)| ended_ms.saturating_add(keep_ms) <= now_ms);
        too_many.and_then(ByAge::oldest).or_else(expired).map(|(_, slot)| slot)
    }

    pub(in crate::queue) fn counts(&self, queue_rows: &Table<QueueRow>, queue: Slot<QueueRow>) -> FinishedCounts {
        FinishedCounts {
            items: self.all_of(queue).map(|class| class.items.len() as u64).sum(),
            bytes: self.all_of(queue).map(|class| class.bytes).sum(),
            evicted: queue_rows[queue].evicted_results,
        }
    }
}

impl Queues {
    /// The bytes of all finished items.
    pub(crate) fn finished_bytes(&self) -> u64 {
        self.finished.classes.iter().map(|class| class.bytes).sum()
    }

    /// Whether an item that ends in this way must be passed to [`Queues::keep_finished`].
    pub(super) fn is_kept(&self, item: &Item, result: WorkResult, has_output: bool, cx: &Context) -> bool {
        let is_of_interest = if cx.has(Feature::Records) {
            has_output && result == WorkResult::Dead
        } else {
            has_output || result == WorkResult::Done
        };
        self.item_groups.keeps(item, result)
            || (is_of_interest && self.queue_of(item).config.keep_results_ms.is_some_and(|ms| ms > 0))
    }

    /// Keeps a copy of an item that is about to be removed, and tells its group.
    pub(super) fn keep_finished(&mut self, slot: Slot<Item>, ending: Ending, cx: &mut Context) {
        let mut item = self.item_row(slot).clone();
        let (channel, result, membership) = (self.channel_row(item.channel), ending.result, item.membership());
        let (queue, key_values, channel) = (channel.queue, channel.key_values.clone(), channel.id);
        if let Some(notes) = item.rare.notes_mut().filter(|_| result == WorkResult::Done) {
            notes.past.checkpoint = None;
        }
        let cancelled_map = item.merged_group().filter(|_| result == WorkResult::Cancelled);
        cancelled_map.into_iter().for_each(|group| self.item_groups.cancel_map(group, cx));
        // Only these can come back.
        let added_by = self.extra(slot).added_by.filter(|_| membership.is_some() || cancelled_map.is_some());
        let row = FinishedItem { queue, channel, key_values, item, ending, added_by };
        if row.class() == Class::WithResult && !self.could_keep(queue, row.bytes()) {
            self.queue_mut(queue).evicted_results += 1;
            return;
        }
        self.finished.insert(row);
        if let Some(membership) = membership {
            self.member_ended(membership, result, cx);
        }
        self.trim_finished(queue, cx);
    }

    /// Whether evicting all others would free enough capacity for a finished item of this size.
    pub(super) fn could_keep(&self, queue: Slot<QueueRow>, bytes: u64) -> bool {
        let (pinned, pinned_in_space) = self.finished.pinned_bytes(queue);
        let fits = |max: Option<u64>, stored: u64| max.is_none_or(|max| stored + bytes <= max);
        fits(self.queue_row(queue).config.max_bytes, self.state(queue).data_bytes + pinned)
            && fits(self.max_bytes, self.data_bytes + pinned_in_space)
    }

    /// From now on, a finished member is kept like an item without a group.
    pub(in crate::queue) fn unpin_finished(&mut self, item: Id, cx: &mut Context) {
        let Some(mut row) = self.finished.take(item) else { return };
        if cx.has(Feature::Records) && self.dead_letters.slot(&item).is_none() {
            return self.record_member(&row, cx);
        }
        if row.ending.output.is_some() || row.ending.result == WorkResult::Done {
            let queue = row.queue;
            row.item.notes_mut().membership = None;
            self.finished.insert(row);
            self.trim_finished(queue, cx);
        }
    }

    /// Removes the finished items that have expired or no longer fit. Returns false if it leaves some to the queue's job.
    pub(in crate::queue) fn trim_finished(&mut self, queue: Slot<QueueRow>, cx: &mut Context) -> bool {
        if self.finished.rows.is_empty() || self.queue_row(queue).deleting {
            return true;
        }
        let mut removed = 0;
        let is_done = loop {
            let outdated = self.finished.outdated(self.queue_row(queue), queue, cx.now_ms);
            let Some(slot) = outdated.or_else(|| self.finished_to_evict(queue)) else { break true };
            // Each new item may push out an old one, whatever the entry has left.
            if removed > 0 {
                if cx.work.is_spent() {
                    break false;
                }
                cx.work.spend(REMOVED);
            }
            let row = self.finished.remove(slot);
            removed += 1;
            if outdated.is_none() && row.class() == Class::WithResult {
                self.queue_mut(row.queue).evicted_results += 1;
            }
        };
        if !is_done {
            add_job(&mut self.queues, queue, cx);
        }
        self.schedule_expiry(queue, cx);
        is_done
    }

    pub(in crate::queue) fn schedule_expiry(&mut self, queue: Slot<QueueRow>, cx: &mut Context) {
        let QueueRow { config, finished_check_ms, .. } = self.queue_row(queue);
        let Some((ended_ms, _)) = self.finished.oldest(queue).min() else { return };
        let due_ms = ended_ms.saturating_add(config.keep_results_ms.unwrap_or(0)).max(cx.after(CHECK_EVERY_MS));
        if finished_check_ms.is_none_or(|check_ms| due_ms < check_ms) {
            cx.timers.reset(Timer::FinishedItems(queue.tag()), *finished_check_ms, Some(due_ms));
            self.queue_mut(queue).finished_check_ms = Some(due_ms);
        }
    }

    /// One that must be evicted to stay under `max_bytes`. For that of the space, a queue gives up its own before those of others.
    fn finished_to_evict(&self, queue: Slot<QueueRow>) -> Option<Slot<FinishedItem>> {
        let of_queue = || self.state(queue).data_bytes + self.finished.counts(&self.queues, queue).bytes;
        let is_queue_full = self.queue_row(queue).config.max_bytes.is_some_and(|max| of_queue() > max);
        let is_space_full = self.max_bytes.is_some_and(|max| self.data_bytes + self.finished_bytes() > max);
        if !is_queue_full && !is_space_full {
            return None;
        }
        [Class::Recent, Class::WithResult].into_iter().find_map(|class| {
            let any = || self.finished.classes[class as usize].by_queue.values().next().filter(|_| is_space_full);
            self.finished.of(queue, class).or_else(any)?.oldest().map(|(_, slot)| slot)
        })
    }
}

/// The timer of a queue has fired.
pub(in crate::queue) fn expire_finished(queues: &mut Queues, queue: Slot<QueueRow>, cx: &mut Context) {
    queues.queue_mut(queue).finished_check_ms = None;
    queues.trim_finished(queue, cx);
}
