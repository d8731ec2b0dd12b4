//! The state of the search for one dequeue, which all ways to search share.

use std::collections::BTreeSet;

use willow_model::Id;
use willow_query::{Compiled, Filter, Query};

use super::{
    channel_order::ChannelOrder,
    consumer_groups::{channel_query, rows_to_tolerate},
    pool::Pool,
    turns::Turn,
};
use crate::{
    context::work::Work,
    cursor::{CursorName, Stop},
    limiter::WholeBucket,
    paging::draw::mix,
    queue::{
        QueueState,
        state::{
            query_taints::{CompiledTaints, tolerates},
            rows::{BlockedBy, Channel, ChannelScan, PoolKey, QueueRow},
        },
    },
    table::{Slot, Table},
    types::dequeue::{Dequeue, Order},
};

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Pick {
    /// The best channel.
    Channel(Slot<Channel>),
    /// No channel matches.
    Nothing,
    /// The entry has no time left to find out.
    Later,
}

/// The search for one dequeue.
#[derive(Debug)]
pub(in crate::queue) struct Picker<'a> {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) dequeue: &'a Dequeue,
    /// What a channel must match, with the condition for taints.
    pub(in crate::queue) query: Query,
    /// See [`QueueState::without_query_taints`].
    pub(in crate::queue) taint_condition: Option<Filter>,
    pub(in crate::queue) compiled: Compiled,
    /// What it costs to look at a channel, in rows.
    pub(in crate::queue) row_cost: usize,
    /// Random bits of this step.
    pub(in crate::queue) entropy: u64,
    /// Random bits of the consumer, the same in all steps of a scan.
    pub(in crate::queue) seed: u64,
    /// Where the cursor is, if the order has one.
    pub(in crate::queue) cursor: Option<Stop>,
    /// Its name, if channels also take turns under limits: see [`super::limit_turns`].
    pub(in crate::queue) own_cursor: Option<CursorName>,
    /// A channel that matches. It is taken if nothing better is found soon.
    pub(in crate::queue) offered: Option<Slot<Channel>>,
    pub(in crate::queue) scan: Option<ChannelScan>,
    /// The turn in which the last channels were blocked, and how many.
    pub(in crate::queue) blocked_in_turn: Option<(Turn, u32)>,
    /// If set, it searches the blocked channels in the list of this bucket, and not the available ones.
    pub(super) list: Option<WholeBucket>,
    /// Buckets in whose lists no other side wants anything.
    pub(super) unopposed: Vec<Id>,
    /// What limits have denied to it, if it has just come.
    pub(super) denied: Vec<DeniedChannel>,
    pub(super) found: BestChannels,
    pub(super) draws: u64,
}

/// The channels that a complete search has found, the best first.
#[derive(Debug, Default)]
pub(super) struct BestChannels {
    pub(super) channels: BTreeSet<(Place, Slot<Channel>)>,
    /// There are more, but all of them come after this position.
    pub(super) more_after: Option<Place>,
    /// Whether all channels were looked at. If not, `channels` is empty and says nothing.
    pub(super) is_complete: bool,
}

/// A channel's position in the order of one dequeue.
pub(in crate::queue) type Place = (u64, u128);

/// A channel that a limit has denied to a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeniedChannel {
    pub(super) slot: Slot<Channel>,
    /// See [`crate::queue::state::rows::LimitHistory::passed_by`].
    pub(super) passed_by: Option<u64>,
    /// Whether it has waited for that limit before. Otherwise, nothing says that other work has got any capacity.
    pub(super) has_waited: bool,
    /// What it needs of that limit.
    pub(super) amount: u64,
}

impl DeniedChannel {
    pub(super) fn is_passed_by_lighter(&self) -> bool {
        self.passed_by.is_some_and(|passing| passing < self.amount)
    }

    /// Ten lost turns under a long window may be ten windows.
    pub(super) fn reserves_at_once(&self, bucket: &WholeBucket) -> bool {
        self.is_passed_by_lighter() || bucket.limit.has_long_window() && self.passed_by.is_some()
    }
}

impl<'a> Picker<'a> {
    pub(in crate::queue) fn new(
        queue: Slot<QueueRow>,
        dequeue: &'a Dequeue,
        state: &QueueState,
        work: &mut Work,
    ) -> Self {
        let mut query = channel_query(dequeue);
        let taint_condition = state.without_query_taints(&dequeue.tolerations);
        if let Some(condition) = &taint_condition {
            query.filter = Filter::and([query.filter, condition.clone()]);
        }
        let compiled = state.index.compile(&query);
        let row_cost = compiled.rows_per_test() + dequeue.tolerations.len() / 4;
        let taints = state.query_taints.iter().map(CompiledTaints::len).sum();
        work.spend(row_cost + rows_to_tolerate(taints, &dequeue.tolerations));
        Self {
            queue,
            dequeue,
            query,
            taint_condition,
            compiled,
            row_cost,
            entropy: 0,
            seed: 0,
            cursor: None,
            own_cursor: None,
            offered: None,
            scan: None,
            blocked_in_turn: None,
            list: None,
            unopposed: Vec::new(),
            denied: Vec::new(),
            found: BestChannels::default(),
            draws: 0,
        }
    }

