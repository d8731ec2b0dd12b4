//! The methods by which the rest of the core uses the queues. Most only forward to a function, which has the documentation.
//!
//! The modules of the Queue call those functions directly, so that their imports show what they depend on.

use willow_model::{Id, Key, KeyValues, Kind};
use willow_query::{Facets, Filter};

use super::{
    ChannelView, Delivery, Dequeue, Error, Extend, Queues, SetSchedule, Settle, Settled, WantedSegment,
    admin::{change_item, resume, set_schedule, supply_segment},
    commands::{await_result, dequeue},
    dispatch::{consumers, expired_turns, lapsed_claims, owners_first, serve, turns::FairKey},
    item_groups::{rows::ItemGroup, tasks},
    job, moved,
    reads::{
        demand::{self, WorkerDemand},
        facets, lookup, lookup_items, needs, settings,
        view::queue_view,
    },
    rebuild, retry,
    state::{
        changed_items,
        dependencies::dependents,
        finished_items, item_deadlines,
        rows::{Consumer, Item, LostDeliveries, QueueRow, ResultWait},
        schedules::DueSchedule,
        waiting_items,
    },
    tables, transfer,
};
use crate::{
    Context, LogVersion, Refusal, Reply, SpaceNumber, WaiterId,
    access::Reach,
    answer::Lookup,
    context::{changes::NewChanges, timer::Timer},
    ids::{Selector, id_of},
    limiter::{Charge, Demand, LimitNeed, Limiter, state::rows::Rule},
    paging::{
        facets::{FacetRead, FindFacets},
        indexed::Indexed,
    },
    partition_map::HashRange,
    table::{Slot, Snapshot},
    time_shift::TimeShift,
    types::{
        chain::{AwaitedItem, Need, Party},
        item_group::ItemGroupView,
        journal::SettingsSnapshot,
        partition::PartitionError,
        payload::PayloadRef,
        queue::{BulkProgress, QueueView},
        queue_outcome::Delivered,
        transfer::{Parcel, QueueRows, RowOwner},
    },
};

