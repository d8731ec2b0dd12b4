//! Counts the items that an action on many items would affect.

use serde::{Deserialize, Serialize};
use willow_query::{Divided, Query, Scan};

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    queue::{
        ItemState, Queues,
        state::{
            item_fields::value_of_item,
            pauses::selection,
            rows::{
                Channel,
                item_list::{ItemEntry, ItemList},
            },
        },
    },
    table::{Slot, Table},
};

/// Asks how many items that match are in these states.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountItems {
    /// The queue.
    pub queue: Selector,
    /// Selects the items, as in [`crate::queue::Purge`]. `None` means all.
    pub query: Option<Query>,
    /// The states.
    pub states: Vec<ItemState>,
}

declare_read! {
    CountItems as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Sum(it.query.as_ref(), |sum, part| *sum += part),
}

/// The progress of the count.
#[derive(Debug, Default)]
pub struct ItemsCounted {
    channels: Option<Scan>,
    /// Matching channels whose items are still to be tested; the last one comes next.
    ahead: Vec<u32>,
    /// In the next channel: the number of the state whose items are tested, and the last one of them that was.
    within: (usize, Option<ItemEntry>),
    items: u64,
}

impl Answer for CountItems {
    type Input<'a> = &'a Queues;
    type Reply = u64;
    type Progress = ItemsCounted;

    fn answer(&self, counted: &mut ItemsCounted, queues: &Queues, lookup: Lookup<'_>) -> Answered<u64> {
        let index = &queues.state(queues.queue_to_read(&self.queue)?).index;
        let Divided { keys, rest } = self.query.clone().map_or_else(Query::default, selection).divide();
        let compiled = index.compile(&keys);
        let ItemsCounted { channels, ahead, within: (state, after), items } = counted;
        let channels = channels.get_or_insert_with(|| index.scan(&keys));
        let mut rows = lookup.rows;
        while rows > 0 {
            let Some(&channel) = ahead.last() else {
                if channels.is_done() {
                    return Ok(Step::Done(*items));
                }
                let (found, looked_at) = index.scan_on(channels, rows);
                rows = rows.saturating_sub(looked_at.max(1));
                if rest.is_all() {
                    *items += found.into_iter().map(|channel| self.count_in(queues, channel)).sum::<u64>();
                } else {
                    *ahead = found;
                }
                continue;
            };
            // The channel may be gone since it was found.
            let Some(of) = self.states.get(*state).filter(|_| index.matches(channel, &compiled)) else {
                ahead.pop();
                (*state, *after) = (0, None);
                continue;
            };
            let entries = list_in_state(&queues.channels, channel, *of).map(|list| list.after(*after));
            for entry in entries.into_iter().flatten() {
                if rows == 0 {
                    return Ok(Step::Continue);
                }
                rows = rows.saturating_sub(1 + rest.rows_per_test());
                *after = Some(entry);
                let value = |key: &str| value_of_item(queues, entry.item, key, lookup.now_ms);
                *items += u64::from(rest.matches(&value));
            }
            (*state, *after) = (*state + 1, None);
        }
        Ok(Step::Continue)
    }
}

impl CountItems {
    /// The number of items in a channel. No item need be read for this.
    fn count_in(&self, queues: &Queues, channel: u32) -> u64 {
        self.states
            .iter()
            .filter_map(|of| list_in_state(&queues.channels, channel, *of))
            .map(|list| list.len() as u64)
            .sum()
    }
}

/// The items of a channel that are in this state.
pub(super) fn list_in_state(channels: &Table<Channel>, channel: u32, state: ItemState) -> Option<&ItemList> {
    let lists = &channels[Slot::<Channel>::of_doc(channel)].state;
    match state {
        ItemState::Waiting => Some(&lists.waiting),
        ItemState::Delayed => Some(&lists.delayed),
        ItemState::InFlight => Some(&lists.in_flight),
        ItemState::Dead | ItemState::Cancelled => None,
    }
}
