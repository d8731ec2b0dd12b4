//! How a dequeue finds the next channel to take from, with no more rows than the entry may look at.
//!
//! ```text
//!  1 quick   search the consumer's order from the front: mostly one of the first channels matches
//!  2 few     the filter says `job = "x"`, and there are three such channels: look at these three
//!  3 scan    look at every channel once, in the order of their slots, and keep the best
//! ```
//! Each way gives the same answer, at another cost. A scan always comes to an end, however many channels there are: if
//! the entry has no time left, the position is stored ([`ChannelScan`]), and the queue's job continues there.
//!
//! An example: 500,000 channels for mac come before one for linux. A dequeue for linux looks at some thousands of them
//! and finds nothing yet. So it becomes a waiting consumer. The job scans a few thousand channels in each entry. When
//! it is done, the consumer gets its answer. The match cache has remembered how far the search came, so the next
//! dequeue for linux is quick.

use roaring::RoaringBitmap;
use willow_query::{Missing, OrderBy, Query};

use super::{
    fair_search::{best_of_values, next_turn},
    picker::{BestChannels, Pick, Picker, Place, may_take},
    pool_search::first_in_order,
};
use crate::{
    Context,
    paging::draw::mix,
    queue::{QueueState, Queues, state::rows::Channel},
    table::{Slot, Table},
    types::dequeue::Order,
};

/// Channels that are looked at in the consumer's order, before another way is considered.
const TRIED_FIRST: usize = 32;
/// Channels looked at to find something better than the channel that is offered.
const BETTER_THAN_OFFERED: usize = 1000;
/// What it costs to find the n-th channel of a pool, in rows: it goes through a bitmap.
const NTH_CHANNEL: usize = 16;
/// Channels that a scan keeps from one entry to the next. There may be a hundred thousand scans, so these are few.
const KEPT_MAX: usize = 64;
/// Slots that a scan goes through at a time.
const SCANNED_AT_ONCE: usize = 4096;

impl Picker<'_> {
    /// Keeps the result of a complete search: all channels, or the `most` best.
    fn keep_found(&mut self, best: Vec<(Place, Slot<Channel>)>, most: usize) {
        // Each value has one channel here, and may have more.
        let is_cut = best.len() >= most || matches!(self.dequeue.order, Order::Fair(_));
        let more_after = best.last().filter(|_| is_cut).map(|(place, _)| *place);
        self.found = BestChannels { channels: best.into_iter().collect(), more_after, is_complete: true };
    }
}

/// The best channel for the consumer.
pub(super) fn pick_channel(queues: &mut Queues, picker: &mut Picker<'_>, cx: &mut Context) -> Pick {
    if let Some(channel) = next_found(&queues.channels, queues.state(picker.queue), picker) {
        return Pick::Channel(channel);
    }
    if picker.found.is_complete {
        return Pick::Nothing;
    }
    let mut most = (cx.work.left() / picker.row_cost).max(1);
    if picker.offered.is_some() {
        most = most.min(BETTER_THAN_OFFERED);
    }
    if let Some(pick) = look_quickly(queues, picker, most.min(TRIED_FIRST), cx) {
        return pick;
    }
    let available = picker.pooled(queues.state(picker.queue));
    let few = queues.state(picker.queue).index.exact_candidate_count(&picker.compiled).filter(|few| *few < available);
    if let Some(pick) = look_quickly(queues, picker, few.unwrap_or(most).min(most / 2), cx) {
        return pick;
    }
    if few.is_some_and(|few| few <= most) {
        let few: Vec<_> =
            queues.state(picker.queue).index.exact_candidates(&picker.compiled).into_iter().map(Slot::of_doc).collect();
        cx.work.spend(few.len() * picker.row_cost);
        let best = best_of(&queues.channels, queues.state(picker.queue), picker, few);
        picker.keep_found(best, picker.dequeue.max_items as usize);
    } else if (picker.offered.is_some() && available > most)
        || !scan_channels(&queues.channels, queues.state(picker.queue), picker, cx)
    {
        let offered = picker
            .offered
            .take()
            .filter(|channel| may_take(&queues.channels, queues.state(picker.queue), picker, *channel));
        return offered.map_or(Pick::Later, Pick::Channel);
    }
    match next_found(&queues.channels, queues.state(picker.queue), picker) {
        Some(channel) => Pick::Channel(channel),
        None if picker.found.is_complete => Pick::Nothing,
        None => Pick::Later,
    }
}

