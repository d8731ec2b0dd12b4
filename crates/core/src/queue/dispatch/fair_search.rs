//! Finds the channel whose turn it is, among the values of a key.
//!
//! ```text
//!  by namespace        a          b     c                  the last turn was that of a
//!  ready               7 ─ 9      3     5 ─ 8
//!  blocked (open)      12               6 ─ …              looked at in the order 3, 5, 6, 8, …, 7, 9, 12
//! ```
//! If many channels do not match the query, this is remembered: see [`super::fair_cache`]. Otherwise, a worker for mac would
//! look at thousands of channels for linux in each round.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, btree_set::Range},
    iter::Chain,
};

use willow_model::{Id, Key, Value, ValueRef};

use super::{
    channel_order::{ChannelOrder, Rank},
    consumer_groups,
    fair_cache::{FIRST_POSITION, Gap, Gaps, LAST_POSITION, WantedInTurn},
    match_cache::is_long,
    picker::{Pick, Picker, Place},
    turns::{Turn, TurnPlace, turn_of},
};
use crate::{
    Context,
    cursor::{CursorName, Stop},
    queue::{
        Queues,
        state::{
            channel::value_of,
            query_taints::tolerates,
            rows::{Channel, PoolKey},
        },
    },
    table::{Slot, Table},
    types::dequeue::{Dequeue, Fair, Order},
};

/// If so many channels of a value are blocked, one after the other, the next value has its turn. They are not tried again
/// before something changes, so the value gets further in the next round.
const BLOCKED_IN_TURN: u32 = 8;
/// Before every rank.
pub(super) const START: Rank = (0, 0, Slot::MIN);

/// The channels of one pool, from the value whose turn it is, all the way round.
struct PoolTurns<'a> {
    pool: PoolKey,
    channels: &'a BTreeSet<TurnPlace>,
    /// Where earlier searches have found nothing.
    gaps: Option<&'a Gaps>,
    start: TurnPlace,
    rest: Chain<Range<'a, TurnPlace>, Range<'a, TurnPlace>>,
    next: Option<TurnPlace>,
    /// Channels that do not match: before the end of all turns, and after it.
    passed: [usize; 2],
    /// How many of them were looked at.
    looked_at: usize,
}

impl<'a> PoolTurns<'a> {
    fn new(pool: PoolKey, channels: &'a BTreeSet<TurnPlace>, gaps: Option<&'a Gaps>, start: TurnPlace) -> Self {
        let mut rest = channels.range(start..).chain(channels.range(..start));
        let next = rest.next().copied();
        Self { pool, channels, gaps, start, rest, next, passed: [0; 2], looked_at: 0 }
    }

    /// The next channel by its position in the round.
    fn head(&self) -> Option<(Turn, Rank)> {
        self.next.map(|(turn, rank)| (turn.wrapping_sub(self.start.0), rank))
    }

    /// The next channel does not match. Goes on to the one after it, or to the end of the gap around it.
    fn pass(&mut self) {
        let Some(place) = self.next else { return };
        let is_second_part = place < self.start;
        let gap = self.gaps.and_then(|gaps| gaps.around(place));
        if let Some(Gap { end, .. }) = gap {
            self.rest = if is_second_part {
                self.channels.range(end.min(self.start)..self.start).chain(self.channels.range(..FIRST_POSITION))
            } else {
                self.channels.range(end..).chain(self.channels.range(..self.start))
            };
        }
        self.looked_at += 1;
        self.passed[usize::from(is_second_part)] += gap.map_or(1, |gap| gap.channels);
        self.next = self.rest.next().copied();
    }

    /// Where this search has found nothing.
    fn new_gaps(&self) -> Vec<(TurnPlace, Gap)> {
        let [first, second] = self.passed;
        let gap = |end, channels| Gap { end, channels };
        match self.next {
            None => vec![(FIRST_POSITION, gap(LAST_POSITION, first + second))],
            Some(next) if next >= self.start => vec![(self.start, gap(next, first))],
            Some(next) => vec![(self.start, gap(LAST_POSITION, first)), (FIRST_POSITION, gap(next, second))],
        }
    }
}

