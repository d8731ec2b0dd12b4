//! Counts the keys and values of items. The index has one document for each channel, and channels know how many items they
//! have. So items are only read if the query or the answer is about their fields.

use std::{cell::Cell, collections::BTreeMap};

use willow_model::ValueRef;
use willow_query::{Facets, Query};

use super::{LiveItems, Selection, count::count_in, entries_after, named_items};
use crate::{
    Refusal,
    answer::Lookup,
    ids::Selector,
    paging::facets::{FacetRead, FindFacets},
    queue::{
        ItemState, QueueState, Queues,
        reads::count_items::list_in_state,
        state::rows::{Channel, Item},
    },
    table::Slot,
    types::queue::Counts,
};

/// Items that are read in one channel. If it has more, the others are taken to be like these.
const ITEMS_READ: u64 = if cfg!(test) { 10 } else { 1000 };

/// The selected items by the document of their channel, if the query names them.
type Named = Option<BTreeMap<u32, Vec<Slot<Item>>>>;

pub(in crate::queue) fn facets_of_items(
    queues: &Queues,
    find: &FindFacets,
    queue: &Selector,
    read: &mut FacetRead,
    lookup: Lookup<'_>,
) -> Result<Option<Facets>, Refusal> {
    let queue = queues.queue_to_read(queue)?;
    let items = LiveItems { queues, queue, states: Vec::new(), with_data: false };
    let (query, at_ms) = (find.selection(), read.at_ms.unwrap_or(lookup.now_ms));
    let selection = Selection::new(&items, &query, at_ms);
    let named: Named = selection.ids.as_ref().map(|ids| {
        let mut named = BTreeMap::<u32, Vec<_>>::new();
        named_items(&selection, ids)
            .for_each(|item| named.entry(queues.item_row(item).channel.doc()).or_default().push(item));
        named
    });
    let (field, is_estimate) = (find.key.as_deref().filter(|_| find.field().is_some()), Cell::new(false));
    let resources = |doc: u32, each: &mut dyn FnMut(u64, Option<ValueRef<'_>>)| {
        if let Some(named) = &named {
            let items = named.get(&doc).map_or(&[][..], |items| items);
            items.iter().for_each(|item| each(1, field.and_then(|key| selection.value(*item, key))));
            return items.len();
        }
        match find.field() {
            None if selection.is_by_channel() => each(count_in(Slot::of_doc(doc), &selection), None),
            Some("state") if selection.is_by_channel() => count_by_state(doc, &selection, each),
            _ => {
                let (looked_at, is_sample) = count_by_item(Slot::of_doc(doc), &selection, field, each);
                is_estimate.set(is_estimate.get() || is_sample);
                return looked_at;
            }
        }
        1
    };
    let state = queues.state(queue);
    let begin = || {
        // An item is read by its id only.
        let ids = named.as_ref().map(|named| named.keys().filter_map(|doc| state.index.id(*doc)).collect());
        let channels = Query { ids, ..selection.channels.clone() };
        let is_read = !selection.is_by_channel() || find.field().is_some_and(|field| field != "state");
        let items = if is_read { items_per_channel(queues.state(queue)) * selection.rows_per_test() } else { 1 };
        Box::new(state.index.facets(find.for_index(channels), items))
    };
    let search = read.search.get_or_insert_with(begin);
    let facets = state.index.facets_on(search, Some(&resources), lookup.rows);
    read.is_estimate |= is_estimate.get();
    Ok(facets)
}

/// Counts the selected items of a channel by their state. No item need be read for this.
fn count_by_state(channel: u32, selection: &Selection<'_>, each: &mut dyn FnMut(u64, Option<ValueRef<'_>>)) {
    for state in [ItemState::Waiting, ItemState::Delayed, ItemState::InFlight] {
        let list = list_in_state(&selection.queues.channels, channel, state)
            .filter(|list| selection.takes(state) && !list.is_empty());
        if let Some(list) = list {
            each(list.len() as u64, Some(ValueRef::String(state.as_str())));
        }
    }
}

/// Tests the items of a channel, and counts them by the value of a field. Returns how many rows it has read, and whether it has
/// read only some of the items.
fn count_by_item(
    channel: Slot<Channel>,
    selection: &Selection<'_>,
    field: Option<&str>,
    each: &mut dyn FnMut(u64, Option<ValueRef<'_>>),
) -> (usize, bool) {
    let all = count_in(channel, selection);
    let read = all.min(ITEMS_READ);
    for (at, entry) in (0..read).zip(entries_after(channel, None, selection)) {
        if selection.holds(entry.item) {
            // Together, these items stand for all.
            let stands_for = (at + 1) * all / read - at * all / read;
            each(stands_for, field.and_then(|key| selection.value(entry.item, key)));
        }
    }
    (1 + read as usize * selection.rows_per_test(), read < all)
}

/// The average number of items in a channel, as far as they are read.
fn items_per_channel(state: &QueueState) -> usize {
    let Counts { waiting, delayed, in_flight } = state.counts;
    let items = (waiting + delayed + in_flight) / (state.index.len() as u64).max(1);
    items.min(ITEMS_READ) as usize
}
