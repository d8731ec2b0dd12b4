//! Copies queues to new partitions, and moves everything in them between partitions. Rows name their queue by its id on the way.
//!
//! Neither partition has waiting consumers or jobs at the start, so there are no searches, offers or purges to move.

use std::collections::BTreeMap;

use willow_model::{Id, Key, KeyValues};

use super::{
    Command, HistoryEntry, NO_MAX_BYTES, PauseKind, QueryTaints, QueueChange, QueueConfig, Queues,
    admin::pause::set_pause,
    state::{
        finished_items::FinishedItem,
        idempotency_keys::IdempotencyKey,
        item_extras::ItemExtra,
        rows::{Channel, DeadLetter, Item, QueueRow, State},
        schedules::Schedule,
    },
};
use crate::{
    Feature, WaiterId,
    context::Context,
    limiter::{Charge, Limiter},
    partition_map::ValueHash,
    table::{Row as _, Slot},
    time_shift::{Count, TimeShift},
    types::{
        item::Period,
        partition::PartitionError,
        payload::{HasPayload, PayloadRef},
        transfer::{Parcel, QueueRows, RowOwner},
    },
};

impl Queues {
    pub(crate) fn next_row(&self, kind: QueueRows, from: u64) -> Option<u64> {
        match kind {
            QueueRows::Queues => self.queues.next_used(from),
            QueueRows::Groups => self.item_groups.rows().next_used(from),
            QueueRows::Channels => self.channels.next_used(from),
            QueueRows::Items => self.items.next_used(from),
            QueueRows::DeadLetters => self.dead_letters.next_used(from),
            QueueRows::Finished => self.finished.rows().next_used(from),
            QueueRows::Activity => self.queues.next_used(from),
            QueueRows::History => self.histories.next_row(from),
            QueueRows::Schedules => self.schedules.rows().next_used(from),
            QueueRows::IdempotencyKeys => self.idempotency_keys.rows().next_used(from),
        }
    }

