//! Refuses an item that would wait for itself by way of a group.
//!
//! An item that returns to its queue cannot be refused. If it closes a cycle, the item that waits for the group is dead-lettered.
//!
//! A group may have a million members, but few items wait for it. So the search goes from the item to everything that waits for it.

use std::collections::BTreeSet;

use willow_model::Id;

use super::{
    rows::{Channel, Held, Item, Membership, State},
    strict_order::delayed_before,
};
use crate::{
    Context,
    queue::{Error, Queues, ROW_CHANGED, validate::out_of_bounds},
    table::{Slot, Table},
};

/// The items and groups that a search finds at most, and at least if the entry has no time left. Longer cycles are not found.
const SEARCHED: std::ops::RangeInclusive<usize> = 16..=1000;

/// Checks a new or `updated` item. If it is in strict order, it also waits for the strict items of that channel.
pub(in crate::queue) fn check_group_cycle(
    queues: &Queues,
    membership: Option<Membership>,
    updated: Option<Slot<Item>>,
    held: Option<&Held>,
    strict_in: Option<Slot<Channel>>,
    cx: &mut Context,
) -> Result<(), Error> {
    let (awaited, strict_in) = (held.map_or(&[][..], |held| &held.others), strict_in.filter(|_| membership.is_some()));
    if queues.item_groups.rows().is_empty() || (awaited.is_empty() && strict_in.is_none()) {
        return Ok(());
    }
    let own = updated.map(|slot| queues.item_row(slot).id);
    let mut unread: Vec<Id> = membership.map(|of| of.group).into_iter().chain(own).collect();
    let mut found: BTreeSet<Id> = unread.iter().copied().collect();
    let most = cx.work.left().clamp(*SEARCHED.start(), *SEARCHED.end());
    while let Some(id) = unread.pop() {
        cx.work.spend(1);
        let slot = queues.items.slot(&id);
        let item = slot.map(|slot| queues.item_row(slot));
        if awaited.contains(&id) {
            return Err(out_of_bounds(
                "after",
                "nothing that waits for this item or for its group, because that would deadlock",
            ));
        }
        if Some(id) != own && item.is_some_and(|item| item.options.in_order && Some(item.channel) == strict_in) {
            let why = format!(
                "item {id} waits for this group, and is ahead in the same strict order; give it other key values"
            );
            return Err(out_of_bounds("group", why));
        }
        let items = slot
            .into_iter()
            .flat_map(|slot| next_in_strict_order(&queues.channels, &queues.items, slot))
            .chain(queues.dependents.of(id));
        let next = item
            .and_then(Item::membership)
            .map(|of| of.group)
            .into_iter()
            .chain(items.map(|slot| queues.item_row(slot).id));
        unread.extend(next.take(most.saturating_sub(found.len())).filter(|next| found.insert(*next)));
    }
    Ok(())
}

/// Breaks the cycles through an item that is back in its queue, or has moved to the back of its channel.
pub(in crate::queue) fn break_group_cycles(queues: &mut Queues, slot: Slot<Item>, cx: &mut Context) {
    while let Some((group, dependent)) = group_cycle_through(queues, slot, cx) {
        cx.work.spend(ROW_CHANGED);
        queues.unlink_item(dependent, cx);
        if let Item { rare, state: State::Delayed { due_ms }, .. } = queues.item_mut(dependent)
            && let Some(held) = rare.after_mut()
        {
            held.failed = Some(group);
            held.due_ms = Some(std::mem::replace(due_ms, cx.now_ms)).filter(|ms| *ms > cx.now_ms);
        }
        queues.link_item(dependent, cx);
    }
}

/// A group on a cycle through this item, and the item on the cycle that waits for it.
fn group_cycle_through(queues: &Queues, start: Slot<Item>, cx: &mut Context) -> Option<(Id, Slot<Item>)> {
    if queues.item_groups.rows().is_empty()
        || (queues.item_row(start).waits_for().is_empty()
            && delayed_before(&queues.channels, &queues.items, start).next().is_none())
    {
        return None;
    }
    let waiting_for = |id| queues.dependents.of(id).filter(|slot| !queues.item_row(*slot).has_failed_dependency());
    let (mut unread, mut found) = (vec![(start, None)], BTreeSet::new());
    let mut left = cx.work.left().clamp(*SEARCHED.start(), *SEARCHED.end());
    while let Some((slot, link)) = unread.pop() {
        let item = queues.item_row(slot);
        let group = item.membership().map(|of| of.group).filter(|group| found.insert(*group));
        let readers = group.into_iter().flat_map(|group| waiting_for(group).map(move |it| (it, Some((group, it)))));
        let others = next_in_strict_order(&queues.channels, &queues.items, slot)
            .chain(waiting_for(item.id))
            .map(|next| (next, link));
        for (next, link) in others.chain(readers) {
            if next == start {
                return link;
            }
            left = left.checked_sub(1)?;
            cx.work.spend(1);
            unread.extend(found.insert(queues.item_row(next).id).then_some((next, link)));
        }
    }
    None
}

/// The items right behind this one, if they must wait for it.
fn next_in_strict_order(
    channels: &Table<Channel>,
    items: &Table<Item>,
    slot: Slot<Item>,
) -> impl Iterator<Item = Slot<Item>> {
    let item = &items[slot];
    let state = &channels[item.channel].state;
    let lists = [&state.waiting, &state.delayed_in_order].into_iter().filter(|_| item.options.in_order);
    lists.filter_map(move |list| {
        let mut behind = list.after(Some(item.entry(slot))).take(*SEARCHED.start()).map(|entry| entry.item);
        behind.find(|next| items[*next].options.in_order)
    })
}
