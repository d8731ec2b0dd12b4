//! Copies queues to new partitions, and moves everything in them between partitions. Rows name their queue by its id on the way.
//!
//! Neither partition has waiting consumers or jobs at the start, so there are no searches, offers or purges to move.

use std::collections::BTreeMap;

use willow_model::{Id, Key};

use super::{
    Command, HistoryEntry, NO_MAX_BYTES, PauseKind, QueryTaints, QueueChange, QueueConfig, Queues,
    admin::pause::set_pause,
    rebuild::{index_channel, share_options},
    state::{
        finished_items::FinishedItem,
        idempotency_keys::IdempotencyKey,
        item_extras::ItemExtra,
        records::{
            record::Class,
            segment::Segment,
            store::{OpenRecord, SegmentRow, Unit},
        },
        rows::{Channel, DeadLetter, Item, QueueRow, State},
        schedules::Schedule,
        tables::QueueStates,
    },
};
use crate::{
    Feature,
    context::Context,
    limiter::Limiter,
    partition_map::ValueHash,
    table::{Row as _, Slot, Table},
    time_shift::{Count, TimeShift},
    types::{
        item::Period,
        partition::PartitionError,
        payload::{HasPayload, PayloadRef},
        transfer::{Parcel, QueueRows, RowOwner},
    },
};

pub(super) fn next_row(queues: &Queues, kind: QueueRows, from: u64) -> Option<u64> {
    match kind {
        QueueRows::Queues => queues.queues.next_used(from),
        QueueRows::Groups => queues.item_groups.rows().next_used(from),
        QueueRows::Channels => queues.channels.next_used(from),
        QueueRows::Items => queues.items.next_used(from),
        QueueRows::DeadLetters => queues.dead_letters.next_used(from),
        QueueRows::Finished => queues.finished.rows().next_used(from),
        QueueRows::Activity => queues.queues.next_used(from),
        QueueRows::History => queues.histories.next_row(from),
        QueueRows::OpenRecords => queues.records.open_rows().next_used(from),
        QueueRows::Segments => queues.records.segment_rows().next_used(from),
        QueueRows::Schedules => queues.schedules.rows().next_used(from),
        QueueRows::IdempotencyKeys => queues.idempotency_keys.rows().next_used(from),
    }
}

pub(super) fn owner_of_row(queues: &Queues, kind: QueueRows, row: u64) -> RowOwner<'_> {
    RowOwner::Resource(match kind {
        QueueRows::Queues if has_own_state(queues.queues.at(row)) => return RowOwner::Everyone,
        QueueRows::Queues => return RowOwner::Definition,
        QueueRows::Groups => &queues.item_groups.rows().at(row).key_values,
        QueueRows::Channels => &queues.channels.at(row).key_values,
        QueueRows::Items => &queues.channel_row(queues.items.at(row).channel).key_values,
        QueueRows::DeadLetters => &queues.dead_letters.at(row).key_values,
        QueueRows::Finished => &queues.finished.rows().at(row).key_values,
        QueueRows::Activity => return RowOwner::Partition,
        QueueRows::History => &queues.histories.at(row).1.key_values,
        QueueRows::OpenRecords => &queues.records.open_rows().at(row).record.key_values,
        QueueRows::Segments => {
            let segment = &queues.records.segment_rows().at(row).segment;
            return segment.moves_with.map_or(RowOwner::Resource(&segment.anchor), RowOwner::Value);
        }
        QueueRows::Schedules => &queues.schedules.rows().at(row).item.key_values,
        QueueRows::IdempotencyKeys => {
            let key = queues.idempotency_keys.rows().at(row);
            let by_item = || owner_of_id(queues, key.enqueued.item, None).unwrap_or(RowOwner::Everyone);
            return key.value_hash.map_or_else(by_item, RowOwner::Value);
        }
    })
}

