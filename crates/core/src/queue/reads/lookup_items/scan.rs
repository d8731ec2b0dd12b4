//! Goes through all selected items, if no index has their order, or to count or to draw them.

use willow_model::Id;
use willow_query::{Count, Position, Scan};

use super::{ItemSearch, Places, Selection, Walk, entries_after};
use crate::{
    answer::Lookup,
    paging::{
        PageRead,
        draw::Draw,
        first_positions::{FirstPositions, PagePositions, position_of},
    },
    queue::{
        ItemView,
        state::rows::{Channel, Item, item_list::ItemEntry},
    },
    table::Slot,
};

/// After this many steps, a walk that tests fields becomes a scan.
const WALK_STEPS: usize = if cfg!(test) { 3 } else { 20 };

/// An unfinished scan.
#[derive(Debug)]
pub(crate) struct ItemScan {
    channels: Box<Scan>,
    /// Items that the query names, and that are still to be read. Then no channels are read.
    ids: Option<Vec<Id>>,
    /// Matching channels whose items are still to be read; the last one comes next.
    ahead: Vec<u32>,
    /// The last item that was read in the next channel.
    within: Option<ItemEntry>,
    /// Positions in the order of the query. The ids are those of items.
    places: FirstPositions,
}

/// Starts to look for the items of a page.
pub(super) fn scan_for_page(selection: &Selection<'_>, after: Option<Position>) -> ItemSearch {
    let query = selection.query;
    scan_items(selection, FirstPositions::in_order(&query.order_by, after, query.page_limit()))
}

/// Replaces a walk that finds little by a scan, which is faster for each item. The scan has another order, so this can
/// only be done on the first page.
pub(super) fn walk_or_scan(selection: &Selection<'_>, search: ItemSearch, page: &mut PageRead<ItemView>) -> ItemSearch {
    let can_scan = !selection.is_by_channel() && selection.query.page_token.is_none() && page.positions.is_none();
    match search {
        ItemSearch::Walk(walk) if can_scan && walk.steps == WALK_STEPS => {
            (page.listing.items, page.listing.bytes) = (Vec::new(), 0);
            scan_for_page(selection, None)
        }
        ItemSearch::Walk(walk) => ItemSearch::Walk(Walk { steps: walk.steps + 1, ..walk }),
        search => search,
    }
}

/// Starts to count items.
pub(super) fn scan_to_count(selection: &Selection<'_>) -> ItemSearch {
    scan_items(selection, FirstPositions::default())
}

/// Starts to pick items at random.
pub(super) fn scan_to_draw(selection: &Selection<'_>, draw: Draw) -> ItemSearch {
    scan_items(selection, FirstPositions::at_random(draw, selection.query.page_limit()))
}

fn scan_items(selection: &Selection<'_>, places: FirstPositions) -> ItemSearch {
    let channels = Box::new(selection.queues.state(selection.queue).index.scan(&selection.channels));
    let ids = selection.ids.as_ref().map(|ids| ids.iter().copied().collect());
    ItemSearch::Scan(ItemScan { channels, ids, ahead: Vec::new(), within: None, places })
}

/// Continues with the scan.
pub(super) fn scan_items_on(
    selection: &Selection<'_>,
    mut scan: ItemScan,
    page: &mut PageRead<ItemView>,
    rows: &mut usize,
) -> Option<ItemSearch> {
    let index = &selection.queues.state(selection.queue).index;
    let compiled = index.compile(&selection.channels);
    while *rows > 0 {
        if let Some(ids) = &mut scan.ids {
            let Some(id) = ids.pop() else { return scan.end(selection, page) };
            *rows = rows.saturating_sub(selection.rows_per_test());
            if let Some(item) = selection.queues.item_slot(selection.queue, id)
                && index.matches(selection.queues.item_row(item).channel.doc(), &compiled)
            {
                scan.test(selection, item);
            }
        } else if let Some(&channel) = scan.ahead.last() {
            // It may be gone since it was found.
            let is_there = index.matches(channel, &compiled);
            if is_there && !scan_channel(Slot::of_doc(channel), selection, &mut scan, rows) {
                break;
            }
            scan.within = None;
            scan.ahead.pop();
        } else if !scan.channels.is_done() {
            let (found, looked_at) = index.scan_on(&mut scan.channels, *rows);
            *rows = rows.saturating_sub(looked_at.max(1));
            scan.ahead = found;
        } else {
            return scan.end(selection, page);
        }
    }
    Some(ItemSearch::Scan(scan))
}

/// Reads the items of a channel. Returns false if there are more.
fn scan_channel(channel: Slot<Channel>, selection: &Selection<'_>, scan: &mut ItemScan, rows: &mut usize) -> bool {
    for entry in entries_after(channel, scan.within, selection) {
        if *rows == 0 {
            return false;
        }
        *rows = rows.saturating_sub(selection.rows_per_test());
        scan.within = Some(entry);
        scan.test(selection, entry.item);
    }
    true
}

/// Shows the items that a scan has found.
pub(super) fn show_found(
    selection: &Selection<'_>,
    mut found: PagePositions,
    page: &mut PageRead<ItemView>,
    lookup: Lookup<'_>,
    rows: &mut usize,
) -> Option<ItemSearch> {
    let index = &selection.queues.state(selection.queue).index;
    let compiled = index.compile(&selection.channels);
    let same = |place: &Position, (): &()| {
        let slot = selection.queues.item_slot(selection.queue, place.id)?;
        let item = selection.queues.item_row(slot);
        let is_same = index.matches(item.channel.doc(), &compiled)
            && selection.holds(slot)
            && position_of(&selection.query.order_by, item.id, |key| selection.value(slot, key)) == *place;
        is_same.then(|| selection.show(slot, lookup))
    };
    if !found.show_on(page, rows, selection.rows_per_test(), same) {
        return Some(ItemSearch::Show(found));
    }
    page.listing.next_page_token = found.next().map(|last| selection.seal(&last, Places::OfItems, lookup));
    None
}

impl ItemScan {
    /// Adds an item of a matching channel if it is selected.
    fn test(&mut self, selection: &Selection<'_>, slot: Slot<Item>) {
        if selection.holds(slot) {
            let item = selection.queues.item_row(slot);
            self.places.add(item.id, |key| selection.value(slot, key));
        }
    }

    fn end(self, selection: &Selection<'_>, page: &mut PageRead<ItemView>) -> Option<ItemSearch> {
        if selection.query.count {
            page.listing.count = Some(Count { value: self.places.count, exact: true });
        }
        Some(self.places.found()).filter(|found| !found.is_empty()).map(ItemSearch::Show)
    }
}
