//! Removes waiting and delayed items by query. A log entry does as much of it as it has time for, and the queue's job
//! does the rest. Items that came after the command, or are in flight, stay. Deleting a channel, going through dead letters, and
//! bringing items forward work the same way.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::{Compiled, Divided, Filter, Query};

use super::{
    change_item::{change_item, reschedule_item},
    dead_letters::continue_dead_letters,
    purge_progress::{LISTED, Purged},
};
use crate::{
    Context, Feature, Reply,
    access::Reach,
    ids::Selector,
    limiter::Limiter,
    queue::{
        CHANNEL_REMOVED, Error, JobState, QueueState, Queues, ROW_CHANGED, RescheduleTo,
        dispatch::background_search::is_searching,
        state::{
            cancellation::{divide, note_canceller, stop_work},
            item_fields::value_for_command,
            pauses::selection,
            queues::add_job,
            rows::{
                ArchivePosition, Channel, Item, PurgePosition, PurgeRow, PurgedList, QueueRow, State,
                item_list::ItemEntry,
            },
        },
        validate,
    },
    table::{Slot, Table},
    types::{
        item::ItemChange,
        queue::BulkProgress,
        queue_outcome::{Outcome, Removed},
    },
};

/// Removes waiting and delayed items in steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Purge {
    /// The queue.
    pub queue: Selector,
    /// Selects the items, by the key values of their channels and by their fields. `None` means all.
    pub query: Option<Query>,
    /// The id under which its progress can be read.
    #[serde(rename = "+20 operation")]
    pub operation: Option<Id>,
    /// See [`super::cancel::CancelItem::within`].
    #[serde(rename = "+23 within")]
    pub within: Option<Reach>,
}

declare! {
    Purge as it;
    since: since_item_query(it.query.as_ref()),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Query(it.query.as_ref(), Outcome::add_removed),
    if_match: None,
    journal: Some(Change::of_query(Action::ItemsPurged, &it.queue, it.query.as_ref()).of_operation(it.operation)),
}

/// Most unfinished purges on one queue.
const PURGES_PER_QUEUE: usize = 64;

/// The cost of a channel without items to change, in rows.
const CHANNEL_READ: usize = 8;
/// Items that a command cancels before a worker takes them, and that come into the history. More would push out all others.
const REMEMBERED: u64 = 100;

/// What a purge does with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Remove,
    /// Also stops the work on items in flight.
    Cancel,
    /// Or changes the items, if there is a change.
    Reschedule(RescheduleTo, Option<ItemChange>),
}

impl Action {
    /// The list of a channel that follows, if this action is about its items.
    fn list_after(self, list: PurgedList) -> Option<PurgedList> {
        match list {
            PurgedList::Delayed if self != Self::Reschedule(RescheduleTo::Now, None) => Some(PurgedList::Waiting),
            PurgedList::Waiting if self == Self::Cancel => Some(PurgedList::InFlight),
            PurgedList::Delayed | PurgedList::Waiting | PurgedList::InFlight => None,
        }
    }
}

/// What a purge does, and with which items of the matching channels.
#[derive(Clone, Copy, Debug)]
struct Task<'a> {
    action: Action,
    /// Only items that were there at this revision.
    until: Revision,
    /// Only items whose fields pass this.
    rest: &'a Filter,
    /// The grants of its caller.
    reach: Option<&'a Reach>,
    /// How many items come into the history, if they are cancelled before a worker takes them.
    remembered: u64,
    /// The purge stops when only so many rows are left.
    spare: usize,
}

impl Purge {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let query = self.query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let at = PurgePosition::Items { after: None, within: (PurgedList::Delayed, None) };
        purge_items(queues, queue, query, (at, self.operation, self.within), limiter, cx)
    }
}

pub(super) fn check_purges(row: &QueueRow) -> Result<(), Error> {
    validate::length("purges under way", row.purges.len() + 1, PURGES_PER_QUEUE)
}