/// Whether a queue has more than its definition. Workers pause their own values, and only in their partition.
fn has_own_state(queue: &QueueRow) -> bool {
    queue.pauses.iter().any(|pause| pause.until_ms.is_some()) || !queue.operations.is_empty()
}

/// The owner of the channel, schedule, item or group with this id. The history of `queue` is searched, too.
pub(super) fn owner_of_id(queues: &Queues, id: Id, queue: Option<Id>) -> Option<RowOwner<'_>> {
    let found = queues
        .find_anywhere(id)
        .map(|(_, key_values, _)| key_values)
        .or_else(|| Some(&queues.channels.by_key(&id)?.key_values))
        .or_else(|| Some(&queues.schedules.rows().by_key(&id)?.item.key_values))
        .or_else(|| Some(&queues.item_groups.by_id(id)?.key_values))
        .or_else(|| Some(&queues.histories.entry_of(queues.queues.slot(&queue?)?, id)?.key_values));
    found.map(RowOwner::Resource)
}

/// The item in a row, if it has one.
fn item_in(queues: &Queues, kind: QueueRows, row: u64) -> Option<&Item> {
    match kind {
        QueueRows::Items => Some(queues.items.at(row)),
        QueueRows::DeadLetters => Some(&queues.dead_letters.at(row).item),
        QueueRows::Finished => Some(&queues.finished.rows().at(row).item),
        _ => None,
    }
}

/// Whether a dequeue may get something. `None` if there is no such queue.
pub(super) fn may_deliver(queue_rows: &Table<QueueRow>, states: &QueueStates, queue: Id) -> Option<bool> {
    let slot = queue_rows.slot(&queue)?;
    Some(!queue_rows[slot].paused_whole(PauseKind::Dequeue) && states[slot].pools.has_candidates())
}

/// Whether a partitioned space can have this row.
pub(super) fn check_row(queues: &Queues, kind: QueueRows, row: u64, key: &Key) -> Result<(), PartitionError> {
    let owner = owner_of_row(queues, kind, row);
    let name = match kind {
        QueueRows::Queues => return check_queue(queues.queues.at(row), key),
        QueueRows::Groups => Some("item group"),
        QueueRows::Channels => Some("channel"),
        QueueRows::DeadLetters => Some("dead letter"),
        QueueRows::Schedules => Some("schedule"),
        QueueRows::OpenRecords if queues.records.open_rows().at(row).record.letter().is_some() => Some("dead letter"),
        QueueRows::Segments => return check_segment(&queues.records.segment_rows().at(row).segment, key),
        _ => None,
    };
    if let (Some(name), RowOwner::Resource(key_values)) = (name, owner)
        && key_values.get_encoded(key).is_none()
    {
        return Err(PartitionError::key_missing(key, name, key_values));
    }
    if kind == QueueRows::Schedules {
        queues.schedules.rows().at(row).item.handlers().try_for_each(|handler| handler.check_partition(key))?;
    }
    let Some(item) = item_in(queues, kind, row) else { return Ok(()) };
    let mut handlers = item.options.job.iter().flat_map(|job| job.on_failure.iter().chain(&job.declared_handler));
    handlers.try_for_each(|handler| handler.check_partition(key))?;
    let tied = item.dependencies().iter().copied().chain(item.membership().map(|member| member.group));
    if tied.filter_map(|id| owner_of_id(queues, id, None)).any(|other| other.hash(key) != owner.hash(key)) {
        return Err(PartitionError::across_values(
            key,
            &format!("the item {}, its group and its dependencies", item.id),
        ));
    }
    Ok(())
}

/// An archived dead letter can run again, so it needs the key. Other records do not.
fn check_segment(segment: &Segment, key: &Key) -> Result<(), PartitionError> {
    if segment.class != Class::DeadLetters || segment.common_keys.contains(key) {
        return Ok(());
    }
    let cure = "redrive or purge them first";
    Err(PartitionError::inexact(&format!("archived dead letters without the key `{key}`"), cure))
}

