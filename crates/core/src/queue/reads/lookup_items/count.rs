//! Counts items. Channels know the lengths of their lists, so only channels are read.

use willow_query::{Count, Filter, Query, Scan};

use super::{BUDGET, ItemSearch, Selection, named_items, selected_lists};
use crate::{
    paging::PageRead,
    queue::{ItemState, ItemView, state::rows::Channel},
    table::Slot,
};

/// An unfinished count.
#[derive(Debug, Default)]
pub(crate) struct ItemCount {
    channels: Option<Scan>,
    /// Number of items in the matching channels so far.
    value: u64,
    seen: u64,
    looked_at: usize,
}

/// Continues to count the selected items. `None` when the count is complete. If the budget is used up, estimates
/// the number from the channels so far and the number of matching channels.
pub(super) fn count_on(
    selection: &Selection<'_>,
    mut count: ItemCount,
    page: &mut PageRead<ItemView>,
    rows: &mut usize,
) -> Option<ItemSearch> {
    let exact = |value| Some(Count { value, exact: true });
    let index = &selection.queues.state(selection.queue).index;
    let Some(channels) = &mut count.channels else {
        page.listing.count = match &selection.ids {
            Some(ids) => exact(named_items(selection, ids).count() as u64),
            None if selects_all_channels(&selection.channels) => exact(known_count(selection)),
            None => {
                count.channels = Some(index.scan(&selection.channels));
                return Some(ItemSearch::Count(count));
            }
        };
        return None;
    };
    let (found, looked_at) = index.scan_on(channels, (*rows).min(BUDGET.saturating_sub(count.looked_at).max(1)));
    count.looked_at += looked_at;
    *rows = rows.saturating_sub(looked_at.max(1));
    count.seen += found.len() as u64;
    count.value += found.into_iter().map(|channel| count_in(Slot::of_doc(channel), selection)).sum::<u64>();
    if channels.is_done() {
        page.listing.count = exact(count.value);
    } else if count.looked_at >= BUDGET {
        let matching = index.estimate(&selection.channels).max(count.seen);
        let value = u128::from(count.value) * u128::from(matching) / u128::from(count.seen.max(1));
        page.listing.count = Some(Count { value: u64::try_from(value).unwrap_or(u64::MAX), exact: false });
    } else {
        return Some(ItemSearch::Count(count));
    }
    None
}

/// The count, if the queue has it.
fn known_count(selection: &Selection<'_>) -> u64 {
    let counts = selection.queues.state(selection.queue).counts;
    let states = [
        (ItemState::Waiting, counts.waiting),
        (ItemState::Delayed, counts.delayed),
        (ItemState::InFlight, counts.in_flight),
    ];
    states.into_iter().filter(|(state, _)| selection.takes(*state)).map(|(_, count)| count).sum()
}

/// Number of selected items in a channel.
pub(super) fn count_in(channel: Slot<Channel>, selection: &Selection<'_>) -> u64 {
    selected_lists(channel, selection).map(|list| list.len() as u64).sum()
}

fn selects_all_channels(query: &Query) -> bool {
    query.filter == Filter::all()
        && query.key_count.is_none()
        && query.matching.is_none()
        && query.order_by.iter().all(|order| order.missing != willow_query::Missing::Exclude)
}