/// The next of the channels that were found already.
fn next_found(channels: &Table<Channel>, state: &QueueState, picker: &mut Picker<'_>) -> Option<Slot<Channel>> {
    while let Some((place, channel)) = picker.found.channels.first().copied() {
        if picker.found.more_after.is_some_and(|last| place > last) {
            break;
        }
        if may_take(channels, state, picker, channel) {
            return Some(channel);
        }
        picker.found.channels.pop_first();
    }
    if picker.found.more_after.is_some() {
        picker.found = BestChannels::default();
    }
    None
}

/// Looks at no more than `most` channels in the consumer's order; `None` if these do not decide it.
fn look_quickly(queues: &mut Queues, picker: &mut Picker<'_>, most: usize, cx: &mut Context) -> Option<Pick> {
    if let Some(order) = picker.pool_order() {
        return first_in_order(queues, picker, order, most, cx);
    }
    if let Order::Fair(fair) = &picker.dequeue.order {
        return next_turn(queues, picker, &fair.key, most, cx);
    }
    let available = picker.pooled(queues.state(picker.queue));
    if available == 0 {
        return Some(Pick::Nothing);
    }
    // Two of these orders go through all channels of the queue. If only few are available, it is faster to look at
    // all of these.
    let is_dense = available * available > queues.state(picker.queue).index.len();
    let (found, looked_at) = match &picker.dequeue.order {
        Order::Random => draw(&queues.channels, queues.state(picker.queue), picker, most.min(available)),
        Order::RoundRobin { .. } if is_dense => next_by_id(&queues.channels, queues.state(picker.queue), picker, most),
        Order::By(keys) if is_dense => first_by_value(&queues.channels, queues.state(picker.queue), picker, keys, most),
        _ => (None, 0),
    };
    cx.work.spend(looked_at * picker.row_cost);
    found.map(Pick::Channel)
}

/// Draws channels at random until one matches. If most slots of the table are available channels, it draws slots:
/// to find the n-th available channel costs much more.
fn draw(
    channels: &Table<Channel>,
    state: &QueueState,
    picker: &mut Picker<'_>,
    most: usize,
) -> (Option<Slot<Channel>>, usize) {
    let list = picker.list.clone();
    let pools = state.pools.searched_in(list.as_ref().map(|bucket| &*bucket.parts), picker.has_tolerations());
    let members: Vec<&RoaringBitmap> = pools.map(|(_, pool)| &pool.channels).collect();
    let all: u64 = members.iter().map(|members| members.len()).sum();
    let rows = members.iter().filter_map(|members| members.max()).max().map_or(0, |last| u64::from(last) + 1);
    let is_dense = all * 4 >= rows;
    let cost = if is_dense { 1 } else { NTH_CHANNEL };
    for drawn in 1..=most / cost {
        picker.draws += 1;
        let random = mix(u128::from(picker.entropy), !picker.draws);
        let channel =
            if is_dense { u32::try_from(random % rows).ok().map(Slot::of_doc) } else { nth(&members, random % all) };
        if let Some(channel) = channel.filter(|channel| may_take(channels, state, picker, *channel)) {
            return (Some(channel), drawn * cost);
        }
    }
    (None, most)
}

/// The first channel after the cursor, all the way round.
fn next_by_id(
    channels: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    most: usize,
) -> (Option<Slot<Channel>>, usize) {
    let index = &state.index;
    let mut looked_at = 0;
    let last = picker.cursor.map(|last| last.id);
    let all = index.by_id(last).chain(index.by_id(None)).take(most.min(index.len())).map(Slot::of_doc);
    let found = all.inspect(|_| looked_at += 1).find(|channel| may_take(channels, state, picker, *channel));
    (found, looked_at)
}

/// The first channel by the values of keys. The other keys decide between channels with the same value for the
/// first key.
fn first_by_value(
    channels: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    keys: &[OrderBy],
    most: usize,
) -> (Option<Slot<Channel>>, usize) {
    let index = &state.index;
    let Some((first, others)) = keys.split_first() else { return (None, 0) };
    let key = first.key.as_str();
    if first.missing == Missing::First && !index.all_have(key) {
        return (None, 0);
    }
    let mut ties = RoaringBitmap::new();
    let mut looked_at = 0;
    for (is_new_value, channel) in index.by_value(key, first.direction) {
        if is_new_value && !ties.is_empty() {
            break;
        }
        if looked_at == most {
            return (None, looked_at);
        }
        looked_at += 1;
        if may_take(channels, state, picker, Slot::of_doc(channel)) {
            if others.is_empty() {
                return (Some(Slot::of_doc(channel)), looked_at);
            }
            ties.insert(channel);
        }
    }
    (by_keys(state, picker, &ties, 1).first().copied(), looked_at)
}