/// The bytes that move with a row, besides the row.
pub(super) fn data_bytes_in(queues: &Queues, kind: QueueRows, row: u64) -> u64 {
    let sum = |sum, payload: PayloadRef| sum + u64::from(payload.len);
    match kind {
        QueueRows::OpenRecords => queues.records.open_rows().at(row).record.payloads().fold(0, sum),
        QueueRows::Segments => queues.records.segment_rows().at(row).segment.payloads().fold(0, sum),
        _ => item_in(queues, kind, row).map_or(0, Item::data_bytes),
    }
}

/// `windows` are those of an item in flight.
pub(super) fn export_row(
    queues: &Queues,
    (kind, row): (QueueRows, u64),
    key: &Key,
    windows: Box<[Id]>,
    payloads: &mut Vec<PayloadRef>,
) -> Option<Parcel> {
    let id = |queue| queues.queue_row(queue).id;
    payloads.extend(item_in(queues, kind, row).into_iter().flat_map(Item::payloads));
    Some(match kind {
        QueueRows::Queues => {
            let slot = Slot::at(row as usize);
            Parcel::of(&(queues.queue_row(slot), queues.query_taints.of(slot), Count(queues.histories.max_bytes(slot))))
        }
        QueueRows::Groups => Parcel::of(queues.item_groups.rows().at(row)),
        // A channel without metadata cannot exist before its first item, so each item brings it.
        QueueRows::Channels => {
            let channel = Some(queues.channels.at(row)).filter(|channel| channel.meta.is_some())?;
            Parcel::of(&(id(channel.queue), channel))
        }
        QueueRows::Items => {
            let mut item = queues.items.at(row).clone();
            if let State::InFlight(lease) = &mut item.state {
                lease.windows = windows;
            }
            let channel = queues.channel_row(item.channel);
            Parcel::of(&((id(channel.queue), channel), &item, queues.extras.get(item.id)))
        }
        QueueRows::DeadLetters => {
            let letter = queues.dead_letters.at(row);
            Parcel::of(&(id(letter.queue), letter, queues.extras.get(letter.item.id)))
        }
        QueueRows::Finished => {
            let finished = queues.finished.rows().at(row);
            payloads.extend(finished.ending.output.as_ref().and_then(HasPayload::payload));
            Parcel::of(&(id(finished.queue), finished))
        }
        QueueRows::Activity => {
            let queue = Slot::at(row as usize);
            Parcel::of(&(id(queue), &queues.histories.row(queue)?.minutes))
        }
        QueueRows::History => {
            let (queue, entry) = queues.histories.at(row);
            payloads.extend(entry.payload());
            Parcel::of(&(id(queue), entry))
        }
        QueueRows::OpenRecords => {
            let OpenRecord { queue, record, .. } = queues.records.open_rows().at(row);
            payloads.extend(record.payloads());
            Parcel::of(&(id(*queue), record))
        }
        QueueRows::Segments => {
            let SegmentRow { queue, segment, .. } = queues.records.segment_rows().at(row);
            payloads.extend(segment.payloads());
            Parcel::of(&(id(*queue), segment))
        }
        QueueRows::Schedules => {
            Parcel::of(&(id(queues.schedules.rows().at(row).queue), queues.schedules.rows().at(row)))
        }
        QueueRows::IdempotencyKeys => {
            let stored = queues.idempotency_keys.rows().at(row);
            Parcel::of(&(
                id(queues.directory.created_at(stored.queue)?),
                stored,
                owner_of_row(queues, kind, row).hash(key),
            ))
        }
    })
}

