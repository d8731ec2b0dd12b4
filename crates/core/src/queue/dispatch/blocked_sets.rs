//! Sets of channels that the same limit or pause blocks.
//!
//! ```text
//!             the limit has capacity, or the pause ends
//!   closed ─────────────────────────────────────────────► open ──► searched like the ready channels
//!   (not searched; the limit is watched)                    │  └─► or emptied: its channels become ready, in steps
//!      ▲                                                    │
//!      └──── a channel of the set is tried and blocked ◄────┘
//! ```
//! So if a limit gets capacity, it takes one step to make all its channels available, however many there are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use willow_model::Id;

use super::{channel_order::ChannelOrder, limit_turns::takes_turns, pool::ChannelSet};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        QueueState, Queues,
        state::{
            queues::add_job,
            rows::{BlockedBy, OpenSet, QueueRow},
        },
    },
    table::{Slot, Table},
};

/// Open sets that are searched beside the ready channels. If there are more, the smallest is emptied. So a dequeue
/// looks at a bounded number of pools.
const OPEN_SETS_MAX: usize = 64;
/// Sets of this size or smaller are emptied when they open: this is cheaper than searching them.
const SMALL_SET: u64 = 4;

/// Which blocked sets are open, and which limits the closed ones wait for. Their channels are in the pools of each queue.
#[derive(Debug, Default)]
pub(in crate::queue) struct BlockedSets {
    open: Table<OpenSet>,
    /// Derived: queues that have a closed set, by the bucket and the weight that the Limiter watches for them.
    watchers: BTreeMap<(Id, u64), BTreeSet<Slot<QueueRow>>>,
    /// Derived: all sets that a limit blocks, open or closed, by bucket, queue and weight.
    by_bucket: BTreeSet<(Id, Slot<QueueRow>, u64)>,
    /// Derived: closed sets whose pause has ended. If the only channel of an open set moves within it, the set is created anew.
    stranded: BTreeSet<(Slot<QueueRow>, BlockedBy)>,
    /// Sets that have just been opened. Empty between applies.
    newly_open: VecDeque<(Slot<QueueRow>, BlockedBy)>,
    /// How often a channel was tried and blocked. Nodes agree only on the difference within an entry.
    denials: u64,
}

impl BlockedSets {
    pub(super) fn count_denial(&mut self) {
        self.denials += 1;
    }

    pub(super) fn denials(&self) -> u64 {
        self.denials
    }

    /// Whether no limit blocks any channel.
    pub(super) fn is_empty(&self) -> bool {
        self.by_bucket.is_empty()
    }

    /// A channel has entered a pool.
    pub(in crate::queue) fn note_member(&mut self, queue: Slot<QueueRow>, blocked_by: Option<BlockedBy>) {
        if let Some(BlockedBy::Limit { bucket, weight }) = blocked_by {
            self.by_bucket.insert((bucket, queue, weight));
        }
    }

    pub(in crate::queue) fn note_stranded(&mut self, queue: Slot<QueueRow>, blocked_by: BlockedBy) {
        self.stranded.insert((queue, blocked_by));
    }

    /// A set that nothing else would open. Before [`Feature::BestItemFirst`], nothing did.
    pub(super) fn take_stranded(&mut self, cx: &Context) -> Option<(Slot<QueueRow>, BlockedBy)> {
        cx.has(Feature::BestItemFirst).then(|| self.stranded.pop_first())?
    }

    /// The first queue from `from` on that has a set under this bucket.
    pub(super) fn next_queue(&self, bucket: Id, from: Slot<QueueRow>) -> Option<Slot<QueueRow>> {
        self.by_bucket.range((bucket, from, 0)..).next().filter(|(of, ..)| *of == bucket).map(|(_, queue, _)| *queue)
    }

