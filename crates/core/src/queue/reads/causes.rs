//! What is in the way of the work that waits: the largest causes, each with how much waits because of it.
//!
//! ```text
//!  a limit   channels that it has blocked; each set knows its number of items             kept up to date
//!  a pause   "                                                                            "
//!  in order  all that waits, without what is in pools: an earlier item has to end first   "
//!  taint     │ the most urgent of the other channels are looked at: what would
//!  limit     │ stop a worker that asked for them?
//!  nobody    └ the rest: no free worker asks for it
//! ```
//! So an answer looks at each queue, each limit and each lock that a client waits for, and not at the items.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{Services, needs::next_claim};
use crate::{
    answer::Lookup,
    limiter::{AwaitedPosition, BlockedItems, BucketId, BucketOfLimit, BucketView, Limiter},
    locker::{self, rows::Lock},
    queue::{
        PauseKind, QueueState, Queues,
        dispatch::channel_order::ChannelOrder,
        state::{
            pauses::pauses_of,
            rows::{Channel, QueueRow},
        },
    },
    table::Slot,
    types::queue::Taint,
};

/// Causes in one answer.
pub const CAUSES: usize = 10;
/// Queues named in one cause, those with the most items first.
pub const QUEUES_NAMED: usize = 5;
/// Holders and waiters of a lock that are named.
const NAMED_OF_LOCK: usize = 3;
/// Channels of a queue that are looked at, because no worker has tried them.
const LOOKED_AT: usize = 100;
/// The same for all queues together.
const LOOKED_AT_IN_ALL: usize = 1000;
/// The cost of finding out what would stop a worker that asked for a channel, in rows.
const COST_OF_CHANNEL: usize = 40;

/// Something that keeps work from running.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cause {
    /// What it is.
    pub kind: CauseKind,
    /// Items and callers that wait because of it.
    pub waiting: u64,
    /// The items by queue, the most first. At most [`QUEUES_NAMED`].
    pub queues: Vec<(Box<str>, u64)>,
}

/// What keeps work from running.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CauseKind {
    /// A limit has no capacity.
    Limit(BucketView),
    /// A lock is held.
    Lock(locker::View),
    /// A pause. `None` is one of the whole queue.
    Pause(Option<Query>),
    /// Only workers that tolerate these taints may take the items.
    Taints(Vec<Taint>),
    /// An earlier item of the same channel has to end first.
    EarlierItem,
    /// No free worker asks for the items.
    NoWorker {
        /// Items that workers of the queue are busy with.
        in_flight: u64,
        /// Workers that ask for other items.
        consumers_waiting: u64,
    },
}

/// What a cause is, before it is described.
#[derive(Clone, Debug)]
enum Blocker {
    Limit(BucketOfLimit),
    Lock(Slot<Lock>),
    /// Something of one queue.
    Queue(CauseKind),
}

#[derive(Clone, Debug)]
struct Candidate {
    blocker: Blocker,
    waiting: u64,
    queues: Vec<(Box<str>, u64)>,
}

/// The progress of the search.
#[derive(Debug, Default)]
pub(in crate::queue) struct CauseSearch {
    /// The largest causes so far, the largest first.
    largest: Vec<Candidate>,
    /// Limits that would stop a worker, for channels that no worker has tried.
    untried: BTreeMap<Id, Candidate>,
    looked_at: usize,
    limits: AwaitedPosition,
    are_limits_done: bool,
    next_lock: Slot<Lock>,
}

impl CauseSearch {
    fn add(&mut self, mut candidate: Candidate) {
        let at = self.largest.partition_point(|other| other.waiting >= candidate.waiting);
        if candidate.waiting > 0 && at < CAUSES {
            candidate.queues.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
            candidate.queues.truncate(QUEUES_NAMED);
            self.largest.insert(at, candidate);
            self.largest.truncate(CAUSES);
        }
    }

    /// Notes what is in the way of the items of one queue, except limits that have blocked channels. Returns the cost in rows.
    pub(in crate::queue) fn look_at_queue(
        &mut self,
        space: Services<'_>,
        slot: Slot<QueueRow>,
        lookup: Lookup<'_>,
    ) -> usize {
        let queues = space.queues;
        let (row, state) = (queues.queue_row(slot), queues.state(slot));
        let name = &row.name;
        let mut add = |kind, items| {
            self.add(Candidate { blocker: Blocker::Queue(kind), waiting: items, queues: vec![(name.clone(), items)] });
        };
        let waiting = state.counts.waiting;
        if row.paused_whole(PauseKind::Dequeue) {
            add(CauseKind::Pause(None), waiting);
            return 0;
        }
        add(CauseKind::EarlierItem, waiting.saturating_sub(state.pools.items()));
        let mut paused: BTreeMap<_, u64> = state.pools.paused().map(|(pause, set)| (pause, set.items())).collect();
        let (mut untried, mut tainted) = (0, BTreeMap::<Vec<Taint>, u64>::new());
        let first = self.looked_at;
        for (_, pool) in state.pools.searched(true) {
            untried += pool.items;
            let most = LOOKED_AT.min(LOOKED_AT_IN_ALL.saturating_sub(self.looked_at));
            for (.., slot) in pool.in_order(ChannelOrder::Priority).iter().take(most) {
                self.looked_at += 1;
                let channel = queues.channel_row(*slot);
                let items = channel.state.waiting.len() as u64;
                if let Some(pause) = pauses_of(&queues.channels, &queues.queue_states, *slot).next() {
                    *paused.entry(pause).or_default() += items;
                } else if let taints = state.taints_of(*slot, channel)
                    && !taints.is_empty()
                {
                    *tainted.entry(taints.into_owned()).or_default() += items;
                } else if let Some((id, bucket)) = limit_before(queues, *slot, space.limiter, lookup) {
                    let limited = self.untried.entry(id).or_insert_with(|| Candidate {
                        blocker: Blocker::Limit(bucket),
                        waiting: 0,
                        queues: Vec::new(),
                    });
                    limited.add_items(name, items);
                } else {
                    continue;
                }
                untried = untried.saturating_sub(items);
            }
        }
        let QueueState { groups, counts, .. } = state;
        let nobody = CauseKind::NoWorker { in_flight: counts.in_flight, consumers_waiting: groups.waiting() as u64 };
        let query_of = |pause| row.pauses.iter().find(|row| row.id == pause).and_then(|row| row.query.clone());
        let paused = paused.into_iter().map(|(pause, items)| (CauseKind::Pause(query_of(pause)), items));
        let tainted = tainted.into_iter().map(|(taints, items)| (CauseKind::Taints(taints), items));
        for (kind, items) in paused.chain(tainted).chain([(nobody, untried)]) {
            self.add(Candidate { blocker: Blocker::Queue(kind), waiting: items, queues: vec![(name.clone(), items)] });
        }
        (self.looked_at - first) * COST_OF_CHANNEL
    }

