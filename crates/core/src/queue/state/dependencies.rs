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
//! gets newer data that waits for others. This is checked.

use std::collections::BTreeSet;

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
};

use super::rows::{Held, Item, QueueRow, State};
use crate::{
    Context,
    limiter::Limiter,
    limits,
    queue::{
        Death, Error, Queues, ROW_CHANGED, WorkResult,
        validate::{length, out_of_bounds},
    },
    table::Slot,
    types::item::{After, Other},
};

/// Items that are checked at most to find out whether an item would wait for itself.
const CHECKED: usize = 1000;

impl Held {
    /// This item has ended.
    fn end(&mut self, ended: Id, has_failed: bool) {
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
        self.after.as_ref().filter(|held| held.failed.is_none()).map_or(&[], |held| &held.others)
    }

    /// Whether it is delivered even if one of them fails.
    pub(in crate::queue) fn ignores_failures(&self) -> bool {
        self.after.as_ref().is_some_and(|held| held.ignores_failures)
    }
}

/// The items that depend on others. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct Dependents {
    by_dependency: BTreeSet<(Id, Slot<Item>)>,
    /// Items whose last dependency has just ended. Empty between applies.
    released: Vec<Slot<Item>>,
}

impl Dependents {
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Item>, dependencies: &[Id]) {
        self.by_dependency.extend(dependencies.iter().map(|other| (*other, slot)));
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Item>, dependency: Id) {
        self.by_dependency.remove(&(dependency, slot));
    }

    fn of(&self, id: Id) -> impl Iterator<Item = Slot<Item>> + use<'_> {
        self.by_dependency.range((id, Slot::MIN)..=(id, Slot::MAX)).map(|(_, slot)| *slot)
    }
}

impl Queues {
    /// What holds back an item that is about to be added, or to get new data. In the second case, it is `updated`.
    pub(in crate::queue) fn hold(
        &self,
        queue: Slot<QueueRow>,
        after: Option<&After>,
        updated: Option<Slot<Item>>,
        cx: &mut Context,
    ) -> Result<Option<Box<Held>>, Error> {
        let Some(After { others, ignores_failures }) = after else { return Ok(None) };
        length("after", others.len(), limits::WAITED_FOR)?;
        let mut found = BTreeSet::new();
        for other in others {
            match other {
                Other::Item(id) if self.item_slot(queue, *id).is_some() => drop(found.insert(*id)),
                Other::Item(id) => {
                    let letter = self.dead_letters.slot(id).map(|slot| self.dead_letter(slot));
                    if !ignores_failures && letter.is_some_and(|letter| letter.queue == queue) {
                        return Err(out_of_bounds("after", format!("item {id} is a dead letter")));
                    }
                }
                Other::Channel(key_values) => found.extend(self.items_of(queue, key_values)),
            }
            length("after", found.len(), limits::WAITED_FOR)?;
        }
        if let Some(updated) = updated {
            let id = self.item_row(updated).id;
            found.remove(&id);
            self.check_deadlock(id, &found, cx)?;
        }
        cx.work.spend(found.len());
        for id in &found {
            if self.dependents.of(*id).count() >= limits::WAITING_FOR_ONE {
                let most = limits::WAITING_FOR_ONE;
                return Err(out_of_bounds("after", format!("{most} items wait for item {id} already")));
            }
        }
        if bugs::is_on(Bug::BeginsTooEarly) {
            return Ok(None);
        }
        let held = Held { others: found.into_iter().collect(), ignores_failures: *ignores_failures, failed: None };
        Ok((!held.others.is_empty()).then(|| held.into()))
    }

    /// The items of a channel, one more than an item may wait for at most.
    fn items_of(&self, queue: Slot<QueueRow>, key_values: &KeyValues) -> Vec<Id> {
        let id = Id::derive(Kind::Channel, Some(self.queue_row(queue).id), key_values.as_bytes());
        let Some(channel) = self.channels.slot(&id) else { return Vec::new() };
        let state = &self.channel_row(channel).state;
        let items = [&state.in_flight, &state.waiting, &state.delayed].into_iter().flat_map(|list| list.iter());
        items.take(limits::WAITED_FOR + 1).map(|entry| self.item_row(entry.item).id).collect()
    }

    /// Refuses that an item waits for others that wait for it.
    fn check_deadlock(&self, id: Id, others: &BTreeSet<Id>, cx: &mut Context) -> Result<(), Error> {
        let mut found = others.clone();
        let mut unread: Vec<Id> = others.iter().copied().collect();
        while let Some(other) = unread.pop() {
            cx.work.spend(1);
            let Some(slot) = self.items.slot(&other) else { continue };
            let next = self.item_row(slot).waits_for();
            if next.contains(&id) {
                return Err(out_of_bounds("after", format!("item {other} waits for this one")));
            }
            unread.extend(next.iter().filter(|next| found.insert(**next)));
            length("items that wait for each other", found.len(), CHECKED)?;
        }
        Ok(())
    }

