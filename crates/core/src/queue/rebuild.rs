//! Rebuilds everything that is derived, after the rows of a snapshot were restored.

use std::sync::Arc;

use willow_model::Value;

use super::{
    commands::await_result::link_result_wait,
    dispatch::consumers::link_consumer,
    state::{
        channel::metadata_key,
        rows::{BlockedBy, Channel, Item},
        tables::QueueStates,
    },
};
use crate::{
    Context,
    context::{jobs::Job, timer::Timer},
    limiter::Limiter,
    queue::Queues,
    table::{Slot, Table},
};

pub(super) fn rebuild(queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
    for slot in slots(queues.queues.iter()) {
        queues.link_queue(slot, cx);
    }
    for slot in slots(queues.fair_keys.tables().0.iter()) {
        queues.fair_keys.link(&mut queues.queue_states, slot, cx);
    }
    queues.schedules.rebuild();
    queues.extras.rebuild();
    for slot in slots(queues.channels.iter()) {
        index_channel(&queues.channels, &mut queues.queue_states, slot);
    }
    for slot in slots(queues.items.iter()) {
        share_options(queues, slot);
        let item = queues.item_row(slot);
        if let Some(at_ms) = item.rare.expires_ms.filter(|_| !item.expired) {
            cx.timers.set(at_ms, Timer::ItemExpiry(slot.tag()));
        }
        queues.link_item(slot, cx);
    }
    for slot in slots(queues.dead_letters.iter()) {
        queues.link_dead_letter(slot);
    }
    for slot in slots(queues.result_waits.iter()) {
        link_result_wait(&queues.result_waits, slot, cx);
    }
    for slot in slots(queues.consumers.iter()) {
        link_consumer(&queues.consumers, &mut queues.queue_states, slot, cx);
        cx.callers.add(queues.consumers.get(slot).expect("its slot was just found").waiter);
    }
    for (_, set) in queues.blocked_sets.table().iter() {
        let state = &mut queues.queue_states[set.queue];
        state.pools.open(set.blocked_by, set.is_emptying);
    }
    for slot in slots(queues.channels.iter()) {
        if let Channel { blocked_by: Some(BlockedBy::Limit { bucket, .. }), key_values, .. } = queues.channel_row(slot)
        {
            limiter.note_watcher(*bucket, key_values);
        }
        queues.place_channel(slot, limiter);
    }
    queues.offers.forget_channels();
    queues.channels.iter().for_each(|(slot, channel)| queues.waiting_claims.insert(slot, channel));
    queues.waiting_claims.set_timer(cx);
    for (_, offer) in queues.offers.table().iter() {
        let queue = queues.channels.get(offer.channel).expect("an offer's channel is stored").queue;
        let state = &mut queues.queue_states[queue];
        state.offers.insert(offer.channel);
    }
    queues.lost_deliveries.iter().for_each(|(slot, _)| cx.jobs.add(Job::LostDeliveries(slot.tag())));
    for (_, search) in queues.background_searches.table().iter() {
        let state = &mut queues.queue_states[search.queue];
        state.searches.insert(search);
    }
    for slot in slots(queues.match_caches.iter()) {
        let cache = queues.match_caches.get_mut(slot).expect("its slot was just listed");
        let state = &mut queues.queue_states[cache.queue];
        cache.compile(&state.index);
        state.pools.pool_mut(cache.pool).match_cache = Some(slot);
    }
    queues.fair_keys.link_caches(&mut queues.queue_states);
    queues.histories.rebuild();
    queues.rebuild_records(cx);
    queues.dependents.rebuild(cx);
    slots(queues.finished.rows().iter()).into_iter().for_each(|slot| queues.finished.link(slot));
    let finished = queues.finished.rows().iter().map(|(_, row)| &row.item);
    queues.item_groups.rebuild(queues.items.iter().map(|(_, item)| item).chain(finished), cx);
    queues.idempotency_keys.rebuild();
    queues.cursors.rebuild();
}

pub(super) fn index_channel(channels: &Table<Channel>, states: &mut QueueStates, slot: Slot<Channel>) {
    let channel = &channels[slot];
    let (queue, id, key_values) = (channel.queue, channel.id, channel.key_values.clone());
    let pairs: Vec<(String, Value)> = channel
        .meta
        .iter()
        .flat_map(|meta| &meta.pairs)
        .map(|(key, value)| (metadata_key(key), value.clone()))
        .collect();
    let extra: Vec<_> = pairs.iter().map(|(key, value)| (key.as_str(), value.as_ref())).collect();
    states[queue].index.insert(slot.doc(), id, &key_values, &extra);
}

/// Lets an item share its options and content type with others, as when it was enqueued.
pub(super) fn share_options(queues: &mut Queues, slot: Slot<Item>) {
    let item = queues.items.get_mut(slot).expect("the caller's item is stored");
    let queue = queues.channels.get(item.channel).expect("an item's channel is stored").queue;
    let state = &mut queues.queue_states[queue];
    item.options = state.options.share(Arc::clone(&item.options));
    item.content_type.0 = state.content_types.share(Arc::clone(&item.content_type.0));
}

fn slots<'a, T: 'a>(rows: impl Iterator<Item = (Slot<T>, &'a T)>) -> Vec<Slot<T>> {
    rows.map(|(slot, _)| slot).collect()
}
