//! Queues that have moved to a space of their own, and the rows that go with them.
//!
//! ```text
//!  old space: the rows of all queues ── QueueCopy ──► new space: the rows of one queue
//!             the name and the labels stay, and calls are sent on
//! ```
//! Searches and offers that are under way are not copied. All consumers are searched for again when their callers come
//! back, because the new Raft group starts with a new leader. Limits are tried again, too.
//!
//! Item groups stay in the old space. The server refuses to isolate a queue that is tied to them or to other queues. If a tie comes
//! during the move, its waiting side fails in both spaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use willow_model::{Id, Revision};

use super::{
    Queues,
    admin::delete_queue::{begin_deletion, remove_queue},
    dispatch::turns::FairKey,
    state::{
        directory::Directory,
        finished_items::FinishedItem,
        history::{HistoryPart, QueueHistory},
        query_taints::QueueTaints,
        records::{
            meters::MeterRow,
            store::{OpenRecord, RecordBook, SegmentRow},
        },
        rows::{BlockedBy, Channel, Consumer, DeadLetter, Item, PurgePosition, PurgeRow, PurgedList, QueueRow},
        schedules::Schedule,
    },
    tables,
};
use crate::{
    Context, SpaceNumber,
    answer::{Answer, Answered, Lookup, Step},
    ids::queue_id,
    limiter::Limiter,
    table::{self, EncodedRow, Row as _, Slot, Table},
    types::queue::Counts,
};

/// The space that has the queue, if it has moved. Mostly none has, and then its id is not computed.
pub(super) fn moved_to(
    queue_rows: &Table<QueueRow>,
    directory: &Directory,
    queue: impl FnOnce() -> Option<Id>,
) -> Option<SpaceNumber> {
    if directory.moved().is_empty() {
        return None;
    }
    queue_rows.by_key(&queue()?)?.moved_to
}

/// The queue is in another space from now on. Its contents here are removed, at once or in steps. Does nothing if there
/// is no such queue.
pub(super) fn move_queue(queues: &mut Queues, name: &str, to: SpaceNumber, limiter: &mut Limiter, cx: &mut Context) {
    let slot = queues.directory.find(name).filter(|slot| !queues.queue_row(*slot).deleting);
    let Some(slot) = slot else { return };
    set_moved_to(&mut queues.queues, &mut queues.directory, slot, Some(to));
    begin_deletion(queues, slot, limiter, cx);
}

pub(super) fn free_name(queues: &mut Queues, queue: Id, moved_to: SpaceNumber, cx: &mut Context) {
    let Some(slot) = queues.queues.slot(&queue).filter(|slot| queues.queue_row(*slot).moved_to == Some(moved_to))
    else {
        return;
    };
    set_moved_to(&mut queues.queues, &mut queues.directory, slot, None);
    // If there is a job, it removes the queue at its end.
    if !queues.queue_row(slot).has_job {
        remove_queue(queues, slot, cx);
    }
}

fn set_moved_to(
    queue_rows: &mut Table<QueueRow>,
    directory: &mut Directory,
    slot: Slot<QueueRow>,
    space: Option<SpaceNumber>,
) {
    queue_rows[slot].moved_to = space;
    directory.set_moved(slot, space.is_some());
}

/// Changes the spaces of the queues that have moved. Returns the names of those whose space is deleted now.
pub(super) fn renumber(queue_rows: &mut Table<QueueRow>, new: impl Fn(SpaceNumber) -> SpaceNumber) -> Vec<Box<str>> {
    let moved: Vec<_> = queue_rows.iter().filter_map(|(slot, row)| Some((slot, new(row.moved_to?)))).collect();
    for (slot, space) in &moved {
        queue_rows[*slot].moved_to = Some(*space);
    }
    let deleted = moved.into_iter().filter(|(_, space)| *space == SpaceNumber::DELETED);
    deleted.map(|(slot, _)| queue_rows[slot].name.clone()).collect()
}

/// The queues that have moved, and their new spaces.
pub(super) fn moved_queues(
    queue_rows: &Table<QueueRow>,
    directory: &Directory,
) -> impl Iterator<Item = (Id, SpaceNumber)> {
    let rows = directory.moved().iter().map(|slot| &queue_rows[*slot]);
    rows.filter_map(|row| Some((row.id, row.moved_to?)))
}

/// Deletes all other queues, and forgets those that have moved.
pub(super) fn delete_all_but(queues: &mut Queues, kept: Id, limiter: &mut Limiter, cx: &mut Context) {
    moved_queues(&queues.queues, &queues.directory)
        .collect::<Vec<_>>()
        .into_iter()
        .for_each(|(queue, to)| free_name(queues, queue, to, cx));
    let others = queues.queues.iter().filter(|(_, row)| row.id != kept && !row.deleting);
    for slot in others.map(|(slot, _)| slot).collect::<Vec<_>>() {
        begin_deletion(queues, slot, limiter, cx);
    }
}