/// The channel whose turn it is; `None` if it is not among the next `most` channels. While not all channels are sorted
/// by the key, it looks only at those that are.
pub(super) fn next_turn(
    queues: &mut Queues,
    picker: &Picker<'_>,
    key: &Key,
    most: usize,
    cx: &mut Context,
) -> Option<Pick> {
    let state = &mut queues.queue_states[picker.queue];
    let (row, order) = state.fair_orders.iter_mut().find(|(_, order)| order.key == *key)?;
    let tolerations = &*picker.dequeue.tolerations;
    let wanted = WantedInTurn { query: &picker.query, compiled: &picker.compiled, tolerations };
    let start = (first_turn(picker.cursor), START);
    let turns = |(pool, _)| {
        let cache = order.caches.get(&pool).and_then(|cache| queues.fair_keys.cache(*cache));
        let gaps = cache.and_then(|cache| cache.gaps(&wanted));
        Some(PoolTurns::new(pool, order.pools.get(&pool)?, gaps, start))
    };
    let mut pools: Vec<PoolTurns<'_>> =
        state.pools.searched_in(picker.parts(), !tolerations.is_empty()).filter_map(turns).collect();
    let matches = |pool: PoolKey, slot: Slot<Channel>| {
        let is_tolerated = |channel: &Channel| tolerates(tolerations, channel.taints());
        (!pool.tainted || queues.channels.get(slot).is_some_and(is_tolerated))
            && state.index.matches(slot.doc(), &picker.compiled)
    };
    let pick = first_in_turn(&mut pools, most, matches);
    let looked_at: usize = pools.iter().map(|pool| pool.looked_at).sum();
    cx.work.spend((looked_at + 1 + pools.len() / 4) * picker.row_cost);
    let searched = pools.iter().filter(|pool| pool.gaps.is_some() && pool.looked_at > 0 || is_long(pool.looked_at));
    let searched: Vec<_> =
        searched.map(|pool| (pool.pool, if is_long(pool.looked_at) { pool.new_gaps() } else { vec![] })).collect();
    for (pool, gaps) in searched {
        if let Some(cache) = order.cache(*row, pool, &mut queues.fair_keys) {
            cache.record(&wanted, &gaps);
        }
    }
    pick.filter(|pick| order.is_complete || *pick != Pick::Nothing)
}

/// The best of these channels for each of the next values, in the order of their turns.
pub(super) fn best_of_values(
    channel_table: &Table<Channel>,
    picker: &Picker<'_>,
    key: &Key,
    channels: Vec<Slot<Channel>>,
    most: usize,
) -> Vec<(Place, Slot<Channel>)> {
    let first = first_turn(picker.cursor);
    let mut best: BTreeMap<Turn, Rank> = BTreeMap::new();
    for slot in channels {
        let channel = &channel_table[slot];
        let Some(entry) = &channel.state.pool_entry else { continue };
        let rank = ChannelOrder::Priority.rank(entry, slot);
        let of_value = best.entry(turn_of(channel, key).wrapping_sub(first)).or_insert(rank);
        *of_value = rank.min(*of_value);
        if best.len() > most {
            best.pop_last();
        }
    }
    best.into_iter().map(|(distance, rank)| ((distance, 0), rank.2)).collect()
}