    /// Goes on with limits and locks. Returns whether all are done. If `is_seen` excludes some queues, only the items of the others are
    /// counted, and no callers.
    pub(in crate::queue) fn look_at_limits_and_locks(
        &mut self,
        space: Services<'_>,
        is_seen: Option<&dyn Fn(&QueueRow) -> bool>,
        rows: &mut usize,
    ) -> bool {
        while !self.are_limits_done {
            if *rows == 0 {
                return false;
            }
            let Some((awaited, cost)) = space.limiter.next_awaited(&mut self.limits) else {
                self.are_limits_done = true;
                std::mem::take(&mut self.untried).into_values().for_each(|limited| self.add(limited));
                break;
            };
            let untried = self.untried.remove(&awaited.id);
            let mut limited = untried.unwrap_or_else(|| Candidate {
                blocker: Blocker::Limit(awaited.bucket),
                waiting: 0,
                queues: Vec::new(),
            });
            let blocked = blocked_channels(space.queues, awaited.id);
            let mut sets = 0;
            for (queue, items) in blocked {
                sets += 1;
                if is_seen.is_none_or(|is_seen| is_seen(queue)) {
                    limited.add_items(&queue.name, items);
                }
            }
            limited.waiting += if is_seen.is_none() { awaited.callers } else { 0 };
            *rows = rows.saturating_sub(cost + sets);
            self.add(limited);
        }
        while is_seen.is_none()
            && let Some((slot, waiting)) = space.locker.next_awaited(self.next_lock)
        {
            if *rows == 0 {
                return false;
            }
            *rows -= 1;
            self.next_lock = slot.next();
            self.add(Candidate { blocker: Blocker::Lock(slot), waiting, queues: Vec::new() });
        }
        true
    }

    /// Describes what was found.
    pub(in crate::queue) fn finish(&mut self, space: Services<'_>, now_ms: u64) -> Vec<Cause> {
        let largest = std::mem::take(&mut self.largest).into_iter();
        let describe = |Candidate { blocker, waiting, queues }| {
            let kind = match blocker {
                Blocker::Limit(bucket) => {
                    let bucket = space.limiter.describe_bucket(&bucket, space.queues, now_ms)?;
                    CauseKind::Limit(BucketView { held_back: waiting, ..bucket })
                }
                Blocker::Lock(slot) => {
                    let mut lock = space.locker.describe(slot, now_ms)?;
                    lock.holders.truncate(NAMED_OF_LOCK);
                    lock.waiters.truncate(NAMED_OF_LOCK);
                    CauseKind::Lock(lock)
                }
                Blocker::Queue(kind) => kind,
            };
            Some(Cause { kind, waiting, queues })
        };
        largest.filter_map(describe).collect()
    }
}

impl Candidate {
    fn add_items(&mut self, queue: &str, items: u64) {
        self.waiting += items;
        match self.queues.iter_mut().find(|(name, _)| &**name == queue) {
            Some((_, sum)) => *sum += items,
            None => self.queues.push((queue.into(), items)),
        }
    }
}

/// The queues with channels that a limit has blocked, and how many items wait in them.
fn blocked_channels(queues: &Queues, bucket: Id) -> impl Iterator<Item = (&QueueRow, u64)> {
    queues.blocked_sets.closed_by(bucket, 0).map(|(queue, blocked_by)| {
        (queues.queue_row(queue), queues.state(queue).pools.blocked_set(blocked_by).map_or(0, |set| set.items()))
    })
}

/// The limit that has no capacity for the next item of a channel.
fn limit_before(
    queues: &Queues,
    slot: Slot<Channel>,
    limiter: &Limiter,
    lookup: Lookup<'_>,
) -> Option<(Id, BucketOfLimit)> {
    limiter.limit_in_the_way(&next_claim(queues, slot)?, lookup)
}

/// Joins the causes of several spaces.
pub(in crate::queue) fn join(causes: &mut Vec<Cause>, others: &[Cause]) {
    causes.extend_from_slice(others);
    causes.sort_by_key(|cause| std::cmp::Reverse(cause.waiting));
    causes.truncate(CAUSES);
}

impl BlockedItems for Queues {
    fn items_blocked_by(&self, bucket: BucketId) -> u64 {
        blocked_channels(self, bucket).map(|(_, items)| items).sum()
    }
}