pub(super) fn import_row(
    queues: &mut Queues,
    kind: QueueRows,
    parcel: &Parcel,
    shift: TimeShift,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    match kind {
        QueueRows::Queues => import_queue(queues, parcel.open(shift), cx),
        QueueRows::Groups => queues.item_groups.import(parcel.open(shift), cx),
        QueueRows::Channels => drop(import_channel(queues, parcel.open(shift))),
        QueueRows::Items => import_item(queues, parcel.open(shift), shift, limiter, cx),
        QueueRows::DeadLetters => {
            let (queue, letter, extra): (Id, DeadLetter, ItemExtra) = parcel.open(shift);
            queues.extras.change(letter.item.id, |stored| *stored = extra);
            let slot =
                queues.dead_letters.insert(DeadLetter { queue: imported_queue(&queues.queues, queue), ..letter });
            queues.link_dead_letter(slot);
        }
        QueueRows::Finished => {
            let (queue, finished): (Id, FinishedItem) = parcel.open(shift);
            let queue = imported_queue(&queues.queues, queue);
            queues.item_groups.member_moved(&finished.item, true);
            queues.finished.insert(FinishedItem { queue, ..finished });
            queues.schedule_expiry(queue, cx);
        }
        QueueRows::Activity => {
            let (queue, minutes) = parcel.open(shift);
            queues.histories.import_minutes(imported_queue(&queues.queues, queue), minutes);
        }
        QueueRows::History => {
            let (queue, entry): (Id, HistoryEntry) = parcel.open(shift);
            queues.histories.import(imported_queue(&queues.queues, queue), entry);
        }
        QueueRows::OpenRecords => {
            let (queue, record) = parcel.open(shift);
            let queue = imported_queue(&queues.queues, queue);
            queues.records.insert_open(queue, record);
            queues.schedule_record_check(queue, cx);
        }
        QueueRows::Segments => {
            let (queue, segment) = parcel.open(shift);
            let queue = imported_queue(&queues.queues, queue);
            queues.records.insert_segment(queue, segment);
            queues.schedule_record_check(queue, cx);
        }
        QueueRows::Schedules => {
            let (queue, schedule): (Id, Schedule) = parcel.open(shift);
            queues.schedules.insert(Schedule { queue: imported_queue(&queues.queues, queue), ..schedule });
        }
        QueueRows::IdempotencyKeys => {
            let (queue, key, value_hash): (Id, IdempotencyKey, Option<ValueHash>) = parcel.open(shift);
            let queue = queues.queue_row(imported_queue(&queues.queues, queue)).created;
            // The clock here may catch up with the wall clock before the period ends.
            let period = Period::of_stored_key(&key.name).filter(|_| shift.is_backward());
            let expires_ms = key.expires_ms.max(period.map_or(0, |period| period.remembered_until_ms(0)));
            let key = IdempotencyKey { queue, value_hash, expires_ms, ..key };
            let keys = &mut queues.idempotency_keys;
            if keys.rows().by_key(&key.key()).is_none_or(|old| old.expires_ms < key.expires_ms) {
                keys.rows().slot(&key.key()).into_iter().for_each(|old| keys.forget(old));
                keys.insert(key);
            }
        }
    }
}

fn imported_queue(queue_rows: &Table<QueueRow>, queue: Id) -> Slot<QueueRow> {
    queue_rows.slot(&queue).expect("both partitions have the same queues")
}

fn import_queue(
    queues: &mut Queues,
    (row, taints, Count(history_bytes)): (QueueRow, Vec<QueryTaints>, Count),
    cx: &mut Context,
) {
    let imported_operations = if cx.has(Feature::MovedOperations) { row.operations.clone() } else { Vec::new() };
    if let Some(slot) = queues.queues.slot(&row.id) {
        queues.queue_mut(slot).imported_operations = imported_operations;
        for pause in row.pauses.into_iter().filter(|pause| pause.until_ms.is_some()) {
            // As for a worker's own request, there may be too many pauses.
            let _full = set_pause(
                queues,
                slot,
                pause.kind,
                pause.query,
                |old| old.map_or(pause.until_ms, |old| Some(old.until_ms?).max(pause.until_ms)),
                cx,
            );
        }
        return;
    }
    let (sources, receipts) = (BTreeMap::new(), BTreeMap::new());
    let slot = queues.queues.insert(QueueRow {
        sweep: None,
        finished_check_ms: None,
        evicted_results: 0,
        operations: Vec::new(),
        imported_operations,
        sources,
        receipts,
        ..row
    });
    queues.link_queue(slot, cx);
    queues.query_taints.set(&mut queues.queue_states[slot], slot, taints);
    queues.set_history_bytes(slot, history_bytes, cx);
}