    /// The work on an item has ended. Those that have waited only for this one are due.
    pub(in crate::queue) fn end_dependency(&mut self, ended: Id, result: WorkResult, cx: &mut Context) {
        let has_failed = match result {
            WorkResult::Done => false,
            WorkResult::Cancelled | WorkResult::Dead => true,
            // It is tried again.
            WorkResult::Failed => return,
        };
        self.change_held(ended, cx, |_, held| held.end(ended, has_failed));
    }

    /// A newer item has replaced this one. An item that waited for the old one waits for the newer one.
    pub(in crate::queue) fn wait_for_newer(&mut self, old: Id, newer: Slot<Item>, cx: &mut Context) {
        let item = self.item_row(newer);
        let (id, has_others) = (item.id, item.waits_for().iter().any(|other| *other != old));
        self.change_held(old, cx, |slot, held| {
            // If the newer one waits for others, these could be the same.
            held.end(old, slot != newer && has_others);
            if slot != newer && !has_others && !held.others.contains(&id) {
                held.others.push(id);
                held.others.sort_unstable();
            }
        });
    }

    /// Changes what holds back the items that wait for this one.
    fn change_held(&mut self, id: Id, cx: &mut Context, change: impl Fn(Slot<Item>, &mut Held)) {
        if self.dependents.by_dependency.is_empty() {
            return;
        }
        for slot in self.dependents.of(id).collect::<Vec<_>>() {
            cx.work.spend(1);
            self.unlink_item(slot, cx);
            let item = self.item_mut(slot);
            let held = item.after.as_mut().expect("it waits for an item");
            change(slot, held);
            let has_failed = held.failed.is_some();
            if has_failed || held.others.is_empty() {
                if let State::Delayed { due_ms } = &mut item.state {
                    *due_ms = if has_failed { cx.now_ms } else { cx.now_ms.max(*due_ms) };
                }
                if !has_failed {
                    item.after = None;
                    self.dependents.released.push(slot);
                }
            }
            self.link_item(slot, cx);
        }
    }

    /// Items that have waited only for others are due with the command that has ended these. Otherwise, a worker that takes its next
    /// item in the same call would not get them. If the entry has no time left, their timers do this.
    pub(in crate::queue) fn release_dependents(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        for slot in std::mem::take(&mut self.dependents.released) {
            let Some(item) = self.items.get(slot).filter(|_| !cx.work.is_spent()) else { continue };
            let channel = item.channel;
            if item.after.is_none() && matches!(item.state, State::Delayed { due_ms } if due_ms <= cx.now_ms) {
                cx.work.spend(ROW_CHANGED);
                self.unlink_item(slot, cx);
                self.item_mut(slot).state = State::Waiting;
                self.link_item(slot, cx);
                self.note_due(slot, cx);
                self.update_channel(channel, limiter, cx);
            }
        }
    }

    /// Says for people what has become of an item that another one has waited for.
    fn why_not_done(&self, id: Id) -> String {
        let letter = self.dead_letters.slot(&id).map(|slot| self.dead_letter(slot).key_values.to_string());
        let how = if letter.is_some() { "has failed" } else { "was cancelled" };
        let name = letter.filter(|name| name.len() <= limits::LABEL_BYTES / 2).unwrap_or_else(|| format!("item {id}"));
        format!("it was to begin after {name}, which {how}")
    }

    /// What holds back a dead letter that comes back: those that are here again.
    pub(in crate::queue) fn hold_again(&self, queue: Slot<QueueRow>, held: Option<Box<Held>>) -> Option<Box<Held>> {
        let mut held = held?;
        held.failed = None;
        held.others.retain(|other| self.item_slot(queue, *other).is_some());
        (!held.others.is_empty()).then_some(held)
    }

    /// Ends an item that has waited for one that has failed. Its timer was just handled.
    pub(in crate::queue) fn dead_letter_after_failure(
        &mut self,
        slot: Slot<Item>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let added_by = self.extra(slot).added_by;
        let item = self.item_mut(slot);
        let channel = item.channel;
        let failed = item.after.as_ref().and_then(|held| held.failed);
        let because = failed.map(|failed| self.why_not_done(failed).into());
        self.item_mut(slot).reason = because;
        self.remember_unworked(slot, WorkResult::Dead, cx);
        self.unlink_fired_item(slot, cx, true);
        if let Some(item) = self.remove_ended_item(slot, cx) {
            self.add_dead_letter(item, added_by, Death::GivenUp, cx);
        }
        self.update_channel(channel, limiter, cx);
    }
}

/// The state of an item that is held back.
pub(in crate::queue) fn held_state(state: State, is_held: bool, cx: &Context) -> State {
    if is_held && state == State::Waiting { State::Delayed { due_ms: cx.now_ms } } else { state }
}