pub(super) fn purge_items(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    query: Query,
    at: (PurgePosition, Option<Id>, Option<Reach>),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Reply {
    let purged = start_purge(queues, queue, query, at, limiter, cx)?;
    Ok(Outcome::Removed(Removed { items: purged.items, continuing: purged.more }).into())
}

/// Does as much of a purge as the entry has time for, and leaves the rest to the queue's job.
pub(super) fn start_purge(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    query: Query,
    (at, operation, reach): (PurgePosition, Option<Id>, Option<Reach>),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Purged, Error> {
    check_purges(queues.queue_row(queue))?;
    let has_archive = queues.records.counts(queue).archived_dead_letters > 0;
    let archive = (has_archive && matches!(at, PurgePosition::DeadLetters { .. })).then(ArchivePosition::default);
    let mut purge = PurgeRow { query, until: cx.revision(), at, operation, archive, skipped: 0, unreadable: 0, reach };
    cx.next_revision();
    let purged = continue_purge(queues, queue, &mut purge, 0, limiter, cx);
    note_progress(queues, queue, &purge, purged);
    if archive.is_some() {
        // Some may have moved to the memory, and stayed there.
        add_job(&mut queues.queues, queue, cx);
    }
    if !purged.is_done {
        queues.queue_mut(queue).purges.push(purge);
        add_job(&mut queues.queues, queue, cx);
    }
    Ok(purged)
}

/// Continues the oldest purge. If consumers are waiting for a search, half of the entry's rows are left for them.
pub(in crate::queue) fn continue_purges(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let Some(mut purge) = queues.queue_row(queue).purges.first().cloned() else { return };
    let spare = if is_searching(queues.queue_row(queue), queues.state(queue)) { cx.work.left() / 2 } else { 0 };
    let purged = continue_purge(queues, queue, &mut purge, spare, limiter, cx);
    end_step(queues, queue, purge, purged);
}

/// Stores how far the oldest purge is.
pub(super) fn end_step(queues: &mut Queues, queue: Slot<QueueRow>, purge: PurgeRow, purged: Purged) {
    let total = note_progress(queues, queue, &purge, purged);
    if purged.is_done {
        queues.completed_operations.extend(purge.operation.zip(total));
        queues.queue_mut(queue).purges.remove(0);
    } else {
        queues.queue_mut(queue).purges[0] = purge;
    }
}

/// Returns the items of all steps so far, if the purge has an id.
fn note_progress(queues: &mut Queues, queue: Slot<QueueRow>, purge: &PurgeRow, purged: Purged) -> Option<u64> {
    let (operation, Purged { items, is_done, more, .. }) = (purge.operation?, purged);
    let blocked = if is_done && !more { purge.skipped + purge.unreadable } else { 0 };
    let step = BulkProgress { items, is_done, more: is_done && more, blocked };
    Some(queues.queue_mut(queue).note_progress(operation, step).items)
}

/// Continues until the purge is done, or until only `spare` rows are left.
fn continue_purge(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    purge: &mut PurgeRow,
    spare: usize,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Purged {
    let PurgeRow { query, until, at, reach, .. } = purge;
    let (after, within, action) = match at {
        PurgePosition::DeadLetters { .. } => {
            return continue_dead_letters(queues, queue, purge, spare, limiter, cx);
        }
        PurgePosition::Items { after, within } => (after, within, Action::Remove),
        PurgePosition::AllItems { after, within } => (after, within, Action::Cancel),
        PurgePosition::Rescheduled { after, within, to, change } => (after, within, Action::Reschedule(*to, *change)),
    };
    let Divided { keys, rest } = divide(query, cx.version);
    let is_first_step = after.is_none() && within.1.is_none();
    let is_cancel = action == Action::Cancel || (action == Action::Remove && cx.has(Feature::PurgesInHistory));
    let remembered = if is_cancel && is_first_step { REMEMBERED } else { 0 };
    let task = Task { action, until: *until, rest: &rest, reach: reach.as_ref(), remembered, spare };
    let compiled = queues.state(queue).index.compile(&keys);
    let mut items = 0;
    loop {
        let channels = channels_after(&queues.channels, queues.state(queue), &compiled, *after);
        if channels.is_empty() {
            return Purged { items, is_done: true, more: false, blocked: None };
        }
        for channel in channels {
            if cx.work.left() <= spare {
                return Purged { items, is_done: false, more: true, blocked: None };
            }
            cx.work.spend(compiled.rows_per_test());
            let id = queues.channel_row(channel).id;
            if queues.state(queue).index.matches(channel.doc(), &compiled) {
                let is_done = purge_channel(queues, channel, &task, within, &mut items, cx);
                queues.update_channel(channel, limiter, cx);
                if queues.channels.get(channel).is_none() {
                    cx.work.spend(CHANNEL_REMOVED);
                } else if matches!(action, Action::Reschedule(..)) || !rest.is_all() {
                    // Many channels may have nothing to change.
                    cx.work.spend(CHANNEL_READ);
                }
                if !is_done {
                    return Purged { items, is_done: false, more: true, blocked: None };
                }
            }
            (*after, *within) = (Some(id), (PurgedList::Delayed, None));
        }
    }
}

/// The next channels by id, among them all that match.
fn channels_after(
    channels: &Table<Channel>,
    state: &QueueState,
    compiled: &Compiled,
    after: Option<Id>,
) -> Vec<Slot<Channel>> {
    let index = &state.index;
    if index.exact_candidate_count(compiled).is_none_or(|few| few > LISTED) {
        return index.by_id(after).take(LISTED).map(Slot::of_doc).collect();
    }
    let id = |channel: &Slot<Channel>| channels[*channel].id;
    let mut few: Vec<_> = index.exact_candidates(compiled).into_iter().map(Slot::of_doc).collect();
    few.retain(|channel| after.is_none_or(|after| id(channel) > after));
    few.sort_unstable_by_key(id);
    few
}

/// Does this with the channel's old items. Returns whether this is done.
fn purge_channel(
    queues: &mut Queues,
    channel: Slot<Channel>,
    task: &Task<'_>,
    (list, after): &mut (PurgedList, Option<ItemEntry>),
    items: &mut u64,
    cx: &mut Context,
) -> bool {
    loop {
        let state = &queues.channel_row(channel).state;
        let entries = match list {
            PurgedList::Delayed => state.delayed.after(*after),
            PurgedList::Waiting => state.waiting.after(*after),
            PurgedList::InFlight => state.in_flight.after(*after),
        };
        let entries: Vec<ItemEntry> = entries.take(LISTED).collect();
        if entries.is_empty() {
            let Some(next) = task.action.list_after(*list) else { return true };
            (*list, *after) = (next, None);
        }
        for entry in entries {
            if cx.work.left() <= task.spare {
                return false;
            }
            cx.work.spend(1 + task.rest.rows_per_test());
            let passes = || task.rest.matches(&|key: &str| value_for_command(queues, entry.item, key, cx));
            if queues.item_row(entry.item).sequence <= task.until && passes() {
                cx.work.spend(ROW_CHANGED);
                *items += u64::from(purge_item(queues, entry.item, task, *items < task.remembered, cx));
            }
            *after = Some(entry);
        }
    }
}

/// Returns whether the item counts as changed.
fn purge_item(queues: &mut Queues, item: Slot<Item>, task: &Task<'_>, is_remembered: bool, cx: &mut Context) -> bool {
    let action = task.action;
    if matches!(action, Action::Remove | Action::Cancel) {
        note_canceller(queues, item, task.reach);
    }
    match (action, &queues.item_row(item).state) {
        (Action::Reschedule(_, Some(change)), _) => return change_item(queues, item, &change, cx),
        (Action::Reschedule(to, None), _) => drop(reschedule_item(queues, item, to, cx)),
        (Action::Remove | Action::Cancel, State::InFlight(_)) => {
            stop_work(queues, item);
        }
        (Action::Remove | Action::Cancel, _) => {
            let end = if action == Action::Remove { JobState::Purged } else { JobState::Cancelled };
            if is_remembered {
                queues.remember_cancelled(item, end, cx);
            } else {
                queues.note_cancelled(item, end, cx);
            }
            queues.remove_item(item, cx);
        }
    }
    true
}

/// Starts to remove or to redrive the dead letters that match.
pub(super) fn start_dead_letters(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    query: Option<Query>,
    (at, operation): (PurgePosition, Option<Id>),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Purged, Error> {
    let PurgePosition::DeadLetters { left, redrive, ignores_failures, .. } = at else {
        return Ok(Purged::default());
    };
    validate::step("max_items", left, cx.version)?;
    let query = query.map_or_else(Query::default, selection);
    validate::query(&query)?;
    let is_same = |purge: &PurgeRow| {
        purge.query == query
            && matches!(purge.at, PurgePosition::DeadLetters { redrive: other, ignores_failures: ignores, .. }
                if (other, ignores) == (redrive, ignores_failures))
    };
    if queues.queue_row(queue).purges.iter().any(is_same) {
        // A caller may repeat the request until nothing is left. The first one is still doing the work.
        return Ok(Purged { items: 0, is_done: true, more: true, blocked: None });
    }
    start_purge(queues, queue, query, (at, operation, None), limiter, cx)
}