fn import_channel(queues: &mut Queues, (queue, channel): (Id, Channel)) -> Slot<Channel> {
    queues.channels.slot(&channel.id).unwrap_or_else(|| {
        let slot = queues.channels.insert(Channel {
            queue: imported_queue(&queues.queues, queue),
            blocked_by: None,
            limit_history: None,
            ..channel
        });
        index_channel(&queues.channels, &mut queues.queue_states, slot);
        slot
    })
}

fn import_item(
    queues: &mut Queues,
    (channel, mut item, mut extra): ((Id, Channel), Item, ItemExtra),
    shift: TimeShift,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let (channel, demand) = (import_channel(queues, channel), item.demand());
    if let Some(due_ms) = extra.due_at_ms.filter(|at_ms| item.state == State::Delayed { due_ms: shift.time(*at_ms) }) {
        item.state = State::Delayed { due_ms };
    }
    if let State::InFlight(lease) = &mut item.state {
        extra.started_ms = extra.started_ms.or_else(|| Some(lease.started_ms()));
        if cx.has(Feature::MovedCharges) && !lease.windows.is_empty() {
            extra.moved_at = cx.next_revision();
        }
        lease.expires_ms = lease.expires_ms.saturating_add(shift.legacy_ms);
        lease.timeout_ms = lease.timeout_ms.map(|at_ms| at_ms.saturating_add(shift.legacy_ms));
        let counter = queues.counter_of(channel);
        limiter.import_claim(&counter, demand.clone(), cx);
        extra.give_back_ms = limiter.import_preemption((&counter, &demand), extra.give_back_ms, cx);
    }
    queues.extras.change(item.id, |stored| *stored = extra);
    queues.item_groups.member_moved(&item, true);
    let slot = queues.insert_item(Item { channel, ..item }, cx);
    share_options(queues, slot);
    queues.update_channel(channel, limiter, cx);
}

pub(super) fn remove_row(queues: &mut Queues, kind: QueueRows, row: u64, limiter: &mut Limiter, cx: &mut Context) {
    let at = row as usize;
    match kind {
        QueueRows::Queues => {}
        QueueRows::Groups => queues.item_groups.remove_moved(Slot::at(at), cx),
        QueueRows::Channels => {
            queues.channel_mut(Slot::at(at)).meta = None;
            queues.update_channel(Slot::at(at), limiter, cx);
        }
        QueueRows::Items => {
            let Some(item) = queues.remove_item(Slot::at(at), cx) else { return };
            if matches!(item.state, State::InFlight(_)) {
                limiter.release_claim(&queues.counter_of(item.channel), &item.demand(), cx);
            }
            queues.item_groups.member_moved(&item, false);
            queues.update_channel(item.channel, limiter, cx);
        }
        QueueRows::DeadLetters => drop(queues.remove_dead_letter(Slot::at(at))),
        QueueRows::Finished => {
            let finished = queues.finished.take(queues.finished.rows().at(row).item.id);
            finished.iter().for_each(|finished| queues.item_groups.member_moved(&finished.item, false));
        }
        QueueRows::Activity => queues.histories.row_mut(Slot::at(at)).minutes.clear(),
        QueueRows::History => queues.histories.remove_row(row),
        QueueRows::OpenRecords => queues.records.remove(Unit::Open(Slot::at(at))),
        QueueRows::Segments => queues.records.remove(Unit::Sealed(Slot::at(at))),
        QueueRows::Schedules => queues.schedules.remove(Slot::at(at)),
        QueueRows::IdempotencyKeys => queues.idempotency_keys.forget(Slot::at(at)),
    }
}

