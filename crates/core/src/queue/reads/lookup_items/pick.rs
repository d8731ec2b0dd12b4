//! Picks items: at random, or the next ones of a round robin.

use willow_model::{Id, Revision};
use willow_query::{Position, Query};

use super::{ItemSearch, Selection, end_page, entries_after, last_at, named_items, scan::scan_to_draw};
use crate::{
    answer::Lookup,
    cursor::{Match, Matches, Stop},
    paging::{PageRead, draw::Draw},
    queue::{
        ItemView,
        state::{
            positions::OVERSIZED,
            rows::{Channel, Item, item_list::ItemEntry},
        },
    },
    table::Slot,
};

/// Rows that are drawn for each wanted item, before all selected items are read instead.
const DRAWS: u64 = 256;

/// An unfinished random pick.
#[derive(Debug)]
pub(crate) struct ItemPick {
    draw: Draw,
    draws_left: u64,
    /// The items that were drawn and are still to be shown. They are distinct, and in a random order.
    drawn: Vec<Id>,
    /// Whether enough items were drawn.
    is_complete: bool,
}

/// Starts to pick selected items at random. Each has the same chance.
///
/// It draws rows, and rejects those that are not selected. If selected items are rare, or only a test of their fields
/// can tell, it reads all of them.
pub(super) fn begin_pick(selection: &Selection<'_>, seed: u64) -> ItemSearch {
    let draw = Draw::new(seed);
    if selection.ids.is_some() || !selection.is_by_channel() {
        return scan_to_draw(selection, draw);
    }
    let draws_left = (DRAWS * selection.query.page_limit() as u64).min(selection.queues.items.end().doc().into());
    ItemSearch::Pick(ItemPick { draw, draws_left, drawn: Vec::new(), is_complete: false })
}

/// Continues to draw items, and then to show them.
pub(super) fn pick_on(
    selection: &Selection<'_>,
    mut pick: ItemPick,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
    rows: &mut usize,
) -> Option<ItemSearch> {
    let index = &selection.queues.state(selection.queue).index;
    let compiled = index.compile(&selection.channels);
    let is_selected = |slot: &Slot<Item>| {
        selection.queues.items.get(*slot).is_some_and(|item| {
            selection.queues.channel_row(item.channel).queue == selection.queue
                && index.matches(item.channel.doc(), &compiled)
                && selection.holds(*slot)
        })
    };
    while *rows > 0 {
        *rows = rows.saturating_sub(selection.rows_per_test() + compiled.rows_per_test());
        if pick.is_complete {
            let Some(id) = pick.drawn.pop().filter(|_| !page.is_large()) else {
                return end_page(selection, None, page, lookup);
            };
            if let Some(slot) = selection.queues.item_slot(selection.queue, id).filter(is_selected) {
                *rows = rows.saturating_sub(page.show(selection.show(slot, lookup)));
            }
        } else if pick.draws_left == 0 {
            return Some(scan_to_draw(selection, pick.draw));
        } else {
            pick.draws_left -= 1;
            let slot = Slot::of_doc(pick.draw.below(selection.queues.items.end().doc().into()) as u32);
            let id = is_selected(&slot).then(|| selection.queues.item_row(slot).id);
            if let Some(id) = id.filter(|id| !pick.drawn.contains(id)) {
                pick.drawn.push(id);
                pick.is_complete = pick.drawn.len() == selection.query.page_limit();
            }
        }
    }
    Some(ItemSearch::Pick(pick))
}

/// A step of a round-robin lookup. The order is by channel id, then by position in the channel. So a round visits
/// every item in the order of pages.
pub(super) fn items_after(selection: &Selection<'_>, after: Option<Stop>, rows: usize) -> Matches {
    let limit = selection.query.page_limit();
    let find = |channel: Slot<Channel>, entry: ItemEntry| {
        let stop = Stop::within(selection.queues.channel_row(channel).id, (entry.inverse_priority, entry.position));
        Match::new(selection.queues.item_row(entry.item).id, stop)
    };
    if let Some(ids) = &selection.ids {
        let named = named_items(selection, ids).map(|slot| {
            let item = selection.queues.item_row(slot);
            find(item.channel, item.entry(slot))
        });
        let mut items: Vec<Match> = named.filter(|item| after.is_none_or(|after| item.stop > after)).collect();
        items.sort_unstable_by_key(|item| item.stop);
        let has_more = items.len() > limit;
        items.truncate(limit);
        let next = items.last().filter(|_| has_more).map(|item| item.stop);
        return Matches { found: items, next };
    }
    let index = &selection.queues.state(selection.queue).index;
    // The channel at the cursor may have more items, if it still matches.
    let here = after.and_then(|after| {
        let channel = selection.queues.channel_of(selection.queue, after.id)?;
        let matches = index.matches(channel.doc(), &index.compile(&selection.channels));
        matches.then_some((channel, Some(after.place.map_or(super::PAST, last_at)), after.arrived))
    });
    let channels = Query { limit: u32::try_from(limit).unwrap_or(u32::MAX), ..selection.channels.clone() };
    let place = after.map(|after| Position { values: Vec::new(), id: after.id });
    let (found, next) = index.matches_after(&channels, place, None, rows);
    let mut items: Vec<Match> = Vec::new();
    let others = found.into_iter().map(|channel| (Slot::of_doc(channel), None, None));
    for (channel, after, arrived) in here.into_iter().chain(others) {
        for entry in entries_of_round(channel, after, arrived, selection) {
            if items.len() == limit {
                let next = items.last().map(|item| item.stop);
                return Matches { found: items, next };
            }
            items.push(find(channel, entry));
        }
    }
    let past = (super::PAST.inverse_priority, super::PAST.position);
    Matches { found: items, next: next.map(|place| Stop::within(place.id, past)) }
}

/// The selected items of a channel, without those that were put at its back after the cursor had arrived.
fn entries_of_round(
    channel: Slot<Channel>,
    mut after: Option<ItemEntry>,
    arrived: Option<Revision>,
    selection: &Selection<'_>,
) -> impl Iterator<Item = ItemEntry> {
    let later = arrived.map_or(OVERSIZED, |arrived| arrived.0.cast_signed() + 1)..OVERSIZED;
    std::iter::from_fn(move || {
        loop {
            let entry = entries_after(channel, after, selection).next()?;
            if !later.contains(&entry.position) {
                return Some(*after.insert(entry));
            }
            // The rest of this priority is later still.
            after = Some(last_at((entry.inverse_priority, later.end - 1)));
        }
    })
}
