//! Which items a query selects: by the key values of their channels, which an index has, and by their own fields.

use std::collections::BTreeSet;

use willow_model::{Id, ValueRef, fields};
use willow_query::{Filter, PageTokens, Position, Query};

use super::{BUDGET, LiveItems, with_item_key};
use crate::{
    Refusal,
    answer::Lookup,
    paging::{PageRead, Source as _, first_positions::rows_per_test},
    queue::{
        ItemState, ItemView, Queues,
        reads::view::{item_view, state_of},
        state::{
            item_fields::value_of_item,
            rows::{Item, QueueRow},
        },
    },
    table::Slot,
};

/// Most channels that are found at once if most of their items may not match.
const CHANNELS: u32 = 1000;

/// What the positions in page tokens are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Places {
    /// A channel's position in the order of the query, and an item's position in the channel.
    InChannels,
    /// An item's position in the order of the query.
    OfItems,
}

/// The items that a query selects.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    items: &'a LiveItems<'a>,
    pub(super) queues: &'a Queues,
    pub(super) queue: Slot<QueueRow>,
    pub(super) query: &'a Query,
    /// The conditions for their channels, and the order of the channels.
    pub(super) channels: Query,
    /// Only these items, if given.
    pub(super) ids: Option<BTreeSet<Id>>,
    states: Vec<ItemState>,
    /// What each item must meet besides.
    rest: Filter,
    /// The time to which ages and other durations in the query refer. It is the same for all pages.
    pub(super) at_ms: u64,
}

impl<'a> Selection<'a> {
    pub(super) fn new(items: &'a LiveItems<'a>, query: &'a Query, at_ms: u64) -> Self {
        let divided = query.divide();
        let Query { filter, key_count, matching, order_by, .. } = divided.keys;
        let channels = Query { filter, key_count, matching, order_by, limit: CHANNELS, ..Query::default() };
        let ids = query.ids.as_ref().map(|ids| ids.iter().copied().collect());
        let mut states = match items.states.as_slice() {
            [] => vec![ItemState::Waiting, ItemState::Delayed, ItemState::InFlight],
            some => some.to_vec(),
        };
        let rest = select_states(divided.rest, &mut states);
        Self { items, queues: items.queues, queue: items.queue, query, channels, ids, states, rest, at_ms }
    }

    pub(super) fn show(&self, item: Slot<Item>, lookup: Lookup<'_>) -> ItemView {
        item_view(self.queues, item, lookup.now_ms).only_with(self.items.with_data)
    }

    /// Whether the page has no space for more items.
    pub(super) fn is_full(&self, page: &PageRead<ItemView>) -> bool {
        page.is_large() || page.listing.items.len() >= self.query.page_limit()
    }

    pub(super) fn takes(&self, state: ItemState) -> bool {
        self.states.contains(&state)
    }

    /// Whether all items of a matching channel are selected that have one of the states.
    pub(super) fn is_by_channel(&self) -> bool {
        self.rest.is_all()
    }

    /// Whether all selected items must be read to find the first ones.
    pub(super) fn must_scan(&self) -> bool {
        let is_plain = self.query.order_by.is_empty() && self.ids.is_none();
        self.query.is_ordered_by_fields() || !self.is_by_channel() && !is_plain
    }

    /// The cost of testing an item, in rows.
    pub(super) fn rows_per_test(&self) -> usize {
        rows_per_test(&self.query.order_by, &self.rest)
    }

    /// Whether an item is selected if its channel matches.
    pub(super) fn holds(&self, slot: Slot<Item>) -> bool {
        let state = state_of(self.queues.item_row(slot));
        self.takes(state) && (self.is_by_channel() || self.rest.matches(&|key: &str| self.value(slot, key)))
    }

    /// The value of a key of the item's channel, or of a field of the item.
    pub(super) fn value(&self, item: Slot<Item>, key: &str) -> Option<ValueRef<'_>> {
        value_of_item(self.queues, item, key, self.at_ms)
    }

    /// The position in the page token, if there is one, and its kind. Also takes the time of the first page from it.
    pub(super) fn open_token(&mut self, lookup: Lookup<'_>) -> Result<(Option<Position>, Places), Refusal> {
        let first = if self.must_scan() { Places::OfItems } else { Places::InChannels };
        let Some(token) = &self.query.page_token else { return Ok((None, first)) };
        if !self.has_fields() {
            return Ok((Some(self.tokens(first, lookup).open(token)?), first));
        }
        let open = |places| self.tokens(places, lookup).open_with(token).map(|(place, at_ms)| (place, at_ms, places));
        // The first page may have been found by a scan, although it need not.
        let opened = open(first).or_else(|error| open(Places::OfItems).map_err(|_| error));
        let (place, at_ms, places) = opened?;
        self.at_ms = at_ms;
        Ok((Some(place), places))
    }

    /// The page token for a position.
    pub(super) fn seal(&self, place: &Position, places: Places, lookup: Lookup<'_>) -> String {
        let tokens = self.tokens(places, lookup);
        if self.has_fields() { tokens.seal_with(place, &self.at_ms) } else { tokens.seal(place) }
    }

    fn has_fields(&self) -> bool {
        self.query.fields().next().is_some()
    }

    fn tokens<'s>(&self, places: Places, lookup: Lookup<'s>) -> PageTokens<'s> {
        let scope = self.items.scope();
        match places {
            Places::OfItems => PageTokens::new(lookup.secret, &scope, self.query),
            Places::InChannels => PageTokens::new(lookup.secret, &scope, &with_item_key(self.query)),
        }
    }

    /// How many channels to find at once.
    pub(super) fn channels_at_once(&self) -> u32 {
        // One more than fits on the page, because each has an item.
        if self.is_by_channel() { self.query.limit.saturating_add(1) } else { CHANNELS }
    }

    /// Channels that may be read for a page or a count.
    pub(super) fn budget(&self) -> usize {
        // An answer about fields is worth little if it covers only some of the items.
        if self.is_by_channel() { BUDGET } else { usize::MAX }
    }
}

/// Uses the tests of the state to leave out other states. So no item must be looked at only for its state. Returns the
/// other tests.
fn select_states(rest: Filter, states: &mut Vec<ItemState>) -> Filter {
    let parts = match rest {
        Filter::And(parts) => parts,
        part => vec![part],
    };
    Filter::and(parts.into_iter().filter(|part| match part {
        Filter::Term { key, op } if fields::field(key) == Some("state") => {
            states.retain(|state| op.matches(Some(ValueRef::String(state.as_str()))));
            false
        }
        _ => true,
    }))
}
