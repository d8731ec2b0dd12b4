//! Items that wait until others have ended.
//!
//! ```text
//!                  the others are done
//!  enqueued ──► held ─────────────────► delayed until now or later ──► waiting
//!                 │ one of them has failed
//!                 └───────────────────► delayed until now ──► dead letter
//! ```
//! Timers do the rest, so that the end of an item takes little time, however many others depend on it by way of others.
//!
//! A new item can only wait for items that are there already. So items could wait for each other only if an updatable one
//! gets newer data that waits for others. This is checked. [`ended`] checks those that are gone, and
//! [`super::group_cycles`] the cycles through groups.

pub(in crate::queue) mod dependents;
pub(in crate::queue) mod ended;

use std::collections::BTreeSet;

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
    words::ItemGroupState,
};

use super::{
    rows::{Channel, Held, Item, QueueRow, State},
    strict_order::delayed_before,
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        Death, Error, Queues, WorkResult,
        validate::{length, out_of_bounds},
    },
    table::{Slot, Table},
    types::item::{After, Other},
};
use dependents::Dependents;
use ended::{check_ended_dependency, name_of_dependency, queue_of_dependency, queue_with};

/// Items that are checked at most to find out whether an item would wait for itself.
const CHECKED: usize = 1000;

impl Held {
    /// This item has ended.
    pub(super) fn end(&mut self, ended: Id, has_failed: bool) {
        if has_failed && !self.ignores_failures {
            self.failed = Some(ended);
        } else {
            self.others.retain(|other| *other != ended);
        }
    }
}

impl Item {
    /// The items for which it waits.
    pub(in crate::queue) fn waits_for(&self) -> &[Id] {
        self.rare.after.as_ref().filter(|held| held.failed.is_none()).map_or(&[], |held| &held.others)
    }

    /// Whether it is about to become a dead letter, because a dependency has failed.
    pub(in crate::queue) fn has_failed_dependency(&self) -> bool {
        self.rare.after.as_ref().is_some_and(|held| held.failed.is_some())
    }

    /// The items for which it waits, or has waited until one of them failed.
    pub(in crate::queue) fn dependencies(&self) -> &[Id] {
        self.rare.after.as_ref().map_or(&[], |held| &held.others)
    }

    /// The due time of a dead letter that never became due, if that is still in the future.
    pub(in crate::queue) fn due_ms_after_redrive(&self, now_ms: u64) -> Option<u64> {
        self.rare.after.as_ref()?.due_ms.filter(|due_ms| *due_ms > now_ms)
    }

    /// Whether it is delivered even if one of them fails.
    pub(in crate::queue) fn ignores_failures(&self) -> bool {
        self.rare.after.as_ref().is_some_and(|held| held.ignores_failures)
    }
}

