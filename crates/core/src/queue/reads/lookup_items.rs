//! Lookups of items: finds the matching channels in their order, and lists the items of each in theirs.
//!
//! Apart from their ids, items can only be found by the key values of their channel, so they need no index of their
//! own. If a query looks at fields of items, each item of the matching channels is tested.
//!
//! A page token contains the channel's position in the order of the query and the item's position in the channel. Items
//! that do not move in the meantime are returned exactly once. If the order looks at fields, the token contains the
//! values of the item and its id instead.

mod count;
pub(in crate::queue) mod facets;
mod pick;
mod scan;
mod selection;

use std::{borrow::Cow, collections::BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Key, ValueRef,
    bugs::{self, Bug},
};
use willow_query::{Direction, Missing, OrderBy, PageSearch, Position, Query};

use crate::{
    Refusal,
    answer::{Answer, Answered, Lookup, Step},
    cursor::{self, Matches},
    limiter::Selector,
    paging::{Listing, PageRead, Source, first_positions::PagePositions, indexed::plan, scope},
    queue::{
        ItemState, ItemView, Queues,
        state::rows::{
            Channel, Item, QueueRow,
            item_list::{ItemEntry, ItemList},
        },
    },
    table::Slot,
};
use count::{ItemCount, count_on};
use pick::{ItemPick, begin_pick, items_after, pick_on};
use scan::{ItemScan, scan_for_page, scan_items_on, scan_to_count, show_found, walk_or_scan};
use selection::{Places, Selection};

/// Items and channels that may be read for a page or a count. After that, the page ends early, and the count is an
/// estimate.
const BUDGET: usize = if cfg!(test) { 40 } else { 100_000 };
/// The positions before and after all entries of a channel.
const BEFORE: ItemEntry = ItemEntry { inverse_priority: i32::MIN, position: i64::MIN, item: Slot::MIN };
const PAST: ItemEntry = ItemEntry { inverse_priority: i32::MAX, position: i64::MAX, item: Slot::MAX };

/// Reads a page of a queue's live items whose channels match. Equal ones are ordered by channel id, then by their position
/// in the channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryItems {
    /// The queue.
    pub queue: Selector,
    /// The conditions for their channels.
    pub query: Query,
    /// Only items in these states. Empty means all states.
    pub states: Vec<ItemState>,
    /// Whether to include their data.
    pub with_data: bool,
}

declare_read! {
    QueryItems as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

impl Answer for QueryItems {
    type Input<'a> = &'a Queues;
    type Reply = Listing<ItemView>;
    type Progress = PageRead<ItemView>;

    fn answer(&self, page: &mut PageRead<ItemView>, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let mut states = self.states.clone();
        states.sort_unstable();
        states.dedup();
        page.step(&self.query, &LiveItems { queues, queue, states, with_data: self.with_data }, lookup)
    }
}

/// The live items of a queue.
#[derive(Debug)]
struct LiveItems<'a> {
    queues: &'a Queues,
    queue: Slot<QueueRow>,
    /// Only items in these states, in order. Empty means all states.
    states: Vec<ItemState>,
    with_data: bool,
}

/// The progress of a lookup of items. It contains no references to the machine.
#[derive(Debug)]
pub(crate) enum ItemSearch {
    /// Goes through the items channel by channel.
    Walk(Walk),
    Pick(ItemPick),
    Count(ItemCount),
    /// Goes through all selected items, in no particular order.
    Scan(ItemScan),
    /// Shows what the scan has found.
    Show(PagePositions),
}

/// Goes through the channels in the order of the query.
#[derive(Debug)]
pub(crate) struct Walk {
    channels: Box<PageSearch>,
    /// A channel that has more items, and the last item that was shown.
    here: Option<Place>,
    looked_at: usize,
    steps: usize,
}

/// A channel's position in the order of the query, and an item's position in the channel.
type Place = (Position, ItemEntry);

