//! Picks a single item: at random, or the next one.

use willow_model::{Id, Revision};
use willow_query::{Position, Query, Scan};

use super::{ItemSearch, Selection, last_at};
use crate::{
    answer::Lookup,
    cursor::{Match, Matches, Stop},
    paging::{PageRead, draw::Draw},
    queue::{
        ItemView, Queues,
        state::{
            positions::OVERSIZED,
            rows::{Channel, Item, item_list::ItemEntry},
        },
    },
    table::Slot,
};

/// Rows that are drawn before the matching channels are enumerated.
const DRAWS: u64 = 256;

/// An unfinished random pick.
#[derive(Debug)]
pub(crate) struct ItemPick {
    draw: Draw,
    /// Set after drawing has found nothing: enumerates the matching channels.
    channels: Option<Scan>,
    /// Number of items in the channels so far.
    total: u64,
    /// A channel, and the number of the item in it.
    picked: Option<(Id, usize)>,
}

impl ItemPick {
    pub(super) const fn new(seed: u64) -> Self {
        Self { draw: Draw::new(seed), channels: None, total: 0, picked: None }
    }
}

impl Queues {
    /// Continues to pick a selected item at random. Each has the same chance. Shows the item when it is found.
    ///
    /// It first draws rows and rejects those that are not selected. If selected items are rare, it enumerates their
    /// channels, and weights each by its number of items (reservoir sampling).
    pub(super) fn pick_on(
        &self,
        selection: &Selection<'_>,
        mut pick: ItemPick,
        page: &mut PageRead<ItemView>,
        lookup: Lookup<'_>,
        rows: &mut usize,
    ) -> Option<ItemSearch> {
        let index = &self.state(selection.queue).index;
        let picked = if let Some(ids) = &selection.ids {
            let items: Vec<_> = self.named(selection, ids).collect();
            items.get(pick.draw.below(items.len() as u64) as usize).copied()
        } else if let Some(channels) = &mut pick.channels {
            let (found, looked_at) = index.scan_on(channels, *rows);
            *rows = rows.saturating_sub(looked_at.max(1));
            for channel in found.into_iter().map(Slot::of_doc) {
                let items = self.count_in(channel, selection);
                pick.total += items;
                if items > 0 && pick.draw.below(pick.total) < items {
                    pick.picked = Some((self.channel_row(channel).id, pick.draw.below(items) as usize));
                }
            }
            if !channels.is_done() {
                return Some(ItemSearch::Pick(pick));
            }
            let channel = pick.picked.and_then(|(id, place)| Some((self.channel_of(selection.queue, id)?, place)));
            channel.and_then(|(channel, place)| Some(self.entries_after(channel, None, selection).nth(place)?.item))
        } else {
            *rows = rows.saturating_sub(DRAWS as usize);
            let drawn = self.draw_item(selection, &mut pick.draw);
            if drawn.is_none() {
                pick.channels = Some(index.scan(&selection.channels));
                return Some(ItemSearch::Pick(pick));
            }
            drawn
        };
        if let Some(item) = picked {
            page.show(selection.show(item, lookup));
        }
        self.end_page(selection, None, page, lookup)
    }

    /// Draws rows until one is selected. `None` if this takes too many draws.
    fn draw_item(&self, selection: &Selection<'_>, draw: &mut Draw) -> Option<Slot<Item>> {
        let index = &self.state(selection.queue).index;
        let compiled = index.compile(&selection.channels);
        let end = u64::from(self.items.end().doc());
        (0..DRAWS.min(end)).map(|_| Slot::of_doc(draw.below(end) as u32)).find(|slot| {
            self.items.get(*slot).is_some_and(|item| {
                self.channel_row(item.channel).queue == selection.queue
                    && index.matches(item.channel.doc(), &compiled)
                    && selection.holds(*slot)
            })
        })
    }

    /// A step of a round-robin lookup. The order is by channel id, then by position in the channel. So a round visits
    /// every item in the order of pages.
    pub(super) fn items_after(&self, selection: &Selection<'_>, after: Option<Stop>, rows: usize) -> Matches {
        let limit = selection.query.page_limit();
        let find = |channel: Slot<Channel>, entry: ItemEntry| {
            let stop = Stop::within(self.channel_row(channel).id, (entry.inverse_priority, entry.position));
            Match { id: self.item_row(entry.item).id, stop }
        };
        if let Some(ids) = &selection.ids {
            let named = self.named(selection, ids).map(|slot| {
                let item = self.item_row(slot);
                find(item.channel, item.entry(slot))
            });
            let mut items: Vec<Match> = named.filter(|item| after.is_none_or(|after| item.stop > after)).collect();
            items.sort_unstable_by_key(|item| item.stop);
            let has_more = items.len() > limit;
            items.truncate(limit);
            let next = items.last().filter(|_| has_more).map(|item| item.stop);
            return Matches { found: items, next };
        }
        let index = &self.state(selection.queue).index;
        // The channel at the cursor may have more items, if it still matches.
        let here = after.and_then(|after| {
            let channel = self.channel_of(selection.queue, after.id)?;
            let matches = index.matches(channel.doc(), &index.compile(&selection.channels));
            matches.then_some((channel, Some(after.place.map_or(super::PAST, last_at)), after.arrived))
        });
        let channels = Query { limit: u32::try_from(limit).unwrap_or(u32::MAX), ..selection.channels.clone() };
        let place = after.map(|after| Position { values: Vec::new(), id: after.id });
        let (found, next) = index.matches_after(&channels, place, None, rows);
        let mut items: Vec<Match> = Vec::new();
        let others = found.into_iter().map(|channel| (Slot::of_doc(channel), None, None));
        for (channel, after, arrived) in here.into_iter().chain(others) {
            for entry in self.entries_of_round(channel, after, arrived, selection) {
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
        &self,
        channel: Slot<Channel>,
        mut after: Option<ItemEntry>,
        arrived: Option<Revision>,
        selection: &Selection<'_>,
    ) -> impl Iterator<Item = ItemEntry> {
        let later = arrived.map_or(OVERSIZED, |arrived| arrived.0.cast_signed() + 1)..OVERSIZED;
        std::iter::from_fn(move || {
            loop {
                let entry = self.entries_after(channel, after, selection).next()?;
                if !later.contains(&entry.position) {
                    return Some(*after.insert(entry));
                }
                // The rest of this priority is later still.
                after = Some(last_at((entry.inverse_priority, later.end - 1)));
            }
        })
    }
}
