//! The methods by which the rest of the core uses the queues. Most only forward to a function, which has the documentation.
//!
//! The modules of the Queue call those functions directly, so that their imports show what they depend on.

use willow_model::{Id, KeyValues, Kind};
use willow_query::{Facets, Filter};

use super::{
    Queues, SetSchedule,
    admin::{change_item, resume},
    commands::{await_result, dequeue},
    item_groups::{rows::ItemGroup, tasks},
    reads::{
        demand::{self, WorkerDemand},
        facets, lookup, lookup_items, needs, settings,
    },
    state::rows::{Consumer, LostDeliveries, QueueRow, ResultWait},
    tables,
};
use crate::{
    Context, Refusal, WaiterId,
    answer::Lookup,
    ids::{Selector, id_of},
    limiter::{Demand, LimitNeed, Limiter},
    paging::{
        facets::{FacetRead, FindFacets},
        indexed::Indexed,
    },
    table::{Slot, Snapshot},
    types::{
        chain::{AwaitedItem, Need, Party},
        journal::SettingsSnapshot,
        queue::QueueView,
        queue_outcome::Delivered,
    },
};

impl Queues {
    /// Tables with their snapshot tags.
    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        let (fair_keys, fair_caches) = self.fair_keys.tables();
        let (histories, history_parts) = self.histories.tables();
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
        ]
    }

    /// The number of items, channels, dead letters and finished items, and the bytes of data in items and dead letters.
    pub(crate) fn size(&self) -> (usize, u64) {
        (self.items.len() + self.channels.len() + self.dead_letters.len() + self.finished.rows().len(), self.data_bytes)
    }

    /// The id of the channel with these key values, whether it exists or not.
    pub(crate) fn channel_id(queue: &Selector, key_values: &KeyValues) -> Id {
        Id::derive(Kind::Channel, Some(id_of(queue)), key_values.as_bytes())
    }

    /// Whether any client has declared a wait for a result.
    pub(crate) fn has_result_waits(&self) -> bool {
        !self.result_waits.is_empty()
    }

    pub(crate) fn worker_demand(&self, now_ms: u64) -> WorkerDemand<'_> {
        demand::worker_demand(self, now_ms)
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
        settings::has_same_schedule(self, set)
    }

    /// Whether the wall clock has reached the `due_at` of an item.
    pub(crate) fn has_due_at(&self, wall_ms: u64) -> bool {
        self.extras.first_due_at(wall_ms).is_some()
    }

    pub(crate) fn release_due_item(&mut self, wall_ms: u64, limiter: &mut Limiter, cx: &mut Context) -> bool {
        change_item::release_due_item(self, wall_ms, limiter, cx)
    }

    pub(crate) fn end_due_pause(&mut self, slot: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        resume::end_due_pause(self, slot, limiter, cx)
    }

    pub(crate) fn cancel_result_wait(&mut self, waiter: WaiterId, cx: &mut Context) {
        await_result::cancel_result_wait(&mut self.result_waits, waiter, cx)
    }

    pub(crate) fn result_wait_expired(&mut self, slot: Slot<ResultWait>, cx: &mut Context) {
        await_result::result_wait_expired(&mut self.result_waits, slot, cx)
    }

    pub(crate) fn caller_is_back(&mut self, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        dequeue::caller_is_back(self, waiter, limiter, cx)
    }

    pub(crate) fn wait_expired(&mut self, slot: Slot<Consumer>, cx: &mut Context) {
        dequeue::wait_expired(self, slot, cx)
    }

    pub(crate) fn return_lost_deliveries(&mut self, deliveries: &[Delivered], limiter: &mut Limiter, cx: &mut Context) {
        dequeue::return_lost_deliveries(self, deliveries, limiter, cx)
    }

    pub(crate) fn continue_returning(&mut self, slot: Slot<LostDeliveries>, limiter: &mut Limiter, cx: &mut Context) {
        dequeue::continue_returning(self, slot, limiter, cx)
    }

    pub(crate) fn continue_group_task(&mut self, slot: Slot<ItemGroup>, limiter: &mut Limiter, cx: &mut Context) {
        tasks::continue_group_task(self, slot, limiter, cx)
    }

    pub(crate) fn delete_groups(&mut self, cx: &mut Context) {
        tasks::delete_groups(self, cx)
    }

    pub(crate) fn expire_group(&mut self, slot: Slot<ItemGroup>, cx: &mut Context) {
        tasks::expire_group(self, slot, cx)
    }
}
