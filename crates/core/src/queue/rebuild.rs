//! Rebuilds everything that is derived, after the rows of a snapshot were restored.

use std::sync::Arc;

use willow_model::Value;

use super::{
    commands::await_result::link_result_wait,
    state::{
        channel::metadata_key,
        rows::{BlockedBy, Channel, Item},
    },
};
use crate::{
    Context,
    context::{jobs::Job, timer::Timer},
    limiter::Limiter,
    queue::Queues,
    table::Slot,
};

impl Queues {
    pub(crate) fn rebuild(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        for slot in slots(self.queues.iter()) {
            self.link_queue(slot, cx);
        }
        for slot in slots(self.fair_keys.tables().0.iter()) {
            self.link_fair_key(slot, cx);
        }
        self.schedules.rebuild();
        self.extras.rebuild();
        for slot in slots(self.channels.iter()) {
            self.index_channel(slot);
        }
        for slot in slots(self.items.iter()) {
            self.share_options(slot);
            let item = self.item_row(slot);
            if let Some(at_ms) = item.expires_ms.filter(|_| !item.expired) {
                cx.timers.set(at_ms, Timer::ItemExpiry(slot.tag()));
            }
            self.link_item(slot, cx);
        }
        for slot in slots(self.dead_letters.iter()) {
            self.link_dead_letter(slot);
        }
        for slot in slots(self.result_waits.iter()) {
            link_result_wait(&self.result_waits, slot, cx);
        }
        for slot in slots(self.consumers.iter()) {
            self.link_consumer(slot, cx);
            cx.callers.add(self.consumers.get(slot).expect("its slot was just found").waiter);
        }
        for (_, set) in self.blocked_sets.table().iter() {
            let state = &mut self.queue_states[set.queue];
            state.pools.open(set.blocked_by, set.is_emptying);
        }
        for slot in slots(self.channels.iter()) {
            if let Channel { blocked_by: Some(BlockedBy::Limit { bucket, .. }), key_values, .. } =
                self.channel_row(slot)
            {
                limiter.note_watcher(*bucket, key_values);
            }
            self.place_channel(slot, limiter);
        }
        self.offers.forget_channels();
        self.channels.iter().for_each(|(slot, channel)| self.waiting_claims.insert(slot, channel));
        for (_, offer) in self.offers.table().iter() {
            let queue = self.channels.get(offer.channel).expect("an offer's channel is stored").queue;
            let state = &mut self.queue_states[queue];
            state.offers.insert(offer.channel);
        }
        self.lost_deliveries.iter().for_each(|(slot, _)| cx.jobs.add(Job::LostDeliveries(slot.tag())));
        for (_, search) in self.background_searches.table().iter() {
            let state = &mut self.queue_states[search.queue];
            state.searches.insert(search);
        }
        for slot in slots(self.match_caches.iter()) {
            let cache = self.match_caches.get_mut(slot).expect("its slot was just listed");
            let state = &mut self.queue_states[cache.queue];
            cache.compile(&state.index);
            state.pools.pool_mut(cache.pool).match_cache = Some(slot);
        }
        self.link_fair_caches();
        self.histories.rebuild();
        self.dependents.rebuild(cx);
        slots(self.finished.rows().iter()).into_iter().for_each(|slot| self.finished.link(slot));
        let finished = self.finished.rows().iter().map(|(_, row)| &row.item);
        self.item_groups.rebuild(self.items.iter().map(|(_, item)| item).chain(finished), cx);
        self.idempotency_keys.rebuild();
        self.cursors.rebuild();
    }

    pub(super) fn index_channel(&mut self, slot: Slot<Channel>) {
        let channel = self.channel_row(slot);
        let (queue, id, key_values) = (channel.queue, channel.id, channel.key_values.clone());
        let pairs: Vec<(String, Value)> = channel
            .meta
            .iter()
            .flat_map(|meta| &meta.pairs)
            .map(|(key, value)| (metadata_key(key), value.clone()))
            .collect();
        let extra: Vec<_> = pairs.iter().map(|(key, value)| (key.as_str(), value.as_ref())).collect();
        self.state_mut(queue).index.insert(slot.doc(), id, &key_values, &extra);
    }

    /// Lets an item share its options and content type with the previous one, as when it was enqueued.
    pub(super) fn share_options(&mut self, slot: Slot<Item>) {
        let item = self.items.get_mut(slot).expect("the caller's item is stored");
        let queue = self.channels.get(item.channel).expect("an item's channel is stored").queue;
        let state = &mut self.queue_states[queue];
        if state.last_options == item.options {
            item.options = Arc::clone(&state.last_options);
        } else {
            state.last_options = Arc::clone(&item.options);
        }
        if state.last_content_type == item.content_type {
            item.content_type = Arc::clone(&state.last_content_type);
        } else {
            state.last_content_type = Arc::clone(&item.content_type);
        }
    }
}

fn slots<'a, T: 'a>(rows: impl Iterator<Item = (Slot<T>, &'a T)>) -> Vec<Slot<T>> {
    rows.map(|(slot, _)| slot).collect()
}