    /// Forgets the channels that were found. They are searched again.
    pub(in crate::queue) fn forget_found(&mut self) {
        self.found = BestChannels::default();
    }

    /// Searches the list of a bucket from another cursor, and then goes on where it was.
    pub(super) fn in_list<T>(
        &mut self,
        bucket: &WholeBucket,
        cursor: Option<Stop>,
        search: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = (self.cursor, self.offered.take(), self.scan.take(), std::mem::take(&mut self.found));
        (self.list, self.cursor) = (Some(bucket.clone()), cursor);
        let result = search(self);
        (self.cursor, self.offered, self.scan, self.found) = outer;
        self.list = None;
        result
    }

    /// The pools that it looks at.
    pub(super) fn pools<'b>(&'b self, state: &'b QueueState) -> impl Iterator<Item = (PoolKey, &'b Pool)> {
        state.pools.searched_in(self.parts(), self.has_tolerations())
    }

    /// How many channels are in these pools.
    pub(super) fn pooled(&self, state: &QueueState) -> usize {
        self.pools(state).map(|(_, pool)| pool.channels.len() as usize).sum()
    }

    pub(super) fn parts(&self) -> Option<&[(Id, u64)]> {
        self.list.as_ref().map(|bucket| &*bucket.parts)
    }

    pub(super) fn has_tolerations(&self) -> bool {
        !self.dequeue.tolerations.is_empty()
    }

    /// Whether the order says which channel goes first, whichever was served last.
    pub(super) const fn is_sorted(&self) -> bool {
        matches!(self.dequeue.order, Order::Priority | Order::Oldest | Order::By(_))
    }

    pub(super) fn pool_order(&self) -> Option<ChannelOrder> {
        match &self.dequeue.order {
            Order::Oldest => Some(ChannelOrder::Oldest),
            Order::Priority => Some(ChannelOrder::Priority),
            Order::LongestIdle => Some(ChannelOrder::LongestIdle),
            Order::RoundRobin { .. } | Order::Random | Order::By(_) | Order::Fair(_) => None,
        }
    }

    /// An item was taken from this channel. The cursor is at `stop` then. `None` if the channel went before the best one, because of a
    /// share. Then no turn was taken.
    pub(in crate::queue) fn took(&mut self, channel: Slot<Channel>, row: Option<&Channel>, stop: Option<Stop>) {
        if stop.is_none() {
            return self.forget_found();
        }
        self.cursor = stop;
        self.taken_from(channel, row);
    }

    /// An item was taken from the best channel. If the channel has more items, its position in the order is another one
    /// now.
    fn taken_from(&mut self, channel: Slot<Channel>, row: Option<&Channel>) {
        let Some(((again, place), _)) = self.found.channels.pop_first() else { return };
        if let Order::Fair(_) = &self.dequeue.order {
            // The other channels that were found have other values, and their turns come next.
            if self.has_turns_left() {
                self.forget_found();
            }
            return;
        }
        let Some(row) = row else { return };
        let place = match (self.pool_order(), &self.dequeue.order) {
            (Some(_), _) => match self.place(channel, row) {
                Some(place) => place,
                None => return,
            },
            // All others come first.
            (None, Order::RoundRobin { .. }) => (again + 1, place),
            (None, Order::Random) => (mix(u128::from(again), 1), place),
            (None, _) => (again, place),
        };
        self.found.channels.insert((place, channel));
    }

    /// The channel's position in the order. Not for orders by keys.
    pub(super) fn place(&self, channel: Slot<Channel>, row: &Channel) -> Option<Place> {
        let id = row.id.to_u128();
        if let Some(order) = self.pool_order() {
            let (first, second, _) = order.rank(&row.state.pool_entry?, channel);
            return Some((first, second.into()));
        }
        Some(match &self.dequeue.order {
            // The distance from the cursor, all the way round.
            Order::RoundRobin { .. } => {
                (0, self.cursor.map_or(id, |last| id.wrapping_sub(last.id.to_u128()).wrapping_sub(1)))
            }
            _ => (mix(id, self.seed), id),
        })
    }
}

/// Whether the channel is available, or in the list that the picker searches, and the consumer wants it.
pub(super) fn may_take(
    channels: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    channel: Slot<Channel>,
) -> bool {
    let is_searched = |row: &Channel| match (&picker.list, row.blocked_by) {
        _ if row.state.pool_entry.is_none() => false,
        (None, blocked_by) => blocked_by.is_none_or(|by| state.pools.is_open(by)),
        (Some(list), Some(BlockedBy::Limit { bucket, weight })) => list.has(bucket, weight),
        (Some(_), _) => false,
    };
    channels.get(channel).is_some_and(is_searched) && wants(channels, state, picker, channel)
}

/// Whether the consumer wants a stored channel, even if that is blocked.
pub(super) fn wants(
    channels: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    channel: Slot<Channel>,
) -> bool {
    let row = &channels[channel];
    row.queue == picker.queue
        && tolerates(&picker.dequeue.tolerations, row.taints())
        && state.index.matches(channel.doc(), &picker.compiled)
}