/// Why no more items of a channel are shown.
enum Stop {
    /// There are no more.
    End,
    /// The page is full. This is the last item on it.
    Full(ItemEntry),
    /// The step has used up its budget. This is the last item that was read.
    Pause(ItemEntry),
}

impl Source<ItemView> for LiveItems<'_> {
    fn scope(&self) -> Cow<'_, [u8]> {
        let mut scope = scope(b"items", self.queues.queue_row(self.queue).id);
        scope.extend(self.states.iter().map(|state| *state as u8));
        Cow::Owned(scope)
    }

    fn read(&self, query: &Query, page: &mut PageRead<ItemView>, lookup: Lookup<'_>) -> Answered<Listing<ItemView>> {
        let queues = self.queues;
        let mut selection = Selection::new(self, query, page.at_ms.unwrap_or(lookup.now_ms));
        let mut rows = lookup.rows;
        let mut search = match page.take_search() {
            Some(search) => Some(*search),
            None => begin_items(&mut selection, page, lookup)?,
        };
        page.at_ms = Some(selection.at_ms);
        while let Some(going) = search {
            if rows == 0 {
                let search = walk_or_scan(&selection, going, page);
                page.keep_search(Box::new(search));
                return Ok(Step::Continue);
            }
            search = match going {
                ItemSearch::Walk(walk) => walk_on(&selection, walk, page, lookup, &mut rows),
                ItemSearch::Pick(pick) => pick_on(&selection, pick, page, lookup, &mut rows),
                ItemSearch::Count(count) => count_on(&selection, count, page, &mut rows),
                ItemSearch::Scan(scan) => scan_items_on(&selection, scan, page, &mut rows),
                ItemSearch::Show(found) => show_found(&selection, found, page, lookup, &mut rows),
            };
        }
        page.listing.unknown_keys = queues.state(self.queue).index.unknown_keys(query, None);
        if query.explain {
            page.listing.plan = plan(&queues.state(self.queue).index, &selection.channels);
        }
        Ok(Step::Done(std::mem::take(&mut page.listing)))
    }

    /// A round robin tests no fields: see [`Query::check_fields`].
    fn matches_after(&self, query: &Query, after: Option<cursor::Stop>, rows: usize) -> Matches {
        items_after(&Selection::new(self, query, 0), after, rows)
    }
}

/// Starts a page. `None` if there is nothing left.
fn begin_items(
    selection: &mut Selection<'_>,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
) -> Result<Option<ItemSearch>, Refusal> {
    if selection.query.pick.is_some() {
        return Ok(Some(begin_pick(selection, lookup.seed)));
    }
    let (mut after, places) = selection.open_token(lookup)?;
    if let Some(positions) = &page.positions {
        (after, selection.at_ms) = (positions.after.clone(), positions.at_ms.unwrap_or(selection.at_ms));
    }
    if places == Places::OfItems {
        return Ok(Some(scan_for_page(selection, after)));
    }
    let mut after = after.and_then(split);
    if let Some((_, entry)) = &mut after
        && bugs::is_on(Bug::PageForgetsPlace)
    {
        *entry = PAST;
    }
    if let Some(ids) = &selection.ids {
        let next = show_named(selection, ids, after, page, lookup);
        return Ok(end_page(selection, next, page, lookup));
    }
    let channels = channels_from(selection, after.as_ref().map(|(position, _)| position.clone()));
    Ok(Some(ItemSearch::Walk(Walk { channels, here: after, looked_at: 0, steps: 0 })))
}

/// The next channels after a position.
fn channels_from(selection: &Selection<'_>, after: Option<Position>) -> Box<PageSearch> {
    let channels = Query { limit: selection.channels_at_once(), ..selection.channels.clone() };
    Box::new(selection.queues.state(selection.queue).index.search_after(&channels, after, selection.budget()))
}