/// Continues to look at every channel; true when this is done.
fn scan_channels(
    channel_table: &Table<Channel>,
    state: &QueueState,
    picker: &mut Picker<'_>,
    cx: &mut Context,
) -> bool {
    let most = if picker.scan.is_some() { KEPT_MAX } else { usize::MAX }.min(picker.dequeue.max_items as usize);
    let mut scan = picker.scan.take().unwrap_or_default();
    let before = scan.next;
    loop {
        let pools = || picker.pools(state).map(|(_, pool)| &pool.channels);
        let Some(first) = pools().filter_map(|members| members.range(scan.next.doc()..).next()).min() else {
            break;
        };
        let rows = (cx.work.left() / picker.row_cost).min(SCANNED_AT_ONCE);
        if rows == 0 && scan.next > before {
            scan.best.truncate(KEPT_MAX);
            picker.scan = Some(scan);
            return false;
        }
        let end = first.saturating_add(rows.max(1) as u32);
        let mut channels: Vec<Slot<Channel>> =
            pools().flat_map(|members| members.range(first..end)).map(Slot::of_doc).collect();
        cx.work.spend(1 + channels.len() * picker.row_cost);
        channels.append(&mut scan.best);
        scan.best = best_of(channel_table, state, picker, channels).into_iter().map(|(_, channel)| channel).collect();
        scan.next = Slot::of_doc(end);
    }
    let mut best = best_of(channel_table, state, picker, scan.best);
    best.truncate(most);
    picker.keep_found(best, most);
    true
}

/// The best of these channels for the consumer, in its order, and no more than it wants.
fn best_of(
    channel_table: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    mut channels: Vec<Slot<Channel>>,
) -> Vec<(Place, Slot<Channel>)> {
    channels.retain(|channel| may_take(channel_table, state, picker, *channel));
    in_order(channel_table, state, picker, channels, picker.dequeue.max_items as usize)
}

/// The first of these channels in the consumer's order.
pub(super) fn first_of(
    queues: &Queues,
    picker: &Picker<'_>,
    mut channels: Vec<Slot<Channel>>,
) -> Option<Slot<Channel>> {
    channels.dedup();
    if channels.len() < 2 {
        return channels.pop();
    }
    in_order(&queues.channels, queues.state(picker.queue), picker, channels, 1).first().map(|(_, channel)| *channel)
}

fn in_order(
    channel_table: &Table<Channel>,
    state: &QueueState,
    picker: &Picker<'_>,
    channels: Vec<Slot<Channel>>,
    most: usize,
) -> Vec<(Place, Slot<Channel>)> {
    if let Order::By(_) = &picker.dequeue.order {
        let best = by_keys(state, picker, &channels.into_iter().map(Slot::doc).collect(), most);
        return (0..).zip(best).map(|(place, channel)| ((place, 0), channel)).collect();
    }
    if let Order::Fair(fair) = &picker.dequeue.order {
        return best_of_values(channel_table, picker, &fair.key, channels, most);
    }
    let place = |channel: Slot<Channel>| picker.place(channel, &channel_table[channel]);
    let mut best: Vec<(Place, Slot<Channel>)> =
        channels.into_iter().filter_map(|channel| Some((place(channel)?, channel))).collect();
    if best.len() > most {
        best.select_nth_unstable(most);
        best.truncate(most);
    }
    best.sort_unstable();
    best
}

/// The first of these channels by the keys that the consumer orders by.
fn by_keys(state: &QueueState, picker: &Picker<'_>, channels: &RoaringBitmap, most: usize) -> Vec<Slot<Channel>> {
    let query = Query { limit: u32::try_from(most).unwrap_or(u32::MAX), ..picker.query.clone() };
    // Without a budget: there are few channels, and replicas must not depend on estimates.
    let (found, _) = state.index.matches_after(&query, None, Some(channels), usize::MAX);
    found.into_iter().map(Slot::of_doc).collect()
}

/// The n-th of the members of several pools.
fn nth(pools: &[&RoaringBitmap], mut n: u64) -> Option<Slot<Channel>> {
    for members in pools {
        if n < members.len() {
            return members.select(u32::try_from(n).ok()?).map(Slot::of_doc);
        }
        n -= members.len();
    }
    None
}
