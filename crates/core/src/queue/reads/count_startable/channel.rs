//! How many items of one channel could start, after those of the channels before it.

use std::collections::BTreeMap;

use willow_model::Key;
use willow_query::Query;

use crate::{
    limiter::{
        GlobalBucket,
        reads::dry_run::{DryRun, FullLimit, Headroom},
    },
    queue::{
        Queues,
        reads::{Services, needs::next_claim},
        state::{pauses::pauses_of, rows::Channel, strict_order::LOOKED_AT},
    },
    table::Slot,
};

/// The cost of finding the limits of a channel, and of each of them, in rows.
const CHANNEL_ROWS: usize = 15;
const LIMIT_ROWS: usize = 5;
/// Items of a channel that are read. The rest is assumed to be like the last of them.
const ITEMS_MAX: usize = 1000;

/// The sum over the channels so far.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) items: u64,
    /// How long the oldest of them has been due, in ms.
    pub(super) oldest_ms: u64,
    pub(super) rows: usize,
    /// Whether a channel had more items than were read.
    pub(super) is_truncated: bool,
    pub(super) dry_run: DryRun,
}

/// What stops a channel, and probably others with the same values.
pub(super) enum Obstacle<'a> {
    Limit(FullLimit<'a>),
    Pause(&'a Query),
}

impl Obstacle<'_> {
    /// The keys by which it selects channels.
    pub(super) fn keys(&self) -> Vec<Key> {
        match self {
            Self::Limit(limit) => limit.keys(),
            Self::Pause(query) => {
                let mut keys: Vec<&Key> = query.keys().collect();
                keys.dedup();
                keys.into_iter().cloned().collect()
            }
        }
    }

    /// See [`FullLimit::blocks_all`].
    pub(super) fn blocks_all(&self, rows: &mut usize) -> bool {
        match self {
            Self::Limit(limit) => limit.blocks_all(rows),
            Self::Pause(query) => query.ids.is_none() && query.key_count.is_none() && query.matching.is_none(),
        }
    }
}

impl Tally {
    /// Adds the items of a channel that could start, and returns what stops the others.
    pub(super) fn add_channel<'a>(
        &mut self,
        slot: Slot<Channel>,
        Services { queues, limiter, .. }: Services<'a>,
        totals: &BTreeMap<GlobalBucket, u64>,
        now_ms: u64,
    ) -> Option<Obstacle<'a>> {
        let channel = queues.channel_row(slot);
        channel.state.pool_entry?;
        self.rows += CHANNEL_ROWS + queues.state(channel.queue).pauses.rows_per_test();
        if let Some(id) = pauses_of(&queues.channels, &queues.queue_states, slot).next() {
            let pauses = &queues.queue_row(channel.queue).pauses;
            self.rows += pauses.len() / 32;
            return pauses.iter().find(|pause| pause.id == id)?.query.as_ref().map(Obstacle::Pause);
        }
        let mut headroom = self.dry_run.headroom(limiter, &next_claim(queues, slot)?, totals, now_ms);
        self.rows += headroom.limits() * LIMIT_ROWS;
        let before = self.items;
        let full = self.add_items(channel, queues, &mut headroom);
        if let Some(next) = channel.next_item(&queues.items).filter(|_| self.items > before) {
            self.oldest_ms = self.oldest_ms.max(now_ms.saturating_sub(queues.due_since_ms(next)));
        }
        self.dry_run.record(headroom);
        full.map(Obstacle::Limit)
    }

    /// Takes the items in the order of [`Channel::next_item`].
    fn add_items<'a>(
        &mut self,
        channel: &Channel,
        queues: &Queues,
        headroom: &mut Headroom<'a>,
    ) -> Option<FullLimit<'a>> {
        let state = &channel.state;
        let delayed = if channel.is_strict { &state.delayed_in_order } else { &state.delayed };
        let barrier = delayed.first().filter(|first| queues.item_row(first.item).options.in_order);
        let (mut is_busy, mut passed) = (!state.in_flight.is_empty(), 0);
        let item_rows = 1 + headroom.limits() / 8;
        let mut last_taken = None;
        for (at, entry) in state.waiting.iter().enumerate() {
            if at == ITEMS_MAX / item_rows {
                self.is_truncated = true;
                self.items += headroom.take(&last_taken?, (state.waiting.len() - at) as u64);
                return None;
            }
            self.rows += item_rows;
            let mut item = queues.item_row(entry.item);
            if let Some(barrier) = barrier.filter(|barrier| *barrier < entry) {
                if !channel.is_strict || queues.item_row(barrier.item).rare.after.is_none() {
                    return None;
                }
                if passed == LOOKED_AT {
                    // From here on, only the oldest item of the channel may pass.
                    item = queues.item_row(channel.next_item(&queues.items).filter(|_| last_taken.is_none())?);
                } else if item.options.in_order {
                    passed += 1;
                    continue;
                }
            }
            if is_busy && item.runs_alone() {
                return None;
            }
            let demand = item.demand();
            if headroom.take(&demand, 1) == 1 {
                (self.items, is_busy, last_taken) = (self.items + 1, true, Some(demand));
                if item.runs_alone() {
                    return None;
                }
            } else if item.is_oversized || item.options.in_order || !headroom.is_oversized(&demand) {
                return headroom.widest_blocking(&demand);
            }
        }
        None
    }
}