/// The first match among the next `most` channels.
fn first_in_turn(
    pools: &mut [PoolTurns<'_>],
    most: usize,
    matches: impl Fn(PoolKey, Slot<Channel>) -> bool,
) -> Option<Pick> {
    let head = |(at, pool): (usize, &PoolTurns<'_>)| pool.head().map(|place| Reverse((place, at)));
    let mut next: BinaryHeap<_> = pools.iter().enumerate().filter_map(head).collect();
    for _ in 0..most {
        let Some(Reverse(((_, rank), at))) = next.pop() else { return Some(Pick::Nothing) };
        let pool = &mut pools[at];
        if matches(pool.pool, rank.2) {
            return Some(Pick::Channel(rank.2));
        }
        pool.pass();
        next.extend(head((at, pool)));
    }
    next.is_empty().then_some(Pick::Nothing)
}

/// The cursors of an order that is fair by this key. Consumers that want different things have cursors of their
/// own. Otherwise, the worker for mac could take all turns of a value, and no worker would ever do its work for linux. A new
/// kind of consumer starts where the last one was, whatever that wanted.
pub(in crate::queue) fn cursor_names(
    queue: [u8; 8],
    key: &Key,
    dequeue: &Dequeue,
    version: crate::LogVersion,
) -> [CursorName; 2] {
    let wanted = blake3::hash(&consumer_groups::key_in(version.layout(), dequeue));
    let own = [&queue, &wanted.as_bytes()[..16]].concat();
    let common = [&queue[..], b"fair"].concat();
    [CursorName::new(&own, key), CursorName::new(&common, key)]
}

/// The position of a cursor after a turn, with the number of turns that the value still has in a row.
fn stop_at(turn: Turn, left: u32) -> Stop {
    Stop::within(Id::from_u128(turn.into()), (left.cast_signed(), 0))
}

fn last_turn(stop: Stop) -> (Turn, u32) {
    (stop.id.to_u128() as Turn, stop.place.map_or(0, |(left, _)| left.cast_unsigned()))
}

/// The value that has the next turn after this position of a cursor, if it has channels.
pub(super) fn first_turn(cursor: Option<Stop>) -> Turn {
    match cursor.map(last_turn) {
        Some((turn, 0)) => turn.wrapping_add(1),
        Some((turn, _)) => turn,
        None => 0,
    }
}

impl Picker<'_> {
    /// Where a cursor is after a delivery from this channel. A value with a weight has several turns in a row.
    pub(super) fn stop_from(&self, cursor: Option<Stop>, channel: &Channel) -> Stop {
        let Order::Fair(fair) = &self.dequeue.order else { return Stop::at(channel.id) };
        let Fair { key, weights } = &**fair;
        let turn = turn_of(channel, key);
        let value = value_of(&channel.key_values, Some(channel), key);
        let is_it = |weighted: &Value| value.is_some_and(|value| is_equal(value, weighted.as_ref()));
        let weight = || weights.iter().find(|(value, _)| is_it(value)).map_or(1, |(_, weight)| *weight);
        match cursor.map(last_turn) {
            Some((last, left)) if last == turn && left > 0 => stop_at(turn, left - 1),
            _ => stop_at(turn, weight().saturating_sub(1)),
        }
    }

    /// Whether the value that had the last turn also has the next one.
    pub(in crate::queue) fn has_turns_left(&self) -> bool {
        self.cursor.is_some_and(|last| last_turn(last).1 > 0)
    }

    /// A channel is blocked. If this happens often in one turn, the next value has its turn.
    pub(in crate::queue) fn blocked(&mut self, channel: &Channel) {
        let Order::Fair(fair) = &self.dequeue.order else { return };
        let turn = turn_of(channel, &fair.key);
        let before = self.blocked_in_turn.filter(|(last, _)| *last == turn).map_or(0, |(_, blocked)| blocked);
        self.blocked_in_turn = Some((turn, before + 1));
        if before + 1 == BLOCKED_IN_TURN {
            (self.blocked_in_turn, self.cursor) = (None, Some(stop_at(turn, 0)));
        }
        // Other channels of the value may have been left out of these.
        self.forget_found();
    }
}

fn is_equal(one: ValueRef<'_>, other: ValueRef<'_>) -> bool {
    one.compare_in_class(other).is_some_and(std::cmp::Ordering::is_eq)
}