impl Queues {
    /// Tables with their snapshot tags.
    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        let (fair_keys, fair_caches) = self.fair_keys.tables();
        let (histories, history_parts) = self.histories.tables();
        let (record_books, open_records, segments) = self.records.tables();
        vec![
            (tables::QUEUES, &mut self.queues),
            (tables::CHANNELS, &mut self.channels),
            (tables::ITEMS, &mut self.items),
            (tables::CONSUMERS, &mut self.consumers),
            (tables::DEAD_LETTERS, &mut self.dead_letters),
            (tables::IDEMPOTENCY_KEYS, self.idempotency_keys.table()),
            (tables::CURSORS, &mut self.cursors.rows),
            (37, self.blocked_sets.table()),
            (38, self.offers.table()),
            (39, &mut self.match_caches),
            (40, self.background_searches.table()),
            (tables::LOST_DELIVERIES, &mut self.lost_deliveries),
            (tables::ITEM_EXTRAS, self.extras.table()),
            (tables::FAIR_KEYS, fair_keys),
            (44, fair_caches),
            (tables::SCHEDULES, self.schedules.table()),
            (tables::HISTORIES, histories),
            (tables::HISTORY_PARTS, history_parts),
            (tables::QUERY_TAINTS, self.query_taints.table()),
            (49, &mut self.result_waits),
            (tables::FINISHED_ITEMS, self.finished.table()),
            (tables::ENDED_DEPENDENCIES, self.dependents.table()),
            (62, self.item_groups.table()),
            (tables::RECORD_BOOKS, record_books),
            (tables::OPEN_RECORDS, open_records),
            (tables::SEGMENTS, segments),
            (tables::METERS, self.meters.table()),
        ]
    }

    /// The number of items, channels, dead letters and finished items, and the bytes of data in items and dead letters.
    pub(crate) fn size(&self) -> (usize, u64) {
        (self.items.len() + self.channels.len() + self.dead_letters.len() + self.finished.rows().len(), self.data_bytes)
    }

    /// The bytes of all records, on disk or still open.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.records.bytes()
    }

    pub(crate) fn has_expendable_records(&self) -> bool {
        self.records.has_expendable()
    }

    pub(crate) fn wanted_by_operation(&self, queue: Slot<QueueRow>) -> Option<WantedSegment> {
        supply_segment::wanted_by_operation(self, queue)
    }

    pub(crate) fn wanted_by_transfer(&self, key: &Key, range: HashRange) -> Option<WantedSegment> {
        supply_segment::wanted_by_transfer(self, key, range)
    }

    pub(crate) fn operation(&self, queue: &Selector, id: Id) -> Option<BulkProgress> {
        self.queue_row(self.find_queue(queue)?).operation(id)
    }

    /// The bulk operations that have ended in a job since the last call, with their final counts.
    pub(crate) fn take_completed_operations(&mut self) -> Vec<(Id, u64)> {
        std::mem::take(&mut self.completed_operations)
    }

    /// The id of the channel with these key values, whether it exists or not.
    pub(crate) fn channel_id(queue: &Selector, key_values: &KeyValues) -> Id {
        Id::derive(Kind::Channel, Some(id_of(queue)), key_values.as_bytes())
    }

    /// Whether any client has declared a wait for a result.
    pub(crate) fn has_result_waits(&self) -> bool {
        !self.result_waits.is_empty()
    }

    pub(crate) fn worker_demand<'a>(&'a self, limiter: &'a Limiter, cx: &'a Context, now_ms: u64) -> WorkerDemand<'a> {
        demand::worker_demand(self, limiter, &cx.callers, now_ms)
    }

    pub(crate) fn has_backlog(&self) -> bool {
        demand::has_backlog(&self.queues, &self.queue_states)
    }

    pub(crate) fn facets_of_queues(
        &self,
        find: &FindFacets,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Option<Facets> {
        facets::facets_of_queues(self, find, read, lookup)
    }

    pub(crate) fn facets_of_channels(
        &self,
        find: &FindFacets,
        queue: &Selector,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Result<Option<Facets>, Refusal> {
        facets::facets_of_channels(self, find, queue, read, lookup)
    }

    pub(crate) fn facets_of_dead_letters(
        &self,
        find: &FindFacets,
        queue: &Selector,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Result<Option<Facets>, Refusal> {
        facets::facets_of_dead_letters(self, find, queue, read, lookup)
    }

    pub(crate) fn collection(&self) -> Indexed<'_, impl Fn(u32) -> QueueView> {
        lookup::collection(self)
    }

    pub(crate) fn facets_of_items(
        &self,
        find: &FindFacets,
        queue: &Selector,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Result<Option<Facets>, Refusal> {
        lookup_items::facets::facets_of_items(self, find, queue, read, lookup)
    }

    pub(crate) fn check_item(&self, queue: &Selector, item: Id) -> Result<(), Refusal> {
        needs::check_item(self, queue, item)
    }

    pub(crate) fn needs_of(&self, item: Id, limiter: &Limiter, now_ms: u64) -> Option<(Vec<Need<LimitNeed>>, usize)> {
        needs::needs_of(self, item, limiter, now_ms)
    }

    pub(crate) fn awaited_by(&self, waiter: WaiterId) -> Option<AwaitedItem> {
        needs::awaited_by(self, waiter)
    }

    pub(crate) fn counted(&self, item: Id) -> Option<(Id, Demand)> {
        needs::counted(self, item)
    }

    pub(crate) fn items_under(&self, counter: &KeyValues, unit: Option<&str>) -> impl Iterator<Item = Id> {
        needs::items_under(&self.channels, &self.items, counter, unit)
    }

    pub(crate) fn worker_of(&self, item: Id, now_ms: u64) -> Option<Party> {
        needs::worker_of(self, item, now_ms)
    }

    pub(crate) fn check_is_here(&self, queue: &Selector) -> Result<(), Refusal> {
        settings::check_is_here(self, queue)
    }

    pub(crate) fn find_settings(&self, queue: &Selector) -> Option<SettingsSnapshot> {
        settings::find_settings(self, queue)
    }

    pub(crate) fn find_query_taints(&self, queue: &Selector, filter: &Filter) -> Option<SettingsSnapshot> {
        settings::find_query_taints(self, queue, filter)
    }

    pub(crate) fn find_channel(&self, queue: &Selector, channel: Id) -> Option<SettingsSnapshot> {
        settings::find_channel(self, queue, channel)
    }

    pub(crate) fn find_schedule(&self, queue: &Selector, key_values: &KeyValues) -> Option<SettingsSnapshot> {
        settings::find_schedule(self, queue, key_values)
    }

    pub(crate) fn has_same_schedule(&self, set: &SetSchedule) -> bool {
        set_schedule::has_same_schedule(self, set)
    }

    /// Whether the wall clock has reached the `due_at` of an item.
    pub(crate) fn has_due_at(&self, wall_ms: u64) -> bool {
        self.extras.first_due_at(wall_ms).is_some()
    }

    pub(crate) fn release_due_item(&mut self, wall_ms: u64, limiter: &mut Limiter, cx: &mut Context) -> bool {
        change_item::release_due_item(self, wall_ms, limiter, cx)
    }

    pub(crate) fn continue_maps(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        super::item_groups::merges::continue_maps(self, limiter, cx)
    }

    pub(crate) fn end_due_pause(&mut self, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        resume::end_due_pause(self, slot, limiter, cx)
    }

    pub(crate) fn cancel_result_wait(&mut self, waiter: WaiterId, why: &Refusal, cx: &mut Context) {
        await_result::cancel_result_wait(&mut self.result_waits, waiter, why, cx)
    }

    pub(crate) fn result_wait_expired(&mut self, slot: Slot<ResultWait>, cx: &mut Context) {
        await_result::result_wait_expired(&mut self.result_waits, slot, cx)
    }

    pub(crate) fn caller_is_back(&mut self, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        dequeue::caller_is_back(self, waiter, limiter, cx)
    }

    pub(crate) fn changed_wait(
        &self,
        waiter: WaiterId,
        retry: Dequeue,
        version: LogVersion,
    ) -> Result<Option<Dequeue>, Error> {
        dequeue::changed_wait(self, waiter, retry, version)
    }

    pub(crate) fn change_wait(&mut self, waiter: WaiterId, wanted: Dequeue) {
        dequeue::change_wait(&mut self.consumers, waiter, wanted)
    }

    pub(crate) fn deadline_of(&mut self, waiter: WaiterId) -> Option<(&mut u64, Timer)> {
        dequeue::deadline_of(&mut self.consumers, waiter)
    }

    pub(crate) fn wait_expired(&mut self, slot: Slot<Consumer>, cx: &mut Context) {
        dequeue::wait_expired(self, slot, cx)
    }

    pub(crate) fn return_lost_deliveries(
        &mut self,
        deliveries: &[Delivered],
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> bool {
        dequeue::return_lost_deliveries(self, deliveries, limiter, cx)
    }

    pub(crate) fn continue_returning(&mut self, slot: Slot<LostDeliveries>, limiter: &mut Limiter, cx: &mut Context) {
        dequeue::continue_returning(self, slot, limiter, cx)
    }

    pub(crate) fn continue_group_task(&mut self, slot: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
        tasks::continue_group_task(self, slot, limiter, cx)
    }

    pub(crate) fn group_now(&self, key_values: &KeyValues, now_ms: u64) -> Option<ItemGroupView> {
        Some(self.item_groups.find(key_values).ok()?.1.view(Vec::new(), now_ms))
    }

    pub(crate) fn delete_groups(&mut self, cx: &mut Context) {
        tasks::delete_groups(self, cx)
    }

    pub(crate) fn expire_group(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        tasks::expire_group(self, slot, cx)
    }

    pub(crate) fn is_waiting(&self, waiter: WaiterId) -> bool {
        self.consumers.slot(&waiter).is_some()
    }

    pub(crate) fn is_consumer_of(&self, waiter: WaiterId, queue: Id) -> bool {
        self.consumers.by_key(&waiter).is_some_and(|consumer| self.queue_row(consumer.queue).id == queue)
    }

    /// The number of idempotency keys of all queues.
    pub(crate) fn key_count(&self) -> usize {
        self.idempotency_keys.len()
    }

    /// The remaining lease after an extension, in ms.
    ///
    /// # Errors
    /// [`Error::StaleLease`] if the lease has ended since.
    pub(crate) fn left_of_extended(&self, extend: &Extend, cx: &Context) -> Result<u64, Error> {
        retry::lease_left(self, &extend.queue, &extend.delivered, cx)
    }

    /// The current state of a queue that a command created or changed.
    ///
    /// # Errors
    /// [`Error::NoSuchQueue`] if the queue has been deleted since.
    pub(crate) fn queue_now(&self, queue: Id) -> Result<QueueView, Error> {
        self.queues.slot(&queue).map(|slot| queue_view(self, slot)).ok_or(Error::NoSuchQueue)
    }

    pub(crate) fn data_bytes_in(&self, kind: QueueRows, row: u64) -> u64 {
        transfer::data_bytes_in(self, kind, row)
    }

    /// The key values of a channel, and the number of its items.
    pub(crate) fn backlog_in(&self, row: u64) -> (&KeyValues, usize) {
        (&self.channels.at(row).key_values, self.channels.at(row).items())
    }

    pub(crate) fn any_consumer(&self) -> Option<WaiterId> {
        self.consumers.next_used(0).map(|row| self.consumers.at(row).waiter)
    }

    pub(crate) fn charge_of_item(&self, row: u64) -> Option<Charge<'_>> {
        self.charge_of(Slot::at(row as usize))
    }

    pub(crate) fn caller_leaves(&mut self, waiter: WaiterId) {
        consumers::caller_leaves(self, waiter)
    }

    pub(crate) fn note_cut_wait(&mut self, waiter: WaiterId, cx: &mut Context) {
        consumers::note_cut_wait(self, waiter, cx)
    }

    pub(crate) fn end_wait(&mut self, waiter: WaiterId, reply: Reply, cx: &mut Context) {
        consumers::end_wait(self, waiter, reply, cx)
    }

    pub(crate) fn check_fair_key(&mut self, slot: Slot<FairKey>, cx: &mut Context) {
        self.fair_keys.check(&mut self.queue_states, slot, cx)
    }

    pub(crate) fn check_claims(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        lapsed_claims::check_claims(self, limiter, cx)
    }

    pub(crate) fn put_owner_ahead(&mut self, of: &[KeyValues], limiter: &mut Limiter, cx: &mut Context) -> bool {
        owners_first::put_owner_ahead(self, of, limiter, cx)
    }

    pub(crate) fn serve_consumers(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        serve::serve_consumers(self, limiter, cx)
    }

    pub(crate) fn continue_job(&mut self, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        job::continue_job(self, slot, limiter, cx)
    }

    pub(crate) fn moved_to(&self, queue: impl FnOnce() -> Option<Id>) -> Option<SpaceNumber> {
        moved::moved_to(&self.queues, &self.directory, queue)
    }

    pub(crate) fn move_queue(&mut self, name: &str, to: SpaceNumber, limiter: &mut Limiter, cx: &mut Context) {
        moved::move_queue(self, name, to, limiter, cx)
    }

    pub(crate) fn free_name(&mut self, queue: Id, moved_to: SpaceNumber, cx: &mut Context) {
        moved::free_name(self, queue, moved_to, cx)
    }

    pub(crate) fn renumber_moved(&mut self, new: impl Fn(SpaceNumber) -> SpaceNumber) -> Vec<Box<str>> {
        moved::renumber(&mut self.queues, new)
    }

    pub(crate) fn moved(&self) -> impl Iterator<Item = (Id, SpaceNumber)> {
        moved::moved_queues(&self.queues, &self.directory)
    }

    pub(crate) fn delete_all_but(&mut self, kept: Id, limiter: &mut Limiter, cx: &mut Context) {
        moved::delete_all_but(self, kept, limiter, cx)
    }

    pub(crate) fn rows_of(&self, name: &str) -> usize {
        moved::rows_of(self, name)
    }

    pub(crate) fn rebuild(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        rebuild::rebuild(self, limiter, cx)
    }

    pub(crate) fn running(&self, deliveries: &[Delivered], cx: &Context) -> Vec<Delivery> {
        retry::running_deliveries(self, deliveries, cx)
    }

    pub(crate) fn is_outside(&self, item: Id, reach: &Reach) -> bool {
        retry::is_outside(self, item, reach)
    }

    pub(crate) fn settled_now(
        &self,
        results: Vec<Result<Settled, Error>>,
        settle: &Settle,
        cx: &Context,
    ) -> Vec<Result<Settled, Error>> {
        retry::settled_now(self, results, settle, cx)
    }

    pub(crate) fn channel_now(&self, queue: &Selector, channel: Id, cx: &Context) -> Option<ChannelView> {
        retry::channel_now(self, queue, channel, cx)
    }

    pub(crate) fn next_row(&self, kind: QueueRows, from: u64) -> Option<u64> {
        transfer::next_row(self, kind, from)
    }

    pub(crate) fn owner_of_id(&self, id: Id, queue: Option<Id>) -> Option<RowOwner<'_>> {
        transfer::owner_of_id(self, id, queue)
    }

    pub(crate) fn owner_of_row(&self, kind: QueueRows, row: u64) -> RowOwner<'_> {
        transfer::owner_of_row(self, kind, row)
    }

    pub(crate) fn may_deliver(&self, queue: Id) -> Option<bool> {
        transfer::may_deliver(&self.queues, &self.queue_states, queue)
    }

    pub(crate) fn claimed_items(&self) -> crate::limiter::NextItem<'_> {
        super::dispatch::further_items::FurtherItems::with_busy_workers(self, None).by_claim()
    }

    pub(crate) fn awaits_poll(
        &self,
        queue: Id,
        poll: &Dequeue,
        limiter: &Limiter,
        now_ms: u64,
    ) -> Option<crate::types::dequeue::AwaitedPoll> {
        super::dispatch::polls::awaits_poll(self, (self.queues.slot(&queue)?, poll), limiter, now_ms)
    }

    pub(crate) fn check_row(&self, kind: QueueRows, row: u64, key: &Key) -> Result<(), PartitionError> {
        transfer::check_row(self, kind, row, key)
    }

    pub(crate) fn export_row(
        &self,
        (kind, row): (QueueRows, u64),
        key: &Key,
        windows: Box<[Id]>,
        payloads: &mut Vec<PayloadRef>,
    ) -> Option<Parcel> {
        transfer::export_row(self, (kind, row), key, windows, payloads)
    }

    pub(crate) fn import_row(
        &mut self,
        kind: QueueRows,
        parcel: &Parcel,
        shift: TimeShift,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        transfer::import_row(self, kind, parcel, shift, limiter, cx)
    }

    pub(crate) fn remove_row(&mut self, kind: QueueRows, row: u64, limiter: &mut Limiter, cx: &mut Context) {
        transfer::remove_row(self, kind, row, limiter, cx)
    }

    /// The items that have changed since the last call.
    pub(crate) fn changes(&mut self) -> &mut NewChanges {
        &mut self.changes
    }

    /// Frees memory for other spaces.
    pub(crate) fn free_history(&mut self, bytes: usize) {
        self.histories.free(bytes);
    }

    pub(crate) fn row_and_age(&self, queue: &Selector) -> Result<(u32, u64), Refusal> {
        changed_items::row_and_age(self, queue)
    }

    pub(crate) fn lease_expired(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        item_deadlines::lease_expired(self, slot, limiter, cx)
    }

    pub(crate) fn item_due(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        item_deadlines::item_due(self, slot, limiter, cx)
    }

    pub(crate) fn item_expired(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        expired_turns::pass_on_turns(self, slot, limiter, cx);
        item_deadlines::item_expired(self, slot, limiter, cx)
    }

    pub(crate) fn due(&self, space: SpaceNumber, now_ms: u64) -> impl Iterator<Item = DueSchedule> {
        self.schedules.due_schedules(&self.queues, space, now_ms)
    }

    pub(crate) fn count_waiting_items(&self, rule: Slot<Rule>, limiter: &mut Limiter, cx: &mut Context) {
        waiting_items::count_waiting_items(&self.queues, &self.channels, rule, limiter, cx)
    }

    pub(crate) fn continue_notifying(&mut self, cx: &mut Context) {
        dependents::continue_notifying(self, cx)
    }

    pub(crate) fn cut_ties(&mut self, cx: &mut Context) {
        dependents::cut_ties(self, cx)
    }

    pub(crate) fn expire_finished(&mut self, queue: Slot<QueueRow>, cx: &mut Context) {
        finished_items::expire_finished(self, queue, cx)
    }
}