/// Completes the page, and counts the matches if requested.
fn end_page(
    selection: &Selection<'_>,
    next: Option<Place>,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
) -> Option<ItemSearch> {
    let seal = |(position, entry)| selection.seal(&join(position, entry), Places::InChannels, lookup);
    page.note_end(|| next.clone().map(|(position, entry)| join(position, entry)));
    page.listing.next_page_token = next.map(seal);
    let count = || match selection.is_by_channel() {
        true => ItemSearch::Count(ItemCount::default()),
        false => scan_to_count(selection),
    };
    selection.query.count.then(count)
}

/// Shows items of the next channels.
fn walk_on(
    selection: &Selection<'_>,
    mut walk: Walk,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
    rows: &mut usize,
) -> Option<ItemSearch> {
    let index = &selection.queues.state(selection.queue).index;
    if let Some((position, entry)) = walk.here.take() {
        // The channel may be gone, or may no longer match.
        let compiled = index.compile(&selection.channels);
        let here = selection
            .queues
            .channel_of(selection.queue, position.id)
            .filter(|slot| index.matches(slot.doc(), &compiled));
        match here.map_or(Stop::End, |slot| show_items(slot, Some(entry), selection, page, lookup, rows)) {
            Stop::End => {}
            Stop::Full(entry) => return end_page(selection, Some((position, entry)), page, lookup),
            Stop::Pause(entry) => {
                walk.here = Some((position, entry));
                return Some(ItemSearch::Walk(walk));
            }
        }
    }
    if walk.channels.is_done() {
        match walk.channels.next().cloned() {
            Some(next) if walk.looked_at < selection.budget() => {
                walk.channels = channels_from(selection, Some(next));
            }
            next => return end_page(selection, next.map(|next| (next, PAST)), page, lookup),
        }
    }
    let (channels, looked_at) = index.search_on(&mut walk.channels, None, *rows);
    walk.looked_at += looked_at + channels.len();
    *rows = rows.saturating_sub(looked_at.max(1));
    for (used, &channel) in (1..).zip(&channels) {
        let place = |entry| (index.position(channel, &selection.channels.order_by), entry);
        match show_items(Slot::of_doc(channel), None, selection, page, lookup, rows) {
            Stop::End => {}
            Stop::Full(entry) => return end_page(selection, Some(place(entry)), page, lookup),
            Stop::Pause(entry) => {
                walk.here = Some(place(entry));
                index.give_back(&mut walk.channels, &channels, used);
                break;
            }
        }
    }
    Some(ItemSearch::Walk(walk))
}

/// Shows the items of a channel, starting with this one.
fn show_items(
    channel: Slot<Channel>,
    after: Option<ItemEntry>,
    selection: &Selection<'_>,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
    rows: &mut usize,
) -> Stop {
    let mut last = after.unwrap_or(BEFORE);
    for entry in entries_after(channel, after, selection) {
        if *rows == 0 {
            return Stop::Pause(last);
        }
        let mut looked_at = if selection.is_by_channel() { 1 } else { selection.rows_per_test() };
        if selection.holds(entry.item) {
            if selection.is_full(page) {
                return Stop::Full(last);
            }
            page.note_position(|| {
                join(
                    selection.queues.state(selection.queue).index.position(channel.doc(), &selection.channels.order_by),
                    entry,
                )
            });
            looked_at += page.show(selection.show(entry.item, lookup));
        }
        *rows = rows.saturating_sub(looked_at);
        last = entry;
    }
    Stop::End
}

/// Shows the items with these ids. They are few, so all are read. Returns where the next page starts.
fn show_named(
    selection: &Selection<'_>,
    ids: &BTreeSet<Id>,
    after: Option<Place>,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
) -> Option<Place> {
    let order_by = &selection.channels.order_by;
    let index = &selection.queues.state(selection.queue).index;
    let place = |slot: Slot<Item>| {
        let item = selection.queues.item_row(slot);
        (index.position(item.channel.doc(), order_by), item.entry(slot))
    };
    let mut places: Vec<Place> = named_items(selection, ids).map(place).collect();
    let compare = |one: &Place, other: &Place| one.0.compare(&other.0, order_by).then(one.1.cmp(&other.1));
    places.sort_by(compare);
    if let Some(after) = after {
        places.retain(|place| compare(place, &after).is_gt());
    }
    let mut last = None;
    for place in places {
        if selection.is_full(page) {
            return last;
        }
        page.note_position(|| join(place.0.clone(), place.1));
        page.show(selection.show(place.1.item, lookup));
        last = Some(place);
    }
    None
}

