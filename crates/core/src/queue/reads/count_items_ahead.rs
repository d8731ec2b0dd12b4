//! Counts the items that are delivered before an item, if consumers take the most urgent first, and then the oldest.
//!
//! ```text
//!  a  3 7 ⑨ 12      asked for: ⑨ in channel a
//!  b  1 2 8 11      before it: 3 and 7 of a, 1, 2 and 8 of b
//! ```
//! Items that a limit holds back count, too: they get the next capacity. Paused ones do not count, and those of channels with
//! taints only if the item is in such a channel itself.

use std::ops::Bound::Excluded;

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::{Compiled, Query};

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    limits,
    queue::{
        Error, QueueState, Queues,
        dispatch::channel_order::{ChannelOrder, Rank},
        state::{
            pauses::{pauses_of, selection},
            rows::{BlockedBy, Channel, Item, PoolKey, QueueRow, State, Turn},
        },
    },
    table::{Slot, Table},
};

/// Asks how many waiting items are delivered before an item, if consumers take the most urgent first, and then the oldest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountItemsAhead {
    /// The queue.
    pub queue: Selector,
    /// The id of the item's channel.
    pub channel: Id,
    /// The item. `None` means the next one of the channel.
    pub item: Option<Id>,
    /// Counts only in channels that match. `None` means all.
    pub query: Option<Query>,
}

declare_read! {
    CountItemsAhead as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.channel),
}

/// How many items are delivered before an item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemsAhead {
    /// Number of items in its own channel.
    pub in_channel: u64,
    /// Number of items in the queue, with those of its channel.
    pub in_queue: u64,
    /// Whether there are more. Then the count has stopped early.
    pub more: bool,
}

/// Items that are counted. After that, the answer is "more than that".
const COUNTED_MAX: u64 = limits::READ_ROWS as u64;
/// Rows that are read. Channels whose items do not count take time, too.
const LOOKED_AT_MAX: usize = 20 * limits::READ_ROWS;

/// The progress of the count.
#[derive(Debug, Default)]
pub struct AheadCount {
    /// The turn of the item. `None` before the first step.
    turn: Option<Turn>,
    ahead: ItemsAhead,
    /// The last channel that was read.
    at: (PoolKey, Rank),
    looked_at: usize,
}

/// No channel has this rank, because revisions start with 1.
const START: Rank = (0, 0, Slot::MIN);

impl AheadCount {
    const fn is_full(&self) -> bool {
        self.ahead.in_queue >= COUNTED_MAX || self.looked_at >= LOOKED_AT_MAX
    }
}

impl Answer for CountItemsAhead {
    /// `None` if the item does not wait.
    type Input<'a> = &'a Queues;
    type Reply = Option<ItemsAhead>;
    type Progress = AheadCount;

    fn answer(&self, count: &mut AheadCount, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let channel = queues.channel_of(queue, self.channel).ok_or(Error::NoSuchChannel)?;
        let turn = match count.turn {
            Some(turn) => turn,
            None => {
                let item = match self.item {
                    Some(item) => Some(queues.item_slot(queue, item).ok_or(Error::NoSuchItem)?),
                    None => queues.channel_row(channel).next_item(&queues.items),
                };
                let Some(turn) = item.and_then(|item| {
                    count_in_channel(&queues.channels, &queues.items, channel, item, &mut count.ahead)
                }) else {
                    return Ok(Step::Done(None));
                };
                count.turn = Some(turn);
                turn
            }
        };
        let query = self.query.clone().map(selection).map(|query| queues.state(queue).index.compile(&query));
        let is_done = count_in_queue(queues, queue, channel, (turn, query.as_ref()), count, lookup.rows);
        Ok(if is_done { Step::Done(Some(count.ahead)) } else { Step::Continue })
    }
}

/// Counts the items before this one in its channel. Returns the turn up to which those of other channels come before it, or
/// `None` if it does not wait.
fn count_in_channel(
    channels: &Table<Channel>,
    items: &Table<Item>,
    channel: Slot<Channel>,
    item: Slot<Item>,
    ahead: &mut ItemsAhead,
) -> Option<Turn> {
    let row = &items[item];
    if !matches!(row.state, State::Waiting) || row.channel != channel {
        return None;
    }
    // If a newer item goes first in the channel, this one has to wait for the turn of that one.
    let channel = &channels[channel];
    let mut turn = row.turn(Some(channel));
    for entry in channel.state.waiting.iter().take_while(|entry| entry.item != item) {
        if ahead.in_channel == COUNTED_MAX {
            ahead.more = true;
            break;
        }
        ahead.in_channel += 1;
        turn = turn.max(items[entry.item].turn(Some(channel)));
    }
    ahead.in_queue = ahead.in_channel;
    Some(turn)
}

/// Continues with the items of other channels. Returns whether the count is complete.
fn count_in_queue(
    queues: &Queues,
    queue: Slot<QueueRow>,
    channel: Slot<Channel>,
    (turn, query): (Turn, Option<&Compiled>),
    count: &mut AheadCount,
    rows: usize,
) -> bool {
    let state @ QueueState { pools, index, pauses, .. } = queues.state(queue);
    let is_tainted = !state.taints_of(channel, queues.channel_row(channel)).is_empty();
    let rows_of_pauses = pauses.rows_per_test();
    let rows_per_channel = 1 + rows_of_pauses + state.rows_of_query_taints();
    let stop_at = count.looked_at + rows;
    // Paused channels are in the last pools.
    let pools = pools.from(count.at.0).take_while(|(key, _)| !matches!(key.blocked_by, Some(BlockedBy::Pause(_))));
    for (key, pool) in pools {
        if key > count.at.0 {
            count.at = (key, START);
        }
        count.looked_at += 1;
        let (from, to) = (count.at.1, (turn.0, turn.1, Slot::MIN));
        let is_read = from < to && (is_tainted || !key.tainted);
        let channels = is_read.then(|| pool.in_order(ChannelOrder::Priority).range((Excluded(from), Excluded(to))));
        for rank in channels.into_iter().flatten() {
            let other = rank.2;
            count.at.1 = *rank;
            count.looked_at += rows_per_channel;
            let is_counted = other != channel
                && query.is_none_or(|query| index.matches(other.doc(), query))
                && pauses_of(&queues.channels, &queues.queue_states, other).next().is_none()
                && (is_tainted || state.query_taints_of(other).next().is_none());
            if is_counted {
                count_before(&queues.channels, &queues.items, other, turn, count);
            }
            if count.is_full() || count.looked_at >= stop_at {
                break;
            }
        }
        if count.is_full() {
            count.ahead.more = true;
            return true;
        }
        if count.looked_at >= stop_at {
            return false;
        }
    }
    true
}

/// Counts the items of a channel that are delivered before this turn comes.
fn count_before(
    channels: &Table<Channel>,
    item_table: &Table<Item>,
    channel: Slot<Channel>,
    turn: Turn,
    count: &mut AheadCount,
) {
    let channel = &channels[channel];
    let items = channel.state.waiting.iter().map(|entry| &item_table[entry.item]);
    let left = usize::try_from(COUNTED_MAX - count.ahead.in_queue).unwrap_or(usize::MAX);
    let items = items.take(left).take_while(|item| item.turn(Some(channel)) < turn).count();
    count.looked_at += items;
    count.ahead.in_queue += items as u64;
}
