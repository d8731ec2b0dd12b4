//! Which waiting consumer takes a channel, and the search for one such consumer.

use std::sync::Arc;

use super::{
    batches::give_items,
    consumer_groups::Taker,
    crash_suspects::consumer_for,
    next_turn::Asker,
    sides::find_taker,
    take_items::{Scope, TakeRequest, take_items},
};
use crate::{
    Context, Feature, WaiterId,
    limiter::Limiter,
    paging::draw::mix,
    queue::{
        Queues,
        state::rows::{Channel, ChannelScan},
    },
    table::Slot,
};

/// The oldest consumers among which a partition draws.
const DRAWN_FROM: usize = 16;
/// The oldest consumers with the same query among which one with a version is looked for.
const ASKED_FOR_VERSION: usize = 1024;

/// What a search brought a waiting consumer.
#[derive(Debug)]
pub(in crate::queue) enum Served {
    /// Items, which ended its wait or joined its batch.
    Items,
    /// There is nothing for it.
    Nothing,
    /// The search is not done, and continues from here.
    Later(Option<Box<ChannelScan>>),
}

/// The consumer to which a channel is offered: `oldest`, unless another one suits its next item better.
pub(super) fn receiver(
    queues: &Queues,
    slot: Slot<Channel>,
    oldest: WaiterId,
    limiter: &Limiter,
    cx: &mut Context,
) -> WaiterId {
    let is_global = |cx: &mut Context| limiter.has_global_limit(&queues.counter_of(slot), &queues.demand_of(slot), cx);
    let drawn = draw_like(queues, oldest, is_global, limiter, cx);
    consumer_for(queues, slot, registered_if_needed(queues, slot, drawn, cx), cx)
}

/// `oldest`, or a consumer with a version if the next item is withheld from those without one. Otherwise, `oldest` would stay first
/// in line, and delay that item each time it is due.
fn registered_if_needed(queues: &Queues, slot: Slot<Channel>, oldest: WaiterId, cx: &mut Context) -> WaiterId {
    let has_version =
        |waiter: &WaiterId| queues.consumers.by_key(waiter).is_some_and(|it| it.dequeue.version.is_some());
    if queues.newer_field(slot).is_none() || has_version(&oldest) {
        return oldest;
    }
    let mut from = WaiterId(0);
    while !cx.work.is_spent()
        && let Taker::Consumer(first) = find_taker(queues, slot, false, from, cx)
    {
        let alike = queues.consumers.by_key(&first).map(|it| queues.state(it.queue).groups.all_like(&it.dequeue));
        let mut alike = alike.into_iter().flatten().take(ASKED_FOR_VERSION).inspect(|_| cx.work.spend(1));
        if let Some(found) = alike.find(has_version) {
            return found;
        }
        from = WaiterId(first.0 + 1);
    }
    oldest
}

/// The consumer to serve: `oldest`, or any that wants the same if they wait in other partitions, too. If all partitions served the
/// oldest, those that do so at the same time would take their items back, and their loans would be idle meanwhile.
pub(super) fn draw_like(
    queues: &Queues,
    oldest: WaiterId,
    is_under_global_limit: impl FnOnce(&mut Context) -> bool,
    limiter: &Limiter,
    cx: &mut Context,
) -> WaiterId {
    if !limiter.has_loans() || !cx.has(Feature::SpreadWaiters) {
        return oldest;
    }
    let copy = |waiter| queues.consumers.by_key(&waiter).filter(|it| it.is_copy && it.dequeue.batch.is_none());
    let Some(first) = copy(oldest) else { return oldest };
    if cx.has(Feature::BestItemFirst) && !is_under_global_limit(cx) {
        return oldest;
    }
    let alike = queues.state(first.queue).groups.all_like(&first.dequeue).take(DRAWN_FROM);
    let alike: Vec<_> = alike.filter(|waiter| copy(*waiter).is_some()).collect();
    cx.work.spend(alike.len());
    alike.into_iter().min_by_key(|waiter| mix(cx.entropy, waiter.0)).unwrap_or(oldest)
}

/// Searches for a waiting consumer, and ends its wait if there are items for it.
pub(super) fn serve_consumer(
    queues: &mut Queues,
    waiter: WaiterId,
    scope: Scope,
    scan: Option<Box<ChannelScan>>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Served {
    let Some(consumer) = queues.consumers.by_key(&waiter).filter(|_| cx.callers.is_here(waiter)) else {
        return Served::Nothing;
    };
    let (queue, seed, dequeue) = (consumer.queue, consumer.entropy, Arc::clone(&consumer.dequeue));
    let taken = take_items(
        queues,
        queue,
        TakeRequest { dequeue: &dequeue, seed, scope, scan, asker: Asker::Waiting },
        limiter,
        cx,
    );
    if !taken.items.is_empty() {
        give_items(queues, waiter, taken.items, limiter, cx);
        return Served::Items;
    }
    if taken.is_done { Served::Nothing } else { Served::Later(taken.scan) }
}
