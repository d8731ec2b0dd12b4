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

use crate::{
    Context, WaiterId,
    queue::{
        QueueState, Queues,
        state::{
            queues::add_job,
            rows::{BackgroundSearch, BlockedBy, ChannelScan, ConsumerSweep, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
    types::dequeue::Dequeue,
};

/// How long the queue is searched for a dequeue that does not want to wait, in ms.
pub(in crate::queue) const SEARCH_MS: u64 = 5000;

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

    pub(super) fn shortest(&self) -> Option<WaiterId> {
        self.by_rows.first().map(|(_, waiter)| *waiter)
    }

    pub(super) fn oldest(&self) -> Option<WaiterId> {
        self.by_age.first().copied()
    }
}

/// The background searches of all queues of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct BackgroundSearches(Table<BackgroundSearch>);

impl BackgroundSearches {
    pub(super) fn has(&self, waiter: WaiterId) -> bool {
        self.0.slot(&waiter).is_some()
    }

    pub(super) fn get_mut(&mut self, waiter: WaiterId) -> Option<&mut BackgroundSearch> {
        self.0.get_mut(self.0.slot(&waiter)?)
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<BackgroundSearch> {
        &mut self.0
    }

    pub(super) fn insert(&mut self, states: &mut QueueStates, search: BackgroundSearch) {
        states[search.queue].searches.insert(&search);
        self.0.insert(search);
    }

    /// Whether the search is complete for the consumers that want the same as this dequeue; `None` if there are none.
    pub(in crate::queue) fn is_searched_for_equals(
        &self,
        row: &QueueRow,
        state: &QueueState,
        dequeue: &Dequeue,
    ) -> Option<bool> {
        let first = state.groups.first_like(dequeue)?;
        let sweep = row.sweep.as_ref();
        let is_in_sweep = sweep.is_some_and(|sweep| sweep.repeat || (sweep.next..=sweep.until).contains(&first));
        Some(!is_in_sweep && !self.has(first))
    }

    pub(super) fn remove(&mut self, states: &mut QueueStates, waiter: WaiterId) -> Option<BackgroundSearch> {
        let search = self.0.remove(self.0.slot(&waiter)?)?;
        states[search.queue].searches.remove(&search);
        Some(search)
    }

    /// The wait of this consumer has ended, or its caller is away: the search continues for the next one that wants the
    /// same.
    pub(super) fn hand_on(&mut self, states: &mut QueueStates, waiter: WaiterId, dequeue: &Dequeue) {
        let Some(search) = self.remove(states, waiter) else { return };
        if let Some(next) = states[search.queue].groups.first_like(dequeue)
            && !self.has(next)
        {
            self.insert(states, BackgroundSearch { waiter: next, scan: None, repeat: false, ..search });
        }
    }
}

/// Starts to search for all consumers that wait now, from `next` on. With an `open_set`, it is only because of this
/// set.
pub(super) fn start_sweep(
    queue_rows: &mut Table<QueueRow>,
    queue: Slot<QueueRow>,
    next: WaiterId,
    open_set: Option<BlockedBy>,
    cx: &mut Context,
) {
    let until = WaiterId(cx.last_waiter);
    match &mut queue_rows[queue].sweep {
        none @ None => *none = Some(ConsumerSweep { next, until, repeat: false, open_set, steps_in_order: 0 }),
        Some(sweep) => {
            sweep.until = until;
            // Consumers that were already searched for have not seen everything that is available now.
            sweep.repeat |= next < sweep.next;
            sweep.open_set = sweep.open_set.filter(|_| sweep.open_set == open_set);
        }
    }
    add_job(queue_rows, queue, cx);
}

/// Continues the search for this consumer in the queue's job. If one is under way, it is repeated afterwards.
pub(in crate::queue) fn search_in_background(
    queues: &mut Queues,
    waiter: WaiterId,
    scan: Option<Box<ChannelScan>>,
    open_set: Option<BlockedBy>,
    cx: &mut Context,
) {
    let Some(queue) = queues.consumers.by_key(&waiter).map(|consumer| consumer.queue) else { return };
    if let Some(search) = queues.background_searches.get_mut(waiter) {
        search.repeat = true;
        search.open_set = search.open_set.filter(|_| search.open_set == open_set);
    } else {
        queues.background_searches.insert(
            &mut queues.queue_states,
            BackgroundSearch { waiter, queue, rows: 0, scan, repeat: false, open_set },
        );
    }
    add_job(&mut queues.queues, queue, cx);
}

/// Lets the sweep reach a new consumer, too: the sweep has not been completed for others that want the same. If the consumer must be
/// answered, because it does not wait, the sweep goes on after its set has closed.
pub(in crate::queue) fn extend_sweep(
    queue_rows: &mut Table<QueueRow>,
    queue: Slot<QueueRow>,
    waiter: WaiterId,
    must_be_answered: bool,
) {
    if let Some(sweep) = &mut queue_rows[queue].sweep {
        sweep.until = waiter;
        sweep.open_set = sweep.open_set.filter(|_| !must_be_answered);
    }
}

pub(in crate::queue) fn is_searching(row: &QueueRow, state: &QueueState) -> bool {
    row.sweep.is_some() || !state.searches.is_empty()
}

/// Whether the job of a queue may have items for consumers that wait.
pub(in crate::queue) fn is_serving(queues: &Queues, queue: Slot<QueueRow>) -> bool {
    queues.queues.get(queue).is_some_and(|row| {
        let state = queues.state(queue);
        is_searching(row, state) || !state.offers.is_empty() || state.pools.emptying().is_some()
    })
}