impl Command {
    /// Whether a partitioned space can apply this change of a queue.
    pub(crate) fn check_definition(&self, key: &Key) -> Result<(), PartitionError> {
        let change = if let Self::ConfigureQueue(configure) = self { Some(&configure.change) } else { None };
        let of_config = |config: &QueueConfig| (config.max_items, config.max_bytes);
        let (max_items, max_bytes) = match (self, change) {
            (Self::CreateQueue(create), _) | (_, Some(QueueChange::Create(create))) => of_config(&create.config),
            (Self::UpdateQueue(update), _) | (_, Some(QueueChange::Update(update))) => of_config(&update.config),
            (Self::PatchQueue(patch), _) | (_, Some(QueueChange::Patch(patch))) => {
                (patch.max_items.flatten(), patch.max_bytes)
            }
            _ => return Ok(()),
        };
        check_size_limits("a queue", max_items.or_else(|| max_bytes.filter(|bytes| *bytes != NO_MAX_BYTES)), key)
    }

    /// Refuses the failure handlers in it that would belong to another partition. That of a task is a problem of its app, and stops no producer.
    pub(crate) fn check_handlers(&self, key: &Key) -> Result<(), PartitionError> {
        let change = if let Self::ConfigureQueue(configure) = self { Some(&configure.change) } else { None };
        let (of_queue, items, merge) = match (self, change) {
            (Self::CreateQueue(it), _) | (_, Some(QueueChange::Create(it))) => {
                (it.config.on_failure.as_ref(), &[][..], None)
            }
            (Self::UpdateQueue(it), _) | (_, Some(QueueChange::Update(it))) => {
                (it.config.on_failure.as_ref(), &[][..], None)
            }
            (Self::PatchQueue(it), _) | (_, Some(QueueChange::Patch(it))) => (it.on_failure.as_ref(), &[][..], None),
            (Self::Enqueue(it), _) => (None, &it.items[..], None),
            (Self::EnqueueMap(it), _) => (None, &it.items[..], it.merge.as_ref().map(|merge| &merge.1)),
            (Self::SetSchedule(it), _) => (None, std::slice::from_ref(&it.item), None),
            _ => return Ok(()),
        };
        items
            .iter()
            .chain(merge)
            .filter_map(|item| item.on_failure.as_deref())
            .chain(of_queue)
            .try_for_each(|it| it.check_partition(key))
    }
}

fn check_queue(queue: &QueueRow, key: &Key) -> Result<(), PartitionError> {
    let of_tasks = queue.declared.iter().flat_map(|it| it.tasks.values()).flat_map(|task| &task.settings.on_failure);
    of_tasks.chain(&queue.config.on_failure).try_for_each(|handler| handler.check_partition(key))?;
    let name = format!("the queue {:?}", queue.name);
    if queue.moved_to.is_some() {
        return Err(PartitionError::inexact("isolated queues", &format!("delete {name}, or partition another space")));
    }
    if !queue.sources.is_empty() {
        return Err(PartitionError::inexact(
            "items with a `source`",
            &format!("keep {name} in a space without partitions"),
        ));
    }
    check_size_limits(&name, queue.config.max_items.or(queue.config.max_bytes), key)
}

/// Refuses a limit on the total size of `what`.
pub(crate) fn check_size_limits(what: &str, limit: Option<u64>, key: &Key) -> Result<(), PartitionError> {
    let cure = format!("remove it, and limit the waiting items of each `{key}` with a rule");
    limit.map_or(Ok(()), |_| Err(PartitionError::inexact(&format!("`max_items` or `max_bytes` of {what}"), &cure)))
}
