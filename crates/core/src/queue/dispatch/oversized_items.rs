//! An item is *oversized* if its weight or a cost is more than a limit allows at all. It stands behind the other items of its channel,
//! so that it does not block them. In strict order, nothing may pass it.
//!
//! A blocked channel watches only the limit of its next item. So after a change of any limit, the job of the queue checks all
//! oversized items, oldest first, and gives those that fit their positions back.

use std::collections::BTreeSet;

use willow_model::Revision;

use crate::{
    Context, Feature,
    limiter::{Costs, Limiter},
    queue::{
        Queues, ROW_CHANGED,
        state::{
            positions::OVERSIZED,
            queues::add_job,
            rows::{Channel, Item, OversizedRecheck, QueueRow, item_list::ItemEntry},
        },
    },
    table::Slot,
};

/// The oversized items by queue, and then by age. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct OversizedItems(BTreeSet<(Slot<QueueRow>, Revision, Slot<Item>)>);

impl OversizedItems {
    pub(in crate::queue) fn insert(&mut self, queue: Slot<QueueRow>, slot: Slot<Item>, item: &Item) {
        if item.is_oversized {
            self.0.insert((queue, item.sequence, slot));
        }
    }

    pub(in crate::queue) fn remove(&mut self, queue: Slot<QueueRow>, slot: Slot<Item>, item: &Item) {
        if item.is_oversized {
            self.0.remove(&(queue, item.sequence, slot));
        }
    }

    /// The next item, which may be of a later queue.
    fn after(&self, queue: Slot<QueueRow>, sequence: Revision) -> Option<(Slot<QueueRow>, Revision, Slot<Item>)> {
        self.0.range((queue, sequence, Slot::MAX)..).next().copied()
    }
}

/// Marks an item as oversized if it is heavier than a limit allows, and returns those limits by unit. The caller then
/// calls [`Queues::update_channel`].
pub(in crate::queue) fn set_aside_if_oversized(
    queues: &mut Queues,
    slot: Slot<Item>,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Costs> {
    let exceeded = exceeded_limit(queues, slot, limiter, cx)?;
    set_oversized(queues, slot, true, cx);
    Some(exceeded)
}

/// A limit has denied the next item of a channel. Returns whether this item was set aside, so that the channel must be tried again.
pub(super) fn set_aside_next_item(
    queues: &mut Queues,
    channel: Slot<Channel>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let next = queues.channel_row(channel).next_item(&queues.items);
    let Some(next) = next.filter(|next| !queues.item_row(*next).is_oversized) else { return false };
    let is_set_aside = set_aside_if_oversized(queues, next, limiter, cx).is_some();
    if is_set_aside {
        queues.waiting_claims.cancel(&mut queues.channels, channel);
        queues.update_channel(channel, limiter, cx);
        queues.unblock_channel(channel, limiter);
    }
    is_set_aside
}

/// Restores the first oversized item of a channel, which is the lightest, if the limits allow its weight now. Returns whether it did.
pub(super) fn restore_oversized_item(
    queues: &mut Queues,
    channel: Slot<Channel>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let row @ Channel { queue, state, .. } = queues.channel_row(channel);
    if !may_restore(queues.queue_row(*queue)) {
        return false;
    }
    let is_next = state.pool_entry.is_some_and(|entry| entry.is_oversized);
    let candidate = if is_next {
        row.next_item(&queues.items)
    } else {
        let before_all = ItemEntry { inverse_priority: i32::MAX, position: OVERSIZED, item: Slot::MIN };
        let has_some = state.waiting.last().is_some_and(|last| last > before_all);
        has_some.then(|| state.waiting.after(Some(before_all)).next()).flatten().map(|entry| entry.item)
    };
    candidate.is_some_and(|slot| restore_if_it_fits(queues, slot, limiter, cx))
}

/// A limit has changed.
pub(super) fn start_oversized_rechecks(queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) {
    let mut from = Slot::MIN;
    while let Some((queue, ..)) = queues.oversized_items.after(from, Revision(0)) {
        cx.work.spend(1);
        match &mut queues.queue_mut(queue).oversized_recheck {
            Some(running) => running.repeats = true,
            none => *none = Some(OversizedRecheck::default()),
        }
        continue_oversized_recheck(queues, queue, limiter, cx);
        if queues.queue_row(queue).oversized_recheck.is_some() {
            add_job(&mut queues.queues, queue, cx);
        }
        from = queue.next();
    }
}

pub(in crate::queue) fn continue_oversized_recheck(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    while let Some(recheck) = queues.queue_row(queue).oversized_recheck
        && may_restore(queues.queue_row(queue))
        && !cx.work.is_spent()
    {
        cx.work.spend(ROW_CHANGED);
        let Some((_, after, slot)) = queues.oversized_items.after(queue, recheck.after).filter(|(of, ..)| *of == queue)
        else {
            queues.queue_mut(queue).oversized_recheck = recheck.repeats.then(OversizedRecheck::default);
            continue;
        };
        queues.queue_mut(queue).oversized_recheck = Some(OversizedRecheck { after, ..recheck });
        restore_if_it_fits(queues, slot, limiter, cx);
    }
}

/// An unfinished purge would miss an item that moves ahead.
pub(super) fn may_restore(row: &QueueRow) -> bool {
    row.purges.is_empty() && !row.deleting
}

fn restore_if_it_fits(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) -> bool {
    let fits = exceeded_limit(queues, slot, limiter, cx).is_none();
    if fits {
        restore(queues, slot, limiter, cx);
    }
    fits
}

pub(super) fn restore(queues: &mut Queues, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
    let channel = queues.item_row(slot).channel;
    set_oversized(queues, slot, false, cx);
    queues.update_channel(channel, limiter, cx);
    if cx.has(Feature::RestoredItemsAreReady) {
        // If the channel was alone in an open set, that has closed now, and a running dequeue would miss it.
        queues.unblock_channel(channel, limiter);
    }
}

fn exceeded_limit(queues: &Queues, slot: Slot<Item>, limiter: &Limiter, cx: &mut Context) -> Option<Costs> {
    let item = queues.item_row(slot);
    if (item.options.weight == 1 && item.options.costs.is_empty()) || !cx.has(Feature::HeavyItems) {
        return None;
    }
    Some(limiter.exceeded_limits(&queues.counter_of(item.channel), &item.demand(), cx))
        .filter(|exceeded| !exceeded.is_empty())
}

fn set_oversized(queues: &mut Queues, slot: Slot<Item>, is_oversized: bool, cx: &mut Context) {
    cx.work.spend(ROW_CHANGED);
    queues.unlink_item(slot, cx);
    queues.item_mut(slot).is_oversized = is_oversized;
    queues.link_item(slot, cx);
}
