//! Continues the offers and the [background searches](super::background_search) of a queue, in its job.

use super::serve::Served;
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

impl Queues {
    /// Continues what earlier entries had no time for: offers, then searches.
    pub(in crate::queue) fn continue_serving(
        &mut self,
        queue: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        while !cx.work.is_spent()
            && let Some(channel) = self.state(queue).offers.first().copied()
        {
            cx.work.spend(1);
            if let Some(offer) = self.offers.remove(&mut self.queue_states[queue], channel) {
                self.offer(channel, offer.next, limiter, cx);
            }
        }
        while self.is_searching(queue) {
            for step in [Self::continue_sweep, Self::continue_shortest_search, Self::continue_oldest_search] {
                if cx.work.is_spent() {
                    return;
                }
                let aside = cx.work.set_aside_but(STEP_ROWS);
                cx.work.spend(1);
                step(self, queue, limiter, cx);
                cx.work.give_back(aside);
            }
        }
    }

    /// Searches for the next consumer of the sweep.
    pub(in crate::queue) fn continue_sweep(&mut self, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        let Some(sweep) = self.queue_mut(queue).sweep.take() else { return };
        let state = self.state(queue);
        if sweep.open_set.is_some_and(|blocked_by| !state.pools.is_open(blocked_by)) {
            return;
        }
        let Some(waiter) = state.groups.next(sweep.next).filter(|waiter| *waiter <= sweep.until) else {
            let (next, until) = (WaiterId(0), WaiterId(cx.last_waiter));
            self.queue_mut(queue).sweep = sweep.repeat.then_some(ConsumerSweep { next, until, repeat: false, ..sweep });
            return;
        };
        if self.background_searches.has(waiter) {
            self.search_in_background(waiter, None, sweep.open_set, cx);
        } else {
            match self.serve_consumer(waiter, None, None, limiter, cx) {
                Served::Items => {}
                Served::Later(scan) => self.search_in_background(waiter, scan, sweep.open_set, cx),
                Served::Nothing if self.answer_without_wait(queue, waiter, cx) => {}
                Served::Nothing => {
                    self.search_in_background(waiter, Some(ChannelScan::complete()), sweep.open_set, cx);
                }
            }
        }
        self.queue_mut(queue).sweep = Some(ConsumerSweep { next: WaiterId(waiter.0 + 1), ..sweep });
    }

    pub(in crate::queue) fn continue_shortest_search(
        &mut self,
        queue: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        if let Some(waiter) = self.state(queue).searches.shortest() {
            self.continue_search(queue, waiter, limiter, cx);
        }
    }

    pub(in crate::queue) fn continue_oldest_search(
        &mut self,
        queue: Slot<QueueRow>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        if let Some(waiter) = self.state(queue).searches.oldest() {
            self.continue_search(queue, waiter, limiter, cx);
        }
    }

    pub(in crate::queue) fn continue_search(
        &mut self,
        queue: Slot<QueueRow>,
        waiter: WaiterId,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let Some(search) = self.background_searches.get_mut(waiter) else { return };
        let (scan, open_set) = (search.scan.take(), search.open_set);
        let state = self.state(queue);
        let is_set_closed = open_set.is_some_and(|blocked_by| !state.pools.is_open(blocked_by));
        // An older consumer that wants the same has come back, and was searched for.
        let is_covered = state.groups.group_of(waiter).is_none();
        if is_set_closed || is_covered {
            self.remove_search(waiter);
            return;
        }
        let before = cx.work.left();
        let served = self.serve_consumer(waiter, None, scan, limiter, cx);
        let rows = before.saturating_sub(cx.work.left()).max(1) as u64;
        // If the consumer got items, the search was handed on. A batch may have started a new one.
        if matches!(served, Served::Items) {
            return;
        }
        let Some(mut search) = self.remove_search(waiter) else { return };
        search.rows += rows;
        search.scan = match served {
            Served::Items => return,
            Served::Later(scan) => scan,
            Served::Nothing if std::mem::take(&mut search.repeat) => None,
            Served::Nothing if self.answer_without_wait(queue, waiter, cx) => return,
            Served::Nothing => Some(ChannelScan::complete()),
        };
        self.insert_search(search);
    }

    /// There is nothing for this consumer, so there is nothing for all that want the same. Answers those of them that
    /// do not want to wait. False if the entry has no time for all.
    pub(in crate::queue) fn answer_without_wait(
        &mut self,
        queue: Slot<QueueRow>,
        waiter: WaiterId,
        cx: &mut Context,
    ) -> bool {
        let group = self.state(queue).groups.group_of(waiter);
        while let Some(consumer) = group.and_then(|group| self.state(queue).groups.newest_without_wait(group)) {
            if cx.work.is_spent() {
                return false;
            }
            cx.work.spend(ROW_CHANGED);
            self.end_wait(consumer, Ok(Outcome::Dequeued(vec![]).into()), cx);
        }
        true
    }
}