/// The items with these ids that exist and match.
fn named_items(selection: &Selection<'_>, ids: &BTreeSet<Id>) -> impl Iterator<Item = Slot<Item>> {
    let index = &selection.queues.state(selection.queue).index;
    let compiled = index.compile(&selection.channels);
    ids.iter().filter_map(|id| selection.queues.item_slot(selection.queue, *id)).filter(move |slot| {
        index.matches(selection.queues.item_row(*slot).channel.doc(), &compiled) && selection.holds(*slot)
    })
}

/// The lists of a channel that contain selected items.
fn selected_lists<'a>(channel: Slot<Channel>, selection: &Selection<'a>) -> impl Iterator<Item = &'a ItemList> {
    let state = &selection.queues.channel_row(channel).state;
    let lists = [
        (ItemState::InFlight, &state.in_flight),
        (ItemState::Waiting, &state.waiting),
        (ItemState::Delayed, &state.delayed),
    ];
    lists.into_iter().filter(|(state, list)| selection.takes(*state) && !list.is_empty()).map(|(_, list)| list)
}

/// The selected items of a channel, by position.
fn entries_after(
    channel: Slot<Channel>,
    after: Option<ItemEntry>,
    selection: &Selection<'_>,
) -> impl Iterator<Item = ItemEntry> {
    let by_doc_id = bugs::is_on(Bug::PageByDocId);
    let is_next =
        move |entry: &ItemEntry| !by_doc_id || after.is_none_or(|last| i64::from(entry.item.doc()) > last.position);
    let after = after.filter(|_| !by_doc_id);
    let lists = selected_lists(channel, selection).map(|list| list.after(after).filter(is_next).peekable());
    let mut lists: Vec<_> = lists.collect();
    std::iter::from_fn(move || {
        let heads = lists.iter_mut().enumerate().filter_map(|(list, entries)| Some((*entries.peek()?, list)));
        let (_, first) = heads.min()?;
        lists[first].next()
    })
}

/// The query with one more key in its order, so that page tokens can include the position of the item.
fn with_item_key(query: &Query) -> Query {
    let mut query = query.clone();
    let key = Key::new("_willow_queue_name").expect("a valid key");
    query.order_by.push(OrderBy { key, direction: Direction::Asc, missing: Missing::Last });
    query
}

fn join(channel: Position, entry: ItemEntry) -> Position {
    let Position { mut values, id } = channel;
    let mut bytes = Vec::new();
    let place = if bugs::is_on(Bug::PageByDocId) { i64::from(entry.item.doc()) } else { entry.position };
    ValueRef::String(&format!("{} {place}", entry.inverse_priority)).encode_into(&mut bytes);
    values.push(Some(bytes.into()));
    Position { values, id }
}

/// `None` for positions that do not come from [`join`]. The MAC of the token prevents them.
fn split(position: Position) -> Option<(Position, ItemEntry)> {
    let Position { mut values, id } = position;
    let bytes = values.pop()??;
    let Ok(ValueRef::String(text)) = ValueRef::decode(&bytes) else { return None };
    let (priority, place) = text.split_once(' ')?;
    Some((Position { values, id }, last_at((priority.parse().ok()?, place.parse().ok()?))))
}

/// Positions in a channel are unique, so the next entry always has another position, whatever its row.
fn last_at((inverse_priority, position): (i32, i64)) -> ItemEntry {
    ItemEntry { inverse_priority, position, item: Slot::MAX }
}

#[cfg(test)]
mod tests;