    /// The queues and weights of the sets under a bucket, open or closed. They begin at a drawn queue, so that a bounded look misses none for ever.
    pub(super) fn sets_under(&self, bucket: Id, draw: u64) -> impl Iterator<Item = (Slot<QueueRow>, u64)> {
        let (first, end) = ((bucket, Slot::MIN, 0), (bucket, Slot::MAX, u64::MAX));
        let queues = self.by_bucket.range(first..=end).next_back().map_or(1, |(_, last, _)| u64::from(last.doc()) + 1);
        let drawn = (bucket, Slot::of_doc((draw % queues) as u32), 0);
        let sets = self.by_bucket.range(drawn..=end).chain(self.by_bucket.range(first..drawn));
        sets.map(|(_, queue, weight)| (*queue, *weight))
    }

    /// Watches the limit that blocks a closed set.
    pub(in crate::queue) fn watch(&mut self, queue: Slot<QueueRow>, blocked_by: BlockedBy, limiter: &mut Limiter) {
        let BlockedBy::Limit { bucket, weight } = blocked_by else { return };
        let watchers = self.watchers.entry((bucket, weight)).or_default();
        if watchers.is_empty() {
            limiter.watch(bucket, weight);
        }
        watchers.insert(queue);
    }

    fn unwatch(&mut self, queue: Slot<QueueRow>, blocked_by: BlockedBy, limiter: &mut Limiter) {
        let BlockedBy::Limit { bucket, weight } = blocked_by else { return };
        let Some(watchers) = self.watchers.get_mut(&(bucket, weight)) else { return };
        watchers.remove(&queue);
        if watchers.is_empty() {
            self.watchers.remove(&(bucket, weight));
            limiter.unwatch(bucket, weight);
        }
    }

    /// The first queue from `from` on that waits for this bucket and weight.
    pub(in crate::queue) fn next_watcher(&self, watched: (Id, u64), from: Slot<QueueRow>) -> Option<Slot<QueueRow>> {
        self.watchers.get(&watched)?.range(from..).next().copied()
    }

    pub(super) fn watcher_count(&self, watched: (Id, u64)) -> usize {
        self.watchers.get(&watched).map_or(0, BTreeSet::len)
    }

    /// All queues that wait for this bucket and weight, from `from` all the way round.
    pub(super) fn watchers_from(
        &self,
        watched: (Id, u64),
        from: Slot<QueueRow>,
    ) -> impl Iterator<Item = Slot<QueueRow>> {
        let watchers = self.watchers.get(&watched).into_iter();
        watchers.flat_map(move |queues| queues.range(from..).chain(queues.range(..from))).copied()
    }

    /// The closed sets that wait for at least so much of this bucket.
    pub(in crate::queue) fn closed_by(
        &self,
        bucket: Id,
        least: u64,
    ) -> impl Iterator<Item = (Slot<QueueRow>, BlockedBy)> {
        self.watchers.range((bucket, least)..=(bucket, u64::MAX)).flat_map(move |((_, weight), queues)| {
            queues.iter().map(move |queue| (*queue, BlockedBy::Limit { bucket, weight: *weight }))
        })
    }

    pub(super) fn newly_open(&self) -> impl Iterator<Item = (Slot<QueueRow>, BlockedBy)> {
        self.newly_open.iter().copied()
    }