/// The number of items, channels, dead letters and finished items of a queue.
pub(super) fn rows_of(queues: &Queues, name: &str) -> usize {
    let Some(slot) = queues.directory.find(name) else { return 0 };
    let state = queues.state(slot);
    let Counts { waiting, delayed, in_flight } = state.counts;
    let items = usize::try_from(waiting + delayed + in_flight + queues.finished.counts(&queues.queues, slot).items)
        .unwrap_or(usize::MAX);
    items + state.index.len() + state.dead_letters_by_age.len() + queues.records.rows_of(slot)
}

/// Asks which queues of a space are isolated: their names, and the spaces that have them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetIsolatedQueues;

declare_read! {
    GetIsolatedQueues as it;
    since: Feature::IsolatedReads.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetIsolatedQueues {
    type Input<'a> = &'a Queues;
    type Reply = Vec<(Box<str>, SpaceNumber)>;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<Self::Reply> {
        let rows = queues.directory.moved().iter().map(|slot| queues.queue_row(*slot));
        Ok(Step::Done(rows.filter_map(|row| Some((row.name.clone(), row.moved_to?))).collect()))
    }
}

/// Copies the rows of one queue, out of all rows of its old space.
#[derive(Debug)]
pub(crate) struct QueueCopy {
    id: Id,
    queue: Option<CopiedQueue>,
    channels: BTreeMap<Slot<Channel>, Slot<Channel>>,
}

/// The row of the queue, in the old space and in the new one.
#[derive(Clone, Copy, Debug)]
struct CopiedQueue {
    from: Slot<QueueRow>,
    to: Slot<QueueRow>,
    created: Revision,
}

impl QueueCopy {
    /// The id of the queue.
    pub(crate) const fn id(&self) -> Id {
        self.id
    }

    pub(crate) fn new(name: &str) -> Self {
        Self { id: queue_id(name), queue: None, channels: BTreeMap::new() }
    }

    /// Continues to read a large table of the old space, and skips most rows of other queues. `None` for other tables, and at the end.
    pub(crate) fn read_own(&self, from: &mut Queues, table: u8, bytes: usize) -> Option<Vec<(u32, ByteBuf)>> {
        let is_own = |queue| self.queue.is_some_and(|own| own.from == queue);
        match table {
            tables::CHANNELS => from.channels.read_wanted(bytes, |channel| is_own(channel.queue)),
            tables::ITEMS => from.items.read_wanted(bytes, |item| self.channels.contains_key(&item.channel)),
            tables::DEAD_LETTERS => from.dead_letters.read_wanted(bytes, |letter| is_own(letter.queue)),
            tables::FINISHED_ITEMS => from.finished.table().read_wanted(bytes, |row| is_own(row.queue)),
            tables::OPEN_RECORDS => from.records.tables().1.read_wanted(bytes, |row| is_own(row.queue)),
            tables::SEGMENTS => from.records.tables().2.read_wanted(bytes, |row| is_own(row.queue)),
            _ => None,
        }
    }

    /// Copies a row if it belongs to the queue. The rows must come in the order of a snapshot.
    pub(crate) fn add(&mut self, to: &mut Queues, table: u8, row: EncodedRow<'_>) -> Result<(), table::Error> {
        if table == tables::QUEUES {
            let is_it = |queue: &QueueRow| queue.id == self.id && !queue.deleting;
            let mut created = Revision(0);
            let copied = to.queues.add_copy(row, |queue| {
                created = queue.created;
                is_it(&queue).then(|| at_rest(queue))
            })?;
            if let Some(to) = copied {
                self.queue = Some(CopiedQueue { from: Slot::of_doc(row.slot), to, created });
            }
            return Ok(());
        }
        let Some(queue) = self.queue else { return Ok(()) };
        match table {
            tables::CHANNELS => {
                let channel = |channel: Channel| (channel.queue == queue.from).then(|| unblocked(channel, queue.to));
                let copied = to.channels.add_copy(row, channel)?;
                self.channels.extend(copied.map(|copied| (Slot::of_doc(row.slot), copied)));
            }
            tables::ITEMS => {
                let item =
                    |item: Item| Some(Item { channel: *self.channels.get(&item.channel)?, ..without_group(item) });
                to.items.add_copy(row, item)?;
            }
            tables::ITEM_EXTRAS => {
                let (items, letters) = (&to.items, &to.dead_letters);
                let is_here = |item: &Id| items.slot(item).is_some() || letters.slot(item).is_some();
                to.extras.table().add_copy(row, |extra| is_here(&extra.key()).then_some(extra))?;
            }
            tables::CONSUMERS => {
                let consumer = |consumer: Consumer| {
                    (consumer.queue == queue.from).then_some(Consumer { queue: queue.to, ..consumer })
                };
                to.consumers.add_copy(row, consumer)?;
            }
            tables::DEAD_LETTERS => {
                let letter = |letter: DeadLetter| {
                    (letter.queue == queue.from).then_some(DeadLetter {
                        queue: queue.to,
                        item: without_group(letter.item),
                        is_pinned: false,
                        ..letter
                    })
                };
                to.dead_letters.add_copy(row, letter)?;
            }
            tables::IDEMPOTENCY_KEYS => {
                to.idempotency_keys.table().add_copy(row, |key| (key.queue == queue.created).then_some(key))?;
            }
            // They name the queue by its creation, so those of other queues do no harm.
            tables::CURSORS => drop(to.cursors.rows.add_copy(row, Some)?),
            tables::LOST_DELIVERIES => {
                let items = &to.items;
                to.lost_deliveries.add_copy(row, |mut lost| {
                    lost.deliveries.retain(|delivered| items.slot(&delivered.item).is_some());
                    (!lost.deliveries.is_empty()).then_some(lost)
                })?;
            }
            _ => Self::add_settings(to, table, row, queue)?,
        }
        Ok(())
    }

    /// Copies what a queue has besides its items and consumers.
    fn add_settings(to: &mut Queues, table: u8, row: EncodedRow<'_>, queue: CopiedQueue) -> Result<(), table::Error> {
        match table {
            tables::FAIR_KEYS => {
                let fair_key = |key: FairKey| (key.queue == queue.from).then(|| key.moved_to(queue.to));
                to.fair_keys.tables().0.add_copy(row, fair_key)?;
            }
            tables::SCHEDULES => {
                let schedule = |schedule: Schedule| {
                    (schedule.queue == queue.from).then_some(Schedule { queue: queue.to, ..schedule })
                };
                to.schedules.table().add_copy(row, schedule)?;
            }
            tables::HISTORIES => {
                let history = |history: QueueHistory| {
                    (history.queue == queue.from).then_some(QueueHistory { queue: queue.to, ..history })
                };
                to.histories.tables().0.add_copy(row, history)?;
            }
            tables::HISTORY_PARTS => {
                let part =
                    |part: HistoryPart| (part.queue == queue.from).then_some(HistoryPart { queue: queue.to, ..part });
                to.histories.tables().1.add_copy(row, part)?;
            }
            tables::FINISHED_ITEMS => {
                let finished = |it: FinishedItem| {
                    (it.queue == queue.from).then(|| FinishedItem {
                        queue: queue.to,
                        item: without_group(it.item),
                        ..it
                    })
                };
                to.finished.table().add_copy(row, finished)?;
            }
            tables::ENDED_DEPENDENCIES => drop(to.dependents.table().add_copy(row, Some)?),
            tables::QUERY_TAINTS => {
                let taints = |taints: QueueTaints| {
                    (taints.queue == queue.from).then_some(QueueTaints { queue: queue.to, ..taints })
                };
                to.query_taints.table().add_copy(row, taints)?;
            }
            _ => Self::add_records(to, table, row, queue)?,
        }
        Ok(())
    }

    fn add_records(to: &mut Queues, table: u8, row: EncodedRow<'_>, queue: CopiedQueue) -> Result<(), table::Error> {
        let ((books, open, segments), CopiedQueue { from, to: queue, .. }) = (to.records.tables(), queue);
        match table {
            tables::RECORD_BOOKS => {
                books.add_copy(row, |it| (it.queue == from).then_some(RecordBook { queue, ..it })).map(drop)
            }
            tables::OPEN_RECORDS => {
                open.add_copy(row, |it| (it.queue == from).then_some(OpenRecord { queue, ..it })).map(drop)
            }
            tables::SEGMENTS => {
                segments.add_copy(row, |it| (it.queue == from).then_some(SegmentRow { queue, ..it })).map(drop)
            }
            tables::METERS => {
                to.meters.table().add_copy(row, |it| (it.queue == from).then_some(MeterRow { queue, ..it })).map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// The queue, without what refers to other rows.
fn at_rest(mut queue: QueueRow) -> QueueRow {
    for PurgeRow { at, .. } in &mut queue.purges {
        if let PurgePosition::Items { within, .. }
        | PurgePosition::AllItems { within, .. }
        | PurgePosition::Rescheduled { within, .. } = at
        {
            // The purge goes through this channel once more.
            *within = (PurgedList::Delayed, None);
        }
    }
    let has_job = !queue.purges.is_empty() || queue.oversized_recheck.is_some() || queue.recount_from.is_some();
    let recount_from = queue.recount_from.map(|_| 0);
    QueueRow { buckets_with_capacity: vec![], sweep: None, has_job, recount_from, ..queue }
}

/// The channel, as if no limit had blocked it yet.
fn unblocked(channel: Channel, queue: Slot<QueueRow>) -> Channel {
    let blocked_by = channel.blocked_by.filter(|by| matches!(by, BlockedBy::Pause(_)));
    Channel { queue, blocked_by, limit_history: None, ..channel }
}

fn without_group(mut item: Item) -> Item {
    if let Some(notes) = item.rare.notes_mut() {
        (notes.is_merge, notes.membership) = (false, None);
    }
    item
}