/// What holds back an item that is about to be added, or to get new data. In the second case, it is `updated`.
pub(in crate::queue) fn hold_for(
    queues: &Queues,
    queue: Slot<QueueRow>,
    after: Option<&After>,
    updated: Option<Slot<Item>>,
    cx: &mut Context,
) -> Result<Option<Box<Held>>, Error> {
    let Some(after @ After { others, ignores_failures, .. }) = after else { return Ok(None) };
    length("after", others.len(), limits::WAITED_FOR)?;
    let (mut found, mut failed) = (BTreeSet::new(), None);
    for other in others {
        let queue = queue_of_dependency(queues, queue, other, cx)?;
        if cx.has(Feature::VerifiedDependencies) {
            check_ended_dependency(queues, queue, other, after, cx)?;
        }
        match other {
            Other::Item(id) | Other::ItemIn(_, id) if queues.item_slot(queue, *id).is_some() => found.extend([*id]),
            Other::Item(id) | Other::ItemIn(_, id) => {
                let letter = queues.dead_letters.slot(id).map(|slot| queues.dead_letter(slot));
                if !ignores_failures && letter.is_some_and(|letter| letter.queue == queue) {
                    return Err(out_of_bounds("after", format!("item {id} is a dead letter")));
                }
            }
            Other::Channel(key_values) | Other::ChannelIn(_, key_values) => {
                found.extend(items_of(queues, queue, key_values))
            }
            Other::Group(key_values) => {
                // It makes no difference whether the group has failed just before this item came, or fails just after.
                let (_, group) = queues.item_groups.find(key_values)?;
                let has_failed =
                    group.state().has_ended() && group.state() != ItemGroupState::Done && !ignores_failures;
                found.extend((has_failed || !group.state().has_ended()).then_some(group.id));
                failed = failed.or_else(|| has_failed.then_some(group.id));
            }
        }
        length("after", found.len(), limits::WAITED_FOR)?;
    }
    if let Some(updated) = updated {
        found.remove(&queues.item_row(updated).id);
        check_deadlock(&queues.channels, &queues.items, updated, false, &found, cx)?;
    }
    cx.work.spend(found.len());
    let most = if cx.has(Feature::ItemGroups) { limits::WAITING_FOR_ONE } else { limits::WAITING_FOR_ONE_AT_ONCE };
    for id in &found {
        if count_dependents(&queues.items, &queues.dependents, *id, cx) >= most {
            let name = name_of_dependency(queues, *id);
            return Err(out_of_bounds("after", format!("{most} items wait for {name} already")));
        }
    }
    if bugs::is_on(Bug::BeginsTooEarly) {
        return Ok(None);
    }
    let held = Held { others: found.into_iter().collect(), ignores_failures: *ignores_failures, failed, due_ms: None };
    Ok((!held.others.is_empty()).then(|| held.into()))
}

/// The items of a channel, one more than an item may wait for at most.
fn items_of(queues: &Queues, queue: Slot<QueueRow>, key_values: &KeyValues) -> Vec<Id> {
    let id = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), key_values.as_bytes());
    let Some(channel) = queues.channels.slot(&id) else { return Vec::new() };
    let state = &queues.channel_row(channel).state;
    let items = [&state.in_flight, &state.waiting, &state.delayed].into_iter().flat_map(|list| list.iter());
    items.take(limits::WAITED_FOR + 1).map(|entry| queues.item_row(entry.item).id).collect()
}

/// The reason of an item whose dependency has not succeeded.
fn why_not_done(queues: &Queues, id: Id, is_group: bool, cx: &Context) -> String {
    let has_new_wording = cx.has(Feature::DependencyReasons);
    let (name, how) = match queues.item_groups.by_id(id).map(|group| group.state()) {
        Some(state) => {
            let how = match state {
                ItemGroupState::Cancelled => "was cancelled",
                ItemGroupState::Deleting => "was deleted",
                ItemGroupState::Open | ItemGroupState::Running => "cannot end before this item has (a deadlock)",
                _ => "has failed",
            };
            (name_of_dependency(queues, id), how)
        }
        None if is_group && has_new_wording => (format!("group {id}"), "was deleted"),
        None if is_group => return "it was to begin after a group that was deleted".into(),
        None => {
            let letter = queues.dead_letters.slot(&id).map(|slot| queues.dead_letter(slot).key_values.to_string());
            let how = if letter.is_some() { "has failed" } else { "was cancelled" };
            (letter.filter(|name| name.len() <= limits::LABEL_BYTES / 2).unwrap_or_else(|| format!("item {id}")), how)
        }
    };
    if has_new_wording {
        format!("its dependency {name} {how}")
    } else {
        format!("it was to begin after {name}, which {how}")
    }
}

/// What holds back a dead letter that comes back: those that are here again.
pub(in crate::queue) fn hold_again(
    queues: &Queues,
    queue: Slot<QueueRow>,
    held: Option<Box<Held>>,
    ignores_failures: bool,
    cx: &Context,
) -> Option<Box<Held>> {
    let mut held = held?;
    (held.failed, held.due_ms) = (None, None);
    held.ignores_failures |= ignores_failures;
    held.others.retain(|other| match queues.item_groups.by_id(*other) {
        Some(group) => !group.state().has_ended(),
        None => queues.item_slot(queue_with(queues, *other, cx).unwrap_or(queue), *other).is_some(),
    });
    (!held.others.is_empty()).then_some(held)
}

