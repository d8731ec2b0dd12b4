//! Searches for waiting consumers that take more time than one log entry has.
//!
//! ```text
//!  a set opened, a pause ended ──► a sweep: all who wait, by age (`ConsumerSweep`)
//!                                             │ if the search for one of them takes long
//!  a dequeue that takes long ─────────────────┴──► a search of its own (`BackgroundSearch`)
//! ```
//! All of them share the time of the queue's job, in turns: the sweep, the background search that has used the least
//! time, and the one whose consumer waits longest. So a search that would soon find something does not wait for those
//! that find nothing, and every search comes to its end.
//!
//! Consumers with the same query and tolerations share a search, in the name of the oldest of them: if there is nothing
//! for it, there is nothing for the others. When its wait ends, the next one replaces it.

use std::collections::BTreeSet;

use super::serve::Served;
use crate::{
    Context, WaiterId,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::rows::{BackgroundSearch, BlockedBy, ChannelScan, ConsumerSweep, QueueRow},
    },
    table::{Slot, Table},
    types::{dequeue::Dequeue, queue_outcome::Outcome},
};

/// Rows in one step of a search. Several searches have a turn in each entry.
const STEP_ROWS: usize = 2000;

/// The background searches of one queue, in the two orders in which they continue.
#[derive(Debug, Default)]
pub(in crate::queue) struct SearchOrders {
    by_rows: BTreeSet<(u64, WaiterId)>,
    by_age: BTreeSet<WaiterId>,
}

impl SearchOrders {
    pub(in crate::queue) fn is_empty(&self) -> bool {
        self.by_age.is_empty()
    }

    pub(in crate::queue) fn insert(&mut self, search: &BackgroundSearch) {
        self.by_rows.insert((search.rows, search.waiter));
        self.by_age.insert(search.waiter);
    }

    fn remove(&mut self, search: &BackgroundSearch) {
        self.by_rows.remove(&(search.rows, search.waiter));
        self.by_age.remove(&search.waiter);
    }

    fn shortest(&self) -> Option<WaiterId> {
        self.by_rows.first().map(|(_, waiter)| *waiter)
    }

    fn oldest(&self) -> Option<WaiterId> {
        self.by_age.first().copied()
    }
}

/// The background searches of all queues of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct BackgroundSearches(Table<BackgroundSearch>);

impl BackgroundSearches {
    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<BackgroundSearch> {
        &mut self.0
    }
}

impl Queues {
    /// Starts to search for all consumers that wait now, from `next` on. With an `open_set`, it is only because of this
    /// set.
    pub(in crate::queue) fn start_sweep(
        &mut self,
        queue: Slot<QueueRow>,
        next: WaiterId,
        open_set: Option<BlockedBy>,
        cx: &mut Context,
    ) {
        let until = WaiterId(cx.last_waiter);
        match &mut self.queue_mut(queue).sweep {
            none @ None => *none = Some(ConsumerSweep { next, until, repeat: false, open_set }),
            Some(sweep) => {
                sweep.until = until;
                // Consumers that were already searched for have not seen everything that is available now.
                sweep.repeat |= next < sweep.next;
                sweep.open_set = sweep.open_set.filter(|_| sweep.open_set == open_set);
            }
        }
        self.add_job(queue, cx);
    }

    /// Continues the search for this consumer in the queue's job. If one is under way, it is repeated afterwards.
    pub(in crate::queue) fn search_in_background(
        &mut self,
        waiter: WaiterId,
        scan: Option<Box<ChannelScan>>,
        open_set: Option<BlockedBy>,
        cx: &mut Context,
    ) {
        let Some(queue) = self.consumers.by_key(&waiter).map(|consumer| consumer.queue) else { return };
        let slot = self.background_searches.0.slot(&waiter);
        if let Some(search) = slot.and_then(|slot| self.background_searches.0.get_mut(slot)) {
            search.repeat = true;
            search.open_set = search.open_set.filter(|_| search.open_set == open_set);
        } else {
            self.insert_search(BackgroundSearch { waiter, queue, rows: 0, scan, repeat: false, open_set });
        }
        self.add_job(queue, cx);
    }

    /// Lets the sweep reach a new consumer, too: the sweep has not been completed for others that want the same.
    pub(in crate::queue) fn extend_sweep(&mut self, queue: Slot<QueueRow>, waiter: WaiterId) {
        if let Some(sweep) = &mut self.queue_mut(queue).sweep {
            sweep.until = waiter;
        }
    }

    pub(in crate::queue) fn is_searching(&self, queue: Slot<QueueRow>) -> bool {
        self.queue_row(queue).sweep.is_some() || !self.state(queue).searches.is_empty()
    }

    /// Whether the search is complete for the consumers that want the same as this dequeue; `None` if there are none.
    pub(in crate::queue) fn is_searched_for_equals(&self, queue: Slot<QueueRow>, dequeue: &Dequeue) -> Option<bool> {
        let first = self.state(queue).groups.first_like(dequeue)?;
        let sweep = self.queue_row(queue).sweep.as_ref();
        let is_in_sweep = sweep.is_some_and(|sweep| sweep.repeat || (sweep.next..=sweep.until).contains(&first));
        Some(!is_in_sweep && self.background_searches.0.slot(&first).is_none())
    }

    /// The wait of this consumer has ended, or its caller is away: the search continues for the next one that wants the
    /// same.
    pub(in crate::queue) fn hand_on_search(&mut self, waiter: WaiterId, dequeue: &Dequeue) {
        let Some(search) = self.remove_search(waiter) else { return };
        if let Some(next) = self.state(search.queue).groups.first_like(dequeue)
            && self.background_searches.0.slot(&next).is_none()
        {
            self.insert_search(BackgroundSearch { waiter: next, scan: None, repeat: false, ..search });
        }
    }

    fn insert_search(&mut self, search: BackgroundSearch) {
        self.state_mut(search.queue).searches.insert(&search);
        self.background_searches.0.insert(search);
    }

    fn remove_search(&mut self, waiter: WaiterId) -> Option<BackgroundSearch> {
        let search = self.background_searches.0.remove(self.background_searches.0.slot(&waiter)?)?;
        self.state_mut(search.queue).searches.remove(&search);
        Some(search)
    }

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
            if let Some(offer) = self.remove_offer(queue, channel) {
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
    fn continue_sweep(&mut self, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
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
        if self.background_searches.0.slot(&waiter).is_some() {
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

    fn continue_shortest_search(&mut self, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        if let Some(waiter) = self.state(queue).searches.shortest() {
            self.continue_search(queue, waiter, limiter, cx);
        }
    }

    fn continue_oldest_search(&mut self, queue: Slot<QueueRow>, limiter: &mut Limiter, cx: &mut Context) {
        if let Some(waiter) = self.state(queue).searches.oldest() {
            self.continue_search(queue, waiter, limiter, cx);
        }
    }

    fn continue_search(&mut self, queue: Slot<QueueRow>, waiter: WaiterId, limiter: &mut Limiter, cx: &mut Context) {
        let slot = self.background_searches.0.slot(&waiter);
        let Some(search) = slot.and_then(|slot| self.background_searches.0.get_mut(slot)) else { return };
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
    fn answer_without_wait(&mut self, queue: Slot<QueueRow>, waiter: WaiterId, cx: &mut Context) -> bool {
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
