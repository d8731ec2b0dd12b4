//! Whether workers wait for the items that a limit blocks. A partition reserves capacity of a global limit only for those, and only while
//! no other limit blocks them. The lender then says that it has passed them, and they move to that limit.

use std::collections::BTreeMap;

use willow_query::Compiled;

use crate::{
    WaiterId,
    context::{callers::Callers, work::Work},
    limiter::{BlockedWork, Limiter},
    limits,
    queue::{
        PauseKind, Queues,
        dispatch::{
            channel_order::ChannelOrder,
            consumer_groups::{Taker, channel_query},
            polls::is_polled,
            returning_workers::expected_requests,
            waiting_claims::claim_of,
        },
        state::{
            query_taints::tolerates,
            rows::{BlockedBy, Channel, QueueRow},
            tables::QueueStates,
        },
    },
    table::{Slot, Table},
    types::dequeue::Toleration,
};

/// A worker that polls, or that takes its next item with an acknowledgement, counts as waiting for this long after each request.
const RECENT_MS: u64 = 500;
/// One that has waited does so for as long as it may take to ask again. Its items have not had to reserve by polls.
const AFTER_WAIT_MS: u64 = 10_000;
/// Blocked channels of one set, recent requests of one queue, and queues that are looked at.
const SAMPLE: usize = 64;

/// Answers the questions of one read. If there is too much to compare, it assumes that a worker of the queue wants the items.
pub(crate) struct WorkerDemand<'a> {
    queues: &'a Queues,
    limiter: &'a Limiter,
    callers: &'a Callers,
    now_ms: u64,
    work: Work,
    recent: BTreeMap<Slot<QueueRow>, Vec<(Compiled, &'a [Toleration])>>,
}

pub(in crate::queue) fn worker_demand<'a>(
    queues: &'a Queues,
    limiter: &'a Limiter,
    callers: &'a Callers,
    now_ms: u64,
) -> WorkerDemand<'a> {
    let mut work = Work::default();
    work.allow(limits::READ_ROWS);
    WorkerDemand { queues, limiter, callers, now_ms, work, recent: BTreeMap::new() }
}

/// Whether some queue has a channel that is neither empty nor known to be blocked.
pub(in crate::queue) fn has_backlog(queue_rows: &Table<QueueRow>, states: &QueueStates) -> bool {
    queue_rows.iter().take(SAMPLE).any(|(slot, _)| states[slot].pools.has_candidates())
}

impl WorkerDemand<'_> {
    pub(crate) fn has_worker(&mut self, items: BlockedWork) -> bool {
        let Self { queues, limiter, now_ms, .. } = *self;
        match items {
            BlockedWork::Claim(claim) => queues.waiting_claims.channel_of(claim).is_some_and(|channel| {
                is_polled(queues, channel)
                    || self.wants_any(queues.channel_row(channel).queue, std::iter::once(channel))
            }),
            BlockedWork::Watch(bucket, weight) | BlockedWork::WatchWithLoans(bucket, weight) => {
                // A channel with a claim does not move.
                let needs_loans =
                    |slot| matches!(items, BlockedWork::WatchWithLoans(..)) && claim_of(queues, slot).is_none();
                let next = |from| queues.blocked_sets.next_watcher((bucket, weight), from);
                std::iter::successors(next(Slot::MIN), |queue| next(queue.next())).any(|queue| {
                    let set = queues.state(queue).pools.blocked_set(BlockedBy::Limit { bucket, weight });
                    let channels = set.into_iter().flat_map(|set| set.in_order(ChannelOrder::Oldest));
                    // A light item is tried as soon as any capacity is free, so it keeps none idle.
                    let could_use = |slot: &Slot<Channel>| {
                        weight < 2
                            || !limiter.is_blocked_beside_loan(
                                (bucket, needs_loans(*slot)),
                                (&queues.counter_of(*slot), &queues.demand_of(*slot)),
                                now_ms,
                            )
                    };
                    self.wants_any(queue, channels.take(SAMPLE + 1).filter(could_use))
                })
            }
        }
    }

    fn wants_any(&mut self, queue: Slot<QueueRow>, channels: impl Iterator<Item = Slot<Channel>>) -> bool {
        let (queues, work) = (self.queues, &mut self.work);
        let (row, state) = (queues.queue_row(queue), queues.state(queue));
        let recent = self.recent.entry(queue).or_insert_with(|| {
            let requests = queues.recent_requests.since(row.created, self.now_ms.saturating_sub(RECENT_MS));
            let waits = queues.ended_waits.since(row.created, self.now_ms.saturating_sub(AFTER_WAIT_MS)).take(SAMPLE);
            let requests = requests.take(SAMPLE).chain(waits).chain(expected_requests(queues, queue, self.callers));
            requests.map(|it| (state.index.compile(&channel_query(it)), &it.tolerations[..])).collect()
        });
        if row.deleting || row.paused_whole(PauseKind::Dequeue) || state.groups.waiting() == 0 && recent.is_empty() {
            return false;
        }
        channels.enumerate().any(|(position, slot)| {
            if position == SAMPLE || work.is_spent() {
                return true;
            }
            work.spend(1 + recent.len() + state.rows_of_query_taints());
            let channel = queues.channel_row(slot);
            if state.pauses.of(slot, channel, &state.index, |rows| work.spend(rows)).next().is_some() {
                return false;
            }
            let taints = state.taints_of(slot, channel);
            recent
                .iter()
                .any(|(query, tolerations)| tolerates(tolerations, &taints) && state.index.matches(slot.doc(), query))
                || state.groups.first_taker(slot, (channel, &taints), &state.index, WaiterId(0), work) != Taker::Nobody
        })
    }
}