/// Ends an item that has waited for one that has failed. Its timer was just handled.
pub(super) fn dead_letter_after_failure(
    queues: &mut Queues,
    slot: Slot<Item>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let added_by = queues.extra(slot).added_by;
    let item = queues.item_mut(slot);
    let channel = item.channel;
    let failed = item.rare.after.as_ref().and_then(|held| held.failed);
    let groups = item.rare.notes.iter().flat_map(|notes| &notes.awaited_groups);
    let is_group = groups.map(|(group, _)| Some(*group)).any(|group| group == failed);
    let because = failed.map(|failed| why_not_done(queues, failed, is_group, cx).into());
    queues.item_mut(slot).rare.change(|rare| rare.reason = because);
    let waited_ms = queues.remember_unworked(slot, WorkResult::Dead, None, cx);
    queues.unlink_fired_item(slot, cx, true);
    if let Some(item) = queues.remove_ended_item(slot, cx) {
        queues.add_dead_letter(item, added_by, (Death::GivenUp, waited_ms), limiter, cx);
    }
    queues.update_channel(channel, limiter, cx);
}

/// Dead letters count, because they wait again after a redrive.
fn count_dependents(items: &Table<Item>, dependents: &Dependents, id: Id, cx: &Context) -> usize {
    if cx.has(Feature::VerifiedDependencies) {
        dependents.count(id)
    } else {
        dependents.of(id).filter(|slot| !items[*slot].waits_for().is_empty()).count()
    }
}

/// Refuses an update after which an item in strict order would wait for itself: through one behind it that it depends on, or
/// through one ahead of it that depends on it.
pub(in crate::queue) fn check_deadlock_in_order(
    channels: &Table<Channel>,
    items: &Table<Item>,
    updated: Slot<Item>,
    held: Option<&Held>,
    cx: &mut Context,
) -> Result<(), Error> {
    let item = &items[updated];
    let mut others: BTreeSet<Id> = held.iter().flat_map(|held| &held.others).copied().collect();
    if !item.options.in_order {
        // It joins the order at its end.
        let ahead = channels[item.channel].state.delayed_in_order.iter().take(CHECKED);
        others.extend(ahead.map(|entry| items[entry.item].id));
    }
    check_deadlock(channels, items, updated, item.options.in_order, &others, cx)
}

/// Refuses that an item waits for others that wait for it. If it `holds_back` the strict items behind it, these wait for it, too.
fn check_deadlock(
    channels: &Table<Channel>,
    items: &Table<Item>,
    updated: Slot<Item>,
    holds_back: bool,
    others: &BTreeSet<Id>,
    cx: &mut Context,
) -> Result<(), Error> {
    let own = &items[updated];
    let has_order = cx.has(Feature::UnbrokenOrder);
    let mut found = others.clone();
    let mut unread: Vec<Id> = others.iter().copied().collect();
    while let Some(other) = unread.pop() {
        cx.work.spend(1);
        let Some(slot) = items.slot(&other) else { continue };
        let item = &items[slot];
        let is_behind = item.channel == own.channel && item.options.in_order && item.position > own.position;
        if item.waits_for().contains(&own.id) || (holds_back && is_behind) {
            return Err(out_of_bounds("after", format!("item {other} waits for this one")));
        }
        let ahead = delayed_before(channels, items, slot).take(if has_order { CHECKED } else { 0 });
        let ahead = ahead.inspect(|_| cx.work.spend(1)).filter(|item| item.rare.after.is_some() && item.id != own.id);
        let next = item.waits_for().iter().copied().chain(ahead.map(|item| item.id));
        unread.extend(next.filter(|next| found.insert(*next)));
        length("items that wait for each other", found.len(), CHECKED)?;
    }
    Ok(())
}

/// The state of an item that is held back.
pub(in crate::queue) fn held_state(state: State, is_held: bool, cx: &Context) -> State {
    if is_held && state == State::Waiting { State::Delayed { due_ms: cx.now_ms } } else { state }
}
