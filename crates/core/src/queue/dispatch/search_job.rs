//! Continues the offers and the [background searches](super::background_search) of a queue, in its job.

use super::{
    background_search::{is_searching, search_in_background},
    consumers::end_wait,
    contention::continue_in_order,
    serve::offer_channel,
    take_items::Scope,
    takers::{Served, serve_consumer},
};
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{ChannelScan, ConsumerSweep, QueueRow},
    },
    table::Slot,
    types::queue_outcome::Outcome,
};

/// Rows in one step of a search. Several searches have a turn in each entry.
const STEP_ROWS: usize = 2000;

/// Continues what earlier entries had no time for: the order of competing consumers, then offers, then searches.
pub(in crate::queue) fn continue_serving(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if !continue_in_order(queues, queue, limiter, cx) {
        return;
    }
    while !cx.work.is_spent()
        && let Some(channel) = queues.state(queue).offers.first().copied()
    {
        cx.work.spend(1);
        if let Some(offer) = queues.offers.remove(&mut queues.queue_states[queue], channel) {
            offer_channel(queues, channel, offer.next, limiter, cx);
        }
    }
    while is_searching(queues.queue_row(queue), queues.state(queue)) {
        for step in [continue_sweep, continue_shortest_search, continue_oldest_search] {
            if cx.work.is_spent() {
                return;
            }
            let aside = cx.work.set_aside_but(STEP_ROWS);
            cx.work.spend(1);
            step(queues, queue, limiter, cx);
            cx.work.give_back(aside);
        }
    }
}

/// Searches for the next consumer of the sweep.
fn continue_sweep(queues: &mut Queues, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
    let Some(sweep) = queues.queue_mut(queue).sweep.take() else { return };
    let state = queues.state(queue);
    if sweep.open_set.is_some_and(|blocked_by| !state.pools.is_open(blocked_by)) {
        return;
    }
    let Some(waiter) = state.groups.next(sweep.next).filter(|waiter| *waiter <= sweep.until) else {
        let (next, until) = (WaiterId(0), WaiterId(cx.last_waiter));
        queues.queue_mut(queue).sweep = sweep.repeat.then_some(ConsumerSweep { next, until, repeat: false, ..sweep });
        return;
    };
    if queues.background_searches.has(waiter) {
        search_in_background(queues, waiter, None, sweep.open_set, cx);
    } else {
        match serve_consumer(queues, waiter, Scope::All, None, limiter, cx) {
            Served::Items => {}
            Served::Later(scan) => search_in_background(queues, waiter, scan, sweep.open_set, cx),
            Served::Nothing if answer_without_wait(queues, queue, waiter, cx) => {}
            Served::Nothing => {
                search_in_background(queues, waiter, Some(ChannelScan::complete()), sweep.open_set, cx);
            }
        }
    }
    queues.queue_mut(queue).sweep = Some(ConsumerSweep { next: WaiterId(waiter.0 + 1), ..sweep });
}

fn continue_shortest_search(queues: &mut Queues, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
    if let Some(waiter) = queues.state(queue).searches.shortest() {
        continue_search(queues, queue, waiter, limiter, cx);
    }
}

fn continue_oldest_search(queues: &mut Queues, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
    if let Some(waiter) = queues.state(queue).searches.oldest() {
        continue_search(queues, queue, waiter, limiter, cx);
    }
}

fn continue_search(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    waiter: WaiterId,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let Some(search) = queues.background_searches.get_mut(waiter) else { return };
    let (scan, open_set) = (search.scan.take(), search.open_set);
    let state = queues.state(queue);
    let is_set_closed = open_set.is_some_and(|blocked_by| !state.pools.is_open(blocked_by));
    // An older consumer that wants the same has come back, and was searched for.
    let is_covered = state.groups.group_of(waiter).is_none();
    if is_set_closed || is_covered {
        queues.background_searches.remove(&mut queues.queue_states, waiter);
        return;
    }
    let before = cx.work.left();
    let served = serve_consumer(queues, waiter, Scope::All, scan, limiter, cx);
    let rows = before.saturating_sub(cx.work.left()).max(1) as u64;
    // If the consumer got items, the search was handed on. A batch may have started a new one.
    if matches!(served, Served::Items) {
        return;
    }
    let Some(mut search) = queues.background_searches.remove(&mut queues.queue_states, waiter) else { return };
    search.rows += rows;
    search.scan = match served {
        Served::Items => return,
        Served::Later(scan) => scan,
        Served::Nothing if std::mem::take(&mut search.repeat) => None,
        Served::Nothing if answer_without_wait(queues, queue, waiter, cx) => return,
        Served::Nothing => Some(ChannelScan::complete()),
    };
    queues.background_searches.insert(&mut queues.queue_states, search);
}

/// There is nothing for this consumer, so there is nothing for all that want the same. Answers those of them that
/// do not want to wait. False if the entry has no time for all.
fn answer_without_wait(queues: &mut Queues, queue: Slot<QueueRow>, waiter: WaiterId, cx: &mut Context) -> bool {
    let group = queues.state(queue).groups.group_of(waiter);
    while let Some(consumer) = group.and_then(|group| queues.state(queue).groups.newest_without_wait(group)) {
        if cx.work.is_spent() {
            return false;
        }
        cx.work.spend(ROW_CHANGED);
        end_wait(queues, consumer, Ok(Outcome::Dequeued(vec![]).into()), cx);
    }
    true
}