    pub(crate) fn owner_of_row(&self, kind: QueueRows, row: u64) -> RowOwner<'_> {
        RowOwner::Resource(match kind {
            // Workers pause their own values, and only in their partition.
            QueueRows::Queues if self.queues.at(row).pauses.iter().any(|pause| pause.until_ms.is_some()) => {
                return RowOwner::Everyone;
            }
            QueueRows::Queues => return RowOwner::Definition,
            QueueRows::Groups => &self.item_groups.rows().at(row).key_values,
            QueueRows::Channels => &self.channels.at(row).key_values,
            QueueRows::Items => &self.channel_row(self.items.at(row).channel).key_values,
            QueueRows::DeadLetters => &self.dead_letters.at(row).key_values,
            QueueRows::Finished => &self.finished.rows().at(row).key_values,
            QueueRows::Activity => return RowOwner::Partition,
            QueueRows::History => &self.histories.at(row).1.key_values,
            QueueRows::Schedules => &self.schedules.rows().at(row).item.key_values,
            QueueRows::IdempotencyKeys => {
                let key = self.idempotency_keys.rows().at(row);
                let by_item = || self.owner_of_id(key.enqueued.item, None).unwrap_or(RowOwner::Everyone);
                return key.value_hash.map_or_else(by_item, RowOwner::Value);
            }
        })
    }

    /// The owner of the channel, schedule, item or group with this id. The history of `queue` is searched, too.
    pub(crate) fn owner_of_id(&self, id: Id, queue: Option<Id>) -> Option<RowOwner<'_>> {
        let found = self
            .find_anywhere(id)
            .map(|(_, key_values, _)| key_values)
            .or_else(|| Some(&self.channels.by_key(&id)?.key_values))
            .or_else(|| Some(&self.schedules.rows().by_key(&id)?.item.key_values))
            .or_else(|| Some(&self.item_groups.by_id(id)?.key_values))
            .or_else(|| Some(&self.histories.entry_of(self.queues.slot(&queue?)?, id)?.key_values));
        found.map(RowOwner::Resource)
    }

    /// The item in a row, if it has one.
    fn item_in(&self, kind: QueueRows, row: u64) -> Option<&Item> {
        match kind {
            QueueRows::Items => Some(self.items.at(row)),
            QueueRows::DeadLetters => Some(&self.dead_letters.at(row).item),
            QueueRows::Finished => Some(&self.finished.rows().at(row).item),
            _ => None,
        }
    }

    pub(crate) fn data_bytes_in(&self, kind: QueueRows, row: u64) -> u64 {
        self.item_in(kind, row).map_or(0, Item::data_bytes)
    }

    /// The key values of a channel, and the number of its items.
    pub(crate) fn backlog_in(&self, row: u64) -> (&KeyValues, usize) {
        (&self.channels.at(row).key_values, self.channels.at(row).items())
    }

    /// Whether a dequeue may get something. `None` if there is no such queue.
    pub(crate) fn may_deliver(&self, queue: Id) -> Option<bool> {
        let slot = self.queues.slot(&queue)?;
        Some(!self.queue_row(slot).paused_whole(PauseKind::Dequeue) && self.state(slot).pools.has_candidates())
    }

    pub(crate) fn any_consumer(&self) -> Option<WaiterId> {
        self.consumers.next_used(0).map(|row| self.consumers.at(row).waiter)
    }

    /// Whether a partitioned space can have this row.
    pub(crate) fn check_row(&self, kind: QueueRows, row: u64, key: &Key) -> Result<(), PartitionError> {
        let owner = self.owner_of_row(kind, row);
        let name = match kind {
            QueueRows::Queues => return check_queue(self.queues.at(row), key),
            QueueRows::Groups => Some("item group"),
            QueueRows::Channels => Some("channel"),
            QueueRows::DeadLetters => Some("dead letter"),
            QueueRows::Schedules => Some("schedule"),
            _ => None,
        };
        if let (Some(name), RowOwner::Resource(key_values)) = (name, owner)
            && key_values.get_encoded(key).is_none()
        {
            return Err(PartitionError::key_missing(key, name, key_values));
        }
        let Some(item) = self.item_in(kind, row) else { return Ok(()) };
        let tied = item.dependencies().iter().copied().chain(item.membership().map(|member| member.group));
        if tied.filter_map(|id| self.owner_of_id(id, None)).any(|other| other.hash(key) != owner.hash(key)) {
            return Err(PartitionError::across_values(
                key,
                &format!("the item {}, its group and its dependencies", item.id),
            ));
        }
        Ok(())
    }

    pub(crate) fn charge_of_item(&self, row: u64) -> Option<Charge<'_>> {
        self.charge_of(Slot::at(row as usize))
    }

    /// `windows` are those of an item in flight.
    pub(crate) fn export_row(
        &self,
        (kind, row): (QueueRows, u64),
        key: &Key,
        windows: Box<[Id]>,
        payloads: &mut Vec<PayloadRef>,
    ) -> Option<Parcel> {
        let id = |queue| self.queue_row(queue).id;
        payloads.extend(self.item_in(kind, row).into_iter().flat_map(Item::payloads));
        Some(match kind {
            QueueRows::Queues => {
                let slot = Slot::at(row as usize);
                Parcel::of(&(self.queue_row(slot), self.query_taints.of(slot), Count(self.histories.max_bytes(slot))))
            }
            QueueRows::Groups => Parcel::of(self.item_groups.rows().at(row)),
            // A channel without metadata cannot exist before its first item, so each item brings it.
            QueueRows::Channels => {
                let channel = Some(self.channels.at(row)).filter(|channel| channel.meta.is_some())?;
                Parcel::of(&(id(channel.queue), channel))
            }
            QueueRows::Items => {
                let mut item = self.items.at(row).clone();
                if let State::InFlight(lease) = &mut item.state {
                    lease.windows = windows;
                }
                let channel = self.channel_row(item.channel);
                Parcel::of(&((id(channel.queue), channel), &item, self.extras.get(item.id)))
            }
            QueueRows::DeadLetters => {
                let letter = self.dead_letters.at(row);
                Parcel::of(&(id(letter.queue), letter, self.extras.get(letter.item.id)))
            }
            QueueRows::Finished => {
                let finished = self.finished.rows().at(row);
                payloads.extend(finished.ending.output.as_ref().and_then(HasPayload::payload));
                Parcel::of(&(id(finished.queue), finished))
            }
            QueueRows::Activity => {
                let queue = Slot::at(row as usize);
                Parcel::of(&(id(queue), &self.histories.row(queue)?.minutes))
            }
            QueueRows::History => {
                let (queue, entry) = self.histories.at(row);
                payloads.extend(entry.payload());
                Parcel::of(&(id(queue), entry))
            }
            QueueRows::Schedules => {
                Parcel::of(&(id(self.schedules.rows().at(row).queue), self.schedules.rows().at(row)))
            }
            QueueRows::IdempotencyKeys => {
                let stored = self.idempotency_keys.rows().at(row);
                Parcel::of(&(
                    id(self.directory.created_at(stored.queue)?),
                    stored,
                    self.owner_of_row(kind, row).hash(key),
                ))
            }
        })
    }

    pub(crate) fn import_row(
        &mut self,
        kind: QueueRows,
        parcel: &Parcel,
        shift: TimeShift,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        match kind {
            QueueRows::Queues => self.import_queue(parcel.open(shift), cx),
            QueueRows::Groups => self.item_groups.import(parcel.open(shift), cx),
            QueueRows::Channels => drop(self.import_channel(parcel.open(shift))),
            QueueRows::Items => self.import_item(parcel.open(shift), shift, limiter, cx),
            QueueRows::DeadLetters => {
                let (queue, letter, extra): (Id, DeadLetter, ItemExtra) = parcel.open(shift);
                self.extras.change(letter.item.id, |stored| *stored = extra);
                let slot = self.dead_letters.insert(DeadLetter { queue: self.imported_queue(queue), ..letter });
                self.link_dead_letter(slot);
            }
            QueueRows::Finished => {
                let (queue, finished): (Id, FinishedItem) = parcel.open(shift);
                let queue = self.imported_queue(queue);
                self.item_groups.member_moved(&finished.item, true);
                self.finished.insert(FinishedItem { queue, ..finished });
                self.schedule_expiry(queue, cx);
            }
            QueueRows::Activity => {
                let (queue, minutes) = parcel.open(shift);
                self.histories.import_minutes(self.imported_queue(queue), minutes);
            }
            QueueRows::History => {
                let (queue, entry): (Id, HistoryEntry) = parcel.open(shift);
                self.histories.import(self.imported_queue(queue), entry);
            }
            QueueRows::Schedules => {
                let (queue, schedule): (Id, Schedule) = parcel.open(shift);
                self.schedules.insert(Schedule { queue: self.imported_queue(queue), ..schedule });
            }
            QueueRows::IdempotencyKeys => {
                let (queue, key, value_hash): (Id, IdempotencyKey, Option<ValueHash>) = parcel.open(shift);
                let queue = self.queue_row(self.imported_queue(queue)).created;
                // The clock here may catch up with the wall clock before the period ends.
                let period = Period::of_stored_key(&key.name).filter(|_| shift.is_backward());
                let expires_ms = key.expires_ms.max(period.map_or(0, |period| period.remembered_until_ms(0)));
                let key = IdempotencyKey { queue, value_hash, expires_ms, ..key };
                let keys = &mut self.idempotency_keys;
                if keys.rows().by_key(&key.key()).is_none_or(|old| old.expires_ms < key.expires_ms) {
                    keys.rows().slot(&key.key()).into_iter().for_each(|old| keys.forget(old));
                    keys.insert(key);
                }
            }
        }
    }

    fn imported_queue(&self, queue: Id) -> Slot<QueueRow> {
        self.queues.slot(&queue).expect("both partitions have the same queues")
    }

    fn import_queue(
        &mut self,
        (row, taints, Count(history_bytes)): (QueueRow, Vec<QueryTaints>, Count),
        cx: &mut Context,
    ) {
        if let Some(slot) = self.queues.slot(&row.id) {
            for pause in row.pauses.into_iter().filter(|pause| pause.until_ms.is_some()) {
                // As for a worker's own request, there may be too many pauses.
                let _full = set_pause(
                    self,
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
        let slot = self.queues.insert(QueueRow {
            sweep: None,
            finished_check_ms: None,
            evicted_results: 0,
            sources,
            receipts,
            ..row
        });
        self.link_queue(slot, cx);
        self.query_taints.set(&mut self.queue_states[slot], slot, taints);
        self.set_history_bytes(slot, history_bytes, cx);
    }

    fn import_channel(&mut self, (queue, channel): (Id, Channel)) -> Slot<Channel> {
        self.channels.slot(&channel.id).unwrap_or_else(|| {
            let slot = self.channels.insert(Channel {
                queue: self.imported_queue(queue),
                blocked_by: None,
                limit_history: None,
                ..channel
            });
            self.index_channel(slot);
            slot
        })
    }

    fn import_item(
        &mut self,
        (channel, mut item, mut extra): ((Id, Channel), Item, ItemExtra),
        shift: TimeShift,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let (channel, demand) = (self.import_channel(channel), item.demand());
        if let Some(due_ms) =
            extra.due_at_ms.filter(|at_ms| item.state == State::Delayed { due_ms: shift.time(*at_ms) })
        {
            item.state = State::Delayed { due_ms };
        }
        if let State::InFlight(lease) = &mut item.state {
            (extra.started_ms, extra.give_back_ms) = (extra.started_ms.or_else(|| Some(lease.started_ms())), None);
            if cx.has(Feature::MovedCharges) && !lease.windows.is_empty() {
                extra.moved_at = cx.next_revision();
            }
            lease.expires_ms = lease.expires_ms.saturating_add(shift.legacy_ms);
            lease.timeout_ms = lease.timeout_ms.map(|at_ms| at_ms.saturating_add(shift.legacy_ms));
            limiter.import_claim(&self.counter_of(channel), demand, cx);
        }
        self.extras.change(item.id, |stored| *stored = extra);
        self.item_groups.member_moved(&item, true);
        let slot = self.insert_item(Item { channel, ..item }, cx);
        self.share_options(slot);
        self.update_channel(channel, limiter, cx);
    }

    pub(crate) fn remove_row(&mut self, kind: QueueRows, row: u64, limiter: &mut Limiter, cx: &mut Context) {
        let at = row as usize;
        match kind {
            QueueRows::Queues => {}
            QueueRows::Groups => self.item_groups.remove_moved(Slot::at(at), cx),
            QueueRows::Channels => {
                self.channel_mut(Slot::at(at)).meta = None;
                self.update_channel(Slot::at(at), limiter, cx);
            }
            QueueRows::Items => {
                let Some(item) = self.remove_item(Slot::at(at), cx) else { return };
                if matches!(item.state, State::InFlight(_)) {
                    limiter.release_claim(&self.counter_of(item.channel), &item.demand(), cx);
                }
                self.item_groups.member_moved(&item, false);
                self.update_channel(item.channel, limiter, cx);
            }
            QueueRows::DeadLetters => drop(self.remove_dead_letter(Slot::at(at))),
            QueueRows::Finished => {
                let finished = self.finished.take(self.finished.rows().at(row).item.id);
                finished.iter().for_each(|finished| self.item_groups.member_moved(&finished.item, false));
            }
            QueueRows::Activity => self.histories.row_mut(Slot::at(at)).minutes.clear(),
            QueueRows::History => self.histories.remove_row(row),
            QueueRows::Schedules => self.schedules.remove(Slot::at(at)),
            QueueRows::IdempotencyKeys => self.idempotency_keys.forget(Slot::at(at)),
        }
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
}

fn check_queue(queue: &QueueRow, key: &Key) -> Result<(), PartitionError> {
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