    /// The next limit or pause whose sets have just been opened, with the queues of these sets.
    pub(super) fn take_newly_open(&mut self) -> Option<(BlockedBy, Vec<Slot<QueueRow>>)> {
        let (queue, blocked_by) = self.newly_open.pop_front()?;
        let mut queues = vec![queue];
        self.newly_open.retain(|(other, of)| {
            let is_same = *of == blocked_by;
            if is_same {
                queues.push(*other);
            }
            !is_same
        });
        Some((blocked_by, queues))
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<OpenSet> {
        &mut self.open
    }

    fn remove_open(&mut self, state: &mut QueueState, queue: Slot<QueueRow>, blocked_by: BlockedBy) {
        state.pools.close(blocked_by);
        if let Some(slot) = self.open.slot(&(queue, blocked_by)) {
            self.open.remove(slot);
        }
    }

    fn add_open(&mut self, state: &mut QueueState, queue: Slot<QueueRow>, blocked_by: BlockedBy, is_emptying: bool) {
        state.pools.open(blocked_by, is_emptying);
        match self.open.slot(&(queue, blocked_by)).and_then(|slot| self.open.get_mut(slot)) {
            Some(set) => set.is_emptying = is_emptying,
            None => {
                self.open.insert(OpenSet { queue, blocked_by, is_emptying });
            }
        }
    }

    /// Forgets a set whose last channel has left.
    pub(in crate::queue) fn forget_empty(
        &mut self,
        state: &mut QueueState,
        queue: Slot<QueueRow>,
        blocked_by: BlockedBy,
        limiter: &mut Limiter,
    ) {
        if let BlockedBy::Limit { bucket, weight } = blocked_by {
            self.by_bucket.remove(&(bucket, queue, weight));
        }
        self.stranded.remove(&(queue, blocked_by));
        if state.pools.is_closed(blocked_by) {
            self.unwatch(queue, blocked_by, limiter);
        } else {
            self.remove_open(state, queue, blocked_by);
        }
    }

    /// Closes an open set, because one of its channels was tried and is still blocked.
    pub(in crate::queue) fn close(
        &mut self,
        state: &mut QueueState,
        queue: Slot<QueueRow>,
        blocked_by: BlockedBy,
        limiter: &mut Limiter,
    ) {
        self.remove_open(state, queue, blocked_by);
        self.watch(queue, blocked_by, limiter);
    }
}

/// Opens a set, because its limit has capacity or its pause has ended.
pub(in crate::queue) fn open_blocked_set(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    blocked_by: BlockedBy,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    queues.blocked_sets.unwatch(queue, blocked_by, limiter);
    let Some(len) = queues.state(queue).pools.blocked_set(blocked_by).map(ChannelSet::len) else { return };
    let is_emptied = len <= SMALL_SET && !takes_turns(queues, queue, blocked_by);
    queues.blocked_sets.add_open(&mut queues.queue_states[queue], queue, blocked_by, is_emptied);
    if !is_emptied {
        queues.blocked_sets.newly_open.push_back((queue, blocked_by));
    }
    if let Some(smallest) = queues.state(queue).pools.smallest_open_beyond(OPEN_SETS_MAX) {
        queues.blocked_sets.add_open(&mut queues.queue_states[queue], queue, smallest, true);
    }
    empty_sets(queues, queue, limiter, cx);
}

/// Makes the channels of small open sets ready, as long as the entry has time.
pub(in crate::queue) fn empty_sets(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    while let Some(blocked_by) = queues.state(queue).pools.emptying() {
        let set = queues.state(queue).pools.blocked_set(blocked_by);
        // They are offered one after the other, and there may be capacity for the first one only.
        let order = if cx.has(Feature::UrgentWorkFirst) { ChannelOrder::Priority } else { ChannelOrder::Oldest };
        let channels: Vec<_> = set.map_or_else(Vec::new, |set| set.in_order(order).take(SMALL_SET as usize).collect());
        if channels.is_empty() {
            queues.blocked_sets.remove_open(&mut queues.queue_states[queue], queue, blocked_by);
        }
        for channel in channels {
            cx.work.spend(crate::queue::ROW_CHANGED);
            let entry = queues.channel_row(channel).state.pool_entry;
            if let BlockedBy::Limit { bucket, .. } = blocked_by {
                queues.waiting_claims.remember_limit(&mut queues.channels, channel, bucket);
            }
            queues.move_channel(channel, entry, None, limiter);
            queues.offer_soon(channel);
        }
        if cx.work.is_spent() && queues.state(queue).pools.emptying().is_some() {
            return add_job(&mut queues.queues, queue, cx);
        }
    }
}
